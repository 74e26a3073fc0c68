//! A simulated disk for the log database and marker file; a crash keeps all synced writes and some unsynced ones.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use bascule_storage::encryption::{CipherError, StorageCipher};
use bascule_storage::marker::SlotFile;
use bascule_storage::raftlog::simulated::length;
use bascule_storage::raftlog::{Disk, DiskError, DiskOp, power_loss};

use super::rng::SimRng;

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

enum Write {
    Log(Vec<DiskOp>),
    Marker(usize, Vec<u8>),
    /// A request to sync all earlier writes.
    Sync(u64),
}

#[derive(Default)]
struct State {
    rows: Rows,
    marker: Option<Vec<u8>>,
    /// The rows that are durable.
    safe_rows: Rows,
    safe_marker: Option<Vec<u8>>,
    tail: VecDeque<Write>,
    syncs: u64,
    dead: bool,
}

impl State {
    fn settle(&mut self) {
        let Some(write) = self.tail.pop_front() else { return };
        match write {
            Write::Log(changes) => apply(&mut self.safe_rows, &changes),
            Write::Marker(offset, bytes) => patch(&mut self.safe_marker, offset, &bytes),
            Write::Sync(_) => {}
        }
    }
}

fn apply(rows: &mut Rows, batch: &[DiskOp]) {
    for change in batch {
        match change {
            DiskOp::Put(key, value) => drop(rows.insert(key.clone(), value.clone())),
            DiskOp::Delete(key) => drop(rows.remove(key)),
            DiskOp::DeleteRange(from, to) => {
                let range = (Bound::Included(from.clone()), Bound::Excluded(to.clone()));
                let gone: Vec<_> =
                    if from < to { rows.range(range).map(|(key, _)| key.clone()).collect() } else { Vec::new() };
                for key in gone {
                    rows.remove(&key);
                }
            }
        }
    }
}

/// Returns how many unsynced writes survive: those before the first log write that recovery cannot read.
fn kept(tail: &VecDeque<Write>, rng: &SimRng) -> u64 {
    let logs = tail.iter().enumerate().filter_map(|(at, write)| match write {
        Write::Log(changes) => Some((at, length(changes))),
        Write::Marker(..) | Write::Sync(_) => None,
    });
    let (places, lengths): (Vec<usize>, Vec<usize>) = logs.unzip();
    let left = power_loss::survivors(&lengths, &mut |limit| rng.within(0, limit), &mut |_| ()).unwrap();
    places.get(left).copied().unwrap_or(tail.len()) as u64
}

fn patch(file: &mut Option<Vec<u8>>, offset: usize, bytes: &[u8]) {
    if let Some(file) = file {
        file[offset..offset + bytes.len()].copy_from_slice(bytes);
    }
}

/// A node's disk, from one start until the next crash. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct NodeDisk(Arc<Mutex<State>>);

impl NodeDisk {
    /// Returns the number of the latest requested sync.
    pub(crate) fn last_requested_sync(&self) -> u64 {
        self.0.lock().syncs
    }

    /// Completes the sync `number`.
    pub(crate) fn synced(&self, number: u64) {
        let mut state = self.0.lock();
        while state.tail.iter().any(|write| matches!(write, Write::Sync(other) if *other <= number)) {
            state.settle();
        }
    }

