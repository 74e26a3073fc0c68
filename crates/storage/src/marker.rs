//! The `synced` marker: a small file outside the databases that records each group's last synced vote and log entry.
//!
//! The file has two checksummed slots. Writes go to one slot until a sync succeeds and then switch to the other, so one
//! slot always holds the last synced state, even after a power failure. Slots are 64 KiB apart and never share a disk
//! block. The file is created under a temporary name and then renamed.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bascule_model::time::BootMillis;
use bascule_model::uid::GroupId;
use bytes::Bytes;

use crate::error::Error;
use crate::limits::{MARKER_SLOT_BYTES, MARKER_SYNC_MS};
use crate::record;
use crate::stamp::{OwnerStamp, STAMP_BYTES};

const MAGIC: &[u8; 4] = b"BSM\x01";
const HEAD_BYTES: usize = 4 + 4 + 4;
const USUAL_MARK_BYTES: usize = 96;
/// The bytes that start the owner stamp. The stamp comes after the marks, so that the first release (commit 0de5cab)
/// ignores it.
const STAMP_MAGIC: &[u8; 4] = b"BSS\x01";
/// Size of the trailer: the stamp and the last synced sequence number.
const TRAILER_BYTES: usize = STAMP_BYTES + 8;

/// The marker's backing store: a real or simulated file.
pub trait SlotFile: Send {
    /// Reads the whole file, or returns `None` if it does not exist.
    ///
    /// # Errors
    /// Fails on an I/O error.
    fn read(&self) -> io::Result<Option<Vec<u8>>>;
    /// Creates the file with these contents, atomically and durably.
    ///
    /// # Errors
    /// Fails on an I/O error.
    fn create(&mut self, bytes: &[u8]) -> io::Result<()>;
    /// Writes at an offset. A crash may leave the write torn.
    ///
    /// # Errors
    /// Fails on an I/O error.
    fn write_at(&mut self, offset: usize, bytes: &[u8]) -> io::Result<()>;
    /// Returns when all writes are on disk.
    ///
    /// # Errors
    /// Fails on an I/O error, after which the contents on disk are unknown.
    fn sync(&mut self) -> io::Result<()>;
}

/// The marker file of a node's data folder.
pub struct MarkerFile {
    path: PathBuf,
    file: Option<File>,
}

impl MarkerFile {
    /// The file at `path`, opened on first use.
    #[must_use]
    pub fn at(path: &Path) -> Self {
        Self { path: path.to_owned(), file: None }
    }

    fn file(&mut self) -> io::Result<&File> {
        let file = match self.file.take() {
            Some(file) => file,
            None => OpenOptions::new().read(true).write(true).open(&self.path)?,
        };
        Ok(self.file.insert(file))
    }
}

impl SlotFile for MarkerFile {
    fn read(&self) -> io::Result<Option<Vec<u8>>> {
        match std::fs::read(&self.path) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn create(&mut self, bytes: &[u8]) -> io::Result<()> {
        let new = self.path.with_extension("new");
        std::fs::write(&new, bytes)?;
        File::open(&new)?.sync_all()?;
        std::fs::rename(&new, &self.path)?;
        self.file = None;
        match self.path.parent() {
            Some(folder) => File::open(folder)?.sync_all(),
            None => Ok(()),
        }
    }

    fn write_at(&mut self, offset: usize, bytes: &[u8]) -> io::Result<()> {
        self.file()?.write_all_at(bytes, offset as u64)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.file()?.sync_data()
    }
}

/// The synced state of one group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SyncMark {
    /// The number of votes saved so far, and the latest vote.
    pub vote: Option<(u64, Bytes)>,
    /// Index and encoded id of the last record.
    pub last: Option<(u64, Bytes)>,
}

