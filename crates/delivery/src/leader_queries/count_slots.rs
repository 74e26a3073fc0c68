//! Limits the threads that count large backlogs, and each account's counts that wait for one.

use bascule_model::name::AccountId;
use bascule_model::shares::{Accounts, Lease, Pool};
use bascule_slots::{FairSlots, Slot};

use crate::limits::{COUNT_LIMIT_QUERIES, COUNT_WAITING_LIMIT_QUERIES};

pub(super) struct CountSlots {
    threads: FairSlots,
    in_progress: Pool,
}

impl CountSlots {
    pub(super) fn new() -> Self {
        Self { threads: FairSlots::new(COUNT_LIMIT_QUERIES), in_progress: Pool::new(COUNT_WAITING_LIMIT_QUERIES) }
    }

    /// Waits for a thread. Returns `None` if the account has its share of the counts in progress.
    pub(super) async fn take(&self, owner: Option<AccountId>, accounts: Accounts) -> Option<(Lease, Slot)> {
        let share = self.in_progress.take(owner.unwrap_or(accounts.management), 1, accounts).ok()?;
        Some((share, self.threads.acquire(owner).await))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn one_accounts_counts_neither_refuse_nor_hold_up_that_of_another() {
        let (slots, accounts) = (CountSlots::new(), Accounts { count: 3, management: AccountId::default() });
        let take = |account| Box::pin(slots.take(AccountId::from_number(account), accounts));
        let mut busy: Vec<_> = (0..COUNT_WAITING_LIMIT_QUERIES).map(|_| take(1)).collect();
        let answers: Vec<_> = busy.iter_mut().filter_map(|count| count.now_or_never()).collect();
        assert!(matches!(answers[..], [Some(_), Some(_), None, ..]));
        let mut quiet = take(2);
        assert!((&mut quiet).now_or_never().is_none());
        drop(answers);
        assert!(quiet.now_or_never().flatten().is_some());
    }
}
