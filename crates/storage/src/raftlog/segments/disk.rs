//! Implements [`Disk`] on segments: buffers writes, syncs them, reads entries back and removes old segments.
//!
//! Before a segment is removed, its remaining entries are copied to the end of the log. So a quiet group keeps no old
//! files.

use std::io::{self, ErrorKind};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use crate::damage::DamageTracker;
use crate::error::Error;
use crate::files::FileOffset;
use crate::limits::{SEGMENT_BUFFER_BYTES, SEGMENT_COPY_BYTES, SEGMENT_RECORD_BYTES, SEGMENT_SPARE_FILES};
use crate::raftlog::layout::successor;
use crate::raftlog::segments::codec::{self, Operation, Position};
use crate::raftlog::segments::contents::{Contents, Stored};
use crate::raftlog::segments::folder::{FileName, Folder};
use crate::raftlog::segments::index::Location;
use crate::raftlog::segments::replay::{LogEnd, Replayed, open_failed, replay};
use crate::raftlog::segments::writer::SegmentWriter;
use crate::raftlog::segments::{checkpoint, scrub};
use crate::raftlog::state::binding;
use crate::raftlog::{Disk, DiskError, DiskOp};
use crate::record;
use crate::scrub::{Pace, Verdict};

/// The part of the log that is in memory. Its lock is never held during I/O.
struct Memory {
    contents: Contents,
    /// Records that wait to be written, with one buffer per segment.
    pending: Vec<(Position, Vec<u8>)>,
    /// An empty buffer, kept for its capacity.
    unused: Vec<u8>,
    /// Records before this position are in their files.
    written: Position,
    /// Records before this position are on disk.
    synced: Position,
}

