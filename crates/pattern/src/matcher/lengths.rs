//! Limits the distinct prefix and suffix lengths per path, because each costs one lookup per value.

use crate::limits::LENGTHS_MAX_COUNT;
use crate::matcher::anchor::{Anchor, AnchorKind};
use crate::matcher::build::Field;
use crate::matcher::hash::IntMap;
use crate::matcher::paths::PathId;

/// The lengths by path and kind of key, ascending.
#[derive(Default)]
pub struct Lengths(IntMap<(PathId, AnchorKind), Vec<u8>>);

impl Lengths {
    /// Collects the key lengths of `fields`. If there are too many, keeps the shortest and an evenly spaced sample.
    pub fn of<'p>(fields: impl Iterator<Item = Field<'p>>) -> Self {
        let mut all: IntMap<(PathId, AnchorKind), Vec<u8>> = IntMap::default();
        for field in fields {
            for anchor in field.matchers.iter().filter_map(Anchor::of).filter(|anchor| is_cut(anchor.family)) {
                let lengths = all.entry((field.path, anchor.family)).or_default();
                let length = anchor.first.max(anchor.last);
                if let Err(at) = lengths.binary_search(&length) {
                    lengths.insert(at, length);
                }
            }
        }
        for lengths in all.values_mut() {
            let count = lengths.len();
            if count > LENGTHS_MAX_COUNT {
                *lengths = (0..LENGTHS_MAX_COUNT).map(|at| lengths[at * count / LENGTHS_MAX_COUNT]).collect();
            }
        }
        Self(all)
    }

    /// Shortens the key to the nearest allowed length.
    pub fn cut<'p>(&self, path: PathId, anchor: Anchor<'p>) -> Anchor<'p> {
        let Some(lengths) = self.0.get(&(path, anchor.family)) else { return anchor };
        let of = |length: u8| {
            let longer = lengths.partition_point(|known| *known <= length);
            if length == 0 { 0 } else { lengths[longer.saturating_sub(1)] }
        };
        let (first, last) = (of(anchor.first), of(anchor.last));
        anchor.shorten(first, last)
    }
}

fn is_cut(family: AnchorKind) -> bool {
    matches!(
        family,
        AnchorKind::Prefix
            | AnchorKind::Suffix
            | AnchorKind::FoldedPrefix
            | AnchorKind::FoldedSuffix
            | AnchorKind::Block4
            | AnchorKind::Block6
    )
}
