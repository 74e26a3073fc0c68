//! Tests the segment log against a model under power failures, I/O errors, damage and concurrent use.

use std::collections::BTreeMap;

use bascule_model::uid::GroupId;
use proptest::prelude::{ProptestConfig, any, proptest};

use super::{FileName, Folder, SegmentDisk, SimulatedFolder, SystemFolder};
use crate::error::Error;
use crate::limits::{SEGMENT_BUFFER_BYTES, SEGMENT_BYTES};
use crate::raftlog::layout::{self, COMMITTED, ENTRY, PURGED, VOTE};
use crate::raftlog::simulated::apply;
use crate::raftlog::state::binding;
use crate::raftlog::{Disk, DiskError, DiskOp};
use crate::record;
use crate::scrub::Verdict;
use crate::test_rng::TestRng;

const SMALL_BYTES: usize = 8_192;

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

fn key(group: u32, kind: u8, index: u64) -> Vec<u8> {
    layout::key(GroupId(group), kind, index)
}

fn entry(group: u32, index: u64, size: usize) -> DiskOp {
    let key = key(group, ENTRY, index);
    let value = record::write(&binding(&key), 0, &[&vec![size as u8 | 1; size]]);
    DiskOp::Put(key, value)
}

fn purge(group: u32, before: u64) -> DiskOp {
    DiskOp::DeleteRange(key(group, ENTRY, 0), key(group, ENTRY, before))
}

fn open(folder: impl Folder + 'static, segment_bytes: usize) -> SegmentDisk {
    let (disk, end) = SegmentDisk::open(folder, segment_bytes).unwrap();
    assert_eq!(end.damage, None, "{end:?}");
    disk.start_writing().unwrap();
    disk
}

fn scan(disk: &SegmentDisk, from: &[u8], to: &[u8]) -> Result<Model, DiskError> {
    let mut found = Model::new();
    disk.scan(from, to, &mut |key, value| found.insert(key.to_vec(), value.to_vec()).is_none())?;
    Ok(found)
}

fn all(disk: &SegmentDisk) -> Model {
    scan(disk, &[], &[u8::MAX]).unwrap()
}

fn commit(disk: &SegmentDisk, changes: Vec<DiskOp>) {
    disk.write(changes).unwrap();
    disk.sync().unwrap();
    assert!((0..1_000).any(|_| !disk.maintain().unwrap()), "maintenance does not end");
}

/// Returns a write like those of Raft. Group 0 is rarely written.
fn random_write(model: &Model, rng: &mut TestRng) -> Vec<DiskOp> {
    let group = rng.below(21).div_ceil(10) as u32;
    let end = layout::entries_end(GroupId(group));
    let last = model.range(key(group, ENTRY, 0)..end.clone()).next_back();
    let next = last.map_or(250, |(key, _)| layout::parse(key).unwrap().2 + 1);
    let (recent, value) = (next.saturating_sub(rng.below(6)), rng.below(1 << 30).to_be_bytes().to_vec());
    match rng.below(16) {
        0 => vec![DiskOp::Put(key(group, VOTE, 0), value)],
        1 => vec![DiskOp::Put(key(group, COMMITTED, 0), value)],
        2 => vec![DiskOp::Delete(key(group, COMMITTED, 0))],
        3 => vec![DiskOp::DeleteRange(key(group, ENTRY, recent), end)],
        4..=6 => vec![DiskOp::Put(key(group, PURGED, 0), value), purge(group, recent)],
        7 => vec![entry(group, recent, rng.below(10_000) as usize)],
        // Few sizes, so that new records often start where lost ones did.
        _ => (next..next + rng.below(4)).map(|index| entry(group, index, 300 * rng.below(3) as usize)).collect(),
    }
}

/// The writes since the last power failure.
struct Trace {
    /// The contents after each write.
    states: Vec<Model>,
    /// For each sync, the number of file changes at its end and the state that it made durable.
    syncs: Vec<(usize, usize)>,
}

impl Trace {
    fn synced(&mut self, folder: &SimulatedFolder) {
        self.syncs.push((folder.changes(), self.states.len() - 1));
    }

    /// Opens a log that stopped after `changes` changes, and checks that it holds a state no older than the last sync.
    fn recover(&self, folder: &SimulatedFolder, changes: usize) -> (SegmentDisk, Model) {
        let (disk, end) = SegmentDisk::open(folder.clone(), SMALL_BYTES).unwrap();
        assert!(!end.was_synced, "a torn write was taken for damage: {end:?}");
        let durable = self.syncs.iter().rfind(|(at, _)| *at <= changes).map_or(0, |(_, state)| *state);
        let found = all(&disk);
        assert!(self.states[durable..].contains(&found), "wrong contents after {changes} changes: {end:?}");
        (disk, found)
    }

