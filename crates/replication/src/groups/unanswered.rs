//! Tracks which leaders have not responded to forwarded proposals.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use bascule_model::time::BootMillis;
use bascule_model::uid::NodeId;

use crate::limits::{ANSWER_OWED_FORGOTTEN_MS, ANSWER_OWED_LIMIT_MS};

/// For each node, when requests were sent since its last response.
#[derive(Debug, Default)]
pub(super) struct Unanswered(Mutex<BTreeMap<NodeId, Owed>>);

#[derive(Debug)]
struct Owed {
    first_sent: BootMillis,
    last_sent: BootMillis,
}

impl Unanswered {
    /// Records that a request was sent to the node.
    pub(super) fn sent(&self, node: NodeId, now: BootMillis) {
        let mut all = self.0.lock();
        let owed = all.entry(node).or_insert(Owed { first_sent: now, last_sent: now });
        if owed.is_forgotten(now) {
            owed.first_sent = now;
        }
        owed.last_sent = now;
    }

    /// Records that the node responded.
    pub(super) fn answered(&self, node: NodeId) {
        self.0.lock().remove(&node);
    }

    /// Whether the node's response is overdue, so that other leaders should be tried first.
    pub(super) fn owes(&self, node: NodeId, now: BootMillis) -> bool {
        let owes = |owed: &Owed| !owed.is_forgotten(now) && now.since(owed.first_sent) > ANSWER_OWED_LIMIT_MS;
        self.0.lock().get(&node).is_some_and(owes)
    }
}

impl Owed {
    fn is_forgotten(&self, now: BootMillis) -> bool {
        now.since(self.last_sent) > ANSWER_OWED_FORGOTTEN_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_answer_shows_that_a_node_is_there() {
        let (all, at) = (Unanswered::default(), BootMillis);
        let owes = |node, now| all.owes(NodeId(node), at(now));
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
