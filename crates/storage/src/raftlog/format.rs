//! Tells the two formats of the log folder apart, and converts a RocksDB log to segments.
//!
//! The file `CURRENT` decides. RocksDB keeps its manifest's name there, and refuses a folder with any other text.
//! Replacing the file therefore both completes a conversion and keeps builds without segments from using the folder.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use crate::error::Error;
use crate::files::failed;
use crate::limits::SEGMENT_BYTES;
use crate::marker::{MarkerFile, SlotFile};
use crate::raftlog::rocks::RocksDisk;
use crate::raftlog::segments::{Folder, SegmentDisk, SystemFolder};
use crate::raftlog::{Disk, DiskOp};

const CURRENT: &str = "CURRENT";
const SEGMENTS: &[u8] = b"bascule segment log, format 1\n";
/// What precedes the number in [`SEGMENTS`].
const SEGMENTS_PREFIX: &str = "bascule segment log, format ";
const CURRENT_LIMIT_BYTES: u64 = 64;

/// The format of a log folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    /// A RocksDB database, which every build can read.
    RocksDb,
    /// Segment files, which need feature level 1.
    Segments,
}

/// Returns the format of the log in `folder`, or `None` if there is no log yet.
///
/// # Errors
/// Fails with [`Error::NewerFormat`] or [`Error::Open`].
pub fn of(folder: &Path) -> Result<Option<LogFormat>, Error> {
    let (path, mut text) = (folder.join(CURRENT), Vec::new());
    match File::open(&path).and_then(|file| file.take(CURRENT_LIMIT_BYTES).read_to_end(&mut text)) {
        Ok(_) if text == SEGMENTS => Ok(Some(LogFormat::Segments)),
        Ok(_) => match segment_format(&text) {
            Some(number @ 2..) => Err(Error::NewerFormat {
                file: path,
                why: format!("the log has format {number}, and this build reads 1"),
            }),
            _ => Ok(Some(LogFormat::RocksDb)),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(failed(&path)(error)),
    }
}

fn segment_format(text: &[u8]) -> Option<u32> {
    str::from_utf8(text).ok()?.strip_prefix(SEGMENTS_PREFIX)?.strip_suffix('\n')?.parse().ok()
}

/// Creates an empty segment log in `folder`, unless it has a log of either format.
///
/// # Errors
/// Fails with [`Error::Open`].
pub fn create_segment_log(folder: &Path) -> Result<(), Error> {
    if of(folder)?.is_some() {
        return Ok(());
    }
    fs::create_dir_all(folder).map_err(failed(folder))?;
    select_segments(folder)
}

/// Records that the log in `folder` consists of segments.
///
/// # Errors
/// Fails with [`Error::Open`].
pub fn select_segments(folder: &Path) -> Result<(), Error> {
    let path = folder.join(CURRENT);
    MarkerFile::at(&path).create(SEGMENTS).map_err(failed(&path))
}

/// Converts a recovered and closed RocksDB log to segments. The next [`crate::recovery::open`] verifies the result and
/// then deletes RocksDB's files.
///
/// # Errors
/// Fails with [`Error::Corrupt`] or [`Error::Open`]. After a failure or crash, the log is complete in one format.
pub fn convert(folder: &Path) -> Result<(), Error> {
    let source = RocksDisk::open_read_only(folder)?;
    let files = SystemFolder::at(folder);
    let remove_segments = || files.list()?.into_iter().try_for_each(|name| files.remove(name));
    // An earlier conversion may have been interrupted.
    remove_segments().map_err(failed(folder))?;
    if let Err(error) = copy(&source, folder) {
        remove_segments().map_err(failed(folder))?;
        return Err(error);
    }
    drop(source);
    select_segments(folder)
}

fn copy(source: &RocksDisk, folder: &Path) -> Result<(), Error> {
    let (target, _) = SegmentDisk::open(SystemFolder::at(folder), SEGMENT_BYTES)?;
    target.start_writing()?;
    let mut written = Ok(());
    // The upper bound includes the owner stamp.
    let read = source.scan(&[], &[u8::MAX; 2], &mut |key, value| {
        written = target.write(vec![DiskOp::Put(key.to_vec(), value.to_vec())]);
        written.is_ok()
    });
    read.and(written).and_then(|()| target.sync()).map_err(|error| match source.damage().first() {
        Some(why) => Error::Corrupt { what: "log database", why: why.to_owned() },
        None => Error::Open { what: "log database", why: error.to_string() },
    })
}

/// Deletes the files that RocksDB has left in a converted folder.
pub(crate) fn remove_rocksdb_files(folder: &Path) -> Result<(), Error> {
    for entry in fs::read_dir(folder).map_err(failed(folder))? {
        let path = entry.map_err(failed(folder))?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if ["IDENTITY", "LOCK", "LOG", "MANIFEST-", "OPTIONS-"].iter().any(|start| name.starts_with(start))
            || [".dbtmp", ".log", ".sst"].iter().any(|end| name.ends_with(end))
        {
            fs::remove_file(&path).map_err(failed(&path))?;
        }
    }
    Ok(())
}
