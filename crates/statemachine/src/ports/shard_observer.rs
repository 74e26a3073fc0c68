//! The port through which shard groups report leadership changes and effects to delivery.

use bascule_model::uid::GroupId;

use crate::shard::reply::Effect;

/// Receives a shard group's leadership changes and effects. Called from apply, so methods must not block.
pub trait ShardObserver: Send + Sync {
    /// This node leads the group in `term`, and all earlier commits are readable.
    fn leading(&self, group: GroupId, term: u64);

    /// This node lost leadership, or the group stopped.
    fn stopped(&self, group: GroupId);

    /// Entries up to `index` were applied with these effects, and are readable.
    fn applied(&self, group: GroupId, index: u64, effects: Vec<Effect>);
}
