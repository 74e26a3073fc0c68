//! Limits a lane's retries, so that events that keep failing neither flood the target nor delay other events.
//!
//! An event's first retry is free, so it never waits for those of other events. Each later one costs a token. Successes
//! earn tokens, and without any a few retries a second still start. Retries also yield to first attempts, unless
//! retries have been succeeding.

use bascule_model::time::Millis;

/// The tokens of a new lane.
pub(super) const FIRST_TOKENS: u32 = 32;
/// The most tokens that a lane saves, and the most retries that it may start without yielding.
const MOST_TOKENS: u32 = 256;
/// What a successful retry earns. A successful first attempt earns one token.
const RETRY_SUCCESS_TOKENS: u32 = 10;
/// The time between retries while there are no tokens.
pub(super) const SLOW_RETRY_MS: u64 = 250;
/// After this long without a retry, one does not yield. Otherwise a busy lane would never retry.
const TURN_MS: u64 = 5_000;
/// That time is at least this many times what the last failed retry took.
const TURN_FACTOR: u64 = 10;

#[derive(Debug, Clone, Copy)]
pub(super) struct RetryBudget {
    tokens: u32,
    /// How many retries may start without yielding.
    trusted: u32,
    in_flight: usize,
    last_start: Millis,
    next_turn: Millis,
}

impl RetryBudget {
    pub(super) const NEW: Self =
        Self { tokens: FIRST_TOKENS, trusted: 0, in_flight: 0, last_start: Millis(0), next_turn: Millis(0) };

    pub(super) const fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Whether the next retry may use only what first attempts leave.
    pub(super) fn yields(&self, now: Millis) -> bool {
        self.trusted == 0 && (self.in_flight > 0 || now < self.next_turn)
    }

    /// Returns when a retry after `attempts` may start, or `None` until one ends. The lane may have `open_limit` attempts.
    pub(super) fn allows_at(&self, attempts: u32, open_limit: usize) -> Option<Millis> {
        let has_room = self.trusted > 0 || self.in_flight < (open_limit / 2).max(1);
        has_room.then(|| {
            if self.tokens > 0 || self.is_free(attempts, open_limit) {
                Millis(0)
            } else {
                self.last_start.plus(SLOW_RETRY_MS)
            }
        })
    }

    /// Only a few are free at a time, because retries that time out would take the room of new events.
    const fn is_free(&self, attempts: u32, open_limit: usize) -> bool {
        attempts == 1 && self.in_flight <= open_limit / 8
    }

    pub(super) const fn started(&mut self, attempts: u32, open_limit: usize, now: Millis) {
        if !self.is_free(attempts, open_limit) {
            (self.tokens, self.last_start) = (self.tokens.saturating_sub(1), now);
        }
        self.trusted = self.trusted.saturating_sub(1);
        self.in_flight += 1;
    }

    /// Records that a retry is no longer in flight, whatever its outcome.
    pub(super) const fn ended(&mut self) {
        self.in_flight = self.in_flight.saturating_sub(1);
    }

    /// Records an attempt that the target accepted, or refused for good.
    pub(super) fn answered(&mut self, is_retry: bool) {
        let (tokens, trusted) = if is_retry { (RETRY_SUCCESS_TOKENS, 2) } else { (1, 0) };
        self.tokens = (self.tokens + tokens).min(MOST_TOKENS);
        self.trusted = (self.trusted + trusted).min(MOST_TOKENS);
    }

    /// Records a failed retry, which used `cost_ms` of the lane's time.
    pub(super) fn failed(&mut self, cost_ms: u64, now: Millis) {
        self.trusted = 0;
        self.next_turn = now.plus(TURN_MS.max(cost_ms.saturating_mul(TURN_FACTOR)));
    }

    pub(super) const fn refill(&mut self) {
        (self.tokens, self.next_turn) = (MOST_TOKENS, Millis(0));
    }
}
