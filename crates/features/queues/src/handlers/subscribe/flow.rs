//! Pure flow control for a subscription: credits, reported state and backoff.

use bascule_api::v1::SubscriptionState as State;
use bascule_model::time::BootMillis;

use crate::limits::{
    RECEIVE_PAUSE_MS, SUBSCRIBE_CHECK_INTERVAL_MS, SUBSCRIBE_LIMIT_CREDITS, SUBSCRIBE_PAUSE_FIRST_MS,
    SUBSCRIBE_PAUSE_LIMIT_MS, SUBSCRIBE_WAITING_CREDITS_PART,
};

/// The subscription's next action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FlowAction {
    /// Poll for at most `limit` messages.
    Poll { limit: u32 },
    /// Report a state change to the client.
    Report(State),
    /// Wait until the queue may have messages, for at most `ms`.
    Wait { ms: u64 },
    /// Wait for `ms`, even if messages arrive.
    Pause { ms: u64 },
}

/// The result of polling the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PollResult {
    /// This many messages were received.
    Messages(u32),
    /// No group is expected to have messages.
    Nothing,
    /// No messages, although a group was expected to have some. Its clock may lag, or another consumer was faster.
    NothingYet,
    /// The poll failed for the given reason.
    Failed(State),
}

/// The client granted more credits than the limit allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct OverCredit {
    /// The total number of credits that would result.
    pub(super) value: u64,
}

/// The flow control state of a subscription.
#[derive(Debug)]
pub(super) struct FlowControl {
    credits: u32,
    /// The part of the credits that waiting receives may use.
    reserved: u32,
    reported: State,
    last: PollResult,
    failures: u32,
    paused_until: BootMillis,
}

impl FlowControl {
    /// Creates the state with the client's initial credits.
    pub(super) const fn new(credits: u32) -> Self {
        Self {
            credits,
            reserved: 0,
            reported: State::Unspecified,
            last: PollResult::Messages(0),
            failures: 0,
            paused_until: BootMillis(0),
        }
    }

    /// Adds credits granted by the client.
    ///
    /// # Errors
    /// Fails with [`OverCredit`], changing nothing, if the total would exceed the limit.
    pub(super) fn credit(&mut self, more: u32) -> Result<(), OverCredit> {
        let credits = self.credits.saturating_add(more);
        if credits > SUBSCRIBE_LIMIT_CREDITS {
            return Err(OverCredit { value: u64::from(self.credits) + u64::from(more) });
        }
        self.credits = credits;
        Ok(())
    }

    const fn unreserved(&self) -> u32 {
        self.credits.saturating_sub(self.reserved)
    }

    /// Sets credits aside for a waiting receive. Half stay free for polls, so a backlog in another group keeps moving.
    pub(super) fn reserve(&mut self, most: u32) -> Option<u32> {
        let limit = (self.credits / SUBSCRIBE_WAITING_CREDITS_PART).clamp(1, most.max(1));
        let is_allowed = self.reserved + limit <= self.credits / 2 && !matches!(self.last, PollResult::Failed(_));
        is_allowed.then(|| self.reserved += limit).map(|()| limit)
    }

    /// Frees the credits of a waiting receive that has ended.
    pub(super) const fn release(&mut self, limit: u32) {
        self.reserved = self.reserved.saturating_sub(limit);
    }

    /// Records that a waiting receive got `count` messages. That says nothing about the visible ones.
    pub(super) fn record_waited(&mut self, count: u32) {
        self.credits = self.credits.saturating_sub(count);
        self.reported = State::Active;
        if self.last == PollResult::NothingYet {
            self.last = PollResult::Nothing;
        }
    }

    /// Records the result of a poll.
    pub(super) fn record_poll(&mut self, polled: PollResult, now: BootMillis) {
        self.last = polled;
        let pause_ms = match polled {
            PollResult::Messages(count) => {
                // A poll never requests more messages than there are credits.
                debug_assert!(count <= self.unreserved(), "{count} messages for {} credits", self.unreserved());
                self.credits = self.credits.saturating_sub(count);
                // Sending messages implies that the stream is active.
                self.reported = State::Active;
                0
            }
            PollResult::Nothing => 0,
            PollResult::NothingYet => RECEIVE_PAUSE_MS,
            PollResult::Failed(_) => {
                let doubled = SUBSCRIBE_PAUSE_FIRST_MS.saturating_mul(2_u64.saturating_pow(self.failures));
                doubled.min(SUBSCRIBE_PAUSE_LIMIT_MS)
            }
        };
        self.failures = if matches!(polled, PollResult::Failed(_)) { self.failures.saturating_add(1) } else { 0 };
        self.paused_until = BootMillis(now.0.saturating_add(pause_ms));
    }

    /// Records that the queue may have new messages.
    pub(super) fn woken(&mut self) {
        if matches!(self.last, PollResult::Nothing | PollResult::NothingYet) {
            self.last = PollResult::Messages(0);
        }
    }

