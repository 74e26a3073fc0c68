//! Rebalances groups: the control leader plans assignments, and each group's leader moves its group toward its
//! assignment.
//!
//! [`crate::placement`] computes the plans and steps. This module proposes and executes them one at a time.
//!
//! A replica that moves away leaves its data behind, which costs disk space.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use bascule_model::uid::{GroupId, NodeId, name_nodes};
use bascule_ports::cluster::{MembershipAction, RebalancePlan};
use bascule_statemachine::codec::control::{Assign, ChangeNode, Command, Kind, NodeState};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::control::topology::{self, Cluster, ClusterNode};
use bascule_statemachine::level::NeedsLevel;
use bascule_statemachine::ports::assignment::Assignment;
use bascule_statemachine::ports::propose::{ControlChange, ProposeError};

use crate::group::Group;
use crate::groups::Groups;
use crate::limits::{REBALANCE_INTERVAL_MS, REPLICAS_COUNT, STEP_LIMIT_MS};
use crate::placement::{self, CurrentMembership, PlacementNode};
use crate::raft::Peer;

/// The nodes and group assignments stored in the control group.
pub(super) struct Topology {
    /// Control index of the last change to nodes or assignments.
    pub(super) at: u64,
    /// The cluster's feature level.
    pub(super) level: u32,
    /// The account that the cluster belongs to.
    pub(super) account: u64,
    /// The cluster, once it is initialized.
    pub(super) cluster: Option<Cluster>,
    /// All nodes, including removed ones, sorted by id.
    pub(super) nodes: Vec<ClusterNode>,
    /// The desired replicas of each group, sorted by group id.
    pub(super) assignments: Vec<Assignment>,
}

impl Topology {
    pub(super) fn in_state(&self, state: NodeState) -> impl Iterator<Item = &ClusterNode> {
        self.nodes.iter().filter(move |row| row.state == state)
    }

    /// Returns a group's desired assignment. Joining nodes are learners of the control group until they catch up.
    fn desired_assignment(&self, group: GroupId) -> Option<Assignment> {
        let mut wanted = self.assignments.iter().find(|assignment| assignment.group == group).cloned()?;
        if group == GroupId::CONTROL {
            wanted.learners.extend(self.in_state(NodeState::Joining).map(|row| row.id));
        }
        Some(wanted)
    }

    /// Returns a node's address and zone for a membership entry.
    pub(super) fn peer(&self, node: NodeId) -> Option<Peer> {
        let row = self.nodes.iter().find(|row| row.id == node)?;
        let address = row.facts.address.clone();
        Some(Peer { address, zone: row.zone.clone() })
    }
}

impl Groups {
    /// Reads nodes and assignments from the local rows.
    pub(super) fn topology(&self) -> Result<Topology, ProposeError> {
        let group = GroupId::CONTROL;
        let rows = self.tables.view(group).map_err(|error| ProposeError::Unknown { group, why: error.to_string() })?;
        let broken =
            |error: bascule_statemachine::control::Error| ProposeError::Unknown { group, why: error.to_string() };
        let cluster = topology::cluster(&*rows).map_err(broken)?;
        let (at, level, account) = cluster
            .as_ref()
            .map_or((0, 0, 0), |cluster| (cluster.placement.0, cluster.level, cluster.scope.account().number()));
        let nodes = topology::nodes(&*rows).map_err(broken)?;
        Ok(Topology { at, level, account, cluster, nodes, assignments: topology::assignments(&*rows).map_err(broken)? })
    }

    /// The shard groups that run on this node, ascending.
    #[must_use]
    pub fn shard_ids(&self) -> Vec<GroupId> {
        self.shards.ids().collect()
    }

    /// Plans for these nodes, and already for the key groups that they will bring, so that no replica moves twice.
    pub(super) fn plan_for(&self, nodes: &[PlacementNode], topology: &Topology) -> RebalancePlan {
        let active = nodes.iter().filter(|node| node.state == NodeState::Active).count();
        let key_groups = topology.cluster.as_ref().map_or(0, |cluster| cluster.wanted_key_group_count(active));
        placement::plan(nodes, (&self.shard_ids(), key_groups), &topology.assignments, REPLICAS_COUNT)
    }

