//! Builds a delivery's HTTP request: URL, parameters, credentials and signature.
//!
//! Connection parameters override target parameters
//! (<https://docs.aws.amazon.com/eventbridge/latest/userguide/eb-api-destinations.html>). Every request carries the
//! Standard Webhooks id and timestamp headers (<https://www.standardwebhooks.com/>), and one signature for each of the
//! connection's signing secrets.

use std::sync::OnceLock;

use bascule_model::order::KeyPosition;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::Uri;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, USER_AGENT};
use http_body_util::Full;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::value::RawValue;

use bascule_keyring::webhook;
use bascule_model::connection::{Auth, Connection, Parameter, ParameterLocation, Secret};
use bascule_model::destination::{Destination, Method};
use bascule_model::id::DeliveryId;
use bascule_model::target::HttpParameters;
use bascule_model::time::Millis;
use bascule_model::trace::{TRACEPARENT, TraceContext};

use crate::code::DeadLetterCode;
use crate::kinds::api_destination::cloud_event::CloudEvent;
use crate::outcome::AttemptOutcome;

/// All but the unreserved characters of RFC 3986.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Why a request could not be built. Never contains secrets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct InvalidHttpRequest(pub(super) String);

impl From<InvalidHttpRequest> for AttemptOutcome {
    fn from(refused: InvalidHttpRequest) -> Self {
        Self::refused(DeadLetterCode::InvalidParameter, refused.0)
    }
}

const WEBHOOK_ID: HeaderName = HeaderName::from_static("webhook-id");
const WEBHOOK_TIMESTAMP: HeaderName = HeaderName::from_static("webhook-timestamp");
/// Room for the usual headers, with the two that the HTTP client adds.
const USUAL_HEADERS: usize = 8;

/// What the first request to a destination builds for the later ones.
#[derive(Default)]
pub(super) struct Reused {
    /// For targets without path and query parameters.
    url: OnceLock<Uri>,
    /// The header of an API key or a password.
    credentials: OnceLock<(HeaderName, HeaderValue)>,
}

/// The inputs for building a request.
pub(super) struct RequestParts<'a> {
    /// It belongs to this version of the destination and its connection.
    pub(super) reused: &'a Reused,
    pub(super) destination: &'a Destination,
    pub(super) connection: &'a Connection,
    pub(super) parameters: &'a HttpParameters,
    pub(super) delivery: DeliveryId,
    pub(super) body: &'a Bytes,
    /// Set if the body is the data of this CloudEvent.
    pub(super) cloud_event: Option<&'a CloudEvent>,
    pub(super) trace: Option<TraceContext>,
    pub(super) order: Option<KeyPosition>,
    pub(super) now: Millis,
    pub(super) token: Option<&'a str>,
}

