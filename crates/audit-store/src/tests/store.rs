//! Tests of the whole store, with its threads.

use std::time::{Duration, Instant};

use bascule_audit::attributes::Parsed;
use bascule_audit::reader::LogReader;
use bascule_audit::record::Log::{Data, Management};
use bascule_audit::recorder::{Priority, Recorder};

use super::*;
use crate::limits::QUEUE_LIMIT_BYTES;
use crate::{AuditStore, Health, Options};

const OPTIONS: Options =
    Options { node: NodeId(1), management_retention_ms: 800, data_retention_ms: 1 << 40, data_limit_bytes: 1 << 30 };

fn start(folder: &FaultyFolder) -> (AuditStore, Arc<Ambient>) {
    let ambient = Arc::new(Ambient::default());
    let folders: [Arc<dyn Folder>; 2] = [Arc::new(folder.clone()), Arc::new(SimulatedFolder::default())];
    (AuditStore::on(folders, OPTIONS, cipher(1), ambient.clone(), ambient.clone()).unwrap(), ambient)
}

fn start_in(dir: &tempfile::TempDir) -> io::Result<Arc<AuditStore>> {
    let ambient = Arc::new(Ambient::default());
    AuditStore::open(&dir.path().join("audit"), OPTIONS, cipher(1), ambient.clone(), ambient)
}

#[track_caller]
fn wait_until(mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(start.elapsed() < Duration::from_secs(60));
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[tokio::test]
async fn a_record_is_synced_without_a_request_and_wakes_readers() {
    let (store, _) = start(&FaultyFolder::default());
    for size in 0..2 {
        store.append(&Record { data_event: true, ..record(size) });
        tokio::time::timeout(Duration::from_secs(30), store.wait_for_more(Data, size)).await.unwrap();
        assert_eq!((store.head(Data).size, store.head(Management).size), (size + 1, 0));
    }
}

#[test]
fn waiting_callers_share_a_sync() {
    let folder = FaultyFolder::default();
    let (store, _) = start(&folder);
    let syncs = || store.handle(Management).queue.syncs.load(Relaxed);
    let (before, stalled_disk) = (syncs(), folder.last_write.lock());
    let (done, results) = std::sync::mpsc::channel();
    for number in 0..50 {
        let done = done.clone();
        store.append(&record(number));
        store.handle(Management).queue.when_synced(Box::new(move |result| done.send(result).unwrap()));
    }
    assert!(results.try_recv().is_err() && store.head(Management).size == 0);
    drop(stalled_disk);
    assert!(results.iter().take(50).all(|result| result.is_ok()));
    assert!(syncs() - before <= 2);
    assert_holds(&open(&cut_power(&folder.inner, 1)).unwrap(), 0..50);
}

#[test]
fn records_survive_a_failed_sync() {
    let folder = FaultyFolder::default();
    let (store, _) = start(&folder);
    folder.failing.store(true, Relaxed);
    for number in 0..3 {
        store.append(&record(number));
        store.sync_all().unwrap_err();
    }
    store.admit(Management, Priority::Recovery).unwrap_err();
    assert_eq!((store.head(Management).size, store.health(Data)), (0, Health::Ok));
    folder.failing.store(false, Relaxed);
    wait_until(|| store.sync_all().is_ok());
    assert_holds(&open(&cut_power(&folder.inner, 1)).unwrap(), 0..3);
}

#[test]
fn a_full_disk_refuses_calls_in_two_stages_until_retention_frees_it() {
    let folder = FaultyFolder::default();
    let (store, clock) = start(&folder);
    store.append(&record(0));
    store.sync_all().unwrap();
    clock.0.store(500, Relaxed);
    wait_until(|| folder.size(FileName::Segment(1)).is_ok_and(|size| size > 1 << 20));
    folder.full.store(true, Relaxed);
    let (mut size, mut in_reserve) = (1, 0);
    while store.sync_all().is_ok() {
        assert_eq!(store.admit(Management, Priority::Recovery), Ok(()));
        in_reserve += usize::from(store.admit(Management, Priority::Normal).is_err());
        (size..size + 200).for_each(|number| store.append(&record(number)));
        size += 200;
    }
    assert!(in_reserve > 5);
    assert_eq!(store.health(Management), Health::Failed("the disk is full".into()));
    clock.0.store(900, Relaxed);
    wait_until(|| store.admit(Management, Priority::Normal).is_ok());
    store.close();
    let head = open(&cut_power(&folder.inner, 1)).unwrap().snapshot().head();
    assert_eq!((head.first, head.size, head.root), (1, size, tree(size).root()));
}

#[test]
fn a_store_opens_on_a_full_disk_and_limits_its_queue() {
    let folder = FaultyFolder::default();
    folder.full.store(true, Relaxed);
    let (store, _) = start(&folder);
    store.admit(Management, Priority::Recovery).unwrap_err();
    let parameters = " ".repeat(50_000);
    (0..1_500).for_each(|number| store.append(&Record { parameters: &parameters, ..record(number) }));
    let queue = &store.handle(Management).queue;
    assert!(store.is_backlogged() && queue.bytes() < QUEUE_LIMIT_BYTES + 60_000 && queue.dropped.load(Relaxed) > 0);
}

#[tokio::test]
async fn an_entry_is_recorded_once_unless_its_group_is_rewound() {
    let dir = tempfile::tempdir().unwrap();
    let mut compact = Vec::new();
    Record { data_event: true, ..record(0) }.encode(&mut compact);
    let records = [None, Some("NOT_FOUND"), None].map(|error| (compact.as_slice(), error));
    for (group, index, rewind, entries) in
        [(1, 9, 99, 1), (1, 9, 9, 1), (2, 3, 99, 2), (1, 8, 7, 2), (1, 7, 99, 2), (1, 8, 99, 3)]
    {
        let store = start_in(&dir).unwrap();
        store.append_applied(group, index, &mut records.into_iter());
        store.rewind(&[(group, rewind)]).unwrap();
        assert_eq!((store.head(Management).size, store.head(Data).size), (entries, 2 * entries));
    }
    let batch = start_in(&dir).unwrap().read(Management, Filter::default(), 1, 1).await.unwrap();
    let Parsed { error_code, additional_event_data: added, .. } = Parsed::from_json(&batch.records[0].json).unwrap();
    assert_eq!((error_code.as_str(), added.raft_group, added.raft_index), ("NOT_FOUND", Some(2), Some(3)));
}

#[tokio::test]
async fn a_folder_has_one_writer_and_closing_loses_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let store = start_in(&dir).unwrap();
    assert!(start_in(&dir).err().unwrap().to_string().contains("another process"));
    store.append(&record(0));
    assert_eq!(store.lookup(Management, Filter::default(), None, 9).await.unwrap().records[0].json, json(0));
    store.append(&record(1));
    store.close();
    store.append(&record(2));
    store.sync(Management).await.unwrap_err();
    assert_eq!(start_in(&dir).unwrap().head(Management).root, tree(2).root());
}

#[test]
fn deleting_the_open_segment_stops_the_log_and_leaves_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let store = start_in(&dir).unwrap();
    std::fs::remove_file(dir.path().join("audit/management/000000000000.segment")).unwrap();
    store.append(&record(0));
    store.sync_all().unwrap_err();
    drop(store);
    assert_eq!(start_in(&dir).unwrap().head(Management).gaps, [0]);
}
