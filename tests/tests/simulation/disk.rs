//! A simulated disk for the segment log and marker file; a crash keeps all synced writes and some unsynced ones.
//!
//! Storage's calls return at once, but the disk carries them out later, in order. A crash happens somewhere between the
//! last completed call and the last call.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use bascule_storage::encryption::{CipherError, StorageCipher};
use bascule_storage::marker::SlotFile;
use bascule_storage::raftlog::segments::{SegmentDisk, SimulatedFolder};

use super::rng::SimRng;

/// Small, so that every run fills, removes and reuses segments.
const SEGMENT_BYTES: usize = 16_384;

/// A write to the marker that may not have reached the disk.
struct MarkerWrite {
    /// The number of changes to the log before it.
    after: usize,
    offset: usize,
    bytes: Vec<u8>,
}

#[derive(Default)]
struct State {
    log: SimulatedFolder,
    /// The number of changes to the log that the disk has carried out.
    completed: usize,
    marker: Option<Vec<u8>>,
    safe_marker: Option<Vec<u8>>,
    tail: VecDeque<MarkerWrite>,
    dead: bool,
}

impl State {
    /// Carries out the first `count` changes to the log, and the marker writes between them.
    fn complete(&mut self, count: usize) {
        self.completed = self.completed.max(count);
        self.log.complete(count);
        while let Some(write) = self.tail.pop_front_if(|write| write.after < count) {
            patch(&mut self.safe_marker, write.offset, &write.bytes);
        }
    }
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
    /// Recovers the log, and waits until the disk has done so.
    pub(crate) fn open_log(&self) -> Result<SegmentDisk, String> {
        let folder = self.0.lock().log.clone();
        let (log, end) = SegmentDisk::open(folder, SEGMENT_BYTES).map_err(|error| error.to_string())?;
        if end.was_synced {
            return Err(format!("a torn write was taken for damage: {end:?}"));
        }
        log.start_writing().map_err(|error| error.to_string())?;
        self.synced(self.last_requested_sync());
        Ok(log)
    }

    /// Returns the number of the latest requested sync.
    pub(crate) fn last_requested_sync(&self) -> u64 {
        self.0.lock().log.changes() as u64
    }

    /// Completes the sync `number`.
    pub(crate) fn synced(&self, number: u64) {
        self.0.lock().complete(number as usize);
    }

    /// Returns the disk after a crash: synced data, plus the unsynced writes that survive zeroed pages, torn records
    /// and truncation. Later writes through the old handle have no effect.
    pub(crate) fn crash(&self, rng: &SimRng) -> Self {
        let mut state = self.0.lock();
        state.dead = true;
        let completed = state.completed as u64;
        let reached = rng.within(completed, state.log.changes() as u64 + 1);
        // The marker is not synced with the log, so it may lag.
        state.complete(rng.within(completed, reached + 1) as usize);
        let mut marker = state.safe_marker.clone();
        if let Some(write) = state.tail.front().filter(|write| write.after as u64 <= reached) {
            let half = rng.within(0, write.bytes.len() as u64) as usize;
            let mut torn = write.bytes.clone();
            torn[half..].fill(0);
            // The rest of a torn write is either zeros or the old content.
            patch(&mut marker, write.offset, if rng.per_mille(500) { &torn } else { &torn[..half] });
        }
        state.log.complete(reached as usize);
        let log = state.log.cut_power(&mut |limit| rng.within(0, limit));
        Self(Arc::new(Mutex::new(State { log, marker: marker.clone(), safe_marker: marker, ..State::default() })))
    }

    /// The marker file of this disk.
    pub(crate) fn marker(&self) -> Box<dyn SlotFile> {
        Box::new(MarkerOf(self.clone()))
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
        let after = state.log.changes();
        state.tail.push_back(MarkerWrite { after, offset, bytes: bytes.to_vec() });
        Ok(())
    }

    /// The marker only describes durable log entries, so earlier log writes become durable too.
    fn sync(&mut self) -> io::Result<()> {
        let mut state = self.0.0.lock();
        if state.dead {
            return Err(io::Error::other("the node is down"));
        }
        let changes = state.log.changes();
        state.complete(changes);
        state.tail.clear();
        state.safe_marker = state.marker.clone();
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
