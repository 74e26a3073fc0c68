//! What differs between the services of AWS: how to build a request and read its reply. Nothing here does I/O.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::Method;
use percent_encoding::utf8_percent_encode;
use serde_json::Value;

use bascule_egress::HttpResponse;
use bascule_egress::aws::sigv4::ESCAPED;
use bascule_targets::adapter::Message;
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::AttemptOutcome;

use crate::aws::errors::{self, Rejection};
use crate::failures::invalid;

/// The shortest limit that a service has for a trace header.
const TRACE_LIMIT_BYTES: usize = 256;

/// The requests and replies of one target.
pub(super) trait Service: Send + Sync {
    /// The service's name in signatures.
    fn name(&self) -> &'static str;

    /// The start of the host name at AWS.
    fn host_prefix(&self) -> String {
        self.name().to_owned()
    }

    /// The call that sends the entries.
    fn request(&self, entries: &[Entry<'_>]) -> Result<Call, AttemptOutcome>;

    /// The error in a reply, if it has one.
    fn rejection(&self, reply: &HttpResponse) -> Option<Rejection> {
        errors::rejection(reply)
    }

    /// The refusals of a whole call that a single entry can cause.
    fn entry_refusals(&self) -> &'static [DeadLetterCode] {
        &[DeadLetterCode::InvalidParameter]
    }

    /// The outcome of each of `count` entries, from a reply without an error. `None` if the reply is not valid.
    fn outcomes(&self, reply: &HttpResponse, count: usize) -> Option<Vec<AttemptOutcome>>;

    /// The health check, if the service has a call that sends no event.
    fn probe(&self) -> Option<Probe>;

    /// The call that asks for the resource's address, if the one in use is a guess.
    fn lookup(&self) -> Option<Call> {
        None
    }

    /// Takes the address from the reply to [`Self::lookup`].
    fn found(&self, _: &HttpResponse) -> Result<(), AttemptOutcome> {
        Ok(())
    }
}

/// A message that is ready to be sent.
pub(super) struct Entry<'a> {
    pub(super) message: &'a Message,
    pub(super) text: &'a str,
    /// The message group or partition key.
    pub(super) key: Option<String>,
}

impl Entry<'_> {
    /// The members that a queue or topic takes for its message groups.
    pub(super) fn group_members(&self, is_fifo: bool) -> Vec<(&'static str, String)> {
        let group = self.key.clone().map(|group| ("MessageGroupId", group));
        let id = || self.message.deduplication_id.clone().unwrap_or_else(|| self.message.delivery.to_string());
        let id = is_fifo.then(|| ("MessageDeduplicationId", id()));
        group.into_iter().chain(id).collect()
    }

    /// The message's attributes: the name, the type, and the member and text of the value.
    pub(super) fn attributes(&self) -> impl Iterator<Item = (&str, &str, &'static str, String)> {
        self.message.attributes.iter().map(|it| match it.data_type.starts_with("Binary") {
            true => (&*it.name, &*it.data_type, "BinaryValue", STANDARD.encode(&it.value)),
            false => (&*it.name, &*it.data_type, "StringValue", String::from_utf8_lossy(&it.value).into_owned()),
        })
    }

    /// The trace header, or else the trace context in X-Ray's form.
    pub(super) fn trace(&self) -> Option<String> {
        self.valid_header().map(str::to_owned).or_else(|| Some(self.message.trace.as_ref()?.xray()))
    }

    /// The trace header, if it has X-Ray's form. Services refuse an event for any other.
    fn valid_header(&self) -> Option<&str> {
        let header = self.message.trace_header.as_deref()?;
        let (time, id) = header.strip_prefix("Root=1-")?.split(';').next()?.split_once('-')?;
        let is_hex = |text: &str, length| text.len() == length && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let is_plain = header.len() <= TRACE_LIMIT_BYTES && header.bytes().all(|byte| byte.is_ascii_graphic());
        (is_plain && is_hex(time, 8) && is_hex(id, 24)).then_some(header)
    }
}

/// The entry of a service that has no batches. The sink splits a larger batch.
pub(super) fn only<'a, 'b>(entries: &'a [Entry<'b>]) -> Result<&'a Entry<'b>, AttemptOutcome> {
    match entries {
        [entry] => Ok(entry),
        _ => Err(invalid("the service takes one event per call")),
    }
}