    /// Whether the last poll returned messages.
    pub(super) const fn has_found_messages(&self) -> bool {
        matches!(self.last, PollResult::Messages(1..))
    }

    /// Returns the credits, if there are any and the last poll returned messages within a tenth of the visibility
    /// timeout. After a longer pause, a poll could overtake the acks of messages that have become visible again.
    pub(super) fn credits_if_busy(&self, now: BootMillis, visibility_ms: u64) -> Option<u32> {
        let is_busy = self.has_found_messages() && now.since(self.paused_until) < visibility_ms / 10;
        Some(self.unreserved()).filter(|credits| is_busy && *credits > 0)
    }

    /// Returns the next action.
    pub(super) fn next(&mut self, now: BootMillis) -> FlowAction {
        // The first response confirms that the stream has started.
        if self.reported == State::Unspecified {
            return self.report(State::Active);
        }
        let left_ms = self.paused_until.since(now);
        let (state, wait) = match self.last {
            _ if self.credits == 0 => (State::WaitingForCredit, FlowAction::Pause { ms: SUBSCRIBE_CHECK_INTERVAL_MS }),
            // The client owes no credits. A waiting receive soon frees or uses them.
            _ if self.unreserved() == 0 => return FlowAction::Pause { ms: SUBSCRIBE_CHECK_INTERVAL_MS },
            PollResult::Failed(state) if left_ms > 0 => (state, FlowAction::Pause { ms: left_ms }),
            PollResult::NothingYet if left_ms > 0 => (State::WaitingForMessages, FlowAction::Pause { ms: left_ms }),
            PollResult::Nothing | PollResult::NothingYet => {
                (State::WaitingForMessages, FlowAction::Wait { ms: SUBSCRIBE_CHECK_INTERVAL_MS })
            }
            PollResult::Messages(_) | PollResult::Failed(_) => {
                return FlowAction::Poll { limit: self.unreserved() };
            }
        };
        if state == self.reported { wait } else { self.report(state) }
    }

