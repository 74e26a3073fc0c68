//! All logs in `audit.dir`: the node's own two, and its copies in `copies/node-ID/LOG`.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bascule_audit::record::Log;
use bascule_keyring::at_rest::AtRestCipher;
use bascule_model::time::Millis;
use bascule_model::uid::NodeId;
use parking_lot::Mutex;

use crate::log_folder::{LogFolder, LogId, Role, SET_ASIDE_FOLDER, unless_missing};
use crate::store::AuditStore;

/// The folder in `audit.dir` for the copies of other nodes' logs.
pub const COPIES_FOLDER: &str = "copies";

/// The logs that a node has. Methods that can fail block.
pub struct AuditFolder {
    dir: PathBuf,
    cipher: AtRestCipher,
    logs: Mutex<BTreeMap<LogId, Arc<LogFolder>>>,
}

impl AuditFolder {
    /// Returns the copies in `dir`, and the logs of `store`, which was opened there.
    #[must_use]
    pub fn new(dir: &Path, store: &AuditStore, cipher: &AtRestCipher) -> Self {
        let folder = Self::of_copies(dir, cipher);
        for log in Log::ALL {
            let handle = store.handle(log).clone();
            let files = handle.snapshot.borrow().files.clone();
            let id = LogId { node: files.node, log };
            folder.logs.lock().insert(id, Arc::new(LogFolder::new(dir, id, files, Role::Own(handle))));
        }
        folder
    }

    /// Returns only the copies in `dir`.
    #[must_use]
    pub fn of_copies(dir: &Path, cipher: &AtRestCipher) -> Self {
        Self { dir: dir.to_owned(), cipher: cipher.clone(), logs: Mutex::default() }
    }

    fn copy_path(&self, id: LogId) -> PathBuf {
        self.dir.join(COPIES_FOLDER).join(id.name())
    }

    /// Returns a log, which has no files if this node has no copy of it.
    #[must_use]
    pub fn log(&self, id: LogId) -> Arc<LogFolder> {
        let copy = || Arc::new(LogFolder::new(&self.dir, id, id.files(&self.copy_path(id), &self.cipher), Role::Copy));
        Arc::clone(self.logs.lock().entry(id).or_insert_with(copy))
    }

    /// Lists the logs that have a folder.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn logs(&self) -> io::Result<BTreeMap<LogId, Arc<LogFolder>>> {
        let mut logs = self.logs.lock().clone();
        logs.retain(|_, log| matches!(log.role, Role::Own(_)));
        for name in names(&self.dir.join(COPIES_FOLDER))? {
            let Some(node) = name.strip_prefix("node-").and_then(|node| node.parse().ok()) else { continue };
            let ids = Log::ALL.map(|log| LogId { node: NodeId(node), log });
            logs.extend(ids.into_iter().filter(|id| self.copy_path(*id).is_dir()).map(|id| (id, self.log(id))));
        }
        Ok(logs)
    }

    /// Describes each segment that failed its last check.
    #[must_use]
    pub fn damage(&self) -> Vec<String> {
        self.logs.lock().values().flat_map(|log| log.damage()).collect()
    }

    /// Deletes a copy.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn delete_copy(&self, id: LogId) -> io::Result<()> {
        let (log, path) = (self.log(id), self.copy_path(id));
        if matches!(log.role, Role::Copy) {
            let _changing = log.changing.lock();
            unless_missing(fs::remove_dir_all(&path))?;
            self.logs.lock().remove(&id);
            // This fails while the node's other log is there.
            let _ = path.parent().map(fs::remove_dir);
        }
        Ok(())
    }

    /// Deletes the files of a kind of log that were set aside more than `retention_ms` ago.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn expire_set_aside(&self, log: Log, now: Millis, retention_ms: u64) -> io::Result<()> {
        let folder = self.dir.join(SET_ASIDE_FOLDER);
        let is_expired = |name: &&String| match name.split('.').collect::<Vec<_>>()[..] {
            [_, kind, _, time] => {
                kind == log.name() && time.parse().is_ok_and(|it| now.since(Millis(it)) > retention_ms)
            }
            _ => false,
        };
        names(&folder)?.iter().filter(is_expired).try_for_each(|name| fs::remove_file(folder.join(name)))
    }
}

fn names(folder: &Path) -> io::Result<Vec<String>> {
    let entries = unless_missing(fs::read_dir(folder))?.into_iter().flatten();
    entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}
