//! Decides whether a node can be stopped, counting only the nodes that can be relied on to keep working.

use std::collections::BTreeMap;
use std::time::Duration;

use bascule_api::admin::v1::CanStopNodeResponse;
use bascule_api::status::Refusal;
use bascule_ingress::errors;
use bascule_ingress::stack::Validated;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::uid::NodeId;
use bascule_ports::cluster::{NodeReadiness, NodeStatus, Status};
use bascule_statemachine::codec::control::NodeState;
use bascule_statemachine::control::topology::ClusterNode;

use super::stop_summary;
use crate::Handlers;
use crate::limits::STATUS_MAJORITY_LIMIT_MS;

const POLL_MS: u64 = 50;
/// Together with [`POLL_MS`], the time of two heartbeats.
const POLLS_LIMIT_COUNT: u32 = 40;
const UNCONFIRMED: &str = "no majority has confirmed which nodes are drained. Run `bascule cluster status`";

impl Handlers {
    pub(super) async fn handle_can_stop_node(
        &self,
        validated: Validated<NodeId>,
    ) -> Result<CanStopNodeResponse, Refusal> {
        let (_, node) = validated.into_parts();
        let began = self.services.clock.boot();
        // A drain may just have been stored through another node.
        let confirming =
            tokio::time::timeout(Duration::from_millis(STATUS_MAJORITY_LIMIT_MS), self.services.view(false));
        let confirmed = confirming.await.ok().and_then(Result::ok);
        let view = confirmed.clone().unwrap_or_else(|| self.services.view_store.current());
        if !view.members.is_member(node) {
            return Err(errors::fault(Fault::not_found(Noun::Node, node.0.to_string())));
        }
        let members: Vec<&ClusterNode> = view.members.nodes().map(|row| &**row).collect();
        let mut polls = 0;
        loop {
            let elapsed_ms = self.services.clock.boot().since(began);
            let status = self.services.nodes.status().await.map_err(|error| errors::query_error(&error))?;
            let known = decide(status.clone(), &members, node, u64::MAX);
            if !known.can_stop {
                return Ok(known);
            }
            if confirmed.is_none() {
                let summary = vec![UNCONFIRMED.to_owned()];
                return Ok(CanStopNodeResponse { can_stop: false, obstacles: summary.clone(), summary });
            }
            // A node that has just failed looks healthy for seconds, so a yes needs heartbeats newer than the call.
            let current = decide(status, &members, node, elapsed_ms);
            polls += 1;
            if current.can_stop || polls == POLLS_LIMIT_COUNT {
                return Ok(current);
            }
            tokio::time::sleep(Duration::from_millis(POLL_MS)).await;
        }
    }

    /// Refuses a removal that needs a node which does not work: one that is the only voter of a group, or may become it.
    pub(super) async fn check_removal(&self, node: NodeId, without_redundancy: bool) -> Result<(), Refusal> {
        let view = self.services.view_store.current();
        let votes_alone = view.members.assignments().any(|assignment| assignment.voters == [node]);
        if !votes_alone && !without_redundancy {
            return Ok(());
        }
        let status = self.services.nodes.status().await.map_err(|error| errors::query_error(&error))?;
        let mut needed =
            status.nodes.iter().filter(|(id, _)| if *id == node { votes_alone } else { without_redundancy });
        let Some(advice) = needed.find_map(|(id, seen)| failure(*id, seen, u64::MAX)) else { return Ok(()) };
        let reason = format!("can't leave since a group would depend on one node that does not work. {advice}.");
        Err(errors::fault(Fault::invalid_state(Noun::Node, node.0.to_string(), reason)))
    }
}

fn decide(mut status: Status, members: &[&ClusterNode], node: NodeId, silent_limit_ms: u64) -> CanStopNodeResponse {
    let member = |id: NodeId| members.iter().copied().find(|row| row.id == id);
    let mut doubts = BTreeMap::new();
    for (id, seen) in status.nodes.iter().filter(|(id, _)| *id != node) {
        let planned = || planned_stop(member(*id)?, member(node)?);
        doubts.extend(failure(*id, seen, silent_limit_ms).or_else(planned).map(|doubt| (*id, doubt)));
    }
    let mut advice = BTreeMap::new();
    for replica in status.groups.iter_mut().flat_map(|(_, group)| &mut group.replicas) {
        if let Some(doubt) = doubts.get(&replica.node).filter(|_| replica.caught_up) {
            replica.caught_up = false;
            advice.insert(replica.node, doubt.clone());
        }
    }
    let mut obstacles: Vec<String> = status.stop_blockers(node).iter().map(ToString::to_string).collect();
    let mut summary = stop_summary::lines(&status, node, &advice);
    let running = status.nodes.iter().find(|(id, seen)| *id == node && seen.reachable);
    if running.is_some_and(|(_, seen)| seen.readiness.as_ref().is_some_and(NodeReadiness::cannot_restart)) {
        let line = format!(
            "node {} could not start again. Correct the cause that `bascule cluster status` shows. If the \
             correction needs a restart, stop the node once this is the only obstacle",
            node.0
        );
        obstacles.push(line.clone());
        summary.push(line);
    }
    CanStopNodeResponse { can_stop: obstacles.is_empty(), obstacles, summary }
}

