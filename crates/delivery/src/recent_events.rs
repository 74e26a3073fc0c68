//! Holds newly applied events until the group's dispatcher takes them. Whatever is missing here is read from the rows.

use bascule_ports::shard_observer::AppliedEntries;
use bascule_statemachine::shard::new_events::NewEvents;
use bascule_statemachine::shard::reply::Effect;

use crate::limits::RECENT_EVENTS_LIMIT_BYTES;

/// The events of recent entries, none of which had a reference when the last entry was applied.
#[derive(Debug, Default)]
pub struct RecentEvents {
    pub(crate) entries: Vec<NewEvents>,
    /// The size of the log entries, which the events' payloads keep in memory.
    bytes: usize,
}

impl RecentEvents {
    /// Adds the events of newly applied entries, if there is room.
    pub fn applied(&mut self, AppliedEntries { effects, events, bytes, .. }: AppliedEntries) {
        // INVARIANT DL-4: a new reference may belong to any event here, so all must be read from the rows.
        if effects.iter().any(|effect| matches!(effect, Effect::RefsAdded { .. })) {
            *self = Self::default();
        } else if self.bytes + bytes <= RECENT_EVENTS_LIMIT_BYTES {
            self.bytes += bytes;
            self.entries.extend(events.into_iter().filter(|events| !events.sequences.is_empty()));
        }
    }
}
