//! Reads the replicas of a node whose groups have lost their majority.
//!
//! A follower stores an entry before it learns that the entry is committed. The last entries of its log may therefore
//! be acknowledged writes that its rows lack, and all of them are kept. The result is the state that the group would
//! have if this node had been elected.
//!
//! In: this node's logs and rows.
//! Out: how far each replica reaches, and the rows at the end of its log.
//! Never: contacts a peer, or drops a stored entry.

pub mod takeover;

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, GroupId, NodeId};
use bascule_ports::log::Log;
use bascule_ports::shard_observer::{AppliedEntries, ShardObserver};
use bascule_ports::views::Views;
use bascule_statemachine::control::state::{Effect, State};
use bascule_statemachine::control::topology;
use bascule_statemachine::overlay::Overlay;
use bascule_statemachine::ports::tables::{AppliedState, Read, Tables};
use bascule_statemachine::{codec, shard};

use crate::encode;
use crate::group::Members;
use crate::machine::{EntryPosition, Machine};
use crate::machines::{ControlMachine, ShardMachine};
use crate::raft::{Entry, LogId, Payload};
use crate::snapshot::applied_state;

/// Maximum bytes of one read of the log.
const READ_LIMIT_BYTES: usize = 2 << 20;
/// Maximum bytes of entries whose changes are kept in memory.
const REPLAY_LIMIT_BYTES: usize = 1 << 30;

/// The logs and rows of all groups on this node.
#[derive(Clone)]
pub struct StoredReplicas {
    /// The logs.
    pub log: Arc<dyn Log>,
    /// The rows.
    pub tables: Arc<dyn Tables>,
    /// The term floors of a log that a repair has created; see [`crate::repair`].
    pub term_floors: BTreeMap<GroupId, u64>,
}

/// How far a replica reaches.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReplicaEnd {
    /// The group's members after the last entry.
    pub members: Members,
    /// The index of the last entry, or `None` if the node has nothing of the group.
    pub last_index: Option<u64>,
    /// Whether a repair has emptied the replica, and it has not yet fetched everything again.
    pub is_being_repaired: bool,
    /// How many entries are not known to be committed.
    pub unconfirmed_entries: u64,
    /// The group time of the last command, or zero.
    pub last_write: Millis,
}

impl StoredReplicas {
    /// Describes this node's replica of a group.
    ///
    /// # Errors
    /// Fails if the log or the rows cannot be read.
    pub fn end(&self, group: GroupId) -> io::Result<ReplicaEnd> {
        let (applied, membership) = applied_state(&self.tables.applied(group).map_err(io::Error::other)?)?;
        let (mut membership, mut last_command) = (membership.membership().clone(), None);
        let mut unapplied = self.unapplied(group, applied)?;
        let end = unapplied.end;
        while !unapplied.is_empty() {
            for entry in self.next_entries(group, &mut unapplied)? {
                match entry.payload {
                    Payload::Blank => {}
                    Payload::Membership(next) => membership = next,
                    Payload::Normal(proposal) => last_command = Some(proposal.bytes),
                }
            }
        }
        let committed = self.log.state(group).map_err(io::Error::other)?.committed;
        let committed = committed.as_ref().map(encode::read_log_id).transpose()?.max(applied);
        let rows = self.tables.view(group).map_err(io::Error::other)?;
        let last_term = self.last(group)?.max(applied).map_or(0, |last| last.committed_leader_id().term);
        let voters = membership.get_joint_config().iter().map(|ids| ids.iter().copied().map(NodeId).collect());
        Ok(ReplicaEnd {
            members: Members {
                voters: voters.collect(),
                learners: membership.non_write_voter_ids().map(NodeId).collect(),
            },
            last_index: end.checked_sub(1),
            is_being_repaired: self.term_floors.get(&group).is_some_and(|floor| last_term < *floor),
            unconfirmed_entries: end.saturating_sub(index_after(committed)),
            last_write: last_write(group, &*rows, last_command.as_ref())?,
        })
    }

