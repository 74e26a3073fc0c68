//! A linearizability checker for the calls on a single object.
//!
//! Uses the search of Wing and Gong ("Testing and verifying concurrent objects", 1993) with the memoization of Lowe
//! ("Testing for linearizability", 2017): each pair of applied calls and resulting state is visited once.

use std::collections::HashSet;
use std::fmt::Debug;
use std::hash::Hash;

/// Maximum number of calls per check.
pub const CALLS_LIMIT_COUNT: usize = 128;

/// A call with logical start and end times.
pub trait Call: Debug {
    /// The object's state, which starts as the default value.
    type There: Default + Copy + Eq + Hash;

    /// Logical start time.
    fn began(&self) -> u64;

    /// Logical end time. `None` if the outcome is unknown: the call may take effect at any later time, or never.
    fn ended(&self) -> Option<u64>;

    /// Returns the state after the call, or `None` if its result is impossible in the given state.
    fn after(&self, there: Self::There) -> Option<Self::There>;
}

/// Checks that the calls are linearizable. Omit calls that certainly were not executed.
///
/// # Errors
/// Fails if no valid order exists, listing the calls left by the best attempt, or if there are more than
/// [`CALLS_LIMIT_COUNT`] calls.
pub fn check<C: Call>(calls: &[C]) -> Result<(), String> {
    if calls.len() > CALLS_LIMIT_COUNT {
        return Err(format!("{} calls about one thing, at most {CALLS_LIMIT_COUNT} are looked at", calls.len()));
    }
    let mut calls: Vec<&C> = calls.iter().collect();
    calls.sort_by_key(|call| call.began());
    let known: u128 = set(&calls, |call| call.ended().is_some());
    let mut looked = HashSet::new();
    let mut stack = vec![(0_u128, C::There::default())];
    let mut furthest = 0_u128;
    while let Some((taken, there)) = stack.pop() {
        if taken & known == known {
            return Ok(());
        }
        if !looked.insert((taken, there)) {
            continue;
        }
        if taken.count_ones() > furthest.count_ones() {
            furthest = taken;
        }
        // A call can come next only if no remaining call ended before it started.
        let open = |(at, _): &(usize, &&C)| taken >> at & 1 == 0;
        let ends = calls.iter().enumerate().filter(open).filter_map(|(_, call)| call.ended());
        let first_end = ends.min().unwrap_or(u64::MAX);
        for (at, call) in calls.iter().enumerate().filter(open).filter(|(_, call)| call.began() < first_end) {
            if let Some(next) = call.after(there) {
                stack.push((taken | 1 << at, next));
            }
        }
    }
    let left = calls.iter().enumerate().filter(|(at, _)| furthest >> at & 1 == 0);
    let left: Vec<String> = left.map(|(_, call)| format!("{call:?}")).collect();
    Err(format!("no order fits; at best these are left:\n{}", left.join("\n")))
}

fn set<C>(calls: &[&C], is_in: impl Fn(&C) -> bool) -> u128 {
    calls.iter().enumerate().filter(|(_, call)| is_in(call)).fold(0, |set, (at, _)| set | 1 << at)
}
