//! Adapts an HTTP/2 connection for the gRPC clients, and reports which requests were never sent.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::Stream;
use hyper::body::Incoming;
use hyper::client::conn::http2::{self, Connection, SendRequest};
use hyper_util::rt::{TokioIo, TokioTimer};
use tonic::body::Body;
use tonic::codegen::{Service, StdError, http};
use tonic::{Response, Status, Streaming};

use bascule_api::peer::v1::backbone_client::BackboneClient;
use bascule_api::peer::v1::join_client::JoinClient;
use bascule_api::peer::v1::raft_client::RaftClient;
use bascule_api::peer::v1::{AppendAnswer, AppendRequest, SnapshotAnswer, SnapshotPart};
use bascule_model::ambient::{PortFuture, Spawn};
use bascule_pki::stream::TlsStream;

use crate::peers::PeerStream;
use crate::transport::abortable_stream::{AbortableStream, StreamAbortHandle};
use crate::transport::executor::PeerExecutor;
use crate::transport::limits::{
    CONNECTION_WINDOW_BYTES, HEADERS_LIMIT_BYTES, KEEPALIVE_INTERVAL_MS, KEEPALIVE_LIMIT_MS, MESSAGE_LIMIT_BYTES,
    SEND_BUFFER_BYTES, STREAM_WINDOW_BYTES,
};
use crate::transport::outcome::Unsent;

/// A placeholder origin for request URIs. The connection determines the destination.
const ORIGIN: &str = "https://peer.bascule.internal";

/// The client side of a connection.
#[derive(Clone)]
pub(super) struct PeerChannel(SendRequest<Body>);

/// A call in progress.
pub(super) type PendingCall<T> = PortFuture<'static, Result<Response<T>, Status>>;

/// The future that drives the connection until it closes.
pub(super) type ConnectionDriver = Connection<TokioIo<AbortableStream>, Body, PeerExecutor>;

impl PeerChannel {
    /// Starts HTTP/2 on a stream. The returned handle aborts it even while calls are active.
    pub(super) async fn over(
        stream: TlsStream,
        spawn: Arc<dyn Spawn>,
    ) -> Result<(Self, ConnectionDriver, Arc<StreamAbortHandle>), hyper::Error> {
        let mut builder = http2::Builder::new(PeerExecutor(spawn));
        builder
            .timer(TokioTimer::new())
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .max_send_buf_size(SEND_BUFFER_BYTES)
            .max_header_list_size(HEADERS_LIMIT_BYTES)
            // The library takes a late answer to a cancelled call for a protocol error, and closes a connection after
            // 1,024 of them in its lifetime. Any client could cause that, and so break the calls of all accounts.
            .max_local_error_reset_streams(None)
            // Pings are the only way to detect a peer that vanished without closing the connection.
            .keep_alive_interval(Duration::from_millis(KEEPALIVE_INTERVAL_MS))
            .keep_alive_timeout(Duration::from_millis(KEEPALIVE_LIMIT_MS))
            .keep_alive_while_idle(true);
        let (stream, cut) = AbortableStream::new(stream);
        let (sender, drive) = builder.handshake(TokioIo::new(stream)).await?;
        Ok((Self(sender), drive, cut))
    }

    /// Whether the connection is closed.
    pub(super) fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    /// Returns a client for the Raft RPCs.
    pub(super) fn raft(self) -> RaftClient<Self> {
        RaftClient::with_origin(self, http::Uri::from_static(ORIGIN))
            .max_decoding_message_size(MESSAGE_LIMIT_BYTES)
            .max_encoding_message_size(MESSAGE_LIMIT_BYTES)
    }

    /// Opens a bidirectional append stream.
    pub(super) fn append(self, requests: PeerStream<AppendRequest>) -> PendingCall<Streaming<AppendAnswer>> {
        let mut raft = self.raft();
        Box::pin(async move { raft.append(NamedStream(requests)).await })
    }

    /// Streams the parts of a snapshot.
    pub(super) fn snapshot(self, parts: PeerStream<SnapshotPart>) -> PendingCall<SnapshotAnswer> {
        let mut raft = self.raft();
        Box::pin(async move { raft.snapshot(NamedStream(parts)).await })
    }

    /// Returns a client for the peer RPCs other than Raft's.
    pub(super) fn backbone(self) -> BackboneClient<Self> {
        BackboneClient::with_origin(self, http::Uri::from_static(ORIGIN))
            .max_decoding_message_size(MESSAGE_LIMIT_BYTES)
            .max_encoding_message_size(MESSAGE_LIMIT_BYTES)
    }

    /// Returns a client for the join call.
    pub(super) fn join(self) -> JoinClient<Self> {
        JoinClient::with_origin(self, http::Uri::from_static(ORIGIN))
            .max_decoding_message_size(MESSAGE_LIMIT_BYTES)
            .max_encoding_message_size(MESSAGE_LIMIT_BYTES)
    }
}

/// Wraps a boxed stream in a named type. Otherwise the compiler cannot prove that a future holding it is `Send`.
struct NamedStream<T>(PeerStream<T>);

impl<T> Stream for NamedStream<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T>> {
        self.0.as_mut().poll_next(cx)
    }
}

impl Service<http::Request<Body>> for PeerChannel {
    type Response = http::Response<Incoming>;
    type Error = StdError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, StdError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        // Report a closed connection from `call`, where the error keeps its cause.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let sending = self.0.try_send_request(request);
        Box::pin(async move {
            sending.await.map_err(|mut failed| -> StdError {
                // If hyper returns the request, it was never written.
                match failed.take_message() {
                    Some(_) => Box::new(Unsent(failed.into_error().to_string())),
                    None => Box::new(failed.into_error()),
                }
            })
        })
    }
}
