//! EventBridge's JSON 1.1 protocol: validates a request, runs it as an API call and shapes the response.
//!
//! Differences from EventBridge:
//!
//! - The operations on global endpoints return `UnknownOperationException`.
//! - Conflicting changes return `ThrottlingException`, which SDKs retry, instead of `ConcurrentModificationException`.
//! - `ListEventBuses` omits policies, because a page of them could be too large.
//! - For a target that was stored below feature level 2, `ListTargetsByRule` returns both values of its retry policy,
//!   or neither if both are the defaults.
//! - The ARNs of connections and API destinations have no UUID.
//! - `UpdateConnection` keeps omitted members other than secrets, which needs `events:DescribeConnection`.
//! - A header that cannot be sent is refused. EventBridge would remove it, or fail each delivery.
//!
//! As in EventBridge, a denied entry fails the whole `PutEvents`, and an invalid target fails the whole `PutTargets`.
//! The gRPC API fails only the affected entry.
//!
//! The differences in `docs/start/eventbridge.md` have these reasons:
//!
//! - gRPC refuses a put on a missing bus, so that a typo does not lose events silently.
//! - A denied delivery waits, so that a role that is deployed a minute late loses nothing.
//! - Targets in the same account and API destinations need no role, so that a first rule works without IAM set-up.
//! - A dead letter holds the original event, which can be sent again and needs no second copy.
//! - A destination's rate limit applies on each node, because nodes do not coordinate each request.
//! - `User-Agent` names Bascule, because receivers should know who calls.
//!
//! In: an authenticated request with `X-Amz-Target: AWSEvents.*`.
//! Out: a JSON response with the members of the service model, or an error.
//! Never: decides permissions, or stores a member that would have no effect.

mod archives;
mod connections;
mod errors;
mod operations;
mod partners;
mod put;
mod replays;
mod shape;
mod targets;

use serde_json::Value;

use bascule_api::json::{self, ContractMessage, Style, Times};
use bascule_ingress::signed::ApiRequest;

use crate::errors::AwsError;
use crate::limits::{EVENTS_REQUEST_LIMIT_VALUES, EXCERPT_LIMIT_CHARS};
use crate::service::{Context, Request, Response, respond};

const STYLE: Style = Style { times: Times::EpochSeconds, zeros: true, empty: false };

pub(crate) async fn handle(context: &Context, request: &Request) -> Result<Response, AwsError> {
    let operation = operations::find(request.target("AWSEvents").unwrap_or_default())?;
    let mut input = parse(&request.body)?;
    shape::validate(operation.input, &mut input)?;
    if let Some(context) = bascule_api::trace::of_headers(&request.headers) {
        put::inherit_trace_context(&mut input, &context);
    }
    if let Some(header) = request.header("x-amzn-trace-id") {
        put::inherit_trace_header(&mut input, header);
    }
    let output = (operation.run)(context, input).await?;
    Ok(respond("application/x-amz-json-1.1", operation.output.select(output).to_string()))
}

fn parse(body: &[u8]) -> Result<Value, AwsError> {
    if body.len() > EVENTS_REQUEST_LIMIT_VALUES && count_values(body) > EVENTS_REQUEST_LIMIT_VALUES {
        let message = format!("The request has more than {EVENTS_REQUEST_LIMIT_VALUES} JSON values.");
        return Err(errors::validation(message));
    }
    serde_json::from_slice(if body.is_empty() { b"{}" } else { body })
        .map_err(|error| errors::serialization(format!("The request body is not valid JSON: {error}.")))
}

/// An upper bound for the number of nested values in a JSON text, found without allocating.
fn count_values(text: &[u8]) -> usize {
    let (mut bytes, mut in_string, mut count) = (text.iter(), false, 0);
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => in_string = !in_string,
            b',' | b'[' | b'{' if !in_string => count += 1,
            _ => {}
        }
    }
    count
}

/// Runs the API request `Q`, whose JSON form has the same member names as EventBridge's request.
async fn forward<Q: ApiRequest>(context: &Context, input: Value) -> Result<Value, AwsError> {
    encode(&call(context, decode::<Q>(&input)?, &input).await?)
}

/// Runs an API request that was decoded from `input`.
async fn call<Q: ApiRequest>(context: &Context, request: Q, input: &Value) -> Result<Q::Response, AwsError> {
    context.call(request).await.map_err(|refusal| errors::translate(refusal, input))
}

fn decode<M: ContractMessage>(input: &Value) -> Result<M, AwsError> {
    json::decode(input).map_err(|error| errors::validation(error.to_string()))
}

fn encode<M: ContractMessage>(message: &M) -> Result<Value, AwsError> {
    serde_json::to_value(json::encode(message, STYLE))
        .map_err(|error| AwsError::new(500, "InternalException", format!("Cannot encode the response: {error}.")))
}

fn take(object: &mut Value, name: &str) -> Option<Value> {
    object.as_object_mut()?.remove(name)
}

fn set(object: &mut Value, name: &str, value: impl Into<Value>) {
    if let Some(members) = object.as_object_mut() {
        members.insert(name.to_owned(), value.into());
    }
}

/// The items of the list `name`, if there is one.
fn items<'a>(object: &'a mut Value, name: &str) -> impl Iterator<Item = &'a mut Value> + use<'a> {
    object.get_mut(name).and_then(Value::as_array_mut).into_iter().flatten()
}

/// The beginning of a text from a request, for an error message.
pub(crate) fn excerpt(text: &str) -> String {
    bascule_model::secret_scan::excerpt(text, EXCERPT_LIMIT_CHARS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_inside_strings_are_not_counted() {
        for (text, count) in [("[1,2,3]", 3), (r#"{"a":"[1,2]"}"#, 1), (r#"["\",,,"]"#, 1), (r#"["\\",[1]]"#, 3)] {
            assert_eq!(count_values(text.as_bytes()), count, "{text}");
        }
    }
}