    fn step(&mut self, disk: &SegmentDisk, folder: &SimulatedFolder, rng: &mut TestRng) -> Result<(), DiskError> {
        let mut model = self.states.last().unwrap().clone();
        match rng.below(12) {
            0 | 1 => disk.sync().map(|()| self.synced(folder))?,
            2..=4 => {
                disk.set_space_low(rng.below(6) == 0);
                disk.maintain()?;
                if rng.below(4) == 0 {
                    disk.checkpoint()?;
                }
            }
            5 => {
                let mut bound = || key(rng.below(3) as u32, rng.below(3) as u8, 245 + rng.below(30));
                let (from, to) = (bound(), bound());
                assert_eq!(disk.get(&from)?.map(|value| value.to_vec()), model.get(&from).cloned());
                model.retain(|key, _| (&from..&to).contains(&key));
                assert_eq!(scan(disk, &from, &to)?, model);
                assert_eq!(disk.last(&from, &to)?.map(|(key, value)| (key.to_vec(), value.to_vec())), model.pop_last());
            }
            _ => {
                let changes = random_write(&model, rng);
                apply(&mut model, &changes);
                self.states.push(model);
                disk.write(changes)?;
            }
        }
        Ok(())
    }

    /// Opens the log and uses it until the process is killed or the disk fails.
    fn run(&mut self, folder: &SimulatedFolder, rng: &mut TestRng) {
        let (disk, found) = self.recover(folder, folder.changes());
        self.states.push(found);
        folder.fail_after(folder.changes() + rng.below(200) as usize);
        if let Err(error) = disk.start_writing() {
            return assert!(error.to_string().contains("the simulated disk failed"), "{error}");
        }
        self.synced(folder);
        if let Err(error) = (0..rng.below(150)).try_for_each(|_| self.step(&disk, folder, rng)) {
            assert_eq!(error.0, "the simulated disk failed");
            assert!(disk.sync().is_err() && disk.write(Vec::new()).is_err(), "a failure must be permanent");
        }
    }
}

fn cases() -> u32 {
    if std::env::var_os("BASCULE_LONG").is_some() { 400 } else { 12 }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases(), max_shrink_iters: 0, ..ProptestConfig::default() })]

    #[test]
    fn power_failure_after_any_file_change_keeps_synced_writes_and_their_order(seed in any::<u64>()) {
        let (mut rng, mut folder, mut model) = (TestRng(seed), SimulatedFolder::default(), Model::new());
        for _ in 0..6 {
            let mut trace = Trace { states: vec![model.clone()], syncs: Vec::new() };
            trace.run(&folder, &mut rng);
            trace.run(&folder, &mut rng);
            let used = folder.clone();
            let continue_from = rng.below(used.changes() as u64 + 1) as usize;
            for changes in 0..=used.changes() {
                used.complete(changes);
                let left = used.cut_power(&mut |limit| rng.below(limit));
                let (_, found) = trace.recover(&left, changes);
                if changes == continue_from {
                    (folder, model) = (left, found);
                }
            }
        }
    }
}

/// Returns a log with `count` entries of `size` bytes, each synced separately.
fn filled(count: u64, size: usize, segment_bytes: usize) -> (SimulatedFolder, SegmentDisk) {
    let folder = SimulatedFolder::default();
    let disk = open(folder.clone(), segment_bytes);
    (0..count).for_each(|index| commit(&disk, vec![entry(1, index, size)]));
    (folder, disk)
}

fn flip(folder: &SimulatedFolder, name: FileName, offset: usize) {
    folder.write(name, offset, &[folder.read(name, offset, 1).unwrap()[0] ^ 0x10]).unwrap();
}

#[test]
fn every_damaged_byte_is_located_and_only_the_last_record_counts_as_torn() {
    // Records take 100 bytes, so there are two segments with three each.
    let (folder, _) = filled(6, 40, 300);
    for (segment, used) in [(1, 337), (2, 300)] {
        let name = FileName::Segment(segment);
        for offset in 0..used {
            flip(&folder, name, offset);
            let changes = folder.changes();
            let (_, end) = SegmentDisk::open(folder.clone(), 300).unwrap();
            assert_eq!((end.place.file, end.place.position), (folder.path(name), offset as u64 / 100 * 100));
            assert_eq!((end.damage.is_some(), end.was_synced), (true, segment == 1 || offset < 200), "{name} {offset}");
            assert_eq!(folder.changes(), changes, "opening changed a file");
            flip(&folder, name, offset);
        }
    }
}

