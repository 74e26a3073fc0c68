//! Injects random, possibly overlapping faults, and heals the cluster afterwards.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::task::JoinError;

use bascule_model::uid::{GroupId, NodeId};
use bascule_ports::snapshots::Snapshots;
use bascule_replication::groups::Formation;
use bascule_statemachine::codec::control::{
    AdmitNode, ChangeNode, Command, CreateJoinToken, Kind, NodeFacts, NodeState,
};
use bascule_statemachine::control::reply::{Outcome, Reply};
use bascule_statemachine::control::state;
use bascule_statemachine::ports::propose::{ControlChange, Propose};

use super::clients::Client;
use super::clock::{NodeClock, Time};
use super::network::NetworkConditions;
use super::node::{Node, SimEnv};
use super::rng::SimRng;
use super::stream_faults::STREAM_FAULTS;

pub(crate) const CALM: NetworkConditions = NetworkConditions { delay_us: (200, 3_000), lost_per_mille: 0 };

/// After this time, a node admission with an unknown outcome has either committed or failed.
const ADMITTED_BY: Duration = Duration::from_secs(3);

/// A fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    Crash,
    CrashLeader,
    CrashAll,
    StopAndStart,
    Isolate,
    /// A firewall rejects all connections of a node, so the others take it for dead while it still holds its leases.
    Reject,
    OneWay,
    /// The link between a leader and one other node is down, while both reach the rest.
    Link,
    /// The same in one direction.
    OneWayLink,
    Flap,
    Reset,
    BreakStream,
    Pause,
    SlowDisk,
    StallFlushes,
    ClockJump,
    Storm,
    Join,
    Leave,
}

const USUAL: [Fault; 16] = [
    Fault::Crash,
    Fault::Crash,
    Fault::CrashLeader,
    Fault::CrashLeader,
    Fault::CrashAll,
    Fault::StopAndStart,
    Fault::Isolate,
    Fault::Reject,
    Fault::OneWay,
    Fault::Flap,
    Fault::Reset,
    Fault::BreakStream,
    Fault::Pause,
    Fault::SlowDisk,
    Fault::StallFlushes,
    Fault::ClockJump,
];

#[derive(Clone)]
pub(crate) struct Nemesis {
    pub(crate) client: Client,
    pub(crate) env: SimEnv,
    pub(crate) rng: SimRng,
    pub(crate) time: Time,
    pub(crate) faults: Vec<Fault>,
}

impl Nemesis {
    fn ids(&self) -> Vec<NodeId> {
        self.client.nodes.lock().iter().map(|node| node.id).collect()
    }

    fn with<T>(&self, id: NodeId, work: impl FnOnce(&mut Node) -> T) -> Option<T> {
        self.client.nodes.lock().iter_mut().find(|node| node.id == id).map(work)
    }

    /// Sleeps for a random time in the given range.
    async fn wait(&self, from_ms: u64, to_ms: u64) {
        tokio::time::sleep(Duration::from_millis(self.rng.within(from_ms, to_ms))).await;
    }

    /// Injects `count` faults. With `overlap`, some are still active when the next ones start.
    pub(crate) async fn run(&mut self, count: usize, membership: bool, overlap: bool) -> Result<(), JoinError> {
        let mut lasting = Vec::new();
        for number in 0..count {
            self.wait(300, 2_500).await;
            let fault = match number {
                0 if !self.client.archiving.load(Ordering::Acquire) => Fault::StallFlushes,
                1 if membership => Fault::Join,
                4 if membership => Fault::Leave,
                2 if self.env.has_changes => self.rng.pick(&[Fault::Link, Fault::OneWayLink]),
                _ if self.rng.per_mille(60) => Fault::Storm,
                _ => self.rng.pick(&USUAL),
            };
            self.faults.push(fault);
            self.client.history.line(&format!("{fault:?}"));
            let hurting = self.clone();
            if overlap && self.rng.per_mille(500) {
                lasting.push(tokio::spawn(async move { hurting.hurt(fault).await }));
            } else {
                hurting.hurt(fault).await;
            }
        }
        for fault in lasting {
            fault.await?;
        }
        Ok(())
    }

