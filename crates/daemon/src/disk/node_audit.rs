//! Opens the node's audit logs, and stores the records of applied Raft entries in them.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bascule_audit::record::Log;
use bascule_audit::recorder::Recorder;
use bascule_audit_store::{AuditFolder, AuditStore, Health, Options};
use bascule_ingress::audit::{Auditor, error_code};
use bascule_keyring::at_rest::{AtRestCipher, RowLocation};
use bascule_model::ambient::{PortFuture, Spawn};
use bascule_model::uid::{GroupId, NodeId};
use bascule_ports::audit::{AppliedRecord, EntryAudit};
use bascule_ports::log::Log as RaftLog;
use bascule_statemachine::limits::SHARD_GROUPS_LIMIT_COUNT;
use bascule_view::store::ViewStore;

use crate::config::settings::AuditConfig;
use crate::disk::data_dir::{self, NodeIdentity};
use crate::process::error::{Error, file};
use crate::process::system::Env;

/// The pause before a failed sync is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The node's open audit logs.
pub struct NodeAudit {
    /// Both logs.
    pub store: Arc<AuditStore>,
    /// Their files, and the copies of other nodes' logs.
    pub folder: Arc<AuditFolder>,
    cipher: AtRestCipher,
    is_stopping: AtomicBool,
}

impl NodeAudit {
    /// Opens or creates the logs.
    ///
    /// # Errors
    /// Fails with [`Error::AuditFolder`] or [`Error::File`].
    pub fn open(
        node: NodeId,
        config: &AuditConfig,
        cipher: &AtRestCipher,
        env: &Env,
        spawn: Arc<dyn Spawn>,
    ) -> Result<Arc<Self>, Error> {
        let AuditConfig { ref dir, management_retention_ms, data_retention_ms, data_limit_bytes, .. } = *config;
        create_folder(dir)?;
        let options = Options { node, management_retention_ms, data_retention_ms, data_limit_bytes };
        let opened = AuditStore::open(dir, options, cipher.clone(), Arc::clone(&env.clock), spawn);
        let store = opened.map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => Error::AuditFolder { folder: dir.clone(), why: error.to_string() },
            _ => file("opened", dir)(error),
        })?;
        let folder = Arc::new(AuditFolder::new(dir, &store, cipher));
        Ok(Arc::new(Self { store, folder, cipher: cipher.clone(), is_stopping: AtomicBool::new(false) }))
    }

    /// Returns the service that records this node's calls in the logs.
    ///
    /// # Errors
    /// Fails if no random bytes are available.
    pub fn auditor(&self, identity: &NodeIdentity, views: &Arc<ViewStore>, env: &Env) -> Result<Arc<Auditor>, Error> {
        let (recorder, region) = (Arc::clone(&self.store) as _, identity.scope.region());
        Ok(Auditor::new(recorder, identity.node, region, Arc::clone(views), Arc::clone(&env.clock), &*env.entropy)?)
    }

    /// Makes the audit logs accept the entries that follow the end of each Raft log. A single node reuses indexes
    /// after `--accept-loss` or on an older copy of its data folder. A node with peers gets the same entries again.
    ///
    /// # Errors
    /// Fails if a log cannot be read or written.
    pub fn continue_after(&self, raft_log: &dyn RaftLog) -> io::Result<()> {
        let end = |group: u32| {
            let state = raft_log.state(GroupId(group)).map_err(io::Error::other)?;
            Ok((group, state.last.or(state.purged).map_or(0, |(index, _)| index)))
        };
        // An older copy also lacks the groups that were added since, and may get them again.
        self.store.rewind(&(0..=SHARD_GROUPS_LIMIT_COUNT).map(end).collect::<io::Result<Vec<_>>>()?)
    }

    /// Stops retrying failed syncs. The affected entries are applied again at the next start.
    pub fn stopping(&self) {
        self.is_stopping.store(true, Ordering::Release);
    }

    /// Whether a log cannot be written at all, not even into its reserved space.
    pub fn has_failed(&self) -> bool {
        Log::ALL.into_iter().any(|log| matches!(self.store.health(log), Health::Failed(_)))
    }
}

/// Creates `audit.dir` if it is missing, for the daemon's user alone.
///
/// # Errors
/// Fails with [`Error::File`].
pub fn create_folder(dir: &Path) -> Result<(), Error> {
    if !dir.exists() {
        data_dir::create_dir(dir)?;
        data_dir::sync_parent(dir).map_err(file("created", dir))?;
    }
    Ok(())
}

/// No table has the number 0, so the records cannot be mistaken for a row.
const fn location(group: GroupId) -> RowLocation<'static> {
    RowLocation::Row { group, table: 0, key: b"audit records" }
}

impl EntryAudit for NodeAudit {
    fn encrypt(&self, group: GroupId, records: &[u8]) -> io::Result<Vec<u8>> {
        self.cipher.encrypt(&location(group), records).map_err(io::Error::other)
    }

    fn decrypt(&self, group: GroupId, encrypted: &[u8]) -> io::Result<Vec<u8>> {
        let failed = |error| io::Error::other(format!("cannot decrypt the audit records of an entry: {error}"));
        let mut plain = self.cipher.decrypt(&location(group), encrypted).map_err(failed)?;
        Ok(std::mem::take(&mut *plain))
    }

    fn append(&self, group: GroupId, index: u64, records: &[AppliedRecord<'_>]) {
        let mut records = records.iter().map(|record| (record.bytes, record.refusal.clone().map(error_code)));
        self.store.append_applied(group.0, index, &mut records);
    }

    fn is_backlogged(&self) -> bool {
        self.store.is_backlogged()
    }

    fn sync_blocking(&self, _: GroupId) -> io::Result<()> {
        while let Err(error) = self.store.sync_all() {
            if self.is_stopping.load(Ordering::Acquire) {
                return Err(error);
            }
            std::thread::sleep(RETRY_PAUSE);
        }
        Ok(())
    }

    fn sync(&self, _: GroupId) -> PortFuture<'_, io::Result<()>> {
        Box::pin(async move {
            while let Err(error) = tokio::try_join!(self.store.sync(Log::Management), self.store.sync(Log::Data)) {
                if self.is_stopping.load(Ordering::Acquire) {
                    return Err(io::Error::other(error));
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            Ok(())
        })
    }
}
