//! Tests of power cuts, I/O errors, damage and retention.

use bascule_audit::reader::ReadError;
use bascule_model::uid::GroupId;

use super::*;
use crate::frame::is_damage;
use crate::lookup::lookup;

/// Applies the entries of a group from its start up to `end`, as a node does after a restart.
fn apply(log: &mut SegmentLog, end: u64) {
    for number in 0..end {
        if log.advance(GroupId(1), (number / 3, number % 3)) {
            log.append(&record(number), NOW);
        }
    }
}

fn step(log: &mut SegmentLog, number: u64) -> io::Result<()> {
    log.sync(NOW)?;
    log.reserve()?;
    if number % 3 == 1 && log.is_segment_full(NOW.plus(1_000)) {
        log.rotate(NOW)?;
    }
    if number == 5 {
        log.expire(NOW.plus(9_000));
        log.sync(NOW)?;
    }
    log.delete_expired()
}

#[test]
fn power_cuts_and_io_errors_neither_lose_nor_repeat_a_record() {
    let seeds = if std::env::var_os("BASCULE_LONG").is_some() { 20_000 } else { 300 };
    for seed in 0..seeds {
        println!("seed {seed}");
        let (mut below, mut folder, mut durable) = (random(seed), SimulatedFolder::default(), 0);
        for _ in 0..4 {
            let mut log = open(&folder).unwrap();
            let head = log.snapshot().head();
            assert!(head.size >= durable, "{} < {durable}", head.size);
            assert_holds(&log, head.first..head.size);
            let (cut_after, mut end) = (below(70) as usize, head.size);
            folder.fail_after(folder.changes() + below(60) as usize);
            for number in 0.. {
                if folder.changes() > cut_after {
                    break;
                }
                durable = log.snapshot().size();
                end += 1 + below(3);
                apply(&mut log, end);
                if step(&mut log, number).is_ok() {
                    assert_eq!(log.snapshot().size(), end);
                }
            }
            folder.complete(cut_after);
            folder = folder.cut_power(&mut below);
        }
    }
}

#[test]
fn an_intact_block_after_a_torn_one_never_returns() {
    let (folder, mut log) = log_with(&[2]);
    let (name, end) = (FileName::Segment(0), folder.size(FileName::Segment(0)).unwrap());
    (2..300).for_each(|number| log.append(&record(number), NOW));
    folder.fail_after(folder.changes() + 1);
    log.sync(NOW).unwrap_err();
    assert_holds(&log, 0..2);
    flip(&folder, name, end + 100);
    write(&mut open(&folder).unwrap(), 2..256);
    assert_holds(&open(&folder).unwrap(), 0..256);
}

#[test]
fn any_change_to_the_open_segment_prevents_a_start_and_is_left_in_place() {
    let (folder, _) = log_with(&[2, 4]);
    let name = FileName::Segment(2);
    let bytes = folder.read(name, 0, folder.size(name).unwrap()).unwrap();
    let assert_refused = || {
        let changes = folder.changes();
        let error = open(&folder).err().unwrap();
        assert!(is_damage(&error) && error.to_string().contains("000000000002.segment"), "{error}");
        assert_eq!(folder.changes(), changes);
    };
    for offset in 0..bytes.len() {
        flip(&folder, name, offset);
        assert_refused();
        folder.truncate(name, offset).unwrap();
        assert_refused();
        folder.write(name, 0, &bytes).unwrap();
    }
    assert_holds(&open(&folder).unwrap(), 0..4);
    folder.remove(name).unwrap();
    assert_refused();
}

#[test]
fn a_later_block_shows_damage_without_the_marker() {
    for offset in [10, 200] {
        let (folder, _) = log_with(&[4]);
        folder.remove(FileName::Synced).unwrap();
        flip(&folder, FileName::Segment(0), offset);
        assert!(is_damage(&open(&folder).err().unwrap()));
    }
}

