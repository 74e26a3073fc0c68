//! Tests transfers with tables, and with a sender whose calls are lost, repeated, regrouped and late.

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::uid::Sequence;
use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::codec::shard::{Command, Entry, Kind, Stamp};
use crate::limits::TRANSFER_LIMIT_EVENTS;
use crate::overlay::{InMemory, Overlay};
use crate::shard::reply::Effect;
use crate::shard::reply::TransferResult::{BelowFloor, Repeated, Stored};
use crate::shard::{apply, read};

const SMALL: Limits = Limits { lane_rows: 4, group_rows: 8, sweep_rows: 5 };

/// A sequence number and an id.
type Sent = (u64, u8);

fn transfer(lane: u8, floor: u64, rewind: bool, sent: &[Sent]) -> AppendTransfer {
    let event = |(_, id): &Sent| {
        let id = Bytes::copy_from_slice(&[*id; 16]);
        let stamp = Some(Stamp { rules: [10].into(), ..Stamp::default() });
        Event { event_id: id.clone(), arrival_id: id, bus: 1, stamp, frame: Bytes::from_static(b"sealed") }
    };
    let (events, sequences) = (sent.iter().map(event).collect(), sent.iter().map(|sent| sent.0).collect());
    let lane = Bytes::copy_from_slice(&[lane; 16]);
    AppendTransfer { lane, floor, rewind, events, sequences, ..AppendTransfer::default() }
}

/// Applies a transfer, and checks SH-17.
fn run(rows: &mut InMemory, limits: Limits, time_ms: u64, transfer: &AppendTransfer) -> Vec<TransferResult> {
    let mut overlay = Overlay::over(rows);
    let mut ctx = ShardApplyContext::open(&mut overlay, time_ms, true).unwrap();
    let reply = super::append(&mut ctx, transfer, limits).unwrap();
    ctx.close().unwrap();
    let batch = overlay.into_batch();
    rows.write(batch);

    let lanes = rows.scan(&Range::all(Table::TransferLanes, []), usize::MAX).unwrap();
    for (key, bytes) in &lanes {
        let row: TransferLaneRow = codec::decode(bytes).unwrap();
        let id = [rows::number(key, 0).unwrap(), rows::number(key, 1).unwrap()];
        let range = Range { from: Some(row.scan_from), ..Range::all(Table::TransferArrivals, id) };
        assert_eq!(rows.scan(&range, usize::MAX).unwrap().len() as u64, row.arrivals, "{row:?}");
        assert!(row.arrivals <= limits.lane_rows, "{row:?}");
        assert!(rows.get(&rows::transfer_lane_age(row.used_hour, id)).unwrap().is_some(), "{row:?}");
    }
    assert_eq!(count(rows, Table::TransferLaneAges), lanes.len());
    let total = (lanes.len() + count(rows, Table::TransferArrivals)) as u64;
    assert_eq!(read::meta(&*rows).unwrap().transfer_rows, total);
    assert!(total <= limits.group_rows, "{total} rows");
    let Reply::Transferred(results) = reply else { panic!("not the reply to a transfer") };
    results
}

fn count(rows: &InMemory, table: Table) -> usize {
    rows.rows().filter(|(key, _)| key.table == table).count()
}

