//! Opens and closes the node's two databases and its audit logs in the correct order.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use opentelemetry::metrics::Meter;

use bascule_model::ambient::{Clock, Spawn};
use bascule_model::uid::{GroupId, NodeId};
use bascule_replication::encode;
use bascule_replication::survivor::StoredReplicas;
use bascule_statemachine::codec::control::NodeState;
use bascule_statemachine::control::{self, state};
use bascule_statemachine::limits::SHARD_GROUPS_LIMIT_COUNT;
use bascule_statemachine::ports::tables::Tables;
use bascule_storage::audited::AuditedTables;
use bascule_storage::buffered::BufferedTables;
use bascule_storage::damage::DamageTracker;
use bascule_storage::encryption::StorageCipher;
use bascule_storage::error::Error as StorageError;
use bascule_storage::marker::MarkerFile;
use bascule_storage::raftlog::{Disk, LogOptions, Logs, SyncMode, format, term_floors};
use bascule_storage::recovery::{OpenDatabases, RecoveryOptions, StoragePaths};
use bascule_storage::scrub::{Pace, Verdict};
use bascule_storage::stamp::StorageOwner;
use bascule_storage::tables::{Compression, Database};

use crate::disk::data_dir::{self, DataDir, NodeIdentity};
use crate::disk::log_format;
use crate::disk::node_audit::NodeAudit;
use crate::disk::scrub::{Check, Part};
use crate::limits::{CLOSE_POLL_LIMIT_COUNT, CLOSE_POLL_MS, DAMAGE_POLL_MS};
use crate::process::error::Error;

/// The names of the scrub's parts for the Raft log and the tables, which a repair replaces.
pub const REPLICA_PARTS: [&str; 2] = ["log", "tables"];

/// What to do if the log lacks writes that the sync marker records as durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LossPolicy {
    /// Refuse to start.
    Refuse,
    /// Start with the remaining data and accept the loss permanently.
    Accept,
}

/// The open databases.
pub struct Databases {
    /// The Raft logs.
    pub log: Arc<Logs>,
    /// The rows of all groups.
    pub rows: Arc<BufferedTables>,
    /// The table database below `rows`. It lacks the recent changes of shard groups.
    pub tables: Arc<Database>,
    /// The audit logs.
    pub audit: Arc<NodeAudit>,
    /// The terms from which the replicas may vote, if a repair created the log.
    pub term_floors: BTreeMap<GroupId, u64>,
    log_folder: PathBuf,
    disk: Weak<dyn Disk>,
    damage: [DamageTracker; 2],
}

/// Returns the database paths within a data folder.
#[must_use]
pub fn storage_paths(data: &Path) -> StoragePaths {
    let [log, tables, marker, trial] = data_dir::databases(data);
    StoragePaths { log, tables, marker, trial }
}

/// Builds the options for opening the databases, for both normal operation and inspection.
#[must_use]
pub fn open_options<'a>(
    identity: &NodeIdentity,
    cipher: &Arc<dyn StorageCipher>,
    (accept_loss, compression): (bool, Compression),
    is_multi_node: &'a dyn Fn(&Database) -> bool,
) -> RecoveryOptions<'a> {
    RecoveryOptions {
        owner: StorageOwner { cluster: identity.cluster, node: identity.node },
        cipher: Arc::clone(cipher),
        compression,
        accept_loss,
        index_of: |id: &Bytes| encode::read_log_id(id).ok().map(|id| id.index()),
        is_multi_node,
    }
}

