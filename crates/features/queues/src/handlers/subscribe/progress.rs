//! Tells whether a subscriber keeps up with its messages.
//!
//! Only such a subscriber may get new messages before they become visible. A slow one would take them from idle ones.

use bascule_model::time::BootMillis;

use crate::limits::SUBSCRIBE_KEEP_UP_MS;

/// Times how long the subscriber takes to settle all the messages that it had at some moment.
#[derive(Debug, Default)]
pub(super) struct Progress {
    unsettled: u32,
    /// That moment, and how many of those messages are left.
    timed: Option<(BootMillis, u32)>,
    /// Whether the last such time was short.
    was_fast: bool,
}

impl Progress {
    pub(super) fn sent(&mut self, count: u32, now: BootMillis) {
        self.unsettled = self.unsettled.saturating_add(count);
        self.timed.get_or_insert((now, self.unsettled));
    }

    pub(super) fn settled(&mut self, count: u32, now: BootMillis) {
        self.unsettled = self.unsettled.saturating_sub(count);
        let Some((since, left)) = &mut self.timed else { return };
        *left = left.saturating_sub(count);
        if *left == 0 {
            self.was_fast = now.since(*since) < SUBSCRIBE_KEEP_UP_MS;
            self.timed = (self.unsettled > 0).then_some((now, self.unsettled));
        }
    }

    /// Messages that are not settled within the visibility timeout stop counting.
    pub(super) fn keeps_up(&mut self, now: BootMillis, visibility_ms: u64) -> bool {
        if let Some((since, left)) = self.timed
            && now.since(since) >= visibility_ms.max(SUBSCRIBE_KEEP_UP_MS)
        {
            self.settled(left, now);
        }
        self.was_fast && self.timed.is_none_or(|(since, _)| now.since(since) < SUBSCRIBE_KEEP_UP_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscriber_keeps_up_while_it_settles_its_messages_soon() {
        const SLOW: u64 = SUBSCRIBE_KEEP_UP_MS;
        // Each step: its time, the messages sent and settled, and whether the subscriber then keeps up.
        for (case, steps) in [
            ("nothing settled yet", vec![(0, 0, 0, false), (1, 1, 0, false)]),
            ("fast", vec![(0, 1, 0, false), (1, 0, 1, true), (9_000, 1, 0, true)]),
            ("slow", vec![(0, 1, 0, false), (SLOW, 0, 1, false), (9_000, 1, 0, false)]),
            ("never without messages", vec![(0, 5, 0, false), (SLOW - 1, 5, 5, true), (2 * SLOW - 2, 5, 5, true)]),
            ("it stops", vec![(0, 1, 1, true), (10, 1, 0, true), (10 + SLOW, 0, 0, false)]),
            ("it falls behind", vec![(0, 1, 1, true), (10, 9, 1, true), (10 + SLOW, 0, 7, false)]),
            ("a dropped message", vec![(0, 1, 0, false), (30_000, 0, 0, false), (30_001, 1, 1, true)]),
            ("unknown handles", vec![(0, 0, 9, false), (1, 1, 0, false), (2, 0, 9, true)]),
        ] {
            let mut progress = Progress::default();
            for (ms, sent, settled, expected) in steps {
                if sent > 0 {
                    progress.sent(sent, BootMillis(ms));
                }
                progress.settled(settled, BootMillis(ms));
                assert_eq!(progress.keeps_up(BootMillis(ms), 30_000), expected, "{case}, at {ms} ms");
            }
        }
    }
}
