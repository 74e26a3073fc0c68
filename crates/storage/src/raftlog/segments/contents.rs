//! The state that results from a sequence of records. Writing and replaying a record both update it here.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Included, Unbounded};

use bytes::Bytes;

use crate::limits::{SEGMENT_SLACK_COUNT, SEGMENT_SPARSE_PART};
use crate::raftlog::layout::successor;
use crate::raftlog::segments::checkpoint::{self, DIGEST_KEY};
use crate::raftlog::segments::codec::{HEADER_BYTES, Operation, Position};
use crate::raftlog::segments::index::{EntryIndex, Location, entry_key};

/// A value, or where to read it.
pub enum Stored {
    /// A value that is kept in memory.
    Metadata(Bytes),
    /// A log entry.
    Entry(Location),
}

/// What the log contains.
pub struct Contents {
    /// The locations of the log entries.
    pub entries: EntryIndex,
    /// Everything else: the owner stamp, and each group's vote, purged id, committed id and table generation.
    pub metadata: BTreeMap<Vec<u8>, Bytes>,
    /// Where the next record starts.
    pub end: Position,
    /// The checksum of the last record.
    pub checksum: Option<u32>,
    /// The oldest segment that the records depend on.
    pub first_needed: u64,
    /// Where the last checkpoint is whose digest matched the contents.
    pub confirmed: Option<Position>,
    /// The last segment with harmless damage. It and all before it are removed as soon as possible.
    pub discard_through: Option<u64>,
    /// The number and size of each complete segment, oldest first.
    complete: VecDeque<(u64, usize)>,
    complete_bytes: usize,
}

impl Contents {
    /// Returns empty contents whose first record is at `start`.
    pub fn starting_at(start: Position) -> Self {
        Self {
            entries: EntryIndex::default(),
            metadata: BTreeMap::new(),
            end: start,
            checksum: None,
            first_needed: Position::FIRST.segment,
            confirmed: None,
            discard_through: None,
            complete: VecDeque::new(),
            complete_bytes: 0,
        }
    }

    /// Applies the record that starts at `self.end`.
    pub fn apply(&mut self, operations: &[Operation<'_>], checksum: u32) {
        self.checksum = Some(checksum);
        self.end = self.end.plus(HEADER_BYTES);
        for operation in operations {
            let start = self.end;
            self.end = start.plus(operation.size());
            match *operation {
                Operation::Put(DIGEST_KEY, digest) => {
                    self.confirmed = self.confirmed.max((checkpoint::digest(self) == digest).then_some(start));
                }
                Operation::Put(key, value) => self.put(key, value, start.plus(operation.size() - value.len())),
                Operation::Delete(key) => self.remove(key, &successor(key)),
                Operation::DeleteRange(from, to) => self.remove(from, to),
                Operation::FirstSegment(number) => self.first_needed = u64::from_be_bytes(number),
                Operation::EndOfSegment => self.end_segment(),
            }
        }
    }

    fn end_segment(&mut self) {
        self.complete.push_back((self.end.segment, self.end.offset));
        self.complete_bytes += self.end.offset;
        self.end = Position::start_of(self.end.segment + 1);
    }

    /// Skips the damage at `self.end`: up to the offset of the next intact record, or else to the next segment.
    pub fn skip_damage(&mut self, next_record: Option<usize>) {
        (self.checksum, self.discard_through) = (None, Some(self.end.segment));
        match next_record {
            Some(offset) => self.end.offset = offset,
            None => self.end_segment(),
        }
    }

    /// Returns the end of each complete segment, oldest first.
    pub fn segment_ends(&self) -> impl Iterator<Item = Position> {
        self.complete.iter().map(|&(segment, offset)| Position { segment, offset })
    }

    /// Whether the segment is still part of the log.
    pub fn has_segment(&self, segment: u64) -> bool {
        segment >= self.complete.front().map_or(self.end.segment, |(oldest, _)| *oldest)
    }

    fn put(&mut self, key: &[u8], value: &[u8], start: Position) {
        match entry_key(key) {
            Some(key) => self.entries.insert(key, Location { start, size: value.len() }),
            None => drop(self.metadata.insert(key.to_vec(), Bytes::copy_from_slice(value))),
        }
    }

    fn remove(&mut self, from: &[u8], to: &[u8]) {
        self.entries.remove(from, to);
        self.metadata.retain(|key, _| key.as_slice() < from || key.as_slice() >= to);
    }

    /// Returns the pair with the least key in `from <= key < to`.
    pub fn first(&self, from: &[u8], to: &[u8]) -> Option<(Vec<u8>, Stored)> {
        let metadata = self.metadata.range::<[u8], _>((Included(from), Unbounded)).next();
        let metadata = metadata.map(|(key, value)| (key.clone(), Stored::Metadata(value.clone())));
        let entry = self.entries.first_from(from).map(|(key, location)| (key.to_vec(), Stored::Entry(location)));
        metadata.into_iter().chain(entry).min_by(|a, b| a.0.cmp(&b.0)).filter(|(key, _)| key.as_slice() < to)
    }

    /// Returns the pair with the greatest key in `from <= key < to`.
    pub fn last(&self, from: &[u8], to: &[u8]) -> Option<(Vec<u8>, Stored)> {
        let metadata = self.metadata.range::<[u8], _>((Unbounded, Excluded(to))).next_back();
        let metadata = metadata.map(|(key, value)| (key.clone(), Stored::Metadata(value.clone())));
        let entry = self.entries.last_before(to).map(|(key, location)| (key.to_vec(), Stored::Entry(location)));
        metadata.into_iter().chain(entry).max_by(|a, b| a.0.cmp(&b.0)).filter(|(key, _)| key.as_slice() >= from)
    }

    /// Returns the oldest segment if removing it is worth copying its remaining entries: they are few, the log is
    /// much larger than its entries, or it is in the way of removing damage.
    pub fn segment_to_remove(&self, segment_bytes: usize, is_space_low: bool) -> Option<u64> {
        let (oldest, size) = *self.complete.front()?;
        // Groups that purge in turn leave half of the log unused, and their oldest entries are about to be purged.
        let needed = self.entries.bytes();
        let limit = if is_space_low { 2 * needed } else { 3 * needed + SEGMENT_SLACK_COUNT * segment_bytes };
        let is_sparse = self.entries.bytes_in(oldest) <= size / SEGMENT_SPARSE_PART;
        (is_sparse || self.complete_bytes > limit || Some(oldest) <= self.discard_through).then_some(oldest)
    }

    /// Records that the oldest segment was removed.
    pub fn forget_oldest(&mut self) {
        self.complete_bytes -= self.complete.pop_front().map_or(0, |(_, size)| size);
    }
}