impl RequestParts<'_> {
    /// Builds the request.
    ///
    /// # Errors
    /// Fails if the parameters do not form a valid HTTP request.
    pub(super) fn request(&self) -> Result<http::Request<Full<Bytes>>, InvalidHttpRequest> {
        let mut body = self.payload()?;
        let mut headers = HeaderMap::with_capacity(USUAL_HEADERS);
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json; charset=utf-8"));
        for (name, value) in &self.parameters.headers {
            set(&mut headers, name, value)?;
        }
        for parameter in self.added(ParameterLocation::Header) {
            set(&mut headers, &parameter.name, parameter.value.reveal())?;
        }
        self.add_trace(&mut headers)?;
        for (name, value) in self.order.iter().flat_map(KeyPosition::headers) {
            put(&mut headers, name, &value)?;
        }
        if let Some(event) = self.cloud_event {
            body = event.encode(&mut headers, body)?;
        }
        // As in EventBridge, parameters cannot replace the user agent.
        headers.insert(USER_AGENT, HeaderValue::from_static(concat!("bascule/", env!("CARGO_PKG_VERSION"))));
        self.authenticate(&mut headers)?;
        self.sign(&mut headers, &body)?;
        let request = http::Request::builder().method(self.destination.method.word()).uri(self.url()?);
        let mut request = request.body(Full::new(body)).map_err(|_| invalid_url())?;
        *request.headers_mut() = headers;
        Ok(request)
    }

    fn url(&self) -> Result<Uri, InvalidHttpRequest> {
        let build = || Uri::try_from(self.url_text()?).map_err(|_| invalid_url());
        if self.parameters.path_values.is_empty() && self.parameters.query.is_empty() {
            return reuse(&self.reused.url, build);
        }
        build()
    }

    /// Adds the trace context as headers, and as attributes of a CloudEvent. Parameters with these names win, unless
    /// they are empty, as after a path that finds nothing.
    fn add_trace(&self, headers: &mut HeaderMap) -> Result<(), InvalidHttpRequest> {
        let Some(context) = &self.trace else { return Ok(()) };
        for prefix in std::iter::once("").chain(self.cloud_event.map(|_| "ce-")) {
            for (name, value) in context.headers() {
                let header = [prefix, name].concat();
                if headers.get(&header).is_none_or(HeaderValue::is_empty) {
                    put(headers, &header, &value)?;
                } else if name == TRACEPARENT {
                    // The rest would describe another trace than the parameter does.
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn added(&self, place: ParameterLocation) -> impl Iterator<Item = &Parameter> {
        self.connection.parameters.iter().filter(move |parameter| parameter.place == place)
    }

    /// Returns the event with the connection's body parameters appended, or an empty body for GET, HEAD and OPTIONS.
    fn payload(&self) -> Result<Bytes, InvalidHttpRequest> {
        if matches!(self.destination.method, Method::Get | Method::Head | Method::Options) {
            return Ok(Bytes::new());
        }
        if self.added(ParameterLocation::Body).next().is_none() {
            return Ok(self.body.clone());
        }
        // A transformer can produce any JSON, but fields can only be added to an object.
        let object = std::str::from_utf8(self.body).ok().and_then(|body| serde_json::from_str::<&RawValue>(body).ok());
        let open = object.and_then(|object| object.get().strip_prefix('{')?.strip_suffix('}'));
        let open = open.ok_or_else(|| {
            InvalidHttpRequest(
                "cannot add the connection's body parameters: the payload is not a JSON object".to_owned(),
            )
        })?;
        let mut text = format!("{{{}", open.trim_end());
        for parameter in self.added(ParameterLocation::Body) {
            let quoted = |text: &str| serde_json::Value::from(text).to_string();
            if text.len() > 1 {
                text.push(',');
            }
            text.push_str(&quoted(&parameter.name));
            text.push(':');
            text.push_str(&quoted(parameter.value.reveal()));
        }
        text.push('}');
        Ok(Bytes::from(text))
    }

    fn url_text(&self) -> Result<String, InvalidHttpRequest> {
        let (path, query) = match self.destination.endpoint.split_once('?') {
            Some((path, query)) => (path, Some(query)),
            None => (self.destination.endpoint.as_str(), None),
        };
        let mut values = self.parameters.path_values.iter();
        let mut uri = String::with_capacity(self.destination.endpoint.len());
        for (nth, piece) in path.split('*').enumerate() {
            if nth > 0 {
                let value = values.next();
                let value =
                    value.ok_or_else(|| InvalidHttpRequest("the endpoint has more `*` than path values".to_owned()))?;
                uri.push_str(&encoded(value));
            }
            uri.push_str(piece);
        }
        // A server that normalizes the path would route the request, with its credentials, to a different URL.
        if uri.split('/').any(|segment| matches!(segment, "." | "..")) {
            return Err(InvalidHttpRequest(
                "path parameters must not produce a `.` or `..` segment in the URL".to_owned(),
            ));
        }
        if let Some(query) = query {
            uri.push('?');
            uri.push_str(query);
        }
        let wins = |name: &str| self.added(ParameterLocation::Query).any(|parameter| parameter.name == name);
        let own = self.parameters.query.iter().filter(|(name, _)| !wins(name));
        let own = own.map(|(name, value)| format!("{}={}", encoded(name), encoded(value)));
        let added = self.added(ParameterLocation::Query);
        let added =
            added.map(|parameter| format!("{}={}", encoded(&parameter.name), encoded(parameter.value.reveal())));
        Ok(with_query(&uri, &own.chain(added).collect::<Vec<_>>()))
    }

    fn authenticate(&self, headers: &mut HeaderMap) -> Result<(), InvalidHttpRequest> {
        let credentials = &self.reused.credentials;
        let (name, value) = match (&self.connection.auth, self.token) {
            (Auth::ApiKey { header, value }, _) => reuse(credentials, || user_header(header, value.reveal()))?,
            (Auth::Basic { user, password }, _) => reuse(credentials, || {
                let text = format!("Basic {}", STANDARD.encode(format!("{user}:{}", password.reveal())));
                named_header(AUTHORIZATION.as_str(), &text)
            })?,
            (Auth::Oauth { .. } | Auth::RoleToken { .. } | Auth::Token { .. }, token) => {
                let token = token.ok_or_else(|| InvalidHttpRequest("no bearer token is available".to_owned()))?;
                named_header(AUTHORIZATION.as_str(), &format!("Bearer {token}"))?
            }
            (Auth::Signing { .. } | Auth::None, _) => return Ok(()),
            (Auth::Aws(_) | Auth::Nkey { .. }, _) => {
                return Err(InvalidHttpRequest("an API destination cannot use this type of connection".to_owned()));
            }
        };
        headers.insert(name, value);
        Ok(())
    }

    fn sign(&self, headers: &mut HeaderMap, body: &[u8]) -> Result<(), InvalidHttpRequest> {
        let (id, seconds) = (self.delivery.to_string(), self.now.0 / 1_000);
        headers.insert(WEBHOOK_ID, header_value("webhook-id", &id)?);
        headers.insert(WEBHOOK_TIMESTAMP, HeaderValue::from(seconds));
        let Auth::Signing { secrets } = &self.connection.auth else { return Ok(()) };
        let signatures = secrets.iter().map(|secret| {
            let key = signing_key(secret)?;
            Ok(format!("v1,{}", STANDARD.encode(webhook::sign(&key, &id, seconds, body))))
        });
        let signatures: Vec<String> = signatures.collect::<Result<_, InvalidHttpRequest>>()?;
        put(headers, "webhook-signature", &signatures.join(" "))
    }
}

fn reuse<T: Clone>(
    known: &OnceLock<T>,
    build: impl FnOnce() -> Result<T, InvalidHttpRequest>,
) -> Result<T, InvalidHttpRequest> {
    match known.get() {
        Some(known) => Ok(known.clone()),
        None => build().map(|built| known.get_or_init(|| built).clone()),
    }
}

fn invalid_url() -> InvalidHttpRequest {
    InvalidHttpRequest("the endpoint and its parameters do not form a valid URL".to_owned())
}

fn signing_key(secret: &Secret) -> Result<Vec<u8>, InvalidHttpRequest> {
    let text = secret.reveal().strip_prefix("whsec_").unwrap_or_default();
    STANDARD
        .decode(text)
        .map_err(|_| InvalidHttpRequest("a signing secret of the connection is not valid Base64".to_owned()))
}

/// Sets a user-supplied header, rejecting reserved names.
pub(super) fn set(headers: &mut HeaderMap, name: &str, value: &str) -> Result<(), InvalidHttpRequest> {
    let (name, value) = user_header(name, value)?;
    headers.insert(name, value);
    Ok(())
}

fn put(headers: &mut HeaderMap, name: &str, value: &str) -> Result<(), InvalidHttpRequest> {
    let (name, value) = named_header(name, value)?;
    headers.insert(name, value);
    Ok(())
}

fn user_header(name: &str, value: &str) -> Result<(HeaderName, HeaderValue), InvalidHttpRequest> {
    if bascule_model::header::is_reserved(name) {
        return Err(InvalidHttpRequest(format!("header `{name}` cannot be set")));
    }
    named_header(name, value)
}

fn named_header(name: &str, value: &str) -> Result<(HeaderName, HeaderValue), InvalidHttpRequest> {
    let parsed = HeaderName::from_bytes(name.as_bytes())
        .map_err(|_| InvalidHttpRequest(format!("`{name}` is not a valid header name")))?;
    Ok((parsed, header_value(name, value)?))
}

fn header_value(name: &str, value: &str) -> Result<HeaderValue, InvalidHttpRequest> {
    // Unlike `from_str`, this accepts letters beyond ASCII.
    let mut made = HeaderValue::from_bytes(value.as_bytes())
        .map_err(|_| InvalidHttpRequest(format!("the value of header `{name}` is not valid")))?;
    made.set_sensitive(true);
    Ok(made)
}

/// Percent-encoded for a path or query.
pub(super) fn encoded(text: &str) -> String {
    utf8_percent_encode(text, ENCODED).to_string()
}

/// Appends query parameters to a URL.
pub(super) fn with_query(address: &str, pairs: &[String]) -> String {
    match (pairs.is_empty(), address.contains('?')) {
        (true, _) => address.to_owned(),
        (false, true) => format!("{address}&{}", pairs.join("&")),
        (false, false) => format!("{address}?{}", pairs.join("&")),
    }
}

#[cfg(test)]
mod tests;
