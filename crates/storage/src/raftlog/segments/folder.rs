//! The file operations that the segment log needs, and their implementation on the file system.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::limits::SEGMENT_OPEN_FILES;

/// A file of the segment log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileName {
    /// Tells how far an audit log is synced. It is never listed.
    Synced,
    /// A former segment that waits to be reused. Its contents are never read.
    Spare(u64),
    /// A segment.
    Segment(u64),
}

impl FileName {
    fn parse(text: &str) -> Option<Self> {
        let number = text.split_once('.')?.0.parse().ok()?;
        [Self::Segment(number), Self::Spare(number)].into_iter().find(|name| name.to_string() == text)
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Synced => out.write_str("synced"),
            Self::Spare(number) => write!(out, "{number:012}.spare"),
            Self::Segment(number) => write!(out, "{number:012}.segment"),
        }
    }
}

/// A real or simulated folder. Every fallible method fails on an I/O error.
pub trait Folder: Send + Sync {
    /// Returns a file's path, for messages.
    fn path(&self, name: FileName) -> PathBuf;
    /// Lists the log's files in order.
    fn list(&self) -> io::Result<Vec<FileName>>;
    /// Returns a file's size in bytes.
    fn size(&self, name: FileName) -> io::Result<usize>;
    /// Reads exactly `size` bytes.
    fn read(&self, name: FileName, offset: usize, size: usize) -> io::Result<Vec<u8>>;
    /// Writes to an existing file.
    fn write(&self, name: FileName, offset: usize, bytes: &[u8]) -> io::Result<()>;
    /// Shortens a file.
    fn truncate(&self, name: FileName, size: usize) -> io::Result<()>;
    /// Returns when a file's contents and size are on disk.
    fn sync(&self, name: FileName) -> io::Result<()>;
    /// Creates an empty file, which must not exist.
    fn create(&self, name: FileName) -> io::Result<()>;
    /// Renames a file.
    fn rename(&self, from: FileName, to: FileName) -> io::Result<()>;
    /// Deletes a file.
    fn remove(&self, name: FileName) -> io::Result<()>;
    /// Returns when all creations, renames and deletions are on disk.
    fn sync_names(&self) -> io::Result<()>;
}

/// A folder on the file system.
pub struct SystemFolder {
    path: PathBuf,
    /// Open files, by name and by whether they are open for writing.
    open: Mutex<BTreeMap<(FileName, bool), Arc<File>>>,
}

impl SystemFolder {
    /// The existing folder at `path`.
    #[must_use]
    pub fn at(path: &Path) -> Self {
        Self { path: path.to_owned(), open: Mutex::default() }
    }

    fn file(&self, name: FileName, for_writing: bool) -> io::Result<Arc<File>> {
        let mut open = self.open.lock();
        if let Some(file) = open.get(&(name, for_writing)) {
            return Ok(Arc::clone(file));
        }
        if open.len() >= SEGMENT_OPEN_FILES {
            // Keep the segment that is being written, so that its next sync reports any write error.
            let written = open.keys().rfind(|(_, for_writing)| *for_writing).copied();
            open.retain(|key, _| Some(*key) == written);
        }
        let file = Arc::new(OpenOptions::new().read(true).write(for_writing).open(self.path(name))?);
        open.insert((name, for_writing), Arc::clone(&file));
        Ok(file)
    }

    fn close(&self, name: FileName) {
        self.open.lock().retain(|(other, _), _| *other != name);
    }

    /// Runs `work`, and adds the file's path to its error.
    fn on<T>(&self, name: FileName, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        work().map_err(|error| with_path(&self.path(name), &error))
    }
}

fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("`{}`: {error}", path.display()))
}

impl Folder for SystemFolder {
    fn path(&self, name: FileName) -> PathBuf {
        self.path.join(name.to_string())
    }

    fn list(&self) -> io::Result<Vec<FileName>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.path).map_err(|error| with_path(&self.path, &error))? {
            names.extend(entry?.file_name().to_str().and_then(FileName::parse));
        }
        names.sort();
        Ok(names)
    }

    fn size(&self, name: FileName) -> io::Result<usize> {
        self.on(name, || usize::try_from(fs::metadata(self.path(name))?.len()).map_err(io::Error::other))
    }

    fn read(&self, name: FileName, offset: usize, size: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; size];
        self.on(name, || self.file(name, false)?.read_exact_at(&mut bytes, offset as u64))?;
        Ok(bytes)
    }

    fn write(&self, name: FileName, offset: usize, bytes: &[u8]) -> io::Result<()> {
        self.on(name, || self.file(name, true)?.write_all_at(bytes, offset as u64))
    }

    fn truncate(&self, name: FileName, size: usize) -> io::Result<()> {
        self.on(name, || self.file(name, true)?.set_len(size as u64))
    }

    fn sync(&self, name: FileName) -> io::Result<()> {
        self.on(name, || self.file(name, true)?.sync_data())
    }

    fn create(&self, name: FileName) -> io::Result<()> {
        self.on(name, || File::create_new(self.path(name)).map(drop))
    }

    fn rename(&self, from: FileName, to: FileName) -> io::Result<()> {
        self.close(from);
        self.on(from, || fs::rename(self.path(from), self.path(to))).map(|()| self.close(to))
    }

    fn remove(&self, name: FileName) -> io::Result<()> {
        // Closed last, so that no reader opens it again and keeps its space in use.
        self.on(name, || fs::remove_file(self.path(name))).map(|()| self.close(name))
    }

    fn sync_names(&self) -> io::Result<()> {
        File::open(&self.path).and_then(|folder| folder.sync_all()).map_err(|error| with_path(&self.path, &error))
    }
}
