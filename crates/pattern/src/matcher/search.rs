//! Searches a segment: looks up candidates by the event's values, then evaluates their remaining clauses.

use std::ops::Range;

use crate::address::Address;
use crate::error::TooManyCombinations;
use crate::matcher::anchor::{AnchorKind, address_key, block_key, number_key};
use crate::matcher::bytecode;
use crate::matcher::elements::{ElementJoin, JoinFields};
use crate::matcher::except::ExclusionSet;
use crate::matcher::leaves::{Leaf, LeafKind, ScannedEvent, Span};
use crate::matcher::paths::{PathId, Paths};
use crate::matcher::posting::{DecodedPosting, Posting, PostingItem};
use crate::matcher::removed::RemovedSet;
use crate::matcher::segment::{KeyProbe, PathProbes, Ranges, Segment};
use crate::matcher::table::{NONE, TableScope};

/// Search buffers, reused between events.
#[derive(Debug, Clone, Default)]
pub struct SearchScratch {
    generation: u32,
    /// Per clause: the generation and the cached result.
    verdicts: Vec<u32>,
    /// Per list, group, exclusion set or range node: the generation of the last visit.
    visited: Vec<u32>,
    /// Per conjunction: the generation in which its array elements were checked.
    joined: Vec<u32>,
    /// For each conjunction, the last generation in which one of its excluded keys matched the path's first visited
    /// value.
    excluded: Vec<u32>,
    folded: Vec<u8>,
    /// The location of the string whose lower-case copy is in `folded`.
    folded_of: Option<Span>,
    ways: ElementJoin,
}

const NO: u32 = 1;
/// The clause matches a leaf outside all arrays, or a missing field.
const OUTSIDE: u32 = 2;
/// The clause matches only leaves inside arrays.
const INSIDE: u32 = 3;

impl SearchScratch {
    /// Frees the buffers that grow with event size.
    pub fn release_buffers(&mut self) {
        (self.folded, self.ways) = (Vec::new(), ElementJoin::default());
    }

    /// Resets the state for a new search.
    fn begin(&mut self, segment: &Segment) {
        self.generation += 1;
        if self.generation >= 1 << 30 {
            self.verdicts.fill(0);
            self.visited.fill(0);
            self.joined.fill(0);
            self.excluded.fill(0);
            self.generation = 1;
        }
        if self.verdicts.len() < segment.clauses.len() {
            self.verdicts.resize(segment.clauses.len(), 0);
        }
        if self.joined.len() < segment.subs.len() {
            self.joined.resize(segment.subs.len(), 0);
            self.excluded.resize(segment.subs.len(), 0);
        }
        let nodes = segment.lines.last().map_or(0, |last| last.before as usize + last.postings.len());
        let postings = segment.lists.len() + segment.groups.len() + segment.excepts.len() + nodes;
        if self.visited.len() < postings {
            self.visited.resize(postings, 0);
        }
        self.folded_of = None;
    }
}

impl Segment {
    /// Appends the rules that match the event, possibly with duplicates.
    ///
    /// # Errors
    /// Fails if repeated keys in the event need too many comparisons.
    pub fn find(
        &self,
        removed: &RemovedSet,
        seen: ScannedEvent<'_>,
        paths: &Paths,
        work: &mut SearchScratch,
        out: &mut Vec<u32>,
    ) -> Result<(), TooManyCombinations> {
        work.begin(self);
        Search { segment: self, removed, paths, seen, work, out, outside: true }.group(0)
    }
}

/// The search of one segment for one event.
struct Search<'a> {
    segment: &'a Segment,
    removed: &'a RemovedSet,
    paths: &'a Paths,
    seen: ScannedEvent<'a>,
    work: &'a mut SearchScratch,
    out: &'a mut Vec<u32>,
    /// Whether every leaf that led to the current candidate is outside all arrays.
    outside: bool,
}

type SearchResult = Result<(), TooManyCombinations>;

