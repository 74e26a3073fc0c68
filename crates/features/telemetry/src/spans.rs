//! Turns arrivals and attempts into spans, by OpenTelemetry's conventions for messaging.
//!
//! A span names resources and ids. It has nothing of the event's content, and no text from a target.
//!
//! The conventions are those of version 1.44.0. Times have a resolution of one millisecond.

use std::sync::Arc;

use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{self as wire, Status};
use prost::Message as _;

use bascule_model::id::{DeliveryId, EventId};
use bascule_model::name::{AccountId, BusName};
use bascule_model::time::Millis;
use bascule_model::trace::Span;
use bascule_routing::steps::{Arrival, ArrivalResult, Attempted, Reader, Step};
use bascule_statemachine::codec::shard::AttemptResult;
use bascule_view::View;

use crate::otlp::Exporter;
use crate::otlp::messages::{nanos, number, text};

/// The reader that queues spans for this exporter.
#[must_use]
pub fn reader(exporter: &Arc<Exporter>) -> Arc<dyn Reader> {
    Arc::new(Spans(Arc::clone(exporter)))
}

struct Spans(Arc<Exporter>);

impl Reader for Spans {
    fn read(&self, view: &View, step: Step<'_>) {
        let Some(queue) = &self.0.spans else { return };
        match step {
            Step::Arrived(arrival @ Arrival { span: Some(span), .. }) => {
                let owner = Some((arrival.bus.account, view.sharing_accounts()));
                queue.push(owner, span.context.state.len(), Box::new(send(arrival, span)));
            }
            Step::Attempted(attempted @ Attempted { span: Some(span), .. }) => {
                let owner = view.bus_by_uid(attempted.lane.bus).map(|bus| (bus.account, view.sharing_accounts()));
                queue.push(owner, span.context.state.len(), Box::new(process(view, attempted, span)));
            }
            _ => {}
        }
    }
}

/// Copies what the span of an arrival needs, and returns the function that encodes it.
fn send(arrival: &Arrival<'_>, span: &Span) -> impl FnOnce() -> Vec<u8> + Send + use<> {
    let (outcome, rules, error) = match arrival.result {
        ArrivalResult::Stored(stamp) => ("stored", stamp.rules.len(), None),
        ArrivalResult::Unmatched => ("unmatched", 0, None),
        ArrivalResult::Quarantined => ("quarantined", 0, None),
        ArrivalResult::Refused { code, .. } => ("refused", 0, Some(code.to_owned())),
    };
    let operation = Operation {
        span: span.clone(),
        bus: Some((arrival.bus.account, arrival.bus.name.clone())),
        event: arrival.event.id,
        times: (arrival.event.received, arrival.ended),
        error,
    };
    let (origin, request_id) = (arrival.origin.kind(), arrival.origin.request_id.clone());
    move || {
        let mut attributes = vec![
            text(&own("outcome"), outcome),
            text(&own("origin"), snake_case(&format!("{origin:?}"))),
            number(&own("matched_rules"), u32::try_from(rules).unwrap_or(u32::MAX)),
        ];
        attributes.extend((!request_id.is_empty()).then(|| text(&own("request_id"), request_id)));
        operation.encode("send", SpanKind::Producer, attributes)
    }
}

/// Like [`send`], for an attempt.
fn process(view: &View, attempted: &Attempted<'_>, span: &Span) -> impl FnOnce() -> Vec<u8> + Send + use<> {
    let Attempted { lane, event, attempt, .. } = *attempted;
    let (result, nth, http_status) = (attempt.result(), attempt.number, attempt.http_status);
    let started = Millis(attempt.started_ms);
    let mut operation = Operation {
        span: span.clone(),
        bus: view.bus_by_uid(lane.bus).map(|bus| (bus.account, bus.name.clone())),
        event: event.id,
        times: (started, started.plus(attempt.took_ms.into())),
        error: (result != AttemptResult::Delivered).then(|| attempt.code.clone()),
    };
    let rule = view.rule(lane.rule).map(|rule| rule.name.clone());
    let (uid, target, arn) = (lane.uid, lane.target.id.clone(), lane.target.arn.clone());
    move || {
        let outcome = snake_case(&format!("{result:?}"));
        operation.error = operation.error.map(|code| if code.is_empty() { outcome.clone() } else { code });
        let mut attributes = vec![
            text(&own("outcome"), outcome),
            number(&own("attempt"), nth),
            text(&own("delivery_id"), DeliveryId::of(event.arrival, uid).to_string()),
            text(&own("target_arn"), arn.to_string()),
        ];
        attributes.extend(rule.map(|rule| text("messaging.destination.subscription.name", format!("{rule}/{target}"))));
        attributes.extend((http_status != 0).then(|| number("http.response.status_code", http_status)));
        operation.encode("process", SpanKind::Consumer, attributes)
    }
}

/// What both kinds of span have.
struct Operation {
    span: Span,
    /// `None` if the bus was just deleted.
    bus: Option<(AccountId, BusName)>,
    event: EventId,
    times: (Millis, Millis),
    error: Option<String>,
}

impl Operation {
    fn encode(self, operation: &str, kind: SpanKind, mut attributes: Vec<KeyValue>) -> Vec<u8> {
        let Self { span: Span { context, parent }, bus, event, times: (start, end), error } = self;
        attributes.extend([
            text("messaging.system", "bascule"),
            text("messaging.operation.name", operation),
            text("messaging.operation.type", operation),
            text("messaging.message.id", event.to_string()),
            text("cloudevents.event_id", event.to_string()),
        ]);
        let mut name = operation.to_owned();
        if let Some((account, bus)) = bus {
            name = format!("{operation} {bus}");
            attributes
                .extend([text("messaging.destination.name", bus.as_str()), text(&own("account"), account.to_string())]);
        }
        let status = error.is_some().then(|| Status { code: StatusCode::Error.into(), message: String::new() });
        attributes.extend(error.map(|code| text("error.type", code)));
        let span = wire::Span {
            trace_id: context.trace_id.to_vec(),
            span_id: context.span_id.to_vec(),
            trace_state: context.state,
            parent_span_id: parent.map(Vec::from).unwrap_or_default(),
            flags: context.flags.into(),
            name,
            kind: kind.into(),
            start_time_unix_nano: nanos(start),
            end_time_unix_nano: nanos(end).max(nanos(start)),
            attributes,
            status,
            ..wire::Span::default()
        };
        span.encode_to_vec()
    }
}

/// The key of an attribute for which the conventions have none.
fn own(name: &str) -> String {
    format!("bascule.{name}")
}

fn snake_case(name: &str) -> String {
    let mut text = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !text.is_empty() {
            text.push('_');
        }
        text.push(letter.to_ascii_lowercase());
    }
    text
}
