//! Reads and counts an archive's events in one group, in the order of their ingestion. Each call does bounded work.
//! Events that are counted but not stored are skipped, and returned as gaps.

use bytes::Bytes;

use bascule_model::id::{ArrivalId, EventId};
use bascule_model::time::Millis;
use bascule_model::uid::{Sequence, Uid};

use crate::codec;
use crate::codec::shard::{ArchiveEventRow, ArchiveMinuteRow, ArchiveTotalsRow};
use crate::key::Range;
use crate::limits::{
    ARCHIVE_CHUNK_BYTES, ARCHIVE_MINUTES_CHUNK_ROWS, ARCHIVE_SCAN_LIMIT_BYTES, ARCHIVE_SCAN_LIMIT_ROWS, SCAN_CHUNK_ROWS,
};
use crate::ports::tables::Read;
use crate::shard::archive_gap::{Gap, TimeSpan};
use crate::shard::read::meta;
use crate::shard::{Error, rows};
use crate::table_ids::Table;

/// The span of group time that one summary covers.
pub const MINUTE_MS: u64 = 60_000;

const INCONSISTENT: Error = Error::Inconsistent { table: Table::ArchiveEvents, invariant: "SH-14" };

/// A range of event times.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Window {
    /// The start, inclusive.
    pub from: Millis,
    /// The end, exclusive.
    pub to: Millis,
}

impl Window {
    /// All times.
    pub const ALL: Self = Self { from: Millis(0), to: Millis(u64::MAX) };

    const fn contains(self, time_ms: u64) -> bool {
        self.from.0 <= time_ms && time_ms < self.to.0
    }

    const fn overlaps(self, summary: &ArchiveMinuteRow) -> bool {
        summary.latest_ms >= self.from.0 && summary.earliest_ms < self.to.0
    }
}

/// A position in one group's part of an archive. The default is the start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The minute of ingestion, counted from the Unix epoch in group time.
    pub minute: u64,
    /// The index within the minute, from zero.
    pub index: u64,
}

/// An event in an archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArchivedEvent {
    /// Where it is stored.
    pub position: Position,
    /// Its sequence number in the group, which grows with the position. Zero in a log group.
    pub sequence: Sequence,
    /// Its id.
    pub id: EventId,
    /// Identifies its arrival on the bus.
    pub arrival: ArrivalId,
    /// The bus.
    pub bus: Uid,
    /// The number of bus-to-bus hops that it had made.
    pub hops: u32,
    /// Its `time` field.
    pub time: Millis,
    /// When the group accepted it.
    pub accepted: Millis,
    /// The length of its JSON text.
    pub bytes: u32,
    /// Hash of the stamp that the frame is bound to.
    pub stamp_hash: [u8; 16],
    /// Its encrypted payload.
    pub frame: Bytes,
}

impl ArchivedEvent {
    pub(crate) fn from_row(index: u64, row: ArchiveEventRow) -> Option<Self> {
        Some(Self {
            position: Position { minute: row.accepted_ms / MINUTE_MS, index },
            sequence: Sequence(row.sequence),
            id: EventId::from_slice(&row.event_id)?,
            arrival: ArrivalId::from_slice(if row.arrival_id.is_empty() { &row.event_id } else { &row.arrival_id })?,
            bus: Uid(row.bus),
            hops: row.hops,
            time: Millis(row.time_ms),
            accepted: Millis(row.accepted_ms),
            bytes: row.bytes,
            stamp_hash: row.stamp_hash.as_ref().try_into().ok()?,
            frame: row.frame,
        })
    }

    pub(crate) fn to_row(&self) -> ArchiveEventRow {
        ArchiveEventRow {
            event_id: Bytes::copy_from_slice(&self.id.0),
            arrival_id: Bytes::copy_from_slice(&self.arrival.0),
            bus: self.bus.0,
            sequence: self.sequence.0,
            hops: self.hops,
            time_ms: self.time.0,
            accepted_ms: self.accepted.0,
            bytes: self.bytes,
            stamp_hash: Bytes::copy_from_slice(&self.stamp_hash),
            frame: self.frame.clone(),
        }
    }
}

