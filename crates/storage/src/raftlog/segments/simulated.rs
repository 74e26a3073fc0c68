//! An in-memory folder for tests and the simulation. It records every change, so that power can fail after any of them.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::raftlog::segments::folder::{FileName, Folder};

/// The unit in which writes reach the simulated disk.
const SECTOR_BYTES: usize = 512;

enum Change {
    Write(FileName, usize, Vec<u8>),
    Truncate(FileName, usize),
    Sync(FileName),
    Create(FileName),
    Rename(FileName, FileName),
    Remove(FileName),
    SyncNames,
}

/// A file as the process sees it, and as it was when last synced. A name is `None` if the file does not exist.
#[derive(Clone, Default)]
struct SimulatedFile {
    name: Option<FileName>,
    bytes: Vec<u8>,
    synced_name: Option<FileName>,
    synced_bytes: Vec<u8>,
}

impl SimulatedFile {
    /// Returns the contents after a power failure. Only bytes that changed since the last sync are damaged.
    fn after_power_loss(&self, below: &mut dyn FnMut(u64) -> u64) -> Vec<u8> {
        let (old, mut bytes) = (&self.synced_bytes, self.bytes.clone());
        match below(5) {
            _ if bytes == *old => {}
            0 => {}
            1 => bytes.clone_from(old),
            2 => {
                let same = old.iter().zip(&bytes).take_while(|(old, new)| old == new).count();
                bytes.truncate(same + below((bytes.len() - same + 1) as u64) as usize);
            }
            _ => {
                for (start, sector) in (0..).step_by(SECTOR_BYTES).zip(bytes.chunks_mut(SECTOR_BYTES)) {
                    let effect = below(8);
                    for (at, byte) in (start..).zip(sector).take_while(|_| effect < 3) {
                        let before = old.get::<usize>(at).copied();
                        if before != Some(*byte) {
                            // The sector was not written, was zeroed, or was torn.
                            *byte = [before.unwrap_or_default(), 0, *byte ^ 0x5a][effect as usize];
                        }
                    }
                }
            }
        }
        bytes
    }
}

#[derive(Clone, Default)]
struct Files(Vec<SimulatedFile>);

impl Files {
    fn get(&mut self, name: FileName) -> io::Result<&mut SimulatedFile> {
        self.0.iter_mut().find(|file| file.name == Some(name)).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn apply(&mut self, change: &Change) -> io::Result<()> {
        if let Change::Create(name) | Change::Rename(_, name) = change
            && self.get(*name).is_ok()
        {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        match change {
            Change::Write(name, offset, bytes) => {
                let (file, end) = (&mut self.get(*name)?.bytes, offset + bytes.len());
                file.resize(file.len().max(end), 0);
                file[*offset..end].copy_from_slice(bytes);
            }
            Change::Truncate(name, size) => self.get(*name)?.bytes.truncate(*size),
            Change::Sync(name) => {
                let file = self.get(*name)?;
                file.synced_bytes.clone_from(&file.bytes);
            }
            Change::Create(name) => self.0.push(SimulatedFile { name: Some(*name), ..SimulatedFile::default() }),
            Change::Rename(from, to) => self.get(*from)?.name = Some(*to),
            Change::Remove(name) => self.get(*name)?.name = None,
            Change::SyncNames => {
                self.0.retain(|file| file.name.is_some());
                self.0.iter_mut().for_each(|file| file.synced_name = file.name);
            }
        }
        Ok(())
    }
}

#[derive(Default)]
struct History {
    now: Files,
    /// The files after the first `completed` changes.
    base: Files,
    completed: usize,
    later: VecDeque<Change>,
    /// The number of changes after which the next one fails.
    fails_after: Option<usize>,
}

/// A [`Folder`] whose power can be cut. Clones share it.
#[derive(Clone, Default)]
pub struct SimulatedFolder(Arc<Mutex<History>>);

impl SimulatedFolder {
    /// Returns the number of changes so far, including syncs.
    #[must_use]
    pub fn changes(&self) -> usize {
        let history = self.0.lock();
        history.completed + history.later.len()
    }

    /// Declares that the first `count` changes were made before any power failure.
    pub fn complete(&self, count: usize) {
        let mut history = self.0.lock();
        while history.completed < count
            && let Some(change) = history.later.pop_front()
        {
            history.completed += 1;
            // Only changes that succeeded were recorded.
            let _ = history.base.apply(&change);
        }
    }

    /// Makes one change fail, once `count` changes have been made.
    pub fn fail_after(&self, count: usize) {
        self.0.lock().fails_after = Some(count);
    }

    /// Returns the folder as a power failure after the completed changes leaves it: unsynced data is lost, zeroed, torn
    /// or cut short, and each unsynced name may be lost. `below(n)` returns a random number less than `n`.
    #[must_use]
    pub fn cut_power(&self, below: &mut dyn FnMut(u64) -> u64) -> Self {
        let mut left = BTreeMap::new();
        for file in &self.0.lock().base.0 {
            let name = if below(2) == 0 { file.name } else { file.synced_name };
            let bytes = file.after_power_loss(below);
            left.insert(name, SimulatedFile { name, synced_name: name, synced_bytes: bytes.clone(), bytes });
        }
        left.remove(&None);
        let base = Files(left.into_values().collect());
        Self(Arc::new(Mutex::new(History { now: base.clone(), base, ..History::default() })))
    }

    fn change(&self, change: Change) -> io::Result<()> {
        let count = self.changes();
        let mut history = self.0.lock();
        if history.fails_after.take_if(|limit| *limit <= count).is_some() {
            return Err(io::Error::other("the simulated disk failed"));
        }
        history.now.apply(&change)?;
        history.later.push_back(change);
        Ok(())
    }
}

impl Folder for SimulatedFolder {
    fn path(&self, name: FileName) -> PathBuf {
        name.to_string().into()
    }

    fn list(&self) -> io::Result<Vec<FileName>> {
        let mut names: Vec<FileName> = self.0.lock().now.0.iter().filter_map(|file| file.name).collect();
        names.retain(|name| *name != FileName::Synced);
        names.sort();
        Ok(names)
    }

    fn size(&self, name: FileName) -> io::Result<usize> {
        Ok(self.0.lock().now.get(name)?.bytes.len())
    }

    fn read(&self, name: FileName, offset: usize, size: usize) -> io::Result<Vec<u8>> {
        let bytes = self.0.lock().now.get(name)?.bytes.get(offset..offset + size).map(<[u8]>::to_vec);
        bytes.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }

    fn write(&self, name: FileName, offset: usize, bytes: &[u8]) -> io::Result<()> {
        self.change(Change::Write(name, offset, bytes.to_vec()))
    }

    fn truncate(&self, name: FileName, size: usize) -> io::Result<()> {
        self.change(Change::Truncate(name, size))
    }

    fn sync(&self, name: FileName) -> io::Result<()> {
        self.change(Change::Sync(name))
    }

    fn create(&self, name: FileName) -> io::Result<()> {
        self.change(Change::Create(name))
    }

    fn rename(&self, from: FileName, to: FileName) -> io::Result<()> {
        self.change(Change::Rename(from, to))
    }

    fn remove(&self, name: FileName) -> io::Result<()> {
        self.change(Change::Remove(name))
    }

    fn sync_names(&self) -> io::Result<()> {
        self.change(Change::SyncNames)
    }
}
