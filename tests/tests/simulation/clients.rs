//! Simulated clients that manage queues, put events and consume messages through any running node.
//!
//! In: the simulated nodes and a seed.
//! Out: calls, and a record of their results.
//! Never: a check; the invariants have those.

mod growth;
mod ordered;

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use bascule_model::fault::Fault;
use bascule_model::uid::{GroupId, NodeId};
use bascule_replication::groups::Groups;
use bascule_statemachine::codec::control::{ByName, Command, Kind, Queue};
use bascule_statemachine::codec::shard::{
    self, Append, DirectTarget, Event, Fail, Receive, Settle, Settlement, Stamp, Token,
};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::control::state;
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::propose::{ControlChange, Propose, ProposeError};
use bascule_statemachine::ports::tables::Tables;
use bascule_statemachine::shard::reply::{Reply, SettleResult};

use super::delivery_worker::targets_of;
use super::history::{Acked, Call, History, MessageObservation, Put, SimOperation, SimResult};
use super::injected_faults::InjectedBug;
use super::node::Node;
use super::rng::SimRng;
use super::rows::NodeRows;
use super::views::SimViews;

/// The uid of the queue used by direct targets.
pub(crate) const QUEUE: u64 = 50;
/// The uid of the archive.
pub(crate) const ARCHIVE: u64 = 40;
const NAMES: u64 = 4;

/// The simulated nodes, shared by the clients and the fault injector (nemesis).
pub(crate) type Nodes = Arc<Mutex<Vec<Node>>>;

/// The state of a simulated client.
#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) number: u64,
    pub(crate) nodes: Nodes,
    pub(crate) rng: SimRng,
    pub(crate) history: History,
    pub(crate) shards: Vec<GroupId>,
    pub(crate) bug: InjectedBug,
    pub(crate) over: Arc<AtomicBool>,
    /// Whether new events are archived.
    pub(crate) archiving: Arc<AtomicBool>,
}

/// A handle to a running node, with a notification of its crash.
pub(crate) struct SimNodeHandle {
    pub(crate) node: NodeId,
    pub(crate) groups: Arc<Groups>,
    pub(crate) rows: NodeRows,
    pub(crate) views: Arc<SimViews>,
    gone: Arc<tokio::sync::Notify>,
}

impl SimNodeHandle {
    /// Awaits `work`. Returns `None` if the node crashes first.
    pub(crate) async fn ask<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let gone = self.gone.notified();
        tokio::select! {
            biased;
            () = gone => None,
            answer = work => Some(answer),
        }
    }
}

fn unknown(group: GroupId) -> ProposeError {
    ProposeError::Unknown { group, why: "the node went down".to_owned() }
}

impl Client {
    /// Picks a random running node.
    pub(crate) fn reach(&self) -> Option<SimNodeHandle> {
        let nodes = self.nodes.lock();
        let up: Vec<&Node> = nodes.iter().filter(|node| node.running.is_some()).collect();
        let at = usize::try_from(self.rng.within(0, up.len().max(1) as u64)).unwrap();
        let node = up.get(at)?;
        let running = node.running.as_ref()?;
        Some(SimNodeHandle {
            node: node.id,
            groups: Arc::clone(&running.groups),
            rows: running.rows.clone(),
            views: Arc::clone(&running.views),
            gone: Arc::clone(&running.gone),
        })
    }

    fn is_archiving(&self) -> bool {
        self.archiving.load(Ordering::Acquire)
    }

    pub(crate) fn defers_index(&self) -> bool {
        self.bug.level() >= Feature::DeferredIndex.level()
    }

    pub(crate) async fn wait(&self, from_ms: u64, to_ms: u64) {
        tokio::time::sleep(Duration::from_millis(self.rng.within(from_ms, to_ms))).await;
    }

    /// Creates, deletes and reads queues, `count` times.
    pub(crate) async fn manage_queues(self, count: usize) {
        for number in 0..count {
            self.wait(20, 600).await;
            let name = self.rng.within(0, NAMES);
            let operation = match self.rng.within(0, 10) {
                0..4 => SimOperation::Create(self.rng.within(1, 3)),
                4..7 => SimOperation::Delete,
                _ => SimOperation::Read,
            };
            let began = self.history.tick();
            let (node, told) = match operation {
                SimOperation::Read => self.read(name).await,
                _ => self.change(name, operation, &format!("{}-{number}", self.number)).await,
            };
            let ended = self.history.tick();
            self.history.call(Call { node, name, operation, began, ended, told });
        }
    }

