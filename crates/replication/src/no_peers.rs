//! The transport of a single-node cluster: every call to a peer fails as unreachable.

use bascule_api::peer::v1::{
    AppendAnswer, AppendRequest, GreetAnswer, GreetRequest, HandOverAnswer, HandOverRequest, ReadIndexAnswer,
    ReadIndexRequest, SnapshotAnswer, SnapshotPart, TransferAnswer, TransferRequest, VoteAnswer, VoteRequest,
};
use bascule_model::ambient::PortFuture;
use bascule_model::uid::NodeId;
use bascule_statemachine::ports::propose::ControlChange;
use bascule_statemachine::ports::query::forwarded::ForwardedQuery;

use crate::peers::{AskResult, ControlResult, PeerError, PeerStream, Peers, ShardProposal, ShardResult};

/// A transport that reaches no peer.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoPeers;

fn peer_unreachable<T: Send + 'static>(peer: NodeId) -> PortFuture<'static, Result<T, PeerError>> {
    Box::pin(async move { Err(PeerError::Unreachable { peer, why: "this node runs without peers".to_owned() }) })
}

impl Peers for NoPeers {
    fn append(
        &self,
        peer: NodeId,
        _: PeerStream<AppendRequest>,
    ) -> PortFuture<'_, Result<PeerStream<Result<AppendAnswer, PeerError>>, PeerError>> {
        peer_unreachable(peer)
    }

    fn vote(&self, peer: NodeId, _: VoteRequest) -> PortFuture<'_, Result<VoteAnswer, PeerError>> {
        peer_unreachable(peer)
    }

    fn snapshot(
        &self,
        peer: NodeId,
        _: PeerStream<Result<SnapshotPart, PeerError>>,
    ) -> PortFuture<'_, Result<SnapshotAnswer, PeerError>> {
        peer_unreachable(peer)
    }

    fn transfer(&self, peer: NodeId, _: TransferRequest) -> PortFuture<'_, Result<TransferAnswer, PeerError>> {
        peer_unreachable(peer)
    }

    fn heartbeat(&self, peer: NodeId, _: GreetRequest) -> PortFuture<'_, Result<GreetAnswer, PeerError>> {
        peer_unreachable(peer)
    }

    fn propose_control(&self, peer: NodeId, _: ControlChange) -> PortFuture<'_, Result<ControlResult, PeerError>> {
        peer_unreachable(peer)
    }

    fn propose_shard(&self, peer: NodeId, _: ShardProposal) -> PortFuture<'_, Result<ShardResult, PeerError>> {
        peer_unreachable(peer)
    }

    fn read_index(&self, peer: NodeId, _: ReadIndexRequest) -> PortFuture<'_, Result<ReadIndexAnswer, PeerError>> {
        peer_unreachable(peer)
    }

    fn ask(&self, peer: NodeId, _: ForwardedQuery) -> PortFuture<'_, Result<AskResult, PeerError>> {
        peer_unreachable(peer)
    }

    fn hand_over(&self, peer: NodeId, _: HandOverRequest) -> PortFuture<'_, Result<HandOverAnswer, PeerError>> {
        peer_unreachable(peer)
    }
}