/// The parsed contents of a marker file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MarkerContents {
    /// The synced state of each group.
    pub marks: BTreeMap<GroupId, SyncMark>,
    /// The owner stamp, or `None` if an older build wrote the marker.
    pub stamp: Option<OwnerStamp>,
    /// The log database's last synced sequence number. Valid only if there is a stamp.
    pub synced: u64,
    number: u64,
    slot: usize,
}

/// Reads the marker without modifying it. Returns `None` if it does not exist.
///
/// # Errors
/// Fails with [`Error::MarkerDamaged`] or [`Error::Open`].
pub fn read(file: &dyn SlotFile) -> Result<Option<MarkerContents>, Error> {
    let Some(bytes) = file.read().map_err(failed)? else {
        return Ok(None);
    };
    let [first, second] = [0, 1].map(|slot| {
        let parsed = bytes.get(slot * MARKER_SLOT_BYTES..).and_then(parse);
        parsed.map(|contents| MarkerContents { slot, ..contents })
    });
    let newer = match (first, second) {
        (Some(first), Some(second)) if first.number > second.number => Some(first),
        (first, second) => second.or(first),
    };
    newer.map(Some).ok_or(Error::MarkerDamaged)
}

/// The in-memory marker and its backing file.
pub struct Marker {
    file: Box<dyn SlotFile>,
    marks: BTreeMap<GroupId, SyncMark>,
    stamp: Option<OwnerStamp>,
    synced: u64,
    /// How often each group's mark was lowered since startup. Writes submitted before a truncation must not raise the
    /// mark again.
    lowered: BTreeMap<GroupId, u64>,
    number: u64,
    slot: usize,
    dirty: bool,
    synced_at: BootMillis,
}

impl Marker {
    /// Opens the marker, or returns `file` unchanged if no marker exists yet.
    ///
    /// # Errors
    /// Fails with [`Error::MarkerDamaged`] or [`Error::Open`].
    pub fn open(mut file: Box<dyn SlotFile>, now: BootMillis) -> Result<Result<Self, Box<dyn SlotFile>>, Error> {
        let Some(MarkerContents { marks, stamp, synced, number, slot }) = read(&*file)? else {
            return Ok(Err(file));
        };
        // A killed process may have left this slot in the page cache only, so sync it before relying on it.
        file.sync().map_err(failed)?;
        let lowered = BTreeMap::new();
        Ok(Ok(Self { file, marks, stamp, synced, lowered, number, slot: 1 - slot, dirty: false, synced_at: now }))
    }