    /// Returns the disk after a crash: synced data, plus the unsynced writes that survive zeroed pages, torn records
    /// and truncation. Later writes through the old handle have no effect.
    pub(crate) fn crash(&self, rng: &SimRng) -> Self {
        let mut state = self.0.lock();
        state.dead = true;
        let mut rows = state.safe_rows.clone();
        let mut marker = state.safe_marker.clone();
        let kept = kept(&state.tail, rng);
        // The marker is not synced with the log, so it may lag.
        let marked = if rng.per_mille(500) { kept } else { rng.within(0, kept + 1) };
        for (at, write) in state.tail.iter().enumerate().take(usize::try_from(kept).unwrap()) {
            match write {
                Write::Log(changes) => apply(&mut rows, changes),
                Write::Marker(offset, bytes) if (at as u64) < marked => patch(&mut marker, *offset, bytes),
                Write::Marker(offset, bytes) if (at as u64) == marked => {
                    let half = usize::try_from(rng.within(0, bytes.len() as u64)).unwrap();
                    let mut torn = bytes.clone();
                    torn[half..].fill(0);
                    // The rest of a torn write is either zeros or the old content.
                    patch(&mut marker, *offset, if rng.per_mille(500) { &torn } else { &torn[..half] });
                }
                Write::Marker(..) | Write::Sync(_) => {}
            }
        }
        let left = State {
            rows: rows.clone(),
            marker: marker.clone(),
            safe_rows: rows,
            safe_marker: marker,
            syncs: state.syncs,
            ..State::default()
        };
        Self(Arc::new(Mutex::new(left)))
    }

    /// The marker file of this disk.
    pub(crate) fn marker(&self) -> Box<dyn SlotFile> {
        Box::new(MarkerOf(self.clone()))
    }
}

impl Disk for NodeDisk {
    fn write(&self, changes: Vec<DiskOp>) -> Result<(), DiskError> {
        let mut state = self.0.lock();
        if state.dead {
            return Err(DiskError("the node is down".to_owned()));
        }
        apply(&mut state.rows, &changes);
        state.tail.push_back(Write::Log(changes));
        Ok(())
    }

    fn sync(&self) -> Result<(), DiskError> {
        let mut state = self.0.lock();
        if state.dead {
            return Err(DiskError("the node is down".to_owned()));
        }
        state.syncs += 1;
        let number = state.syncs;
        state.tail.push_back(Write::Sync(number));
        Ok(())
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DiskError> {
        Ok(self.0.lock().rows.get(key).cloned().map(Bytes::from))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), DiskError> {
        if from < to {
            let state = self.0.lock();
            let rows = state.rows.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to)));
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
        let state = self.0.lock();
        let last = state.rows.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to))).next_back();
        Ok(last.map(|(key, value)| (Bytes::from(key.clone()), Bytes::from(value.clone()))))
    }
}

struct MarkerOf(NodeDisk);

impl SlotFile for MarkerOf {
    fn read(&self) -> io::Result<Option<Vec<u8>>> {
        Ok(self.0.0.lock().marker.clone())
    }

    fn create(&mut self, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.0.0.lock();
        if state.dead {
            return Err(io::Error::other("the node is down"));
        }
        state.marker = Some(bytes.to_vec());
        state.safe_marker = Some(bytes.to_vec());
        Ok(())
    }

    fn write_at(&mut self, offset: usize, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.0.0.lock();
        if state.dead {
            return Err(io::Error::other("the node is down"));
        }
        patch(&mut state.marker, offset, bytes);
        state.tail.push_back(Write::Marker(offset, bytes.to_vec()));
        Ok(())
    }

    /// The marker only describes durable log entries, so earlier log writes become durable too.
    fn sync(&mut self) -> io::Result<()> {
        let mut state = self.0.0.lock();
        if state.dead {
            return Err(io::Error::other("the node is down"));
        }
        while !state.tail.is_empty() {
            state.settle();
        }
        Ok(())
    }
}

/// No-op encryption for simulated disks.
pub(crate) struct SimPlaintext;

impl StorageCipher for SimPlaintext {
    fn encrypt(&self, _: &[u8], plain: &[u8]) -> Result<Vec<u8>, CipherError> {
        Ok(plain.to_vec())
    }

    fn decrypt(&self, _: &[u8], sealed: &[u8]) -> Result<Vec<u8>, CipherError> {
        Ok(sealed.to_vec())
    }

    fn name(&self, _: &str, _: &str) -> [u8; 16] {
        [0; 16]
    }
}
