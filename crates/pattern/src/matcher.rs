//! Matches an event against many rules by looking up its values in an index of the rules.
//!
//! In: numbered patterns; an event as JSON text or as separate fields.
//! Out: the numbers of the matching rules, sorted and without duplicates.
//! Never: a result that differs from [`Pattern::matches`], needless evaluation of a rule, or allocation during matching
//! once the scratch buffers are large enough.
//!
//! An event is read 64 bytes at a time (`block`). Its bytes are classified (`bytes`, `plane`) and validated
//! (`grammar`), which yields bitmaps of its structure (`marks`). Where the CPU allows, `avx512` or `one_pass` does
//! the same for common events with less work, with `nesting` or `containers`. `scan` follows the `paths` that rules use
//! and collects their `leaves`.
//!
//! `search` looks up their keys (`anchor`) in a `segment`, where `build` has indexed each rule by its most selective
//! field (`selectivity`). It then checks each candidate's remaining conditions (`program`, `bytecode`, `elements`,
//! `except`). In a large segment, `prefetch` runs first. An update adds a small new `part` and marks deleted rules
//! (`removed`), so earlier copies of the matcher are unaffected.
//!
//! The whole object is validated as JSON, regardless of the rules. The matcher rejects the same events as
//! [`Event::parse`], with the same error. All values of a repeated key count, as in EventBridge. The `str` type
//! guarantees UTF-8. Text after the closing brace is ignored.
//!
//! Stopping after the last needed key would be faster, but would miss a repeated key. A replay could then match other
//! rules than the put did.

mod anchor;
#[cfg(target_arch = "x86_64")]
mod avx2;
#[cfg(target_arch = "x86_64")]
mod avx512;
mod block;
mod build;
mod bytecode;
mod bytes;
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
mod containers;
mod decimal;
mod elements;
mod except;
mod filter;
mod grammar;
mod hash;
mod leaves;
mod lengths;
mod marks;
#[cfg(target_arch = "aarch64")]
mod neon;
#[cfg(target_arch = "x86_64")]
mod nesting;
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
mod one_pass;
mod order;
mod part;
mod paths;
mod plane;
mod posting;
mod prefetch;
mod program;
mod ranges;
mod removed;
mod scan;
mod search;
mod segment;
mod selectivity;
mod table;
mod text;
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
mod wide;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::ast::Pattern;
use crate::error::{BadEvent, TooManyCombinations};
use crate::event::Event;
use crate::limits::{MERGE_NOW_LIMIT_RULES, PART_LIMIT_RATIO, SCRATCH_KEPT_BYTES, SCRATCH_KEPT_EVENTS};
use crate::matcher::block::SelectedKernel;
use crate::matcher::leaves::{Leaves, ScannedEvent};
use crate::matcher::marks::Marks;
use crate::matcher::order::BitmapSorter;
use crate::matcher::part::Part;
use crate::matcher::paths::{PathId, Paths};
use crate::matcher::scan::{Scan, Stack};
use crate::matcher::search::SearchScratch;
use crate::matcher::text::MalformedJson;

/// A set of rules that are matched together. Clones are cheap and share their data.
#[derive(Debug, Clone, Default)]
pub struct Matcher {
    paths: Arc<Paths>,
    /// Largest first.
    parts: Vec<Part>,
    /// The number of leading parts that a running [`Matcher::merge`] uses. They must stay in place until it finishes.
    held: usize,
}

/// An event field that is passed directly instead of as JSON.
#[derive(Debug, Clone, Copy)]
pub enum EnvelopeValue<'e> {
    /// A string.
    Text(&'e str),
    /// An array of strings.
    Texts(&'e [String]),
}

/// A job that merges several parts of a matcher.
#[derive(Debug)]
pub struct Merge {
    from: usize,
    parts: Vec<Part>,
    paths: Arc<Paths>,
}

/// The result of a merge job.
#[derive(Debug)]
pub struct MergeResult {
    from: usize,
    pieces: Vec<Part>,
    part: Part,
    paths: Arc<Paths>,
}

impl Merge {
    /// Merges the parts. Takes seconds for a million rules.
    #[must_use]
    pub fn run(self) -> MergeResult {
        let Self { from, parts: pieces, mut paths } = self;
        let rules: BTreeMap<u32, Arc<Pattern>> = pieces.iter().flat_map(Part::rules).cloned().collect();
        let part = Part::build(rules.into_iter().collect(), &mut paths);
        MergeResult { from, pieces, part, paths }
    }
}

/// Reusable buffers for matching. They work with any matcher, so one set per thread is enough.
#[derive(Debug, Clone, Default)]
pub struct Scratch {
    marks: Marks,
    leaves: Leaves,
    stack: Stack,
    work: SearchScratch,
    order: BitmapSorter,
    /// Events since the last check of the buffer sizes. `most_bytes` is the size of the largest of them.
    events: u32,
    most_bytes: usize,
}

impl Scratch {
    /// One scratch for each kernel that this CPU can run, to compare them. The first is the default.
    pub fn for_each_kernel() -> impl Iterator<Item = Self> {
        SelectedKernel::supported().map(|kernel| Self { marks: Marks::new(kernel), ..Self::default() })
    }

    /// The name of the instruction set that reads events.
    pub fn kernel(&self) -> &'static str {
        self.marks.machine.name()
    }

    /// Whether `text` is a JSON object that [`Matcher::find_in`] accepts, with nothing after its closing brace.
    pub fn is_object(&mut self, text: &str) -> bool {
        self.begin(text, 0);
        let outlines = self.marks.read(text.as_bytes(), 1, 0).ok();
        outlines.and_then(|outlines| outlines.end()).is_some_and(|end| end + 1 == text.len())
    }

    /// Resets the buffers for a new event. Periodically frees buffers that are much larger than recent events need.
    fn begin(&mut self, text: &str, places: usize) {
        self.events += 1;
        self.most_bytes = self.most_bytes.max(text.len());
        if self.events == SCRATCH_KEPT_EVENTS {
            if self.marks.heap_bytes() > 4 * self.most_bytes.max(SCRATCH_KEPT_BYTES) {
                self.leaves.release_buffers();
                self.work.release_buffers();
                (self.marks, self.stack) = (Marks::new(self.marks.machine), Stack::default());
            }
            (self.events, self.most_bytes) = (0, 0);
        }
        self.leaves.clear(places);
    }
}

