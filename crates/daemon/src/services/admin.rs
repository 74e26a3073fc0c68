//! The admin listener: liveness, readiness, metrics and public keys, on loopback by default.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::extract::{ConnectInfo, Path, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::serve::ListenerExt;
use tokio::net::TcpListener;
use tokio::sync::watch;

use bascule_api::reasons::Reason;
use bascule_ingress::audit::Auditor;
use bascule_pki::revoked::parse_serial;
use bascule_view::open_settings;

use bascule_targets::role_tokens::documents::{DISCOVERY_PATH, KEYS_PATH};

use crate::disk::archive_check::NodeGaps;
use crate::services::admin_access::AdminAccess;
use crate::services::readiness::Readiness;
use crate::services::token_issuer;
use crate::telemetry::metrics::MetricsRegistry;
use crate::trust::revocations::{RevocationScope, RevocationStatus};

/// State shared by the admin listener's handlers.
#[derive(Clone)]
pub struct Admin {
    /// What it asks of clients.
    pub access: AdminAccess,
    /// Whether the node is ready.
    pub readiness: Arc<Readiness>,
    /// The node's metrics.
    pub metrics: Arc<MetricsRegistry>,
    /// The cluster-wide revocation status; set once the node is serving.
    pub revocations: Arc<OnceLock<Arc<RevocationStatus>>>,
    /// Records the requests; set once the node is serving.
    pub auditor: Arc<OnceLock<Arc<Auditor>>>,
}

/// Serves requests until `stop` becomes true.
///
/// # Errors
/// Fails if the HTTP server fails.
pub async fn serve(socket: TcpListener, admin: Admin, mut stop: watch::Receiver<bool>) -> io::Result<()> {
    admin.readiness.export(&admin.metrics.meter());
    let stopping = async move {
        let _ = stop.wait_for(|stop| *stop).await;
    };
    // axum passes on the client's address only for its own types of listener.
    let listener = admin.access.listener(socket).tap_io(|_| {});
    axum::serve(listener, router(admin).into_make_service_with_connect_info::<SocketAddr>())
        .with_graceful_shutdown(stopping)
        .await
}

fn router(admin: Admin) -> Router {
    Router::new()
        .route("/archives", get(archives))
        .route("/audit", get(audit_losses))
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(|State(admin): State<Admin>| async move { ready(admin.readiness.check()) }))
        .route("/readyz/active", get(|State(admin): State<Admin>| async move { ready(admin.readiness.check_active()) }))
        .route("/metrics", get(metrics))
        .route("/revoked/{serial}", get(revoked))
        .route("/settings", get(settings))
        .route("/files", get(files))
        .route(DISCOVERY_PATH, get(token_issuer::serve))
        .route(KEYS_PATH, get(token_issuer::serve))
        .layer(middleware::from_fn_with_state(admin.clone(), authenticate))
        .layer(middleware::from_fn_with_state(admin.clone(), count))
        .with_state(admin)
}

/// Supervisors, load balancers and verifiers of role tokens send no credentials, so their paths stay open.
async fn authenticate(State(admin): State<Admin>, request: Request, next: Next) -> Response {
    let is_public =
        matches!(request.uri().path(), "/healthz" | "/readyz" | "/readyz/active" | DISCOVERY_PATH | KEYS_PATH);
    if is_public || admin.access.allows(request.headers()) {
        return next.run(request).await;
    }
    let text = "send the token of `listen.admin_token_file` as `Authorization: Bearer TOKEN`\n";
    (StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, "Bearer")], text).into_response()
}

