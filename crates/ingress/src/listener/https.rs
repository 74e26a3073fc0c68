//! Accepts TLS connections on which a client certificate is optional, with the same connection limits as gRPC.

use std::convert::Infallible;
use std::future::poll_fn;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc, watch};

use bascule_api::reasons::Reason;
use bascule_model::ambient::{PortFuture, TaskKind};
use bascule_pki::server::ServerTls;
use bascule_pki::stream::TlsStream;

use crate::audit::Auditor;
use crate::cert_expiry::ExpiryTracker;
use crate::key_status::KeyStatus;
use crate::limits::{ACCEPT_PAUSE_MS, HANDSHAKE_LIMIT_MS};
use crate::listener::connections::{ClientSlot, ConnectionTracker};
use crate::listener::grpc::ListenerOptions;
use crate::stack::ClientInfo;

/// Serves HTTP on one connection. It must enforce its own timeouts, and finish after [`ClientInfo::draining`].
pub type HttpHandler = Box<dyn Fn(TlsStream, ClientInfo) -> PortFuture<'static, ()> + Send + Sync>;

/// Serves until `stop` is set, then returns when the last connection has closed.
pub async fn serve(options: ListenerOptions, handler: HttpHandler, mut stop: watch::Receiver<bool>) {
    let ListenerOptions { socket, tls, services, connections_limit, bounds, spawn, meter, stack } = options;
    let connections = ConnectionTracker::new(bounds, Arc::clone(&services.clock), &meter);
    let (alive, mut all_closed) = mpsc::channel(1);
    let acceptor = Arc::new(HttpsAcceptor {
        auditor: Arc::clone(stack.auditor()),
        tls: Arc::clone(&tls),
        connections: Arc::clone(&connections),
        expiring_certs: services.expiring_certs,
        key_status: services.key_status,
        handler,
        stop: stop.clone(),
        _alive: alive,
    });
    let accept_loop = async move {
        let slots = Arc::new(Semaphore::new(connections_limit));
        while let Ok(permit) = Arc::clone(&slots).acquire_owned().await {
            let (tcp, from) = match socket.accept().await {
                Ok((tcp, from)) => (tcp, from.ip().to_canonical()),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept an HTTPS connection");
                    tokio::time::sleep(Duration::from_millis(ACCEPT_PAUSE_MS)).await;
                    continue;
                }
            };
            match acceptor.connections.reserve_slot(from, permit) {
                Some(slot) => spawn.spawn(TaskKind::Call, Box::pin(Arc::clone(&acceptor).connection(tcp, from, slot))),
                None => {
                    acceptor.connections.count_rejected("address");
                    acceptor.auditor.summarize("https", "Connect", Some(from), Reason::Throttled.name());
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
        () = connections.watch(&tls) => {}
    }
}

struct HttpsAcceptor {
    auditor: Arc<Auditor>,
    tls: Arc<ServerTls>,
    connections: Arc<ConnectionTracker>,
    expiring_certs: Arc<ExpiryTracker>,
    key_status: Arc<KeyStatus>,
    handler: HttpHandler,
    stop: watch::Receiver<bool>,
    /// Dropped after the accept loop and the last connection.
    _alive: mpsc::Sender<Infallible>,
}

impl HttpsAcceptor {
    async fn connection(self: Arc<Self>, tcp: TcpStream, from: IpAddr, mut slot: ClientSlot) {
        let mut stop = self.stop.clone();
        // A failure only adds latency.
        let _ = tcp.set_nodelay(true);
        let handshake = tokio::select! {
            result = self.tls.accept_https(tcp, Duration::from_millis(HANDSHAKE_LIMIT_MS)) => result,
            _ = stop.wait_for(|stop| *stop) => return,
        };
        let (stream, peer) = match handshake {
            Ok(accepted) => accepted,
            Err(error) => {
                self.connections.count_rejected("handshake");
                self.auditor.summarize("https", "TlsHandshake", Some(from), Reason::Unauthenticated.name());
                tracing::info!(%error, %from, "TLS handshake failed on the AWS endpoint");
                return;
            }
        };
        let peer = peer.inspect(|peer| self.key_status.observe_client(peer));
        let live = slot.establish(peer.inspect(|peer| self.expiring_certs.observe_client(peer)).map(Arc::new));
        // Only HTTP/2 frames are tracked there.
        live.unfinished_ms.store(0, Ordering::Relaxed);
        let drain_on_stop = async {
            let _ = stop.wait_for(|stop| *stop).await;
            live.drain.trigger();
            std::future::pending().await
        };
        let client = live.client("https", from, &stream);
        let aborted = poll_fn(|cx| if live.abort.check(cx).is_ok() { Poll::Pending } else { Poll::Ready(()) });
        tokio::select! {
            () = (self.handler)(stream, client) => {}
            () = aborted => {}
            () = drain_on_stop => {}
        }
    }
}
