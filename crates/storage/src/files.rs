//! Inspects RocksDB's files without opening the database, to locate and truncate damage.
//!
//! In: a database directory.
//! Out: the offset of the first damage in the write-ahead log or manifest; a truncated trial copy; the truncation
//! itself.
//! Never: decides whether a truncation is safe, or modifies an SST file.

pub mod log_format;
pub mod manifest;
pub mod sst;
pub mod wal;

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

use crate::error::Error;

/// A byte offset in a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileOffset {
    /// The file.
    pub file: PathBuf,
    /// The offset from the start of the file.
    pub position: u64,
}

impl FileOffset {
    /// Creates a corruption error for this position.
    #[must_use]
    pub fn damaged(self, why: impl Into<String>) -> Error {
        Error::Damaged { file: self.file, position: self.position, why: why.into() }
    }
}

pub(crate) fn failed(path: &Path) -> impl Fn(io::Error) -> Error {
    let path = path.to_owned();
    move |error| Error::Open { what: "database", why: format!("`{}`: {error}", path.display()) }
}

/// The result of inspecting a database directory.
#[derive(Debug, Clone)]
pub struct DatabaseFiles {
    /// The folder.
    pub folder: PathBuf,
    /// Its manifest.
    pub manifest: manifest::RocksManifest,
    /// The write-ahead log, or `None` for a database that does not rely on one.
    pub wal: Option<wal::WalExtent>,
}

/// Inspects the log database in `folder`. Returns `None` if it does not exist yet.
///
/// # Errors
/// Fails with [`Error::Damaged`] if truncation cannot repair the damage, or with [`Error::Open`].
pub fn inspect_log(folder: &Path) -> Result<Option<DatabaseFiles>, Error> {
    let Some(found) = inspect_tables(folder)? else { return Ok(None) };
    let wal = wal::read(folder, found.manifest.log_number)?;
    Ok(Some(DatabaseFiles { wal: Some(wal), ..found }))
}

/// Inspects the table database in `folder`, which does not use its write-ahead log. Returns `None` if it does not exist
/// yet.
///
/// # Errors
/// Fails like [`inspect_log`].
pub fn inspect_tables(folder: &Path) -> Result<Option<DatabaseFiles>, Error> {
    let manifest = manifest::read(folder)?;
    Ok(manifest.map(|manifest| DatabaseFiles { folder: folder.to_owned(), manifest, wal: None }))
}

impl DatabaseFiles {
    /// Returns the position and kind of any damage that must be truncated before the database is opened.
    #[must_use]
    pub fn damage(&self) -> Option<(FileOffset, &'static str)> {
        let of_manifest = self.manifest.damage.as_ref();
        let of_manifest = of_manifest
            .map(|damage| (FileOffset { file: self.manifest.path.clone(), position: damage.position }, damage.why));
        of_manifest.or_else(|| self.wal.as_ref()?.damage.clone())
    }

    /// Where the write-ahead log ends.
    #[must_use]
    pub fn end(&self) -> Option<&FileOffset> {
        self.wal.as_ref()?.end.as_ref()
    }

    /// Returns whether there is a sequence number gap between the SST files and the write-ahead log, which may mean
    /// lost data.
    #[must_use]
    pub fn has_sequence_gap(&self) -> bool {
        let first = self.wal.as_ref().and_then(|wal| wal.first);
        first.is_some_and(|first| first > self.manifest.last_sequence + 1)
    }

    /// Returns the last readable sequence number.
    #[must_use]
    pub fn last_sequence(&self) -> u64 {
        let next = self.wal.as_ref().and_then(|wal| wal.next).unwrap_or_default();
        self.manifest.last_sequence.max(next.saturating_sub(1))
    }

    /// Returns whether later records show that the damaged data had been synced.
    #[must_use]
    pub fn is_damage_synced(&self) -> bool {
        let wal = self.wal.as_ref().filter(|wal| wal.damage.is_some());
        wal.is_some_and(|wal| wal.synced >= wal.next.unwrap_or(self.manifest.last_sequence + 1))
    }

    /// Returns the files to truncate, with their new lengths, and the files to delete.
    fn truncations(&self) -> Result<(Vec<FileOffset>, Vec<PathBuf>), Error> {
        let mut shorter = Vec::new();
        let mut gone = Vec::new();
        if let Some(damage) = &self.manifest.damage {
            shorter.push(FileOffset { file: self.manifest.path.clone(), position: damage.position });
        }
        if let Some((location, _)) = self.wal.as_ref().and_then(|wal| wal.damage.as_ref()) {
            let files = wal::files(&self.folder, self.manifest.log_number)?;
            let after = files.into_iter().map(|(_, path)| path).skip_while(|path| *path != location.file).skip(1);
            gone.extend(after);
            shorter.push(location.clone());
        }
        Ok((shorter, gone))
    }

    /// Removes the damage and everything after it. If this is interrupted, the next start finds the damage at the same
    /// position.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn truncate(&self) -> Result<(), Error> {
        let (shorter, gone) = self.truncations()?;
        let sync_folder =
            || File::open(&self.folder).and_then(|folder| folder.sync_all()).map_err(failed(&self.folder));
        // Delete the newest file first; otherwise a crash here could leave a gap that looks like the end of the log.
        for path in gone.iter().rev() {
            fs::remove_file(path).map_err(failed(path))?;
            sync_folder()?;
        }
        for FileOffset { file, position } in &shorter {
            let shorten = || {
                let opened = OpenOptions::new().write(true).open(file)?;
                opened.set_len(*position)?;
                opened.sync_all()
            };
            shorten().map_err(failed(file))?;
        }
        Ok(())
    }

    /// Creates a truncated copy of the database in `to`. Immutable files are hard-linked.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn copy_truncated(&self, to: &Path) -> Result<(), Error> {
        let (shorter, gone) = self.truncations()?;
        fs::create_dir_all(to).map_err(failed(to))?;
        for entry in fs::read_dir(&self.folder).map_err(failed(&self.folder))? {
            let from = entry.map_err(failed(&self.folder))?.path();
            let Some(name) = from.file_name().filter(|_| from.is_file() && !gone.contains(&from)) else { continue };
            let (name, to) = (name.to_string_lossy(), to.join(name));
            let copy = || {
                let length = shorter.iter().find(|location| location.file == from).map(|location| location.position);
                let never_changes = name.ends_with(".sst") || name.ends_with(".log") && length.is_none();
                if never_changes && fs::hard_link(&from, &to).is_ok() {
                    return Ok(());
                }
                if length.is_none() && (name.starts_with("LOG") || name.starts_with("OPTIONS") || name == "LOCK") {
                    return Ok(());
                }
                // `fs::copy` would set the file's mode, which the sandbox refuses.
                let mut part = io::Read::take(File::open(&from)?, length.unwrap_or(u64::MAX));
                io::copy(&mut part, &mut File::create(&to)?).map(drop)
            };
            copy().map_err(failed(&from))?;
        }
        Ok(())
    }
}
