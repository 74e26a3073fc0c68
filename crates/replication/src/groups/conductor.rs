//! Groups brought to where they are to be: each leader takes its group's next step; the control group's leader plans.
//!
//! Plans and steps are made by [`crate::placement`], pure; here they are proposed and done, one at a time.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use bascule_model::uid::{GroupId, NodeId, name_nodes};
use bascule_statemachine::codec::control::{Assign, ChangeNode, Command, Kind, NodeState};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::control::topology::{self, ClusterNode};
use bascule_statemachine::ports::cluster::{Action, Assignment};
use bascule_statemachine::ports::propose::{Change, ProposeError};

use crate::group::Group;
use crate::groups::Groups;
use crate::limits::{CONDUCT_INTERVAL_MS, REPLICAS_COUNT, STEP_LIMIT_MS};
use crate::machine::Machine;
use crate::placement::{self, Membership, Node};
use crate::raft::Peer;

/// What the control group says of nodes and groups.
pub(super) struct Score {
    /// Control index of its last change.
    pub(super) at: u64,
    /// The cluster's feature level.
    pub(super) level: u32,
    /// The account that the cluster belongs to.
    pub(super) account: u64,
    /// Every node there ever was, ascending.
    pub(super) nodes: Vec<ClusterNode>,
    /// Which nodes are to have which group, ascending.
    pub(super) assignments: Vec<Assignment>,
}

impl Score {
    fn in_state(&self, state: NodeState) -> impl Iterator<Item = &ClusterNode> {
        self.nodes.iter().filter(move |row| row.state == state)
    }

    /// What a group is to be now. Who joins follows the control group until it has caught up.
    fn wanted(&self, group: GroupId) -> Option<Assignment> {
        let mut wanted = self.assignments.iter().find(|assignment| assignment.group == group).cloned()?;
        if group == GroupId::CONTROL {
            wanted.learners.extend(self.in_state(NodeState::Joining).map(|row| row.id));
        }
        Some(wanted)
    }

    /// Where a node is, for a membership.
    fn peer(&self, node: NodeId) -> Option<Peer> {
        let row = self.nodes.iter().find(|row| row.id == node)?;
        let address = row.facts.address.clone();
        Some(Peer { address, zone: row.zone.clone() })
    }
}

impl Groups {
    /// Reads the score from this node's rows.
    pub(super) fn score(&self) -> Result<Score, ProposeError> {
        let group = GroupId::CONTROL;
        let rows = self.tables.view(group).map_err(|error| ProposeError::Unknown { group, why: error.to_string() })?;
        let broken =
            |error: bascule_statemachine::control::Error| ProposeError::Unknown { group, why: error.to_string() };
        let cluster = topology::cluster(&*rows).map_err(broken)?;
        let (at, level, account) =
            cluster.map_or((0, 0, 0), |cluster| (cluster.placement.0, cluster.level, cluster.scope.account().number()));
        let nodes = topology::nodes(&*rows).map_err(broken)?;
        Ok(Score { at, level, account, nodes, assignments: topology::assignments(&*rows).map_err(broken)? })
    }

    /// The shard groups, ascending.
    pub(super) fn shard_ids(&self) -> Vec<GroupId> {
        self.shards.keys().copied().collect()
    }

    async fn conduct(&self) {
        let score = match self.score() {
            Ok(score) => score,
            Err(error) => return tracing::warn!(%error, "nodes and assignments cannot be read"),
        };
        self.conduct_upgrade(&score).await;
        if self.control.group.holds().is_some() {
            self.plan_anew(&score).await;
        }
        self.step(GroupId::CONTROL, &self.control.group, &score).await;
        for (id, shard) in &self.shards {
            self.step(*id, &shard.group, &score).await;
        }
    }

    /// Takes in who has caught up, lets go who has nothing left, and plans for who there is.
    async fn plan_anew(&self, score: &Score) {
        let replicas = self.control.group.replicas();
        let caught_up = |id: u64| replicas.iter().any(|replica| replica.node.0 == id && replica.caught_up);
        for row in score.in_state(NodeState::Joining).filter(|row| caught_up(row.id.0)) {
            self.change_node(score, row, NodeState::Active).await;
        }
        for row in score.in_state(NodeState::Leaving) {
            let node = row.id;
            let named = score.assignments.iter().any(|assignment| assignment.names(node));
            if !named && !self.has_replicas(node) {
                self.change_node(score, row, NodeState::Gone).await;
            }
        }
        let nodes: Vec<Node> = score.nodes.iter().map(Node::of).collect();
        let plan = placement::plan(&nodes, &self.shard_ids(), &score.assignments, REPLICAS_COUNT);
        if plan.assignments.is_empty() {
            return;
        }
        tracing::info!(groups = plan.assignments.len(), steps = plan.steps.len(), "groups are placed anew");
        let assignments = plan.assignments.iter().map(Assignment::to_wire).collect();
        self.direct(score, score.at, Kind::Assign(Assign { assignments })).await;
    }

