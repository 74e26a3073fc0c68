//! The port through which the API gets backups. The daemon implements it, since it needs storage and the root key.

use bascule_api::admin::v1::CreateBackupResponse;
use bascule_api::status::Refusal;
use bascule_model::ambient::PortFuture;

/// Starts backups.
pub trait Backups: Send + Sync {
    /// Fixes the instant that the backup shows. `level` is the cluster's feature level, which must be at least 1.
    fn start(&self, level: u32) -> PortFuture<'_, Result<Box<dyn RunningBackup>, Refusal>>;
}

/// A backup in progress. Dropping it cancels the backup.
pub trait RunningBackup: Send {
    /// Returns the next part of the file, or `None` after the last.
    fn next_part(&mut self) -> PortFuture<'_, Result<Option<CreateBackupResponse>, Refusal>>;
}
