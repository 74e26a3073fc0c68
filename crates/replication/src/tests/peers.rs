//! Tests a three-node group on an in-memory network: initialization, leader failure and recovery by snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bascule_api::peer::v1::{
    AppendAnswer, AppendRequest, GreetAnswer, GreetRequest, HandOverAnswer, HandOverRequest, ReadIndexAnswer,
    ReadIndexRequest, SnapshotAnswer, SnapshotHead, SnapshotPart, TransferAnswer, TransferRequest, VoteAnswer,
    VoteRequest,
};
use bascule_model::ambient::PortFuture;
use bascule_model::uid::NodeId;
use bascule_ports::log::Log;
use bascule_ports::snapshots::{Cursor, Snapshots};
use bascule_statemachine::ports::propose::ControlChange;
use bascule_statemachine::ports::query::forwarded::ForwardedQuery;
use bascule_statemachine::ports::tables::Tables;
use futures_util::{StreamExt, stream};

use super::stop::ErrorLog;
use super::{CHUNKS, GROUP, LIMIT, MemoryLog, MemoryTables, Recorder, Threads, echo, machine, proposal, row};
use crate::encode;
use crate::group::{Group, RaftRole, Timing};
use crate::limits::PARTIAL_SNAPSHOT_LIMIT_TIMES;
use crate::logstore::LogStore;
use crate::peers::{AskResult, ControlResult, PeerError, PeerStream, Peers, ShardProposal, ShardResult};
use crate::raft::Peer;
use crate::wire;

const TIMING: Timing = Timing { heartbeat_ms: 50, election_min_ms: 200, election_max_ms: 400 };

/// The reachable nodes, the number of snapshot transfers to interrupt after two chunks, and a hook that delays responses.
#[derive(Default)]
struct MemoryNetwork(Mutex<BTreeMap<NodeId, Group>>, AtomicUsize, ResponseHold);

/// Holds back append responses while a test has the write lock.
#[derive(Default)]
struct ResponseHold {
    lock: tokio::sync::RwLock<()>,
    arrived: tokio::sync::Notify,
}

/// One node's connection to the in-memory network.
struct MemoryEndpoint {
    node: NodeId,
    wire: Arc<MemoryNetwork>,
}

impl MemoryEndpoint {
    fn to(&self, peer: NodeId) -> Result<Group, PeerError> {
        let nodes = self.wire.0.lock().unwrap();
        let cut = || PeerError::Unreachable { peer, why: "it is not on the wire".to_owned() };
        if !nodes.contains_key(&self.node) {
            return Err(cut());
        }
        nodes.get(&peer).cloned().ok_or_else(cut)
    }
}

fn none<T: Send + 'static>(peer: NodeId) -> PortFuture<'static, Result<T, PeerError>> {
    Box::pin(async move { Err(PeerError::Refused { peer, why: "this wire carries Raft alone".to_owned() }) })
}

