//! A compiled set of rules: an index from event values to candidates, and the clauses that each candidate must satisfy.

use std::ops::Range;

use crate::limits::SEGMENT_LARGE_CONJUNCTIONS;
use crate::matcher::anchor::AnchorKind;
use crate::matcher::except::ExclusionSet;
use crate::matcher::filter::{EdgeFilter, KeyFilter};
use crate::matcher::paths::PathId;
use crate::matcher::posting::{Posting, PostingItem};
use crate::matcher::program::Program;
use crate::matcher::ranges::RangeTree;
use crate::matcher::table::{KeyTable, NONE, TableScope};
use crate::matcher::text;

/// One conjunction of a rule.
#[derive(Debug, Clone, Copy)]
pub struct RuleConjunction {
    pub rule: u32,
    /// Offset of its clauses in `programs`. Unset if they never need evaluating.
    pub program: u32,
}

/// A compiled condition on one field.
#[derive(Debug, Clone, Copy)]
pub struct Clause {
    pub path: PathId,
    /// The table entry whose key is the clause's bytecode.
    pub entry: u32,
}

/// Conjunctions that share a key, indexed by their other keys.
#[derive(Debug, Clone, Copy)]
pub struct IndexGroup {
    /// Conjunctions without another key, which are always candidates.
    pub always: Posting,
    /// Index of the group's first entry in `places`. Its entries are sorted by path.
    pub first: u32,
    pub count: u32,
}

/// The keys that a group looks for at a path.
#[derive(Debug, Clone, Copy)]
pub struct PathProbes {
    pub path: PathId,
    pub first: u32,
    pub count: u32,
    /// A prefilter for these keys.
    pub edges: EdgeFilter,
}

/// Ranges of numbers at a path.
#[derive(Debug, Clone)]
pub struct Ranges {
    pub line: RangeTree,
    /// The posting of each tree node.
    pub postings: Vec<Posting>,
    /// Per node: the nearest node at or above it that has a posting, or 0.
    pub next: Vec<u32>,
    /// The total number of nodes in the preceding trees.
    pub before: u32,
}

/// The lookup for one kind of key.
#[derive(Debug, Clone, Copy)]
pub struct KeyProbe {
    pub family: AnchorKind,
    pub first: u8,
    pub last: u8,
    /// The table scope of the keys, or the tree's number for ranges.
    pub scope: TableScope,
    /// A prefilter for the keys.
    pub filter: KeyFilter,
    /// The table entry of the only key, or [`NONE`] if there are several.
    pub sole: u32,
    /// The posting of the only key, if there is just one.
    pub posting: Posting,
}

impl KeyProbe {
    /// Whether the keys are strings or parts of strings.
    #[inline(always)]
    pub fn has_string_keys(&self) -> bool {
        matches!(
            self.family,
            AnchorKind::Exact
                | AnchorKind::Prefix
                | AnchorKind::Suffix
                | AnchorKind::Folded
                | AnchorKind::FoldedPrefix
                | AnchorKind::FoldedSuffix
                | AnchorKind::Ends
        )
    }

    /// Returns the range of `value` to look up, or `None` if no key can match. For [`AnchorKind::Ends`], the range spans
    /// both ends.
    #[inline(always)]
    pub fn piece(&self, value: &[u8]) -> Option<Range<usize>> {
        let (first, last) = (usize::from(self.first), usize::from(self.last));
        let rest = value.len().checked_sub(first + last)?;
        // A key without a fixed length is the whole value.
        let len = if first + last == 0 { value.len() } else { first + last };
        let begin = if first == 0 && last > 0 { rest } else { 0 };
        let end = if first > 0 && last == 0 { first } else { value.len() };
        let lacks = match &value[begin..end] {
            [] => self.filter.lacks(&[]),
            piece => {
                // A key of both ends omits what lies between them.
                let middle = len / 2 + if len / 2 < first { 0 } else { piece.len() - len };
                self.filter.lacks_any([piece[0], piece[middle], piece[piece.len() - 1]], len)
            }
        };
        (!lacks).then_some(begin..end)
    }
}

