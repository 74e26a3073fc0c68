//! Gives a follower with a slow disk more time to confirm entries.
//!
//! It answers heartbeats at once, but entries only after their sync. If every stream timed out first, the leader would
//! never learn of its progress, and would give up leadership for a stall.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::limits::{SLOW_FOLLOWER_FACTOR_TIMES, SLOW_FOLLOWER_MEMORY_MS};

/// The timeout for the responses of one follower. It outlasts each stream.
pub(super) struct ResponseLimit {
    usual: Duration,
    slow_until: Mutex<Option<Instant>>,
}

impl ResponseLimit {
    pub(super) const fn new(usual: Duration) -> Self {
        Self { usual, slow_until: Mutex::new(None) }
    }

    pub(super) fn at(&self, now: Instant) -> Duration {
        let is_slow = self.slow_until.lock().is_some_and(|until| now < until);
        if is_slow { self.usual * SLOW_FOLLOWER_FACTOR_TIMES } else { self.usual }
    }

    /// Records how long the leader has waited for an outstanding response, whether or not it came.
    pub(super) fn waited(&self, since: Instant, now: Instant) {
        if now - since >= self.usual {
            *self.slow_until.lock() = Some(now + Duration::from_millis(SLOW_FOLLOWER_MEMORY_MS));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_longer_only_for_a_while_after_a_long_wait() {
        let (limit, start) = (ResponseLimit::new(Duration::from_millis(900)), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        limit.waited(at(0), at(899));
        assert_eq!(limit.at(at(900)).as_millis(), 900);
        limit.waited(at(100), at(1_000));
        let later = [1_000, 999 + SLOW_FOLLOWER_MEMORY_MS, 1_000 + SLOW_FOLLOWER_MEMORY_MS];
        assert_eq!(later.map(|ms| limit.at(at(ms)).as_millis()), [2_700, 2_700, 900]);
    }
}
