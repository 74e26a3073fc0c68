//! Decides when a lane attempts each delivery, using rate and concurrency limits, retries and a circuit breaker.
//!
//! A lane holds the pending deliveries of one target. Retries use exponential backoff with jitter and EventBridge's
//! limits: 24 hours and 185 retries by default
//! (<https://docs.aws.amazon.com/eventbridge/latest/userguide/eb-rule-retry-policy.html>).
//!
//! A forwarder's lane waits as a whole while the other region takes nothing. Its deliveries are due at time zero, so
//! that they start in the order of their events.
//!
//! In: a lane's deliveries and the outcomes of its attempts, each with the current time.
//! Out: the next attempt, and whether a failed one is retried.
//! Never: reads a clock, or drops a delivery without returning it.

mod send_window;

use std::collections::BTreeMap;

use bascule_model::rate::Bucket;
use bascule_model::time::Millis;
use bascule_model::uid::Sequence;

use crate::limits::{FORWARDER_HELD_LIMIT_DELIVERIES, FORWARDER_OPEN_LIMIT_ATTEMPTS};
use crate::pacing::send_window::SendWindow;

/// The wait before the first retry, before jitter.
const FIRST_BACKOFF_MS: u64 = 1_000;
/// The longest wait between retries, before jitter. With this wait, 185 retries take most of a day.
const LONGEST_BACKOFF_MS: u64 = 480_000;
/// Consecutive failed calls with first attempts that open the circuit breaker.
const BREAKER_FAILURES: u32 = 10;
/// The outcomes of one call reach the lane within this time.
const SAME_CALL_MS: u64 = 50;
/// Number of deliveries considered when choosing a probe.
const PROBE_CANDIDATE_DELIVERIES: usize = 64;
/// How long the breaker stays open the first time; each failed probe doubles it.
const BREAKER_FIRST_MS: u64 = 1_000;
/// Maximum time that the breaker stays open.
const BREAKER_LONGEST_MS: u64 = 60_000;
/// Maximum time for which one response can pause a lane.
const QUIET_LONGEST_MS: u64 = 60_000;
/// Delay before retrying after an internal error, before jitter.
const HELD_BACKOFF_MS: u64 = 2_000;
/// Time between the probes of a forwarder, before jitter, which can double it.
const UNREACHABLE_PROBE_MS: u64 = 1_000;
/// Upper limit for `Retry-After`, so that a target cannot postpone a delivery indefinitely.
pub const RETRY_AFTER_LONGEST_MS: u64 = 3_600_000;

const _: () = assert!(FIRST_BACKOFF_MS <= LONGEST_BACKOFF_MS && BREAKER_FIRST_MS <= BREAKER_LONGEST_MS);

/// The limits of a lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LaneLimits {
    /// Maximum deliveries in memory, waiting or in flight. The rest stay on disk.
    pub held: usize,
    /// Maximum concurrent attempts.
    pub open: usize,
    /// Attempts started per second; `None` is unlimited.
    pub rate_per_s: Option<u32>,
    /// Retries after the first attempt.
    pub retries: u32,
    /// Maximum event age for retries, counted from when the event was accepted, or from `resumed` if that is later.
    pub age_ms: u64,
    /// The most attempts that share one call to the target.
    pub batch: usize,
    /// Whether the target is paused, so that no attempt starts and no delivery expires.
    pub paused: bool,
    /// When the target's last pause ended.
    pub resumed: Millis,
    /// Whether the target is a bus in a linked region.
    pub is_forwarder: bool,
}

impl LaneLimits {
    /// The limits of a target with EventBridge's default retry policy.
    #[must_use]
    pub const fn new(held: usize, open: usize) -> Self {
        let (retries, age_ms, resumed) = (185, 24 * 3_600_000, Millis(0));
        Self { held, open, rate_per_s: None, retries, age_ms, batch: 1, paused: false, resumed, is_forwarder: false }
    }

    /// The limits of a forwarder, whose retries are limited only by the age of the event.
    #[must_use]
    pub const fn forwarder(age_ms: u64) -> Self {
        let sizes = Self::new(FORWARDER_HELD_LIMIT_DELIVERIES, FORWARDER_OPEN_LIMIT_ATTEMPTS);
        Self { retries: u32::MAX, age_ms, is_forwarder: true, ..sizes }
    }
}

