//! Accepts CloudEvents 1.0 at `POST /cloudevents[/BUS]` and publishes them with `PutEvents`.
//!
//! The response lists the events in order, as in `{"results":[{"status":202,"eventId":"…"}]}`. If the bus refuses some
//! events, the others are published, and the response has the highest of the statuses. In a request with ordering keys,
//! the events after a refused one can be refused too. A missing bus gives 404.
//!
//! A request holds at most 1 MiB, also after decompression. A `Content-Encoding` other than gzip gives 415.
//!
//! The `OPTIONS` handshake of the webhook specification needs no credentials and is not audited. It allows the origin
//! and rate that the sender asks for, on any bus. Each `POST` is still authenticated and subject to the bus's rate
//! limit.
//!
//! In: an authenticated request in the binary, structured or batched content mode.
//! Out: one result for each event.
//! Never: publishes part of a request that contains a malformed CloudEvent.

mod binding;
mod encoding;
mod event;

use std::collections::BTreeSet;
use std::time::Duration;

use http::header::{ACCEPT_ENCODING, ALLOW, CONNECTION, RETRY_AFTER};
use http::{HeaderValue, StatusCode};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{PutEventsRequest, PutEventsRequestEntry};
use bascule_model::limits::PUT_EVENTS_LIMIT_ENTRIES;

use crate::errors::AwsError;
use crate::limits::CALL_LIMIT_MS;
use crate::memory::Reservation;
use crate::service::{Context, Request, Response, respond};

/// An error, sent as RFC 9457 problem details.
#[derive(Debug, Clone)]
struct Problem {
    status: StatusCode,
    detail: String,
}

impl Problem {
    fn new(status: StatusCode, detail: impl Into<String>) -> Self {
        Self { status, detail: detail.into() }
    }

    fn invalid(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, detail)
    }

    fn into_response(self, results: &[Value]) -> Response {
        let Self { status, detail } = self;
        let title = status.canonical_reason();
        let body = json!({"status": status.as_u16(), "title": title, "detail": detail, "results": results});
        let mut response = respond("application/problem+json", body.to_string());
        *response.status_mut() = status;
        if status == StatusCode::UNSUPPORTED_MEDIA_TYPE {
            response.headers_mut().insert(ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
        } else if matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        let status = match refusal.reason {
            Reason::AccessDenied
            | Reason::Unauthenticated
            | Reason::CredentialsExpired
            | Reason::EntrySourceReserved
            | Reason::EntryDetailTypeReserved => StatusCode::FORBIDDEN,
            Reason::ResourceNotFound => StatusCode::NOT_FOUND,
            Reason::RequestTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Reason::Throttled | Reason::Overloaded | Reason::LimitExceeded => StatusCode::TOO_MANY_REQUESTS,
            reason if reason.aws_error() == Reason::Internal.aws_error() => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::BAD_REQUEST,
        };
        Self::new(status, refusal.message)
    }
}

/// Answers the handshake of CloudEvents' webhook specification. Senders do not sign it, so the answer is the same for
/// every caller and bus. It grants no right.
pub(crate) fn handshake(request: &Request) -> Response {
    let mut response = Response::default();
    let headers = response.headers_mut();
    headers.insert(ALLOW, HeaderValue::from_static("POST"));
    // Frees the connection's slot.
    headers.insert(CONNECTION, HeaderValue::from_static("close"));
    if let Some(origin) = request.headers.get("webhook-request-origin") {
        let rate = request.header("webhook-request-rate").and_then(|text| text.parse::<u64>().ok());
        let rate = rate.filter(|rate| *rate > 0).map_or(HeaderValue::from_static("*"), HeaderValue::from);
        headers.insert("webhook-allowed-origin", origin.clone());
        headers.insert("webhook-allowed-rate", rate);
    }
    response
}

