//! Tests peer calls: caller identity, ordering, cancellation and error classification.

use bascule_api::peer::v1::ProposeRequest;
use bascule_model::uid::Uid;
use bascule_statemachine::codec::{control, shard};

use super::*;
use crate::transport::limits::MESSAGE_LIMIT_BYTES;
use crate::transport::outcome;
use crate::transport::wire::PeerChannel;

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);

fn change(record_bytes: usize) -> ControlChange {
    let kind = control::Kind::DeleteQueue(control::ByName { name: "q".to_owned() });
    let command = control::Command { kind: Some(kind), ..control::Command::default() };
    ControlChange { command, record: vec![0; record_bytes].into(), only_in_term: None }
}

#[tokio::test]
async fn calls_are_attributed_to_the_node_in_the_certificate() {
    let world = World::new();
    let one = world.listens(1, RecordingPeer::default()).await;
    let two = world.calls(world.tls(2));
    let greeted = two.heartbeat(ONE, GreetRequest { node: 2, ..GreetRequest::default() }).await.unwrap();
    assert_eq!(greeted.node, 2);
    assert!(two.vote(ONE, vote(3)).await.unwrap().granted);
    assert_eq!(two.read_index(ONE, ReadIndexRequest {}).await.unwrap().index, 7);
    let asked = two.ask(ONE, ForwardedQuery::Hinted { queue: Uid(5) }).await.unwrap();
    assert_eq!(asked, Ok(QueryResponse::Groups(vec![GroupId(3)])));
    let command = shard::Command { kind: Some(shard::Kind::Checkpoint(shard::Checkpoint::default())) };
    let proposal = ShardProposal { group: GroupId(3), only_in_term: None, commands: vec![command; 5], account: None };
    assert_eq!(two.propose_shard(ONE, proposal).await.unwrap(), Ok(vec![Reply::Deposed; 5]));
    let changed = two.propose_control(ONE, change(4)).await.unwrap();
    assert_eq!(changed, Err(ProposeError::NotLeading { group: GroupId::CONTROL, leader: Some(TWO) }));
    for refused in [
        two.transfer(ONE, TransferRequest::default()).await.map(drop),
        two.hand_over(ONE, HandOverRequest::default()).await.map(drop),
        two.vote(ONE, vote(REFUSED)).await.map(drop),
        // The node id does not match the certificate.
        two.heartbeat(ONE, GreetRequest { node: 3, ..GreetRequest::default() }).await.map(drop),
    ] {
        assert!(matches!(refused, Err(PeerError::Refused { peer: ONE, .. })), "{refused:?}");
    }
    assert!(matches!(two.vote(ONE, vote(BROKEN)).await, Err(PeerError::Broken { .. })));
    let heard = one.memory.heard();
    let expected = [
        "greet of 2",
        "vote 3",
        "read index",
        "ask",
        "propose 5",
        "change 4",
        "transfer",
        "hand over",
        "vote 1001",
        "vote 1002",
    ];
    assert_eq!(heard, expected.map(|what| (TWO, what.to_owned())));
    one.stops().await;
}

#[tokio::test]
async fn appends_of_many_groups_keep_their_order_on_one_connection() {
    const GROUPS: u32 = 13;
    const REQUESTS: u64 = 200;
    let world = World::new();
    let one = world.listens(1, RecordingPeer::default()).await;
    let two = world.calls(world.tls(2));
    let group = async |group: u32| {
        let requests = stream::iter((0..REQUESTS).map(move |index| append(group, index, 1_000)));
        let answers: Vec<_> = two.append(ONE, Box::pin(requests)).await.unwrap().collect().await;
        let expected: Vec<_> = (0..REQUESTS).map(|index| Ok(matched(group, index))).collect();
        assert_eq!(answers, expected, "{group}");
    };
    soon("all appends", future::join_all((0..GROUPS).map(group))).await;
    let heard = one.memory.heard();
    for group in 0..GROUPS {
        let prefix = format!("{group}/");
        let own: Vec<_> = heard.iter().filter_map(|(_, what)| what.strip_prefix(&prefix)).collect();
        let expected: Vec<_> = (0..REQUESTS).map(|index| index.to_string()).collect();
        assert_eq!(own, expected, "{group}");
    }
    assert_eq!(heard.iter().filter(|(_, what)| what == "append").count(), GROUPS as usize);
    one.stops().await;
}

