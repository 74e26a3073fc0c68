//! Dispatches incoming gRPC calls to `Peers` for authenticated nodes, or only to `Admission` for joining nodes.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, future, stream};
use hyper::body::Incoming;
use parking_lot::Mutex;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::{Request, Response, Status, Streaming};

use bascule_api::peer::v1::backbone_server::{self, Backbone, BackboneServer};
use bascule_api::peer::v1::join_server::{self, Join, JoinServer};
use bascule_api::peer::v1::raft_server::{self, Raft, RaftServer};
use bascule_api::peer::v1::{
    AppendAnswer, AppendRequest, AskAnswer, AskRequest, AuditLogAnswer, AuditLogRequest, BackupAnswer, BackupRequest,
    GreetAnswer, GreetRequest, HandOverAnswer, HandOverRequest, JoinAnswer, JoinRequest, KeyFileAnswer, KeyFileRequest,
    NodeQueryAnswer, NodeQueryRequest, ProposeAnswer, ProposeRequest, ReadIndexAnswer, ReadIndexRequest,
    SnapshotAnswer, SnapshotPart, TransferAnswer, TransferRequest, VoteAnswer, VoteRequest,
};
use bascule_model::uid::NodeId;

use crate::peer_codec;
use crate::peers::{KeyFileHandler, PeerError, PeerStream, Peers};
use crate::transport::admission::{Admission, JoinRefusal};
use crate::transport::limits::{JOIN_MESSAGE_LIMIT_BYTES, MESSAGE_LIMIT_BYTES, NODE_LIMIT_SNAPSHOTS};
use crate::transport::outcome;

type PeerRpcResult<T> = Result<Response<T>, Status>;

/// The services available on one connection.
#[derive(Clone)]
pub(super) enum PeerRoutes {
    /// A cluster member, which can use the Raft and backbone services.
    Node {
        /// The Raft RPCs.
        raft: RaftServer<MemberHandler>,
        /// All other peer RPCs.
        backbone: BackboneServer<MemberHandler>,
    },
    /// A joining node, which can only make the join call.
    Joining(JoinServer<JoinRpcHandler>),
    /// A removed node. Every call fails with an error saying so.
    Removed,
}

/// Serves one member's calls on one connection.
pub(super) struct MemberHandler {
    caller: NodeId,
    peers: Arc<dyn Peers>,
    key_files: Option<Arc<dyn KeyFileHandler>>,
    arriving: Arc<IncomingSnapshots>,
}

/// Serves the join call.
pub(super) struct JoinRpcHandler(Arc<dyn Admission>, IpAddr);

/// The nodes that are currently sending snapshots to this one.
#[derive(Debug, Default)]
pub(super) struct IncomingSnapshots(Mutex<BTreeSet<NodeId>>);

impl PeerRoutes {
    pub(super) fn of_node(
        caller: NodeId,
        peers: Arc<dyn Peers>,
        key_files: Option<Arc<dyn KeyFileHandler>>,
        arriving: Arc<IncomingSnapshots>,
    ) -> Self {
        let node = Arc::new(MemberHandler { caller, peers, key_files, arriving });
        let raft = RaftServer::from_arc(Arc::clone(&node));
        let backbone = BackboneServer::from_arc(node);
        Self::Node {
            raft: raft.max_decoding_message_size(MESSAGE_LIMIT_BYTES).max_encoding_message_size(MESSAGE_LIMIT_BYTES),
            backbone: backbone
                .max_decoding_message_size(MESSAGE_LIMIT_BYTES)
                .max_encoding_message_size(MESSAGE_LIMIT_BYTES),
        }
    }

    pub(super) fn of_joining(admission: Arc<dyn Admission>, from: IpAddr) -> Self {
        let join = JoinServer::new(JoinRpcHandler(admission, from));
        Self::Joining(
            join.max_decoding_message_size(JOIN_MESSAGE_LIMIT_BYTES).max_encoding_message_size(MESSAGE_LIMIT_BYTES),
        )
    }
}

impl hyper::service::Service<http::Request<Incoming>> for PeerRoutes {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn call(&self, request: http::Request<Incoming>) -> Self::Future {
        let mut path = request.uri().path().split('/');
        let service = path.nth(1).unwrap_or_default();
        match self {
            Self::Node { raft, .. } if service == raft_server::SERVICE_NAME => raft.clone().call(request),
            Self::Node { backbone, .. } if service == backbone_server::SERVICE_NAME => backbone.clone().call(request),
            Self::Joining(join) if service == join_server::SERVICE_NAME => join.clone().call(request),
            Self::Removed => Box::pin(future::ready(Ok(outcome::removed().into_http()))),
            _ => Box::pin(future::ready(Ok(
                Status::unimplemented("this method is not available on this connection").into_http()
            ))),
        }
    }
}

#[tonic::async_trait]
impl Raft for MemberHandler {
    type AppendStream = PeerStream<Result<AppendAnswer, Status>>;

    async fn append(&self, request: Request<Streaming<AppendRequest>>) -> PeerRpcResult<Self::AppendStream> {
        // End the stream at the first error. Requests received before it remain valid.
        let whole = request.into_inner().take_while(|part| future::ready(part.is_ok()));
        let requests: PeerStream<AppendRequest> = Box::pin(whole.filter_map(|part| future::ready(part.ok())));
        let (peers, caller) = (Arc::clone(&self.peers), self.caller);
        // Accept the stream before its first request. A leader that runs version 0.2.0 would otherwise give up during
        // its own backoff, every time, and never send this replica another entry.
        let answers = stream::once(async move { peers.append(caller, requests).await }).try_flatten();
        Ok(Response::new(Box::pin(answers.map(|answer| answer.map_err(|error| outcome::status(&error))))))
    }

