//! Reads the node's files again and again at a limited rate, so that damage is found before the data is needed.

use std::collections::BTreeMap;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry::metrics::{Counter, Meter};

use bascule_model::ambient::{Clock, Spawn, TaskKind};
use bascule_model::time::Millis;
use bascule_storage::scrub::{Pace, Verdict};

use crate::config::forms::ScrubConfig;
use crate::limits::{SCRUB_FIRST_PASS_MS, SCRUB_SLEEP_MIN_MS};

/// Reads all files of a part once, on the scrub's thread. It may repair what it finds.
pub type Check = Box<dyn FnMut(&mut Pace<'_>) -> Verdict + Send>;

/// A part of the node's storage. Its name is the label `part` of the metrics.
pub type Part = (&'static str, Check);

/// What the last complete check of a part found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Finding {
    /// When the check ended, or `None` if there was none since the start.
    pub checked: Option<Millis>,
    /// The damage, if any.
    pub damage: Option<String>,
}

/// The findings of all parts, by name. Clones share them.
#[derive(Clone, Default)]
pub struct Findings(Arc<Mutex<BTreeMap<&'static str, Finding>>>);

impl Findings {
    /// Returns the current findings.
    pub fn get(&self) -> BTreeMap<&'static str, Finding> {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<&'static str, Finding>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn record(&self, part: &'static str, verdict: Verdict, now: Millis) {
        let damage = match verdict {
            Verdict::Intact => None,
            Verdict::Damaged(what) => Some(what),
            Verdict::Incomplete => return,
        };
        let before = self.lock().insert(part, Finding { checked: Some(now), damage: damage.clone() });
        match (before.and_then(|before| before.damage), damage) {
            (None, Some(what)) => {
                tracing::error!(part, what, "the scrub found damage; see docs/troubleshooting.md#data-damaged")
            }
            (Some(_), None) => tracing::info!(part, "the damage that the scrub had found is gone"),
            _ => {}
        }
    }

    fn register_metrics(&self, meter: &Meter) {
        type PartGauge = (&'static str, &'static str, fn(&Finding) -> u64);
        const GAUGES: [PartGauge; 2] = [
            ("bascule_scrub_damaged", "1 if the scrub found damage that remains, by `part`.", |it| {
                u64::from(it.damage.is_some())
            }),
            ("bascule_scrub_completed_timestamp_seconds", "When the scrub last checked a `part`; 0 if never.", |it| {
                it.checked.map_or(0, |at| at.0 / 1_000)
            }),
        ];
        for (name, description, value) in GAUGES {
            let findings = self.clone();
            let observe = move |seen: &dyn opentelemetry::metrics::AsyncInstrument<u64>| {
                for (part, finding) in findings.get() {
                    seen.observe(value(&finding), &[KeyValue::new("part", part)]);
                }
            };
            meter.u64_observable_gauge(name).with_description(description).with_callback(observe).build();
        }
    }
}

/// Keeps the scrub running until it is dropped.
pub struct Scrub {
    /// What it has found.
    pub findings: Findings,
    _running: Sender<()>,
}

impl Scrub {
    /// Starts checking `parts` in turn.
    pub fn start(
        config: ScrubConfig,
        parts: Vec<Part>,
        clock: Arc<dyn Clock>,
        meter: &Meter,
        spawn: &dyn Spawn,
    ) -> Self {
        let ((running, stopped), findings) = (mpsc::channel(), Findings::default());
        findings.lock().extend(parts.iter().map(|(name, _)| (*name, Finding::default())));
        findings.register_metrics(meter);
        let read = meter.u64_counter("bascule_scrub_read_bytes").with_description("Bytes read by the scrub.").build();
        read.add(0, &[]);
        if config.bytes_per_second > 0 {
            let worker = Worker { config, stopped, findings: findings.clone(), clock, read };
            spawn.block(TaskKind::Pinned, Box::new(move || worker.run(parts)));
        }
        Self { findings, _running: running }
    }
}

struct Worker {
    config: ScrubConfig,
    stopped: Receiver<()>,
    findings: Findings,
    clock: Arc<dyn Clock>,
    read: Counter<u64>,
}

impl Worker {
    fn run(self, mut parts: Vec<Part>) {
        let mut budget = Budget { bytes_per_second: self.config.bytes_per_second, unpaid_bytes: 0 };
        let mut pace = |bytes: usize| {
            budget.spend(bytes as u64).is_none_or(|(bytes, sleep_ms)| {
                self.read.add(bytes, &[]);
                self.sleep(sleep_ms)
            })
        };
        let mut pause_ms = self.config.pause_ms.min(SCRUB_FIRST_PASS_MS);
        while self.sleep(pause_ms) {
            for (name, check) in &mut parts {
                if !self.sleep(0) {
                    return;
                }
                let verdict = check(&mut pace);
                self.findings.record(name, verdict, self.clock.wall());
            }
            pause_ms = self.config.pause_ms;
        }
    }

    /// Returns `false`, at once, if the scrub must end.
    fn sleep(&self, millis: u64) -> bool {
        self.stopped.recv_timeout(Duration::from_millis(millis)) == Err(RecvTimeoutError::Timeout)
    }
}

/// Turns reads into pauses. The time of the reads is not deducted, so a busy disk slows the scrub down further.
struct Budget {
    bytes_per_second: u64,
    unpaid_bytes: u64,
}

impl Budget {
    /// Returns the bytes since the last pause and the milliseconds to pause for them, once that is worth a pause.
    fn spend(&mut self, bytes: u64) -> Option<(u64, u64)> {
        self.unpaid_bytes += bytes;
        let sleep_ms = (self.unpaid_bytes * 1_000).div_ceil(self.bytes_per_second);
        (sleep_ms >= SCRUB_SLEEP_MIN_MS).then(|| (std::mem::take(&mut self.unpaid_bytes), sleep_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_keep_reads_of_any_size_below_the_rate() {
        for size in [1, 100, 4_096, 5_000_000] {
            let mut budget = Budget { bytes_per_second: 1_000_000, unpaid_bytes: 0 };
            let slept_ms: u64 = (0..5_000_000 / size).filter_map(|_| budget.spend(size)).map(|(_, ms)| ms).sum();
            assert!((4_950..5_300).contains(&slept_ms), "reads of {size} bytes: {slept_ms} ms for 5 MB");
        }
    }

    #[test]
    fn only_a_complete_check_changes_a_finding() {
        let findings = Findings::default();
        for (now, verdict, checked, damage) in [
            (1, Verdict::Damaged("a".to_owned()), 1, Some("a")),
            (2, Verdict::Incomplete, 1, Some("a")),
            (3, Verdict::Intact, 3, None),
        ] {
            findings.record("log", verdict, Millis(now));
            let expected = Finding { checked: Some(Millis(checked)), damage: damage.map(str::to_owned) };
            assert_eq!(findings.get()["log"], expected);
        }
    }
}
