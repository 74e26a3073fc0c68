//! Writes records to segment files, and keeps each file longer than its records.
//!
//! A sync that changes a file's size or allocates blocks must also write file system metadata. The writer avoids that
//! by reusing old segments, and otherwise by writing zeros ahead of the records.

use std::io;

use crate::limits::SEGMENT_GROWTH_BYTES;
use crate::raftlog::segments::codec::{HEADER_BYTES, Position};
use crate::raftlog::segments::folder::{FileName, Folder};

/// Size of a page in the kernel's cache.
const PAGE_BYTES: usize = 4_096;
/// Zeros are written in pieces, because the kernel caches a large write in large units, which slows later small writes.
static ZEROS: [u8; 16 * PAGE_BYTES] = [0; 16 * PAGE_BYTES];

/// The state of the files that are written.
pub struct SegmentWriter {
    /// The segment that is being written and its file size, if there is one.
    current: Option<(u64, usize)>,
    /// Files that can be reused.
    pub spares: Vec<FileName>,
    segment_bytes: usize,
}

impl SegmentWriter {
    /// Removes everything after `end`, and makes everything between `synced` and `end` durable.
    pub fn resume(folder: &dyn Folder, synced: Position, end: Position, segment_bytes: usize) -> io::Result<Self> {
        let mut writer = Self { current: None, spares: Vec::new(), segment_bytes };
        // Newest first, so that an interruption leaves no gap.
        for name in folder.list()?.into_iter().rev() {
            match name {
                FileName::Spare(_) => writer.spares.push(name),
                FileName::Segment(number) if number > end.segment => {
                    folder.remove(name)?;
                    folder.sync_names()?;
                }
                FileName::Segment(number) if number == synced.segment => {
                    if number == end.segment {
                        // Intact records after a torn one must never become readable again.
                        folder.truncate(name, end.offset)?;
                        writer.current = Some((number, end.offset));
                    }
                    // After a failed sync, the kernel may hold these records without ever writing them.
                    let unsynced =
                        folder.read(name, synced.offset, folder.size(name)?.saturating_sub(synced.offset))?;
                    folder.write(name, synced.offset, &unsynced)?;
                    folder.sync(name)?;
                }
                FileName::Segment(_) | FileName::Synced => {}
            }
        }
        folder.sync_names()?;
        Ok(writer)
    }

    /// Writes `records` at `at`, after padding them with zeros.
    pub fn write(&mut self, folder: &dyn Folder, at: Position, records: &mut Vec<u8>) -> io::Result<()> {
        let name = FileName::Segment(at.segment);
        let mut size = match self.current {
            Some((segment, size)) if segment == at.segment => size,
            _ => self.start_segment(folder, name)?,
        };
        // The zeros mark the end of the log. Filling the page saves the kernel from reading its old contents.
        let end = (at.offset + records.len() + HEADER_BYTES).next_multiple_of(PAGE_BYTES);
        records.resize(end - at.offset, 0);
        folder.write(name, at.offset, records)?;
        if end > size {
            // Small logs grow in small steps. For large writes, the zeros would cost more than they save.
            let is_large = records.len() > SEGMENT_GROWTH_BYTES / 4;
            let ahead = if is_large { 0 } else { end.clamp(ZEROS.len(), SEGMENT_GROWTH_BYTES) };
            size = (end + ahead).min(self.segment_bytes).max(end);
            for offset in (end..size).step_by(ZEROS.len()) {
                folder.write(name, offset, &ZEROS[..ZEROS.len().min(size - offset)])?;
            }
        }
        self.current = Some((at.segment, size));
        Ok(())
    }

    /// Reuses or creates the file of a segment, and returns its size.
    fn start_segment(&mut self, folder: &dyn Folder, name: FileName) -> io::Result<usize> {
        match self.spares.pop().map(|spare| folder.rename(spare, name)) {
            Some(Ok(())) => {}
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            // An operator may delete spare files at any time.
            Some(Err(_)) | None => folder.create(name)?,
        }
        folder.sync_names()?;
        folder.size(name)
    }
}
