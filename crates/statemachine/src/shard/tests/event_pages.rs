//! Tests events and references in pages against the same ones in rows.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;

use bascule_model::uid::{Sequence, Uid};

use super::{append, entry, event, run, sized_frame};
use crate::codec::frame::counted_bytes;
use crate::codec::shard::{
    Append, Attach, Checkpoint, CountUsage, DeadLetter, Detach, DetachReason, Event, FinalStatus, Kind, Outcome,
    ParkedDelivery,
};
use crate::key::{Key, Range};
use crate::overlay::InMemory;
use crate::ports::tables::{Read, TableError};
use crate::shard::stored::StoredEvent;
use crate::shard::{body_check, event_rows, payload_rows, read, usage};
use crate::table_ids::Table;

const RULE: u64 = 10;
const TARGETS: [u64; 2] = [11, 12];

#[derive(Clone, Copy, Debug)]
enum Frame {
    Small,
    Large,
    OfOlderBuild,
}

/// Quotas count the same size for each kind of frame.
fn order(frame: Frame) -> Event {
    let small = sized_frame(1, 5);
    let frame: Bytes = match frame {
        Frame::Small => small,
        Frame::Large => [&small[..], &[5; 900]].concat().into(),
        Frame::OfOlderBuild => vec![1; counted_bytes(&small)].into(),
    };
    Event { frame, ..event(1, 1, &[RULE], &[]) }
}

fn detach(target: u64, parked: impl Iterator<Item = u64>, attempts: u32, lane: bool) -> Kind {
    let pending = parked.map(|sequence| ParkedDelivery { sequence, attempts, ..ParkedDelivery::default() }).collect();
    Kind::Detach(Detach { target, rule: RULE, pending, lane, why: DetachReason::Failing as i32, ..Detach::default() })
}

fn checkpoint(watermark: u64, target: u64, delivered: impl Iterator<Item = u64>) -> Kind {
    let outcome =
        |sequence| Outcome { sequence, target, terminal: FinalStatus::Delivered as i32, ..Outcome::default() };
    Kind::Checkpoint(Checkpoint { watermark, outcomes: delivered.map(outcome).collect() })
}

/// The number of rows in `Events`, `EventPages`, `Refs` and `RefPages`.
fn stored(rows: &InMemory) -> [usize; 4] {
    let tables = [Table::Events, Table::EventPages, Table::Refs, Table::RefPages];
    tables.map(|table| rows.rows().filter(|(key, _)| key.table == table).count())
}

#[test]
fn a_backlog_takes_few_rows_and_leaves_none() {
    for (frame, waiting, referenced, attempted) in [
        (Frame::Small, [0, 2, 0, 0], [0, 4, 0, 4], [0, 4, 1, 4]),
        (Frame::Large, [63, 0, 0, 0], [63, 2, 0, 4], [63, 2, 1, 4]),
        // Older builds may be replicas, and must have the same rows.
        (Frame::OfOlderBuild, [63, 0, 0, 0], [127, 0, 127, 0], [127, 0, 127, 0]),
    ] {
        let mut rows = InMemory::default();
        for (commands, expected) in [
            (vec![append(vec![order(frame); 63])], waiting),
            (vec![detach(11, 0..0, 0, true), append(vec![order(frame); 64])], referenced),
            (vec![checkpoint(128, 11, 0..0), detach(11, 70..71, 3, false)], attempted),
            (vec![checkpoint(128, 11, 1..128)], [0; 4]),
        ] {
            run(&mut rows, 1, &entry(1, commands));
            assert_eq!(stored(&rows), expected, "{frame:?}");
        }
        assert_eq!(read::counts(&rows, Uid(11)).unwrap().delivered, 127);
    }
}

fn append_at_level_4(frame: Frame, count: usize) -> Kind {
    Kind::Append(Append { events: vec![order(frame); count], defers_index: true, ..Append::default() })
}

#[test]
fn from_level_4_events_above_1_kib_share_pages_and_need_no_index() {
    let mut rows = InMemory::default();
    run(&mut rows, 1, &entry(1, [append_at_level_4(Frame::Large, 63)]));
    assert_eq!(stored(&rows), [0, 2, 0, 0]);
    assert!(rows.rows().all(|(key, _)| key.table != Table::EventIds));
}

#[test]
fn a_failing_event_keeps_no_other_event_stored() {
    let bytes = |rows: &InMemory| rows.rows().map(|(_, row)| row.len()).sum::<usize>();
    let mut rows = InMemory::default();
    run(&mut rows, 1, &entry(1, [append_at_level_4(Frame::Large, 100), detach(11, 40..41, 1, false)]));
    for round in 1..=20 {
        let delivered = (100 * round - 99..=100 * round).filter(|sequence| *sequence != 40);
        run(&mut rows, 1, &entry(round, [checkpoint(100 * round + 1, 11, delivered)]));
        assert!(bytes(&rows) < 3 * order(Frame::Large).frame.len() / 2, "{} bytes in round {round}", bytes(&rows));
        run(&mut rows, 1, &entry(round, [append_at_level_4(Frame::Large, 100)]));
    }
    assert!(read::event(&rows, Sequence(40)).unwrap().is_some());
}

/// Counts the keys that scans step over because they were deleted since `earlier`, as on disk before a compaction.
struct Uncompacted {
    earlier: InMemory,
    rows: InMemory,
    steps: AtomicUsize,
}