    /// Creates a new marker that contains `marks`.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn create(
        mut file: Box<dyn SlotFile>,
        marks: BTreeMap<GroupId, SyncMark>,
        now: BootMillis,
    ) -> Result<Self, Error> {
        let mut bytes = encode_slot(1, &marks, None, 0).map_err(failed)?;
        bytes.resize(2 * MARKER_SLOT_BYTES, 0);
        file.create(&bytes).map_err(failed)?;
        let lowered = BTreeMap::new();
        Ok(Self { file, marks, stamp: None, synced: 0, lowered, number: 1, slot: 1, dirty: false, synced_at: now })
    }

    /// Records the owner stamp and the log database's last synced sequence number, then syncs the marker.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn set_stamp(&mut self, stamp: OwnerStamp, synced: u64, now: BootMillis) -> Result<(), Error> {
        (self.stamp, self.synced) = (Some(stamp), synced);
        self.rewrite().and_then(|()| self.sync(now)).map_err(failed)
    }

    /// Returns the milliseconds until [`Marker::sync_if_due`] will sync, or `None` if nothing was written.
    #[must_use]
    pub fn due_in(&self, now: BootMillis) -> Option<u64> {
        self.dirty.then(|| MARKER_SYNC_MS.saturating_sub(now.since(self.synced_at)))
    }

    /// Returns each group's mark.
    #[must_use]
    pub fn marks(&self) -> &BTreeMap<GroupId, SyncMark> {
        &self.marks
    }

    /// Sets the last synced sequence number, which the next [`Marker::raise`] writes.
    pub const fn note_synced(&mut self, change: u64) {
        self.synced = change;
    }

    /// Advances the marks after a sync. Each item has the group, its truncation count when the write was submitted, and
    /// the new mark.
    ///
    /// # Errors
    /// Fails on an I/O error, after which no more writes may be acknowledged.
    pub fn raise(&mut self, synced: impl IntoIterator<Item = (GroupId, u64, SyncMark)>) -> io::Result<()> {
        for (group, lowered, mark) in synced {
            let entry = self.marks.entry(group).or_default();
            if mark.vote.is_some() {
                entry.vote = mark.vote;
            }
            if mark.last.is_some() && lowered == self.lowered.get(&group).copied().unwrap_or_default() {
                entry.last = mark.last;
            }
        }
        self.rewrite()
    }

    /// Lowers a group's mark to the last record that survives a truncation, then syncs the marker. A mark that is
    /// already low enough is left unchanged. Returns the group's truncation count.
    ///
    /// # Errors
    /// Fails on an I/O error, in which case the log must not be truncated.
    pub fn lower(&mut self, group: GroupId, last: Option<(u64, Bytes)>, now: BootMillis) -> io::Result<u64> {
        let count = self.lowered.entry(group).or_default();
        *count += 1;
        let count = *count;
        let entry = self.marks.entry(group).or_default();
        let below = last.as_ref().map(|(index, _)| *index);
        if entry.last.as_ref().map(|(index, _)| *index) > below {
            entry.last = last;
            self.rewrite()?;
            self.sync(now)?;
        }
        Ok(count)
    }

    /// Syncs the file if something was written and the last sync is [`MARKER_SYNC_MS`] old.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn sync_if_due(&mut self, now: BootMillis) -> io::Result<()> {
        if self.dirty && now.since(self.synced_at) >= MARKER_SYNC_MS { self.sync(now) } else { Ok(()) }
    }

    /// Syncs the file if something was written.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn stop(&mut self, now: BootMillis) -> io::Result<()> {
        if self.dirty { self.sync(now) } else { Ok(()) }
    }

    fn rewrite(&mut self) -> io::Result<()> {
        self.number += 1;
        let bytes = encode_slot(self.number, &self.marks, self.stamp, self.synced)?;
        self.dirty = true;
        self.file.write_at(self.slot * MARKER_SLOT_BYTES, &bytes)
    }

    fn sync(&mut self, now: BootMillis) -> io::Result<()> {
        self.file.sync()?;
        self.slot = 1 - self.slot;
        self.dirty = false;
        self.synced_at = now;
        Ok(())
    }
}

fn failed(error: io::Error) -> Error {
    Error::Open { what: "synced marker", why: error.to_string() }
}

/// Encodes a slot: magic, length, checksum, write counter and marks. A trailer with the stamp and synced sequence
/// number follows, and its checksum also covers the marks.
fn encode_slot(
    number: u64,
    marks: &BTreeMap<GroupId, SyncMark>,
    stamp: Option<OwnerStamp>,
    synced: u64,
) -> io::Result<Vec<u8>> {
    let mut body = Vec::with_capacity(USUAL_MARK_BYTES * marks.len());
    body.extend_from_slice(&number.to_be_bytes());
    for (group, mark) in marks {
        body.extend_from_slice(&group.0.to_be_bytes());
        for half in [&mark.vote, &mark.last] {
            match half {
                None => body.push(0),
                Some((number, bytes)) => {
                    body.push(1);
                    body.extend_from_slice(&number.to_be_bytes());
                    record::put_field(&mut body, bytes);
                }
            }
        }
    }
    let length = u32::try_from(body.len()).ok().filter(|_| HEAD_BYTES + body.len() <= MARKER_SLOT_BYTES);
    let Some(length) = length else {
        return Err(io::Error::other("the sync state of all groups is too large for the marker file"));
    };
    let sum = crc32c::crc32c_append(crc32c::crc32c(&length.to_be_bytes()), &body);
    let mut bytes = [MAGIC, &length.to_be_bytes(), &sum.to_be_bytes(), &body[..]].concat();
    if let Some(stamp) = stamp.filter(|_| bytes.len() + STAMP_MAGIC.len() + 4 + TRAILER_BYTES <= MARKER_SLOT_BYTES) {
        let after = [&stamp.to_bytes()[..], &synced.to_be_bytes()].concat();
        bytes.extend_from_slice(STAMP_MAGIC);
        bytes.extend_from_slice(&crc32c::crc32c_append(sum, &after).to_be_bytes());
        bytes.extend_from_slice(&after);
    }
    Ok(bytes)
}