/// An immutable index of rules.
#[derive(Debug, Clone)]
pub struct Segment {
    pub table: KeyTable,
    pub subs: Vec<RuleConjunction>,
    /// The records of all programs, concatenated.
    pub programs: Vec<u8>,
    pub clauses: Vec<Clause>,
    pub items: Vec<PostingItem>,
    /// Start offset of each list in `items`, followed by the end offset.
    pub lists: Vec<u32>,
    pub groups: Vec<IndexGroup>,
    pub places: Vec<PathProbes>,
    pub probes: Vec<KeyProbe>,
    /// Per path: its index in the root group plus one. Built only if that group uses a large share of all paths.
    pub roots: Vec<u32>,
    pub lines: Vec<Ranges>,
    pub excepts: Vec<ExclusionSet>,
}

impl Segment {
    /// Returns the conjunctions of a rule. Conjunctions are sorted by rule number.
    pub fn subs_of(&self, rule: u32) -> Range<u32> {
        let from = self.subs.partition_point(|sub| sub.rule < rule);
        let count = self.subs[from..].partition_point(|sub| sub.rule == rule);
        from as u32..(from + count) as u32
    }

    /// The items of a list.
    #[inline]
    pub fn list(&self, list: u32) -> &[PostingItem] {
        let ends = &self.lists[list as usize..][..2];
        &self.items[ends[0] as usize..ends[1] as usize]
    }

    /// Whether a search is expected to miss the cache.
    pub fn is_large(&self) -> bool {
        self.subs.len() >= SEGMENT_LARGE_CONJUNCTIONS
    }

    /// The number of lists, groups and exclusion sets. A search numbers the nodes of range trees after them.
    #[inline]
    pub fn postings_before_ranges(&self) -> usize {
        self.lists.len() + self.groups.len() + self.excepts.len()
    }

    /// The paths at which a group looks for keys.
    #[inline]
    pub fn places(&self, group: u32) -> &[PathProbes] {
        let group = self.groups[group as usize];
        &self.places[group.first as usize..][..group.count as usize]
    }

    /// The keys that a group looks for at `path`.
    #[inline]
    pub fn place(&self, group: u32, path: PathId) -> Option<&PathProbes> {
        let places = self.places(group);
        let at = match self.roots.get(path as usize).filter(|_| group == 0) {
            Some(at) => (*at as usize).checked_sub(1),
            None => places.binary_search_by_key(&path, |place| place.path).ok(),
        };
        places.get(at?)
    }

    /// The lookups at a path.
    #[inline]
    pub fn probes(&self, place: &PathProbes) -> &[KeyProbe] {
        &self.probes[place.first as usize..][..place.count as usize]
    }

    /// The program at an offset.
    #[inline]
    pub fn program(&self, program: u32) -> Program<'_> {
        Program::read(&self.programs[program as usize..])
    }

    /// Looks up `key` among the probe's keys.
    #[inline]
    pub fn posting(&self, probe: &KeyProbe, key: &[u8]) -> Posting {
        if probe.sole == NONE {
            return Posting(self.table.get(probe.scope, key));
        }
        if text::same(self.table.key(probe.sole), key) { probe.posting } else { Posting::NONE }
    }

    /// The code of a clause.
    pub fn code(&self, clause: u32) -> &[u8] {
        self.table.key(self.clauses[clause as usize].entry)
    }

    /// Returns the heap memory used.
    pub fn heap_bytes(&self) -> usize {
        let lines = self.lines.iter().map(|ranges| ranges.line.heap_bytes() + ranges.postings.len() * 8);
        self.table.heap_bytes()
            + self.subs.capacity() * size_of::<RuleConjunction>()
            + self.clauses.capacity() * size_of::<Clause>()
            + self.programs.capacity()
            + (self.items.capacity() + self.lists.capacity() + self.roots.capacity()) * 4
            + self.groups.capacity() * size_of::<IndexGroup>()
            + self.places.capacity() * size_of::<PathProbes>()
            + self.probes.capacity() * size_of::<KeyProbe>()
            + self.excepts.iter().map(ExclusionSet::heap_bytes).sum::<usize>()
            + lines.sum::<usize>()
    }
}
