//! Tests what a consumer's failure does to its message.

use bytes::Bytes;

use super::{entry, run};
use crate::codec::shard::{
    Fail, FifoMessage, FifoReceive, Kind, NewMessage, Receive, Redrive, SendMessages, Tombstone,
};
use crate::overlay::InMemory;
use crate::shard::facts::Fact;
use crate::shard::message_steps::StepKind;
use crate::shard::reply::{LeasedMessage, Reply, SettleResult};

const QUEUE: u64 = 50;
const DEAD: u64 = 51;
const HIDDEN_MS: u64 = 30;

fn receive(rows: &mut InMemory, queue: u64, is_fifo: bool, time_ms: u64) -> Vec<LeasedMessage> {
    let fifo = is_fifo.then(|| Box::new(FifoReceive::default()));
    let receive = Receive { queue, limit: 10, visibility_ms: HIDDEN_MS, redrive: None, fifo, wait_ms: 0 };
    match run(rows, 1, &entry(time_ms, [Kind::Receive(receive)])).replies.remove(0) {
        Reply::Received(received) => received,
        other => panic!("{other:?}"),
    }
}

/// Two messages are received at the time 1. Unless a case says otherwise, the first fails at the time 2.
struct Case {
    is_fifo: bool,
    nth: usize,
    time_ms: u64,
    is_dead_queue_deleted: bool,
    fail: Fail,
}

fn redrive(after: u32) -> Option<Redrive> {
    Some(Redrive { queue: DEAD, after, source: "arn".to_owned(), keeps_count: true })
}

#[test]
fn a_failed_message_keeps_its_error_and_comes_again_or_moves() {
    use SettleResult::{Deleted, Moved, Stale};
    type Change = fn(&mut Case);
    // In which queue and when the message is next received with its error.
    type Next = Option<(u64, u64)>;
    let cases: [(Change, SettleResult, Next); 11] = [
        (|_| {}, Moved, Some((QUEUE, 31))),
        (|it| it.fail.visible_in_ms = Some(0), Moved, Some((QUEUE, 2))),
        (|it| it.fail.visible_in_ms = Some(50), Moved, Some((QUEUE, 52))),
        (|it| it.fail.gives_up = true, Deleted, Some((DEAD, 2))),
        (|it| it.fail.redrive = redrive(1), Deleted, Some((DEAD, 2))),
        (|it| (it.fail.gives_up, it.fail.redrive) = (true, None), Moved, Some((QUEUE, 31))),
        (|it| (it.fail.gives_up, it.is_dead_queue_deleted) = (true, true), Moved, Some((QUEUE, 31))),
        (|it| (it.fail.gives_up, it.is_fifo) = (true, true), Deleted, Some((DEAD, 2))),
        // It would overtake the first message of its group.
        (|it| (it.fail.gives_up, it.is_fifo, it.nth) = (true, true, 1), Moved, Some((QUEUE, 31))),
        (|it| it.time_ms = 40, Moved, Some((QUEUE, 40))),
        (|it| (it.time_ms, it.is_fifo) = (40, true), Stale, None),
    ];
    for (number, (change, result, next)) in cases.into_iter().enumerate() {
        let fail = Fail { error: "no".to_owned(), redrive: redrive(5), ..Fail::default() };
        let mut case = Case { is_fifo: false, nth: 0, time_ms: 2, is_dead_queue_deleted: false, fail };
        change(&mut case);
        let fifo = case
            .is_fifo
            .then(|| Box::new(FifoMessage { group: Bytes::from_static(&[3; 16]), ..FifoMessage::default() }));
        let message = |id| NewMessage { id: Bytes::from(vec![id; 16]), fifo: fifo.clone(), ..NewMessage::default() };
        let mut rows = InMemory::default();
        run(
            &mut rows,
            1,
            &entry(1, [Kind::SendMessages(SendMessages { queue: QUEUE, messages: vec![message(1), message(2)] })]),
        );
        if case.is_dead_queue_deleted {
            run(&mut rows, 1, &entry(1, [Kind::Tombstone(Tombstone { uid: DEAD })]));
        }
        let fail = Fail { receipt: receive(&mut rows, QUEUE, case.is_fifo, 1)[case.nth].receipt, ..case.fail };
        let output = run(&mut rows, 1, &entry(case.time_ms, [Kind::Fail(fail.clone())]));
        assert_eq!(output.replies, [Reply::Settled(vec![result])], "case {number}");
        let steps =
            output.facts.iter().filter_map(|it| if let Fact::Messages(steps) = it { Some(steps.kind()) } else { None });
        let count = usize::from(result != Stale) + usize::from(result == Deleted);
        assert_eq!(steps.collect::<Vec<_>>(), [StepKind::Failed, StepKind::DeadLettered][..count], "case {number}");
        let queues = if case.is_dead_queue_deleted { &[QUEUE][..] } else { &[QUEUE, DEAD] };
        let mut moments = (case.time_ms..60).flat_map(|time_ms| queues.iter().map(move |queue| (*queue, time_ms)));
        let found = moments.find(|(queue, time_ms)| {
            receive(&mut rows, *queue, case.is_fifo, *time_ms).iter().any(|it| it.message.last_error() == "no")
        });
        assert_eq!(found, next, "case {number}");
        let again = run(&mut rows, 1, &entry(60, [Kind::Fail(fail)])).replies;
        assert!(
            matches!(&again[0], Reply::Settled(it) if matches!(it[0], Stale | SettleResult::Gone)),
            "case {number}"
        );
    }
}
