//! The events that an entry stored, which apply hands to the leader so that it need not read them back.

use std::ops::Range;

use bascule_model::uid::{Sequence, Uid};

use crate::codec::shard::EventRow;
use crate::shard::read::PendingEvent;
use crate::shard::stored::StoredEvent;

/// All event rows in a range of sequence numbers, as they were inserted.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct NewEvents {
    /// The sequence numbers covered. Those without an event have no pending deliveries.
    pub sequences: Range<u64>,
    pub(super) events: Vec<(u64, EventRow)>,
}

impl NewEvents {
    /// Returns the number of events.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.events.len()
    }

    /// Returns the events as a read right after their entry would, with `None` for a malformed one.
    pub fn into_pending(self) -> impl Iterator<Item = Option<PendingEvent>> {
        self.events.into_iter().map(|(sequence, row)| {
            let stored = StoredEvent::from_row(row)?;
            let mut done: Vec<Uid> = stored.stamp.tracked_apart().map(Uid).collect();
            done.sort_unstable();
            Some(PendingEvent { sequence: Sequence(sequence), stored, done })
        })
    }
}
