//! Pure flow control for a subscription: credits, reported state and backoff.

use bascule_api::v1::SubscriptionState as State;
use bascule_model::time::BootMillis;

use crate::limits::{
    RECEIVE_LIMIT_MESSAGES, RECEIVE_PAUSE_MS, SUBSCRIBE_LIMIT_CREDITS, SUBSCRIBE_LOOK_INTERVAL_MS,
    SUBSCRIBE_PAUSE_FIRST_MS, SUBSCRIBE_PAUSE_LIMIT_MS,
};

/// The subscription's next action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// Poll for at most `limit` messages.
    Look { limit: u32 },
    /// Report a state change to the client.
    Tell(State),
    /// Wait until the queue may have messages, for at most `ms`.
    Wait { ms: u64 },
    /// Wait for `ms`, even if messages arrive.
    Pause { ms: u64 },
}

/// The result of polling the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Looked {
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
pub(super) struct Flow {
    credits: u32,
    told: State,
    last: Looked,
    failures: u32,
    paused_until: BootMillis,
}

impl Flow {
    /// Creates the state with the client's initial credits.
    pub(super) const fn new(credits: u32) -> Self {
        Self { credits, told: State::Unspecified, last: Looked::Messages(0), failures: 0, paused_until: BootMillis(0) }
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

    /// Records the result of a poll.
    pub(super) fn looked(&mut self, looked: Looked, now: BootMillis) {
        self.last = looked;
        let pause_ms = match looked {
            Looked::Messages(count) => {
                // A poll never requests more messages than there are credits.
                debug_assert!(count <= self.credits, "{count} messages for {} credits", self.credits);
                self.credits = self.credits.saturating_sub(count);
                // Sending messages implies that the stream is active.
                self.told = State::Active;
                0
            }
            Looked::Nothing => 0,
            Looked::NothingYet => RECEIVE_PAUSE_MS,
            Looked::Failed(_) => {
                let doubled = SUBSCRIBE_PAUSE_FIRST_MS.saturating_mul(2_u64.saturating_pow(self.failures));
                doubled.min(SUBSCRIBE_PAUSE_LIMIT_MS)
            }
        };
        self.failures = if matches!(looked, Looked::Failed(_)) { self.failures.saturating_add(1) } else { 0 };
        self.paused_until = BootMillis(now.0.saturating_add(pause_ms));
    }

    /// Records that the queue may have new messages.
    pub(super) fn woken(&mut self) {
        if matches!(self.last, Looked::Nothing | Looked::NothingYet) {
            self.last = Looked::Messages(0);
        }
    }

    /// Returns the next action.
    pub(super) fn next(&mut self, now: BootMillis) -> Step {
        // The first response confirms that the stream has started.
        if self.told == State::Unspecified {
            return self.tell(State::Active);
        }
        let left_ms = self.paused_until.since(now);
        let (state, wait) = match self.last {
            _ if self.credits == 0 => (State::WaitingForCredit, Step::Pause { ms: SUBSCRIBE_LOOK_INTERVAL_MS }),
            Looked::Failed(state) if left_ms > 0 => (state, Step::Pause { ms: left_ms }),
            Looked::NothingYet if left_ms > 0 => (State::WaitingForMessages, Step::Pause { ms: left_ms }),
            Looked::Nothing | Looked::NothingYet => {
                (State::WaitingForMessages, Step::Wait { ms: SUBSCRIBE_LOOK_INTERVAL_MS })
            }
            Looked::Messages(_) | Looked::Failed(_) => {
                return Step::Look { limit: self.credits.min(RECEIVE_LIMIT_MESSAGES) };
            }
        };
        if state == self.told { wait } else { self.tell(state) }
    }

    const fn tell(&mut self, state: State) -> Step {
        self.told = state;
        Step::Tell(state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAIT: Step = Step::Wait { ms: SUBSCRIBE_LOOK_INTERVAL_MS };
    const STARVED: Step = Step::Pause { ms: SUBSCRIBE_LOOK_INTERVAL_MS };

    enum Do {
        Credit(u32),
        Looked(Looked),
        Woken,
        After(u64),
    }

    use Do::{After, Credit, Woken};

    fn look(limit: u32) -> Step {
        Step::Look { limit }
    }

    fn pause(ms: u64) -> Step {
        Step::Pause { ms }
    }

    fn check(what: &str, credits: u32, rows: Vec<(Do, Vec<Step>)>) {
        let (mut flow, mut now) = (Flow::new(credits), BootMillis(1_000));
        assert_eq!(flow.next(now), Step::Tell(State::Active), "{what}");
        for (nth, (done, steps)) in rows.into_iter().enumerate() {
            match done {
                Credit(more) => flow.credit(more).unwrap(),
                Do::Looked(looked) => flow.looked(looked, now),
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
        let got = |count| Do::Looked(Looked::Messages(count));
        let empty = || Do::Looked(Looked::Nothing);
        check(
            "all is used and given again",
            12,
            vec![
                (After(0), vec![look(10), look(10)]),
                (got(10), vec![look(2)]),
                (got(2), vec![Step::Tell(State::WaitingForCredit), STARVED, STARVED]),
                (Woken, vec![STARVED]),
                (After(60_000), vec![STARVED]),
                (Credit(1), vec![look(1)]),
                (got(1), vec![Step::Tell(State::WaitingForCredit), STARVED]),
            ],
        );
        check(
            "the queue is empty, and then not",
            3,
            vec![
                (empty(), vec![Step::Tell(State::WaitingForMessages), WAIT, WAIT]),
                (Credit(2), vec![WAIT]),
                (Woken, vec![look(5)]),
                (got(4), vec![look(1)]),
                (empty(), vec![Step::Tell(State::WaitingForMessages), WAIT]),
            ],
        );
    }

    #[test]
    fn nothing_is_asked_without_a_pause() {
        let failed = |state| Do::Looked(Looked::Failed(state));
        let yet = || Do::Looked(Looked::NothingYet);
        let messages = Step::Tell(State::WaitingForMessages);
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
                (failed(State::NoLeader), vec![Step::Tell(State::NoLeader), pause(250)]),
                (Woken, vec![pause(250)]),
                (After(100), vec![pause(150)]),
                (After(150), vec![look(9)]),
                (failed(State::NoLeader), vec![pause(500)]),
                (After(500), vec![look(9)]),
                (failed(State::KeyUnavailable), vec![Step::Tell(State::KeyUnavailable), pause(1_000)]),
                (failed(State::KeyUnavailable), vec![pause(2_000)]),
                (failed(State::KeyUnavailable), vec![pause(4_000)]),
                (failed(State::KeyUnavailable), vec![pause(4_000)]),
                (After(4_000), vec![look(9)]),
                (Do::Looked(Looked::Messages(1)), vec![look(8)]),
                (failed(State::Overloaded), vec![Step::Tell(State::Overloaded), pause(250)]),
            ],
        );
    }

    #[test]
    fn credits_stay_in_their_bounds() {
        for (at_first, more, expected) in [
            (1, 999, Ok(1_000)),
            (1_000, 1, Err(1_001)),
            (600, 500, Err(1_100)),
            (1, u32::MAX, Err(u64::from(u32::MAX) + 1)),
        ] {
            let mut flow = Flow::new(at_first);
            let given = flow.credit(more).map(|()| flow.credits).map_err(|over| over.value);
            assert_eq!(given, expected, "{at_first} and {more}");
            assert!(flow.credits <= SUBSCRIBE_LIMIT_CREDITS);
        }
        // No sequence of events delivers more messages than the client granted credits.
        let mut flow = Flow::new(7);
        let (mut given, mut handed) = (7_u64, 0_u64);
        for turn in 0..5_000_u64 {
            match flow.next(BootMillis(turn)) {
                Step::Look { limit } => {
                    let count = limit.min(u32::try_from(turn % 11).unwrap());
                    handed += u64::from(count);
                    flow.looked(Looked::Messages(count), BootMillis(turn));
                }
                _ if flow.credit(u32::try_from(turn % 400).unwrap()).is_ok() => given += turn % 400,
                _ => {}
            }
            assert_eq!(given - handed, u64::from(flow.credits));
        }
        assert!(handed > 1_000);
    }
}
