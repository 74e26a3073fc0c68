//! The two databases of a node, opened in order and let go of in order.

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

/// What to do where the log is behind its marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// Not start.
    Refuse,
    /// Go on with what is there, for good.
    Accept,
}

/// The open databases.
pub struct Disks {
    /// Logs.
    pub log: Arc<Logs>,
    /// Rows.
    pub tables: Arc<Database>,
    disk: Weak<dyn Disk>,
    damage: [Witness; 2],
}

/// Where everything lies in a data folder.
#[must_use]
pub fn places(data: &Path) -> Places {
    let [log, tables, marker, trial] = folder::databases(data);
    Places { log, tables, marker, trial }
}

/// What databases are opened with, to run on them or to look at them.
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
    /// Opens both.
    ///
    /// # Errors
    /// [`Error::Loss`], [`Error::LossOfMember`], [`Error::LossInCluster`], [`Error::Damaged`], [`Error::Storage`], [`Error::Rows`],
    /// [`Error::NewerLevel`], [`Error::File`].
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
        // Rows may lack what a crash took, the file was synced when the first other node was seen.
        let known = folder.several().exists() || identity.begun.by_others();
        let several = Cell::new(known);
        let is_one_of_several = |tables: &Database| {
            // Where the rows cannot be read no loss is accepted.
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

    /// The first damage that was met since the start, in the databases' words.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        self.damage.iter().find_map(Witness::first).map(str::to_owned)
    }

    /// The first write that failed, in the system's own words. From then on the databases take nothing more, until they are opened anew.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.log.failure().or_else(|| self.tables.failure())
    }

    /// Lets go of both, once everybody else has: waits for the last sync, and writes the marker.
    pub fn close(self) {
        let Self { log, tables, disk, .. } = self;
        let holders = || (Arc::strong_count(&log), Arc::strong_count(&tables));
        // A thread that held rows for a reader ends a moment after the reader.
        for _ in 0..CLOSE_LIMIT_LOOKS {
            if holders() == (1, 1) {
                break;
            }
            thread::sleep(Duration::from_millis(CLOSE_LOOK_MS));
        }
        let (logs, rows) = holders();
        if logs > 1 || rows > 1 {
            tracing::warn!(logs, rows, "somebody still holds the databases; the next start recovers from the logs");
        }
        // The logs first: their drop syncs what was submitted, and the marker with it.
        drop(log);
        drop(tables);
        if disk.strong_count() == 0 {
            tracing::debug!("the databases are closed");
        }
    }
}

/// Refuses rows of a later feature level before anything reads them: they may hold what this build does not know.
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

/// Returns once damage was met in these databases, with what it was.
pub async fn damaged(disks: Option<&Disks>) -> String {
    loop {
        tokio::time::sleep(Duration::from_millis(DAMAGE_LOOK_MS)).await;
        if let Some(what) = disks.and_then(Disks::damage) {
            return what;
        }
    }
}

/// Whether the rows name another node: it has what may be missing here.
fn has_others(tables: &Database, identity: &Identity) -> Option<bool> {
    if !tables.groups().contains(&GroupId::CONTROL) {
        return Some(false);
    }
    let rows = tables.view(GroupId::CONTROL).ok()?;
    let nodes = control::topology::nodes(&*rows).ok()?;
    Some(nodes.iter().any(|node| node.id != identity.node && node.state != NodeState::Gone))
}