    /// Makes one change. If the outcome is unknown, sometimes retries with the same request id.
    async fn change(&self, name: u64, operation: SimOperation, request: &str) -> (NodeId, SimResult) {
        let name = format!("q{name}");
        let kind = match operation {
            SimOperation::Create(setting) => Kind::CreateQueue(Queue {
                name,
                visibility_ms: setting * 1_000,
                retention_ms: 60_000,
                ..Queue::default()
            }),
            _ => Kind::DeleteQueue(ByName { name }),
        };
        let command = Command { request_id: format!("once-{request}"), kind: Some(kind), ..Command::default() };
        let mut last = (NodeId(0), SimResult::Nothing);
        for _ in 0..self.rng.within(1, 5) {
            let Some(reached) = self.reach() else { break };
            let change =
                ControlChange { command: command.clone(), record: Bytes::from_static(b"change"), only_in_term: None };
            let answer = reached.ask(reached.groups.control(change)).await.unwrap_or(Err(unknown(GroupId::CONTROL)));
            let told = match answer {
                Ok(reply) => match reply.outcome {
                    Outcome::Done(done) => SimResult::Done(done.uid.0),
                    Outcome::Refused(Fault::AlreadyExists { .. }) => SimResult::Exists,
                    Outcome::Refused(Fault::NotFound { .. }) => SimResult::Missing,
                    Outcome::Refused(_) | Outcome::Dropped => SimResult::Nothing,
                },
                // An earlier try may still have been written.
                Err(error) if error.nothing_written() && last.1 == SimResult::Nothing => SimResult::Nothing,
                Err(_) => SimResult::Unknown,
            };
            last = (reached.node, told);
            if !matches!(told, SimResult::Unknown | SimResult::Nothing) {
                break;
            }
            self.wait(10, 400).await;
        }
        last
    }

    async fn read(&self, name: u64) -> (NodeId, SimResult) {
        let Some(reached) = self.reach() else { return (NodeId(0), SimResult::Nothing) };
        if self.bug != InjectedBug::StaleRead {
            let barrier = reached.ask(reached.groups.control_barrier()).await;
            if !matches!(barrier, Some(Ok(_))) {
                return (reached.node, SimResult::Nothing);
            }
        }
        let Ok(rows) = reached.rows.view(GroupId::CONTROL) else { return (reached.node, SimResult::Nothing) };
        let state = state::all(&*rows).unwrap();
        let name = format!("q{name}");
        let found = state.queues.values().find(|row| row.queue.as_ref().is_some_and(|queue| queue.name == name));
        let told = found.map_or(SimResult::Missing, |row| {
            SimResult::Found(row.uid, row.queue.as_ref().map_or(0, |queue| queue.visibility_ms / 1_000))
        });
        (reached.node, told)
    }

    /// Puts events, `count` times.
    pub(crate) async fn produce(self, count: usize) {
        for _ in 0..count {
            self.wait(10, 500).await;
            let rules = [&[10][..], &[20], &[10, 20], &[]][usize::try_from(self.rng.within(0, 4)).unwrap()];
            let queued = rules.is_empty() || self.rng.per_mille(300);
            let (event, keyed) = (self.rng.bytes(), self.rng.per_mille(400));
            let began = self.history.tick();
            let archived = self.is_archiving() && self.rng.per_mille(700);
            let append = Append { defers_index: self.defers_index(), ..append(event, rules, queued, keyed, archived) };
            let append = shard::Command { kind: Some(shard::Kind::Append(append)) };
            let commands = [append, shard::Command::audit_record(event.to_vec().into())];
            let acked = if keyed { self.put_keyed(event, &commands).await } else { self.put_once(&commands).await };
            let (targets, ended) = (targets_of(rules), self.history.tick());
            self.history.put(Put { event, targets, queued, archived, keyed, began, ended, acked });
        }
    }

    /// Puts without an idempotency token, retrying only if nothing was written.
    async fn put_once(&self, commands: &[shard::Command]) -> Acked {
        for _ in 0..8 {
            let Some(reached) = self.reach() else { break };
            let led = reached.groups.led_groups().into_iter().map(|led| led.group);
            let groups: Vec<GroupId> = led.chain(reached.groups.remote_groups()).collect();
            if !groups.is_empty() {
                let group = self.rng.pick(&groups);
                let put = reached.groups.shard(group, None, commands.to_vec());
                match reached.ask(put).await.unwrap_or(Err(unknown(group))) {
                    Ok(replies) => return acked(group, &replies),
                    Err(error) if error.nothing_written() => {}
                    Err(_) => return Acked::Unknown,
                }
            }
            self.wait(20, 300).await;
        }
        Acked::No
    }

