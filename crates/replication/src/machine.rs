//! One group's state machine for openraft: applies stretches of the log to the tables, each as one batch, then answers.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};

use bascule_model::ambient::Spawn;
use bascule_model::uid::GroupId;
use bascule_statemachine::codec::CodecError;
use bascule_statemachine::control::reply::Reply as ControlReply;
use bascule_statemachine::overlay::Overlay;
use bascule_statemachine::ports::snapshots::Snapshots;
use bascule_statemachine::ports::tables::{Applied, Batch, Read, TableError, Tables};
use bascule_statemachine::shard::reply::Reply as ShardReply;
use bascule_statemachine::{control, shard};

use crate::encode;
use crate::raft::{Entry, LogId, Payload, SnapshotMeta, StoredMembership, Types};
use crate::snapshot::{GroupSnapshot, GroupSnapshots, SnapshotRows, applied_state};
use crate::tally::Tally;

/// The most entries that become one batch of row changes.
const STRETCH_LIMIT_ENTRIES: usize = 64;

/// What one group's machine answers to one entry: opaque to openraft.
#[derive(Debug, Clone, PartialEq)]
pub enum Answer {
    /// A blank or membership entry, which no proposer of ours waits for.
    Nothing,
    /// The control machine's.
    Control(ControlReply),
    /// The shard machine's, one for each command.
    Shard(Vec<ShardReply>),
}

/// Where an entry stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    /// Index in the group's log.
    pub index: u64,
    /// The term whose leader wrote it.
    pub term: u64,
}

/// Why an entry could not be applied. The group stops: to go on without it would be to differ from the others.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// The rows failed.
    #[error(transparent)]
    Tables(#[from] TableError),
    /// The entry is none that this build can read.
    #[error("entry {index} of {group} cannot be applied")]
    Codec {
        /// The group.
        group: GroupId,
        /// The entry's index.
        index: u64,
        /// What the codec said.
        #[source]
        source: CodecError,
    },
    /// The control machine cannot go on.
    #[error("the control machine stopped at entry {index}")]
    Control {
        /// The entry's index.
        index: u64,
        /// Why.
        #[source]
        source: control::Error,
    },
    /// A shard machine cannot go on.
    #[error("the machine of {group} stopped at entry {index}")]
    Shard {
        /// The group.
        group: GroupId,
        /// The entry's index.
        index: u64,
        /// Why.
        #[source]
        source: shard::Error,
    },
}

/// The control or shard machine as a group runs it.
pub trait Machine: Send + Sync + 'static {
    /// What apply leaves for others to do once the rows are written.
    type Effects: Send;

    /// Applies one command to the rows. Deterministic: no clock, no chance, nothing but its arguments.
    ///
    /// # Errors
    /// [`ApplyError`]; the group then stops.
    fn apply(
        &self,
        rows: &mut Overlay<'_>,
        place: Place,
        command: &Bytes,
    ) -> Result<(Answer, Self::Effects), ApplyError>;

    /// Told when all rows were replaced by those of a snapshot, and `place` is what is applied in them.
    ///
    /// # Errors
    /// [`ApplyError`]; the group then stops.
    fn installed(&self, rows: &dyn Read, place: Place) -> Result<(), ApplyError>;

    /// Told after the rows up to and including `place` are readable, before anybody is answered.
    fn written(&self, place: Place, effects: Vec<Self::Effects>);
}

/// A group's rows and machine.
pub struct GroupMachine<M: Machine> {
    tables: Arc<dyn Tables>,
    snapshots: GroupSnapshots,
    group: GroupId,
    machine: M,
    tally: Arc<Tally>,
}

impl<M: Machine> GroupMachine<M> {
    /// The machine of `group` over its rows.
    #[must_use]
    pub fn new(
        tables: Arc<dyn Tables>,
        snapshots: Arc<dyn Snapshots>,
        spawn: Arc<dyn Spawn>,
        group: GroupId,
        machine: M,
    ) -> Self {
        let snapshots = GroupSnapshots::new(snapshots, spawn, group);
        Self { tables, snapshots, group, machine, tally: Arc::default() }
    }

