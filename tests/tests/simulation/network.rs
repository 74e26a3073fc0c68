//! The simulated network, with delays, stalls, broken connections and lost responses.
//!
//! As with TLS over TCP, a stream never duplicates or reorders messages, and never resumes after it breaks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use bascule_api::peer::v1::append_answer;
use bascule_api::peer::v1::{
    AppendAnswer, AppendRequest, GreetAnswer, GreetRequest, GroupState, HandOverAnswer, HandOverRequest, Matched,
    ReadIndexAnswer, ReadIndexRequest, SnapshotAnswer, SnapshotPart, TransferAnswer, TransferRequest, VoteAnswer,
    VoteRequest,
};
use bascule_model::ambient::PortFuture;
use bascule_model::uid::NodeId;
use bascule_replication::groups::Groups;
use bascule_replication::limits::CAUGHT_UP_LIMIT_ENTRIES;
use bascule_replication::peer_codec;
use bascule_replication::peers::{AskResult, ControlResult, PeerError, PeerStream, Peers, ShardProposal, ShardResult};
use bascule_statemachine::ports::propose::ControlChange;
use bascule_statemachine::ports::query::forwarded::ForwardedQuery;

use super::injected_faults::InjectedBug;
use super::rng::SimRng;
use super::stream_faults::StreamFaults;

/// Maximum messages in flight per stream.
const STREAM_LIMIT_MESSAGES: usize = 32;
/// How long a connection may stall before it counts as broken.
const STALL_LIMIT: Duration = Duration::from_secs(8);
/// The share of snapshot transfers that are interrupted, per thousand.
const SNAPSHOT_BREAKS_PER_MILLE: u64 = 400;

/// One direction between two nodes.
#[derive(Default)]
struct Link {
    cut: Mutex<bool>,
    /// The link's generation. Incrementing it breaks all open connections.
    age: Mutex<u64>,
    changed: Notify,
}

impl Link {
    fn age(&self) -> u64 {
        *self.age.lock()
    }

    fn breaks(&self) {
        *self.age.lock() += 1;
        self.changed.notify_waiters();
    }

    /// Waits until the link is up. Returns false if the connection breaks first.
    async fn passes(&self, age: u64) -> bool {
        loop {
            let changed = self.changed.notified();
            if self.age() != age {
                return false;
            }
            if !*self.cut.lock() {
                return true;
            }
            changed.await;
        }
    }

    async fn broken(&self, age: u64) {
        loop {
            let changed = self.changed.notified();
            if self.age() != age {
                return;
            }
            changed.await;
        }
    }
}

/// The current latency and loss rate.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NetworkConditions {
    /// Minimum and maximum delay in microseconds.
    pub(crate) delay_us: (u64, u64),
    /// The share of calls that are lost, per thousand.
    pub(crate) lost_per_mille: u64,
}

/// Maps (group, term, voter) to the candidate that got the vote.
pub(crate) type Votes = BTreeMap<(u32, u64, NodeId), u64>;

struct State {
    up: BTreeMap<NodeId, Arc<Groups>>,
    /// Nodes that run, but to which connections are refused.
    refusing: BTreeSet<NodeId>,
    links: BTreeMap<(NodeId, NodeId), Arc<Link>>,
    conditions: NetworkConditions,
    votes: Votes,
    twice: Vec<String>,
    has_old_reports: bool,
}

/// The whole network. Clones share it.
#[derive(Clone)]
pub(crate) struct Network {
    state: Arc<Mutex<State>>,
    rng: SimRng,
    bug: InjectedBug,
    pub(crate) stream_faults: StreamFaults,
}

impl Network {
    pub(crate) fn new(rng: SimRng, conditions: NetworkConditions, bug: InjectedBug) -> Self {
        let (up, refusing, links, votes, twice) = Default::default();
        let state = State { up, refusing, links, conditions, votes, twice, has_old_reports: false };
        Self { state: Arc::new(Mutex::new(state)), rng, bug, stream_faults: StreamFaults::default() }
    }

    /// Returns a node's network endpoint.
    pub(crate) fn end(&self, node: NodeId) -> Arc<dyn Peers> {
        Arc::new(SimEndpoint { node, network: self.clone() })
    }

    pub(crate) fn plug_in(&self, node: NodeId, groups: Arc<Groups>) {
        self.state.lock().up.insert(node, groups);
    }