impl Databases {
    /// Opens both databases and then, if they are intact, the audit logs.
    ///
    /// # Errors
    /// Fails with [`Error::Loss`], [`Error::LossOfMember`], [`Error::LossInCluster`], [`Error::Damaged`],
    /// [`Error::Storage`], [`Error::Rows`], [`Error::NewerLevel`] or [`Error::File`].
    pub fn open(
        (folder, identity): (&DataDir, &NodeIdentity),
        cipher: &Arc<dyn StorageCipher>,
        clock: Arc<dyn Clock>,
        (loss, sync, compression, row_memory_bytes): (LossPolicy, SyncMode, Compression, usize),
        meter: Meter,
        spawn: &Arc<dyn Spawn>,
        open_audit: impl FnOnce() -> Result<Arc<NodeAudit>, Error>,
    ) -> Result<Self, Error> {
        for path in [folder.log(), folder.tables()] {
            data_dir::create_dir(&path)?;
        }
        let (node, accept_loss) = (identity.node, loss == LossPolicy::Accept);
        // A crash can lose recent rows, so also check the flag file that was synced when the first peer appeared.
        let known = folder.peers_flag().exists() || identity.begun.has_joined();
        let several = Cell::new(known);
        let is_multi_node = |tables: &Database| {
            // If the rows are unreadable, assume that there are peers, so that `--accept-loss` is rejected.
            several.set(known || has_peers(tables, identity).unwrap_or(accept_loss));
            several.get()
        };
        let refused = |error: StorageError| refusal(error, folder, several.get(), node);
        let terms = open_options(identity, cipher, (accept_loss, compression), &is_multi_node);
        let OpenDatabases { log: disk, log_damage, tables, stamp } =
            log_format::open(&storage_paths(folder.path()), &terms, identity.begun).map_err(refused)?;
        check_feature_level(&tables, folder)?;
        let term_floors = term_floors::read(&*disk, SHARD_GROUPS_LIMIT_COUNT).map_err(refused)?;
        // An older build writes no checkpoint after a purge.
        disk.checkpoint().map_err(|error| Error::Disk { why: error.to_string() })?;
        tables.read_level_with(|tables| {
            let has_control = tables.groups().contains(&GroupId::CONTROL);
            has_control.then(|| log_format::stored_level(tables)).flatten().unwrap_or(0)
        });
        let damage = [log_damage, tables.damage().clone()];
        let held = Arc::downgrade(&disk);
        let tables = Arc::new(tables);
        let options = LogOptions {
            disk,
            marker: Box::new(MarkerFile::at(&folder.marker())),
            cipher: Arc::clone(cipher),
            clock,
            stamp: Some(stamp),
            accept_loss,
            sync,
            meter: Some(meter.clone()),
        };
        let log = Logs::open(options, &**spawn).map_err(refused)?;
        let audit = open_audit()?;
        if !is_multi_node(&tables) {
            let continued = audit.continue_after(&log);
            continued.map_err(|error| Error::Disk { why: error.to_string() })?;
        }
        let audited = AuditedTables { below: Arc::clone(&tables), audit: Arc::clone(&audit) as _ };
        let rows = Arc::new(BufferedTables::new(Arc::new(audited), row_memory_bytes, Arc::clone(spawn)));
        rows.register_metrics(&meter);
        audit.store.register_metrics(&meter);
        Ok(Self { log: Arc::new(log), rows, tables, audit, term_floors, log_folder: folder.log(), disk: held, damage })
    }

    /// Returns the logs and rows of all groups.
    #[must_use]
    pub fn replicas(&self) -> StoredReplicas {
        let (log, tables) = (Arc::clone(&self.log), Arc::clone(&self.rows));
        StoredReplicas { log, tables, term_floors: self.term_floors.clone() }
    }

