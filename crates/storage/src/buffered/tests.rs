//! Tests the rows in memory over RocksDB: what reaches the disk, the memory limit, concurrency and failures.

mod compaction;
mod model;
mod node;
mod waiting_flush;

use std::sync::atomic::Ordering::Relaxed;

use bascule_statemachine::key::Range;
use bascule_statemachine::table_ids::Table;
use bytes::Bytes;

use super::*;
use crate::families::Family;
use crate::files::manifest;
use node::{GROUP, TestNode, applied, key, meta};

const MIB: usize = 1024 * 1024;

/// Stores or deletes the rows of some events, and sets the next sequence number to the end of the range.
fn events(sequences: std::ops::Range<u64>, row: Option<&'static [u8]>) -> Batch {
    let meta = meta(sequences.end);
    let keys = sequences.flat_map(|n| [key(Table::Events, &[n]), key(Table::EventIds, &[1, n * 7_919 % 1_000, 0, n])]);
    Batch { changes: keys.map(|key| (key, row.map(Bytes::from_static))).chain([meta]).collect() }
}

fn count_events(view: &dyn Read, from: u64) -> usize {
    view.scan(&Range { from: Some(from), ..Range::all(Table::Events, []) }, usize::MAX).unwrap().len()
}

#[test]
fn short_lived_rows_cause_no_disk_reads_or_writes_even_behind_a_backlog() {
    for next in [1, 3, 500] {
        let node = TestNode::new(64 * MIB);
        node.tables.commit(GROUP, events(1..next, Some(b"old")), applied(1)).unwrap();
        node.tables.flush(GROUP).unwrap();
        let node = node.crash();
        node.tables.view(GROUP).unwrap();
        node.disk.reads.store(0, Relaxed);
        for (row, expected) in [(Some(&b"new"[..]), 200), (None, 0)] {
            node.tables.commit(GROUP, events(next..next + 200, row), applied(2)).unwrap();
            let view = node.tables.view(GROUP).unwrap();
            assert_eq!(count_events(&*view, next), expected);
            assert_eq!(view.get(&key(Table::Events, &[next])).unwrap().as_deref(), row);
            assert_eq!(view.get(&key(Table::Tombstones, &[1])).unwrap(), None);
            assert_eq!(view.scan(&Range::all(Table::Outcomes, []), 9).unwrap(), []);
        }
        assert_eq!(node.disk.reads.load(Relaxed), 0);
        node.tables.flush_changed().unwrap();
        assert_eq!(node.tables.store.written_rows.load(Relaxed), 1, "only the meta row changed");
        assert_eq!(node.crash().tables.applied(GROUP).unwrap(), applied(2));
    }
}

#[test]
fn backlog_stays_within_the_limit_and_stalls_only_without_background_writes() {
    for background in [true, false] {
        let node = TestNode::new(MIB);
        for (nth, group) in (0..60).flat_map(|nth| (1..=6).map(move |group| (nth, GroupId(group)))) {
            node.tables.commit(group, events(nth * 10..nth * 10 + 10, Some(&[7; 500])), applied(nth)).unwrap();
            assert!(node.tables.used_bytes() <= MIB);
            if background {
                node.jobs.run();
            }
        }
        assert_eq!(node.tables.store.stalls.load(Relaxed) == 0, background);
        assert_eq!(count_events(&*node.tables.view(GROUP).unwrap(), 0), 600);
        node.tables.write_all().unwrap();
        assert_eq!(node.tables.used_bytes(), 0);
    }
}

#[test]
fn groups_that_commit_at_the_same_time_stay_within_the_limit_together() {
    let node = TestNode::new(MIB);
    let (tables, start) = (&node.tables, &std::sync::Barrier::new(4));
    // Each batch takes more than half of the limit, so only one fits at a time.
    let commit = move |group, nth: u64| {
        let batch = events(nth * 400..nth * 400 + 400, Some(&[7; 500]));
        start.wait();
        tables.commit(group, batch, applied(nth)).unwrap();
        let used = tables.used_bytes();
        start.wait();
        tables.write_all().unwrap();
        used
    };
    let most = std::thread::scope(|scope| {
        let threads =
            [1, 2, 3, 4].map(|group| scope.spawn(move || (0..20).map(|nth| commit(GroupId(group), nth)).max()));
        threads.into_iter().filter_map(|thread| thread.join().unwrap()).max().unwrap()
    });
    assert!((MIB / 2..=MIB).contains(&most), "{most} bytes");
    assert_eq!(tables.used_bytes(), 0);
}

#[test]
fn tables_are_behind_before_a_commit_stalls_and_recover_without_further_commits() {
    let node = TestNode::new(MIB);
    let mut commits = (0..60).flat_map(|nth| (1..=12).map(move |group| (nth, GroupId(group))));
    while !node.tables.is_behind() {
        let (nth, group) = commits.next().unwrap();
        node.tables.commit(group, events(nth * 10..nth * 10 + 10, Some(&[7; 500])), applied(nth)).unwrap();
    }
    assert_eq!(node.tables.store.stalls.load(Relaxed), 0);
    for nth in 60..63 {
        let group = GroupId(nth as u32 - 59);
        node.tables.commit(group, events(nth * 10..nth * 10 + 50, Some(&[7; 500])), applied(nth)).unwrap();
    }
    let writes = (0..12).take_while(|_| node.tables.is_behind()).inspect(|_| node.jobs.run()).count();
    assert!((2..12).contains(&writes), "{writes} writes");
}

