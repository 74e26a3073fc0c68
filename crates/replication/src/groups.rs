//! Starts, monitors and stops all Raft groups of a node, and implements the `Propose` port.
//!
//! In: local proposals, and proposals that peers forward for groups led by this node.
//! Out: replies from the local or remote leader; peer RPCs dispatched to their group.
//! Never: retries a proposal that may have been written.

mod agreed_time;
mod conductor;
mod elsewhere;
pub mod ending;
pub mod figures;
mod gate;
mod greeting_rounds;
mod greetings;
mod hand_over;
mod lately;
mod lost_entries;
mod offers;
mod overview;
mod reception;
mod sleep;
mod space;
mod states;
mod unanswered;
mod upgrade;
pub mod upkeep;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use bascule_model::ambient::{Clock, Pending, Spawn, TaskKind};
use bascule_model::id::ClusterId;
use bascule_model::time::{BootMillis, Millis};
use bascule_model::uid::{ControlIndex, GroupId, NodeId};
use bascule_statemachine::codec;
use bascule_statemachine::codec::control::Entry;
use bascule_statemachine::codec::shard::Command;
use bascule_statemachine::control;
use bascule_statemachine::control::reply::Reply as ControlReply;
use bascule_statemachine::overlay::Overlay;
use bascule_statemachine::ports::ask::Ask;
use bascule_statemachine::ports::follow::Follow;
use bascule_statemachine::ports::log::Log;
use bascule_statemachine::ports::propose::{Change, Led, Propose, ProposeError};
use bascule_statemachine::ports::snapshots::Snapshots;
use bascule_statemachine::ports::space::{Shortage, Stage};
use bascule_statemachine::ports::tables::Tables;
use bascule_statemachine::ports::views::Views;
use bascule_statemachine::shard::reply::Reply as ShardReply;

use crate::encode;
use crate::group::{Group, StartError, Timing};
use crate::groups::ending::{Cause, Ending};
use crate::groups::gate::{Gate, Gated};
use crate::groups::lately::Lately;
use crate::groups::offers::Offers;
use crate::groups::sleep::Sleep;
use crate::groups::space::Spaces;
use crate::groups::unanswered::Unanswered;
use crate::groups::upgrade::Remembered;
use crate::groups::upkeep::Retention;
use crate::known::Known;
use crate::limits::{
    CONTROL_OPEN_LIMIT_COMMANDS, ENTRY_LIMIT_BYTES, GROUP_WAITING_LIMIT_BYTES, HEARD_LIMIT_MS, LEAD_HEARD_LIMIT_MS,
};
use crate::logstore::LogStore;
use crate::machine::{Answer, GroupMachine, Machine};
use crate::machines::{ControlMachine, ShardMachine};
use crate::peers::Peers;
use crate::proposer::Handle;
use crate::raft::{Peer, Proposal};
use crate::rounds::Rounds;
use crate::runtime;
use crate::tally::Tally;
use crate::time::{GroupTime, Heard, Times};
use crate::upgrade::HoldFile;

/// The identity that a node advertises in its heartbeats.
#[derive(Debug, Clone)]
pub struct Face {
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
    Founded,
    /// This node joined a cluster. A group without a log waits for its leader to send one.
    Joined,
}

/// Settings for the Raft groups of a node.
#[derive(Debug, Clone)]
pub struct Settings {
    /// This node.
    pub node: NodeId,
    /// The identity sent in heartbeats.
    pub face: Face,
    /// How this node became part of the cluster.
    pub formation: Formation,
    /// This node's address and zone.
    pub peer: Peer,
    /// Timing of every group.
    pub timing: Timing,
    /// How much log each group keeps.
    pub retention: Retention,
    /// The shard groups, ascending.
    pub shards: Vec<GroupId>,
    /// How long a group may take to elect a leader at startup.
    pub start_limit: Duration,
}

/// The dependencies of the groups.
#[derive(Clone)]
pub struct Ports {
    /// Log storage.
    pub log: Arc<dyn Log>,
    /// Row storage.
    pub tables: Arc<dyn Tables>,
    /// Snapshot export and import.
    pub snapshots: Arc<dyn Snapshots>,
    /// Spawns tasks.
    pub spawn: Arc<dyn Spawn>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Receives the control group's changes.
    pub views: Arc<dyn Views>,
    /// Receives the shard groups' leadership changes and effects.
    pub follow: Arc<dyn Follow>,
    /// The transport to other nodes.
    pub peers: Arc<dyn Peers>,
    /// Persists across restarts whether an upgrade is on hold.
    pub upgrade: Arc<dyn HoldFile>,
    /// Records the cause if the groups stop unexpectedly.
    pub ending: Ending,
}

