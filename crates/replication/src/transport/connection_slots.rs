//! Enforces the connection limits of the peer listener.
//!
//! Unauthenticated clients can use only some handshake slots, and each node has its own connection limit.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;

use bascule_model::time::BootMillis;
use bascule_model::uid::NodeId;

use crate::transport::limits::{
    ADDRESS_LIMIT_HANDSHAKES, JOIN_BURST_LIMIT_CONNECTIONS, JOIN_INTERVAL_MS, JOIN_LIMIT_CONNECTIONS,
    LISTENER_LIMIT_CONNECTIONS, LISTENER_LIMIT_HANDSHAKES, NODE_LIMIT_CONNECTIONS,
};

/// The connection slots of a listener.
#[derive(Debug, Default)]
pub(super) struct PeerSlots(Mutex<PeerSlotUsage>);

#[derive(Debug, Default)]
struct PeerSlotUsage {
    all: usize,
    handshakes: usize,
    addresses: BTreeMap<IpAddr, usize>,
    nodes: BTreeMap<NodeId, usize>,
    joining: usize,
    /// When the join rate limit's full burst is available again.
    joins_rest_at: BootMillis,
}

/// One connection's slot, released on drop.
#[derive(Debug)]
pub(super) struct PeerSlot {
    slots: Arc<PeerSlots>,
    holder: SlotHolder,
}

#[derive(Debug)]
enum SlotHolder {
    Handshake(IpAddr),
    Node(NodeId),
    Nobody,
}

/// The additional slot held by a joining node.
#[derive(Debug)]
pub(super) struct JoinSlot(Arc<PeerSlots>);

impl PeerSlots {
    /// Reserves a slot for a handshake from the given address.
    pub(super) fn reserve_handshake(self: &Arc<Self>, from: IpAddr) -> Option<PeerSlot> {
        let from = network(from);
        let mut taken = self.0.lock();
        let address = taken.addresses.get(&from).copied().unwrap_or(0);
        if taken.all >= LISTENER_LIMIT_CONNECTIONS
            || taken.handshakes >= LISTENER_LIMIT_HANDSHAKES
            || address >= ADDRESS_LIMIT_HANDSHAKES
        {
            return None;
        }
        taken.all += 1;
        taken.handshakes += 1;
        taken.addresses.insert(from, address + 1);
        Some(PeerSlot { slots: Arc::clone(self), holder: SlotHolder::Handshake(from) })
    }

    /// Reserves a join slot. Rejected attempts do not count against the rate limit.
    pub(super) fn join(self: &Arc<Self>, now: BootMillis) -> Option<JoinSlot> {
        let mut taken = self.0.lock();
        let rest_at = taken.joins_rest_at.max(now);
        let next = BootMillis(rest_at.0 + JOIN_INTERVAL_MS);
        if taken.joining >= JOIN_LIMIT_CONNECTIONS || next.since(now) > JOIN_BURST_LIMIT_CONNECTIONS * JOIN_INTERVAL_MS
        {
            return None;
        }
        taken.joining += 1;
        taken.joins_rest_at = next;
        Some(JoinSlot(Arc::clone(self)))
    }
}

impl PeerSlot {
    /// Assigns the slot to `node` after the handshake. Returns false if that node is at its connection limit.
    pub(super) fn assign(&mut self, node: NodeId) -> bool {
        let slots = Arc::clone(&self.slots);
        let mut taken = slots.0.lock();
        taken.end_handshake(&self.holder);
        let own = taken.nodes.entry(node).or_default();
        if *own >= NODE_LIMIT_CONNECTIONS {
            self.holder = SlotHolder::Nobody;
            return false;
        }
        *own += 1;
        self.holder = SlotHolder::Node(node);
        true
    }

    /// Marks the handshake of a joining node as complete.
    pub(super) fn assign_joining(&mut self) {
        let slots = Arc::clone(&self.slots);
        slots.0.lock().end_handshake(&self.holder);
        self.holder = SlotHolder::Nobody;
    }
}

