//! Crash recovery: opens the databases, detects damaged or mismatched parts, and truncates unacknowledged writes.
//!
//! A power failure can leave unsynced writes torn, zeroed or missing. Recovery removes the damage and everything after
//! it. It first checks, for RocksDB on a copy, that the remaining log still covers the `synced` marker and the tables;
//! otherwise nothing is changed.
//!
//! In: the paths of a data folder, and its expected owner.
//! Out: open databases, or the reason why they cannot be used.
//! Never: truncates a write that is known to have been synced.

pub mod read_only;

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bascule_model::uid::GroupId;
use bascule_statemachine::ports::tables::{TableError, Tables};
use bytes::Bytes;

use crate::damage::DamageTracker;
use crate::encryption::StorageCipher;
use crate::error::Error;
use crate::files::{self, DatabaseFiles, FileOffset};
use crate::marker::{self, MarkerFile};
use crate::raftlog::inspection::{InspectedLog, OpenLog};
use crate::raftlog::rocks::RocksDisk;
use crate::raftlog::state::{can_decrypt, check_applied, check_contiguous, find_loss, is_empty};
use crate::raftlog::{Disk, DiskOp};
use crate::stamp::{self, OwnerStamp, OwnerStamps, StorageOwner};
use crate::tables::{Compression, Database, OpenMode};

/// Rows per group to decrypt as an ownership check when the database has no stamp.
const SAMPLE_ROWS: usize = 16;

/// The storage paths within a data folder.
#[derive(Debug, Clone)]
pub struct StoragePaths {
    /// The log database.
    pub log: PathBuf,
    /// The table database.
    pub tables: PathBuf,
    /// The `synced` marker.
    pub marker: PathBuf,
    /// A temporary directory for the trial truncation.
    pub trial: PathBuf,
}

/// Options for opening the databases.
pub struct RecoveryOptions<'a> {
    /// The expected owner.
    pub owner: StorageOwner,
    /// Encrypts rows.
    pub cipher: Arc<dyn StorageCipher>,
    /// Whether SST files are compressed.
    pub compression: Compression,
    /// Continue even if acknowledged writes are missing.
    pub accept_loss: bool,
    /// Extracts the index from an encoded log id.
    pub index_of: fn(&Bytes) -> Option<u64>,
    /// Returns whether the node has or had peers, in which case data loss cannot be accepted.
    pub is_multi_node: &'a dyn Fn(&Database) -> bool,
}

/// The open databases.
pub struct OpenDatabases {
    /// The log database.
    pub log: Arc<dyn Disk>,
    /// Records the log's first corruption error.
    pub log_damage: DamageTracker,
    /// The table database.
    pub tables: Database,
    /// The stamp to write to the marker.
    pub stamp: OwnerStamp,
}

