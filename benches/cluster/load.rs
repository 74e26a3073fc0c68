//! Load generators and their latency statistics.

use std::time::{Duration, Instant};

use anyhow::ensure;
use bascule_tests::Outcome;
use tokio::task::JoinSet;

/// The calls of one measurement.
#[derive(Debug, Clone)]
pub struct Calls {
    /// Sorted latencies in microseconds.
    times_us: Vec<u64>,
    /// Events that were acknowledged.
    pub events: u64,
    /// The time from the start until the last response.
    pub took: Duration,
}

impl Calls {
    /// Events per second.
    pub fn rate(&self) -> f64 {
        self.events as f64 / self.took.as_secs_f64()
    }

    /// Returns the latency quantile `share`, in microseconds.
    pub fn at(&self, share: f64) -> f64 {
        let last = self.times_us.len().saturating_sub(1);
        let place = (last as f64 * share).round() as usize;
        self.times_us.get(place.min(last)).map_or(f64::NAN, |time| *time as f64)
    }

    /// Builds the statistics from call latencies.
    ///
    /// # Errors
    /// Fails if there are no latencies.
    pub fn of(mut times_us: Vec<u64>, events: u64, took: Duration) -> Outcome<Self> {
        ensure!(!times_us.is_empty(), "nothing was measured");
        times_us.sort_unstable();
        Ok(Self { times_us, events, took })
    }
}

/// Calls `call` repeatedly from `callers` tasks until `span` has passed. `call` takes the task's number and returns the
/// number of acknowledged events.
///
/// # Errors
/// Fails on the first failed call, since errors would invalidate the measurement.
pub async fn closed<C, F>(callers: usize, span: Duration, call: C) -> Outcome<Calls>
where
    C: Fn(usize) -> F + Clone + Send + 'static,
    F: Future<Output = Outcome<u64>> + Send + 'static,
{
    let began = Instant::now();
    closed_while(callers, move || began.elapsed() < span, call).await
}

/// Like [`closed`], but asks `goes_on` before each call.
///
/// # Errors
/// As [`closed`].
pub async fn closed_while<G, C, F>(callers: usize, goes_on: G, call: C) -> Outcome<Calls>
where
    G: Fn() -> bool + Clone + Send + 'static,
    C: Fn(usize) -> F + Clone + Send + 'static,
    F: Future<Output = Outcome<u64>> + Send + 'static,
{
    let began = Instant::now();
    let mut tasks = JoinSet::new();
    for caller in 0..callers {
        let (goes_on, call) = (goes_on.clone(), call.clone());
        tasks.spawn(async move {
            let (mut times, mut events) = (Vec::new(), 0);
            while goes_on() {
                let at = Instant::now();
                events += call(caller).await?;
                times.push(u64::try_from(at.elapsed().as_micros())?);
            }
            Outcome::Ok((times, events))
        });
    }
    let (mut times, mut events) = (Vec::new(), 0);
    while let Some(done) = tasks.join_next().await {
        let (more, acknowledged) = done??;
        times.extend(more);
        events += acknowledged;
    }
    Calls::of(times, events, began.elapsed())
}

/// Starts `per_second` calls each second for `span`, without waiting for earlier ones, so that a stall does not hide
/// itself by lowering the load. `call` takes the call's number and returns the number of acknowledged events.
///
/// # Errors
/// As [`closed`].
pub async fn paced<F>(per_second: u32, span: Duration, call: impl Fn(usize) -> F) -> Outcome<Calls>
where
    F: Future<Output = Outcome<u64>> + Send + 'static,
{
    let (began, mut tasks) = (Instant::now(), JoinSet::new());
    let mut ticks = tokio::time::interval(Duration::from_secs(1) / per_second);
    for nth in 0..(span.as_secs_f64() * f64::from(per_second)).ceil() as usize {
        ticks.tick().await;
        let (at, call) = (Instant::now(), call(nth));
        tasks.spawn(async move { Outcome::Ok((call.await?, u64::try_from(at.elapsed().as_micros())?)) });
    }
    let (mut times, mut events) = (Vec::new(), 0);
    while let Some(done) = tasks.join_next().await {
        let (acknowledged, time) = done??;
        times.push(time);
        events += acknowledged;
    }
    Calls::of(times, events, began.elapsed())
}
