//! Sends outgoing peer RPCs over one connection per peer, plus one for snapshots and audit files, and one for waits.
//! With many cores, the appends and proposals of shard groups spread over further connections.
//!
//! Snapshots use their own TCP connection, because a heartbeat queued behind megabytes of rows would arrive late and
//! trigger an election. Waits for messages are many and often cancelled, and too many cancellations close a connection.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::{StreamExt, TryFutureExt, future, stream};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::{Semaphore, oneshot};
use tonic::{Response, Status};

use bascule_api::peer::v1::{
    AppendAnswer, AppendRequest, AuditLogAction, AuditLogAnswer, AuditLogRequest, BackupAnswer, BackupRequest,
    BackupStep, GreetAnswer, GreetRequest, HandOverAnswer, HandOverRequest, KeyFileAnswer, KeyFileRequest,
    NodeQueryAnswer, NodeQueryRequest, ReadIndexAnswer, ReadIndexRequest, SnapshotAnswer, SnapshotPart, TransferAnswer,
    TransferRequest, VoteAnswer, VoteRequest,
};
use bascule_model::ambient::{Clock, Entropy, PortFuture, Spawn};
use bascule_model::name::AccountId;
use bascule_model::uid::{GroupId, NodeId};
use bascule_pki::peering::PeerTls;
use bascule_statemachine::ports::propose::ControlChange;
use bascule_statemachine::ports::query::forwarded::ForwardedQuery;

use crate::peer_codec;
use crate::peers::{AskResult, ControlResult, PeerError, PeerStream, Peers, ShardProposal, ShardResult};
use crate::transport::call_slots::CallKind;
use crate::transport::cancellable_requests;
use crate::transport::group_connections::{GroupConnections, connection_count};
use crate::transport::limits::{MESSAGE_LIMIT_BYTES, NODE_LIMIT_SNAPSHOTS};
use crate::transport::link::{LinkContext, PeerLink};
use crate::transport::outcome;
use crate::transport::server::{END, is_end};
use crate::transport::wire::PeerChannel;
use crate::waiting_receives;

/// Looks up peer addresses.
pub trait PeerDirectory: Send + Sync + 'static {
    /// Returns a member's candidate `host:port` addresses, most likely first, or none for a non-member. Called for
    /// every attempt.
    fn addresses(&self, peer: NodeId) -> Vec<String>;
}

/// The dependencies of outgoing connections.
pub struct ConnectionPorts {
    /// The node's certificates.
    pub tls: Arc<PeerTls>,
    /// Looks up peer addresses.
    pub directory: Arc<dyn PeerDirectory>,
    /// Spawns tasks.
    pub spawn: Arc<dyn Spawn>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Randomness for backoff jitter.
    pub entropy: Arc<dyn Entropy>,
}

/// The connections to all peers.
pub struct PeerConnections {
    context: Arc<LinkContext>,
    links: Mutex<BTreeMap<(NodeId, LinkPurpose), Arc<PeerLink>>>,
    /// Locked before `links`.
    groups: Mutex<BTreeMap<NodeId, GroupConnections>>,
    snapshots: Arc<Semaphore>,
    #[cfg(debug_assertions)]
    stall: super::injected_stall::InjectedStall,
}

/// The purpose of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum LinkPurpose {
    Calls,
    /// A further connection for shard groups, numbered from 1.
    Groups(usize),
    Snapshots,
    Waits,
}

impl PeerConnections {
    /// Creates an empty pool. Connections are opened on demand.
    #[must_use]
    pub fn new(ports: ConnectionPorts) -> Arc<Self> {
        let ConnectionPorts { tls, directory, spawn, clock, entropy } = ports;
        let context = Arc::new(LinkContext { tls, directory, spawn, clock, entropy });
        let snapshots = Arc::new(Semaphore::new(NODE_LIMIT_SNAPSHOTS));
        Arc::new(Self {
            context,
            links: Mutex::default(),
            groups: Mutex::default(),
            snapshots,
            #[cfg(debug_assertions)]
            stall: Default::default(),
        })
    }

    /// Makes one replication task hang, for tests.
    #[cfg(debug_assertions)]
    pub fn inject_stall(&self) {
        self.stall.arm();
    }

