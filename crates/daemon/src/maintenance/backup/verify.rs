//! Verifies a backup: restores it into a temporary folder, starts its Raft groups, and reads everything back.
//!
//! The temporary node has no listeners and no delivery service. The root key is not copied into its folder.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bascule_api::admin::v1::{Backup, BackupReport};
use bascule_keyring::root_keys::RootKeys;
use bascule_keyring::secret::KeyId;
use bascule_model::uid::GroupId;
use bascule_routing::archiving;
use bascule_routing::error::PayloadCryptoError;
use bascule_routing::payload_crypto::FrameBinding;
use bascule_statemachine::ports::tables::Tables;
use bascule_statemachine::shard::payload_rows::{self, StoredPayload};
use bascule_view::View;
use bascule_view::keys::{EncryptionKey, KeyProblem};
use bascule_view::store::ViewStore;

use crate::config::{self, ConfigSources, Settings};
use crate::disk::archive_check::NodeGaps;
use crate::disk::data_dir::{self, DataDir};
use crate::limits::VIEW_LIMIT_MS;
use crate::maintenance::backup::BackupSource;
use crate::maintenance::backup::offline::{OfflineNode, with_node};
use crate::maintenance::backup::restore::{fixed_settings, write_node};
use crate::process::error::{Error, file};
use crate::process::fault_injection::InjectedFault;
use crate::process::system::System;
use crate::services::base::BaseServices;
use crate::services::bootstrap::{self, Bootstrap};
use crate::trust::seal;

const DATA: &str = "data";

/// A folder that is removed on drop.
struct ScratchFolder(PathBuf);

