//! The peer listener: runs handshakes concurrently and serves each connection until it closes or its certificate
//! becomes invalid.

use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http2;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};

use bascule_model::ambient::{Clock, PortFuture, Spawn, TaskKind};
use bascule_model::uid::NodeId;
use bascule_pki::peer::TlsPeer;
use bascule_pki::peering::{AcceptedConnection, PeerTls};
use bascule_pki::stream::TlsStream;

use crate::peers::{KeyFileHandler, Peers};
use crate::transport::admission::Admission;
use crate::transport::connection_slots::{JoinSlot, PeerSlot, PeerSlots};
use crate::transport::executor::PeerExecutor;
use crate::transport::limits::{
    ACCEPT_PAUSE_MS, CONNECTION_LIMIT_RESETS_LOCAL, CONNECTION_LIMIT_RESETS_PENDING, CONNECTION_LIMIT_STREAMS,
    CONNECTION_WINDOW_BYTES, FRAME_LIMIT_BYTES, HANDSHAKE_LIMIT_MS, HEADERS_LIMIT_BYTES, JOIN_AGE_LIMIT_MS,
    JOIN_WINDOW_BYTES, KEEPALIVE_INTERVAL_MS, KEEPALIVE_LIMIT_MS, RECHECK_INTERVAL_MS, REMOVED_AGE_LIMIT_MS,
    REMOVED_GRACE_MS, REMOVED_LIMIT_STREAMS, SEND_BUFFER_BYTES, STOP_LIMIT_MS, STREAM_WINDOW_BYTES,
};
use crate::transport::outcome::chain;
use crate::transport::server::{IncomingSnapshots, PeerRoutes};

/// Whether a node is a member.
pub type MembershipCheck = Arc<dyn Fn(NodeId) -> bool + Send + Sync>;

/// The listener's configuration and handlers.
pub struct Options {
    /// The bound socket.
    pub socket: TcpListener,
    /// The node's certificates.
    pub tls: Arc<PeerTls>,
    /// Handles calls from members.
    pub peers: Arc<dyn Peers>,
    /// Handles requests about key files.
    pub key_files: Option<Arc<dyn KeyFileHandler>>,
    /// Handles join requests.
    pub admission: Arc<dyn Admission>,
    /// Checks membership. A non-member gets a "removed" error, and its connections are closed.
    pub is_member: MembershipCheck,
    /// Spawns tasks.
    pub spawn: Arc<dyn Spawn>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
}

/// The peers' listener.
pub struct Service {
    socket: TcpListener,
    acceptor: Arc<PeerAcceptor>,
}

/// State shared by all connections.
struct PeerAcceptor {
    tls: Arc<PeerTls>,
    peers: Arc<dyn Peers>,
    key_files: Option<Arc<dyn KeyFileHandler>>,
    admission: Arc<dyn Admission>,
    is_member: MembershipCheck,
    spawn: Arc<dyn Spawn>,
    clock: Arc<dyn Clock>,
    slots: Arc<PeerSlots>,
    arriving: Arc<IncomingSnapshots>,
}

type Stop = watch::Receiver<bool>;

impl Service {
    /// Creates a listener without starting it.
    #[must_use]
    pub fn new(options: Options) -> Self {
        let Options { socket, tls, peers, key_files, admission, is_member, spawn, clock } = options;
        let (slots, arriving) = (Arc::default(), Arc::default());
        Self {
            socket,
            acceptor: Arc::new(PeerAcceptor {
                tls,
                peers,
                key_files,
                admission,
                is_member,
                spawn,
                clock,
                slots,
                arriving,
            }),
        }
    }

    /// Serves until `stop` is set, then waits up to one second for connections to close.
    pub fn run(self, stop: Stop) -> PortFuture<'static, ()> {
        // Boxed, so that the HTTP/2 server is compiled once, in this crate.
        Box::pin(self.accept_until(stop))
    }

    async fn accept_until(self, mut stop: Stop) {
        let Self { socket, acceptor } = self;
        let (alive, mut ended) = mpsc::channel::<()>(1);
        loop {
            let accepted = tokio::select! {
                accepted = socket.accept() => accepted,
                _ = stop.wait_for(|stop| *stop) => break,
            };
            match accepted {
                Ok((tcp, from)) => {
                    let from = from.ip();
                    let Some(slot) = acceptor.slots.reserve_handshake(from) else {
                        tracing::debug!(%from, "rejected a peer connection: the connection limit is reached");
                        acceptor.admission.connection_refused(from, None, "TOO_MANY_CONNECTIONS");
                        continue;
                    };
                    let (acceptor, stop, alive) = (Arc::clone(&acceptor), stop.clone(), alive.clone());
                    let spawn = Arc::clone(&acceptor.spawn);
                    let talk = async move {
                        acceptor.handle_connection(tcp, from, slot, stop).await;
                        drop(alive);
                    };
                    spawn.spawn(TaskKind::Call, Box::pin(talk));
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a peer connection");
                    tokio::time::sleep(Duration::from_millis(ACCEPT_PAUSE_MS)).await;
                }
            }
        }
        drop((socket, alive));
        let _ = ended.recv().await;
    }
}

