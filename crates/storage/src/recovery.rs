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

use crate::damage::Witness;
use crate::error::Error;
use crate::files::{self, Found, Place};
use crate::marker::{self, MarkerFile};
use crate::raftlog::rocks::Rocks;
use crate::raftlog::state::{is_empty, is_unbroken, lacks, opens, reaches};
use crate::raftlog::{Change, Disk};
use crate::seal::Seal;
use crate::stamp::{self, Owner, Stamp, Stamps};
use crate::tables::{Access, Compression, Database};

/// Rows per group to decrypt as an ownership check when the database has no stamp.
const SAMPLE_ROWS: usize = 16;

/// The storage paths within a data folder.
#[derive(Debug, Clone)]
pub struct Places {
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
pub struct Terms<'a> {
    /// The expected owner.
    pub owner: Owner,
    /// Encrypts rows.
    pub seal: Arc<dyn Seal>,
    /// Whether SST files are compressed.
    pub compression: Compression,
    /// Continue even if acknowledged writes are missing.
    pub accept_loss: bool,
    /// Extracts the index from an encoded log id.
    pub index_of: fn(&Bytes) -> Option<u64>,
    /// Returns whether the node has or had peers, in which case data loss cannot be accepted.
    pub is_one_of_several: &'a dyn Fn(&Database) -> bool,
}

/// The open databases.
pub struct Opened {
    /// The log database.
    pub log: Arc<Rocks>,
    /// The table database.
    pub tables: Database,
    /// The stamp to write to the marker.
    pub stamp: Stamp,
}

/// Opens or creates both databases, recovering them if needed.
///
/// # Errors
/// Fails if the data cannot be recovered safely, in which case nothing is truncated or dropped.
pub fn open(places: &Places, terms: &Terms<'_>) -> Result<Opened, Error> {
    let log = files::look_at_log(&places.log)?;
    let tables = files::look_at_tables(&places.tables)?;
    let hurt: Vec<&Found> = [&log, &tables].into_iter().flatten().filter(|found| found.damage().is_some()).collect();
    // INVARIANT ST-1: a truncation is tried on a copy before it is applied.
    if !hurt.is_empty() || log.as_ref().is_some_and(|log| may_lack(places, log)) {
        try_cut(places, terms, log.as_ref(), tables.as_ref())?;
        for found in hurt {
            if let Some((Place { file, position }, why)) = found.damage() {
                tracing::warn!(
                    file = %file.display(), position, why,
                    "truncating the damaged end of a file; this is expected after a power failure"
                );
            }
            found.cut()?;
        }
    }
    let disk = Arc::new(Rocks::open(&places.log)?);
    let (switch, seal) = (Arc::clone(&disk) as Arc<dyn Disk>, Arc::clone(&terms.seal));
    let database = Database::open_as_is(&places.tables, switch, seal, terms.compression, Access::Write);
    let mut database = database.map_err(|error| met(error, &[("log database", disk.damage())]))?;
    let stamps = look_through(places, terms, &disk, &database, log.as_ref())?;
    database.drop_stale()?;
    // INVARIANT ST-2: stamp the log first. The marker is stamped later, when the logs are opened.
    let stamp = stamps.next(terms.owner);
    let failed = |why: String| Error::Open { what: "log database", why };
    let written = disk.write(vec![Change::Put(stamp::KEY.to_vec(), stamp.to_row())]);
    written.and_then(|()| disk.sync()).map_err(|error| failed(error.to_string()))?;
    database.set_stamp(stamp)?;
    Ok(Opened { log: disk, tables: database, stamp })
}

/// Returns whether an undamaged log may still be missing writes, so that it must be verified before it is opened for
/// writing.
fn may_lack(places: &Places, log: &Found) -> bool {
    let marker = marker::read(&MarkerFile::at(&places.marker)).ok().flatten();
    let synced = marker.filter(|marker| marker.stamp.is_some()).map(|marker| marker.synced);
    log.begins_late() || synced.is_none_or(|synced| log.last_change() < synced)
}

/// The result of examining a stopped node's databases.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Examined {
    /// The damage that the next start would truncate.
    pub cuts: Vec<(Place, &'static str)>,
    /// Whether every row was read before the caller stopped the scan.
    pub is_read_through: bool,
}

