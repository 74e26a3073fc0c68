//! Implements the `Cluster` port, building the cluster's status from recent heartbeats.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bascule_api::peer::v1::{GroupState, HandOverRequest};
use bascule_model::ambient::PortFuture;
use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, NodeId};
use bascule_ports::cluster::{Cluster, GroupStatus, NodeStatus, PlanScenario, RebalancePlan, Replica, Status};
use bascule_statemachine::codec::control::NodeState;
use bascule_statemachine::ports::propose::ProposeError;
use bascule_statemachine::ports::query::LeaderQueryError;
use bascule_statemachine::shard::archive_check::ArchiveReport;

use crate::clocks::ClockReading;
use crate::groups::Groups;
use crate::limits::{PEER_INFO_TTL_MS, QUERY_LIMIT_MS};
use crate::peer_table::PeerInfo;
use crate::placement::PlacementNode;

/// Returns a group's status as reported by its leader, or by the node with the highest term if there is no leader.
fn group_status(id: GroupId, states: &[(NodeId, GroupState)]) -> GroupStatus {
    let of_group = || states.iter().filter(|(_, state)| state.group == id.0);
    let leader = of_group().filter(|(_, state)| state.leads).max_by_key(|(_, state)| state.term);
    let Some((node, state)) = leader.or_else(|| of_group().max_by_key(|(_, state)| state.term)) else {
        return GroupStatus::default();
    };
    let replica = |replica: &bascule_api::peer::v1::Replica| Replica {
        node: NodeId(replica.node),
        votes: replica.votes,
        lag_entries: replica.lag_entries,
        caught_up: replica.caught_up,
        stalled: replica.stalled(),
    };
    GroupStatus {
        leader: leader.map(|_| *node),
        term: state.term,
        committed: state.committed,
        applied: state.applied,
        replicas: state.replicas.iter().map(replica).collect(),
    }
}

impl Groups {
    pub(super) fn fresh(&self) -> BTreeMap<NodeId, PeerInfo> {
        let now = self.clock.boot();
        let mut known = self.known.all();
        known.retain(|_, heard| now.since(heard.clock.boot) <= PEER_INFO_TTL_MS);
        known
    }

    /// Returns the status of every group, whichever node leads it, starting with the control group.
    #[must_use]
    pub fn group_statuses(&self) -> Vec<(GroupId, GroupStatus)> {
        let mut states: Vec<(NodeId, GroupState)> = self.states().into_iter().map(|state| (self.node, state)).collect();
        let (fresh, reported) = (self.fresh(), self.reported.lock());
        for (node, heard) in &fresh {
            let corrected =
                |state: &GroupState| reported.get(node).map_or_else(|| state.clone(), |it| it.corrected(state));
            states.extend(heard.groups.iter().map(|state| (*node, corrected(state))));
        }
        // In an idle group, such a replica lacks no entry, but it could not store the next one.
        for replica in states.iter_mut().flat_map(|(_, state)| &mut state.replicas) {
            replica.caught_up &= !self.cannot_store(NodeId(replica.node));
        }
        let ids = [GroupId::CONTROL].into_iter().chain(self.shard_ids());
        ids.map(|id| (id, group_status(id, &states))).collect()
    }

    fn status_now(&self) -> Result<Status, LeaderQueryError> {
        let topology = self.topology()?;
        let (known, groups) = (self.known.all(), self.group_statuses());
        let rows = topology.nodes.iter().filter(|row| row.state != NodeState::Gone).map(|row| row.id);
        // Include this node even if it has no row yet.
        let nodes: BTreeSet<NodeId> = rows.chain([self.node]).collect();
        let own = ClockReading { wall: self.clock.wall(), boot: self.clock.boot() };
        // The wrong clock is the one that differs from the majority, which can be this node's.
        let own_ahead_ms =
            self.agreed_time(own).and_then(|agreed| own.wall.0.checked_signed_diff(agreed.0)).unwrap_or(0);
        let status = |node: NodeId| {
            let seen = self.node_status(node, known.get(&node));
            (node, NodeStatus { clock_ahead_ms: seen.clock_ahead_ms.map(|ms| ms.saturating_add(own_ahead_ms)), ..seen })
        };
        let upgrade = self.upgrade_status(&topology);
        Ok(Status { seen_from: self.node, groups, nodes: nodes.into_iter().map(status).collect(), upgrade })
    }

