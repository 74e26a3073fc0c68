//! The port through which metrics learn how many deliveries wait for each rule, and how many messages in each queue.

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
    /// Whether there are more than were counted.
    pub has_more: bool,
}

/// The messages of one queue in one group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueBacklog {
    /// The queue.
    pub queue: Uid,
    /// Messages that can be received now.
    pub visible: u64,
    /// Received messages that are still hidden.
    pub in_flight: u64,
    /// Messages whose delay has not expired.
    pub delayed: u64,
    /// The age of the oldest message.
    pub age_ms: u64,
    /// Whether there are more than were counted.
    pub has_more: bool,
}

/// A sample of one group.
#[derive(Debug, Clone)]
pub struct GroupBacklog {
    /// The group.
    pub group: GroupId,
    /// The rules for which something waits.
    pub rules: Arc<[RuleBacklog]>,
    /// The queues that have messages, the one with the oldest first.
    pub queues: Arc<[QueueBacklog]>,
}

/// Reports backlogs.
pub trait Backlogs: Send + Sync {
    /// Returns the latest sample of each group that this node leads and has sampled in its term. Never blocks.
    fn sampled(&self) -> Vec<GroupBacklog>;
}
