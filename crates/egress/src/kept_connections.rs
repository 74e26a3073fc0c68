//! Decides whether an HTTP connection stays open after its call.
//!
//! At the limit, only accounts below their reserved part keep theirs. The others' close with their next call or when
//! they are idle, which restores the limit.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use bascule_model::name::AccountId;
use bascule_model::shares;

/// The open connections of a node, to all hosts together. Those of the node itself have no account.
#[derive(Debug)]
pub(crate) struct KeptConnections {
    limit: u64,
    open: Mutex<Open>,
}

#[derive(Debug, Default)]
struct Open {
    total: u64,
    by_account: BTreeMap<Option<AccountId>, u64>,
}

/// Counts one connection until it is dropped.
#[derive(Debug)]
pub(crate) struct Counted(Arc<KeptConnections>, Option<AccountId>);

impl KeptConnections {
    pub(crate) fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { limit: limit as u64, open: Mutex::default() })
    }

    pub(crate) fn has_room(&self, account: Option<AccountId>) -> bool {
        let Open { total, by_account } = &*self.open.lock();
        *total < self.limit
            || by_account.get(&account).is_none_or(|held| *held < shares::reserved(self.limit, by_account.len()))
    }

    pub(crate) fn count(self: &Arc<Self>, account: Option<AccountId>) -> Counted {
        let mut open = self.open.lock();
        open.total += 1;
        *open.by_account.entry(account).or_default() += 1;
        Counted(Arc::clone(self), account)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let mut open = self.0.open.lock();
        open.total -= 1;
        open.by_account.entry(self.1).and_modify(|held| *held -= 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_keeps_its_part_after_another_has_reached_the_limit() {
        let kept = KeptConnections::new(100);
        let take_all = |number| {
            let account = AccountId::from_number(number);
            std::iter::from_fn(|| kept.has_room(account).then(|| kept.count(account))).collect::<Vec<_>>()
        };
        let (first, second) = (take_all(1), take_all(2));
        assert_eq!((first.len(), second.len()), (100, 25));
        drop(first);
        assert_eq!(take_all(1).len(), 75);
    }
}
