//! Limits the memory that request and response bodies use: in total, for each client address and for each account.
//!
//! A signature can be verified only after its body has arrived, and key ids and the paths of webhooks are not secret.
//! So when memory is short, the address that holds the most without having authenticated loses its largest body.
//!
//! On an otherwise idle node, displacing a sender of 1 MiB takes about 250 addresses, or that sender's own. Behind a
//! load balancer all clients share one address, unless `listen.proxy_protocol_from` is set.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use bascule_ingress::listener::network;
use bascule_model::name::AccountId;
use bascule_model::shares::{Accounts, Shares};

use crate::errors::AwsError;
use crate::limits::{ADDRESS_BODIES_LIMIT_BYTES, BODIES_LIMIT_BYTES, SMALL_BODY_BYTES};

type Network = Option<IpAddr>;

/// The account of a known caller, and those with which it shares the memory.
pub(crate) type Owner = (AccountId, Accounts);

struct Body {
    network: Network,
    account: Option<AccountId>,
    bytes: usize,
    /// Set while it arrives from an unknown sender.
    eviction: Option<Arc<Notify>>,
}

struct Usage {
    total: usize,
    by_network: HashMap<Network, usize>,
    by_account: Shares,
    bodies: BTreeMap<u64, Body>,
    last_id: u64,
}

impl Usage {
    /// Returns `None` if the body must be refused.
    fn grow(&mut self, id: u64, bytes: usize, owner: Option<Owner>) -> Option<()> {
        let body = self.bodies.get_mut(&id)?;
        let (network, more) = (body.network, bytes.saturating_sub(body.bytes));
        if let Some((account, accounts)) = owner {
            self.by_account.take(account, more as u64, accounts).ok()?;
        }
        body.bytes += more;
        self.total += more;
        *self.by_network.entry(network).or_default() += more;
        while self.bodies.contains_key(&id) {
            let is_address_full = self.by_network.get(&network) > Some(&ADDRESS_BODIES_LIMIT_BYTES);
            if !is_address_full && self.total <= BODIES_LIMIT_BYTES {
                return Some(());
            }
            let evicted = self.largest_of_busiest(is_address_full.then_some(network)).unwrap_or(id);
            self.remove(evicted)?.eviction?.notify_one();
        }
        None
    }

    fn largest_of_busiest(&self, only: Option<Network>) -> Option<u64> {
        let arriving =
            self.bodies.iter().filter(|(_, it)| it.eviction.is_some() && only.is_none_or(|only| only == it.network));
        let mut held = HashMap::<Network, usize>::new();
        arriving.clone().for_each(|(_, it)| *held.entry(it.network).or_default() += it.bytes);
        arriving.max_by_key(|(id, it)| (held.get(&it.network), it.bytes, Reverse(**id))).map(|(id, _)| *id)
    }

    fn remove(&mut self, id: u64) -> Option<Body> {
        let body = self.bodies.remove(&id)?;
        self.total -= body.bytes;
        match self.by_network.get_mut(&body.network) {
            Some(own) if *own > body.bytes => *own -= body.bytes,
            _ => _ = self.by_network.remove(&body.network),
        }
        body.account.into_iter().for_each(|account| self.by_account.release(account, body.bytes as u64));
        Some(body)
    }
}

pub(crate) struct MemoryBudget(Arc<Mutex<Usage>>);

impl Default for MemoryBudget {
    fn default() -> Self {
        let by_account = Shares::new(BODIES_LIMIT_BYTES as u64);
        Self(Arc::new(Mutex::new(Usage {
            total: 0,
            by_network: HashMap::new(),
            by_account,
            bodies: BTreeMap::new(),
            last_id: 0,
        })))
    }
}

impl MemoryBudget {
    /// An empty reservation for one body. Without an owner, it can be evicted until the body has arrived.
    pub(crate) fn reserve(&self, from: Option<IpAddr>, owner: Option<Owner>) -> Reservation {
        let eviction = owner.is_none().then(Arc::default);
        Reservation { usage: Arc::clone(&self.0), network: from.map(network), owner, eviction, id: None }
    }
}

/// Returns its bytes to the budget when it is dropped.
pub(crate) struct Reservation {
    usage: Arc<Mutex<Usage>>,
    network: Network,
    owner: Option<Owner>,
    eviction: Option<Arc<Notify>>,
    /// A small body has none.
    id: Option<u64>,
}

fn no_room() -> AwsError {
    AwsError::new(503, "ServiceUnavailable", "This node is handling too many large requests or responses. Try again.")
}

impl Reservation {
    /// Grows to cover a body of this length.
    pub(crate) fn cover(&mut self, length: usize) -> Result<(), AwsError> {
        if length <= SMALL_BODY_BYTES {
            return Ok(());
        }
        let usage = &mut *self.usage.lock();
        let id = *self.id.get_or_insert_with(|| {
            let (account, eviction) = (self.owner.map(|(account, _)| account), self.eviction.clone());
            usage.last_id += 1;
            usage.bodies.insert(usage.last_id, Body { network: self.network, account, bytes: 0, eviction });
            usage.last_id
        });
        usage.grow(id, length - SMALL_BODY_BYTES, self.owner).ok_or_else(no_room)
    }

    /// Resolves when the body must be dropped.
    pub(crate) fn evicted(&self) -> impl Future<Output = AwsError> + use<> {
        let eviction = self.eviction.clone();
        async move {
            match eviction {
                Some(eviction) => eviction.notified().await,
                None => std::future::pending().await,
            }
            no_room()
        }
    }

    /// Covers the body until the returned bytes are dropped.
    pub(crate) fn attach(mut self, body: Bytes) -> Result<Bytes, AwsError> {
        self.cover(body.len())?;
        Ok(if self.id.is_none() { body } else { Bytes::from_owner(ReservedBody { body, _reservation: self }) })
    }

    /// Moves a body into the share of the account that has signed it.
    pub(crate) fn assign(&mut self, (account, accounts): Owner) -> Result<(), AwsError> {
        let Some(id) = self.id.filter(|_| self.owner.is_none_or(|(owner, _)| owner != account)) else { return Ok(()) };
        let Usage { bodies, by_account, .. } = &mut *self.usage.lock();
        let body = bodies.get_mut(&id).ok_or_else(no_room)?;
        body.account.take().into_iter().for_each(|earlier| by_account.release(earlier, body.bytes as u64));
        by_account.take(account, body.bytes as u64, accounts).map_err(|_| no_room())?;
        (body.account, body.eviction, self.owner) = (Some(account), None, Some((account, accounts)));
        Ok(())
    }

    /// Ends the time in which the body can be evicted.
    pub(crate) fn set_arrived(&self) -> Result<(), AwsError> {
        if let Some(id) = self.id {
            self.usage.lock().bodies.get_mut(&id).ok_or_else(no_room)?.eviction = None;
        }
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.usage.lock().remove(id);
        }
    }
}

struct ReservedBody {
    body: Bytes,
    _reservation: Reservation,
}

impl AsRef<[u8]> for ReservedBody {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}

#[cfg(test)]
mod tests;