    async fn hurt(&self, fault: Fault) {
        let ids = self.ids();
        let victim = self.rng.pick(&ids);
        match fault {
            Fault::Crash => self.crash(&[victim], 50, 3_000).await,
            Fault::CrashLeader => {
                let leader = self.leader().unwrap_or(victim);
                self.crash(&[leader], 50, 3_000).await;
            }
            Fault::CrashAll => self.crash(&ids, 50, 500).await,
            Fault::StopAndStart => self.stop_and_start(victim).await,
            Fault::Isolate => {
                self.cut(&ids, victim, (true, true));
                self.wait(500, 5_000).await;
                self.cut(&ids, victim, (false, false));
            }
            Fault::Reject => self.reject(&ids, self.leader().unwrap_or(victim)).await,
            Fault::OneWay => {
                let out = self.rng.per_mille(500);
                self.cut(&ids, victim, (out, !out));
                self.wait(500, 5_000).await;
                self.cut(&ids, victim, (false, false));
            }
            Fault::Link | Fault::OneWayLink => self.cut_link(&ids, self.leader().unwrap_or(victim), fault).await,
            Fault::Flap => {
                for _ in 0..self.rng.within(2, 8) {
                    self.cut(&ids, victim, (true, true));
                    self.wait(100, 900).await;
                    self.cut(&ids, victim, (false, false));
                    self.wait(100, 900).await;
                }
            }
            Fault::Reset => ids.iter().for_each(|other| self.env.network.reset(victim, *other)),
            Fault::BreakStream => self.break_stream(victim),
            Fault::Pause => {
                let for_ms = self.rng.within(300, 4_000);
                let until = self.time.ms() + for_ms;
                self.with(victim, |node| node.slowness.still_until_ms.store(until, Ordering::Release));
                self.cut(&ids, victim, (true, true));
                tokio::time::sleep(Duration::from_millis(for_ms)).await;
                self.cut(&ids, victim, (false, false));
            }
            Fault::SlowDisk => {
                let most_ms = self.rng.within(20, 400);
                self.with(victim, |node| node.slowness.most_ms.store(most_ms, Ordering::Release));
                self.wait(1_000, 5_000).await;
                self.with(victim, |node| node.slowness.most_ms.store(0, Ordering::Release));
            }
            Fault::StallFlushes => self.stall_flushes(victim).await,
            Fault::ClockJump => {
                let off = i64::try_from(self.rng.within(0, 7_200_000)).unwrap() - 3_600_000;
                self.with(victim, |node| node.clock.set_off(off));
                self.wait(1_000, 6_000).await;
                self.with(victim, |node| node.clock.set_off(0));
            }
            Fault::Storm => {
                let lost_per_mille = self.rng.within(0, 100);
                self.env.network.set_conditions(NetworkConditions { delay_us: (1_000, 120_000), lost_per_mille });
                self.wait(1_000, 5_000).await;
                self.env.network.set_conditions(CALM);
            }
            Fault::Join => {
                let joined = self.join().await;
                self.client.history.line(&format!("joined: {joined:?}"));
            }
            Fault::Leave => self.leave(victim).await,
        }
    }

    /// Lasts longer than a group may look empty.
    async fn cut_link(&self, ids: &[NodeId], leader: NodeId, fault: Fault) {
        let others: Vec<NodeId> = ids.iter().copied().filter(|id| *id != leader).collect();
        let other = if others.is_empty() { return } else { self.rng.pick(&others) };
        let both = [(leader, other), (other, leader)];
        let cut = if fault == Fault::Link { both.to_vec() } else { vec![self.rng.pick(&both)] };
        cut.iter().for_each(|(from, to)| self.env.network.cut(*from, *to, true));
        self.wait(14_000, 18_000).await;
        cut.iter().for_each(|(from, to)| self.env.network.cut(*from, *to, false));
    }