    async fn vote(&self, request: Request<VoteRequest>) -> PeerRpcResult<VoteAnswer> {
        to_response(self.peers.vote(self.caller, request.into_inner()).await)
    }

    async fn snapshot(&self, request: Request<Streaming<SnapshotPart>>) -> PeerRpcResult<SnapshotAnswer> {
        let Some(_turn) = self.arriving.try_reserve(self.caller) else {
            return Err(Status::failed_precondition("too many concurrent incoming snapshots"));
        };
        to_response(self.peers.snapshot(self.caller, until_end(self.caller, request.into_inner())).await)
    }

    async fn transfer(&self, request: Request<TransferRequest>) -> PeerRpcResult<TransferAnswer> {
        to_response(self.peers.transfer(self.caller, request.into_inner()).await)
    }
}

#[tonic::async_trait]
impl Backbone for MemberHandler {
    async fn greet(&self, request: Request<GreetRequest>) -> PeerRpcResult<GreetAnswer> {
        let request = request.into_inner();
        if request.node != self.caller.0 {
            return Err(Status::permission_denied("the certificate belongs to another node"));
        }
        to_response(self.peers.heartbeat(self.caller, request).await)
    }

    async fn propose(&self, request: Request<ProposeRequest>) -> PeerRpcResult<ProposeAnswer> {
        to_response(peer_codec::serve_proposal(&*self.peers, self.caller, request.into_inner()).await)
    }

    async fn read_index(&self, request: Request<ReadIndexRequest>) -> PeerRpcResult<ReadIndexAnswer> {
        to_response(self.peers.read_index(self.caller, request.into_inner()).await)
    }

    async fn backup(&self, request: Request<BackupRequest>) -> PeerRpcResult<BackupAnswer> {
        to_response(self.peers.backup(self.caller, request.into_inner()).await)
    }

    async fn read_audit_log(&self, request: Request<AuditLogRequest>) -> PeerRpcResult<AuditLogAnswer> {
        to_response(self.peers.read_audit_log(self.caller, request.into_inner()).await)
    }

    async fn query_node(&self, request: Request<NodeQueryRequest>) -> PeerRpcResult<NodeQueryAnswer> {
        to_response(self.peers.query_node(self.caller, request.into_inner()).await)
    }

    async fn ask(&self, request: Request<AskRequest>) -> PeerRpcResult<AskAnswer> {
        to_response(peer_codec::serve_question(&*self.peers, self.caller, request.into_inner()).await)
    }

    async fn key_file(&self, request: Request<KeyFileRequest>) -> PeerRpcResult<KeyFileAnswer> {
        let handler = self.key_files.as_ref().ok_or_else(|| Status::unimplemented("this node has no key files"))?;
        handler.serve(self.caller, request.into_inner()).await.map(Response::new).map_err(Status::unavailable)
    }

    async fn hand_over(&self, request: Request<HandOverRequest>) -> PeerRpcResult<HandOverAnswer> {
        to_response(self.peers.hand_over(self.caller, request.into_inner()).await)
    }
}

#[tonic::async_trait]
impl Join for JoinRpcHandler {
    async fn join(&self, request: Request<JoinRequest>) -> PeerRpcResult<JoinAnswer> {
        self.0.admit(request.into_inner(), self.1).await.map(Response::new).map_err(|refusal| {
            let told = refusal.to_string();
            match refusal {
                JoinRefusal::Denied => Status::permission_denied(told),
                JoinRefusal::Invalid { .. } => Status::invalid_argument(told),
                JoinRefusal::Unavailable { .. } => Status::unavailable(told),
            }
        })
    }
}

/// Marks the end of a complete snapshot. The HTTP library reports a cancelled stream like a finished one, so without
/// this marker missing rows would go unnoticed.
pub(super) const END: SnapshotPart = SnapshotPart { head: None, chunk: Bytes::new() };

/// Whether `part` is the end marker.
pub(super) fn is_end(part: &SnapshotPart) -> bool {
    part.head.is_none() && part.chunk.is_empty()
}

/// Streams parts until the end marker or an error.
fn until_end(peer: NodeId, parts: Streaming<SnapshotPart>) -> PeerStream<Result<SnapshotPart, PeerError>> {
    Box::pin(stream::unfold(Some(parts), move |parts| async move {
        let mut parts = parts?;
        let why = match parts.message().await {
            Ok(Some(part)) if is_end(&part) => return None,
            Ok(Some(part)) => return Some((Ok(part), Some(parts))),
            Ok(None) => "the sender cancelled the snapshot".to_owned(),
            Err(status) => status.message().to_owned(),
        };
        Some((Err(PeerError::Broken { peer, why }), None))
    }))
}

fn to_response<T>(answer: Result<T, PeerError>) -> PeerRpcResult<T> {
    answer.map(Response::new).map_err(|error| outcome::status(&error))
}

impl IncomingSnapshots {
    /// Reserves a slot for a snapshot from `node`, within the per-peer and total limits.
    fn try_reserve(self: &Arc<Self>, node: NodeId) -> Option<SnapshotPermit> {
        let mut now = self.0.lock();
        let free = now.len() < NODE_LIMIT_SNAPSHOTS && now.insert(node);
        free.then(|| SnapshotPermit { arriving: Arc::clone(self), node })
    }
}

struct SnapshotPermit {
    arriving: Arc<IncomingSnapshots>,
    node: NodeId,
}

impl Drop for SnapshotPermit {
    fn drop(&mut self) {
        self.arriving.0.lock().remove(&self.node);
    }
}
