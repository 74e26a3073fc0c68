//! Adapts a group's state machine to openraft: applies log entries to the tables in batches, then sends the replies.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};

use bascule_model::ambient::Spawn;
use bascule_model::uid::GroupId;
use bascule_ports::audit::EntryAudit;
use bascule_ports::snapshots::Snapshots;
use bascule_statemachine::codec::CodecError;
use bascule_statemachine::control::reply::Reply as ControlReply;
use bascule_statemachine::overlay::Overlay;
use bascule_statemachine::ports::tables::{AppliedState, Batch, Read, TableError, Tables};
use bascule_statemachine::shard::reply::Reply as ShardReply;
use bascule_statemachine::{control, shard};

use crate::counters::GroupCounters;
use crate::encode;
use crate::entry_records;
use crate::log_sync::LogSync;
use crate::logstore::LogStore;
use crate::raft::{Entry, LogId, Payload, SnapshotMeta, StoredMembership, Types};
use crate::snapshot::{GroupSnapshot, GroupSnapshots, SnapshotRows, applied_state};

/// Maximum number of entries applied in one batch.
const APPLY_BATCH_LIMIT_ENTRIES: usize = 64;

/// The state machine's reply to one entry. Opaque to openraft.
#[derive(Debug, Clone, PartialEq)]
pub enum ApplyReply {
    /// No reply, for a blank or membership entry.
    Nothing,
    /// The control state machine's reply.
    Control(ControlReply),
    /// The shard state machine's replies, one per command.
    Shard(Vec<ShardReply>),
}

/// An entry's position in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EntryPosition {
    /// Index in the group's log.
    pub index: u64,
    /// The term in which the entry was written.
    pub term: u64,
}

/// An error in applying an entry. The group stops, because skipping the entry would make this replica diverge.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// Reading or writing the tables failed.
    #[error(transparent)]
    Tables(#[from] TableError),
    /// This build cannot decode the entry.
    #[error("cannot decode entry {index} of {group}")]
    Codec {
        /// The group.
        group: GroupId,
        /// The entry's index.
        index: u64,
        /// The codec's error.
        #[source]
        source: CodecError,
    },
    /// The control state machine failed.
    #[error("the control state machine failed at entry {index}")]
    Control {
        /// The entry's index.
        index: u64,
        /// The cause.
        #[source]
        source: control::Error,
    },
    /// A shard state machine failed.
    #[error("the state machine of {group} failed at entry {index}")]
    Shard {
        /// The group.
        group: GroupId,
        /// The entry's index.
        index: u64,
        /// The cause.
        #[source]
        source: shard::Error,
    },
}

/// The interface through which a group runs the control or shard state machine.
pub trait Machine: Send + Sync + 'static {
    /// Applies one command to the rows. Must be deterministic: no clocks, no randomness, no input but the arguments.
    /// It keeps the effects for [`Machine::written`]. Unless a caller awaits the reply, that may leave out payloads.
    ///
    /// # Errors
    /// [`ApplyError`]; the group then stops.
    fn apply(
        &mut self,
        rows: &mut Overlay<'_>,
        position: EntryPosition,
        command: &Bytes,
        is_awaited: bool,
    ) -> Result<ApplyReply, ApplyError>;

    /// Called after a snapshot has replaced all rows, with the position of its last applied entry.
    ///
    /// # Errors
    /// [`ApplyError`]; the group then stops.
    fn installed(&mut self, rows: &dyn Read, position: EntryPosition) -> Result<(), ApplyError>;

    /// Publishes and forgets the kept effects. Called once the rows up to and including the given position are readable,
    /// before any reply is sent.
    fn written(&mut self, position: EntryPosition);
}

/// A group's tables and state machine.
pub struct GroupMachine {
    tables: Arc<dyn Tables>,
    snapshots: GroupSnapshots,
    group: GroupId,
    machine: Box<dyn Machine>,
    counters: Arc<GroupCounters>,
    audit: Option<Arc<dyn EntryAudit>>,
    log_sync: Option<LogSync>,
}

impl GroupMachine {
    /// Creates the state machine adapter for `group`.
    #[must_use]
    pub fn new(
        tables: Arc<dyn Tables>,
        snapshots: Arc<dyn Snapshots>,
        spawn: Arc<dyn Spawn>,
        group: GroupId,
        machine: Box<dyn Machine>,
    ) -> Self {
        let snapshots = GroupSnapshots::new(snapshots, spawn, group);
        Self { tables, snapshots, group, machine, counters: Arc::default(), audit: None, log_sync: None }
    }

    /// Attaches the group's log, so that no applied state becomes durable before its entry.
    #[must_use]
    pub(crate) fn with_log(self, log: &LogStore) -> Self {
        Self { log_sync: log.sync(), ..self }
    }

    /// Attaches the group's counters.
    #[must_use]
    pub fn with_counters(self, counters: Arc<GroupCounters>) -> Self {
        Self { counters, ..self }
    }

    /// Attaches the audit logs. Without them, an entry with audit records stops the group.
    #[must_use]
    pub fn with_audit(self, audit: Arc<dyn EntryAudit>) -> Self {
        Self { audit: Some(audit), ..self }
    }

    /// The counters of its group.
    pub(crate) fn tally(&self) -> Arc<GroupCounters> {
        Arc::clone(&self.counters)
    }

    /// Returns the snapshot handle, used to receive snapshots from peers.
    #[must_use]
    pub fn snapshots(&self) -> GroupSnapshots {
        self.snapshots.clone()
    }

