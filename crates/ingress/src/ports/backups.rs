//! The port through which the API gets backups. The daemon implements it, since it needs storage and the root key.

use std::sync::Arc;

use bascule_api::admin::v1::{CreateBackupResponse, ScheduledBackups};
use bascule_api::status::Refusal;
use bascule_model::ambient::PortFuture;
use bascule_view::View;

/// Starts backups.
pub trait Backups: Send + Sync {
    /// Fixes the instant that the backup shows. `level` is the cluster's feature level, which must be at least 1.
    fn start(&self, level: u32) -> PortFuture<'_, Result<Box<dyn RunningBackup>, Refusal>>;

    /// Like [`Backups::start`], but copies the groups that have no leader from this node's replicas.
    fn start_emergency(&self, level: u32) -> PortFuture<'_, Result<EmergencyBackup, Refusal>>;

    /// Describes the scheduled backups, if this node is configured for them.
    fn scheduled(&self) -> Option<ScheduledBackups>;

    /// Finds the scheduled backups that the active root key alone does not open.
    fn under_old_root_keys(&self) -> PortFuture<'_, AffectedBackups>;
}

/// The scheduled backups that need an earlier root key.
#[derive(Debug, Default)]
pub struct AffectedBackups {
    /// Their files or URLs, newest first.
    pub files: Vec<String>,
    /// Why they could not be listed, or empty.
    pub listing_error: String,
    /// Whether the last verified backup is among them, and no recovery key opens it.
    pub leaves_none: bool,
}

/// A backup that may lack acknowledged writes.
pub struct EmergencyBackup {
    /// The backup.
    pub backup: Box<dyn RunningBackup>,
    /// Set if the control group has no leader: its state after all log entries that this node has stored.
    pub stored_view: Option<Arc<View>>,
}

/// A backup in progress. Dropping it cancels the backup.
pub trait RunningBackup: Send {
    /// Returns the next part of the file, or `None` after the last.
    fn next_part(&mut self) -> PortFuture<'_, Result<Option<CreateBackupResponse>, Refusal>>;
}
