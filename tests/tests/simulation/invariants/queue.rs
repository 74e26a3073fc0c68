//! Every acknowledged message is received, and none is received after its deletion was confirmed.

use std::collections::{BTreeMap, BTreeSet};

use super::super::history::{Acked, MessageObservation, Put};
use super::super::run::SimState;

pub(super) fn check(sim: &SimState) -> Vec<String> {
    let seen = sim.history.seen();
    let mut wrong = Vec::new();
    let received: BTreeSet<[u8; 16]> = seen.iter().map(|(event, _)| *event).collect();
    // The same log entry creates the message and the deliveries, so a delivery proves that the message exists.
    let written: BTreeSet<[u8; 16]> = sim.receiver.all().iter().map(|came| came.event).collect();
    let is_owed = |put: &&Put| put.queued && (matches!(put.acked, Acked::Yes(..)) || written.contains(&put.event));
    for put in sim.history.puts().iter().filter(is_owed) {
        if !received.contains(&put.event) {
            wrong.push(format!("written and never handed out: {put:?}"));
        }
    }
    let mut deleted: BTreeMap<[u8; 16], u64> = BTreeMap::new();
    for (event, seen) in &seen {
        if let MessageObservation::Deleted(at) = seen {
            deleted.entry(*event).and_modify(|first| *first = (*first).min(*at)).or_insert(*at);
        }
    }
    for (event, seen) in seen {
        if let MessageObservation::Received(began) = seen
            && deleted.get(&event).is_some_and(|at| began > *at)
        {
            wrong.push(format!("handed out after its deletion was confirmed: {}", hex::encode(event)));
        }
    }
    wrong
}
