//! Chooses the format of the Raft log. It stays on RocksDB for as long as a build without segments can be put back.

use std::path::Path;

use bascule_model::uid::GroupId;
use bascule_statemachine::control::topology;
use bascule_statemachine::level::{self, Feature};
use bascule_statemachine::ports::tables::Tables;
use bascule_storage::error::Error;
use bascule_storage::raftlog::format::{self, LogFormat};
use bascule_storage::recovery::{self, OpenDatabases, RecoveryOptions, StoragePaths};

use crate::data_dir::InitState;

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