#[test]
fn backlog_goes_to_disk_while_a_flush_waits() {
    let node = TestNode::new(MIB);
    node.tables.commit(GROUP, events(0..10, Some(b"row")), applied(1)).unwrap();
    let tables = Arc::clone(&node.tables);
    let backlog = move || {
        let (done, written) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            // Three times the limit.
            for nth in 1..=300 {
                tables.commit(GROUP, events(nth * 10..nth * 10 + 10, Some(&[7; 500])), applied(nth + 1)).unwrap();
            }
            done.send(()).unwrap();
        });
        written.recv_timeout(std::time::Duration::from_secs(60)).expect("commits wait for the flush");
    };
    node.disk.during_flush.block(TaskKind::Maintenance, Box::new(backlog));
    assert_eq!(node.tables.flush(GROUP).unwrap(), applied(1), "later commits may not be on disk");
    assert_eq!(count_events(&*node.tables.view(GROUP).unwrap(), 0), 3_010);
    node.tables.flush_changed().unwrap();
    assert_eq!(node.crash().tables.applied(GROUP).unwrap(), applied(301));
}

#[test]
fn views_are_consistent_while_other_threads_commit_and_write() {
    let node = TestNode::new(MIB / 8);
    let tables = &node.tables;
    tables.commit(GROUP, events(0..100, Some(b"row")), applied(0)).unwrap();
    std::thread::scope(|scope| {
        let done = Arc::new(());
        let (writing, reading) = (Arc::downgrade(&done), Arc::downgrade(&done));
        scope.spawn(move || {
            while writing.strong_count() > 0 {
                tables.write_all().unwrap();
                std::thread::yield_now();
            }
        });
        scope.spawn(move || {
            while reading.strong_count() > 0 {
                assert_eq!(count_events(&*tables.view(GROUP).unwrap(), 0), 100);
            }
        });
        for nth in 0..5_000 {
            let mut batch = events(nth..nth + 1, None);
            batch.changes.extend(events(nth + 100..nth + 101, Some(b"row")).changes);
            tables.commit(GROUP, batch, applied(nth)).unwrap();
        }
    });
}

#[test]
fn failed_write_keeps_rows_readable_and_fails_later_commits_and_flushes() {
    let node = TestNode::new(MIB);
    node.tables.commit(GROUP, events(0..400, Some(b"row")), applied(1)).unwrap();
    node.disk.is_full.store(true, Relaxed);
    node.jobs.run();
    node.disk.is_full.store(false, Relaxed);
    let error = node.tables.commit(GROUP, events(400..401, Some(b"row")), applied(2)).unwrap_err();
    assert_eq!(node.tables.flush(GROUP), Err(error));
    assert_eq!(count_events(&*node.tables.view(GROUP).unwrap(), 0), 400);
}

#[test]
fn archive_family_exists_only_with_archived_events_and_is_dropped_with_its_generation() {
    let (source, node) = (TestNode::new(MIB), TestNode::new(MIB));
    let has_family = |node: &TestNode, generation| {
        node.disk.database.db.cf_handle(&Family::Archive.name(GROUP, generation)).is_some()
    };
    source.tables.commit(GROUP, events(0..9, Some(b"row")), applied(1)).unwrap();
    node.install_from(&source);
    assert!(!has_family(&source, 1) && !has_family(&node, 2));
    let keys = (0..9).flat_map(|n| [key(Table::ArchiveEvents, &[1, 1, n]), key(Table::ArchiveMinutes, &[1, n])]);
    let changes = keys.map(|key| (key, Some(Bytes::from(vec![1; MIB / 4])))).collect();
    source.tables.commit(GROUP, Batch { changes }, applied(2)).unwrap();
    node.install_from(&source);
    node.install_from(&source);
    assert!(has_family(&source, 1) && !has_family(&node, 3) && has_family(&node, 4));
    let node = node.crash();
    for table in [Table::Events, Table::ArchiveEvents, Table::ArchiveMinutes] {
        assert_eq!(node.tables.view(GROUP).unwrap().scan(&Range::all(table, []), 99).unwrap().len(), 9);
    }
}

#[test]
fn torn_last_flush_of_one_or_both_families_is_undone_as_a_whole() {
    for table in [Table::Events, Table::ArchiveEvents] {
        let node = TestNode::new(MIB);
        let db = &node.disk.database.db;
        let path = manifest::read(db.path()).unwrap().unwrap().path;
        let row = |n| key(table, &[1, 1, n]);
        let starts = [1, 2].map(|n| {
            node.tables.commit(GROUP, Batch { changes: vec![(row(n), Some(Bytes::new()))] }, applied(n)).unwrap();
            node.tables.write_all().unwrap();
            // A compaction would add its own record to the manifest.
            for family in node.disk.database.families(GROUP, 1).unwrap() {
                db.set_options_cf(&family, &[("disable_auto_compactions", "true")]).unwrap();
            }
            let start = std::fs::read(&path).unwrap().len();
            node.tables.flush(GROUP).unwrap();
            start
        });
        let whole = std::fs::read(&path).unwrap();
        let [earlier, last] = starts.map(|start| {
            let mut torn = whole.clone();
            torn[start..start + 16].fill(0);
            std::fs::write(&path, torn).unwrap();
            manifest::read(db.path())
        });
        assert!(earlier.is_err());
        assert_eq!(last.unwrap().unwrap().damage.unwrap().position, starts[1] as u64);
        // One family's flush is complete with its first record; that of both only with the last.
        let cut = if table == Table::Events { starts[1] + 16 } else { whole.len() - 1 };
        std::fs::write(&path, &whole[..cut]).unwrap();
        let node = node.crash();
        assert_eq!(node.tables.applied(GROUP), Ok(applied(1)));
        assert_eq!([1, 2].map(|n| node.tables.view(GROUP).unwrap().get(&row(n)).unwrap().is_some()), [true, false]);
    }
}
