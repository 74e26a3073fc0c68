//! Randomness and time for tests: the `model::ambient` ports and a seeded generator.

use std::env;
use std::io::{self, Write};
use std::time::{SystemTime, UNIX_EPOCH};

use bascule_model::ambient::{Clock, Entropy, NoEntropy};
use bascule_model::time::{BootMillis, Millis};

/// The environment variable that sets the seed of a randomized test.
pub const SEED_ENV: &str = "BASCULE_SEED";

/// The system's randomness and clock.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemAmbient;

impl Entropy for SystemAmbient {
    fn fill(&self, buffer: &mut [u8]) -> Result<(), NoEntropy> {
        let mut done = 0;
        while done < buffer.len() {
            let flags = rustix::rand::GetRandomFlags::empty();
            done += rustix::rand::getrandom(&mut buffer[done..], flags).map_err(|_| NoEntropy)?;
        }
        Ok(())
    }
}

impl Clock for SystemAmbient {
    fn wall(&self) -> Millis {
        Millis(now_ms())
    }

    fn boot(&self) -> BootMillis {
        BootMillis(now_ms())
    }
}

/// Milliseconds since 1970.
#[must_use]
pub fn now_ms() -> u64 {
    now_us() / 1_000
}

/// Microseconds since 1970.
#[must_use]
pub fn now_us() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
}

/// Seconds since 1970, for certificates.
#[must_use]
pub fn now_s() -> i64 {
    i64::try_from(now_ms() / 1_000).unwrap_or(i64::MAX)
}

/// A seeded random number generator (SplitMix64).
#[derive(Debug, Clone)]
pub struct TestRng(u64);

impl TestRng {
    /// Seeds from `BASCULE_SEED`, and prints the seed so that a failure can be reproduced. Without that variable, only
    /// a long run draws a new seed, so that the same commit always gets the same result.
    #[must_use]
    pub fn from_env(test: &str) -> Self {
        let given = env::var(SEED_ENV).ok().and_then(|text| text.parse().ok());
        let seed = given.or_else(|| (!crate::is_long()).then_some(1)).unwrap_or_else(|| {
            let mut bytes = [0; 8];
            // If this fails the seed is zero, which is fine.
            let _ = SystemAmbient.fill(&mut bytes);
            u64::from_le_bytes(bytes)
        });
        let _ = io::stderr().write_all(format!("{test}: {SEED_ENV}={seed}\n").as_bytes());
        Self(seed)
    }

    /// Creates a generator with the given seed.
    #[must_use]
    pub const fn seeded(seed: u64) -> Self {
        Self(seed)
    }

    /// The next number.
    pub const fn draw(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number below `limit`, which must not be zero.
    pub const fn below(&mut self, limit: u64) -> u64 {
        self.draw() % limit
    }

    /// Returns `count` random bytes.
    pub fn bytes(&mut self, count: usize) -> Vec<u8> {
        (0..count).map(|_| self.draw().to_le_bytes()[0]).collect()
    }
}
