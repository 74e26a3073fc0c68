//! Tests recovery of the segment log on real files, and the conversion from RocksDB.

use super::*;
use crate::raftlog::format::{self, LogFormat};

const SEGMENT: &str = "log/000000000001.segment";

/// Creates the data folder of a stopped node whose entries were synced one by one. Also returns the marker as it was
/// before the first entry.
fn stopped(entries: u64) -> (TempDir, Vec<u8>) {
    let folder = tempfile::tempdir().unwrap();
    format::create_segment_log(&folder.path().join("log")).unwrap();
    let node = start(folder.path()).unwrap();
    let marker = fs::read(folder.path().join("synced")).unwrap();
    (0..entries).for_each(|index| node.append(index..index + 1));
    drop(node);
    // Remove the zeros after the records, so that damage hits a record.
    let end = InspectedLog::read(&folder.path().join("log")).unwrap().end().unwrap().clone();
    fs::OpenOptions::new().write(true).open(end.file).unwrap().set_len(end.position).unwrap();
    (folder, marker)
}

fn copy_of(folder: &TempDir) -> TempDir {
    let copied = tempfile::tempdir().unwrap();
    copy(folder.path(), copied.path());
    copied
}

fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let entries = ["", "log", "tables"].into_iter().flat_map(|part| fs::read_dir(folder.join(part)).unwrap());
    entries.map(|entry| entry.unwrap().path()).map(|path| (path.clone(), fs::read(path).unwrap_or_default())).collect()
}

#[test]
fn damage_before_the_marker_changes_nothing_until_the_loss_is_accepted() {
    let ((whole, _), mut rng) = (stopped(100), TestRng(5));
    for _ in 0..10 {
        let folder = copy_of(&whole);
        let path = folder.path().join(SEGMENT);
        let what = damage_file(&path, 2_000, &mut rng);
        let before = contents(folder.path());
        let error = start(folder.path()).err().unwrap();
        assert!(matches!(&error, Error::MissingAfter { place, .. } if place.file == path), "{what}: {error}");
        assert!(error.is_loss() && contents(folder.path()) == before, "{what}: {error}");
        let node = start_as(folder.path(), OWNER, true, false).unwrap();
        let left = node.indexes().len() as u64;
        node.append(left..left + 1);
        drop(node);
        assert_eq!(start(folder.path()).unwrap().indexes(), (0..=left).collect::<Vec<_>>(), "{what}");
    }
    fs::remove_file(whole.path().join(SEGMENT)).unwrap();
    let error = start(whole.path()).err().unwrap();
    assert!(error.is_loss() && error.to_string().contains(SEGMENT), "{error}");
}

#[test]
fn damage_after_the_marker_is_a_loss_unless_it_is_in_the_last_write() {
    let (folder, marker) = stopped(20);
    fs::write(folder.path().join("synced"), marker).unwrap();
    let whole = fs::read(folder.path().join(SEGMENT)).unwrap();
    let start_damaged_at = |offset: usize| {
        let mut bytes = whole.clone();
        bytes[offset] ^= 1;
        fs::write(folder.path().join(SEGMENT), bytes).unwrap();
        start(folder.path())
    };
    let error = start_damaged_at(whole.len() / 2).err().unwrap();
    assert!(error.to_string().contains("has lost records that were synced"), "{error}");
    assert_eq!(start_damaged_at(whole.len() - 1).unwrap().indexes().len(), 19);
}

#[test]
fn conversion_keeps_everything_and_survives_interruption() {
    let old = settled(50);
    let node = start(old.path()).unwrap();
    node.apply(20);
    node.logs.purge(ONE, 9, record(9).id).unwrap();
    node.logs.save_committed(ONE, Some(record(30).id)).unwrap();
    node.logs.save_vote(ONE, Bytes::from_static(b"vote"), Box::new(|_| ())).unwrap();
    let state = node.logs.state(ONE).unwrap();
    drop(node);
    let check = |folder: &TempDir, expected: LogFormat| {
        let node = start(folder.path()).unwrap();
        assert_eq!(format::of(&folder.path().join("log")).unwrap(), Some(expected));
        assert_eq!(node.logs.state(ONE).unwrap(), state);
        assert_eq!(node.logs.read(ONE, 0, 99, usize::MAX).unwrap(), (10..50).map(record).collect::<Vec<_>>());
    };
    let converted = copy_of(&old);
    format::convert(&converted.path().join("log")).unwrap();
    let segment = fs::read(converted.path().join(SEGMENT)).unwrap();
    for written in [0, 3_000, segment.len()] {
        let folder = copy_of(&old);
        let log = folder.path().join("log");
        fs::write(folder.path().join(SEGMENT), &segment[..written]).unwrap();
        fs::write(log.join("CURRENT.new"), "basc").unwrap();
        check(&folder, LogFormat::RocksDb);
        format::convert(&log).unwrap();
        // Only some of the old files were deleted.
        fs::remove_file(file(&log, "MANIFEST")).unwrap();
        check(&folder, LogFormat::Segments);
        assert!(RocksDisk::open(&log).is_err() && format::convert(&log).is_err(), "RocksDB must refuse the folder");
        check(&folder, LogFormat::Segments);
        assert_eq!(fs::read_dir(&log).unwrap().count(), 2, "only `CURRENT` and the segment remain");
    }
}
