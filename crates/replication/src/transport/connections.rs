//! Sends outgoing peer RPCs over one connection per peer, plus a second one for snapshots.
//!
//! Snapshots use their own TCP connection, because a heartbeat queued behind megabytes of rows would arrive late and
//! trigger an election.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::{StreamExt, future, stream};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::{Semaphore, oneshot};
use tonic::{Response, Status};

use bascule_api::peer::v1::{
    AppendAnswer, AppendRequest, GreetAnswer, GreetRequest, HandOverAnswer, HandOverRequest, ReadIndexAnswer,
    ReadIndexRequest, SnapshotAnswer, SnapshotPart, TransferAnswer, TransferRequest, VoteAnswer, VoteRequest,
};
use bascule_model::ambient::{Clock, Entropy, Pending, Spawn};
use bascule_model::uid::NodeId;
use bascule_pki::peering::PeerTls;
use bascule_statemachine::ports::ask::question::Question;
use bascule_statemachine::ports::propose::Change;

use crate::peer_codec;
use crate::peers::{AskResult, ControlResult, Flow, PeerError, Peers, ShardProposal, ShardResult};
use crate::transport::doors::{END, is_end};
use crate::transport::lent;
use crate::transport::limits::{MESSAGE_LIMIT_BYTES, NODE_LIMIT_SNAPSHOTS};
use crate::transport::link::{Link, Means};
use crate::transport::outcome;
use crate::transport::wire::Wire;

/// Looks up peer addresses.
pub trait Directory: Send + Sync + 'static {
    /// Returns a member's candidate `host:port` addresses, most likely first, or none for a non-member. Called for
    /// every attempt.
    fn addresses(&self, peer: NodeId) -> Vec<String>;
}

/// The dependencies of outgoing connections.
pub struct Ports {
    /// The node's certificates.
    pub tls: Arc<PeerTls>,
    /// Looks up peer addresses.
    pub directory: Arc<dyn Directory>,
    /// Spawns tasks.
    pub spawn: Arc<dyn Spawn>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Randomness for backoff jitter.
    pub entropy: Arc<dyn Entropy>,
}

/// The connections to all peers.
pub struct Connections {
    means: Arc<Means>,
    links: Mutex<BTreeMap<(NodeId, Purpose), Arc<Link>>>,
    snapshots: Arc<Semaphore>,
}

/// The purpose of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Purpose {
    Calls,
    Snapshots,
}

impl Connections {
    /// Creates an empty pool. Connections are opened on demand.
    #[must_use]
    pub fn new(ports: Ports) -> Arc<Self> {
        let Ports { tls, directory, spawn, clock, entropy } = ports;
        let means = Arc::new(Means { tls, directory, spawn, clock, entropy });
        let snapshots = Arc::new(Semaphore::new(NODE_LIMIT_SNAPSHOTS));
        Arc::new(Self { means, links: Mutex::default(), snapshots })
    }

    fn link(&self, peer: NodeId, purpose: Purpose) -> Result<Arc<Link>, PeerError> {
        let mut links = self.links.lock();
        if self.means.directory.addresses(peer).is_empty() {
            links.remove(&(peer, purpose));
            return Err(PeerError::Unreachable { peer, why: "its address is not known".to_owned() });
        }
        let link = links.entry((peer, purpose)).or_insert_with(|| Link::new(peer, Arc::clone(&self.means)));
        Ok(Arc::clone(link))
    }

