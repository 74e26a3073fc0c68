//! Builds HTTP responses. All of them have the headers that confine the page.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, LOCATION, SET_COOKIE};
use http::{HeaderName, HeaderValue, StatusCode};
use maud::Html;

use bascule_api::reasons::Reason;

pub(crate) type Response = http::Response<Bytes>;

pub(crate) const STYLE_PATH: &str = "/assets/console.css";
pub(crate) const SCRIPT_PATH: &str = "/assets/htmx.js";
pub(crate) const OWN_SCRIPT_PATH: &str = "/assets/console.js";

const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; connect-src 'self'; \
         frame-ancestors 'none'; base-uri 'none'; form-action 'self'",
    ),
    ("x-content-type-options", "nosniff"),
    // With `no-referrer`, browsers would send `Origin: null` with forms.
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    // Pages show events and policies.
    ("cache-control", "no-store"),
];

fn response(status: StatusCode, content_type: &'static str, body: Bytes) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let headers = HEADERS.map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
    response.headers_mut().extend(headers);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

pub(crate) fn html(status: StatusCode, document: Html) -> Response {
    response(status, "text/html; charset=utf-8", document.into_string().into())
}

pub(crate) fn asset(path: &str) -> Option<Response> {
    let (content_type, text) = match path {
        STYLE_PATH => ("text/css", concat!(include_str!("../assets/console.css"), include_str!("../assets/flow.css"))),
        SCRIPT_PATH => ("text/javascript", include_str!("../assets/htmx-2.0.11.min.js")),
        OWN_SCRIPT_PATH => (
            "text/javascript",
            concat!(
                include_str!("../assets/session.js"),
                include_str!("../assets/updates.js"),
                include_str!("../assets/plots.js")
            ),
        ),
        _ => return None,
    };
    Some(response(StatusCode::OK, content_type, Bytes::from_static(text.as_bytes())))
}

pub(crate) fn redirect(location: &str) -> Response {
    let mut response = response(StatusCode::SEE_OTHER, "text/plain", Bytes::new());
    let location = HeaderValue::from_bytes(location.as_bytes()).unwrap_or(HeaderValue::from_static("/"));
    response.headers_mut().insert(LOCATION, location);
    response
}

pub(crate) fn with_cookie(mut response: Response, cookie: &str) -> Response {
    if let Ok(mut value) = HeaderValue::from_str(cookie) {
        value.set_sensitive(true);
        response.headers_mut().append(SET_COOKIE, value);
    }
    response
}

pub(crate) const fn status_of(reason: Reason) -> StatusCode {
    match reason {
        Reason::AccessDenied | Reason::Unauthenticated | Reason::CredentialsExpired => StatusCode::FORBIDDEN,
        Reason::ResourceNotFound | Reason::OperationUnknown => StatusCode::NOT_FOUND,
        Reason::ValidationFailed | Reason::PageTokenInvalid => StatusCode::BAD_REQUEST,
        Reason::Throttled | Reason::LimitExceeded => StatusCode::TOO_MANY_REQUESTS,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}
