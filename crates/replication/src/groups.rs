//! Starts, monitors and stops all Raft groups of a node.
//!
//! In: local proposals, and proposals that peers forward for groups led by this node.
//! Out: replies from the local or remote leader; peer RPCs dispatched to their group.
//! Never: retries a proposal that may have been written.

mod agreed_time;
mod archive_reports;
pub mod backup;
mod broken_links;
mod disk_space;
mod forwarding;
mod growth;
mod hand_over;
mod handshake_gate;
mod hangs;
mod heartbeat;
mod heartbeat_loop;
mod inbound;
mod last_heard;
mod leader_transfer;
pub mod log_compaction;
mod lost_entries;
mod lost_leaders;
pub mod metrics;
mod node_queries;
mod overview;
mod progress_checks;
mod propose;
mod raft_heartbeats;
mod rebalancer;
mod repair;
mod shards;
mod states;
pub mod stop_cause;
mod suspend_detector;
mod unresponsive_peers;
mod upgrade;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use bascule_model::ambient::{Clock, PortFuture, Spawn, TaskKind};
use bascule_model::id::ClusterId;
use bascule_model::time::BootMillis;
use bascule_model::uid::{ControlIndex, GroupId, NodeId};
use bascule_ports::audit::EntryAudit;
use bascule_ports::cluster::StorageHealth;
use bascule_ports::log::Log;
use bascule_ports::node_queries::TopicHandler;
use bascule_ports::shard_observer::ShardObserver;
use bascule_ports::snapshots::Snapshots;
use bascule_ports::views::Views;
use bascule_statemachine::codec;
use bascule_statemachine::codec::control::Entry;
use bascule_statemachine::control;
use bascule_statemachine::control::reply::Reply as ControlReply;
use bascule_statemachine::ports::propose::{ControlChange, ProposeError};
use bascule_statemachine::ports::query::LeaderQueries;
use bascule_statemachine::ports::tables::Tables;
use bascule_statemachine::shard::archive_check::ArchiveReport;

use crate::command_gate::CommandGate;
use crate::counters::GroupCounters;
use crate::encode;
use crate::entry_records::EntryRecords;
use crate::group::{Group, StartError, Timing};
use crate::groups::disk_space::DiskSpaceState;
use crate::groups::growth::ShardStarter;
use crate::groups::handshake_gate::{GatedPeers, HandshakeGate};
use crate::groups::hangs::OwnReadiness;
use crate::groups::last_heard::LastHeard;
use crate::groups::leader_transfer::TransferThrottle;
use crate::groups::log_compaction::LogRetention;
use crate::groups::lost_leaders::EndedStreams;
use crate::groups::shards::{Shard, Shards};
use crate::groups::stop_cause::{GroupStopCause, StopCauseSlot};
use crate::groups::suspend_detector::SuspendDetector;
use crate::groups::unresponsive_peers::UnresponsivePeers;
use crate::groups::upgrade::UpgradeTracker;
use crate::leader_reach::LeaderReach;
use crate::limits::{
    CONTROL_OPEN_LIMIT_COMMANDS, ENTRY_LIMIT_BYTES, GROUP_WAITING_LIMIT_BYTES, LEADER_INFO_TTL_MS, PEER_INFO_TTL_MS,
};
use crate::machine::{ApplyReply, GroupMachine, Machine};
use crate::machines::ControlMachine;
use crate::peer_table::PeerTable;
use crate::peers::{AuditLogHandler, Peers};
use crate::progress::reported::ReportedProgress;
use crate::raft::Peer;
use crate::read_index_batch::ReadIndexBatcher;
use crate::runtime;
use crate::slot_wait::wait_for_slot;
use crate::time::{GroupTime, PeerTime, TimeSources};
use crate::upgrade::HoldFile;

/// The identity that a node advertises in its heartbeats.
#[derive(Debug, Clone)]
pub struct AdvertisedIdentity {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node's build version.
    pub build: &'static str,
    /// The address that peers connect to. Empty for a node without peers.
    pub address: String,
}

/// How this node became part of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Formation {
    /// This node initialized the cluster. A group without a log is initialized with this node as its only voter.
    Initialized,
    /// This node joined a cluster. A group without a log waits for its leader to send one.
    Joined,
}