impl Drop for ScratchFolder {
    fn drop(&mut self) {
        // Whatever remains is encrypted like any data folder.
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// What was found in a backup that is not damaged.
pub(super) struct Verification {
    pub(super) report: BackupReport,
    /// Describes the gaps in its archives.
    pub(super) gaps: Option<String>,
    /// Describes a key that should exist, but was not at hand.
    pub(super) missing_keys: Option<String>,
}

/// Verifies the backup, using a new folder inside `parent`.
pub(super) fn verify(source: &mut BackupSource, parent: &Path) -> Result<Verification, Error> {
    let parent = parent.canonicalize().map_err(file("found", parent))?;
    let scratch = ScratchFolder(parent.join(format!("bascule-verify-{}", KeyId::generate(&System)?)));
    data_dir::create_dir(&scratch.0)?;
    source.input.make_repeatable(scratch.0.join("copy.backup"))?;
    let source = &*source;
    let folder = DataDir::create(&scratch.0.join(DATA))?;
    let (mut reader, root) = source.open(folder.path())?;
    let settings = seal::open(scratch_settings(source, &reader.backup, &scratch.0)?, source.recovery_key()?)?;
    let (identity, _) = write_node(source, (&mut reader, &root), &settings, &folder)?;
    folder.set_identity(&identity)?;
    with_node(&settings, (&folder, &identity), &root, async |node| {
        let OfflineNode { databases, env, meter, runtimes } = node;
        let root = RootKeys::from_bytes(&root.to_bytes(), &env.entropy);
        let bootstrap = bootstrap::load(&settings, &folder, root, env, InjectedFault::Nothing, runtimes.tasks())?;
        let (storage, unobserved) = ((&bootstrap, databases), (ViewStore::start(runtimes.tasks()), Arc::default()));
        let services = BaseServices::start(&settings, &folder, storage, unobserved, env, meter, runtimes).await?;
        bootstrap.payload_crypto.connect(Arc::clone(&services.view_store), Arc::clone(&bootstrap.key_providers.stores));
        let report = read_back(source, &folder, node, (&bootstrap, &services)).await;
        services.groups.stop().await;
        services.view_store.stop();
        report
    })
}

fn scratch_settings(source: &BackupSource, backup: &Backup, scratch: &Path) -> Result<Settings, Error> {
    let inside = |name: &str| scratch.join(name).display().to_string();
    let paths = [
        ("node.data", inside(DATA)),
        ("audit.dir", inside("audit")),
        ("tls.folder", inside("pki")),
        ("keys.root", inside("unused.key")),
    ];
    Ok(config::read(&ConfigSources {
        defaults: vec![("keys.folder", inside("managed"))],
        flags: source.args.set.clone(),
        omitted: vec!["listen.peer"],
        forced: paths.into_iter().chain(fixed_settings(backup)).collect(),
        ..ConfigSources::default()
    })?)
}

/// Compares the shard groups' rows with the file and decrypts their payloads. The control rows have been decoded for
/// the view.
async fn read_back(
    source: &BackupSource,
    folder: &DataDir,
    node: &OfflineNode,
    (bootstrap, services): (&Bootstrap, &BaseServices),
) -> Result<Verification, Error> {
    let index = services.leaders.barrier().await.map_err(|error| source.error(error))?;
    let view = services.view_store.reached_within(index, VIEW_LIMIT_MS).await;
    let view = view.ok_or_else(|| source.error("the temporary node did not load the configuration in time"))?;
    let (mut reader, _) = source.open(folder.path())?;
    let may_lack_keys = reader.backup.incomplete_groups.iter().any(|group| group.id == GroupId::CONTROL.0);
    let mut check = PayloadCheck { bootstrap, view: &view, may_lack_keys, decrypted: 0, without_key: 0, missing: None };
    while let Some((group, rows)) = reader.read().map_err(|error| source.error(error))? {
        let stored = node.databases.rows.view(group).map_err(|error| source.error(error))?;
        for (key, row) in rows.iter().filter(|_| group != GroupId::CONTROL) {
            let invalid =
                |why: String| source.error(format!("a row of {group} in table {:?} is invalid: {why}", key.table));
            if stored.get(key).map_err(|error| invalid(error.to_string()))?.as_ref() != Some(row) {
                return Err(invalid("it differs after the restore".to_owned()));
            }
            for payload in payload_rows::decode(&*stored, key, row).map_err(|error| invalid(error.to_string()))? {
                let payload = payload.map_err(|error| invalid(error.to_string()))?;
                check.payload(payload).await.map_err(invalid)?;
            }
        }
    }
    let (decrypted_payloads, payloads_without_key) = (Some(check.decrypted), Some(check.without_key));
    let gaps = NodeGaps::read(&node.databases.tables, &|| true).map_err(|error| source.error(error))?;
    let missing_archived_events = Some(gaps.events()).filter(|events| *events > 0);
    let report = BackupReport { decrypted_payloads, payloads_without_key, missing_archived_events, ..reader.report() };
    let missing = match check.missing {
        Some((count, why)) => Some(format!("{count} of its payloads cannot be decrypted: {why}")),
        // A connection or an empty queue needs its key too, and so does data whose key is disabled.
        None => {
            let why = bootstrap.payload_crypto.customer_keys().first_unusable(&view).await;
            why.map(|why| format!("it has a key that cannot be used: {why}"))
        }
    };
    let missing_keys = missing.map(|what| {
        format!(
            "{what}. No backup holds customer-managed keys, so provide them with `--set keys.folder=DIR` or `--set \
             keys.providers=FILE`. `--allow-missing-keys` accepts that they are missing"
        )
    });
    Ok(Verification { report, gaps: gaps.describe(Some(&*view)), missing_keys })
}

/// Decrypts payloads and counts the results.
struct PayloadCheck<'a> {
    bootstrap: &'a Bootstrap,
    view: &'a View,
    /// Whether the control group may lack a data key that a shard group has already used.
    may_lack_keys: bool,
    decrypted: u64,
    without_key: u64,
    /// How many of those lack a key that is enabled, and the first reason.
    missing: Option<(u64, String)>,
}

impl PayloadCheck<'_> {
    async fn payload(&mut self, payload: StoredPayload) -> Result<(), String> {
        let (binding, frame) = match &payload {
            StoredPayload::Event(event) => (Some(FrameBinding::of_event(event)), &event.frame),
            StoredPayload::Archived(event) => (Some(archiving::binding(event)), &event.frame),
            StoredPayload::Message(message) => (FrameBinding::of_message(message), message.frame()),
        };
        match self.bootstrap.payload_crypto.decrypt_bytes(self.view, binding.ok_or("it is malformed")?, frame).await {
            Ok(_) => self.decrypted += 1,
            Err(PayloadCryptoError::CustomerKey(error)) => {
                self.without_key += 1;
                let is_enabled = |key: &Arc<EncryptionKey>| key.name == error.key && key.check_enabled().is_ok();
                if error.problem == KeyProblem::Unavailable || self.view.keys.all().any(is_enabled) {
                    self.missing.get_or_insert((0, error.message)).0 += 1;
                }
            }
            Err(PayloadCryptoError::NoKey) if self.may_lack_keys => self.without_key += 1,
            Err(error) => return Err(error.to_string()),
        }
        Ok(())
    }
}