/// A request without its endpoint and signature.
pub(super) struct Call {
    pub(super) method: Method,
    /// With the query, and percent-encoded.
    pub(super) path: String,
    /// Of two headers with the same name, the later one is sent.
    pub(super) headers: Vec<(String, String)>,
    pub(super) body: Bytes,
}

impl Call {
    pub(super) fn post(path: String, content_type: &str, body: impl Into<Bytes>) -> Self {
        let call = Self { method: Method::POST, path, headers: Vec::new(), body: body.into() };
        call.header("content-type", content_type)
    }

    /// A call in the JSON protocol of this `version`.
    pub(super) fn json(version: &str, operation: &str, input: &Value) -> Self {
        let content_type = format!("application/x-amz-json-{version}");
        Self::post("/".to_owned(), &content_type, input.to_string()).header("x-amz-target", operation)
    }

    /// A call in the query protocol.
    pub(super) fn form(fields: &str) -> Self {
        Self::post("/".to_owned(), "application/x-www-form-urlencoded; charset=utf-8", fields.to_owned())
    }

    /// Adds the trace header if all entries have the same, because it applies to the whole call.
    pub(super) fn traced(self, entries: &[Entry<'_>]) -> Self {
        let mut traces = entries.iter().map(Entry::trace);
        match traces.next().flatten() {
            Some(first) if traces.all(|trace| trace.as_ref() == Some(&first)) => self.header("x-amzn-trace-id", &first),
            _ => self,
        }
    }

    pub(super) fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }
}

/// A call that sends no event.
pub(super) struct Probe {
    pub(super) call: Call,
    /// Whether a reply without an error is the one that the service gives.
    pub(super) confirms: fn(&HttpResponse) -> bool,
    /// What such a reply shows.
    pub(super) proves: &'static str,
    /// The permission that the call needs, unless deliveries need it too.
    pub(super) optional_action: Option<&'static str>,
}

/// Percent-encoded for a path, a query or a form.
pub(super) fn encoded(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// The body of a reply in JSON, or `null`.
pub(super) fn json(reply: &HttpResponse) -> Value {
    serde_json::from_slice(&reply.body).unwrap_or_default()
}

/// Whether a member of a reply is text that is not empty.
pub(super) fn is_text(value: &Value) -> bool {
    value.as_str().is_some_and(|text| !text.is_empty())
}

/// The contents of the XML elements of this name. They must have no attributes, and not contain each other.
pub(super) fn elements<'a>(xml: &'a str, name: &str) -> Vec<&'a str> {
    let (start, end) = (format!("<{name}>"), format!("</{name}>"));
    xml.split(start.as_str()).skip(1).filter_map(|rest| Some(rest.split_once(end.as_str())?.0.trim())).collect()
}

/// The first of [`elements`], or empty text.
pub(super) fn element<'a>(xml: &'a str, name: &str) -> &'a str {
    elements(xml, name).first().copied().unwrap_or_default()
}

/// Orders the results of entries whose ids are their positions. A later result replaces an earlier one.
pub(super) fn by_id<'a>(count: usize, results: impl Iterator<Item = (&'a str, AttemptOutcome)>) -> Vec<AttemptOutcome> {
    let mut outcomes = vec![errors::unmentioned(); count];
    for (id, outcome) in results {
        if let Some(slot) = id.parse::<usize>().ok().and_then(|at| outcomes.get_mut(at)) {
            *slot = outcome;
        }
    }
    outcomes
}

/// Reads results that are in the order of the entries. An accepted one has the member `proof`.
pub(super) fn by_position(results: &Value, proof: &str, refusals: &[&str]) -> Option<Vec<AttemptOutcome>> {
    let outcome = |result: &Value| match result["ErrorCode"].as_str().filter(|code| !code.is_empty()) {
        Some(code) => {
            errors::of_entry(code, result["ErrorMessage"].as_str().unwrap_or_default(), refusals.contains(&code))
        }
        None if is_text(&result[proof]) => AttemptOutcome::Accepted,
        None => errors::unmentioned(),
    };
    Some(results.as_array()?.iter().map(outcome).collect())
}