impl Peers for MemoryEndpoint {
    fn append(
        &self,
        peer: NodeId,
        requests: PeerStream<AppendRequest>,
    ) -> PortFuture<'_, Result<PeerStream<Result<AppendAnswer, PeerError>>, PeerError>> {
        Box::pin(async move {
            let (node, wire) = (self.node, Arc::clone(&self.wire));
            let group = self.to(peer)?;
            // A partition also breaks open streams.
            let sender = Arc::clone(&wire);
            let requests =
                requests.take_while(move |_| std::future::ready(sender.0.lock().unwrap().contains_key(&node)));
            let answers = group.append(self.node, Box::pin(requests)).map(move |answer| {
                let nodes = wire.0.lock().unwrap();
                let joined = nodes.contains_key(&node) && nodes.contains_key(&peer);
                if joined { answer } else { Err(PeerError::Broken { peer, why: "the wire was cut".to_owned() }) }
            });
            let wire = Arc::clone(&self.wire);
            let answers = answers.then(move |answer| {
                let wire = Arc::clone(&wire);
                async move {
                    wire.2.arrived.notify_waiters();
                    drop(wire.2.lock.read().await);
                    answer
                }
            });
            let answers: PeerStream<Result<AppendAnswer, PeerError>> = Box::pin(answers);
            Ok(answers)
        })
    }

    fn vote(&self, peer: NodeId, request: VoteRequest) -> PortFuture<'_, Result<VoteAnswer, PeerError>> {
        Box::pin(async move { self.to(peer)?.vote(self.node, request).await })
    }

    fn snapshot(
        &self,
        peer: NodeId,
        mut parts: PeerStream<Result<SnapshotPart, PeerError>>,
    ) -> PortFuture<'_, Result<SnapshotAnswer, PeerError>> {
        Box::pin(async move {
            let head = parts.next().await.unwrap()?.head.unwrap();
            let mut parts = parts.peekable();
            let less = |breaks: usize| breaks.checked_sub(1);
            let asks = Pin::new(&mut parts).peek().await.is_none();
            if asks || self.wire.1.try_update(Ordering::SeqCst, Ordering::SeqCst, less).is_err() {
                return self.to(peer)?.install(self.node, head, Box::pin(parts)).await;
            }
            let broken = move || PeerError::Broken { peer, why: "the wire broke".to_owned() };
            let parts = parts.take(2).chain(stream::once(async move { Err(broken()) }));
            let refused = self.to(peer)?.install(self.node, head, Box::pin(parts)).await;
            assert!(matches!(refused, Err(PeerError::Refused { .. })), "{refused:?}");
            Err(broken())
        })
    }

    fn transfer(&self, peer: NodeId, request: TransferRequest) -> PortFuture<'_, Result<TransferAnswer, PeerError>> {
        Box::pin(async move { self.to(peer)?.transfer(self.node, request).await })
    }

    fn heartbeat(&self, peer: NodeId, _: GreetRequest) -> PortFuture<'_, Result<GreetAnswer, PeerError>> {
        none(peer)
    }

    fn propose_control(&self, peer: NodeId, _: ControlChange) -> PortFuture<'_, Result<ControlResult, PeerError>> {
        none(peer)
    }

    fn propose_shard(&self, peer: NodeId, _: ShardProposal) -> PortFuture<'_, Result<ShardResult, PeerError>> {
        none(peer)
    }

    fn read_index(&self, peer: NodeId, _: ReadIndexRequest) -> PortFuture<'_, Result<ReadIndexAnswer, PeerError>> {
        none(peer)
    }

    fn ask(&self, peer: NodeId, _: ForwardedQuery) -> PortFuture<'_, Result<AskResult, PeerError>> {
        none(peer)
    }

    fn hand_over(&self, peer: NodeId, _: HandOverRequest) -> PortFuture<'_, Result<HandOverAnswer, PeerError>> {
        none(peer)
    }
}

struct Node {
    id: NodeId,
    group: Group,
    tables: MemoryTables,
}

async fn start(wire: &Arc<MemoryNetwork>, id: NodeId, copies: &MemoryTables) -> Node {
    let tables = copies.beside();
    let peers = Arc::new(MemoryEndpoint { node: id, wire: Arc::clone(wire) });
    let store = LogStore::new(Arc::new(MemoryLog::default()) as Arc<dyn Log>, GROUP);
    let machine = machine(&tables, Recorder::default());
    let group = Group::start(GROUP, id, TIMING, store, machine, peers).await.unwrap();
    wire.0.lock().unwrap().insert(id, group.clone());
    Node { id, group, tables }
}

/// Starts a group of three led by node 1.
async fn three(wire: &Arc<MemoryNetwork>) -> Vec<Node> {
    let copies = MemoryTables::default();
    let mut nodes = Vec::new();
    for id in 1..=3 {
        nodes.push(start(wire, NodeId(id), &copies).await);
    }
    let first = &nodes[0].group;
    first.initialize([(NodeId(1), Peer::default())].into()).await.unwrap();
    first.wait_for_leadership(NodeId(1), LIMIT).await.unwrap();
    for id in [2, 3] {
        first.add_learner(NodeId(id), Peer::default()).await.unwrap();
    }
    until(|| first.replicas().iter().filter(|replica| replica.caught_up).count() == 3).await;
    first.set_voters(&BTreeSet::from([1, 2, 3].map(NodeId))).await.unwrap();
    nodes
}

async fn until(mut holds: impl FnMut() -> bool) {
    let looking = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(LIMIT, looking).await.expect("it never came to that");
}

fn cut(wire: &MemoryNetwork, node: NodeId) {
    wire.0.lock().unwrap().remove(&node);
}

