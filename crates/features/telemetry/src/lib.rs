//! Metrics per bus and rule, the delivery log, and spans.
//!
//! In: the steps of events on this node.
//! Out: metrics, log records and OTLP requests.
//! Never: delaying a put or a delivery, or exporting a payload that its bus's owner did not ask for.

mod access;
pub mod delivery_log;
mod handlers;
pub mod metrics;
pub mod otlp;
pub mod process_metrics;
pub mod spans;

bascule_handlers::feature! {
    ListMetrics GetMetricData GetMetricTotals
}
