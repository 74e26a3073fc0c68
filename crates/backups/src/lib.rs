//! Keeps scheduled backups in a folder or a bucket. Each is an *index* that lists encrypted *parts*, which it shares
//! with other backups.
//!
//! In: the records of a backup, and the encrypted index.
//! Out: files or objects; the records again.
//! Never: plain text or a usable key at the location, or the deletion of a part that a kept backup lists.

pub mod bucket;
pub mod cuts;
mod folder;
pub mod inspection;
pub mod limits;
pub mod location;
pub mod names;
pub mod part;
pub mod presence;
pub mod probe;
pub mod record;
pub mod retention;
pub mod store;
#[cfg(test)]
mod tests;
pub mod timetable;
pub mod unlisted;
pub mod upload;

use bascule_model::ambient::{Spawn, TaskKind};

/// Why a backup cannot be stored or read. The text holds no secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Error {
    /// What happened.
    pub text: String,
    /// What that says about the file or object.
    pub cause: Cause,
}

/// Tells the trouble of one file or object from that of the whole location.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// It is missing or damaged.
    Lost,
    /// The location answers, but forbids this use of it, as a lock does.
    Refused,
    /// The location does not answer, or not now. The settings may be right.
    Outage,
    /// Anything else, such as wrong settings.
    Other,
}

impl Cause {
    const fn concerns_one_object(self) -> bool {
        matches!(self, Self::Lost | Self::Refused)
    }
}

impl Error {
    const fn new(text: String) -> Self {
        Self { text, cause: Cause::Other }
    }

    const fn outage(text: String) -> Self {
        Self { text, cause: Cause::Outage }
    }
}

/// Runs `work` on a thread that may block.
async fn blocking<T: Send + 'static>(
    spawn: &dyn Spawn,
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let (done, result) = tokio::sync::oneshot::channel();
    spawn.block(TaskKind::Maintenance, Box::new(move || drop(done.send(work()))));
    result.await.unwrap_or_else(|_| Err(Error::new("the work was interrupted".to_owned())))
}
