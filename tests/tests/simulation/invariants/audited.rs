//! AU-3: every acknowledged put has an audit record, and no node loses the record of an entry whose rows it flushed.

use std::collections::BTreeSet;

use super::super::history::Acked;
use super::super::run::SimState;

pub(super) fn check(sim: &SimState) -> Vec<String> {
    let (mut wrong, mut recorded) = (Vec::new(), BTreeSet::new());
    for node in sim.client.nodes.lock().iter() {
        let rows = node.rows();
        wrong.extend(rows.lost_records.iter().map(|lost| format!("node {} lost the record of {lost}", node.id.0)));
        // A record consists of the ids of its call's events.
        for (_, record) in sim.env.shards.iter().flat_map(|group| rows.audit.records(*group)) {
            recorded.extend(record.chunks(16).map(<[u8]>::to_vec));
        }
    }
    for put in sim.history.puts().iter().filter(|put| matches!(put.acked, Acked::Yes(..))) {
        if !recorded.contains(&put.event[..]) {
            wrong.push(format!("acknowledged without a record: {put:?}"));
        }
    }
    wrong
}
