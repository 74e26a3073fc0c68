//! Creates the first node of a new cluster from a backup.
//!
//! The cluster keeps its id and root key, to which all payloads are bound. It gets a new CA and new node keys, so the
//! two clusters reject each other's nodes, certificates, sessions and receipt handles.

use std::fs;
use std::sync::Arc;

use bascule_keyring::ordering::OrderingSecrets;
use bascule_statemachine::control::topology;
use bytes::Bytes;

use bascule_api::admin::v1::{Backup, BackupReport, Salvage};
use bascule_keyring::node_keys::NodeKeys;
use bascule_keyring::provider::{KeyProvider, WrappedKey};
use bascule_keyring::root_keys::RootKeys;
use bascule_keyring::secret::KeyId;
use bascule_model::id::ClusterId;
use bascule_model::uid::GroupId;
use bascule_ports::snapshots::Snapshots;
use bascule_replication::logstore::LogStore;
use bascule_replication::raft::Peer;
use bascule_replication::restore::{applied_state, start_log};
use bascule_routing::payload_crypto::key_context;
use bascule_statemachine::control::restore::{change_ordering_secret, restored_row, root_wrapped_key};
use bascule_statemachine::key::Key;
use bascule_statemachine::ports::tables::{Batch, Tables};
use bascule_statemachine::shard;
use bascule_storage::raftlog::format::create_segment_log;

use crate::config::Settings;
use crate::config::settings::NodeConfig;
use crate::disk::data_dir::{self, DataDir, InitState, NodeIdentity};
use crate::disk::databases::Databases;
use crate::maintenance::backup::BackupSource;
use crate::maintenance::backup::audit::AuditImport;
use crate::maintenance::backup::losses::Losses;
use crate::maintenance::backup::offline::{Reader, with_node};
use crate::maintenance::init;
use crate::process::error::Error;
use crate::process::system::System;
use crate::trust::seal;

/// Creates the data folder, keys and certificates, like `init`. A failure removes the files again.
pub(super) fn restore(source: &BackupSource, settings: &Settings, skip_damaged: bool) -> Result<BackupReport, Error> {
    let settings = &init::prepare(settings, source.recovery_key()?)?;
    let folder = DataDir::create(&settings.node.data)?;
    create_node(source, settings, &folder, skip_damaged).inspect_err(|_| remove_created(settings))
}

fn create_node(
    source: &BackupSource,
    settings: &Settings,
    folder: &DataDir,
    skip_damaged: bool,
) -> Result<BackupReport, Error> {
    let (mut reader, root) = source.open(folder.path())?;
    reader.losses = skip_damaged.then(|| Losses::of(&reader.backup));
    let (identity, salvage) = write_node(source, (&mut reader, &root), settings, folder)?;
    data_dir::create_dir(settings.root_key.parent().unwrap_or(folder.path()))?;
    root.store(&settings.root_key, settings.seal())?;
    // The keys that were copied to `keys.folder` have the seal of one of the original's nodes.
    seal::files::rewrite(settings, &seal::files::scan(settings)?, settings.seal())?;
    let mut report = BackupReport { salvage, ..reader.report() };
    if settings.tls.keeps_operator_key() {
        report.context_file = init::context(settings)?.display().to_string();
    }
    // The identity comes last, so that an incomplete node cannot start.
    folder.set_identity(&identity)?;
    Ok(report)
}

/// Writes the node keys, certificates and databases. Returns the identity without storing it, and what was lost.
pub(super) fn write_node(
    source: &BackupSource,
    (reader, root): (&mut Reader, &RootKeys),
    settings: &Settings,
    folder: &DataDir,
) -> Result<(NodeIdentity, Option<Salvage>), Error> {
    check_settings(&reader.backup, &settings.node).map_err(|why| source.error(why))?;
    let NodeConfig { id: node, groups, ref scope, .. } = settings.node;
    let identity =
        NodeIdentity { cluster: reader.cluster, node, groups, scope: scope.clone(), begun: InitState::Formed };
    let keys = NodeKeys::generate(&System)?;
    keys.create(folder.path(), identity.cluster, root, &System)?;
    reader.audit_import =
        Some(AuditImport::new(&settings.audit.dir, &keys.cipher(identity.cluster, Arc::new(System))?));
    init::create_certificates(settings, identity.cluster, &System, &System)?;
    create_segment_log(&folder.log())?;
    let salvage = with_node(settings, (folder, &identity), root, async |node| {
        write_groups(source, (reader, root), settings, &node.databases, &OrderingSecrets::new(&keys.index)).await
    })?;
    Ok((identity, salvage))
}

