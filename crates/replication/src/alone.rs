//! The transport of a single-node cluster: every call to a peer fails as unreachable.

use bascule_api::peer::v1::{
    AppendAnswer, AppendRequest, GreetAnswer, GreetRequest, HandOverAnswer, HandOverRequest, ReadIndexAnswer,
    ReadIndexRequest, SnapshotAnswer, SnapshotPart, TransferAnswer, TransferRequest, VoteAnswer, VoteRequest,
};
use bascule_model::ambient::Pending;
use bascule_model::uid::NodeId;
use bascule_statemachine::ports::ask::question::Question;
use bascule_statemachine::ports::propose::Change;

use crate::peers::{AskResult, ControlResult, Flow, PeerError, Peers, ShardProposal, ShardResult};

/// A transport that reaches no peer.
#[derive(Debug, Clone, Copy, Default)]
pub struct Alone;

fn nowhere<T: Send + 'static>(peer: NodeId) -> Pending<'static, Result<T, PeerError>> {
    Box::pin(async move { Err(PeerError::Unreachable { peer, why: "this node runs without peers".to_owned() }) })
}

impl Peers for Alone {
    fn append(
        &self,
        peer: NodeId,
        _: Flow<AppendRequest>,
    ) -> Pending<'_, Result<Flow<Result<AppendAnswer, PeerError>>, PeerError>> {
        nowhere(peer)
    }

    fn vote(&self, peer: NodeId, _: VoteRequest) -> Pending<'_, Result<VoteAnswer, PeerError>> {
        nowhere(peer)
    }

    fn snapshot(
        &self,
        peer: NodeId,
        _: Flow<Result<SnapshotPart, PeerError>>,
    ) -> Pending<'_, Result<SnapshotAnswer, PeerError>> {
        nowhere(peer)
    }

    fn transfer(&self, peer: NodeId, _: TransferRequest) -> Pending<'_, Result<TransferAnswer, PeerError>> {
        nowhere(peer)
    }

    fn greet(&self, peer: NodeId, _: GreetRequest) -> Pending<'_, Result<GreetAnswer, PeerError>> {
        nowhere(peer)
    }

    fn propose_control(&self, peer: NodeId, _: Change) -> Pending<'_, Result<ControlResult, PeerError>> {
        nowhere(peer)
    }

    fn propose_shard(&self, peer: NodeId, _: ShardProposal) -> Pending<'_, Result<ShardResult, PeerError>> {
        nowhere(peer)
    }

    fn read_index(&self, peer: NodeId, _: ReadIndexRequest) -> Pending<'_, Result<ReadIndexAnswer, PeerError>> {
        nowhere(peer)
    }

    fn ask(&self, peer: NodeId, _: Question) -> Pending<'_, Result<AskResult, PeerError>> {
        nowhere(peer)
    }

    fn hand_over(&self, peer: NodeId, _: HandOverRequest) -> Pending<'_, Result<HandOverAnswer, PeerError>> {
        nowhere(peer)
    }
}
