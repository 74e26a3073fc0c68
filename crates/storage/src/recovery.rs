//! Crash recovery: opens the databases, detects damaged or mismatched parts, and truncates unacknowledged writes.
//!
//! A power failure can leave unsynced writes torn, zeroed or missing, which may prevent RocksDB from opening. Recovery
//! removes the damage and everything after it. It first tries this on a copy, whose log must still cover the `synced`
//! marker and the tables; otherwise nothing is changed.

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
    pub log: Arc<RocksDisk>,
    /// The table database.
    pub tables: Database,
    /// The stamp to write to the marker.
    pub stamp: OwnerStamp,
}

/// Opens or creates both databases, recovering them if needed.
///
/// # Errors
/// Fails if the data cannot be recovered safely, in which case nothing is truncated or dropped.
pub fn open(paths: &StoragePaths, options: &RecoveryOptions<'_>) -> Result<OpenDatabases, Error> {
    let log = files::inspect_log(&paths.log)?;
    let tables = files::inspect_tables(&paths.tables)?;
    let damaged: Vec<&DatabaseFiles> =
        [&log, &tables].into_iter().flatten().filter(|found| found.damage().is_some()).collect();
    // INVARIANT ST-1: a truncation is tried on a copy before it is applied.
    if !damaged.is_empty() || log.as_ref().is_some_and(|log| may_be_incomplete(paths, log)) {
        try_truncation(paths, options, log.as_ref(), tables.as_ref())?;
        for found in damaged {
            if let Some((FileOffset { file, position }, why)) = found.damage() {
                tracing::warn!(
                    file = %file.display(), position, why,
                    "truncating the damaged end of a file; this is expected after a power failure"
                );
            }
            found.truncate()?;
        }
    }
    let disk = Arc::new(RocksDisk::open(&paths.log)?);
    let (switch, cipher) = (Arc::clone(&disk) as Arc<dyn Disk>, Arc::clone(&options.cipher));
    let database = Database::open_as_is(&paths.tables, switch, cipher, options.compression, OpenMode::Write);
    let mut database = database.map_err(|error| with_damage(error, &[("log database", disk.damage())]))?;
    let stamps = verify(paths, options, &disk, &database, log.as_ref())?;
    database.drop_stale()?;
    // INVARIANT ST-2: stamp the log first. The marker is stamped later, when the logs are opened.
    let stamp = stamps.next(options.owner);
    let failed = |why: String| Error::Open { what: "log database", why };
    let written = disk.write(vec![DiskOp::Put(stamp::KEY.to_vec(), stamp.to_row())]);
    written.and_then(|()| disk.sync()).map_err(|error| failed(error.to_string()))?;
    database.set_stamp(stamp)?;
    Ok(OpenDatabases { log: disk, tables: database, stamp })
}

/// Returns whether an undamaged log may still be missing writes, so that it must be verified before it is opened for
/// writing.
fn may_be_incomplete(paths: &StoragePaths, log: &DatabaseFiles) -> bool {
    let marker = marker::read(&MarkerFile::at(&paths.marker)).ok().flatten();
    let synced = marker.filter(|marker| marker.stamp.is_some()).map(|marker| marker.synced);
    log.has_sequence_gap() || synced.is_none_or(|synced| log.last_sequence() < synced)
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
    let (log, tables) = (files::inspect_log(&paths.log)?, files::inspect_tables(&paths.tables)?);
    let tried = try_truncation(paths, options, log.as_ref(), tables.as_ref())?;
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
    let cuts = [log, tables].into_iter().flatten().filter_map(|found| found.damage()).collect();
    Ok(InspectionReport { cuts, is_read_through })
}

/// The databases after a trial truncation, opened read-only.
struct TrialDatabases {
    disk: Arc<RocksDisk>,
    tables: Database,
    /// Declared last so that the directory is removed after the databases are closed.
    _trial: TrialDir,
}

/// Verifies the state that a truncation would leave. Undamaged databases are read in place. Returns `None` if the
/// databases do not exist yet.
fn try_truncation(
    paths: &StoragePaths,
    options: &RecoveryOptions<'_>,
    log: Option<&DatabaseFiles>,
    tables: Option<&DatabaseFiles>,
) -> Result<Option<TrialDatabases>, Error> {
    if log.is_none() && tables.is_none() {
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
    let (log_at, tables_at) = (copied(log, &paths.log, "log")?, copied(tables, &paths.tables, "tables")?);
    let disk = Arc::new(RocksDisk::open_read_only(&log_at).map_err(|error| with_position(error, log))?);
    if tables.is_none() {
        // The first start was interrupted before it created the tables, so nothing was acknowledged.
        return if is_empty(&*disk)? { Ok(None) } else { Err(Error::MarkerMissing) };
    }
    let (switch, cipher) = (Arc::clone(&disk) as Arc<dyn Disk>, Arc::clone(&options.cipher));
    let database = Database::open_as_is(&tables_at, switch, cipher, options.compression, OpenMode::Read);
    let tables =
        database.map_err(|error| with_position(with_damage(error, &[("log database", disk.damage())]), tables))?;
    verify(paths, options, &disk, &tables, log)?;
    Ok(Some(TrialDatabases { disk, tables, _trial: trial }))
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
fn with_position(error: Error, log: Option<&DatabaseFiles>) -> Error {
    let is_short = matches!(
        error,
        Error::LogBehindMarker { .. }
            | Error::MarkerMismatch { .. }
            | Error::SyncedDamaged { .. }
            | Error::TablesAhead { .. }
    );
    let damage = log.and_then(DatabaseFiles::damage).filter(|_| is_short || error.is_permanent());
    let end = log.and_then(DatabaseFiles::end).filter(|_| is_short).map(|location| (location.clone(), "the log ends"));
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
    disk: &RocksDisk,
    database: &Database,
    log: Option<&DatabaseFiles>,
) -> Result<OwnerStamps, Error> {
    let judged = check_consistency(paths, options, disk, database, log);
    judged
        .map_err(|error| with_damage(error, &[("log database", disk.damage()), ("table database", database.damage())]))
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
    log: Option<&DatabaseFiles>,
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
        if log.is_some_and(|log| log.has_sequence_gap() || log.damage().is_some()) {
            check_contiguous(disk, group).map_err(|error| with_position(error, log))?;
        }
    }
    // The marker can lag by half a second, so also check the sync notes in records after the damage.
    let proven = log.and_then(DatabaseFiles::synced_after_damage);
    losses.extend(proven.map(|(first, synced)| Error::SyncedDamaged { first, synced }));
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
