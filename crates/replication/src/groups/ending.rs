//! Records why a node's groups stopped unexpectedly, for the node's final log line.

use std::sync::{Arc, OnceLock};

use bascule_model::uid::GroupId;

/// Holds the first recorded stop cause. Clones share the value.
#[derive(Debug, Clone, Default)]
pub struct Ending(Arc<OnceLock<Cause>>);

/// Why the groups stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cause {
    /// The node must not continue under its id. The text gives the reason and the remedy.
    Outcast(String),
    /// A group failed.
    Stopped {
        /// The group.
        group: GroupId,
        /// The error from the log, the tables or the state machine.
        why: String,
    },
}

impl Ending {
    /// Records a cause, unless one is already recorded.
    pub(super) fn because(&self, cause: Cause) {
        let _ = self.0.set(cause);
    }

    /// Returns the first recorded cause, if any.
    #[must_use]
    pub fn cause(&self) -> Option<&Cause> {
        self.0.get()
    }
}
