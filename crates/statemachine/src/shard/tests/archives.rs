//! Tests archives against a plain list of events, and checks that each step is bounded.

use proptest::prelude::*;

use bascule_model::time::{BootMillis, Millis};
use bascule_model::uid::{GroupId, Uid};

use super::{append, entry, event, run};
use crate::codec::shard::{AppendLog, ArchiveStamp, Event, ExpireArchive, Kind, NewLogEvent, Tombstone};
use crate::limits::{ARCHIVE_EXPIRE_LIMIT_ROWS, ARCHIVE_MINUTES_CHUNK_ROWS, ARCHIVE_SCAN_LIMIT_ROWS};
use crate::overlay::{InMemory, Overlay};
use crate::ports::query::forwarded::{ForwardedQuery, QueryResponse};
use crate::ports::query::wire::write_response;
use crate::ports::tables::Batch;
use crate::shard::archive_check::{ArchiveChecker, check_all};
use crate::shard::archive_gap::{Gap, TimeSpan};
use crate::shard::archive_read::{self, ArchivePage, ArchiveQuery, ArchiveScan, MINUTE_MS, Position, Window};
use crate::shard::reply::{Reply, ShardRejection};
use crate::shard::{self, apply};
use crate::table_ids::Table;

fn archived(uids: &[u64], time_ms: u64, bytes: u32) -> Event {
    let mut event = event(1, 5, &[], &[]);
    let stamp = ArchiveStamp { uids: uids.to_vec(), time_ms, bytes, ..ArchiveStamp::default() };
    event.stamp.as_mut().unwrap().archives = Some(stamp);
    event
}

fn expire(archive: u64, kept_ms: u64) -> Kind {
    Kind::ExpireArchive(ExpireArchive { archive, kept_ms, first_minute: 0 })
}

fn reply(rows: &mut InMemory, time_ms: u64, kind: Kind) -> Reply {
    run(rows, 1, &entry(time_ms, [kind])).replies.remove(0)
}

fn scan(archive: u64, window: Window, limit_rows: usize) -> ArchiveScan {
    ArchiveScan { archive: Uid(archive), window, from: Position::default(), limit_rows, limit_bytes: usize::MAX }
}

/// Answers a query, and checks that both it and the answer survive the trip between nodes.
fn ask(rows: &InMemory, query: ArchiveQuery) -> ArchivePage {
    let (sent, page) = (ForwardedQuery::Archive { group: GroupId(1), query }, query.answer(rows).unwrap());
    let response = Ok(QueryResponse::Archive(page.clone()));
    assert_eq!(ForwardedQuery::read(&sent.write()), Ok(sent));
    assert_eq!(sent.read_response(&write_response(&response)), response);
    page
}

fn pages(rows: &InMemory, scan: ArchiveScan, query: fn(ArchiveScan) -> ArchiveQuery) -> Vec<ArchivePage> {
    let following = |page: &ArchivePage| Some(ask(rows, query(ArchiveScan { from: page.next?, ..scan })));
    std::iter::successors(Some(ask(rows, query(scan))), following).collect()
}

/// Returns the positions that a read from the end finds, oldest first.
fn read_backwards(rows: &InMemory, scan: ArchiveScan) -> Vec<Position> {
    let scan = ArchiveScan { from: Position { minute: u64::MAX, index: 0 }, ..scan };
    let events = pages(rows, scan, ArchiveQuery::EventsBefore).into_iter().flat_map(|page| page.events);
    events.map(|event| event.position).rev().collect()
}

fn counts(pages: &[ArchivePage]) -> Vec<usize> {
    pages.iter().map(|page| usize::try_from(page.count).unwrap()).collect()
}

fn row_count(rows: &InMemory, table: Table) -> usize {
    rows.rows().filter(|(key, _)| key.table == table).count()
}

