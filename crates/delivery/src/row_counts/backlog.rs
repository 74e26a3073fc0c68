//! Counts a queue's messages and a target's pending deliveries in one group.
//!
//! Each count has a quick form, which reads one chunk and sets `more` if that was not all, and a form that uses
//! [`RowCounts`] and blocks.

use std::ops::Range;

use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, Sequence, Uid};
use bascule_statemachine::key;
use bascule_statemachine::ports::query::{Depth, LastAttempts, QueueSize, TargetBacklog};
use bascule_statemachine::ports::tables::Read;
use bascule_statemachine::shard::{Error, read, with_pages};
use bascule_statemachine::table_ids::Table;

use crate::limits::{COUNT_CHUNK_ROWS, EVENTS_CHUNK_ROWS};
use crate::row_counts::segments::{END, Segments, Tally};
use crate::row_counts::{CountSource, Counted, RowCounts};

/// Tells whether a count may go on.
pub(crate) type HasTime<'a> = &'a dyn Fn() -> bool;

/// A target, and what decides whether an event is for it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CountedTarget {
    pub(crate) target: Uid,
    pub(crate) rule: Uid,
    pub(crate) created_at: ControlIndex,
}

/// Returns a queue's message counts at group time `now`, or lower bounds if it has many.
pub(crate) fn quick_depth(rows: &dyn Read, queue: Uid, now: Millis) -> Result<Depth, Error> {
    depth(rows, (queue, now), &mut Segments::default(), &|| false)
}

/// Returns a target's backlog, with a lower bound if it is large.
pub(crate) fn quick_backlog(rows: &dyn Read, target: CountedTarget) -> Result<TargetBacklog, Error> {
    backlog(rows, target, &mut Default::default(), &|| false)
}

/// Returns the number of a target's references, and whether it has more than a quick count reads.
pub(crate) fn quick_references(rows: &dyn Read, target: Uid) -> Result<(u64, bool), Error> {
    index_chunk(rows, Table::Refs, target, 0..END).map(|(tally, next)| (tally.rows, next.is_some()))
}

impl RowCounts {
    /// Like [`quick_depth`], but exact unless the time runs out. The next call then continues.
    pub(crate) fn depth(
        &self,
        source: CountSource<'_>,
        (queue, now): (Uid, Millis),
        has_time: HasTime<'_>,
    ) -> Result<Depth, Error> {
        self.with_segments(source, [Counted::Messages(queue)], |rows, [messages]| {
            depth(rows, (queue, now), messages, has_time)
        })
    }

    /// Like [`quick_backlog`], but exact unless the time runs out. The next call then continues.
    pub(crate) fn backlog(
        &self,
        source: CountSource<'_>,
        it: CountedTarget,
        has_time: HasTime<'_>,
    ) -> Result<TargetBacklog, Error> {
        let counted = [Counted::References(it.target), Counted::Events(it.target)];
        self.with_segments(source, counted, |rows, segments| backlog(rows, it, segments, has_time))
    }

    /// Like [`quick_references`], but exact unless the time runs out. The next call then continues.
    pub(crate) fn count_references(
        &self,
        source: CountSource<'_>,
        target: Uid,
        has_time: HasTime<'_>,
    ) -> Result<(u64, bool), Error> {
        self.with_segments(source, [Counted::References(target)], |rows, [segments]| {
            references(rows, target, segments, has_time).map(|tally| (tally.rows, tally.more))
        })
    }
}

fn depth(
    rows: &dyn Read,
    (queue, now): (Uid, Millis),
    segments: &mut Segments,
    has_time: HasTime<'_>,
) -> Result<Depth, Error> {
    // The rows can be newer than `now`, and a message that arrived since then is not hidden.
    let hidden_ms = now.0.max(read::meta(rows)?.time_ms).saturating_add(1);
    let counts = read::counts(rows, queue)?;
    // INVARIANT SH-12: starting at this time misses nothing, and does not step over the keys of deleted messages.
    let read = |due: Range<u64>| index_chunk(rows, Table::Visible, queue, due.start.max(counts.due_from_ms)..due.end);
    segments.recount(&read, has_time)?;
    let (all, hidden) = (segments.sum(0..END, &read)?, segments.sum(hidden_ms..END, &read)?);
    // The oldest message usually has the lowest sequence number. Dead letters arrive out of order, so also check the
    // earliest due time. For a message that was never received, the due time is its arrival time.
    let by_event = read::first_message(rows, queue)?.map(|message| message.enqueued().0);
    let first_due_ms = read::visible(rows, queue, 1)?.first().map(|(due_ms, ..)| *due_ms);
    Ok(Depth {
        visible: all.rows.saturating_sub(hidden.rows),
        in_flight: hidden.rows,
        delayed: hidden.delayed,
        more: all.more,
        oldest_ms: by_event.into_iter().chain(first_due_ms).min().unwrap_or_default(),
        size: counts
            .size
            .filter(|size| size.whole)
            .map(|size| QueueSize { messages: size.messages, bytes: size.bytes }),
    })
}

