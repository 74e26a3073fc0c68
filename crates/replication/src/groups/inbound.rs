//! Handles incoming peer RPCs, dispatching each to its group or responding from local state.

use std::sync::{Arc, Weak};

use futures_util::{FutureExt, StreamExt, stream};

use bascule_api::peer::v1::{
    AppendAnswer, AppendRequest, AuditLogAnswer, AuditLogRequest, BackupAnswer, BackupRequest, GreetAnswer,
    GreetRequest, HandOverAnswer, HandOverRequest, NodeQueryAnswer, NodeQueryRequest, ReadIndexAnswer,
    ReadIndexRequest, SnapshotAnswer, SnapshotPart, TransferAnswer, TransferRequest, VoteAnswer, VoteRequest,
};
use bascule_model::ambient::PortFuture;
use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::ports::propose::{ControlChange, ProposeError};
use bascule_statemachine::ports::query::forwarded::ForwardedQuery;

use crate::group::Group;
use crate::groups::Groups;
use crate::groups::disk_space::disk_full;
use crate::groups::lost_leaders::StreamGuard;
use crate::leader_router;
use crate::peers::{
    AskResult, AuditLogHandler, ControlResult, PeerError, PeerStream, Peers, ShardProposal, ShardResult,
};

impl Groups {
    /// Sets the handler through which peers read this node's audit logs. Only the first call has an effect.
    pub fn set_audit_log_handler(&self, handler: Arc<dyn AuditLogHandler>) {
        let _ = self.audit_log_handler.set(handler);
    }

    /// Reads an audit log of a peer.
    ///
    /// # Errors
    /// Fails if the peer cannot be reached or keeps no audit log.
    pub async fn read_audit_log_of(&self, peer: NodeId, request: AuditLogRequest) -> Result<AuditLogAnswer, PeerError> {
        self.peers.read_audit_log(peer, request).await
    }

    fn inbound(&self, peer: NodeId, group: u32) -> Result<&Group, PeerError> {
        let group = GroupId(group);
        self.group(group).map_err(|_| PeerError::Refused { peer, why: format!("{group} does not exist") })
    }
}

