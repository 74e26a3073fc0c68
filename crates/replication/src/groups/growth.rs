//! Starts the shard groups that the control group names, and takes the control leader's steps of a growth.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use tokio::sync::watch;

use bascule_model::ambient::TaskKind;
use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::codec::control::layout::{AdvanceGrowth, GrowthStep};
use bascule_statemachine::codec::control::{Kind, NodeState};
use bascule_statemachine::control::topology::{self, Cluster};

use crate::group::StartError;
use crate::groups::rebalancer::Topology;
use crate::groups::shards::Shard;
use crate::groups::stop_cause::GroupStopCause;
use crate::groups::{Groups, GroupsPorts, GroupsSettings, record_failure, start, wait_if_only_voter};
use crate::limits::REBALANCE_INTERVAL_MS;
use crate::machines::ShardMachine;
use crate::proposer::ProposerHandle;
use crate::raft::Peer;
use crate::time::{GroupTime, TimeSources};

/// What it takes to start a shard group.
pub(super) struct ShardStarter {
    pub(super) settings: GroupsSettings,
    pub(super) ports: GroupsPorts,
    pub(super) times: Arc<TimeSources>,
    /// The bytes that wait in all groups together.
    pub(super) node_waiting: Arc<AtomicUsize>,
}

impl ShardStarter {
    /// Starts a group. If it has no log yet, it begins with `first_voters`, or without any waits for its leader.
    pub(super) async fn start(&self, id: GroupId, first_voters: BTreeMap<NodeId, Peer>) -> Result<Shard, StartError> {
        let Self { settings, ports, times, node_waiting } = self;
        let machine = Box::new(ShardMachine::new(id, Arc::clone(&ports.observer)));
        let group = start(settings, ports, (id, machine), first_voters).await?;
        let time = GroupTime::new(id, Arc::clone(times));
        let (handle, proposer) =
            ProposerHandle::new(group.clone(), id, Arc::clone(node_waiting), time, Arc::clone(&ports.audit));
        ports.spawn.spawn(TaskKind::Proposer, Box::pin(proposer.run()));
        Ok(Shard { group, handle, heard: Arc::default() })
    }

    /// Waits until this node leads a group whose only voter it is, and reports its leadership from then on.
    pub(super) async fn watch(&self, shard: &Shard) -> Result<(), StartError> {
        wait_if_only_voter(&shard.group, &self.settings, &self.ports.log).await?;
        // Leadership is reported only after an entry of the new term is applied, so rows lost in a crash have been
        // restored from the log by then.
        let watched = shard.group.clone().watch_leadership(Arc::clone(&self.ports.observer));
        let ended = record_failure(watched, shard.group.clone(), self.ports.ending.clone());
        self.ports.spawn.spawn(TaskKind::Leading, Box::pin(ended));
        Ok(())
    }
}

impl Groups {
    /// Returns the cluster as this node's rows have it, if they can be read.
    pub(super) fn stored_cluster(&self) -> Option<Cluster> {
        topology::cluster(&*self.tables.view(GroupId::CONTROL).ok()?).ok()?
    }

    /// Starts the groups that were added to the cluster and do not run here yet.
    pub(super) async fn start_added_groups(&self, starter: &ShardStarter) -> Result<(), StartError> {
        let Some(cluster) = self.stored_cluster() else { return Ok(()) };
        let added: Vec<GroupId> = cluster.all_groups().skip(self.shards.count()).collect();
        for id in added {
            let _not_stopping = self.starting.lock().await;
            if *self.stop.borrow() {
                return Ok(());
            }
            let Some(first_voters) = self.first_voters(&cluster, id, &starter.settings) else { return Ok(()) };
            let shard = starter.start(id, first_voters).await?;
            let watched = starter.watch(&shard).await;
            self.shards.add(shard);
            watched?;
        }
        self.shards.list(cluster.groups.len());
        Ok(())
    }

    /// Returns the voters that a new group begins with, if this node is among them, and `None` if they cannot be read.
    /// Each of them writes the same first entry, so a majority of them is enough to create the group.
    fn first_voters(&self, cluster: &Cluster, id: GroupId, own: &GroupsSettings) -> Option<BTreeMap<NodeId, Peer>> {
        let new = cluster.layout.new_groups.iter().find(|new| new.group == id.0);
        Some(match new.map(|new| new.voters.as_slice()) {
            // A node without peers has no assignments. One that joins later sees this state too, in the log.
            Some([]) if self.control.group.members().is_only_voter(self.node) => [(self.node, own.peer.clone())].into(),
            Some(voters) if voters.contains(&self.node.0) => {
                let topology = self.topology().ok()?;
                voters.iter().map(|node| (NodeId(*node), topology.peer(NodeId(*node)).unwrap_or_default())).collect()
            }
            _ => BTreeMap::new(),
        })
    }

    /// Proposes the next step of a growth, if this node leads the control group and one is due.
    pub(super) async fn advance_growth(&self, topology: &Topology) {
        let Some((cluster, term)) = topology.cluster.as_ref().zip(self.control.group.lease_term()) else { return };
        let runs = |group: GroupId| {
            let mut peers = self.fresh().into_values();
            self.shard_leader(group).is_some()
                && peers.all(|peer| peer.groups.iter().any(|state| state.group == group.0))
        };
        let nodes = topology.in_state(NodeState::Active).count();
        let Some(step) = cluster.next_growth_step(nodes, &runs, self.control.time.now(term)) else { return };
        match step {
            GrowthStep::ListGroups(groups) => tracing::info!(groups, "the new shard groups are running"),
            GrowthStep::SpreadSlots(groups) => {
                tracing::info!(groups, "spreading ordering keys and tokens over more groups")
            }
            GrowthStep::Open(_) | GrowthStep::FinishSlots(_) => {}
        }
        self.propose_as_cluster(topology, 0, Kind::AdvanceGrowth(AdvanceGrowth { step: Some(step) })).await;
    }
}

/// Starts added groups until the node stops. Returns early if one does not start, which stops the node.
pub(super) async fn run(groups: Arc<Groups>, starter: ShardStarter, mut stopped: watch::Receiver<bool>) {
    loop {
        tokio::select! {
            biased;
            _ = stopped.changed() => return,
            () = tokio::time::sleep(Duration::from_millis(REBALANCE_INTERVAL_MS)) => {}
        }
        if let Err(StartError::Stopped { group, why } | StartError::Timing { group, why }) =
            groups.start_added_groups(&starter).await
        {
            return groups.ending.record(GroupStopCause::Stopped { group, why });
        }
    }
}
