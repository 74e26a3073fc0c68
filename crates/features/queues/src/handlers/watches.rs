//! Waits for a queue's next message. That keeps a call open to every other node, so all subscriptions of a queue use
//! one watch, and each account has a share of the watches.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{Shared, WeakShared};
use parking_lot::Mutex;

use bascule_ingress::services::Services;
use bascule_model::ambient::PortFuture;
use bascule_model::name::AccountId;
use bascule_model::shares::{Accounts, Pool};
use bascule_model::uid::{GroupId, Uid};

use crate::limits::{LISTENER_LIMIT_WATCHES, SUBSCRIBE_CHECK_INTERVAL_MS, UNWATCHED_POLL_MS};

/// Resolves when the queue may have a message. Any holder drives it, so a stalled stream delays no other.
pub(super) type Watch = Shared<Wait<'static>>;

/// Returns the groups that are known to have a message.
type Wait<'a> = PortFuture<'a, Vec<GroupId>>;

/// The subscribers' account, and the queue.
type Key = (AccountId, Uid);

pub(crate) struct Watches {
    slots: Pool,
    by_queue: Mutex<BTreeMap<Key, WeakShared<Wait<'static>>>>,
}

impl Default for Watches {
    fn default() -> Self {
        Self { slots: Pool::new(LISTENER_LIMIT_WATCHES as u64), by_queue: Mutex::default() }
    }
}

impl Watches {
    /// Runs `wait` if the account has a slot left, and otherwise only pauses until the next poll.
    pub(super) fn limited<'a>(&self, account: AccountId, accounts: Accounts, wait: Wait<'a>) -> Wait<'a> {
        match self.slots.take(account, 1, accounts) {
            Ok(slot) => Box::pin(wait.inspect(move |_| drop(slot))),
            Err(_) => Box::pin(tokio::time::sleep(Duration::from_millis(UNWATCHED_POLL_MS)).map(|()| Vec::new())),
        }
    }

    pub(super) fn for_subscription(&self, services: &Services, account: AccountId, queue: Uid) -> Watch {
        let (leaders, clock) = (Arc::clone(&services.leaders), Arc::clone(&services.clock));
        // Each round asks the nodes that lead by then, and ends at once if a message is already there.
        let rounds = async move {
            loop {
                let began = clock.boot();
                let groups = leaders.visible(queue, SUBSCRIBE_CHECK_INTERVAL_MS).await;
                if clock.boot().since(began) < SUBSCRIBE_CHECK_INTERVAL_MS {
                    return groups;
                }
            }
        };
        self.join((account, queue), || {
            self.limited(account, services.view_store.current().sharing_accounts(), Box::pin(rounds))
        })
    }

    fn join(&self, key: Key, start: impl FnOnce() -> Wait<'static>) -> Watch {
        let mut all = self.by_queue.lock();
        if let Some(running) = all.get(&key).and_then(WeakShared::upgrade).filter(|it| it.peek().is_none()) {
            return running;
        }
        if all.len() >= 2 * LISTENER_LIMIT_WATCHES {
            all.retain(|_, watch| watch.upgrade().is_some());
        }
        let watch = start().shared();
        all.extend(watch.downgrade().map(|weak| (key, weak)));
        watch
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[test]
    fn a_watch_is_shared_only_until_it_ends_or_all_have_left() {
        let (watches, key) = (Watches::default(), |queue| (AccountId::default(), Uid(queue)));
        let starts_anew = |queue| watches.join(key(queue), || Box::pin(ready(Vec::new()))).now_or_never().is_some();
        let running = watches.join(key(1), || Box::pin(pending()));
        assert!(!starts_anew(1) && starts_anew(2));
        drop(running);
        let _stalled = watches.join(key(1), || Box::pin(ready(Vec::new())));
        assert!(starts_anew(1));
        assert!(watches.join(key(1), || Box::pin(pending())).now_or_never().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn an_account_beyond_its_share_polls_while_others_are_woken() {
        let (watches, accounts) = (Watches::default(), Accounts { count: 2, management: AccountId::default() });
        let wait =
            |account| watches.limited(AccountId::from_number(account).unwrap(), accounts, Box::pin(ready(Vec::new())));
        let held = Vec::from_iter((0..LISTENER_LIMIT_WATCHES).map(|_| wait(1)));
        assert!(wait(1).now_or_never().is_none() && wait(0).now_or_never().is_some());
        wait(1).await;
        drop(held);
        assert!(wait(1).now_or_never().is_some());
    }
}
