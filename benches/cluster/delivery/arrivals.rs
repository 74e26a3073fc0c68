//! Numbers the events that are put, and records when each of them arrives.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::ensure;
use bascule_bench_cluster::load::Calls;
use bascule_tests::Outcome;

/// How long events may be missing while none arrives.
const STALL_LIMIT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The events of the current measurement. Clones share them.
#[derive(Clone, Default)]
pub struct Arrivals(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The number of the first event. Numbers are never used again, so a late repeat cannot pass for a new event.
    first: u64,
    /// When each event was put; `None` once it has arrived.
    put_at: Vec<Option<Instant>>,
    /// For each event, a bit for each copy that has arrived.
    copies: Vec<u16>,
    latencies_us: Vec<u64>,
    last_arrival: Option<Instant>,
    duplicates: u64,
}

impl Arrivals {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the numbers of `count` events that are put now.
    pub fn issue(&self, count: usize) -> Range<u64> {
        let mut state = self.state();
        let issued = state.put_at.len();
        state.put_at.resize(issued + count, Some(Instant::now()));
        state.copies.resize(issued + count, 0);
        let first = state.first + issued as u64;
        first..first + count as u64
    }

    /// Records the arrival of an event. One without a number is ignored.
    pub fn record(&self, body: &[u8]) {
        self.record_copy(body, 0, 1);
    }

    /// Records one of up to 15 copies of an event. The event has arrived with the last of them.
    pub fn record_copy(&self, body: &[u8], nth: usize, copies: usize) {
        let Some(number) = number_in(body) else { return };
        let mut state = self.state();
        let place = number.checked_sub(state.first).map(|place| place as usize);
        let Some(place) = place.filter(|place| state.copies.get(*place).is_some_and(|bits| bits & 1 << nth == 0))
        else {
            state.duplicates += 1;
            return;
        };
        state.copies[place] |= 1 << nth;
        let is_complete = state.copies[place].count_ones() as usize == copies;
        let Some(put_at) = state.put_at[place].take_if(|_| is_complete) else { return };
        let now = Instant::now();
        state.latencies_us.push((now - put_at).as_micros() as u64);
        state.last_arrival = Some(now);
    }

    /// Returns how many different events have arrived.
    pub fn count(&self) -> u64 {
        self.state().latencies_us.len() as u64
    }

    /// Waits until every event has arrived.
    ///
    /// # Errors
    /// Fails if events are missing and none has arrived for [`STALL_LIMIT`].
    pub async fn complete(&self) -> Outcome {
        let issued = self.state().put_at.len() as u64;
        let (mut arrived, mut progress_at) = (self.count(), Instant::now());
        while arrived < issued {
            ensure!(progress_at.elapsed() < STALL_LIMIT, "only {arrived} of {issued} events arrived");
            tokio::time::sleep(POLL_INTERVAL).await;
            if self.count() > arrived {
                (arrived, progress_at) = (self.count(), Instant::now());
            }
        }
        Ok(())
    }

    /// Ends the measurement that started at `began`. Returns the times from put to arrival, and the number of repeats.
    ///
    /// # Errors
    /// Fails if nothing has arrived.
    pub fn take(&self, began: Instant) -> Outcome<(Calls, u64)> {
        let mut state = self.state();
        let next = State { first: state.first + state.put_at.len() as u64, ..State::default() };
        let ended = std::mem::replace(&mut *state, next);
        let (events, took) = (ended.latencies_us.len() as u64, ended.last_arrival.unwrap_or(began) - began);
        Ok((Calls::of(ended.latencies_us, events, took)?, ended.duplicates))
    }
}

/// Finds the number without parsing JSON, because the receiver shares the processors with the servers.
fn number_in(body: &[u8]) -> Option<u64> {
    const KEY: &[u8] = br#""number":"#;
    let rest = &body[body.windows(KEY.len()).position(|window| window == KEY)? + KEY.len()..];
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    str::from_utf8(&rest[..digits]).ok()?.parse().ok()
}
