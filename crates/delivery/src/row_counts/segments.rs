//! Divides ordered rows into segments of a bounded size, and keeps each segment's count until its rows change.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use bascule_statemachine::shard::Error;

/// The end of the last segment. No row has this position.
pub(super) const END: u64 = u64::MAX;

/// What is known about some rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Tally {
    pub(super) rows: u64,
    /// Those of the rows that are messages with a delay.
    pub(super) delayed: u64,
    /// When the first of the rows was accepted, if they are events; otherwise zero.
    pub(super) oldest_ms: u64,
    /// Whether some rows were not counted.
    pub(super) more: bool,
}

impl Tally {
    /// Adds rows that follow those counted so far.
    pub(super) fn add(&mut self, later: Self) {
        self.rows += later.rows;
        self.delayed += later.delayed;
        self.oldest_ms = if self.oldest_ms == 0 { later.oldest_ms } else { self.oldest_ms };
        self.more |= later.more;
    }
}

/// Counts the first rows in a range of positions. Also returns the position of the next row, if it stopped early.
pub(super) type ReadChunk<'a> = &'a dyn Fn(Range<u64>) -> Result<(Tally, Option<u64>), Error>;

/// The first position of each segment, and its count if that is known. The first segment starts at zero.
#[derive(Debug)]
pub(super) struct Segments(BTreeMap<u64, Option<Tally>>);

impl Default for Segments {
    fn default() -> Self {
        Self(BTreeMap::from([(0, None)]))
    }
}

impl Segments {
    /// Whether counting afresh would take more than one read.
    pub(super) fn is_worth_keeping(&self) -> bool {
        self.0.len() > 1
    }

    fn start_of(&self, position: u64) -> u64 {
        self.0.range(..=position).next_back().map_or(0, |(start, _)| *start)
    }

    fn end_of(&self, start: u64) -> u64 {
        self.0.range((Bound::Excluded(start), Bound::Unbounded)).next().map_or(END, |(next, _)| *next)
    }

    /// Forgets the counts of the segments that overlap `changed`.
    pub(super) fn invalidate(&mut self, changed: Range<u64>) {
        let first = self.start_of(changed.start);
        self.0.range_mut(first..changed.end).for_each(|(_, tally)| *tally = None);
    }

    /// Counts the segments whose count is unknown. Reads at least once, and then until `has_time` returns false.
    pub(super) fn recount(&mut self, read: ReadChunk<'_>, has_time: &dyn Fn() -> bool) -> Result<(), Error> {
        // Changed neighbours are merged, so that segments disappear with their rows.
        let mut follows_unknown = false;
        self.0.retain(|_, tally| !(std::mem::replace(&mut follows_unknown, tally.is_none()) && tally.is_none()));
        let mut from = 0;
        while let Some(start) = self.0.range(from..).find(|(_, tally)| tally.is_none()).map(|(start, _)| *start) {
            let (tally, next) = read(start..self.end_of(start))?;
            self.0.insert(start, Some(tally));
            self.0.extend(next.map(|next| (next, None)));
            from = start;
            if !has_time() {
                break;
            }
        }
        Ok(())
    }

    /// Adds up the rows in `wanted`. Reads only the segments that lie partly in it.
    pub(super) fn sum(&self, wanted: Range<u64>, read: ReadChunk<'_>) -> Result<Tally, Error> {
        let mut sum = Tally::default();
        for (start, tally) in self.0.range(self.start_of(wanted.start)..wanted.end) {
            let end = self.end_of(*start);
            match tally {
                None => sum.more = true,
                Some(tally) if tally.rows == 0 || (wanted.start <= *start && end <= wanted.end) => sum.add(*tally),
                Some(_) => {
                    let mut next = Some(wanted.start.max(*start));
                    while let Some(from) = next {
                        let (part, after) = read(from..end.min(wanted.end))?;
                        sum.add(part);
                        next = after;
                    }
                }
            }
        }
        Ok(sum)
    }
}
