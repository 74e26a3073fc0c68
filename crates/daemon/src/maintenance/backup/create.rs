//! Takes a snapshot of the cluster and reads it one chunk at a time: for a caller of the API, or a scheduled backup.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bascule_keyring::ordering::OrderingSecrets;
use bascule_statemachine::control::restore::change_ordering_secret;
use opentelemetry::metrics::{Gauge, Meter};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::timeout;

use bascule_api::admin::v1::{Backup, BackupReport, CreateBackupResponse, ScheduledBackups};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_ingress::ports::backups::{AffectedBackups, Backups, EmergencyBackup, RunningBackup};
use bascule_keyring::recovery::RecoveryPublicKey;
use bascule_keyring::root_keys::RootKeys;
use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_model::time::Millis;
use bascule_model::uid::GroupId;
use bascule_replication::groups::Groups;
use bascule_replication::groups::backup::ClusterSnapshot;
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::query::LeaderQueries;
use bascule_storage::encryption::StorageCipher;
use bascule_storage::snapshots::chunk_rows;

use crate::audit::copies::AuditCopies;
use crate::config::Settings;
use crate::disk::data_dir::NodeIdentity;
use crate::maintenance::backup::audit::AuditExport;
use crate::maintenance::backup::file::{BackupWriter, Content, GroupRows};
use crate::maintenance::backup::local_copy::{LocalCopies, LocalReplicas};
use crate::maintenance::backup::scheduled::state::ScheduleState;
use crate::process::system::Env;
use crate::services::base::BaseServices;
use crate::services::bootstrap::Bootstrap;

/// How long a backup waits for the previous one, which may just have been cancelled.
const SLOT_WAIT: Duration = Duration::from_secs(3);

/// Creates this node's backups, one at a time.
#[derive(Clone)]
pub struct BackupService {
    identity: NodeIdentity,
    pub(super) root: Arc<RootKeys>,
    /// `None` without `backup.location`.
    pub(super) schedule: Option<Arc<ScheduleState>>,
    recovery_key: Option<RecoveryPublicKey>,
    cipher: Arc<dyn StorageCipher>,
    ordering_secrets: Arc<OrderingSecrets>,
    pub(super) groups: Arc<Groups>,
    pub(super) leaders: Arc<dyn LeaderQueries>,
    replicas: LocalReplicas,
    audit_copies: Arc<AuditCopies>,
    pub(super) env: Env,
    spawn: Arc<dyn Spawn>,
    slot: Arc<Semaphore>,
    last_success: Gauge<u64>,
}

impl BackupService {
    /// Creates the service.
    pub fn new(
        settings: &Settings,
        bootstrap: &Bootstrap,
        services: &BaseServices,
        env: &Env,
        meter: &Meter,
        spawn: Arc<dyn Spawn>,
    ) -> Self {
        let last_success = meter
            .u64_gauge("bascule_backup_last_success_timestamp_seconds")
            .with_description("When this node began its last complete backup. Absent if it made none since its start.");
        Self {
            identity: bootstrap.identity.clone(),
            root: Arc::clone(&bootstrap.keys.root),
            schedule: ScheduleState::watch(settings, bootstrap, &services.view_store, &env.clock, meter),
            recovery_key: settings.recovery_key,
            cipher: Arc::clone(&bootstrap.cipher),
            ordering_secrets: Arc::clone(&bootstrap.ordering_secrets),
            groups: Arc::clone(&services.groups),
            leaders: Arc::clone(&services.leaders),
            replicas: LocalReplicas::of(services, Arc::clone(&spawn)),
            audit_copies: Arc::clone(&services.audit_copies),
            env: env.clone(),
            spawn,
            slot: Arc::new(Semaphore::new(1)),
            last_success: last_success.build(),
        }
    }

    /// Starts a backup that takes the groups in `leaderless` from this node's replicas. Also returns the writer of its
    /// file, and the file's first bytes.
    pub(super) async fn capture(
        &self,
        level: u32,
        leaderless: BTreeSet<GroupId>,
    ) -> Result<(Capture, BackupWriter, Vec<u8>), Refusal> {
        let busy = "this node is already creating a backup; wait until that one has finished";
        let slot = timeout(SLOT_WAIT, Arc::clone(&self.slot).acquire_owned()).await;
        let slot = slot.map_err(|_| Refusal::new(Reason::Overloaded, busy))?.map_err(internal)?;
        let (began, mut random) = (self.env.clock.wall(), [0; 8]);
        self.env.entropy.fill(&mut random).map_err(internal)?;
        let snapshot =
            ClusterSnapshot::take_without(&self.groups, &self.spawn, u64::from_be_bytes(random), &leaderless);
        let snapshot = snapshot.await.map_err(unavailable)?;
        let (replicas, node) = (self.replicas.clone(), self.identity.node);
        let local = self.blocking(move || replicas.copy(node, &leaderless).map_err(unavailable)).await?;
        let audit = match Feature::AuditCopies.is_enabled_at(level) {
            true => Some(AuditExport::start(&self.audit_copies).await),
            false => None,
        };
        let NodeIdentity { cluster, groups, scope, .. } = &self.identity;
        let backup = Backup {
            creation_time: Some(bascule_api::time::timestamp(began)),
            build: env!("CARGO_PKG_VERSION").to_owned(),
            feature_level: level,
            shard_groups: *groups,
            partition: scope.partition().to_owned(),
            region: scope.region().to_owned(),
            account: scope.account().to_string(),
            incomplete_groups: local.incomplete.clone(),
            ..Backup::default()
        };
        // The root key is read after the snapshot, so it is at least as new as those that wrap the data keys in it.
        let started = BackupWriter::start(backup, *cluster, &self.root, self.recovery_key.as_ref(), &*self.env.entropy);
        let (writer, header) = started.map_err(internal)?;
        Ok((Capture { service: self.clone(), began, snapshot, local, audit, _slot: slot }, writer, header))
    }

