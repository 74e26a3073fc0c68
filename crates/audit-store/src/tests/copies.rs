//! Tests of copies, repairs and gaps, on real files.

use std::fs;
use std::path::Path;

use bascule_audit::reader::{LogReader, ReadError};
use bascule_audit::record::Log::Management;
use bascule_audit::recorder::Recorder;
use tempfile::TempDir;

use super::*;
use crate::{AuditFolder, AuditStore, LogFolder, LogId, Options, Source, StoppedLogs, inspect};

const ID: LogId = LogId { node: NodeId(1), log: Management };
/// A segment is closed after an eighth of this.
const RETENTION_MS: u64 = 8_000_000;

/// The node that writes the log.
struct Owner {
    store: Arc<AuditStore>,
    log: Arc<LogFolder>,
    clock: Arc<Ambient>,
}

impl Owner {
    fn open(dir: &TempDir) -> Self {
        let (clock, data_limit_bytes) = (Arc::new(Ambient::default()), 1 << 30);
        let options = Options {
            node: ID.node,
            management_retention_ms: RETENTION_MS,
            data_retention_ms: 1 << 40,
            data_limit_bytes,
        };
        let store = AuditStore::open(dir.path(), options, cipher(1), clock.clone(), clock.clone()).unwrap();
        Self { log: AuditFolder::new(dir.path(), &store, &cipher(1)).log(ID), store, clock }
    }

    /// Writes one block for each record.
    fn write(&self, numbers: Range<u64>) {
        for number in numbers {
            self.store.append(&record(number));
            self.store.sync_all().unwrap();
        }
    }

    /// Writes the segments 0 and 3, and the open segment 6, with three records each.
    fn filled(dir: &TempDir) -> Self {
        let owner = Self::open(dir);
        for first in [0, 3] {
            owner.write(first..first + 3);
            owner.clock.0.fetch_add(RETENTION_MS / 8, Relaxed);
            owner.settle();
        }
        owner.write(6..9);
        assert_eq!(owner.log.extent().unwrap().unwrap().end.segment, 6);
        owner
    }

    /// Waits for what the writer does after a sync.
    fn settle(&self) {
        self.store.rewind(&[(1, 0)]).unwrap();
        self.store.rewind(&[(1, 0)]).unwrap();
    }
}

fn source(log: &Arc<LogFolder>) -> Source {
    let log = Arc::clone(log);
    Box::new(move |place| log.read(place))
}

fn copy_in(dir: &TempDir) -> Arc<LogFolder> {
    AuditFolder::of_copies(dir.path(), &cipher(1)).log(ID)
}

fn catch_up(copy: &LogFolder, from: &Arc<LogFolder>) {
    copy.catch_up(&source(from), from.extent().unwrap().unwrap().first, NOW, &|| true).unwrap();
}

/// Returns the folders of a filled log and of its copy.
fn copied() -> (TempDir, TempDir) {
    let (own, other) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    catch_up(&copy_in(&other), &Owner::filled(&own).log);
    (own, other)
}

fn path(log: &LogFolder, segment: u64) -> PathBuf {
    log.files.folder.path(FileName::Segment(segment))
}

fn own_path(dir: &TempDir, segment: u64) -> PathBuf {
    dir.path().join(format!("management/{segment:012}.segment"))
}

fn flip_in(path: &Path, offset: usize) {
    let mut bytes = fs::read(path).unwrap();
    bytes[offset] ^= 1 << (offset % 8);
    fs::write(path, bytes).unwrap();
}

/// The length of a segment without the zeros at its end.
fn used(path: &Path) -> usize {
    fs::read(path).unwrap().iter().rposition(|byte| *byte != 0).unwrap() + 1
}

async fn numbers(reader: &dyn LogReader) -> Result<Vec<u64>, ReadError> {
    let (head, mut numbers) = (reader.head(Management), Vec::new());
    let mut next = head.first;
    while next < head.size {
        let batch = reader.read(Management, Filter::default(), next, 99).await?;
        numbers.extend(batch.records.iter().filter_map(|it| (0..99).find(|number| json(*number) == it.json)));
        next = batch.next;
    }
    Ok(numbers)
}

async fn assert_whole(reader: &dyn LogReader, size: u64, case: &str) {
    assert_eq!(numbers(reader).await, Ok(Vec::from_iter(0..size)), "{case}");
    assert_eq!(reader.head(Management).root, tree(size).root(), "{case}");
}

fn set_aside(dir: &TempDir) -> usize {
    fs::read_dir(dir.path().join("set-aside")).map_or(0, Iterator::count)
}

fn damage(dir: &TempDir) -> Vec<String> {
    inspect(dir.path(), ID.node, false, &cipher(1), &|| true).unwrap().damage
}

