//! Per-node rate limits for calls by certificate identity and for events by bus.

use std::hash::Hash;
use std::time::Duration;

use bascule_model::rate::Buckets;
use bascule_model::time::BootMillis;
use parking_lot::Mutex;

use crate::limits::RATES_LIMIT_KEYS;

/// A rate limiter with one token bucket per key.
pub(super) struct KeyedRateLimiter<K> {
    /// 0 means unlimited.
    per_second: u32,
    buckets: Mutex<Buckets<K>>,
}

impl<K: Eq + Hash> KeyedRateLimiter<K> {
    /// Allows `per_second` for each key; 0 means unlimited.
    pub(super) fn new(per_second: u32) -> Self {
        Self { per_second, buckets: Mutex::new(Buckets::new(RATES_LIMIT_KEYS)) }
    }

    /// Takes `count` out of a key's bucket.
    ///
    /// # Errors
    /// Fails with the time to wait if the bucket has too few tokens.
    pub(super) fn take(&self, key: K, count: u32, now: BootMillis) -> Result<(), Duration> {
        if self.per_second == 0 {
            return Ok(());
        }
        self.buckets.lock().take(key, self.per_second, count, now.0).map_err(Duration::from_micros)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zero_rate_means_unlimited() {
        for (per_second, expected) in [(0, 1_000), (1, 1), (10, 10)] {
            let rates = KeyedRateLimiter::new(per_second);
            let passed = (0..1_000).filter(|_| rates.take("a", 1, BootMillis(5)).is_ok()).count();
            assert_eq!(passed, expected, "{per_second}");
        }
    }
}
