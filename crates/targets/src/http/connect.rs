//! Builds the connector, which checks resolved addresses before connecting.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::client::legacy::{Client, Error};
use hyper_util::rt::TokioTimer;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tower::Service;

use bascule_model::ambient::{Spawn, TaskKind};
use bascule_pki::client::OutboundConfig;

use crate::egress::{Egress, ForbiddenAddress};
use crate::limits::{
    HTTP_IDLE_LIMIT_CONNECTIONS, HTTP_IDLE_LIMIT_MS, HTTP_LIMIT_MS, LOOKUPS_LIMIT_COUNT, LOOKUPS_OF_NAME_LIMIT_COUNT,
};

/// An HTTP client that enforces the egress policy.
pub(super) type HttpClient = Client<HttpsConnector<HttpConnector<Resolver>>, Full<Bytes>>;

/// Why no response was received.
#[derive(Debug)]
pub enum HttpFailure {
    /// The address may not be called.
    Forbidden(String),
    /// The endpoint is a literal private address that is not allowed.
    PrivateAddress(IpAddr),
    /// The connection failed or broke.
    Connection(String),
    /// The request timed out.
    Timeout,
}

/// The URL schemes that a client accepts.
#[derive(Clone, Copy)]
pub(super) enum Schemes {
    HttpsOnly,
    AlsoHttp,
}

/// The client of a node.
pub(super) fn client(outbound: OutboundConfig, schemes: Schemes, egress: Egress, spawn: Arc<dyn Spawn>) -> HttpClient {
    let resolver = Resolver { egress: Arc::new(egress), lookups: Arc::default(), spawn: Arc::clone(&spawn) };
    let mut connector = HttpConnector::new_with_resolver(resolver);
    connector.enforce_http(false);
    connector.set_nodelay(true);
    connector.set_connect_timeout(Some(Duration::from_millis(HTTP_LIMIT_MS)));
    let builder = HttpsConnectorBuilder::new().with_tls_config((*outbound).clone());
    let builder = match schemes {
        Schemes::HttpsOnly => builder.https_only(),
        Schemes::AlsoHttp => builder.https_or_http(),
    };
    // Use HTTP/1.1. With HTTP/2 all calls to a host would share one connection and its stream limit, and would stall
    // together if it died.
    let connector = builder.enable_http1().wrap_connector(connector);
    Client::builder(SpawnExecutor(spawn))
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(Duration::from_millis(HTTP_IDLE_LIMIT_MS))
        .pool_max_idle_per_host(HTTP_IDLE_LIMIT_CONNECTIONS)
        .build(connector)
}

/// Returns the host's address if it is an IP literal.
pub(super) fn literal(uri: &http::Uri) -> Option<IpAddr> {
    let host = uri.host()?;
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    host.parse().ok()
}

/// Classifies a client error.
pub(super) fn failure(error: &Error) -> HttpFailure {
    let mut why = error.to_string();
    let mut source = std::error::Error::source(error);
    while let Some(deeper) = source {
        if let Some(forbidden) = deeper.downcast_ref::<ForbiddenAddress>() {
            return HttpFailure::Forbidden(forbidden.to_string());
        }
        if let Some(io) = deeper.downcast_ref::<io::Error>() {
            if let Some(forbidden) = io.get_ref().and_then(|inner| inner.downcast_ref::<ForbiddenAddress>()) {
                return HttpFailure::Forbidden(forbidden.to_string());
            }
            if io.kind() == io::ErrorKind::TimedOut {
                return HttpFailure::Timeout;
            }
        }
        why = deeper.to_string();
        source = deeper.source();
    }
    HttpFailure::Connection(format!("the connection failed: {why}"))
}

/// Wraps the system resolver and rejects addresses that the egress policy forbids.
#[derive(Clone)]
pub(super) struct Resolver {
    egress: Arc<Egress>,
    lookups: Arc<Lookups>,
    spawn: Arc<dyn Spawn>,
}

/// In-flight DNS lookups by name. System lookups have no timeout, so abandoned ones still count.
#[derive(Default)]
struct Lookups(Mutex<BTreeMap<String, usize>>);

impl Lookups {
    /// Reserves a slot for one lookup of this name.
    fn begin(self: &Arc<Self>, name: &str) -> io::Result<LookupGuard> {
        let mut in_flight = self.0.lock();
        let all: usize = in_flight.values().sum();
        let of_name = in_flight.get(name).copied().unwrap_or(0);
        if all >= LOOKUPS_LIMIT_COUNT || of_name >= LOOKUPS_OF_NAME_LIMIT_COUNT {
            return Err(io::Error::other("too many DNS lookups are in progress"));
        }
        in_flight.insert(name.to_owned(), of_name + 1);
        Ok(LookupGuard { lookups: Arc::clone(self), name: name.to_owned() })
    }
}

struct LookupGuard {
    lookups: Arc<Lookups>,
    name: String,
}

impl Drop for LookupGuard {
    fn drop(&mut self) {
        let mut in_flight = self.lookups.0.lock();
        if let Some(count) = in_flight.get_mut(&self.name) {
            *count -= 1;
            if *count == 0 {
                in_flight.remove(&self.name);
            }
        }
    }
}

impl Service<Name> for Resolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let Self { egress, lookups, spawn } = self.clone();
        Box::pin(async move {
            let in_flight = lookups.begin(name.as_str())?;
            let (done, found) = oneshot::channel();
            let look = move || {
                let found = (name.as_str(), 0).to_socket_addrs().map(Iterator::collect::<Vec<_>>);
                drop(in_flight);
                // The call may have ended meanwhile.
                let _ = done.send(found);
            };
            spawn.block(TaskKind::Call, Box::new(look));
            let found = found.await.map_err(|_| io::Error::other("the DNS lookup was interrupted"))??;
            for address in &found {
                egress.check(address.ip()).map_err(io::Error::other)?;
            }
            Ok(found.into_iter())
        })
    }
}

/// Runs the client's connections as tasks of the daemon.
#[derive(Clone)]
struct SpawnExecutor(Arc<dyn Spawn>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for SpawnExecutor {
    fn execute(&self, work: F) {
        self.0.spawn(TaskKind::Call, Box::pin(work));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_name_cannot_use_all_dns_lookup_slots() {
        let lookups = Arc::<Lookups>::default();
        let mut in_flight: Vec<LookupGuard> = (0..10).filter_map(|_| lookups.begin("slow").ok()).collect();
        assert_eq!(in_flight.len(), LOOKUPS_OF_NAME_LIMIT_COUNT);
        in_flight.extend((0..30).filter_map(|nth| lookups.begin(&nth.to_string()).ok()));
        assert_eq!(in_flight.len(), LOOKUPS_LIMIT_COUNT);
        in_flight.clear();
        assert!(lookups.0.lock().is_empty() && lookups.begin("slow").is_ok());
    }
}
