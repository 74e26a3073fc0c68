//! Limits open streams per connection, since long-lived streams do not count towards the concurrent call limit.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;

use crate::limits::CONNECTION_LIMIT_SUBSCRIPTIONS;

/// The number of open streams on each connection that has any.
#[derive(Debug, Default)]
pub(super) struct StreamSlots {
    taken: Mutex<BTreeMap<usize, usize>>,
}

/// A slot for one open stream, released on drop.
#[derive(Debug)]
pub(super) struct StreamSlot {
    slots: Arc<StreamSlots>,
    connection: usize,
}

impl StreamSlots {
    /// Reserves a slot. `connection` is a memory address that stays unique while the slot is held.
    ///
    /// # Errors
    /// Fails with [`Reason::LimitExceeded`] at the connection's limit.
    pub(super) fn take(self: &Arc<Self>, connection: usize) -> Result<StreamSlot, Refusal> {
        let mut taken = self.taken.lock();
        let here = taken.get(&connection).copied().unwrap_or_default();
        if here >= CONNECTION_LIMIT_SUBSCRIPTIONS {
            let refusal =
                full(Reason::LimitExceeded, "subscriptions of one connection", CONNECTION_LIMIT_SUBSCRIPTIONS);
            return Err(refusal);
        }
        taken.insert(connection, here + 1);
        Ok(StreamSlot { slots: Arc::clone(self), connection })
    }
}

pub(super) fn full(reason: Reason, limit: &str, max: usize) -> Refusal {
    let message = format!("limit `{limit}` exceeded: {} of at most {max}", max + 1);
    let refusal = Refusal::new(reason, message.clone()).with_quota(limit, message);
    refusal
        .with_metadata("limit", limit)
        .with_metadata("value", (max + 1).to_string())
        .with_metadata("max", max.to_string())
}

impl Drop for StreamSlot {
    fn drop(&mut self) {
        let mut taken = self.slots.taken.lock();
        match taken.get_mut(&self.connection) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                taken.remove(&self.connection);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stream_slots_are_limited_and_released() {
        let slots = Arc::new(StreamSlots::default());
        let take = |connection: usize| slots.take(connection).map_err(|refusal| (refusal.reason, refusal.message));
        let mut open: Vec<StreamSlot> = (0..CONNECTION_LIMIT_SUBSCRIPTIONS).map(|_| take(1).unwrap()).collect();
        let (reason, message) = take(1).unwrap_err();
        assert_eq!(reason, Reason::LimitExceeded);
        assert_eq!(message, "limit `subscriptions of one connection` exceeded: 65 of at most 64");
        open.pop();
        open.push(take(1).unwrap());
        assert!(take(2).is_ok());
        drop(open);
        assert!(slots.taken.lock().is_empty());
        assert!(take(1).is_ok());
    }
}
