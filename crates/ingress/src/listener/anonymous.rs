//! Limits unauthenticated connections, so that they leave room for known callers.
//!
//! A new connection is always admitted, since it may be a known caller's. At the limit, the address that has the most
//! loses its oldest one.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::sync::Notify;

use bascule_api::status::Refusal;
use bascule_model::name::AccountId;
use bascule_model::shares::Accounts;

use crate::limits::{ANONYMOUS_CONNECTIONS_PART, ANONYMOUS_MIN_CONNECTIONS};
use crate::listener::network;
use crate::stack::ClientInfo;

/// The anonymous connections of one listener.
pub(super) struct AnonymousConnections {
    limit: usize,
    open: Mutex<Open>,
}

#[derive(Default)]
struct Open {
    next: u64,
    count: usize,
    by_network: BTreeMap<IpAddr, BTreeMap<u64, Arc<Notify>>>,
}

/// Whether a caller has authenticated on a connection.
pub struct Authentication {
    all: Arc<AnonymousConnections>,
    key: (IpAddr, u64),
    evicted: Arc<Notify>,
    is_done: AtomicBool,
    account: OnceLock<AccountId>,
}

impl Open {
    fn remove(&mut self, (network, number): (IpAddr, u64)) -> Option<Arc<Notify>> {
        let of_network = self.by_network.get_mut(&network)?;
        let removed = of_network.remove(&number)?;
        if of_network.is_empty() {
            self.by_network.remove(&network);
        }
        self.count -= 1;
        Some(removed)
    }

    fn oldest_of_busiest(&self) -> Option<(IpAddr, u64)> {
        let (network, all) = self.by_network.iter().max_by_key(|(_, all)| (all.len(), Reverse(all.keys().next())))?;
        Some((*network, *all.keys().next()?))
    }
}

impl AnonymousConnections {
    pub(super) fn new(connections_limit: usize) -> Arc<Self> {
        let limit = (connections_limit / ANONYMOUS_CONNECTIONS_PART).max(ANONYMOUS_MIN_CONNECTIONS);
        Arc::new(Self { limit, open: Mutex::default() })
    }

    pub(super) fn add(self: &Arc<Self>, from: IpAddr) -> Authentication {
        let mut open = self.open.lock();
        if open.count >= self.limit
            && let Some(evicted) = open.oldest_of_busiest().and_then(|key| open.remove(key))
        {
            evicted.notify_one();
        }
        let (key, evicted) = ((network(from), open.next), Arc::<Notify>::default());
        open.by_network.entry(key.0).or_default().insert(key.1, Arc::clone(&evicted));
        (open.next, open.count) = (open.next + 1, open.count + 1);
        Authentication {
            all: Arc::clone(self),
            key,
            evicted,
            is_done: AtomicBool::new(false),
            account: OnceLock::new(),
        }
    }
}

impl Authentication {
    /// Records that a caller has authenticated, and counts the connection for its account.
    ///
    /// # Errors
    /// Fails if that account has used up its share of the connections.
    pub fn set_caller(&self, client: &ClientInfo, account: AccountId, accounts: Accounts) -> Result<(), Refusal> {
        client.share.take(|| Some(account), accounts)?;
        self.account.get_or_init(|| account);
        self.set_done();
        Ok(())
    }

    /// The connection is from now on never closed to make room.
    pub(super) fn set_done(&self) {
        if !self.is_done.swap(true, Ordering::Relaxed) {
            self.all.open.lock().remove(self.key);
        }
    }

    /// The account of the first caller who has authenticated.
    pub fn account(&self) -> Option<AccountId> {
        self.account.get().copied()
    }

    /// Runs `work` on the connection, unless that must be closed first.
    pub(super) async fn unless_evicted<T>(&self, work: impl Future<Output = T>) -> Result<T, &'static str> {
        tokio::select! {
            done = work => Ok(done),
            () = self.evicted() => Err("too many connections have not authenticated"),
        }
    }

    async fn evicted(&self) {
        self.evicted.notified().await;
        if self.is_done.load(Ordering::Relaxed) {
            std::future::pending::<()>().await;
        }
    }
}

impl Drop for Authentication {
    fn drop(&mut self) {
        self.all.open.lock().remove(self.key);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_flood_closes_only_its_own_oldest_connections() {
        let all = AnonymousConnections::new(100 * ANONYMOUS_CONNECTIONS_PART);
        let add = |host| all.add([127, 0, 0, host].into());
        let is_evicted = |it: &Authentication| it.evicted().now_or_never().is_some();
        let (slow, known) = (add(1), add(2));
        known.set_done();
        let flood: Vec<_> = (0..300).map(|_| add(2)).collect();
        assert!(!is_evicted(&slow) && !is_evicted(&known));
        assert_eq!(flood.iter().map(is_evicted).collect::<Vec<_>>(), [vec![true; 201], vec![false; 99]].concat());
        drop((slow, known, flood));
        let open = all.open.lock();
        assert!(open.count == 0 && open.by_network.is_empty());
    }
}
