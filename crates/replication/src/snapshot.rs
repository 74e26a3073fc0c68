//! Pins, flushes, receives and installs snapshots of one group's rows.
//!
//! openraft treats a snapshot as installed as soon as it gets one, and stops the group if rows are missing. We
//! therefore pass it on only once all rows are on disk. A partial snapshot is kept for a while, so that its transfer
//! can resume.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::{Stream, StreamExt, stream};
use openraft::storage::{RaftSnapshotBuilder, Snapshot};
use tokio::sync::{Mutex, OwnedMutexGuard, oneshot};

use bascule_model::ambient::{Spawn, TaskKind};
use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::ports::snapshots::{Chunk, Cursor, Install, Pinned, Snapshots};
use bascule_statemachine::ports::tables::{Applied, TableError};

use crate::encode;
use crate::limits::UNFINISHED_LIMIT_LOOKS;
use crate::raft::{CommittedLeader, LogId, Peer, SnapshotMeta, StoredMembership, Types};

/// openraft's snapshot type for a group.
pub type GroupSnapshot = Snapshot<CommittedLeader, u64, Peer, SnapshotRows>;

/// The rows of a snapshot.
pub enum SnapshotRows {
    /// Local rows, pinned for reading.
    Pinned(PinnedRows),
    /// Rows received completely from a peer.
    Received(Received),
    /// The group already has all of the snapshot's data.
    Present,
}

/// Local rows that stay pinned until this value and all readers are dropped.
pub struct PinnedRows {
    /// The snapshot's sequence number for this group on this node, counted from startup.
    pub(crate) number: u64,
    rows: Arc<dyn Pinned>,
    workshop: Workshop,
}

/// Identifies a snapshot. A transfer resumes only if the origin is the same.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Origin {
    pub(crate) node: NodeId,
    /// The sender's [`PinnedRows::number`].
    pub(crate) number: u64,
    /// Distinguishes snapshots with the same number, since numbering restarts with the sender.
    pub(crate) applied: Applied,
}

/// A partly received snapshot, stored in a generation that is not yet in use.
pub(crate) struct Unfinished {
    origin: Origin,
    install: Box<dyn Install>,
    /// Number of checks since the sender was last active.
    looks: u32,
}

/// The lock held while receiving or installing a snapshot. A group allows only one, because it becomes the next
/// generation.
pub(crate) type Slot = OwnedMutexGuard<Option<Unfinished>>;

/// A completely received snapshot.
pub struct Received(Slot);

/// The result of receiving one stream of chunks.
pub(crate) enum Reception {
    /// All rows have arrived.
    Whole(Received),
    /// Rows after this cursor are missing.
    Missing(Cursor),
}

/// Runs disk operations on blocking threads.
#[derive(Clone)]
struct Workshop {
    spawn: Arc<dyn Spawn>,
    group: GroupId,
}

impl Workshop {
    /// Runs `work` on a blocking thread. If the caller is cancelled, the result is dropped on that thread.
    async fn work<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, TableError> + Send + 'static,
    ) -> Result<T, TableError> {
        let (done, told) = oneshot::channel();
        self.spawn.block(TaskKind::Upkeep, Box::new(move || drop(done.send(work()))));
        let why = "the snapshot worker thread exited early".to_owned();
        told.await.unwrap_or(Err(TableError::Disk { group: self.group, verb: "written", why }))
    }
}

impl PinnedRows {
    /// Lazily streams the chunks after `cursor`, stopping at the first error.
    pub(crate) fn chunks(&self, cursor: Cursor) -> impl Stream<Item = Result<Chunk, TableError>> + Send + use<> {
        let (rows, workshop) = (Arc::clone(&self.rows), self.workshop.clone());
        stream::try_unfold(cursor, move |cursor| {
            let (rows, workshop) = (Arc::clone(&rows), workshop.clone());
            async move { workshop.work(move || rows.chunk(&cursor)).await }
        })
    }
}

/// One group's snapshots on this node. Cheap to clone.
#[derive(Clone)]
pub struct GroupSnapshots {
    snapshots: Arc<dyn Snapshots>,
    workshop: Workshop,
    /// Number of snapshots pinned so far.
    count: Arc<AtomicU64>,
    /// The last entry whose rows were flushed since the start.
    flushed: Arc<AtomicU64>,
    unfinished: Arc<Mutex<Option<Unfinished>>>,
}

impl GroupSnapshots {
    /// Creates the snapshot state of `group`.
    #[must_use]
    pub fn new(snapshots: Arc<dyn Snapshots>, spawn: Arc<dyn Spawn>, group: GroupId) -> Self {
        let workshop = Workshop { spawn, group };
        Self { snapshots, workshop, count: Arc::default(), flushed: Arc::default(), unfinished: Arc::default() }
    }

    /// Returns the last index whose rows are known to be on disk, or zero before the first flush since startup. Until
    /// then, openraft's snapshot index includes rows that a crash could lose.
    pub(crate) fn flushed(&self) -> u64 {
        self.flushed.load(Ordering::Acquire)
    }

    /// Pins the rows; with `flush`, they are on disk when this returns, so that the log may be purged.
    pub(crate) async fn pin(&self, flush: bool) -> io::Result<GroupSnapshot> {
        let (snapshots, Workshop { spawn, group }) = (Arc::clone(&self.snapshots), self.workshop.clone());
        let pinned = self.workshop.work(move || {
            let rows = Arc::clone(&snapshots).pin(group, &*spawn)?;
            // Flush after pinning, so that at least the pinned rows are on disk.
            if flush {
                snapshots.flush(group)?;
            }
            Ok(rows)
        });
        let rows: Arc<dyn Pinned> = pinned.await.map_err(io::Error::other)?.into();
        let meta = meta(rows.applied())?;
        if flush {
            self.on_disk(meta.last_log_id.as_ref());
        }
        let number = self.count.fetch_add(1, Ordering::Relaxed);
        let rows = PinnedRows { number, rows, workshop: self.workshop.clone() };
        Ok(Snapshot { meta, snapshot: SnapshotRows::Pinned(rows) })
    }