/// Settings for the Raft groups of a node.
#[derive(Debug, Clone)]
pub struct GroupsSettings {
    /// This node.
    pub node: NodeId,
    /// The identity sent in heartbeats.
    pub advertised: AdvertisedIdentity,
    /// How this node became part of the cluster.
    pub formation: Formation,
    /// This node's address and zone.
    pub peer: Peer,
    /// Timing of every group.
    pub timing: Timing,
    /// How much log each group keeps.
    pub retention: LogRetention,
    /// The shard groups that the cluster began with: 1, 2, 3 and so on.
    pub shards: Vec<GroupId>,
    /// How long a group may take to elect a leader at startup.
    pub start_limit: Duration,
    /// The term floors of a log that a repair has created; see [`crate::repair`].
    pub term_floors: BTreeMap<GroupId, u64>,
}

/// The dependencies of the groups.
#[derive(Clone)]
pub struct GroupsPorts {
    /// Log storage.
    pub log: Arc<dyn Log>,
    /// Row storage.
    pub tables: Arc<dyn Tables>,
    /// Snapshot export and import.
    pub snapshots: Arc<dyn Snapshots>,
    /// Stores the audit records in entries.
    pub audit: Arc<dyn EntryAudit>,
    /// Spawns tasks.
    pub spawn: Arc<dyn Spawn>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Receives the control group's changes.
    pub views: Arc<dyn Views>,
    /// Receives the shard groups' leadership changes and effects.
    pub observer: Arc<dyn ShardObserver>,
    /// The transport to other nodes.
    pub peers: Arc<dyn Peers>,
    /// Persists across restarts whether an upgrade is on hold.
    pub upgrade: Arc<dyn HoldFile>,
    /// Records the cause if the groups stop unexpectedly.
    pub ending: StopCauseSlot,
}

struct Control {
    group: Group,
    time: Arc<GroupTime>,
    heard: Arc<LastHeard>,
    open: Semaphore,
    gate: CommandGate,
    audit: Arc<dyn EntryAudit>,
}

impl Control {
    fn new(group: Group, time: Arc<GroupTime>, audit: Arc<dyn EntryAudit>) -> Self {
        let open = Semaphore::new(CONTROL_OPEN_LIMIT_COMMANDS);
        Self { group, time, heard: Arc::default(), open, gate: CommandGate::default(), audit }
    }
}

/// The running groups.
pub struct Groups {
    node: NodeId,
    /// Requests are not forwarded to a leader that has been silent for this long.
    silence_limit_ms: u64,
    started: BootMillis,
    advertised: AdvertisedIdentity,
    /// Wall-clock time at which this process started.
    began_ms: u64,
    known: PeerTable,
    reported: Mutex<BTreeMap<NodeId, ReportedProgress>>,
    archive_reports: Mutex<BTreeMap<GroupId, ArchiveReport>>,
    gate: Arc<HandshakeGate>,
    times: Arc<TimeSources>,
    control: Control,
    shards: Shards,
    /// Held while a group starts, so that a stop does not miss it.
    starting: tokio::sync::Mutex<()>,
    tables: Arc<dyn Tables>,
    clock: Arc<dyn Clock>,
    peers: Arc<dyn Peers>,
    rounds: ReadIndexBatcher,
    unanswered: UnresponsivePeers,
    /// The shard groups that have no leader, or whose leader does not answer this node's heartbeats.
    pub(crate) heartbeat_reach: Mutex<LeaderReach>,
    broken_links: Mutex<broken_links::BrokenLinks>,
    ended_streams: Arc<EndedStreams>,
    offers: Mutex<TransferThrottle>,
    /// Handles peers' queries about groups led by this node; set once all services have started. Weak, because the
    /// handler owns the groups and a cycle would keep the databases open.
    query_handler: OnceLock<Weak<dyn LeaderQueries>>,
    audit_log_handler: OnceLock<Arc<dyn AuditLogHandler>>,
    /// By topic. Emptied when the groups stop, because a handler may own them.
    topic_handlers: Mutex<BTreeMap<u32, TopicHandler>>,
    sleep: SuspendDetector,
    upgrade: UpgradeTracker,
    spaces: Arc<DiskSpaceState>,
    storage: Mutex<Option<StorageHealth>>,
    readiness: OwnReadiness,
    ending: StopCauseSlot,
    stop: watch::Sender<bool>,
}

