//! Makes the changes of a confirmed recovery. All of them can be repeated after a crash.

use std::io;
use std::sync::Arc;

use serde_json::json;

use bascule_api::admin::v1::{RecoveryReport, ReplicaKind};
use bascule_audit::record::{Identity, Record};
use bascule_audit::recorder::{Priority, Recorder};
use bascule_keyring::root_keys::RootKeys;
use bascule_model::id::EventId;
use bascule_model::uid::GroupId;
use bascule_replication::raft::Peer;
use bascule_replication::survivor::takeover::Takeover;
use bascule_statemachine::overlay::Overlay;
use bascule_statemachine::{control, shard};

use crate::config::Settings;
use crate::disk::data_dir::{DataDir, NodeIdentity};
use crate::disk::peer_addresses::{self, PeerAddresses};
use crate::maintenance::backup::offline::{OfflineNode, with_node};
use crate::process::error::{Error, file};
use crate::process::system::Env;
use crate::trust::certificates::CertIssuer;

/// Takes over all groups and replaces the CA for peers, between two audit records. Returns why the signer could not
/// be used, if so.
pub fn rewrite(
    settings: &Settings,
    (folder, identity): (&DataDir, &NodeIdentity),
    report: &RecoveryReport,
    env: &Env,
) -> Result<Option<String>, Error> {
    let root = RootKeys::load(&settings.root_key, folder.path(), settings.seal(), Arc::clone(&env.entropy))?;
    let request_id = new_id(env)?;
    with_node(settings, (folder, identity), &root, async |node| {
        record(node, identity, report, request_id, true).await?;
        take_over(settings, identity, report, node).await.map_err(|error| Error::Disk { why: error.to_string() })?;
        let signer_problem = replace_peer_authority(settings, identity, env)?;
        peer_addresses::write(folder.path(), &PeerAddresses::new()).map_err(file("written", folder.path()))?;
        record(node, identity, report, request_id, false).await.map(|()| signer_problem)
    })
}

async fn take_over(
    settings: &Settings,
    identity: &NodeIdentity,
    report: &RecoveryReport,
    node: &OfflineNode,
) -> io::Result<()> {
    let databases = &node.databases;
    // The indexes after the end of each log are used again, for other entries.
    databases.audit.continue_after(&*databases.log)?;
    let address = settings.peers.address.clone().or(settings.listen.peer.map(|address| address.to_string()));
    let takeover = Takeover {
        node: identity.node,
        peer: Peer { address: address.unwrap_or_default(), zone: settings.node.zone.clone() },
        replicas: databases.replicas(),
        snapshots: Arc::clone(&databases.rows) as _,
        audit: Arc::clone(&databases.audit) as _,
        spawn: node.runtimes.tasks(),
    };
    let (now, mut incarnation) = (node.env.clock.wall(), 0);
    let mut remove_others = |rows: &mut Overlay<'_>, index: u64| -> io::Result<()> {
        let next = control::recovery::keep_only(rows, identity.node, index, now).map_err(io::Error::other)?;
        incarnation = next.ok_or_else(|| io::Error::other("the cluster record is missing"))?;
        Ok(())
    };
    takeover.group(GroupId::CONTROL, &mut remove_others).await?;
    let mut skip_sequences = |rows: &mut Overlay<'_>, _: u64| -> io::Result<()> {
        shard::recovery::skip_lost_sequences(rows, incarnation).map_err(io::Error::other)
    };
    for group in report.groups.iter().map(|group| GroupId(group.id)).filter(|group| *group != GroupId::CONTROL) {
        takeover.group(group, &mut skip_sequences).await?;
    }
    Ok(())
}

/// From now on, peers need a certificate from a new CA, and clients keep theirs. Removing the known members is not
/// enough: the lost nodes may have admitted others, or may still do so.
///
/// The signer may be lost together with the nodes. The node then holds the new key, as after a restore.
fn replace_peer_authority(settings: &Settings, identity: &NodeIdentity, env: &Env) -> Result<Option<String>, Error> {
    let issuer = || CertIssuer::open(&settings.tls, &*env.clock, &*env.entropy);
    let replace_at = |signer: &str| {
        let successor = issuer()?.generate_successor(identity.cluster, signer)?;
        issuer()?.add_successor(successor.as_bytes())?;
        issuer()?.reissue(&settings.tls, identity.cluster, identity.node)?;
        if let Some(next) = issuer()?.next_operator(&settings.tls, identity.cluster)? {
            issuer()?.replace_operator(next)?;
        }
        issuer()?.restrict_peers()
    };
    match replace_at(issuer()?.signer()) {
        Err(error) if error.is_of_signer() => replace_at("").map(|()| Some(error.chain())),
        replaced => replaced.map(|()| None),
    }
}

async fn record(
    node: &OfflineNode,
    identity: &NodeIdentity,
    report: &RecoveryReport,
    request_id: EventId,
    pending: bool,
) -> Result<(), Error> {
    let lost = report.groups.iter().filter(|group| group.replica() == ReplicaKind::None);
    let parameters = json!({
        "removedNodeIds": report.removed_node_ids,
        "groupsWithoutReplica": lost.map(|group| group.id).collect::<Vec<_>>(),
        "lastIndexes": report.groups.iter().map(|group| group.last_index).collect::<Vec<_>>(),
    });
    let (parameters, origin) = (parameters.to_string(), format!("uid/{}", rustix::process::geteuid().as_raw()));
    let record = Record {
        event_id: new_id(&node.env)?,
        request_id,
        time: node.env.clock.wall(),
        node: identity.node.0,
        region: identity.scope.region(),
        listener: "local",
        source: "bascule",
        name: "RecoverCluster",
        pending,
        identity: Identity { origin: &origin, ..Identity::default() },
        account: Some(identity.scope.account().number()),
        parameters: &parameters,
        ..Record::default()
    };
    let (log, store) = (record.log(), &node.databases.audit.store);
    let unwritable = |error| Error::Disk { why: format!("{error}") };
    store.admit(log, Priority::Recovery).map_err(unwritable)?;
    store.append(&record);
    store.sync(log).await.map_err(unwritable)
}

fn new_id(env: &Env) -> Result<EventId, Error> {
    let mut random = [0; 16];
    env.entropy.fill(&mut random)?;
    Ok(EventId::from_random(random))
}
