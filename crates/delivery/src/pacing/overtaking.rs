//! Decides when a lane's newest event starts before its oldest, so that events that time out or always fail do not hold
//! up those behind them.
//!
//! While the oldest events keep failing, the two ends take turns. Each answer to a newest event earns another turn.

use std::collections::BTreeSet;

use bascule_model::uid::Sequence;

use super::breaker::BREAKER_FAILURES;

/// A failure that takes this long holds up other events. It is the shortest timeout of a call.
pub(super) const SLOW_FAILURE_MS: u64 = 100;
/// After this many newest events in a row the oldest one starts, because the target may take it by now.
const MOST_IN_A_ROW: u32 = 64;

/// The turns of a lane's first attempts, or of its retries.
#[derive(Debug, Clone, Default)]
pub(super) struct Overtaking {
    /// Costly failures since the target last answered an event that started in order.
    failures: u32,
    /// How many newest events may start before the next oldest one.
    turns: u32,
    in_a_row: u32,
    /// The attempts in flight that started out of order.
    open: BTreeSet<Sequence>,
}

impl Overtaking {
    pub(super) const fn is_on(&self) -> bool {
        self.failures >= BREAKER_FAILURES
    }

    pub(super) const fn is_turn_of_newest(&self) -> bool {
        self.is_on() && self.turns > 0 && self.in_a_row < MOST_IN_A_ROW
    }

    pub(super) fn started(&mut self, sequence: Sequence, overtakes: bool) {
        if overtakes {
            self.open.insert(sequence);
            (self.turns, self.in_a_row) = (self.turns.saturating_sub(1), self.in_a_row + 1);
        } else {
            (self.turns, self.in_a_row) = (self.turns.max(1), 0);
        }
    }

    /// Records that an attempt is no longer in flight, and whether the target accepted or refused its event.
    pub(super) fn ended(&mut self, sequence: Sequence, is_answered: bool) {
        match (self.open.remove(&sequence), is_answered) {
            (true, true) => self.turns = self.turns.saturating_add(1),
            (false, true) => self.stop(),
            (_, false) => {}
        }
    }

    pub(super) const fn failed(&mut self) {
        self.failures = self.failures.saturating_add(1);
    }

    pub(super) const fn stop(&mut self) {
        (self.failures, self.turns) = (0, 1);
    }
}
