//! I6: for each resource name, the control group's changes and reads are linearizable.

use std::collections::BTreeSet;

use super::super::linear;
use super::super::run::SimState;

pub(super) fn check(sim: &SimState) -> Vec<String> {
    let calls = sim.history.calls();
    let names: BTreeSet<u64> = calls.iter().map(|call| call.name).collect();
    let of = |name: u64| calls.iter().copied().filter(|call| call.name == name).collect::<Vec<_>>();
    names.into_iter().filter_map(|name| linear::check(&of(name)).err()).collect()
}
