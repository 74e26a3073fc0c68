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
use bascule_ports::snapshots::{Chunk, Cursor, PinnedSnapshot, SnapshotSink, Snapshots};
use bascule_statemachine::ports::tables::{AppliedState, TableError};

use crate::encode;
use crate::limits::PARTIAL_SNAPSHOT_LIMIT_TIMES;
use crate::raft::{CommittedLeader, LogId, Membership, SnapshotMeta, StoredMembership, Types};

/// openraft's snapshot type for a group.
pub type GroupSnapshot = Snapshot<CommittedLeader, Membership, SnapshotRows>;

/// The rows of a snapshot.
pub enum SnapshotRows {
    /// Local rows, pinned for reading.
    Pinned(PinnedRows),
    /// Rows received completely from a peer.
    Received(ReceivedSnapshot),
    /// The group already has all of the snapshot's data.
    Present,
}

/// Local rows that stay pinned until this value and all readers are dropped.
#[derive(Clone)]
pub struct PinnedRows {
    /// The snapshot's sequence number for this group on this node, counted from startup.
    pub(crate) number: u64,
    rows: Arc<dyn PinnedSnapshot>,
    worker: DiskWorker,
}

/// Identifies a snapshot. A transfer resumes only if the origin is the same.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SnapshotOrigin {
    pub(crate) node: NodeId,
    /// The sender's [`PinnedRows::number`].
    pub(crate) number: u64,
    /// Distinguishes snapshots with the same number, since numbering restarts with the sender.
    pub(crate) applied: AppliedState,
}

/// A partly received snapshot, stored in a generation that is not yet in use.
pub(crate) struct PartialSnapshot {
    origin: SnapshotOrigin,
    install: Box<dyn SnapshotSink>,
    /// Number of checks since the sender was last active.
    checks: u32,
}

/// The lock held while receiving or installing a snapshot. A group can receive only one snapshot at a time, because the
/// snapshot becomes the next generation of its tables.
pub(crate) type SnapshotSlot = OwnedMutexGuard<Option<PartialSnapshot>>;

/// A completely received snapshot.
pub struct ReceivedSnapshot(SnapshotSlot);

/// The result of receiving one stream of chunks.
pub(crate) enum ReceiveProgress {
    /// All rows have arrived.
    Complete(ReceivedSnapshot),
    /// Rows after this cursor are missing.
    Missing(Cursor),
}

/// Runs disk operations on blocking threads.
#[derive(Clone)]
struct DiskWorker {
    spawn: Arc<dyn Spawn>,
    group: GroupId,
}

impl DiskWorker {
    /// Runs `work` on a blocking thread. If the caller is cancelled, the result is dropped on that thread.
    async fn work<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, TableError> + Send + 'static,
    ) -> Result<T, TableError> {
        let (done, result) = oneshot::channel();
        self.spawn.block(TaskKind::Maintenance, Box::new(move || drop(done.send(work()))));
        let why = "the snapshot worker thread exited early".to_owned();
        result.await.unwrap_or(Err(TableError::Disk { group: self.group, verb: "written", why }))
    }
}

impl PinnedRows {
    /// Returns the chunk after `cursor` and the next cursor, or `None` at the end.
    pub(crate) async fn chunk(&self, cursor: Cursor) -> Result<Option<(Chunk, Cursor)>, TableError> {
        let rows = Arc::clone(&self.rows);
        self.worker.work(move || rows.chunk(&cursor)).await
    }

    /// Lazily streams the chunks after `cursor`, stopping at the first error.
    pub(crate) fn chunks(&self, cursor: Cursor) -> impl Stream<Item = Result<Chunk, TableError>> + Send + use<> {
        let (rows, worker) = (Arc::clone(&self.rows), self.worker.clone());
        stream::try_unfold(cursor, move |cursor| {
            let (rows, worker) = (Arc::clone(&rows), worker.clone());
            async move { worker.work(move || rows.chunk(&cursor)).await }
        })
    }
}

