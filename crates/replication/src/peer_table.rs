//! Stores the latest heartbeat data of each peer: address, clock, group states and disk space.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;

use bascule_api::peer::v1::{self as peer, ArchiveReport, DiskSpace, GreetAnswer, GreetRequest, GroupState};
use bascule_model::time::{BootMillis, Millis};
use bascule_model::uid::{GroupId, NodeId};
use bascule_ports::cluster::{NearLimit, NodeReadiness, SealHealth, StorageHealth};
use bascule_statemachine::ports::disk_space::{DataDisk, DiskPressure};

use crate::clocks::ClockReading;
use crate::limits::CAUGHT_UP_LIMIT_ENTRIES;

/// The latest heartbeat data of one peer.
#[derive(Debug, Clone, PartialEq)]
pub struct PeerInfo {
    /// The peer's advertised address.
    pub address: String,
    /// Its build.
    pub build: String,
    /// Its clock.
    pub clock: ClockReading,
    /// When the peer's process started, by its own clock. Zero if not reported.
    pub began: Millis,
    /// Its groups.
    pub groups: Vec<GroupState>,
    /// The highest feature level that its build supports; 0 for a build without levels.
    pub highest_level: u32,
    /// The peer's disk space, if reported.
    pub space: Option<DataDisk>,
    /// Damage and repairs of the peer's files, if reported.
    pub storage: Option<StorageHealth>,
    /// The peer's readiness, if reported.
    pub readiness: Option<NodeReadiness>,
    /// The nodes that do not answer the peer, if reported.
    pub silent_peers: Option<BTreeSet<NodeId>>,
}

/// The heartbeat data of all peers. Bounded by the number of members.
#[derive(Default)]
pub(crate) struct PeerTable(Mutex<BTreeMap<NodeId, PeerInfo>>);

impl PeerTable {
    /// Stores the data from a heartbeat request or response.
    pub(crate) fn record(&self, node: NodeId, heard: PeerInfo) {
        self.0.lock().insert(node, heard);
    }

    /// Removes nodes that are not members.
    pub(crate) fn retain(&self, is_member: impl Fn(NodeId) -> bool) {
        self.0.lock().retain(|node, _| is_member(*node));
    }

    /// Returns a node's advertised address.
    pub(crate) fn address(&self, node: NodeId) -> Option<String> {
        self.0.lock().get(&node).map(|heard| heard.address.clone())
    }

    /// Returns the node that reported leading the group within `limit_ms`. The highest term wins.
    pub(crate) fn leader(&self, group: GroupId, now: BootMillis, limit_ms: u64) -> Option<NodeId> {
        let known = self.0.lock();
        let of_late = known.iter().filter(|(_, heard)| now.since(heard.clock.boot) <= limit_ms);
        let claims = of_late.filter_map(|(node, heard)| {
            let leads = heard.groups.iter().find(|state| state.group == group.0 && state.leads)?;
            Some((leads.term, *node))
        });
        claims.max().map(|(_, node)| node)
    }

    /// Returns the disk space of all nodes that reported it within `limit_ms`.
    pub(crate) fn spaces(&self, now: BootMillis, limit_ms: u64) -> BTreeMap<NodeId, DataDisk> {
        let known = self.0.lock();
        let of_late = known.iter().filter(|(_, heard)| now.since(heard.clock.boot) <= limit_ms);
        of_late.filter_map(|(node, heard)| Some((*node, heard.space?))).collect()
    }

    /// Returns one node's disk space, if reported within `limit_ms`.
    pub(crate) fn space(&self, node: NodeId, now: BootMillis, limit_ms: u64) -> Option<DataDisk> {
        let known = self.0.lock();
        known.get(&node).filter(|heard| now.since(heard.clock.boot) <= limit_ms)?.space
    }

    /// Returns one node's readiness, if reported within `limit_ms`.
    pub(crate) fn readiness(&self, node: NodeId, now: BootMillis, limit_ms: u64) -> Option<NodeReadiness> {
        let known = self.0.lock();
        known.get(&node).filter(|heard| now.since(heard.clock.boot) <= limit_ms)?.readiness.clone()
    }