/// `memory` accounts for a decompressed body until its events are published.
pub(crate) async fn handle(
    context: &Context,
    request: &Request,
    mut memory: Reservation,
) -> Result<Response, AwsError> {
    let outcomes = match entries(request, &mut memory) {
        Ok(entries) => publish(context, &entries).await,
        Err(problem) => return Ok(problem.into_response(&[])),
    };
    let result = |outcome: &Result<String, Problem>| match outcome {
        Ok(id) => json!({"status": StatusCode::ACCEPTED.as_u16(), "eventId": id}),
        Err(problem) => json!({"status": problem.status.as_u16(), "detail": problem.detail}),
    };
    let results: Vec<Value> = outcomes.iter().map(result).collect();
    // The highest status wins, so that a sender that reads only the status retries whenever a retry could help.
    if let Some(problem) = outcomes.into_iter().filter_map(Result::err).max_by_key(|problem| problem.status) {
        return Ok(problem.into_response(&results));
    }
    let mut response = respond("application/json", json!({"results": results}).to_string());
    *response.status_mut() = StatusCode::ACCEPTED;
    Ok(response)
}

fn entries(request: &Request, memory: &mut Reservation) -> Result<Vec<PutEventsRequestEntry>, Problem> {
    let bus = percent_decode_str(request.path.strip_prefix("/cloudevents/").unwrap_or_default()).decode_utf8_lossy();
    let entry = |(index, event): (usize, event::CloudEvent)| {
        event.into_entry(&bus, request).map_err(|why| binding::invalid_event(index, &why))
    };
    binding::read(request, &encoding::body(request, memory)?)?.into_iter().enumerate().map(entry).collect()
}

fn partition_key(entry: &PutEventsRequestEntry) -> Option<&String> {
    entry.resources.iter().find(|it| it.starts_with("ce:partitionkey="))
}

/// Returns an event ID or a problem for each entry. After a call fails as a whole or for a while, the remaining entries
/// are not sent. Nor are those that may have the ordering key of a failed one.
async fn publish(context: &Context, entries: &[PutEventsRequestEntry]) -> Vec<Result<String, Problem>> {
    let withheld = |reason| {
        let message = "not stored, because an earlier event of the request failed and may have the same ordering key";
        Err(Problem::from(Refusal::new(reason, message)))
    };
    let mut outcomes = vec![withheld(Reason::EntryPredecessorFailed); entries.len()];
    let (mut failed_keys, mut has_key_path, mut next) = (BTreeSet::new(), false, 0);
    while !has_key_path || failed_keys.is_empty() {
        let is_free = |at: &usize| partition_key(&entries[*at]).is_none_or(|key| !failed_keys.contains(&Some(key)));
        let chunk: Vec<usize> = (next..entries.len()).filter(is_free).take(PUT_EVENTS_LIMIT_ENTRIES).collect();
        let Some(last) = chunk.last() else { break };
        let request = PutEventsRequest {
            entries: chunk.iter().map(|at| entries[*at].clone()).collect(),
            ..PutEventsRequest::default()
        };
        let response = match context.caller.call(request, Duration::from_millis(CALL_LIMIT_MS)).await {
            Ok(response) => response,
            Err(refusal) => {
                // AWS has no such endpoint, so a denial keeps Bascule's message.
                outcomes[next..].fill(Err(refusal.into()));
                break;
            }
        };
        next = last + 1;
        for (at, result) in chunk.into_iter().zip(response.entries) {
            let has_key = result.sequence_number > 0 || result.error_code == Reason::EntryPredecessorFailed.name();
            has_key_path |= has_key && partition_key(&entries[at]).is_none();
            if result.error_code.is_empty() {
                outcomes[at] = Ok(result.event_id);
                continue;
            }
            let reason = Reason::from_name(&result.error_code).unwrap_or(Reason::Internal);
            let problem = Problem::from(Refusal::new(reason, result.error_message));
            if problem.status >= StatusCode::TOO_MANY_REQUESTS {
                outcomes[next..].fill(withheld(Reason::Throttled));
                next = entries.len();
            }
            failed_keys.insert(partition_key(&entries[at]));
            outcomes[at] = Err(problem);
        }
    }
    outcomes
}
