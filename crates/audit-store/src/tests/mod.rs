//! Records, disks and ports for the tests of the audit logs.

mod copies;
mod reading;
mod recovery;
mod shares;
mod store;

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use bascule_audit::proof::tree::{Tree, leaf_hash};
use bascule_audit::reader::Filter;
use bascule_audit::record::Record;
use bascule_keyring::at_rest::AtRestCipher;
use bascule_keyring::secret::Secret;
use bascule_model::ambient::{Clock, Entropy, NoEntropy, PortFuture, Spawn, TaskKind};
use bascule_model::id::{ClusterId, EventId, hash};
use bascule_model::time::{BootMillis, Millis};
use bascule_model::uid::NodeId;
use bascule_storage::raftlog::segments::{FileName, Folder, SimulatedFolder};
use parking_lot::Mutex;

use crate::frame::Files;
use crate::log::{SegmentLog, Settings};

const NOW: Millis = Millis(1_000_000);
const SETTINGS: Settings = Settings { retention_ms: 8_000, limit_bytes: u64::MAX, reserve_bytes: 1_024 };

/// A clock that the test sets, threads, and predictable randomness.
#[derive(Default)]
struct Ambient(AtomicU64);

impl Clock for Ambient {
    fn wall(&self) -> Millis {
        NOW.plus(self.0.load(Relaxed))
    }

    fn boot(&self) -> BootMillis {
        BootMillis(self.0.load(Relaxed))
    }
}

impl Entropy for Ambient {
    fn fill(&self, buffer: &mut [u8]) -> Result<(), NoEntropy> {
        buffer.fill(7);
        Ok(())
    }
}

impl Spawn for Ambient {
    fn spawn(&self, _: TaskKind, work: PortFuture<'static, ()>) {
        tokio::spawn(work);
    }

    fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
        std::thread::spawn(work);
    }
}

/// Returns a function that draws numbers below its argument.
fn random(seed: u64) -> impl FnMut(u64) -> u64 {
    let mut state = hash("seed", &[&seed.to_le_bytes()]);
    move |limit| {
        state = hash("next", &[&state]);
        u128::from_le_bytes(state) as u64 % limit.max(1)
    }
}

fn cipher(key: u8) -> AtRestCipher {
    AtRestCipher::start(ClusterId([1; 16]), Secret::new([key; 32]), Arc::new(Ambient::default())).unwrap()
}

fn files(folder: &(impl Folder + Clone + 'static)) -> Files {
    Files {
        node: NodeId(1),
        log: "management",
        folder: Arc::new(folder.clone()),
        cipher: cipher(1),
        suspects: Arc::default(),
    }
}

fn open(folder: &(impl Folder + Clone + 'static)) -> io::Result<SegmentLog> {
    SegmentLog::open(files(folder), SETTINGS)
}

/// Many records share a time, and a few are far out of order.
fn record(number: u64) -> Record<'static> {
    let id = |factor: u128| EventId(u128::from(number + 1).wrapping_mul(factor).to_le_bytes());
    Record {
        event_id: id(0x2360_ed05_1fc6_5da4_4385_df64_9fcc_f645),
        request_id: id(0x5851_f42d_4c95_7f2d_1405_7b7e_f767_814f),
        time: Millis(if number % 500 == 499 { number % 7 * 40 } else { number / 8 + number % 3 }),
        name: ["PutRule", "DeleteRule", "CreateQueue"][number as usize % 3],
        account: Some(number % 5),
        error_code: if number % 97 == 96 { "ACCESS_DENIED" } else { "" },
        ..Record::default()
    }
}

fn json(number: u64) -> Vec<u8> {
    let mut out = Vec::new();
    record(number).write_json(&mut out);
    out
}

fn tree(size: u64) -> Tree {
    let mut tree = Tree::default();
    (0..size).for_each(|number| tree.push(leaf_hash(&json(number))));
    tree
}

fn write(log: &mut SegmentLog, numbers: Range<u64>) {
    numbers.for_each(|number| log.append(&record(number), NOW));
    log.sync(NOW).unwrap();
}

/// Returns a log whose segments end at these indexes. The last one is open.
fn log_with(ends: &[u64]) -> (SimulatedFolder, SegmentLog) {
    let folder = SimulatedFolder::default();
    let (mut log, mut first) = (open(&folder).unwrap(), 0);
    for &end in ends {
        if first > 0 {
            log.rotate(NOW).unwrap();
        }
        write(&mut log, first..first + 1);
        write(&mut log, first + 1..end);
        first = end;
    }
    (folder, log)
}

fn assert_holds(log: &SegmentLog, numbers: Range<u64>) {
    let head = log.snapshot().head();
    assert_eq!((head.first, head.size, head.root), (numbers.start, numbers.end, tree(numbers.end).root()));
    let records = log.snapshot().read(&Filter::default(), head.first, usize::MAX, usize::MAX).unwrap().records;
    assert!(records.into_iter().map(|it| (it.index, it.json)).eq(numbers.map(|number| (number, json(number)))));
}

fn flip(folder: &SimulatedFolder, name: FileName, offset: usize) {
    folder.write(name, offset, &[folder.read(name, offset, 1).unwrap()[0] ^ (1 << (offset % 8))]).unwrap();
}

fn cut_power(folder: &SimulatedFolder, seed: u64) -> SimulatedFolder {
    folder.complete(usize::MAX);
    folder.cut_power(&mut random(seed))
}

/// A folder that can be full, and whose syncs can fail and discard the last write.
#[derive(Clone, Default)]
struct FaultyFolder {
    inner: SimulatedFolder,
    full: Arc<AtomicBool>,
    failing: Arc<AtomicBool>,
    last_write: Arc<Mutex<(usize, usize)>>,
}

impl Folder for FaultyFolder {
    fn write(&self, name: FileName, offset: usize, bytes: &[u8]) -> io::Result<()> {
        *self.last_write.lock() = (offset, bytes.len());
        let room = self.size(name)?.saturating_sub(offset);
        if self.full.load(Relaxed) && room < bytes.len() {
            self.inner.write(name, offset, &bytes[..room])?;
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.inner.write(name, offset, bytes)
    }

    fn sync(&self, name: FileName) -> io::Result<()> {
        if self.failing.load(Relaxed) {
            let (offset, length) = *self.last_write.lock();
            self.inner.write(name, offset, &vec![0; length])?;
            return Err(io::Error::other("the sync failed"));
        }
        self.inner.sync(name)
    }

    fn remove(&self, name: FileName) -> io::Result<()> {
        self.full.store(false, Relaxed);
        self.inner.remove(name)
    }

    fn path(&self, name: FileName) -> PathBuf {
        self.inner.path(name)
    }

    fn list(&self) -> io::Result<Vec<FileName>> {
        self.inner.list()
    }

    fn size(&self, name: FileName) -> io::Result<usize> {
        self.inner.size(name)
    }

    fn read(&self, name: FileName, offset: usize, size: usize) -> io::Result<Vec<u8>> {
        self.inner.read(name, offset, size)
    }

    fn truncate(&self, name: FileName, size: usize) -> io::Result<()> {
        self.inner.truncate(name, size)
    }

    fn create(&self, name: FileName) -> io::Result<()> {
        self.inner.create(name)
    }

    fn rename(&self, from: FileName, to: FileName) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn sync_names(&self) -> io::Result<()> {
        self.inner.sync_names()
    }
}