/// A pending delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PendingDelivery {
    /// The event's sequence.
    pub sequence: Sequence,
    /// When the event was accepted; its age counts from here.
    pub accepted: Millis,
    /// Attempts made before, by this leader or an earlier one.
    pub attempts: u32,
    /// The earliest time of the next attempt.
    pub due: Millis,
    /// Whether a policy denied the last attempt. If so, a permission change makes the delivery due immediately.
    pub refused: bool,
}

/// The lane is at capacity. The caller must add the delivery again later.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the lane is full with {0} deliveries")]
pub struct LaneFull(pub usize);

/// The outcome of an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AttemptReport {
    /// The target accepted the event.
    Delivered,
    /// The attempt failed with a retryable error.
    Failed {
        /// The delay that the target requested with `Retry-After`, if any.
        retry_after_ms: Option<u64>,
        /// How long to pause the whole lane, because the target is throttling calls.
        quiet_ms: u64,
    },
    /// The other region takes no event of this lane now. Does not count as an attempt.
    Unreachable {
        /// The delay that it requested, if any.
        retry_after_ms: Option<u64>,
    },
    /// An internal error prevented the call. This counts neither as an attempt nor as a target failure.
    Held,
    /// A policy denied the call. Does not count as an attempt.
    Forbidden {
        /// Delay before rechecking this delivery. If `None`, it is retried when the lane is allowed again.
        wait_ms: Option<u64>,
    },
    /// The attempt failed permanently.
    Refused,
}

/// The next state of a delivery after an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RetryDecision {
    /// Delivered, and removed from the lane.
    Done,
    /// Stays in the lane for a retry.
    Retry {
        /// Attempts so far.
        attempts: u32,
        /// When the retry is due.
        due: Millis,
    },
    /// Failed permanently, and removed from the lane. The caller writes the dead letter.
    Dead {
        /// Attempts so far.
        attempts: u32,
        /// The retry limit that was reached, or `None` for a permanent rejection.
        exhausted: Option<ExhaustedLimit>,
    },
}

/// The retry limit that was reached, as in EventBridge's `EXHAUSTED_RETRY_CONDITION`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExhaustedLimit {
    /// `MaximumRetryAttempts`.
    Attempts,
    /// `MaximumEventAgeInSeconds`.
    Age,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Breaker {
    Closed { failures: u32 },
    Open { until: Millis, last_ms: u64 },
    Probing { last_ms: u64 },
}

/// A lane's deliveries and when each is due. Memory is bounded by [`LaneLimits::held`].
#[derive(Debug, Clone)]
pub struct LanePacer {
    limits: LaneLimits,
    waiting: BTreeMap<(Millis, Sequence), PendingDelivery>,
    /// An index into `waiting` by sequence number. The first entry is the oldest event.
    dues: BTreeMap<Sequence, Millis>,
    /// The attempts in flight. `due` is when each one started.
    open: BTreeMap<Sequence, PendingDelivery>,
    /// Limits `open` for a forwarder.
    window: SendWindow,
    /// No event ages before this time, because the lane was still working off the backlog of a pause.
    catching_up: Millis,
    breaker: Breaker,
    /// Until when, and how many, further failures count as part of the last failed call.
    failed_call: (Millis, usize),
    /// No attempt starts before this time, because the target asked for a pause.
    quiet_until: Millis,
    /// No attempt starts before this time, because a rate limit shared with other lanes is exhausted.
    hold_until: Millis,
    /// The lane's token bucket.
    rate: Bucket,
}

impl LanePacer {
    /// An empty lane.
    #[must_use]
    pub fn new(limits: LaneLimits) -> Self {
        Self {
            limits,
            waiting: BTreeMap::new(),
            dues: BTreeMap::new(),
            open: BTreeMap::new(),
            window: SendWindow::FIRST,
            breaker: Breaker::Closed { failures: 0 },
            catching_up: Millis(0),
            failed_call: (Millis(0), 0),
            quiet_until: Millis(0),
            hold_until: Millis(0),
            rate: Bucket::default(),
        }
    }

    /// Replaces the limits, keeping all deliveries.
    pub const fn limit(&mut self, limits: LaneLimits) {
        self.limits = limits;
    }

    /// Removes a waiting delivery. Returns false if it is unknown or in flight.
    pub fn forget(&mut self, sequence: Sequence) -> bool {
        self.take(sequence).is_some()
    }

    fn take(&mut self, sequence: Sequence) -> Option<PendingDelivery> {
        let due = self.dues.remove(&sequence)?;
        self.waiting.remove(&(due, sequence))
    }

