//! Calls a method of an API in API Gateway, named by the resource `API/STAGE/METHOD/PATH`.

use bytes::Bytes;
use http::Method;

use bascule_egress::HttpResponse;
use bascule_model::target::{HttpParameters, Target};
use bascule_targets::outcome::AttemptOutcome;

use crate::aws::client::{Endpoint, REPLY_LIMIT_BYTES};
use crate::aws::errors::{self, Rejection};
use crate::aws::service::{Call, Entry, Probe, Service, encoded, only};
use crate::failures::invalid;

/// The largest response that API Gateway passes on.
const RESPONSE_LIMIT_BYTES: usize = 10 * 1_024 * 1_024;

pub(super) fn open(target: &Target, endpoint: &Endpoint) -> Result<Box<dyn Service>, AttemptOutcome> {
    let malformed = || invalid("the target's ARN must end with `API/STAGE/METHOD/PATH`");
    let mut parts = target.arn.resource().splitn(4, '/');
    let [id, stage, method, path] = [(); 4].map(|()| parts.next().unwrap_or_default());
    // The id becomes part of the host name, to which the signed request goes.
    if id.is_empty() || !id.bytes().all(|byte| byte.is_ascii_alphanumeric()) || stage.is_empty() {
        return Err(malformed());
    }
    let method = match method {
        "*" | "ANY" => Method::POST,
        other => Method::from_bytes(other.as_bytes()).map_err(|_| malformed())?,
    };
    // The default stage of an HTTP API is not part of its URL.
    let stage = if stage == "$default" { String::new() } else { format!("/{stage}") };
    Ok(Box::new(Api { id: id.to_owned(), method, path: format!("{stage}/{path}"), is_in_aws: endpoint.is_aws() }))
}

struct Api {
    id: String,
    method: Method,
    /// With the stage. Each `*` stands for a path value.
    path: String,
    is_in_aws: bool,
}

impl Api {
    fn path(&self, parameters: &HttpParameters) -> Result<String, AttemptOutcome> {
        let (mut path, mut values) = (String::new(), parameters.path_values.iter());
        for (nth, piece) in self.path.split('*').enumerate() {
            if nth > 0 {
                let value = values.next().ok_or_else(|| invalid("the target's ARN has more `*` than path values"))?;
                // An empty segment would address another resource.
                if value.is_empty() {
                    return Err(invalid("a path value is empty"));
                }
                path.push_str(&encoded(value));
            }
            path.push_str(piece);
        }
        if path.contains(['?', '#']) || path.split('/').any(|segment| matches!(segment, "." | "..")) {
            return Err(invalid("the path must not contain `?`, `#`, or a `.` or `..` segment"));
        }
        for (nth, (name, value)) in parameters.query.iter().enumerate() {
            path.push_str(&format!("{}{}={}", if nth == 0 { '?' } else { '&' }, encoded(name), encoded(value)));
        }
        Ok(path)
    }
}

/// Whether the API sent a valid response that is too large to be read.
fn is_unread(reply: &HttpResponse) -> bool {
    let length = reply.header("content-length").and_then(|value| value.parse::<usize>().ok());
    length.is_some_and(|length| length > REPLY_LIMIT_BYTES && length <= RESPONSE_LIMIT_BYTES)
}

impl Service for Api {
    fn name(&self) -> &'static str {
        "execute-api"
    }

    fn host_prefix(&self) -> String {
        format!("{}.execute-api", self.id)
    }

    fn request(&self, entries: &[Entry<'_>]) -> Result<Call, AttemptOutcome> {
        let entry = only(entries)?;
        let has_body = ![Method::GET, Method::HEAD, Method::OPTIONS].contains(&self.method);
        let body = if has_body { entry.message.body.clone() } else { Bytes::new() };
        let mut call = Call::post(self.path(&entry.message.http)?, "application/json; charset=utf-8", body);
        for (name, value) in &entry.message.http.headers {
            call = call.header(name, value);
        }
        call = call.header("webhook-id", &entry.message.delivery.to_string());
        if !self.is_in_aws {
            // This is how a VPC endpoint learns which API is meant.
            call = call.header("x-apigw-api-id", &self.id);
        }
        Ok(Call { method: self.method.clone(), ..call.traced(entries) })
    }

    /// The body comes from the API's own code, so only the status and API Gateway's header count.
    fn rejection(&self, reply: &HttpResponse) -> Option<Rejection> {
        let code = errors::header_code(reply).unwrap_or_default();
        let is_final = (300..500).contains(&reply.status) && !matches!(reply.status, 408 | 409 | 429);
        (!(200..300).contains(&reply.status)).then(|| errors::of_call(reply.status, code, "", is_final))
    }

    fn outcomes(&self, reply: &HttpResponse, _: usize) -> Option<Vec<AttemptOutcome>> {
        (reply.is_complete || is_unread(reply)).then(|| vec![AttemptOutcome::Accepted])
    }

    fn probe(&self) -> Option<Probe> {
        None
    }
}
