//! Accepts the connections of browsers, and reads their requests. Only a listener on loopback goes without TLS.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_TYPE};
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Incoming;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::time::timeout;

use bascule_api::reasons::Reason;
use bascule_model::ambient::PortFuture;

use crate::audit::Auditor;
use crate::limits::{BROWSERS_LIMIT_CONNECTIONS, FORM_LIMIT_BYTES, FORM_LIMIT_MS};
use crate::listener::accept::{self, AcceptOptions, Established, Handshake};
use crate::listener::anonymous::{AnonymousConnections, Authentication};
use crate::listener::grpc::ListenerOptions;
use crate::listener::http1;
use crate::stack::ClientInfo;

/// The `listener` in audit records.
const LISTENER: &str = "console";

/// Answers the requests of browsers.
pub trait Site: Send + Sync {
    /// Answers one request. It tells `authentication` if the request has a session.
    fn respond<'a>(
        &'a self,
        client: &'a ClientInfo,
        authentication: &'a Authentication,
        request: Request<Bytes>,
    ) -> PortFuture<'a, Response<Bytes>>;
}

/// Serves until `stop` is set, then returns when the last connection has closed.
pub async fn serve(options: ListenerOptions, site: Arc<dyn Site>, stop: watch::Receiver<bool>) {
    let ListenerOptions { socket, tls, services, connections_limit, bounds, proxies, spawn, meter, stack } = options;
    let is_loopback = socket.local_addr().is_ok_and(|address| address.ip().is_loopback());
    let auditor = Arc::clone(stack.auditor());
    let options = AcceptOptions {
        name: LISTENER,
        socket,
        callers: None,
        connections_limit: connections_limit.min(BROWSERS_LIMIT_CONNECTIONS),
        bounds,
        proxies,
        auditor: Arc::clone(&auditor),
        clock: services.clock,
        spawn,
        meter,
    };
    let anonymous = AnonymousConnections::new(options.connections_limit);
    let shared = (tls, site, auditor);
    let handshake: Handshake = Box::new(move |tcp, address, limit| {
        let (tls, site, auditor) = shared.clone();
        let authentication = anonymous.add(address.ip());
        Box::pin(async move {
            if is_loopback {
                return Ok(Established::without_tls(move |client| {
                    Box::pin(connection(tcp, client, authentication, site, auditor))
                }));
            }
            let accepted = authentication.unless_evicted(Box::pin(tls.accept_browser(tcp, limit))).await?;
            let stream = accepted.map_err(|error| {
                auditor.summarize(LISTENER, "TlsHandshake", Some(address.ip()), Reason::Unauthenticated.name());
                error.to_string()
            })?;
            Ok(Established::new(stream, None, move |stream, client| {
                Box::pin(connection(stream, client, authentication, site, auditor))
            }))
        })
    });
    accept::serve(options, handshake, stop).await;
}

async fn connection(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send,
    client: ClientInfo,
    authentication: Authentication,
    site: Arc<dyn Site>,
    auditor: Arc<Auditor>,
) {
    let serving = http1::serve(stream, &client, &auditor, |request| {
        Box::pin(exchange(&*site, &client, &authentication, request))
    });
    if authentication.unless_evicted(Box::pin(serving)).await.is_err() {
        auditor.summarize(LISTENER, "Connect", client.address(), Reason::Throttled.name());
    }
}

async fn exchange(
    site: &dyn Site,
    client: &ClientInfo,
    authentication: &Authentication,
    request: Request<Incoming>,
) -> Response<Bytes> {
    let (head, body) = request.into_parts();
    let read = timeout(Duration::from_millis(FORM_LIMIT_MS), Limited::new(body, FORM_LIMIT_BYTES).collect());
    let body = match read.await {
        Ok(Ok(body)) => body.to_bytes(),
        Ok(Err(error)) if error.is::<LengthLimitError>() => {
            let message = format!("The form exceeds the limit of {FORM_LIMIT_BYTES} bytes.");
            return last_response(StatusCode::PAYLOAD_TOO_LARGE, message);
        }
        Ok(Err(_)) | Err(_) => {
            let message = format!("The form did not arrive whole within {} seconds.", FORM_LIMIT_MS / 1_000);
            return last_response(StatusCode::BAD_REQUEST, message);
        }
    };
    site.respond(client, authentication, Request::from_parts(head, body)).await
}

fn last_response(status: StatusCode, message: String) -> Response<Bytes> {
    let mut response = Response::new(Bytes::from(message));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}