/// Opens or creates both databases, recovering them if needed. A new log uses RocksDB, unless
/// [`crate::raftlog::format::create_segment_log`] was called before.
///
/// # Errors
/// Fails if the data cannot be recovered safely, in which case nothing is truncated or dropped.
pub fn open(paths: &StoragePaths, options: &RecoveryOptions<'_>) -> Result<OpenDatabases, Error> {
    let log = InspectedLog::read(&paths.log)?;
    let tables = files::inspect_tables(&paths.tables)?;
    let cuts = cuts(&log, tables.as_ref());
    // INVARIANT ST-1: a truncation is tried before it is applied.
    if !cuts.is_empty() || log.may_be_incomplete(marker::read(&MarkerFile::at(&paths.marker)).ok().flatten()) {
        try_truncation(paths, options, &log, tables.as_ref())?;
        for (FileOffset { file, position }, why) in cuts {
            tracing::warn!(
                file = %file.display(), position, why,
                "truncating the damaged end of a file; this is expected after a power failure"
            );
        }
        log.rocksdb_files().into_iter().chain(&tables).try_for_each(DatabaseFiles::truncate)?;
    }
    let opened = log.open(|| RocksDisk::open(&paths.log))?;
    let (switch, cipher) = (Arc::clone(&opened.disk), Arc::clone(&options.cipher));
    let database = Database::open_as_is(&paths.tables, switch, cipher, options.compression, OpenMode::Write);
    let mut database = database.map_err(|error| with_damage(error, &[("log database", &opened.damage)]))?;
    let stamps = verify(paths, options, &opened, &database, &log)?;
    log.start_writing(&paths.log)?;
    let OpenLog { disk, damage: log_damage } = opened;
    database.drop_stale()?;
    // INVARIANT ST-2: stamp the log first. The marker is stamped later, when the logs are opened.
    let stamp = stamps.next(options.owner);
    let failed = |why: String| Error::Open { what: "log database", why };
    let written = disk.write(vec![DiskOp::Put(stamp::KEY.to_vec(), stamp.to_row())]);
    written.and_then(|()| disk.sync()).map_err(|error| failed(error.to_string()))?;
    database.set_stamp(stamp)?;
    Ok(OpenDatabases { log: disk, log_damage, tables: database, stamp })
}

/// Returns the damage that a start would truncate.
fn cuts(log: &InspectedLog, tables: Option<&DatabaseFiles>) -> Vec<(FileOffset, &'static str)> {
    log.damage().into_iter().chain(tables.and_then(DatabaseFiles::damage)).collect()
}

/// The result of examining a stopped node's databases.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InspectionReport {
    /// The damage that the next start would truncate.
    pub cuts: Vec<(FileOffset, &'static str)>,
    /// Whether every row was read before the caller stopped the scan.
    pub is_read_through: bool,
}

/// Checks the databases as [`open`] would, without modifying them, and then reads rows while `should_continue` returns true.
///
/// # Errors
/// Fails like [`open`], or with [`Error::Corrupt`] for a damaged SST file.
pub fn examine(
    paths: &StoragePaths,
    options: &RecoveryOptions<'_>,
    should_continue: &dyn Fn() -> bool,
) -> Result<InspectionReport, Error> {
    let (log, tables) = (InspectedLog::read(&paths.log)?, files::inspect_tables(&paths.tables)?);
    let tried = try_truncation(paths, options, &log, tables.as_ref())?;
    let is_read_through = match tried {
        None => true,
        Some(TrialDatabases { disk, tables, .. }) => {
            let mut is_whole = true;
            let mut visit = |_: &[u8], _: &[u8]| {
                is_whole = should_continue();
                is_whole
            };
            let read = disk.scan(&[], &[u8::MAX], &mut visit);
            read.map_err(|error| Error::Corrupt { what: "log database", why: error.to_string() })?;
            is_whole && tables.read_through(should_continue).map_err(|error| corrupt(&error))?
        }
    };
    Ok(InspectionReport { cuts: cuts(&log, tables.as_ref()), is_read_through })
}

/// Passes a stopped node's tables to `read`, as the next start would find them. Returns `None` if there are none yet.
///
/// # Errors
/// Fails like [`open`].
pub fn read_tables<T>(
    paths: &StoragePaths,
    options: &RecoveryOptions<'_>,
    read: impl FnOnce(&Database) -> T,
) -> Result<Option<T>, Error> {
    let (log, tables) = (InspectedLog::read(&paths.log)?, files::inspect_tables(&paths.tables)?);
    Ok(try_truncation(paths, options, &log, tables.as_ref())?.map(|tried| read(&tried.tables)))
}

/// The databases after a trial truncation, opened read-only.
struct TrialDatabases {
    disk: Arc<dyn Disk>,
    tables: Database,
    /// Declared last so that the directory is removed after the databases are closed.
    _trial: TrialDir,
}

