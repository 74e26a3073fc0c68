//! Finds stored events by their id.
//!
//! Most events are deleted a moment after they are stored, and their random ids would make the index the most expensive
//! part of apply. So a small event near the watermark gets its entry only once it gets a reference, as for a retry.

// INVARIANT SH-11: the index has exactly one row per event row, keyed by bus, id and sequence number, unless the event is
// marked as deferred. The sequence number is needed because a retried bus-to-bus delivery can store the same id twice,
// and each copy is deleted independently.

use bascule_model::id::EventId;
use bascule_model::uid::{Sequence, Uid};

use crate::codec;
use crate::codec::shard::{Event, EventRow};
use crate::key::{Key, Range};
use crate::limits::{DEFERRED_INDEX_LIMIT_EVENTS, SCAN_CHUNK_ROWS};
use crate::ports::tables::Read;
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::{Error, event_rows, read, rows};
use crate::table_ids::Table;

/// Returns `None` for a malformed id, which no put produces.
pub(super) fn key(sequence: u64, event: &Event) -> Option<Key> {
    EventId::from_slice(&event.event_id).map(|id| rows::event_id(event.bus, id, sequence))
}

/// Whether a new event may do without an entry, provided that it goes into a page.
// INVARIANT SH-11: by SH-2, the watermark deletes an event without owners when it passes it, and never goes back.
pub(super) const fn may_defer(ctx: &ShardApplyContext<'_, '_>, sequence: u64, owners: u32) -> bool {
    ctx.defers_index && owners == 0 && sequence < ctx.meta.watermark.saturating_add(DEFERRED_INDEX_LIMIT_EVENTS)
}

/// See [`read::sequences_of`].
pub(super) fn find(read: &dyn Read, bus: Uid, id: EventId, limit_rows: usize) -> Result<Vec<Sequence>, Error> {
    let mut found = find_indexed(read, bus, id, limit_rows)?;
    found.extend(find_deferred(read, bus, id)?);
    found.sort_unstable();
    found.truncate(limit_rows);
    Ok(found)
}

/// See [`read::indexed_sequences_of`].
pub(super) fn find_indexed(read: &dyn Read, bus: Uid, id: EventId, limit_rows: usize) -> Result<Vec<Sequence>, Error> {
    let found = read.scan(&rows::event_ids(bus, id), limit_rows)?.into_iter();
    found.map(|(key, _)| Ok(Sequence(rows::number(&key, 3)?))).collect()
}

fn find_deferred(read: &dyn Read, bus: Uid, id: EventId) -> Result<Vec<Sequence>, Error> {
    let (watermark, mut found) = (read::meta(read)?.watermark, Vec::new());
    let to = Some(watermark.saturating_add(DEFERRED_INDEX_LIMIT_EVENTS));
    let mut range = Range { from: Some(watermark), to, ..Range::all(Table::EventPages, []) };
    loop {
        let records = event_rows::records(read, &range, SCAN_CHUNK_ROWS)?;
        for ([sequence], row) in &records {
            let EventRow { event, is_index_deferred, .. } = codec::decode(row)?;
            if is_index_deferred && event.is_some_and(|event| event.bus == bus.0 && event.event_id[..] == id.0) {
                found.push(Sequence(*sequence));
            }
        }
        match records.get(SCAN_CHUNK_ROWS - 1) {
            Some(([last], _)) => range.from = Some(last + 1),
            None => return Ok(found),
        }
    }
}
