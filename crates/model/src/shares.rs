//! Divides a capacity among accounts, so that no account can take all of it.
//!
//! Half of the capacity is reserved for the accounts in equal parts, and the rest goes to whoever asks first. So a single
//! account can use everything. With more accounts than reserved units, only the management account is sure of its unit.

use std::collections::BTreeMap;

use crate::name::AccountId;

/// The accounts that share a capacity.
#[derive(Debug, Clone, Copy)]
pub struct Accounts {
    /// How many there are.
    pub count: usize,
    /// The one whose reserved part is always kept free.
    pub management: AccountId,
}

/// Why an account gets no more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exhausted {
    /// All of the capacity is in use.
    Capacity,
    /// The rest is reserved for other accounts.
    Share {
        /// What the account holds.
        held: usize,
    },
}

/// A capacity, and what each account holds of it.
#[derive(Debug)]
pub struct Shares {
    capacity: usize,
    total: usize,
    held: BTreeMap<AccountId, usize>,
}

impl Shares {
    /// Nothing is held yet.
    #[must_use]
    pub const fn new(capacity: usize) -> Self {
        Self { capacity, total: 0, held: BTreeMap::new() }
    }

    /// Takes one unit.
    ///
    /// # Errors
    /// Fails if none is left for this account.
    pub fn take(&mut self, account: AccountId, accounts: Accounts) -> Result<(), Exhausted> {
        if self.total >= self.capacity {
            return Err(Exhausted::Capacity);
        }
        // Below half, no reserve can be touched, which saves looking at every account.
        if self.total >= self.capacity / 2 && !self.has_room(account, accounts) {
            return Err(Exhausted::Share { held: self.held_by(account) });
        }
        *self.held.entry(account).or_default() += 1;
        self.total += 1;
        Ok(())
    }

    /// Gives back a unit that [`Self::take`] gave.
    pub fn release(&mut self, account: AccountId) {
        let Some(held) = self.held.get_mut(&account) else { return };
        (*held, self.total) = (*held - 1, self.total - 1);
        if *held == 0 {
            self.held.remove(&account);
        }
    }

    fn has_room(&self, account: AccountId, Accounts { count, management }: Accounts) -> bool {
        let (half, count) = (self.capacity / 2, count.max(1));
        let each = (half / count).max(1);
        let kept_free = if account == management { 0 } else { each.saturating_sub(self.held_by(management)) };
        let beyond_reserves = || self.held.values().map(|held| held.saturating_sub(each)).sum::<usize>();
        self.total + kept_free < self.capacity
            && (self.held_by(account) < each || beyond_reserves() < self.capacity - half.min(each * count))
    }

    fn held_by(&self, account: AccountId) -> usize {
        self.held.get(&account).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn account(number: usize) -> AccountId {
        AccountId::parse(&format!("{number:012}")).unwrap()
    }

    fn take_all(shares: &mut Shares, number: usize, count: usize) -> usize {
        std::iter::from_fn(|| shares.take(account(number), Accounts { count, management: account(0) }).ok()).count()
    }

    #[test]
    fn the_management_account_gets_its_part_after_all_others_took_what_they_could() {
        for (capacity, count, first, last) in
            [(1_024, 1, 1_024, 1_024), (1_024, 2, 768, 256), (1_024, 100, 529, 5), (16, 3, 12, 2), (16, 1_000, 9, 1)]
        {
            let mut shares = Shares::new(capacity);
            let got: Vec<_> = (0..count).rev().map(|number| take_all(&mut shares, number, count)).collect();
            assert_eq!((got[0], got[count - 1], got.iter().sum()), (first, last, capacity), "{capacity} for {count}");
        }
    }

    proptest! {
        #[test]
        fn no_account_is_refused_within_its_reserved_part(steps in prop::collection::vec((0..4_usize, 0..9_usize), 0..60)) {
            let mut shares = Shares::new(41);
            for (number, released) in steps {
                take_all(&mut shares, number, 4);
                prop_assert!(shares.held_by(account(number)) >= 5 && shares.total <= 41);
                (0..released).for_each(|_| shares.release(account(number)));
            }
        }
    }
}