impl<'a> Search<'a> {
    // The builder's limit on group nesting bounds this recursion.
    fn group(&mut self, number: u32) -> SearchResult {
        let segment = self.segment;
        let group = segment.groups[number as usize];
        self.take(group.always)?;
        let places = &segment.places[group.first as usize..][..group.count as usize];
        if places.len() > self.seen.leaves.paths.len() {
            let roots = if number == 0 { &segment.roots[..] } else { &[] };
            for path in &self.seen.leaves.paths {
                let at = match roots.get(*path as usize) {
                    Some(at) => (*at as usize).checked_sub(1),
                    None => places.binary_search_by_key(path, |place| place.path).ok(),
                };
                if let Some(at) = at {
                    self.place(&places[at])?;
                }
            }
        } else {
            for place in places {
                self.place(place)?;
            }
        }
        Ok(())
    }

    fn place(&mut self, place: &PathProbes) -> SearchResult {
        let probes = &self.segment.probes[place.first as usize..][..place.count as usize];
        let around = self.outside;
        for leaf in self.seen.at(place.path) {
            self.outside = around && leaf.element == 0;
            let string = self.seen.string(leaf);
            if string.is_some_and(|value| place.edges.lack(value)) {
                continue;
            }
            for probe in probes {
                self.probe(probe, leaf, string)?;
            }
        }
        self.outside = around;
        Ok(())
    }

    #[inline(always)]
    fn probe(&mut self, probe: &KeyProbe, leaf: &Leaf, string: Option<&'a [u8]>) -> SearchResult {
        match (probe.family, leaf.kind) {
            (AnchorKind::Range, LeafKind::Number) => self.stab(probe, leaf),
            (AnchorKind::Window, LeafKind::String) => self.windows(probe, leaf),
            (AnchorKind::Except, _) => self.except(probe.scope, leaf, string),
            _ => {
                let posting = self.posting(probe, leaf, string);
                if posting.is_none() { Ok(()) } else { self.take(posting) }
            }
        }
    }

    /// Looks up the leaf's key for this probe.
    #[inline(always)]
    fn posting(&mut self, probe: &KeyProbe, leaf: &Leaf, string: Option<&'a [u8]>) -> Posting {
        if !probe.has_string_keys() {
            return self.other(probe, leaf);
        }
        match string.and_then(|value| Some((value, probe.piece(value)?))) {
            Some((value, piece)) => self.piece(probe, leaf, value, piece),
            None => Posting::NONE,
        }
    }

    /// Looks up a part of a string.
    fn piece(&mut self, probe: &KeyProbe, leaf: &Leaf, value: &[u8], piece: Range<usize>) -> Posting {
        match probe.family {
            AnchorKind::Exact | AnchorKind::Prefix | AnchorKind::Suffix => self.segment.posting(probe, &value[piece]),
            AnchorKind::Ends => {
                let (first, last) = (usize::from(probe.first), usize::from(probe.last));
                let mut key = [0; 16];
                key[..first].copy_from_slice(&value[..first]);
                key[first..first + last].copy_from_slice(&value[value.len() - last..]);
                self.segment.posting(probe, &key[..first + last])
            }
            _ => {
                if self.work.folded_of != Some(leaf.span) {
                    self.work.folded.clear();
                    self.work.folded.extend_from_slice(value);
                    self.work.folded.make_ascii_lowercase();
                    self.work.folded_of = Some(leaf.span);
                }
                self.segment.posting(probe, &self.work.folded[piece])
            }
        }
    }

