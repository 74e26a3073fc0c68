//! I2: events are delivered only if they were put and not definitively rejected, and only to matching targets.

use std::collections::BTreeMap;

use super::super::history::{Acked, Put};
use super::super::run::SimState;

pub(super) fn check(sim: &SimState) -> Vec<String> {
    let puts: BTreeMap<[u8; 16], Put> = sim.history.puts().into_iter().map(|put| (put.event, put)).collect();
    let mut wrong = Vec::new();
    for came in sim.receiver.all() {
        match puts.get(&came.event) {
            None => wrong.push(format!("delivered and never put: {came:?}")),
            Some(put) if put.acked == Acked::No => wrong.push(format!("certainly not written, and delivered: {put:?}")),
            Some(put) if !put.targets.contains(&came.target) => {
                wrong.push(format!("not wanted there: {came:?} {put:?}"))
            }
            Some(_) => {}
        }
    }
    for (event, seen) in sim.history.seen() {
        if puts.get(&event).is_none_or(|put| !put.queued || put.acked == Acked::No) {
            wrong.push(format!("no message of this queue: {} {seen:?}", hex::encode(event)));
        }
    }
    wrong
}
