//! Stores events in archives and log groups, and deletes them in bounded steps when they expire or their owner is deleted.
//!
//! Rows are keyed by the minute of ingestion and numbered without gaps. So keys only grow, and retention deletes rows
//! without reading them. A summary per minute holds the range of event times, which saves an index row per event. In
//! exchange, a read examines every minute that overlaps its window.
//!
//! A log group uses the same tables, in one shard group. Its streams are hidden resources, and a stream's uid takes the
//! place of an event's stamp hash.

use std::borrow::Cow;

use bytes::Bytes;

use crate::codec;
use crate::codec::frame::{counted_bytes, only_slot};
use crate::codec::shard::{
    AppendLog, ArchiveEventRow, ArchiveMinuteRow, ArchiveTotalsRow, BodyRef, Event, ExpireArchive, Stamp, stamp_hash,
};
use crate::key::Range;
use crate::limits::{ARCHIVE_EXPIRE_LIMIT_ROWS, ARCHIVE_MINUTES_CHUNK_ROWS};
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::archive_read::{MINUTE_MS, first_kept_minute};
use crate::shard::reply::Reply;
use crate::shard::{Error, bodies, rows};
use crate::table_ids::Table;

// INVARIANT SH-14: a minute's summary describes exactly its event rows, which are numbered from zero without gaps. An
// archive's totals are the sum of its summaries.

/// Adds an event to each archive in its stamp. Returns the first of these rows that the bus's key opens, which can be
/// the body of other rows.
pub(super) fn store(
    ctx: &mut ShardApplyContext<'_, '_>,
    sequence: u64,
    event: &Event,
    stamp: &Stamp,
) -> Result<Option<BodyRef>, Error> {
    let Some(archives) = &stamp.archives else { return Ok(None) };
    let mut shared = None;
    let stamp_hash = Bytes::copy_from_slice(&stamp_hash(stamp));
    for archive in archives.uids.iter().copied() {
        // INVARIANT SH-5: nothing is stored under a uid that has a tombstone.
        if ctx.has_tombstone(archive)? {
            continue;
        }
        let slot = archives.own_key.iter().position(|uid| *uid == archive).map_or(0, |position| position + 1);
        let row = ArchiveEventRow {
            event_id: event.event_id.clone(),
            arrival_id: if event.arrival_id == event.event_id { Bytes::new() } else { event.arrival_id.clone() },
            bus: event.bus,
            sequence,
            hops: stamp.hops,
            time_ms: archives.time_ms,
            accepted_ms: ctx.meta.time_ms,
            bytes: archives.bytes,
            stamp_hash: stamp_hash.clone(),
            frame: only_slot(&event.frame, slot),
        };
        let (minute, number) = add_event(ctx, archive, &row)?;
        if slot == 0 {
            shared.get_or_insert(BodyRef { number, bytes: counted_bytes(&row.frame) as u64, archive, minute });
        }
    }
    Ok(shared)
}

/// Adds events to a log group. They are never delivered, so they use up no sequence numbers.
pub(super) fn append_log(ctx: &mut ShardApplyContext<'_, '_>, append: &AppendLog) -> Result<Reply, Error> {
    // INVARIANT SH-5: nothing is stored under a uid that has a tombstone.
    if ctx.has_tombstone(append.log_group)? {
        return Ok(Reply::NoQueue);
    }
    for event in &append.events {
        let row = ArchiveEventRow {
            event_id: event.id.clone(),
            bus: append.log_group,
            time_ms: event.time_ms,
            accepted_ms: ctx.meta.time_ms,
            bytes: event.bytes,
            stamp_hash: append.stream_tag.clone(),
            frame: event.frame.clone(),
            ..ArchiveEventRow::default()
        };
        add_event(ctx, append.log_group, &row)?;
    }
    Ok(Reply::Noted)
}

/// Returns the event with only the bus's slot, so that an archive's key opens nothing outside that archive.
pub(super) fn without_archive_keys<'e>(event: &'e Event, stamp: &Stamp) -> Cow<'e, Event> {
    if stamp.archives.as_ref().is_none_or(|archives| archives.own_key.is_empty()) {
        return Cow::Borrowed(event);
    }
    Cow::Owned(Event { frame: only_slot(&event.frame, 0), ..event.clone() })
}

