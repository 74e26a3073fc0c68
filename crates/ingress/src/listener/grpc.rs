//! The gRPC listener, which runs mTLS handshakes concurrently and serves HTTP/2 with limits on all client input.

use std::convert::Infallible;
use std::future::ready;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use opentelemetry::metrics::Meter;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot, watch};
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::Connected as _;
use tonic_health::ServingStatus;
use tonic_health::server::{HealthReporter, health_reporter};
use tonic_reflection::server::v1::{ServerReflection, ServerReflectionServer};
use tower::layer::layer_fn;
use tower::util::MapResponseLayer;

use bascule_api::GZIPPED_FILE_DESCRIPTOR_SET;
use bascule_api::reasons::Reason;
use bascule_model::ambient::{PortFuture, Spawn};
use bascule_pki::server::ServerTls;

use crate::audit::Auditor;
use crate::cert_expiry::ExpiryTracker;
use crate::key_status::KeyStatus;
use crate::limits::{
    ARRIVAL_LIMIT_MS, CONNECTION_LIMIT_RESETS_LOCAL, CONNECTION_LIMIT_RESETS_PENDING, CONNECTION_LIMIT_STREAMS,
    CONNECTION_WINDOW_BYTES, HANDSHAKE_LIMIT_MS, HEADERS_LIMIT_BYTES, KEEPALIVE_INTERVAL_MS, KEEPALIVE_LIMIT_MS,
    STREAM_WINDOW_BYTES,
};
use crate::listener::accept_loop::AcceptLoop;
use crate::listener::audited::Audited;
use crate::listener::connections::{ClientSlot, ConnectionLimits, ConnectionTracker};
use crate::listener::drain::DrainSignal;
use crate::listener::proxy_protocol::TrustedProxies;
use crate::listener::routes::{self, ApiRoutes};
use crate::listener::tls_connection::ClientTlsConnection;
use crate::listener::transport_errors;
use crate::services::Services;
use crate::stack::Stack;
use crate::suspension::Suspension;

/// A listener failure.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The reflection service could not load the API descriptors.
    #[error("cannot load the API descriptors for gRPC reflection: {0}")]
    Descriptors(String),
}

/// The listener's dependencies and limits.
pub struct ListenerOptions {
    /// The bound socket.
    pub socket: TcpListener,
    /// The TLS configuration.
    pub tls: Arc<ServerTls>,
    /// The middleware stack.
    pub stack: Arc<Stack>,
    /// The services that handlers use.
    pub services: Services,
    /// Maximum concurrent connections. Further ones wait in the kernel's accept queue.
    pub connections_limit: usize,
    /// Per-address and age limits.
    pub bounds: ConnectionLimits,
    /// The load balancers that name their clients with the PROXY protocol.
    pub proxies: TrustedProxies,
    /// Spawns connection tasks.
    pub spawn: Arc<dyn Spawn>,
    /// Creates the connection metrics.
    pub meter: Meter,
}

/// Serves one connection until it closes.
type ServeConnection =
    dyn Fn(ClientTlsConnection, ClosedReceiver, &DrainSignal) -> PortFuture<'static, ()> + Send + Sync;
/// Resolves when the connection closes.
type ClosedReceiver = oneshot::Receiver<()>;

/// Serves until `stop` is set, then stops accepting connections and waits for in-flight calls.
///
/// # Errors
/// Fails if the reflection service cannot be built.
pub async fn serve(options: ListenerOptions, stop: watch::Receiver<bool>) -> Result<(), Error> {
    let ListenerOptions { socket, tls, stack, services, connections_limit, bounds, proxies, spawn, meter } = options;
    let connections = ConnectionTracker::new(bounds, connections_limit, Arc::clone(&services.clock), &meter);
    let auditor = Arc::clone(stack.auditor());
    let (health, health_service) = health_reporter();
    set_health(&health, ServingStatus::Serving).await;
    let standard_services = Routes::new(health_service).add_service(reflection()?);
    let handlers = crate::routes::Routes::shared(&stack, &services);
    let routes = ApiRoutes::new(&handlers, standard_services);
    let server = Server::builder()
        .max_concurrent_streams(CONNECTION_LIMIT_STREAMS)
        .http2_max_header_list_size(HEADERS_LIMIT_BYTES)
        .http2_max_pending_accept_reset_streams(Some(CONNECTION_LIMIT_RESETS_PENDING))
        .http2_max_local_error_reset_streams(Some(CONNECTION_LIMIT_RESETS_LOCAL))
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .http2_keepalive_interval(Some(Duration::from_millis(KEEPALIVE_INTERVAL_MS)))
        .http2_keepalive_timeout(Some(Duration::from_millis(KEEPALIVE_LIMIT_MS)))
        .timeout(Duration::from_millis(ARRIVAL_LIMIT_MS))
        .layer(layer_fn(move |inner| Audited { inner, auditor: Arc::clone(&auditor) }))
        .layer(MapResponseLayer::new(transport_errors::add_reason));
    let (alive, mut ended) = mpsc::channel::<Infallible>(1);
    let stopping = stop.clone();
    // Use one server per connection, because tonic can only drain all of a server's connections together.
    let serve_connection =
        move |secured: ClientTlsConnection, gone: ClosedReceiver, drain: &DrainSignal| -> PortFuture<'static, ()> {
            let (server, mut routes, alive, retired, mut stop) =
                (server.clone(), routes.clone(), alive.clone(), drain.triggered(), stopping.clone());
            routes.open_calls = secured.open_calls();
            let (incoming, taken) = single_connection(secured, gone);
            let parting = async move {
                // After this signal, tonic would drop a connection that it has not taken yet, without a GOAWAY.
                let _ = taken.await;
                tokio::select! {
                    () = retired => {}
                    _ = stop.wait_for(|stop| *stop) => {}
                }
            };
            Box::pin(async move {
                if let Err(error) = server.serve_with_incoming_shutdown(routes, incoming, parting).await {
                    tracing::warn!(%error, "failed to serve a client connection");
                }
                drop(alive);
            })
        };
    let acceptor = ClientAcceptor {
        auditor: Arc::clone(stack.auditor()),
        tls: Arc::clone(&tls),
        connections: Arc::clone(&connections),
        serve_connection: Box::new(serve_connection),
        expiring_certs: Arc::clone(&services.expiring_certs),
        key_status: Arc::clone(&services.key_status),
        stop,
    };
    let living = async {
        acceptor.into_loop(proxies).run(socket, connections_limit, &*spawn).await;
        stack.drain();
        // Only connection tasks still hold a sender, so `recv` returns once all of them are gone.
        let _ = ended.recv().await;
    };
    tokio::select! {
        () = living => {}
        () = report_health(&health, stack.auditor().suspension()) => {}
        () = connections.drain_while_suspended(stack.auditor().suspension()) => {}
        () = stack.abort_stalled() => {}
        () = connections.watch(Some(&*tls)) => {}
    }
    Ok(())
}

