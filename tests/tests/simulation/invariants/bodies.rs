//! SH-21: every reference has its body, and every body a reference.

use bascule_statemachine::shard::body_check;

use super::super::run::SimState;
use super::leaders_rows;

pub(super) fn check(sim: &SimState) -> Vec<String> {
    let mut wrong = Vec::new();
    for node in sim.client.nodes.lock().iter() {
        wrong.extend(node.rows().body_fault.get().map(|fault| format!("node {} had {fault}", node.id.0)));
    }
    // The other replicas are compared with the leader by I5.
    for group in &sim.env.shards {
        let faults = leaders_rows(sim, *group).map(|rows| body_check::check(&*rows).unwrap());
        wrong.extend(faults.into_iter().flatten().map(|fault| format!("{fault:?} in {group}")));
    }
    wrong
}
