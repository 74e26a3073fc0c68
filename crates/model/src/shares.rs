//! Divides a capacity among accounts, so that no account can take all of it.
//!
//! Half of the capacity is reserved for the accounts in equal parts, and any account may use the other half. So a single
//! account can use everything. With more accounts than reserved units, only the management account is sure of its unit.
//!
//! The comment of `DescribeQuotaUsage` lists the shared capacities. Others are kept fair without a share:
//!
//! - Accounts take turns at short work: changes of settings, simulations, analyses, look-ups and searches, counts,
//!   steps of replays, calls to key providers, schedules, move tasks, alarms, detectors, writes that go to another
//!   node, and the writing of logs and discovered schemas.
//! - A full cache drops an entry of the account that has the most. This holds for clients of targets, tokens, files of
//!   log targets and the keys of issuers.
//! - Of open HTTP connections and series of metrics, an account gets its reserved part even when all are taken.
//! - Detectors read the audit logs for all accounts at once. The shares of refusals and the turns of changes bound what
//!   one account adds to that work.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use crate::name::AccountId;

/// The accounts that share a capacity.
#[derive(Debug, Clone, Copy)]
pub struct Accounts {
    /// How many there are.
    pub count: usize,
    /// The one whose reserved part is always kept free.
    pub management: AccountId,
}

/// Returns the part of a capacity that is reserved for each of `count` accounts.
#[must_use]
pub fn reserved(capacity: u64, count: usize) -> u64 {
    (capacity / 2 / count.max(1) as u64).max(1)
}

/// Why an account gets no more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exhausted {
    /// All of the capacity is in use.
    Capacity,
    /// The rest is reserved for other accounts.
    Share {
        /// What the account holds.
        held: u64,
    },
}

/// A capacity, and what each account holds of it.
#[derive(Debug)]
pub struct Shares {
    capacity: u64,
    total: u64,
    held: BTreeMap<AccountId, u64>,
}

impl Shares {
    /// Nothing is held yet.
    #[must_use]
    pub const fn new(capacity: u64) -> Self {
        Self { capacity, total: 0, held: BTreeMap::new() }
    }

    /// Starts with what was counted elsewhere, which may exceed the shares.
    #[must_use]
    pub fn holding(capacity: u64, held: BTreeMap<AccountId, u64>) -> Self {
        Self { capacity, total: held.values().sum(), held }
    }

    /// Takes an amount.
    ///
    /// # Errors
    /// Fails if too little is left for this account.
    pub fn take(&mut self, account: AccountId, amount: u64, accounts: Accounts) -> Result<(), Exhausted> {
        let (total, held) = (self.total.saturating_add(amount), self.held_by(account));
        if total > self.capacity {
            return Err(Exhausted::Capacity);
        }
        // Up to half, no reserve can be touched, which saves looking at every account.
        if total > self.capacity / 2 {
            let for_management =
                reserved(self.capacity, accounts.count).saturating_sub(self.held_by(accounts.management));
            let kept_free = if account == accounts.management || accounts.count < 2 { 0 } else { for_management };
            if total + kept_free > self.capacity || held + amount > self.limit_of(account, accounts.count) {
                return Err(Exhausted::Share { held });
            }
        }
        self.held.insert(account, held + amount);
        self.total = total;
        Ok(())
    }

    /// Gives back an amount that [`Self::take`] gave.
    pub fn release(&mut self, account: AccountId, amount: u64) {
        let Some(held) = self.held.get_mut(&account) else { return };
        let amount = amount.min(*held);
        (*held, self.total) = (*held - amount, self.total - amount);
        if *held == 0 {
            self.held.remove(&account);
        }
    }

    /// Returns an account's reserved part, plus what the others leave of the unreserved half.
    #[must_use]
    pub fn limit_of(&self, account: AccountId, count: usize) -> u64 {
        let each = reserved(self.capacity, count);
        let unreserved = self.capacity - (self.capacity / 2).min(each * count.max(1) as u64);
        let others = self.held.iter().filter(|(other, _)| **other != account);
        each + unreserved.saturating_sub(others.map(|(_, held)| held.saturating_sub(each)).sum())
    }

    /// Returns what an account holds.
    #[must_use]
    pub fn held_by(&self, account: AccountId) -> u64 {
        self.held.get(&account).copied().unwrap_or_default()
    }
}

/// [`Shares`] for many threads.
#[derive(Debug, Clone)]
pub struct Pool(Arc<Mutex<Shares>>);

/// An amount from a [`Pool`], released on drop.
#[derive(Debug)]
pub struct Lease {
    pool: Pool,
    account: AccountId,
    amount: u64,
}

impl Pool {
    /// Nothing is held yet.
    #[must_use]
    pub fn new(capacity: u64) -> Self {
        Self(Arc::new(Mutex::new(Shares::new(capacity))))
    }

    /// Takes an amount.
    ///
    /// # Errors
    /// Fails like [`Shares::take`].
    pub fn take(&self, account: AccountId, amount: u64, accounts: Accounts) -> Result<Lease, Exhausted> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take(account, amount, accounts)?;
        Ok(Lease { pool: self.clone(), account, amount })
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.pool.0.lock().unwrap_or_else(PoisonError::into_inner).release(self.account, self.amount);
    }
}

/// For a full cache: returns the key of the oldest entry of the owner that has the most. So an account keeps at least its
/// reserved part. Each entry has its owner, the time of its last use, and its key.
#[must_use]
pub fn to_evict<O: Ord, T: Ord, K>(entries: impl Iterator<Item = (O, T, K)> + Clone) -> Option<K> {
    let mut held: BTreeMap<O, usize> = BTreeMap::new();
    entries.clone().for_each(|(owner, ..)| *held.entry(owner).or_default() += 1);
    let most = held.values().max();
    let of_largest = entries.filter(|(owner, ..)| held.get(owner) == most);
    of_largest.min_by(|one, other| one.1.cmp(&other.1)).map(|(.., key)| key)
}