#[test]
fn missing_short_and_foreign_segments_are_reported() {
    let [first, second] = [1, 2].map(FileName::Segment);
    let after = |damage: &dyn Fn(&SimulatedFolder) -> std::io::Result<()>| {
        let (folder, _) = filled(9, 40, 300);
        damage(&folder).unwrap();
        SegmentDisk::open(folder.clone(), 300).map(|(disk, end)| (folder, disk, end))
    };
    for (opened, why, left) in [
        (after(&|folder| folder.remove(second)), "the file is missing", 3),
        (after(&|folder| folder.truncate(second, 0)), "later records are missing", 3),
        (after(&|folder| folder.truncate(second, 300)), "later records are missing", 6),
        (after(&|folder| folder.truncate(second, 150)), "a record is cut short", 4),
    ] {
        let (folder, disk, end) = opened.unwrap();
        assert_eq!((end.place.file, end.damage, end.was_synced), (folder.path(second), Some(why), true));
        // If the loss is accepted, the log continues from the damage.
        disk.start_writing().unwrap();
        (left..12).for_each(|index| commit(&disk, vec![entry(1, index, 41)]));
        assert_eq!(all(&open(folder, 300)).len(), 12, "{why}");
    }
    let foreign = filled(9, 39, 300).0.read(second, 0, 400).unwrap();
    for (opened, expected) in [
        (after(&|folder| folder.remove(first)), "`000000000001.segment`, which is missing"),
        (after(&|folder| folder.write(second, 0, &foreign)), "belong to different logs"),
    ] {
        let error = opened.err().unwrap();
        assert!(matches!(error, Error::Damaged { .. }) && error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn damage_while_the_log_is_open_is_reported_with_its_position() {
    let (folder, disk) = filled(3, 40, SMALL_BYTES);
    flip(&folder, FileName::Segment(1), 190);
    let error = disk.get(&key(1, ENTRY, 1)).unwrap_err();
    assert_eq!(error.0, "`000000000001.segment` is damaged at byte 154: the checksum is wrong");
    assert_eq!(disk.damage().first(), Some(error.0.as_str()));
}

#[test]
fn quiet_group_does_not_keep_old_segments_and_files_are_reused() {
    for quiet_entries in [1, 200] {
        let (folder, disk) = filled(quiet_entries, 100, SMALL_BYTES);
        commit(&disk, vec![DiskOp::Put(key(1, VOTE, 0), b"vote".to_vec())]);
        let quiet = all(&disk);
        for index in 0..1_000 {
            commit(&disk, vec![entry(2, index, 1_000), purge(2, index / 20 * 20)]);
            assert!(folder.list().unwrap().len() < 35, "{:?}", folder.list());
        }
        disk.set_space_low(true);
        commit(&disk, vec![purge(2, 1_000)]);
        let names = folder.list().unwrap();
        assert!(names[0] > FileName::Segment(100) && names.len() < 10, "{names:?}");
        assert_eq!(all(&open(folder, SMALL_BYTES)), quiet);
    }
}

#[test]
fn all_groups_share_one_write_and_one_sync_that_leave_the_file_size_unchanged() {
    let (folder, disk) = filled(1, 100, SEGMENT_BYTES);
    let size = || folder.size(FileName::Segment(1)).unwrap();
    let before = (folder.changes(), size());
    assert!(size() < 100_000, "a new log must be small");
    (2..14).for_each(|group| disk.write(vec![entry(group, 0, 1_000)]).unwrap());
    disk.sync().unwrap();
    assert_eq!((folder.changes() - 2, size()), before);
    disk.write(vec![entry(1, 1, SEGMENT_BUFFER_BYTES)]).unwrap();
    assert!(size() > SEGMENT_BUFFER_BYTES, "a full buffer must be written without waiting for a sync");
}

#[test]
fn concurrent_writes_reads_and_maintenance_keep_every_entry() {
    let folder = tempfile::tempdir().unwrap();
    let disk = &open(SystemFolder::at(folder.path()), SMALL_BYTES);
    let write = move |group: u32| {
        let mut model = Model::new();
        for index in 0..300 {
            let changes = vec![entry(group, index, 500), purge(group, index.saturating_sub(u64::from(group * group)))];
            apply(&mut model, &changes);
            disk.write(changes).unwrap();
            assert_eq!(scan(disk, &key(group, VOTE, 0), &key(group, PURGED, 0)).unwrap(), model);
            disk.set_space_low(index % 3 == 0);
            disk.maintain().unwrap();
        }
        disk.sync().unwrap();
        model
    };
    let expected: Model = std::thread::scope(|scope| {
        let threads = [1, 2, 7].map(|group| scope.spawn(move || write(group)));
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    assert_eq!(all(&open(SystemFolder::at(folder.path()), SMALL_BYTES)), expected);
}

/// Where a record is, and whether it holds anything that is still needed.
type RecordPlace = (FileName, std::ops::Range<usize>, bool);

/// Returns a log of several segments in which group 1 has purged the first 30 of its 40 entries, and group 2 has
/// replaced its only entry. Also returns all its records.
fn partly_purged() -> (SimulatedFolder, SegmentDisk, Vec<RecordPlace>) {
    let folder = SimulatedFolder::default();
    let disk = open(folder.clone(), 1_500);
    let mut writes = vec![(vec![entry(2, 0, 30)], false), (vec![DiskOp::Put(key(2, VOTE, 0), vec![1])], false)];
    writes.extend((0..20).map(|index| (vec![entry(1, index, 40)], false)));
    writes.push((vec![DiskOp::DeleteRange(key(2, ENTRY, 0), layout::entries_end(GroupId(2)))], false));
    writes.push((vec![entry(2, 0, 31)], true));
    writes.extend((20..40).map(|index| (vec![entry(1, index, 40)], index >= 30)));
    writes.push((vec![DiskOp::Put(key(1, PURGED, 0), vec![29]), purge(1, 30)], false));
    let end = || {
        let segments = folder.list().unwrap();
        let offset = SegmentDisk::open(folder.clone(), 1_500).unwrap().1.place.position as usize;
        (segments.last().copied().unwrap_or(FileName::Segment(1)), offset)
    };
    let mut records = Vec::new();
    for (changes, is_needed) in writes {
        let before = end();
        disk.write(changes).unwrap();
        disk.sync().unwrap();
        let after = end();
        if after.0 != before.0 {
            records.push((before.0, before.1..before.1 + 37, false));
        }
        records.push((after.0, if after.0 == before.0 { before.1..after.1 } else { 0..after.1 }, is_needed));
    }
    disk.checkpoint().unwrap();
    disk.sync().unwrap();
    (folder, disk, records)
}

#[test]
fn start_ignores_damage_exactly_if_it_spares_everything_that_is_needed() {
    let (folder, disk, records) = partly_purged();
    let whole = all(&disk);
    for (name, bytes, is_needed) in records {
        for offset in bytes.step_by(7) {
            flip(&folder, name, offset);
            let (opened, end) = SegmentDisk::open(folder.clone(), 1_500).unwrap();
            assert_eq!((end.damage.is_some(), end.was_synced), (is_needed, is_needed), "{name} {offset}: {end:?}");
            assert!(is_needed || all(&opened) == whole, "{name} {offset}: other contents");
            flip(&folder, name, offset);
        }
    }
}

#[test]
fn ignored_damage_is_removed_from_the_log() {
    let zeros = |folder: &SimulatedFolder| folder.write(FileName::Segment(1), 0, &[0; 700]);
    let short = |folder: &SimulatedFolder| folder.truncate(FileName::Segment(1), 333);
    for harm in [zeros, short] {
        let (folder, disk, _) = partly_purged();
        let whole = all(&disk);
        harm(&folder).unwrap();
        let opened = open(folder.clone(), 1_500);
        commit(&opened, Vec::new());
        assert!(!folder.list().unwrap().contains(&FileName::Segment(1)));
        assert_eq!(opened.scrub(&mut |_| true), Verdict::Intact);
        assert_eq!(all(&open(folder, 1_500)), whole);
    }
}

#[test]
fn scrub_reports_damaged_entries_and_has_other_damage_removed() {
    for nth in 0..partly_purged().2.len() {
        let (folder, disk, records) = partly_purged();
        let (whole, (name, bytes, is_needed)) = (all(&disk), records[nth].clone());
        flip(&folder, name, bytes.end - 1);
        match disk.scrub(&mut |_| true) {
            Verdict::Damaged(what) => assert!(is_needed && what.contains(&name.to_string()), "record {nth}: {what}"),
            verdict => {
                assert!(!is_needed && verdict == Verdict::Intact, "record {nth}: {verdict:?}");
                commit(&disk, Vec::new());
                assert!(!folder.list().unwrap().contains(&name), "record {nth}: {name} is still there");
                assert_eq!(all(&open(folder, 1_500)), whole, "record {nth}");
            }
        }
        assert_eq!(disk.damage().first(), None, "the scrub must not stop the node");
    }
    assert_eq!(partly_purged().1.scrub(&mut |_| false), Verdict::Incomplete);
}
