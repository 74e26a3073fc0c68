//! Inserts and deletes event rows together with their entries in the event id index.

use bascule_model::id::EventId;

use crate::codec::shard::EventRow;
use crate::key::Key;
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::rows;

// INVARIANT SH-11: the index has exactly one row per event row, keyed by bus, id and sequence number. The sequence
// number is needed because a retried bus-to-bus delivery can store the same id twice, and each copy is deleted
// independently.

/// Writes a new event's row and index entry. Later updates keep the bus and id, so they need no index change.
pub(super) fn insert(ctx: &mut ShardApplyContext<'_, '_>, sequence: u64, row: EventRow) {
    ctx.put(rows::event(sequence), &row);
    if let Some(key) = index(sequence, &row) {
        ctx.mark(key);
    }
    ctx.new_events.events.push((sequence, row));
}

/// Deletes an event's row and index entry. Events written before the index existed have no entry, which is harmless.
pub(super) fn delete(ctx: &mut ShardApplyContext<'_, '_>, sequence: u64, index: Option<Key>) {
    ctx.delete(rows::event(sequence));
    if let Some(key) = index {
        ctx.delete(key);
    }
}

/// Returns an event's index key, or `None` for a malformed id, which no put produces.
pub(super) fn index(sequence: u64, row: &EventRow) -> Option<Key> {
    let event = row.event.as_ref()?;
    Some(rows::event_id(event.bus, EventId::from_slice(&event.event_id)?, sequence))
}