impl Read for Uncompacted {
    fn get(&self, key: &Key) -> Result<Option<Bytes>, TableError> {
        self.rows.get(key)
    }

    fn scan(&self, range: &Range, limit_rows: usize) -> Result<Vec<(Key, Bytes)>, TableError> {
        let found = self.rows.scan(range, limit_rows)?;
        let last = found.last().filter(|_| found.len() == limit_rows).map(|(key, _)| key);
        let is_passed = |key: &Key| last.is_none_or(|last| key < last) && self.rows.get(key).unwrap().is_none();
        let steps = self.earlier.scan(range, usize::MAX)?.iter().filter(|(key, _)| is_passed(key)).count();
        self.steps.fetch_add(steps, Ordering::Relaxed);
        Ok(found)
    }
}

#[test]
fn listing_targets_steps_over_a_drained_backlog_once() {
    // References with attempts are rows, and the others are in pages.
    for (attempts_of_waiting, attempts_of_drained, deleted_keys) in [(0, 1, 63), (1, 0, 2)] {
        let mut commands = vec![append(vec![order(Frame::Small); 63]), detach(99, 1..64, attempts_of_drained, false)];
        commands.extend((20..30).map(|target| detach(target, 1..2, attempts_of_waiting, false)));
        let (mut earlier, mut rows) = (InMemory::default(), InMemory::default());
        run(&mut earlier, 1, &entry(1, commands.clone()));
        run(&mut rows, 1, &entry(1, commands));
        run(&mut rows, 1, &entry(2, [checkpoint(64, 99, 1..64)]));
        let tables = Uncompacted { earlier, rows, steps: AtomicUsize::new(0) };
        assert_eq!(read::referenced(&tables).unwrap(), (20..30).map(Uid).collect());
        assert_eq!(tables.steps.into_inner(), deleted_keys);
    }
}

/// A choice of command, a count, and a number that selects the rest.
type Step = (u8, u64, u64);

fn command((choice, count, pick): Step, is_paged: bool) -> Kind {
    let target = TARGETS[(pick % 2) as usize];
    let chosen = (pick..).step_by(1 + (count % 3) as usize).take(count as usize);
    let frame = |nth: u64| match (pick + nth) % 13 {
        1.. if is_paged => [Frame::Small, Frame::Large][usize::from(nth % 7 == 6)],
        _ => Frame::OfOlderBuild,
    };
    match choice {
        0..=3 => append((0..count).map(frame).map(order)),
        4..=6 => checkpoint(pick * (count % 2), target, chosen),
        7..=9 => detach(target, chosen, (pick % 3) as u32, choice == 9),
        10 => Kind::Attach(Attach { target }),
        11 => Kind::DeadLetter(DeadLetter { sequence: pick, target, ..DeadLetter::default() }),
        _ => Kind::CountUsage(CountUsage {}),
    }
}

fn summary(event: &StoredEvent) -> String {
    format!("{:?} {} {}", event.accepted, event.owners, counted_bytes(&event.frame))
}

/// All that readers can learn about pending deliveries.
fn observed(rows: &InMemory, (from, limit): (u64, usize)) -> String {
    let pending = read::pending_events(rows, Sequence(from), limit).unwrap();
    let pending = Vec::from_iter(pending.iter().map(|it| (it.sequence, summary(&it.stored), &it.done)));
    let (wanted, mut events) = (Vec::from_iter((from..).take(limit)), Vec::new());
    read::events(rows, &wanted, |sequence, event| events.push((sequence, summary(&event)))).unwrap();
    let single = read::event(rows, Sequence(from)).unwrap().as_ref().map(summary);
    let references = TARGETS.map(Uid).map(|target| {
        let listed = read::refs_of(rows, target, Sequence(from), limit).unwrap();
        (listed, read::reference(rows, target, Sequence(from)).unwrap())
    });
    let in_rows: usize = rows.rows().map(|(key, row)| event_rows::count_in_row(key, row)).sum();
    let payloads = rows.rows().flat_map(|(key, row)| payload_rows::decode(rows, key, row).unwrap());
    let sizes = (in_rows, payloads.filter(Result::is_ok).count(), usage::stored_bytes(rows).unwrap());
    let targets = read::referenced(rows).unwrap();
    format!("{pending:?} {events:?} {single:?} {references:?} {targets:?} {sizes:?}")
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

    #[test]
    fn events_in_pages_behave_like_events_in_rows(entries in vec(vec((0..13_u8, 1..70_u64, 0..150_u64), 1..5), 1..14)) {
        let (mut paged, mut plain) = (InMemory::default(), InMemory::default());
        for (steps, time_ms) in entries.iter().zip(1..) {
            let of = |is_paged| entry(time_ms, steps.iter().map(|step| command(*step, is_paged)));
            let (found, expected) = (run(&mut paged, 1, &of(true)), run(&mut plain, 1, &of(false)));
            prop_assert_eq!((found.replies, found.effects), (expected.replies, expected.effects));
            prop_assert_eq!(body_check::check(&paged), Ok(Vec::new()));
            for window in [(steps[0].2, steps[0].1 as usize), (0, 1_000)] {
                prop_assert_eq!(observed(&paged, window), observed(&plain, window));
            }
        }
    }
}