    async fn rebalance(&self) {
        let topology = match self.topology() {
            Ok(topology) => topology,
            Err(error) => return tracing::warn!(%error, "cannot read nodes and group assignments"),
        };
        self.advance_upgrade(&topology).await;
        if self.control.group.lease_term().is_some() {
            self.replan(&topology).await;
            self.advance_growth(&topology).await;
        }
        for group in self.all() {
            self.step(group.id(), group, &topology).await;
        }
    }

    /// Activates joining nodes that have caught up, removes leaving nodes that have no replicas, and updates the
    /// assignments.
    async fn replan(&self, topology: &Topology) {
        let replicas = self.control.group.replicas();
        let caught_up = |id: u64| replicas.iter().any(|replica| replica.node.0 == id && replica.caught_up);
        for row in topology.in_state(NodeState::Joining).filter(|row| caught_up(row.id.0)) {
            self.change_node(topology, row, NodeState::Active).await;
        }
        for row in topology.in_state(NodeState::Leaving) {
            let node = row.id;
            let named = topology.assignments.iter().any(|assignment| assignment.includes(node));
            if !named
                && !self.has_replicas(node, |_| true)
                && self.audit_log_handler.get().is_none_or(|logs| logs.hand_over(node))
            {
                self.change_node(topology, row, NodeState::Gone).await;
            }
        }
        let nodes: Vec<PlacementNode> = topology.nodes.iter().map(PlacementNode::of).collect();
        let plan = self.plan_for(&nodes, topology);
        if plan.assignments.is_empty() {
            return;
        }
        tracing::info!(groups = plan.assignments.len(), steps = plan.steps.len(), "reassigning groups to nodes");
        let assignments = plan.assignments.iter().map(Assignment::to_wire).collect();
        self.propose_as_cluster(topology, topology.at, Kind::Assign(Assign { assignments })).await;
    }

    /// Whether `node` may still have a replica of such a group: its leader reports one, or it has no known leader.
    fn has_replicas(&self, node: NodeId, of: impl Fn(GroupId) -> bool) -> bool {
        let (ours, known) = (self.states(), self.known.all());
        let has_replica = |group: u32| {
            let states = known.values().flat_map(|heard| heard.groups.iter()).chain(&ours);
            // The last report of a dead node may still say that it leads.
            let latest = states.filter(|state| state.group == group && state.leads).max_by_key(|state| state.term);
            latest.is_none_or(|state| state.replicas.iter().any(|replica| replica.node == node.0))
        };
        ours.iter().any(|state| of(GroupId(state.group)) && has_replica(state.group))
    }

    async fn change_node(&self, topology: &Topology, row: &ClusterNode, to: NodeState) {
        let state = format!("{to:?}").to_lowercase();
        tracing::info!(peer = row.id.0, state, "changing node state");
        self.propose_as_cluster(
            topology,
            row.changed_at.0,
            Kind::ChangeNode(ChangeNode {
                node: row.id.0,
                state: to.into(),
                without_redundancy: false,
                kept_certificate: 0,
            }),
        )
        .await;
    }

    /// Proposes a command on behalf of the cluster, valid only in this leader's term. Does nothing without a lease.
    pub(super) async fn propose_as_cluster(&self, topology: &Topology, if_changed_at: u64, kind: Kind) {
        let command = Command { account: topology.account, if_changed_at, kind: Some(kind), ..Command::default() };
        let Some(term) = self.control.group.lease_term() else { return };
        let change = ControlChange { command, record: bytes::Bytes::new(), only_in_term: Some(term) };
        let checked = async {
            self.check_feature_level(GroupId::CONTROL, change.needs_level()).await?;
            self.change_locally(change).await
        };
        match checked.await {
            Ok(reply) => match reply.outcome {
                Outcome::Done(_) | Outcome::Dropped => {}
                // Nodes or assignments changed concurrently. The next round uses the new state.
                Outcome::Refused(fault) => tracing::info!(%fault, "node or assignment change was rejected; will retry"),
            },
            Err(error) => tracing::info!(%error, "node or assignment change failed; will retry"),
        }
    }

