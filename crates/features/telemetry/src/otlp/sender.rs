//! The task of one signal: sends its batches one after another, retries them, and reports failures.
//!
//! It retries what OTLP defines as temporary: a failed connection, a timeout, the HTTP statuses 429, 502, 503 and 504,
//! and the matching gRPC codes. Queues are in memory, so a crash loses them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{oneshot, watch};

use bascule_model::ambient::TaskKind;
use bascule_model::time::BootMillis;

use super::Ports;
use super::client::Client;
use super::counts::Counts;
use super::destination::Destination;
use super::limits::{CLIENT_AGE_LIMIT_MS, WARNING_INTERVAL_MS};
use super::messages::Envelope;
use super::points;
use super::queue::Queue;
use super::reply::{self, Reply, Verdict};

pub(super) struct Sender {
    destination: Destination,
    envelope: Envelope,
    ports: Ports,
    counts: Arc<Counts>,
    stopping: watch::Receiver<bool>,
    /// The client, and when it was built.
    client: Option<(Client, BootMillis)>,
    /// The calls that have failed since the last success.
    failures: u32,
    /// Whether the log's last word on this signal is that it fails.
    is_failure_logged: bool,
    last_failure_warning: Option<BootMillis>,
    last_partial_warning: Option<BootMillis>,
}

impl Sender {
    pub(super) fn new(
        destination: Destination,
        envelope: Envelope,
        ports: Ports,
        counts: Arc<Counts>,
        stopping: watch::Receiver<bool>,
    ) -> Self {
        Self {
            destination,
            envelope,
            ports,
            counts,
            stopping,
            client: None,
            failures: 0,
            is_failure_logged: false,
            last_failure_warning: None,
            last_partial_warning: None,
        }
    }

    /// Sends spans or log records until the node stops.
    pub(super) async fn send_queue(mut self, queue: Arc<Queue>) {
        let (delay_ms, mut reported, mut last_warning) = (self.destination.batching.delay_ms, 0, None);
        loop {
            if !queue.has_full_batch() {
                tokio::select! {
                    () = queue.filled.notified() => {}
                    () = self.pause(delay_ms) => {}
                }
            }
            let (is_stopping, items) = (self.is_stopping(), queue.take());
            let count = items.len() as u64;
            let is_sent = count > 0 && self.send(items, count).await;
            let dropped = self.counts.queue_full.get() - reported;
            if dropped > 0 && is_due(&mut last_warning, self.ports.clock.boot()) {
                reported += dropped;
                let signal = self.destination.signal.name();
                tracing::warn!(signal, dropped, "telemetry did not fit into the OTLP queue and was dropped");
            }
            if is_stopping && !is_sent {
                return;
            }
        }
    }

    /// Sends the metrics at each interval, and when the node stops.
    pub(super) async fn send_metrics(mut self) {
        let (since, mut last) = (self.ports.clock.wall(), self.ports.clock.boot());
        while !self.is_stopping() {
            let passed_ms = self.ports.clock.boot().since(last);
            self.pause(self.destination.batching.delay_ms.saturating_sub(passed_ms)).await;
            last = self.ports.clock.boot();
            let (done, gathered) = oneshot::channel();
            let (gather, now) = (Arc::clone(&self.ports.gather), self.ports.clock.wall());
            let work = move || drop(done.send(points::batches(&gather(), since, now)));
            self.ports.outbound.spawn().block(TaskKind::Maintenance, Box::new(work));
            let mut is_reachable = true;
            for batch in gathered.await.unwrap_or_default() {
                // The values are cumulative, so the next interval makes up for these.
                match is_reachable {
                    true => is_reachable = self.send(batch.metrics, batch.points).await,
                    false => self.counts.unreachable.add(batch.points),
                }
            }
        }
    }

    fn is_stopping(&self) -> bool {
        *self.stopping.borrow() || self.stopping.has_changed().is_err()
    }

    /// Waits, unless the node stops.
    async fn pause(&mut self, pause_ms: u64) {
        let stopped = async { self.stopping.wait_for(|is_stopping| *is_stopping).await.is_ok() };
        let _ = tokio::time::timeout(Duration::from_millis(pause_ms), stopped).await;
    }

    /// Sends one request with `count` spans, points or records. Returns whether the collector gave a final answer.
    async fn send(&mut self, items: Vec<Vec<u8>>, count: u64) -> bool {
        let (message, began) = (Bytes::from(self.envelope.request(items)), self.ports.clock.boot());
        let limit_ms = self.destination.batching.retry_limit_ms;
        loop {
            let is_last = self.is_stopping();
            let (verdict, reason) = self.call(&message, limit_ms.min(self.destination.timeout_ms)).await;
            let earlier = self.failures;
            self.report(verdict, &reason);
            let rejected = match verdict {
                Verdict::Accepted(rejected) => rejected.min(count),
                Verdict::Refused => count,
                Verdict::Retry(asked_ms) => {
                    let mut random = [0];
                    // Without randomness, the pause is only less varied.
                    let _ = self.ports.entropy.fill(&mut random);
                    let pause_ms = reply::pause_ms(earlier, asked_ms, random[0]);
                    let gives_up = is_last || self.ports.clock.boot().since(began) + pause_ms >= limit_ms;
                    self.counts.unreachable.add(if gives_up { count } else { 0 });
                    // The pause also holds for the next batch.
                    self.pause(pause_ms).await;
                    if gives_up {
                        return false;
                    }
                    continue;
                }
            };
            self.counts.rejected.add(rejected);
            self.counts.exported.add(count - rejected);
            return true;
        }
    }

    /// Keeps the client only after a success, so that corrected files take effect with the next call.
    async fn call(&mut self, message: &Bytes, limit_ms: u64) -> Reply {
        let now = self.ports.clock.boot();
        let (client, built) = match self.client.take().filter(|(_, built)| now.since(*built) < CLIENT_AGE_LIMIT_MS) {
            Some(kept) => kept,
            None => match Client::new(&self.destination, &self.ports.outbound) {
                Ok(client) => (client, now),
                Err(reason) => return (Verdict::Retry(0), reason),
            },
        };
        let (limit, wall) = (Duration::from_millis(limit_ms), self.ports.clock.wall());
        let reply = client.call(&self.destination, message, limit, wall).await;
        self.client = matches!(reply.0, Verdict::Accepted(_)).then_some((client, built));
        reply
    }

    fn report(&mut self, verdict: Verdict, reason: &str) {
        let (signal, collector) = (self.destination.signal.name(), self.destination.endpoint.authority());
        let now = self.ports.clock.boot();
        let Verdict::Accepted(rejected) = verdict else {
            self.failures = self.failures.saturating_add(1);
            self.counts.failed_calls.add(1);
            if is_due(&mut self.last_failure_warning, now) {
                self.is_failure_logged = true;
                tracing::warn!(signal, collector, reason, "cannot export over OTLP; events are not affected");
            }
            return;
        };
        self.failures = 0;
        if std::mem::take(&mut self.is_failure_logged) {
            tracing::info!(signal, collector, "the OTLP export works again");
        }
        if (rejected > 0 || !reason.is_empty()) && is_due(&mut self.last_partial_warning, now) {
            tracing::warn!(signal, collector, rejected, reason, "the OTLP collector reported a partial success");
        }
    }
}

/// Whether to warn again. If so, records the time.
fn is_due(last: &mut Option<BootMillis>, now: BootMillis) -> bool {
    let is_due = last.is_none_or(|last| now.since(last) >= WARNING_INTERVAL_MS);
    if is_due {
        *last = Some(now);
    }
    is_due
}
