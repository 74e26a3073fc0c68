//! Limits the memory that request and response bodies use, in total and for each client address.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use bascule_ingress::listener::network;

use crate::errors::AwsError;
use crate::limits::{ADDRESS_BODIES_LIMIT_BYTES, BODIES_LIMIT_BYTES, KNOWN_CALLERS_RESERVE_BYTES, SMALL_BODY_BYTES};

#[derive(Default)]
struct Usage {
    total: usize,
    by_network: HashMap<Option<IpAddr>, usize>,
}

#[derive(Default)]
pub(crate) struct MemoryBudget(Arc<Mutex<Usage>>);

impl MemoryBudget {
    /// An empty reservation for one body.
    pub(crate) fn reserve(&self, from: Option<IpAddr>) -> Reservation {
        Reservation {
            usage: Arc::clone(&self.0),
            network: from.map(network),
            bytes: 0,
            total_limit: BODIES_LIMIT_BYTES,
        }
    }
}

/// Returns its bytes to the budget when it is dropped.
pub(crate) struct Reservation {
    usage: Arc<Mutex<Usage>>,
    network: Option<IpAddr>,
    bytes: usize,
    total_limit: usize,
}

impl Reservation {
    /// Key ids and the paths of webhooks are not secret, so a sender that has only named one must leave room.
    pub(crate) const fn anonymous(mut self, is_anonymous: bool) -> Self {
        if is_anonymous {
            self.total_limit = BODIES_LIMIT_BYTES - KNOWN_CALLERS_RESERVE_BYTES;
        }
        self
    }

    /// Grows to cover a body of this length.
    pub(crate) fn cover(&mut self, length: usize) -> Result<(), AwsError> {
        let more = length.saturating_sub(SMALL_BODY_BYTES + self.bytes);
        if more == 0 {
            return Ok(());
        }
        let mut usage = self.usage.lock();
        let own = usage.by_network.get(&self.network).copied().unwrap_or_default() + more;
        if own > ADDRESS_BODIES_LIMIT_BYTES || usage.total + more > self.total_limit {
            let message = "This node is handling too many large requests or responses. Try again.";
            return Err(AwsError::new(503, "ServiceUnavailable", message));
        }
        usage.by_network.insert(self.network, own);
        usage.total += more;
        self.bytes += more;
        Ok(())
    }

    /// Covers the body until the returned bytes are dropped.
    pub(crate) fn attach(mut self, body: Bytes) -> Result<Bytes, AwsError> {
        self.cover(body.len())?;
        Ok(if self.bytes == 0 { body } else { Bytes::from_owner(ReservedBody { body, _reservation: self }) })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.bytes == 0 {
            return;
        }
        let mut usage = self.usage.lock();
        usage.total -= self.bytes;
        match usage.by_network.get_mut(&self.network) {
            Some(own) if *own > self.bytes => *own -= self.bytes,
            _ => _ = usage.by_network.remove(&self.network),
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
mod tests {
    use super::*;

    #[test]
    fn anonymous_senders_leave_room_for_known_callers() {
        let budget = MemoryBudget::default();
        let hold = |host: u8, is_anonymous| {
            let mut memory = budget.reserve(Some([127, 0, 0, host].into())).anonymous(is_anonymous);
            memory.cover(SMALL_BODY_BYTES + (4 << 20)).ok().map(|()| memory)
        };
        let held = [true, false].map(|it| (0..=255).filter_map(|host| hold(host, it)).collect::<Vec<_>>());
        assert_eq!(held.each_ref().map(Vec::len), [48, 16]);
    }

    #[test]
    fn each_address_has_a_share_and_small_bodies_always_fit() {
        let budget = MemoryBudget::default();
        let hold = |host: u8, extra: usize| {
            budget.reserve(Some([127, 0, 0, host].into())).attach(vec![0; SMALL_BODY_BYTES + extra].into())
        };
        let mut held = Vec::new();
        for host in (1..).take(BODIES_LIMIT_BYTES / ADDRESS_BODIES_LIMIT_BYTES) {
            held.push(hold(host, ADDRESS_BODIES_LIMIT_BYTES).unwrap());
            assert!(hold(host, 1).is_err());
        }
        assert!(hold(99, 1).is_err());
        assert!(hold(1, 0).is_ok());
        drop(held);
        assert!(hold(1, 1).is_ok());
        assert!(budget.0.lock().by_network.is_empty());
    }
}
