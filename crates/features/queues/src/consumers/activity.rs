//! Counts the calls of one consumer on one node.

use bascule_model::time::BootMillis;

use super::report::{Identity, Rate, Report};

/// A message counts for less and less in a rate, and for 5 % after three times this.
const RATE_MEMORY_MS: f64 = 20_000.0;
/// A new consumer's first messages are spread over at least this time.
const RATE_SHORTEST_MS: u64 = 5_000;
/// A consumer is active for this long after a call.
const ACTIVE_MS: u64 = 60_000;
/// The same after the end of its subscription, which leaves time to connect again.
const RECONNECT_MS: u64 = 5_000;

/// What a consumer did with some messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Call {
    Receive {
        /// How many had been received before, without a reported error.
        repeats: usize,
        /// Whether one of those has now used up its receives.
        is_last_repeat: bool,
    },
    /// Any change of a visibility timeout.
    Extension,
    Deletion,
    /// It asks to delete a message that it received more than the queue's visibility timeout ago.
    LateDeletion,
    Failure {
        /// Whether the message has moved to the dead-letter queue.
        is_last: bool,
    },
}

/// A count in which older messages weigh less.
#[derive(Debug, Clone, Copy, Default)]
struct Counter {
    weight: f64,
    last: Option<BootMillis>,
}

fn decay(ms: u64) -> f64 {
    (-(ms as f64) / RATE_MEMORY_MS).exp()
}

impl Counter {
    fn weight_at(self, now: BootMillis) -> f64 {
        self.last.map_or(0.0, |last| self.weight * decay(now.since(last)))
    }

    fn add(&mut self, count: usize, now: BootMillis) {
        if count > 0 {
            *self = Self { weight: self.weight_at(now) + count as f64, last: Some(now) };
        }
    }
}

#[derive(Debug, Clone)]
pub(super) struct Activity {
    first_seen: BootMillis,
    last_seen: BootMillis,
    /// Whether the last that was seen of it is the end of a subscription.
    has_left: bool,
    waiting: u32,
    /// Its first receive after the last message that it finished through this node.
    unfinished_since: Option<BootMillis>,
    received: Counter,
    repeated: Counter,
    deleted: Counter,
    failed: Counter,
    last_repeats: Counter,
    last_failures: Counter,
    late_deletions: Counter,
    disconnects: Counter,
    pub(super) may_delete: bool,
    pub(super) right_checked: Option<BootMillis>,
}

impl Activity {
    pub(super) fn new(now: BootMillis) -> Self {
        let [received, repeated, deleted, failed, last_repeats, last_failures, late_deletions, disconnects] =
            [Counter::default(); 8];
        let (first_seen, last_seen, right_checked) = (now, now, None);
        Self {
            first_seen,
            last_seen,
            has_left: false,
            waiting: 0,
            unfinished_since: None,
            received,
            repeated,
            deleted,
            failed,
            last_repeats,
            last_failures,
            late_deletions,
            disconnects,
            may_delete: true,
            right_checked,
        }
    }

    pub(super) fn add(&mut self, call: Call, messages: usize, now: BootMillis) {
        self.last_seen = now;
        self.unfinished_since = match call {
            Call::Receive { .. } => self.unfinished_since.or(Some(now)),
            Call::Extension | Call::LateDeletion => self.unfinished_since,
            Call::Deletion | Call::Failure { .. } => None,
        };
        match call {
            Call::Receive { repeats, is_last_repeat } => {
                self.last_repeats.add(is_last_repeat.into(), now);
                self.received.add(messages, now);
                self.repeated.add(repeats, now);
            }
            Call::Extension => {}
            Call::Deletion => self.deleted.add(messages, now),
            Call::LateDeletion => self.late_deletions.add(1, now),
            Call::Failure { is_last } => {
                self.failed.add(messages, now);
                self.last_failures.add(is_last.into(), now);
            }
        }
    }

