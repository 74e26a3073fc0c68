//! Indexes conjunctions that consist of a single `anything-but`. The keys are the excluded values: a lookup finds the
//! conjunctions that exclude a value, and all others match. The conjunctions found need evaluating only if the key is
//! inexact or an array has several values.

use crate::ast::Matcher;
use crate::limits::EXCEPT_MAX_KINDS;
use crate::matcher::anchor::{Anchor, AnchorKind};
use crate::matcher::build::Field;
use crate::matcher::hash::IntMap;
use crate::matcher::paths::PathId;
use crate::matcher::segment::PathProbes;

/// The `anything-but` conjunctions of one path.
#[derive(Debug, Clone)]
pub struct ExclusionSet {
    /// Conjunction numbers, in ascending order.
    pub subs: Box<[u32]>,
    /// The keys of the excluded values.
    pub place: PathProbes,
}

impl ExclusionSet {
    /// Returns the memory used.
    pub fn heap_bytes(&self) -> usize {
        size_of::<Self>() + size_of_val(&*self.subs)
    }
}

/// If the conjunction is a single `anything-but`, returns its path and excluded keys. Every key must be exact or
/// selective.
pub fn keys<'p>(fields: &[Field<'p>]) -> Option<(PathId, Vec<Anchor<'p>>)> {
    let [Field { path, matchers: [Matcher::AnythingBut(others)] }] = fields else { return None };
    let is_fit = |anchor: &Anchor<'_>| {
        let is_common = matches!(
            anchor.family,
            AnchorKind::Present | AnchorKind::AnyString | AnchorKind::Window | AnchorKind::Range
        );
        anchor.exact && anchor.range.is_none() || !is_common
    };
    let key = |other| Anchor::of(other).filter(is_fit);
    let keys: Vec<Anchor<'p>> = others.iter().map(key).collect::<Option<_>>()?;
    (!keys.is_empty()).then_some((*path, keys))
}

/// The kinds of keys used per path. Their number is limited, because each costs one lookup per value.
#[derive(Default)]
pub struct ExclusionKinds(IntMap<PathId, Vec<(AnchorKind, u8, u8)>>);

impl ExclusionKinds {
    /// Registers the kinds of `keys`. Returns false and changes nothing if they exceed the limit.
    pub fn admit(&mut self, path: PathId, keys: &[Anchor<'_>]) -> bool {
        let known = self.0.entry(path).or_default();
        let before = known.len();
        for key in keys {
            let kind = (key.family, key.first, key.last);
            if !known.contains(&kind) {
                known.push(kind);
            }
        }
        let fits = known.len() <= EXCEPT_MAX_KINDS;
        if !fits {
            known.truncate(before);
        }
        fits
    }
}
