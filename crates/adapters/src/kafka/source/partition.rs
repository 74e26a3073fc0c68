//! The state of one partition: its open records, the batches read ahead, and the offset that comes after them.

use std::collections::{BTreeMap, VecDeque};

use bascule_egress::Address;
use bascule_model::time::{BootMillis, Millis};
use bascule_targets::source::{Handle, Record, SourceError};

use super::batch::{Batch, Damaged, Read};
use super::record::{self, Origin};

#[derive(Default)]
pub(super) struct Partition {
    pub(super) leader: Option<Address>,
    pub(super) committed: Option<i64>,
    /// The offset to ask for. `None` until the partition's beginning is known.
    pub(super) next: Option<i64>,
    /// The last known end of what can be read.
    pub(super) end: i64,
    /// The last known end, including open transactions. `None` until a leader has answered a fetch.
    pub(super) high_watermark: Option<i64>,
    /// Since when the same open transaction has kept `end` from moving.
    pub(super) held_since: Option<BootMillis>,
    /// The newest open request that asks for `next`.
    pub(super) request: Option<u64>,
    /// The turn in which a reply last brought something.
    pub(super) served: u64,
    /// How many times its last batches grew when they were unpacked.
    pub(super) expansion: usize,
    pub(super) trouble: Option<Trouble>,
    pub(super) paused_since: Option<BootMillis>,
    /// It has lost its buffer during this pause, and must not fill it again.
    pub(super) is_evicted: bool,
    open: BTreeMap<Handle, Place>,
    buffer: VecDeque<Batch>,
    buffered_bytes: usize,
    obstacle: Option<Obstacle>,
}

/// A run of failed requests.
#[derive(Debug)]
pub(super) struct Trouble {
    pub(super) error: SourceError,
    pub(super) since: BootMillis,
    pub(super) retry_at: BootMillis,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Place {
    pub(super) offset: i64,
    pub(super) created: Option<Millis>,
}

/// The batch at `next` cannot be read. It is asked for again after the pipe has released the record that says so.
enum Obstacle {
    Found(Damaged),
    Reported,
}

impl Partition {
    pub(super) fn new(committed: Option<i64>) -> Self {
        Self { committed, next: committed, ..Self::default() }
    }

    pub(super) const fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    pub(super) fn is_ready(&self) -> bool {
        self.paused_since.is_none() && (!self.buffer.is_empty() || matches!(self.obstacle, Some(Obstacle::Found(_))))
    }

    pub(super) fn wants_more(&self, share_bytes: usize, now: BootMillis) -> bool {
        let is_due = self.trouble.as_ref().is_none_or(|trouble| trouble.retry_at <= now);
        is_due && self.obstacle.is_none() && !self.is_evicted && self.buffered_bytes < share_bytes
    }

    /// Whether a reply for `offset` is still of use. Several requests may ask for a partition.
    pub(super) fn waits_for(&self, offset: i64) -> bool {
        self.next == Some(offset) && self.obstacle.is_none() && !self.is_evicted
    }

    /// The first record that is not confirmed. Its offset is the one to commit.
    pub(super) fn position(&self) -> Option<Place> {
        self.open.values().next().copied().or_else(|| self.first_not_open())
    }

    fn first_not_open(&self) -> Option<Place> {
        match self.buffer.front().and_then(Batch::peek) {
            Some(first) => Some(Place { offset: first.offset, created: record::created(first.time) }),
            None => self.next.map(|offset| Place { offset, created: None }),
        }
    }

    /// Takes the ends that a leader has reported.
    pub(super) fn set_ends(&mut self, end: i64, high_watermark: i64, now: BootMillis) {
        let since = self.held_since.filter(|_| end == self.end).unwrap_or(now);
        (self.end, self.high_watermark, self.held_since) =
            (end, Some(high_watermark), (end < high_watermark).then_some(since));
    }

    /// Returns whether that changed anything.
    pub(super) fn store(&mut self, read: Read) -> bool {
        if !self.waits_for(read.offsets.start) || (read.offsets.is_empty() && read.damaged.is_none()) {
            return false;
        }
        self.buffered_bytes += read.batches.iter().map(Batch::size_bytes).sum::<usize>();
        self.buffer.extend(read.batches);
        self.obstacle = read.damaged.map(Obstacle::Found);
        self.expansion = read.unpacked_bytes / read.packed_bytes.max(1);
        (self.next, self.request) = (Some(read.offsets.end), None);
        true
    }

    /// Opens the next record.
    pub(super) fn take(&mut self, origin: &Origin, index: usize, handle: Handle) -> Option<Record> {
        let (offset, record) = if let Some(batch) = self.buffer.front_mut() {
            let taken = batch.take(|placed| (placed.offset, origin.record(handle, index, placed)))?;
            if batch.is_done() {
                self.buffered_bytes -= batch.size_bytes();
                self.buffer.pop_front();
            }
            taken
        } else {
            let (Some(Obstacle::Found(damaged)), Some(offset)) = (&self.obstacle, self.next) else { return None };
            let record = origin.damaged(handle, index, offset, *damaged);
            self.obstacle = Some(Obstacle::Reported);
            (offset, record)
        };
        self.open.insert(handle, Place { offset, created: record.created });
        Some(record)
    }

    pub(super) fn confirm(&mut self, handle: Handle) {
        self.open.remove(&handle);
    }

    /// Goes back to an open record. All after it will come again too.
    pub(super) fn release(&mut self, handle: Handle) {
        if let Some(place) = self.open.get(&handle).copied() {
            drop(self.open.split_off(&handle));
            self.go_back(place.offset);
        }
    }

    /// Frees the buffer for others.
    pub(super) fn evict(&mut self) {
        if let Some(place) = self.first_not_open().filter(|_| !self.buffer.is_empty()) {
            self.go_back(place.offset);
            self.is_evicted = true;
        }
    }

    fn go_back(&mut self, offset: i64) {
        (self.buffer, self.buffered_bytes) = (VecDeque::new(), 0);
        (self.next, self.request, self.obstacle) = (Some(offset), None, None);
    }
}
