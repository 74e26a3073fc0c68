//! Tests what a crash leaves after column families were created, written or dropped while RocksDB made a flush wait.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use bascule_model::uid::GroupId;
use bascule_ports::snapshots::Snapshots;
use bascule_statemachine::key::Key;
use bascule_statemachine::ports::tables::{Batch, TableError, Tables};
use bascule_statemachine::table_ids::Table;
use bytes::Bytes;

use super::node::{GROUP, TestNode, applied, key, meta};
use super::{MIB, events};
use crate::families::Family;
use crate::tables::Database;
use crate::tests::Threads;

const OTHER: GroupId = GroupId(2);
const LIMIT: Duration = Duration::from_secs(20);

type Outcome = Receiver<Result<(), TableError>>;

/// The calls that make RocksDB flush, in each case while it waits for `GROUP`.
#[derive(Debug, Clone, Copy)]
enum Cause {
    Flush,
    Reclaim,
}

/// Each cause with a group whose rows it flushes.
const CASES: [(Cause, GroupId); 3] = [(Cause::Flush, GROUP), (Cause::Reclaim, GROUP), (Cause::Reclaim, OTHER)];

fn in_background(work: impl FnOnce() -> Result<(), TableError> + Send + 'static) -> Outcome {
    let (done, outcome) = channel();
    std::thread::spawn(move || done.send(work()));
    outcome
}

fn set_option(database: &Database, group: GroupId, name: &str, value: &str) {
    database.db.set_options_cf(&database.current(group).unwrap(), &[(name, value)]).unwrap();
}

/// Applies entries 1 and 2, and makes the group's next flush wait where it would wait for a compaction: level 0 is due
/// for one, and one more memtable to flush would stall writes.
fn stall_flushes(node: &TestNode, group: GroupId) {
    set_option(&node.disk.database, group, "disable_auto_compactions", "true");
    node.tables.commit(group, events(0..1, Some(b"row")), applied(1)).unwrap();
    node.tables.flush(group).unwrap();
    set_option(&node.disk.database, group, "level0_file_num_compaction_trigger", "1");
    set_option(&node.disk.database, group, "max_write_buffer_number", "1");
    node.tables.commit(group, events(1..2, Some(b"row")), applied(2)).unwrap();
    node.tables.write_all().unwrap();
}

/// Starts a flush, and returns when RocksDB has logged that it waits.
fn start_waiting(node: &TestNode, group: GroupId, cause: Cause) -> Outcome {
    let (tables, database) = (Arc::clone(&node.tables), Arc::clone(&node.disk.database));
    let outcome = in_background(move || match cause {
        Cause::Flush => tables.flush(group).map(drop),
        Cause::Reclaim => database.reclaim(u64::MAX),
    });
    let database = &node.disk.database;
    let waits = (0..2_000).any(|nth| {
        std::thread::sleep(Duration::from_millis(5));
        // RocksDB buffers its log, and writes it out when an option changes.
        set_option(database, group, "max_sequential_skip_in_iterations", &(8 + nth).to_string());
        std::fs::read_to_string(database.db.path().join("LOG")).unwrap().contains("waiting on stall conditions")
    });
    assert!(waits, "{cause:?} does not wait");
    outcome
}

fn finish_waiting(node: &TestNode, flush: &Outcome) {
    assert!(flush.try_recv().is_err(), "the flush ended too early");
    set_option(&node.disk.database, GROUP, "max_write_buffer_number", "2");
    flush.recv_timeout(LIMIT).unwrap().unwrap();
}

fn archived() -> Key {
    key(Table::ArchiveEvents, &[1, 2, 3])
}

/// Applies an entry with one row, and writes it to the database.
fn write_row(node: &TestNode, group: GroupId, row: Key, index: u64) -> Outcome {
    let tables = Arc::clone(&node.tables);
    let changes = vec![(row, Some(Bytes::from_static(b"row"))), meta(9)];
    in_background(move || tables.commit(group, Batch { changes }, applied(index)).and_then(|()| tables.write_all()))
}

/// Returns whether a crash leaves the applied index 4, and whether it leaves the archived event of that entry.
fn survivors(node: &TestNode, group: GroupId) -> (bool, bool) {
    let tables = node.crash().tables;
    let has_event = tables.view(group).unwrap().get(&archived()).unwrap().is_some();
    (tables.applied(group).unwrap() == applied(4), has_event)
}

fn stalled_node() -> TestNode {
    let node = TestNode::new(MIB);
    node.tables.commit(OTHER, events(0..1, Some(b"row")), applied(1)).unwrap();
    stall_flushes(&node, GROUP);
    node
}

#[test]
fn first_archived_event_is_written_during_the_wait_and_flushed_with_its_applied_index() {
    for (cause, group) in CASES {
        let node = stalled_node();
        node.disk.database.read_level_with(|_| Family::Archive.level());
        let flush = start_waiting(&node, GROUP, cause);
        write_row(&node, group, archived(), 4).recv_timeout(LIMIT).expect("the write waits for the flush").unwrap();
        finish_waiting(&node, &flush);
        assert_eq!(survivors(&node, group), (true, true), "{cause:?}, {group}");
    }
}

#[test]
fn unexpected_archived_event_waits_for_a_flush_that_would_leave_it_out() {
    for (cause, group) in CASES {
        let node = stalled_node();
        let flush = start_waiting(&node, GROUP, cause);
        let other_row = write_row(&node, group, key(Table::Events, &[2]), 3);
        other_row.recv_timeout(LIMIT).expect("other rows wait for the flush").unwrap();
        let family = node.disk.database.db.cf_handle(&Family::Archive.name(group, 1));
        assert!(family.is_none(), "a build of feature level 0 cannot open the database");
        let write = write_row(&node, group, archived(), 4);
        // Give a write that does not wait the time to reach the database.
        let early = write.recv_timeout(Duration::from_millis(100));
        finish_waiting(&node, &flush);
        early.or_else(|_| write.recv_timeout(LIMIT)).unwrap().unwrap();
        let (has_index, has_event) = survivors(&node, group);
        assert_eq!(has_index, has_event, "{cause:?}, {group}");
        node.tables.flush(group).unwrap();
        assert_eq!(survivors(&node, group), (true, true), "{cause:?}, {group}");
    }
}

#[test]
fn flush_succeeds_if_a_snapshot_replaces_its_rows_during_the_wait() {
    // The control group has no buffer, whose lock would keep the two apart.
    let (node, source, group) = (TestNode::new(MIB), TestNode::new(MIB), GroupId::CONTROL);
    source.tables.commit(group, events(0..9, Some(b"new")), applied(9)).unwrap();
    let snapshot = Arc::clone(&source.tables).pin(group, &Threads).unwrap();
    stall_flushes(&node, group);
    let flush = start_waiting(&node, group, Cause::Flush);
    let mut sink = Arc::clone(&node.tables).install(group).unwrap();
    sink.chunk(snapshot.chunk(&sink.cursor()).unwrap().unwrap().0).unwrap();
    sink.finish(applied(9)).unwrap();
    flush.recv_timeout(LIMIT).unwrap().unwrap();
    assert_eq!(node.disk.database.failure(), None);
    assert_eq!(node.crash().tables.applied(group).unwrap(), applied(9));
}