/// One group's snapshots on this node. Cheap to clone.
#[derive(Clone)]
pub struct GroupSnapshots {
    snapshots: Arc<dyn Snapshots>,
    worker: DiskWorker,
    /// Number of snapshots pinned so far.
    count: Arc<AtomicU64>,
    /// The last entry whose rows were flushed since the start.
    flushed: Arc<AtomicU64>,
    unfinished: Arc<Mutex<Option<PartialSnapshot>>>,
}

impl GroupSnapshots {
    /// Creates the snapshot state of `group`.
    #[must_use]
    pub fn new(snapshots: Arc<dyn Snapshots>, spawn: Arc<dyn Spawn>, group: GroupId) -> Self {
        let worker = DiskWorker { spawn, group };
        Self { snapshots, worker, count: Arc::default(), flushed: Arc::default(), unfinished: Arc::default() }
    }

    /// Returns the last index whose rows are known to be on disk, or zero before the first flush since startup. Until
    /// then, openraft's snapshot index includes rows that a crash could lose.
    pub(crate) fn flushed(&self) -> u64 {
        self.flushed.load(Ordering::Acquire)
    }

    /// Pins the rows. If `flush` is set, also writes them to disk before returning, so that the log can be purged.
    pub(crate) async fn pin(&self, flush: bool) -> io::Result<GroupSnapshot> {
        let (snapshots, DiskWorker { spawn, group }) = (Arc::clone(&self.snapshots), self.worker.clone());
        let pinned = self.worker.work(move || {
            let rows = Arc::clone(&snapshots).pin(group, &*spawn)?;
            // Flush after pinning, so that at least the pinned rows are on disk.
            if flush {
                snapshots.flush(group)?;
            }
            Ok(rows)
        });
        let rows: Arc<dyn PinnedSnapshot> = pinned.await.map_err(io::Error::other)?.into();
        let meta = meta(rows.applied())?;
        if flush {
            self.on_disk(meta.last_log_id.as_ref());
        }
        let number = self.count.fetch_add(1, Ordering::Relaxed);
        let rows = PinnedRows { number, rows, worker: self.worker.clone() };
        Ok(Snapshot { meta, snapshot: SnapshotRows::Pinned(rows) })
    }

    /// Waits until no other snapshot is being received or installed.
    pub(crate) async fn lock_slot(&self) -> SnapshotSlot {
        Arc::clone(&self.unfinished).lock_owned().await
    }