/// Selects an archive's events by their time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ArchiveScan {
    /// The archive.
    pub archive: Uid,
    /// The event times.
    pub window: Window,
    /// The first position to examine.
    pub from: Position,
    /// Maximum events to return. [`count`] ignores it.
    pub limit_rows: usize,
    /// The page ends once its events have this many bytes. [`count`] ignores it.
    pub limit_bytes: usize,
}

/// The result of one step of a scan. It can be empty although more events follow.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ArchivePage {
    /// The events, if they were asked for.
    pub events: Vec<ArchivedEvent>,
    /// The missing events that were skipped, in order. Some of them may have had a time outside the window.
    pub gaps: Vec<Gap>,
    /// The number of events found.
    pub count: u64,
    /// The total length of their JSON texts.
    pub bytes: u64,
    /// Where to continue, if more events may follow.
    pub next: Option<Position>,
    /// No following event was accepted before this time.
    pub reached: Millis,
}

/// A question about an archive's events in one group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ArchiveQuery {
    /// The count and bytes of the whole archive, with the time of the group's last entry as `reached`.
    Totals(Uid),
    /// See [`count`].
    Count(ArchiveScan),
    /// See [`events`].
    Events(ArchiveScan),
    /// See [`events_before`].
    EventsBefore(ArchiveScan),
}

impl ArchiveQuery {
    /// Answers the query from a group's rows.
    ///
    /// # Errors
    /// Fails if a row is unreadable.
    pub fn answer(&self, read: &dyn Read) -> Result<ArchivePage, Error> {
        match self {
            Self::Totals(archive) => {
                let totals = totals(read, *archive)?;
                let reached = Millis(meta(read)?.time_ms);
                Ok(ArchivePage { count: totals.events, bytes: totals.bytes, reached, ..ArchivePage::default() })
            }
            Self::Count(scan) => count(read, scan),
            Self::Events(scan) => events(read, scan),
            Self::EventsBefore(scan) => events_before(read, scan),
        }
    }
}

/// Returns an archive's totals.
///
/// # Errors
/// Fails if the row is unreadable.
pub fn totals(read: &dyn Read, archive: Uid) -> Result<ArchiveTotalsRow, Error> {
    Ok(rows::fetch(read, &rows::archive_totals(archive.0))?.unwrap_or_default())
}

/// Returns up to `limit_rows` minutes with their summaries, starting at `from`.
///
/// # Errors
/// Fails if a row is unreadable.
pub fn minutes(
    read: &dyn Read,
    archive: Uid,
    from: u64,
    limit_rows: usize,
) -> Result<Vec<(u64, ArchiveMinuteRow)>, Error> {
    let found = read.scan(&Range { from: Some(from), ..Range::all(Table::ArchiveMinutes, [archive.0]) }, limit_rows)?;
    found.iter().map(|(key, bytes)| Ok((rows::number(key, 1)?, codec::decode(bytes)?))).collect()
}

/// Returns the first minute that may hold an unexpired event. A retention of zero keeps all.
pub(super) const fn first_kept_minute(now_ms: u64, kept_ms: u64) -> u64 {
    if kept_ms == 0 { 0 } else { now_ms.saturating_sub(kept_ms) / MINUTE_MS }
}

/// Whether an `ExpireArchive` command would delete anything at group time `now`.
///
/// # Errors
/// Fails if a row is unreadable.
pub fn has_expired_rows(read: &dyn Read, archive: Uid, now: Millis, kept_ms: u64) -> Result<bool, Error> {
    let totals = totals(read, archive)?;
    if totals.expired_rows > 0 || totals.events == 0 || kept_ms == 0 {
        return Ok(totals.expired_rows > 0);
    }
    let oldest = minutes(read, archive, totals.expired_minute, 1)?;
    Ok(oldest.first().is_some_and(|(minute, _)| *minute < first_kept_minute(now.0, kept_ms)))
}

/// Returns the next events in the window.
///
/// # Errors
/// Fails if a row is unreadable.
pub fn events(read: &dyn Read, scan: &ArchiveScan) -> Result<ArchivePage, Error> {
    Scanner::new(read, scan, Purpose::Events).run()
}