/// An error that prevents matching an event.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unmatched {
    /// The event is not a JSON object.
    #[error(transparent)]
    Event(#[from] BadEvent),
    /// The event's repeated keys allow too many combinations of array elements.
    #[error(transparent)]
    TooManyCombinations(#[from] TooManyCombinations),
}

impl Matcher {
    /// Builds a matcher. If two rules have the same number, the later one wins.
    #[must_use]
    pub fn build(rules: impl IntoIterator<Item = (u32, Arc<Pattern>)>) -> Self {
        let rules: BTreeMap<u32, Arc<Pattern>> = rules.into_iter().collect();
        let mut matcher = Self::default();
        if !rules.is_empty() {
            matcher.parts.push(Part::build(rules.into_iter().collect(), &mut matcher.paths));
        }
        matcher
    }

    /// Removes rules, then adds or replaces rules by number. The cost is proportional to the changed rules, plus an
    /// occasional small merge; see [`Matcher::merge`].
    pub fn change(
        &mut self,
        removed: impl IntoIterator<Item = u32>,
        new: impl IntoIterator<Item = (u32, Arc<Pattern>)>,
    ) {
        let new: BTreeMap<u32, Arc<Pattern>> = new.into_iter().collect();
        for number in removed.into_iter().chain(new.keys().copied()) {
            self.parts.iter_mut().for_each(|part| part.remove(number));
        }
        let (held, mut at) = (self.held, 0);
        self.parts.retain(|part| {
            at += 1;
            at <= held || part.len() > 0
        });
        if !new.is_empty() {
            self.parts.push(Part::build(new.into_iter().collect(), &mut self.paths));
        }
        self.merge_now(MERGE_NOW_LIMIT_RULES);
    }

    /// Whether [`Matcher::merge`] would return a job.
    #[must_use]
    pub fn needs_merge(&self) -> bool {
        self.held == 0 && self.due(usize::MAX).is_some()
    }

    /// Returns a background job that merges the parts left by updates, since fewer parts match faster. Pass its result
    /// to [`Matcher::merged`]. Until then the matcher can be used and updated, but returns no other job.
    #[must_use]
    pub fn merge(&mut self) -> Option<Merge> {
        let merge = if self.held == 0 { self.pieces(usize::MAX) } else { None };
        if merge.is_some() {
            self.held = self.parts.len();
        }
        merge
    }

    /// Installs a merge result, omitting rules removed in the meantime. Returns false and changes nothing if the result
    /// belongs to another matcher.
    pub fn merged(&mut self, merged: MergeResult) -> bool {
        let known = self.replace(merged);
        if known {
            self.held = 0;
            self.parts.retain(|part| part.len() > 0);
            self.merge_now(MERGE_NOW_LIMIT_RULES);
        }
        known
    }

    /// Runs all due merges synchronously. Costs at most as much as a full build.
    pub fn settle(&mut self) {
        self.merge_now(usize::MAX);
    }

    /// Returns the index from which all parts should be merged, if that merges at most `limit` rules.
    fn due(&self, limit: usize) -> Option<usize> {
        let mut behind = 0;
        let mut from = None;
        for (at, part) in self.parts.iter().enumerate().skip(self.held).rev() {
            let crowded = at + 1 < self.parts.len() && part.len() <= behind * PART_LIMIT_RATIO;
            behind += part.len();
            if behind > limit {
                break;
            }
            if crowded || part.needs_rebuild() {
                from = Some(at);
            }
        }
        from
    }

    fn merge_now(&mut self, limit: usize) {
        while let Some(merge) = self.pieces(limit) {
            self.replace(merge.run());
        }
    }

    fn pieces(&self, limit: usize) -> Option<Merge> {
        let from = self.due(limit)?;
        // A full merge rebuilds the path tree, dropping paths that only removed rules used.
        let paths = if from == 0 { Arc::default() } else { Arc::clone(&self.paths) };
        Some(Merge { from, parts: self.parts[from..].to_vec(), paths })
    }

    /// Replaces the source parts of a merge with its result. Returns false if they are not present.
    fn replace(&mut self, MergeResult { from, pieces, mut part, paths }: MergeResult) -> bool {
        let end = from + pieces.len();
        let known = self.parts.get(from..end);
        if !known.is_some_and(|known| known.iter().zip(&pieces).all(|(known, piece)| known.shares_segment(piece))) {
            return false;
        }
        let newer = self.parts.split_off(end);
        for (now, before) in self.parts.drain(from..).zip(&pieces) {
            now.removed_since(before).for_each(|number| part.remove(number));
        }
        self.parts.extend((part.len() > 0).then_some(part));
        if from > 0 {
            self.parts.extend(newer);
            return true;
        }
        self.paths = paths;
        for part in newer {
            self.parts.push(Part::build(part.rules().cloned().collect(), &mut self.paths));
        }
        true
    }

    /// Overwrites `out` with the sorted numbers of the rules that match the event `text`.
    ///
    /// # Errors
    /// Fails if the event is not a JSON object or needs too many comparisons of array elements.
    pub fn find(&self, text: &str, scratch: &mut Scratch, out: &mut Vec<u32>) -> Result<(), Unmatched> {
        scratch.begin(text, self.paths.len());
        self.read(text, (Paths::ROOT, 0), scratch).map_err(|MalformedJson| parse_error(text))?;
        self.search(text, scratch, out)
    }

    /// Like [`Matcher::find`], for an event made of `fields` plus the JSON object `text` under `key`. Keys must be
    /// unique and contain no dots.
    ///
    /// # Errors
    /// Fails if `text` is not a JSON object or needs too many comparisons of array elements.
    pub fn find_in(
        &self,
        fields: &[(&str, EnvelopeValue<'_>)],
        (key, text): (&str, &str),
        scratch: &mut Scratch,
        out: &mut Vec<u32>,
    ) -> Result<(), Unmatched> {
        scratch.begin(text, self.paths.len());
        for (key, known) in fields {
            if let Some(node) = self.paths.child(Paths::ROOT, key.as_bytes()).filter(|node| self.paths.is_used(*node)) {
                scratch.leaves.envelope_field(node, *known);
            }
        }
        let node = self.paths.child(Paths::ROOT, key.as_bytes()).unwrap_or(paths::OUTSIDE);
        self.read(text, (node, 1), scratch).map_err(|MalformedJson| parse_error(text))?;
        self.search(text, scratch, out)
    }

    /// Validates and scans `text` as the value at `node`, nested `around` objects deep.
    fn read(&self, text: &str, (node, around): (PathId, usize), scratch: &mut Scratch) -> Result<(), MalformedJson> {
        let Scratch { marks, leaves, stack, .. } = scratch;
        let (machine, source) = (marks.machine, marks.read(text.as_bytes(), around, self.paths.begins())?);
        let scan = Scan::new(&self.paths, leaves, stack, source, text.as_bytes());
        match machine {
            #[cfg(target_arch = "x86_64")]
            SelectedKernel::Avx2(kernel) => kernel.object(scan, node),
            #[cfg(target_arch = "x86_64")]
            SelectedKernel::Avx512(reader) => reader.avx2().object(scan, node),
            #[cfg(target_arch = "aarch64")]
            SelectedKernel::Neon(_) => scan.object(node),
            SelectedKernel::Portable(_) => scan.object(node),
        }
    }

    fn search(&self, text: &str, scratch: &mut Scratch, out: &mut Vec<u32>) -> Result<(), Unmatched> {
        out.clear();
        let seen = ScannedEvent { text: text.as_bytes(), leaves: &scratch.leaves };
        for part in &self.parts {
            part.segment.find(&part.removed, seen, &self.paths, &mut scratch.work, out)?;
        }
        scratch.order.sort_dedup(out);
        Ok(())
    }

    /// How many rules there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.parts.iter().map(Part::len).sum()
    }

    /// Whether the matcher has no rules.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Returns the heap memory used, excluding the patterns themselves.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        self.paths.heap_bytes() + self.parts.iter().map(Part::heap_bytes).sum::<usize>()
    }
}

/// Returns the reference parser's error for `text`.
fn parse_error(text: &str) -> BadEvent {
    match Event::parse(text) {
        Err(reason) => reason,
        // The parsers disagree, which would be a bug. Reject the event anyway.
        Ok(_) => BadEvent { why: "invalid JSON".to_owned() },
    }
}
