//! Handles low disk space: decides which groups reject events, which nodes should not lead, and which writes continue.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use futures_util::{StreamExt, future, stream};
use parking_lot::Mutex;

use bascule_api::peer::v1::{AppendAnswer, AppendRequest};
use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::ports::disk_space::{DataDisk, DiskPressure, DiskShortage};
use bascule_statemachine::ports::propose::ProposeError;

use crate::group::Group;
use crate::groups::Groups;
use crate::limits::PEER_INFO_TTL_MS;
use crate::peers::{PeerError, PeerStream};

/// A follower's responses to append requests.
type AppendResponses = PeerStream<Result<AppendAnswer, PeerError>>;

/// Returns the error to send to a leader while this node has paused writes. The leader retries after a delay.
pub(super) fn disk_full(peer: NodeId) -> PeerError {
    let why = "the node's disk is nearly full or hangs, so its writes are paused";
    PeerError::Unreachable { peer, why: why.to_owned() }
}

/// The known disk space state. Empty until the local disk is first measured.
#[derive(Default)]
pub(super) struct DiskSpaceState {
    own: Mutex<Option<DataDisk>>,
    /// The free space below which that disk is low.
    low_bytes: AtomicU64,
    short: Mutex<BTreeMap<GroupId, DiskShortage>>,
    /// Whether `short` has any entry. Lets every put check without taking the lock.
    any_short: AtomicBool,
    /// Entries that wait for a hung disk would fill the log's buffers, and then block the threads that send heartbeats.
    pub(super) cannot_store: AtomicBool,
}

impl DiskSpaceState {
    fn is_paused(&self) -> bool {
        self.cannot_store.load(Ordering::Acquire)
            || self.own.lock().is_some_and(|space| space.stage == DiskPressure::Paused)
    }
}

/// Returns the shortage that prevents a group from accepting events, if any. Both the leader and a majority need disk
/// space.
fn shortage(
    leader: Option<NodeId>,
    voters: &BTreeSet<NodeId>,
    spaces: &BTreeMap<NodeId, DataDisk>,
) -> Option<DiskShortage> {
    let refusing = |node: NodeId| {
        let space = *spaces.get(&node)?;
        (space.stage >= DiskPressure::Refusing).then_some(DiskShortage { node, space })
    };
    if let Some(shortage) = leader.and_then(refusing) {
        return Some(shortage);
    }
    let full: Vec<DiskShortage> = voters.iter().copied().filter_map(refusing).collect();
    let left = voters.len() - full.len();
    full.first().copied().filter(|_| left <= voters.len() / 2)
}

impl Groups {
    /// Records the local disk space, which is low below `low_bytes`, and recomputes which groups accept events. Call
    /// this a few times a second.
    pub fn set_space(&self, own: DataDisk, low_bytes: u64) {
        self.spaces.low_bytes.store(low_bytes, Ordering::Relaxed);
        *self.spaces.own.lock() = Some(own);
        let now = self.clock.boot();
        let mut spaces = self.known.spaces(now, PEER_INFO_TTL_MS);
        spaces.insert(self.node, own);
        let mut short = BTreeMap::new();
        if spaces.values().any(|space| space.stage >= DiskPressure::Refusing) {
            for (id, shard) in self.shards.iter() {
                let voters = self.voters(id, &shard.group);
                let found = shortage(self.shard_leader(id), &voters, &spaces);
                short.extend(found.map(|shortage| (id, shortage)));
            }
        }
        self.spaces.any_short.store(!short.is_empty(), Ordering::Release);
        *self.spaces.short.lock() = short;
    }

    /// Returns a node's disk space, if it was reported in the last few seconds.
    #[must_use]
    pub fn space(&self, node: NodeId) -> Option<DataDisk> {
        if node == self.node {
            *self.spaces.own.lock()
        } else {
            self.known.space(node, self.clock.boot(), PEER_INFO_TTL_MS)
        }
    }

    /// Returns the free space below which the local disk is low.
    pub(super) fn low_bytes(&self) -> u64 {
        self.spaces.low_bytes.load(Ordering::Relaxed)
    }

    /// Returns the local disk's pressure stage.
    pub(super) fn stage(&self) -> DiskPressure {
        self.spaces.own.lock().map_or(DiskPressure::Ample, |space| space.stage)
    }

    /// Returns the shortage that prevents the group from accepting events, if any.
    pub(super) fn disk_shortage(&self, group: GroupId) -> Option<DiskShortage> {
        if !self.spaces.any_short.load(Ordering::Acquire) {
            return None;
        }
        self.spaces.short.lock().get(&group).copied()
    }