    /// Makes a unary call.
    async fn ask_once<Q: Message, A, F>(
        &self,
        peer: NodeId,
        request: Q,
        call: impl FnOnce(Wire, Q) -> F,
    ) -> Result<A, PeerError>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let size = request.encoded_len();
        if size > MESSAGE_LIMIT_BYTES {
            let why = format!("the request is {size} bytes; the limit is {MESSAGE_LIMIT_BYTES}");
            return Err(PeerError::Refused { peer, why });
        }
        let link = self.link(peer, Purpose::Calls)?;
        let Ok(_open) = link.calls.try_acquire() else {
            return Err(PeerError::Unreachable { peer, why: "too many concurrent requests to this peer".to_owned() });
        };
        let wire = link.wire().await?;
        call(wire, request).await.map(Response::into_inner).map_err(|status| outcome::error(peer, &status))
    }

    async fn stream(
        &self,
        peer: NodeId,
        requests: Flow<AppendRequest>,
    ) -> Result<Flow<Result<AppendAnswer, PeerError>>, PeerError> {
        let wire = self.link(peer, Purpose::Calls)?.wire().await?;
        // The HTTP library would keep sending requests after the response stream is dropped, so end both together.
        let (wanted, unwanted) = oneshot::channel::<()>();
        let (lender, lent) = lent::lend(requests);
        let wanted = (lender, wanted);
        let requests = Box::pin(lent.take_until(unwanted));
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
        parts: Flow<Result<SnapshotPart, PeerError>>,
    ) -> Result<SnapshotAnswer, PeerError> {
        let gone = |_| PeerError::Unreachable { peer, why: "snapshot transfers have been shut down".to_owned() };
        let link = self.link(peer, Purpose::Snapshots)?;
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

impl Peers for Connections {
    fn append(
        &self,
        peer: NodeId,
        requests: Flow<AppendRequest>,
    ) -> Pending<'_, Result<Flow<Result<AppendAnswer, PeerError>>, PeerError>> {
        Box::pin(self.stream(peer, requests))
    }

    fn vote(&self, peer: NodeId, request: VoteRequest) -> Pending<'_, Result<VoteAnswer, PeerError>> {
        Box::pin(self.ask_once(peer, request, |wire, request| async move { wire.raft().vote(request).await }))
    }

    fn snapshot(
        &self,
        peer: NodeId,
        parts: Flow<Result<SnapshotPart, PeerError>>,
    ) -> Pending<'_, Result<SnapshotAnswer, PeerError>> {
        Box::pin(self.send(peer, parts))
    }

    fn transfer(&self, peer: NodeId, request: TransferRequest) -> Pending<'_, Result<TransferAnswer, PeerError>> {
        Box::pin(self.ask_once(peer, request, |wire, request| async move { wire.raft().transfer(request).await }))
    }

    fn greet(&self, peer: NodeId, request: GreetRequest) -> Pending<'_, Result<GreetAnswer, PeerError>> {
        Box::pin(self.ask_once(peer, request, |wire, request| async move { wire.backbone().greet(request).await }))
    }

    fn propose_control(&self, peer: NodeId, change: Change) -> Pending<'_, Result<ControlResult, PeerError>> {
        Box::pin(peer_codec::send_change(change, move |request| {
            self.ask_once(peer, request, |wire, request| async move { wire.backbone().propose(request).await })
        }))
    }

    fn propose_shard(&self, peer: NodeId, proposal: ShardProposal) -> Pending<'_, Result<ShardResult, PeerError>> {
        Box::pin(peer_codec::send_commands(proposal, move |request| {
            self.ask_once(peer, request, |wire, request| async move { wire.backbone().propose(request).await })
        }))
    }

    fn read_index(&self, peer: NodeId, request: ReadIndexRequest) -> Pending<'_, Result<ReadIndexAnswer, PeerError>> {
        Box::pin(self.ask_once(peer, request, |wire, request| async move { wire.backbone().read_index(request).await }))
    }

    fn ask(&self, peer: NodeId, question: Question) -> Pending<'_, Result<AskResult, PeerError>> {
        Box::pin(peer_codec::send_question(question, move |request| {
            self.ask_once(peer, request, |wire, request| async move { wire.backbone().ask(request).await })
        }))
    }

    fn hand_over(&self, peer: NodeId, request: HandOverRequest) -> Pending<'_, Result<HandOverAnswer, PeerError>> {
        Box::pin(self.ask_once(peer, request, |wire, request| async move { wire.backbone().hand_over(request).await }))
    }
}
