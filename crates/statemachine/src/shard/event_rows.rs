//! Stores event rows together with their entries in the event id index.
//!
//! The small rows of feature level 3 are records in `EventPages`, so an append usually writes one page for all its
//! events. Any other is a row in `Events`. A row never moves between the two. Only this module knows the difference.

use std::borrow::Cow;

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message as _;
use prost::encoding::message;

use crate::codec;
use crate::codec::frame::{counted_bytes, is_sized};
use crate::codec::shard::{BodyRef, Event, EventRow};
use crate::key::{Key, Range};
use crate::ports::tables::Read;
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::pages::{self, OpenPages, Record};
use crate::shard::usage::{self, Stored};
use crate::shard::{Error, bodies, event_index, rows};
use crate::table_ids::Table;

/// The largest new row that goes into a page. Each change writes the whole page again. All replicas must agree on it.
const PAGED_ROW_BYTES: usize = 2_048;
/// The same for a command below feature level 4.
const EARLIER_PAGED_ROW_BYTES: usize = 1_024;
/// New rows share buffers of this size until their page is written, at the end of the entry.
const PAGED_ROWS_BUFFER_BYTES: usize = 6 * PAGED_ROW_BYTES;

pub(super) type EventPages = OpenPages<1, Bytes>;

/// Writes a new event's row, and its index entry unless that is deferred.
pub(super) fn insert(
    ctx: &mut ShardApplyContext<'_, '_>,
    sequence: u64,
    event: &Event,
    owners: u32,
    body: Option<BodyRef>,
) -> Result<(), Error> {
    let stored = match body {
        Some(_) => Cow::Owned(Event { frame: Bytes::new(), ..event.clone() }),
        None => Cow::Borrowed(event),
    };
    let mut rest = EventRow { accepted_ms: ctx.meta.time_ms, owners, body, ..EventRow::default() };
    let limit_bytes = if ctx.defers_index { PAGED_ROW_BYTES } else { EARLIER_PAGED_ROW_BYTES };
    let event_bytes = message::encoded_len(EVENT_TAG, &*stored);
    let is_paged = is_sized(&event.frame) && 1 + event_bytes + rest.encoded_len() <= limit_bytes;
    rest.is_index_deferred = is_paged && event_index::may_defer(ctx, sequence, owners);
    let row_bytes = 1 + event_bytes + rest.encoded_len();
    if is_paged {
        if ctx.paged_rows.capacity() < row_bytes {
            ctx.paged_rows = BytesMut::with_capacity(PAGED_ROWS_BUFFER_BYTES);
        }
        encode(&stored, &rest, &mut ctx.paged_rows);
        ctx.event_pages.set(ctx.overlay, [sequence], Some(ctx.paged_rows.split().freeze()))?;
    } else {
        let mut row = Vec::with_capacity(row_bytes);
        encode(&stored, &rest, &mut row);
        ctx.overlay.put(rows::event(sequence), row.into());
    }
    let bytes = body.map_or_else(|| counted_bytes(&event.frame), |body| body.bytes as usize);
    usage::added(ctx, (Stored::Event, event.bus, sequence), bytes);
    if !rest.is_index_deferred {
        add_to_index(ctx, sequence, event);
    }
    if ctx.is_awaited {
        ctx.new_events.events.push((sequence, EventRow { event: Some(event.clone()), body: None, ..rest }));
    }
    Ok(())
}

/// The field of [`EventRow::event`], which comes first.
const EVENT_TAG: u32 = 1;

/// Encodes `rest` with `event` as its first field, without cloning the event.
fn encode(event: &Event, rest: &EventRow, row: &mut impl BufMut) {
    row.put_u8(codec::VERSION);
    message::encode(EVENT_TAG, event, row);
    rest.encode_raw(row);
}

fn add_to_index(ctx: &mut ShardApplyContext<'_, '_>, sequence: u64, event: &Event) {
    if let Some(key) = event_index::key(sequence, event) {
        ctx.mark(key);
    }
}

pub(super) fn get(ctx: &mut ShardApplyContext<'_, '_>, sequence: u64) -> Result<Option<EventRow>, Error> {
    find(ctx.overlay, &mut ctx.event_pages, sequence)
}

/// Like [`get`], outside an entry.
pub(super) fn read(read: &dyn Read, sequence: u64) -> Result<Option<EventRow>, Error> {
    find(read, &mut EventPages::new(Table::EventPages), sequence)
}

