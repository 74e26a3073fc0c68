//! Decides how many events a log entry should wait for.
//!
//! Callers that were just answered usually send their next put at once. Waiting for them makes one large entry instead
//! of several small ones, and each entry costs a sync and a round trip on every replica.
//!
//! The wait is short, because a longer one adds latency and no measurable throughput.

use crate::limits::{BATCH_WAIT_MIN_CALLS, BATCH_WAIT_MIN_EVENTS};

/// A number of puts and of the events in them.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Load {
    pub(crate) calls: usize,
    pub(crate) events: usize,
}

/// Returns the number of events to wait for, given the entry that was just answered and the calls that were queued
/// behind it. Zero means that too few puts are open to wait.
pub(crate) const fn events_wanted(answered: Load, queued: Load) -> usize {
    let open = answered.events + queued.events;
    if answered.calls + queued.calls < BATCH_WAIT_MIN_CALLS || open < BATCH_WAIT_MIN_EVENTS {
        return 0;
    }
    // Not all of them: some callers are done.
    open - open / 8
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_only_while_many_puts_are_open() {
        for (case, answered, queued, wanted) in [
            ("idle", (0, 0), (0, 0), 0),
            ("one caller", (1, 1), (0, 0), 0),
            ("two callers with batches", (1, 10), (1, 10), 0),
            ("a few callers", (4, 4), (4, 4), 0),
            ("many callers", (30, 30), (10, 10), 35),
            ("several callers with batches", (4, 40), (1, 10), 44),
        ] {
            let load = |(calls, events)| Load { calls, events };
            assert_eq!(events_wanted(load(answered), load(queued)), wanted, "{case}");
        }
    }
}
