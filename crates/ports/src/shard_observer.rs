//! The port through which shard groups report leadership changes and effects to delivery.

use bascule_model::uid::GroupId;

use bascule_statemachine::shard::facts::Fact;
use bascule_statemachine::shard::new_events::NewEvents;
use bascule_statemachine::shard::reply::Effect;

/// What consecutive entries did.
#[derive(Debug, Default)]
pub struct AppliedEntries {
    /// The effects of all entries.
    pub effects: Vec<Effect>,
    /// The events that each entry stored.
    pub events: Vec<NewEvents>,
    /// What the entries did to events, in order.
    pub facts: Vec<Fact>,
    /// The encoded size of the entries.
    pub bytes: usize,
}

/// Receives a shard group's leadership changes and effects. Called from apply, so methods must not block.
pub trait ShardObserver: Send + Sync {
    /// This node leads the group in `term`, and all earlier commits are readable.
    fn leading(&self, group: GroupId, term: u64);

    /// This node lost leadership, or the group stopped.
    fn stopped(&self, group: GroupId);

    /// Entries up to `index` were applied, and are readable.
    fn applied(&self, group: GroupId, index: u64, entries: AppliedEntries);
}