    /// Sends a request about key files.
    ///
    /// # Errors
    /// Fails if the peer cannot be reached or does not carry out the request.
    pub async fn key_file(&self, peer: NodeId, request: KeyFileRequest) -> Result<KeyFileAnswer, PeerError> {
        self.unary_call(peer, CallKind::Cluster, request, |wire, request| async move {
            wire.backbone().key_file(request).await
        })
        .await
    }

    fn link(&self, peer: NodeId, purpose: LinkPurpose) -> Result<Arc<PeerLink>, PeerError> {
        let mut links = self.links.lock();
        if self.context.directory.addresses(peer).is_empty() {
            links.remove(&(peer, purpose));
            return Err(PeerError::Unreachable { peer, why: "its address is not known".to_owned() });
        }
        let link = links.entry((peer, purpose)).or_insert_with(|| PeerLink::new(peer, Arc::clone(&self.context)));
        Ok(Arc::clone(link))
    }

    /// Returns the link for a group's appends and proposals.
    fn group_link(&self, peer: NodeId, group: GroupId) -> Result<Arc<PeerLink>, PeerError> {
        let count = || connection_count(self.context.spawn.threads(), self.peer_count());
        let number = self.groups.lock().entry(peer).or_default().number(group, count);
        self.link(peer, if number == 0 { LinkPurpose::Calls } else { LinkPurpose::Groups(number) })
    }

    #[cfg(test)]
    pub(super) fn link_count(&self) -> usize {
        self.links.lock().len()
    }

    /// Counts the other members. Each has a link, because each gets heartbeats.
    fn peer_count(&self) -> usize {
        let links = self.links.lock();
        let called = links.keys().filter(|(_, purpose)| *purpose == LinkPurpose::Calls);
        called.filter(|(peer, _)| !self.context.directory.addresses(*peer).is_empty()).count()
    }

    /// Reconnects the further links to a peer that responds. An idle link would otherwise remember an old outage, and
    /// fail the first append of a new leader.
    fn connect_group_links(&self, peer: NodeId) {
        let further = (peer, LinkPurpose::Groups(1))..=(peer, LinkPurpose::Groups(usize::MAX));
        let links: Vec<_> = self.links.lock().range(further).map(|(_, link)| Arc::clone(link)).collect();
        links.iter().for_each(PeerLink::connect);
    }

    /// Makes a unary call.
    fn unary_call<Q: Message, A, F, C>(
        &self,
        peer: NodeId,
        kind: CallKind,
        request: Q,
        call: C,
    ) -> impl Future<Output = Result<A, PeerError>>
    where
        C: FnOnce(PeerChannel, Q) -> F,
        F: Future<Output = Result<Response<A>, Status>>,
    {
        self.unary_call_for_group(peer, GroupId::CONTROL, kind, request, call)
    }

