//! Limits the messages that wait for a silent part of a service: one broker, subject or routing key.
//!
//! A target has a limited number of open attempts. Without this, those of the silent part would soon be all of them.
//! A postponed message uses none of its retries. Slow messages that all have different subjects or keys can still fill
//! the target's open attempts.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use bascule_model::ambient::Clock;
use bascule_model::time::BootMillis;
use bascule_targets::outcome::AttemptOutcome;

/// A part is silent when it has had messages for this long, and answered none.
pub const SILENCE_MS: u64 = 1_000;
/// The messages that may wait for a silent part. Beyond these, one per second finds out whether it answers again.
const SILENT_LIMIT_MESSAGES: usize = 16;
/// The parts whose timeouts are remembered while no message waits for them.
const REMEMBERED_LIMIT_PARTS: usize = 1_024;

/// The parts that have open messages, or whose last message timed out.
pub struct Stalls {
    clock: Arc<dyn Clock>,
    parts: Mutex<HashMap<Arc<str>, Part>>,
}

struct Part {
    open: usize,
    /// Its last answer, or when `open` last rose from zero.
    since: BootMillis,
    admitted: BootMillis,
    /// How long it took for its last answer. A part that is always slow is not silent.
    usual_ms: u64,
    /// Whether a message has timed out since its last answer.
    has_timed_out: bool,
}

impl Part {
    /// The outcome of a message that may not wait. It was not sent, so it must not use up a retry.
    fn refusal(&self, now: BootMillis) -> Option<AttemptOutcome> {
        let is_silent = now.since(self.since) >= SILENCE_MS.max(self.usual_ms.saturating_mul(2));
        let message = "earlier events for the same broker, subject or routing key have no answer yet";
        (is_silent || self.has_timed_out).then(|| AttemptOutcome::postponed(message))
    }
}

/// A message that waits for its answer.
pub struct Open<'a> {
    stalls: &'a Stalls,
    key: Arc<str>,
    began: BootMillis,
}

impl Stalls {
    /// Knows no part yet.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, parts: Mutex::default() }
    }

    /// Counts a message for the part `key`, or returns its outcome if too many wait in vain.
    pub fn admit(&self, key: &Arc<str>) -> Result<Open<'_>, AttemptOutcome> {
        let (now, mut parts) = (self.clock.boot(), self.parts.lock());
        let new = Part { open: 0, since: now, admitted: now, usual_ms: 0, has_timed_out: false };
        let part = parts.entry(Arc::clone(key)).or_insert(new);
        if part.open >= SILENT_LIMIT_MESSAGES
            && now.since(part.admitted) < SILENCE_MS
            && let Some(refusal) = part.refusal(now)
        {
            return Err(refusal);
        }
        if part.open == 0 {
            part.since = now;
        }
        (part.open, part.admitted) = (part.open + 1, now);
        Ok(Open { stalls: self, key: Arc::clone(key), began: now })
    }

    /// Whether a message for this part has timed out since its last answer.
    pub fn has_timed_out(&self, key: &str) -> bool {
        self.parts.lock().get(key).is_some_and(|part| part.has_timed_out)
    }
}

impl Open<'_> {
    /// Reports that the part has answered, whatever it said.
    pub fn answered(self) {
        let now = self.stalls.clock.boot();
        if let Some(part) = self.stalls.parts.lock().get_mut(&self.key) {
            (part.since, part.usual_ms, part.has_timed_out) = (now, now.since(self.began), false);
        }
    }

    /// Reports that no answer came. That says nothing about a part that answered other messages meanwhile.
    pub fn timed_out(self) {
        let now = self.stalls.clock.boot();
        if let Some(part) = self.stalls.parts.lock().get_mut(&self.key)
            && now.since(part.since) >= now.since(self.began) / 2
        {
            part.has_timed_out = true;
        }
    }

    /// Ends with the message's outcome when it should stop waiting to be sent.
    pub async fn refused(&self) -> AttemptOutcome {
        loop {
            tokio::time::sleep(Duration::from_millis(SILENCE_MS / 4)).await;
            let parts = self.stalls.parts.lock();
            let crowded = parts.get(&self.key).filter(|part| part.open > SILENT_LIMIT_MESSAGES);
            if let Some(refusal) = crowded.and_then(|part| part.refusal(self.stalls.clock.boot())) {
                return refusal;
            }
        }
    }
}

impl Drop for Open<'_> {
    fn drop(&mut self) {
        let mut parts = self.stalls.parts.lock();
        let is_full = parts.len() > REMEMBERED_LIMIT_PARTS;
        let Some(part) = parts.get_mut(&self.key) else { return };
        part.open -= 1;
        if part.open == 0 && (!part.has_timed_out || is_full) {
            parts.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{ambient, pass, word};

    #[tokio::test(start_paused = true)]
    async fn a_silent_part_gets_few_messages_until_it_answers() {
        let stalls = Stalls::new(ambient());
        let admit = |key: &str| stalls.admit(&key.into()).map_or_else(|refusal| word(&refusal), |_| "sent".to_owned());
        let mut open: Vec<_> = (0..20).map(|_| stalls.admit(&"a".into()).unwrap()).collect();
        pass(SILENCE_MS).await;
        assert_eq!(["a", "a", "b"].map(admit), ["sent", "later", "sent"]);
        assert_eq!(word(&open[0].refused().await), "later");
        open.pop().unwrap().timed_out();
        assert!(stalls.has_timed_out("a"));
        assert_eq!(["a", "b"].map(admit), ["later", "sent"]);
        open.pop().unwrap().answered();
        pass(SILENCE_MS).await;
        assert_eq!(["a", "a"].map(admit), ["sent", "sent"], "it is known to be slow");
        open.clear();
        assert!(stalls.parts.lock().is_empty());
    }
}