impl Peers for Groups {
    fn append(
        &self,
        peer: NodeId,
        mut requests: PeerStream<AppendRequest>,
    ) -> PortFuture<'_, Result<PeerStream<Result<AppendAnswer, PeerError>>, PeerError>> {
        Box::pin(async move {
            // The first request determines the stream's group.
            let Some(first) = requests.next().await else {
                let nothing: PeerStream<Result<AppendAnswer, PeerError>> = Box::pin(stream::empty());
                return Ok(nothing);
            };
            self.gate.pass(peer).await?;
            let group = self.inbound(peer, first.group)?;
            let heard = match self.shards.get(GroupId(first.group)) {
                Some(shard) => Arc::clone(&shard.heard),
                None => Arc::clone(&self.control.heard),
            };
            let (clock, first_group) = (Arc::clone(&self.clock), first.group);
            let guard = StreamGuard(Arc::clone(&self.ended_streams), peer);
            let requests = stream::iter([first]).chain(requests).inspect(move |_| {
                let _kept_with_the_stream = &guard;
                heard.record(clock.boot());
            });
            let requests = self.gate.while_open(peer, Box::pin(requests));
            Ok(self.append_until_paused(peer, GroupId(first_group), requests, |requests| group.append(peer, requests)))
        })
    }

    fn vote(&self, peer: NodeId, request: VoteRequest) -> PortFuture<'_, Result<VoteAnswer, PeerError>> {
        Box::pin(async move {
            // A node may request votes only for itself.
            if request.vote.is_none_or(|vote| vote.node != peer.0) {
                return Err(PeerError::Refused {
                    peer,
                    why: "the caller requested a vote for another node".to_owned(),
                });
            }
            self.gate.pass_to_vote(peer, &request).await?;
            self.inbound(peer, request.group)?.vote(peer, request).await
        })
    }

    fn snapshot(
        &self,
        peer: NodeId,
        mut parts: PeerStream<Result<SnapshotPart, PeerError>>,
    ) -> PortFuture<'_, Result<SnapshotAnswer, PeerError>> {
        Box::pin(async move {
            let refused = |why: &str| PeerError::Refused { peer, why: why.to_owned() };
            let first = parts.next().await.ok_or_else(|| refused("the snapshot has no header"))??;
            let head = first.head.ok_or_else(|| refused("the snapshot has no header"))?;
            self.gate.pass(peer).await?;
            self.check_not_paused(GroupId(head.group)).map_err(|_| disk_full(peer))?;
            self.inbound(peer, head.group)?.install(peer, head, parts).await
        })
    }

    fn transfer(&self, peer: NodeId, request: TransferRequest) -> PortFuture<'_, Result<TransferAnswer, PeerError>> {
        Box::pin(async move {
            self.gate.pass(peer).await?;
            self.inbound(peer, request.group)?.transfer(peer, request).await
        })
    }

    fn heartbeat(&self, peer: NodeId, request: GreetRequest) -> PortFuture<'_, Result<GreetAnswer, PeerError>> {
        Box::pin(async move { self.handle_heartbeat(peer, &request) })
    }

    fn propose_control(&self, _: NodeId, change: ControlChange) -> PortFuture<'_, Result<ControlResult, PeerError>> {
        // A forwarded proposal is never forwarded again: a node that does not lead the group names the leader instead.
        Box::pin(async move { Ok(self.propose_for_peer(GroupId::CONTROL, self.change_locally(change)).await) })
    }

    fn propose_shard(&self, _: NodeId, proposal: ShardProposal) -> PortFuture<'_, Result<ShardResult, PeerError>> {
        let ShardProposal { group, only_in_term, commands, .. } = proposal;
        let result = async move {
            self.check_not_paused(group)?;
            self.shard_of(group)?.handle.propose(only_in_term, commands).await
        };
        Box::pin(self.propose_for_peer(group, result).map(Ok))
    }

    fn read_index(&self, _: NodeId, _: ReadIndexRequest) -> PortFuture<'_, Result<ReadIndexAnswer, PeerError>> {
        Box::pin(async move {
            let control = self.control.group.clone();
            let here = control.leader() == Some(self.node);
            // Requests from peers are batched with local ones.
            let round = self.rounds.next(|| async move {
                let lost = ProposeError::NotLeading { group: GroupId::CONTROL, leader: control.leader() };
                if here { control.read_index().await } else { Err(lost) }
            });
            Ok(match round.await {
                Ok(index) => ReadIndexAnswer { index, leader: self.node.0 },
                Err(_) => {
                    let leader = self.control.group.leader().filter(|leader| *leader != self.node);
                    ReadIndexAnswer { index: 0, leader: leader.map_or(0, |NodeId(id)| id) }
                }
            })
        })
    }

    fn read_audit_log(
        &self,
        peer: NodeId,
        request: AuditLogRequest,
    ) -> PortFuture<'_, Result<AuditLogAnswer, PeerError>> {
        Box::pin(async move {
            let refused = |why| PeerError::Refused { peer, why };
            let handler =
                self.audit_log_handler.get().ok_or_else(|| refused("the node is still starting".to_owned()))?;
            // Each request that is started could block another thread.
            if self.cannot_store(self.node) {
                return Err(refused(self.hang_message()));
            }
            let answer = self.answer_unless(|it| it.cannot_store, handler.serve(peer, request)).await;
            answer.unwrap_or_else(|| Err(self.hang_message())).map_err(refused)
        })
    }

    fn query_node(&self, _: NodeId, request: NodeQueryRequest) -> PortFuture<'_, Result<NodeQueryAnswer, PeerError>> {
        Box::pin(self.answer_node_query(request).map(Ok))
    }

    fn backup(&self, peer: NodeId, request: BackupRequest) -> PortFuture<'_, Result<BackupAnswer, PeerError>> {
        Box::pin(async move { self.backup_step(request).await.map_err(|why| PeerError::Refused { peer, why }) })
    }

    fn ask(&self, peer: NodeId, query: ForwardedQuery) -> PortFuture<'_, Result<AskResult, PeerError>> {
        Box::pin(async move {
            let starting = || PeerError::Refused { peer, why: "the node is still starting".to_owned() };
            let query_handler = self.query_handler.get().and_then(Weak::upgrade).ok_or_else(starting)?;
            Ok(leader_router::answer(&*query_handler, query).await)
        })
    }

    fn hand_over(&self, _: NodeId, request: HandOverRequest) -> PortFuture<'_, Result<HandOverAnswer, PeerError>> {
        Box::pin(async move {
            let handed = self.hand_over_here(GroupId(request.group), NodeId(request.to)).await;
            Ok(HandOverAnswer { refused: handed.err().map(|error| error.to_string()).unwrap_or_default() })
        })
    }
}