/// Returns the first item of each account, then the second of each, and so on. Otherwise the order stays.
#[must_use]
pub fn in_turns<T>(items: impl IntoIterator<Item = T>, account_of: impl Fn(&T) -> AccountId) -> Vec<T> {
    let (mut counts, mut rounds) = (BTreeMap::<AccountId, usize>::new(), Vec::<Vec<T>>::new());
    for item in items {
        let count = counts.entry(account_of(&item)).or_default();
        match rounds.get_mut(*count) {
            Some(round) => round.push(item),
            None => rounds.push(vec![item]),
        }
        *count += 1;
    }
    rounds.into_iter().flatten().collect()
}

/// Sizes by account number.
pub type BytesByAccount = BTreeMap<u64, u64>;

/// For a full log that must delete its `oldest` segment: returns how many bytes of it each account may keep, which is
/// what the `later` segments leave of its reserved part. A log with a single account keeps nothing.
#[must_use]
pub fn room_in_log<'a>(
    capacity: u64,
    oldest: &BytesByAccount,
    later: impl IntoIterator<Item = &'a BytesByAccount>,
) -> BytesByAccount {
    let mut held: BytesByAccount = oldest.keys().map(|account| (*account, 0)).collect();
    for (account, bytes) in later.into_iter().flatten() {
        *held.entry(*account).or_default() += bytes;
    }
    let each = if held.len() > 1 { reserved(capacity, held.len()) } else { 0 };
    let within = held.into_iter().filter(|(account, bytes)| *bytes < each && oldest.contains_key(account));
    within.map(|(account, bytes)| (account, each - bytes)).collect()
}

/// Deducts a record from what [`room_in_log`] returned, and returns whether to keep it.
pub fn take_room(room: &mut BytesByAccount, account: u64, bytes: u64) -> bool {
    let Some(left) = room.get_mut(&account) else { return false };
    let fits = bytes <= *left;
    *left = left.saturating_sub(bytes);
    fits
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn account(number: usize) -> AccountId {
        AccountId::parse(&format!("{number:012}")).unwrap()
    }

    fn take_all(shares: &mut Shares, number: usize, count: usize) -> usize {
        std::iter::from_fn(|| shares.take(account(number), 1, Accounts { count, management: account(0) }).ok()).count()
    }

    #[test]
    fn the_management_account_gets_its_part_after_all_others_took_what_they_could() {
        for (capacity, count, first, last) in
            [(1_024, 1, 1_024, 1_024), (1_024, 2, 768, 256), (1_024, 100, 529, 5), (16, 3, 12, 2), (16, 1_000, 9, 1)]
        {
            let mut shares = Shares::new(capacity as u64);
            let got: Vec<_> = (0..count).rev().map(|number| take_all(&mut shares, number, count)).collect();
            assert_eq!((got[0], got[count - 1], got.iter().sum()), (first, last, capacity), "{capacity} for {count}");
        }
    }

    #[test]
    fn a_full_cache_drops_the_oldest_entry_of_its_largest_owner() {
        for (entries, expected) in [
            (&[][..], None),
            (&[('a', 1, "quiet"), ('b', 3, "newer"), ('b', 2, "older")], Some("older")),
            (&[('a', 2, "newer"), ('b', 1, "older")], Some("older")),
        ] {
            assert_eq!(to_evict(entries.iter().copied()), expected);
        }
    }

    #[test]
    fn a_lease_holds_its_amount_until_it_is_dropped() {
        let (pool, accounts) = (Pool::new(100), Accounts { count: 2, management: account(0) });
        let lease = pool.take(account(1), 70, accounts).unwrap();
        for (amount, error) in [(6, Exhausted::Share { held: 70 }), (31, Exhausted::Capacity)] {
            assert_eq!(pool.take(account(1), amount, accounts).unwrap_err(), error);
        }
        drop(lease);
        assert!(pool.take(account(1), 75, accounts).is_ok());
    }

    #[test]
    fn a_log_keeps_what_is_within_a_reserved_part() {
        for (oldest, later, expected) in [
            (vec![(1, 90)], vec![(1, 10)], vec![]),
            (vec![(1, 5), (2, 5)], vec![(2, 90)], vec![(1, 25)]),
            (vec![(1, 9)], vec![(1, 20), (2, 80)], vec![(1, 5)]),
            (vec![(2, 9)], vec![(1, 20), (2, 80)], vec![]),
        ] {
            let kept = room_in_log(100, &oldest.into_iter().collect(), [&later.into_iter().collect()]);
            assert_eq!(Vec::from_iter(kept), expected);
        }
    }

    proptest! {
        #[test]
        fn no_account_is_refused_within_its_reserved_part(steps in prop::collection::vec((0..4_usize, 0..9_usize), 0..60)) {
            let mut shares = Shares::new(41);
            for (number, released) in steps {
                take_all(&mut shares, number, 4);
                prop_assert!(shares.held_by(account(number)) >= 5 && shares.total <= 41);
                (0..released).for_each(|_| shares.release(account(number), 1));
            }
        }
    }

    #[test]
    fn accounts_take_turns_and_keep_their_order() {
        assert_eq!(in_turns([23, 21, 22, 11, 31, 12], |item| account(item / 10)), [23, 11, 31, 21, 12, 22]);
    }
}
