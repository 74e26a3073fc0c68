//! A simulated node that can start, crash and restart. It runs the production Raft groups on a simulated disk and
//! network.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use bascule_delivery::leadership::Leadership;
use bascule_model::ambient::{Clock, PortFuture, Spawn, TaskKind};
use bascule_model::id::ClusterId;
use bascule_model::uid::{GroupId, NodeId};
use bascule_ports::log::Log;
use bascule_ports::shard_observer::{AppliedEntries, ShardObserver};
use bascule_ports::snapshots::Snapshots;
use bascule_replication::group::Timing;
use bascule_replication::groups::log_compaction::LogRetention;
use bascule_replication::groups::stop_cause::StopCauseSlot;
use bascule_replication::groups::{AdvertisedIdentity, Formation, Groups, GroupsPorts, GroupsSettings};
use bascule_replication::raft::Peer;
use bascule_replication::upgrade::NoopHoldFile;
use bascule_statemachine::ports::tables::Tables;
use bascule_storage::raftlog::{LogOptions, Logs, SyncMode};

use super::clock::{NodeClock, SyncThreadClock, Time};
use super::delivery_worker::{self, Receiver};
use super::disk::{NodeDisk, SimPlaintext};
use super::flush_stalls::Stalls;
use super::injected_faults::InjectedBug;
use super::log::{DiskLatency, SlowLogs};
use super::network::Network;
use super::reach::{self, Reach};
use super::rng::SimRng;
use super::rows::{Copies, NodeRows};
use super::views::SimViews;

pub(crate) const CLUSTER: ClusterId = ClusterId([9; 16]);

/// The environment shared by all simulated nodes.
#[derive(Clone)]
pub(crate) struct SimEnv {
    pub(crate) time: Time,
    pub(crate) rng: SimRng,
    pub(crate) network: Network,
    pub(crate) copies: Copies,
    pub(crate) receiver: Receiver,
    /// All shard groups, with those that are added during the run.
    pub(crate) shards: Vec<GroupId>,
    pub(crate) first_shards: Vec<GroupId>,
    pub(crate) bug: InjectedBug,
    pub(crate) leads: Arc<LeaderHistory>,
    /// Whether the workloads of `changes` and `reach` run.
    pub(crate) has_changes: bool,
    pub(crate) reach: Arc<Reach>,
}

/// Records which node claimed leadership of each group and term.
#[derive(Default)]
pub(crate) struct LeaderHistory {
    of: Mutex<BTreeMap<(GroupId, u64), NodeId>>,
    twice: Mutex<Vec<String>>,
}

impl LeaderHistory {
    fn note(&self, group: GroupId, term: u64, node: NodeId) {
        let first = *self.of.lock().entry((group, term)).or_insert(node);
        if first != node {
            self.twice.lock().push(format!("nodes {} and {} led {group} in term {term}", first.0, node.0));
        }
    }

    /// Describes each term that had two leaders.
    pub(crate) fn twice(&self) -> Vec<String> {
        self.twice.lock().clone()
    }
}

/// A running node.
pub(crate) struct RunningSimNode {
    pub(crate) groups: Arc<Groups>,
    pub(crate) rows: NodeRows,
    pub(crate) views: Arc<SimViews>,
    pub(crate) up: Arc<AtomicBool>,
    /// Notified when the node crashes.
    pub(crate) gone: Arc<Notify>,
    disk: NodeDisk,
    tasks: Arc<Tasks>,
    starter: Arc<WorkerStarter>,
}

/// A node's tasks, which a crash ends.
pub(crate) struct Tasks(Mutex<Vec<tokio::task::AbortHandle>>, Arc<Stalls>);

impl Spawn for Tasks {
    fn spawn(&self, _: TaskKind, work: PortFuture<'static, ()>) {
        let mut tasks = self.0.lock();
        tasks.retain(|task| !task.is_finished());
        tasks.push(tokio::spawn(work).abort_handle());
    }

    /// Waits for the work to finish or stall, so that log syncs stay deterministic.
    fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
        self.1.run(work);
    }
}

/// Starts a delivery worker whenever the node becomes a group's leader.
struct WorkerStarter {
    node: NodeId,
    env: SimEnv,
    up: Arc<AtomicBool>,
    now: Arc<delivery_worker::SimLeadership>,
    /// What the production code knows of the same, for its answers to queries.
    leadership: Arc<Leadership>,
    tasks: Arc<Tasks>,
    begin: Mutex<Option<delivery_worker::SimWorkerContext>>,
}

impl ShardObserver for WorkerStarter {
    fn leading(&self, group: GroupId, term: u64) {
        if !self.up.load(Ordering::Acquire) {
            return;
        }
        self.env.leads.note(group, term, self.node);
        self.now.begins(group, term);
        self.leadership.leading(group, term);
        if let Some(begin) = &*self.begin.lock() {
            self.tasks.spawn(TaskKind::Leading, Box::pin(delivery_worker::run(begin.clone(), group, term)));
        }
    }

    fn stopped(&self, group: GroupId) {
        self.now.ends(group);
        self.leadership.stopped(group);
    }

    fn applied(&self, group: GroupId, index: u64, entries: AppliedEntries) {
        if self.env.has_changes {
            let effects = AppliedEntries { effects: entries.effects.clone(), ..AppliedEntries::default() };
            self.leadership.applied(group, index, effects);
        }
        self.now.hears(group, entries);
    }
}

/// A simulated node, running or stopped.
pub(crate) struct Node {
    pub(crate) id: NodeId,
    pub(crate) clock: NodeClock,
    pub(crate) slowness: Arc<DiskLatency>,
    env: SimEnv,
    rng: SimRng,
    disk: NodeDisk,
    left: NodeRows,
    pub(crate) running: Option<RunningSimNode>,
}

