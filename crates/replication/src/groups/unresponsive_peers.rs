//! Tracks which leaders have not responded to forwarded proposals.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use bascule_model::time::BootMillis;
use bascule_model::uid::NodeId;

use crate::limits::{RESPONSE_OVERDUE_MS, UNRESPONSIVE_RESET_MS};

/// For each node, when requests were sent since its last response.
#[derive(Debug, Default)]
pub(super) struct UnresponsivePeers(Mutex<BTreeMap<NodeId, OutstandingRequests>>);

#[derive(Debug)]
struct OutstandingRequests {
    first_sent: BootMillis,
    last_sent: BootMillis,
}

impl UnresponsivePeers {
    /// Records that a request was sent to the node.
    pub(super) fn sent(&self, node: NodeId, now: BootMillis) {
        let mut all = self.0.lock();
        let outstanding = all.entry(node).or_insert(OutstandingRequests { first_sent: now, last_sent: now });
        if outstanding.is_expired(now) {
            outstanding.first_sent = now;
        }
        outstanding.last_sent = now;
    }

    /// Records that the node responded.
    pub(super) fn answered(&self, node: NodeId) {
        self.0.lock().remove(&node);
    }

    /// Whether the node's response is overdue, so that other leaders should be tried first.
    pub(super) fn is_overdue(&self, node: NodeId, now: BootMillis) -> bool {
        let owes = |outstanding: &OutstandingRequests| {
            !outstanding.is_expired(now) && now.since(outstanding.first_sent) > RESPONSE_OVERDUE_MS
        };
        self.0.lock().get(&node).is_some_and(owes)
    }
}

impl OutstandingRequests {
    fn is_expired(&self, now: BootMillis) -> bool {
        now.since(self.last_sent) > UNRESPONSIVE_RESET_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_response_marks_a_peer_as_responsive() {
        let (all, at) = (UnresponsivePeers::default(), BootMillis);
        let owes = |node, now| all.is_overdue(NodeId(node), at(now));
        assert!(!owes(1, 900), "nothing was sent");
        all.sent(NodeId(1), at(1_000));
        all.sent(NodeId(1), at(1_050));
        assert!(!owes(1, 1_100) && owes(1, 1_101) && !owes(2, 1_101));
        all.answered(NodeId(1));
        assert!(!owes(1, 1_111));
        all.sent(NodeId(1), at(1_200));
        assert!(!owes(1, 1_300) && owes(1, 1_301));
        assert!(owes(1, 11_200) && !owes(1, 11_201), "it is asked again some time");
        all.sent(NodeId(1), at(12_000));
        assert!(!owes(1, 12_100) && owes(1, 12_101));
    }
}
