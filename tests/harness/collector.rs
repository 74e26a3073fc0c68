//! OpenTelemetry collectors: a fake in this process, and the Collector's own receiver.
//!
//! In: OTLP requests over HTTP and gRPC.
//! Out: one [`Item`] for each span, metric point and log record that was accepted.
//! Never: a fixed port, or an address other than loopback.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::Deserialize;

use crate::Outcome;
use crate::wait::{self, WAIT_TIMEOUT};

mod decode;
mod fake;
mod real;

pub use fake::{Behaviour, Fake};
pub use real::Real;

/// The values of `otlp.protocol`.
pub const PROTOCOLS: [&str; 2] = ["http/protobuf", "grpc"];

/// A span, a metric point or a log record. Ids are hexadecimal, and what does not apply is empty.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Item {
    /// `traces`, `metrics` or `logs`.
    pub signal: String,
    /// The name of the span or metric, or the event name of the log record.
    pub name: String,
    /// The kind of the span (`Producer`), the type of the metric (`Sum`), or the severity of the record (`Info`).
    pub kind: String,
    /// The id of the trace.
    pub trace_id: String,
    /// The id of the span.
    pub span_id: String,
    /// The id of the span's parent.
    pub parent_id: String,
    /// Whether the span failed.
    pub is_error: bool,
    /// The value of the point. For a histogram, the sum of its bucket counts.
    pub value: f64,
    /// The text of the log record.
    pub body: String,
    /// Its attributes, as text.
    pub attributes: BTreeMap<String, String>,
    /// The attributes of its sender.
    pub resource: BTreeMap<String, String>,
}

impl Item {
    /// The value of one of its own or its sender's attributes, or an empty string.
    #[must_use]
    pub fn attribute(&self, key: &str) -> &str {
        self.attributes.get(key).or_else(|| self.resource.get(key)).map_or("", String::as_str)
    }
}

/// A running collector.
pub trait Collector: Send + Sync {
    /// Where it listens for one of the [`PROTOCOLS`].
    fn address(&self, protocol: &str) -> SocketAddr;

    /// The first item that it has accepted and that is `wanted`.
    ///
    /// # Errors
    /// Fails if the output of a real collector cannot be read.
    fn find(&self, wanted: &dyn Fn(&Item) -> bool) -> Outcome<Option<Item>>;

    /// The value for `otlp.endpoint`.
    fn endpoint(&self, protocol: &str) -> String {
        format!("http://{}", self.address(protocol))
    }
}

/// Waits until the collector has an item that is `wanted`.
///
/// # Errors
/// Fails on timeout, naming `what`.
pub async fn await_item(collector: &dyn Collector, what: &str, wanted: impl Fn(&Item) -> bool) -> Outcome<Item> {
    wait::until_every(wait::LONG_PAUSE, &format!("the collector gets {what}"), WAIT_TIMEOUT * 3, async || {
        collector.find(&wanted)
    })
    .await
}