    /// Looks up a key that is not a part of a string.
    fn other(&self, probe: &KeyProbe, leaf: &Leaf) -> Posting {
        let of = |key: &[u8]| if probe.filter.lacks(key) { Posting::NONE } else { self.segment.posting(probe, key) };
        match (probe.family, leaf.kind) {
            (AnchorKind::Present, _)
            | (AnchorKind::AnyString, LeafKind::String)
            | (AnchorKind::Null, LeafKind::Null)
            | (AnchorKind::False, LeafKind::False)
            | (AnchorKind::True, LeafKind::True) => probe.posting,
            (AnchorKind::Number, LeafKind::Number) => {
                let posting = of(&number_key(self.seen.double(leaf)));
                if posting.is_none() || self.seen.is_double(leaf) { posting } else { Posting::NONE }
            }
            (AnchorKind::NumberText, LeafKind::Number) => {
                let posting = of(self.seen.bytes(leaf));
                if posting.is_none() || !self.seen.is_double(leaf) { posting } else { Posting::NONE }
            }
            (AnchorKind::Address | AnchorKind::Block4 | AnchorKind::Block6, LeafKind::String) => {
                match (probe.family, bytecode::address(self.seen.bytes(leaf))) {
                    (AnchorKind::Address, Some(address)) => of(&address_key(address)),
                    (AnchorKind::Block4, Some(address @ Address::V4(_)))
                    | (AnchorKind::Block6, Some(address @ Address::V6(_))) => of(&block_key(address, probe.first)),
                    _ => Posting::NONE,
                }
            }
            _ => Posting::NONE,
        }
    }

    /// Matches the `anything-but` conjunctions of a path. A conjunction matches immediately unless it excludes the
    /// first value visited. In that case it is evaluated, if it could still match.
    fn except(&mut self, number: TableScope, leaf: &Leaf, string: Option<&'a [u8]>) -> SearchResult {
        let segment = self.segment;
        let at = segment.lists.len() + segment.groups.len() + number as usize;
        if !self.is_new(at as u32) {
            return Ok(());
        }
        let ExclusionSet { subs, place } = &segment.excepts[number as usize];
        if string.is_some_and(|value| place.edges.lack(value)) && self.removed.is_empty() {
            self.out.extend(subs.iter().map(|sub| segment.subs[*sub as usize].rule));
            return Ok(());
        }
        let mut is_final = leaf.before == NONE;
        for probe in &segment.probes[place.first as usize..][..place.count as usize] {
            match self.posting(probe, leaf, string).decode() {
                Some(DecodedPosting::Item(item)) => is_final &= self.exclude(item),
                Some(DecodedPosting::List(list)) => {
                    segment.list(list).iter().for_each(|item| is_final &= self.exclude(*item))
                }
                Some(DecodedPosting::Group(_)) | None => {}
            }
        }
        for sub in subs {
            if self.work.excluded[*sub as usize] != self.work.generation {
                if !self.removed.has(*sub) {
                    self.out.push(segment.subs[*sub as usize].rule);
                }
            } else if !is_final {
                self.candidate(PostingItem::new(*sub, false))?;
            }
        }
        Ok(())
    }

    /// Marks a conjunction as possibly excluding the value. Returns whether the exclusion is certain.
    fn exclude(&mut self, item: PostingItem) -> bool {
        self.work.excluded[item.sub() as usize] = self.work.generation;
        item.is_settled()
    }

    fn windows(&mut self, probe: &KeyProbe, leaf: &Leaf) -> SearchResult {
        for window in self.seen.bytes(leaf).windows(usize::from(probe.first)) {
            if !probe.filter.lacks(window) {
                self.take(self.segment.posting(probe, window))?;
            }
        }
        Ok(())
    }

    fn stab(&mut self, probe: &KeyProbe, leaf: &Leaf) -> SearchResult {
        let segment = self.segment;
        let Ranges { line, postings, next, before } = &segment.lines[probe.scope as usize];
        let first = segment.lists.len() + segment.groups.len() + segment.excepts.len() + *before as usize;
        let mut node = next[line.node(self.seen.double(leaf))] as usize;
        // In a long array, most numbers lead to a node that was already visited. Its ancestors have then been visited
        // too.
        if node == 0 || self.work.visited[first + node] == self.work.generation || !self.seen.is_double(leaf) {
            return Ok(());
        }
        while node != 0 && self.is_new((first + node) as u32) {
            self.take(postings[node])?;
            node = next[node / 2] as usize;
        }
        Ok(())
    }

