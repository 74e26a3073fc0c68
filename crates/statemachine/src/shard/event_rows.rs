//! Inserts and deletes event rows together with their entries in the event id index.

use bascule_model::id::EventId;

use crate::codec::shard::EventRow;
use crate::key::Key;
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::rows;
use crate::shard::usage::{self, Stored};

// INVARIANT SH-11: the index has exactly one row per event row, keyed by bus, id and sequence number. The sequence
// number is needed because a retried bus-to-bus delivery can store the same id twice, and each copy is deleted
// independently.

/// Writes a new event's row and index entry. Later updates keep the bus and id, so they need no index change.
pub(super) fn insert(ctx: &mut ShardApplyContext<'_, '_>, sequence: u64, row: EventRow) {
    ctx.put(rows::event(sequence), &row);
    let Footprint { index, bus, bytes } = footprint(sequence, &row);
    usage::added(ctx, (Stored::Event, bus, sequence), bytes);
    if let Some(key) = index {
        ctx.mark(key);
    }
    ctx.new_events.events.push((sequence, row));
}

/// Deletes an event's row and index entry. Events written before the index existed have no entry, which is harmless.
pub(super) fn delete(ctx: &mut ShardApplyContext<'_, '_>, sequence: u64, footprint: Footprint) {
    let Footprint { index, bus, bytes } = footprint;
    usage::removed(ctx, (Stored::Event, bus, sequence), bytes);
    ctx.delete(rows::event(sequence));
    if let Some(key) = index {
        ctx.delete(key);
    }
}

/// What deleting an event must know about it, without its payload.
#[derive(Default)]
pub(super) struct Footprint {
    /// Its key in the index, or `None` for a malformed id, which no put produces.
    index: Option<Key>,
    bus: u64,
    bytes: usize,
}

pub(super) fn footprint(sequence: u64, row: &EventRow) -> Footprint {
    let Some(event) = &row.event else { return Footprint::default() };
    let index = EventId::from_slice(&event.event_id).map(|id| rows::event_id(event.bus, id, sequence));
    Footprint { index, bus: event.bus, bytes: event.frame.len() }
}