    /// Disconnects a node and breaks all its connections.
    pub(crate) fn unplug(&self, node: NodeId) {
        let links: Vec<Arc<Link>> = {
            let mut state = self.state.lock();
            state.up.remove(&node);
            let of = state.links.iter().filter(|((from, to), _)| *from == node || *to == node);
            of.map(|(_, link)| Arc::clone(link)).collect()
        };
        links.iter().for_each(|link| link.breaks());
    }

    /// Blocks or unblocks one direction of a link.
    pub(crate) fn cut(&self, from: NodeId, to: NodeId, cut: bool) {
        let link = self.link(from, to);
        *link.cut.lock() = cut;
        link.changed.notify_waiters();
    }

    /// Makes connections to a node fail as if its process had died, or ends that.
    pub(crate) fn refuse(&self, node: NodeId, is_refusing: bool) {
        let refusing = &mut self.state.lock().refusing;
        _ = if is_refusing { refusing.insert(node) } else { refusing.remove(&node) };
    }

    /// Breaks the connections between two nodes.
    pub(crate) fn reset(&self, one: NodeId, other: NodeId) {
        self.link(one, other).breaks();
        self.link(other, one).breaks();
    }

    pub(crate) fn set_conditions(&self, conditions: NetworkConditions) {
        self.state.lock().conditions = conditions;
    }

    /// From now on, heartbeats call a replica caught up if it lacks few entries, as those of version 0.2.0 do.
    pub(crate) fn report_like_old_builds(&self) {
        self.state.lock().has_old_reports = true;
    }

    fn rewrite_reports(&self, groups: &mut [GroupState]) {
        if self.state.lock().has_old_reports {
            for replica in groups.iter_mut().flat_map(|group| &mut group.replicas) {
                replica.caught_up = replica.lag_entries.is_some_and(|lag| lag <= CAUGHT_UP_LIMIT_ENTRIES);
                replica.stalled = None;
            }
        }
    }

    /// Describes each voter that voted twice in a term.
    pub(crate) fn voted_twice(&self) -> Vec<String> {
        self.state.lock().twice.clone()
    }

    fn link(&self, from: NodeId, to: NodeId) -> Arc<Link> {
        Arc::clone(self.state.lock().links.entry((from, to)).or_default())
    }

    fn delay(&self) -> Duration {
        let (least, most) = self.state.lock().conditions.delay_us;
        Duration::from_micros(self.rng.within(least, most.max(least + 1)))
    }

    fn loses(&self) -> bool {
        let lost = self.state.lock().conditions.lost_per_mille;
        self.rng.per_mille(lost)
    }

    fn find(&self, peer: NodeId) -> Result<Arc<Groups>, PeerError> {
        let state = self.state.lock();
        let found = state.up.get(&peer).filter(|_| !state.refusing.contains(&peer)).cloned();
        found.ok_or_else(|| PeerError::Unreachable { peer, why: "nobody listens there".to_owned() })
    }

    fn note_vote(&self, voter: NodeId, request: &VoteRequest, answer: &VoteAnswer) {
        let Some(asked) = request.vote.as_ref().filter(|_| answer.granted && !request.tentative) else { return };
        let mut state = self.state.lock();
        let first = *state.votes.entry((request.group, asked.term, voter)).or_insert(asked.node);
        if first != asked.node {
            let (group, term) = (request.group, asked.term);
            let text = format!("node {} voted for {first} and {} in term {term} of group {group}", voter.0, asked.node);
            state.twice.push(text);
        }
    }
}

/// A message and when it arrives.
type Timed<T> = (Instant, T);

struct SimEndpoint {
    node: NodeId,
    network: Network,
}

fn broken(peer: NodeId, why: &str) -> PeerError {
    PeerError::Broken { peer, why: why.to_owned() }
}

