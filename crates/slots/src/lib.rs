//! Limits short pieces of work, and lets the accounts take turns, so that one account's many calls delay another's by
//! only one of them.
//!
//! In: the account for which work is about to start.
//! Out: a slot, once it is that account's turn.
//! Never: refuses, or keeps a slot free while work waits.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};

use bascule_model::name::AccountId;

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

    /// Waits for a slot, in the turn of `account`. All work of no account shares one turn.
    pub async fn acquire(&self, account: Option<AccountId>) -> Slot {
        let own = {
            let mut waiting = self.waiting.lock();
            waiting.retain(|_, lock| Arc::strong_count(lock) > 1);
            if waiting.is_empty()
                && let Ok(permit) = Arc::clone(&self.slots).try_acquire_owned()
            {
                return Slot { _permit: Some(permit) };
            }
            Arc::clone(waiting.entry(account).or_default())
        };
        let _first_of_account = own.lock().await;
        // The semaphore is never closed.
        Slot { _permit: Arc::clone(&self.slots).acquire_owned().await.ok() }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::join_all;

    use super::*;

    #[tokio::test]
    async fn a_later_account_does_not_wait_for_all_calls_of_an_earlier_one() {
        let (slots, order) = (FairSlots::new(1), parking_lot::Mutex::new(Vec::new()));
        let call = async |account: u64| {
            let _slot = slots.acquire(AccountId::from_number(account)).await;
            order.lock().push(account);
            tokio::task::yield_now().await;
        };
        join_all([1, 1, 1, 1, 1, 2, 2].map(call)).await;
        assert_eq!(*order.lock(), [1, 1, 2, 1, 2, 1, 1]);
    }

    #[tokio::test]
    async fn a_cancelled_wait_holds_up_nobody() {
        let (slots, account) = (FairSlots::new(1), AccountId::from_number(1));
        let held = slots.acquire(account).await;
        assert!(slots.acquire(account).now_or_never().is_none());
        drop(held);
        assert!(slots.acquire(account).now_or_never().is_some());
    }
}