#[tokio::test]
async fn three_node_group_survives_leader_failure() {
    let wire = Arc::new(MemoryNetwork::default());
    let nodes = three(&wire).await;
    let old = nodes[0].group.lease_term().expect("a leader that a quorum confirms");
    let (place, answer) = nodes[0].group.propose(proposal(1), None).await.unwrap();
    assert_eq!(answer, echo(&proposal(1).bytes));
    for node in &nodes[1..] {
        node.group.applied(place.index, LIMIT).await.unwrap();
        assert_eq!(node.tables.view(GROUP).unwrap().get(&row(place.index)).unwrap(), Some(proposal(1).bytes));
        let told = node.group.propose(proposal(9), None).await;
        let led = |leader| leader == Some(NodeId(1));
        assert!(
            matches!(told, Err(bascule_statemachine::ports::propose::ProposeError::NotLeading { leader, .. }) if led(leader)),
            "{told:?}"
        );
    }
    cut(&wire, NodeId(1));
    until(|| nodes[1..].iter().any(|node| node.group.lease_term().is_some())).await;
    let next = nodes[1..].iter().find(|node| node.group.lease_term().is_some()).unwrap();
    assert!(next.group.lease_term().unwrap() > old);
    // The old leader's lease expired before the new leader was elected.
    assert_eq!(nodes[0].group.lease_term(), None);
    assert!(nodes[0].group.read_index().await.is_err(), "a read of the cut off leader");
    let (place, _) = next.group.propose(proposal(2), None).await.unwrap();
    assert!(next.group.read_index().await.unwrap() >= place.index);
    // The old leader reconnects as a follower and catches up.
    wire.0.lock().unwrap().insert(NodeId(1), nodes[0].group.clone());
    nodes[0].group.applied(place.index, LIMIT).await.unwrap();
    assert_eq!(nodes[0].tables.view(GROUP).unwrap().get(&row(place.index)).unwrap(), Some(proposal(2).bytes));
    // Transfer leadership back to it.
    until(|| next.group.replicas().iter().all(|replica| replica.caught_up)).await;
    next.group.hand_over(NodeId(1)).await.unwrap();
    until(|| nodes[0].group.lease_term().is_some()).await;
    for node in nodes {
        node.group.stop().await;
    }
}

#[tokio::test]
async fn heartbeats_follow_the_shared_timer_and_go_on_without_it() {
    let nodes = three(&Arc::default()).await;
    let (leader, ms) = (&nodes[0].group, Duration::from_millis);
    tokio::time::pause();
    for _ in 0..3 {
        tokio::time::sleep(ms(TIMING.election_max_ms * 2 + 17)).await;
        assert!(leader.lease_term().is_some(), "the group's own timer is off");
        let start = crate::runtime::now();
        let checks = async {
            for due in (1..5).map(|round| start + ms(round * TIMING.heartbeat_ms)) {
                tokio::time::sleep_until(due - ms(5)).await;
                assert_eq!(leader.lease_term_within(ms(TIMING.heartbeat_ms - 10)), None, "a heartbeat in between");
                tokio::time::sleep_until(due + ms(5)).await;
                assert!(leader.lease_term_within(ms(10)).is_some(), "no heartbeat when it was due");
            }
        };
        tokio::select! {
            () = leader.send_heartbeats_from(start) => panic!("the timer ended"),
            () = checks => {}
        }
    }
}

#[tokio::test]
async fn only_a_majority_that_lost_the_leader_elects_early_and_the_two_leases_do_not_overlap() {
    let wire = Arc::new(MemoryNetwork::default());
    let nodes = three(&wire).await;
    let (place, _) = nodes[0].group.propose(proposal(1), None).await.unwrap();
    for node in &nodes {
        node.group.applied(place.index, LIMIT).await.unwrap();
    }
    let [old, second, third] = [0, 1, 2].map(|at| &nodes[at].group);
    let endpoint = MemoryEndpoint { node: NodeId(2), wire: Arc::clone(&wire) };
    // From here on, time passes only while nothing else can happen.
    tokio::time::pause();
    tokio::time::sleep(Duration::from_millis(TIMING.election_max_ms)).await;
    let term = old.lease_term().unwrap();
    cut(&wire, NodeId(1));
    second.lose_leader(NodeId(1));
    let alone = tokio::time::timeout(Duration::from_millis(100), second.elect_early(NodeId(2), &endpoint));
    assert!(alone.await.is_err() && second.log_progress().term == term, "one follower began an election");
    third.lose_leader(NodeId(1));
    second.elect_early(NodeId(2), &endpoint).await;
    until(|| second.committing_term_within(Duration::MAX).is_some()).await;
    assert_eq!((old.lease_term(), second.lease_term()), (Some(term), None));
    // A successor would not wait, so the hand-over must.
    assert!(second.hand_over(NodeId(3)).await.is_err());
    second.wait_and_hand_over(NodeId(3)).await.unwrap();
    assert_eq!(old.lease_term(), None);
    until(|| third.lease_term().is_some()).await;
    tokio::time::resume();
    for node in nodes {
        node.group.stop().await;
    }
}