    /// Returns what the scrub checks.
    pub fn scrubbed_parts(&self) -> Vec<Part> {
        let (disk, folder, tables) = (Weak::clone(&self.disk), self.log_folder.clone(), Arc::clone(&self.tables));
        let log = move |pace: &mut Pace<'_>| {
            disk.upgrade().map_or(Verdict::Incomplete, |disk| scrub_log(&*disk, &folder, pace))
        };
        let tables = move |pace: &mut Pace<'_>| tables.scrub(pace);
        let checks: [Check; 2] = [Box::new(log), Box::new(tables)];
        REPLICA_PARTS.into_iter().zip(checks).collect()
    }

    /// Returns the first corruption error that either database has reported since startup.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        self.damage.iter().find_map(DamageTracker::first).map(str::to_owned)
    }

    /// Returns the system error of the first failed write. After such a failure the databases reject writes until they
    /// are reopened.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.log.failure().or_else(|| self.tables.failure())
    }

    /// Waits for other users to release the databases, then syncs the log, writes the marker and closes both.
    /// Returns `false` if they are still in use.
    pub fn close(self) -> bool {
        let Self { log, rows, tables, audit, disk, .. } = self;
        audit.stopping();
        if let Err(error) = rows.write_all() {
            tracing::warn!(%error, "cannot write the rows in memory; the next start will restore them from the log");
        }
        drop(rows);
        audit.store.close();
        let holders = || (Arc::strong_count(&log), Arc::strong_count(&tables));
        // A thread that serves a reader exits shortly after the reader is dropped.
        for _ in 0..CLOSE_POLL_LIMIT_COUNT {
            if holders() == (1, 1) {
                break;
            }
            thread::sleep(Duration::from_millis(CLOSE_POLL_MS));
        }
        let (logs, rows) = holders();
        if logs > 1 || rows > 1 {
            tracing::warn!(
                logs,
                rows,
                "the databases are still in use at shutdown; no data is lost, but the next start may take longer"
            );
        }
        // Drop the logs first, which syncs pending writes and the marker.
        drop(log);
        drop(tables);
        if disk.strong_count() == 0 {
            tracing::debug!("the databases are closed");
        }
        (logs, rows) == (1, 1)
    }
}

/// Converts an error that prevents a start.
fn refusal(error: StorageError, folder: &DataDir, is_multi_node: bool, node: NodeId) -> Error {
    match error {
        StorageError::LossOfMember => Error::LossInCluster { node },
        StorageError::NewerFormat { .. } => {
            Error::NewerLevel { folder: folder.path().to_owned(), why: format!("{error}. Install that version") }
        }
        error if error.is_loss() && is_multi_node => Error::LossOfMember { node, source: error },
        error if error.is_loss() => Error::Loss(error),
        error if error.is_permanent() => Error::Damaged(error),
        error => Error::Storage(error),
    }
}

/// Checks the open log in `folder`.
fn scrub_log(disk: &dyn Disk, folder: &Path, pace: &mut Pace<'_>) -> Verdict {
    let verdict = disk.scrub(pace);
    // Only a segment log completes a check, so it is known what its file `CURRENT` must say.
    if verdict != Verdict::Incomplete && !matches!(format::of(folder), Ok(Some(format::LogFormat::Segments))) {
        match format::select_segments(folder) {
            Ok(()) => tracing::warn!(folder = %folder.display(), "rewrote the damaged file `CURRENT`"),
            Err(error) => {
                tracing::warn!(%error, "cannot rewrite the file `CURRENT` of the Raft log");
                return Verdict::Incomplete;
            }
        }
    }
    verdict
}

/// Rejects tables from a later feature level before they are read, because they may contain fields unknown to this
/// build.
fn check_feature_level(tables: &Database, folder: &DataDir) -> Result<(), Error> {
    let group = GroupId::CONTROL;
    let broken = |why: String| match tables.damage().first() {
        Some(what) => Error::DamageDetected { what: what.to_owned() },
        None => Error::Rows { group, why },
    };
    let rows = tables.view(group).map_err(|error| broken(error.to_string()))?;
    state::check_level_supported(&*rows).map_err(|error| match error {
        control::Error::NewerLevel { .. } => {
            Error::NewerLevel { folder: folder.path().to_owned(), why: error.to_string() }
        }
        other => broken(other.to_string()),
    })
}

/// Waits until the databases report corruption, and returns the error text.
pub async fn wait_for_corruption(databases: Option<&Databases>) -> String {
    loop {
        tokio::time::sleep(Duration::from_millis(DAMAGE_POLL_MS)).await;
        if let Some(what) = databases.and_then(Databases::damage) {
            return what;
        }
    }
}

/// Returns whether the control state lists another node, which would have any data missing here.
fn has_peers(tables: &Database, identity: &NodeIdentity) -> Option<bool> {
    if !tables.groups().contains(&GroupId::CONTROL) {
        return Some(false);
    }
    let rows = tables.view(GroupId::CONTROL).ok()?;
    let nodes = control::topology::nodes(&*rows).ok()?;
    Some(nodes.iter().any(|node| node.id != identity.node && node.state != NodeState::Gone))
}