impl Memory {
    /// Appends a record, in a new segment if the current one has no room for it.
    fn append(&mut self, operations: &[Operation<'_>], segment_bytes: usize) {
        let used = self.contents.end.offset;
        if used > 0 && used + codec::record_size(operations) > segment_bytes {
            self.encode(&[Operation::EndOfSegment]);
        }
        self.encode(operations);
    }

    /// Appends a checkpoint, which also states that segments before `first_needed` are no longer needed.
    fn checkpoint(&mut self, first_needed: u64, segment_bytes: usize) {
        let changes = checkpoint::changes(&self.contents);
        let first = Operation::FirstSegment(first_needed.max(self.contents.first_needed).to_be_bytes());
        let operations: Vec<_> = changes.iter().map(operation).chain([first]).collect();
        self.append(&operations, segment_bytes);
    }

    fn encode(&mut self, operations: &[Operation<'_>]) {
        let at = self.contents.end;
        let last = self.pending.pop_if(|(start, _)| start.segment == at.segment);
        let (start, mut buffer) = last.unwrap_or_else(|| (at, std::mem::take(&mut self.unused)));
        let synced = if self.synced.segment == at.segment { self.synced.offset } else { 0 };
        let checksum = codec::encode(&mut buffer, at, self.contents.checksum.unwrap_or_default(), synced, operations);
        self.pending.push((start, buffer));
        self.contents.apply(operations, checksum);
    }
}

/// The segment log. The values of log entries must be [`record`]s, whose checksums it verifies when it reads them.
///
/// Locks are taken in the order of the fields.
pub struct SegmentDisk {
    maintaining: Mutex<()>,
    /// Shared by reads, so that neither entries nor their segment are removed during one.
    reading: RwLock<()>,
    /// `None` until [`SegmentDisk::start_writing`].
    writer: Mutex<Option<SegmentWriter>>,
    /// Serializes syncs, because the kernel reports a write error to only one of them.
    syncing: Mutex<()>,
    memory: Mutex<Memory>,
    folder: Box<dyn Folder>,
    segment_bytes: usize,
    is_space_low: AtomicBool,
    /// The first failed change of a file. Nothing is written after it.
    failure: OnceLock<String>,
    damage: DamageTracker,
}

impl SegmentDisk {
    /// Reads the log in `folder` up to its end or first damage, without changing any file.
    ///
    /// # Errors
    /// Fails with [`Error::Damaged`] if no part of the log is usable, or with [`Error::Open`].
    pub fn open(folder: impl Folder + 'static, segment_bytes: usize) -> Result<(Self, LogEnd), Error> {
        let Replayed { contents, synced, end } = replay(&folder)?;
        let memory = Memory { written: contents.end, synced, contents, pending: Vec::new(), unused: Vec::new() };
        let disk = Self {
            maintaining: Mutex::default(),
            reading: RwLock::default(),
            writer: Mutex::default(),
            syncing: Mutex::default(),
            memory: Mutex::new(memory),
            folder: Box::new(folder),
            segment_bytes,
            is_space_low: AtomicBool::new(false),
            failure: OnceLock::new(),
            damage: DamageTracker::default(),
        };
        Ok((disk, end))
    }

    /// Removes everything after the end that [`SegmentDisk::open`] reported. Call it once, before the first write.
    ///
    /// # Errors
    /// Fails with [`Error::Open`].
    pub fn start_writing(&self) -> Result<(), Error> {
        let (synced, end) = self.progress();
        let writer = SegmentWriter::resume(&*self.folder, synced, end, self.segment_bytes).map_err(open_failed)?;
        self.memory.lock().synced = end;
        *self.writer.lock() = Some(writer);
        Ok(())
    }

    /// Returns the tracker that records the first corruption error.
    #[must_use]
    pub const fn damage(&self) -> &DamageTracker {
        &self.damage
    }

    /// Returns how far the log is synced and how far it is written.
    fn progress(&self) -> (Position, Position) {
        let memory = self.memory.lock();
        (memory.synced, memory.written)
    }

    fn healthy(&self) -> Result<(), DiskError> {
        self.failure.get().map_or(Ok(()), |why| Err(DiskError(why.clone())))
    }

    fn failed(&self) -> impl Fn(io::Error) -> DiskError {
        move |error| DiskError(self.failure.get_or_init(|| error.to_string()).clone())
    }

    /// Syncs the records that are already in their files.
    fn sync_written(&self) -> Result<(), DiskError> {
        let _syncing = self.syncing.lock();
        self.healthy()?;
        let (synced, written) = self.progress();
        if synced < written {
            self.folder.sync(FileName::Segment(written.segment)).map_err(self.failed())?;
            self.memory.lock().synced = written;
        }
        Ok(())
    }

    fn load(&self, key: &[u8], stored: Stored) -> Result<Bytes, DiskError> {
        let Location { start, size } = match stored {
            Stored::Metadata(value) => return Ok(value),
            Stored::Entry(location) => location,
        };
        let (_, written) = self.progress();
        if start.plus(size) > written {
            self.flush()?;
        }
        self.read_entry(key, Location { start, size })?.map_err(|why| {
            self.damage.record(&why);
            DiskError(why)
        })
    }

    /// Reads an entry from its file. The inner error describes damage.
    fn read_entry(&self, key: &[u8], Location { start, size }: Location) -> Result<Result<Bytes, String>, DiskError> {
        let why = match self.folder.read(FileName::Segment(start.segment), start.offset, size) {
            Ok(value) => match record::read(&binding(key), &value) {
                Ok(_) => return Ok(Ok(Bytes::from(value))),
                Err(error) => error.to_string(),
            },
            Err(error) if error.kind() == ErrorKind::NotFound => "the file is missing".to_owned(),
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => "the file is cut short".to_owned(),
            Err(error) if scrub::is_damage(&error) => "the disk cannot read it".to_owned(),
            Err(error) => return Err(DiskError(error.to_string())),
        };
        Ok(Err(self.describe(start, why)))
    }

    fn describe(&self, at: Position, why: impl Into<String>) -> String {
        let file = self.folder.path(FileName::Segment(at.segment));
        FileOffset { file, position: at.offset as u64 }.damaged(why).to_string()
    }

    /// Verifies a segment up to `end`. If its damage has spared all entries, has the segment removed.
    fn scrub_segment(&self, end: Position) -> Verdict {
        let start = Position::start_of(end.segment);
        let (offset, why) = match scrub::find_damage(&*self.folder, end) {
            Ok(None) => return Verdict::Intact,
            Ok(Some(found)) => found,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Verdict::Damaged(self.describe(start, "the file is missing"));
            }
            Err(_) => return Verdict::Incomplete,
        };
        let entries: Vec<_> = self.memory.lock().contents.entries.entries_in(end.segment).collect();
        for (key, location) in entries.into_iter().filter(|(_, location)| location.start < end) {
            match self.read_entry(&key, location) {
                Ok(Ok(_)) => {}
                Ok(Err(what)) => return Verdict::Damaged(what),
                Err(_) => return Verdict::Incomplete,
            }
        }
        let mut memory = self.memory.lock();
        if memory.contents.has_segment(end.segment) {
            memory.contents.discard_through = memory.contents.discard_through.max(Some(end.segment));
            memory.checkpoint(0, self.segment_bytes);
            drop(memory);
            let what = self.describe(start.plus(offset), why);
            tracing::warn!(what, "the scrub found damage in log data that is no longer needed; removing the file");
        }
        Verdict::Intact
    }

    /// Copies some of the entries in `segment` to the end of the log.
    fn copy_entries(&self, segment: u64) -> Result<(), DiskError> {
        let (mut chosen, mut bytes) = (Vec::new(), 0);
        for (key, location) in self.memory.lock().contents.entries.entries_in(segment) {
            chosen.push((key, location));
            bytes += location.size;
            if bytes >= SEGMENT_COPY_BYTES {
                break;
            }
        }
        let values = chosen.iter().map(|(key, location)| self.load(key, Stored::Entry(*location)));
        let values: Vec<Bytes> = values.collect::<Result<_, _>>()?;
        let mut memory = self.memory.lock();
        // Skip entries that were deleted or replaced while they were read.
        let current = chosen
            .iter()
            .zip(&values)
            .filter(|(entry, _)| memory.contents.entries.first_from(&entry.0) == Some(**entry));
        let puts: Vec<_> = current.map(|((key, _), value)| Operation::Put(key, value)).collect();
        memory.append(&puts, self.segment_bytes);
        drop(memory);
        self.flush()
    }

    /// Turns the oldest segment, which holds no entries, into a spare file.
    fn remove_oldest(&self, segment: u64) -> Result<(), DiskError> {
        let mut memory = self.memory.lock();
        memory.checkpoint(segment + 1, self.segment_bytes);
        memory.contents.forget_oldest();
        drop(memory);
        // INVARIANT ST-4: what replaces the segment is on disk before the segment is removed.
        self.sync()?;
        // Wait for reads that found an entry before it was copied.
        drop(self.reading.write());
        let spare = FileName::Spare(segment);
        self.folder.rename(FileName::Segment(segment), spare).map_err(self.failed())?;
        self.folder.sync_names().map_err(self.failed())?;
        if let Some(writer) = self.writer.lock().as_mut() {
            writer.spares.push(spare);
        }
        Ok(())
    }

    /// Deletes one spare file if there are more than `limit`, and returns whether it did.
    fn delete_spare(&self, limit: usize) -> Result<bool, DiskError> {
        let spare = self
            .writer
            .lock()
            .as_mut()
            .filter(|writer| writer.spares.len() > limit)
            .and_then(|writer| writer.spares.pop());
        match spare.map(|spare| self.folder.remove(spare)) {
            Some(Err(error)) if error.kind() != ErrorKind::NotFound => Err(self.failed()(error)),
            removed => Ok(removed.is_some()),
        }
    }
}

fn operation(change: &DiskOp) -> Operation<'_> {
    match change {
        DiskOp::Put(key, value) => Operation::Put(key, value),
        DiskOp::Delete(key) => Operation::Delete(key),
        DiskOp::DeleteRange(from, to) => Operation::DeleteRange(from, to),
    }
}