#[test]
fn only_a_seen_arrival_is_a_repeat() {
    let mut rows = InMemory::default();
    let mut check = |what: &str, transfer: AppendTransfer, expected: &[TransferResult], arrivals: usize| {
        let before = count(&rows, Table::Events);
        assert_eq!(run(&mut rows, LIMITS, 1, &transfer), expected, "{what}");
        let stored = expected.iter().filter(|result| **result == Stored).count();
        assert_eq!(count(&rows, Table::Events), before + stored, "{what}");
        assert_eq!(count(&rows, Table::TransferArrivals), arrivals, "{what}");
    };
    check("first call", transfer(1, 5, false, &[(5, 1), (7, 2)]), &[Stored, Stored], 2);
    check("regrouped", transfer(1, 5, false, &[(7, 2), (6, 3), (6, 3)]), &[Repeated, Stored, Repeated], 3);
    check("the floor rises", transfer(1, 7, false, &[(7, 2), (9, 4)]), &[Repeated, Stored], 2);
    check("late copy", transfer(1, 5, false, &[(5, 1), (7, 2)]), &[BelowFloor, Repeated], 2);
    check("test event", transfer(1, 0, false, &[(0, 9), (0, 9)]), &[Stored, Stored], 2);
    check("another lane", transfer(2, 5, false, &[(7, 2)]), &[Stored], 3);
    check("restored sender", transfer(1, 6, false, &[(6, 11), (7, 12)]), &[BelowFloor, Stored], 4);
    check("rewind", transfer(1, 6, true, &[(6, 11), (7, 12)]), &[Stored, Repeated], 5);
    check("both ids of a number", transfer(1, 6, false, &[(7, 2), (7, 12)]), &[Repeated, Repeated], 5);
    check("floor above the call's event", transfer(1, 99, true, &[(3, 13)]), &[Stored], 6);
    check("highest number", transfer(1, u64::MAX, false, &[(u64::MAX, 14)]), &[Stored], 2);
}

#[test]
fn the_oldest_rows_are_forgotten_at_the_limits() {
    let mut rows = InMemory::default();
    let mut send =
        |hour: u64, lane, sent: &[Sent]| run(&mut rows, SMALL, hour * HOUR_MS, &transfer(lane, 1, false, sent));
    send(1, 2, &[(1, 1), (2, 2), (3, 3)]);
    send(1, 2, &[(4, 4), (5, 5)]);
    assert_eq!(send(1, 2, &[(1, 1), (2, 2), (5, 5)]), [Stored, Repeated, Repeated], "a lane keeps its newest four");
    send(2, 1, &[(1, 1), (2, 2)]);
    send(3, 3, &[(1, 1)]);
    assert_eq!(send(3, 1, &[(1, 1)]), [Repeated], "a lane that was used later stays");
    assert_eq!(send(3, 2, &[(5, 5)]), [Stored], "the least recently used lane is forgotten");
}

#[test]
fn unused_lanes_expire_in_bounded_steps() {
    let limits = Limits { sweep_rows: 2, ..LIMITS };
    let mut rows = InMemory::default();
    run(&mut rows, limits, HOUR_MS - 1, &transfer(1, 1, false, &[(1, 1), (2, 2), (3, 3)]));
    let expiry_ms = HOUR_MS + TRANSFER_LANE_KEPT_MS;
    for (time_ms, lanes, arrivals) in [(expiry_ms - 1, 2, 3), (expiry_ms, 2, 1), (expiry_ms, 1, 0)] {
        run(&mut rows, limits, time_ms, &transfer(2, 1, false, &[]));
        assert_eq!((count(&rows, Table::TransferLanes), count(&rows, Table::TransferArrivals)), (lanes, arrivals));
    }
}

#[test]
fn an_entry_reports_new_events_and_refuses_invalid_transfers() {
    let valid = || transfer(1, 1, false, &[(1, 1), (2, 2)]);
    let transfers = [
        valid(),
        valid(),
        AppendTransfer { lane: Bytes::from_static(b"short"), ..valid() },
        AppendTransfer { sequences: vec![1], ..valid() },
        AppendTransfer { events: vec![Event::default(); 2], ..valid() },
        transfer(1, 1, false, &[(3, 3); TRANSFER_LIMIT_EVENTS + 1]),
    ];
    let commands = transfers.map(|transfer| Command { kind: Some(Kind::AppendTransfer(transfer)) }).to_vec();
    let rows = InMemory::default();
    let output = apply(&mut Overlay::over(&rows), 1, &Entry { time_ms: 1, only_in_term: 0, commands }).unwrap();
    let mut expected = vec![Reply::Transferred(vec![Stored; 2]), Reply::Transferred(vec![Repeated; 2])];
    expected.extend([ShardRejection::Incomplete; 3].map(Reply::Refused));
    expected.push(Reply::Refused(ShardRejection::TooMany));
    assert_eq!(output.replies, expected);
    assert_eq!(output.effects, [Effect::Appended { first: Sequence(1), last: Sequence(2) }]);
    assert_eq!(output.events.into_pending().flatten().count(), 2);
}

