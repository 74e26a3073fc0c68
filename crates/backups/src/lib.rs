//! Keeps scheduled backups in a folder or a bucket. Each is an *index* that lists encrypted *parts*, which it shares
//! with other backups.
//!
//! In: the records of a backup, and the encrypted index.
//! Out: files or objects; the records again.
//! Never: plain text or a usable key at the location, or the deletion of a part that a kept backup lists.

pub mod bucket;
pub mod cuts;
mod folder;
pub mod limits;
pub mod location;
pub mod names;
pub mod part;
pub mod record;
pub mod retention;
pub mod store;
#[cfg(test)]
mod tests;
pub mod timetable;
pub mod upload;

use bascule_model::ambient::{Spawn, TaskKind};

/// Why a backup cannot be stored or read. The text holds no secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(pub String);

/// Runs `work` on a thread that may block.
async fn blocking<T: Send + 'static>(
    spawn: &dyn Spawn,
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let (done, result) = tokio::sync::oneshot::channel();
    spawn.block(TaskKind::Maintenance, Box::new(move || drop(done.send(work()))));
    result.await.unwrap_or_else(|_| Err(Error("the work was interrupted".to_owned())))
}
