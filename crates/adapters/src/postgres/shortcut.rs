//! Decides when a fetch may skip the rows of paused keys, which can be millions, instead of reading past them again.
//!
//! This is not a cursor. A row that commits late, among the skipped ones, is found together with any later row of its
//! key, and otherwise by the next full scan.

use std::collections::BTreeSet;
use std::time::Duration;

use bascule_model::time::BootMillis;

/// The pause between full scans is this many times the duration of the last one.
const PAUSE_FACTOR: u64 = 20;
const PAUSE_LIMIT_MS: u64 = 10_000;

/// What the last scan has learned. It no longer holds once a row is released.
pub(super) struct Shortcut {
    /// Up to here, every row that the scan saw is open now, or in one of the groups `paused`.
    position: i64,
    paused: BTreeSet<String>,
    full_scan_due: BootMillis,
}

impl Shortcut {
    pub(super) fn after_full_scan(position: i64, paused: &BTreeSet<String>, took_ms: u64, now: BootMillis) -> Self {
        let pause_ms = took_ms.saturating_mul(PAUSE_FACTOR).min(PAUSE_LIMIT_MS);
        Self { position, paused: paused.clone(), full_scan_due: BootMillis(now.0.saturating_add(pause_ms)) }
    }

    /// Notes a scan that took the shortcut.
    pub(super) fn advanced(self, position: i64, paused: &BTreeSet<String>) -> Self {
        Self { position: position.max(self.position), paused: paused.clone(), ..self }
    }

    /// Returns the position after which a fetch may begin.
    pub(super) fn start(&self, paused: &BTreeSet<String>, now: BootMillis) -> Option<i64> {
        (now < self.full_scan_due && self.paused.is_subset(paused)).then_some(self.position)
    }

    pub(super) fn until_full_scan(&self, now: BootMillis) -> Duration {
        Duration::from_millis(self.full_scan_due.since(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortcut_ends_when_a_group_resumes_or_a_full_scan_is_due() {
        let set = |groups: &str| groups.chars().map(String::from).collect();
        for (took_ms, paused, now, expected) in [
            (10, "ab", 199, Some(9)),
            (10, "abc", 199, Some(9)),
            (10, "ab", 200, None),
            (10, "a", 0, None),
            (10, "", 0, None),
            (0, "ab", 0, None),
            (60_000, "ab", 10_000, None),
        ] {
            let shortcut = Shortcut::after_full_scan(7, &set("a"), took_ms, BootMillis(0));
            let shortcut = shortcut.advanced(9, &set("ab")).advanced(8, &set("ab"));
            assert_eq!(shortcut.start(&set(paused), BootMillis(now)), expected, "{took_ms} {paused} {now}");
        }
    }
}