struct Shard {
    group: Group<ShardMachine>,
    handle: Handle,
    heard: Arc<Lately>,
}

struct Control {
    group: Group<ControlMachine>,
    time: Arc<GroupTime>,
    heard: Arc<Lately>,
    open: Semaphore,
}

/// The running groups.
pub struct Groups {
    node: NodeId,
    /// Requests are not forwarded to a leader that has been silent for this long.
    silence_limit_ms: u64,
    started: BootMillis,
    face: Face,
    /// Wall-clock time at which this process started.
    began_ms: u64,
    known: Known,
    gate: Arc<Gate>,
    times: Arc<Times>,
    control: Control,
    shards: BTreeMap<GroupId, Shard>,
    tables: Arc<dyn Tables>,
    clock: Arc<dyn Clock>,
    peers: Arc<dyn Peers>,
    rounds: Rounds,
    unanswered: Unanswered,
    offers: Mutex<Offers>,
    /// Handles peers' queries about groups led by this node; set once all services have started. Weak, because the
    /// handler owns the groups and a cycle would keep the databases open.
    desk: OnceLock<Weak<dyn Ask>>,
    sleep: Sleep,
    upgrade: Remembered,
    spaces: Arc<Spaces>,
    ending: Ending,
    stop: watch::Sender<bool>,
}

