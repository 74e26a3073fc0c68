//! Reads a shard's rows for its leader: pending events, references, messages and counts.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use bascule_model::id::EventId;
use bascule_model::time::Millis;
use bascule_model::uid::{Sequence, Uid};

use crate::codec;
use crate::codec::shard::{
    CountRow, DeadLetterRow, EventRow, ExceptionRow, Item, LaneRow, MessageRow, MetaRow, RefRow, Stamp,
};
use crate::key::Range;
use crate::limits::{EVENTS_SCAN_CHUNK_ROWS, EXPIRY_SCAN_CHUNK_ROWS};
use crate::ports::tables::Read;
use crate::shard::stored::{StoredEvent, StoredMessage};
use crate::shard::{Error, bodies, event_index, event_rows, event_scan, messages, references, rows, with_pages};
use crate::table_ids::Table;

/// An event at or above the watermark.
#[derive(Debug, Clone, PartialEq)]
pub struct PendingEvent {
    /// Its sequence.
    pub sequence: Sequence,
    /// The event.
    pub stored: StoredEvent,
    /// The targets that do not hold back the watermark because they are finished, direct or ordered, sorted by uid.
    pub done: Vec<Uid>,
}

/// Returns the group's metadata. In a new group, the next sequence number and the watermark are 1.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn meta(read: &dyn Read) -> Result<MetaRow, Error> {
    let row = rows::fetch(read, &rows::meta())?;
    Ok(row.unwrap_or(MetaRow { next_sequence: 1, watermark: 1, ..MetaRow::default() }))
}

/// Returns up to `limit_rows` events in order, starting at `from` or the watermark, whichever is higher. A short result
/// means that there are no more. Rows include payloads, so keep the limit small.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn pending_events(read: &dyn Read, from: Sequence, limit_rows: usize) -> Result<Vec<PendingEvent>, Error> {
    let from = from.0.max(meta(read)?.watermark);
    let range = Range { from: Some(from), ..Range::all(Table::Events, []) };
    let mut events = Vec::new();
    for (key, bytes) in with_pages::scan(read, &range, limit_rows)? {
        let sequence = rows::number(&key, 0)?;
        let stored = stored_event(read, codec::decode(&bytes)?)?;
        let done = done(read, sequence, &stored)?;
        events.push(PendingEvent { sequence: Sequence(sequence), stored, done });
    }
    Ok(events)
}

pub(super) fn stored_message(read: &dyn Read, mut row: MessageRow) -> Result<StoredMessage, Error> {
    bodies::fill_messages(read, std::slice::from_mut(&mut row))?;
    Ok(StoredMessage(row))
}

pub(super) fn stored_event(read: &dyn Read, mut row: EventRow) -> Result<StoredEvent, Error> {
    bodies::fill_events(read, std::slice::from_mut(&mut row))?;
    // INVARIANT SH-7: append rejects an event without its ids or stamp.
    StoredEvent::from_row(row).ok_or(Error::Inconsistent { table: Table::Events, invariant: "SH-7" })
}

/// Returns the sorted finished targets of an event at or above the watermark.
fn done(read: &dyn Read, sequence: u64, event: &StoredEvent) -> Result<Vec<Uid>, Error> {
    let exception: Option<ExceptionRow> = rows::fetch(read, &rows::exception(sequence))?;

    let mut done: Vec<Uid> =
        exception.unwrap_or_default().done.into_iter().chain(event.stamp.tracked_apart()).map(Uid).collect();
    done.sort_unstable();
    Ok(done)
}

/// Returns up to `limit_rows` sequence numbers of events with this id on the bus, in order. Events stored before the
/// index existed are not found.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn sequences_of(read: &dyn Read, bus: Uid, id: EventId, limit_rows: usize) -> Result<Vec<Sequence>, Error> {
    event_index::find(read, bus, id, limit_rows)
}

