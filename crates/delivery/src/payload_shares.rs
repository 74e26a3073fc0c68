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
    /// `None` for a link, which has only its own memory, so that links that hang take none from other targets.
    pub(crate) owner: Option<(AccountId, Accounts)>,
    pub(crate) bytes: u32,
}

/// The memory of the attempts in all groups together.
pub(crate) struct PayloadShares {
    by_holder: Mutex<BTreeMap<Uid, Arc<Semaphore>>>,
    by_account: Pool,
    /// The accounts with attempts that wait. Only the one that holds the lock tries again after a release.
    waiting: Mutex<BTreeMap<AccountId, Arc<tokio::sync::Mutex<()>>>>,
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
        Self { by_holder: Mutex::default(), by_account, waiting: Mutex::default(), released: Notify::new() }
    }
}

impl PayloadShares {
    /// Takes the memory if it is free, and no attempt of the same account waits for it.
    pub(crate) fn try_take(&self, Claim { holder, owner, bytes }: Claim) -> Option<HeldMemory<'_>> {
        let of_holder = self.of(holder).try_acquire_many_owned(bytes).ok()?;
        let of_account = match owner {
            Some((account, _)) if self.waiting.lock().get(&account).is_some_and(is_in_use) => return None,
            Some((account, accounts)) => Some(self.by_account.take(account, bytes.into(), accounts).ok()?),
            None => None,
        };
        Some(HeldMemory { _of_holder: of_holder, of_account, released: &self.released })
    }

    /// Waits for the memory, behind the earlier attempts of the same account.
    pub(crate) async fn take(&self, Claim { holder, owner, bytes }: Claim) -> Option<HeldMemory<'_>> {
        let of_holder = self.of(holder).acquire_many_owned(bytes).await.ok()?;
        let mut held = HeldMemory { _of_holder: of_holder, of_account: None, released: &self.released };
        let Some((account, accounts)) = owner else { return Some(held) };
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
        let owner = AccountId::from_number(account).zip(Some(Accounts { count, management: AccountId::default() }));
        Claim { holder: Uid(target), owner, bytes: mib << 20 }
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
}