#[test]
fn any_change_to_a_closed_segment_is_reported_by_readers() {
    let (folder, _) = log_with(&[2, 4]);
    let (name, all) = (FileName::Segment(0), Filter::default());
    for offset in 0..folder.size(name).unwrap() {
        flip(&folder, name, offset);
        let log = open(&folder).unwrap();
        assert!(matches!(log.snapshot().tree_at(1), Err(ReadError::Damaged { next: 2, .. })), "{offset}");
        let page = lookup(log.snapshot(), &all, None, 9, usize::MAX).unwrap();
        assert!(page.records.len() >= if page.damage.is_some() { 2 } else { 4 }, "{offset}");
        flip(&folder, name, offset);
    }
}

#[test]
fn records_resume_after_a_damaged_span_and_trees_after_its_segment() {
    let (folder, log) = log_with(&[300, 302]);
    flip(&folder, FileName::Segment(0), 200);
    let read = |from| log.snapshot().read(&Filter::default(), from, 999, usize::MAX);
    assert!(matches!(read(0), Err(ReadError::Damaged { next: 256, .. })));
    assert_eq!(read(256).unwrap().records.len(), 46);
    assert!(matches!(log.snapshot().tree_at(256), Err(ReadError::Damaged { next: 300, .. })));
    assert_eq!(log.snapshot().tree_at(300), Ok(tree(300)));
}

#[test]
fn a_removed_segment_is_damage_until_it_expires() {
    for first in [0, 2] {
        let (folder, _) = log_with(&[2, 4, 6, 8]);
        folder.remove(FileName::Segment(first)).unwrap();
        let mut log = open(&folder).unwrap();
        log.expire(NOW);
        write(&mut log, 8..9);
        let read = |from| log.snapshot().read(&Filter::default(), from, 99, usize::MAX);
        let reason = format!("`{first:012}.segment` is missing");
        assert_eq!(read(first), Err(ReadError::Damaged { reason, next: first + 2 }));
        assert_eq!(read(0).map_or(0, |batch| batch.next), first);
        assert_eq!(read(first + 2).unwrap().next, 9);
        log.expire(NOW.plus(8_001));
        log.sync(NOW).unwrap();
        assert_holds(&log, 6..9);
    }
}

#[test]
fn the_files_hold_no_plain_text_and_open_only_as_their_own_log() {
    let (folder, _) = log_with(&[2, 4]);
    for name in folder.list().unwrap() {
        let bytes = folder.read(name, 0, folder.size(name).unwrap()).unwrap();
        assert!(!String::from_utf8_lossy(&bytes).contains("PutRule"));
    }
    for (folder, _) in [log_with(&[1]), log_with(&[2, 4])] {
        let changes = folder.changes();
        for other in [
            Files { node: NodeId(2), ..files(&folder) },
            Files { cipher: cipher(2), ..files(&folder) },
            Files { log: "data", ..files(&folder) },
        ] {
            assert!(is_damage(&SegmentLog::open(other, SETTINGS).err().unwrap()));
        }
        assert_eq!(folder.changes(), changes);
    }
}

#[test]
fn retention_deletes_files_but_keeps_the_tree() {
    let (folder, _) = log_with(&[300, 600, 610]);
    let limit_bytes = folder.size(FileName::Segment(0)).unwrap() as u64 * 2;
    let mut log = SegmentLog::open(files(&folder), Settings { limit_bytes, ..SETTINGS }).unwrap();
    for (age_ms, first) in [(0, 300), (8_000, 300), (8_001, 600)] {
        log.expire(NOW.plus(age_ms));
        log.sync(NOW).unwrap();
        log.delete_expired().unwrap();
        assert_eq!(folder.list().unwrap()[0], FileName::Segment(first));
        let restarted = open(&cut_power(&folder, age_ms)).unwrap();
        assert_holds(&restarted, first..610);
        assert_eq!(restarted.snapshot().tree_at(first), Ok(tree(first)));
        assert_eq!(restarted.snapshot().tree_at(first - 1), Err(ReadError::Expired { first }));
    }
}
