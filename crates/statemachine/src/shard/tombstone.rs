//! Permanently marks a queue, bus or archive as deleted, and removes its rows in bounded steps.

use super::fifo;
use crate::codec;
use crate::codec::shard::{DeadLetterRow, Tombstone, TombstoneRow};
use crate::key::Range;
use crate::limits::{SCAN_CHUNK_ROWS, TOMBSTONE_LIMIT_ROWS, TOMBSTONE_READ_LIMIT_BYTES};
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::reply::Reply;
use crate::shard::{Error, archive, bodies, messages, rows, usage};
use crate::table_ids::Table;

/// Writes the tombstone first, so that nothing new is stored under the uid (SH-5), then deletes existing rows.
pub(super) fn add_tombstone(ctx: &mut ShardApplyContext<'_, '_>, tombstone: Tombstone) -> Result<Reply, Error> {
    if !ctx.has_tombstone(tombstone.uid)? {
        let row = TombstoneRow { since_ms: ctx.meta.time_ms };
        ctx.put(rows::tombstone(tombstone.uid), &row);
        ctx.cache_tombstone(tombstone.uid);
    }
    usage::forget(ctx, tombstone.uid);
    let mut left = TOMBSTONE_LIMIT_ROWS;
    // The uid can be a queue's, a bus's or an archive's, so try the tables of each.
    messages(ctx, tombstone.uid, &mut left)?;
    dead_letters(ctx, tombstone.uid, &mut left)?;
    let mut more = archive::delete_before(ctx, tombstone.uid, u64::MAX, &mut left)?;
    for table in [Table::Visible, Table::DeadLetters] {
        more |= !ctx.scan_with_pages(&Range::all(table, [tombstone.uid]), 1)?.is_empty();
    }
    let rows = u32::try_from(TOMBSTONE_LIMIT_ROWS - left).unwrap_or(u32::MAX);
    Ok(Reply::TombstoneAdded { rows, more })
}

/// Deletes messages by scanning the index of due times, which is small and lists every message (SH-4).
fn messages(ctx: &mut ShardApplyContext<'_, '_>, queue: u64, left: &mut usize) -> Result<(), Error> {
    let mut read_bytes = 0;
    for (key, _) in ctx.scan_with_pages(&Range::all(Table::Visible, [queue]), *left / 2)? {
        let (sequence, target) = (rows::number(&key, 2)?, rows::number(&key, 3)?);
        // Without bodies, the step must delete as many messages as that of an older build, which reads none.
        if ctx.meta.bodies > 0
            && let Some(message) = messages::get(ctx, (queue, sequence, target))?
        {
            read_bytes += message.row.frame.len();
            fifo::removed(ctx, queue, sequence, &message.row)?;
            bodies::release(ctx, message.row.body)?;
            messages::delete(ctx, &message)?;
        } else {
            ctx.delete(rows::message(queue, sequence, target));
            ctx.delete(key);
        }
        *left -= 2;
        if read_bytes >= TOMBSTONE_READ_LIMIT_BYTES {
            break;
        }
    }
    Ok(())
}

fn dead_letters(ctx: &mut ShardApplyContext<'_, '_>, bus: u64, left: &mut usize) -> Result<(), Error> {
    let mut from = 0;
    while *left > 0 {
        let chunk = Range { from: Some(from), ..Range::all(Table::DeadLetters, [bus]) };
        let letters = ctx.scan(&chunk, SCAN_CHUNK_ROWS.min(*left))?;
        if letters.is_empty() {
            break;
        }
        for (key, row) in letters {
            bodies::release(ctx, codec::decode::<DeadLetterRow>(&row)?.message.and_then(|message| message.body))?;
            // One event's dead letters can span two chunks, so start the next chunk at the same sequence number.
            from = rows::number(&key, 1)?;
            ctx.delete(key);
            // INVARIANT SH-6: the bus's count row matches the number of its dead letters.
            let held = &mut ctx.count(bus)?.held;
            *held = held.checked_sub(1).ok_or(Error::Inconsistent { table: Table::Counts, invariant: "SH-6" })?;
            *left -= 1;
        }
    }
    Ok(())
}