async fn write_groups(
    source: &BackupSource,
    (reader, root): (&mut Reader, &RootKeys),
    settings: &Settings,
    databases: &Databases,
    secrets: &OrderingSecrets,
) -> Result<Option<Salvage>, Error> {
    let address = settings.peers.address.clone().or(settings.listen.peer.map(|address| address.to_string()));
    let peer = Peer { address: address.unwrap_or_default(), zone: settings.node.zone.clone() };
    let applied = applied_state(settings.node.id, peer).map_err(|error| source.error(error))?;
    while let Some((group, mut rows)) = reader.read().map_err(|error| source.error(error))? {
        if group == GroupId::CONTROL {
            change_ordering_secret(&mut rows, |original| Some(secrets.encrypt(original?)))
                .map_err(|error| source.error(error))?;
        }
        let mut batch = Batch::default();
        for (key, row) in rows {
            check_data_key(root, reader.cluster, &key, &row).map_err(|why| source.error(why))?;
            let row = if group == GroupId::CONTROL { restored_row(&key, row) } else { Ok(Some(row)) };
            batch.changes.push((key, row.map_err(|error| source.error(error))?));
        }
        batch.changes.sort();
        databases.tables.commit(group, batch, applied.clone()).map_err(disk_error)?;
    }
    let cluster = topology::cluster(&*databases.tables.view(GroupId::CONTROL).map_err(disk_error)?);
    let shards = cluster.map_err(|error| source.error(error))?.map_or(0, |cluster| cluster.groups.len() as u32);
    let shards = shards.max(settings.node.groups);
    let mut salvage = reader.losses.take().and_then(|losses| losses.report(shards));
    if let Some(Salvage { rebuilt_groups, dropped_payloads, .. }) = &mut salvage {
        let began = reader.backup.creation_time.as_ref().and_then(bascule_api::time::millis).unwrap_or_default();
        for group in rebuilt_groups.iter().copied().map(GroupId) {
            // This creates a group of which nothing is left.
            databases.tables.commit(group, Batch::default(), applied.clone()).map_err(disk_error)?;
            let dropped = shard::salvage::rebuild(&*databases.tables, group, &applied, began);
            *dropped_payloads += dropped.map_err(|error| source.error(format!("cannot rebuild {group}: {error}")))?;
        }
    }
    for group in (0..=shards).map(GroupId) {
        databases.tables.flush(group).map_err(disk_error)?;
        start_log(LogStore::new(Arc::clone(&databases.log) as _, group), settings.node.id).await.map_err(disk_error)?;
    }
    Ok(salvage)
}

/// Fails if the row holds a data key that `root` should unwrap but does not. Earlier root keys wrap some of them.
fn check_data_key(root: &RootKeys, cluster: ClusterId, key: &Key, row: &Bytes) -> Result<(), String> {
    let Some((id, wrapped)) = root_wrapped_key(key, row).map_err(|error| error.to_string())? else { return Ok(()) };
    let (id, wrapped) =
        KeyId::from_slice(&id).zip(WrappedKey::new(wrapped.to_vec())).ok_or("a data key is malformed")?;
    let unwrapped = root.unwrap(&key_context(cluster, id), &wrapped);
    unwrapped.map(drop).map_err(|error| format!("{error}. Use a copy of `keys.root` with all its lines"))
}

fn disk_error(error: impl ToString) -> Error {
    Error::Disk { why: error.to_string() }
}

/// Returns the settings that a restored node must share with the original cluster.
pub fn fixed_settings(backup: &Backup) -> [(&'static str, String); 4] {
    [
        ("node.groups", backup.shard_groups.to_string()),
        ("node.partition", backup.partition.clone()),
        ("node.region", backup.region.clone()),
        ("node.account", backup.account.clone()),
    ]
}

fn check_settings(backup: &Backup, NodeConfig { groups, scope, .. }: &NodeConfig) -> Result<(), String> {
    let configured =
        [groups.to_string(), scope.partition().to_owned(), scope.region().to_owned(), scope.account().to_string()];
    let differing = fixed_settings(backup).into_iter().zip(configured).filter(|((_, needed), found)| needed != found);
    let differing: Vec<_> =
        differing.map(|((key, needed), found)| format!("`{key}` must be `{needed}`, not `{found}`")).collect();
    if differing.is_empty() { Ok(()) } else { Err(format!("{}. Correct the configuration", differing.join("; "))) }
}

/// Removes the node's files, none of which existed before. The data folder itself stays, since it may be a mount point.
fn remove_created(settings: &Settings) {
    let inside = fs::read_dir(&settings.node.data).into_iter().flatten().flatten();
    // The next restore names any file that could not be removed.
    for path in inside.map(|entry| entry.path()).chain(init::audit_logs(settings)) {
        let _ = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    }
    for path in init::existing_paths(settings).into_iter().filter(|path| path.is_file()) {
        let _ = fs::remove_file(path);
    }
}
