//! I3: sequence numbers are unique within a group. If one put is acknowledged before another starts, the first has the
//! lower number.
//!
//! Order by key relies on that. It is checked here too, with its tokens and chains.

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::uid::{Sequence, Uid};
use bascule_statemachine::key::Range;
use bascule_statemachine::ports::tables::Read;
use bascule_statemachine::shard::read;
use bascule_statemachine::table_ids::Table;

use super::super::delivery_worker::ORDERED_TARGETS;
use super::super::history::Acked;
use super::super::run::SimState;
use super::leaders_rows;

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

/// For each key and ordered target, attempts may go 1, 2, 2, 3, but never 1, 2, 3, 2.
pub(super) fn check_keys(sim: &SimState) -> Vec<String> {
    let mut places: BTreeMap<[u8; 16], (u8, usize)> = BTreeMap::new();
    for (place, put) in sim.history.ordered_puts().iter().enumerate() {
        places.extend(put.ids.iter().map(|id| (*id, (put.key, place))));
    }
    let mut reached: BTreeMap<(u8, u64), usize> = BTreeMap::new();
    let mut wrong = Vec::new();
    for came in sim.receiver.attempts().iter().filter(|came| ORDERED_TARGETS.contains(&came.target)) {
        let Some(&(key, place)) = places.get(&came.event) else { continue };
        if let Some(before) = reached.insert((key, came.target), place)
            && place < before
        {
            wrong.push(format!("key {key} went back from put {before} to put {place}: {came:?}"));
        }
    }
    wrong
}

/// A token stores one event, and all its repeats get that event's id and sequence number.
pub(super) fn check_tokens(sim: &SimState) -> Vec<String> {
    let attempted: BTreeSet<[u8; 16]> = sim.receiver.attempts().iter().map(|came| came.event).collect();
    let mut wrong = Vec::new();
    for put in sim.history.ordered_puts() {
        if put.ids.iter().filter(|id| attempted.contains(*id)).count() > 1 {
            wrong.push(format!("stored more than once: {put:?}"));
        }
        if put.answers.iter().any(|answer| Some(answer) != put.answers.first() || !put.ids.contains(&answer.0)) {
            wrong.push(format!("the answers differ, or name another event: {put:?}"));
        }
    }
    wrong
}

/// SH-22 and SH-23: a target has one head for each chain, and counts its followers. So at rest it has none of them.
pub(super) fn check_chains(sim: &SimState) -> Vec<String> {
    let mut wrong = Vec::new();
    for group in &sim.env.shards {
        let Some(rows) = leaders_rows(sim, *group) else { return vec![format!("no node has {group}")] };
        for target in ORDERED_TARGETS {
            let count = |table: Table| rows.scan(&Range::all(table, [target]), usize::MAX).unwrap().len();
            let (chains, followers) = (count(Table::Chains), count(Table::ChainFollowers));
            let references = read::refs_of(&*rows, Uid(target), Sequence(0), usize::MAX).unwrap();
            let heads = references.iter().filter(|(_, row)| row.head_since_ms.is_some()).count();
            let counted = read::counts(&*rows, Uid(target)).unwrap().followers;
            if heads != chains || counted != followers as u64 || (chains == 0 && followers > 0) {
                wrong.push(format!(
                    "{group}, target {target}: {chains} chains, {heads} heads, {followers} of {counted} followers"
                ));
            }
        }
    }
    wrong
}
