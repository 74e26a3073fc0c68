//! Tracks when this node last heard from a group's leader.

use std::sync::atomic::{AtomicU64, Ordering};

use bascule_model::time::BootMillis;

/// The time of the last contact plus one millisecond, so that zero means never.
#[derive(Debug, Default)]
pub(super) struct LastHeard(AtomicU64);

impl LastHeard {
    /// Records contact at `now`.
    pub(super) fn record(&self, now: BootMillis) {
        self.0.store(now.0.saturating_add(1), Ordering::Release);
    }

    /// Whether the last contact was at most `limit_ms` ago.
    pub(super) fn within(&self, now: BootMillis, limit_ms: u64) -> bool {
        let heard = self.0.load(Ordering::Acquire);
        heard > 0 && now.0.saturating_add(1).saturating_sub(heard) <= limit_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_never_heard_from_is_not_recent() {
        let lately = LastHeard::default();
        assert!(!lately.within(BootMillis(0), 500));
        lately.record(BootMillis(0));
        assert!(lately.within(BootMillis(500), 500) && !lately.within(BootMillis(501), 500));
        lately.record(BootMillis(400));
        assert!(lately.within(BootMillis(900), 500) && lately.within(BootMillis(300), 500));
    }
}
