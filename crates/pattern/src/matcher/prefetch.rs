//! Prepares the lookups in a large segment: drops those that find nothing, and brings into the cache what the others
//! will read.
//!
//! A lookup is a chain of reads that each miss the cache, and the search follows one chain at a time. Here all chains
//! advance together, one link per stage, so that their misses overlap.

use crate::limits::PREFETCH_MAX_CANDIDATES;
use crate::matcher::anchor::{AnchorKind, ends_key, number_key};
use crate::matcher::leaves::{Leaf, LeafKind, ScannedEvent};
use crate::matcher::paths::PathId;
use crate::matcher::posting::{DecodedPosting, Posting};
use crate::matcher::segment::{PathProbes, Segment};
use crate::matcher::table::NONE;

/// Asks the CPU to load `items[at]` into its cache, without waiting. Does nothing on other architectures.
#[inline(always)]
#[allow(unsafe_code)]
pub fn hint<T>(items: &[T], at: usize) {
    let address = items.as_ptr().wrapping_add(at);
    #[cfg(target_arch = "x86_64")]
    // SAFETY: every x86-64 CPU has the instruction, and it accepts any address.
    unsafe {
        std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(address.cast());
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = address;
}

/// A probe to be applied to the only value at a path.
#[derive(Debug, Clone, Copy)]
pub struct Lookup {
    pub probe: u32,
    pub path: PathId,
}

/// What each stage leaves for the next. Reused between events.
#[derive(Debug, Clone, Default)]
pub struct Prefetcher {
    hashes: Vec<(Lookup, u64)>,
    entries: Vec<u32>,
    /// Nodes of range trees.
    nodes: Vec<(Lookup, usize)>,
    postings: Vec<Posting>,
    subs: Vec<u32>,
    /// The lookups that may find something.
    pub remaining: Vec<Lookup>,
}

impl Prefetcher {
    /// Forgets the previous search, which may have failed halfway.
    pub fn clear(&mut self) {
        self.hashes.clear();
        self.nodes.clear();
        self.remaining.clear();
    }

    /// Begins the lookups of `leaf`, the only value at its path.
    #[inline]
    pub fn begin(&mut self, segment: &Segment, place: &PathProbes, leaf: &Leaf, seen: ScannedEvent<'_>) {
        for (number, probe) in (place.first..).zip(segment.probes(place)) {
            let lookup = Lookup { probe: number, path: place.path };
            let mut key = |key: &[u8]| self.hashes.push((lookup, segment.table.prefetch_slot(probe.scope, key)));
            match (probe.family, leaf.kind) {
                (AnchorKind::Exact | AnchorKind::Prefix | AnchorKind::Suffix | AnchorKind::Ends, LeafKind::String) => {
                    let value = seen.bytes(leaf);
                    match probe.piece(value) {
                        Some(_) if probe.family == AnchorKind::Ends => {
                            key(ends_key(value, probe.first, probe.last, &mut [0; 16]));
                        }
                        Some(piece) => key(&value[piece]),
                        None => {}
                    }
                }
                (AnchorKind::Number, LeafKind::Number) => key(&number_key(seen.double(leaf))),
                (AnchorKind::Range, LeafKind::Number) => {
                    let ranges = &segment.lines[probe.scope as usize];
                    let node = ranges.line.node(seen.double(leaf));
                    hint(&ranges.next, node);
                    self.nodes.push((lookup, node));
                }
                _ => self.remaining.push(lookup),
            }
        }
    }

    /// Runs the other stages. `visited` has the search's mark for each node of the range trees.
    pub fn finish(&mut self, segment: &Segment, visited: &[u32]) {
        for (lookup, hash) in self.hashes.drain(..) {
            if let Some(entry) = segment.table.prefetch_entry(hash) {
                self.entries.push(entry);
                self.remaining.push(lookup);
            }
        }
        let ranges = |lookup: &Lookup| &segment.lines[segment.probes[lookup.probe as usize].scope as usize];
        for (lookup, node) in &mut self.nodes {
            let ranges = ranges(lookup);
            *node = ranges.next[*node] as usize;
            hint(&ranges.postings, *node);
            hint(&ranges.next, *node / 2);
            hint(visited, ranges.before as usize + *node);
        }
        self.postings.extend(self.entries.drain(..).map(|entry| Posting(segment.table.value(entry))));
        for (lookup, node) in self.nodes.drain(..).filter(|(_, node)| *node != 0) {
            self.postings.push(ranges(&lookup).postings[node]);
            self.remaining.push(lookup);
        }
        self.candidates(segment);
    }

    /// Follows the postings to their conjunctions and programs.
    fn candidates(&mut self, segment: &Segment) {
        for posting in &self.postings {
            match posting.decode() {
                Some(DecodedPosting::Item(item)) => hint(&segment.subs, item.sub() as usize),
                Some(DecodedPosting::List(list)) => hint(segment.list(list), 0),
                Some(DecodedPosting::Group(_)) | None => {}
            }
        }
        for posting in self.postings.drain(..) {
            match posting.decode() {
                Some(DecodedPosting::Item(item)) => self.subs.push(item.sub()),
                Some(DecodedPosting::List(list)) => {
                    let room = PREFETCH_MAX_CANDIDATES.saturating_sub(self.subs.len());
                    for item in segment.list(list).iter().take(room) {
                        hint(&segment.subs, item.sub() as usize);
                        self.subs.push(item.sub());
                    }
                }
                Some(DecodedPosting::Group(_)) | None => {}
            }
        }
        for sub in self.subs.drain(..) {
            // Only a part of the hash was compared, so the number may be that of something else.
            let program = segment.subs.get(sub as usize).map_or(NONE, |found| found.program);
            if program != NONE {
                // Most records are shorter than a cache line, but can lie in two.
                hint(&segment.programs, program as usize);
                hint(&segment.programs, program as usize + 63);
            }
        }
    }
}