/// Returns the events in the window that precede `scan.from`, newest first. The page can exceed its limits by one
/// chunk of rows. Its `next` is the oldest position that was examined.
///
/// # Errors
/// Fails if a row is unreadable.
pub fn events_before(read: &dyn Read, scan: &ArchiveScan) -> Result<ArchivePage, Error> {
    let (from, window) = (scan.from, scan.window);
    let end = from.minute.saturating_add(u64::from(from.index > 0)).min(meta(read)?.time_ms / MINUTE_MS + 1);
    let (found, reached) = minutes_before(read, scan.archive, end)?;
    let unlimited = ArchiveScan { limit_rows: usize::MAX, limit_bytes: usize::MAX, ..*scan };
    let mut all = Scanner::new(read, scan, Purpose::Events);
    for (minute, summary) in found.into_iter().filter(|(_, summary)| window.overlaps(summary)) {
        let mut events = if minute == from.minute { from.index.min(summary.events) } else { summary.events };
        while events > 0 {
            let start = Position { minute, index: events.saturating_sub(chunk_rows(&summary) as u64) };
            let mut chunk = Scanner::new(read, &unlimited, Purpose::Events);
            chunk.read_minute(start, &ArchiveMinuteRow { events, ..summary })?;
            all.add_reversed(chunk);
            if all.is_full() {
                return Ok(ArchivePage { next: Some(start), ..all.page });
            }
            events = start.index;
        }
    }
    Ok(ArchivePage { next: (reached > 0).then_some(Position { minute: reached, index: 0 }), ..all.page })
}

/// Returns some of the last minutes before `end`, newest first, and the minute from which on none is left out.
///
/// Tables are only scanned forwards, so this tries spans of minutes that grow until they hold too many.
fn minutes_before(read: &dyn Read, archive: Uid, mut end: u64) -> Result<(Vec<(u64, ArchiveMinuteRow)>, u64), Error> {
    let (mut found, mut span) = (Vec::new(), ARCHIVE_MINUTES_CHUNK_ROWS as u64);
    while end > 0 && found.len() < ARCHIVE_MINUTES_CHUNK_ROWS {
        let start = end.saturating_sub(span);
        let range = Range { from: Some(start), to: Some(end), ..Range::all(Table::ArchiveMinutes, [archive.0]) };
        let summaries = read.scan(&range, ARCHIVE_MINUTES_CHUNK_ROWS + 1)?;
        if summaries.len() > ARCHIVE_MINUTES_CHUNK_ROWS {
            span /= 2;
            continue;
        }
        for (key, bytes) in summaries.iter().rev() {
            found.push((rows::number(key, 1)?, codec::decode(bytes)?));
        }
        (end, span) = (start, span.saturating_mul(2));
    }
    Ok((found, end))
}

/// Returns how many events of a minute to load at once.
fn chunk_rows(summary: &ArchiveMinuteRow) -> usize {
    (ARCHIVE_CHUNK_BYTES / summary.largest_bytes.max(1) as usize).clamp(1, SCAN_CHUNK_ROWS)
}

/// Counts the next events in the window. Only minutes that are partly inside it are read, so the count of the others
/// includes their missing events.
///
/// # Errors
/// Fails if a row is unreadable.
pub fn count(read: &dyn Read, scan: &ArchiveScan) -> Result<ArchivePage, Error> {
    Scanner::new(read, scan, Purpose::Count).run()
}

/// Reads the next events, and returns only their count and the gaps between them.
pub(super) fn verify(read: &dyn Read, archive: Uid, from: Position) -> Result<ArchivePage, Error> {
    let scan = ArchiveScan { archive, window: Window::ALL, from, limit_rows: 0, limit_bytes: 0 };
    Scanner::new(read, &scan, Purpose::Verify).run()
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Events,
    Count,
    Verify,
}

/// One step of a scan.
struct Scanner<'a> {
    read: &'a dyn Read,
    scan: &'a ArchiveScan,
    purpose: Purpose,
    page: ArchivePage,
    examined_rows: usize,
    examined_bytes: usize,
}

impl<'a> Scanner<'a> {
    fn new(read: &'a dyn Read, scan: &'a ArchiveScan, purpose: Purpose) -> Self {
        Self { read, scan, purpose, page: ArchivePage::default(), examined_rows: 0, examined_bytes: 0 }
    }

