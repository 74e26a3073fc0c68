//! The port through which metrics learn how many deliveries wait for each rule.

use std::sync::Arc;

use bascule_model::uid::{GroupId, Uid};

/// The deliveries of one rule that wait in one group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RuleBacklog {
    /// The rule's bus.
    pub bus: Uid,
    /// The rule, or `None` for the rules of the bus that did not fit into the sample.
    pub rule: Option<Uid>,
    /// One per event and target.
    pub pending: u64,
    /// The age of the oldest of those events.
    pub age_ms: u64,
}

/// A sample of one group.
#[derive(Debug, Clone)]
pub struct GroupBacklog {
    /// The group.
    pub group: GroupId,
    /// The rules for which something waits.
    pub rules: Arc<[RuleBacklog]>,
}

/// Reports backlogs.
pub trait Backlogs: Send + Sync {
    /// Returns the latest sample of each group that this node leads and has sampled in its term. Never blocks.
    fn sampled(&self) -> Vec<GroupBacklog>;
}