    /// Makes a unary call on a group's connection. All groups share the peer's permits.
    async fn unary_call_for_group<Q: Message, A, F>(
        &self,
        peer: NodeId,
        group: GroupId,
        kind: CallKind,
        request: Q,
        call: impl FnOnce(PeerChannel, Q) -> F,
    ) -> Result<A, PeerError>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let size = request.encoded_len();
        if size > MESSAGE_LIMIT_BYTES {
            let why = format!("the request is {size} bytes; the limit is {MESSAGE_LIMIT_BYTES}");
            return Err(PeerError::Refused { peer, why });
        }
        let waits = matches!(kind, CallKind::Wait | CallKind::WaitingReceive);
        let link = self.link(peer, if waits { LinkPurpose::Waits } else { LinkPurpose::Calls })?;
        let Some(_open) = link.calls.take(kind).await else {
            return Err(PeerError::Unreachable { peer, why: "too many concurrent requests to this peer".to_owned() });
        };
        let route = if waits || group == GroupId::CONTROL { Arc::clone(&link) } else { self.group_link(peer, group)? };
        let wire = route.wire().await?;
        call(wire, request).await.map(Response::into_inner).map_err(|status| outcome::error(peer, &status))
    }

    async fn stream(
        &self,
        peer: NodeId,
        group: GroupId,
        requests: PeerStream<AppendRequest>,
    ) -> Result<PeerStream<Result<AppendAnswer, PeerError>>, PeerError> {
        let wire = self.group_link(peer, group)?.wire().await?;
        #[cfg(debug_assertions)]
        let requests = self.stall.wrap(peer, requests);
        // The HTTP library would keep sending requests after the response stream is dropped, so end both together.
        let (wanted, unwanted) = oneshot::channel::<()>();
        let (guard, cancellable) = cancellable_requests::cancellable(requests);
        let wanted = (guard, wanted);
        let requests = Box::pin(cancellable.take_until(unwanted));
        let answers = wire.append(requests).await.map_err(|status| outcome::error(peer, &status))?;
        let answers = answers.into_inner().map(move |answer| {
            let _ = &wanted;
            answer.map_err(|status| outcome::error(peer, &status))
        });
        // End the stream after the first error.
        let ended = answers.scan(false, |over, answer| {
            let goes_on = !std::mem::replace(over, answer.is_err());
            future::ready(goes_on.then_some(answer))
        });
        Ok(Box::pin(ended))
    }

    async fn send(
        &self,
        peer: NodeId,
        parts: PeerStream<Result<SnapshotPart, PeerError>>,
    ) -> Result<SnapshotAnswer, PeerError> {
        let gone = |_| PeerError::Unreachable { peer, why: "snapshot transfers have been shut down".to_owned() };
        let link = self.link(peer, LinkPurpose::Snapshots)?;
        // Take the per-peer permit first, so that waiting for it does not block snapshots to other peers.
        let _own = link.snapshots.acquire().await.map_err(gone)?;
        let _any = self.snapshots.acquire().await.map_err(gone)?;
        let wire = link.wire().await?;
        let (told, failed) = oneshot::channel();
        let mut told = Some(told);
        let whole = parts.then(move |part| {
            let told = if part.is_err() { told.take() } else { None };
            async move {
                match (part, told) {
                    (Ok(part), _) => part,
                    (Err(error), told) => {
                        let _ = told.map(|told| told.send(error));
                        // A failed stream must not look complete. Hang here; the call is dropped below, which resets
                        // it.
                        future::pending().await
                    }
                }
            }
        });
        let whole = whole.filter(|part| future::ready(!is_end(part))).chain(stream::once(future::ready(END)));
        tokio::select! {
            Ok(error) = failed => Err(error),
            answer = wire.snapshot(Box::pin(whole)) => {
                answer.map(Response::into_inner).map_err(|status| outcome::error(peer, &status))
            }
        }
    }
}

