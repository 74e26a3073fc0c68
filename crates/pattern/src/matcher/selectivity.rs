//! Estimates how often a key occurs in events. The only evidence available is how many conjunctions use the key.

use crate::ast::Matcher;
use crate::matcher::anchor::Anchor;
use crate::matcher::build::{Field, Fields, PendingConjunction, is_indexable};
use crate::matcher::hash::{self, IntMap};
use crate::matcher::paths::PathId;
use crate::matcher::ranges::RangeTree;

/// Usage counts by key hash. Collisions make keys look more common than they are.
pub struct KeyCounts {
    counts: Vec<u32>,
    /// The number of conjunctions that use each path.
    paths: IntMap<PathId, u32>,
    lines: IntMap<PathId, RangeTree>,
    total: f64,
}

/// Cost of looking up one more path, relative to evaluating a conjunction that does not match. Shared by all
/// conjunctions indexed on that path.
const PATH_COST: f64 = 0.25;

impl KeyCounts {
    /// Counts the keys of the fields that can still be indexed at `level`.
    pub fn of(drafts: &[PendingConjunction], fields: &Fields<'_>, level: u32) -> Self {
        let mut counts = vec![0_u32; (drafts.len() * 4).next_power_of_two().max(64)];
        let mut ranges: IntMap<PathId, Vec<crate::ast::Range>> = IntMap::default();
        let mut paths = IntMap::default();
        for draft in drafts {
            for (_, field) in fields.unused(*draft).filter(|(_, field)| is_indexable(field, level)) {
                *paths.entry(field.path).or_insert(0) += 1;
                for matcher in field.matchers {
                    match matcher {
                        Matcher::Numeric(range) => ranges.entry(field.path).or_default().push(*range),
                        matcher => {
                            let Some(anchor) = Anchor::of(matcher) else { continue };
                            let at = bucket(field.path, &anchor, counts.len());
                            counts[at] = counts[at].saturating_add(1);
                        }
                    }
                }
            }
        }
        let lines = ranges.into_iter().map(|(path, ranges)| (path, RangeTree::from_ranges(ranges.iter()))).collect();
        Self { counts, paths, lines, total: drafts.len() as f64 }
    }

    /// Returns the most selective field, or `None` if no field can be indexed.
    pub fn most_selective<'p>(
        &self,
        draft: PendingConjunction,
        fields: &Fields<'p>,
        level: u32,
    ) -> Option<(u64, Field<'p>)> {
        let open = fields.unused(draft).filter(|(_, field)| is_indexable(field, level));
        let costs = open.map(|(bit, field)| (self.cost(&field), bit, field));
        let least = costs.min_by(|(one, ..), (other, ..)| one.total_cmp(other));
        least.map(|(_, bit, field)| (bit, field))
    }

    fn cost(&self, field: &Field<'_>) -> f64 {
        let of = |matcher: &Matcher| match Anchor::of(matcher) {
            None => 1.0,
            Some(anchor) => match anchor.range {
                Some(range) => self.lines.get(&field.path).map_or(1.0, |line| line.share(&range)),
                None => {
                    let others = self.counts[bucket(field.path, &anchor, self.counts.len())].saturating_sub(1);
                    f64::from(others) / self.total + anchor.estimated_frequency()
                }
            },
        };
        let asked = self.paths.get(&field.path).map_or(1, |count| *count);
        field.matchers.iter().map(of).sum::<f64>() + PATH_COST / f64::from(asked)
    }
}

fn bucket(path: PathId, anchor: &Anchor<'_>, count: usize) -> usize {
    let seed = u64::from(path) << 8 | anchor.family as u64;
    hash::of(hash::mix(seed, hash::seed() | 1), &anchor.bytes) as usize & (count - 1)
}
