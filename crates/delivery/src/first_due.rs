//! Remembers, for each queue of a group, a time before which no message is due.
//!
//! A search for the first message steps over the deleted rows before it. In a group whose messages were all received,
//! that would be all of them, for every receive that the other groups serve.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use bascule_model::uid::Uid;

use crate::limits::FIRST_DUE_LIMIT_QUEUES;

/// The bounds of one group during one term.
#[derive(Debug, Default)]
pub(crate) struct FirstDue(Mutex<Bounds>);

#[derive(Debug, Default)]
struct Bounds {
    /// By queue: the time, and the version in which it was last lowered.
    all: BTreeMap<Uid, (u64, u64)>,
    version: u64,
}

impl FirstDue {
    /// Takes note of a message that was stored or moved.
    pub(crate) fn added(&self, queue: Uid, due_ms: u64) {
        let bounds = &mut *self.0.lock();
        if let Some(bound) = bounds.all.get_mut(&queue) {
            bounds.version += 1;
            *bound = (bound.0.min(due_ms), bounds.version);
        }
    }

    /// Returns when the first message is due. `search` looks for that from a time on, in rows that it opens itself.
    pub(crate) fn find<E>(
        &self,
        queue: Uid,
        search: impl FnOnce(u64) -> Result<Option<u64>, E>,
    ) -> Result<Option<u64>, E> {
        let (from_ms, version) = {
            let bounds = &mut *self.0.lock();
            if bounds.all.len() > FIRST_DUE_LIMIT_QUEUES {
                bounds.all.clear();
            }
            bounds.version += 1;
            *bounds.all.entry(queue).or_insert((0, bounds.version))
        };
        let found = if from_ms == u64::MAX { None } else { search(from_ms)? };
        // A message that was added meanwhile may be missing from those rows.
        if let Some(bound) = self.0.lock().all.get_mut(&queue).filter(|bound| bound.1 == version) {
            bound.0 = found.unwrap_or(u64::MAX);
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_starts_at_the_last_result_or_at_an_earlier_message() {
        let (first_due, queue) = (FirstDue::default(), Uid(1));
        for (added_before, added_meanwhile, expected_from, found) in [
            (Some(9), None, 0, Some(5)),
            (None, None, 5, Some(7)),
            (Some(8), None, 7, None),
            (None, None, u64::MAX, None),
            (Some(6), Some(4), 6, None),
            (None, Some(20), 4, None),
            (None, None, 4, Some(20)),
        ] {
            added_before.into_iter().for_each(|due_ms| first_due.added(queue, due_ms));
            let search = |from_ms| {
                added_meanwhile.into_iter().for_each(|due_ms| first_due.added(queue, due_ms));
                if from_ms == expected_from { Ok(found) } else { Err(from_ms) }
            };
            assert_eq!(first_due.find(queue, search), Ok(found));
        }
        assert_eq!(first_due.find(Uid(2), Err::<_, u64>), Err(0));
    }
}