proptest! {
    /// Each step is a delay, a choice of command, an archive, an event time or retention period, and a size.
    #[test]
    fn archives_match_a_list_and_do_not_depend_on_batching(
        steps in prop::collection::vec((0..30_000_u64, 0..40_u8, 7..9_u64, 0..20_u64, 1..500_u32), 0..60),
        (from, length, limit_rows) in (0..20_u64, 1..25_u64, 1..6_usize),
    ) {
        let (mut rows, mut replica) = (InMemory::default(), InMemory::default());
        let mut one_batch = Overlay::over(&replica);
        let (mut now, mut deleted, mut list) = (0, Vec::new(), Vec::<(u64, u64, u64, u32)>::new());
        for (delay_ms, choice, uid, time, bytes) in steps {
            now += delay_ms;
            let kind = match choice {
                0 => {
                    deleted.push(uid);
                    Kind::Tombstone(Tombstone { uid })
                }
                1..5 => {
                    let kept_ms = time * 10_000;
                    list.retain(|it| it.0 != uid || kept_ms == 0 || (it.1 / MINUTE_MS + 1) * MINUTE_MS + kept_ms > now);
                    expire(uid, kept_ms)
                }
                _ => {
                    list.extend([(uid, now, time, bytes), (9, now, time, bytes)]);
                    append([archived(&[uid, 9], time, bytes)])
                }
            };
            apply(&mut one_batch, 1, &entry(now, [kind.clone()])).unwrap();
            reply(&mut rows, now, kind);
        }
        let batch = one_batch.into_batch();
        replica.write(batch);
        prop_assert_eq!(&replica, &rows);
        list.retain(|it| !deleted.contains(&it.0));
        prop_assert_eq!((row_count(&rows, Table::ArchiveEvents), row_count(&rows, Table::Events)), (list.len(), 0));
        for uid in 7..10 {
            let all: Vec<_> = list.iter().copied().filter(|it| it.0 == uid).collect();
            let totals = ask(&rows, ArchiveQuery::Totals(Uid(uid)));
            prop_assert_eq!((totals.count, totals.bytes), (all.len() as u64, all.iter().map(|it| u64::from(it.3)).sum::<u64>()));
            let expected: Vec<_> = all.into_iter().filter(|it| (from..from + length).contains(&it.2)).collect();
            let scan = scan(uid, Window { from: Millis(from), to: Millis(from + length) }, limit_rows);
            prop_assert_eq!(counts(&pages(&rows, scan, ArchiveQuery::Count)), [expected.len()]);
            let events = pages(&rows, scan, ArchiveQuery::Events).into_iter().flat_map(|page| page.events);
            prop_assert_eq!(read_backwards(&rows, scan), events.clone().map(|it| it.position).collect::<Vec<_>>());
            prop_assert_eq!(events.map(|it| (uid, it.accepted.0, it.time.0, it.bytes)).collect::<Vec<_>>(), expected);
        }
    }
}

#[test]
fn a_large_minute_expires_at_once_and_is_deleted_in_steps() {
    let (mut rows, total) = (InMemory::default(), 4 * ARCHIVE_EXPIRE_LIMIT_ROWS);
    reply(&mut rows, 1, append((0..total).map(|_| archived(&[7], 0, 10))));
    let has_expired =
        |rows: &InMemory, now, kept_ms| archive_read::has_expired_rows(rows, Uid(7), Millis(now), kept_ms);
    assert_eq!(has_expired(&rows, MINUTE_MS + 4, 5), Ok(false));
    assert_eq!(reply(&mut rows, MINUTE_MS + 4, expire(7, 5)), Reply::Expired(0));
    assert_eq!(has_expired(&rows, MINUTE_MS + 5, 5), Ok(true));
    reply(&mut rows, MINUTE_MS + 5, expire(7, 5));
    assert_eq!(row_count(&rows, Table::ArchiveEvents), total - ARCHIVE_EXPIRE_LIMIT_ROWS + 1);
    assert_eq!(ask(&rows, ArchiveQuery::Totals(Uid(7))).count, 0);
    assert_eq!(counts(&pages(&rows, scan(7, Window::ALL, 9), ArchiveQuery::Events)), [0]);
    assert_eq!(has_expired(&rows, 0, 0), Ok(true), "a longer period does not stop a deletion that has begun");
    for expected in [true, false] {
        let found = reply(&mut rows, 0, Kind::Tombstone(Tombstone { uid: 7 }));
        assert!(matches!(found, Reply::TombstoneAdded { more, .. } if more == expected), "{found:?}");
    }
    assert_eq!(rows.rows().map(|(key, _)| key.table).collect::<Vec<_>>(), [Table::Meta, Table::Tombstones]);
}

