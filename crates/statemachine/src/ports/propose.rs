//! The port through which commands enter a group's log.
//!
//! In: commands.
//! Out: replies or errors, and the wire format of forwarded changes and errors.
//! Never: reports "nothing was written" when the outcome is unknown.

pub(crate) mod wire;

use bascule_model::ambient::PortFuture;
use bascule_model::id::EventId;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, NodeId};

use crate::codec::control;
use crate::codec::shard;
use crate::control::reply::Reply as ControlReply;
use crate::ports::disk_space::DiskShortage;
use crate::shard::reply::Reply as ShardReply;

/// Why a proposal failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Not written: this node is not the leader, or not in the requested term.
    #[error("this node is not the leader of {group}{}", leader.map(|NodeId(id)| format!("; the leader is node {id}")).unwrap_or_default())]
    NotLeading {
        /// The group.
        group: GroupId,
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// Not written: too many proposals are pending.
    #[error("{group} {}", busy_reason(*waiting_bytes, *limit_bytes))]
    Busy {
        /// The group.
        group: GroupId,
        /// The pending bytes.
        waiting_bytes: usize,
        /// The limit for pending bytes.
        limit_bytes: usize,
    },
    /// Not written: the leader has paused writes because its disk is nearly full.
    #[error("{group} is not accepting writes: {shortage}")]
    NoSpace {
        /// The group.
        group: GroupId,
        /// The affected node and its disk space.
        shortage: DiskShortage,
    },
    /// Not written: a command exceeds the entry size limit.
    #[error("a command for {group} is {bytes} bytes; the limit is {limit_bytes}")]
    TooLarge {
        /// The group.
        group: GroupId,
        /// The command's size.
        bytes: usize,
        /// The maximum entry size.
        limit_bytes: usize,
    },
    /// Not written: some replicas may run a build that does not support the command.
    #[error(
        "this operation needs feature level {needed}, but the cluster is at level {level}: {}",
        if older.is_empty() {
            "run `bascule cluster upgrade finish`, or wait until the level is raised automatically".to_owned()
        } else {
            format!("upgrade the nodes that run an older build first: {}", listed(older))
        }
    )]
    FeatureNotReady {
        /// The cluster's level.
        level: u32,
        /// The level that the command needs.
        needed: u32,
        /// The nodes known to run an older build.
        older: Vec<NodeId>,
    },
    /// The proposal may or may not have been written. Retry only if duplicates can be detected.
    #[error("the request to {group} was not confirmed and may or may not have taken effect: {why}")]
    Unknown {
        /// The group.
        group: GroupId,
        /// The reason.
        why: String,
    },
}

fn listed(nodes: &[NodeId]) -> String {
    nodes.iter().map(|node| node.0.to_string()).collect::<Vec<String>>().join(", ")
}

impl ProposeError {
    /// Whether it is certain that nothing was written.
    #[must_use]
    pub const fn nothing_written(&self) -> bool {
        !matches!(self, Self::Unknown { .. })
    }
}

/// A shard group that this node leads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LedGroup {
    /// The group.
    pub group: GroupId,
    /// The leadership term.
    pub term: u64,
    /// Bytes of pending commands.
    pub waiting_bytes: usize,
    /// The limit for pending bytes. It is zero while a write is overdue.
    pub limit_bytes: usize,
}

/// Proposes commands to a group's leader, local or remote. Replies are returned once the commands are durable and the
/// leader has applied them. A command is never written twice: an unknown outcome is reported as an error.
///
/// One caller's commands to a group are applied in call order. Commands from several callers may share an entry.
pub trait Propose: Send + Sync {
    /// Proposes a change to the control group, waiting for an election if necessary.
    fn control(&self, change: ControlChange) -> PortFuture<'_, Result<ControlReply, ProposeError>>;

    /// Returns the reply that a control change would get after all earlier commits, without writing anything.
    fn dry_run(&self, change: ControlChange) -> PortFuture<'_, Result<ControlReply, ProposeError>>;

    /// Proposes commands to a shard group in one entry and returns one reply each. Does not wait for an election, so
    /// the caller can try another group.
    fn shard(
        &self,
        group: GroupId,
        only_in_term: Option<u64>,
        commands: Vec<shard::Command>,
    ) -> PortFuture<'_, Result<Vec<ShardReply>, ProposeError>>;

    /// The same for an account. While too many proposals to another node are open, the accounts take turns.
    fn shard_for(
        &self,
        _: Option<AccountId>,
        group: GroupId,
        only_in_term: Option<u64>,
        commands: Vec<shard::Command>,
    ) -> PortFuture<'_, Result<Vec<ShardReply>, ProposeError>> {
        self.shard(group, only_in_term, commands)
    }

    /// Names the events that the current call is about to propose, in however many groups, for its audit record.
    fn note_events(&self, _: &mut dyn Iterator<Item = EventId>) {}

    /// The shard groups that this node leads now, ascending.
    fn led_groups(&self) -> Vec<LedGroup>;

    /// Returns the shard groups led by other nodes, sorted by id. Groups with an unresponsive leader come last.
    fn remote_groups(&self) -> Vec<GroupId>;

    /// Whether this node holds the group's leader lease for `term`, so that no other node delivers its events.
    fn holds_lease(&self, group: GroupId, term: u64) -> bool;

    /// Like [`Self::holds_lease`], but an earlier leader's lease may not have ended yet. That is enough for whatever
    /// goes through the log.
    fn is_confirmed_leader(&self, group: GroupId, term: u64) -> bool;

    /// Returns the disk shortage that prevents a group from accepting events, if any. It can be on the leader or on too
    /// many replicas. Other commands may still be proposed.
    fn disk_shortage(&self, _: GroupId) -> Option<DiskShortage> {
        None
    }

    /// Whether this node has paused shard writes for lack of disk space, so that delivery outcomes cannot be recorded.
    fn is_paused(&self) -> bool {
        false
    }

    /// Whether this node writes rows to its disk more slowly than they come.
    fn is_storage_behind(&self) -> bool {
        false
    }

    /// Returns the group time: the timestamp that this node would give an entry in `term` now. All deadlines in a group
    /// use it, because it never goes back, resists wrong clocks and continues across leaders.
    fn time(&self, group: GroupId, term: u64) -> Millis;

    /// The term in which this node leads the control group, if it does.
    fn control_term(&self) -> Option<u64>;

    /// Waits until all control entries committed before this call are applied locally. Returns the log index.
    fn control_barrier(&self) -> PortFuture<'_, Result<u64, ProposeError>>;
}

/// A change of the control group.
#[derive(Debug, Clone, PartialEq)]
pub struct ControlChange {
    /// The command.
    pub command: control::Command,
    /// The call's audit record, which the leader encrypts. Must be empty below feature level 1.
    pub record: bytes::Bytes,
    /// If set, the change is dropped in any other term.
    pub only_in_term: Option<u64>,
}

/// A leader reports a full disk to its peers as `Busy` with a limit of zero, which older builds can decode.
fn busy_reason(waiting_bytes: usize, limit_bytes: usize) -> String {
    match limit_bytes {
        0 => "is not accepting writes: its leader's disk is nearly full. Free some space on that node".to_owned(),
        _ if waiting_bytes == 0 => "is overloaded: too many writes are in progress".to_owned(),
        _ => format!("is overloaded: {waiting_bytes} bytes are pending and the limit is {limit_bytes}"),
    }
}
