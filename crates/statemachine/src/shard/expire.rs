//! Deletes the messages and dead letters that the leader lists as expired, after checking them against group time.
//!
//! A sweep inside apply would slow every entry, and an index by age would add a row per message. Because apply checks
//! group time, replicas agree. Group time is only as right as the majority of the clocks, so a single node that starts
//! with its clock ahead deletes rows early.

use crate::codec::shard::{DeadLetterRow, Expire, Item};
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::message_steps::{MessageSteps, StepKind};
use crate::shard::reply::Reply;
use crate::shard::{Error, append, messages, queue, rows};

/// Deletes the listed rows that are expired in group time. The leader's claim is not sufficient.
pub(super) fn expire(ctx: &mut ShardApplyContext<'_, '_>, expire: &Expire) -> Result<Reply, Error> {
    let mut deleted = 0;
    for item in &expire.items {
        // The uid can be a queue's or a bus's, so try both tables.
        deleted += u32::from(message(ctx, expire, *item)? || dead_letter(ctx, expire, *item)?);
    }
    Ok(Reply::Expired(deleted))
}

fn is_old(ctx: &ShardApplyContext<'_, '_>, expire: &Expire, enqueued_ms: u64) -> bool {
    enqueued_ms.saturating_add(expire.kept_ms) <= ctx.meta.time_ms
}

fn message(ctx: &mut ShardApplyContext<'_, '_>, expire: &Expire, item: Item) -> Result<bool, Error> {
    // No queue has a retention period of zero.
    let step = MessageSteps::of(if expire.kept_ms == 0 { StepKind::Purged } else { StepKind::Expired }, expire.uid);
    match messages::get(ctx, (expire.uid, item.sequence, item.target))? {
        Some(message) if is_old(ctx, expire, message.row.enqueued_ms) => {
            queue::remove(ctx, &message, step).map(|()| true)
        }
        _ => Ok(false),
    }
}

fn dead_letter(ctx: &mut ShardApplyContext<'_, '_>, expire: &Expire, item: Item) -> Result<bool, Error> {
    let key = rows::dead_letter(expire.uid, item.sequence, item.target);
    let row: Option<DeadLetterRow> = ctx.fetch(&key)?;
    let enqueued_ms = row.and_then(|row| row.message).map(|message| message.enqueued_ms);
    if !enqueued_ms.is_some_and(|enqueued_ms| is_old(ctx, expire, enqueued_ms)) {
        return Ok(false);
    }
    append::take_dead_letter(ctx, expire.uid, key)
}