    #[inline]
    fn take(&mut self, posting: Posting) -> SearchResult {
        match posting.decode() {
            None => Ok(()),
            Some(DecodedPosting::Item(item)) => self.candidate(item),
            Some(DecodedPosting::List(list)) if self.is_new(list) => {
                for item in self.segment.list(list) {
                    self.candidate(*item)?;
                }
                Ok(())
            }
            Some(DecodedPosting::Group(group)) if self.is_new(self.segment.lists.len() as u32 + group) => {
                self.group(group)
            }
            Some(DecodedPosting::List(_) | DecodedPosting::Group(_)) => Ok(()),
        }
    }

    /// Marks a posting as visited and returns whether it was new. Many array elements may have the same key.
    fn is_new(&mut self, posting: u32) -> bool {
        std::mem::replace(&mut self.work.visited[posting as usize], self.work.generation) != self.work.generation
    }

    fn candidate(&mut self, item: PostingItem) -> SearchResult {
        if self.removed.has(item.sub()) {
            return Ok(());
        }
        let sub = self.segment.subs[item.sub() as usize];
        if !item.is_settled() {
            let mut inside = 0;
            let (known, program) = self.segment.program(sub.program);
            for (at, clause) in (0..).zip(program) {
                // The key lookup already proved this clause. Inside an array, the leaf's element still matters.
                if at == known && self.outside {
                    continue;
                }
                match self.verdict(*clause) {
                    NO => return Ok(()),
                    INSIDE => inside += 1,
                    _ => {}
                }
            }
            if inside > 1 {
                // This check covers all leaves, so run it once per event, however many array elements lead here.
                let joined = &mut self.work.joined[item.sub() as usize];
                if std::mem::replace(joined, self.work.generation) == self.work.generation {
                    return Ok(());
                }
                let fields = ClauseFields { segment: self.segment, program, seen: self.seen };
                if !self.work.ways.agree(&fields, self.seen.leaves, self.paths)? {
                    return Ok(());
                }
            }
        }
        self.out.push(sub.rule);
        Ok(())
    }

    /// Evaluates a clause, caching the result for all rules that share it.
    fn verdict(&mut self, clause: u32) -> u32 {
        let known = self.work.verdicts[clause as usize];
        if known >> 2 == self.work.generation {
            return known & 3;
        }
        let verdict = self.decide(clause);
        self.work.verdicts[clause as usize] = self.work.generation << 2 | verdict;
        verdict
    }

    fn decide(&self, clause: u32) -> u32 {
        let code = self.segment.code(clause);
        let mut leaves = self.seen.at(self.segment.clauses[clause as usize].path).peekable();
        if leaves.peek().is_none() {
            return if bytecode::accepts_absence(code) { OUTSIDE } else { NO };
        }
        let mut verdict = NO;
        for leaf in leaves {
            // After a match inside an array, only a leaf outside arrays can change the result.
            if (verdict == NO || leaf.element == 0) && bytecode::accepts(code, leaf, self.seen, &self.segment.table) {
                if leaf.element == 0 {
                    return OUTSIDE;
                }
                verdict = INSIDE;
            }
        }
        verdict
    }
}

/// A conjunction's clauses applied to an event.
struct ClauseFields<'a> {
    segment: &'a Segment,
    program: &'a [u32],
    seen: ScannedEvent<'a>,
}

impl JoinFields for ClauseFields<'_> {
    fn count(&self) -> usize {
        self.program.len()
    }

    fn path(&self, at: usize) -> PathId {
        self.segment.clauses[self.program[at] as usize].path
    }

    fn matching_elements(&self, at: usize, mut element: impl FnMut(u32)) -> bool {
        let code = self.segment.code(self.program[at]);
        let mut any = false;
        for leaf in self.seen.at(self.path(at)) {
            any = true;
            if bytecode::accepts(code, leaf, self.seen, &self.segment.table) {
                element(leaf.element);
            }
        }
        any
    }
}