/// Like [`sequences_of`], but much cheaper, because it may miss events near the watermark that have no owners.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn indexed_sequences_of(read: &dyn Read, bus: Uid, id: EventId, limit_rows: usize) -> Result<Vec<Sequence>, Error> {
    event_index::find_indexed(read, bus, id, limit_rows)
}

/// Returns those of the event's `targets` that are still pending, each with its reference if it has one.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn pending_targets(
    read: &dyn Read,
    sequence: Sequence,
    event: &StoredEvent,
    targets: &[Uid],
) -> Result<BTreeMap<Uid, Option<RefRow>>, Error> {
    // INVARIANT SH-1: a delivery below the watermark without a reference is finished.
    let ended = if sequence.0 < meta(read)?.watermark { None } else { Some(done(read, sequence.0, event)?) };
    let mut open = BTreeMap::new();
    for target in targets {
        let found = if event.owners > 0 { reference(read, *target, sequence)? } else { None };
        let waits = ended.as_ref().is_some_and(|done| done.binary_search(target).is_err());
        if found.is_some() || waits {
            open.insert(*target, found);
        }
    }
    Ok(open)
}

/// Returns an event's row, which exists while it is above the watermark or has references.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn event(read: &dyn Read, sequence: Sequence) -> Result<Option<StoredEvent>, Error> {
    event_rows::read(read, sequence.0)?.map(|row| stored_event(read, row)).transpose()
}

/// Like [`event`], for only its match stamp and the time at which it was accepted.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn stamp(read: &dyn Read, sequence: Sequence) -> Result<Option<(Stamp, Millis)>, Error> {
    Ok(event_rows::read(read, sequence.0)?.and_then(|row| Some((row.event?.stamp?, Millis(row.accepted_ms)))))
}

/// Like [`event`], for many rising sequence numbers. Passes each stored event to `visit`, in order.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn events(read: &dyn Read, sequences: &[u64], mut visit: impl FnMut(Sequence, StoredEvent)) -> Result<(), Error> {
    for run in event_scan::runs(sequences, EVENTS_SCAN_CHUNK_ROWS) {
        let (sequences, mut rows): (Vec<_>, Vec<_>) = event_scan::read(read, run)?.into_iter().unzip();
        bodies::fill_events(read, &mut rows)?;
        for (sequence, row) in sequences.into_iter().zip(rows) {
            visit(Sequence(sequence), stored_event(read, row)?);
        }
    }
    Ok(())
}

/// Returns a delivery's reference, if it has one.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn reference(read: &dyn Read, target: Uid, sequence: Sequence) -> Result<Option<RefRow>, Error> {
    references::read(read, [target.0, sequence.0])
}

/// Returns up to `limit_rows` of a target's references in order, starting at sequence number `from`.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn refs_of(
    read: &dyn Read,
    target: Uid,
    from: Sequence,
    limit_rows: usize,
) -> Result<Vec<(Sequence, RefRow)>, Error> {
    let range = Range { from: Some(from.0), ..Range::all(Table::Refs, [target.0]) };
    let found = with_pages::scan(read, &range, limit_rows)?.into_iter();
    found.map(|(key, bytes)| Ok((Sequence(rows::number(&key, 1)?), codec::decode(&bytes)?))).collect()
}

/// Returns the targets that have a reference.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn referenced(read: &dyn Read) -> Result<BTreeSet<Uid>, Error> {
    targets_in(read, &[Table::Refs, Table::RefPages])
}

/// Like [`referenced`], with the ordered targets whose events all wait for those of other targets.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn targets_with_backlog(read: &dyn Read) -> Result<BTreeSet<Uid>, Error> {
    targets_in(read, &[Table::Refs, Table::RefPages, Table::WaitingHeads])
}

/// Returns the ordered targets that have an event which waits only for that of another target.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn targets_waiting_for_others(read: &dyn Read) -> Result<BTreeSet<Uid>, Error> {
    targets_in(read, &[Table::WaitingHeads])
}