#[tokio::test]
async fn groups_get_further_connections_only_with_many_threads() {
    struct Threads(usize);

    impl Spawn for Threads {
        fn spawn(&self, kind: TaskKind, work: PortFuture<'static, ()>) {
            Tasks.spawn(kind, work);
        }
        fn block(&self, kind: TaskKind, work: Box<dyn FnOnce() + Send>) {
            Tasks.block(kind, work);
        }
        fn threads(&self) -> usize {
            self.0
        }
    }

    for (threads, expected) in [(2, 1), (8, 4)] {
        let world = World::new();
        let one = world.listens(1, RecordingPeer::default()).await;
        let two = PeerConnections::new(ConnectionPorts {
            tls: world.tls(2),
            directory: Arc::new(world.book.clone()),
            spawn: Arc::new(Threads(threads)),
            clock: time(),
            entropy: Arc::new(TestEntropy),
        });
        for group in 0..13 {
            let requests = stream::iter((0..5).map(move |index| append(group, index, 100)));
            let answers = two.append_for_group(ONE, GroupId(group), Box::pin(requests)).await.unwrap();
            let answers: Vec<_> = soon("all answers", answers.collect()).await;
            assert_eq!(answers, (0..5).map(|index| Ok(matched(group, index))).collect::<Vec<_>>());
        }
        assert_eq!(two.link_count(), expected, "{threads} threads");
        one.stops().await;
    }
}

#[tokio::test]
async fn append_stream_is_accepted_before_its_first_request() {
    let world = World::new();
    let one = world.listens(1, RecordingPeer { waits_for_request: true, ..RecordingPeer::default() }).await;
    let two = world.calls(world.tls(2));
    drop(soon("an open stream", two.append(ONE, Box::pin(stream::pending()))).await.unwrap());
    one.stops().await;
}

#[tokio::test]
async fn dropped_call_is_cancelled_on_the_peer() {
    let world = World::new();
    let one = world.listens(1, RecordingPeer::default()).await;
    let two = world.calls(world.tls(2));
    let requests = stream::once(future::ready(append(1, 1, 0))).chain(stream::pending());
    let mut answers = two.append(ONE, Box::pin(requests)).await.unwrap();
    assert_eq!(soon("an answer", answers.next()).await, Some(Ok(matched(1, 1))));
    assert_eq!(one.memory.open.load(Ordering::SeqCst), 1);
    drop(answers);
    until("the stream is gone", || one.memory.open.load(Ordering::SeqCst) == 0).await;
    let hangs = {
        let two = Arc::clone(&two);
        tokio::spawn(async move { two.vote(ONE, vote(HANGS)).await })
    };
    until("a call hangs", || one.memory.hanging.load(Ordering::SeqCst) == 1).await;
    hangs.abort();
    until("the call is gone", || one.memory.hanging.load(Ordering::SeqCst) == 0).await;
    // The connection still works.
    assert!(two.vote(ONE, vote(3)).await.is_ok());
    one.stops().await;
}

#[tokio::test]
async fn late_answers_to_cancelled_calls_do_not_break_other_calls() {
    const CALLS: usize = 400;
    let world = World::new();
    let one = world.listens(1, RecordingPeer::default()).await;
    let two = world.calls(world.tls(2));
    let mut other = Box::pin(two.append(ONE, Box::pin(stream::pending())).await.unwrap());
    for _ in 0..5 {
        let calls = future::join_all((0..CALLS).map(|_| two.vote(ONE, vote(WAITS))));
        tokio::select! {
            ended = calls => panic!("{:?}", ended[0]),
            () = until("all calls wait", || one.memory.hanging.load(Ordering::SeqCst) == CALLS) => {}
        }
        // The calls were just dropped, but the peer answers before it learns of that.
        one.memory.votes_go.notify_waiters();
        until("the calls are gone", || one.memory.hanging.load(Ordering::SeqCst) == 0).await;
        assert!(two.vote(ONE, vote(3)).await.is_ok());
    }
    assert_eq!(futures_util::FutureExt::now_or_never(other.next()), None);
    one.stops().await;
}

