//! Regression tests for cases found by the random histories.

use bascule_model::id::EventId;
use bascule_model::uid::{Sequence, Uid};

use super::{append, entry, event, run, sized_frame};
use crate::codec::shard::{
    Append, Checkpoint, Detach, DetachReason, Event, Expire, FinalStatus, Item, Kind, Measure, Outcome, ParkedDelivery,
};
use crate::key::Range;
use crate::limits::MEASURE_LIMIT_ROWS;
use crate::overlay::{InMemory, Overlay};
use crate::ports::tables::Read;
use crate::shard::read;
use crate::shard::reply::Reply;
use crate::table_ids::Table;

/// Each case has the event's control index, the rules in its match stamp, and the references expected after parking it
/// for rule 20.
const PARKED: [(u64, &[u64], u32); 3] = [(5, &[20], 1), (4, &[20], 0), (5, &[10], 0)];

#[test]
fn only_pending_deliveries_are_parked() {
    for (control_index, rules, refs) in PARKED {
        let mut rows = InMemory::default();
        run(&mut rows, 1, &entry(1, [append([event(1, control_index, rules, &[])])]));
        let owed = vec![ParkedDelivery { sequence: 1, attempts: 1, due_ms: 9, fault: "f".to_owned() }];
        let (why, lane) = (DetachReason::Failing as i32, false);
        let detach = Detach { target: 21, rule: 20, pending: owed, followed: 1, lane, why, created_at: 5 };
        let applied = run(&mut rows, 1, &entry(2, [Kind::Detach(detach)]));
        let reply = Reply::Detached { taken: 1, refs, reached: Sequence(1), more: false };
        assert_eq!(applied.replies, [reply], "{control_index} {rules:?}");
        let found = read::refs_of(&rows, Uid(21), Sequence(0), 9).unwrap();
        assert_eq!(found.len(), refs as usize, "{control_index} {rules:?}");
    }
}

/// Stores one id twice on a bus and once on another. Finishing one copy must not affect the others.
#[test]
fn each_copy_of_an_event_id_is_found_until_it_finishes() {
    let mut rows = InMemory::default();
    let found = |rows: &InMemory, bus| read::sequences_of(rows, Uid(bus), EventId([7; 16]), 9).unwrap();
    let put = |bus| event(bus, 5, &[20], &[]);
    run(&mut rows, 1, &entry(1, [append([put(1), put(2), put(1), event(1, 5, &[], &[(31, 50)])])]));
    assert_eq!((found(&rows, 1), found(&rows, 2)), (vec![Sequence(1), Sequence(3)], vec![Sequence(2)]));
    assert_eq!(read::sequences_of(&rows, Uid(1), EventId([8; 16]), 9).unwrap(), []);
    let ended =
        |sequence| Outcome { sequence, target: 21, terminal: FinalStatus::Delivered as i32, ..Outcome::default() };
    let owed = vec![ParkedDelivery { sequence: 1, attempts: 1, due_ms: 9, fault: "f".to_owned() }];
    let detach = Detach {
        target: 21,
        rule: 20,
        pending: owed,
        followed: 3,
        lane: false,
        why: DetachReason::Failing as i32,
        created_at: 5,
    };
    let checkpoint = Checkpoint { watermark: 4, outcomes: vec![ended(2), ended(3)] };
    run(&mut rows, 1, &entry(2, [Kind::Detach(detach), Kind::Checkpoint(checkpoint)]));
    assert_eq!((found(&rows, 1), found(&rows, 2)), (vec![Sequence(1)], vec![]));
    let checkpoint = Checkpoint { watermark: 4, outcomes: vec![ended(1)] };
    run(&mut rows, 1, &entry(3, [Kind::Checkpoint(checkpoint)]));
    assert_eq!(found(&rows, 1), []);
}

#[test]
fn only_small_events_near_the_watermark_lack_their_index_entry() {
    const NEAR: u64 = crate::limits::DEFERRED_INDEX_LIMIT_EVENTS;
    let id = |number: u64| EventId(u128::from(number).to_be_bytes());
    let put = |number| {
        let padding = vec![0; if number == 2 { 2_048 } else { 0 }];
        let frame = [&sized_frame(1, 0)[..], &padding].concat().into();
        Event { event_id: id(number).0.to_vec().into(), frame, ..event(1, 5, &[20], &[]) }
    };
    let indexed = |rows: &InMemory| -> Vec<u64> {
        let index = rows.scan(&Range::all(Table::EventIds, []), 9).unwrap();
        index.iter().filter_map(|(key, _)| key.numbers().last()).collect()
    };
    let is_found =
        |rows: &InMemory, number| read::sequences_of(rows, Uid(1), id(number), 9).unwrap() == [Sequence(number)];
    let mut rows = InMemory::default();
    for numbers in Vec::from_iter(1..=NEAR + 1).chunks(10) {
        let events = numbers.iter().copied().map(put).collect();
        run(&mut rows, 1, &entry(1, [Kind::Append(Append { events, defers_index: true, ..Append::default() })]));
    }
    assert_eq!(indexed(&rows), [2, NEAR + 1]);
    assert!([1, 2, 3, 64, 65, 66, NEAR, NEAR + 1].iter().all(|number| is_found(&rows, *number)));

    let pending = vec![ParkedDelivery { sequence: 3, attempts: 1, due_ms: 9, fault: "f".to_owned() }];
    let why = DetachReason::Failing as i32;
    let detach = Detach { target: 21, rule: 20, pending, followed: 3, lane: false, why, created_at: 5 };
    let checkpoint = Checkpoint { watermark: 5, outcomes: Vec::new() };
    run(&mut rows, 1, &entry(2, [Kind::Detach(detach), Kind::Checkpoint(checkpoint)]));
    assert_eq!(indexed(&rows), [3, NEAR + 1]);
    assert_eq!([1, 2, 3, 4, 5].map(|number| is_found(&rows, number)), [false, false, true, false, true]);
}

