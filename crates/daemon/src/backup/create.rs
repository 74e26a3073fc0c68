//! Turns a snapshot of the cluster into a backup file, one chunk at a time as the caller reads it.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry::metrics::{Gauge, Meter};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::timeout;

use bascule_api::admin::v1::{Backup, CreateBackupResponse};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_ingress::backup::{Backups, RunningBackup};
use bascule_keyring::root_keys::RootKeys;
use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_model::time::Millis;
use bascule_replication::groups::Groups;
use bascule_replication::groups::backup::{ClusterSnapshot, CopyError};
use bascule_storage::encryption::StorageCipher;
use bascule_storage::snapshots::chunk_rows;

use crate::backup::file::BackupWriter;
use crate::bootstrap::Bootstrap;
use crate::data_dir::NodeIdentity;
use crate::system::Env;

/// How long a backup waits for the previous one, which may just have been cancelled.
const SLOT_WAIT: Duration = Duration::from_secs(3);

/// Creates this node's backups, one at a time.
#[derive(Clone)]
pub struct BackupService {
    identity: NodeIdentity,
    root: Arc<RootKeys>,
    cipher: Arc<dyn StorageCipher>,
    groups: Arc<Groups>,
    env: Env,
    spawn: Arc<dyn Spawn>,
    slot: Arc<Semaphore>,
    last_success: Gauge<u64>,
}

impl BackupService {
    /// Creates the service.
    pub fn new(bootstrap: &Bootstrap, groups: &Arc<Groups>, env: &Env, meter: &Meter, spawn: Arc<dyn Spawn>) -> Self {
        let last_success = meter.u64_gauge("bascule_backup_last_success_timestamp_seconds");
        Self {
            identity: bootstrap.identity.clone(),
            root: Arc::clone(&bootstrap.keys.root),
            cipher: Arc::clone(&bootstrap.cipher),
            groups: Arc::clone(groups),
            env: env.clone(),
            spawn,
            slot: Arc::new(Semaphore::new(1)),
            last_success: last_success.with_description("When this node began its last complete backup.").build(),
        }
    }

    async fn begin(&self, level: u32) -> Result<Box<dyn RunningBackup>, Refusal> {
        let busy = "this node is already creating a backup; wait until that one has finished";
        let slot = timeout(SLOT_WAIT, Arc::clone(&self.slot).acquire_owned()).await;
        let slot = slot.map_err(|_| Refusal::new(Reason::Overloaded, busy))?.map_err(internal)?;
        let (began, mut random) = (self.env.clock.wall(), [0; 8]);
        self.env.entropy.fill(&mut random).map_err(internal)?;
        let snapshot =
            ClusterSnapshot::take(&self.groups, &self.spawn, u64::from_be_bytes(random)).await.map_err(unavailable)?;
        // The root key is read after the snapshot, so it is at least as new as those that wrap the data keys in it.
        let root = self.root.newest();
        let NodeIdentity { cluster, groups, scope, .. } = &self.identity;
        let backup = Backup {
            creation_time: Some(bascule_api::time::timestamp(began)),
            root_key_id: root.id(),
            build: env!("CARGO_PKG_VERSION").to_owned(),
            feature_level: level,
            shard_groups: *groups,
            partition: scope.partition().to_owned(),
            region: scope.region().to_owned(),
            account: scope.account().to_string(),
            ..Backup::default()
        };
        let (writer, header) = BackupWriter::start(backup, *cluster, &*root, &*self.env.entropy).map_err(internal)?;
        let (service, header, writer) = (self.clone(), Some(header), Some(writer));
        Ok(Box::new(BackupStream { service, began, snapshot, header, writer, _slot: slot }))
    }
}

impl Backups for BackupService {
    fn start(&self, level: u32) -> PortFuture<'_, Result<Box<dyn RunningBackup>, Refusal>> {
        Box::pin(self.begin(level))
    }
}

struct BackupStream {
    service: BackupService,
    began: Millis,
    snapshot: ClusterSnapshot,
    /// The file's first bytes, until they are sent.
    header: Option<Vec<u8>>,
    /// `None` after the last record or a failure.
    writer: Option<BackupWriter>,
    _slot: OwnedSemaphorePermit,
}

impl BackupStream {
    async fn next(&mut self) -> Result<Option<CreateBackupResponse>, Refusal> {
        if let Some(data) = self.header.take() {
            return Ok(Some(CreateBackupResponse { data, report: None }));
        }
        let Some(mut writer) = self.writer.take() else { return Ok(None) };
        let Some((group, chunk)) = self.snapshot.next_chunk().await.map_err(unavailable)? else {
            let (data, report) = writer.finish().map_err(internal)?;
            self.service.last_success.record(self.began.0 / 1_000, &[]);
            tracing::info!(backup = report.backup.as_ref().map(|it| it.backup_id.as_str()), "created a backup");
            return Ok(Some(CreateBackupResponse { data, report: Some(report) }));
        };
        let (cipher, (done, result)) = (Arc::clone(&self.service.cipher), oneshot::channel());
        let encode = move || {
            let rows = chunk_rows(&*cipher, group, &chunk).map_err(internal);
            let data = rows.and_then(|rows| writer.write(&(group, rows)).map_err(internal));
            drop(done.send(data.map(|data| (writer, data))));
        };
        self.service.spawn.block(TaskKind::Call, Box::new(encode));
        let (writer, data) = result.await.map_err(internal)??;
        self.writer = Some(writer);
        Ok(Some(CreateBackupResponse { data, report: None }))
    }
}

impl RunningBackup for BackupStream {
    fn next_part(&mut self) -> PortFuture<'_, Result<Option<CreateBackupResponse>, Refusal>> {
        Box::pin(self.next())
    }
}

fn unavailable(error: CopyError) -> Refusal {
    tracing::warn!(%error, "a backup failed");
    Refusal::new(Reason::NoLeader, format!("{error}; check the cluster's status, then start the backup again"))
}

fn internal(error: impl Display) -> Refusal {
    tracing::error!(%error, "a backup failed");
    Refusal::new(Reason::Internal, "the backup failed; see this node's log for the cause")
}
