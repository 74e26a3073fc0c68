//! Reads one node's records from its segments. Its methods block, and each reads a bounded number of pages.
//!
//! A restart records some entries a second time. Their records have the same position, and are merged here.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bascule_statemachine::shard::message_steps::{ID_BYTES, MessageSteps};

use crate::block::{Block, Gap, GapCause, Listed};
use crate::record::{EventRecord, MessageRecord, Outcome, Position};
use crate::segment::{Folder, Key, Page, Segment};
use crate::store::Store;

/// The most pages that one query reads for an id, for attempts, and for ends.
const READ_LIMIT_PAGES: usize = 256;
/// An attempt is timed by its leader's clock, and its event by the group's, which may be ahead by this much.
const CLOCK_SKEW_MS: u64 = 60_000;

/// The events that a search reads.
pub(crate) struct Scan {
    pub(crate) bus: u64,
    pub(crate) positions: Range<Position>,
    /// Any of these outcomes; empty for all. Only unmatched, refused and stored events are told apart here.
    pub(crate) outcomes: Vec<Outcome>,
    pub(crate) invalid_only: bool,
    pub(crate) limit_events: usize,
    pub(crate) limit_bytes: u64,
}

impl Scan {
    fn wants(&self, event: Listed<'_>) -> bool {
        let is_wanted = |outcome: &Outcome| match outcome {
            Outcome::Unmatched => event.with.group == 0 && event.with.refusal_code.is_empty(),
            Outcome::Refused => !event.with.refusal_code.is_empty(),
            _ => event.with.group != 0,
        };
        event.bus() == self.bus
            && (self.outcomes.is_empty() || self.outcomes.iter().any(is_wanted))
            && (!self.invalid_only || event.is_invalid())
    }
}

/// One query's view of the segments.
pub(crate) struct Lookup {
    folder: Arc<Folder>,
    segments: Vec<Arc<Segment>>,
    node: u64,
    /// The damage that this query has met.
    pub(crate) gaps: Vec<Gap>,
    /// Whether it left out pages because there were too many.
    pub(crate) is_cut: bool,
}

/// A page, as the indexes of its segment and of itself.
type PageAt = (usize, usize);

impl Lookup {
    pub(crate) fn of(store: &Store, node: u64) -> Self {
        let (folder, segments) = (Arc::clone(&store.folder), store.segments.iter().cloned().collect());
        Self { folder, segments, node, gaps: Vec::new(), is_cut: false }
    }

    /// All pages, in the order in which they were written.
    fn pages(&self) -> impl Iterator<Item = (PageAt, &Page)> {
        self.segments.iter().enumerate().flat_map(|(at, segment)| {
            segment.summary.pages.iter().enumerate().map(move |(number, page)| ((at, number), page))
        })
    }

    fn note_damage(&mut self, segment: &Segment) {
        // Otherwise it was deleted during this query.
        if segment.number >= self.folder.first_number.load(Ordering::SeqCst) {
            self.folder.damaged_reads.fetch_add(1, Ordering::Relaxed);
            Gap::new(GapCause::Damaged, segment.since_ms, segment.summary.written_ms).add_to(&mut self.gaps);
        }
    }

    fn read(&mut self, (at, number): PageAt) -> Vec<Arc<Block>> {
        let segment = Arc::clone(&self.segments[at]);
        let Some(page) = segment.summary.pages.get(number) else { return Vec::new() };
        let (blocks, is_whole) = segment.shared_page(&self.folder, page);
        if !is_whole {
            self.note_damage(&segment);
        }
        blocks
    }

    /// Keeps the first and the last pages of too many.
    fn bounded(&mut self, mut pages: Vec<PageAt>) -> Vec<PageAt> {
        if pages.len() > READ_LIMIT_PAGES {
            self.is_cut = true;
            pages.drain(READ_LIMIT_PAGES / 4..pages.len() - READ_LIMIT_PAGES * 3 / 4);
        }
        pages
    }

