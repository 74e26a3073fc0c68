//! Searches a segment: looks up candidates by the event's values, then evaluates their remaining clauses.

use std::ops::Range;

use crate::address::Address;
use crate::error::TooManyCombinations;
use crate::matcher::anchor::{Family, address_key, block_key, number_key};
use crate::matcher::code;
use crate::matcher::elements::{Fields, Ways};
use crate::matcher::except::Except;
use crate::matcher::gone::Gone;
use crate::matcher::leaves::{Kind, Leaf, Seen, Span};
use crate::matcher::paths::{Node, Paths};
use crate::matcher::posting::{Item, Posting, To};
use crate::matcher::segment::{Place, Probe, Ranges, Segment};
use crate::matcher::table::{NONE, Scope};

/// Search buffers, reused between events.
#[derive(Debug, Clone, Default)]
pub struct Work {
    generation: u32,
    /// Per clause: the generation and the cached result.
    verdicts: Vec<u32>,
    /// Per list, group, exclusion set or range node: the generation of the last visit.
    visited: Vec<u32>,
    /// Per conjunction: the generation in which its array elements were checked.
    joined: Vec<u32>,
    /// Per conjunction: the generation in which the path's first visited value hit one of its excluded keys.
    excluded: Vec<u32>,
    folded: Vec<u8>,
    /// The location of the string whose lower-case copy is in `folded`.
    folded_of: Option<Span>,
    ways: Ways,
}

const NO: u32 = 1;
/// The clause matches a leaf outside all arrays, or a missing field.
const OUTSIDE: u32 = 2;
/// The clause matches only leaves inside arrays.
const INSIDE: u32 = 3;

impl Work {
    /// Frees the buffers that grow with event size.
    pub fn give_back(&mut self) {
        (self.folded, self.ways) = (Vec::new(), Ways::default());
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
        gone: &Gone,
        seen: Seen<'_>,
        paths: &Paths,
        work: &mut Work,
        out: &mut Vec<u32>,
    ) -> Result<(), TooManyCombinations> {
        work.begin(self);
        Search { segment: self, gone, paths, seen, work, out, outside: true }.group(0)
    }
}

/// The search of one segment for one event.
struct Search<'a> {
    segment: &'a Segment,
    gone: &'a Gone,
    paths: &'a Paths,
    seen: Seen<'a>,
    work: &'a mut Work,
    out: &'a mut Vec<u32>,
    /// Whether every leaf that led to the current candidate is outside all arrays.
    outside: bool,
}

type Found = Result<(), TooManyCombinations>;