    /// Iterates over waiting deliveries, latest due time first.
    pub fn waiting_last_first(&self) -> impl Iterator<Item = &PendingDelivery> {
        self.waiting.values().rev()
    }

    /// Removes and returns the oldest waiting delivery if it exceeds the maximum age.
    pub fn expire(&mut self, now: Millis) -> Option<PendingDelivery> {
        if self.expires_at()? > now {
            return None;
        }
        self.take(*self.dues.first_key_value()?.0)
    }

    /// Returns when the oldest waiting delivery expires.
    #[must_use]
    pub fn expires_at(&self) -> Option<Millis> {
        let (sequence, due) = self.dues.first_key_value()?;
        self.expiry_of(self.waiting.get(&(*due, *sequence))?.accepted)
    }

    /// Returns when an event that was accepted at `accepted` becomes too old, or `None` during a pause.
    #[must_use]
    pub fn expiry_of(&self, accepted: Millis) -> Option<Millis> {
        let LaneLimits { paused, resumed, age_ms, .. } = self.limits;
        (!paused).then(|| accepted.max(resumed).max(self.catching_up).plus(age_ms + 1))
    }

    /// Restarts all ages at `at` if the event that was accepted at `accepted` has waited through a pause. The backlog of
    /// a pause can take longer to deliver than the maximum age.
    pub fn catch_up(&mut self, accepted: Millis, at: Millis) {
        if accepted < self.limits.resumed {
            self.catching_up = self.catching_up.max(at);
        }
    }

    /// Adds a delivery, unless it is already in the lane.
    ///
    /// # Errors
    /// Fails if the lane has reached [`LaneLimits::held`].
    pub fn accept(&mut self, pending: PendingDelivery) -> Result<(), LaneFull> {
        if self.open.contains_key(&pending.sequence) || self.dues.contains_key(&pending.sequence) {
            return Ok(());
        }
        if self.held() >= self.limits.held {
            return Err(LaneFull(self.held()));
        }
        let is_in_order = self.limits.is_forwarder && pending.due <= pending.accepted;
        self.wait(if is_in_order { PendingDelivery { due: Millis(0), ..pending } } else { pending });
        Ok(())
    }

    /// Returns the number of deliveries that are waiting or in flight.
    #[must_use]
    pub fn held(&self) -> usize {
        self.waiting.len() + self.open.len()
    }

    /// Whether the lane has no pacing state to keep: no failures, no pause and a full token bucket.
    #[must_use]
    pub fn is_at_rest(&self, now: Millis) -> bool {
        matches!(self.breaker, Breaker::Closed { failures: 0 }) && self.quiet_until <= now && self.rate.is_full(now.0)
    }

    /// Whether the circuit breaker lets only probes through.
    #[must_use]
    pub const fn is_breaker_open(&self) -> bool {
        !matches!(self.breaker, Breaker::Closed { .. })
    }

    /// Whether the breaker is closed and the target has not requested a pause.
    #[must_use]
    pub fn is_flowing(&self, now: Millis) -> bool {
        matches!(self.breaker, Breaker::Closed { .. }) && self.quiet_until <= now
    }

    /// Starts the next due attempt, if any. The caller must report its outcome.
    pub fn next(&mut self, now: Millis) -> Option<PendingDelivery> {
        if self.start_at(now)? > now {
            return None;
        }
        let mut pending = self.take(self.first(now)?)?;
        pending.attempts = pending.attempts.saturating_add(1);
        pending.refused = false;
        self.open.insert(pending.sequence, PendingDelivery { due: now, ..pending });
        if let Breaker::Open { last_ms, .. } = self.breaker {
            self.breaker = Breaker::Probing { last_ms };
        }
        if let Some(rate_per_s) = self.limits.rate_per_s {
            // `start_at` has already checked that a token is available.
            let _ = self.rate.take(rate_per_s, 1, now.0);
        }
        Some(pending)
    }

    /// Returns when [`LanePacer::next`] can next start an attempt, or `None` until a delivery is added or reported.
    #[must_use]
    pub fn wake_at(&self, now: Millis) -> Option<Millis> {
        self.start_at(now)
    }

