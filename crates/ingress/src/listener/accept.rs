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
use tokio::sync::{Semaphore, mpsc, watch};

use bascule_api::reasons::Reason;
use bascule_model::ambient::{Clock, PortFuture, Spawn, TaskKind};
use bascule_pki::peer::TlsPeer;
use bascule_pki::server::ServerTls;
use bascule_pki::stream::TlsStream;

use crate::audit::Auditor;
use crate::limits::{ACCEPT_PAUSE_MS, HANDSHAKE_LIMIT_MS};
use crate::listener::connections::{ClientSlot, ConnectionLimits, ConnectionTracker};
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
    /// The connection.
    pub stream: TlsStream,
    /// The certificate of an API caller.
    pub caller: Option<TlsPeer>,
    /// Serves it. It must enforce its own timeouts, and finish after [`ClientInfo::draining`].
    pub serve: Box<dyn FnOnce(TlsStream, ClientInfo) -> PortFuture<'static, ()> + Send>,
}

/// Performs a handshake within a time limit, or records that it failed and says why.
pub type Handshake =
    Box<dyn Fn(TcpStream, SocketAddr, Duration) -> PortFuture<'static, Result<Established, String>> + Send + Sync>;

/// Serves until `stop` is set, then returns when the last connection has closed.
pub async fn serve(options: AcceptOptions, handshake: Handshake, mut stop: watch::Receiver<bool>) {
    let AcceptOptions { name, socket, callers, connections_limit, bounds, auditor, clock, spawn, meter } = options;
    let connections = ConnectionTracker::new(bounds, clock, &meter);
    let (alive, mut all_closed) = mpsc::channel(1);
    let acceptor = Arc::new(Acceptor {
        name,
        auditor,
        connections: Arc::clone(&connections),
        handshake,
        stop: stop.clone(),
        _alive: alive,
    });
    let accept_loop = async move {
        let slots = Arc::new(Semaphore::new(connections_limit));
        while let Ok(permit) = Arc::clone(&slots).acquire_owned().await {
            let (tcp, from) = match socket.accept().await {
                Ok((tcp, from)) => (tcp, SocketAddr::new(from.ip().to_canonical(), from.port())),
                Err(error) => {
                    tracing::warn!(%error, listener = name, "cannot accept a connection");
                    tokio::time::sleep(Duration::from_millis(ACCEPT_PAUSE_MS)).await;
                    continue;
                }
            };
            match acceptor.connections.reserve_slot(from.ip(), permit) {
                Some(slot) => spawn.spawn(TaskKind::Call, Box::pin(Arc::clone(&acceptor).connection(tcp, from, slot))),
                None => {
                    acceptor.connections.count_rejected("address");
                    acceptor.auditor.summarize(name, "Connect", Some(from.ip()), Reason::Throttled.name());
                }
            }
        }
    };
    let serving = async {
        tokio::select! {
            () = accept_loop => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
        all_closed.recv().await;
    };
    tokio::select! {
        () = serving => {}
        () = connections.watch(callers.as_deref()) => {}
    }
}

struct Acceptor {
    name: &'static str,
    auditor: Arc<Auditor>,
    connections: Arc<ConnectionTracker>,
    handshake: Handshake,
    stop: watch::Receiver<bool>,
    /// Dropped after the accept loop and the last connection.
    _alive: mpsc::Sender<Infallible>,
}

impl Acceptor {
    async fn connection(self: Arc<Self>, tcp: TcpStream, address: SocketAddr, mut slot: ClientSlot) {
        let (mut stop, from) = (self.stop.clone(), address.ip());
        // A failure only adds latency.
        let _ = tcp.set_nodelay(true);
        let handshake = tokio::select! {
            result = (self.handshake)(tcp, address, Duration::from_millis(HANDSHAKE_LIMIT_MS)) => result,
            _ = stop.wait_for(|stop| *stop) => return,
        };
        let Established { stream, caller, serve } = match handshake {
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
        let client = live.client(self.name, from, &stream);
        let aborted = poll_fn(|cx| if live.abort.check(cx).is_ok() { Poll::Pending } else { Poll::Ready(()) });
        tokio::select! {
            () = serve(stream, client) => {}
            () = aborted => {}
            () = drain_on_stop => {}
        }
    }
}
