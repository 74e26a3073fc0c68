//! Accepts TCP connections within the same limits as gRPC, and hands each to a protocol that has its own handshake.

use std::convert::Infallible;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use opentelemetry::metrics::Meter;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};

use bascule_model::ambient::{Clock, PortFuture, Spawn};
use bascule_pki::peer::TlsPeer;
use bascule_pki::server::ServerTls;
use bascule_pki::stream::TlsStream;

use crate::audit::{Auditor, TlsDetails};
use crate::limits::{ANONYMOUS_CONNECTIONS_PART, HANDSHAKE_LIMIT_MS};
use crate::listener::accept_loop::{AcceptLoop, ServeClient};
use crate::listener::connections::{ClientSlot, ConnectionLimits, ConnectionTracker};
use crate::listener::proxy_protocol::TrustedProxies;
use crate::stack::ClientInfo;

/// A listener's dependencies and limits.
pub struct AcceptOptions {
    /// The listener's name in audit records.
    pub name: &'static str,
    /// The bound socket.
    pub socket: TcpListener,
    /// Checks the certificates of API callers again while they are connected.
    pub callers: Option<Arc<ServerTls>>,
    /// Maximum concurrent connections. Further ones wait in the kernel's accept queue.
    pub connections_limit: usize,
    /// Per-address and age limits.
    pub bounds: ConnectionLimits,
    /// The load balancers that name their clients with the PROXY protocol.
    pub proxies: TrustedProxies,
    /// Counts refused connections.
    pub auditor: Arc<Auditor>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Spawns connection tasks.
    pub spawn: Arc<dyn Spawn>,
    /// Creates the connection metrics.
    pub meter: Meter,
}

/// A connection after its handshake.
pub struct Established {
    tls: TlsDetails,
    /// The certificate of an API caller.
    caller: Option<TlsPeer>,
    serve: Box<dyn FnOnce(ClientInfo) -> PortFuture<'static, ()> + Send>,
}

impl Established {
    /// `serve` must enforce its own timeouts, and finish after [`ClientInfo::draining`].
    pub fn new(
        stream: TlsStream,
        caller: Option<TlsPeer>,
        serve: impl FnOnce(TlsStream, ClientInfo) -> PortFuture<'static, ()> + Send + 'static,
    ) -> Self {
        Self { tls: TlsDetails::of(&stream), caller, serve: Box::new(move |client| serve(stream, client)) }
    }

    pub(super) fn without_tls(serve: impl FnOnce(ClientInfo) -> PortFuture<'static, ()> + Send + 'static) -> Self {
        Self { tls: TlsDetails::default(), caller: None, serve: Box::new(serve) }
    }
}

/// Performs a handshake within a time limit, or records that it failed and says why.
pub type Handshake =
    Box<dyn Fn(TcpStream, SocketAddr, Duration) -> PortFuture<'static, Result<Established, String>> + Send + Sync>;

/// Serves until `stop` is set, then returns when the last connection has closed.
pub async fn serve(options: AcceptOptions, handshake: Handshake, stop: watch::Receiver<bool>) {
    let AcceptOptions { name, socket, callers, connections_limit, bounds, proxies, auditor, clock, spawn, meter } =
        options;
    // An account could fill the rest with connections that never authenticate.
    let shared = connections_limit - connections_limit / ANONYMOUS_CONNECTIONS_PART;
    let connections = ConnectionTracker::new(bounds, shared, clock, &meter);
    let (alive, mut all_closed) = mpsc::channel(1);
    let acceptor = Arc::new(Acceptor {
        name,
        connections: Arc::clone(&connections),
        handshake,
        auditor: Arc::clone(&auditor),
        stop: stop.clone(),
        _alive: alive,
    });
    let serve: ServeClient =
        Box::new(move |tcp, from, slot| Box::pin(Arc::clone(&acceptor).connection(tcp, from, slot)));
    let suspension = auditor.suspension().clone();
    let accept_loop = AcceptLoop { name, proxies, connections: Arc::clone(&connections), auditor, serve, stop };
    let serving = async {
        accept_loop.run(socket, connections_limit, &*spawn).await;
        all_closed.recv().await;
    };
    tokio::select! {
        () = serving => {}
        () = connections.drain_while_suspended(&suspension) => {}
        () = connections.watch(callers.as_deref()) => {}
    }
}

struct Acceptor {
    name: &'static str,
    connections: Arc<ConnectionTracker>,
    handshake: Handshake,
    auditor: Arc<Auditor>,
    stop: watch::Receiver<bool>,
    /// Dropped after the accept loop and the last connection.
    _alive: mpsc::Sender<Infallible>,
}

impl Acceptor {
    async fn connection(self: Arc<Self>, tcp: TcpStream, address: SocketAddr, mut slot: ClientSlot) {
        let (mut stop, from) = (self.stop.clone(), address.ip());
        let handshake = tokio::select! {
            result = (self.handshake)(tcp, address, Duration::from_millis(HANDSHAKE_LIMIT_MS)) => result,
            _ = stop.wait_for(|stop| *stop) => return,
        };
        let Established { tls, caller, serve } = match handshake {
            Ok(established) => established,
            Err(error) => {
                self.connections.count_rejected("handshake");
                tracing::info!(%error, %from, listener = self.name, "TLS handshake failed");
                return;
            }
        };
        let live = slot.establish(caller.map(Arc::new));
        // Only the frames of gRPC are tracked there.
        live.unfinished_ms.store(0, Ordering::Relaxed);
        let drain_on_stop = async {
            let _ = stop.wait_for(|stop| *stop).await;
            live.drain.trigger();
            std::future::pending().await
        };
        let client = live.client(self.name, from, tls);
        client.count_for_certificate(&self.auditor);
        let aborted = poll_fn(|cx| if live.abort.check(cx).is_ok() { Poll::Pending } else { Poll::Ready(()) });
        tokio::select! {
            () = serve(client) => {}
            () = aborted => {}
            () = drain_on_stop => {}
        }
    }
}
