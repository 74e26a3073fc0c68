//! Reads a copy of a data folder without a daemon. It ignores the state of keys and tries every key that it is given.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use bascule_keyring::context::FrameContext;
use bascule_keyring::data_keys::DataKey;
use bascule_keyring::frame;
use bascule_keyring::mac::IndexKey;
use bascule_keyring::node_keys::NodeKeys;
use bascule_keyring::provider::local::LocalProvider;
use bascule_keyring::provider::{KeyContext, KeyProvider, KeyPurpose, WrappedKey};
use bascule_keyring::root_keys::RootKeys;
use bascule_keyring::secret::{KeyId, Secret};
use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_model::id::ClusterId;
use bascule_model::uid::{GroupId, NodeId, Uid};
use bascule_ports::log::Log;
use bascule_replication::{encode, raft};
use bascule_routing::archiving;
use bascule_routing::payload_crypto::FrameBinding;
use bascule_statemachine::codec::control::rows::{DataKeyRow, UserRow};
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::key::{Key, Range};
use bascule_statemachine::overlay::{InMemory, Overlay};
use bascule_statemachine::ports::tables::Batch;
use bascule_statemachine::ports::tables::Tables;
use bascule_statemachine::shard::payload_rows::{self, StoredPayload};
use bascule_statemachine::table_ids::Table;
use bascule_statemachine::{codec, control, shard};
use bascule_storage::encryption::{KeyringCipher, StorageCipher};
use bascule_storage::marker::MarkerFile;
use bascule_storage::raftlog::{LogOptions, Logs, SyncMode};
use bascule_storage::recovery::{self, RecoveryOptions, StoragePaths};
use bascule_storage::stamp::StorageOwner;
use bascule_storage::tables::Compression;
use bascule_tests::Outcome;
use bascule_tests::chance::SystemAmbient;
use bascule_tests::daemon::Daemon;
use bytes::Bytes;

use super::setup::label;

/// The rows in a folder's tables, followed by every row that its log ever wrote.
pub struct DiskCopy {
    cluster: ClusterId,
    root: RootKeys,
    rows: Vec<(GroupId, Key, Bytes)>,
}

/// Starts no sync thread, because nothing is written.
struct NoTasks;

impl Spawn for NoTasks {
    fn spawn(&self, _: TaskKind, _: PortFuture<'static, ()>) {}
    fn block(&self, _: TaskKind, _: Box<dyn FnOnce() + Send>) {}
}

/// The folder with a node's root key and its folder of local keys.
pub fn key_home(daemon: &Daemon) -> PathBuf {
    if daemon.home().join("root.key").exists() { daemon.home().to_owned() } else { daemon.home().join("keys") }
}

/// Everything that looks like a key in the nodes' key folders, whatever the file is called.
pub fn key_files(nodes: &[&Daemon]) -> Outcome<Vec<LocalProvider>> {
    let mut keys = Vec::new();
    for node in nodes {
        for file in fs::read_dir(key_home(node).join("managed")).into_iter().flatten() {
            let text = fs::read_to_string(file?.path()).unwrap_or_default();
            let secrets = text.split_whitespace().filter_map(|word| Secret::from_slice(&hex::decode(word).ok()?));
            keys.extend(secrets.map(|secret| LocalProvider::new(secret, Arc::new(SystemAmbient))));
        }
    }
    Ok(keys)
}

impl DiskCopy {
    /// Copies the data folder of a running daemon.
    pub fn of(daemon: &Daemon) -> Outcome<Self> {
        let copy = tempfile::tempdir()?;
        daemon.pause()?;
        let copied = Command::new("cp").arg("-a").arg(daemon.data()).arg(copy.path().join("data")).status();
        daemon.go_on()?;
        ensure!(copied?.success(), "the data folder was not copied");
        Self::read(&copy.path().join("data"), &key_home(daemon).join("root.key"))
    }

    pub fn read(data: &Path, root_key: &Path) -> Outcome<Self> {
        let identity: serde_json::Value = serde_json::from_slice(&fs::read(data.join("identity"))?)?;
        let cluster = identity["cluster"].as_str().and_then(ClusterId::parse).context("no cluster id")?;
        let root = RootKeys::parse(&fs::read(root_key)?, Arc::new(SystemAmbient)).context("no root key")?;
        let keys = NodeKeys::load(data, cluster, &root)?;
        let at_rest = keys.cipher(cluster, Arc::new(SystemAmbient))?;
        let cipher: Arc<dyn StorageCipher> = Arc::new(KeyringCipher::new(at_rest, IndexKey::new(&keys.index)));
        let [log, tables, marker, trial] = ["log", "tables", "synced", "trial"].map(|name| data.join(name));
        let options = RecoveryOptions {
            owner: StorageOwner { cluster, node: NodeId(identity["node"].as_u64().context("no node id")?) },
            cipher: Arc::clone(&cipher),
            compression: Compression::On,
            accept_loss: false,
            index_of: |id| encode::read_log_id(id).ok().map(|id| id.index()),
            is_multi_node: &|_| false,
        };
        let open = recovery::open(&StoragePaths { log, tables, marker: marker.clone(), trial }, &options)?;
        let options = LogOptions {
            disk: open.log,
            marker: Box::new(MarkerFile::at(&marker)),
            cipher,
            clock: Arc::new(SystemAmbient),
            stamp: None,
            accept_loss: false,
            sync: SyncMode::Real,
            meter: None,
        };
        let (log, mut copy) = (Logs::open(options, &NoTasks)?, Self { cluster, root, rows: Vec::new() });
        for group in (0..=u32::try_from(identity["groups"].as_u64().context("no groups")?)?).map(GroupId) {
            let view = open.tables.view(group)?;
            for table in Table::ALL {
                let rows = view.scan(&Range::all(table, []), usize::MAX)?;
                copy.rows.extend(rows.into_iter().map(|(key, row)| (group, key, row)));
            }
            if log.state(group)?.purged.is_none() {
                copy.replay(&log, group)?;
            }
        }
        Ok(copy)
    }

