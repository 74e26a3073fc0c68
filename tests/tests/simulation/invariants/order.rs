//! I3: sequence numbers are unique within a group. If one put is acknowledged before another starts, the first has the
//! lower number.
//!
//! The invariant is stated for ordered lanes, which are not implemented yet. They will rely on this property.

use std::collections::BTreeMap;

use super::super::history::Acked;
use super::super::run::SimState;

pub(super) fn check(sim: &SimState) -> Vec<String> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for put in sim.history.puts() {
        if let Acked::Yes(group, sequence) = put.acked
            && sequence > 0
        {
            groups.entry(group).or_default().push((sequence, put));
        }
    }
    let mut wrong = Vec::new();
    for puts in groups.values_mut() {
        puts.sort_by_key(|(sequence, _)| *sequence);
        for pair in puts.windows(2) {
            if pair[0].0 == pair[1].0 {
                wrong.push(format!("one sequence twice: {:?} {:?}", pair[0].1, pair[1].1));
            }
        }
        let mut latest_began = 0;
        for (sequence, put) in puts.iter() {
            // No put with a lower sequence may have started after this one ended.
            if put.ended < latest_began {
                wrong.push(format!("sequence {sequence} was acknowledged before an earlier one was put: {put:?}"));
            }
            latest_began = latest_began.max(put.began);
        }
    }
    wrong
}