#[tokio::test]
async fn leader_that_stops_during_a_heartbeat_logs_no_error() {
    let wire = Arc::new(MemoryNetwork::default());
    let nodes = three(&wire).await;
    // Once the group is idle, only heartbeats are sent.
    tokio::time::sleep(Duration::from_millis(2 * TIMING.heartbeat_ms)).await;
    let held = wire.2.lock.write().await;
    wire.2.arrived.notified().await;
    let (errors, _recording) = ErrorLog::record();
    nodes[0].group.stop().await;
    drop(held);
    tokio::time::sleep(Duration::from_millis(TIMING.heartbeat_ms)).await;
    for node in &nodes[1..] {
        node.group.stop().await;
    }
    assert_eq!(errors.sources(), [""; 0]);
}

#[tokio::test]
async fn empty_replica_receives_each_snapshot_chunk_once() {
    let wire = Arc::new(MemoryNetwork::default());
    let nodes = three(&wire).await;
    let first = &nodes[0].group;
    let mut last = 0;
    for number in 0..100 {
        let (place, _) = first.propose(proposal(number), None).await.unwrap();
        last = place.index;
    }
    // Flush and purge, so that a new replica needs a snapshot.
    first.snapshot().await.unwrap();
    until(|| first.log_progress().snapshot >= last).await;
    first.purge(last).await.unwrap();
    until(|| first.log_progress().purged >= last).await;
    let whole: BTreeSet<NodeId> = BTreeSet::from([1, 2].map(NodeId));
    first.set_voters(&whole).await.unwrap();
    first.remove_learner(NodeId(3)).await.unwrap();
    cut(&wire, NodeId(3));
    let fourth = start(&wire, NodeId(4), &nodes[0].tables).await;
    wire.1.store(2, Ordering::SeqCst);
    first.add_learner(fourth.id, Peer::default()).await.unwrap();
    // Writes during the transfer do not affect the snapshot.
    until(|| fourth.tables.chunks.load(Ordering::SeqCst) > 0).await;
    let (place, _) = first.propose(proposal(6), None).await.unwrap();
    fourth.group.applied(place.index, LIMIT).await.unwrap();
    assert_eq!(wire.1.load(Ordering::SeqCst), 0, "no snapshot broke");
    assert_eq!(fourth.tables.chunks.load(Ordering::SeqCst), usize::from(CHUNKS));
    let there = |node: &Node| node.tables.rows.lock().unwrap().0.clone();
    assert_eq!(there(&fourth), there(&nodes[0]));
    until(|| first.replicas().iter().any(|replica| replica.node == NodeId(4) && replica.caught_up)).await;
    first.set_voters(&BTreeSet::from([1, 2, 4].map(NodeId))).await.unwrap();
    cut(&wire, NodeId(2));
    let (place, _) = first.propose(proposal(7), None).await.unwrap();
    fourth.group.applied(place.index, LIMIT).await.unwrap();
    for node in nodes.into_iter().chain([fourth]) {
        node.group.stop().await;
    }
}

/// Builds the snapshot that the node would send as leader.
fn pinned(node: &Node) -> (SnapshotHead, Vec<SnapshotPart>) {
    let rows = Arc::new(node.tables.clone()).pin(GROUP, &Threads).unwrap();
    let applied = rows.applied().clone();
    let vote = crate::raft::Vote::new_committed(node.group.log_progress().term, node.id.0);
    let head = SnapshotHead {
        group: GROUP.0,
        vote: Some(wire::vote(&vote)),
        applied: Some(wire::log_id(&encode::read_log_id(&applied.log_id).unwrap())),
        membership: applied.membership,
        number: 0,
    };
    let mut parts = Vec::new();
    let mut cursor = Cursor::new();
    while let Some((chunk, next)) = rows.chunk(&cursor).unwrap() {
        parts.push(SnapshotPart { head: None, chunk });
        cursor = next;
    }
    (head, parts)
}

