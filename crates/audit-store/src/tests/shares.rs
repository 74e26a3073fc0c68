//! Tests that a busy account does not displace the records of a quiet one.

use bascule_audit::attributes::Attribute;

use super::*;
use crate::lookup::lookup;

const LIMIT_BYTES: u64 = 200_000;
const QUIET: u64 = 1;
const BUSY: u64 = 2;

fn limited(folder: &SimulatedFolder) -> SegmentLog {
    SegmentLog::open(files(folder), Settings { limit_bytes: LIMIT_BYTES, ..SETTINGS }).unwrap()
}

/// Takes the steps of the writer.
fn commit(log: &mut SegmentLog, account: u64, numbers: Range<u64>, now: Millis) {
    numbers.for_each(|number| log.append(&Record { account: Some(account), time: now, ..record(number) }, now));
    log.sync(now).unwrap();
    if log.is_segment_full(now) {
        log.rotate(now).unwrap();
    }
    log.reserve().unwrap();
    log.expire(now);
    log.sync(now).unwrap();
    log.delete_expired().unwrap();
}

fn of(account: u64) -> Filter {
    Filter { attributes: vec![(Attribute::AccountId, format!("{account:012}"))], ..Filter::default() }
}

fn found(log: &SegmentLog, account: u64) -> Vec<Vec<u8>> {
    let page = lookup(log.snapshot(), &of(account), None, usize::MAX, usize::MAX).unwrap();
    page.records.into_iter().map(|record| record.json).collect()
}

#[test]
fn a_quiet_account_keeps_its_records_through_floods_and_restarts_until_they_expire() {
    let mut folder = SimulatedFolder::default();
    let mut log = limited(&folder);
    commit(&mut log, QUIET, 0..100, NOW);
    let records = found(&log, QUIET);
    for round in 1..60 {
        commit(&mut log, BUSY, round * 100..(round + 1) * 100, NOW.plus(5_000));
        if round % 7 == 0 {
            folder = cut_power(&folder, round);
            log = limited(&folder);
        }
        assert!(records.len() == 100 && found(&log, QUIET) == records, "round {round}");
        assert!(log.snapshot().segments().map(|it| it.file_bytes).sum::<u64>() < LIMIT_BYTES * 5 / 4);
    }
    let (snapshot, head) = (log.snapshot(), log.snapshot().head());
    assert!(head.first > 3_000 && head.oldest == Some(NOW.plus(5_000)), "{head:?}");
    let read = |filter: &Filter| snapshot.read(filter, head.first, usize::MAX, usize::MAX).unwrap().records;
    assert!(read(&of(QUIET)).is_empty(), "a tail shows them again");
    let mut exported = snapshot.tree_at(head.first).unwrap();
    read(&Filter::default()).iter().for_each(|record| exported.push(leaf_hash(&record.json)));
    assert_eq!(exported.root(), head.root);

    (60..90).for_each(|round| commit(&mut log, BUSY, round * 100..(round + 1) * 100, NOW.plus(8_001)));
    assert!(found(&log, QUIET).is_empty());
}

#[test]
fn an_account_that_had_the_whole_log_keeps_its_reserved_part() {
    let mut log = limited(&SimulatedFolder::default());
    (0..30).for_each(|round| commit(&mut log, QUIET, round * 100..(round + 1) * 100, NOW));
    let all = found(&log, QUIET).len();
    assert!(all < 3_000 && log.snapshot().size() == 3_000, "a single account carries nothing over");
    (30..90).for_each(|round| commit(&mut log, BUSY, round * 100..(round + 1) * 100, NOW));
    let kept = found(&log, QUIET).len();
    assert!((all / 5..all / 2).contains(&kept), "{kept} of {all}");
}

#[test]
fn incompressible_records_of_a_busy_account_do_not_shrink_the_share_of_a_quiet_one() {
    let kept_beside = |mut digit: Box<dyn FnMut(u64) -> u64>| {
        let mut log = limited(&SimulatedFolder::default());
        (0..5).for_each(|round| commit(&mut log, QUIET, round * 50..(round + 1) * 50, NOW));
        let stored: u64 = log.snapshot().segments().map(|it| it.file_bytes).sum();
        assert!((LIMIT_BYTES / 6..LIMIT_BYTES / 4).contains(&stored), "{stored} bytes should nearly fill the share");
        for number in 1_000..1_600 {
            let text: String = (0..4_000).map(|_| char::from(b'a' + digit(26) as u8)).collect();
            log.append(&Record { account: Some(BUSY), parameters: &format!("\"{text}\""), ..record(number) }, NOW);
            commit(&mut log, BUSY, number * 10..number * 10 + 1, NOW);
        }
        assert!(log.snapshot().head().first > 250, "the log was not filled");
        found(&log, QUIET).len()
    };
    assert_eq!([kept_beside(Box::new(|_| 0)), kept_beside(Box::new(random(1)))], [250, 250]);
}

#[test]
fn a_record_that_fits_the_share_only_when_compressed_is_kept() {
    let mut log = limited(&SimulatedFolder::default());
    let parameters = format!("\"{}\"", "a".repeat(LIMIT_BYTES as usize / 3));
    log.append(&Record { account: Some(QUIET), time: NOW, parameters: &parameters, ..record(0) }, NOW);
    commit(&mut log, QUIET, 1..2, NOW);
    (1..60).for_each(|round| commit(&mut log, BUSY, round * 100..(round + 1) * 100, NOW));
    assert!(log.snapshot().head().first > 0, "the log was not filled");
    assert_eq!(found(&log, QUIET).len(), 2);
}