/// Rebuilds the view from the control group's rows and returns their control index.
fn rebuild(ports: &Ports) -> Result<ControlIndex, StartError> {
    let broken = |why: String| StartError::Stopped { group: GroupId::CONTROL, why };
    let rows = ports.tables.view(GroupId::CONTROL).map_err(|error| broken(error.to_string()))?;
    control::state::unless_newer(&*rows).map_err(|error| broken(error.to_string()))?;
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
fn gated(ports: Ports, timing: Timing) -> (Arc<Gate>, Ports) {
    let gate = Arc::new(Gate::new(Arc::clone(&ports.clock), timing.election_max_ms));
    let peers = Gated { gate: Arc::clone(&gate), peers: Arc::clone(&ports.peers) };
    (gate, Ports { peers: Arc::new(peers), ..ports })
}

impl Groups {
    /// Starts all groups of this node. Where this node is the only voter, waits until it leads and has applied the log.
    /// Other groups catch up in the background.
    ///
    /// # Errors
    /// Fails if any group does not start.
    pub async fn start(settings: &Settings, ports: Ports) -> Result<Arc<Self>, StartError> {
        let at = rebuild(&ports)?;
        let times = Times::new(Arc::clone(&ports.clock), Arc::clone(&ports.tables));
        let (gate, ports) = gated(ports, settings.timing);
        let machine = ControlMachine::new(Arc::clone(&ports.views), at);
        let control = start(settings, &ports, GroupId::CONTROL, machine).await?;
        let node_waiting = Arc::new(AtomicUsize::new(0));
        let mut shards = BTreeMap::new();
        for id in &settings.shards {
            let machine = ShardMachine::new(*id, Arc::clone(&ports.follow));
            let group = start(settings, &ports, *id, machine).await?;
            let time = GroupTime::new(*id, Arc::clone(&times));
            let (handle, proposer) = Handle::new(group.clone(), *id, Arc::clone(&node_waiting), time);
            ports.spawn.spawn(TaskKind::Proposer, Box::pin(proposer.run()));
            shards.insert(*id, Shard { group, handle, heard: Arc::default() });
        }
        if alone(&control, settings).await? {
            times.heard(Heard::Alone);
        }
        for shard in shards.values() {
            alone(&shard.group, settings).await?;
            // Leadership is reported only after an entry of the new term is applied, so rows lost in a crash have been
            // restored from the log by then.
            let watched = shard.group.clone().watch_lead(Arc::clone(&ports.follow));
            ports.spawn.spawn(TaskKind::Leading, Box::pin(noted(watched, shard.group.clone(), ports.ending.clone())));
        }
        let (stop, stopped) = watch::channel(false);
        let control = Control {
            group: control,
            time: GroupTime::new(GroupId::CONTROL, Arc::clone(&times)),
            heard: Arc::default(),
            open: Semaphore::new(CONTROL_OPEN_LIMIT_COMMANDS),
        };
        // The node also exits if the control group stops, because its view would no longer be updated.
        let ended = noted(control.group.clone().ended(), control.group.clone(), ports.ending.clone());
        ports.spawn.spawn(TaskKind::Leading, Box::pin(ended));
        let sleep = Sleep::new(ports.clock.boot(), runtime::now());
        let groups = Arc::new(Self {
            node: settings.node,
            silence_limit_ms: settings.timing.election_min_ms,
            started: ports.clock.boot(),
            face: settings.face.clone(),
            began_ms: ports.clock.wall().0,
            known: Known::default(),
            gate,
            times,
            control,
            shards,
            tables: ports.tables,
            clock: ports.clock,
            peers: ports.peers,
            rounds: Rounds::default(),
            unanswered: Unanswered::default(),
            offers: Mutex::default(),
            desk: OnceLock::new(),
            sleep,
            upgrade: Remembered::new(ports.upgrade),
            spaces: Arc::default(),
            ending: ports.ending,
            stop,
        });
        let upkeep = upkeep::run(Arc::clone(&groups), settings.retention, stopped.clone());
        ports.spawn.spawn(TaskKind::Upkeep, Box::pin(upkeep));
        ports.spawn.spawn(TaskKind::Membership, Box::pin(greeting_rounds::run(Arc::clone(&groups), stopped.clone())));
        ports.spawn.spawn(TaskKind::Upkeep, Box::pin(conductor::run(Arc::clone(&groups), stopped)));
        Ok(groups)
    }

    /// Flushes all rows and stops all groups. Committed entries stay in their logs.
    pub async fn stop(&self) {
        let _ = self.stop.send(true);
        // Flushing speeds up the next start. If it fails, the log still has the data.
        let _ = self.control.group.snapshot().await;
        for shard in self.shards.values() {
            let _ = shard.group.snapshot().await;
        }
        self.control.group.stop().await;
        for shard in self.shards.values() {
            shard.group.stop().await;
        }
    }

    fn shard_of(&self, group: GroupId) -> Result<&Shard, ProposeError> {
        self.shards.get(&group).ok_or(ProposeError::NotLeading { group, leader: None })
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
        let shard = self.shards.get(&group)?;
        self.led_by(group, &shard.group, &shard.heard)
    }

    /// The other nodes that lead a shard group.
    pub(crate) fn leaders(&self) -> BTreeSet<NodeId> {
        let leaders = self.shards.iter().filter_map(|(id, shard)| self.led_by(*id, &shard.group, &shard.heard));
        leaders.filter(|leader| *leader != self.node).collect()
    }

    /// Sets the handler for peers' queries about groups led by this node. Until it is set, peers get a "no leader"
    /// response.
    pub fn introduce(&self, desk: &Arc<dyn Ask>) {
        // A node sets its handler only once, so a second call can be ignored.
        let _ = self.desk.set(Arc::downgrade(desk));
    }

    /// Returns the group's leader if it is this node or was heard from recently. A request sent to a partitioned or
    /// paused leader would have an unknown outcome.
    fn led_by<M: Machine>(&self, id: GroupId, group: &Group<M>, heard: &Lately) -> Option<NodeId> {
        let now = self.clock.boot();
        let is_here = |leader: &NodeId| *leader == self.node || heard.within(now, self.silence_limit_ms);
        if let Some(leader) = group.leader().filter(is_here) {
            return Some(leader);
        }
        // A replica learns about elections from Raft sooner than from node heartbeats, so ignore those. The exception
        // is a long silence, which may mean that this replica was removed without notice.
        let is_left = now.since(self.started) > HEARD_LIMIT_MS && !heard.within(now, HEARD_LIMIT_MS);
        if group.takes_part(self.node) && !is_left {
            return None;
        }
        self.known.leader(id, now, LEAD_HEARD_LIMIT_MS).filter(|leader| *leader != self.node)
    }

    /// Proposes a change to the control group, which this node must lead.
    async fn change_here(&self, change: Change) -> Result<ControlReply, ProposeError> {
        let group = GroupId::CONTROL;
        let Ok(_permit) = self.control.open.try_acquire() else {
            return Err(ProposeError::Busy { group, waiting_bytes: 0, limit_bytes: GROUP_WAITING_LIMIT_BYTES });
        };
        let term = change.only_in_term.or_else(|| self.control.group.term()).unwrap_or_default();
        let time = self.control.time.now(term);
        let entry = Entry {
            time_ms: time.0,
            only_in_term: change.only_in_term.unwrap_or_default(),
            command: Some(change.command),
            record: change.record,
        };
        let bytes = codec::encode(&entry);
        if bytes.len() > ENTRY_LIMIT_BYTES {
            return Err(ProposeError::TooLarge { group, bytes: bytes.len(), limit_bytes: ENTRY_LIMIT_BYTES });
        }
        let proposal = Proposal { bytes, clear: false };
        match self.control.group.propose(proposal, change.only_in_term).await? {
            (_, Answer::Control(reply)) => Ok(reply),
            _ => Err(ProposeError::Unknown { group, why: "the state machine returned no reply".to_owned() }),
        }
    }
}

impl Groups {
    async fn try_out(&self, change: Change) -> Result<ControlReply, ProposeError> {
        self.unless_too_new(&change.command)?;
        let group = GroupId::CONTROL;
        let broken = |why: String| ProposeError::Unknown { group, why };
        let index = self.barrier().await?;
        let rows = self.tables.view(group).map_err(|error| broken(error.to_string()))?;
        let place = control::Place { index: index + 1, term: self.control.group.term().unwrap_or_default() };
        let time_ms = self.clock.wall().0;
        let entry = Entry { time_ms, only_in_term: 0, command: Some(change.command), record: change.record };
        // The overlay is discarded, so nothing is written.
        let mut overlay = Overlay::over(&*rows);
        let applied = control::apply(&mut overlay, place, &entry).map_err(|error| broken(error.to_string()))?;
        Ok(applied.0)
    }
}

impl Propose for Groups {
    fn rehearse(&self, change: Change) -> Pending<'_, Result<ControlReply, ProposeError>> {
        Box::pin(self.try_out(change))
    }

    fn control(&self, change: Change) -> Pending<'_, Result<ControlReply, ProposeError>> {
        Box::pin(self.change_anywhere(change))
    }

    fn shard(
        &self,
        group: GroupId,
        only_in_term: Option<u64>,
        commands: Vec<Command>,
    ) -> Pending<'_, Result<Vec<ShardReply>, ProposeError>> {
        Box::pin(self.commands_anywhere(group, only_in_term, commands))
    }

    fn led(&self) -> Vec<Led> {
        let led = self.shards.iter().filter_map(|(id, shard)| {
            let waiting_bytes = shard.handle.waiting_bytes();
            let term = shard.group.term()?;
            Some(Led { group: *id, term, waiting_bytes, limit_bytes: GROUP_WAITING_LIMIT_BYTES })
        });
        led.collect()
    }

    fn control_term(&self) -> Option<u64> {
        self.control.group.term()
    }

    fn control_barrier(&self) -> Pending<'_, Result<u64, ProposeError>> {
        Box::pin(self.barrier())
    }

    fn elsewhere(&self) -> Vec<GroupId> {
        let now = self.clock.boot();
        let away = self.shards.iter().filter_map(|(id, shard)| {
            let leader = self.led_by(*id, &shard.group, &shard.heard).filter(|leader| *leader != self.node)?;
            Some((self.unanswered.owes(leader, now), *id))
        });
        let mut away: Vec<_> = away.collect();
        away.sort_unstable();
        away.into_iter().map(|(_, id)| id).collect()
    }

    fn holds(&self, group: GroupId, term: u64) -> bool {
        let awake = self.sleep.awake(self.clock.boot(), runtime::now());
        self.shards.get(&group).and_then(|shard| shard.group.holds_within(awake)) == Some(term)
    }

    fn short(&self, group: GroupId) -> Option<Shortage> {
        self.short(group)
    }

    fn is_paused(&self) -> bool {
        self.stage() == Stage::Paused
    }

    fn time(&self, group: GroupId, term: u64) -> Millis {
        // Return zero for an unknown group, so that nothing becomes due.
        let shard = |shard: &Shard| shard.handle.time(term);
        if group == GroupId::CONTROL {
            self.control.time.now(term)
        } else {
            self.shards.get(&group).map_or(Millis(0), shard)
        }
    }
}