/// Returns the first of [`backlog`].
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn first_of_backlog(read: &dyn Read, target: Uid, from: Sequence) -> Result<Option<Sequence>, Error> {
    Ok(backlog(read, target, from, 1)?.pop())
}

/// Returns up to `limit_rows` events of a target's backlog in order, starting at sequence number `from`. Each has a
/// reference, or waits for an event of another target.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn backlog(read: &dyn Read, target: Uid, from: Sequence, limit_rows: usize) -> Result<Vec<Sequence>, Error> {
    let mut found = Vec::new();
    for table in [Table::Refs, Table::WaitingHeads] {
        let range = Range { from: Some(from.0), ..Range::all(table, [target.0]) };
        for (key, _) in with_pages::scan(read, &range, limit_rows)? {
            found.push(Sequence(rows::number(&key, 1)?));
        }
    }
    found.sort_unstable();
    found.truncate(limit_rows);
    Ok(found)
}

fn targets_in(read: &dyn Read, tables: &[Table]) -> Result<BTreeSet<Uid>, Error> {
    let mut targets = BTreeSet::new();
    // Each table is read by itself. A scan of both would step over the deleted keys of one table again for each target
    // that is only in the other.
    for &table in tables {
        let mut from = Some(0);
        while from.is_some() {
            let Some((key, _)) = read.scan(&Range { from, ..Range::all(table, []) }, 1)?.pop() else { break };
            let target = rows::number(&key, 0)?;
            targets.insert(Uid(target));
            from = target.checked_add(1);
        }
    }
    Ok(targets)
}

/// Returns up to `limit_rows` of a queue's messages with their due times, earliest first.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn visible(read: &dyn Read, queue: Uid, limit_rows: usize) -> Result<Vec<(u64, Sequence, Uid)>, Error> {
    visible_from(read, queue, 0, limit_rows)
}

/// Like [`visible`], but starts at due time `from_ms`.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn visible_from(
    read: &dyn Read,
    queue: Uid,
    from_ms: u64,
    limit_rows: usize,
) -> Result<Vec<(u64, Sequence, Uid)>, Error> {
    // Start at the known lower bound, or the scan would step over all keys deleted since the last compaction.
    let from_ms = counts(read, queue)?.due_from_ms.max(from_ms);
    let range = Range { from: Some(from_ms), ..Range::all(Table::Visible, [queue.0]) };
    let found = with_pages::scan(read, &range, limit_rows)?.into_iter();
    found
        .map(|(key, _)| Ok((rows::number(&key, 1)?, Sequence(rows::number(&key, 2)?), Uid(rows::number(&key, 3)?))))
        .collect()
}

/// Returns when a receive can next get a message, if that is at `from_ms` or later.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn first_due(read: &dyn Read, queue: Uid, from_ms: u64) -> Result<Option<u64>, Error> {
    let counts = counts(read, queue)?;
    let (table, start_ms) =
        counts.heads_from_ms.map_or((Table::Visible, counts.due_from_ms), |ms| (Table::FifoHeads, ms));
    let found =
        with_pages::scan(read, &Range { from: Some(start_ms.max(from_ms)), ..Range::all(table, [queue.0]) }, 1)?;
    found.first().map(|(key, _)| rows::number(key, 1)).transpose()
}

/// Returns the queue's message with the lowest sequence number. It is the oldest, unless dead letters arrived out of
/// order.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn first_message(read: &dyn Read, queue: Uid) -> Result<Option<StoredMessage>, Error> {
    let found = with_pages::scan(read, &Range::all(Table::Messages, [queue.0]), 1)?;
    found.first().map(|(_, bytes)| stored_message(read, codec::decode(bytes)?)).transpose()
}

/// One message of a queue.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn message(read: &dyn Read, queue: Uid, sequence: Sequence, target: Uid) -> Result<Option<StoredMessage>, Error> {
    messages::read(read, (queue.0, sequence.0, target.0))?.map(|it| stored_message(read, it.into_row())).transpose()
}

