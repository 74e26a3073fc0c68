//! Opens and closes the node's two databases in the correct order.

use std::cell::Cell;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use bascule_model::ambient::{Clock, Spawn};
use bascule_model::uid::GroupId;
use bascule_replication::encode;
use bascule_statemachine::codec::control::NodeState;
use bascule_statemachine::control::{self, state};
use bascule_statemachine::ports::tables::Tables;
use bascule_storage::damage::Witness;
use bascule_storage::error::Error as StorageError;
use bascule_storage::marker::MarkerFile;
use bascule_storage::raftlog::{Disk, Logs, Options, Sync};
use bascule_storage::recovery::{self, Opened, Places, Terms};
use bascule_storage::seal::Seal;
use bascule_storage::stamp::Owner;
use bascule_storage::tables::{Compression, Database};
use bytes::Bytes;
use opentelemetry::metrics::Meter;

use crate::error::Error;
use crate::folder::{self, Folder, Identity};
use crate::limits::{CLOSE_LIMIT_LOOKS, CLOSE_LOOK_MS, DAMAGE_LOOK_MS};

/// What to do if the log lacks writes that the sync marker records as durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// Refuse to start.
    Refuse,
    /// Start with the remaining data and accept the loss permanently.
    Accept,
}

/// The open databases.
pub struct Disks {
    /// The Raft logs.
    pub log: Arc<Logs>,
    /// The state machine tables.
    pub tables: Arc<Database>,
    disk: Weak<dyn Disk>,
    damage: [Witness; 2],
}

/// Returns the database paths within a data folder.
#[must_use]
pub fn places(data: &Path) -> Places {
    let [log, tables, marker, trial] = folder::databases(data);
    Places { log, tables, marker, trial }
}

/// Builds the options for opening the databases, for both normal operation and inspection.
#[must_use]
pub fn terms<'a>(
    identity: &Identity,
    seal: &Arc<dyn Seal>,
    (accept_loss, compression): (bool, Compression),
    is_one_of_several: &'a dyn Fn(&Database) -> bool,
) -> Terms<'a> {
    Terms {
        owner: Owner { cluster: identity.cluster, node: identity.node },
        seal: Arc::clone(seal),
        compression,
        accept_loss,
        index_of: |id: &Bytes| encode::read_log_id(id).ok().map(|id| id.index()),
        is_one_of_several,
    }
}

impl Disks {
    /// Opens both databases.
    ///
    /// # Errors
    /// Fails with [`Error::Loss`], [`Error::LossOfMember`], [`Error::LossInCluster`], [`Error::Damaged`],
    /// [`Error::Storage`], [`Error::Rows`], [`Error::NewerLevel`] or [`Error::File`].
    pub fn open(
        (folder, identity): (&Folder, &Identity),
        seal: &Arc<dyn Seal>,
        clock: Arc<dyn Clock>,
        (loss, sync, compression): (Loss, Sync, Compression),
        meter: Meter,
        spawn: &dyn Spawn,
    ) -> Result<Self, Error> {
        for path in [folder.log(), folder.tables()] {
            folder::make(&path)?;
        }
        let (node, accept_loss) = (identity.node, loss == Loss::Accept);
        // A crash can lose recent rows, so also check the flag file that was synced when the first peer appeared.
        let known = folder.several().exists() || identity.begun.by_others();
        let several = Cell::new(known);
        let is_one_of_several = |tables: &Database| {
            // If the rows are unreadable, assume that there are peers, so that `--accept-loss` is rejected.
            several.set(known || has_others(tables, identity).unwrap_or(accept_loss));
            several.get()
        };
        let refused = |error: StorageError| match error {
            StorageError::LossOfMember => Error::LossInCluster { node },
            error if error.is_loss() && several.get() => Error::LossOfMember { node, source: error },
            error if error.is_loss() => Error::Loss(error),
            error if error.is_lasting() => Error::Damaged(error),
            error => Error::Storage(error),
        };
        let terms = terms(identity, seal, (accept_loss, compression), &is_one_of_several);
        let Opened { log: disk, tables, stamp } = recovery::open(&places(folder.path()), &terms).map_err(refused)?;
        unless_newer(&tables, folder)?;
        let damage = [disk.damage().clone(), tables.damage().clone()];
        let disk: Arc<dyn Disk> = disk;
        let held = Arc::downgrade(&disk);
        let options = Options {
            disk,
            marker: Box::new(MarkerFile::at(&folder.marker())),
            seal: Arc::clone(seal),
            clock,
            stamp: Some(stamp),
            accept_loss,
            sync,
            meter: Some(meter),
        };
        let log = Logs::open(options, spawn).map_err(refused)?;
        Ok(Self { log: Arc::new(log), tables: Arc::new(tables), disk: held, damage })
    }

    /// Returns the first corruption error that either database has reported since startup.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        self.damage.iter().find_map(Witness::first).map(str::to_owned)
    }

    /// Returns the system error of the first failed write. After such a failure the databases reject writes until they
    /// are reopened.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.log.failure().or_else(|| self.tables.failure())
    }

    /// Waits for other users to release the databases, then syncs the log, writes the marker and closes both.
    pub fn close(self) {
        let Self { log, tables, disk, .. } = self;
        let holders = || (Arc::strong_count(&log), Arc::strong_count(&tables));
        // A thread that serves a reader exits shortly after the reader is dropped.
        for _ in 0..CLOSE_LIMIT_LOOKS {
            if holders() == (1, 1) {
                break;
            }
            thread::sleep(Duration::from_millis(CLOSE_LOOK_MS));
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
    }
}

/// Rejects tables from a later feature level before they are read, because they may contain fields unknown to this
/// build.
fn unless_newer(tables: &Database, folder: &Folder) -> Result<(), Error> {
    let group = GroupId::CONTROL;
    let broken = |why: String| Error::Rows { group, why };
    let rows = tables.view(group).map_err(|error| broken(error.to_string()))?;
    state::unless_newer(&*rows).map_err(|error| match error {
        control::Error::NewerLevel { .. } => {
            Error::NewerLevel { folder: folder.path().to_owned(), why: error.to_string() }
        }
        other => broken(other.to_string()),
    })
}

/// Waits until the databases report corruption, and returns the error text.
pub async fn damaged(disks: Option<&Disks>) -> String {
    loop {
        tokio::time::sleep(Duration::from_millis(DAMAGE_LOOK_MS)).await;
        if let Some(what) = disks.and_then(Disks::damage) {
            return what;
        }
    }
}

/// Returns whether the control state lists another node, which would have any data missing here.
fn has_others(tables: &Database, identity: &Identity) -> Option<bool> {
    if !tables.groups().contains(&GroupId::CONTROL) {
        return Some(false);
    }
    let rows = tables.view(GroupId::CONTROL).ok()?;
    let nodes = control::topology::nodes(&*rows).ok()?;
    Some(nodes.iter().any(|node| node.id != identity.node && node.state != NodeState::Gone))
}
