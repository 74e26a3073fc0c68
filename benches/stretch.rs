//! Latency and throughput statistics of one measurement.

use std::time::{Duration, Instant};

use anyhow::ensure;
use bascule_tests::Outcome;
use tokio::task::JoinSet;

/// The sorted latencies of one measurement in microseconds, and its throughput.
pub struct Measurement {
    times_us: Vec<u64>,
    /// Calls per second.
    pub rate: f64,
}

impl Measurement {
    pub fn of(mut times_us: Vec<u64>, took: Duration) -> Outcome<Self> {
        ensure!(!times_us.is_empty(), "nothing was measured");
        times_us.sort_unstable();
        let rate = times_us.len() as f64 / took.as_secs_f64();
        Ok(Self { times_us, rate })
    }

    /// Waits for callers that started at `began`, and merges their latencies.
    pub async fn gather(mut callers: JoinSet<Outcome<Vec<u64>>>, began: Instant) -> Outcome<Self> {
        let mut times = Vec::new();
        while let Some(one) = callers.join_next().await {
            times.extend(one??);
        }
        Self::of(times, began.elapsed())
    }

    /// Returns the latency quantile `share`.
    pub fn at(&self, share: f64) -> f64 {
        let place = ((self.times_us.len() - 1) as f64 * share).round() as usize;
        self.times_us[place.min(self.times_us.len() - 1)] as f64
    }
}