fn references(rows: &dyn Read, target: Uid, segments: &mut Segments, has_time: HasTime<'_>) -> Result<Tally, Error> {
    let read = |sequences: Range<u64>| index_chunk(rows, Table::Refs, target, sequences);
    segments.recount(&read, has_time)?;
    segments.sum(0..END, &read)
}

/// Counts a target's references, plus the pending events above the watermark that have no reference.
fn backlog(
    rows: &dyn Read,
    it: CountedTarget,
    [referenced, unreferenced]: &mut [Segments; 2],
    has_time: HasTime<'_>,
) -> Result<TargetBacklog, Error> {
    let first = read::refs_of(rows, it.target, Sequence(0), COUNT_CHUNK_ROWS)?;
    let oldest = read::first_of_backlog(rows, it.target, Sequence(0))?;
    let oldest = oldest.map(|sequence| read::event(rows, sequence)).transpose()?.flatten();
    // After a restart or a leader change, only parked deliveries still show that the target failed.
    let failed = first.iter().rev().find(|(_, row)| row.attempts > 0 && !row.fault.is_empty());
    let parked = references(rows, it.target, referenced, has_time)?;
    let read = |sequences: Range<u64>| event_chunk(rows, it, sequences);
    // The watermark can pass an event without changing its row.
    let watermark = read::meta(rows)?.watermark;
    unreferenced.invalidate(0..watermark);
    unreferenced.recount(&read, has_time)?;
    let open = unreferenced.sum(0..END, &read)?;
    let accepted = oldest.map(|event| event.accepted.0).into_iter().chain([open.oldest_ms]);
    let counts = read::counts(rows, it.target)?;
    Ok(TargetBacklog {
        counts,
        pending: parked.rows + open.rows + counts.followers,
        oldest_ms: accepted.filter(|ms| *ms > 0).min().unwrap_or_default(),
        more: parked.more || open.more,
        detached: read::lane(rows, it.target)?.map(|lane| lane.why()),
        last_attempts: failed.map(|(_, row)| LastAttempts { error_code: row.fault.clone(), ..LastAttempts::default() }),
    })
}

/// Counts one chunk of a table whose keys are a uid and a position. Never stops between rows of the same position.
fn index_chunk(rows: &dyn Read, table: Table, uid: Uid, within: Range<u64>) -> Result<(Tally, Option<u64>), Error> {
    if within.is_empty() {
        return Ok((Tally::default(), None));
    }
    let (from, to) = (Some(within.start), Some(within.end).filter(|end| *end < END));
    let range = key::Range { from, to, ..key::Range::all(table, [uid.0]) };
    let position = |key: &key::Key| key.numbers().nth(1);
    let mut limit_rows = COUNT_CHUNK_ROWS;
    loop {
        let found = with_pages::scan(rows, &range, limit_rows)?;
        let next = found.last().filter(|_| found.len() == limit_rows).and_then(|(key, _)| position(key));
        let mut tally = Tally::default();
        for (_, value) in found.iter().take_while(|(key, _)| next.is_none() || position(key) != next) {
            tally.rows += 1;
            // A message's row has a value only while the message is delayed.
            tally.delayed += u64::from(table == Table::Visible && !value.is_empty());
        }
        if next.is_none() || tally.rows > 0 {
            return Ok((tally, next));
        }
        limit_rows = limit_rows.saturating_mul(2);
    }
}

/// Counts the target's pending events without a reference, in one chunk of the events above the watermark.
fn event_chunk(rows: &dyn Read, it: CountedTarget, within: Range<u64>) -> Result<(Tally, Option<u64>), Error> {
    let (mut tally, mut from) = (Tally::default(), within.start);
    for _ in 0..COUNT_CHUNK_ROWS / EVENTS_CHUNK_ROWS {
        let events = read::pending_events(rows, Sequence(from), EVENTS_CHUNK_ROWS)?;
        for event in events.iter().take_while(|event| event.sequence.0 < within.end) {
            let stored = &event.stored;
            if stored.stamped_at() >= it.created_at
                && stored.stamp.rules.binary_search(&it.rule.0).is_ok()
                && event.done.binary_search(&it.target).is_err()
                && read::reference(rows, it.target, event.sequence)?.is_none()
            {
                tally.add(Tally { rows: 1, oldest_ms: stored.accepted.0, ..Tally::default() });
            }
        }
        match events.last().map(|last| last.sequence.0 + 1) {
            Some(next) if events.len() == EVENTS_CHUNK_ROWS && next < within.end => from = next,
            _ => return Ok((tally, None)),
        }
    }
    Ok((tally, Some(from)))
}