    /// Waits until no other snapshot is being received or installed.
    pub(crate) async fn turn(&self) -> Slot {
        Arc::clone(&self.unfinished).lock_owned().await
    }

    /// Receives rows into a new generation, resuming a partial transfer of the same snapshot. Discards any other
    /// partial snapshot.
    ///
    /// # Errors
    /// Fails if a chunk is an error or cannot be written. Chunks received earlier are kept.
    pub(crate) async fn receive(
        &self,
        slot: Slot,
        origin: Origin,
        chunks: impl Stream<Item = Result<Chunk, TableError>>,
    ) -> Result<Reception, TableError> {
        let (snapshots, group) = (Arc::clone(&self.snapshots), self.workshop.group);
        // Move the slot to the worker, so that cancelling this call keeps the received data.
        let mut slot = self.workshop.work(move || begin(slot, snapshots, group, origin)).await?;
        let mut chunks = std::pin::pin!(chunks);
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk?;
            slot = self.workshop.work(move || take(slot, group, chunk)).await?;
        }
        let install = &slot.as_ref().ok_or_else(|| gone(group))?.install;
        let (is_whole, cursor) = (install.is_whole(), install.cursor());
        Ok(if is_whole { Reception::Whole(Received(slot)) } else { Reception::Missing(cursor) })
    }

    /// Replaces the group's rows with those of a snapshot.
    ///
    /// # Errors
    /// Fails with [`TableError`], leaving the old rows in place.
    pub(crate) async fn install(&self, rows: SnapshotRows, applied: Applied) -> Result<(), TableError> {
        let group = self.workshop.group;
        let (last, _) =
            applied_state(&applied).map_err(|error| TableError::Damaged { group, table: 0, why: error.to_string() })?;
        let Received(mut slot) = match rows {
            SnapshotRows::Received(received) => received,
            // Not expected: openraft installs only snapshots newer than its commit index.
            SnapshotRows::Present => return Err(gone(group)),
            SnapshotRows::Pinned(rows) => {
                let origin = Origin { node: NodeId(0), number: rows.number, applied: rows.rows.applied().clone() };
                match self.receive(self.turn().await, origin, rows.chunks(Cursor::new())).await? {
                    Reception::Whole(received) => received,
                    Reception::Missing(_) => return Err(gone(group)),
                }
            }
        };
        self.workshop.work(move || slot.take().ok_or_else(|| gone(group))?.install.finish(applied)).await?;
        self.on_disk(last.as_ref());
        Ok(())
    }

    fn on_disk(&self, last: Option<&LogId>) {
        self.flushed.fetch_max(last.map_or(0, LogId::index), Ordering::AcqRel);
    }

    /// Discards a partial snapshot whose sender has been silent for too long. Called periodically.
    pub(crate) async fn look(&self) {
        let Ok(mut slot) = Arc::clone(&self.unfinished).try_lock_owned() else { return };
        let Some(unfinished) = &mut *slot else { return };
        unfinished.looks += 1;
        if unfinished.looks >= UNFINISHED_LIMIT_LOOKS {
            self.drop_unfinished(slot).await;
        }
    }

    /// Discards any partial snapshot when the group stops. One that is still being received is dropped with its call.
    pub(crate) async fn stop(&self) {
        if let Ok(slot) = Arc::clone(&self.unfinished).try_lock_owned() {
            self.drop_unfinished(slot).await;
        }
    }

    async fn drop_unfinished(&self, mut slot: Slot) {
        // This fails only if the worker threads have exited. The next start then cleans up.
        let _ = self
            .workshop
            .work(move || {
                drop(slot.take());
                Ok(())
            })
            .await;
    }
}

fn begin(mut slot: Slot, snapshots: Arc<dyn Snapshots>, group: GroupId, origin: Origin) -> Result<Slot, TableError> {
    match &mut *slot {
        Some(unfinished) if unfinished.origin == origin => unfinished.looks = 0,
        _ => {
            // Drop the old generation first, because the new one reuses its name.
            *slot = None;
            *slot = Some(Unfinished { origin, install: snapshots.install(group)?, looks: 0 });
        }
    }
    Ok(slot)
}

fn take(mut slot: Slot, group: GroupId, chunk: Chunk) -> Result<Slot, TableError> {
    slot.as_mut().ok_or_else(|| gone(group))?.install.chunk(chunk)?;
    Ok(slot)
}

fn gone(group: GroupId) -> TableError {
    TableError::Damaged { group, table: 0, why: "the snapshot is incomplete".to_owned() }
}

impl RaftSnapshotBuilder<Types> for GroupSnapshots {
    type SnapshotData = SnapshotRows;

    async fn build_snapshot(&mut self) -> io::Result<GroupSnapshot> {
        self.pin(true).await
    }
}

/// Decodes the last applied log id and membership.
pub(crate) fn applied_state(applied: &Applied) -> io::Result<(Option<LogId>, StoredMembership)> {
    let log_id = if applied.log_id.is_empty() { None } else { Some(encode::read_log_id(&applied.log_id)?) };
    Ok((log_id, encode::read_stored_membership(&applied.membership)?))
}

fn meta(applied: &Applied) -> io::Result<SnapshotMeta> {
    let (last_log_id, last_membership) = applied_state(applied)?;
    Ok(SnapshotMeta { last_log_id, last_membership })
}
