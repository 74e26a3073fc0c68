//! Passes the daemon's log records to the OTLP exporter, with the same redaction as its log lines.

use std::sync::{Arc, Weak};

use bascule_model::ambient::Clock;
use bascule_telemetry::otlp::{Exporter, LOG_TARGET, LogRecord};
use parking_lot::Mutex;
use serde_json::Value;
use tracing::{Event, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

use crate::telemetry::line::LogFields;

/// The exporter, and the libraries that it connects with. `log` is the target of those that use that crate.
const NOT_EXPORTED: [&str; 5] = [LOG_TARGET, "h2", "hyper", "rustls", "log"];

/// The subscriber lasts as long as the process, but each run of the node has its own exporter.
static EXPORTER: Mutex<Weak<Exporter>> = Mutex::new(Weak::new());

/// Sends later log records to this exporter, for as long as it exists.
pub fn send_logs_to(exporter: &Arc<Exporter>) {
    *EXPORTER.lock() = Arc::downgrade(exporter);
}

/// The layer that does it.
pub(super) struct ExportLayer(pub(super) Arc<dyn Clock>);

impl<S: Subscriber> Layer<S> for ExportLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let (level, target) = (*event.metadata().level(), event.metadata().target());
        let Some(exporter) = EXPORTER.lock().upgrade().filter(|exporter| exporter.exports_logs()) else { return };
        if NOT_EXPORTED.iter().any(|prefix| target.starts_with(prefix)) {
            return;
        }
        let mut fields = LogFields::default();
        event.record(&mut fields);
        let text = |value: Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let mut attributes: Vec<_> = fields.others.into_iter().map(|(name, value)| (name, text(value))).collect();
        attributes.push(("target", target.to_owned()));
        exporter.log(
            None,
            LogRecord { time: self.0.wall(), level, event_name: "", body: fields.message, attributes, trace: None },
        );
    }
}