    /// Returns the arrivals of an event on a bus, oldest first, without attempts and ends.
    pub(crate) fn find(&mut self, bus: u64, id: &[u8]) -> Vec<EventRecord> {
        let (mut pages, bus_key) = (Vec::new(), Key::Bus(bus).hashed());
        for (at, segment) in self.segments.clone().iter().enumerate() {
            let all = &segment.summary.pages;
            if all.iter().any(|page| page.has(bus_key)) {
                // The blocks can stand in for a damaged index.
                let numbers = segment.pages_with(&self.folder, id).unwrap_or_else(|| (0..all.len()).collect());
                pages.extend(numbers.into_iter().map(|number| (at, number)));
            }
        }
        let mut found = BTreeMap::new();
        for page in self.bounded(pages) {
            for block in self.read(page) {
                for event in block.events().filter(|event| event.id == id && event.bus() == bus) {
                    block.record(event, self.node).merge_into(&mut found);
                }
            }
        }
        found.into_values().collect()
    }

    /// Returns the newest events of a scan, newest first and without attempts and ends. If there may be more, also
    /// returns the *floor*: the position down to which the list is complete. It is below the scan's end.
    pub(crate) fn scan(&mut self, scan: &Scan) -> (Vec<EventRecord>, Option<Position>) {
        let (bus_key, Range { start, end }) = (Key::Bus(scan.bus).hashed(), scan.positions.clone());
        let overlaps = |page: &Page| page.newest_ms >= start.time_ms() && Position::first_at(page.oldest_ms) < end;
        let pages = self.pages().filter(|(_, page)| page.has(bus_key) && overlaps(page));
        // A replica that catches up writes old events late, so the pages are not in order of time.
        let mut pages: Vec<_> = pages.map(|(at, page)| (page.newest_ms, at, page.end - page.start)).collect();
        pages.sort_unstable_by_key(|page| Reverse(*page));
        let (mut found, mut floor, mut read_bytes) = (BTreeMap::new(), None::<Position>, 0);
        for (newest_ms, at, bytes) in pages {
            let above = Position::first_at(newest_ms.saturating_add(1));
            if floor >= Some(above) || (read_bytes >= scan.limit_bytes && above < end) {
                floor = floor.max(Some(above));
                break;
            }
            read_bytes += bytes;
            for block in self.read(at).iter().rev() {
                for event in block.events().rev().filter(|event| scan.wants(*event)) {
                    let position = event.position();
                    if !scan.positions.contains(&position) || floor > Some(position) {
                        continue;
                    }
                    block.record(event, self.node).merge_into(&mut found);
                    if found.len() > scan.limit_events {
                        found.pop_first();
                        floor = found.keys().next().copied();
                    }
                }
            }
        }
        let complete = found.into_iter().rev().take_while(|(position, _)| Some(*position) >= floor);
        (complete.map(|(_, record)| record).collect(), floor)
    }

    /// Adds their attempts and ends to the records of stored events.
    pub(crate) fn add_progress(&mut self, records: &mut [EventRecord]) {
        let stored = records.iter_mut().filter(|record| record.group != 0);
        let mut wanted: BTreeMap<(u32, u64), Vec<&mut EventRecord>> = BTreeMap::new();
        stored.for_each(|record| wanted.entry((record.group, record.sequence)).or_default().push(record));
        let mut pages = BTreeSet::new();
        for key in [Key::Attempts as fn(u32, u64) -> Key, Key::Ends] {
            let keys: BTreeSet<u32> = wanted.keys().map(|(group, sequence)| key(*group, *sequence).hashed()).collect();
            let having = self.pages().filter(|(_, page)| keys.iter().any(|key| page.has(*key)));
            let having = having.map(|(at, _)| at).collect();
            pages.extend(self.bounded(having));
        }
        for block in pages.into_iter().flat_map(|page| self.read(page)) {
            for of in &block.progress {
                // A node that has lost the end of its log reuses sequences, so what is older than an event is not its own.
                for attempt in &of.attempts {
                    for record in wanted.get_mut(&(of.group, attempt.sequence)).into_iter().flatten() {
                        if attempt.started_ms.saturating_add(CLOCK_SKEW_MS) >= record.received_ms {
                            record.add_attempt(attempt.clone());
                        }
                    }
                }
                for ended in &of.ends {
                    for record in wanted.get_mut(&(of.group, ended.sequence)).into_iter().flatten() {
                        if ended.end.at_ms >= record.received_ms {
                            record.ends.push(ended.end.clone());
                        }
                    }
                }
            }
        }
        wanted.into_values().flatten().for_each(EventRecord::normalize);
    }