pub(crate) const TIMING: Timing = Timing { heartbeat_ms: 150, election_min_ms: 500, election_max_ms: 900 };
/// Retains so little log that a node needs a snapshot after a few seconds of absence.
const RETENTION: LogRetention =
    LogRetention { unflushed_bytes: 4_096, absent_bytes: 8_192, present_bytes: 65_536, near_entries: 8 };

impl Node {
    pub(crate) fn new(id: NodeId, env: &SimEnv, clock: NodeClock) -> Self {
        let up = Arc::new(AtomicBool::new(false));
        Self {
            id,
            clock,
            slowness: Arc::default(),
            env: env.clone(),
            rng: env.rng.fork(),
            disk: NodeDisk::default(),
            left: NodeRows::new(Arc::clone(&env.copies), up, env.bug, Arc::default()),
            running: None,
        }
    }

    /// Starts the node from the content of its disk.
    pub(crate) async fn start(&mut self, formation: Formation) -> Result<(), String> {
        let up = Arc::new(AtomicBool::new(true));
        let rows = self.left.crash(Arc::clone(&up));
        rows.open(self.disk.clone(), self.rng.per_mille(500));
        let tasks = Arc::new(Tasks(Mutex::default(), Arc::clone(&rows.stalls)));
        let options = LogOptions {
            disk: Arc::new(self.disk.open_log()?),
            marker: self.disk.marker(),
            cipher: Arc::new(SimPlaintext),
            clock: Arc::new(SyncThreadClock),
            stamp: None,
            accept_loss: false,
            sync: SyncMode::Inline,
            meter: None,
        };
        let logs = Logs::open(options, &*tasks).map_err(|error| error.to_string())?;
        let bug = self.env.bug;
        let rng = (self.rng.fork(), self.env.time);
        let log = SlowLogs::new(logs, self.disk.clone(), rng, Arc::clone(&self.slowness), Arc::clone(&up), bug);
        let now = Arc::new(delivery_worker::SimLeadership::default());
        let follow = Arc::new(WorkerStarter {
            node: self.id,
            env: self.env.clone(),
            up: Arc::clone(&up),
            now: Arc::clone(&now),
            leadership: Leadership::new(),
            tasks: Arc::clone(&tasks),
            begin: Mutex::default(),
        });
        let views = SimViews::new(self.env.has_changes);
        let ports = GroupsPorts {
            log: Arc::new(log) as Arc<dyn Log>,
            tables: Arc::new(rows.clone()) as Arc<dyn Tables>,
            snapshots: Arc::new(rows.clone()) as Arc<dyn Snapshots>,
            audit: Arc::clone(&rows.audit) as _,
            spawn: Arc::clone(&tasks) as Arc<dyn Spawn>,
            clock: Arc::new(self.clock.clone()) as Arc<dyn Clock>,
            views: Arc::clone(&views) as _,
            observer: Arc::clone(&follow) as Arc<dyn ShardObserver>,
            peers: self.env.network.end(self.id),
            upgrade: Arc::new(NoopHoldFile),
            ending: StopCauseSlot::default(),
        };
        let groups = Groups::start(&self.settings(formation), ports).await.map_err(|error| error.to_string())?;
        let begin = delivery_worker::SimWorkerContext {
            node: self.id,
            groups: Arc::clone(&groups),
            rows: rows.clone(),
            views: Arc::clone(&views),
            clock: self.clock.clone(),
            rng: self.rng.fork(),
            receiver: self.env.receiver.clone(),
            now: Arc::clone(&now),
            bug,
        };
        *follow.begin.lock() = Some(begin.clone());
        for (group, term) in now.all() {
            tasks.spawn(TaskKind::Leading, Box::pin(delivery_worker::run(begin.clone(), group, term)));
        }
        if self.env.has_changes {
            let watching = reach::watch(begin, Arc::clone(&follow.leadership), self.env.clone());
            tasks.spawn(TaskKind::Leading, Box::pin(watching));
        }
        self.env.network.plug_in(self.id, Arc::clone(&groups));
        let gone = Arc::new(Notify::new());
        self.running =
            Some(RunningSimNode { groups, rows, views, up, gone, disk: self.disk.clone(), tasks, starter: follow });
        Ok(())
    }

    fn settings(&self, formation: Formation) -> GroupsSettings {
        let address = format!("n{}:6473", self.id.0);
        GroupsSettings {
            node: self.id,
            advertised: AdvertisedIdentity { cluster: CLUSTER, build: "simulated", address: address.clone() },
            formation,
            peer: Peer { address, zone: "a".to_owned() },
            timing: TIMING,
            retention: RETENTION,
            shards: self.env.first_shards.clone(),
            start_limit: Duration::from_secs(20),
            term_floors: Default::default(),
        }
    }

    /// The node's rows and audit log, whether it is up or not.
    pub(crate) fn rows(&self) -> &NodeRows {
        self.running.as_ref().map_or(&self.left, |running| &running.rows)
    }

    /// Simulates a power loss.
    pub(crate) fn crash(&mut self) {
        let Some(running) = self.running.take() else { return };
        running.up.store(false, Ordering::Release);
        self.env.network.unplug(self.id);
        self.disk = running.disk.crash(&self.rng);
        running.rows.stalls.end();
        self.left = running.rows;
        for task in running.tasks.0.lock().drain(..) {
            task.abort();
        }
        // It refers to the groups, which refer to it.
        running.starter.begin.lock().take();
        running.gone.notify_waiters();
        let groups = running.groups;
        // The leftover groups have no disk or network. Stop them in the background.
        tokio::spawn(async move { groups.stop().await });
    }
}
