//! Exports spans, metrics and logs to an OpenTelemetry collector (<https://opentelemetry.io/docs/specs/otlp/>).
//!
//! In: spans and log records from any thread, and the node's metrics at an interval.
//! Out: OTLP requests over HTTP or gRPC, one at a time for each signal.
//! Never: making a caller wait, connecting without a configured endpoint, or logging a header's value.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry::metrics::Meter;
use prometheus::proto::MetricFamily;
use tokio::sync::watch;

use bascule_egress::{Egress, Outbound};
use bascule_model::ambient::{Clock, Entropy, TaskKind};
use bascule_model::name::AccountId;
use bascule_model::shares::Accounts;
use bascule_model::time::Millis;
use bascule_model::trace::Sampler;

mod client;
mod counts;
pub mod destination;
mod limits;
pub(crate) mod messages;
mod points;
mod queue;
mod reply;
mod sender;

use counts::Counts;
use destination::{Destination, Signal};
use limits::STOP_LIMIT_MS;
use messages::Envelope;
use queue::Queue;
use sender::Sender;

/// The log target of the exporter's own messages. Exporting them would let a failure cause more to export.
pub const LOG_TARGET: &str = module_path!();

/// A log record for the collector.
#[derive(Debug, Clone)]
pub struct LogRecord {
    /// When it happened.
    pub time: Millis,
    /// Its severity.
    pub level: tracing::Level,
    /// The name of its type, or empty.
    pub event_name: &'static str,
    /// Its text.
    pub body: String,
    /// Its attributes.
    pub attributes: Vec<(&'static str, String)>,
    /// The ids of the trace and the span that it belongs to.
    pub trace: Option<([u8; 16], [u8; 8])>,
}

/// What a node exports, and where to.
#[derive(Debug, Clone, PartialEq)]
pub struct Config {
    /// One for each signal that is exported.
    pub destinations: Vec<Destination>,
    /// Chooses the traces.
    pub sampler: Sampler,
    /// The attributes that describe the node.
    pub resource: BTreeMap<String, String>,
}

/// What the exporter needs from its node.
#[derive(Clone)]
pub struct Ports {
    /// Opens connections and spawns tasks. The exporter applies its own address rules.
    pub outbound: Outbound,
    /// The time.
    pub clock: Arc<dyn Clock>,
    /// Varies the pauses between retries.
    pub entropy: Arc<dyn Entropy>,
    /// Reads the node's metrics. It may block.
    pub gather: Arc<dyn Fn() -> Vec<MetricFamily> + Send + Sync>,
}

/// A node's exporter. The default one exports nothing.
#[derive(Default)]
pub struct Exporter {
    pub(crate) spans: Option<Arc<Queue>>,
    logs: Option<Arc<Queue>>,
    sampler: Option<Sampler>,
    /// Each signal's task holds a receiver until it ends.
    stopping: watch::Sender<bool>,
}

impl Exporter {
    /// Starts one task for each destination.
    #[must_use]
    pub fn start(config: &Config, mut ports: Ports, meter: &Meter) -> Self {
        // The operator chose the collector, so it may be wherever a linked region may be.
        ports.outbound = ports.outbound.with_rules(Egress::for_links());
        let (mut exporter, mut all_counts) = (Self::default(), Vec::new());
        for destination in &config.destinations {
            let (signal, counts) = (destination.signal, Arc::<Counts>::default());
            tracing::info!(signal = signal.name(), collector = destination.endpoint.authority(), "exporting over OTLP");
            all_counts.push((signal, Arc::clone(&counts)));
            let (envelope, stopping) = (Envelope::new(&config.resource), exporter.stopping.subscribe());
            let sender = Sender::new(destination.clone(), envelope, ports.clone(), Arc::clone(&counts), stopping);
            let queue = match signal {
                Signal::Traces => &mut exporter.spans,
                Signal::Logs => &mut exporter.logs,
                Signal::Metrics => {
                    ports.outbound.spawn().spawn(TaskKind::Maintenance, Box::pin(sender.send_metrics()));
                    continue;
                }
            };
            let queue = Arc::clone(queue.insert(Arc::new(Queue::new(destination.batching, counts))));
            ports.outbound.spawn().spawn(TaskKind::Maintenance, Box::pin(sender.send_queue(queue)));
        }
        counts::register(meter, &all_counts);
        exporter.sampler = exporter.spans.is_some().then_some(config.sampler);
        exporter
    }

    /// The sampler, if spans are exported.
    #[must_use]
    pub fn sampler(&self) -> Option<Sampler> {
        self.sampler
    }

    /// Whether an endpoint for logs is configured.
    #[must_use]
    pub fn exports_logs(&self) -> bool {
        self.logs.is_some()
    }

    /// Queues a record, within the share of its owner. It never blocks: one that does not fit is dropped and counted.
    pub fn log(&self, owner: Option<(AccountId, Accounts)>, record: LogRecord) {
        let Some(queue) = &self.logs else { return };
        let attribute_bytes: usize = record.attributes.iter().map(|(key, value)| key.len() + value.len()).sum();
        queue.push(owner, record.body.len() + attribute_bytes, Box::new(move || messages::log(record)));
    }

    /// Tries once to send what is queued, for at most a second.
    pub async fn stop(&self) {
        self.stopping.send_replace(true);
        if tokio::time::timeout(Duration::from_millis(STOP_LIMIT_MS), self.stopping.closed()).await.is_err() {
            tracing::warn!("the OTLP collector did not answer before the node stopped; the last telemetry is lost");
        }
    }
}