/// Verifies the state that a truncation would leave. Undamaged databases are read in place. Returns `None` if the
/// databases do not exist yet.
fn try_truncation(
    paths: &StoragePaths,
    options: &RecoveryOptions<'_>,
    log: &InspectedLog,
    tables: Option<&DatabaseFiles>,
) -> Result<Option<TrialDatabases>, Error> {
    if matches!(log, InspectedLog::Missing) && tables.is_none() {
        return Ok(None);
    }
    let trial = TrialDir::at(&paths.trial)?;
    let copied = |found: Option<&DatabaseFiles>, location: &Path, name: &str| match found
        .filter(|found| found.damage().is_some())
    {
        None => Ok(location.to_owned()),
        Some(found) => {
            let copy = trial.0.join(name);
            found.copy_truncated(&copy).map(|()| copy)
        }
    };
    let (log_at, tables_at) =
        (copied(log.rocksdb_files(), &paths.log, "log")?, copied(tables, &paths.tables, "tables")?);
    let opened = log.open(|| RocksDisk::open_read_only(&log_at)).map_err(|error| with_position(error, log))?;
    if tables.is_none() {
        // The first start was interrupted before it created the tables, so nothing was acknowledged.
        return if is_empty(&*opened.disk)? { Ok(None) } else { Err(Error::MarkerMissing) };
    }
    let (switch, cipher) = (Arc::clone(&opened.disk), Arc::clone(&options.cipher));
    let database = Database::open_as_is(&tables_at, switch, cipher, options.compression, OpenMode::Read);
    let tables = database.map_err(|error| {
        locate(with_damage(error, &[("log database", &opened.damage)]), tables.and_then(DatabaseFiles::damage), None)
    })?;
    verify(paths, options, &opened, &tables, log)?;
    Ok(Some(TrialDatabases { disk: opened.disk, tables, _trial: trial }))
}

/// The trial directory, which is removed on drop.
struct TrialDir(PathBuf);

impl TrialDir {
    fn at(path: &Path) -> Result<Self, Error> {
        let trial = Self(path.to_owned());
        trial
            .remove()
            .map_err(|error| Error::Open { what: "database", why: format!("`{}`: {error}", path.display()) })?;
        Ok(trial)
    }

