//! Maps the keys of log entries to their locations in segments, with about eight bytes of memory per entry.
//!
//! The index is not stored. A start reads and verifies every segment, including purged entries. So a start takes longer
//! while the log is kept for an absent replica.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use crate::raftlog::layout::{self, ENTRY};
use crate::raftlog::segments::codec::{OPERATION_BYTES, Position};

/// Maximum number of entries in a run, which bounds the cost of splitting it.
const RUN_LIMIT_ENTRIES: usize = 512;

/// The key of a log entry: group, kind and index.
pub type EntryKey = [u8; 17];

/// Returns `key` if it is the key of a log entry.
pub fn entry_key(key: &[u8]) -> Option<EntryKey> {
    layout::parse(key).filter(|(_, kind, _)| *kind == ENTRY).and_then(|_| key.try_into().ok())
}

/// Returns the key `count` entries after `key` in the same group.
fn advance(mut key: EntryKey, count: usize) -> EntryKey {
    if let Some(index) = key.last_chunk_mut::<8>() {
        *index = u64::from_be_bytes(*index).wrapping_add(count as u64).to_be_bytes();
    }
    key
}

/// Where an entry's value is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Location {
    /// The position of its first byte.
    pub start: Position,
    /// Its size in bytes.
    pub size: usize,
}

/// Consecutive entries of one group in one segment. It is never empty.
struct Run {
    first: EntryKey,
    segment: u64,
    /// The offset and size of each value.
    values: Vec<(u32, u32)>,
}

impl Run {
    fn get(&self, nth: usize) -> Option<(EntryKey, Location)> {
        let (offset, size) = *self.values.get(nth)?;
        let start = Position { segment: self.segment, offset: offset as usize };
        Some((advance(self.first, nth), Location { start, size: size as usize }))
    }

    /// Returns how many of its keys sort before `bound`.
    fn count_before(&self, bound: &[u8]) -> usize {
        let (mut low, mut high) = (0, self.values.len());
        while low < high {
            let middle = low.midpoint(high);
            if advance(self.first, middle).as_slice() < bound {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }
}

/// Returns the bytes that an entry with a value of `size` takes in a record.
const fn stored_size(size: usize) -> usize {
    OPERATION_BYTES + size_of::<EntryKey>() + size
}

/// Returns an entry's share of [`EntryIndex::digest`].
fn share(key: &EntryKey, Location { start, size }: Location) -> u64 {
    let numbers = [start.segment, start.offset as u64, size as u64].map(u64::to_be_bytes);
    u64::from(crc32c::crc32c_append(crc32c::crc32c(key), numbers.as_flattened()))
}

/// The locations of all entries that were neither purged nor truncated.
#[derive(Default)]
pub struct EntryIndex {
    runs: BTreeMap<EntryKey, Run>,
    bytes_by_segment: BTreeMap<u64, usize>,
    bytes: usize,
    digest: u64,
}

impl EntryIndex {
    /// Adds an entry, or replaces its location.
    pub fn insert(&mut self, key: EntryKey, Location { start, size }: Location) {
        let before = self.runs.range(..=key).next_back();
        if before.is_some_and(|(_, run)| advance(run.first, run.values.len() - 1) >= key) {
            self.remove(&key, &layout::successor(&key));
        }
        self.bytes += stored_size(size);
        self.digest += share(&key, Location { start, size });
        *self.bytes_by_segment.entry(start.segment).or_default() += stored_size(size);
        let value = (start.offset as u32, size as u32);
        if let Some((_, run)) = self.runs.range_mut(..key).next_back()
            && run.segment == start.segment
            && run.values.len() < RUN_LIMIT_ENTRIES
            && advance(run.first, run.values.len()) == key
        {
            run.values.push(value);
        } else {
            self.runs.insert(key, Run { first: key, segment: start.segment, values: vec![value] });
        }
    }

    /// Removes the entries with `from <= key < to`.
    pub fn remove(&mut self, from: &[u8], to: &[u8]) {
        if from >= to {
            return;
        }
        self.split_at(from);
        self.split_at(to);
        let inside = self.runs.range::<[u8], _>((Included(from), Excluded(to)));
        let keys: Vec<EntryKey> = inside.map(|(key, _)| *key).collect();
        for key in keys {
            let Some(run) = self.runs.remove(&key) else { continue };
            let bytes: usize = run.values.iter().map(|(_, size)| stored_size(*size as usize)).sum();
            self.bytes -= bytes;
            let entries = (0..run.values.len()).filter_map(|nth| run.get(nth));
            self.digest -= entries.map(|(key, location)| share(&key, location)).sum::<u64>();
            let left = self.bytes_by_segment.entry(run.segment).or_default();
            *left -= bytes;
            if *left == 0 {
                self.bytes_by_segment.remove(&run.segment);
            }
        }
    }

    /// Splits the run that has keys on both sides of `bound`, if there is one.
    fn split_at(&mut self, bound: &[u8]) {
        let Some((_, run)) = self.runs.range_mut::<[u8], _>((Unbounded, Excluded(bound))).next_back() else { return };
        let count = run.count_before(bound);
        if count < run.values.len() {
            let rest =
                Run { first: advance(run.first, count), segment: run.segment, values: run.values.split_off(count) };
            self.runs.insert(rest.first, rest);
        }
    }

    fn run_before(&self, bound: &[u8]) -> Option<&Run> {
        self.runs.range::<[u8], _>((Unbounded, Excluded(bound))).next_back().map(|(_, run)| run)
    }

    /// Returns the first entry with `key >= from`.
    pub fn first_from(&self, from: &[u8]) -> Option<(EntryKey, Location)> {
        let within = self.run_before(from).and_then(|run| run.get(run.count_before(from)));
        within.or_else(|| self.runs.range::<[u8], _>((Included(from), Unbounded)).next()?.1.get(0))
    }

    /// Returns the last entry with `key < to`.
    pub fn last_before(&self, to: &[u8]) -> Option<(EntryKey, Location)> {
        self.run_before(to).and_then(|run| run.get(run.count_before(to) - 1))
    }

    /// Returns the entries that are stored in `segment`.
    pub fn entries_in(&self, segment: u64) -> impl Iterator<Item = (EntryKey, Location)> {
        let runs = self.runs.values().filter(move |run| run.segment == segment);
        runs.flat_map(|run| (0..run.values.len()).filter_map(move |nth| run.get(nth)))
    }

    /// Returns a digest of all keys and their locations.
    pub const fn digest(&self) -> u64 {
        self.digest
    }

    /// Returns the stored size of all entries.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the stored size of the entries in `segment`.
    pub fn bytes_in(&self, segment: u64) -> usize {
        self.bytes_by_segment.get(&segment).copied().unwrap_or_default()
    }
}
