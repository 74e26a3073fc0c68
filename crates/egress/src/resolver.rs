//! Looks up host names, with a limit on the lookups in progress that no account can use up.

use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_model::name::AccountId;

use crate::limits::{LOOKUPS_LIMIT_COUNT, LOOKUPS_OF_NAME_LIMIT_COUNT};

/// Finds the addresses of a name. The caller checks them.
pub trait Resolve: Send + Sync {
    /// Returns all addresses of `host`, the preferred one first. The lookup counts for `account`.
    fn resolve<'a>(&'a self, host: &'a str, account: Option<AccountId>) -> PortFuture<'a, io::Result<Vec<IpAddr>>>;
}

/// The operating system's resolver.
pub(crate) struct SystemResolver {
    lookups: Arc<Lookups>,
    spawn: Arc<dyn Spawn>,
}

impl SystemResolver {
    pub(crate) fn new(spawn: Arc<dyn Spawn>) -> Self {
        Self { lookups: Arc::default(), spawn }
    }
}

impl Resolve for SystemResolver {
    fn resolve<'a>(&'a self, host: &'a str, account: Option<AccountId>) -> PortFuture<'a, io::Result<Vec<IpAddr>>> {
        Box::pin(async move {
            let lookup = self.lookups.begin(host, account).await;
            let (done, found) = oneshot::channel::<io::Result<Vec<IpAddr>>>();
            let look = move || {
                let found = (lookup.name.as_str(), 0).to_socket_addrs();
                drop(lookup);
                // The call may have ended meanwhile.
                let _ = done.send(found.map(|all| all.map(|address| address.ip()).collect()));
            };
            self.spawn.block(TaskKind::Call, Box::new(look));
            found.await.map_err(|_| io::Error::other("the DNS lookup was interrupted"))?
        })
    }
}

/// In-flight DNS lookups. System lookups have no timeout, so abandoned ones still count.
#[derive(Default)]
struct Lookups {
    in_flight: Mutex<Vec<(String, Option<AccountId>)>>,
    ended: Notify,
}

impl Lookups {
    /// Waits for a slot. Failing instead would cost attempts whenever many connections open at once.
    async fn begin(self: &Arc<Self>, name: &str, account: Option<AccountId>) -> LookupGuard {
        loop {
            let ended = self.ended.notified();
            if let Some(guard) = self.try_begin(name, account) {
                return guard;
            }
            ended.await;
        }
    }

    /// An account may hold as many slots as stay free.
    fn try_begin(self: &Arc<Self>, name: &str, account: Option<AccountId>) -> Option<LookupGuard> {
        let mut in_flight = self.in_flight.lock();
        let own = in_flight.iter().filter(|lookup| lookup.1 == account).count();
        let of_name = in_flight.iter().filter(|lookup| lookup.0 == name).count();
        if in_flight.len() + own >= LOOKUPS_LIMIT_COUNT || of_name >= LOOKUPS_OF_NAME_LIMIT_COUNT {
            return None;
        }
        in_flight.push((name.to_owned(), account));
        Some(LookupGuard { lookups: Arc::clone(self), name: name.to_owned(), account })
    }
}

struct LookupGuard {
    lookups: Arc<Lookups>,
    name: String,
    account: Option<AccountId>,
}

impl Drop for LookupGuard {
    fn drop(&mut self) {
        let mut in_flight = self.lookups.in_flight.lock();
        if let Some(at) = in_flight.iter().position(|lookup| lookup.0 == self.name && lookup.1 == self.account) {
            in_flight.swap_remove(at);
        }
        drop(in_flight);
        self.lookups.ended.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn neither_one_name_nor_one_account_can_use_all_dns_lookup_slots() {
        let (lookups, account) = (Arc::<Lookups>::default(), AccountId::from_number);
        let mut in_flight: Vec<LookupGuard> = (0..10).filter_map(|_| lookups.try_begin("slow", account(1))).collect();
        assert_eq!(in_flight.len(), LOOKUPS_OF_NAME_LIMIT_COUNT);
        assert!(lookups.try_begin("slow", account(2)).is_none());
        for (number, in_all) in [(1, 16), (2, 24), (3, 28)] {
            in_flight.extend((0..50).filter_map(|nth| lookups.try_begin(&nth.to_string(), account(number))));
            assert_eq!(in_flight.len(), in_all);
        }

        let mut waiting = Box::pin(lookups.begin("slow", account(1)));
        let mut context = Context::from_waker(Waker::noop());
        assert!(waiting.as_mut().poll(&mut context).is_pending());
        in_flight.clear();
        assert!(lookups.in_flight.lock().is_empty());
        assert!(waiting.as_mut().poll(&mut context).is_ready());
    }
}
