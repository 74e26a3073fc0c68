//! Fencing: after a group's new leader makes a delivery, leaders of earlier terms make no more.

use std::collections::BTreeMap;

use super::super::delivery_worker::SimDelivery;
use super::super::run::SimState;

pub(super) fn check(sim: &SimState) -> Vec<String> {
    late(&sim.receiver.all())
}

/// Finds deliveries from outdated terms. `all` is in delivery order.
fn late(all: &[SimDelivery]) -> Vec<String> {
    let mut latest = BTreeMap::new();
    let mut wrong = Vec::new();
    for came in all {
        let term = latest.entry(came.group).or_insert(came.term);
        if came.term < *term {
            wrong.push(format!("delivered for {} when its term {term} had delivered already: {came:?}", came.group));
        }
        *term = came.term.max(*term);
    }
    wrong
}

#[cfg(test)]
mod tests {
    use super::*;
    use bascule_model::uid::{GroupId, NodeId};

    #[test]
    fn delivery_by_a_replaced_leader_is_detected() {
        let check = |rows: &[(u32, u64)], expected: usize| {
            let came = |(group, term): &(u32, u64)| {
                let group = GroupId(*group);
                SimDelivery { event: [0; 16], target: 11, group, term: *term, from: NodeId(1), at_ms: 0 }
            };
            assert_eq!(late(&rows.iter().map(came).collect::<Vec<_>>()).len(), expected, "{rows:?}");
        };
        check(&[(1, 3), (1, 3), (1, 4), (2, 1), (1, 4)], 0);
        check(&[(1, 3), (1, 4), (1, 3)], 1);
        check(&[(1, 4), (2, 3), (1, 2), (1, 4), (1, 3)], 2);
    }
}
