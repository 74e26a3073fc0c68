//! Keeps the events that a dispatcher has just read from the rows, so that their attempts need not read them again.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bascule_model::time::Millis;
use bascule_model::uid::Sequence;
use bascule_statemachine::shard::stored::StoredEvent;

use crate::limits::{READ_AHEAD_LIMIT_BYTES, READ_AHEAD_LIMIT_MS};

/// Encrypted events, each with the number of attempts that have yet to take it.
#[derive(Debug, Default)]
pub struct ReadAhead {
    events: BTreeMap<Sequence, (StoredEvent, usize)>,
    bytes: usize,
    emptied: Millis,
}

const fn size(event: &StoredEvent) -> usize {
    size_of::<StoredEvent>() + event.frame.len() + 16 * (event.stamp.rules.len() + event.stamp.direct.len())
}

impl ReadAhead {
    /// Keeps an event for this many more attempts, if there is room. Earlier events are needed sooner, so they stay.
    pub(crate) fn keep(&mut self, sequence: Sequence, event: StoredEvent, attempts: usize) {
        match self.events.entry(sequence) {
            Entry::Occupied(known) => known.into_mut().1 += attempts,
            Entry::Vacant(new) if attempts > 0 && self.bytes + size(&event) <= READ_AHEAD_LIMIT_BYTES => {
                self.bytes += size(&event);
                new.insert((event, attempts));
            }
            Entry::Vacant(_) => {}
        }
    }

    /// Returns an event for one attempt.
    pub(crate) fn take(&mut self, sequence: Sequence) -> Option<StoredEvent> {
        let Entry::Occupied(mut known) = self.events.entry(sequence) else { return None };
        let (event, attempts) = known.get_mut();
        *attempts -= 1;
        if *attempts > 0 {
            return Some(event.clone());
        }
        self.bytes -= size(event);
        Some(known.remove().0)
    }

    /// Forgets all events from time to time, or those of a lane that is stuck would take the room of the others.
    pub(crate) fn expire(&mut self, now: Millis) {
        if now.since(self.emptied) >= READ_AHEAD_LIMIT_MS {
            *self = Self { emptied: now, ..Self::default() };
        }
    }
}

#[cfg(test)]
mod tests {
    use bascule_model::id::EventId;
    use bascule_model::uid::Uid;

    use super::*;

    fn event(bytes: usize) -> StoredEvent {
        let (id, frame) = (EventId([1; 16]), vec![0; bytes].into());
        let (stamp, accepted) = Default::default();
        StoredEvent { id, arrival: id.arrival(), bus: Uid(1), stamp, frame, accepted, owners: 0 }
    }

    #[test]
    fn an_event_stays_until_each_attempt_has_taken_it() {
        let mut ahead = ReadAhead::default();
        ahead.keep(Sequence(1), event(10), 2);
        ahead.keep(Sequence(1), event(10), 1);
        ahead.keep(Sequence(2), event(10), 0);
        assert_eq!([1, 1, 2, 1, 1].map(|it| ahead.take(Sequence(it)).is_some()), [true, true, false, true, false]);
        assert_eq!(ahead.bytes, 0);
    }

    #[test]
    fn events_that_nobody_takes_fill_the_room_only_for_a_while() {
        let mut ahead = ReadAhead::default();
        for (sequence, now, is_kept) in
            [(1, 0, true), (2, READ_AHEAD_LIMIT_MS - 1, false), (3, READ_AHEAD_LIMIT_MS, true)]
        {
            ahead.expire(Millis(now));
            ahead.keep(Sequence(sequence), event(READ_AHEAD_LIMIT_BYTES / 2), 1);
            assert_eq!(ahead.events.contains_key(&Sequence(sequence)), is_kept, "event {sequence}");
        }
    }
}