/// Stores an event, and adds it to its minute's summary and to the totals. Returns the minute and its index there.
fn add_event(ctx: &mut ShardApplyContext<'_, '_>, archive: u64, row: &ArchiveEventRow) -> Result<(u64, u64), Error> {
    let minute = row.accepted_ms / MINUTE_MS;
    let key = rows::archive_minute(archive, minute);
    let empty = ArchiveMinuteRow { earliest_ms: u64::MAX, ..ArchiveMinuteRow::default() };
    let old: ArchiveMinuteRow = ctx.fetch(&key)?.unwrap_or(empty);
    let summary = ArchiveMinuteRow {
        events: old.events + 1,
        bytes: old.bytes + u64::from(row.bytes),
        earliest_ms: old.earliest_ms.min(row.time_ms),
        latest_ms: old.latest_ms.max(row.time_ms),
        largest_bytes: old.largest_bytes.max(row.bytes),
    };
    ctx.put(key, &summary);
    let key = rows::archive_totals(archive);
    let mut totals: ArchiveTotalsRow = ctx.fetch(&key)?.unwrap_or_default();
    totals.events += 1;
    totals.bytes += u64::from(row.bytes);
    ctx.put(key, &totals);
    ctx.put(rows::archive_event(archive, minute, old.events), row);
    Ok((minute, old.events))
}

/// Deletes minutes that have expired in group time. Replies with the number of deleted rows.
pub(super) fn expire(ctx: &mut ShardApplyContext<'_, '_>, expire: ExpireArchive) -> Result<Reply, Error> {
    let mut left = ARCHIVE_EXPIRE_LIMIT_ROWS;
    // The current minute stays, because its next events would reuse the positions of deleted ones.
    let by_size = expire.first_minute.min(ctx.meta.time_ms / MINUTE_MS);
    delete_before(ctx, expire.archive, first_kept_minute(ctx.meta.time_ms, expire.kept_ms).max(by_size), &mut left)?;
    Ok(Reply::Expired(u32::try_from(ARCHIVE_EXPIRE_LIMIT_ROWS - left).unwrap_or(u32::MAX)))
}

/// Deletes up to `left` rows of the minutes before `end`. Returns whether the archive still has rows.
///
/// A minute's summary goes first, so that all its events leave the counts and become unreadable at once. Their rows are
/// deleted by key, without reading them.
pub(super) fn delete_before(
    ctx: &mut ShardApplyContext<'_, '_>,
    archive: u64,
    end: u64,
    left: &mut usize,
) -> Result<bool, Error> {
    let totals_key = rows::archive_totals(archive);
    let Some(mut totals) = ctx.fetch::<ArchiveTotalsRow>(&totals_key)? else { return Ok(false) };
    let range = Range { from: Some(totals.expired_minute), ..Range::all(Table::ArchiveMinutes, [archive]) };
    let minutes = ctx.scan(&range, ARCHIVE_MINUTES_CHUNK_ROWS)?;
    delete_expired_rows(ctx, archive, &mut totals, left)?;
    for (key, bytes) in minutes {
        let minute = rows::number(&key, 1)?;
        if *left == 0 || minute >= end {
            break;
        }
        let summary: ArchiveMinuteRow = codec::decode(&bytes)?;
        let rest = totals.events.checked_sub(summary.events).zip(totals.bytes.checked_sub(summary.bytes));
        let (events, bytes) = rest.ok_or(Error::Inconsistent { table: Table::ArchiveTotals, invariant: "SH-14" })?;
        totals = ArchiveTotalsRow { events, bytes, expired_minute: minute, expired_rows: summary.events };
        ctx.delete(key);
        *left -= 1;
        delete_expired_rows(ctx, archive, &mut totals, left)?;
    }
    let has_rows = totals.events > 0 || totals.expired_rows > 0;
    if has_rows {
        ctx.put(totals_key, &totals);
    } else {
        ctx.delete(totals_key);
    }
    Ok(has_rows)
}

fn delete_expired_rows(
    ctx: &mut ShardApplyContext<'_, '_>,
    archive: u64,
    totals: &mut ArchiveTotalsRow,
    left: &mut usize,
) -> Result<(), Error> {
    let (end, count) = (totals.expired_rows, totals.expired_rows.min(*left as u64));
    totals.expired_rows -= count;
    *left -= count as usize;
    bodies::release_archived(ctx, (archive, totals.expired_minute), totals.expired_rows..end)
}