impl SimEndpoint {
    /// Simulates an RPC. The peer executes it even if the caller stops waiting.
    async fn call<T: Send + 'static>(
        &self,
        peer: NodeId,
        work: impl FnOnce(Arc<Groups>) -> PortFuture<'static, Result<T, PeerError>>,
    ) -> Result<T, PeerError> {
        let network = &self.network;
        if !network.state.lock().up.contains_key(&self.node) {
            // Sleep, so that leftover tasks of a crashed node do not spin.
            sleep(STALL_LIMIT).await;
            return Err(PeerError::Unreachable { peer, why: "this node is down".to_owned() });
        }
        if let Err(error) = network.find(peer) {
            sleep(network.delay()).await;
            return Err(error);
        }
        let (there, back) = (network.link(self.node, peer), network.link(peer, self.node));
        let ages = (there.age(), back.age());
        sleep(network.delay()).await;
        let lost = network.loses();
        let arrived = !lost && timeout(STALL_LIMIT, there.passes(ages.0)).await.unwrap_or(false);
        if !arrived {
            if lost {
                sleep(STALL_LIMIT).await;
            }
            return Err(broken(peer, "the connection broke on the way there"));
        }
        let groups = network.find(peer)?;
        let (done, result) = oneshot::channel();
        let work = work(groups);
        tokio::spawn(async move {
            // The caller may have gone away.
            let _ = done.send(work.await);
        });
        let result = tokio::select! {
            biased;
            () = back.broken(ages.1) => return Err(broken(peer, "the connection broke")),
            result = result => result.map_err(|_| broken(peer, "the node went down"))?,
        };
        sleep(network.delay()).await;
        if network.loses() || !timeout(STALL_LIMIT, back.passes(ages.1)).await.unwrap_or(false) {
            sleep(STALL_LIMIT).await;
            return Err(broken(peer, "the connection broke on the way back"));
        }
        result
    }

    /// Forwards messages in order and with a delay, until the connection breaks.
    fn carry<T: Send + 'static>(&self, from: NodeId, to: NodeId, mut messages: PeerStream<T>) -> PeerStream<T> {
        let (network, link) = (self.network.clone(), self.network.link(from, to));
        let age = link.age();
        let (send, mut receive) = mpsc::channel::<Timed<T>>(STREAM_LIMIT_MESSAGES);
        let sending = Arc::clone(&link);
        let pump = network.clone();
        tokio::spawn(async move {
            let mut last = Instant::now();
            loop {
                let message = tokio::select! {
                    biased;
                    () = sending.broken(age) => return,
                    () = send.closed() => return,
                    message = messages.next() => message,
                };
                let Some(message) = message else { return };
                last = last.max(Instant::now() + pump.delay());
                if send.send((last, message)).await.is_err() {
                    return;
                }
            }
        });
        let come = stream::poll_fn(move |context| receive.poll_recv(context));
        Box::pin(stream::unfold(Some((Box::pin(come), link)), move |state| async move {
            let (mut come, link) = state?;
            let (at, message) = tokio::select! {
                biased;
                () = link.broken(age) => return None,
                next = come.next() => next?,
            };
            sleep_until(at).await;
            link.passes(age).await.then_some((message, Some((come, link))))
        }))
    }

    /// Injected fault: fabricates the follower's acknowledgements.
    fn fake_acks(
        &self,
        peer: NodeId,
        requests: PeerStream<AppendRequest>,
    ) -> PeerStream<Result<AppendAnswer, PeerError>> {
        let there = self.carry(self.node, peer, requests);
        Box::pin(there.map(|request| {
            let last = request.entries.last().and_then(|entry| entry.id).or(request.previous);
            Ok(AppendAnswer { result: Some(append_answer::Result::Matched(Matched { last })) })
        }))
    }
}