/// Checks the databases as [`open`] would, without modifying them, and then reads rows while `go_on` returns true.
///
/// # Errors
/// Fails like [`open`], or with [`Error::Corrupt`] for a damaged SST file.
pub fn examine(places: &Places, terms: &Terms<'_>, go_on: &dyn Fn() -> bool) -> Result<Examined, Error> {
    let (log, tables) = (files::look_at_log(&places.log)?, files::look_at_tables(&places.tables)?);
    let tried = try_cut(places, terms, log.as_ref(), tables.as_ref())?;
    let is_read_through = match tried {
        None => true,
        Some(Tried { disk, tables, .. }) => {
            let mut is_whole = true;
            let mut visit = |_: &[u8], _: &[u8]| {
                is_whole = go_on();
                is_whole
            };
            let read = disk.scan(&[], &[u8::MAX], &mut visit);
            read.map_err(|error| Error::Corrupt { what: "log database", why: error.to_string() })?;
            is_whole && tables.read_through(go_on).map_err(|error| corrupt(&error))?
        }
    };
    let cuts = [log, tables].into_iter().flatten().filter_map(|found| found.damage()).collect();
    Ok(Examined { cuts, is_read_through })
}

/// The databases after a trial truncation, opened read-only.
struct Tried {
    disk: Arc<Rocks>,
    tables: Database,
    /// Declared last so that the directory is removed after the databases are closed.
    _trial: Trial,
}

/// Verifies the state that a truncation would leave. Undamaged databases are read in place. Returns `None` if the
/// databases do not exist yet.
fn try_cut(
    places: &Places,
    terms: &Terms<'_>,
    log: Option<&Found>,
    tables: Option<&Found>,
) -> Result<Option<Tried>, Error> {
    if log.is_none() && tables.is_none() {
        return Ok(None);
    }
    let trial = Trial::at(&places.trial)?;
    let copied = |found: Option<&Found>, place: &Path, name: &str| match found.filter(|found| found.damage().is_some())
    {
        None => Ok(place.to_owned()),
        Some(found) => {
            let copy = trial.0.join(name);
            found.copy_cut(&copy).map(|()| copy)
        }
    };
    let (log_at, tables_at) = (copied(log, &places.log, "log")?, copied(tables, &places.tables, "tables")?);
    let disk = Arc::new(Rocks::open_to_read(&log_at).map_err(|error| named(error, log))?);
    if tables.is_none() {
        // The first start was interrupted before it created the tables, so nothing was acknowledged.
        return if is_empty(&*disk)? { Ok(None) } else { Err(Error::MarkerMissing) };
    }
    let (switch, seal) = (Arc::clone(&disk) as Arc<dyn Disk>, Arc::clone(&terms.seal));
    let database = Database::open_as_is(&tables_at, switch, seal, terms.compression, Access::Read);
    let tables = database.map_err(|error| named(met(error, &[("log database", disk.damage())]), tables))?;
    look_through(places, terms, &disk, &tables, log)?;
    Ok(Some(Tried { disk, tables, _trial: trial }))
}

/// The trial directory, which is removed on drop.
struct Trial(PathBuf);