    async fn stream(&self, level: u32, leaderless: BTreeSet<GroupId>) -> Result<EmergencyBackup, Refusal> {
        let (mut capture, writer, header) = self.capture(level, leaderless).await?;
        let stored_view = capture.local.view.take();
        let backup = Box::new(BackupStream { capture, header: Some(header), writer: Some(writer) });
        Ok(EmergencyBackup { backup, stored_view })
    }

    fn content_of(&self, (group, mut rows): GroupRows) -> Result<Content, Refusal> {
        if group == GroupId::CONTROL {
            change_ordering_secret(&mut rows, |stored| Some(*self.ordering_secrets.secret(stored).expose()))
                .map_err(internal)?;
        }
        Ok(Content::Rows((group, rows)))
    }

    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        let (done, result) = oneshot::channel();
        self.spawn.block(TaskKind::Call, Box::new(move || drop(done.send(work()))));
        result.await.map_err(internal)?
    }
}

impl Backups for BackupService {
    fn start(&self, level: u32) -> PortFuture<'_, Result<Box<dyn RunningBackup>, Refusal>> {
        Box::pin(async move { Ok(self.stream(level, BTreeSet::new()).await?.backup) })
    }

    fn start_emergency(&self, level: u32) -> PortFuture<'_, Result<EmergencyBackup, Refusal>> {
        Box::pin(async move { self.stream(level, self.groups.leaderless_groups().await).await })
    }

    fn scheduled(&self) -> Option<ScheduledBackups> {
        self.schedule.as_ref()?.describe()
    }

    fn under_old_root_keys(&self) -> PortFuture<'_, AffectedBackups> {
        Box::pin(async move {
            match &self.schedule {
                Some(schedule) => schedule.under_old_root_keys().await,
                None => AffectedBackups::default(),
            }
        })
    }
}

/// The content of a backup that has not been read yet. Dropping it cancels the backup.
pub(super) struct Capture {
    service: BackupService,
    pub(super) began: Millis,
    snapshot: ClusterSnapshot,
    /// The groups that the snapshot leaves out.
    local: LocalCopies,
    /// Follows the rows. `None` below feature level 2.
    audit: Option<AuditExport>,
    _slot: OwnedSemaphorePermit,
}

impl Capture {
    /// Returns `None` after the last content. `Losses` relies on this order.
    pub(super) async fn next(&mut self) -> Result<Option<Content>, Refusal> {
        if let Some((group, chunk)) = self.snapshot.next_chunk().await.map_err(unavailable)? {
            let service = self.service.clone();
            let decode =
                move || service.content_of((group, chunk_rows(&*service.cipher, group, &chunk).map_err(internal)?));
            return self.service.blocking(decode).await.map(Some);
        }
        while !self.local.is_read() {
            let (service, mut local) = (self.service.clone(), std::mem::take(&mut self.local));
            let read = move || {
                let rows = local.next_rows(&*service.cipher).map_err(internal)?;
                Ok((local, rows.map(|rows| service.content_of(rows)).transpose()?))
            };
            let (local, content) = self.service.blocking(read).await?;
            self.local = local;
            if content.is_some() {
                return Ok(content);
            }
        }
        Ok(match &mut self.audit {
            Some(audit) => audit.next_content().await,
            None => None,
        })
    }

    /// Counts and logs the finished backup.
    pub(super) fn succeeded(&self, report: &BackupReport) {
        // A backup that may lack writes must not silence the alert on missing backups.
        if self.local.incomplete.is_empty() {
            self.service.last_success.record(self.began.0 / 1_000, &[]);
        }
        tracing::info!(backup = report.backup.as_ref().map(|it| it.backup_id.as_str()), "created a backup");
    }
}

struct BackupStream {
    capture: Capture,
    /// The file's first bytes, until they are sent.
    header: Option<Vec<u8>>,
    /// `None` after the last record or a failure.
    writer: Option<BackupWriter>,
}

impl BackupStream {
    async fn next(&mut self) -> Result<Option<CreateBackupResponse>, Refusal> {
        if let Some(data) = self.header.take() {
            return Ok(Some(CreateBackupResponse { data, report: None }));
        }
        let Some(mut writer) = self.writer.take() else { return Ok(None) };
        let Some(content) = self.capture.next().await? else {
            let (data, report) = writer.finish().map_err(internal)?;
            self.capture.succeeded(&report);
            return Ok(Some(CreateBackupResponse { data, report: Some(report) }));
        };
        let encrypt = move || Ok((writer.write(&content).map_err(internal)?, writer));
        let (data, writer) = self.capture.service.blocking(encrypt).await?;
        self.writer = Some(writer);
        Ok(Some(CreateBackupResponse { data, report: None }))
    }
}

impl RunningBackup for BackupStream {
    fn next_part(&mut self) -> PortFuture<'_, Result<Option<CreateBackupResponse>, Refusal>> {
        Box::pin(self.next())
    }
}

fn unavailable(error: impl Display) -> Refusal {
    tracing::warn!(%error, "a backup failed");
    Refusal::new(Reason::NoLeader, format!("{error}; check the cluster's status, then start the backup again"))
}

fn internal(error: impl Display) -> Refusal {
    tracing::error!(%error, "a backup failed");
    Refusal::new(Reason::Internal, "the backup failed; see this node's log for the cause")
}