impl PeerAcceptor {
    async fn handle_connection(&self, tcp: TcpStream, from: IpAddr, mut slot: PeerSlot, mut stop: Stop) {
        // Disable Nagle's algorithm, which would delay heartbeats.
        let _ = tcp.set_nodelay(true);
        let limit = Duration::from_millis(HANDSHAKE_LIMIT_MS);
        let arrival = tokio::select! {
            arrival = self.tls.accept(tcp, limit, || self.slots.join(self.clock.boot())) => arrival,
            _ = stop.wait_for(|stop| *stop) => return,
        };
        match arrival {
            Ok(AcceptedConnection::Node { node, stream, peer }) => {
                if !slot.assign(node) {
                    tracing::warn!(peer = node.0, %from, "rejected a peer connection: that node has too many open connections");
                    self.admission.connection_refused(from, Some(node), "TOO_MANY_CONNECTIONS");
                } else if (self.is_member)(node) {
                    self.serve_node(node, stream, &peer, stop).await;
                } else {
                    tracing::info!(peer = node.0, %from, "rejecting calls from a node that is not a cluster member");
                    self.admission.connection_refused(from, Some(node), "NOT_A_MEMBER");
                    self.serve_removed(stream, stop).await;
                }
            }
            Ok(AcceptedConnection::Outdated { node, stream }) => {
                tracing::info!(peer = node.0, %from, "rejecting a node whose certificate is from an earlier CA");
                self.admission.connection_refused(from, Some(node), "CERTIFICATE_OUTDATED");
                if !(self.is_member)(node) {
                    self.serve_removed(stream, stop).await;
                }
            }
            Ok(AcceptedConnection::Joining { stream, guard }) => {
                slot.assign_joining();
                tracing::info!(%from, "received a connection from a joining node");
                self.serve_joining(stream, from, guard, stop).await;
            }
            Err(error) => {
                tracing::info!(error = chain(&error), %from, "rejected a peer connection: the TLS handshake failed");
                self.admission.connection_refused(from, None, "TLS_HANDSHAKE_FAILED");
            }
        }
    }

    async fn serve_node(&self, node: NodeId, stream: TlsStream, peer: &TlsPeer, stop: Stop) {
        let routes =
            PeerRoutes::of_node(node, Arc::clone(&self.peers), self.key_files.clone(), Arc::clone(&self.arriving));
        let mut builder = self.builder();
        builder
            .max_concurrent_streams(CONNECTION_LIMIT_STREAMS)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .max_frame_size(FRAME_LIMIT_BYTES)
            .max_send_buf_size(SEND_BUFFER_BYTES)
            // The rest of a request that was refused early can count as a protocol error, as on the caller's side.
            .max_local_error_reset_streams(None);
        let cut = async {
            loop {
                tokio::time::sleep(Duration::from_millis(RECHECK_INTERVAL_MS)).await;
                if let Err(error) = self.tls.recheck(peer) {
                    tracing::warn!(
                        peer = node.0,
                        error = chain(&error),
                        "closing a peer connection: its certificate is no longer valid"
                    );
                    return;
                }
                if !(self.is_member)(node) {
                    // Give the node time to learn of its removal from a heartbeat, finish forwarded requests and stop
                    // cleanly.
                    tokio::time::sleep(Duration::from_millis(REMOVED_GRACE_MS)).await;
                    tracing::warn!(peer = node.0, "closing a peer connection: the node is no longer a cluster member");
                    return;
                }
            }
        };
        serve(&builder, stream, routes, cut, stop).await;
    }

    /// Serves a removed node whose certificate is still valid, only to tell it that it was removed.
    async fn serve_removed(&self, stream: TlsStream, stop: Stop) {
        let mut builder = self.builder();
        builder
            .max_concurrent_streams(REMOVED_LIMIT_STREAMS)
            .initial_connection_window_size(JOIN_WINDOW_BYTES)
            .initial_stream_window_size(JOIN_WINDOW_BYTES);
        let cut = tokio::time::sleep(Duration::from_millis(REMOVED_AGE_LIMIT_MS));
        serve(&builder, stream, PeerRoutes::Removed, cut, stop).await;
    }

    async fn serve_joining(&self, stream: TlsStream, from: IpAddr, slot: JoinSlot, stop: Stop) {
        let mut builder = self.builder();
        builder
            .max_concurrent_streams(1)
            .initial_connection_window_size(JOIN_WINDOW_BYTES)
            .initial_stream_window_size(JOIN_WINDOW_BYTES);
        let cut = tokio::time::sleep(Duration::from_millis(JOIN_AGE_LIMIT_MS));
        serve(&builder, stream, PeerRoutes::of_joining(Arc::clone(&self.admission), from), cut, stop).await;
        drop(slot);
    }

    fn builder(&self) -> http2::Builder<PeerExecutor> {
        let mut builder = http2::Builder::new(PeerExecutor(Arc::clone(&self.spawn)));
        builder
            .timer(TokioTimer::new())
            .max_header_list_size(HEADERS_LIMIT_BYTES)
            .max_pending_accept_reset_streams(CONNECTION_LIMIT_RESETS_PENDING)
            .max_local_error_reset_streams(CONNECTION_LIMIT_RESETS_LOCAL)
            .keep_alive_interval(Duration::from_millis(KEEPALIVE_INTERVAL_MS))
            .keep_alive_timeout(Duration::from_millis(KEEPALIVE_LIMIT_MS));
        builder
    }
}

/// Serves one connection until it closes, the abort future completes, or the node stops.
async fn serve(
    builder: &http2::Builder<PeerExecutor>,
    stream: TlsStream,
    routes: PeerRoutes,
    cut: impl Future<Output = ()>,
    mut stop: Stop,
) {
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), routes));
    let stopped = async {
        let _ = stop.wait_for(|stop| *stop).await;
    };
    tokio::select! {
        done = connection.as_mut() => {
            if let Err(error) = done {
                tracing::debug!(error = chain(&error), "peer connection closed with an error");
            }
            return;
        }
        // Dropping the connection fails all of its open calls.
        () = cut => return,
        () = stopped => {}
    }
    connection.as_mut().graceful_shutdown();
    let _ = tokio::time::timeout(Duration::from_millis(STOP_LIMIT_MS), connection).await;
}
