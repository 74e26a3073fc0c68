//! Maps the attributes of a CloudEvent to an entry of `PutEvents`.
//!
//! `data_base64` stays binary if its `datacontenttype` is absent, or is neither JSON nor text. `traceparent` and
//! `tracestate` come from the event, or else from the HTTP headers. They also become the event's trace context, which
//! queues return as `AWSTraceHeader`.

use std::collections::BTreeMap;

use bascule_api::time::timestamp;
use bascule_api::trace;
use bascule_api::v1::PutEventsRequestEntry;
use bascule_model::limits::TRACE_HEADER_LIMIT_CHARS;
use bascule_model::time::Millis;
use bascule_model::trace::{TRACEPARENT, TRACESTATE, TraceContext};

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
        let (trace_header, traceparent, tracestate) =
            self.trace_context(request).map(|it| (it.xray(), it.traceparent(), it.state)).unwrap_or_default();
        let mut resources: Vec<String> = self.attributes.remove("subject").into_iter().collect();
        resources.push(format!("ce:id={id}"));
        resources.extend(self.attributes.iter().map(|(name, value)| format!("ce:{name}={value}")));
        let (detail, event_bus_name) = (self.detail, bus.to_owned());
        Ok(PutEventsRequestEntry {
            source,
            detail_type,
            detail,
            resources,
            time,
            event_bus_name,
            trace_header,
            traceparent,
            tracestate,
            ..Default::default()
        })
    }

    fn take_required(&mut self, name: &str) -> Result<String, String> {
        let value = self.attributes.remove(name).filter(|value| !value.is_empty());
        value.ok_or_else(|| format!("the required attribute `{name}` is missing"))
    }

    /// An event without a trace context gets that of the HTTP request, also as attributes. An invalid one is ignored.
    fn trace_context(&mut self, request: &Request) -> Option<TraceContext> {
        if let Some(traceparent) = self.get(TRACEPARENT) {
            return TraceContext::parse(traceparent, self.get(TRACESTATE).unwrap_or_default());
        }
        let context = trace::of_headers(&request.headers)?;
        for name in [TRACEPARENT, TRACESTATE] {
            if let Some(value) = request.header(name).filter(|value| value.len() <= TRACE_HEADER_LIMIT_CHARS) {
                self.attributes.insert(name.to_owned(), value.to_owned());
            }
        }
        Some(context)
    }
}
