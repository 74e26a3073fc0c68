//! Detects that the machine was suspended. The clock that measures leases stops during a suspend, so an expired lease
//! would look valid.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use bascule_model::time::BootMillis;

/// How far the boot clock may gain on the monotonic clock between two checks. They cannot be read at the same instant.
const CLOCK_GAP_LIMIT_MS: u64 = 20;

/// Compares the boot clock with the monotonic clock.
#[derive(Debug)]
pub(super) struct SuspendDetector {
    began: Instant,
    seen: Mutex<LastClockCheck>,
}

#[derive(Debug)]
struct LastClockCheck {
    /// How far the boot clock was ahead at the last check.
    ahead_ms: u64,
    /// When the last suspend was detected, or the start time.
    woke: Instant,
}

impl SuspendDetector {
    /// Creates a detector from the current readings of both clocks.
    pub(super) fn new(boot: BootMillis, now: Instant) -> Self {
        Self { began: now, seen: Mutex::new(LastClockCheck { ahead_ms: boot.0, woke: now }) }
    }

    /// Returns the time since the last detected suspend. Lease confirmations from before then are invalid.
    pub(super) fn awake(&self, boot: BootMillis, now: Instant) -> Duration {
        let since_ms = now.saturating_duration_since(self.began).as_millis();
        let ahead_ms = boot.0.saturating_sub(u64::try_from(since_ms).unwrap_or(u64::MAX));
        let mut seen = self.seen.lock();
        if ahead_ms > seen.ahead_ms + CLOCK_GAP_LIMIT_MS {
            seen.woke = now;
        }
        seen.ahead_ms = ahead_ms;
        now.saturating_duration_since(seen.woke)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_suspend_is_detected_and_is_dated_at_wake_up() {
        let began = Instant::now();
        let sleep = SuspendDetector::new(BootMillis(5_000), began);
        // Monotonic time since startup, the boot clock, and the expected time awake, in milliseconds.
        for (now_ms, boot_ms, expected) in [
            (0, 5_000, 0),
            (100_000, 105_015, 100_000),
            (200_000, 205_000, 200_000),
            (200_001, 206_001, 0),
            (200_500, 206_500, 499),
            (300_000, 306_000, 99_999),
            (300_010, 9_999_999, 0),
        ] {
            let awake = sleep.awake(BootMillis(boot_ms), began + Duration::from_millis(now_ms));
            assert_eq!(awake, Duration::from_millis(expected), "{now_ms} {boot_ms}");
        }
    }
}
