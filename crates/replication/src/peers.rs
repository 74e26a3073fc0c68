//! The port for RPCs between nodes. The sending and receiving sides implement the same trait.
//!
//! In production, an mTLS transport implements it for outgoing calls and passes incoming calls to the local
//! implementation. Simulations use their own network instead.

use std::pin::Pin;

use futures_util::Stream;

use bascule_api::peer::v1::{
    AppendAnswer, AppendRequest, AuditLogAnswer, AuditLogRequest, BackupAnswer, BackupRequest, GreetAnswer,
    GreetRequest, HandOverAnswer, HandOverRequest, KeyFileAnswer, KeyFileRequest, NodeQueryAnswer, NodeQueryRequest,
    ReadIndexAnswer, ReadIndexRequest, SnapshotAnswer, SnapshotPart, TransferAnswer, TransferRequest, VoteAnswer,
    VoteRequest,
};
use bascule_model::ambient::PortFuture;
use bascule_model::name::AccountId;
use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::codec::shard::Command;
use bascule_statemachine::control::reply::Reply as ControlReply;
use bascule_statemachine::ports::propose::{ControlChange, ProposeError};
use bascule_statemachine::ports::query::LeaderQueryError;
use bascule_statemachine::ports::query::forwarded::{ForwardedQuery, QueryResponse};
use bascule_statemachine::shard::reply::Reply as ShardReply;

/// A stream of messages to or from a peer.
pub type PeerStream<T> = Pin<Box<dyn Stream<Item = T> + Send>>;

/// Commands for one log entry of a shard group.
#[derive(Debug, Clone, PartialEq)]
pub struct ShardProposal {
    /// The shard group.
    pub group: GroupId,
    /// If set, the commands take effect only in this term.
    pub only_in_term: Option<u64>,
    /// The commands, in order.
    pub commands: Vec<Command>,
    /// The account in whose turn it waits to be sent. The peer does not get this.
    pub account: Option<AccountId>,
}

/// The leader's response to a change of the control group.
pub type ControlResult = Result<ControlReply, ProposeError>;
/// The leader's response to a [`ShardProposal`]: one reply for each command.
pub type ShardResult = Result<Vec<ShardReply>, ProposeError>;
/// The leader's response to a question.
pub type AskResult = Result<QueryResponse, LeaderQueryError>;

/// An error in a peer RPC.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// The request was not sent and had no effect.
    #[error("node {} cannot be reached: {why}", peer.0)]
    Unreachable {
        /// The peer.
        peer: NodeId,
        /// The reason.
        why: String,
    },
    /// The request was sent, but its outcome is unknown.
    #[error("node {} did not respond: {why}", peer.0)]
    Broken {
        /// The peer.
        peer: NodeId,
        /// The reason.
        why: String,
    },
    /// The peer rejected the request, so it had no effect.
    #[error("node {} rejected the request: {why}", peer.0)]
    Refused {
        /// The peer.
        peer: NodeId,
        /// The reason.
        why: String,
    },
    /// The peer reports that this node was removed. The request had no effect, and retrying cannot succeed.
    #[error("node {} reports that this node was removed from the cluster", peer.0)]
    Removed {
        /// The peer.
        peer: NodeId,
    },
}

impl PeerError {
    /// Whether it is certain that the peer did nothing.
    #[must_use]
    pub const fn had_no_effect(&self) -> bool {
        !matches!(self, Self::Broken { .. })
    }
}

/// Answers other nodes' requests about key files, which no Raft group stores.
pub trait KeyFileHandler: Send + Sync + 'static {
    /// `caller` is authenticated, but may have been removed from the cluster.
    fn serve(&self, caller: NodeId, request: KeyFileRequest) -> PortFuture<'_, Result<KeyFileAnswer, String>>;
}

/// Answers other nodes' requests to read this node's audit logs.
pub trait AuditLogHandler: Send + Sync + 'static {
    /// `caller` is authenticated, but may have been removed from the cluster.
    fn serve(&self, caller: NodeId, request: AuditLogRequest) -> PortFuture<'_, Result<AuditLogAnswer, String>>;

    /// Whether the audit logs of a leaving node that has no replicas left are handed over. If not, starts that.
    fn hand_over(&self, node: NodeId) -> bool;
}