/// Rebuilds the view from the control group's rows and returns their control index.
fn rebuild(ports: &GroupsPorts) -> Result<ControlIndex, StartError> {
    let broken = |why: String| StartError::Stopped { group: GroupId::CONTROL, why };
    let rows = ports.tables.view(GroupId::CONTROL).map_err(|error| broken(error.to_string()))?;
    control::state::check_level_supported(&*rows).map_err(|error| broken(error.to_string()))?;
    let state = control::state::all(&*rows).map_err(|error| broken(error.to_string()))?;
    let applied = ports.tables.applied(GroupId::CONTROL).map_err(|error| broken(error.to_string()))?;
    let index = if applied.log_id.is_empty() {
        0
    } else {
        encode::read_log_id(&applied.log_id).map_err(|error| broken(error.to_string()))?.index()
    };
    let index = control::index_of(&*rows, index).map_err(|error| broken(error.to_string()))?;
    ports.views.rebuild(index, state);
    Ok(index)
}

/// Wraps the transport in a handshake gate that starts closed for all peers.
fn gated(ports: GroupsPorts, settings: &GroupsSettings) -> (Arc<HandshakeGate>, GroupsPorts) {
    let (lease_ms, floors) = (settings.timing.election_max_ms, settings.term_floors.clone());
    let gate = Arc::new(HandshakeGate::new(Arc::clone(&ports.clock), lease_ms, floors));
    let peers = GatedPeers { gate: Arc::clone(&gate), peers: Arc::clone(&ports.peers) };
    (gate, GroupsPorts { peers: Arc::new(peers), ..ports })
}

