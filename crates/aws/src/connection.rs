//! Reads the requests of one connection, with a limit on the memory for their bodies.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use tokio::time::timeout;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_ingress::listener::anonymous::Authentication;
use bascule_ingress::listener::http1;
use bascule_ingress::listener::https::Stream;
use bascule_ingress::stack::ClientInfo;
use bascule_keyring::signature::Sha256;

use crate::dev::regional;
use crate::dispatch::Endpoint;
use crate::errors::AwsError;
use crate::limits::{BODY_LIMIT_BYTES, BODY_LIMIT_MS, SMALL_BODY_BYTES};
use crate::memory::Reservation;
use crate::service::{Request, Response};

pub(crate) async fn serve(
    endpoint: Arc<Endpoint>,
    stream: Box<dyn Stream>,
    client: ClientInfo,
    authentication: Arc<Authentication>,
) {
    http1::serve(stream, &client, &endpoint.auditor, |request| {
        Box::pin(exchange(&endpoint, &client, &authentication, request))
    })
    .await;
}

async fn exchange(
    endpoint: &Endpoint,
    client: &ClientInfo,
    authentication: &Authentication,
    request: http::Request<Incoming>,
) -> Response {
    let (head, body) = request.into_parts();
    let memory =
        &mut endpoint.request_memory.reserve(client.address(), authentication.account().map(|it| endpoint.owner(it)));
    if head.uri.path().starts_with(bascule_webhooks::PATH_PREFIX) {
        let read = |limit, account| async move {
            let body = keep_body(body, memory, limit).await.map_err(body_refusal)?;
            memory.assign(endpoint.owner(account)).map(|()| body).map_err(body_refusal)
        };
        return Box::pin(endpoint.webhooks.receive(client, authentication, &head, read)).await;
    }
    let (path, query) = (head.uri.path().to_owned(), head.uri.query().unwrap_or_default().to_owned());
    let mut request =
        Request { method: head.method, path, query, headers: head.headers, body: Bytes::new(), discarded_body: None };
    if request.method == http::Method::OPTIONS && request.is_cloudevents() {
        return crate::cloudevents::handshake(&request);
    }
    let is_small = body.size_hint().upper().is_some_and(|bytes| bytes <= SMALL_BODY_BYTES as u64);
    let received = match is_small || endpoint.may_authenticate(client, &request) {
        true => keep_body(body, memory, BODY_LIMIT_BYTES).await.map(|body| request.body = body),
        false => Box::pin(keep_body_if_small(body, &mut request)).await,
    };
    let received = received.map(|()| memory);
    match endpoint.emulator_node() {
        Some(node) => Box::pin(regional::handle((endpoint, node), client, authentication, &request, received)).await,
        None => Box::pin(endpoint.handle(client, authentication, &request, received)).await,
    }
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

/// Counts memory as bytes arrive, so that a declared length alone reserves nothing.
async fn keep_body(body: Incoming, memory: &mut Reservation, limit: usize) -> Result<Bytes, AwsError> {
    let (mut bytes, evicted) = (Vec::new(), memory.evicted());
    let mut keep = |data: &[u8]| memory.cover(bytes.len() + data.len()).map(|()| bytes.extend_from_slice(data));
    tokio::select! {
        received = receive_body(body, limit, &mut keep) => received?,
        error = evicted => return Err(error),
    }
    memory.set_arrived().map(|()| bytes.into())
}

/// The request then fails as it would with its body, so that the response does not reveal which keys exist.
async fn keep_body_if_small(body: Incoming, request: &mut Request) -> Result<(), AwsError> {
    let (mut small, mut digest) = (Some(Vec::new()), Sha256::default());
    let mut take = |data: &[u8]| {
        digest.update(data);
        small.take_if(|bytes| bytes.len() + data.len() > SMALL_BODY_BYTES);
        small.iter_mut().for_each(|bytes| bytes.extend_from_slice(data));
        Ok(())
    };
    receive_body(body, BODY_LIMIT_BYTES, &mut take).await?;
    match small {
        Some(bytes) => request.body = bytes.into(),
        None => request.discarded_body = Some(digest.finish()),
    }
    Ok(())
}

type TakePiece<'a> = &'a mut (dyn FnMut(&[u8]) -> Result<(), AwsError> + Send);

async fn receive_body(body: Incoming, limit: usize, take: TakePiece<'_>) -> Result<(), AwsError> {
    timeout(Duration::from_millis(BODY_LIMIT_MS), read_body(body, limit, take)).await.unwrap_or_else(|_| {
        let message = format!("The request body did not arrive within {} seconds.", BODY_LIMIT_MS / 1_000);
        Err(AwsError::new(408, "RequestTimeoutException", message))
    })
}

async fn read_body(mut body: Incoming, limit: usize, take: TakePiece<'_>) -> Result<(), AwsError> {
    let too_large = || {
        let message = format!("The request body exceeds the limit of {limit} bytes.");
        AwsError::new(413, "RequestEntityTooLargeException", message)
    };
    if body.size_hint().lower() > limit as u64 {
        return Err(too_large());
    }
    let mut length = 0;
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|_| {
            AwsError::new(
                400,
                "MalformedHttpRequestException",
                "The request body is incomplete or incorrectly chunked.",
            )
        })?;
        let Ok(data) = frame.into_data() else { continue };
        length += data.len();
        if length > limit {
            return Err(too_large());
        }
        take(&data)?;
    }
    Ok(())
}