impl Disk for SegmentDisk {
    fn write(&self, changes: Vec<DiskOp>) -> Result<(), DiskError> {
        self.healthy()?;
        let operations: Vec<_> = changes.iter().map(operation).collect();
        let size = codec::record_size(&operations);
        if size > SEGMENT_RECORD_BYTES {
            return Err(DiskError(format!("a write of {size} bytes exceeds the limit of {SEGMENT_RECORD_BYTES}")));
        }
        let deletes = changes.iter().any(|change| matches!(change, DiskOp::DeleteRange(..)));
        let buffered: usize = {
            let _no_reads = deletes.then(|| self.reading.write());
            let mut memory = self.memory.lock();
            memory.append(&operations, self.segment_bytes);
            memory.pending.iter().map(|(_, records)| records.len()).sum()
        };
        if buffered > SEGMENT_BUFFER_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&self) -> Result<(), DiskError> {
        let mut writer = self.writer.lock();
        self.healthy()?;
        let writer = writer.as_mut().ok_or_else(|| DiskError("the log is open only for reading".to_owned()))?;
        let pending = std::mem::take(&mut self.memory.lock().pending);
        for (start, mut records) in pending {
            if start.offset == 0 {
                // INVARIANT ST-3: a segment is synced before the next one is created.
                self.sync_written()?;
            }
            let end = start.plus(records.len());
            writer.write(&*self.folder, start, &mut records).map_err(self.failed())?;
            records.clear();
            records.shrink_to(SEGMENT_BUFFER_BYTES);
            let mut memory = self.memory.lock();
            memory.written = end;
            memory.unused = records;
        }
        Ok(())
    }