#[tokio::test]
async fn a_copy_follows_its_log_and_can_be_copied_again() {
    let [own, second, third] = [(); 3].map(|()| TempDir::new().unwrap());
    let (owner, copy) = (Owner::filled(&own), copy_in(&second));
    for size in 9..12 {
        catch_up(&copy, &owner.log);
        assert_eq!(copy.extent().unwrap(), owner.log.extent().unwrap());
        assert_whole(&copy.reader().unwrap(), size, "the copy").await;
        owner.write(size..size + 1);
    }
    catch_up(&copy_in(&third), &copy);
    assert_whole(&copy_in(&third).reader().unwrap(), 11, "the copy of the copy").await;
    assert_eq!([&own, &second, &third].map(damage), [(); 3].map(|()| Vec::<String>::new()));
    assert!(!String::from_utf8_lossy(&fs::read(path(&copy, 0)).unwrap()).contains("PutRule"));
}

#[tokio::test]
async fn any_damage_in_a_running_log_or_a_copy_is_found_and_repaired() {
    let (own, other) = copied();
    let (owner, copy) = (Owner::open(&own), copy_in(&other));
    for (dir, damaged, intact) in [(&own, &owner.log, &copy), (&other, &copy, &owner.log)] {
        for segment in [0, 3, 6] {
            let (path, size) = (path(damaged, segment), used(&path(damaged, segment)));
            for offset in (0..size).step_by(211).chain([size - 1]).map(Some).chain([None]) {
                let case = format!("{path:?} at {offset:?}");
                match offset {
                    Some(offset) => flip_in(&path, offset),
                    // A copy that lacks its last segment is only behind.
                    None if segment == 6 => continue,
                    None => fs::remove_file(&path).unwrap(),
                }
                assert!(damaged.scrub(&mut |_| true).unwrap());
                assert_eq!((damaged.damage().len(), damage(dir).len()), (1, 1), "{case}");
                assert_eq!(damaged.repair(&[source(intact)], NOW).unwrap(), 1, "{case}");
                assert_eq!(damage(dir), [""; 0], "{case}");
            }
        }
        assert_eq!(set_aside(dir), 3);
    }
    owner.write(9..10);
    assert_whole(&*owner.store, 10, "the log").await;
    assert_whole(&copy.reader().unwrap(), 9, "the copy").await;
}

#[tokio::test]
async fn segments_that_were_missing_at_the_start_are_read_after_their_repair() {
    let (own, other) = copied();
    [0, 3].into_iter().for_each(|segment| fs::remove_file(own_path(&own, segment)).unwrap());
    let owner = Owner::open(&own);
    for _ in 0..2 {
        assert!(numbers(&*owner.store).await.is_err());
        assert!(owner.log.needs_repair(NOW));
        assert_eq!(owner.log.repair(&[source(&copy_in(&other))], NOW).unwrap(), 1);
        owner.settle();
    }
    assert_whole(&*owner.store, 9, "the log").await;
}

#[tokio::test]
async fn two_damaged_copies_repair_each_other_and_other_damage_stays_reported() {
    let (own, other) = copied();
    let (owner, copy) = (Owner::open(&own), copy_in(&other));
    for (log, segment, offset) in [(&owner.log, 0, 10), (&copy, 0, 900), (&owner.log, 3, 400), (&copy, 3, 400)] {
        flip_in(&path(log, segment), offset);
    }
    owner.log.scrub(&mut |_| true).unwrap();
    assert_eq!(owner.log.repair(&[source(&copy)], NOW).unwrap(), 1);
    assert!(matches!(numbers(&*owner.store).await, Err(ReadError::Damaged { next: 6, .. })));
    assert!(owner.log.extent().unwrap().unwrap().is_damaged);
}

fn complete(own: &TempDir, copy: &Arc<LogFolder>) {
    let logs = StoppedLogs::lock(own.path(), ID.node, &cipher(1)).unwrap();
    logs.complete(Management, &source(copy), copy.extent().unwrap().unwrap(), NOW).unwrap();
}

#[tokio::test]
async fn a_start_repairs_the_open_segment_and_keeps_what_the_copy_lacks() {
    let (own, other) = copied();
    let (path, copied_bytes) = (own_path(&own, 6), used(&own_path(&own, 6)));
    Owner::open(&own).write(9..11);
    for offset in (0..copied_bytes).step_by(211) {
        flip_in(&path, offset);
        complete(&own, &copy_in(&other));
        let owner = Owner::open(&own);
        assert_whole(&*owner.store, 11, &offset.to_string()).await;
        assert_eq!(owner.store.head(Management).gaps, [0_u64; 0]);
    }
}