    /// Returns what a node last reported about its archives in a group.
    pub(crate) fn archive_report(&self, node: NodeId, group: GroupId) -> Option<ArchiveReport> {
        self.0.lock().get(&node)?.groups.iter().find(|state| state.group == group.0)?.archives.clone()
    }

    /// Whether a node last reported that it follows the leader of `term`, and has applied nearly all that is committed.
    pub(crate) fn has_applied(&self, node: NodeId, group: GroupId, term: u64) -> bool {
        let known = self.0.lock();
        let state = known.get(&node).and_then(|heard| heard.groups.iter().find(|state| state.group == group.0));
        // A replica that has not been told of any commit does not know how far behind it is.
        state.is_some_and(|it| {
            it.term == term && it.committed > 0 && it.committed.saturating_sub(it.applied) <= CAUGHT_UP_LIMIT_ENTRIES
        })
    }

    /// Returns a group's voters as reported by its latest leader.
    pub(crate) fn voters(&self, group: GroupId) -> BTreeSet<NodeId> {
        let known = self.0.lock();
        let states = known.values().flat_map(|heard| &heard.groups);
        let leader = states.filter(|state| state.group == group.0 && state.leads).max_by_key(|state| state.term);
        let replicas = leader.map(|state| &state.replicas[..]).unwrap_or_default();
        replicas.iter().filter(|replica| replica.votes).map(|replica| NodeId(replica.node)).collect()
    }

    /// Returns the data of all peers.
    pub(crate) fn all(&self) -> BTreeMap<NodeId, PeerInfo> {
        self.0.lock().clone()
    }
}

impl PeerInfo {
    /// Builds the data from a heartbeat request received at `now`.
    pub(crate) fn from_request(request: &GreetRequest, now: BootMillis) -> Self {
        Self {
            address: request.address.clone(),
            build: request.build.clone(),
            clock: ClockReading { wall: Millis(request.clock_ms), boot: now },
            began: Millis(request.began_ms),
            groups: request.groups.clone(),
            highest_level: request.highest_level,
            space: request.disk.as_ref().map(read_space),
            storage: request.storage.clone().map(read_storage),
            readiness: request.readiness.clone().map(read_readiness),
            silent_peers: request.silent_peers.as_ref().map(read_silent_peers),
        }
    }

    /// Builds the data from a heartbeat response. Assumes that the peer read its clock halfway through the call.
    pub(crate) fn from_response(answer: GreetAnswer, began: BootMillis, ended: BootMillis) -> Self {
        let boot = BootMillis(began.0 + ended.since(began) / 2);
        let clock = ClockReading { wall: Millis(answer.clock_ms), boot };
        let began = Millis(answer.began_ms);
        let (highest_level, space) = (answer.highest_level, answer.disk.as_ref().map(read_space));
        let silent_peers = answer.silent_peers.as_ref().map(read_silent_peers);
        let GreetAnswer { address, build, groups, storage, readiness, .. } = answer;
        let (storage, readiness) = (storage.map(read_storage), readiness.map(read_readiness));
        Self { address, build, clock, began, groups, highest_level, space, storage, readiness, silent_peers }
    }
}

fn read_silent_peers(peers: &peer::SilentPeers) -> BTreeSet<NodeId> {
    peers.nodes.iter().copied().map(NodeId).collect()
}

/// Converts disk space to its wire format.
pub(crate) fn write_space(space: DataDisk) -> DiskSpace {
    let DataDisk { free_bytes, total_bytes, refuse_below_bytes, stage } = space;
    DiskSpace { free_bytes, total_bytes, refuse_below_bytes, stage: stage.number() }
}

fn read_space(disk: &DiskSpace) -> DataDisk {
    let DiskSpace { free_bytes, total_bytes, refuse_below_bytes, stage } = *disk;
    DataDisk { free_bytes, total_bytes, refuse_below_bytes, stage: DiskPressure::of_number(stage) }
}

/// Converts a node's readiness to its wire format.
pub(crate) fn write_readiness(it: NodeReadiness) -> peer::Readiness {
    let NodeReadiness { not_ready_reason, is_hung, cannot_store, near_limits, seal, file_problem } = it;
    let write = |NearLimit { stage, group }| peer::NearLimit { stage, group: group.map(|group| group.0) };
    let near_limits = near_limits.into_iter().map(write).collect();
    let seal = seal.map(|SealHealth { checked, unseal_error, rewrap_error }| peer::SealHealth {
        checked_ms: checked.map(|time| time.0),
        unseal_error,
        rewrap_error,
    });
    let not_ready_reason = not_ready_reason.unwrap_or_default();
    peer::Readiness { not_ready_reason, hung: is_hung, cannot_store, near_limits, seal, file_problem }
}

