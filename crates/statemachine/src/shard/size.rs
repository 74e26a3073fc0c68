//! Tracks queue sizes: `Measure` counts existing messages, and each insert or delete updates the total.
//!
//! Only queues with a size limit are tracked, so other queues are unaffected.

use crate::codec;
use crate::codec::shard::{Measure, MessageRow, SizeRow};
use crate::key::Range;
use crate::limits::MEASURE_LIMIT_ROWS;
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::reply::Reply;
use crate::shard::usage::{self, Stored};
use crate::shard::{Error, rows};
use crate::table_ids::Table;

/// Counts the next messages of the queue.
pub(super) fn measure(ctx: &mut ShardApplyContext<'_, '_>, measure: Measure) -> Result<Reply, Error> {
    let queue = measure.queue;
    if ctx.has_tombstone(queue)? {
        return Ok(Reply::Measured { more: false });
    }
    let mut size = ctx.count(queue)?.size.unwrap_or_default();
    if size.whole {
        return Ok(Reply::Measured { more: false });
    }
    let mut limit_rows = MEASURE_LIMIT_ROWS;
    loop {
        // An event can have several messages, and some of those at the first sequence number may already be counted.
        let range = Range { from: Some(size.sequence), ..Range::all(Table::Messages, [queue]) };
        let found = ctx.scan_with_pages(&range, limit_rows)?;
        let all = found.len() < limit_rows;
        let before = size;
        for (key, bytes) in found {
            let position = (rows::number(&key, 1)?, rows::number(&key, 2)?);
            if position > (before.sequence, before.target) {
                let row: MessageRow = codec::decode(&bytes)?;
                size.messages += 1;
                size.bytes += row.counted_bytes() as u64;
                (size.sequence, size.target) = position;
            }
        }
        size.whole = all;
        if all || size != before {
            break;
        }
        limit_rows = limit_rows.saturating_mul(2);
    }
    ctx.set_size(queue, size)?;
    Ok(Reply::Measured { more: !size.whole })
}

/// Whether the count already covers the message at this position.
const fn is_counted(size: &SizeRow, sequence: u64, target: u64) -> bool {
    size.whole || sequence < size.sequence || (sequence == size.sequence && target <= size.target)
}

/// Updates the size for an added message.
pub(super) fn message_added(
    ctx: &mut ShardApplyContext<'_, '_>,
    (queue, sequence, target): (u64, u64, u64),
    row: &MessageRow,
) -> Result<(), Error> {
    usage::added(ctx, (Stored::Message, queue, sequence), row.counted_bytes());
    ctx.facts.enqueued(queue);
    if let Some(size) = ctx.size(queue)?.filter(|size| is_counted(size, sequence, target)) {
        size.messages += 1;
        size.bytes += row.counted_bytes() as u64;
    }
    Ok(())
}

/// Updates the size for a removed message.
pub(super) fn message_removed(
    ctx: &mut ShardApplyContext<'_, '_>,
    (queue, sequence, target): (u64, u64, u64),
    row: &MessageRow,
) -> Result<(), Error> {
    usage::removed(ctx, (Stored::Message, queue, sequence), row.counted_bytes());
    if let Some(size) = ctx.size(queue)?.filter(|size| is_counted(size, sequence, target)) {
        // INVARIANT SH-13: a queue's tracked size matches its stored messages.
        let less = (size.messages.checked_sub(1), size.bytes.checked_sub(row.counted_bytes() as u64));
        let (Some(messages), Some(bytes)) = less else {
            return Err(Error::Inconsistent { table: Table::Counts, invariant: "SH-13" });
        };
        (size.messages, size.bytes) = (messages, bytes);
    }
    Ok(())
}
