//! AWS's REST protocol with JSON bodies: method and path name the operation, and parameters come from path, query and
//! body.

use http::{HeaderValue, StatusCode};
use prost_types::Timestamp;
use serde_json::{Value, json};

use bascule_api::status::Refusal;

use crate::query::Params;
use crate::service::{Request, Response, respond};

const CONTENT_TYPE: &str = "application/json";

/// Where an operation is served.
pub(crate) struct Route {
    pub(crate) operation: &'static str,
    pub(crate) method: &'static str,
    /// A segment `{Name}` is the parameter of that name.
    pub(crate) path: &'static str,
    /// The status of a success.
    pub(crate) status: u16,
}

impl Route {
    pub(crate) const fn new(operation: &'static str, method: &'static str, path: &'static str, status: u16) -> Self {
        Self { operation, method, path, status }
    }

    /// Returns the parameters in a request's path, still percent-encoded, if the request is for this route.
    fn path_values<'r>(&self, request: &'r Request) -> Option<Vec<(&'static str, &'r str)>> {
        let (mut given, mut values) = (request.path.split('/'), Vec::new());
        for segment in self.path.split('/') {
            let text = given.next()?;
            match segment.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) {
                Some(name) => values.push((name, text)),
                None if segment == text => {}
                None => return None,
            }
        }
        (request.method == self.method && given.next().is_none()).then_some(values)
    }

    pub(crate) fn serves(&self, request: &Request) -> bool {
        self.path_values(request).is_some()
    }

    /// Returns all parameters of a request that this route serves. `lists` are those that the query may repeat.
    pub(crate) fn params(&self, request: &Request, lists: &[&str]) -> Result<Params, Refusal> {
        Params::from_rest(request, &self.path_values(request).unwrap_or_default(), lists)
    }

    /// The response to a call that succeeded.
    pub(crate) fn respond(&self, output: &Value) -> Response {
        let mut response = respond(CONTENT_TYPE, if self.status == 204 { String::new() } else { output.to_string() });
        *response.status_mut() = StatusCode::from_u16(self.status).unwrap_or(StatusCode::OK);
        response
    }
}

/// Whether the request is for the tags of a resource of this service. All services have the same path, so the ARN decides.
pub(crate) fn is_for_tags_of(request: &Request, service: &str) -> bool {
    let is_own = |arn: &str| arn.replace("%3A", ":").replace("%3a", ":").split(':').nth(2) == Some(service);
    request.path.strip_prefix("/tags/").is_some_and(is_own)
}

/// Removes an object's members that are null or empty text.
pub(crate) fn compact(mut object: Value) -> Value {
    if let Some(members) = object.as_object_mut() {
        members.retain(|_, value| !value.is_null() && value.as_str() != Some(""));
    }
    object
}

/// A time as the seconds since 1970, to the millisecond.
pub(crate) fn seconds(time: Option<Timestamp>) -> Option<f64> {
    time.map(|time| time.seconds as f64 + f64::from(time.nanos / 1_000_000) / 1e3)
}

/// The body and headers of an error.
pub(crate) fn error(code: &'static str, message: &str) -> Response {
    let mut response = respond(CONTENT_TYPE, json!({ "Code": code, "Message": message }).to_string());
    if let Ok(value) = HeaderValue::from_str(code) {
        response.headers_mut().insert("x-amzn-errortype", value);
    }
    response
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use http::{HeaderMap, Method};

    use super::*;

    const ROUTE: Route = Route::new("Update", "PUT", "/v1/things/{Name}", 200);

    fn request(method: Method, path: &str, query: &str, body: &'static str) -> Request {
        let (path, query) = (path.to_owned(), query.to_owned());
        Request {
            method,
            path,
            query,
            headers: HeaderMap::new(),
            body: Bytes::from_static(body.as_bytes()),
            discarded_body: None,
        }
    }

    #[test]
    fn a_route_needs_its_method_and_every_segment() {
        for (method, path, expected) in [
            (Method::PUT, "/v1/things/a", true),
            (Method::GET, "/v1/things/a", false),
            (Method::PUT, "/v1/things", false),
            (Method::PUT, "/v1/things/a/b", false),
            (Method::PUT, "/v1/other/a", false),
        ] {
            assert_eq!(ROUTE.serves(&request(method, path, "", "")), expected, "{path}");
        }
    }

    #[test]
    fn parameters_come_from_path_query_and_body() {
        let given = request(Method::PUT, "/v1/things/a%2Fb+c%40", "key=x+y&limit=3&key=z", r#"{"Text":"t"}"#);
        let mut params = ROUTE.params(&given, &["key"]).unwrap();
        assert_eq!(params.required("Name").unwrap(), "a/b+c@");
        assert_eq!(params.texts("key").unwrap(), ["x y", "z"]);
        assert_eq!((params.number("limit").unwrap(), params.required("Text").unwrap()), (Some(3), "t".to_owned()));
        params.finish().unwrap();
    }

    #[test]
    fn a_parameter_is_given_once() {
        for (query, body) in [("Name=b", ""), ("", r#"{"Name":"b"}"#), ("limit=1&limit=2", "")] {
            let refusal = ROUTE.params(&request(Method::PUT, "/v1/things/a", query, body), &[]).err().unwrap();
            assert!(refusal.message.contains("more than once"), "{query} {body}: {}", refusal.message);
        }
    }
}
