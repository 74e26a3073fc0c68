//! Accepts a listener's TCP connections, finds each client's address, and applies the limits on connections.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use bascule_api::reasons::Reason;
use bascule_model::ambient::{PortFuture, Spawn, TaskKind};

use crate::audit::Auditor;
use crate::limits::{ACCEPT_PAUSE_MS, HANDSHAKE_LIMIT_MS, PORT_CHECK_LIMIT_MS};
use crate::listener::connections::{ClientSlot, ConnectionTracker};
use crate::listener::proxy_protocol::{self, HeaderError, TrustedProxies};

/// Performs the handshake of a connection, and serves it.
pub(super) type ServeClient = Box<dyn Fn(TcpStream, SocketAddr, ClientSlot) -> PortFuture<'static, ()> + Send + Sync>;

/// What a listener does with a connection before its handshake.
pub(super) struct AcceptLoop {
    /// The listener's name in audit records.
    pub(super) name: &'static str,
    pub(super) proxies: TrustedProxies,
    pub(super) connections: Arc<ConnectionTracker>,
    pub(super) auditor: Arc<Auditor>,
    pub(super) serve: ServeClient,
    pub(super) stop: watch::Receiver<bool>,
}

impl AcceptLoop {
    /// Runs until the listener stops. Connections that were accepted go on.
    pub(super) async fn run(self, socket: TcpListener, connections_limit: usize, spawn: &dyn Spawn) {
        let mut stop = self.stop.clone();
        tokio::select! {
            () = Arc::new(self).accept(&socket, connections_limit, spawn) => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
    }

    async fn accept(self: Arc<Self>, socket: &TcpListener, connections_limit: usize, spawn: &dyn Spawn) {
        let permits = Arc::new(Semaphore::new(connections_limit));
        while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
            match socket.accept().await {
                Ok((tcp, from)) if self.proxies.contains(from.ip()) => {
                    spawn.spawn(TaskKind::Call, Box::pin(Arc::clone(&self).serve_proxied(tcp, from, permit)));
                }
                Ok((tcp, from)) => {
                    if let Some(connection) = self.admit(tcp, from, permit) {
                        spawn.spawn(TaskKind::Call, connection);
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, listener = self.name, "cannot accept a connection; retrying");
                    tokio::time::sleep(Duration::from_millis(ACCEPT_PAUSE_MS)).await;
                }
            }
        }
    }

    /// Returns the task that serves the connection, unless its address has too many.
    fn admit(
        self: &Arc<Self>,
        tcp: TcpStream,
        from: SocketAddr,
        permit: OwnedSemaphorePermit,
    ) -> Option<PortFuture<'static, ()>> {
        let from = SocketAddr::new(from.ip().to_canonical(), from.port());
        let Some(slot) = self.connections.reserve_slot(from.ip(), permit) else {
            tracing::debug!(%from, listener = self.name, "connection rejected: too many connections from this address");
            self.connections.count_rejected("address");
            self.auditor.summarize(self.name, "Connect", Some(from.ip()), Reason::Throttled.name());
            return None;
        };
        // Responses are small, so send them without delay. A failure only adds latency.
        let _ = tcp.set_nodelay(true);
        let this = Arc::clone(self);
        Some(Box::pin(async move {
            if !is_port_check(&tcp).await {
                (this.serve)(tcp, from, slot).await;
            }
        }))
    }

    /// Without a header the connection is closed, because policies would otherwise see the load balancer's address.
    async fn serve_proxied(self: Arc<Self>, mut tcp: TcpStream, from: SocketAddr, permit: OwnedSemaphorePermit) {
        if is_port_check(&tcp).await {
            return;
        }
        let mut stop = self.stop.clone();
        let header = tokio::select! {
            header = proxy_protocol::read_client(&mut tcp) => header,
            () = tokio::time::sleep(Duration::from_millis(HANDSHAKE_LIMIT_MS)) => Err(HeaderError::Missing),
            _ = stop.wait_for(|stop| *stop) => return,
        };
        match header {
            Ok(client) => {
                if let Some(connection) = self.admit(tcp, client.unwrap_or(from), permit) {
                    connection.await;
                }
            }
            Err(error) => {
                let from = from.ip().to_canonical();
                self.connections.count_rejected("proxy_header");
                self.auditor.summarize(self.name, "Connect", Some(from), Reason::ValidationFailed.name());
                tracing::info!(
                    %error, %from, listener = self.name,
                    "connection rejected: its address is in `listen.proxy_protocol_from`, so it must send a valid header"
                );
            }
        }
    }
}

/// Whether the client closes the connection at once without sending a byte, as load balancers do every few seconds.
/// That is no failed handshake, so it is not logged, counted or audited.
async fn is_port_check(tcp: &TcpStream) -> bool {
    let first = tokio::time::timeout(Duration::from_millis(PORT_CHECK_LIMIT_MS), tcp.peek(&mut [0])).await;
    matches!(first, Ok(Ok(0) | Err(_)))
}
