//! Sets damaged databases aside, and creates empty ones that a node fills from its peers.
//!
//! A crash at any point leaves the table database without `CURRENT`, which the next start treats as damage. The files
//! stay within their folder, because it may be another disk.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use bascule_model::time::BootMillis;
use rocksdb::Options;

use crate::damage::open_error;
use crate::error::Error;
use crate::files::failed;
use crate::limits::SEGMENT_BYTES;
use crate::marker::{Marker, MarkerFile};
use crate::raftlog::segments::{FileName, Folder, SegmentDisk, SystemFolder};
use crate::raftlog::term_floors::{self, TermFloor};
use crate::raftlog::{Disk, format};
use crate::reader::Rocks;
use crate::recovery::StoragePaths;

/// The name of the subfolders with the old files, and the extension of the old marker.
const DAMAGED: &str = "damaged";
const CURRENT: &str = "CURRENT";

/// Returns the places of the files that were set aside.
#[must_use]
pub fn places(paths: &StoragePaths) -> [PathBuf; 3] {
    [paths.tables.join(DAMAGED), paths.log.join(DAMAGED), paths.marker.with_extension(DAMAGED)]
}

/// Deletes the files that were set aside, if there are any.
///
/// # Errors
/// Fails with [`Error::Open`].
pub fn delete(paths: &StoragePaths) -> Result<(), Error> {
    let [tables, log, marker] = places(paths);
    for folder in [tables, log] {
        unless_missing(fs::remove_dir_all(&folder)).map_err(failed(&folder))?;
    }
    unless_missing(fs::remove_file(&marker)).map_err(failed(&marker))
}

/// Moves the closed databases and the marker to their [`places`]. It can be repeated after a crash.
///
/// # Errors
/// Fails with [`Error::Open`].
pub fn move_databases(paths: &StoragePaths) -> Result<(), Error> {
    let [tables, log, marker] = places(paths);
    for (from, to) in [(&paths.tables, tables), (&paths.log, log)] {
        fs::create_dir_all(&to).map_err(failed(&to))?;
        // Spare files hold no data, and can be large.
        let files = SystemFolder::at(from);
        let names = files.list().map_err(failed(from))?;
        let mut spares = names.into_iter().filter(|name| matches!(name, FileName::Spare(_)));
        spares.try_for_each(|name| files.remove(name)).map_err(failed(from))?;
        empty(from, &|name| fs::rename(from.join(name), to.join(name))).map_err(failed(from))?;
        sync(&to).map_err(failed(&to))?;
    }
    unless_missing(fs::rename(&paths.marker, marker)).map_err(failed(&paths.marker))
}

/// Replaces whatever is left of the closed databases with empty ones, whose log holds only `floors`.
///
/// # Errors
/// Fails with [`Error::Open`].
pub fn create_empty(paths: &StoragePaths, floors: &[TermFloor]) -> Result<(), Error> {
    for folder in [&paths.tables, &paths.log] {
        fs::create_dir_all(folder).map_err(failed(folder))?;
        empty(folder, &|name| fs::remove_file(folder.join(name))).map_err(failed(folder))?;
    }
    format::create_segment_log(&paths.log)?;
    let (log, _) = SegmentDisk::open(SystemFolder::at(&paths.log), SEGMENT_BYTES)?;
    log.start_writing()?;
    let written = log.write(term_floors::changes(floors)).and_then(|()| log.sync());
    written.map_err(|error| Error::Open { what: "log database", why: error.to_string() })?;
    Marker::create(Box::new(MarkerFile::at(&paths.marker)), Default::default(), BootMillis(0))?;
    // INVARIANT ST-7: the tables come last, so that no start finds usable databases without the floors.
    let mut options = Options::default();
    options.create_if_missing(true);
    Rocks::open(&options, &paths.tables).map(drop).map_err(open_error("table database"))
}

/// Calls `remove` with the name of every file in `folder`. `CURRENT` goes first, so that the rest is never opened.
fn empty(folder: &Path, remove: &dyn Fn(&Path) -> io::Result<()>) -> io::Result<()> {
    unless_missing(remove(Path::new(CURRENT)))?;
    sync(folder)?;
    for entry in fs::read_dir(folder)?.collect::<io::Result<Vec<_>>>()? {
        if !entry.file_type()?.is_dir() {
            remove(Path::new(&entry.file_name()))?;
        }
    }
    sync(folder)
}

fn sync(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
