//! I5: once everything is applied, all replicas of a group have the same rows.

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::uid::GroupId;

use super::super::nemesis::groups;
use super::super::run::SimState;

/// Maps each (applied position, row hash) of a group to the nodes that have it.
type Kinds = BTreeMap<(Vec<u8>, String), Vec<u64>>;

fn kinds(sim: &SimState, group: GroupId) -> Result<Kinds, String> {
    let nodes = sim.client.nodes.lock();
    let leader = nodes.iter().find_map(|node| {
        let running = node.running.as_ref()?;
        running.groups.states().into_iter().find(|state| state.group == group.0 && state.leads)
    });
    let leader = leader.ok_or_else(|| format!("nobody leads {group}"))?;
    let mut kinds = Kinds::new();
    for replica in &leader.replicas {
        let found = nodes.iter().find(|node| node.id.0 == replica.node);
        if let Some(running) = found.and_then(|node| node.running.as_ref()) {
            let (hash, applied) = running.rows.hash(group);
            kinds.entry((applied.log_id.to_vec(), hash)).or_default().push(replica.node);
        }
    }
    Ok(kinds)
}

fn told(kinds: &Kinds) -> String {
    let one = |((applied, hash), nodes): (&(Vec<u8>, String), &Vec<u64>)| {
        format!("{nodes:?} at {} {}", hex::encode(applied), &hash[..8])
    };
    kinds.iter().map(one).collect::<Vec<String>>().join(", ")
}

/// Reports replicas that lag behind. An entry may be in flight at any time, such as a new leader's first one.
pub(crate) fn behind(sim: &SimState) -> Option<String> {
    groups(&sim.env.shards).into_iter().find_map(|group| match kinds(sim, group) {
        Ok(kinds) => {
            let applied: BTreeSet<&Vec<u8>> = kinds.keys().map(|(applied, _)| applied).collect();
            (applied.len() > 1).then(|| format!("replicas of {group} are not at one entry: {}", told(&kinds)))
        }
        Err(why) => Some(why),
    })
}

pub(super) fn check(sim: &SimState) -> Vec<String> {
    let differ = |group| match kinds(sim, group) {
        Ok(kinds) => (kinds.len() > 1).then(|| format!("replicas of {group} differ: {}", told(&kinds))),
        Err(why) => Some(why),
    };
    groups(&sim.env.shards).into_iter().filter_map(differ).collect()
}