impl PeerSlotUsage {
    fn end_handshake(&mut self, holder: &SlotHolder) {
        if let SlotHolder::Handshake(from) = holder {
            self.handshakes -= 1;
            decrement(&mut self.addresses, from);
        }
    }
}

impl Drop for PeerSlot {
    fn drop(&mut self) {
        let mut taken = self.slots.0.lock();
        taken.all -= 1;
        taken.end_handshake(&self.holder);
        if let SlotHolder::Node(node) = &self.holder {
            decrement(&mut taken.nodes, node);
        }
    }
}

impl Drop for JoinSlot {
    fn drop(&mut self) {
        self.0.0.lock().joining -= 1;
    }
}

/// Returns the key for per-address limits. IPv6 addresses are grouped by /64, because one client usually controls a
/// whole /64.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(six) => IpAddr::V6((six.to_bits() & !u128::from(u64::MAX)).into()),
        four => four,
    }
}

fn decrement<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K) {
    if let Some(count) = counts.get_mut(key) {
        *count -= 1;
        if *count == 0 {
            counts.remove(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    #[test]
    fn clients_and_nodes_cannot_take_the_slots_of_other_nodes() {
        let slots = Arc::new(PeerSlots::default());
        let handshakes: Vec<_> =
            (0..ADDRESS_LIMIT_HANDSHAKES).map(|_| slots.reserve_handshake(from(1)).unwrap()).collect();
        assert!(
            slots.reserve_handshake(from(1)).is_none()
                && slots.reserve_handshake("::ffff:10.0.0.1".parse().unwrap()).is_none()
        );
        let others: Vec<_> = (2..).map_while(|last| slots.reserve_handshake(from(last))).collect();
        assert_eq!(handshakes.len() + others.len(), LISTENER_LIMIT_HANDSHAKES);
        drop((handshakes, others));
        let of = |node| {
            let mut slot = slots.reserve_handshake(from(1)).unwrap();
            slot.assign(NodeId(node)).then_some(slot)
        };
        let two: Vec<_> = std::iter::from_fn(|| of(2)).collect();
        assert_eq!(two.len(), NODE_LIMIT_CONNECTIONS);
        let mut held: Vec<_> = std::iter::from_fn(|| of(3)).collect();
        for node in 4.. {
            if slots.0.lock().all == LISTENER_LIMIT_CONNECTIONS {
                break;
            }
            held.push(of(node).unwrap());
        }
        assert!(slots.reserve_handshake(from(9)).is_none());
        drop(two);
        assert!(of(2).is_some());
        drop(held);
        let taken = slots.0.lock();
        assert_eq!((taken.all, taken.handshakes), (0, 0));
        assert!(taken.nodes.is_empty() && taken.addresses.is_empty());
    }

    #[test]
    fn join_connections_are_limited_in_number_and_rate() {
        let slots = Arc::new(PeerSlots::default());
        let held: Vec<_> = std::iter::from_fn(|| slots.join(BootMillis(5_000))).collect();
        assert_eq!(held.len(), JOIN_LIMIT_CONNECTIONS);
        drop(held);
        let again = (0..100).filter(|_| slots.join(BootMillis(5_000)).is_some()).count();
        assert_eq!(again as u64, JOIN_BURST_LIMIT_CONNECTIONS - JOIN_LIMIT_CONNECTIONS as u64);
        for (now, expected) in [(5_999, 0), (6_000, 1), (6_500, 0), (8_000, 2), (100_000, 8)] {
            let came = (0..100).filter(|_| slots.join(BootMillis(now)).is_some()).count();
            assert_eq!(came, expected, "{now}");
        }
        let mut slot = slots.reserve_handshake(from(1)).unwrap();
        slot.assign_joining();
        assert_eq!(slots.0.lock().handshakes, 0);
    }
}