#[derive(Debug, Clone)]
enum Step {
    /// The sender gets an event.
    Put,
    /// It sends up to four pending events, from this position on. The reply may be lost.
    Send(usize, bool),
    /// A copy of an earlier call arrives.
    Late(usize),
    Backup,
    Restore,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => Just(Step::Put),
        6 => (0_usize..6, any::<bool>()).prop_map(|(from, is_answered)| Step::Send(from, is_answered)),
        3 => (0_usize..100).prop_map(Step::Late),
        1 => Just(Step::Backup),
        1 => Just(Step::Restore),
    ]
}

/// What one lane of the sender has committed.
#[derive(Clone, Default)]
struct Sender {
    last_sequence: u64,
    pending: BTreeMap<u64, u8>,
}

/// Sends as a forwarder does, and returns how often each event was stored. Checks that each finished event is stored.
fn simulate(steps: &[(usize, Step)], limits: Limits, restores: bool) -> BTreeMap<u8, usize> {
    let mut rows = InMemory::default();
    let (mut senders, mut backups) = (<[Sender; 3]>::default(), <[Sender; 3]>::default());
    let mut calls: Vec<AppendTransfer> = Vec::new();
    let mut finished = BTreeSet::new();
    for (id, (lane, step)) in (0_u8..).zip(steps) {
        let (sender, time_ms) = (&mut senders[*lane], u64::from(id) * HOUR_MS / 4);
        match *step {
            Step::Put => {
                sender.last_sequence += 1;
                sender.pending.insert(sender.last_sequence, id);
            }
            Step::Send(from, is_answered) => {
                let sent: Vec<Sent> = sender.pending.clone().into_iter().skip(from).take(4).collect();
                let floor = sender.pending.keys().next().copied().unwrap_or(0);
                let mut call = transfer(*lane as u8, floor, false, &sent);
                let mut results = run(&mut rows, limits, time_ms, &call);
                if results.contains(&BelowFloor) {
                    assert!(restores, "only a restored sender can have a pending event below the floor");
                    calls.push(call.clone());
                    call.rewind = true;
                    results = run(&mut rows, limits, time_ms, &call);
                }
                assert!(!results.contains(&BelowFloor), "a rewind takes every event");
                calls.push(call);
                if is_answered {
                    finished.extend(sent.iter().filter_map(|(sequence, _)| sender.pending.remove(sequence)));
                }
            }
            Step::Late(pick) if !calls.is_empty() => drop(run(&mut rows, limits, time_ms, &calls[pick % calls.len()])),
            Step::Backup => backups[*lane] = sender.clone(),
            Step::Restore if restores => *sender = backups[*lane].clone(),
            Step::Late(_) | Step::Restore => {}
        }
    }
    let mut copies = BTreeMap::new();
    for (_, bytes) in rows.scan(&Range::all(Table::Events, []), usize::MAX).unwrap() {
        let row: codec::shard::EventRow = codec::decode(&bytes).unwrap();
        *copies.entry(row.event.unwrap().event_id[0]).or_insert(0) += 1;
    }
    assert!(finished.iter().all(|id| copies.contains_key(id)), "lost: finished {finished:?}, stored {copies:?}");
    copies
}

proptest! {
    #[test]
    fn no_event_is_lost_and_repeats_store_no_copy(steps in vec((0_usize..3, step()), 1..120)) {
        let copies = simulate(&steps, LIMITS, false);
        prop_assert!(copies.values().all(|count| *count == 1), "{:?}", copies);
        // Restores and exceeded limits may store an event twice.
        simulate(&steps, LIMITS, true);
        simulate(&steps, SMALL, true);
    }
}