#[tokio::test]
async fn unsent_calls_are_distinguished_from_unknown_outcomes() {
    let world = World::new();
    let two = world.calls(world.tls(2));
    let unreachable =
        |outcome: Result<VoteAnswer, PeerError>| matches!(outcome, Err(PeerError::Unreachable { peer: ONE, .. }));
    assert!(unreachable(two.vote(ONE, vote(3)).await), "without an address");
    // Nothing listens at the recorded address.
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    world.book.0.lock().insert(ONE, free.to_string());
    for _ in 0..3 {
        assert!(unreachable(soon("a refusal", two.vote(ONE, vote(3))).await));
    }
    let one = world.listens(1, RecordingPeer::default()).await;
    // After a failure, calls fail immediately while the link reconnects in the background.
    let mut failed = 0;
    while let Err(error) = two.vote(ONE, vote(3)).await {
        assert!(matches!(error, PeerError::Unreachable { .. }), "{error:?}");
        failed += 1;
        tokio::time::sleep(Duration::from_millis(5)).await;
        assert!(failed < 4_000);
    }
    let hangs = tokio::spawn({
        let two = Arc::clone(&two);
        async move { two.vote(ONE, vote(HANGS)).await }
    });
    let requests = stream::once(future::ready(append(1, 1, 0))).chain(stream::pending());
    let mut answers = two.append(ONE, Box::pin(requests)).await.unwrap();
    assert!(soon("an answer", answers.next()).await.unwrap().is_ok());
    until("a call hangs", || one.memory.hanging.load(Ordering::SeqCst) == 1).await;
    one.stops().await;
    let broken = soon("the call's end", hangs).await.unwrap();
    assert!(matches!(broken, Err(PeerError::Broken { peer: ONE, .. })), "{broken:?}");
    assert!(matches!(soon("the stream's end", answers.next()).await, Some(Err(PeerError::Broken { .. }))));
    assert_eq!(soon("nothing more", answers.next()).await, None);
    let gone = soon("a refusal", two.vote(ONE, vote(3))).await;
    assert!(unreachable(gone));
}

#[tokio::test]
async fn oversized_message_does_not_affect_other_calls() {
    let world = World::new();
    let one = world.listens(1, RecordingPeer::default()).await;
    let two = world.calls(world.tls(2));
    let large = |bytes: usize| ProposeRequest { commands: vec![0; bytes].into(), ..ProposeRequest::default() };
    let refused = two.propose_control(ONE, change(MESSAGE_LIMIT_BYTES)).await;
    assert!(matches!(refused, Err(PeerError::Refused { .. })), "{refused:?}");
    // The transport accepts this message, but the decoder rejects it.
    assert!(two.propose_control(ONE, change(8 * 1_048_576)).await.unwrap().unwrap_err().nothing_written());
    // If the request is sent anyway, the receiver rejects it without affecting other calls.
    let tcp = tokio::net::TcpStream::connect(&one.address).await.unwrap();
    let (stream, _) = world.tls(3).connect(tcp, ONE, TIMEOUT).await.unwrap();
    let (wire, drive, _) = PeerChannel::over(stream, Arc::new(Tasks)).await.unwrap();
    tokio::spawn(drive);
    let mut raft = wire.clone().raft().max_encoding_message_size(usize::MAX);
    let mut backbone = wire.backbone().max_encoding_message_size(usize::MAX);
    let requests = stream::once(future::ready(append(1, 1, 0))).chain(stream::pending());
    let mut answers = raft.append(requests).await.unwrap().into_inner();
    assert_eq!(soon("an answer", answers.message()).await.unwrap(), Some(matched(1, 1)));
    let status = soon("a refusal", backbone.propose(large(MESSAGE_LIMIT_BYTES + 1))).await.unwrap_err();
    assert_eq!(status.code(), tonic::Code::OutOfRange, "{status:?}");
    assert!(matches!(outcome::error(ONE, &status), PeerError::Broken { .. }));
    let broken = soon("a stream's end", async {
        let mut answers = raft.append(stream::iter([append(1, 1, MESSAGE_LIMIT_BYTES)])).await?.into_inner();
        answers.message().await
    });
    assert!(!matches!(broken.await, Ok(Some(_))));
    assert!(raft.vote(vote(3)).await.is_ok());
    let heard = one.memory.heard();
    assert!(!heard.iter().any(|(_, what)| what.starts_with("change")), "{heard:?}");
    one.stops().await;
}