impl Groups {
    /// Starts all groups of this node. If this node is a group's only voter, waits until it leads that group and has
    /// applied the log. Other groups catch up in the background.
    ///
    /// # Errors
    /// Fails if any group does not start.
    pub fn start(settings: &GroupsSettings, ports: GroupsPorts) -> PortFuture<'_, Result<Arc<Self>, StartError>> {
        // An `async fn` is compiled in each crate that awaits it, and this one contains all of openraft.
        Box::pin(Self::start_all(settings, ports))
    }

    async fn start_all(settings: &GroupsSettings, ports: GroupsPorts) -> Result<Arc<Self>, StartError> {
        let at = rebuild(&ports)?;
        let times = TimeSources::new(Arc::clone(&ports.clock), Arc::clone(&ports.tables));
        let (gate, ports) = gated(ports, settings);
        let machine = Box::new(ControlMachine::new(Arc::clone(&ports.views), at));
        let first_voters = match settings.formation {
            Formation::Initialized => BTreeMap::from([(settings.node, settings.peer.clone())]),
            Formation::Joined => BTreeMap::new(),
        };
        let control = start(settings, &ports, (GroupId::CONTROL, machine), first_voters.clone()).await?;
        let starter = ShardStarter {
            settings: settings.clone(),
            ports: ports.clone(),
            times: Arc::clone(&times),
            node_waiting: Arc::default(),
        };
        let shards = Shards::new(settings.shards.len());
        for id in &settings.shards {
            shards.add(starter.start(*id, first_voters.clone()).await?);
        }
        if wait_if_only_voter(&control, settings, &ports.log).await? {
            times.set_peer_time(PeerTime::Alone);
        }
        for shard in shards.values() {
            starter.watch(shard).await?;
        }
        // The node also exits if the control group stops, because its view would no longer be updated.
        let ended = record_failure(control.clone().wait_until_stopped(), control.clone(), ports.ending.clone());
        ports.spawn.spawn(TaskKind::Leading, Box::pin(ended));
        let (stop, stopped) = watch::channel(false);
        let control = Control::new(control, GroupTime::new(GroupId::CONTROL, Arc::clone(&times)), ports.audit);
        let groups = Arc::new(Self {
            node: settings.node,
            silence_limit_ms: settings.timing.election_min_ms,
            started: ports.clock.boot(),
            sleep: SuspendDetector::new(ports.clock.boot(), runtime::now()),
            advertised: settings.advertised.clone(),
            began_ms: ports.clock.wall().0,
            known: PeerTable::default(),
            reported: Mutex::default(),
            archive_reports: Mutex::default(),
            gate,
            times,
            control,
            shards,
            starting: tokio::sync::Mutex::default(),
            tables: ports.tables,
            clock: ports.clock,
            peers: ports.peers,
            rounds: ReadIndexBatcher::default(),
            unanswered: UnresponsivePeers::default(),
            heartbeat_reach: Mutex::default(),
            broken_links: Mutex::default(),
            ended_streams: Arc::default(),
            offers: Mutex::default(),
            query_handler: OnceLock::new(),
            audit_log_handler: OnceLock::new(),
            topic_handlers: Mutex::default(),
            upgrade: UpgradeTracker::new(ports.upgrade),
            spaces: Arc::default(),
            storage: Mutex::default(),
            readiness: OwnReadiness::default(),
            ending: ports.ending,
            stop,
        });
        groups.start_added_groups(&starter).await?;
        groups.spawn_maintenance(&*ports.spawn, settings.retention, stopped.clone());
        ports.spawn.spawn(TaskKind::Membership, Box::pin(growth::run(Arc::clone(&groups), starter, stopped)));
        Ok(groups)
    }

    fn spawn_maintenance(self: &Arc<Self>, spawn: &dyn Spawn, retention: LogRetention, stopped: watch::Receiver<bool>) {
        spawn.spawn(TaskKind::Maintenance, Box::pin(log_compaction::run(Arc::clone(self), retention, stopped.clone())));
        spawn.spawn(TaskKind::Membership, Box::pin(heartbeat_loop::run(Arc::clone(self), stopped.clone())));
        spawn.spawn(TaskKind::Membership, Box::pin(raft_heartbeats::run(Arc::clone(self), stopped.clone())));
        spawn.spawn(TaskKind::Membership, Box::pin(lost_leaders::run(Arc::clone(self), stopped.clone())));
        spawn.spawn(TaskKind::Maintenance, Box::pin(progress_checks::run(Arc::clone(self), stopped.clone())));
        spawn.spawn(TaskKind::Maintenance, Box::pin(hangs::run(Arc::clone(self), stopped.clone())));
        spawn.spawn(TaskKind::Maintenance, Box::pin(rebalancer::run(Arc::clone(self), stopped)));
    }

    /// Flushes all rows and stops all groups. Committed entries stay in their logs.
    pub fn stop(&self) -> PortFuture<'_, ()> {
        Box::pin(async move {
            let _ = self.stop.send(true);
            self.topic_handlers.lock().clear();
            let _none_starting = self.starting.lock().await;
            // Flushing speeds up the next start. If it fails, the log still has the data.
            for group in self.all() {
                let _ = group.snapshot().await;
            }
            for group in self.all() {
                group.stop().await;
            }
        })
    }

    fn shard_of(&self, group: GroupId) -> Result<&Shard, ProposeError> {
        self.shards.get(group).ok_or(ProposeError::NotLeading { group, leader: None })
    }

    /// This node.
    #[must_use]
    pub const fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the address that a node advertised in its heartbeats.
    #[must_use]
    pub fn address(&self, node: NodeId) -> Option<String> {
        self.known.address(node)
    }

    /// Returns a node's address from the control group's log, as recorded when it joined.
    #[must_use]
    pub fn address_in_log(&self, node: NodeId) -> Option<String> {
        self.control.group.address(node)
    }

    /// Returns the control group's leader, if known.
    #[must_use]
    pub fn control_leader(&self) -> Option<NodeId> {
        self.control.group.leader()
    }

    /// Returns the control group, then the shard groups.
    fn all(&self) -> impl Iterator<Item = &Group> + Send {
        std::iter::once(&self.control.group).chain(self.shards.values().map(|shard| &shard.group))
    }

    fn group(&self, id: GroupId) -> Result<&Group, ProposeError> {
        Ok(if id == GroupId::CONTROL { &self.control.group } else { &self.shard_of(id)?.group })
    }

    /// Returns the transport to other nodes.
    pub(crate) fn peers(&self) -> &dyn Peers {
        &*self.peers
    }

    /// The boot clock.
    pub(crate) fn boot(&self) -> BootMillis {
        self.clock.boot()
    }

    /// Returns a shard group's leader, if known.
    pub(crate) fn shard_leader(&self, group: GroupId) -> Option<NodeId> {
        let shard = self.shards.get(group)?;
        self.live_leader(group, &shard.group, &shard.heard)
    }

    /// Returns each listed shard group with its leader, if known.
    pub fn shard_leaders(&self) -> Vec<(GroupId, Option<NodeId>)> {
        self.shards.listed().map(|id| (id, self.shard_leader(id))).collect()
    }

    /// The other nodes that lead a shard group.
    pub(crate) fn leaders(&self) -> BTreeSet<NodeId> {
        let leaders = self.shards.iter().filter_map(|(id, shard)| self.live_leader(id, &shard.group, &shard.heard));
        leaders.filter(|leader| *leader != self.node).collect()
    }

    /// Sets the handler for peers' queries about groups led by this node. Until it is set, peers get a "no leader"
    /// response.
    pub fn set_query_handler(&self, query_handler: &Arc<dyn LeaderQueries>) {
        // A node sets its handler only once, so a second call can be ignored.
        let _ = self.query_handler.set(Arc::downgrade(query_handler));
    }

    /// Returns the group's leader if it is this node or was heard from recently. A request sent to a partitioned or
    /// paused leader would have an unknown outcome.
    fn live_leader(&self, id: GroupId, group: &Group, heard: &LastHeard) -> Option<NodeId> {
        let now = self.clock.boot();
        let is_here = |leader: &NodeId| *leader == self.node || heard.within(now, self.silence_limit_ms);
        if let Some(leader) = group.leader().filter(is_here) {
            return Some(leader);
        }
        // Ignore node heartbeats here, because a replica learns about elections sooner from Raft. The exception is a
        // long silence, which may mean that this replica was removed without notice.
        let is_left = now.since(self.started) > PEER_INFO_TTL_MS && !heard.within(now, PEER_INFO_TTL_MS);
        if group.is_member(self.node) && !is_left {
            return None;
        }
        self.known.leader(id, now, LEADER_INFO_TTL_MS).filter(|leader| *leader != self.node)
    }

    /// Proposes a change to the control group, which this node must lead.
    async fn change_locally(&self, change: ControlChange) -> Result<ControlReply, ProposeError> {
        let group = GroupId::CONTROL;
        let Some(_permit) = wait_for_slot(&self.control.open).await else {
            return Err(ProposeError::Busy { group, waiting_bytes: 0, limit_bytes: GROUP_WAITING_LIMIT_BYTES });
        };
        let _open = self.control.gate.enter().await;
        let term = change.only_in_term.or_else(|| self.control.group.term()).unwrap_or_default();
        let time = self.control.time.now(term);
        let entry = Entry {
            time_ms: time.0,
            only_in_term: change.only_in_term.unwrap_or_default(),
            command: Some(change.command),
            ..Entry::default()
        };
        let bytes = codec::encode(&entry);
        let size = bytes.len() + change.record.len();
        if size > ENTRY_LIMIT_BYTES {
            return Err(ProposeError::TooLarge { group, bytes: size, limit_bytes: ENTRY_LIMIT_BYTES });
        }
        let mut records = EntryRecords::default();
        records.push(0..1, &change.record);
        let proposal = crate::encode::proposal(bytes, false, records.finish(&*self.control.audit, group)?);
        match self.control.group.propose(proposal, change.only_in_term).await? {
            (_, ApplyReply::Control(reply)) => Ok(reply),
            _ => Err(ProposeError::Unknown { group, why: "the state machine returned no reply".to_owned() }),
        }
    }
}