    /// Applies the rest of a group's log in memory, and passes the resulting rows to `read`. `applied` is the state of
    /// the stored rows.
    ///
    /// # Errors
    /// Fails if an entry cannot be read or applied, if the stored rows change meanwhile, or if `read` fails.
    pub fn with_whole_log<T>(
        &self,
        group: GroupId,
        applied: &AppliedState,
        read: impl FnOnce(Overlay<'_>) -> io::Result<T>,
    ) -> io::Result<T> {
        let below = self.tables.view(group).map_err(io::Error::other)?;
        let mut rows = Overlay::over(&*below);
        self.replay(group, applied, &mut rows)?;
        let result = read(rows)?;
        if self.tables.applied(group).map_err(io::Error::other)?.log_id != applied.log_id {
            return Err(io::Error::other("the replica changed while it was read"));
        }
        Ok(result)
    }

    fn replay(&self, group: GroupId, applied: &AppliedState, rows: &mut Overlay<'_>) -> io::Result<()> {
        let (mut unapplied, mut bytes) = (self.unapplied(group, applied_state(applied)?.0)?, 0);
        let mut machine = unobserved_machine(group);
        while !unapplied.is_empty() {
            for Entry { log_id, payload } in self.next_entries(group, &mut unapplied)? {
                let Payload::Normal(proposal) = payload else { continue };
                bytes += proposal.bytes.len();
                if bytes > REPLAY_LIMIT_BYTES {
                    return Err(io::Error::other(format!(
                        "over {REPLAY_LIMIT_BYTES} bytes of its log are not applied"
                    )));
                }
                let position = EntryPosition { index: log_id.index(), term: log_id.committed_leader_id().term };
                machine.apply(rows, position, &proposal.bytes, false).map_err(io::Error::other)?;
                // This frees the effects.
                machine.written(position);
            }
        }
        Ok(())
    }

    /// Returns the id of the log's last entry, even if that was purged.
    fn last(&self, group: GroupId) -> io::Result<Option<LogId>> {
        let state = self.log.state(group).map_err(io::Error::other)?;
        Ok(state.last.or(state.purged).map(|(_, id)| encode::read_log_id(&id)).transpose()?)
    }

    /// Returns the indexes of the entries that follow `applied`. A log that ends before `applied` has none.
    fn unapplied(&self, group: GroupId, applied: Option<LogId>) -> io::Result<Range<u64>> {
        Ok(index_after(applied)..index_after(self.last(group)?.max(applied)))
    }

    /// Reads at least one entry from the start of `indexes`, and removes from `indexes` what it has read.
    fn next_entries(&self, group: GroupId, indexes: &mut Range<u64>) -> io::Result<Vec<Entry>> {
        let records = self.log.read(group, indexes.start, indexes.end, READ_LIMIT_BYTES).map_err(io::Error::other)?;
        if records.first().map(|record| record.index) != Some(indexes.start) {
            return Err(io::Error::other(format!("entry {} is missing from its log", indexes.start)));
        }
        indexes.start += records.len() as u64;
        records.iter().map(|record| Ok(crate::logstore::entry(record)?)).collect()
    }
}

fn index_after(id: Option<LogId>) -> u64 {
    id.map_or(0, |id| id.index() + 1)
}

/// Returns the later of the rows' group time and that of a command that is not applied yet.
fn last_write(group: GroupId, rows: &dyn Read, command: Option<&bytes::Bytes>) -> io::Result<Millis> {
    let (applied_ms, stored_ms) = if group == GroupId::CONTROL {
        let cluster = topology::cluster(rows).map_err(io::Error::other)?;
        let entry = command.map(codec::decode::<codec::control::Entry>).transpose().map_err(io::Error::other)?;
        (cluster.map_or(0, |cluster| cluster.time_ms), entry.map_or(0, |entry| entry.time_ms))
    } else {
        let entry = command.map(codec::decode::<codec::shard::Entry>).transpose().map_err(io::Error::other)?;
        (shard::read::meta(rows).map_err(io::Error::other)?.time_ms, entry.map_or(0, |entry| entry.time_ms))
    };
    Ok(Millis(applied_ms.max(stored_ms)))
}

fn unobserved_machine(group: GroupId) -> Box<dyn Machine> {
    match group {
        GroupId::CONTROL => Box::new(ControlMachine::new(Arc::new(Unobserved), ControlIndex::default())),
        _ => Box::new(ShardMachine::new(group, Arc::new(Unobserved))),
    }
}

/// Ignores the effects of entries, since no view or dispatcher may act on them.
struct Unobserved;

impl Views for Unobserved {
    fn rebuild(&self, _: ControlIndex, _: State) {}

    fn applied(&self, _: ControlIndex, _: Vec<Effect>) {}
}

impl ShardObserver for Unobserved {
    fn leading(&self, _: GroupId, _: u64) {}

    fn stopped(&self, _: GroupId) {}

    fn applied(&self, _: GroupId, _: u64, _: AppliedEntries) {}
}
