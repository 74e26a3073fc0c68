//! Spaces the updates of all pages on this node, so that together they take a fixed share of its time.
//!
//! What a page costs depends on the cluster's size and traffic, so no fixed interval could promise that.

use parking_lot::Mutex;

use bascule_model::time::BootMillis;

use crate::limits::{UPDATE_INTERVAL_LIMIT_SECONDS, UPDATE_INTERVAL_SECONDS};

/// Each millisecond of an update is followed by this many in which the node starts no other.
/// An update also keeps the other nodes busy, so a cluster of three spends about six times that share of one core.
const PAUSE_FACTOR: u64 = 200;
/// A slower update mostly waits, such as for a node that is down. Other pages must not stop because of that.
const COUNTED_LIMIT_MS: u64 = 50;

/// When the last of the planned updates is due.
#[derive(Default)]
pub(crate) struct Pace(Mutex<u64>);

impl Pace {
    /// Counts an update that has just ended, and returns the seconds until the next one of its page.
    pub(crate) fn plan_next(&self, took_ms: u64, now: BootMillis) -> u32 {
        let mut last_due_ms = self.0.lock();
        let wait_ms = last_due_ms.saturating_sub(now.0) + took_ms.min(COUNTED_LIMIT_MS) * PAUSE_FACTOR;
        let wait_ms = wait_ms.min(u64::from(UPDATE_INTERVAL_LIMIT_SECONDS) * 1_000);
        *last_due_ms = now.0 + wait_ms;
        (wait_ms.div_ceil(1_000) as u32).max(UPDATE_INTERVAL_SECONDS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_update_less_often_as_they_become_more_or_slower() {
        for (pages, took_ms, expected_s) in
            [(1, 10, 5), (2, 10, 5), (20, 5, 20), (7, 20, 28), (1, 5_000, 10), (1_000, 10, 60)]
        {
            let (pace, mut due_s, mut last_s) = (Pace::default(), vec![0_u32; pages], 0);
            for now_s in 0..600 {
                for due in due_s.iter_mut().filter(|due| **due == now_s) {
                    last_s = pace.plan_next(took_ms, BootMillis(u64::from(now_s) * 1_000));
                    *due += last_s;
                }
            }
            assert_eq!(last_s, expected_s, "{pages} pages of {took_ms} ms");
        }
    }
}