/// Runs `work`, which ends when the group stops, then records the group's failure, if any.
async fn record_failure(work: impl Future<Output = ()>, group: Group, ending: StopCauseSlot) {
    work.await;
    if let Some(why) = group.failure() {
        ending.record(GroupStopCause::Stopped { group: group.id(), why });
    }
}

/// If this node is the group's only voter, waits until it is the leader and returns true.
async fn wait_if_only_voter(group: &Group, settings: &GroupsSettings, log: &Arc<dyn Log>) -> Result<bool, StartError> {
    // During a repair, the log may end at a time when the cluster had only this node.
    let alone = group.members().is_only_voter(settings.node)
        && repair::log_of(group.id(), log, settings).has_reached_term_floor();
    if alone {
        group.wait_for_leadership(settings.node, settings.start_limit).await?;
    }
    Ok(alone)
}

async fn start(
    settings: &GroupsSettings,
    ports: &GroupsPorts,
    (id, machine): (GroupId, Box<dyn Machine>),
    first_voters: BTreeMap<NodeId, Peer>,
) -> Result<Group, StartError> {
    let counters = Arc::new(GroupCounters::default());
    let log = repair::log_of(id, &ports.log, settings).with_counters(settings.node, Arc::clone(&counters));
    let repaired = (!log.has_reached_term_floor()).then(|| log.clone());
    let (tables, snapshots) = (Arc::clone(&ports.tables), Arc::clone(&ports.snapshots));
    let machine = GroupMachine::new(tables, snapshots, Arc::clone(&ports.spawn), id, machine).with_log(&log);
    let machine = machine.with_counters(Arc::clone(&counters)).with_audit(Arc::clone(&ports.audit));
    let peers = Arc::clone(&ports.peers);
    let group = Group::start(id, settings.node, settings.timing, log, machine, peers).await?.with_counters(counters);
    if let Some(log) = repaired {
        ports.spawn.spawn(TaskKind::Maintenance, Box::pin(repair::allow_elections_at_floor(group.clone(), log)));
    }
    if !first_voters.is_empty() {
        group.initialize(first_voters).await?;
    }
    Ok(group)
}