#[test]
fn scans_stop_at_their_limits_and_continue() {
    let mut rows = InMemory::default();
    let times = std::iter::repeat_n(0, ARCHIVE_SCAN_LIMIT_ROWS).chain([9]);
    reply(&mut rows, 0, append(times.map(|time| archived(&[7], time, 10))));
    let large = Event { frame: vec![0; 1 << 20].into(), ..archived(&[9], 9, 1 << 20) };
    reply(&mut rows, 0, append(vec![large; 5]));
    for minute in 0..=ARCHIVE_MINUTES_CHUNK_ROWS as u64 {
        reply(&mut rows, minute * MINUTE_MS, append([archived(&[8], 9, 10)]));
    }
    let late = |archive| scan(archive, Window { from: Millis(9), ..Window::ALL }, usize::MAX);
    for query in [ArchiveQuery::Count, ArchiveQuery::Events] {
        assert_eq!(counts(&pages(&rows, late(7), query)), [0, 1]);
        assert_eq!(counts(&pages(&rows, late(8), query)), [ARCHIVE_MINUTES_CHUNK_ROWS, 1]);
    }
    assert_eq!(counts(&pages(&rows, late(9), ArchiveQuery::Events)), [4, 1]);
}

#[test]
fn a_log_group_is_read_backwards_expires_and_is_deleted() {
    let log = |count: usize| {
        let event = NewLogEvent { id: vec![1; 16].into(), time_ms: 5, bytes: 3, frame: vec![9; 40].into() };
        Kind::AppendLog(AppendLog { log_group: 7, stream_tag: vec![2; 16].into(), events: vec![event; count] })
    };
    // A busy stretch far in the past, a minute of several chunks, and some lone events.
    let busy = (1_000..1_700).map(|minute| (minute, 1));
    let (mut rows, mut expected) = (InMemory::default(), Vec::new());
    for (minute, count) in busy.chain([(90_000, 150), (3_000_000, 1), (29_000_000, 2)]) {
        assert_eq!(reply(&mut rows, minute * MINUTE_MS, log(count)), Reply::Noted);
        expected.extend((0..count as u64).map(|index| Position { minute, index }));
    }
    for limit_rows in [1, 100, 4_000] {
        assert_eq!(read_backwards(&rows, scan(7, Window::ALL, limit_rows)), expected, "{limit_rows}");
    }
    while reply(&mut rows, 0, expire(7, MINUTE_MS)) != Reply::Expired(0) {}
    assert_eq!(read_backwards(&rows, scan(7, Window::ALL, 9)), expected[expected.len() - 2..]);
    reply(&mut rows, 0, Kind::Tombstone(Tombstone { uid: 7 }));
    assert_eq!(reply(&mut rows, 0, log(1)), Reply::NoQueue);
    assert_eq!(rows.rows().map(|(key, _)| key.table).collect::<Vec<_>>(), [Table::Meta, Table::Tombstones]);
}

/// Stores three events in each of three minutes, ten seconds apart. Their times are their numbers, 0 to 8.
fn nine_events() -> InMemory {
    let mut rows = InMemory::default();
    for number in 0..9 {
        reply(&mut rows, number / 3 * MINUTE_MS + (number % 3 + 1) * 10_000, append([archived(&[7, 8], number, 10)]));
    }
    rows
}

fn lose(rows: &mut InMemory, numbers: &[u64]) {
    let changes = numbers.iter().map(|number| (shard::rows::archive_event(7, number / 3, number % 3), None));
    rows.write(Batch { changes: changes.collect() });
}

