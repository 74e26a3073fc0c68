//! Tests tables and snapshots on RocksDB against the in-memory model.

use std::path::Path;
use std::sync::Arc;

use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_model::uid::GroupId;
use bascule_ports::snapshots::{Cursor, Snapshots};
use bascule_statemachine::key::{Key, Part, Range};
use bascule_statemachine::overlay::InMemory;
use bascule_statemachine::ports::tables::{AppliedState, Batch, Read, Tables};
use bascule_statemachine::table_ids::Table;
use bytes::Bytes;
use proptest::prelude::*;

use crate::encryption::toy::FakeCipher;
use crate::keys;
use crate::limits::CHUNK_BYTES;
use crate::raftlog::simulated::SimulatedDisk;
use crate::raftlog::{Disk, DiskOp};
use crate::tables::{Compression, Database, no_log};

const ONE: GroupId = GroupId(1);

pub(crate) struct Threads;

impl Spawn for Threads {
    fn spawn(&self, _: TaskKind, _: PortFuture<'static, ()>) {}
    fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
        drop(std::thread::Builder::new().spawn(work));
    }
}

fn open(folder: &Path, switch: &SimulatedDisk) -> Arc<Database> {
    Arc::new(Database::open(folder, Arc::new(switch.clone()), Arc::new(FakeCipher), Compression::Off).unwrap())
}

fn applied(number: u8) -> AppliedState {
    AppliedState { log_id: Bytes::from(vec![number]), membership: Bytes::from_static(b"members") }
}

fn put(database: &Database, key: Key, row: &'static [u8], number: u8) {
    let batch = Batch { changes: vec![(key, Some(Bytes::from_static(row)))] };
    database.commit(ONE, batch, applied(number)).unwrap();
}

fn event(number: u64) -> Key {
    Key::new(Table::Events, [Part::Number(number)])
}

fn changes() -> impl Strategy<Value = Vec<(u64, u64, Option<u8>)>> {
    proptest::collection::vec((0..4_u64, 0..6_u64, proptest::option::of(any::<u8>())), 0..40)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]
    #[test]
    fn tables_equal_the_model(changes in changes(), prefix in 0..4_u64, from in 0..7_u64, to in 0..7_u64, limit in 0..9_usize) {
        let folder = tempfile::tempdir().unwrap();
        let switch = SimulatedDisk::default();
        let mut model = InMemory::default();
        {
            let database = open(folder.path(), &switch);
            for (a, b, row) in changes {
                let row = row.map(|byte| Bytes::from(vec![byte]));
                let keys = [Key::new(Table::Refs, [a.into(), b.into()]), Key::new(Table::Queues, ["account".into(), format!("q{a}{b}").as_str().into()])];
                let batch = Batch { changes: keys.map(|key| (key, row.clone())).into() };
                model.write(batch.clone());
                database.commit(ONE, batch, applied(1)).unwrap();
            }
        }
        let database = open(folder.path(), &switch);
        let view = database.view(ONE).unwrap();
        let range = Range { from: Some(from), to: Some(to), ..Range::all(Table::Refs, [prefix]) };
        for range in [range, Range::all(Table::Refs, [prefix]), Range::all(Table::Refs, [])] {
            prop_assert_eq!(view.scan(&range, limit).unwrap(), model.scan(&range, limit).unwrap());
        }
        let mut named = view.scan(&Range::all(Table::Queues, []), usize::MAX).unwrap();
        named.sort();
        prop_assert_eq!(named, model.scan(&Range::all(Table::Queues, []), usize::MAX).unwrap());
        for (key, row) in model.rows() {
            prop_assert_eq!(view.get(key).unwrap(), Some(row.clone()));
        }
    }
}

#[test]
fn every_flipped_byte_of_a_row_is_an_error() {
    let folder = tempfile::tempdir().unwrap();
    let database = open(folder.path(), &SimulatedDisk::default());
    for key in [event(1), Key::new(Table::Queues, ["account".into(), "queue".into()])] {
        put(&database, key.clone(), b"row", 1);
        let (family, at) = (database.current(ONE).unwrap(), keys::physical(&key, &FakeCipher));
        let whole = database.db.get_cf(&family, &at).unwrap().unwrap();
        for place in 0..whole.len() {
            let mut other = whole.clone();
            other[place] ^= 0x11;
            database.db.put_cf_opt(&family, &at, other, &no_log()).unwrap();
            let view = database.view(ONE).unwrap();
            assert!(view.get(&key).is_err(), "byte {place}");
            assert!(view.scan(&Range::all(key.table, []), 9).is_err(), "byte {place}");
        }
        database.db.put_cf_opt(&family, &at, whole, &no_log()).unwrap();
    }
}