    fn node_status(&self, node: NodeId, heard: Option<&PeerInfo>) -> NodeStatus {
        if node == self.node {
            let build = self.advertised.build.to_owned();
            let began = Some(Millis(self.began_ms));
            let (now, space) = (Some(0), self.space(node));
            return NodeStatus {
                reachable: true,
                silent_ms: now,
                clock_ahead_ms: Some(0),
                build,
                began,
                space,
                storage: self.storage_health(),
                readiness: self.readiness(node),
            };
        }
        let Some(heard) = heard else { return NodeStatus::default() };
        let (wall, boot) = (self.clock.wall(), self.clock.boot());
        let silent_ms = boot.since(heard.clock.boot);
        let theirs = i64::try_from(heard.clock.wall.0.saturating_add(silent_ms)).unwrap_or(i64::MAX);
        let ours = i64::try_from(wall.0).unwrap_or(i64::MAX);
        NodeStatus {
            reachable: silent_ms <= PEER_INFO_TTL_MS,
            silent_ms: Some(silent_ms),
            clock_ahead_ms: Some(theirs.saturating_sub(ours)),
            build: heard.build.clone(),
            began: Some(heard.began).filter(|began| began.0 > 0),
            space: heard.space,
            storage: heard.storage.clone(),
            readiness: self.readiness(node),
        }
    }
}

impl Cluster for Groups {
    fn status(&self) -> PortFuture<'_, Result<Status, LeaderQueryError>> {
        Box::pin(async move { self.status_now() })
    }

    fn confirmed_level(&self) -> PortFuture<'_, Result<u32, LeaderQueryError>> {
        Box::pin(async move {
            self.barrier().await?;
            Ok(self.feature_level()?.0)
        })
    }

    fn local_node(&self) -> NodeId {
        self.node
    }

    fn archive_report(&self, node: NodeId, group: GroupId) -> Option<ArchiveReport> {
        self.last_archive_report(node, group)
    }

    fn plan(&self, change: PlanScenario) -> PortFuture<'_, Result<RebalancePlan, LeaderQueryError>> {
        Box::pin(async move {
            self.barrier().await?;
            let topology = self.topology()?;
            let mut nodes: Vec<PlacementNode> = topology.nodes.iter().map(PlacementNode::of).collect();
            if let PlanScenario::State { node, state } = change
                && let Some(changed) = nodes.iter_mut().find(|other| other.id == node)
            {
                changed.state = state;
            }
            Ok(self.plan_for(&nodes, &topology))
        })
    }

    fn hand_over(&self, group: GroupId, to: NodeId) -> PortFuture<'_, Result<(), LeaderQueryError>> {
        Box::pin(async move {
            let leader = if group == GroupId::CONTROL { self.control.group.leader() } else { self.shard_leader(group) };
            let leader = leader.ok_or(LeaderQueryError::NoLeader { group })?;
            if leader == self.node {
                return Ok(self.hand_over_here(group, to).await?);
            }
            let call = self.peers.hand_over(leader, HandOverRequest { group: group.0, to: to.0 });
            let unknown = |why: String| LeaderQueryError::from(ProposeError::Unknown { group, why });
            match tokio::time::timeout(Duration::from_millis(QUERY_LIMIT_MS), call).await {
                Ok(Ok(answer)) if answer.refused.is_empty() => Ok(()),
                Ok(Ok(answer)) => Err(unknown(answer.refused)),
                Ok(Err(error)) => Err(unknown(error.to_string())),
                Err(_) => Err(unknown(format!("node {} did not respond", leader.0))),
            }
        })
    }

    fn hold_upgrade(&self, held: bool) -> PortFuture<'_, ()> {
        Box::pin(self.set_hold(held))
    }
}
