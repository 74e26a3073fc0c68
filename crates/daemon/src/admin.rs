//! The admin listener: liveness, readiness and metrics over plain HTTP, on loopback by default.

use std::io;
use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::extract::{Path, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use tokio::net::TcpListener;
use tokio::sync::watch;

use bascule_pki::revoked::parse_serial;

use crate::readiness::Readiness;
use crate::revocations::{RevocationScope, RevocationStatus};
use crate::telemetry::metrics::MetricsRegistry;

/// State shared by the admin listener's handlers.
#[derive(Clone)]
pub struct Admin {
    /// Whether the node is ready.
    pub readiness: Arc<Readiness>,
    /// The node's metrics.
    pub metrics: Arc<MetricsRegistry>,
    /// The cluster-wide revocation status; set once the node is serving.
    pub revocations: Arc<OnceLock<Arc<RevocationStatus>>>,
}

/// Serves requests until `stop` becomes true.
///
/// # Errors
/// Fails if the HTTP server fails.
pub async fn serve(socket: TcpListener, admin: Admin, mut stop: watch::Receiver<bool>) -> io::Result<()> {
    let stopping = async move {
        let _ = stop.wait_for(|stop| *stop).await;
    };
    axum::serve(socket, router(admin)).with_graceful_shutdown(stopping).await
}

fn router(admin: Admin) -> Router {
    Router::new()
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
        .route("/revoked/{serial}", get(revoked))
        .with_state(admin)
}

async fn ready(State(admin): State<Admin>) -> Response {
    match admin.readiness.check() {
        Ok(()) => "ready\n".into_response(),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response(),
    }
}

/// Reports whether the certificate with this serial number is revoked on every node. Used by `basculed revoke`.
async fn revoked(State(admin): State<Admin>, Path(serial): Path<String>) -> Response {
    let Some(serial) = parse_serial(&serial) else {
        return (StatusCode::BAD_REQUEST, "invalid serial number\n").into_response();
    };
    let starting = || RevocationScope::Pending { why: "the node is starting".to_owned() };
    match admin.revocations.get().map_or_else(starting, |status| status.scope_of(&serial)) {
        RevocationScope::Everywhere => "revoked on all nodes\n".into_response(),
        RevocationScope::LocalOnly { why } => (StatusCode::CONFLICT, format!("{why}\n")).into_response(),
        RevocationScope::Pending { why } => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")).into_response(),
    }
}

async fn metrics(State(admin): State<Admin>) -> Response {
    match admin.metrics.text() {
        Ok(text) => ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text).into_response(),
        Err(error) => {
            tracing::warn!(%error, "cannot encode the metrics");
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    use super::*;

    async fn get(address: std::net::SocketAddr, path: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    }

    #[tokio::test]
    async fn starting_node_is_live_but_not_ready() {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let metrics = Arc::new(MetricsRegistry::start().unwrap());
        let admin = Admin { readiness: Arc::default(), metrics, revocations: Arc::default() };
        let readiness = Arc::clone(&admin.readiness);
        let (stop, stopped) = watch::channel(false);
        let serving = tokio::spawn(serve(socket, admin, stopped));
        for (path, status, text) in [
            ("/healthz", "200", "ok\n"),
            ("/readyz", "503", "the node is starting\n"),
            ("/metrics", "200", ""),
            ("/revoked/4a01", "503", "the node is starting\n"),
            ("/revoked/client", "400", "invalid serial number\n"),
            ("/other", "404", ""),
        ] {
            let answer = get(address, path).await;
            assert!(answer.starts_with(&format!("HTTP/1.0 {status} ")) && answer.ends_with(text), "{path}: {answer}");
        }
        readiness.stopping();
        assert!(get(address, "/readyz").await.ends_with("the node is stopping\n"));
        stop.send_replace(true);
        tokio::time::timeout(Duration::from_secs(10), serving).await.unwrap().unwrap().unwrap();
    }
}
