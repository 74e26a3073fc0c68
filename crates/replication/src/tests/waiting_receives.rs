//! Tests receives that wait at the leader for the entry that stores their message.

use tokio::time::{Instant, sleep, timeout};

use bascule_statemachine::codec::shard::{Append, Command, DirectTarget, Event, Kind, Receive, Stamp};

use super::slow_disk::leader;
use super::*;
use crate::limits::RECEIVE_WAIT_LIMIT_MS;
use crate::proposer::ProposerHandle;

const QUEUE: u64 = 5;

async fn put(handle: &ProposerHandle, delay_ms: u64, queue: u64) {
    sleep(Duration::from_millis(delay_ms)).await;
    let (id, direct) = (Bytes::from_static(&[1; 16]), [DirectTarget { target: 2, queue, rule: 1 }].into());
    let stamp = Some(Stamp { direct, ..Stamp::default() });
    let event = Event { event_id: id.clone(), arrival_id: id, bus: 1, stamp, frame: Bytes::from_static(b"frame") };
    let kind = Kind::Append(Append { events: vec![event], ..Append::default() });
    handle.propose(None, vec![Command { kind: Some(kind) }]).await.unwrap();
}

/// Returns the receive count of each message, and the milliseconds that it took.
async fn receive(handle: &ProposerHandle, wait_ms: u32) -> (Vec<u32>, u64) {
    let receive = Receive { queue: QUEUE, limit: 10, visibility_ms: 30_000, wait_ms, ..Receive::default() };
    let began = Instant::now();
    let replies = handle.propose(None, vec![Command { kind: Some(Kind::Receive(receive)) }]).await.unwrap();
    let [Reply::Received(messages)] = &replies[..] else { panic!("{replies:?}") };
    (messages.iter().map(|it| it.receipt.received).collect(), began.elapsed().as_millis() as u64)
}

fn last_index(log: &MemoryLog) -> u64 {
    log.state(GROUP).unwrap().last.unwrap().0
}

#[tokio::test(start_paused = true)]
async fn one_entry_stores_a_message_and_hands_it_to_the_oldest_waiting_receive() {
    let log = Arc::new(MemoryLog::default());
    let handle = leader(&log).await;
    let before = last_index(&log);
    let (first, second, (), ()) = tokio::join!(
        receive(&handle, 250),
        receive(&handle, 250),
        put(&handle, 50, QUEUE + 1),
        put(&handle, 100, QUEUE)
    );
    assert_eq!([first, second], [(vec![1], 100), (vec![], 250)]);
    assert_eq!((last_index(&log) - before, handle.waiting_bytes()), (2, 0), "only the puts wrote an entry");
    assert_eq!(receive(&handle, u32::MAX).await, (vec![], RECEIVE_WAIT_LIMIT_MS));
}

#[tokio::test(start_paused = true)]
async fn a_receive_whose_caller_has_gone_takes_no_message() {
    let handle = leader(&Arc::default()).await;
    assert!(timeout(Duration::from_millis(10), receive(&handle, 250)).await.is_err());
    put(&handle, 0, QUEUE).await;
    assert_eq!(receive(&handle, 0).await.0, [1]);
}
