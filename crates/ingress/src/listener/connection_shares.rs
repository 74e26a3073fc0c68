//! Gives each account a share of a listener's connections. A connection counts for its first caller's account.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_model::name::AccountId;
use bascule_model::shares::{Accounts, Lease, Pool};

use crate::limits::{REFUSED_LIMIT_CONNECTIONS, STREAM_RETRY_MS};
use crate::listener::AbortSignal;

/// Certificates without a user count together, as one more account.
const NO_ACCOUNT: u64 = 999_999_999_999;

/// The connections that accounts share.
#[derive(Debug, Clone)]
pub(super) struct ConnectionShares {
    pool: Pool,
    /// A few refused connections stay open for a moment, so that their callers learn the reason.
    refused: Arc<Semaphore>,
}

impl ConnectionShares {
    pub(super) fn new(capacity: usize) -> Self {
        Self { pool: Pool::new(capacity as u64), refused: Arc::new(Semaphore::new(REFUSED_LIMIT_CONNECTIONS)) }
    }

    pub(super) fn add(&self, abort: AbortSignal) -> ConnectionShare {
        ConnectionShare { all: Some(self.clone()), abort, ..ConnectionShare::default() }
    }
}

/// Whom one connection counts for. The default is for calls without a connection.
#[derive(Debug, Default)]
pub(crate) struct ConnectionShare {
    all: Option<ConnectionShares>,
    abort: AbortSignal,
    taken: Mutex<Option<Taken>>,
}

#[derive(Debug)]
struct Taken {
    has_account: bool,
    lease: Result<Lease, Option<OwnedSemaphorePermit>>,
    checks: u32,
}

impl ConnectionShare {
    /// Counts the connection for `account`, unless it was counted or refused for one before.
    pub(crate) fn take(&self, account: impl FnOnce() -> Option<AccountId>, accounts: Accounts) -> Result<(), Refusal> {
        let Some(all) = self.all.as_ref().filter(|_| accounts.count > 1) else { return Ok(()) };
        let mut state = self.taken.lock();
        let account = state.as_ref().is_none_or(|it| !it.has_account).then(account).flatten();
        state.take_if(|_| account.is_some());
        let taken = state.get_or_insert_with(|| {
            let holder = account.or(AccountId::from_number(NO_ACCOUNT)).unwrap_or_default();
            let lease = all.pool.take(holder, 1, Accounts { count: accounts.count + 1, ..accounts });
            let linger = |_| Arc::clone(&all.refused).try_acquire_owned().map_err(|_| self.abort.trigger()).ok();
            Taken { has_account: account.is_some(), lease: lease.map_err(linger), checks: 0 }
        });
        taken.lease.as_ref().map(drop).map_err(|_| {
            let message = "the account has used up its share of this node's connections (`limits.connections`); close \
                           some, or use another node";
            let refusal = Refusal::new(Reason::Overloaded, message).with_quota("limits.connections", message);
            refusal.with_retry_after(Duration::from_millis(STREAM_RETRY_MS))
        })
    }

    /// For the periodic check: returns how many of them, with this one, have found the connection refused.
    pub(super) fn count_check(&self) -> u32 {
        self.taken.lock().as_mut().filter(|it| it.lease.is_err()).map_or(0, |refused| {
            refused.checks += 1;
            refused.checks
        })
    }

    pub(super) fn is_refused(&self) -> bool {
        self.taken.lock().as_ref().is_some_and(|it| it.lease.is_err())
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn an_account_and_its_certificates_without_users_leave_room_for_the_others() {
        let (all, accounts) = (ConnectionShares::new(80), Accounts { count: 3, management: AccountId::default() });
        let open = |account: Option<u64>| {
            let connection = all.add(AbortSignal::default());
            (connection.take(|| account.and_then(AccountId::from_number), accounts).is_ok(), connection)
        };
        let held = [Some(1), None, Some(2), Some(0)].map(|account| Vec::from_iter((0..80).map(|_| open(account))));
        assert_eq!(held.each_ref().map(|own| own.iter().filter(|it| it.0).count()), [50, 10, 10, 10]);
        let is_open = |it: &ConnectionShare| it.abort.check(&Context::from_waker(Waker::noop())).is_ok();
        assert_eq!(held.iter().flatten().filter(|it| is_open(&it.1)).count(), 80 + REFUSED_LIMIT_CONNECTIONS);
        assert_eq!([0, 0, 50, 50].map(|at| held[0][at].1.count_check()), [0, 0, 1, 2]);
        // A certificate without a user can carry the signed requests of an account.
        assert!(held[1][0].1.take(|| AccountId::from_number(1), accounts).is_err() && open(None).0);
        drop(held);
        assert!(open(Some(1)).0);
    }
}