#[test]
fn snapshot_installs_completely_or_keeps_the_old_rows() {
    let (a, b, switch) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap(), SimulatedDisk::default());
    let from = open(a.path(), &SimulatedDisk::default());
    put(&from, event(1), b"one", 1);
    assert_eq!(from.flush(ONE).unwrap(), applied(1));
    let pinned = Arc::clone(&from).pin(ONE, &Threads).unwrap();
    put(&from, event(2), b"two", 2);
    assert_eq!(*pinned.applied(), applied(1));
    let (chunk, after) = pinned.chunk(&Cursor::new()).unwrap().unwrap();
    assert_eq!(pinned.chunk(&after).unwrap(), None);
    let all = Range::all(Table::Events, []);
    {
        let to = open(b.path(), &switch);
        put(&to, event(9), b"old", 7);
        let mut install = Arc::clone(&to).install(ONE).unwrap();
        let mut bad = chunk.to_vec();
        bad[20] ^= 1;
        assert!(install.chunk(bad.into()).is_err());
        assert!(Arc::clone(&to).install(ONE).is_err());
        drop(install);
        // Simulate a crash during a snapshot installation.
        to.create(ONE, to.generation(ONE).unwrap() + 1).unwrap();
    }
    let to = open(b.path(), &switch);
    assert_eq!(to.applied(ONE).unwrap(), applied(7));
    assert!(Arc::clone(&to).install(ONE).unwrap().finish(applied(1)).is_err());
    let mut install = Arc::clone(&to).install(ONE).unwrap();
    install.chunk(chunk).unwrap();
    install.finish(applied(1)).unwrap();
    drop(to);
    let to = open(b.path(), &switch.cut(0));
    assert_eq!(to.applied(ONE).unwrap(), applied(1));
    assert_eq!(to.view(ONE).unwrap().scan(&all, 9).unwrap(), [(event(1), Bytes::from_static(b"one"))]);
}

#[test]
fn snapshot_resumes_after_the_received_chunks() {
    let (a, b) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (from, to) = (open(a.path(), &SimulatedDisk::default()), open(b.path(), &SimulatedDisk::default()));
    let rows: Vec<_> = (1..=40).map(|number| (event(number), Bytes::from(vec![7; 100_000]))).collect();
    let changes = rows.iter().map(|(key, row)| (key.clone(), Some(row.clone()))).collect();
    from.commit(ONE, Batch { changes }, applied(1)).unwrap();
    let pinned = Arc::clone(&from).pin(ONE, &Threads).unwrap();
    let mut install = Arc::clone(&to).install(ONE).unwrap();
    let mut count = 0;
    while let Some((chunk, after)) = pinned.chunk(&install.cursor()).unwrap() {
        assert!(chunk.len() <= CHUNK_BYTES, "{}", chunk.len());
        // Later writes are not in the snapshot, and a repeated request returns the same chunk.
        put(&from, event(count + 2), b"changed", 2);
        assert_eq!(pinned.chunk(&install.cursor()).unwrap().unwrap(), (chunk.clone(), after.clone()));
        if !install.is_complete()
            && let Some((next, _)) = pinned.chunk(&after).unwrap()
        {
            assert!(install.chunk(next).is_err(), "one was left out");
        }
        install.chunk(chunk.clone()).unwrap();
        assert!(install.chunk(chunk).is_err(), "one came twice");
        assert_eq!(install.cursor(), after);
        count += 1;
    }
    assert_eq!((count, install.is_complete()), (4, true));
    install.finish(applied(1)).unwrap();
    assert_eq!(to.view(ONE).unwrap().scan(&Range::all(Table::Events, []), 99).unwrap(), rows);
    for cursor in [&b"short"[..], b"\0\0\0\0\0\0\0\x01\0"] {
        assert!(pinned.chunk(&Cursor::from_static(cursor)).is_err(), "{cursor:?}");
    }
    // An empty group also has one chunk.
    let pinned = to.pin(GroupId(2), &Threads).unwrap();
    let mut install = from.install(GroupId(2)).unwrap();
    let (chunk, after) = pinned.chunk(&install.cursor()).unwrap().unwrap();
    install.chunk(chunk).unwrap();
    assert_eq!((install.is_complete(), pinned.chunk(&after).unwrap()), (true, None));
}

#[test]
fn names_are_not_stored_in_plain_text() {
    let folder = tempfile::tempdir().unwrap();
    let database = open(folder.path(), &SimulatedDisk::default());
    let key = Key::new(Table::Queues, ["recognisable-account".into(), "recognisable-queue".into()]);
    put(&database, key, b"recognisable-row", 1);
    put(&database, event(1), b"visible-frame", 2);
    database.flush(ONE).unwrap();
    let has = |needle: &[u8]| {
        let files = std::fs::read_dir(folder.path()).unwrap().map(|file| std::fs::read(file.unwrap().path()).unwrap());
        files.map(|bytes| bytes.windows(needle.len()).filter(|part| *part == needle).count()).sum::<usize>()
    };
    assert_eq!(has(b"recognisable"), 0);
    assert!(has(b"visible-frame") > 0, "the search itself finds what is there");
}

#[test]
fn log_is_synced_before_an_applied_index_reaches_the_database() {
    let (folder, log) = (tempfile::tempdir().unwrap(), SimulatedDisk::default());
    let database = open(folder.path(), &log);
    let entry = |term: u8| vec![DiskOp::Put(b"entry".to_vec(), vec![term])];
    log.write(entry(1)).unwrap();
    log.sync().unwrap();
    // A follower replaces an entry, and applies the new one before its own sync.
    log.write(entry(2)).unwrap();
    put(&database, event(1), b"row", 2);
    // From now on, RocksDB may flush by itself.
    assert_eq!(log.cut(0).get(b"entry").unwrap(), Some(Bytes::from_static(&[2])));
    log.fail_sync();
    assert!(database.commit(ONE, Batch::default(), applied(3)).is_err());
    assert_eq!(database.applied(ONE).unwrap(), applied(2));
    assert!(database.failure().is_some());
}