/// An event stored before the index existed is delivered and deleted normally, but cannot be looked up by id.
#[test]
fn unindexed_event_finishes_normally() {
    let mut rows = InMemory::default();
    run(&mut rows, 1, &entry(1, [append([event(1, 5, &[20], &[])])]));
    let index = rows.scan(&Range::all(Table::EventIds, []), 9).unwrap();
    assert_eq!(index.len(), 1);
    let mut overlay = Overlay::over(&rows);
    index.into_iter().for_each(|(key, _)| overlay.delete(key));
    let batch = overlay.into_batch();
    rows.write(batch);
    let outcomes =
        vec![Outcome { sequence: 1, target: 21, terminal: FinalStatus::Delivered as i32, ..Outcome::default() }];
    let applied = run(&mut rows, 1, &entry(2, [Kind::Checkpoint(Checkpoint { watermark: 2, outcomes })]));
    assert_eq!(applied.replies, [Reply::Checkpointed { watermark: Sequence(2), ended: 1 }]);
    assert_eq!(read::event(&rows, Sequence(1)).unwrap(), None);
}

/// Counts a queue in several steps while messages are added and removed on both sides of the cursor.
#[test]
fn a_large_queue_is_counted_in_steps() {
    let mut rows = InMemory::default();
    let put = |count: usize| append((0..count).map(|_| event(1, 5, &[], &[(31, 50), (32, 50)])));
    // Each event has two messages, so a step can end between them.
    run(&mut rows, 1, &entry(1, [put(MEASURE_LIMIT_ROWS)]));
    let lying = |rows: &InMemory| rows.scan(&Range::all(Table::Messages, [50]), usize::MAX).unwrap().len() as u64;
    let size = |rows: &InMemory| read::counts(rows, Uid(50)).unwrap().size;
    assert_eq!(size(&rows), None);
    let delete = |sequence, target| {
        let items = vec![Item { sequence, target }];
        Kind::Expire(Expire { uid: 50, kept_ms: 0, items })
    };
    let measure = || Kind::Measure(Measure { queue: 50 });
    let mut steps = 0;
    loop {
        let applied = run(&mut rows, 1, &entry(2, [measure(), delete(1 + steps, 31), delete(990 - steps, 32), put(1)]));
        steps += 1;
        if applied.replies[0] == (Reply::Measured { more: false }) {
            break;
        }
        assert!(steps < 9, "{applied:?}");
    }
    assert!(steps >= 2);
    let counted = size(&rows).unwrap();
    assert_eq!((counted.messages, counted.whole), (lying(&rows), true));
    assert_eq!(counted.bytes, counted.messages * b"sealed".len() as u64);
}

/// A backlog's outcomes take a shorter way through a checkpoint than single ones.
#[test]
fn outcomes_of_a_backlog_leave_the_same_rows_together_as_one_by_one() {
    let mut backlog = InMemory::default();
    run(&mut backlog, 1, &entry(1, [append((0..100).map(|_| event(1, 5, &[10], &[])))]));
    // Target 11 waits for most events, target 12 for some, and a few events wait for neither.
    for (target, every) in [(11, 7), (12, 2)] {
        let owed = (1..=100_u64).filter(|sequence| !sequence.is_multiple_of(every));
        let pending = owed.map(|sequence| ParkedDelivery { sequence, ..ParkedDelivery::default() }).collect();
        let why = DetachReason::Slow as i32;
        let detach = Detach { target, rule: 10, pending, followed: 100, lane: false, why, created_at: 0 };
        run(&mut backlog, 1, &entry(1, [Kind::Detach(detach)]));
    }
    let checkpoint = |outcomes| entry(1, [Kind::Checkpoint(Checkpoint { watermark: 91, outcomes })]);
    run(&mut backlog, 1, &checkpoint(Vec::new()));
    for targets in [&[11][..], &[12], &[11, 11], &[12, 11]] {
        let outcome = |target, sequence: u64| {
            let status = if sequence.is_multiple_of(5) { FinalStatus::Cancelled } else { FinalStatus::Delivered };
            Outcome { sequence, target, terminal: status as i32, ..Outcome::default() }
        };
        let outcomes: Vec<_> = targets.iter().flat_map(|it| (1..=100).rev().map(move |at| outcome(*it, at))).collect();
        let (mut together, mut one_by_one, mut facts) = (backlog.clone(), backlog.clone(), Vec::new());
        for outcome in &outcomes {
            facts.extend(run(&mut one_by_one, 1, &checkpoint(vec![outcome.clone()])).facts);
        }
        let applied = run(&mut together, 1, &checkpoint(outcomes));
        assert_eq!(applied.replies, [Reply::Checkpointed { watermark: Sequence(91), ended: facts.len() as u32 }]);
        assert_eq!((applied.facts, &together), (facts, &one_by_one), "{targets:?}");
        assert_ne!(together, backlog);
    }
}
