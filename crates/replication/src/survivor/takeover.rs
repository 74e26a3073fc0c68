//! Makes a stopped node the only voter of a group.
//!
//! A membership entry in a new term is added to the log, the whole log is applied, and the rows are flushed. The log is
//! then purged, so that nodes that join later receive the rewritten rows as a snapshot. The databases open after a
//! crash at any point, and the steps can be repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use futures_util::stream;
use openraft::RaftLogReader;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use tokio::sync::oneshot;

use bascule_model::ambient::{PortFuture, Spawn};
use bascule_model::uid::{GroupId, NodeId};
use bascule_ports::audit::EntryAudit;
use bascule_ports::log::LogError;
use bascule_ports::snapshots::Snapshots;
use bascule_statemachine::overlay::Overlay;

use crate::logstore::{self, LogStore};
use crate::machine::GroupMachine;
use crate::raft::{Entry, LogId, Membership, Payload, Peer, Vote};
use crate::snapshot::applied_state;
use crate::survivor::{StoredReplicas, unobserved_machine};

/// Changes a group's rows. It gets the index of the group's last entry.
pub type Rewrite<'a> = &'a mut dyn FnMut(&mut Overlay<'_>, u64) -> io::Result<()>;

/// A node that takes over its groups. They must not be running.
pub struct Takeover {
    /// The node.
    pub node: NodeId,
    /// Its address and zone.
    pub peer: Peer,
    /// Its logs and rows.
    pub replicas: StoredReplicas,
    /// Flushes the rows.
    pub snapshots: Arc<dyn Snapshots>,
    /// Stores the audit records in the entries.
    pub audit: Arc<dyn EntryAudit>,
    /// Spawns tasks.
    pub spawn: Arc<dyn Spawn>,
}

impl Takeover {
    /// Takes over one group, with all entries in its log. Everything is on disk when this returns.
    ///
    /// # Errors
    /// Fails on a storage error, or if an entry cannot be applied.
    pub async fn group(&self, group: GroupId, rewrite: Rewrite<'_>) -> io::Result<()> {
        let mut log = LogStore::new(Arc::clone(&self.replicas.log), group);
        let applied = self.applied(group)?;
        if let Some(applied) = applied
            && self.replicas.last(group)? < Some(applied)
        {
            // The rows are ahead of the log, for example because they came from a snapshot.
            log.truncate_after(Some(applied)).await?;
            log.purge(applied).await?;
        }
        let last = self.replicas.last(group)?;
        let voted = log.read_vote().await?.map_or(0, |vote| vote.leader_id.term);
        let term = voted.max(last.map_or(0, |last| last.committed_leader_id().term)) + 1;
        let vote = Vote::new(term, self.node.0);
        log.save_vote(&vote).await?;
        let id = self.append_membership(group, term, last).await?;
        self.apply_log(group).await?;
        self.rewrite(group, id.index(), rewrite)?;
        self.snapshots.flush(group).map_err(io::Error::other)?;
        log.save_committed(Some(id)).await?;
        log.purge(id).await?;
        // Saving the vote waits for the disk, so it comes last.
        log.save_vote(&vote).await
    }

    fn applied(&self, group: GroupId) -> io::Result<Option<LogId>> {
        Ok(applied_state(&self.replicas.tables.applied(group).map_err(io::Error::other)?)?.0)
    }

    async fn append_membership(&self, group: GroupId, term: u64, last: Option<LogId>) -> io::Result<LogId> {
        let alone = vec![BTreeSet::from([self.node.0])];
        let members = Membership::new(alone, BTreeMap::from([(self.node.0, self.peer.clone())]));
        let payload = Payload::Membership(members.map_err(|error| io::Error::other(error.to_string()))?);
        let log_id = LogId::new_term_index(term, last.map_or(0, |last| last.index()) + 1);
        // An empty log must start at index 0.
        let first = last.is_none().then(|| Entry { log_id: LogId::new_term_index(term, 0), payload: Payload::Blank });
        let records = first.into_iter().chain([Entry { log_id, payload }]).map(|entry| logstore::record(&entry));
        let (done, synced) = oneshot::channel();
        let report = Box::new(move |result: Result<(), LogError>| drop(done.send(result)));
        self.replicas.log.append(group, records.collect(), report).map_err(io::Error::other)?;
        synced.await.map_err(io::Error::other)?.map_err(io::Error::other)?;
        Ok(log_id)
    }

    fn apply_log(&self, group: GroupId) -> PortFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let (tables, snapshots) = (Arc::clone(&self.replicas.tables), Arc::clone(&self.snapshots));
            let machine =
                GroupMachine::new(tables, snapshots, Arc::clone(&self.spawn), group, unobserved_machine(group));
            let mut machine = machine.with_audit(Arc::clone(&self.audit));
            let mut unapplied = self.replicas.unapplied(group, self.applied(group)?)?;
            while !unapplied.is_empty() {
                let entries = self.replicas.next_entries(group, &mut unapplied)?;
                let entries: Vec<_> = entries.into_iter().map(|entry| Ok((entry, None))).collect();
                machine.apply(stream::iter(entries)).await?;
            }
            Ok(())
        })
    }

    fn rewrite(&self, group: GroupId, index: u64, rewrite: Rewrite<'_>) -> io::Result<()> {
        let tables = &self.replicas.tables;
        let batch = {
            let below = tables.view(group).map_err(io::Error::other)?;
            let mut rows = Overlay::over(&*below);
            rewrite(&mut rows, index)?;
            rows.into_batch()
        };
        let applied = tables.applied(group).map_err(io::Error::other)?;
        tables.commit(group, batch, applied).map_err(io::Error::other)
    }
}
