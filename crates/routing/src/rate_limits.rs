//! Per-node rate limits for calls by certificate identity and for events by bus.

use std::hash::Hash;
use std::time::Duration;

use bascule_model::rate::Buckets;
use bascule_model::time::BootMillis;
use parking_lot::Mutex;

use crate::limits::RATES_LIMIT_KEYS;

/// A rate limiter with one token bucket per key.
#[derive(Debug)]
pub struct KeyedRateLimiter<K> {
    /// 0 means unlimited.
    per_second: u32,
    buckets: Mutex<Buckets<K>>,
}

impl<K: Eq + Hash> KeyedRateLimiter<K> {
    /// Allows `per_second` for each key; 0 means unlimited.
    #[must_use]
    pub fn new(per_second: u32) -> Self {
        Self { per_second, buckets: Mutex::new(Buckets::new(RATES_LIMIT_KEYS)) }
    }

    /// Takes `count` out of a key's bucket.
    ///
    /// # Errors
    /// Fails with the time to wait if the bucket has too few tokens.
    pub fn take(&self, key: K, count: u32, now: BootMillis) -> Result<(), Duration> {
        if self.per_second == 0 {
            return Ok(());
        }
        self.buckets.lock().take(key, self.per_second, count, now.0).map_err(Duration::from_micros)
    }
}

/// The rate limit of each bus, by ARN. Puts and transfers from other regions share it.
#[derive(Debug)]
pub struct BusRates(pub KeyedRateLimiter<String>);

impl BusRates {
    /// Allows `per_second` events on each bus; 0 means unlimited.
    #[must_use]
    pub fn new(per_second: u32) -> Self {
        Self(KeyedRateLimiter::new(per_second))
    }

    /// Takes up to `count` events. If fewer pass, returns their number and the time until the next one can.
    pub fn take_up_to(&self, bus: &str, count: usize, now: BootMillis) -> Option<(usize, Duration)> {
        (0..count).find_map(|passed| self.0.take(bus.to_owned(), 1, now).err().map(|wait| (passed, wait)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_passes_the_rate_of_its_bus_in_part() {
        let rates = BusRates::new(10);
        assert_eq!(rates.take_up_to("a", 4, BootMillis(5)), None);
        assert_eq!(rates.take_up_to("a", 8, BootMillis(5)), Some((6, Duration::from_millis(100))));
    }

    #[test]
    fn zero_rate_means_unlimited() {
        for (per_second, expected) in [(0, 1_000), (1, 1), (10, 10)] {
            let rates = KeyedRateLimiter::new(per_second);
            let passed = (0..1_000).filter(|_| rates.take("a", 1, BootMillis(5)).is_ok()).count();
            assert_eq!(passed, expected, "{per_second}");
        }
    }
}