    fn run(mut self) -> Result<ArchivePage, Error> {
        let ArchiveScan { archive, window, from, .. } = *self.scan;
        let found = minutes(self.read, archive, from.minute, ARCHIVE_MINUTES_CHUNK_ROWS)?;
        for (minute, summary) in &found {
            let start = Position { minute: *minute, index: 0 }.max(from);
            let is_inside = window.contains(summary.earliest_ms) && window.contains(summary.latest_ms);
            if is_inside && start.index == 0 && self.purpose == Purpose::Count {
                self.page.count += summary.events;
                self.page.bytes += summary.bytes;
            } else if window.overlaps(summary) {
                self.page.next = self.read_minute(start, summary)?;
                if self.page.next.is_some() {
                    return Ok(self.page);
                }
            }
        }
        if let Some((minute, summary)) = found.last().filter(|_| found.len() == ARCHIVE_MINUTES_CHUNK_ROWS) {
            self.page.next = Some(Position { minute: *minute, index: summary.events });
            self.page.reached = self.page.reached.max(Millis(minute * MINUTE_MS));
        }
        Ok(self.page)
    }

    /// Examines a minute's events from `next` on. Returns where to continue if a limit was reached.
    fn read_minute(&mut self, mut next: Position, summary: &ArchiveMinuteRow) -> Result<Option<Position>, Error> {
        while next.index < summary.events {
            let minute = Range::all(Table::ArchiveEvents, [self.scan.archive.0, next.minute]);
            let range = Range { from: Some(next.index), to: Some(summary.events), ..minute };
            let found = self.read.scan(&range, chunk_rows(summary))?;
            if found.is_empty() {
                self.skip(next, summary, None);
                return Ok(self.is_full().then_some(Position { index: summary.events, ..next }));
            }
            for (key, bytes) in found {
                let event = ArchivedEvent::from_row(rows::number(&key, 2)?, codec::decode(&bytes)?);
                let event = event.filter(|event| event.position.minute == next.minute).ok_or(INCONSISTENT)?;
                if event.position > next {
                    self.skip(next, summary, Some(&event));
                }
                next.index = event.position.index + 1;
                self.examine(event);
                if self.is_full() {
                    return Ok(Some(next));
                }
            }
        }
        Ok(None)
    }

    /// Records that the events from `position` up to `following`, or to the end of their minute, are missing.
    fn skip(&mut self, position: Position, summary: &ArchiveMinuteRow, following: Option<&ArchivedEvent>) {
        let start_ms = position.minute * MINUTE_MS;
        let (end, last_ms) =
            following.map_or((summary.events, start_ms + MINUTE_MS - 1), |it| (it.position.index, it.accepted.0));
        self.examined_rows += 1;
        self.page.gaps.push(Gap {
            position,
            events: end - position.index,
            accepted: TimeSpan::from_ms(start_ms.max(self.page.reached.0), last_ms),
            times: TimeSpan::from_ms(summary.earliest_ms, summary.latest_ms),
        });
    }

    fn examine(&mut self, event: ArchivedEvent) {
        self.examined_rows += 1;
        self.examined_bytes += codec::frame::counted_bytes(&event.frame);
        self.page.reached = event.accepted;
        if self.scan.window.contains(event.time.0) {
            self.page.count += 1;
            self.page.bytes += u64::from(event.bytes);
            self.page.events.extend((self.purpose == Purpose::Events).then_some(event));
        }
    }

    fn add_reversed(&mut self, chunk: Scanner<'_>) {
        self.examined_rows += chunk.examined_rows;
        self.examined_bytes += chunk.examined_bytes;
        self.page.count += chunk.page.count;
        self.page.bytes += chunk.page.bytes;
        self.page.events.extend(chunk.page.events.into_iter().rev());
        self.page.gaps.extend(chunk.page.gaps.into_iter().rev());
    }

    fn is_full(&self) -> bool {
        let has_enough =
            self.page.events.len() >= self.scan.limit_rows || self.page.bytes >= self.scan.limit_bytes as u64;
        (self.purpose == Purpose::Events && has_enough)
            || self.examined_rows >= ARCHIVE_SCAN_LIMIT_ROWS
            || self.examined_bytes >= ARCHIVE_SCAN_LIMIT_BYTES
    }
}