/// Returns a stream that yields the connection and ends when it has closed, and a receiver that resolves once the
/// connection has been taken from that stream.
fn single_connection(
    connection: ClientTlsConnection,
    gone: ClosedReceiver,
) -> (impl Stream<Item = io::Result<ClientTlsConnection>>, oneshot::Receiver<Infallible>) {
    let (waiting, taken) = oneshot::channel();
    let first = stream::once(async move {
        drop(waiting);
        Ok(connection)
    });
    (first.chain(stream::once(gone).filter_map(|_| ready(None))), taken)
}

/// Keeps the standard health service up to date. Never returns.
async fn report_health(health: &HealthReporter, suspension: &Suspension) {
    loop {
        suspension.begun().await;
        set_health(health, ServingStatus::NotServing).await;
        suspension.ended().await;
        set_health(health, ServingStatus::Serving).await;
    }
}

async fn set_health(health: &HealthReporter, status: ServingStatus) {
    health.set_service_status("", status).await;
    for service in routes::service_names() {
        health.set_service_status(service, status).await;
    }
}

fn reflection() -> Result<ServerReflectionServer<impl ServerReflection>, Error> {
    static DESCRIPTORS: std::sync::OnceLock<Vec<u8>> = std::sync::OnceLock::new();
    let (mut gzipped, mut descriptors) = (flate2::read::GzDecoder::new(GZIPPED_FILE_DESCRIPTOR_SET), Vec::new());
    std::io::copy(&mut gzipped, &mut descriptors).map_err(|error| Error::Descriptors(error.to_string()))?;
    tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS.get_or_init(|| descriptors))
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .build_v1()
        .map_err(|error| Error::Descriptors(error.to_string()))
}

/// Performs the handshake of each connection, and serves it.
struct ClientAcceptor {
    auditor: Arc<Auditor>,
    tls: Arc<ServerTls>,
    connections: Arc<ConnectionTracker>,
    serve_connection: Box<ServeConnection>,
    expiring_certs: Arc<ExpiryTracker>,
    key_status: Arc<KeyStatus>,
    stop: watch::Receiver<bool>,
}

impl ClientAcceptor {
    fn into_loop(self, proxies: TrustedProxies) -> AcceptLoop {
        let acceptor = Arc::new(self);
        AcceptLoop {
            name: "grpc",
            proxies,
            connections: Arc::clone(&acceptor.connections),
            auditor: Arc::clone(&acceptor.auditor),
            stop: acceptor.stop.clone(),
            serve: Box::new(move |tcp, from, slot| Box::pin(Arc::clone(&acceptor).connection(tcp, from.ip(), slot))),
        }
    }

    async fn connection(self: Arc<Self>, tcp: TcpStream, from: IpAddr, slot: ClientSlot) {
        // A shutdown waits for this. The client finishes its handshake first, and may already have sent a call.
        match self.tls.accept(tcp, Duration::from_millis(HANDSHAKE_LIMIT_MS)).await {
            Ok((stream, peer)) => {
                let owner = self.auditor.owner_of(&peer);
                self.expiring_certs.observe_client(&peer, owner);
                self.key_status.observe_client(&peer, owner);
                let connections = Arc::clone(&self.connections);
                let (secured, gone) = ClientTlsConnection::new(stream, from, Arc::new(peer), slot, connections);
                secured.connect_info().count_for_certificate(&self.auditor);
                let drain = secured.drain_signal().clone();
                (self.serve_connection)(secured, gone, &drain).await;
            }
            Err(error) => {
                self.connections.count_rejected("handshake");
                self.auditor.summarize("grpc", "TlsHandshake", Some(from), Reason::Unauthenticated.name());
                tracing::info!(%error, %from, "connection rejected: TLS handshake failed");
            }
        }
    }
}
