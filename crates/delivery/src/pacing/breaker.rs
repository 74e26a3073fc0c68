//! The circuit breaker, which makes a whole lane wait while its target is down.
//!
//! Failed attempts alone never open it, because their events may be the cause. They only ask for a check of the target,
//! which sends no event.
//!
//! No status code and no count of failures tells a dead server from one tenant's broken path. So every event gets a
//! first attempt, which is never more load than a healthy target has, and only retries have a budget.

use bascule_model::time::Millis;

/// Consecutive failed attempts after which the target is checked.
pub(super) const BREAKER_FAILURES: u32 = 10;
/// How long the breaker stays open the first time; each failed probe doubles it.
pub(super) const BREAKER_FIRST_MS: u64 = 1_000;
/// Maximum time that the breaker stays open.
pub(super) const BREAKER_LONGEST_MS: u64 = 60_000;
/// The pause between the checks of a target that is down.
const DOWN_CHECK_MS: u64 = 5_000;
/// The pause between the checks of a target that is up, but whose events fail.
const UP_CHECK_MS: u64 = 30_000;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum State {
    #[default]
    Closed,
    Open {
        until: Millis,
        last_ms: u64,
    },
    Probing {
        last_ms: u64,
    },
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Breaker {
    state: State,
    /// Failed attempts since the target last accepted or refused an event.
    failures: u32,
    /// How many of those were first attempts.
    first_failures: u32,
    next_check: Millis,
}

impl Breaker {
    pub(super) fn is_open(&self) -> bool {
        self.state != State::Closed
    }

    pub(super) fn is_at_rest(&self) -> bool {
        !self.is_open() && self.failures == 0
    }

    /// Whether every new event has failed lately, and not only events that failed before.
    pub(super) const fn all_events_fail(&self) -> bool {
        self.first_failures >= BREAKER_FAILURES
    }

    /// Returns when an attempt may start, or `None` while a probe is in flight.
    pub(super) const fn allows_at(&self) -> Option<Millis> {
        match self.state {
            State::Closed => Some(Millis(0)),
            State::Open { until, .. } => Some(until),
            State::Probing { .. } => None,
        }
    }

    pub(super) const fn started(&mut self) {
        if let State::Open { last_ms, .. } = self.state {
            self.state = State::Probing { last_ms };
        }
    }

    pub(super) fn close(&mut self) {
        *self = Self { next_check: self.next_check, ..Self::default() };
    }

    pub(super) fn failed(&mut self, is_first_attempt: bool, now: Millis) {
        self.failures = self.failures.saturating_add(1);
        self.first_failures = self.first_failures.saturating_add(is_first_attempt.into());
        if let State::Probing { last_ms } = self.state {
            let last_ms = (last_ms * 2).min(BREAKER_LONGEST_MS);
            self.state = State::Open { until: now.plus(last_ms), last_ms };
        }
    }

    /// Records an attempt that never reached the target. If it was the probe, another one follows at `until`.
    pub(super) const fn not_sent(&mut self, until: Millis) {
        if let State::Probing { last_ms } = self.state {
            self.state = State::Open { until, last_ms };
        }
    }

    /// Opens the breaker, unless it is already waiting.
    pub(super) const fn open(&mut self, until: Millis) {
        if !matches!(self.state, State::Open { .. }) {
            self.state = State::Open { until, last_ms: BREAKER_FIRST_MS };
        }
    }

    /// Returns when the target should be checked, if its attempts keep failing.
    pub(super) fn check_at(&self) -> Option<Millis> {
        (self.failures >= BREAKER_FAILURES).then_some(self.next_check)
    }

    /// Records the result of a check, unless the target has answered an event since it began.
    pub(super) fn checked(&mut self, is_down: bool, now: Millis) {
        if self.check_at().is_none() {
            return;
        }
        self.next_check = now.plus(if is_down { DOWN_CHECK_MS } else { UP_CHECK_MS });
        match (is_down, self.is_open()) {
            (true, false) => self.open(now.plus(BREAKER_FIRST_MS)),
            (false, true) => *self = Self::default(),
            _ => {}
        }
    }
}