impl<'a> Search<'a> {
    // The builder's limit on group nesting bounds this recursion.
    fn group(&mut self, number: u32) -> Found {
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

    fn place(&mut self, place: &Place) -> Found {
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
    fn probe(&mut self, probe: &Probe, leaf: &Leaf, string: Option<&'a [u8]>) -> Found {
        match (probe.family, leaf.kind) {
            (Family::Range, Kind::Number) => self.stab(probe, leaf),
            (Family::Window, Kind::String) => self.windows(probe, leaf),
            (Family::Except, _) => self.except(probe.scope, leaf, string),
            _ => {
                let posting = self.posting(probe, leaf, string);
                if posting.is_none() { Ok(()) } else { self.take(posting) }
            }
        }
    }

    /// Looks up the leaf's key for this probe.
    #[inline(always)]
    fn posting(&mut self, probe: &Probe, leaf: &Leaf, string: Option<&'a [u8]>) -> Posting {
        if !probe.is_of_pieces() {
            return self.other(probe, leaf);
        }
        match string.and_then(|value| Some((value, probe.piece(value)?))) {
            Some((value, piece)) => self.piece(probe, leaf, value, piece),
            None => Posting::NONE,
        }
    }

    /// Looks up a part of a string.
    fn piece(&mut self, probe: &Probe, leaf: &Leaf, value: &[u8], piece: Range<usize>) -> Posting {
        match probe.family {
            Family::Exact | Family::Prefix | Family::Suffix => self.segment.posting(probe, &value[piece]),
            Family::Ends => {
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
    fn other(&self, probe: &Probe, leaf: &Leaf) -> Posting {
        let of = |key: &[u8]| if probe.filter.lacks(key) { Posting::NONE } else { self.segment.posting(probe, key) };
        match (probe.family, leaf.kind) {
            (Family::Present, _)
            | (Family::AnyString, Kind::String)
            | (Family::Null, Kind::Null)
            | (Family::False, Kind::False)
            | (Family::True, Kind::True) => probe.posting,
            (Family::Number, Kind::Number) => {
                let posting = of(&number_key(self.seen.double(leaf)));
                if posting.is_none() || self.seen.is_double(leaf) { posting } else { Posting::NONE }
            }
            (Family::NumberText, Kind::Number) => {
                let posting = of(self.seen.bytes(leaf));
                if posting.is_none() || !self.seen.is_double(leaf) { posting } else { Posting::NONE }
            }
            (Family::Address | Family::Block4 | Family::Block6, Kind::String) => {
                match (probe.family, code::address(self.seen.bytes(leaf))) {
                    (Family::Address, Some(address)) => of(&address_key(address)),
                    (Family::Block4, Some(address @ Address::V4(_)))
                    | (Family::Block6, Some(address @ Address::V6(_))) => of(&block_key(address, probe.first)),
                    _ => Posting::NONE,
                }
            }
            _ => Posting::NONE,
        }
    }

    /// Matches the `anything-but` conjunctions of a path. Those that do not exclude the first visited value match
    /// immediately. The others are evaluated if they could still match.
    fn except(&mut self, number: Scope, leaf: &Leaf, string: Option<&'a [u8]>) -> Found {
        let segment = self.segment;
        let at = segment.lists.len() + segment.groups.len() + number as usize;
        if !self.is_new(at as u32) {
            return Ok(());
        }
        let Except { subs, place } = &segment.excepts[number as usize];
        if string.is_some_and(|value| place.edges.lack(value)) && self.gone.is_empty() {
            self.out.extend(subs.iter().map(|sub| segment.subs[*sub as usize].rule));
            return Ok(());
        }
        let mut is_final = leaf.before == NONE;
        for probe in &segment.probes[place.first as usize..][..place.count as usize] {
            match self.posting(probe, leaf, string).to() {
                Some(To::Item(item)) => is_final &= self.exclude(item),
                Some(To::List(list)) => segment.list(list).iter().for_each(|item| is_final &= self.exclude(*item)),
                Some(To::Group(_)) | None => {}
            }
        }
        for sub in subs {
            if self.work.excluded[*sub as usize] != self.work.generation {
                if !self.gone.has(*sub) {
                    self.out.push(segment.subs[*sub as usize].rule);
                }
            } else if !is_final {
                self.candidate(Item::new(*sub, false))?;
            }
        }
        Ok(())
    }

    /// Marks a conjunction as possibly excluding the value. Returns whether the exclusion is certain.
    fn exclude(&mut self, item: Item) -> bool {
        self.work.excluded[item.sub() as usize] = self.work.generation;
        item.is_settled()
    }

    fn windows(&mut self, probe: &Probe, leaf: &Leaf) -> Found {
        for window in self.seen.bytes(leaf).windows(usize::from(probe.first)) {
            if !probe.filter.lacks(window) {
                self.take(self.segment.posting(probe, window))?;
            }
        }
        Ok(())
    }

    fn stab(&mut self, probe: &Probe, leaf: &Leaf) -> Found {
        let segment = self.segment;
        let Ranges { line, postings, next, before } = &segment.lines[probe.scope as usize];
        let first = segment.lists.len() + segment.groups.len() + segment.excepts.len() + *before as usize;
        let mut node = next[line.node(self.seen.double(leaf))] as usize;
        // Most numbers of a long array reach a node that was already visited, together with its ancestors.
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
    fn take(&mut self, posting: Posting) -> Found {
        match posting.to() {
            None => Ok(()),
            Some(To::Item(item)) => self.candidate(item),
            Some(To::List(list)) if self.is_new(list) => {
                for item in self.segment.list(list) {
                    self.candidate(*item)?;
                }
                Ok(())
            }
            Some(To::Group(group)) if self.is_new(self.segment.lists.len() as u32 + group) => self.group(group),
            Some(To::List(_) | To::Group(_)) => Ok(()),
        }
    }

    /// Marks a posting as visited and returns whether it was new. Many array elements may have the same key.
    fn is_new(&mut self, posting: u32) -> bool {
        std::mem::replace(&mut self.work.visited[posting as usize], self.work.generation) != self.work.generation
    }

    fn candidate(&mut self, item: Item) -> Found {
        if self.gone.has(item.sub()) {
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
                let fields = Taken { segment: self.segment, program, seen: self.seen };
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
            return if code::takes_absence(code) { OUTSIDE } else { NO };
        }
        let mut verdict = NO;
        for leaf in leaves {
            // After a match inside an array, only a leaf outside arrays can change the result.
            if (verdict == NO || leaf.element == 0) && code::takes(code, leaf, self.seen, &self.segment.table) {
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
struct Taken<'a> {
    segment: &'a Segment,
    program: &'a [u32],
    seen: Seen<'a>,
}

impl Fields for Taken<'_> {
    fn count(&self) -> usize {
        self.program.len()
    }

    fn path(&self, at: usize) -> Node {
        self.segment.clauses[self.program[at] as usize].path
    }

    fn taken(&self, at: usize, mut element: impl FnMut(u32)) -> bool {
        let code = self.segment.code(self.program[at]);
        let mut any = false;
        for leaf in self.seen.at(self.path(at)) {
            any = true;
            if code::takes(code, leaf, self.seen, &self.segment.table) {
                element(leaf.element);
            }
        }
        any
    }
}