    /// Puts with an idempotency token, retrying after any failure and always in the same group.
    async fn put_keyed(&self, event: [u8; 16], commands: &[shard::Command]) -> Acked {
        let group = self.shards[usize::from(event[0]) % self.shards.len()];
        let mut worst = Acked::No;
        for _ in 0..12 {
            if let Some(reached) = self.reach() {
                let put = reached.groups.shard(group, None, commands.to_vec());
                match reached.ask(put).await.unwrap_or(Err(unknown(group))) {
                    Ok(replies) => return acked(group, &replies),
                    Err(error) if error.nothing_written() => {}
                    Err(_) => worst = Acked::Unknown,
                }
            }
            self.wait(20, 500).await;
        }
        worst
    }

    /// Takes messages out of the queue until the simulation is over and nothing is left.
    pub(crate) async fn consume(self, shards: Vec<GroupId>) {
        while !self.over.load(Ordering::Acquire) {
            self.wait(50, 700).await;
            let group = self.rng.pick(&shards);
            let Some(reached) = self.reach() else { continue };
            let began = self.history.tick();
            let waits = self.bug.level() >= Feature::WaitingReceives.level() && self.rng.per_mille(300);
            let wait_ms = if waits { 250 } else { 0 };
            let receive = Receive { queue: QUEUE, limit: 3, visibility_ms: 3_000, redrive: None, fifo: None, wait_ms };
            let command = shard::Command { kind: Some(shard::Kind::Receive(receive)) };
            let answer = reached.ask(reached.groups.shard(group, None, vec![command])).await;
            let Some(Ok(replies)) = answer else { continue };
            let [Reply::Received(messages)] = replies.as_slice() else { continue };
            for message in messages {
                let event = message.message.event_id().unwrap().0;
                self.history.see(event, MessageObservation::Received(began));
                if self.rng.per_mille(150) {
                    // The message must come again, whether its failure is reported or not.
                    if self.bug.level() >= Feature::HandlerErrors.level() && self.rng.per_mille(500) {
                        let fail = Fail { receipt: message.receipt, error: "no".to_owned(), ..Fail::default() };
                        let command = shard::Command { kind: Some(shard::Kind::Fail(fail)) };
                        reached.ask(reached.groups.shard(group, None, vec![command])).await;
                    }
                    continue;
                }
                let settlement = Settlement {
                    receipt: Some(message.receipt),
                    visible_in_ms: None,
                    unseen: false,
                    accepts_older: false,
                };
                let settle = shard::Kind::Settle(Settle { settlements: vec![settlement] });
                let command = shard::Command { kind: Some(settle) };
                let answer = reached.ask(reached.groups.shard(group, None, vec![command])).await;
                if let Some(Ok(replies)) = answer
                    && let [Reply::Settled(settled)] = replies.as_slice()
                    && settled[0] == SettleResult::Deleted
                {
                    self.history.see(event, MessageObservation::Deleted(self.history.tick()));
                }
            }
        }
    }
}

fn acked(group: GroupId, replies: &[Reply]) -> Acked {
    match replies {
        [Reply::Appended(sequences)] => Acked::Yes(group, sequences.first().map_or(0, |sequence| sequence.0)),
        [Reply::Repeated(_)] => Acked::Yes(group, 0),
        other => panic!("a put was answered {other:?}"),
    }
}

fn append(event: [u8; 16], rules: &[u64], queued: bool, keyed: bool, archived: bool) -> Append {
    let direct = queued.then_some(DirectTarget { target: 31, queue: QUEUE, rule: 30 }).into_iter().collect();
    let rules: BTreeSet<u64> = rules.iter().copied().collect();
    let archives = archived.then(|| shard::ArchiveStamp { uids: vec![ARCHIVE], bytes: 6, ..Default::default() });
    let stamp = Stamp { control_index: 1, rules: rules.into_iter().collect(), direct, archives, ..Stamp::default() };
    let (events, token) = (vec![event_of(event, stamp)], keyed.then(|| token_of(event, event)));
    Append { events, token, ..Append::default() }
}

pub(crate) fn token_of(mac: [u8; 16], event: [u8; 16]) -> Token {
    let (mac, event_id) = (Bytes::copy_from_slice(&mac), Bytes::copy_from_slice(&event));
    Token { bus: 5, content: mac.clone(), mac, event_id, kept_ms: 3_600_000, ..Token::default() }
}

pub(crate) fn event_of(event: [u8; 16], stamp: Stamp) -> Event {
    let id = Bytes::copy_from_slice(&event);
    // Most frames become shared bodies. The others stay in their rows, like those from before an upgrade.
    let is_old = event.iter().fold(0_u8, |sum, byte| sum ^ byte).is_multiple_of(4);
    let frame = Bytes::from([&[if is_old { 1 } else { 2 }, 1, 0, 0, 0, 6, 0][..], &[0; 158]].concat());
    Event { event_id: id.clone(), arrival_id: id, bus: 5, stamp: Some(stamp), frame }
}