    async fn reject(&self, ids: &[NodeId], victim: NodeId) {
        self.env.network.refuse(victim, true);
        self.cut(ids, victim, (true, true));
        ids.iter().for_each(|other| self.env.network.reset(victim, *other));
        self.wait(200, 3_000).await;
        self.env.network.refuse(victim, false);
        self.cut(ids, victim, (false, false));
    }

    /// Arms a fault for the next append stream of a random group to `follower`.
    fn break_stream(&self, follower: NodeId) {
        let (group, fault) = (self.rng.pick(&groups(&self.env.shards)), self.rng.pick(&STREAM_FAULTS));
        self.client.history.line(&format!("{fault:?} of {group} to node {}", follower.0));
        self.env.network.stream_faults.arm(group, follower, fault, 1);
    }

    /// Makes a node's flushes wait while events arrive, and often crashes it as soon as they end. Archiving begins
    /// during the wait, unless it has begun before.
    async fn stall_flushes(&self, victim: NodeId) {
        let rows = self.with(victim, |node| Some(node.running.as_ref()?.rows.clone())).flatten();
        self.client.archiving.store(true, Ordering::Release);
        let Some(rows) = rows else { return };
        rows.stalls.begin();
        for group in self.env.shards.iter().copied() {
            // The daemon does this every minute. A crash makes it fail.
            let flushed = rows.clone();
            rows.stalls.run(Box::new(move || drop(flushed.flush(group))));
        }
        self.wait(1_000, 4_000).await;
        // The buffer writes its rows whenever memory is short, also during a flush.
        let _ = rows.buffered.write_all();
        rows.stalls.finish_flushes();
        if self.rng.per_mille(600) {
            self.crash(&[victim], 50, 1_000).await;
        }
        rows.stalls.end();
    }

    /// Returns the leader of a random group.
    fn leader(&self) -> Option<NodeId> {
        let nodes = self.client.nodes.lock();
        let group = self.rng.within(0, self.env.shards.len() as u64 + 1);
        let leads = |node: &&Node| {
            node.running.as_ref().is_some_and(|running| {
                running.groups.states().iter().any(|state| u64::from(state.group) == group && state.leads)
            })
        };
        nodes.iter().find(leads).map(|node| node.id)
    }

    async fn crash(&self, victims: &[NodeId], from_ms: u64, to_ms: u64) {
        for id in victims {
            self.with(*id, Node::crash);
        }
        self.wait(from_ms, to_ms).await;
        for id in victims {
            self.start(*id).await;
        }
    }

    /// Starts a node. Removes it from the list meanwhile, so that the list is not locked during startup.
    pub(crate) async fn start(&self, id: NodeId) {
        let mut node = {
            let mut nodes = self.client.nodes.lock();
            let Some(at) = nodes.iter().position(|node| node.id == id) else { return };
            if nodes[at].running.is_some() {
                return;
            }
            nodes.remove(at)
        };
        let started = node.start(Formation::Joined).await;
        let mut nodes = self.client.nodes.lock();
        nodes.push(node);
        nodes.sort_by_key(|node| node.id);
        drop(nodes);
        assert!(started.is_ok(), "node {} does not start: {started:?}", id.0);
    }

    async fn stop_and_start(&self, id: NodeId) {
        let groups = self.with(id, |node| node.running.as_ref().map(|running| running.groups.clone())).flatten();
        if let Some(groups) = groups {
            // Abort a hanging shutdown, as a supervisor would.
            let _ = tokio::time::timeout(Duration::from_secs(5), groups.stop()).await;
        }
        self.crash(&[id], 50, 1_000).await;
    }

    /// Cuts a node's outgoing traffic, incoming traffic, or both.
    fn cut(&self, ids: &[NodeId], victim: NodeId, (out, into): (bool, bool)) {
        for other in ids.iter().filter(|other| **other != victim) {
            self.env.network.cut(victim, *other, out);
            self.env.network.cut(*other, victim, into);
        }
    }