    fn remove(&self) -> std::io::Result<()> {
        match fs::remove_dir_all(&self.0) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

impl Drop for TrialDir {
    fn drop(&mut self) {
        // If this fails, the next startup removes the directory.
        if let Err(error) = self.remove() {
            tracing::warn!(folder = %self.0.display(), %error, "cannot remove the temporary recovery directory");
        }
    }
}

/// Adds the position of the log's damage or end to an error, where relevant.
fn with_position(error: Error, log: &InspectedLog) -> Error {
    locate(error, log.damage(), log.end())
}

fn locate(error: Error, damage: Option<(FileOffset, &'static str)>, end: Option<&FileOffset>) -> Error {
    let is_short = matches!(
        error,
        Error::LogBehindMarker { .. } | Error::MarkerMismatch { .. } | Error::SyncedDamaged | Error::TablesAhead { .. }
    );
    // A log that lost its end may have lost the stamp of the last start too.
    let is_short = is_short || matches!(error, Error::StaleCopy { what: "log database", .. });
    let damage = damage.filter(|_| is_short || error.is_permanent());
    let end = end.filter(|_| is_short).map(|location| (location.clone(), "the log ends"));
    match damage.or(end) {
        // RocksDB's message would refer to the temporary copy, so name the original file instead.
        Some((location, why)) if matches!(error, Error::Corrupt { .. }) => {
            location.damaged(format!("{why}, and the database cannot be opened without the damaged part"))
        }
        Some((location, why)) => Error::MissingAfter { place: location, why, missing: Box::new(error) },
        None => error,
    }
}

/// Verifies the databases, and reports file corruption in place of the errors that it caused.
fn verify(
    paths: &StoragePaths,
    options: &RecoveryOptions<'_>,
    opened: &OpenLog,
    database: &Database,
    log: &InspectedLog,
) -> Result<OwnerStamps, Error> {
    let judged = check_consistency(paths, options, &*opened.disk, database, log);
    judged
        .map_err(|error| with_damage(error, &[("log database", &opened.damage), ("table database", database.damage())]))
}

/// Replaces a transient-looking error with the recorded corruption, if any.
fn with_damage(error: Error, witnesses: &[(&'static str, &DamageTracker)]) -> Error {
    let first = witnesses.iter().find_map(|(what, damage)| Some((*what, damage.first()?.to_owned())));
    match first {
        Some((what, why)) if !error.is_permanent() => Error::Corrupt { what, why },
        _ => error,
    }
}

/// Checks that log, tables and marker belong to this node, are consistent with each other, and are complete. An
/// accepted loss is logged and ignored.
fn check_consistency(
    paths: &StoragePaths,
    options: &RecoveryOptions<'_>,
    disk: &dyn Disk,
    database: &Database,
    log: &InspectedLog,
) -> Result<OwnerStamps, Error> {
    let is_multi_node = (options.is_multi_node)(database);
    if is_multi_node && options.accept_loss {
        return Err(Error::LossOfMember);
    }
    let contents = marker::read(&MarkerFile::at(&paths.marker));
    let (contents, mut losses) = match contents {
        Err(error) if error.is_loss() => (None, vec![error]),
        read => (read?, Vec::new()),
    };
    let written =
        disk.get(stamp::KEY).map_err(|error| Error::Corrupt { what: "log database", why: error.to_string() })?;
    let stamps = OwnerStamps {
        log: written.and_then(|row| OwnerStamp::from_row(&row)),
        tables: database.stamp()?,
        marker: contents.as_ref().and_then(|contents| contents.stamp),
    };
    stamps.check_owner(options.owner, [&paths.log, &paths.tables, &paths.marker])?;
    if stamps.log.is_none() && !can_decrypt(disk, &*options.cipher)? {
        return Err(Error::WrongKeys { what: "log database", path: paths.log.clone() });
    }
    if stamps.tables.is_none() && database.sample(SAMPLE_ROWS).is_err() {
        return Err(Error::WrongKeys { what: "table database", path: paths.tables.clone() });
    }
    losses.extend(stamps.check_order().err());
    let marks = contents.map(|contents| contents.marks);
    match &marks {
        Some(marks) => losses.extend(find_loss(disk, marks).map_err(|error| with_position(error, log))?),
        None if losses.is_empty() && !is_empty(disk)? => losses.push(Error::MarkerMissing),
        None => {}
    }
    let rows: BTreeSet<GroupId> = database.groups().into_iter().collect();
    let groups: BTreeSet<GroupId> =
        marks.iter().flatten().map(|(group, _)| *group).chain(rows.iter().copied()).collect();
    for group in groups {
        let applied = if rows.contains(&group) {
            (options.index_of)(&database.applied(group).map_err(|error| corrupt(&error))?.log_id)
        } else {
            None
        };
        match check_applied(disk, group, applied, is_multi_node) {
            Err(error) if error.is_loss() => losses.push(error),
            judged => judged?,
        }
        if log.may_have_gaps() {
            check_contiguous(disk, group).map_err(|error| with_position(error, log))?;
        }
    }
    // The marker can lag by half a second, so also check the sync notes in records after the damage.
    losses.extend(log.proven_loss());
    match losses.into_iter().next() {
        Some(loss) if options.accept_loss => {
            tracing::warn!(%loss, "starting despite data loss because of --accept-loss")
        }
        Some(loss) => return Err(with_position(loss, log)),
        None => {}
    }
    Ok(stamps)
}

fn corrupt(error: &TableError) -> Error {
    Error::Corrupt { what: "table database", why: error.to_string() }
}

#[cfg(test)]
mod tests;