fn failure(NodeId(id): NodeId, seen: &NodeStatus, silent_limit_ms: u64) -> Option<String> {
    if !seen.reachable || seen.silent_ms.is_none_or(|ms| ms > silent_limit_ms) {
        return Some(format!("Wait for node {id} to run and catch up"));
    }
    let reason = seen.readiness.as_ref()?.not_ready_reason.as_ref()?;
    Some(format!("Wait for node {id}, which is not ready: {reason}"))
}

/// Of two drained nodes, the earlier may stop. The control log orders them, so all nodes choose the same one.
fn planned_stop(other: &ClusterNode, asked: &ClusterNode) -> Option<String> {
    let id = other.id.0;
    match other.state {
        NodeState::Draining if asked.state != NodeState::Draining || other.changed_at <= asked.changed_at => {
            Some(format!(
                "Node {id} is drained and may stop at any time: finish its maintenance, then run `bascule cluster resume {id}`"
            ))
        }
        NodeState::Leaving => Some(format!("Wait until node {id} is removed")),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use bascule_model::uid::GroupId;
    use bascule_ports::cluster::{CANNOT_START, GroupStatus, Replica, SealHealth, Upgrade};
    use bascule_statemachine::codec::control::rows::NodeRow;

    use super::*;

    /// Asks about node 2. Each node is active, leaving, silent, not ready, or drained at the index of its digit.
    /// Or it cannot unseal, has a bad file, or lacks a customer-managed key.
    fn ask(nodes: &str) -> CanStopNodeResponse {
        let (mut members, mut seen, mut replicas) = (Vec::new(), Vec::new(), Vec::new());
        for (id, letter) in (1..).zip(nodes.chars()) {
            let state = match letter {
                'l' => NodeState::Leaving,
                '0'..='9' => NodeState::Draining,
                _ => NodeState::Active,
            };
            let changed_at = letter.to_digit(10).unwrap_or_default().into();
            members.push(ClusterNode::from_row(NodeRow { id, state: state.into(), changed_at, ..NodeRow::default() }));
            let not_ready_reason = (letter == 'n').then(|| "its view is stale".to_owned());
            let seal = (letter == 'u').then(|| SealHealth { unseal_error: "why".to_owned(), ..SealHealth::default() });
            let file_problem =
                "fk".contains(letter).then(|| if letter == 'f' { CANNOT_START } else { "lacks" }.to_owned());
            let readiness = Some(NodeReadiness { not_ready_reason, seal, file_problem, ..NodeReadiness::default() });
            let (node, silent_ms) = (NodeId(id), Some(if letter == 's' { 101 } else { 100 }));
            seen.push((node, NodeStatus { reachable: true, silent_ms, readiness, ..NodeStatus::default() }));
            replicas.push(Replica { node, votes: true, lag_entries: Some(0), caught_up: true, stalled: false });
        }
        let groups = vec![(GroupId(1), GroupStatus { leader: Some(NodeId(1)), replicas, ..GroupStatus::default() })];
        let status = Status { seen_from: NodeId(1), groups, nodes: seen, upgrade: Upgrade::default() };
        decide(status, &members.iter().collect::<Vec<_>>(), NodeId(2), 100)
    }

    #[test]
    fn a_node_may_stop_only_if_a_majority_will_stay() {
        for (nodes, advice) in [
            ("aaa", ""),
            ("a1a", ""),
            ("a12", ""),
            ("a21", "cluster resume 3"),
            ("aa1", "cluster resume 3"),
            ("a1l", "until node 3 is removed"),
            ("a1s", "node 3 to run"),
            ("a1n", "not ready: its view is stale"),
            ("aua", "could not start again"),
            ("afa", "could not start again"),
            ("ukf", ""),
            ("a21aa", ""),
            ("a312a", "cluster resume 4"),
            ("a21sa", "node 4 to run"),
        ] {
            let answer = ask(nodes);
            assert_eq!(answer.can_stop, advice.is_empty(), "{nodes}: {answer:?}");
            assert!(answer.summary.concat().contains(advice), "{nodes}: {answer:?}");
        }
    }
}