/// Parses a slot's trailer. A trailer that does not match the marks is stale, because an older build has rewritten
/// them.
fn parse_trailer(bytes: &[u8], marks_sum: u32) -> Option<(OwnerStamp, u64)> {
    let (sum, rest) = bytes.strip_prefix(STAMP_MAGIC)?.split_first_chunk::<4>()?;
    let after = rest.get(..TRAILER_BYTES)?;
    if crc32c::crc32c_append(marks_sum, after) != u32::from_be_bytes(*sum) {
        return None;
    }
    let (stamp, synced) = after.split_last_chunk::<8>()?;
    Some((OwnerStamp::from_bytes(stamp)?, u64::from_be_bytes(*synced)))
}

fn parse(slot: &[u8]) -> Option<MarkerContents> {
    let rest = slot.strip_prefix(MAGIC)?;
    let (length, rest) = rest.split_first_chunk::<4>()?;
    let (sum, rest) = rest.split_first_chunk::<4>()?;
    let (body, after) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    if crc32c::crc32c_append(crc32c::crc32c(length), body) != u32::from_be_bytes(*sum) {
        return None;
    }
    let (stamp, synced) = parse_trailer(after, u32::from_be_bytes(*sum)).unzip();
    let (number, mut rest) = body.split_first_chunk::<8>()?;
    let mut marks = BTreeMap::new();
    while let Some((group, after)) = rest.split_first_chunk::<4>() {
        let (vote, after) = parse_numbered(after)?;
        let (last, after) = parse_numbered(after)?;
        marks.insert(GroupId(u32::from_be_bytes(*group)), SyncMark { vote, last });
        rest = after;
    }
    rest.is_empty().then_some(MarkerContents {
        marks,
        stamp,
        synced: synced.unwrap_or_default(),
        number: u64::from_be_bytes(*number),
        slot: 0,
    })
}

type NumberedBytes = Option<(u64, Bytes)>;