    /// Receives rows into a new generation, resuming a partial transfer of the same snapshot. Discards any other
    /// partial snapshot.
    ///
    /// # Errors
    /// Fails if a chunk is an error or cannot be written. Chunks received earlier are kept.
    pub(crate) async fn receive(
        &self,
        slot: SnapshotSlot,
        origin: SnapshotOrigin,
        chunks: impl Stream<Item = Result<Chunk, TableError>>,
    ) -> Result<ReceiveProgress, TableError> {
        let (snapshots, group) = (Arc::clone(&self.snapshots), self.worker.group);
        // Move the slot to the worker, so that cancelling this call keeps the received data.
        let mut slot = self.worker.work(move || begin(slot, snapshots, group, origin)).await?;
        let mut chunks = std::pin::pin!(chunks);
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk?;
            slot = self.worker.work(move || take(slot, group, chunk)).await?;
        }
        let install = &slot.as_ref().ok_or_else(|| incomplete(group))?.install;
        let (is_whole, cursor) = (install.is_complete(), install.cursor());
        Ok(if is_whole { ReceiveProgress::Complete(ReceivedSnapshot(slot)) } else { ReceiveProgress::Missing(cursor) })
    }

    /// Replaces the group's rows with those of a snapshot.
    ///
    /// # Errors
    /// Fails with [`TableError`], leaving the old rows in place.
    pub(crate) async fn install(&self, rows: SnapshotRows, applied: AppliedState) -> Result<(), TableError> {
        let group = self.worker.group;
        let (last, _) =
            applied_state(&applied).map_err(|error| TableError::Damaged { group, table: 0, why: error.to_string() })?;
        let ReceivedSnapshot(mut slot) = match rows {
            SnapshotRows::Received(received) => received,
            // Not expected: openraft installs only snapshots newer than its commit index.
            SnapshotRows::Present => return Err(incomplete(group)),
            SnapshotRows::Pinned(rows) => {
                let origin =
                    SnapshotOrigin { node: NodeId(0), number: rows.number, applied: rows.rows.applied().clone() };
                match self.receive(self.lock_slot().await, origin, rows.chunks(Cursor::new())).await? {
                    ReceiveProgress::Complete(received) => received,
                    ReceiveProgress::Missing(_) => return Err(incomplete(group)),
                }
            }
        };
        self.worker.work(move || slot.take().ok_or_else(|| incomplete(group))?.install.finish(applied)).await?;
        self.on_disk(last.as_ref());
        Ok(())
    }

    fn on_disk(&self, last: Option<&LogId>) {
        self.flushed.fetch_max(last.map_or(0, LogId::index), Ordering::AcqRel);
    }

    /// Discards a partial snapshot whose sender has been silent for too long. Called periodically.
    pub(crate) async fn expire_partial(&self) {
        let Ok(mut slot) = Arc::clone(&self.unfinished).try_lock_owned() else { return };
        let Some(unfinished) = &mut *slot else { return };
        unfinished.checks += 1;
        if unfinished.checks >= PARTIAL_SNAPSHOT_LIMIT_TIMES {
            self.drop_unfinished(slot).await;
        }
    }

    /// Discards any partial snapshot when the group stops. One that is still being received is dropped with its call.
    pub(crate) async fn stop(&self) {
        if let Ok(slot) = Arc::clone(&self.unfinished).try_lock_owned() {
            self.drop_unfinished(slot).await;
        }
    }

    async fn drop_unfinished(&self, mut slot: SnapshotSlot) {
        // This fails only if the worker threads have exited. The next start then cleans up.
        let _ = self
            .worker
            .work(move || {
                drop(slot.take());
                Ok(())
            })
            .await;
    }
}

fn begin(
    mut slot: SnapshotSlot,
    snapshots: Arc<dyn Snapshots>,
    group: GroupId,
    origin: SnapshotOrigin,
) -> Result<SnapshotSlot, TableError> {
    match &mut *slot {
        Some(unfinished) if unfinished.origin == origin => unfinished.checks = 0,
        _ => {
            // Drop the old generation first, because the new one reuses its name.
            *slot = None;
            *slot = Some(PartialSnapshot { origin, install: snapshots.install(group)?, checks: 0 });
        }
    }
    Ok(slot)
}

fn take(mut slot: SnapshotSlot, group: GroupId, chunk: Chunk) -> Result<SnapshotSlot, TableError> {
    slot.as_mut().ok_or_else(|| incomplete(group))?.install.chunk(chunk)?;
    Ok(slot)
}

fn incomplete(group: GroupId) -> TableError {
    TableError::Damaged { group, table: 0, why: "the snapshot is incomplete".to_owned() }
}

impl RaftSnapshotBuilder<Types> for GroupSnapshots {
    type SnapshotData = SnapshotRows;

    async fn build_snapshot(&mut self) -> io::Result<GroupSnapshot> {
        self.pin(true).await
    }
}

/// Decodes the last applied log id and membership.
pub(crate) fn applied_state(applied: &AppliedState) -> io::Result<(Option<LogId>, StoredMembership)> {
    let log_id = if applied.log_id.is_empty() { None } else { Some(encode::read_log_id(&applied.log_id)?) };
    Ok((log_id, encode::read_stored_membership(&applied.membership)?))
}

fn meta(applied: &AppliedState) -> io::Result<SnapshotMeta> {
    let (last_log_id, last_membership) = applied_state(applied)?;
    Ok(SnapshotMeta { last_log_id, last_membership })
}