    fn replay(&mut self, log: &Logs, group: GroupId) -> Outcome {
        let mut state = InMemory::default();
        for record in log.read(group, 0, u64::MAX, usize::MAX)? {
            let raft::Payload::Normal(entry) = encode::read_payload(&record.payload, record.clear)? else { continue };
            let (index, term) = (record.index, encode::read_log_id(&record.id)?.committed_leader_id().term);
            let mut overlay = Overlay::over(&state);
            if group == GroupId::CONTROL {
                control::apply(&mut overlay, control::ControlPosition { index, term }, &codec::decode(&entry.bytes)?)?;
            } else {
                shard::apply(&mut overlay, term, &codec::decode(&entry.bytes)?)?;
            }
            let batch = overlay.into_batch();
            self.rows.extend(batch.changes.iter().filter_map(|(key, row)| Some((group, key.clone(), row.clone()?))));
            state.write(batch);
        }
        Ok(())
    }

    pub fn has_rows(&self, table: Table) -> bool {
        self.rows.iter().any(|(_, key, _)| key.table == table)
    }

    fn control_rows<M: prost::Message + Default>(&self, table: Table) -> Outcome<Vec<M>> {
        let rows = self.rows.iter().filter(|(group, key, _)| *group == GroupId::CONTROL && key.table == table);
        rows.map(|(_, _, row)| Ok(codec::decode(row)?)).collect()
    }

    fn data_keys(&self, files: &[LocalProvider]) -> Outcome<BTreeMap<KeyId, Arc<DataKey>>> {
        let mut keys = BTreeMap::new();
        for row in self.control_rows::<DataKeyRow>(Table::DataKeys)? {
            let (key, wrapped) =
                KeyId::from_slice(&row.key_id).zip(WrappedKey::new(row.wrapped.to_vec())).context("no key")?;
            let context =
                KeyContext { cluster: self.cluster, owner: Uid(row.encryption_key), key, purpose: KeyPurpose::Data };
            let by_file = || files.iter().find_map(|file| file.unwrap(&context, &wrapped).ok());
            let secret = self.root.unwrap(&context, &wrapped).ok().or_else(by_file);
            keys.extend(secret.map(|secret| (key, Arc::new(DataKey::new(key, secret)))));
        }
        Ok(keys)
    }

    /// The labels of all events, messages and archived events that can be decrypted, with their data keys.
    pub fn readable(&self, files: &[LocalProvider]) -> Outcome<BTreeMap<String, BTreeSet<KeyId>>> {
        let (keys, mut found) = (self.data_keys(files)?, BTreeMap::<_, BTreeSet<_>>::new());
        let mut groups = BTreeMap::<_, InMemory>::new();
        for (group, key, row) in self.rows.iter().cloned() {
            groups.entry(group).or_default().write(Batch { changes: vec![(key, Some(row))] });
        }
        let mut payloads = Vec::new();
        for (group, key, row) in self.rows.iter().filter(|(group, ..)| *group != GroupId::CONTROL) {
            payloads.extend(payload_rows::decode(&groups[group], key, row)?);
        }
        for stored in payloads {
            let stored = stored?;
            let (FrameBinding { bus, event, kind, stamp_hash }, encrypted) = match &stored {
                StoredPayload::Event(event) => (FrameBinding::of_event(event), &event.frame),
                StoredPayload::Archived(event) => (archiving::binding(event), &event.frame),
                StoredPayload::Message(it) => (FrameBinding::of_message(it).context("no binding")?, it.frame()),
            };
            let context = FrameContext { cluster: self.cluster, bus, event, kind, stamp_hash };
            if let Ok(plain) = frame::decrypt(encrypted, &context, |id| keys.get(&id).cloned()) {
                let body = codec::decode::<Payload>(&Bytes::copy_from_slice(&plain))?.body;
                found.entry(label(str::from_utf8(&body)?)).or_default().extend(frame::key_ids(encrypted)?);
            }
        }
        Ok(found)
    }

    /// The id and owner of the data key that encrypts the most recently written access key secret.
    pub fn key_of_secret(&self) -> Outcome<(KeyId, u64)> {
        let users = self.control_rows::<UserRow>(Table::Users)?;
        let secret = users.iter().rev().find_map(|user| user.access_keys.first()).context("no access key")?;
        let id = frame::key_ids(&secret.sealed)?[0];
        let rows = self.control_rows::<DataKeyRow>(Table::DataKeys)?;
        let row = rows.iter().find(|row| KeyId::from_slice(&row.key_id) == Some(id)).context("no data key")?;
        Ok((id, row.bus_uid))
    }
}