    fn sync(&self) -> Result<(), DiskError> {
        self.flush()?;
        self.sync_written()
    }

    fn maintain(&self) -> Result<bool, DiskError> {
        let _maintaining = self.maintaining.lock();
        self.healthy()?;
        let is_space_low = self.is_space_low.load(Ordering::Relaxed);
        if self.delete_spare(if is_space_low { 0 } else { SEGMENT_SPARE_FILES })? {
            return Ok(true);
        }
        let mut memory = self.memory.lock();
        if memory.contents.discard_through == Some(memory.contents.end.segment) {
            memory.encode(&[Operation::EndOfSegment]);
        }
        let Some(segment) = memory.contents.segment_to_remove(self.segment_bytes, is_space_low) else {
            return Ok(false);
        };
        let has_entries = memory.contents.entries.bytes_in(segment) > 0;
        drop(memory);
        let step = if has_entries { self.copy_entries(segment) } else { self.remove_oldest(segment) };
        step.map(|()| true)
    }

    fn checkpoint(&self) -> Result<(), DiskError> {
        self.healthy()?;
        self.memory.lock().checkpoint(0, self.segment_bytes);
        Ok(())
    }

    fn scrub(&self, pace: &mut Pace<'_>) -> Verdict {
        let ends: Vec<Position> = {
            let memory = self.memory.lock();
            let complete = memory.contents.segment_ends().filter(|end| end.segment < memory.written.segment);
            complete.chain([memory.written]).filter(|end| end.offset > 0).collect()
        };
        for end in ends {
            let verdict = self.scrub_segment(end);
            // The segment may have been removed, and its file reused, while it was read.
            if verdict != Verdict::Intact && self.memory.lock().contents.has_segment(end.segment) {
                return verdict;
            }
            if !pace(end.offset) {
                return Verdict::Incomplete;
            }
        }
        Verdict::Intact
    }

    fn set_space_low(&self, is_low: bool) {
        self.is_space_low.store(is_low, Ordering::Relaxed);
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DiskError> {
        Ok(self.last(key, &successor(key))?.map(|(_, value)| value))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), DiskError> {
        let _reading = self.reading.read();
        let mut from = from.to_vec();
        loop {
            let found = self.memory.lock().contents.first(&from, to);
            let Some((key, stored)) = found else { return Ok(()) };
            if !visit(&key, &self.load(&key, stored)?) {
                return Ok(());
            }
            from = successor(&key);
        }
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<(Bytes, Bytes)>, DiskError> {
        let _reading = self.reading.read();
        let found = self.memory.lock().contents.last(from, to);
        found.map(|(key, stored)| self.load(&key, stored).map(|value| (Bytes::from(key), value))).transpose()
    }
}
