//! Records why a node's groups stopped unexpectedly, for the node's final log line.

use std::sync::{Arc, OnceLock};

use bascule_model::uid::GroupId;

/// Holds the first recorded stop cause. Clones share the value.
#[derive(Debug, Clone, Default)]
pub struct StopCauseSlot(Arc<OnceLock<GroupStopCause>>);

/// Why the groups stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupStopCause {
    /// The node was removed from the cluster, which is final.
    Removed,
    /// The node must not continue with this build or this data. The text gives the reason and the remedy.
    Excluded(String),
    /// A group failed.
    Stopped {
        /// The group.
        group: GroupId,
        /// The error from the log, the tables or the state machine.
        why: String,
    },
}

impl StopCauseSlot {
    /// Records a cause, unless one is already recorded.
    pub(super) fn record(&self, cause: GroupStopCause) {
        let _ = self.0.set(cause);
    }

    /// Returns the first recorded cause, if any.
    #[must_use]
    pub fn cause(&self) -> Option<&GroupStopCause> {
        self.0.get()
    }
}
