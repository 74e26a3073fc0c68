//! Reads the requests of one connection, with a limit on the memory for their bodies.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use tokio::time::timeout;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_ingress::listener::http1;
use bascule_ingress::stack::ClientInfo;
use bascule_pki::stream::TlsStream;

use crate::dispatch::Endpoint;
use crate::errors::AwsError;
use crate::limits::{BODY_LIMIT_BYTES, BODY_LIMIT_MS};
use crate::memory::Reservation;
use crate::service::{Request, Response};

pub(crate) async fn serve(endpoint: Arc<Endpoint>, stream: TlsStream, client: ClientInfo) {
    http1::serve(stream, &client, &endpoint.auditor, |request| Box::pin(exchange(&endpoint, &client, request))).await;
}

async fn exchange(endpoint: &Endpoint, client: &ClientInfo, request: http::Request<Incoming>) -> Response {
    let (head, body) = request.into_parts();
    let memory = endpoint.request_memory.reserve(client.address());
    if head.uri.path().starts_with(bascule_webhooks::PATH_PREFIX) {
        let read = |limit| async move { receive_body(body, memory, limit).await.map_err(body_refusal) };
        return Box::pin(endpoint.webhooks.receive(client, &head, read)).await;
    }
    let (path, query) = (head.uri.path().to_owned(), head.uri.query().unwrap_or_default().to_owned());
    let mut request = Request { method: head.method, path, query, headers: head.headers, body: Bytes::new() };
    if request.method == http::Method::OPTIONS && request.is_cloudevents() {
        return crate::cloudevents::handshake(&request);
    }
    let received = receive_body(body, memory, BODY_LIMIT_BYTES).await.map(|body| request.body = body);
    Box::pin(endpoint.handle(client, &request, received)).await
}

fn body_refusal(error: AwsError) -> Refusal {
    let reason = match error.status {
        400 => Reason::ValidationFailed,
        413 => Reason::RequestTooLarge,
        408 => Reason::DeadlineExceeded,
        _ => Reason::Overloaded,
    };
    Refusal::new(reason, error.message)
}

async fn receive_body(body: Incoming, memory: Reservation, limit: usize) -> Result<Bytes, AwsError> {
    timeout(Duration::from_millis(BODY_LIMIT_MS), read_body(body, memory, limit)).await.unwrap_or_else(|_| {
        let message = format!("The request body did not arrive within {} seconds.", BODY_LIMIT_MS / 1_000);
        Err(AwsError::new(408, "RequestTimeoutException", message))
    })
}

/// Counts memory as bytes arrive, so that a declared length alone reserves nothing.
async fn read_body(mut body: Incoming, mut memory: Reservation, limit: usize) -> Result<Bytes, AwsError> {
    let too_large = || {
        let message = format!("The request body exceeds the limit of {limit} bytes.");
        AwsError::new(413, "RequestEntityTooLargeException", message)
    };
    if body.size_hint().lower() > limit as u64 {
        return Err(too_large());
    }
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|_| {
            AwsError::new(
                400,
                "MalformedHttpRequestException",
                "The request body is incomplete or incorrectly chunked.",
            )
        })?;
        let Ok(data) = frame.into_data() else { continue };
        let length = bytes.len() + data.len();
        if length > limit {
            return Err(too_large());
        }
        memory.cover(length)?;
        bytes.extend_from_slice(&data);
    }
    memory.attach(bytes.into())
}