    const fn report(&mut self, state: State) -> FlowAction {
        self.reported = state;
        FlowAction::Report(state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAIT: FlowAction = FlowAction::Wait { ms: SUBSCRIBE_CHECK_INTERVAL_MS };
    const STARVED: FlowAction = FlowAction::Pause { ms: SUBSCRIBE_CHECK_INTERVAL_MS };

    enum Do {
        Credit(u32),
        Looked(PollResult),
        Woken,
        After(u64),
    }

    use Do::{After, Credit, Woken};

    fn look(limit: u32) -> FlowAction {
        FlowAction::Poll { limit }
    }

    fn pause(ms: u64) -> FlowAction {
        FlowAction::Pause { ms }
    }

    fn check(what: &str, credits: u32, rows: Vec<(Do, Vec<FlowAction>)>) {
        let (mut flow, mut now) = (FlowControl::new(credits), BootMillis(1_000));
        assert_eq!(flow.next(now), FlowAction::Report(State::Active), "{what}");
        for (nth, (done, steps)) in rows.into_iter().enumerate() {
            match done {
                Credit(more) => flow.credit(more).unwrap(),
                Do::Looked(polled) => flow.record_poll(polled, now),
                Woken => flow.woken(),
                After(ms) => now = BootMillis(now.0 + ms),
            }
            for step in steps {
                assert_eq!(flow.next(now), step, "{what}, row {nth}");
            }
        }
    }

    #[test]
    fn messages_cost_credits() {
        let got = |count| Do::Looked(PollResult::Messages(count));
        let empty = || Do::Looked(PollResult::Nothing);
        check(
            "all is used and given again",
            12,
            vec![
                (After(0), vec![look(12), look(12)]),
                (got(10), vec![look(2)]),
                (got(2), vec![FlowAction::Report(State::WaitingForCredit), STARVED, STARVED]),
                (Woken, vec![STARVED]),
                (After(60_000), vec![STARVED]),
                (Credit(1), vec![look(1)]),
                (got(1), vec![FlowAction::Report(State::WaitingForCredit), STARVED]),
            ],
        );
        check(
            "the queue is empty, and then not",
            3,
            vec![
                (empty(), vec![FlowAction::Report(State::WaitingForMessages), WAIT, WAIT]),
                (Credit(2), vec![WAIT]),
                (Woken, vec![look(5)]),
                (got(4), vec![look(1)]),
                (empty(), vec![FlowAction::Report(State::WaitingForMessages), WAIT]),
            ],
        );
    }

    #[test]
    fn subscription_never_polls_without_a_pause() {
        let failed = |state| Do::Looked(PollResult::Failed(state));
        let yet = || Do::Looked(PollResult::NothingYet);
        let messages = FlowAction::Report(State::WaitingForMessages);
        check(
            "others were first",
            9,
            vec![
                (yet(), vec![messages, pause(RECEIVE_PAUSE_MS)]),
                (Credit(1), vec![pause(RECEIVE_PAUSE_MS)]),
                (After(RECEIVE_PAUSE_MS), vec![WAIT]),
                (Woken, vec![look(10)]),
                (yet(), vec![pause(RECEIVE_PAUSE_MS)]),
            ],
        );
        check(
            "pauses double to their limit, and begin anew",
            9,
            vec![
                (failed(State::NoLeader), vec![FlowAction::Report(State::NoLeader), pause(250)]),
                (Woken, vec![pause(250)]),
                (After(100), vec![pause(150)]),
                (After(150), vec![look(9)]),
                (failed(State::NoLeader), vec![pause(500)]),
                (After(500), vec![look(9)]),
                (failed(State::KeyUnavailable), vec![FlowAction::Report(State::KeyUnavailable), pause(1_000)]),
                (failed(State::KeyUnavailable), vec![pause(2_000)]),
                (failed(State::KeyUnavailable), vec![pause(4_000)]),
                (failed(State::KeyUnavailable), vec![pause(4_000)]),
                (After(4_000), vec![look(9)]),
                (Do::Looked(PollResult::Messages(1)), vec![look(8)]),
                (failed(State::Overloaded), vec![FlowAction::Report(State::Overloaded), pause(250)]),
            ],
        );
    }

    #[test]
    fn a_stream_is_busy_only_shortly_after_it_got_messages() {
        for (polled, after_ms, visibility_ms, expected) in [
            (PollResult::Messages(4), 2_999, 30_000, Some(5)),
            (PollResult::Messages(4), 3_000, 30_000, None),
            (PollResult::Messages(4), 0, 0, None),
            (PollResult::Messages(9), 0, 30_000, None),
            (PollResult::Nothing, 0, 30_000, None),
        ] {
            let mut flow = FlowControl::new(9);
            flow.record_poll(polled, BootMillis(1_000));
            assert_eq!(
                flow.credits_if_busy(BootMillis(1_000 + after_ms), visibility_ms),
                expected,
                "{polled:?} {after_ms}"
            );
        }
    }

    #[test]
    fn waiting_receives_take_at_most_half_of_the_credits() {
        for (credits, most, expected) in [
            (1, 500, vec![]),
            (3, 500, vec![1]),
            (10, 500, vec![1; 5]),
            (1_000, 500, vec![125; 4]),
            (1_000, 100, vec![100; 5]),
        ] {
            let (mut flow, now) = (FlowControl::new(credits), BootMillis(0));
            assert_eq!(Vec::from_iter(std::iter::from_fn(|| flow.reserve(most))), expected);
            let reserved: u32 = expected.iter().sum();
            assert_eq!([flow.next(now), flow.next(now)], [FlowAction::Report(State::Active), look(credits - reserved)]);
        }
    }

    #[test]
    fn reserved_credits_are_used_or_come_back() {
        let (mut flow, now) = (FlowControl::new(4), BootMillis(0));
        assert_eq!([flow.reserve(9), flow.reserve(9)], [Some(1); 2]);
        flow.record_poll(PollResult::Messages(2), now);
        assert_eq!(flow.next(now), STARVED, "the client is not asked for credits");
        flow.release(1);
        flow.record_waited(1);
        assert_eq!(flow.next(now), STARVED);
        flow.release(1);
        assert_eq!(flow.next(now), look(1));
        flow.credit(9).unwrap();
        flow.record_poll(PollResult::Failed(State::KeyUnavailable), now);
        assert_eq!(flow.reserve(9), None);
    }

    #[test]
    fn credits_stay_in_their_bounds() {
        for (at_first, more, expected) in [
            (1, 999, Ok(1_000)),
            (1_000, 1, Err(1_001)),
            (600, 500, Err(1_100)),
            (1, u32::MAX, Err(u64::from(u32::MAX) + 1)),
        ] {
            let mut flow = FlowControl::new(at_first);
            let given = flow.credit(more).map(|()| flow.credits).map_err(|over| over.value);
            assert_eq!(given, expected, "{at_first} and {more}");
            assert!(flow.credits <= SUBSCRIBE_LIMIT_CREDITS);
        }
        // No sequence of events delivers more messages than the client granted credits.
        let mut flow = FlowControl::new(7);
        let (mut given, mut handed) = (7_u64, 0_u64);
        for turn in 0..5_000_u64 {
            match flow.next(BootMillis(turn)) {
                FlowAction::Poll { limit } => {
                    let count = limit.min(u32::try_from(turn % 11).unwrap());
                    handed += u64::from(count);
                    flow.record_poll(PollResult::Messages(count), BootMillis(turn));
                }
                _ if flow.credit(u32::try_from(turn % 400).unwrap()).is_ok() => given += turn % 400,
                _ => {}
            }
            assert_eq!(given - handed, u64::from(flow.credits));
        }
        assert!(handed > 1_000);
    }
}
