//! What the services of the AWS endpoint build on: the HTTP request, and calls to the API as the authenticated caller.
//!
//! A service is a module with `async fn handle(context: &Context, request: &Request) -> Result<Response, AwsError>`.
//! The dispatcher verifies the signature first, and afterwards renders the error and adds the request id header.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{MapErr, TryFutureExt as _};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method};
use opentelemetry::metrics::Counter;
use percent_encoding::percent_decode;

use bascule_api::status::Refusal;
use bascule_ingress::signed::{ApiRequest, SignedCaller};
use bascule_ingress::stack::{Answer, AwsOperation};
use bascule_model::arn::Scope;
use bascule_view::View;

use crate::errors::reword_denial;
use crate::limits::CALL_LIMIT_MS;

/// A complete HTTP response.
pub(crate) type Response = http::Response<Bytes>;

/// A complete HTTP request. It has no `Debug`, because headers and body can hold secrets.
pub(crate) struct Request {
    pub(crate) method: Method,
    /// Still percent-encoded.
    pub(crate) path: String,
    /// Without the `?` and still percent-encoded; empty if there is none.
    pub(crate) query: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// The SHA-256 of a large body that was not kept, because the request names no known credentials.
    pub(crate) discarded_body: Option<String>,
}

impl Request {
    /// The first value of a header, if it is ASCII text.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The operation of a JSON request: `PutRule` for the prefix `AWSEvents` and `X-Amz-Target: AWSEvents.PutRule`.
    pub(crate) fn target(&self, prefix: &str) -> Option<&str> {
        self.header("x-amz-target")?.strip_prefix(prefix)?.strip_prefix('.')
    }

    pub(crate) fn is_cloudevents(&self) -> bool {
        self.path == "/cloudevents" || self.path.starts_with("/cloudevents/")
    }

    /// Whether method and path name the operation, as in the service `schemas`.
    pub(crate) fn is_rest(&self) -> bool {
        let roots =
            ["/v1/registries", "/v1/discover", "/v1/policy", "/v1/pipes", "/tags/", "/schedules", "/schedule-groups"];
        !self.headers.contains_key("x-amz-target") && roots.iter().any(|root| self.path.starts_with(root))
    }

    /// Whether the request has form parameters and expects XML.
    pub(crate) fn is_query_protocol(&self) -> bool {
        !self.headers.contains_key("x-amz-target") && !self.is_cloudevents() && !self.is_rest()
    }

    /// The `Action` of a query protocol request.
    pub(crate) fn form_action(&self) -> Option<Cow<'_, str>> {
        let action = self.form().split(|byte| *byte == b'&').find_map(|pair| pair.strip_prefix(b"Action="))?;
        Some(percent_decode(action).decode_utf8_lossy())
    }

    /// The encoded parameters of a query protocol request.
    pub(crate) fn form(&self) -> &[u8] {
        if self.body.is_empty() { self.query.as_bytes() } else { &self.body }
    }
}

/// A response with status 200.
pub(crate) fn respond(content_type: &'static str, body: impl Into<Bytes>) -> Response {
    let mut response = Response::new(body.into());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// The authenticated caller of one HTTP request.
pub(crate) struct Context {
    /// A UUID, also sent as `x-amzn-RequestId`.
    pub(crate) request_id: String,
    /// The cluster's partition and region, with the caller's account.
    pub(crate) scope: Scope,
    /// The view at the start of the request, if this node is the emulator.
    pub(crate) emulator: Option<Arc<View>>,
    /// `SCHEME://HOST[:PORT]` as the client addressed this node, without a trailing slash.
    pub(crate) base_url: String,
    pub(crate) caller: SignedCaller,
    pub(crate) dropped_events: Counter<u64>,
}

impl Context {
    /// Returns a context whose calls are decided under the action of this operation, where the API has a broader one.
    /// `name` must be the very text that selects the handler, or one operation could run with another's rights.
    pub(crate) fn named(&self, service: &str, name: &str) -> Self {
        self.performing(AwsOperation { action: format!("{service}:{name}"), ..AwsOperation::default() })
    }

    /// Like [`Context::named`], for an operation with members that only authorization reads.
    pub(crate) fn performing(&self, operation: AwsOperation) -> Self {
        Self {
            request_id: self.request_id.clone(),
            scope: self.scope.clone(),
            emulator: self.emulator.clone(),
            base_url: self.base_url.clone(),
            caller: self.caller.performing(operation),
            dropped_events: self.dropped_events.clone(),
        }
    }

    /// Counts an event that was accepted although its bus does not exist.
    pub(crate) fn count_dropped_event(&self) {
        self.dropped_events.add(1, &[]);
    }

    /// Runs any unary request of the gRPC API through the same authorization, validation and handler.
    pub(crate) fn call<Q: ApiRequest>(&self, request: Q) -> MapErr<Answer<'_, Q>, fn(Refusal) -> Refusal> {
        self.caller.call(request, Duration::from_millis(CALL_LIMIT_MS)).map_err(reword_denial)
    }
}
