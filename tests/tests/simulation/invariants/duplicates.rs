//! I4: only a leader change can cause duplicate deliveries. The duplicates per change never exceed the limit on
//! unconfirmed deliveries.

use std::collections::BTreeMap;

use super::super::delivery_worker::UNCONFIRMED_LIMIT;
use super::super::run::SimState;

pub(super) fn check(sim: &SimState) -> Vec<String> {
    let mut last = BTreeMap::new();
    let mut between: BTreeMap<_, usize> = BTreeMap::new();
    let mut wrong = Vec::new();
    for came in sim.receiver.all() {
        let Some(before) = last.insert((came.event, came.target), (came.group, came.term)) else { continue };
        if before == (came.group, came.term) {
            wrong.push(format!("delivered twice in one term: {came:?}"));
        } else {
            *between.entry((before, (came.group, came.term))).or_default() += 1;
        }
    }
    for ((from, to), count) in between {
        if count > UNCONFIRMED_LIMIT {
            wrong.push(format!(
                "`{count}` deliveries of {from:?} came again in {to:?}, the limit is {UNCONFIRMED_LIMIT}"
            ));
        }
    }
    wrong
}