    /// Records an attempt's outcome, using 64 random bits for jitter. Returns `None` if that attempt is not in flight.
    pub fn report(
        &mut self,
        sequence: Sequence,
        report: AttemptReport,
        now: Millis,
        random_value: u64,
    ) -> Option<RetryDecision> {
        let pending = self.open.remove(&sequence)?;
        if matches!(report, AttemptReport::Delivered | AttemptReport::Refused | AttemptReport::Failed { .. }) {
            self.window.answered(now.since(pending.due), self.open.len() + 1);
        }
        Some(match report {
            AttemptReport::Delivered => {
                self.breaker = Breaker::Closed { failures: 0 };
                self.catch_up(pending.accepted, now);
                RetryDecision::Done
            }
            AttemptReport::Refused => {
                // The target is responding, and may well accept other events.
                self.breaker = Breaker::Closed { failures: 0 };
                RetryDecision::Dead { attempts: pending.attempts, exhausted: None }
            }
            AttemptReport::Failed { retry_after_ms, quiet_ms } => {
                self.quiet_until = self.quiet_until.max(now.plus(quiet_ms.min(QUIET_LONGEST_MS)));
                self.failed(pending, retry_after_ms, now, random_value)
            }
            AttemptReport::Unreachable { retry_after_ms } => {
                let usual_ms = UNREACHABLE_PROBE_MS + random_value % UNREACHABLE_PROBE_MS;
                self.unreachable(pending, retry_after_ms.map_or(usual_ms, |asked_ms| asked_ms.min(usual_ms)), now)
            }
            AttemptReport::Held => self.held_up(pending, now, random_value),
            AttemptReport::Forbidden { wait_ms } => self.forbidden(pending, wait_ms, now),
        })
    }

    fn failed(
        &mut self,
        mut pending: PendingDelivery,
        retry_after_ms: Option<u64>,
        now: Millis,
        random_value: u64,
    ) -> RetryDecision {
        self.trip(now, pending.attempts);
        let asked_ms = retry_after_ms.unwrap_or(0).min(RETRY_AFTER_LONGEST_MS);
        pending.due = now.plus(backoff_ms(pending.attempts, random_value).max(asked_ms));
        let exhausted = if pending.attempts > self.limits.retries {
            Some(ExhaustedLimit::Attempts)
        } else if self.expiry_of(pending.accepted).is_some_and(|at| at <= pending.due) {
            // The retry would exceed the maximum age, so give up now.
            Some(ExhaustedLimit::Age)
        } else {
            None
        };
        if exhausted.is_some() {
            return RetryDecision::Dead { attempts: pending.attempts, exhausted };
        }
        self.wait(pending);
        RetryDecision::Retry { attempts: pending.attempts, due: pending.due }
    }

    /// Makes the whole lane wait. The delivery keeps its place, so the oldest one is the next probe.
    fn unreachable(&mut self, pending: PendingDelivery, wait_ms: u64, now: Millis) -> RetryDecision {
        self.window.failed(now.since(pending.due));
        if !matches!(self.breaker, Breaker::Open { .. }) {
            self.breaker = Breaker::Open { until: now.plus(wait_ms), last_ms: BREAKER_FIRST_MS };
        }
        let (attempts, due) = (pending.attempts.saturating_sub(1), Millis(0));
        self.wait(PendingDelivery { attempts, due, ..pending });
        RetryDecision::Retry { attempts, due }
    }

    fn held_up(&mut self, mut pending: PendingDelivery, now: Millis, random_value: u64) -> RetryDecision {
        if let Breaker::Probing { last_ms } = self.breaker {
            // The probe never reached the target, so another one is needed.
            self.breaker = Breaker::Open { until: now.plus(HELD_BACKOFF_MS), last_ms };
        }
        pending.attempts = pending.attempts.saturating_sub(1);
        pending.due = now.plus(HELD_BACKOFF_MS + random_value % HELD_BACKOFF_MS);
        self.wait(pending);
        RetryDecision::Retry { attempts: pending.attempts, due: pending.due }
    }

    fn forbidden(&mut self, mut pending: PendingDelivery, wait_ms: Option<u64>, now: Millis) -> RetryDecision {
        if let Breaker::Probing { last_ms } = self.breaker {
            // The probe never reached the target, so another one is needed.
            self.breaker = Breaker::Open { until: now, last_ms };
        }
        pending.attempts = pending.attempts.saturating_sub(1);
        let at_once = if self.limits.is_forwarder { Millis(0) } else { now };
        pending.due = wait_ms.map_or(at_once, |wait_ms| now.plus(wait_ms));
        pending.refused = wait_ms.is_some();
        self.wait(pending);
        RetryDecision::Retry { attempts: pending.attempts, due: pending.due }
    }