    async fn propose(&self, kind: Kind) -> Result<Reply, String> {
        let reached = self.client.reach().ok_or("nobody is up")?;
        let command = Command { kind: Some(kind), ..Command::default() };
        let change = ControlChange { command, record: Bytes::new(), only_in_term: None };
        let answer = reached.ask(reached.groups.control(change)).await.ok_or("the node went down")?;
        self.client.history.line(&format!("by node {}: {answer:?}", reached.node.0));
        answer.map_err(|error| format!("by node {}: {error}", reached.node.0))
    }

    /// Joins a new node with an empty log.
    pub(crate) async fn join(&self) -> Result<NodeId, String> {
        let token = format!("t{}", self.rng.within(0, 1_000_000_000));
        let secret_hash = Bytes::from(vec![7; 32]);
        let create = CreateJoinToken {
            id: token.clone(),
            secret_hash: secret_hash.clone(),
            life_ms: 3_600_000,
            zone: String::new(),
        };
        let outcome = self.propose(Kind::CreateJoinToken(create)).await?.outcome;
        if !matches!(outcome, Outcome::Done(_)) {
            return Err(format!("there is no token: {outcome:?}"));
        }
        let admit = AdmitNode { token, secret_hash, zone: "a".to_owned(), facts: Some(facts("new")) };
        let outcome = self.propose(Kind::AdmitNode(admit)).await?.outcome;
        let Outcome::Done(done) = outcome else { return Err(format!("it was not admitted: {outcome:?}")) };
        let id = NodeId(done.uid.0);
        let off_ms = i64::try_from(self.rng.within(0, 400)).unwrap() - 200;
        let fast_ppm = i64::try_from(self.rng.within(0, 200)).unwrap() - 100;
        let clock = NodeClock::new(self.time, off_ms, fast_ppm);
        self.client.nodes.lock().push(Node::new(id, &self.env, clock));
        self.start(id).await;
        Ok(id)
    }

    /// Asks a node to leave, which it does if enough others remain.
    async fn leave(&self, id: NodeId) {
        let change =
            ChangeNode { node: id.0, state: NodeState::Leaving.into(), without_redundancy: false, kept_certificate: 0 };
        let answer = self.propose(Kind::ChangeNode(change)).await;
        self.client.history.line(&format!("node {} leaves: {:?}", id.0, answer.map(|reply| reply.outcome)));
    }

    /// Undoes all faults.
    pub(crate) async fn heal(&self) {
        self.env.network.set_conditions(CALM);
        self.env.network.stream_faults.disarm();
        let ids = self.ids();
        for id in &ids {
            self.cut(&ids, *id, (false, false));
            self.with(*id, |node| {
                node.slowness.most_ms.store(0, Ordering::Release);
                node.clock.set_off(0);
            });
        }
        for id in ids {
            self.start(id).await;
        }
        // Wait until in-flight proposals have committed or failed.
        tokio::time::sleep(ADMITTED_BY).await;
        for id in self.unheard() {
            let clock = NodeClock::new(self.time, 0, 0);
            self.client.nodes.lock().push(Node::new(id, &self.env, clock));
            self.start(id).await;
        }
    }

    /// Returns nodes that were admitted although the requester got no response. They still need to be started.
    fn unheard(&self) -> BTreeSet<NodeId> {
        let nodes = self.client.nodes.lock();
        let running = nodes.iter().filter_map(|node| node.running.as_ref());
        let rows =
            running.flat_map(|running| state::all(&*running.rows.rows(GroupId::CONTROL)).unwrap().nodes.into_values());
        let joining = rows.filter(|row| row.state() == NodeState::Joining).map(|row| NodeId(row.id));
        joining.filter(|id| nodes.iter().all(|node| node.id != *id)).collect()
    }
}

/// Builds the details that a node advertises.
pub(crate) fn facts(name: &str) -> NodeFacts {
    NodeFacts {
        address: format!("{name}:6473"),
        api_address: format!("{name}:6470"),
        format: 1,
        ..NodeFacts::default()
    }
}

/// The groups of a simulation, the control group first.
pub(crate) fn groups(shards: &[GroupId]) -> Vec<GroupId> {
    [GroupId::CONTROL].into_iter().chain(shards.iter().copied()).collect()
}