    /// Returns the steps of the messages with these ids, one message in each. None is older than `from_ms`.
    pub(crate) fn find_steps(&mut self, ids: &[Vec<u8>], from_ms: u64) -> Vec<MessageSteps> {
        let mut pages = BTreeSet::new();
        for (at, segment) in self.segments.iter().enumerate() {
            for id in ids.iter().filter(|_| segment.summary.written_ms.saturating_add(CLOCK_SKEW_MS) >= from_ms) {
                let all = || (0..segment.summary.pages.len()).collect();
                pages.extend(
                    segment.pages_with(&self.folder, id).unwrap_or_else(all).into_iter().map(|number| (at, number)),
                );
            }
        }
        let (wanted, mut found) = (ids.iter().map(Vec::as_slice).collect::<BTreeSet<_>>(), Vec::new());
        for page in self.bounded(pages.into_iter().collect()) {
            for steps in self.read(page).iter().flat_map(|block| &block.messages) {
                let own = steps.ids.chunks(ID_BYTES).enumerate().filter(|(_, id)| wanted.contains(id));
                found.extend(own.map(|(at, _)| steps.only(at)));
            }
        }
        found
    }

    /// Adds the steps that change the outcomes of these events, in some queues. They have no errors.
    pub(crate) fn add_message_outcomes(&mut self, records: &mut [EventRecord], queues: &BTreeSet<u64>) {
        let oldest_ms = records.iter().map(|record| record.received_ms).min().unwrap_or(u64::MAX);
        let keys: Vec<u32> = queues.iter().map(|queue| Key::MessageOutcomes(*queue).hashed()).collect();
        // A replica writes an event before the steps of its messages.
        let later = self.pages().skip_while(|(_, page)| page.newest_ms < oldest_ms);
        let pages: Vec<PageAt> =
            later.filter(|(_, page)| keys.iter().any(|key| page.has(*key))).map(|(at, _)| at).collect();
        if pages.is_empty() {
            return;
        }
        // For each message: the position of its record, its target, and the number of earlier moves.
        let mut wanted = BTreeMap::new();
        for (at, record) in records.iter().enumerate() {
            let ids = record
                .targets
                .iter()
                .filter_map(|it| Some((record.message_id(it.uid)?.0.to_vec(), (at, it.uid, 0_u32))));
            wanted.extend(ids);
        }
        for page in self.bounded(pages) {
            for block in self.read(page) {
                let own = block.messages.iter().filter(|it| it.changes_outcome() && queues.contains(&it.queue));
                for (steps, nth, id) in
                    own.flat_map(|it| it.ids.chunks(ID_BYTES).enumerate().map(move |(nth, id)| (it, nth, id)))
                {
                    let Some(&(at, target, moves)) = wanted.get(id) else { continue };
                    if !steps.new_id.is_empty() {
                        wanted.insert(steps.new_id.clone(), (at, target, moves + 1));
                    }
                    let step = MessageSteps { error: String::new(), ..steps.only(nth) };
                    records[at].messages.push(MessageRecord { target, moves, step });
                }
            }
        }
        records.iter_mut().filter(|record| !record.messages.is_empty()).for_each(EventRecord::normalize);
    }
}
