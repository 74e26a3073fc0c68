//! Chooses what the map has room for, and counts the rest.

use std::cmp::Reverse;

use crate::pages::severity::Severity;

/// What the viewer has asked for. An empty field means everything.
#[derive(Default)]
pub(super) struct Filter {
    pub(super) bus: String,
    /// In lower case.
    name: String,
}

impl Filter {
    pub(super) fn new(bus: String, name: &str) -> Self {
        Self { bus, name: name.to_ascii_lowercase() }
    }

    pub(super) const fn has_name(&self) -> bool {
        !self.name.is_empty()
    }

    pub(super) fn admits(&self, name: &str) -> bool {
        !self.has_name() || name.to_ascii_lowercase().contains(&self.name)
    }
}

/// How much something deserves a place.
#[derive(Clone, Copy, Default)]
pub(super) struct Rank {
    pub(super) severity: Option<Severity>,
    /// Its events or messages in the window.
    pub(super) count: u64,
}

impl Rank {
    fn trouble(self) -> Option<Severity> {
        self.severity.filter(|it| it.is_trouble())
    }
}

/// Splits `items` into the `limit` that are shown and the rest. Trouble comes first, then traffic, then their order.
pub(super) fn pick<T>(mut items: Vec<T>, limit: usize, rank: impl Fn(&T) -> Rank) -> (Vec<T>, Vec<T>) {
    // Counts within a power of four are equal, so that ordinary noise seldom changes the choice between updates.
    items.sort_by_cached_key(|it| {
        let rank = rank(it);
        Reverse((rank.trouble(), rank.count.checked_ilog(4)))
    });
    let rest = items.split_off(limit.min(items.len()));
    (items, rest)
}

/// The things that one node stands for.
#[derive(Clone, Copy, Default)]
pub(super) struct Fold {
    pub(super) size: u64,
    /// Whether their list goes on beyond what was read.
    pub(super) has_more: bool,
    pub(super) troubled: u64,
    /// Their worst trouble, and their counts together.
    pub(super) rank: Rank,
}

impl Fold {
    pub(super) fn of(ranks: impl IntoIterator<Item = Rank>, has_more: bool) -> Self {
        let mut fold = Self { has_more, ..Self::default() };
        ranks.into_iter().for_each(|rank| fold.add(rank));
        fold
    }

    pub(super) fn add(&mut self, rank: Rank) {
        self.size += 1;
        self.troubled += u64::from(rank.trouble().is_some());
        self.rank.severity = self.rank.severity.max(rank.trouble());
        self.rank.count = self.rank.count.saturating_add(rank.count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trouble_comes_before_traffic_and_noise_changes_nothing() {
        let (bad, warning, unchecked) = (Some(Severity::Bad), Some(Severity::Warning), Some(Severity::Unchecked));
        for (ranks, expected) in [
            ([(None, 9_000), (warning, 0), (bad, 0)], [2, 1]),
            ([(unchecked, 0), (None, 1), (None, 9_000)], [2, 1]),
            ([(None, 70), (None, 100), (None, 250)], [0, 1]),
            ([(None, 0), (None, 0), (None, 0)], [0, 1]),
        ] {
            let (shown, rest) =
                pick(vec![0, 1, 2], 2, |at: &usize| Rank { severity: ranks[*at].0, count: ranks[*at].1 });
            assert_eq!((shown.as_slice(), rest.len()), (&expected[..], 1));
        }
    }
}