fn read_readiness(it: peer::Readiness) -> NodeReadiness {
    let not_ready_reason = Some(it.not_ready_reason).filter(|reason| !reason.is_empty());
    let read = |peer::NearLimit { stage, group }| NearLimit { stage, group: group.map(GroupId) };
    let near_limits = it.near_limits.into_iter().map(read).collect();
    let seal = it.seal.map(|peer::SealHealth { checked_ms, unseal_error, rewrap_error }| SealHealth {
        checked: checked_ms.map(Millis),
        unseal_error,
        rewrap_error,
    });
    NodeReadiness {
        not_ready_reason,
        is_hung: it.hung,
        cannot_store: it.cannot_store,
        near_limits,
        seal,
        file_problem: it.file_problem,
    }
}

/// Converts the health of a node's storage to its wire format.
pub(crate) fn write_storage(it: StorageHealth) -> peer::StorageHealth {
    let StorageHealth { damage, replicas_damaged, scrubbed, repairing, repairs, repair_began, repair_cause } = it;
    let [scrubbed_ms, repair_began_ms] = [scrubbed, repair_began].map(|time| time.map_or(0, |time| time.0));
    peer::StorageHealth { damage, replicas_damaged, scrubbed_ms, repairing, repairs, repair_began_ms, repair_cause }
}

fn read_storage(it: peer::StorageHealth) -> StorageHealth {
    let [scrubbed, repair_began] = [it.scrubbed_ms, it.repair_began_ms].map(|ms| (ms > 0).then_some(Millis(ms)));
    let peer::StorageHealth { damage, replicas_damaged, repairing, repairs, repair_cause, .. } = it;
    StorageHealth { damage, replicas_damaged, scrubbed, repairing, repairs, repair_began, repair_cause }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(at: u64, state: GroupState) -> PeerInfo {
        PeerInfo {
            address: String::new(),
            build: String::new(),
            clock: ClockReading { wall: Millis(0), boot: BootMillis(at) },
            began: Millis(0),
            groups: vec![state],
            highest_level: 0,
            space: None,
            storage: None,
            readiness: None,
            silent_peers: None,
        }
    }

    #[test]
    fn a_replica_that_only_stored_the_log_has_not_applied_it() {
        let known = PeerTable::default();
        assert!(!known.has_applied(NodeId(1), GroupId(7), 3), "it has reported nothing");
        for (case, group, term, committed, applied, expected) in [
            ("all is applied", 7, 3, 9_000, 9_000, true),
            ("a few entries are in flight", 7, 3, 9_000, 9_000 - CAUGHT_UP_LIMIT_ENTRIES, true),
            ("it is replaying the log", 7, 3, 9_000, 2_000, false),
            ("it knows of no commit", 7, 3, 0, 0, false),
            ("the report is from an earlier term", 7, 2, 100, 100, false),
            ("the report is of another group", 8, 3, 9_000, 9_000, false),
        ] {
            known.record(NodeId(1), report(0, GroupState { group, term, committed, applied, ..GroupState::default() }));
            assert_eq!(known.has_applied(NodeId(1), GroupId(7), 3), expected, "{case}");
        }
    }

    #[test]
    fn recent_leader_report_with_the_highest_term_wins() {
        let known = PeerTable::default();
        let heard = |at, group, term, leads| report(at, GroupState { group, term, leads, ..GroupState::default() });
        let check = |now, expected: Option<u64>| {
            assert_eq!(known.leader(GroupId(7), BootMillis(now), 1_000), expected.map(NodeId), "at {now}");
        };
        check(0, None);
        known.record(NodeId(1), heard(0, 7, 3, true));
        known.record(NodeId(2), heard(500, 7, 2, true));
        known.record(NodeId(3), heard(500, 7, 9, false));
        known.record(NodeId(4), heard(500, 8, 9, true));
        check(900, Some(1));
        check(1_200, Some(2));
        check(1_600, None);
    }
}
