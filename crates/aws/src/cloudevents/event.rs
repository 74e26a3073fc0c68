//! Maps the attributes of a CloudEvent to an entry of `PutEvents`.

use std::collections::BTreeMap;

use bascule_api::time::timestamp;
use bascule_api::v1::PutEventsRequestEntry;
use bascule_model::limits::TRACE_HEADER_LIMIT_CHARS;
use bascule_model::time::Millis;

use crate::events::excerpt;
use crate::limits::CLOUDEVENT_LIMIT_ATTRIBUTES;
use crate::service::Request;

#[derive(Default)]
pub(super) struct CloudEvent {
    attributes: BTreeMap<String, String>,
    /// The data, as the text of a JSON object.
    pub(super) detail: String,
}

impl CloudEvent {
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.attributes.get(name).map(String::as_str)
    }

    pub(super) fn add(&mut self, name: &str, value: String) -> Result<(), String> {
        if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit()) {
            return Err(format!("the attribute name `{}` may contain only a-z and 0-9", excerpt(name)));
        }
        if self.attributes.len() >= CLOUDEVENT_LIMIT_ATTRIBUTES {
            return Err(format!("it has more than {CLOUDEVENT_LIMIT_ATTRIBUTES} attributes"));
        }
        match self.attributes.insert(name.to_owned(), value) {
            Some(_) => Err(format!("`{}` occurs twice", excerpt(name))),
            None => Ok(()),
        }
    }

    /// Attributes without a field of their own become resources `ce:NAME=VALUE`, where rules and targets can see them.
    pub(super) fn into_entry(mut self, bus: &str, request: &Request) -> Result<PutEventsRequestEntry, String> {
        let version = self.take_required("specversion")?;
        if version != "1.0" {
            return Err(format!("`specversion` is `{}`, but must be `1.0`", excerpt(&version)));
        }
        let id = self.take_required("id")?;
        let (source, detail_type) = (self.take_required("source")?, self.take_required("type")?);
        let time = self.attributes.remove("time").map(|text| Millis::parse(&text)).transpose();
        let time = time.map_err(|_| "`time` must be an RFC 3339 time, in 1970 or later")?.map(timestamp);
        self.inherit_trace_context(request);
        let trace_header = self.get("traceparent").and_then(trace_header).unwrap_or_default();
        let mut resources: Vec<String> = self.attributes.remove("subject").into_iter().collect();
        resources.push(format!("ce:id={id}"));
        resources.extend(self.attributes.iter().map(|(name, value)| format!("ce:{name}={value}")));
        let (detail, event_bus_name) = (self.detail, bus.to_owned());
        Ok(PutEventsRequestEntry { source, detail_type, detail, resources, time, event_bus_name, trace_header })
    }

    fn take_required(&mut self, name: &str) -> Result<String, String> {
        let value = self.attributes.remove(name).filter(|value| !value.is_empty());
        value.ok_or_else(|| format!("the required attribute `{name}` is missing"))
    }

    /// An event without a trace context gets that of the HTTP request. Invalid headers are ignored, as W3C requires.
    fn inherit_trace_context(&mut self, request: &Request) {
        if self.get("traceparent").is_some() || request.header("traceparent").and_then(trace_header).is_none() {
            return;
        }
        for name in ["traceparent", "tracestate"] {
            if let Some(value) = request.header(name).filter(|value| value.len() <= TRACE_HEADER_LIMIT_CHARS) {
                self.attributes.insert(name.to_owned(), value.to_owned());
            }
        }
    }
}

/// Converts a valid W3C `traceparent` to the form of `X-Amzn-Trace-Id`.
fn trace_header(traceparent: &str) -> Option<String> {
    let is_hex = |field: &&str| field.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    let is_zero = |field: &str| field.bytes().all(|byte| byte == b'0');
    let mut fields = traceparent.split('-');
    let mut next = |length: usize| fields.next().filter(|field| field.len() == length).filter(is_hex);
    let (version, trace, parent, flags) = (next(2)?, next(32)?, next(16)?, next(2)?);
    // Later versions may append fields.
    if version == "ff" || (version == "00" && fields.next().is_some()) || is_zero(trace) || is_zero(parent) {
        return None;
    }
    let ((high, low), sampled) = (trace.split_at_checked(8)?, u8::from_str_radix(flags, 16).ok()? & 1);
    Some(format!("Root=1-{high}-{low};Parent={parent};Sampled={sampled}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_valid_traceparent_is_converted() {
        let (trace, parent) = ("0123456789abcdef0123456789abcdef", "00112233445566aa");
        let header = |sampled| format!("Root=1-01234567-89abcdef0123456789abcdef;Parent={parent};Sampled={sampled}");
        for (traceparent, sampled) in [
            (format!("00-{trace}-{parent}-01"), Some(1)),
            (format!("00-{trace}-{parent}-02"), Some(0)),
            (format!("01-{trace}-{parent}-03-more"), Some(1)),
            (format!("00-{trace}-{parent}-01-more"), None),
            (format!("ff-{trace}-{parent}-01"), None),
            (format!("00-{}-{parent}-01", trace.to_uppercase()), None),
            (format!("00-{:032}-{parent}-01", 0), None),
            (format!("00-{trace}-{:016}-01", 0), None),
            (format!("00-{trace}-{parent}"), None),
        ] {
            assert_eq!(trace_header(&traceparent), sampled.map(header), "{traceparent}");
        }
    }
}
