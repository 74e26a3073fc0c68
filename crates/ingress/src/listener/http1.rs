//! Serves HTTP/1.1 on one connection, with a deadline for every phase.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use http::header::CONNECTION;
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::time::timeout;

use bascule_api::reasons::Reason;
use bascule_model::ambient::PortFuture;

use crate::audit::Auditor;
use crate::limits::{
    HTTP_CLOSE_LIMIT_MS, HTTP_FIRST_HEADERS_LIMIT_MS, HTTP_HEADERS_LIMIT_BYTES, HTTP_IDLE_LIMIT_MS,
    HTTP_REQUEST_LIMIT_MS,
};
use crate::stack::ClientInfo;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    New,
    Handling,
    Idle,
    Closing,
}

impl Phase {
    const fn limit(self) -> Duration {
        Duration::from_millis(match self {
            Self::New => HTTP_FIRST_HEADERS_LIMIT_MS,
            Self::Handling => HTTP_REQUEST_LIMIT_MS,
            Self::Idle => HTTP_IDLE_LIMIT_MS,
            Self::Closing => HTTP_CLOSE_LIMIT_MS,
        })
    }
}

/// Answers requests until the connection closes or drains. A response with a `Connection` header is the last one.
pub async fn serve<'a>(
    mut stream: impl AsyncRead + AsyncWrite + Unpin + Send,
    client: &ClientInfo,
    auditor: &Auditor,
    respond: impl Fn(Request<Incoming>) -> PortFuture<'a, Response<Bytes>> + Send + Sync,
) {
    let phase = watch::Sender::new(Phase::New);
    let service = service_fn(|request| {
        let (response, phase) = (respond(request), phase.clone());
        let exchange: PortFuture<'a, Result<Response<Full<Bytes>>, Infallible>> = Box::pin(async move {
            phase.send_replace(Phase::Handling);
            let response = response.await;
            phase.send_replace(if response.headers().contains_key(CONNECTION) { Phase::Closing } else { Phase::Idle });
            Ok(response.map(Full::new))
        });
        exchange
    });
    let mut builder = http1::Builder::new();
    // With `writev`, hyper keeps a response and its memory reservation until it is sent, instead of copying it.
    builder.writev(true).max_buf_size(HTTP_HEADERS_LIMIT_BYTES).header_read_timeout(None);
    let (mut changes, mut draining) = (phase.subscribe(), false);
    let mut drain = pin!(client.draining());
    let mut connection = Box::pin(builder.serve_connection(TokioIo::new(&mut stream), service));
    loop {
        let current = *changes.borrow_and_update();
        let current = if draining && current != Phase::Handling { Phase::Closing } else { current };
        tokio::select! {
            ended = &mut connection => {
                if ended.is_err_and(|error| error.is_parse()) {
                    let listener = client.connection.listener();
                    auditor.summarize(listener, "Unknown", client.address(), Reason::ValidationFailed.name());
                }
                break;
            }
            () = &mut drain, if !draining => {
                draining = true;
                connection.as_mut().graceful_shutdown();
            }
            changed = timeout(current.limit(), changes.changed()) => if changed.is_err() { return },
        }
    }
    drop(connection);
    if !draining {
        // Closing with unread input resets the connection, and the client would lose the error response.
        let _ = timeout(Phase::Closing.limit(), tokio::io::copy(&mut stream, &mut tokio::io::sink())).await;
    }
}
