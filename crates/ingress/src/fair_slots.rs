//! Limits short pieces of work, and lets the accounts take turns, so that one account's many calls delay another's by
//! only one of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};

use bascule_model::name::AccountId;

use crate::audit::note;

/// A number of slots. One account can use all of them while no other waits.
#[derive(Debug)]
pub struct FairSlots {
    slots: Arc<Semaphore>,
    /// Only the call that holds its account's lock waits for a slot.
    waiting: parking_lot::Mutex<BTreeMap<Option<AccountId>, Arc<Mutex<()>>>>,
}

/// Frees its slot when it is dropped.
#[derive(Debug)]
pub struct Slot {
    _permit: Option<OwnedSemaphorePermit>,
}

impl FairSlots {
    /// All slots are free.
    #[must_use]
    pub fn new(count: usize) -> Self {
        Self { slots: Arc::new(Semaphore::new(count)), waiting: parking_lot::Mutex::default() }
    }

    /// Waits for a slot, in the turn of the current call's account. All work outside of calls shares one turn.
    pub async fn acquire(&self) -> Slot {
        let mut account = None;
        note(|facts| account = facts.caller_account());
        self.acquire_for(account).await
    }

    async fn acquire_for(&self, account: Option<AccountId>) -> Slot {
        let own = {
            let mut waiting = self.waiting.lock();
            waiting.retain(|_, lock| Arc::strong_count(lock) > 1);
            Arc::clone(waiting.entry(account).or_default())
        };
        let _first_of_account = own.lock().await;
        // The semaphore is never closed.
        Slot { _permit: Arc::clone(&self.slots).acquire_owned().await.ok() }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;

    #[tokio::test]
    async fn a_later_account_does_not_wait_for_all_calls_of_an_earlier_one() {
        let (slots, order) = (FairSlots::new(1), parking_lot::Mutex::new(Vec::new()));
        let call = async |account: u64| {
            let _slot = slots.acquire_for(AccountId::from_number(account)).await;
            order.lock().push(account);
            tokio::task::yield_now().await;
        };
        join_all([1, 1, 1, 1, 1, 2, 2].map(call)).await;
        assert_eq!(*order.lock(), [1, 1, 2, 1, 2, 1, 1]);
    }
}
