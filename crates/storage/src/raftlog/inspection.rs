//! Gives recovery one view of a log in either format: where it ends, whether it is damaged, and how to open it.

use std::path::Path;
use std::sync::Arc;

use crate::damage::DamageTracker;
use crate::error::Error;
use crate::files::{self, DatabaseFiles, FileOffset};
use crate::limits::SEGMENT_BYTES;
use crate::marker::MarkerContents;
use crate::raftlog::Disk;
use crate::raftlog::format::{self, LogFormat};
use crate::raftlog::rocks::RocksDisk;
use crate::raftlog::segments::{LogEnd, SegmentDisk, SystemFolder};
use crate::raftlog::state::find_loss;

/// An open log.
pub struct OpenLog {
    /// Its contents.
    pub disk: Arc<dyn Disk>,
    /// Records its first corruption error.
    pub damage: DamageTracker,
}

/// A log folder that was read but not changed.
pub enum InspectedLog {
    /// There is no log yet.
    Missing,
    /// A RocksDB log.
    RocksDb(Box<DatabaseFiles>),
    /// A segment log, which is readable up to its end.
    Segments(Arc<SegmentDisk>, LogEnd),
}

impl InspectedLog {
    /// Inspects the log in `folder`.
    pub fn read(folder: &Path) -> Result<Self, Error> {
        if format::of(folder)? == Some(LogFormat::Segments) {
            let (disk, end) = SegmentDisk::open(SystemFolder::at(folder), SEGMENT_BYTES)?;
            return Ok(Self::Segments(Arc::new(disk), end));
        }
        Ok(files::inspect_log(folder)?.map_or(Self::Missing, |files| Self::RocksDb(Box::new(files))))
    }

    /// Returns the files of a RocksDB log, whose damage must be truncated before it is opened.
    pub fn rocksdb_files(&self) -> Option<&DatabaseFiles> {
        if let Self::RocksDb(files) = self { Some(files) } else { None }
    }

    /// Returns the position and kind of the first damage.
    pub fn damage(&self) -> Option<(FileOffset, &'static str)> {
        match self {
            Self::Segments(_, end) => end.damage.map(|why| (end.place.clone(), why)),
            _ => self.rocksdb_files()?.damage(),
        }
    }

    /// Returns where the log ends.
    pub fn end(&self) -> Option<&FileOffset> {
        match self {
            Self::Segments(_, end) => Some(&end.place),
            _ => self.rocksdb_files()?.end(),
        }
    }

    /// Returns whether an undamaged log may still lack writes, so that it must be verified before any file is changed.
    pub fn may_be_incomplete(&self, marker: Option<MarkerContents>) -> bool {
        let marker = marker.filter(|marker| marker.stamp.is_some());
        match self {
            Self::Missing => false,
            Self::RocksDb(files) => {
                files.has_sequence_gap() || marker.is_none_or(|marker| files.last_sequence() < marker.synced)
            }
            Self::Segments(disk, _) => {
                marker.is_none_or(|marker| !matches!(find_loss(&**disk, &marker.marks), Ok(None)))
            }
        }
    }

    /// Returns whether entries may be missing before the end. A segment log with such a gap fails inspection.
    pub fn may_have_gaps(&self) -> bool {
        self.rocksdb_files().is_some_and(|files| files.has_sequence_gap() || files.damage().is_some())
    }

    /// Returns the loss that data after the damage proves, if any.
    pub fn proven_loss(&self) -> Option<Error> {
        let was_synced = match self {
            Self::Segments(_, end) => end.was_synced,
            _ => self.rocksdb_files()?.is_damage_synced(),
        };
        was_synced.then_some(Error::SyncedDamaged)
    }

    /// Returns the segment log, or else the result of `open_rocksdb`.
    pub fn open(&self, open_rocksdb: impl FnOnce() -> Result<RocksDisk, Error>) -> Result<OpenLog, Error> {
        if let Self::Segments(disk, _) = self {
            return Ok(OpenLog { damage: disk.damage().clone(), disk: Arc::<SegmentDisk>::clone(disk) });
        }
        open_rocksdb().map(|disk| OpenLog { damage: disk.damage().clone(), disk: Arc::new(disk) })
    }

    /// Prepares the verified log in `folder` for writing.
    pub fn start_writing(&self, folder: &Path) -> Result<(), Error> {
        let Self::Segments(disk, _) = self else { return Ok(()) };
        // This also syncs the folder, so a conversion is durable before its source is deleted.
        disk.start_writing()?;
        format::remove_rocksdb_files(folder)
    }
}