impl Peers for SimEndpoint {
    fn append(
        &self,
        peer: NodeId,
        requests: PeerStream<AppendRequest>,
    ) -> PortFuture<'_, Result<PeerStream<Result<AppendAnswer, PeerError>>, PeerError>> {
        Box::pin(async move {
            let network = &self.network;
            // Connecting takes time, even if the peer is down.
            sleep(network.delay()).await;
            let groups = network.find(peer)?;
            if network.find(self.node).is_err() {
                sleep(STALL_LIMIT).await;
                return Err(broken(peer, "this node is down"));
            }
            if network.bug == InjectedBug::AckBeforeQuorum && network.rng.per_mille(200) {
                return Ok(self.fake_acks(peer, requests));
            }
            let links = [network.link(self.node, peer), network.link(peer, self.node)].map(|link| (link.age(), link));
            // Like the real transport, drop the requests together with the responses.
            let (wanted, unwanted) = oneshot::channel::<()>();
            let requests = network.stream_faults.wrap(peer, requests).take_until(unwanted);
            let requests = self.carry(self.node, peer, Box::pin(requests));
            let (send, mut receive) = mpsc::channel(STREAM_LIMIT_MESSAGES);
            let node = self.node;
            let (accept, accepted) = oneshot::channel::<()>();
            tokio::spawn(async move {
                let opened = groups.append(node, requests).await;
                drop(accept);
                match opened {
                    Ok(mut answers) => loop {
                        let answer = tokio::select! {
                            biased;
                            () = send.closed() => return,
                            answer = answers.next() => answer,
                        };
                        let Some(answer) = answer else { return };
                        if send.send(answer).await.is_err() {
                            return;
                        }
                    },
                    Err(error) => drop(send.send(Err(error)).await),
                }
            });
            let answers = stream::poll_fn(move |context| receive.poll_recv(context));
            let answers = self.carry(peer, self.node, Box::pin(answers));
            // Like a peer that runs version 0.2.0, accept the stream only with its first request.
            let _ = accepted.await;
            let end = stream::once(async move {
                drop(wanted);
                links.iter().any(|(age, link)| link.age() != *age).then(|| Err(broken(peer, "the connection broke")))
            });
            let end = end.filter_map(std::future::ready);
            let answers: PeerStream<Result<AppendAnswer, PeerError>> = Box::pin(answers.chain(end));
            Ok(answers)
        })
    }

    fn vote(&self, peer: NodeId, request: VoteRequest) -> PortFuture<'_, Result<VoteAnswer, PeerError>> {
        let (node, network) = (self.node, self.network.clone());
        Box::pin(self.call(peer, move |groups| {
            Box::pin(async move {
                let answer = groups.vote(node, request).await?;
                network.note_vote(peer, &request, &answer);
                Ok(answer)
            })
        }))
    }

    fn snapshot(
        &self,
        peer: NodeId,
        parts: PeerStream<Result<SnapshotPart, PeerError>>,
    ) -> PortFuture<'_, Result<SnapshotAnswer, PeerError>> {
        let node = self.node;
        Box::pin(async move {
            let mut parts: Vec<_> = parts.collect().await;
            // Break between the header and the last part. The receiver keeps what arrived, and the sender resumes from
            // there.
            let breaks = parts.len() > 1 && self.network.rng.per_mille(SNAPSHOT_BREAKS_PER_MILLE);
            if breaks {
                let last = parts.len() as u64;
                parts.truncate(self.network.rng.within(1, last) as usize);
                parts.push(Err(broken(peer, "the connection broke in the middle")));
            }
            let parts: PeerStream<Result<SnapshotPart, PeerError>> = Box::pin(stream::iter(parts));
            self.call(peer, move |groups| Box::pin(async move { groups.snapshot(node, parts).await })).await
        })
    }

    fn transfer(&self, peer: NodeId, request: TransferRequest) -> PortFuture<'_, Result<TransferAnswer, PeerError>> {
        let node = self.node;
        Box::pin(self.call(peer, move |groups| Box::pin(async move { groups.transfer(node, request).await })))
    }

    fn heartbeat(&self, peer: NodeId, mut request: GreetRequest) -> PortFuture<'_, Result<GreetAnswer, PeerError>> {
        let (node, network) = (self.node, self.network.clone());
        network.rewrite_reports(&mut request.groups);
        Box::pin(self.call(peer, move |groups| {
            Box::pin(async move {
                let mut answer = groups.heartbeat(node, request).await?;
                network.rewrite_reports(&mut answer.groups);
                Ok(answer)
            })
        }))
    }

    fn propose_control(&self, peer: NodeId, change: ControlChange) -> PortFuture<'_, Result<ControlResult, PeerError>> {
        let node = self.node;
        Box::pin(peer_codec::send_change(change, move |request| {
            self.call(peer, move |groups| {
                Box::pin(async move { peer_codec::serve_proposal(&*groups, node, request).await })
            })
        }))
    }

    fn propose_shard(&self, peer: NodeId, proposal: ShardProposal) -> PortFuture<'_, Result<ShardResult, PeerError>> {
        let node = self.node;
        Box::pin(peer_codec::send_commands(proposal, move |request| {
            self.call(peer, move |groups| {
                Box::pin(async move { peer_codec::serve_proposal(&*groups, node, request).await })
            })
        }))
    }

    fn read_index(
        &self,
        peer: NodeId,
        request: ReadIndexRequest,
    ) -> PortFuture<'_, Result<ReadIndexAnswer, PeerError>> {
        let node = self.node;
        Box::pin(self.call(peer, move |groups| Box::pin(async move { groups.read_index(node, request).await })))
    }

    fn ask(&self, peer: NodeId, question: ForwardedQuery) -> PortFuture<'_, Result<AskResult, PeerError>> {
        let node = self.node;
        Box::pin(peer_codec::send_question(question, move |request| {
            self.call(peer, move |groups| {
                Box::pin(async move { peer_codec::serve_question(&*groups, node, request).await })
            })
        }))
    }

    fn hand_over(&self, peer: NodeId, request: HandOverRequest) -> PortFuture<'_, Result<HandOverAnswer, PeerError>> {
        let node = self.node;
        Box::pin(
            self.call(peer, move |groups| Box::pin(async move { Peers::hand_over(&*groups, node, request).await })),
        )
    }
}
