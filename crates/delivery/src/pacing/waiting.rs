//! A lane's waiting deliveries, ordered by how often they have failed and by when they are due.

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::time::Millis;
use bascule_model::uid::Sequence;

use super::PendingDelivery;

/// Deliveries with 0 to 4, and 5 or more attempts wait apart, so that a few failures do not put an event behind all
/// those that always fail.
const QUEUES: usize = 6;

#[derive(Debug, Clone, Default)]
pub(super) struct Waiting {
    queues: [BTreeMap<(Millis, Sequence), PendingDelivery>; QUEUES],
    /// The queue and due time of each delivery.
    places: BTreeMap<Sequence, (usize, Millis)>,
    /// The age of an ordered event counts from when it became the first of its key, so sequences do not tell it.
    ages: BTreeSet<(Millis, Sequence)>,
}

impl Waiting {
    pub(super) fn len(&self) -> usize {
        self.places.len()
    }

    pub(super) fn retries(&self) -> usize {
        self.len() - self.queues[0].len()
    }

    /// If a delivery has failed only a few times, returns how many waiting retries have failed as often.
    pub(super) fn early_retries_like(&self, pending: &PendingDelivery) -> Option<usize> {
        let queue = pending.attempts as usize;
        (1..QUEUES - 1).contains(&queue).then(|| self.queues[queue].len())
    }

    pub(super) fn insert(&mut self, pending: PendingDelivery) {
        let queue = (pending.attempts as usize).min(QUEUES - 1);
        self.ages.insert((pending.accepted, pending.sequence));
        self.places.insert(pending.sequence, (queue, pending.due));
        self.queues[queue].insert((pending.due, pending.sequence), pending);
    }

    pub(super) fn get(&self, sequence: Sequence) -> Option<&PendingDelivery> {
        let (queue, due) = self.places.get(&sequence)?;
        self.queues[*queue].get(&(*due, sequence))
    }

    pub(super) fn take(&mut self, sequence: Sequence) -> Option<PendingDelivery> {
        let (queue, due) = self.places.remove(&sequence)?;
        let pending = self.queues[queue].remove(&(due, sequence))?;
        self.ages.remove(&(pending.accepted, sequence));
        Some(pending)
    }

    pub(super) fn oldest(&self) -> Option<&PendingDelivery> {
        self.get(self.ages.first()?.1)
    }

    /// Returns the first attempt that is due first.
    pub(super) fn next_untried(&self) -> Option<&PendingDelivery> {
        self.queues[0].values().next()
    }

    /// Returns the newest event whose retry, or whose first attempt, is due.
    pub(super) fn newest_due(&self, is_retry: bool, now: Millis) -> Option<Sequence> {
        let newest = self.places.iter().rfind(|(_, (queue, due))| (*queue > 0) == is_retry && *due <= now);
        newest.map(|(sequence, _)| *sequence)
    }

    /// Returns the due retry that has failed least, or else the retry that is due first.
    pub(super) fn next_retry(&self, now: Millis) -> Option<&PendingDelivery> {
        self.queues[1..].iter().filter_map(|queue| queue.values().next()).min_by_key(|pending| pending.due.max(now))
    }

    /// Iterates over all deliveries, starting with those that would start last.
    pub(super) fn last_first(&self) -> impl Iterator<Item = &PendingDelivery> {
        self.queues.iter().flat_map(BTreeMap::values).rev()
    }

    /// Makes the chosen deliveries due at `now`, unless they already are.
    pub(super) fn make_due(&mut self, now: Millis, is_chosen: impl Fn(&PendingDelivery) -> bool) {
        let later = self.last_first().filter(|pending| pending.due > now && is_chosen(pending));
        for pending in later.copied().collect::<Vec<_>>() {
            self.take(pending.sequence);
            self.insert(PendingDelivery { due: now, ..pending });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_head_with_a_low_sequence_does_not_hide_an_older_delivery() {
        let mut waiting = Waiting::default();
        for (sequence, accepted) in [(Sequence(2), Millis(500)), (Sequence(900), Millis(100))] {
            waiting.insert(PendingDelivery { sequence, accepted, attempts: 0, due: accepted, refused: false });
        }
        let taken = std::iter::from_fn(|| Some(waiting.take(waiting.oldest()?.sequence)?.sequence.0));
        assert_eq!(taken.collect::<Vec<_>>(), [900, 2]);
    }
}