    /// Whether any leader that is heard has a replica there, or a group has no leader that is heard.
    fn has_replicas(&self, node: NodeId) -> bool {
        let mut unheard: BTreeSet<u32> = self.states().iter().map(|state| state.group).collect();
        let ours = self.states();
        let known = self.known.all();
        let states = known.values().flat_map(|heard| heard.groups.iter()).chain(&ours);
        for state in states.filter(|state| state.leads) {
            if state.replicas.iter().any(|replica| replica.node == node.0) {
                return true;
            }
            unheard.remove(&state.group);
        }
        !unheard.is_empty()
    }

    async fn change_node(&self, score: &Score, row: &ClusterNode, to: NodeState) {
        let state = format!("{to:?}").to_lowercase();
        tracing::info!(peer = row.id.0, state, "a node's state changes");
        self.direct(score, row.changed_at.0, Kind::ChangeNode(ChangeNode { node: row.id.0, state: to.into() })).await;
    }

    /// Proposes in the name of the cluster itself, in this node's term alone.
    async fn direct(&self, score: &Score, if_changed_at: u64, kind: Kind) {
        let command = Command { account: score.account, if_changed_at, kind: Some(kind), ..Command::default() };
        let only_in_term = self.control.group.holds();
        let change = Change { command, record: bytes::Bytes::new(), only_in_term };
        match self.change_here(change).await {
            Ok(reply) => match reply.outcome {
                Outcome::Done(_) | Outcome::Dropped => {}
                // Somebody changed nodes or assignments meanwhile: the next look sees it.
                Outcome::Refused(fault) => tracing::info!(%fault, "a change of nodes or assignments was refused"),
            },
            Err(error) => tracing::info!(%error, "a change of nodes or assignments was not made"),
        }
    }

    /// Takes the group's next step, if this node leads it.
    async fn step<M: Machine>(&self, id: GroupId, group: &Group<M>, score: &Score) {
        let holds = group.holds().is_some();
        let leader = if holds { Some(self.node) } else { group.leader().filter(|leader| *leader != self.node) };
        self.offers.lock().see(id, leader, self.clock.boot());
        if !holds {
            return;
        }
        if let Some(to) = self.roomier(group) {
            // It would refuse new events, which another can take.
            if self.offers.lock().offer(id, to, self.clock.boot()) {
                tracing::info!(group = %id, to = to.0, "the disk of this node is nearly full: another node is to lead");
                // A refusal leaves the lead where it is; a later look tries again.
                let _ = group.hand_over(to).await;
            }
            return;
        }
        let Some(wanted) = score.wanted(id) else { return };
        let members = group.members();
        let now = Membership { configs: members.voters, learners: members.learners, leader: Some(self.node) };
        let caught_up: BTreeSet<NodeId> =
            group.replicas().into_iter().filter(|replica| replica.caught_up).map(|replica| replica.node).collect();
        let Some(action) = placement::next_step(&now, &wanted, &caught_up) else { return };
        if let Action::TransferLeader(to) = action
            && (self.should_not_lead(to) || !self.offers.lock().offer(id, to, self.clock.boot()))
        {
            return;
        }
        tracing::info!(group = %id, step = describe(&action), "a group takes a step");
        let limit = Duration::from_millis(STEP_LIMIT_MS);
        match tokio::time::timeout(limit, self.act(group, &action, score)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::info!(group = %id, step = describe(&action), %error, "a step failed and is looked at anew")
            }
            Err(_) => {
                tracing::warn!(group = %id, step = describe(&action), limit_ms = STEP_LIMIT_MS, "a step takes too long")
            }
        }
    }

    async fn act<M: Machine>(&self, group: &Group<M>, action: &Action, score: &Score) -> Result<(), ProposeError> {
        match action {
            Action::AddLearner(node) => group.add_learner(*node, score.peer(*node).unwrap_or_default()).await,
            Action::ChangeVoters(voters) => group.set_voters(voters).await,
            Action::RemoveLearner(node) => group.remove_learner(*node).await,
            Action::TransferLeader(node) => group.hand_over(*node).await,
        }
    }
}

/// An action in words, for the log.
fn describe(action: &Action) -> String {
    match action {
        Action::AddLearner(node) => format!("add node {} as a learner", node.0),
        Action::ChangeVoters(voters) => {
            format!("change the voters to {}", name_nodes(voters.iter().map(|node| node.0)))
        }
        Action::RemoveLearner(node) => format!("remove the learner on node {}", node.0),
        Action::TransferLeader(node) => format!("transfer leadership to node {}", node.0),
    }
}

/// Looks twice a second, until the node stops.
pub(super) async fn run(groups: Arc<Groups>, mut stopped: watch::Receiver<bool>) {
    let mut ticks = tokio::time::interval(Duration::from_millis(CONDUCT_INTERVAL_MS));
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            _ = ticks.tick() => groups.conduct().await,
            _ = stopped.changed() => return,
        }
    }
}
