//! Divides the node's memory for payloads, so that neither a slow target nor an account with many takes all of it.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use bascule_model::name::AccountId;
use bascule_model::shares::{Accounts, Lease, Pool};
use bascule_model::uid::Uid;

use crate::limits::{PAYLOADS_LIMIT_BYTES, TARGET_PAYLOADS_LIMIT_BYTES};

/// What an attempt needs.
#[derive(Clone, Copy)]
pub(crate) struct Claim {
    /// The target, or the link of a forwarder.
    pub(crate) holder: Uid,
    pub(crate) account: AccountId,
    /// `None` for a link, which has only its own memory, so that links that hang take none from other targets.
    pub(crate) accounts: Option<Accounts>,
    pub(crate) bytes: u32,
}

type Locks<K> = Mutex<BTreeMap<K, Arc<tokio::sync::Mutex<()>>>>;

/// The memory of the attempts in all groups together.
pub(crate) struct PayloadShares {
    by_holder: Mutex<BTreeMap<Uid, Arc<Semaphore>>>,
    by_account: Pool,
    /// The accounts with attempts that wait. Only the one that holds the lock tries again after a release.
    waiting: Locks<AccountId>,
    /// Likewise for the memory of one holder, so that the accounts on a link take turns.
    waiting_for_holder: Locks<(Uid, AccountId)>,
    released: Notify,
}

/// Memory that is released on drop.
pub(crate) struct HeldMemory<'a> {
    _of_holder: OwnedSemaphorePermit,
    of_account: Option<Lease>,
    released: &'a Notify,
}

impl Drop for HeldMemory<'_> {
    fn drop(&mut self) {
        self.of_account = None;
        self.released.notify_waiters();
    }
}

impl Default for PayloadShares {
    fn default() -> Self {
        let by_account = Pool::new(PAYLOADS_LIMIT_BYTES as u64);
        let (by_holder, waiting, waiting_for_holder, released) = Default::default();
        Self { by_holder, by_account, waiting, waiting_for_holder, released }
    }
}

impl PayloadShares {
    /// Takes the memory if it is free, and no attempt of the same account waits for it.
    pub(crate) fn try_take(&self, Claim { holder, account, accounts, bytes }: Claim) -> Option<HeldMemory<'_>> {
        if self.waiting_for_holder.lock().get(&(holder, account)).is_some_and(is_in_use) {
            return None;
        }
        let of_holder = self.of(holder).try_acquire_many_owned(bytes).ok()?;
        let of_account = match accounts {
            Some(_) if self.waiting.lock().get(&account).is_some_and(is_in_use) => return None,
            Some(accounts) => Some(self.by_account.take(account, bytes.into(), accounts).ok()?),
            None => None,
        };
        Some(HeldMemory { _of_holder: of_holder, of_account, released: &self.released })
    }

    /// Waits for the memory, behind the earlier attempts of the same account.
    pub(crate) async fn take(&self, Claim { holder, account, accounts, bytes }: Claim) -> Option<HeldMemory<'_>> {
        let of_holder = {
            let own = Arc::clone(self.waiting_for_holder.lock().entry((holder, account)).or_default());
            let _first_of_account = own.lock().await;
            self.of(holder).acquire_many_owned(bytes).await.ok()?
        };
        let mut held = HeldMemory { _of_holder: of_holder, of_account: None, released: &self.released };
        let Some(accounts) = accounts else { return Some(held) };
        let own = Arc::clone(self.waiting.lock().entry(account).or_default());
        let _first_of_account = own.lock().await;
        loop {
            let released = self.released.notified();
            held.of_account = self.by_account.take(account, bytes.into(), accounts).ok();
            if held.of_account.is_some() {
                return Some(held);
            }
            released.await;
        }
    }

    fn of(&self, holder: Uid) -> Arc<Semaphore> {
        let new = || Arc::new(Semaphore::new(TARGET_PAYLOADS_LIMIT_BYTES));
        Arc::clone(self.by_holder.lock().entry(holder).or_insert_with(new))
    }

    /// Forgets the targets and accounts that have no attempt in flight.
    pub(crate) fn forget_unused(&self) {
        self.by_holder.lock().retain(|_, share| is_in_use(share));
        self.waiting.lock().retain(|_, lock| is_in_use(lock));
        self.waiting_for_holder.lock().retain(|_, lock| is_in_use(lock));
    }
}

fn is_in_use<T>(shared: &Arc<T>) -> bool {
    Arc::strong_count(shared) > 1
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::limits::SHARING_LIMIT_ACCOUNTS;

    fn claim(account: u64, count: usize, target: u64, mib: u32) -> Claim {
        let accounts = Some(Accounts { count, management: AccountId::default() });
        Claim { holder: Uid(target), account: AccountId::from_number(account).unwrap(), accounts, bytes: mib << 20 }
    }

    #[test]
    fn slow_targets_hold_at_most_the_share_of_their_account() {
        for (accounts, targets, held_mib) in
            [(1, 1_u64, 32), (1, 10, 128), (4, 10, 80), (SHARING_LIMIT_ACCOUNTS, 10, 68)]
        {
            let shares = PayloadShares::default();
            let take = |nth: u64| shares.try_take(claim(1, accounts, nth % targets, 1));
            let held: Vec<_> = (0..200).filter_map(take).collect();
            assert_eq!(held.len(), held_mib, "{accounts} accounts, {targets} targets");
            assert!(accounts == 1 || shares.try_take(claim(2, accounts, 99, 2)).is_some());
        }
    }

    #[test]
    fn a_large_event_is_not_overtaken_by_its_own_account() {
        let shares = PayloadShares::default();
        let mut held: Vec<_> = (0..80).filter_map(|nth| shares.try_take(claim(1, 4, nth, 1))).collect();
        let mut large = Box::pin(shares.take(claim(1, 4, 99, 2)));
        assert!((&mut large).now_or_never().is_none());
        held.pop();
        assert!((&mut large).now_or_never().is_none() && shares.try_take(claim(1, 4, 98, 1)).is_none());
        held.pop();
        assert!(large.now_or_never().flatten().is_some());
    }

    #[test]
    fn the_accounts_on_a_link_take_turns() {
        let (shares, on_link) =
            (PayloadShares::default(), |account| Claim { accounts: None, ..claim(account, 2, 7, 1) });
        let mut held = Vec::from_iter(std::iter::from_fn(|| shares.try_take(on_link(1))));
        let mut waiting = [1, 1, 1, 2].map(|account| Box::pin(shares.take(on_link(account))));
        assert!(waiting.iter_mut().all(|it| it.now_or_never().is_none()));
        held.truncate(held.len() - 2);
        let taken = waiting.each_mut().map(|it| it.now_or_never().flatten());
        assert_eq!(taken.map(|it| it.is_some()), [true, false, false, true]);
    }

    #[test]
    fn a_new_attempt_does_not_overtake_those_that_wait_for_its_target() {
        let (shares, claim) = (PayloadShares::default(), claim(1, 1, 7, 1));
        let held = Vec::from_iter(std::iter::from_fn(|| shares.try_take(claim)));
        let mut waiting = [claim; 2].map(|claim| Box::pin(shares.take(claim)));
        assert!(waiting.iter_mut().all(|it| it.now_or_never().is_none()));
        drop(held);
        assert!(shares.try_take(claim).is_none());
        assert!(waiting.into_iter().all(|it| it.now_or_never().flatten().is_some()));
        assert!(shares.try_take(claim).is_some());
    }
}
