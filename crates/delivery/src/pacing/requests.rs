//! Ends a lane's waits, because an operator has asked for that.

use bascule_model::time::Millis;
use bascule_model::uid::Sequence;

use super::LanePacer;
use super::breaker::Breaker;

impl LanePacer {
    /// Ends every wait that failures have caused.
    pub fn retry_now(&mut self) {
        (self.breaker, self.quiet_until) = (Breaker::default(), Millis(0));
        self.budget.refill();
        self.overtaking.stop();
        self.retry_overtaking.stop();
        self.outdated = self.open.keys().copied().collect();
        self.waiting.make_due(Millis(0), |pending| pending.attempts > 0);
    }

    /// Makes one delivery due. If its attempt is in flight and fails, the next one gets no backoff.
    pub fn retry_one(&mut self, sequence: Sequence) {
        (self.breaker, self.quiet_until) = (Breaker::default(), Millis(0));
        self.budget.refill();
        self.outdated.extend(self.open.contains_key(&sequence).then_some(sequence));
        self.set_due(sequence, Millis(0));
    }
}
