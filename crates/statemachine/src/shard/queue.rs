//! Receives queue messages, ordered by due time and then sequence number. Deleting or delaying a message requires its
//! latest receipt.

use super::{append, fifo};
use crate::codec::shard::{Attribute, MessageRow, Receipt, Receive, Redrive, Settle};
use crate::key::Range;
use crate::limits::{RECEIVE_LIMIT_BYTES, VISIBILITY_LIMIT_MS};
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::reply::{LeasedMessage, Reply, SettleResult};
use crate::shard::stored::{REDRIVE_SOURCE, StoredMessage};
use crate::shard::{Error, bodies, rows, size};
use crate::table_ids::Table;

/// Receives the messages that are visible at the current group time.
pub(super) fn receive(ctx: &mut ShardApplyContext<'_, '_>, receive: &Receive) -> Result<Reply, Error> {
    if ctx.has_tombstone(receive.queue)? {
        return Ok(Reply::NoQueue);
    }
    let (from, to) = (ctx.count(receive.queue)?.due_from_ms, ctx.meta.time_ms.saturating_add(1));
    let visible = Range { from: Some(from), to: Some(to), ..Range::all(Table::Visible, [receive.queue]) };
    let limit_rows = usize::try_from(receive.limit).unwrap_or(usize::MAX);
    let due_ms = later(ctx, receive.visibility_ms);
    // INVARIANT SH-5: a deleted dead-letter queue accepts nothing, so the message stays in its source queue.
    let redrive = match &receive.redrive {
        Some(redrive) if redrive.queue != receive.queue && !ctx.has_tombstone(redrive.queue)? => Some(redrive),
        _ => None,
    };
    if let Some(fifo) = &receive.fifo {
        return fifo::receive(ctx, (receive, fifo), redrive, due_ms);
    }
    let mut received = Vec::new();
    let mut bytes = 0;
    let found = ctx.scan(&visible, limit_rows)?;
    // INVARIANT SH-12: the messages found get a new due time, and no later message can be due before now.
    let mut due_from_ms = match found.last() {
        Some((last, _)) if found.len() >= limit_rows => rows::number(last, 1)?,
        None if limit_rows == 0 => from,
        _ => ctx.meta.time_ms,
    };
    for (key, _) in found {
        let (sequence, target) = (rows::number(&key, 2)?, rows::number(&key, 3)?);
        let row: Option<MessageRow> = ctx.fetch(&rows::message(receive.queue, sequence, target))?;
        // INVARIANT SH-4: every row of `Visible` has its message.
        let row = row.ok_or(Error::Inconsistent { table: Table::Messages, invariant: "SH-4" })?;
        bytes += row.counted_bytes();
        if bytes > RECEIVE_LIMIT_BYTES && !received.is_empty() {
            due_from_ms = row.due_ms;
            break;
        }
        if let Some(redrive) = redrive.filter(|redrive| row.received >= redrive.after) {
            redrive_message(ctx, (receive.queue, sequence, target), row, redrive)?;
            continue;
        }
        received.push(lease(ctx, (receive.queue, sequence, target), row, due_ms)?);
    }
    ctx.count(receive.queue)?.due_from_ms = due_from_ms;
    Ok(Reply::Received(received))
}

/// Counts a receive, and hides the message.
pub(super) fn lease(
    ctx: &mut ShardApplyContext<'_, '_>,
    (queue, sequence, target): (u64, u64, u64),
    mut row: MessageRow,
    due_ms: u64,
) -> Result<LeasedMessage, Error> {
    if row.received == 0 {
        row.first_received_ms = ctx.meta.time_ms;
    }
    if let Some(fifo) = &mut row.fifo {
        fifo.received_ms = ctx.meta.time_ms;
    }
    row.received = row.received.saturating_add(1);
    hide(ctx, Receipt { queue, sequence, target, received: row.received }, row, due_ms)
}

pub(super) fn hide(
    ctx: &mut ShardApplyContext<'_, '_>,
    receipt: Receipt,
    mut row: MessageRow,
    due_ms: u64,
) -> Result<LeasedMessage, Error> {
    set_due(ctx, receipt, &mut row, due_ms)?;
    Ok(LeasedMessage { receipt, message: StoredMessage(bodies::whole_message(ctx.rows(), row)?) })
}