fn parse_numbered(bytes: &[u8]) -> Option<(NumberedBytes, &[u8])> {
    match bytes.split_first()? {
        (0, rest) => Some((None, rest)),
        (1, rest) => {
            let (number, rest) = rest.split_first_chunk::<8>()?;
            let (field, rest) = record::take_field(rest).ok()?;
            Some((Some((u64::from_be_bytes(*number), Bytes::copy_from_slice(field))), rest))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use bascule_model::id::ClusterId;
    use bascule_model::uid::NodeId;

    use super::*;
    use crate::stamp::StorageOwner;

    fn mark(index: u64) -> SyncMark {
        SyncMark { vote: Some((index, Bytes::from_static(b"vote"))), last: Some((index, Bytes::from_static(b"id"))) }
    }

    fn open(path: &Path) -> Result<Marker, Error> {
        Marker::open(Box::new(MarkerFile::at(path)), BootMillis(0)).map(|found| found.ok().unwrap())
    }

    #[test]
    fn torn_slot_leaves_the_other_slot_readable() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("synced");
        let mut marker = Marker::create(Box::new(MarkerFile::at(&path)), BTreeMap::new(), BootMillis(0)).unwrap();
        // Write and sync twice, so that both slots hold older data before the torn write.
        for index in [5, 6] {
            marker.raise([(GroupId(1), 0, mark(index))]).unwrap();
            marker.stop(BootMillis(1)).unwrap();
        }
        let before = std::fs::read(&path).unwrap();
        marker.raise([(GroupId(1), 0, mark(7))]).unwrap();
        let offset = marker.slot * MARKER_SLOT_BYTES;
        let written = encode_slot(marker.number, &marker.marks, None, 0).unwrap();
        for length in 0..=written.len() {
            let mut torn = before.clone();
            torn[offset..offset + length].copy_from_slice(&written[..length]);
            // The rest of the slot may contain garbage.
            torn[offset + length..offset + length.max(200)].fill(0xee);
            std::fs::write(&path, &torn).unwrap();
            let last = open(&path).unwrap().marks()[&GroupId(1)].last.as_ref().unwrap().0;
            assert_eq!(last, if length == written.len() { 7 } else { 6 }, "length {length}");
        }
        std::fs::write(&path, b"rubbish").unwrap();
        assert!(matches!(open(&path), Err(Error::MarkerDamaged)));
    }

    #[test]
    fn rewrites_stay_in_one_slot_until_a_sync() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("synced");
        let mut marker = Marker::create(Box::new(MarkerFile::at(&path)), BTreeMap::new(), BootMillis(0)).unwrap();
        let mut slots = Vec::new();
        for (index, now) in [(1, 100), (2, 499), (3, 500), (4, 900), (5, 1_000)] {
            slots.push(marker.slot);
            marker.raise([(GroupId(1), 0, mark(index))]).unwrap();
            marker.sync_if_due(BootMillis(now)).unwrap();
        }
        assert_eq!(slots, [1, 1, 1, 0, 0]);
        assert_eq!(marker.slot, 1);
    }

    #[test]
    fn marker_has_an_owner_unless_an_older_build_wrote_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("synced");
        let read = || read(&MarkerFile::at(&path)).unwrap().unwrap();
        let mut marker = Marker::create(Box::new(MarkerFile::at(&path)), BTreeMap::new(), BootMillis(0)).unwrap();
        marker.raise([(GroupId(1), 0, mark(1))]).unwrap();
        assert_eq!(read().stamp, None);
        let owner = StorageOwner { cluster: ClusterId([7; 16]), node: NodeId(2) };
        let stamp = OwnerStamp { owner, starts: 4 };
        marker.set_stamp(stamp, 5, BootMillis(1)).unwrap();
        marker.note_synced(8);
        marker.raise([(GroupId(1), 0, mark(2))]).unwrap();
        assert_eq!((read().stamp, read().synced, read().marks[&GroupId(1)].clone()), (Some(stamp), 8, mark(2)));
        // A build without stamps overwrites the marks with the same length and leaves the stale trailer in place.
        let older = encode_slot(99, &BTreeMap::from([(GroupId(1), mark(3))]), None, 0).unwrap();
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[..older.len()].copy_from_slice(&older);
        std::fs::write(&path, bytes).unwrap();
        assert_eq!((read().stamp, read().marks[&GroupId(1)].clone()), (None, mark(3)));
    }

    #[test]
    fn writes_submitted_before_truncation_do_not_raise_the_mark() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("synced");
        let mut marker = Marker::create(Box::new(MarkerFile::at(&path)), BTreeMap::new(), BootMillis(0)).unwrap();
        marker.raise([(GroupId(1), 0, mark(9))]).unwrap();
        let count = marker.lower(GroupId(1), mark(4).last, BootMillis(1)).unwrap();
        assert_eq!(open(&path).unwrap().marks()[&GroupId(1)].last, mark(4).last);
        marker.raise([(GroupId(1), 0, mark(9))]).unwrap();
        assert_eq!(marker.marks()[&GroupId(1)].last, mark(4).last);
        marker.raise([(GroupId(1), count, mark(5))]).unwrap();
        assert_eq!(marker.marks()[&GroupId(1)].last, mark(5).last);
    }
}