#[test]
fn reads_skip_any_set_of_missing_events_and_the_check_finds_it() {
    for set in 0..512_u64 {
        let (lost, kept): (Vec<u64>, Vec<u64>) = (0..9).partition(|number| (set >> number) & 1 == 1);
        let mut rows = nine_events();
        lose(&mut rows, &lost);
        for limit_rows in [1, 9] {
            let pages = pages(&rows, scan(7, Window::ALL, limit_rows), ArchiveQuery::Events);
            let read: Vec<u64> = pages.iter().flat_map(|page| &page.events).map(|event| event.time.0).collect();
            let gaps = pages.iter().flat_map(|page| &page.gaps);
            let named =
                gaps.flat_map(|gap| (0..gap.events).map(|nth| gap.position.minute * 3 + gap.position.index + nth));
            assert_eq!((&read, &named.collect::<Vec<_>>()), (&kept, &lost), "pages of {limit_rows}");
        }
        let report = check_all(&rows, &|| true).unwrap();
        let found: Vec<_> = report.gaps.iter().map(|(archive, gap)| (archive.0, gap.events)).collect();
        assert_eq!((found, report.is_complete), (Vec::from_iter((set > 0).then_some((7, lost.len() as u64))), true));
        reply(&mut rows, 9 * MINUTE_MS, expire(7, 1));
        assert_eq!(ask(&rows, ArchiveQuery::Totals(Uid(7))).count, 0, "{lost:?} stops the expiry");
        assert_eq!(row_count(&rows, Table::ArchiveEvents), 9, "{lost:?}");
    }
}

#[test]
fn a_gap_is_bounded_by_its_neighbours_and_its_minute() {
    for (lost, index, accepted) in [
        (&[3][..], 0, (60_000, 80_000)),
        (&[4], 1, (70_000, 90_000)),
        (&[4, 5], 1, (70_000, 119_999)),
        (&[3, 4, 5], 0, (60_000, 119_999)),
    ] {
        let mut rows = nine_events();
        lose(&mut rows, lost);
        let (accepted, times) = (TimeSpan::from_ms(accepted.0, accepted.1), TimeSpan::from_ms(3, 5));
        let expected = Gap { position: Position { minute: 1, index }, events: lost.len() as u64, accepted, times };
        assert_eq!(ask(&rows, ArchiveQuery::Events(scan(7, Window::ALL, 9))).gaps, [expected]);
        let later = Window { from: Millis(6), ..Window::ALL };
        assert!(ask(&rows, ArchiveQuery::Events(scan(7, later, 9))).gaps.is_empty(), "it is outside the window");
    }
}

#[test]
fn the_check_pauses_between_passes_and_follows_repairs_and_expiry() {
    let mut checker = ArchiveChecker::default();
    assert!(!checker.report().is_complete && !check_all(&nine_events(), &|| false).unwrap().is_complete);
    let mut check = |rows: &InMemory, now_ms| {
        checker.refresh(rows).unwrap();
        let pages = std::iter::from_fn(|| checker.advance(rows, BootMillis(now_ms)).unwrap()).count();
        (pages, checker.report().gaps.get(&Uid(7)).map(|gap| gap.events))
    };
    let mut rows = nine_events();
    assert_eq!(check(&rows, 0), (2, None));
    lose(&mut rows, &[1, 7]);
    assert_eq!(check(&rows, 1_000), (0, None), "no pass is due");
    assert_eq!(check(&rows, 10_000), (2, Some(2)));
    reply(&mut rows, 2 * MINUTE_MS + 30_000, expire(7, 1));
    assert_eq!(check(&rows, 10_001), (1, Some(1)), "the older gap has expired");
    assert_eq!(check(&nine_events(), 10_002), (1, None), "a snapshot has replaced the rows");
}

#[test]
fn invalid_commands_are_refused() {
    let many: Vec<u64> = (1..102).collect();
    for (kind, expected) in [
        (append([archived(&[], 0, 1)]), ShardRejection::NoUid),
        (append([archived(&[0], 0, 1)]), ShardRejection::NoUid),
        (append([archived(&[7, 7], 0, 1)]), ShardRejection::Unsorted),
        (append([archived(&many, 0, 1)]), ShardRejection::TooMany),
        (expire(0, 1), ShardRejection::NoUid),
    ] {
        assert_eq!(reply(&mut InMemory::default(), 1, kind), Reply::Refused(expected));
    }
}