/// Moves a message to the dead-letter queue, and resets its receive count. As in SQS, it keeps its age unless the queues
/// are FIFO queues.
pub(super) fn redrive_message(
    ctx: &mut ShardApplyContext<'_, '_>,
    (queue, sequence, target): (u64, u64, u64),
    row: MessageRow,
    to: &Redrive,
) -> Result<(), Error> {
    remove_rows(ctx, (queue, sequence, target), &row)?;
    let received_before = if to.keeps_count { row.received_before.saturating_add(row.received) } else { 0 };
    let mut row = MessageRow { received: 0, received_before, first_received_ms: 0, due_ms: ctx.meta.time_ms, ..row };
    row.attributes.retain(|attribute| attribute.name != REDRIVE_SOURCE);
    row.attributes.push(Attribute { name: REDRIVE_SOURCE.to_owned(), value: to.source.clone() });
    ctx.facts.moved(queue, to.queue);
    let (mut sequence, mut target) = (sequence, target);
    if row.fifo.is_some() {
        (sequence, target, row.enqueued_ms) = (ctx.meta.next_sequence, to.queue, ctx.meta.time_ms);
        ctx.meta.next_sequence += 1;
        append::report_since(ctx, sequence);
        fifo::added(ctx, to.queue, sequence, &row)?;
    }
    ctx.put_message(to.queue, sequence, target, &row);
    size::message_added(ctx, (to.queue, sequence, target), &row)
}

/// Applies each settlement independently.
pub(super) fn settle(ctx: &mut ShardApplyContext<'_, '_>, settle: &Settle) -> Result<Reply, Error> {
    let mut settled = Vec::with_capacity(settle.settlements.len());
    for settlement in &settle.settlements {
        let Some(receipt) = settlement.receipt else { continue };
        let key = rows::message(receipt.queue, receipt.sequence, receipt.target);
        settled.push(match ctx.fetch::<MessageRow>(&key)? {
            None => SettleResult::Gone,
            Some(row) if is_stale(receipt, &row) => SettleResult::Stale,
            Some(mut row) => match settlement.visible_in_ms {
                // As in SQS, the receipt of a FIFO queue expires with the visibility timeout.
                None if row.fifo.is_some() && row.due_ms <= ctx.meta.time_ms => SettleResult::Stale,
                None => {
                    remove(ctx, (receipt.queue, receipt.sequence, receipt.target), &row)?;
                    SettleResult::Deleted
                }
                Some(visible_in_ms) => {
                    let due_ms = later(ctx, visible_in_ms);
                    if settlement.unseen {
                        row.received -= 1;
                    }
                    set_due(ctx, receipt, &mut row, due_ms)?;
                    SettleResult::Moved
                }
            },
        });
    }
    Ok(Reply::Settled(settled))
}

/// Deletes a received message, unless the receipt is stale. Returns whether it did.
pub(super) fn take(ctx: &mut ShardApplyContext<'_, '_>, receipt: Receipt) -> Result<bool, Error> {
    let Receipt { queue, sequence, target, .. } = receipt;
    match ctx.fetch::<MessageRow>(&rows::message(queue, sequence, target))? {
        Some(row) if !is_stale(receipt, &row) => remove(ctx, (queue, sequence, target), &row).map(|()| true),
        _ => Ok(false),
    }
}

/// A message that was never received has no valid receipt.
const fn is_stale(receipt: Receipt, row: &MessageRow) -> bool {
    row.received != receipt.received || row.received == 0
}

pub(super) fn remove(
    ctx: &mut ShardApplyContext<'_, '_>,
    position: (u64, u64, u64),
    row: &MessageRow,
) -> Result<(), Error> {
    remove_rows(ctx, position, row)?;
    bodies::release(ctx, row.body)
}

/// Deletes a message from its queue, but keeps its body.
fn remove_rows(
    ctx: &mut ShardApplyContext<'_, '_>,
    (queue, sequence, target): (u64, u64, u64),
    row: &MessageRow,
) -> Result<(), Error> {
    // INVARIANT SH-4: the `Visible` row is deleted with its message.
    ctx.delete(rows::visible(queue, row.due_ms, sequence, target));
    ctx.delete(rows::message(queue, sequence, target));
    fifo::removed(ctx, queue, sequence, row)?;
    size::message_removed(ctx, (queue, sequence, target), row)
}

fn later(ctx: &ShardApplyContext<'_, '_>, more_ms: u64) -> u64 {
    ctx.meta.time_ms.saturating_add(more_ms.min(VISIBILITY_LIMIT_MS))
}

fn set_due(
    ctx: &mut ShardApplyContext<'_, '_>,
    receipt: Receipt,
    row: &mut MessageRow,
    due_ms: u64,
) -> Result<(), Error> {
    let Receipt { queue, sequence, target, .. } = receipt;
    // INVARIANT SH-4: the `Visible` row moves with the message's due time.
    ctx.delete(rows::visible(queue, row.due_ms, sequence, target));
    row.due_ms = due_ms;
    ctx.put_message(queue, sequence, target, row);
    fifo::due_changed(ctx, queue, sequence, row)
}