#[tokio::test]
async fn stalled_reader_blocks_only_its_own_calls() {
    let world = World::new();
    let one = world.listens(1, RecordingPeer { deaf: true, ..RecordingPeer::default() }).await;
    let two = world.calls(world.tls(2));
    let mut held = Vec::new();
    let sent = Arc::new(AtomicUsize::new(0));
    for group in 0..16 {
        let sent = Arc::clone(&sent);
        let endless = stream::iter(0..).map(move |index| {
            sent.fetch_add(1, Ordering::SeqCst);
            append(group, index, 65_536)
        });
        held.push(two.append(ONE, Box::pin(endless)).await.unwrap());
    }
    // Sending stops once the flow control windows are full.
    let mut last = 0;
    until("the windows are full", || {
        std::mem::replace(&mut last, sent.load(Ordering::SeqCst)) == sent.load(Ordering::SeqCst) && last > 0
    })
    .await;
    for term in 1..20 {
        assert!(soon("a vote", two.vote(ONE, vote(term))).await.is_ok());
    }
    assert!(sent.load(Ordering::SeqCst) < 16 * 64, "{sent:?}");
    one.stops().await;
}

/// The peer's window is full, the connection holds one blocked request, and the stream is waiting for the next.
#[tokio::test]
async fn request_stream_is_dropped_even_if_the_peer_does_not_read() {
    let world = World::new();
    let one = world.listens(1, RecordingPeer { deaf: true, ..RecordingPeer::default() }).await;
    let two = world.calls(world.tls(2));
    let held = Arc::new(());
    let guard = Arc::clone(&held);
    let (asked, waits) = oneshot::channel();
    let waited_for = stream::once(async move {
        let _guard = guard;
        let _ = asked.send(());
        future::pending().await
    });
    let many = stream::iter((0..4).map(|index| append(1, index, 65_536)).chain([append(1, 4, 10)]));
    let requests = Box::pin(many.chain(waited_for));
    let answers = soon("an answer", two.append(ONE, requests)).await.unwrap();
    soon("the connection waits for more", waits).await.unwrap();
    drop(answers);
    until("nothing is held", || Arc::strong_count(&held) == 1).await;
    one.stops().await;
}

#[tokio::test]
async fn vanished_peer_is_detected() {
    let world = World::new();
    let one = world.listens(1, RecordingPeer::default()).await;
    // Insert a relay that can stop forwarding data.
    let relay = TcpListener::bind("127.0.0.1:0").await.unwrap();
    world.book.0.lock().insert(ONE, relay.local_addr().unwrap().to_string());
    let (cut, cuts) = watch::channel(false);
    let to = one.address.clone();
    tokio::spawn(async move {
        let mut kept = Vec::new();
        while let Ok((mut near, _)) = relay.accept().await {
            let mut far = tokio::net::TcpStream::connect(&to).await.unwrap();
            let mut cuts = cuts.clone();
            kept.push(tokio::spawn(async move {
                tokio::select! {
                    _ = tokio::io::copy_bidirectional(&mut near, &mut far) => {}
                    _ = cuts.wait_for(|cut| *cut) => {}
                }
                let _open = (near, far);
                future::pending::<()>().await;
            }));
        }
    });
    let two = world.calls(world.tls(2));
    let hangs = tokio::spawn({
        let two = Arc::clone(&two);
        async move { two.vote(ONE, vote(HANGS)).await }
    });
    until("a call hangs", || one.memory.hanging.load(Ordering::SeqCst) == 1).await;
    cut.send_replace(true);
    let broken = soon("the call's end", hangs).await.unwrap();
    assert!(matches!(broken, Err(PeerError::Broken { .. })), "{broken:?}");
    // The receiver also detects the dead connection and drops the call.
    until("the call is gone", || one.memory.hanging.load(Ordering::SeqCst) == 0).await;
    one.stops().await;
}

#[tokio::test]
async fn unanswered_queries_leave_room_for_votes_and_proposals() {
    let world = World::new();
    let _one = world.listens(1, RecordingPeer::default()).await;
    let (two, queue) = (world.calls(world.tls(2)), Uid(5));
    let mut open = Vec::new();
    for query in
        [ForwardedQuery::Visible { queue, limit_ms: 20_000 }, ForwardedQuery::Depth { group: GroupId(3), queue }]
    {
        for _ in 0..600 {
            let mut call = two.ask(ONE, query);
            assert!(future::poll_immediate(&mut call).await.is_none());
            open.push(call);
        }
        assert!(two.vote(ONE, vote(3)).await.is_ok() && two.read_index(ONE, ReadIndexRequest {}).await.is_ok());
        assert!(two.ask(ONE, ForwardedQuery::Hinted { queue }).await.is_ok());
        assert!(two.propose_control(ONE, change(4)).await.is_ok());
    }
}