/// RPCs between nodes. `peer` is the recipient of an outgoing call, or the sender of an incoming one.
///
/// Handlers never wait indefinitely. Callers apply their own timeouts.
pub trait Peers: Send + Sync + 'static {
    /// Streams one group's append requests. Responses arrive in the same order and end at the first mismatch.
    fn append(
        &self,
        peer: NodeId,
        requests: PeerStream<AppendRequest>,
    ) -> PortFuture<'_, Result<PeerStream<Result<AppendAnswer, PeerError>>, PeerError>>;

    /// Like `append`. The sender names the group, so that a transport can choose a connection before the first request.
    fn append_for_group(
        &self,
        peer: NodeId,
        _: GroupId,
        requests: PeerStream<AppendRequest>,
    ) -> PortFuture<'_, Result<PeerStream<Result<AppendAnswer, PeerError>>, PeerError>> {
        self.append(peer, requests)
    }

    /// Requests a vote or a pre-vote.
    fn vote(&self, peer: NodeId, request: VoteRequest) -> PortFuture<'_, Result<VoteAnswer, PeerError>>;

    /// Streams a snapshot and responds once it is installed. If the sender fails, it ends the stream with an error.
    fn snapshot(
        &self,
        peer: NodeId,
        parts: PeerStream<Result<SnapshotPart, PeerError>>,
    ) -> PortFuture<'_, Result<SnapshotAnswer, PeerError>>;

    /// Tells the receiver to start an election.
    fn transfer(&self, peer: NodeId, request: TransferRequest) -> PortFuture<'_, Result<TransferAnswer, PeerError>>;

    /// Exchanges a node heartbeat.
    fn heartbeat(&self, peer: NodeId, request: GreetRequest) -> PortFuture<'_, Result<GreetAnswer, PeerError>>;

    /// Proposes a change to the control group, which the receiver leads.
    fn propose_control(&self, peer: NodeId, change: ControlChange) -> PortFuture<'_, Result<ControlResult, PeerError>>;

    /// Proposes commands to a shard group that the receiver leads.
    fn propose_shard(&self, peer: NodeId, proposal: ShardProposal) -> PortFuture<'_, Result<ShardResult, PeerError>>;

    /// Gets the index for a linearizable read of the control group.
    fn read_index(&self, peer: NodeId, request: ReadIndexRequest)
    -> PortFuture<'_, Result<ReadIndexAnswer, PeerError>>;

    /// Takes one step in copying a group for a backup.
    fn backup(&self, peer: NodeId, _: BackupRequest) -> PortFuture<'_, Result<BackupAnswer, PeerError>> {
        Box::pin(
            async move { Err(PeerError::Refused { peer, why: "the transport does not carry backups".to_owned() }) },
        )
    }

    /// Reads one of the receiver's audit logs.
    fn read_audit_log(&self, peer: NodeId, _: AuditLogRequest) -> PortFuture<'_, Result<AuditLogAnswer, PeerError>> {
        Box::pin(async move {
            Err(PeerError::Refused { peer, why: "the transport does not carry audit records".to_owned() })
        })
    }

    /// Asks about something that the receiver keeps outside the Raft groups.
    fn query_node(&self, peer: NodeId, _: NodeQueryRequest) -> PortFuture<'_, Result<NodeQueryAnswer, PeerError>> {
        Box::pin(async move { Err(PeerError::Refused { peer, why: "the transport does not carry it".to_owned() }) })
    }

    /// Forwards a query to a group's leader.
    fn ask(&self, peer: NodeId, query: ForwardedQuery) -> PortFuture<'_, Result<AskResult, PeerError>>;

    /// Asks the receiver to transfer a group's leadership.
    fn hand_over(&self, peer: NodeId, request: HandOverRequest) -> PortFuture<'_, Result<HandOverAnswer, PeerError>>;
}