/// Returns up to `limit_rows` rows of a bus's dead-letter table, or messages of a queue, that follow `after`, in order.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn dead_letters(
    read: &dyn Read,
    uid: Uid,
    after: (Sequence, Uid),
    limit_rows: usize,
) -> Result<Vec<(Sequence, Uid, StoredMessage)>, Error> {
    // INVARIANT SH-6: only a bus with dead letters has this count. Any other bus has no rows in either table.
    let table = if counts(read, uid)?.held > 0 { Table::DeadLetters } else { Table::Messages };
    let mut found = Vec::new();
    // The scan also returns earlier targets of the same event, so grow the limit until enough new rows are found.
    let mut limit = limit_rows.saturating_add(1);
    loop {
        let range = Range { from: Some(after.0.0), ..Range::all(table, [uid.0]) };
        let rows = with_pages::scan(read, &range, limit)?;
        let all = rows.len() < limit;
        found.clear();
        for (key, bytes) in rows {
            let position = (Sequence(rows::number(&key, 1)?), Uid(rows::number(&key, 2)?));
            if position > after && found.len() < limit_rows {
                found.push((position.0, position.1, stored_message(read, message_in(table, &bytes)?)?));
            }
        }
        if all || found.len() == limit_rows {
            return Ok(found);
        }
        limit = limit.saturating_mul(2);
    }
}

fn message_in(table: Table, bytes: &Bytes) -> Result<MessageRow, Error> {
    if table == Table::Messages {
        return Ok(codec::decode(bytes)?);
    }
    Ok(codec::decode::<DeadLetterRow>(bytes)?.message.unwrap_or_default())
}

/// Returns up to `limit_rows` messages or dead letters stored before `before_ms`, from sequence number `first` on. Stops
/// after the first chunk with a newer row, so that checking a fresh queue is cheap.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn stored_before(
    read: &dyn Read,
    uid: Uid,
    first: Sequence,
    before_ms: u64,
    limit_rows: usize,
) -> Result<Vec<Item>, Error> {
    let mut old = Vec::new();
    for table in [Table::Messages, Table::DeadLetters] {
        let mut from = first.0;
        loop {
            let chunk = Range { from: Some(from), ..Range::all(table, [uid.0]) };
            let rows = with_pages::scan(read, &chunk, EXPIRY_SCAN_CHUNK_ROWS)?;
            let full = rows.len() == EXPIRY_SCAN_CHUNK_ROWS;
            let mut all_old = true;
            for (key, bytes) in rows {
                let enqueued_ms = message_in(table, &bytes)?.enqueued_ms;
                let item = Item { sequence: rows::number(&key, 1)?, target: rows::number(&key, 2)? };
                from = item.sequence + 1;
                if enqueued_ms < before_ms { old.push(item) } else { all_old = false }
            }
            if !full || !all_old || old.len() + EXPIRY_SCAN_CHUNK_ROWS > limit_rows {
                break;
            }
        }
    }
    Ok(old)
}

/// Returns up to `limit_rows` detached lanes in order, starting at target uid `from`.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn lanes(read: &dyn Read, from: Uid, limit_rows: usize) -> Result<Vec<(Uid, LaneRow)>, Error> {
    let range = Range { from: Some(from.0), ..Range::all(Table::Lanes, []) };
    let found = read.scan(&range, limit_rows)?.into_iter();
    found.map(|(key, bytes)| Ok((Uid(rows::number(&key, 0)?), codec::decode(&bytes)?))).collect()
}

/// The lane of a target, if it is detached.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn lane(read: &dyn Read, target: Uid) -> Result<Option<LaneRow>, Error> {
    rows::fetch(read, &rows::lane(target.0))
}

/// Returns a target's outcome counts, or a bus's dead-letter count.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn counts(read: &dyn Read, uid: Uid) -> Result<CountRow, Error> {
    Ok(rows::fetch(read, &rows::count(uid.0))?.unwrap_or_default())
}
