//! Searches a segment: looks up candidates by the event's values, then evaluates their remaining clauses.

use std::ops::Range;

use crate::address::Address;
use crate::error::TooManyCombinations;
use crate::limits::COPY_MAX_BYTES;
use crate::matcher::anchor::{AnchorKind, address_key, block_key, ends_key, number_key};
use crate::matcher::bytecode;
use crate::matcher::elements::{ElementJoin, JoinFields};
use crate::matcher::except::ExclusionSet;
use crate::matcher::leaves::{Leaf, LeafKind, ScannedEvent, Span};
use crate::matcher::paths::{PathId, Paths};
use crate::matcher::posting::{DecodedPosting, Posting, PostingItem};
use crate::matcher::prefetch::{Lookup, Prefetcher};
use crate::matcher::program::{ClauseCopy, Program};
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
    prefetcher: Prefetcher,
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
        let postings = segment.postings_before_ranges() + nodes;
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
        let mut search = Search { segment: self, removed, paths, seen, work, out, outside: true };
        // A single lookup has nothing to overlap with.
        if self.is_large() && self.probes.len() > 1 { search.large_root() } else { search.group(0) }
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
        self.take(segment.groups[number as usize].always)?;
        let places = segment.places(number);
        if places.len() > self.seen.leaves.paths.len() {
            for place in self.seen.leaves.paths.iter().filter_map(|path| segment.place(number, *path)) {
                self.place(place)?;
            }
        } else {
            for place in places {
                self.place(place)?;
            }
        }
        Ok(())
    }

    /// Like [`Search::group`] for the root group, but overlaps the cache misses of the lookups.
    fn large_root(&mut self) -> SearchResult {
        let (segment, seen) = (self.segment, self.seen);
        self.take(segment.groups[0].always)?;
        self.work.prefetcher.clear();
        for place in seen.leaves.paths.iter().filter_map(|path| segment.place(0, *path)) {
            match seen.only(place.path) {
                Some(leaf) => self.work.prefetcher.begin(segment, place, leaf, seen),
                None => self.place(place)?,
            }
        }
        self.work.prefetcher.finish(segment, &self.work.visited[segment.postings_before_ranges()..]);
        while let Some(Lookup { probe, path }) = self.work.prefetcher.remaining.pop() {
            if let Some(leaf) = seen.only(path) {
                self.probe(&segment.probes[probe as usize], leaf, seen.string(leaf))?;
            }
        }
        Ok(())
    }

    fn place(&mut self, place: &PathProbes) -> SearchResult {
        let probes = self.segment.probes(place);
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
            AnchorKind::Ends => self.segment.posting(probe, ends_key(value, probe.first, probe.last, &mut [0; 16])),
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
        for probe in segment.probes(place) {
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
        let first = segment.postings_before_ranges() + *before as usize;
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
            let program = self.segment.program(sub.program);
            for (at, (clause, copy)) in (0..).zip(program.clauses()) {
                // The key lookup already proved this clause. Inside an array, the leaf's element still matters.
                if at == program.known && self.outside {
                    continue;
                }
                match copy.and_then(|copy| self.decide_copy(copy)).unwrap_or_else(|| self.verdict(clause)) {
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

    /// Evaluates the copy of a clause. Its result is not cached, so this is done only for a single short value.
    #[inline]
    fn decide_copy(&self, (path, code): ClauseCopy<'_>) -> Option<u32> {
        let leaf = self.seen.only(path).filter(|leaf| leaf.span.len as usize <= COPY_MAX_BYTES)?;
        Some(if bytecode::accepts(code, leaf, self.seen, &self.segment.table) { OUTSIDE } else { NO })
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
    program: Program<'a>,
    seen: ScannedEvent<'a>,
}

impl JoinFields for ClauseFields<'_> {
    fn count(&self) -> usize {
        self.program.len()
    }

    fn path(&self, at: usize) -> PathId {
        self.segment.clauses[self.program.clause(at) as usize].path
    }

    fn matching_elements(&self, at: usize, mut element: impl FnMut(u32)) -> bool {
        let code = self.segment.code(self.program.clause(at));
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