    pub(super) const fn start_waiting(&mut self, now: BootMillis) {
        (self.waiting, self.last_seen) = (self.waiting.saturating_add(1), now);
    }

    pub(super) fn stop_waiting(&mut self, is_subscription: bool, now: BootMillis) {
        self.disconnects.add((is_subscription && self.unfinished_since.is_some()).into(), now);
        (self.waiting, self.last_seen, self.has_left) = (self.waiting.saturating_sub(1), now, is_subscription);
    }

    pub(super) const fn is_waiting(&self) -> bool {
        self.waiting > 0
    }

    pub(super) fn idle_ms(&self, now: BootMillis) -> u64 {
        if self.is_waiting() { 0 } else { now.since(self.last_seen) }
    }

    pub(super) fn report(&self, identity: Identity, now: BootMillis) -> Report {
        let counted_ms = RATE_MEMORY_MS * (1.0 - decay(now.since(self.first_seen).max(RATE_SHORTEST_MS)));
        let rate = |counter: Counter| Rate {
            per_second: counter.weight_at(now) * 1_000.0 / counted_ms,
            since_ms: counter.last.map(|last| now.since(last)),
        };
        let idle_ms = self.idle_ms(now);
        Report {
            identity,
            idle_ms,
            is_active: idle_ms < if self.has_left { RECONNECT_MS } else { ACTIVE_MS },
            waiting: self.waiting,
            received: rate(self.received),
            repeated: rate(self.repeated),
            deleted: rate(self.deleted),
            failed: rate(self.failed),
            last_repeats: rate(self.last_repeats),
            last_failures: rate(self.last_failures),
            late_deletions: rate(self.late_deletions),
            disconnects: rate(self.disconnects),
            unfinished_ms: self.unfinished_since.map_or(0, |since| now.since(since)),
            is_delete_denied: !self.may_delete,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_right_soon_after_the_start_and_fades() {
        for (busy_s, idle_s, expected) in [(10, 0, 100.0), (300, 0, 100.0), (300, 60, 5.0), (300, 600, 0.0)] {
            let mut activity = Activity::new(BootMillis(0));
            (1..=busy_s * 100).for_each(|step| activity.add(Call::Deletion, 1, BootMillis(step * 10)));
            let report = activity.report(Identity::default(), BootMillis((busy_s + idle_s) * 1_000));
            assert!((report.deleted.per_second - expected).abs() < 0.5, "{busy_s} {idle_s}: {report:?}");
        }
    }

    #[test]
    fn only_a_subscription_that_ends_with_unfinished_messages_is_a_disconnect() {
        let receive = Call::Receive { repeats: 0, is_last_repeat: false };
        for (last, is_subscription, expected) in
            [(receive, true, true), (receive, false, false), (Call::Deletion, true, false)]
        {
            let mut activity = Activity::new(BootMillis(0));
            activity.add(last, 1, BootMillis(0));
            activity.stop_waiting(is_subscription, BootMillis(1));
            let report = activity.report(Identity::default(), BootMillis(2));
            assert_eq!(report.disconnects.since_ms.is_some(), expected, "{last:?} {is_subscription}");
        }
    }

    #[test]
    fn a_consumer_is_active_while_it_waits_and_for_some_time_after() {
        for (ended_subscription, later_s, expected) in [
            (None, 9_000, true),
            (Some(false), 59, true),
            (Some(false), 60, false),
            (Some(true), 4, true),
            (Some(true), 5, false),
        ] {
            let mut activity = Activity::new(BootMillis(0));
            activity.start_waiting(BootMillis(0));
            ended_subscription.into_iter().for_each(|it| activity.stop_waiting(it, BootMillis(0)));
            let report = activity.report(Identity::default(), BootMillis(later_s * 1_000));
            assert_eq!(report.is_active, expected, "{ended_subscription:?} {later_s}");
        }
    }
}