impl Peers for PeerConnections {
    fn append(
        &self,
        peer: NodeId,
        requests: PeerStream<AppendRequest>,
    ) -> PortFuture<'_, Result<PeerStream<Result<AppendAnswer, PeerError>>, PeerError>> {
        self.append_for_group(peer, GroupId::CONTROL, requests)
    }

    fn append_for_group(
        &self,
        peer: NodeId,
        group: GroupId,
        requests: PeerStream<AppendRequest>,
    ) -> PortFuture<'_, Result<PeerStream<Result<AppendAnswer, PeerError>>, PeerError>> {
        Box::pin(self.stream(peer, group, requests))
    }

    fn vote(&self, peer: NodeId, request: VoteRequest) -> PortFuture<'_, Result<VoteAnswer, PeerError>> {
        Box::pin(self.unary_call(peer, CallKind::Cluster, request, |wire, request| async move {
            wire.raft().vote(request).await
        }))
    }

    fn snapshot(
        &self,
        peer: NodeId,
        parts: PeerStream<Result<SnapshotPart, PeerError>>,
    ) -> PortFuture<'_, Result<SnapshotAnswer, PeerError>> {
        Box::pin(self.send(peer, parts))
    }

    fn transfer(&self, peer: NodeId, request: TransferRequest) -> PortFuture<'_, Result<TransferAnswer, PeerError>> {
        Box::pin(self.unary_call(peer, CallKind::Cluster, request, |wire, request| async move {
            wire.raft().transfer(request).await
        }))
    }

    fn heartbeat(&self, peer: NodeId, request: GreetRequest) -> PortFuture<'_, Result<GreetAnswer, PeerError>> {
        let call = self.unary_call(peer, CallKind::Cluster, request, |wire, request| async move {
            wire.backbone().greet(request).await
        });
        Box::pin(call.inspect_ok(move |_| self.connect_group_links(peer)))
    }

    fn propose_control(&self, peer: NodeId, change: ControlChange) -> PortFuture<'_, Result<ControlResult, PeerError>> {
        let kind = CallKind::Proposal(AccountId::from_number(change.command.account));
        Box::pin(peer_codec::send_change(change, move |request| {
            self.unary_call(peer, kind, request, |wire, request| async move { wire.backbone().propose(request).await })
        }))
    }

    fn propose_shard(&self, peer: NodeId, proposal: ShardProposal) -> PortFuture<'_, Result<ShardResult, PeerError>> {
        let waits = waiting_receives::of_call(&proposal.commands).is_some();
        let kind = if waits { CallKind::WaitingReceive } else { CallKind::Proposal(proposal.account) };
        let group = proposal.group;
        Box::pin(peer_codec::send_commands(proposal, move |request| {
            self.unary_call_for_group(peer, group, kind, request, |wire, request| async move {
                wire.backbone().propose(request).await
            })
        }))
    }

    fn read_index(
        &self,
        peer: NodeId,
        request: ReadIndexRequest,
    ) -> PortFuture<'_, Result<ReadIndexAnswer, PeerError>> {
        Box::pin(self.unary_call(peer, CallKind::Cluster, request, |wire, request| async move {
            wire.backbone().read_index(request).await
        }))
    }

    fn read_audit_log(
        &self,
        peer: NodeId,
        request: AuditLogRequest,
    ) -> PortFuture<'_, Result<AuditLogAnswer, PeerError>> {
        if request.action() == AuditLogAction::Fetch {
            return Box::pin(async move {
                let wire = self.link(peer, LinkPurpose::Snapshots)?.wire().await?;
                let answer = wire.backbone().read_audit_log(request).await;
                answer.map(Response::into_inner).map_err(|status| outcome::error(peer, &status))
            });
        }
        Box::pin(self.unary_call(peer, CallKind::NodeQuery, request, |wire, request| async move {
            wire.backbone().read_audit_log(request).await.map_err(|status| match status.code() {
                tonic::Code::Unimplemented => Status::failed_precondition("its version keeps no audit log; upgrade it"),
                _ => status,
            })
        }))
    }

    fn query_node(
        &self,
        peer: NodeId,
        request: NodeQueryRequest,
    ) -> PortFuture<'_, Result<NodeQueryAnswer, PeerError>> {
        Box::pin(self.unary_call(peer, CallKind::NodeQuery, request, |wire, request| async move {
            wire.backbone().query_node(request).await.map_err(|status| match status.code() {
                tonic::Code::Unimplemented => Status::failed_precondition("its version cannot answer; upgrade it"),
                _ => status,
            })
        }))
    }

    fn backup(&self, peer: NodeId, request: BackupRequest) -> PortFuture<'_, Result<BackupAnswer, PeerError>> {
        Box::pin(async move {
            let purpose = if request.step() == BackupStep::Read { LinkPurpose::Snapshots } else { LinkPurpose::Calls };
            let answer = self.link(peer, purpose)?.wire().await?.backbone().backup(request).await;
            answer.map(Response::into_inner).map_err(|status| outcome::error(peer, &status))
        })
    }

    fn ask(&self, peer: NodeId, query: ForwardedQuery) -> PortFuture<'_, Result<AskResult, PeerError>> {
        let kind = match query {
            ForwardedQuery::Visible { .. } => CallKind::Wait,
            ForwardedQuery::Hinted { .. } => CallKind::Hint,
            _ => CallKind::LeaderQuery,
        };
        Box::pin(peer_codec::send_question(query, move |request| {
            self.unary_call(peer, kind, request, |wire, request| async move { wire.backbone().ask(request).await })
        }))
    }

    fn hand_over(&self, peer: NodeId, request: HandOverRequest) -> PortFuture<'_, Result<HandOverAnswer, PeerError>> {
        Box::pin(self.unary_call(peer, CallKind::Cluster, request, |wire, request| async move {
            wire.backbone().hand_over(request).await
        }))
    }
}