impl Trial {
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

impl Drop for Trial {
    fn drop(&mut self) {
        // The next start removes what is left.
        if let Err(error) = self.remove() {
            tracing::warn!(folder = %self.0.display(), %error, "cannot remove the temporary recovery directory");
        }
    }
}

/// Adds the position of the log's damage or end to an error, where relevant.
fn named(error: Error, log: Option<&Found>) -> Error {
    let is_short = matches!(
        error,
        Error::LogBehindMarker { .. }
            | Error::NotAsSynced { .. }
            | Error::SyncedDamaged { .. }
            | Error::TablesAhead { .. }
    );
    let damage = log.and_then(Found::damage).filter(|_| is_short || error.is_lasting());
    let end = log.and_then(Found::end).filter(|_| is_short).map(|place| (place.clone(), "the log ends"));
    match damage.or(end) {
        // RocksDB's message would refer to the temporary copy, so name the original file instead.
        Some((place, why)) if matches!(error, Error::Corrupt { .. }) => {
            place.damaged(format!("{why}, and the database cannot be opened without the damaged part"))
        }
        Some((place, why)) => Error::MissingBehind { place, why, missing: Box::new(error) },
        None => error,
    }
}

/// Verifies the databases, and reports file corruption in place of the errors that it caused.
fn look_through(
    places: &Places,
    terms: &Terms<'_>,
    disk: &Rocks,
    database: &Database,
    log: Option<&Found>,
) -> Result<Stamps, Error> {
    let judged = judge(places, terms, disk, database, log);
    judged.map_err(|error| met(error, &[("log database", disk.damage()), ("table database", database.damage())]))
}

/// Replaces a transient-looking error with the recorded corruption, if any.
fn met(error: Error, witnesses: &[(&'static str, &Witness)]) -> Error {
    let first = witnesses.iter().find_map(|(what, damage)| Some((*what, damage.first()?.to_owned())));
    match first {
        Some((what, why)) if !error.is_lasting() => Error::Corrupt { what, why },
        _ => error,
    }
}

/// Checks that log, tables and marker belong to this node, are consistent with each other, and are complete. An
/// accepted loss is logged and ignored.
fn judge(
    places: &Places,
    terms: &Terms<'_>,
    disk: &dyn Disk,
    database: &Database,
    log: Option<&Found>,
) -> Result<Stamps, Error> {
    let is_one_of_several = (terms.is_one_of_several)(database);
    if is_one_of_several && terms.accept_loss {
        return Err(Error::LossOfMember);
    }
    let contents = marker::read(&MarkerFile::at(&places.marker));
    let (contents, mut losses) = match contents {
        Err(error) if error.is_loss() => (None, vec![error]),
        read => (read?, Vec::new()),
    };
    let written =
        disk.get(stamp::KEY).map_err(|error| Error::Corrupt { what: "log database", why: error.to_string() })?;
    let stamps = Stamps {
        log: written.and_then(|row| Stamp::from_row(&row)),
        tables: database.stamp()?,
        marker: contents.as_ref().and_then(|contents| contents.stamp),
    };
    stamps.are_of(terms.owner, [&places.log, &places.tables, &places.marker])?;
    if stamps.log.is_none() && !opens(disk, &*terms.seal)? {
        return Err(Error::OtherKeys { what: "log database", path: places.log.clone() });
    }
    if stamps.tables.is_none() && database.sample(SAMPLE_ROWS).is_err() {
        return Err(Error::OtherKeys { what: "table database", path: places.tables.clone() });
    }
    losses.extend(stamps.agree().err());
    let marks = contents.map(|contents| contents.marks);
    match &marks {
        Some(marks) => losses.extend(lacks(disk, marks).map_err(|error| named(error, log))?),
        None if losses.is_empty() && !is_empty(disk)? => losses.push(Error::MarkerMissing),
        None => {}
    }
    let rows: BTreeSet<GroupId> = database.groups().into_iter().collect();
    let groups: BTreeSet<GroupId> =
        marks.iter().flatten().map(|(group, _)| *group).chain(rows.iter().copied()).collect();
    for group in groups {
        let applied = if rows.contains(&group) {
            (terms.index_of)(&database.applied(group).map_err(|error| corrupt(&error))?.log_id)
        } else {
            None
        };
        match reaches(disk, group, applied, is_one_of_several) {
            Err(error) if error.is_loss() => losses.push(error),
            judged => judged?,
        }
        if log.is_some_and(|log| log.begins_late() || log.damage().is_some()) {
            is_unbroken(disk, group).map_err(|error| named(error, log))?;
        }
    }
    // The marker can lag by half a second, so also check the sync notes in records after the damage.
    let proven = log.and_then(Found::synced_behind_damage);
    losses.extend(proven.map(|(first, synced)| Error::SyncedDamaged { first, synced }));
    match losses.into_iter().next() {
        Some(loss) if terms.accept_loss => tracing::warn!(%loss, "starting despite data loss because of --accept-loss"),
        Some(loss) => return Err(named(loss, log)),
        None => {}
    }
    Ok(stamps)
}

fn corrupt(error: &TableError) -> Error {
    Error::Corrupt { what: "table database", why: error.to_string() }
}

#[cfg(test)]
mod tests;
