//! Tests which files of payloads are written again, and that the space of deleted ones returns.

use std::collections::BTreeSet;

use super::*;
use crate::tables::Database;

#[test]
fn deleted_archive_rows_free_their_space_without_further_writes() {
    let node = TestNode::new(64 * MIB);
    for row in [Some(Bytes::from(vec![1; 4_096])), None] {
        let changes = (0..500).map(|n| (key(Table::ArchiveEvents, &[1, 1, n]), row.clone())).collect();
        node.tables.commit(GROUP, Batch { changes }, applied(1)).unwrap();
        node.tables.flush_changed().unwrap();
        let bytes = || node.disk.database.db.live_files().unwrap().iter().map(|file| file.size).sum::<usize>();
        let reached = (0..3_000).any(|_| {
            std::thread::sleep(std::time::Duration::from_millis(10));
            (bytes() > MIB) == row.is_some()
        });
        assert!(reached, "{} bytes are on disk", bytes());
    }
}

fn body_files(node: &TestNode) -> Vec<rocksdb::LiveFile> {
    let files = node.disk.database.db.live_files().unwrap().into_iter();
    files.filter(|file| file.column_family_name == Family::Bodies.name(GROUP, 1)).collect()
}

fn flush_bodies(node: &TestNode, numbers: std::ops::Range<u64>, is_kept: bool) {
    let mut rng = crate::test_rng::TestRng(numbers.start + 1);
    let mut row = || Bytes::from_iter((0..4_096).map(|_| rng.below(256) as u8));
    let changes = numbers.map(|n| (key(Table::Bodies, &[n]), is_kept.then(&mut row))).collect();
    node.tables.commit(GROUP, Batch { changes }, applied(1)).unwrap();
    node.tables.flush_changed().unwrap();
    node.disk.database.compact_leftovers(u64::MAX).unwrap();
}

#[test]
fn the_space_of_deleted_bodies_returns_without_further_writes() {
    let node = TestNode::new(64 * MIB);
    let bytes = || body_files(&node).iter().map(|file| file.size).sum::<usize>();
    flush_bodies(&node, 0..400, true);
    flush_bodies(&node, 0..300, false);
    assert!((400_000..500_000).contains(&bytes()), "{}", bytes());
    flush_bodies(&node, 300..400, false);
    assert_eq!(bytes(), 0);
}

#[test]
fn rows_that_a_snapshot_needs_are_not_compacted_again_and_again() {
    let node = TestNode::new(64 * MIB);
    let names = || Vec::from_iter(body_files(&node).into_iter().map(|file| file.name));
    flush_bodies(&node, 0..400, true);
    let snapshot = node.disk.database.db.snapshot();
    flush_bodies(&node, 0..400, false);
    let compacted = names();
    for _ in 1..crate::limits::LEFTOVER_PAUSE_CALLS {
        node.disk.database.compact_leftovers(u64::MAX).unwrap();
    }
    // Nor is there a compaction without room for it.
    node.disk.database.compact_leftovers(1_000).unwrap();
    assert!(!compacted.is_empty() && names() == compacted);
    drop(snapshot);
    node.disk.database.compact_leftovers(u64::MAX).unwrap();
    assert!(names().is_empty());
}

#[test]
fn a_backlog_that_grows_slowly_does_not_keep_a_file_for_each_flush() {
    let node = TestNode::new(64 * MIB);
    for flush in 0..80 {
        flush_bodies(&node, flush..flush + 1, true);
    }
    assert!(body_files(&node).len() < crate::limits::SMALL_FILES_COUNT, "{}", body_files(&node).len());
    let node = node.crash();
    assert_eq!(node.tables.view(GROUP).unwrap().scan(&Range::all(Table::Bodies, []), 99).unwrap().len(), 80);
}

#[test]
fn a_growing_backlog_or_archive_is_written_once() {
    for (table, prefix) in [(Table::Bodies, &[][..]), (Table::ArchiveEvents, &[1, 1])] {
        let node = TestNode::new(64 * MIB);
        let (db, name) = (&node.disk.database.db, Family::of(table).name(GROUP, 1));
        let files = || db.live_files().unwrap().into_iter().filter(|file| file.column_family_name == name);
        let add_and_read = |number| {
            let row = (key(table, &[prefix, &[number]].concat()), Some(Bytes::from(vec![1; 4_096])));
            node.tables.commit(GROUP, Batch { changes: vec![row] }, applied(number)).unwrap();
            node.tables.flush_changed().unwrap();
            // The end of a read is what makes RocksDB look for files to write again.
            drop(db.snapshot());
            db.wait_for_compact(&rocksdb::WaitForCompactOptions::default()).unwrap();
            BTreeSet::from_iter(files().map(|file| file.name))
        };
        let mut written = BTreeSet::new();
        for number in 1..=10 {
            written.extend(add_and_read(number));
            assert_eq!(written.len() as u64, number, "{table:?}");
        }
        assert!(files().any(|file| file.level > 0), "no file has moved to another level");
        // With RocksDB's default, the same steps do replace files.
        db.set_options_cf(&db.cf_handle(&name).unwrap(), &[(crate::last_files::DELAY_OPTION, "0")]).unwrap();
        assert!(!add_and_read(11).is_superset(&written));
    }
}

#[test]
fn a_few_bodies_deleted_during_a_backup_are_freed_after_it_even_without_spare_space() {
    let periodic: fn(&Database) -> _ = |database| database.compact_leftovers(u64::MAX);
    let without_space: fn(&Database) -> _ = |database| database.reclaim(0);
    for (maintain, runs_during_backup) in [(periodic, true), (periodic, false), (without_space, false)] {
        let node = TestNode::new(64 * MIB);
        let database = &node.disk.database;
        let settled_bytes = || {
            maintain(database).unwrap();
            database.db.wait_for_compact(&rocksdb::WaitForCompactOptions::default()).unwrap();
            body_files(&node).iter().map(|file| file.size).sum::<usize>()
        };
        flush_bodies(&node, 0..1_000, true);
        let (full, snapshot) = (settled_bytes(), database.db.snapshot());
        flush_bodies(&node, 0..100, false);
        database.compact(&database.db.cf_handle(&Family::Bodies.name(GROUP, 1)).unwrap(), None, None).unwrap();
        if runs_during_backup {
            assert!(settled_bytes() >= full);
        }
        drop(snapshot);
        assert!(settled_bytes() < full - 400_000);

        // Afterwards, new files are left alone again, also once they have moved to the last level.
        settled_bytes();
        let names = || BTreeSet::from_iter(body_files(&node).into_iter().map(|file| file.name));
        let mut written = names();
        for first in (1_000..1_100).step_by(10) {
            let before = written.len();
            flush_bodies(&node, first..first + 10, true);
            drop(database.db.snapshot());
            database.db.wait_for_compact(&rocksdb::WaitForCompactOptions::default()).unwrap();
            written.extend(names());
            assert_eq!(written.len(), before + 1);
        }
        assert!(body_files(&node).iter().filter(|file| file.level > 0).count() > 1, "no new file has moved");
    }
}
