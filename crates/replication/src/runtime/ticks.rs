//! Makes the timers of all groups on a node expire together, so that an idle node wakes once per tick instead of once
//! per tick and group.

use std::sync::OnceLock;
use std::time::Duration;

use openraft::async_runtime::AsyncRuntime;
use openraft::impls::TokioRuntime;

use crate::group::Timing;

type Instant = <TokioRuntime as AsyncRuntime>::Instant;

/// openraft also sleeps for a microsecond between two disk completions. Such a wait must not be extended.
const EXACT_WAIT_LIMIT: Duration = Duration::from_micros(10);

/// Global, because openraft sleeps through a function without a receiver.
static TICKS: OnceLock<Ticks> = OnceLock::new();

/// The times `origin + n * period`.
#[derive(Debug, Clone, Copy)]
struct Ticks {
    origin: Instant,
    period: Duration,
}

impl Ticks {
    /// Uses openraft's own period, so that each group still ticks at that rate.
    fn new(timing: Timing, origin: Instant) -> Self {
        Self { origin, period: Duration::from_millis((timing.heartbeat_ms * 13 / 64).max(1)) }
    }

    /// Replaces the wait for a group's next tick, which is at most one period, by that for the next shared tick. That
    /// can be earlier. Rounding up instead would skip ticks, because openraft counts from the time it was woken.
    fn wake_at(self, deadline: Instant, now: Instant) -> Instant {
        if deadline <= now + EXACT_WAIT_LIMIT || deadline > now + self.period {
            return deadline;
        }
        let since_tick = (now - self.origin).as_nanos() % self.period.as_nanos();
        now + (self.period - Duration::from_nanos(u64::try_from(since_tick).unwrap_or_default()))
    }
}

/// Starts the ticks at `now`, unless they have started.
pub(super) fn align(timing: Timing, now: Instant) {
    TICKS.get_or_init(|| Ticks::new(timing, now));
}

/// Returns when a sleep of openraft ends: at `deadline`, unless ticks are aligned.
pub(super) fn aligned(deadline: Instant, now: Instant) -> Instant {
    TICKS.get().map_or(deadline, |ticks| ticks.wake_at(deadline, now))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD_US: u64 = 30_000;

    #[test]
    fn very_short_and_long_waits_are_exact() {
        let origin: Instant = openraft::Instant::now();
        let (ticks, at) = (Ticks::new(Timing::default(), origin), |us| origin + Duration::from_micros(us));
        for deadline in [35_000, 40_000, 40_001, 70_001, 900_000] {
            assert_eq!(ticks.wake_at(at(deadline), at(40_000)), at(deadline), "{deadline} µs");
        }
    }

    #[test]
    fn group_wakes_at_every_shared_tick_whatever_its_phase() {
        let origin: Instant = openraft::Instant::now();
        let (ticks, at) = (Ticks::new(Timing::default(), origin), |us| origin + Duration::from_micros(us));
        for phase in [0, 300, 1_500, 15_000, 29_900] {
            for late in [0, 1_000, 20_000] {
                for tick in 1..5 {
                    // openraft asks for the first of its own ticks after the time at which it was woken.
                    let now = tick * PERIOD_US + late;
                    let deadline = phase + ((now - phase) / PERIOD_US + 1) * PERIOD_US;
                    let woken = ticks.wake_at(at(deadline), at(now));
                    assert_eq!(woken, at((tick + 1) * PERIOD_US), "phase {phase} µs, {late} µs late");
                }
            }
        }
    }
}
