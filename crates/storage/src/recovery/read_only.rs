//! Opens a stopped node's logs and tables as its next start would find them, without changing a file.

use std::collections::BTreeMap;
use std::sync::Arc;

use bascule_model::ambient::{Clock, Spawn};
use bascule_model::uid::GroupId;

use crate::error::Error;
use crate::files;
use crate::raftlog::inspection::InspectedLog;
use crate::raftlog::simulated::SimulatedMarker;
use crate::raftlog::{LogOptions, Logs, SyncMode, term_floors};
use crate::recovery::{RecoveryOptions, StoragePaths, TrialDatabases, TrialDir, try_truncation};
use crate::tables::Database;

/// Databases that can only be read.
pub struct ReadOnlyDatabases {
    /// The Raft logs.
    pub log: Arc<Logs>,
    /// The rows that were flushed.
    pub tables: Arc<Database>,
    /// The terms from which the replicas may vote, if a repair created the log.
    pub term_floors: BTreeMap<GroupId, u64>,
    /// Declared last so that the directory is removed after the databases are closed.
    _trial: TrialDir,
}

/// Verifies and opens the databases. Returns `None` if they do not exist yet.
///
/// # Errors
/// Fails like [`crate::recovery::open`].
pub fn open(
    paths: &StoragePaths,
    options: &RecoveryOptions<'_>,
    shard_groups: u32,
    clock: Arc<dyn Clock>,
    spawn: &dyn Spawn,
) -> Result<Option<ReadOnlyDatabases>, Error> {
    let (log, tables) = (InspectedLog::read(&paths.log)?, files::inspect_tables(&paths.tables)?);
    let Some(TrialDatabases { disk, tables, _trial: trial }) = try_truncation(paths, options, &log, tables.as_ref())?
    else {
        return Ok(None);
    };
    let term_floors = term_floors::read(&*disk, shard_groups)?;
    // The log was just checked against the real marker. An empty one in memory keeps that file unchanged.
    let options = LogOptions {
        disk,
        marker: Box::new(SimulatedMarker::default()),
        cipher: Arc::clone(&options.cipher),
        clock,
        stamp: None,
        accept_loss: true,
        sync: SyncMode::Inline,
        meter: None,
    };
    Ok(Some(ReadOnlyDatabases {
        log: Arc::new(Logs::open(options, spawn)?),
        tables: Arc::new(tables),
        term_floors,
        _trial: trial,
    }))
}