/// Runs `work`, which ends when the group stops, then records the group's failure, if any.
async fn noted<M: Machine>(work: impl Future<Output = ()>, group: Group<M>, ending: Ending) {
    work.await;
    if let Some(why) = group.failure() {
        ending.because(Cause::Stopped { group: group.id(), why });
    }
}

/// If this node is the group's only voter, waits until it is the leader and returns true.
async fn alone<M: Machine>(group: &Group<M>, settings: &Settings) -> Result<bool, StartError> {
    let alone = group.members().is_alone(settings.node);
    if alone {
        group.led(settings.node, settings.start_limit).await?;
    }
    Ok(alone)
}

async fn start<M: Machine>(
    settings: &Settings,
    ports: &Ports,
    id: GroupId,
    machine: M,
) -> Result<Group<M>, StartError> {
    let tally = Arc::new(Tally::default());
    let log = LogStore::new(Arc::clone(&ports.log), id).counting(settings.node, Arc::clone(&tally));
    let (tables, snapshots) = (Arc::clone(&ports.tables), Arc::clone(&ports.snapshots));
    let machine = GroupMachine::new(tables, snapshots, Arc::clone(&ports.spawn), id, machine);
    let machine = machine.counting(Arc::clone(&tally));
    let peers = Arc::clone(&ports.peers);
    let group = Group::start(id, settings.node, settings.timing, log, machine, peers).await?.counted_by(tally);
    if settings.formation == Formation::Founded {
        group.form(settings.node, settings.peer.clone()).await?;
    }
    Ok(group)
}