    /// Makes all denied deliveries due now.
    pub fn retry_denied(&mut self, now: Millis) {
        let refused = self.waiting.values().filter(|pending| pending.refused && pending.due > now);
        for pending in refused.copied().collect::<Vec<_>>() {
            self.take(pending.sequence);
            self.wait(PendingDelivery { due: now, ..pending });
        }
    }

    /// Blocks attempts before `until`, because other lanes have used up a shared rate limit.
    pub fn hold(&mut self, until: Millis) {
        self.hold_until = self.hold_until.max(until);
    }

    /// Returns the number of attempts in flight.
    #[must_use]
    pub fn open(&self) -> usize {
        self.open.len()
    }

    /// Returns how many attempts may be in flight now.
    #[must_use]
    pub fn open_limit(&self) -> usize {
        if self.limits.is_forwarder { self.limits.open.min(self.window.0) } else { self.limits.open }
    }

    fn wait(&mut self, pending: PendingDelivery) {
        self.dues.insert(pending.sequence, pending.due);
        self.waiting.insert((pending.due, pending.sequence), pending);
    }

    /// Picks the earliest due delivery. For a probe, prefers one near the front that has not failed before.
    fn first(&self, now: Millis) -> Option<Sequence> {
        let looked = if matches!(self.breaker, Breaker::Open { .. }) { PROBE_CANDIDATE_DELIVERIES } else { 1 };
        let due = self.waiting.values().take(looked).take_while(|pending| pending.due <= now);
        due.min_by_key(|pending| (pending.attempts > 0, pending.due, pending.sequence)).map(|pending| pending.sequence)
    }

    fn trip(&mut self, now: Millis, attempts: u32) {
        if self.limits.is_forwarder {
            // The other region has refused this one event, so the link works.
            self.breaker = Breaker::Closed { failures: 0 };
            return;
        }
        if matches!(self.breaker, Breaker::Closed { .. }) && attempts <= 1 {
            // A failed batch is one failure of the target, however many events it had.
            let (until, left) = self.failed_call;
            if now < until && left > 0 {
                self.failed_call = (until, left - 1);
                return;
            }
            self.failed_call = (now.plus(SAME_CALL_MS), self.limits.batch.saturating_sub(1));
        }
        self.breaker = match self.breaker {
            // Count only first attempts: repeated failures may be caused by the event rather than the target.
            closed @ Breaker::Closed { .. } if attempts > 1 => closed,
            Breaker::Closed { failures } if failures + 1 < BREAKER_FAILURES => {
                Breaker::Closed { failures: failures + 1 }
            }
            Breaker::Closed { .. } => Breaker::Open { until: now.plus(BREAKER_FIRST_MS), last_ms: BREAKER_FIRST_MS },
            // Ignore attempts that were already in flight when the breaker opened.
            open @ Breaker::Open { .. } => open,
            Breaker::Probing { last_ms } => {
                let next_ms = (last_ms * 2).min(BREAKER_LONGEST_MS);
                Breaker::Open { until: now.plus(next_ms), last_ms: next_ms }
            }
        };
    }

    /// Returns when the next attempt can start, or `None` if nothing is waiting or no more may be in flight.
    fn start_at(&self, now: Millis) -> Option<Millis> {
        let ((due, _), _) = self.waiting.first_key_value()?;
        if self.limits.paused || self.open.len() >= self.open_limit() {
            return None;
        }
        let breaker = match self.breaker {
            Breaker::Closed { .. } => Millis(0),
            Breaker::Open { until, .. } => until,
            Breaker::Probing { .. } => return None,
        };
        let wait_us = self.limits.rate_per_s.map_or(0, |rate| self.rate.wait_us(rate, 1, now.0));
        let rate = now.plus(wait_us.div_ceil(1_000));
        Some((*due).max(breaker).max(self.quiet_until).max(self.hold_until).max(rate))
    }
}

/// Returns the capped exponential backoff after `attempts` attempts, with jitter between half and all of it.
fn backoff_ms(attempts: u32, random_value: u64) -> u64 {
    let doublings = attempts.saturating_sub(1).min(32);
    let whole_ms = (FIRST_BACKOFF_MS << doublings).min(LONGEST_BACKOFF_MS);
    let half_ms = whole_ms / 2;
    half_ms + random_value % (whole_ms - half_ms + 1)
}

#[cfg(test)]
mod tests;
