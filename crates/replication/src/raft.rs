//! The concrete openraft types used by this crate.

use std::fmt;

use bytes::Bytes;
use openraft::impls::leader_id_std::LeaderId;
use openraft::vote::RaftLeaderId;

/// A command as stored in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    /// The encoded entry of the control or shard machine.
    pub bytes: Bytes,
    /// Whether the entry contains only uids, integers, MACs and encrypted frames, so that storage need not encrypt it
    /// again.
    pub clear: bool,
    /// The encrypted audit records of the commands. Empty below feature level 1.
    pub records: Bytes,
    /// The encoded payload, of which the other fields are parts. The log and all peers share it.
    pub(crate) encoded: Bytes,
}

impl Proposal {
    /// Creates a proposal without audit records.
    #[must_use]
    pub fn new(bytes: Bytes, clear: bool) -> Self {
        crate::encode::proposal(bytes, clear, Bytes::new())
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} bytes", self.bytes.len())
    }
}

/// A group member's location. The address is only a hint; the node id identifies the member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Peer {
    /// `host:port` of the peer listener. Empty for a node without peers.
    pub address: String,
    /// The node's zone.
    pub zone: String,
}

openraft::declare_raft_types!(
    /// The openraft configuration of all groups: standard Raft with one leader per term.
    pub Types:
        D = Proposal,
        R = crate::machine::ApplyReply,
        NodeId = u64,
        Node = Peer,
        LeaderId = LeaderId<u64, u64>,
        AsyncRuntime = crate::runtime::Runtime,
);

/// The term in which an entry was proposed.
pub type CommittedLeader = <LeaderId<u64, u64> as RaftLeaderId>::Committed;
/// A position in a log.
pub type LogId = openraft::LogId<CommittedLeader>;
/// A vote.
pub type Vote = openraft::impls::Vote<LeaderId<u64, u64>>;
/// An entry's payload.
pub type Payload = openraft::EntryPayload<Proposal, Membership>;
/// A log entry.
pub type Entry = openraft::Entry<CommittedLeader, Payload>;
/// A group's members.
pub type Membership = openraft::Membership<u64, Peer>;
/// A membership with the log id that set it.
pub type StoredMembership = openraft::StoredMembership<CommittedLeader, Membership>;
/// A snapshot's metadata.
pub type SnapshotMeta = openraft::storage::SnapshotMeta<CommittedLeader, Membership>;
