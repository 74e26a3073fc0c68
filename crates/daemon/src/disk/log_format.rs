//! Chooses the format of the Raft log. It stays on RocksDB for as long as a build without segments can be put back.

use std::path::Path;
use std::{fs, io};

use bascule_keyring::node_keys;
use bascule_model::id::ClusterId;
use bascule_model::uid::GroupId;
use bascule_statemachine::control::topology;
use bascule_statemachine::level::{self, Feature};
use bascule_statemachine::ports::tables::Tables;
use bascule_storage::error::Error;
use bascule_storage::raftlog::format::{self, LogFormat};
use bascule_storage::recovery::{self, OpenDatabases, RecoveryOptions, StoragePaths};

use crate::disk::data_dir::{self, DataDir, InitState};
use crate::disk::file_copies;

fn allows_segments(level: u32) -> bool {
    Feature::SegmentLog.is_enabled_at(level)
}

/// Selects the log format of a node that has not started yet, in a cluster at feature level `level`.
///
/// # Errors
/// Fails if the log folder cannot be written.
pub fn select(log: &Path, level: u32) -> Result<(), Error> {
    if allows_segments(level) { format::create_segment_log(log) } else { Ok(()) }
}

/// Opens the databases, and converts a RocksDB log if the stored feature level allows it.
///
/// # Errors
/// Fails like [`recovery::open`].
pub fn open(paths: &StoragePaths, options: &RecoveryOptions<'_>, begun: InitState) -> Result<OpenDatabases, Error> {
    if begun == InitState::New {
        select(&paths.log, level::HIGHEST)?;
    }
    let databases = recovery::open(paths, options)?;
    if format::of(&paths.log)? == Some(LogFormat::Segments)
        || !stored_level(&databases.tables).is_some_and(allows_segments)
    {
        return Ok(databases);
    }
    drop(databases);
    tracing::info!("converting the Raft log to segment files");
    match format::convert(&paths.log) {
        Ok(()) => {}
        Err(error) if error.is_permanent() => return Err(error),
        Err(error) => tracing::warn!(
            %error,
            "cannot convert the Raft log; the node runs with the slower old format and tries again at its next start"
        ),
    }
    recovery::open(paths, options)
}

/// Makes 0.1.0 refuse a folder with a segment log for its format. That build would call the log corrupt, but it reads
/// the `keys` file first. Every build that knows segments also reads format 2 of that file.
///
/// # Errors
/// Fails if the file cannot be read or written.
pub fn mark_keys_file(folder: &DataDir, cluster: ClusterId) -> io::Result<()> {
    let path = folder.path().join(node_keys::FILE_NAME);
    if matches!(format::of(&folder.log()), Ok(Some(LogFormat::Segments)))
        && let Some(bytes) = node_keys::in_second_format(&fs::read(&path)?, cluster)
    {
        file_copies::forget(folder.path(), node_keys::FILE_NAME)?;
        data_dir::replace(&path, &path.with_extension("next"), &bytes)?;
    }
    Ok(())
}

/// Returns the stored feature level if it is readable and supported. Later startup checks report the other cases.
pub fn stored_level(tables: &dyn Tables) -> Option<u32> {
    let rows = tables.view(GroupId::CONTROL).ok()?;
    Some(topology::cluster(&*rows).ok()??.level).filter(|stored| *stored <= level::HIGHEST)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_that_joins_at_level_0_gets_no_segment_log() {
        for (level, expected) in [(0, None), (1, Some(LogFormat::Segments))] {
            let folder = tempfile::tempdir().unwrap();
            let log = folder.path().join("log");
            select(&log, level).unwrap();
            assert_eq!(format::of(&log).unwrap(), expected, "level {level}");
        }
    }
}
