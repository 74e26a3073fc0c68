//! Stores event rows together with their entries in the event id index.
//!
//! The small rows of feature level 3 are records in `EventPages`, so an append usually writes one page for all its
//! events. Any other is a row in `Events`. A row never moves between the two. Only this module knows the difference.

use bytes::Bytes;

use bascule_model::id::EventId;

use crate::codec;
use crate::codec::frame::is_sized;
use crate::codec::shard::{BodyRef, Event, EventRow};
use crate::key::{Key, Range};
use crate::ports::tables::Read;
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::pages::{self, OpenPages, Record};
use crate::shard::usage::{self, Stored};
use crate::shard::{Error, bodies, rows};
use crate::table_ids::Table;

/// The largest new row that goes into a page. Each change writes the whole page again. All replicas must agree on it.
const PAGED_ROW_BYTES: usize = 1_024;

pub(super) type EventPages = OpenPages<1, Bytes>;

// INVARIANT SH-11: the index has exactly one row per event row, keyed by bus, id and sequence number. The sequence
// number is needed because a retried bus-to-bus delivery can store the same id twice, and each copy is deleted
// independently.

/// Writes a new event's row and index entry. Later updates keep the bus and id, so they need no index change.
pub(super) fn insert(
    ctx: &mut ShardApplyContext<'_, '_>,
    sequence: u64,
    event: &Event,
    owners: u32,
    body: Option<BodyRef>,
) -> Result<(), Error> {
    let frame = if body.is_some() { Bytes::new() } else { event.frame.clone() };
    let mut row =
        EventRow { event: Some(Event { frame, ..event.clone() }), accepted_ms: ctx.meta.time_ms, owners, body };
    let encoded = codec::encode(&row);
    if is_sized(&event.frame) && encoded.len() <= PAGED_ROW_BYTES {
        ctx.event_pages.set(ctx.overlay, [sequence], Some(encoded))?;
    } else {
        ctx.overlay.put(rows::event(sequence), encoded);
    }
    let Footprint { index, bus, bytes, .. } = footprint(sequence, &row);
    usage::added(ctx, (Stored::Event, bus, sequence), bytes);
    if let Some(key) = index {
        ctx.mark(key);
    }
    if let Some((_, stored)) = row.body.take().zip(row.event.as_mut()) {
        stored.frame = event.frame.clone();
    }
    ctx.new_events.events.push((sequence, row));
    Ok(())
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

/// Changes the owners or the body of an existing row.
pub(super) fn update(ctx: &mut ShardApplyContext<'_, '_>, sequence: u64, row: &EventRow) -> Result<(), Error> {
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
    let records = pages::scan(read, &Range { table: Table::EventPages, ..range.clone() }, limit_rows)?.into_iter();
    Ok(records.map(|([sequence], row): Record<1, Bytes>| (rows::event(sequence), copied(&row))).collect())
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
    /// Its key in the index, or `None` for a malformed id, which no put produces.
    index: Option<Key>,
    bus: u64,
    bytes: usize,
    body: Option<BodyRef>,
}

pub(super) fn footprint(sequence: u64, row: &EventRow) -> Footprint {
    let Some(event) = &row.event else { return Footprint::default() };
    let index = EventId::from_slice(&event.event_id).map(|id| rows::event_id(event.bus, id, sequence));
    Footprint { index, bus: event.bus, bytes: row.counted_bytes(), body: row.body }
}
