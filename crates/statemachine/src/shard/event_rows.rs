//! Inserts and deletes event rows together with their entries in the event id index.

use bytes::Bytes;

use bascule_model::id::EventId;

use crate::codec::shard::{BodyRef, Event, EventRow};
use crate::key::Key;
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::usage::{self, Stored};
use crate::shard::{Error, bodies, rows};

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
) {
    let frame = if body.is_some() { Bytes::new() } else { event.frame.clone() };
    let mut row =
        EventRow { event: Some(Event { frame, ..event.clone() }), accepted_ms: ctx.meta.time_ms, owners, body };
    ctx.put(rows::event(sequence), &row);
    let Footprint { index, bus, bytes, .. } = footprint(sequence, &row);
    usage::added(ctx, (Stored::Event, bus, sequence), bytes);
    if let Some(key) = index {
        ctx.mark(key);
    }
    if let Some((_, stored)) = row.body.take().zip(row.event.as_mut()) {
        stored.frame = event.frame.clone();
    }
    ctx.new_events.events.push((sequence, row));
}

/// Deletes an event's row and index entry. Events written before the index existed have no entry, which is harmless.
pub(super) fn delete(ctx: &mut ShardApplyContext<'_, '_>, sequence: u64, footprint: Footprint) -> Result<(), Error> {
    let Footprint { index, bus, bytes, body } = footprint;
    usage::removed(ctx, (Stored::Event, bus, sequence), bytes);
    ctx.delete(rows::event(sequence));
    if let Some(key) = index {
        ctx.delete(key);
    }
    bodies::release(ctx, body)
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