    /// Executes the group's next rebalancing step, if this node is its leader.
    async fn step(&self, id: GroupId, group: &Group, topology: &Topology) {
        let holds = group.lease_term().is_some();
        let leader = if holds { Some(self.node) } else { group.leader().filter(|leader| *leader != self.node) };
        self.offers.lock().observe(id, leader, self.clock.boot());
        if !holds {
            return;
        }
        if let Some(to) = self.leader_with_space(group) {
            // This node would reject new events that another leader could accept.
            if self.offers.lock().try_transfer(id, to, self.clock.boot()) {
                tracing::info!(group = %id, to = to.0, "this node's disk is nearly full; transferring leadership to another node");
                // If the transfer fails, a later round retries it.
                let _ = group.hand_over(to).await;
            }
            return;
        }
        if let Some(to) = self.leader_with_working_links(group) {
            if self.offers.lock().try_transfer(id, to, self.clock.boot()) {
                tracing::warn!(group = %id, to = to.0, "the link between this node and another running node is broken; transferring leadership to a node that reaches both");
                let _ = group.hand_over(to).await;
            }
            return;
        }
        let Some(mut wanted) = topology.desired_assignment(id) else { return };
        let members = group.members();
        let now = CurrentMembership { configs: members.voters, learners: members.learners, leader: Some(self.node) };
        if id == GroupId::CONTROL {
            // A node leaves this group last. It may lead a shard group, and not know yet that it must hand that over.
            let leaving = topology.in_state(NodeState::Leaving).map(|row| row.id);
            let stays = |node: &NodeId| {
                now.learners.contains(node) && !wanted.includes(*node) && self.has_replicas(*node, |it| it != id)
            };
            let staying: Vec<NodeId> = leaving.filter(stays).collect();
            wanted.learners.extend(staying);
        }
        let caught_up = group.replicas().into_iter().filter(|replica| replica.caught_up).map(|replica| replica.node);
        // A voter that must not lead is no successor. Waiting for it would block every later step.
        let is_unfit = |node: NodeId| now.configs.iter().any(|it| it.contains(&node)) && self.should_not_lead(node);
        let caught_up: BTreeSet<NodeId> = caught_up.filter(|node| !is_unfit(*node)).collect();
        let Some(action) = placement::next_step(&now, &wanted, &caught_up) else { return };
        if let MembershipAction::TransferLeader(to) = action
            && (!self.has_applied(group, to) || !self.offers.lock().try_transfer(id, to, self.clock.boot()))
        {
            return;
        }
        let changes_members = !matches!(action, MembershipAction::TransferLeader(_));
        if changes_members && id != GroupId::CONTROL && !self.is_current(topology).await {
            return;
        }
        tracing::info!(group = %id, step = describe(&action), "starting rebalancing step");
        let limit = Duration::from_millis(STEP_LIMIT_MS);
        match tokio::time::timeout(limit, self.act(group, &action, topology)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::info!(group = %id, step = describe(&action), %error, "rebalancing step failed; will retry")
            }
            Err(_) => {
                tracing::warn!(group = %id, step = describe(&action), limit_ms = STEP_LIMIT_MS, "rebalancing step timed out; will retry")
            }
        }
    }

    /// A leader with an old assignment would undo a move, and could bring back a node that was removed.
    async fn is_current(&self, topology: &Topology) -> bool {
        self.barrier().await.is_ok() && self.topology().is_ok_and(|now| now.at == topology.at)
    }

    async fn act(&self, group: &Group, action: &MembershipAction, topology: &Topology) -> Result<(), ProposeError> {
        match action {
            MembershipAction::AddLearner(node) => {
                group.add_learner(*node, topology.peer(*node).unwrap_or_default()).await
            }
            MembershipAction::ChangeVoters(voters) => group.set_voters(voters).await,
            MembershipAction::RemoveLearner(node) => group.remove_learner(*node).await,
            MembershipAction::TransferLeader(node) => group.hand_over(*node).await,
        }
    }
}

/// An action in words, for the log.
fn describe(action: &MembershipAction) -> String {
    match action {
        MembershipAction::AddLearner(node) => format!("add node {} as a learner", node.0),
        MembershipAction::ChangeVoters(voters) => {
            format!("change the voters to {}", name_nodes(voters.iter().map(|node| node.0)))
        }
        MembershipAction::RemoveLearner(node) => format!("remove the learner on node {}", node.0),
        MembershipAction::TransferLeader(node) => format!("transfer leadership to node {}", node.0),
    }
}

/// Runs the rebalancer twice a second until the node stops.
pub(super) async fn run(groups: Arc<Groups>, mut stopped: watch::Receiver<bool>) {
    let mut ticks = tokio::time::interval(Duration::from_millis(REBALANCE_INTERVAL_MS));
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            _ = ticks.tick() => groups.rebalance().await,
            _ = stopped.changed() => return,
        }
    }
}