#[tokio::test]
async fn a_start_fetches_a_lost_log_and_reports_that_its_end_is_unknown() {
    for (lost, gaps) in [("management", &[9][..]), ("management/000000000006.segment", &[][..])] {
        let (own, other) = copied();
        let lost = own.path().join(lost);
        fs::remove_file(&lost).or_else(|_| fs::remove_dir_all(&lost)).unwrap();
        assert_eq!(damage(&own).len(), 1, "{lost:?}");
        complete(&own, &copy_in(&other));
        let (owner, copy) = (Owner::open(&own), copy_in(&other));
        owner.write(9..10);
        catch_up(&copy, &owner.log);
        assert_whole(&copy.reader().unwrap(), 10, &format!("{lost:?}")).await;
        assert_eq!((&copy.reader().unwrap().head(Management).gaps[..], set_aside(&other)), (gaps, 0));
    }
}

#[tokio::test]
async fn without_a_copy_a_start_keeps_the_intact_blocks_and_a_gap() {
    // How far into the open segment the damage is, in percent; the record that it takes; the gap.
    for (percent, lost, gap) in [(0, None, 6), (60, Some(7), 7), (99, Some(8), 8)] {
        let (own, other) = copied();
        flip_in(&own_path(&own, 6), used(&own_path(&own, 6)) * percent / 100);
        let expected: Vec<u64> = (0..10).filter(|number| Some(*number) != lost).collect();
        Owner::open(&own).write(9..10);
        let (owner, copy) = (Owner::open(&own), copy_in(&other));
        assert_eq!(numbers(&*owner.store).await.as_ref(), Ok(&expected), "{percent}");
        assert_eq!((owner.store.head(Management).gaps, set_aside(&own)), (vec![gap], 1));
        // A copy that comes back later keeps its version aside.
        catch_up(&copy, &owner.log);
        assert_eq!((numbers(&copy.reader().unwrap()).await, set_aside(&other)), (Ok(expected), 1));
    }
}

#[tokio::test]
async fn retention_applies_to_copies_and_to_what_was_set_aside() {
    let (_own, other) = copied();
    let copy = copy_in(&other);
    for (age_ms, first) in [(RETENTION_MS, 0), (RETENTION_MS + 1, 3), (2 * RETENTION_MS, 6)] {
        copy.expire(NOW.plus(age_ms), RETENTION_MS).unwrap();
        assert_eq!(numbers(&copy_in(&other).reader().unwrap()).await, Ok(Vec::from_iter(first..9)));
        assert_eq!((copy.segments().unwrap()[0], damage(&other).len()), (first, 0));
    }
    copy.set_aside(0, b"bytes", NOW).unwrap();
    let folder = AuditFolder::of_copies(other.path(), &cipher(1));
    for (age_ms, left) in [(RETENTION_MS, 1), (RETENTION_MS + 1, 0)] {
        folder.expire_set_aside(Management, NOW.plus(age_ms), RETENTION_MS).unwrap();
        assert_eq!(set_aside(&other), left);
    }
    folder.delete_copy(ID).unwrap();
    assert!(folder.logs().unwrap().is_empty());
}

#[tokio::test]
async fn an_exported_log_reads_the_same_under_another_key_and_name() {
    let ((own, other), restored) = (copied(), TempDir::new().unwrap());
    flip_in(&own_path(&own, 3), 400);
    let owner = Owner::open(&own);
    let (sources, end) = ([source(&owner.log), source(&copy_in(&other))], owner.log.extent().unwrap().unwrap().end);
    owner.write(9..10);
    assert!(!owner.log.export(&sources[..1], 3, end).unwrap().is_whole);
    let imported = AuditFolder::of_copies(restored.path(), &cipher(2)).log(LogId { node: NodeId(7), ..ID });
    let mut next = Some(0);
    while let Some(segment) = next {
        let portable = owner.log.export(&sources, segment, end).unwrap();
        assert!(portable.is_whole, "{segment}");
        imported.import(segment, portable.first, &portable.frames).unwrap();
        next = portable.next;
    }
    assert_whole(&imported.reader().unwrap(), 9, "the import").await;
    assert_eq!(inspect(restored.path(), ID.node, false, &cipher(2), &|| true).unwrap().damage, [""; 0]);
}

#[tokio::test]
async fn a_sealed_log_takes_no_more_records() {
    let dir = TempDir::new().unwrap();
    let owner = Owner::open(&dir);
    owner.store.append(&record(0));
    owner.store.seal();
    owner.write(1..2);
    assert!(owner.store.sync(Management).await.is_err());
    assert!(owner.store.admit(Management, bascule_audit::recorder::Priority::Normal).is_err());
    assert_whole(&*owner.store, 1, "the log").await;
}