#[tokio::test]
async fn interrupted_snapshot_leaves_the_group_unchanged_and_resumes() {
    let wire = Arc::new(MemoryNetwork::default());
    let nodes = three(&wire).await;
    let (first, third) = (&nodes[0].group, &nodes[2]);
    let (place, _) = first.propose(proposal(1), None).await.unwrap();
    third.group.applied(place.index, LIMIT).await.unwrap();
    cut(&wire, NodeId(3));
    let (place, _) = first.propose(proposal(2), None).await.unwrap();
    first.applied(place.index, LIMIT).await.unwrap();
    let before = third.tables.rows.lock().unwrap().clone();
    let (head, chunks) = pinned(&nodes[0]);
    let part = |at: usize| Ok(chunks[at].clone());
    let broken = || Err(PeerError::Broken { peer: NodeId(1), why: "it was killed".to_owned() });
    let other = SnapshotHead { number: 1, ..head.clone() };
    // The parts sent, and the number of chunks stored afterwards (`None` for an error).
    for (what, head, parts, there) in [
        ("it only asks", &head, vec![], Some(0)),
        ("it is killed at once", &head, vec![broken()], None),
        ("it is killed behind one", &head, vec![part(0), broken()], None),
        ("it asks again", &head, vec![], Some(1)),
        ("it sends the same again", &head, vec![part(0)], None),
        ("it leaves one out", &head, vec![part(1), part(3)], None),
        ("what was right has come", &head, vec![], Some(2)),
        ("another snapshot begins anew", &other, vec![part(0)], Some(1)),
        ("of the first nothing is left", &head, vec![part(0), part(1), part(2)], Some(3)),
    ] {
        let answer = third.group.install(NodeId(1), head.clone(), Box::pin(stream::iter(parts))).await;
        match there {
            None => assert!(matches!(answer, Err(PeerError::Refused { .. })), "{what}: {answer:?}"),
            Some(there) => {
                let cursor = answer.unwrap().missing.unwrap().cursor;
                assert_eq!(cursor.first().copied().unwrap_or_default(), there, "{what}");
            }
        }
        assert_eq!(*third.tables.rows.lock().unwrap(), before, "{what}");
        assert_ne!(third.group.role(), RaftRole::Stopped, "{what}");
    }
    // A former leader gets the newer vote in response, and its successor's chunks are kept.
    let deposed = SnapshotHead { vote: Some(wire::vote(&crate::raft::Vote::new_committed(0, 2))), ..other.clone() };
    let told = third.group.install(NodeId(2), deposed, Box::pin(stream::iter([part(0)]))).await.unwrap();
    assert_eq!((told.vote, told.missing), (head.vote, None));
    let rest = Box::pin(stream::iter([part(3), part(4)]));
    assert_eq!(third.group.install(NodeId(1), head.clone(), rest).await.unwrap().missing, None);
    third.group.applied(place.index, LIMIT).await.unwrap();
    assert_eq!(third.tables.view(GROUP).unwrap().get(&row(place.index)).unwrap(), Some(proposal(2).bytes));
    // A retry after a lost response reports that the snapshot is complete, so nothing is sent twice.
    assert_eq!(third.group.install(NodeId(1), other, Box::pin(stream::empty())).await.unwrap().vote, head.vote);
    for node in nodes {
        node.group.stop().await;
    }
}

#[tokio::test]
async fn partial_snapshot_from_a_silent_sender_is_discarded() {
    let wire = Arc::new(MemoryNetwork::default());
    let nodes = three(&wire).await;
    let third = &nodes[2];
    cut(&wire, NodeId(3));
    let (place, _) = nodes[0].group.propose(proposal(2), None).await.unwrap();
    nodes[0].group.applied(place.index, LIMIT).await.unwrap();
    let (head, chunks) = pinned(&nodes[0]);
    let came = async |parts: Vec<SnapshotPart>| {
        let parts = Box::pin(stream::iter(parts.into_iter().map(Ok)));
        third.group.install(NodeId(1), head.clone(), parts).await.unwrap().missing.unwrap().cursor.len()
    };
    assert_eq!(came(vec![chunks[0].clone()]).await, 1);
    for (checks, left) in [(PARTIAL_SNAPSHOT_LIMIT_TIMES - 1, 1), (PARTIAL_SNAPSHOT_LIMIT_TIMES, 0)] {
        for _ in 0..checks {
            third.group.snapshots().expire_partial().await;
        }
        assert_eq!(came(Vec::new()).await, left, "after {checks} looks");
    }
    for node in nodes {
        node.group.stop().await;
    }
}