    /// The same, counted.
    #[must_use]
    pub fn counting(self, tally: Arc<Tally>) -> Self {
        Self { tally, ..self }
    }

    /// The counters of its group.
    pub(crate) fn tally(&self) -> Arc<Tally> {
        Arc::clone(&self.tally)
    }

    /// Its snapshots, for whoever receives one from a peer.
    #[must_use]
    pub fn snapshots(&self) -> GroupSnapshots {
        self.snapshots.clone()
    }

    /// Applies one stretch and writes it as one batch; answers go out only after that.
    fn apply_stretch(&self, stretch: Vec<EntryResponder<Types>>) -> io::Result<()> {
        let Some((last, _)) = stretch.last() else {
            return Ok(());
        };
        let place = place(last);
        let mut applied = self.tables.applied(self.group).map_err(io::Error::other)?;
        applied.log_id = encode::log_id(&last.log_id);
        let mut answers: Vec<(Option<ApplyResponder<Types>>, Answer)> = Vec::with_capacity(stretch.len());
        let mut effects = Vec::new();
        let batch = {
            let below = self.tables.view(self.group).map_err(io::Error::other)?;
            let mut rows = Overlay::over(&*below);
            for (entry, responder) in stretch {
                let mut changes = Batch::default();
                let answer = match &entry.payload {
                    Payload::Blank => Answer::Nothing,
                    Payload::Membership(membership) => {
                        let stored = StoredMembership::new(Some(entry.log_id), membership.clone());
                        applied.membership = encode::stored_membership(&stored);
                        Answer::Nothing
                    }
                    Payload::Normal(proposal) => {
                        // On a layer of its own, so that its changes are known apart from those of the stretch.
                        let mut layer = Overlay::over(&rows);
                        let done = self.machine.apply(&mut layer, self::place(&entry), &proposal.bytes);
                        let (answer, effect) = done.map_err(io::Error::other)?;
                        effects.push(effect);
                        changes = layer.into_batch();
                        answer
                    }
                };
                self.tally.digests().applied(entry.log_id.index(), &changes);
                rows.take(changes);
                answers.push((responder, answer));
            }
            rows.into_batch()
        };
        self.commit(batch, applied)?;
        self.machine.written(place, effects);
        for (responder, answer) in answers {
            if let Some(responder) = responder {
                responder.send(answer);
            }
        }
        Ok(())
    }

    fn commit(&self, batch: Batch, applied: Applied) -> io::Result<()> {
        self.tables.commit(self.group, batch, applied).map_err(io::Error::other)
    }
}

fn place(entry: &Entry) -> Place {
    Place { index: entry.log_id.index(), term: entry.log_id.committed_leader_id().term }
}

impl<M: Machine> RaftStateMachine<Types> for GroupMachine<M> {
    type SnapshotData = SnapshotRows;
    type SnapshotBuilder = GroupSnapshots;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        applied_state(&self.tables.applied(self.group).map_err(io::Error::other)?)
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        let mut stretches = entries.chunks(STRETCH_LIMIT_ENTRIES);
        while let Some(stretch) = stretches.next().await {
            self.apply_stretch(stretch.into_iter().collect::<io::Result<_>>()?)?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> GroupSnapshots {
        self.snapshots()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, rows: SnapshotRows) -> io::Result<()> {
        let log_id = meta.last_log_id.as_ref().map(encode::log_id).unwrap_or_default();
        let applied = Applied { log_id, membership: encode::stored_membership(&meta.last_membership) };
        self.snapshots.install(rows, applied).await.map_err(io::Error::other)?;
        self.tally.installed_snapshot();
        let Some(last) = &meta.last_log_id else { return Ok(()) };
        let place = Place { index: last.index(), term: last.committed_leader_id().term };
        let rows = self.tables.view(self.group).map_err(io::Error::other)?;
        self.machine.installed(&*rows, place).map_err(io::Error::other)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<GroupSnapshot>> {
        let (log_id, _) = self.applied_state().await?;
        match log_id {
            Some(_) => self.snapshots.pin(false).await.map(Some),
            None => Ok(None),
        }
    }
}