    /// Applies consecutive entries, writes them as one batch, then sends the replies.
    async fn apply_batch(&mut self, stretch: Vec<EntryResponder<Types>>) -> io::Result<()> {
        let Some((last, _)) = stretch.last() else {
            return Ok(());
        };
        let _applying = self.counters.activities.apply.begin();
        let position = entry_position(last);
        let mut applied = self.tables.applied(self.group).map_err(io::Error::other)?;
        applied.log_id = encode::log_id(&last.log_id);
        let mut answers: Vec<(Option<ApplyResponder<Types>>, ApplyReply)> = Vec::with_capacity(stretch.len());
        let mut has_records = false;
        let batch = {
            let below = self.tables.view(self.group).map_err(io::Error::other)?;
            let mut rows = Overlay::over(&*below);
            let mut changes = Batch::default();
            for (entry, responder) in stretch {
                rows.merge(std::mem::take(&mut changes));
                let answer = match &entry.payload {
                    Payload::Blank => ApplyReply::Nothing,
                    Payload::Membership(membership) => {
                        let stored = StoredMembership::new(Some(entry.log_id), membership.clone());
                        applied.membership = encode::stored_membership(&stored);
                        ApplyReply::Nothing
                    }
                    Payload::Normal(proposal) => {
                        // Use a separate layer, so that this entry's changes can be hashed independently of the batch.
                        let mut layer = Overlay::over(&rows);
                        let (position, is_awaited) = (entry_position(&entry), responder.is_some());
                        let done = self.machine.apply(&mut layer, position, &proposal.bytes, is_awaited);
                        let answer = done.map_err(io::Error::other)?;
                        if !proposal.records.is_empty() {
                            self.append_records(entry.log_id.index(), &proposal.records, &answer)?;
                            has_records = true;
                        }
                        changes = layer.into_batch();
                        answer
                    }
                };
                self.counters.digests().applied(entry.log_id.index(), &changes);
                answers.push((responder, answer));
            }
            rows.into_batch_with(changes)
        };
        // INVARIANT AU-3: control rows go straight to the table database. Shard rows wait for the sync in memory.
        if has_records && (self.group == GroupId::CONTROL || self.audit()?.is_backlogged()) {
            let _waiting = self.counters.activities.apply_writes.begin();
            self.audit()?.sync(self.group).await?;
        }
        // INVARIANT ST-6
        if let Some(log_sync) = &self.log_sync {
            log_sync.wait().await?;
        }
        self.commit(batch, applied)?;
        self.machine.written(position);
        for (responder, answer) in answers {
            if let Some(responder) = responder {
                responder.send(answer);
            }
        }
        Ok(())
    }

    fn audit(&self) -> io::Result<&dyn EntryAudit> {
        self.audit.as_deref().ok_or_else(|| io::Error::other("an entry has audit records, but there is no audit log"))
    }

    /// Hands an entry's audit records to the audit logs, each with the outcome of its commands.
    fn append_records(&self, index: u64, encrypted: &[u8], reply: &ApplyReply) -> io::Result<()> {
        let audit = self.audit()?;
        let plain = audit.decrypt(self.group, encrypted)?;
        let records = entry_records::read(&plain, |commands| match reply {
            ApplyReply::Nothing => None,
            ApplyReply::Control(reply) => entry_records::control_refusal(&reply.outcome),
            ApplyReply::Shard(replies) => replies.get(commands)?.iter().find_map(entry_records::shard_refusal),
        })?;
        audit.append(self.group, index, &records);
        Ok(())
    }

    fn commit(&self, batch: Batch, applied: AppliedState) -> io::Result<()> {
        let _waiting = self.counters.activities.apply_writes.begin();
        self.tables.commit(self.group, batch, applied).map_err(io::Error::other)
    }
}

fn entry_position(entry: &Entry) -> EntryPosition {
    EntryPosition { index: entry.log_id.index(), term: entry.log_id.committed_leader_id().term }
}

impl RaftStateMachine<Types> for GroupMachine {
    type SnapshotData = SnapshotRows;
    type SnapshotBuilder = GroupSnapshots;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        applied_state(&self.tables.applied(self.group).map_err(io::Error::other)?)
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        let mut stretches = entries.chunks(APPLY_BATCH_LIMIT_ENTRIES);
        while let Some(stretch) = stretches.next().await {
            let is_full = stretch.len() == APPLY_BATCH_LIMIT_ENTRIES;
            self.apply_batch(stretch.into_iter().collect::<io::Result<_>>()?).await?;
            if is_full {
                // A long replay after a crash must not delay the heartbeats of other groups.
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> GroupSnapshots {
        self.snapshots()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, rows: SnapshotRows) -> io::Result<()> {
        let log_id = meta.last_log_id.as_ref().map(encode::log_id).unwrap_or_default();
        let applied = AppliedState { log_id, membership: encode::stored_membership(&meta.last_membership) };
        self.snapshots.install(rows, applied).await.map_err(io::Error::other)?;
        self.counters.installed_snapshot();
        let Some(last) = &meta.last_log_id else { return Ok(()) };
        let position = EntryPosition { index: last.index(), term: last.committed_leader_id().term };
        let rows = self.tables.view(self.group).map_err(io::Error::other)?;
        self.machine.installed(&*rows, position).map_err(io::Error::other)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<GroupSnapshot>> {
        let (log_id, _) = self.applied_state().await?;
        match log_id {
            Some(_) => self.snapshots.pin(false).await.map(Some),
            None => Ok(None),
        }
    }
}
