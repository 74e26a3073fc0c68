//! Reads what a stopped node has of each group, without changing a file.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use bascule_api::admin::v1::RecoveryReport;
use bascule_model::uid::{ControlIndex, GroupId, NodeId};
use bascule_replication::survivor::StoredReplicas;
use bascule_statemachine::control::state;
use bascule_statemachine::limits::SHARD_GROUPS_LIMIT_COUNT;
use bascule_storage::recovery::read_only;
use bascule_view::View;

use crate::config::Settings;
use crate::disk::data_dir::NodeIdentity;
use crate::disk::databases;
use crate::doctor::read::stored::load_cipher;
use crate::maintenance::recovery::probe::Addresses;
use crate::maintenance::recovery::{incomplete, refused};
use crate::maintenance::repair;
use crate::process::error::Error;
use crate::process::system::{self, Env, LeaderTaskLifetime, TaskMonitor, TaskSpawner};

const NO_DATA: &str = "this node never received the cluster's data. Recover another node, or restore a backup";

/// Returns the report of a dry run, and the addresses of the other members.
pub fn inspect(settings: &Settings, identity: &NodeIdentity, env: &Env) -> Result<(RecoveryReport, Addresses), Error> {
    let runtime =
        system::runtime("bascule-recover", Some(1)).map_err(|source| Error::System { what: "a runtime", source })?;
    let spawn = TaskSpawner::on(runtime.handle(), &TaskMonitor::default(), LeaderTaskLifetime::Terms);
    let cipher = load_cipher(settings, identity, env)?;
    let is_multi_node = |_: &_| true;
    let options = databases::open_options(identity, &cipher, (false, settings.compression), &is_multi_node);
    let paths = databases::storage_paths(&settings.node.data);
    let opened = read_only::open(&paths, &options, SHARD_GROUPS_LIMIT_COUNT, Arc::clone(&env.clock), &spawn);
    let opened = opened.map_err(|error| refused(format!("{error}. Recover another node, or restore a backup")))?;
    let opened = opened.ok_or_else(|| refused(NO_DATA))?;
    let (log, tables) = (Arc::clone(&opened.log), Arc::clone(&opened.tables));
    let replicas = StoredReplicas { log, tables, term_floors: opened.term_floors.clone() };
    let control = replicas.end(GroupId::CONTROL).map_err(unreadable(GroupId::CONTROL))?;
    if control.is_being_repaired || repair::is_unfinished(&settings.node.data) {
        // Its groups may be arbitrarily old or empty, and a start would later delete the files that were set aside.
        return Err(refused(
            "this node has not finished repairing its data. Recover another node, or restore a backup",
        ));
    }
    let view = stored_view(&replicas).map_err(unreadable(GroupId::CONTROL))?;
    let node = identity.node;
    match view.members.node(node) {
        None if view.cluster.is_none() => return Err(refused(NO_DATA)),
        Some(_) if !view.members.is_member(node) => {
            return Err(refused("this node was removed from the cluster. Recover a member, or restore a backup"));
        }
        None if view.members.nodes().next().is_some() => return Err(refused(NO_DATA)),
        _ => {}
    }
    let members = view.members.nodes().map(|member| member.id);
    let others: BTreeSet<NodeId> = members.filter(|other| *other != node && view.members.is_member(*other)).collect();
    if others.is_empty() {
        return Err(refused("this node is already the cluster's only member. Start it"));
    }
    let mut groups = Vec::new();
    for group in std::iter::once(GroupId::CONTROL).chain(view.cluster.iter().flat_map(|cluster| cluster.all_groups())) {
        groups.push(incomplete::describe(node, group, &replicas.end(group).map_err(unreadable(group))?, &view));
    }
    let report = RecoveryReport {
        signer_problem: None,
        cluster_id: identity.cluster.to_string(),
        node_id: node.0,
        removed_node_ids: others.iter().map(|other| other.0).collect(),
        groups,
        recovered: false,
    };
    let mut addresses = BTreeMap::new();
    for other in others {
        let known = [settings.peers.seeds.get(&other).map(String::as_str), view.members.address(other)];
        let mut known: Vec<String> = known.into_iter().flatten().map(str::to_owned).collect();
        known.dedup();
        addresses.insert(other, known);
    }
    Ok((report, Addresses(addresses)))
}

/// Returns the control state after the last entry in the log.
fn stored_view(replicas: &StoredReplicas) -> io::Result<View> {
    let applied = replicas.tables.applied(GroupId::CONTROL).map_err(io::Error::other)?;
    replicas.with_whole_log(GroupId::CONTROL, &applied, |rows| {
        state::check_level_supported(&rows).map_err(io::Error::other)?;
        Ok(View::of(ControlIndex::default(), state::without_schedules(&rows).map_err(io::Error::other)?))
    })
}

fn unreadable(group: GroupId) -> impl FnOnce(io::Error) -> Error {
    move |error| refused(format!("cannot read {group}: {error}. Recover another node, or restore a backup"))
}