/// Counts a request for the audit log. It is answered even if that log is full, so that monitoring can report it.
async fn count(
    State(admin): State<Admin>,
    ConnectInfo(from): ConnectInfo<SocketAddr>,
    request: Request,
    next: Next,
) -> Response {
    let name = match request.uri().path() {
        "/archives" => "GetArchiveGaps",
        "/audit" => "GetAuditLosses",
        "/healthz" => "GetHealth",
        "/readyz" | "/readyz/active" => "GetReadiness",
        "/metrics" => "GetMetrics",
        "/settings" => "GetClusterSettings",
        "/files" => "GetFileProblem",
        DISCOVERY_PATH | KEYS_PATH => "GetRoleTokenKeys",
        path if path.starts_with("/revoked/") => "GetRevocationStatus",
        _ => "Unknown",
    };
    let response = next.run(request).await;
    let error_code = match response.status() {
        StatusCode::UNAUTHORIZED => Reason::Unauthenticated.name(),
        StatusCode::NOT_FOUND => Reason::ResourceNotFound.name(),
        StatusCode::BAD_REQUEST | StatusCode::METHOD_NOT_ALLOWED => Reason::ValidationFailed.name(),
        _ => "",
    };
    if let Some(auditor) = admin.auditor.get() {
        auditor.summarize("admin", name, Some(from.ip()), error_code);
    }
    response
}

fn ready(checked: Result<(), String>) -> Response {
    match checked {
        Ok(()) => "ready\n".into_response(),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response(),
    }
}

/// Reports the gaps in this node's archives, for `basculed doctor`. Callers may be anyone, so it names none.
async fn archives(State(admin): State<Admin>) -> Response {
    let Some(gaps) = admin.readiness.groups().map(|groups| NodeGaps::of_running(&groups)) else {
        return (StatusCode::SERVICE_UNAVAILABLE, "the node is starting\n").into_response();
    };
    match gaps.describe(None) {
        Some(text) => (StatusCode::CONFLICT, format!("{text}\n")).into_response(),
        None if gaps.is_complete => "no gaps\n".into_response(),
        None => (StatusCode::SERVICE_UNAVAILABLE, "the node has not finished its check\n").into_response(),
    }
}

/// Lists the losses of this node's audit logs that nobody has acknowledged, for `basculed doctor`.
async fn audit_losses(State(admin): State<Admin>) -> Response {
    match admin.readiness.audit_losses() {
        Some(losses) => losses.into_iter().map(|name| name + "\n").collect::<String>().into_response(),
        None => (StatusCode::SERVICE_UNAVAILABLE, "the node is starting\n").into_response(),
    }
}

/// Lists the flags of the cluster's security settings that are off, for `basculed doctor`.
async fn settings(State(admin): State<Admin>) -> Response {
    match admin.readiness.view().filter(|view| view.cluster.is_some()) {
        Some(view) => open_settings::of(view.settings())
            .map(|(flag, _)| [flag, "\n"].concat())
            .collect::<String>()
            .into_response(),
        None => (StatusCode::SERVICE_UNAVAILABLE, "the node is starting\n").into_response(),
    }
}

/// Gives the problem with the node's keys and certificates, or nothing, for `basculed doctor`.
async fn files(State(admin): State<Admin>) -> Response {
    match admin.readiness.file_check() {
        Some(result) => result.err().unwrap_or_default().into_response(),
        None => (StatusCode::SERVICE_UNAVAILABLE, "the node is starting\n").into_response(),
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

    async fn get(address: SocketAddr, path: &str) -> String {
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
        let admin = Admin {
            access: AdminAccess::default(),
            readiness: Arc::default(),
            metrics,
            revocations: Arc::default(),
            auditor: Arc::default(),
        };
        let readiness = Arc::clone(&admin.readiness);
        let (stop, stopped) = watch::channel(false);
        let serving = tokio::spawn(serve(socket, admin, stopped));
        for (path, status, text) in [
            ("/healthz", "200", "ok\n"),
            ("/readyz", "503", "the node is starting\n"),
            ("/readyz/active", "503", "the node is starting\n"),
            ("/metrics", "200", "\nbascule_ready 0\n"),
            ("/archives", "503", "the node is starting\n"),
            ("/audit", "503", "the node is starting\n"),
            ("/files", "503", "the node is starting\n"),
            ("/revoked/4a01", "503", "the node is starting\n"),
            ("/revoked/client", "400", "invalid serial number\n"),
            (KEYS_PATH, "503", "the node is not serving\n"),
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
