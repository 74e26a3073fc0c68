//! I1: for each of its targets, every acknowledged event is delivered, dead-lettered or still pending.

use std::collections::BTreeSet;

use bascule_model::uid::{Sequence, Uid};
use bascule_statemachine::key::Range;
use bascule_statemachine::ports::tables::Read;
use bascule_statemachine::shard::payload_rows::{self, StoredPayload};
use bascule_statemachine::shard::read;
use bascule_statemachine::table_ids::Table;

use super::super::history::{Acked, Put};
use super::super::run::SimState;
use super::leaders_rows;

const TARGETS: [u64; 3] = [11, 12, 21];

pub(super) fn check(sim: &SimState) -> Vec<String> {
    let came = sim.receiver.all();
    let mut ended: BTreeSet<([u8; 16], u64)> = came.iter().map(|came| (came.event, came.target)).collect();
    // If a put's outcome is unknown, one delivery proves that it was stored, so its other deliveries are required too.
    let written: BTreeSet<[u8; 16]> = came.iter().map(|came| came.event).collect();
    let mut pending = BTreeSet::new();
    for group in &sim.env.shards {
        let Some(rows) = leaders_rows(sim, *group) else { return vec![format!("nobody has {group}")] };
        for (key, row) in rows.scan(&Range::all(Table::DeadLetters, []), usize::MAX).unwrap() {
            let found = payload_rows::decode(&*rows, &key, &row).map(|mut payloads| payloads.next());
            let Ok(Some(Ok(StoredPayload::Message(letter)))) = found else {
                return vec![format!("the dead letter {key:?} of {group} is unreadable")];
            };
            ended.insert((letter.event_id().unwrap().0, key.numbers().last().unwrap()));
        }
        let watermark = read::meta(&*rows).unwrap().watermark;
        for owed in read::pending_events(&*rows, Sequence(watermark), usize::MAX).unwrap() {
            let event: [u8; 16] = owed.stored.id.0;
            pending.insert((event, Uid(0)));
        }
        for (key, _) in rows.scan(&Range::all(Table::ChainFollowers, []), usize::MAX).unwrap() {
            let (target, sequence) = (key.numbers().next().unwrap(), key.numbers().last().unwrap());
            pending.extend(read::event(&*rows, Sequence(sequence)).unwrap().map(|row| (row.id.0, Uid(target))));
        }
        for target in TARGETS {
            for (sequence, _) in read::refs_of(&*rows, Uid(target), Sequence(0), usize::MAX).unwrap() {
                let row = read::event(&*rows, sequence).unwrap().unwrap();
                let event: [u8; 16] = row.id.0;
                pending.insert((event, Uid(target)));
            }
        }
    }
    let mut wrong = Vec::new();
    let is_owed = |put: &&Put| matches!(put.acked, Acked::Yes(..)) || written.contains(&put.event);
    for put in sim.history.puts().iter().filter(is_owed) {
        for target in put.targets.iter().filter(|target| !ended.contains(&(put.event, **target))) {
            if ![Uid(0), Uid(*target)].iter().any(|target| pending.contains(&(put.event, *target))) {
                wrong.push(format!("written and lost for target {target}: {put:?}"));
            }
        }
    }
    wrong
}