    /// Rejects writes to a shard group while this node has paused writes for lack of disk space.
    ///
    /// # Errors
    /// Fails with [`ProposeError::NoSpace`] if writes are paused.
    pub(super) fn check_not_paused(&self, group: GroupId) -> Result<(), ProposeError> {
        match *self.spaces.own.lock() {
            Some(space) if space.stage == DiskPressure::Paused && group != GroupId::CONTROL => {
                Err(ProposeError::NoSpace { group, shortage: DiskShortage { node: self.node, space } })
            }
            _ => Ok(()),
        }
    }

    /// Passes append requests to a shard group. If entries arrive while writes are paused, ends the response stream
    /// with an error. If the stream ended normally, the leader would assume that nothing is left to send.
    pub(super) fn append_until_paused(
        &self,
        leader: NodeId,
        group: GroupId,
        requests: PeerStream<AppendRequest>,
        append: impl FnOnce(PeerStream<AppendRequest>) -> AppendResponses,
    ) -> AppendResponses {
        if group == GroupId::CONTROL {
            return append(requests);
        }
        let (spaces, cut) = (Arc::clone(&self.spaces), Arc::new(AtomicBool::new(false)));
        let cuts = Arc::clone(&cut);
        let requests = requests.take_while(move |request| {
            let refused = !request.entries.is_empty() && spaces.is_paused();
            cuts.fetch_or(refused, Ordering::AcqRel);
            future::ready(!refused)
        });
        let end = stream::once(async move { cut.load(Ordering::Acquire).then(|| Err(disk_full(leader))) });
        Box::pin(append(Box::pin(requests)).chain(end.filter_map(future::ready)))
    }

    /// Whether a node hangs, or has too little disk space to accept events as a leader.
    pub(super) fn should_not_lead(&self, node: NodeId) -> bool {
        self.is_hung(node)
            || self.has_broken_link(node)
            || self.space(node).is_some_and(|space| space.stage >= DiskPressure::Refusing)
    }

    /// Picks a new leader if the local disk is nearly full. Returns `None` if it is not, or if no suitable voter has
    /// space.
    pub(super) fn leader_with_space(&self, group: &Group) -> Option<NodeId> {
        if self.stage() < DiskPressure::Refusing {
            return None;
        }
        self.successor(group, Self::should_not_lead)
    }

    /// Returns a group's voters from the local log, or from the leader's heartbeat if this node has no replica.
    fn voters(&self, id: GroupId, group: &Group) -> BTreeSet<NodeId> {
        match group.members().voters.pop() {
            Some(voters) if !voters.is_empty() => voters,
            _ => self.known.voters(id),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_accepts_events_while_leader_and_majority_have_disk_space() {
        let check = |leader: Option<u64>, voters: &[u64], full: &[u64], expected: Option<u64>| {
            let space = |stage| DataDisk { stage, ..DataDisk::default() };
            let stage = |node: &u64| if full.contains(node) { DiskPressure::Refusing } else { DiskPressure::Low };
            let spaces = voters.iter().map(|node| (NodeId(*node), space(stage(node)))).collect();
            let voters: BTreeSet<NodeId> = voters.iter().copied().map(NodeId).collect();
            let found = shortage(leader.map(NodeId), &voters, &spaces).map(|shortage| shortage.node.0);
            assert_eq!(found, expected, "{leader:?} of {voters:?}, full {full:?}");
        };
        check(Some(1), &[1], &[], None);
        check(Some(1), &[1], &[1], Some(1));
        check(Some(1), &[1, 2, 3], &[1], Some(1));
        check(Some(1), &[1, 2, 3], &[2], None);
        check(Some(1), &[1, 2, 3], &[2, 3], Some(2));
        check(None, &[1, 2, 3], &[3], None);
        check(None, &[1, 2, 3], &[1, 3], Some(1));
        check(Some(1), &[1, 2, 3, 4, 5], &[2, 3], None);
        check(Some(1), &[1, 2, 3, 4, 5], &[2, 3, 4], Some(2));
        // Nodes whose build does not report disk space count as having enough.
        assert_eq!(shortage(Some(NodeId(1)), &BTreeSet::from([NodeId(1)]), &BTreeMap::new()), None);
        assert_eq!(shortage(None, &BTreeSet::new(), &BTreeMap::new()), None);
    }
}
