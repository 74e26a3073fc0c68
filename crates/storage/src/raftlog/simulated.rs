//! An in-memory disk for tests that tracks which writes would survive a power failure.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::marker::SlotFile;
use crate::raftlog::{Disk, DiskError, DiskOp, power_loss};

type KeyValues = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Debug, Default)]
struct SimulatedDiskState {
    synced: KeyValues,
    now: KeyValues,
    unsynced: Vec<Vec<DiskOp>>,
    fail_sync: bool,
}

/// A [`Disk`] whose power can be cut. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct SimulatedDisk {
    state: Arc<Mutex<SimulatedDiskState>>,
}

impl SimulatedDisk {
    /// Simulates a power failure that randomly tears, truncates or zeroes unsynced writes, and returns the surviving
    /// disk.
    ///
    /// # Errors
    /// Fails like [`power_loss::survivors`].
    pub fn cut_randomly(&self, below: &mut dyn FnMut(u64) -> u64) -> io::Result<Self> {
        let lengths: Vec<usize> = self.state.lock().unsynced.iter().map(|batch| length(batch)).collect();
        Ok(self.cut(power_loss::survivors(&lengths, below, &mut |_| ())?))
    }

    /// Simulates a power failure in which only the first `kept` unsynced batches survive. On a real disk, a torn batch
    /// fails its checksum and is lost along with all later ones.
    #[must_use]
    pub fn cut(&self, kept: usize) -> Self {
        let state = self.state.lock();
        let mut left = state.synced.clone();
        for batch in state.unsynced.iter().take(kept) {
            apply(&mut left, batch);
        }
        Self {
            state: Arc::new(Mutex::new(SimulatedDiskState {
                synced: left.clone(),
                now: left,
                ..SimulatedDiskState::default()
            })),
        }
    }

    /// Returns the number of unsynced batches.
    #[must_use]
    pub fn unsynced(&self) -> usize {
        self.state.lock().unsynced.len()
    }

    /// Makes all later syncs fail.
    pub fn fail_sync(&self) {
        self.state.lock().fail_sync = true;
    }
}

/// Returns the approximate size of a batch in a write-ahead log.
fn length(batch: &[DiskOp]) -> usize {
    let lengths = batch.iter().map(|change| match change {
        DiskOp::Put(key, value) => key.len() + value.len(),
        DiskOp::Delete(key) => key.len(),
        DiskOp::DeleteRange(from, to) => from.len() + to.len(),
    });
    lengths.sum()
}

pub(super) fn apply(rows: &mut KeyValues, batch: &[DiskOp]) {
    for change in batch {
        match change {
            DiskOp::Put(key, value) => drop(rows.insert(key.clone(), value.clone())),
            DiskOp::Delete(key) => drop(rows.remove(key)),
            DiskOp::DeleteRange(from, to) => rows.retain(|key, _| key < from || key >= to),
        }
    }
}

impl Disk for SimulatedDisk {
    fn write(&self, changes: Vec<DiskOp>) -> Result<(), DiskError> {
        let mut state = self.state.lock();
        apply(&mut state.now, &changes);
        state.unsynced.push(changes);
        Ok(())
    }

    fn sync(&self) -> Result<(), DiskError> {
        let mut state = self.state.lock();
        if state.fail_sync {
            return Err(DiskError("the simulated disk failed".into()));
        }
        for batch in std::mem::take(&mut state.unsynced) {
            apply(&mut state.synced, &batch);
        }
        Ok(())
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DiskError> {
        Ok(self.state.lock().now.get(key).cloned().map(Bytes::from))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), DiskError> {
        if from < to {
            let state = self.state.lock();
            let rows = state.now.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to)));
            for (key, value) in rows {
                if !visit(key, value) {
                    break;
                }
            }
        }
        Ok(())
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<(Bytes, Bytes)>, DiskError> {
        if from >= to {
            return Ok(None);
        }
        let state = self.state.lock();
        let last = state.now.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to))).next_back();
        Ok(last.map(|(key, value)| (Bytes::from(key.clone()), Bytes::from(value.clone()))))
    }
}

#[derive(Debug, Default)]
struct MarkerSlots {
    synced: Option<Vec<u8>>,
    now: Option<Vec<u8>>,
}

/// A marker file whose power can be cut. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct SimulatedMarker {
    slots: Arc<Mutex<MarkerSlots>>,
}

impl SimulatedMarker {
    /// Simulates a power failure. Unsynced writes survive only if `written` is true.
    #[must_use]
    pub fn cut(&self, written: bool) -> Self {
        let slots = self.slots.lock();
        let left = if written { slots.now.clone() } else { slots.synced.clone() };
        Self { slots: Arc::new(Mutex::new(MarkerSlots { synced: left.clone(), now: left })) }
    }
}

impl SlotFile for SimulatedMarker {
    fn read(&self) -> io::Result<Option<Vec<u8>>> {
        Ok(self.slots.lock().now.clone())
    }

    fn create(&mut self, bytes: &[u8]) -> io::Result<()> {
        *self.slots.lock() = MarkerSlots { synced: Some(bytes.to_vec()), now: Some(bytes.to_vec()) };
        Ok(())
    }

    fn write_at(&mut self, offset: usize, bytes: &[u8]) -> io::Result<()> {
        let mut slots = self.slots.lock();
        let now = slots.now.as_mut().ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))?;
        now[offset..offset + bytes.len()].copy_from_slice(bytes);
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        let mut slots = self.slots.lock();
        slots.synced = slots.now.clone();
        Ok(())
    }
}