fn find(read: &dyn Read, pages: &mut EventPages, sequence: u64) -> Result<Option<EventRow>, Error> {
    match pages.get(read, [sequence])? {
        Some(row) => Ok(Some(codec::decode(&copied(&row))?)),
        None => rows::fetch(read, &rows::event(sequence)),
    }
}

/// Without the copy, an event in a dispatcher's memory would keep its whole page there.
fn copied(record: &Bytes) -> Bytes {
    Bytes::copy_from_slice(record)
}

/// Changes the owners or the body of an existing row. The event may now outlast the watermark, so it gets an index entry.
pub(super) fn update(ctx: &mut ShardApplyContext<'_, '_>, sequence: u64, row: &mut EventRow) -> Result<(), Error> {
    if std::mem::take(&mut row.is_index_deferred)
        && let Some(event) = &row.event
    {
        add_to_index(ctx, sequence, event);
    }
    let row = &*row;
    if ctx.event_pages.get(ctx.overlay, [sequence])?.is_some() {
        return ctx.event_pages.set(ctx.overlay, [sequence], Some(codec::encode(row)));
    }
    ctx.put(rows::event(sequence), row);
    Ok(())
}

/// Deletes an event's row and index entry. Events written before the index existed have no entry, which is harmless.
pub(super) fn delete(ctx: &mut ShardApplyContext<'_, '_>, sequence: u64, footprint: Footprint) -> Result<(), Error> {
    let Footprint { index, bus, bytes, body } = footprint;
    usage::removed(ctx, (Stored::Event, bus, sequence), bytes);
    if ctx.event_pages.get(ctx.overlay, [sequence])?.is_some() {
        ctx.event_pages.set(ctx.overlay, [sequence], None)?;
    } else {
        ctx.delete(rows::event(sequence));
    }
    if let Some(key) = index {
        ctx.delete(key);
    }
    bodies::release(ctx, body)
}

/// Returns the rows that the events in pages would have in a range of `Events`.
pub(super) fn scan_pages(read: &dyn Read, range: &Range, limit_rows: usize) -> Result<Vec<(Key, Bytes)>, Error> {
    let records = records(read, range, limit_rows)?.into_iter();
    Ok(records.map(|([sequence], row)| (rows::event(sequence), copied(&row))).collect())
}

/// Returns the events in pages that lie in a range. Each keeps its whole page in memory.
pub(super) fn records(read: &dyn Read, range: &Range, limit_rows: usize) -> Result<Vec<Record<1, Bytes>>, Error> {
    pages::scan(read, &Range { table: Table::EventPages, ..range.clone() }, limit_rows)
}

/// Returns the first events in a range of `Events`, whatever their table. Each keeps its whole page in memory.
pub(super) fn scan_shared(read: &dyn Read, range: &Range, limit_rows: usize) -> Result<Vec<Record<1, Bytes>>, Error> {
    let mut found = records(read, range, limit_rows)?;
    // Without this bound, the scan could step over many deleted keys for nothing.
    let end = found.last().filter(|_| found.len() == limit_rows).map(|([last], _)| last + 1);
    for (key, row) in read.scan(&Range { to: end.or(range.to), ..range.clone() }, limit_rows)? {
        found.push(([rows::number(&key, 0)?], row));
    }
    found.sort_by_key(|(sequence, _)| *sequence);
    found.truncate(limit_rows);
    Ok(found)
}

/// Returns the encoded event rows that a stored row holds, whatever its table.
pub(super) fn in_row(key: &Key, row: &Bytes) -> Result<Vec<Bytes>, Error> {
    Ok(match key.table {
        Table::Events => vec![row.clone()],
        Table::EventPages => pages::records::<1, Bytes>(key, row)?.into_iter().map(|(_, row)| row).collect(),
        _ => Vec::new(),
    })
}

/// Returns the number of pending events that a stored row holds, whatever its table. A corrupt page holds none.
#[must_use]
pub fn count_in_row(key: &Key, row: &Bytes) -> usize {
    in_row(key, row).map_or(0, |rows| rows.len())
}

/// What deleting an event must know about it, without its payload.
#[derive(Default)]
pub(super) struct Footprint {
    /// Its key in the index, if it has an entry.
    index: Option<Key>,
    bus: u64,
    bytes: usize,
    body: Option<BodyRef>,
}

pub(super) fn footprint(sequence: u64, row: &EventRow) -> Footprint {
    let Some(event) = &row.event else { return Footprint::default() };
    let index = if row.is_index_deferred { None } else { event_index::key(sequence, event) };
    Footprint { index, bus: event.bus, bytes: row.counted_bytes(), body: row.body }
}
