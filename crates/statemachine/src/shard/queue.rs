//! Receives queue messages, ordered by due time and then sequence number. Deleting or delaying a message requires its
//! latest receipt.

use super::{append, fifo};
use crate::codec::shard::{Attribute, Fail, MessageRow, Receipt, Receive, Redrive, Settle, Settlement};
use crate::key::Range;
use crate::limits::{RECEIVE_LIMIT_BYTES, VISIBILITY_LIMIT_MS};
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::message_steps::{MessageSteps, StepKind};
use crate::shard::messages::{self, Message};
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
    let redrive = usable_redrive(ctx, receive.queue, receive.redrive.as_ref())?;
    if let Some(fifo) = &receive.fifo {
        return fifo::receive(ctx, (receive, fifo), redrive, due_ms);
    }
    let found = ctx.scan_with_pages(&visible, limit_rows)?;
    let (mut received, mut bytes) = (Vec::with_capacity(found.len()), 0);
    // INVARIANT SH-12: the messages found get a new due time, and no later message can be due before now.
    let mut due_from_ms = match found.last() {
        Some((last, _)) if found.len() >= limit_rows => rows::number(last, 1)?,
        None if limit_rows == 0 => from,
        _ => ctx.meta.time_ms,
    };
    for (key, _) in found {
        let message = messages::get(ctx, (receive.queue, rows::number(&key, 2)?, rows::number(&key, 3)?))?;
        // INVARIANT SH-4: every index entry has its message.
        let message = message.ok_or(Error::Inconsistent { table: Table::Messages, invariant: "SH-4" })?;
        bytes += message.row.counted_bytes();
        if bytes > RECEIVE_LIMIT_BYTES && !received.is_empty() {
            due_from_ms = message.row.due_ms;
            break;
        }
        match redrive.filter(|redrive| message.row.received >= redrive.after) {
            Some(redrive) => redrive_message(ctx, message, redrive)?,
            None => received.push(lease(ctx, message, due_ms)?),
        }
    }
    ctx.count(receive.queue)?.due_from_ms = due_from_ms;
    reply(ctx, received)
}

fn usable_redrive<'r>(
    ctx: &mut ShardApplyContext<'_, '_>,
    queue: u64,
    redrive: Option<&'r Redrive>,
) -> Result<Option<&'r Redrive>, Error> {
    // INVARIANT SH-5: a deleted dead-letter queue accepts nothing, so the message stays in its source queue.
    Ok(match redrive {
        Some(redrive) if redrive.queue != queue && !ctx.has_tombstone(redrive.queue)? => Some(redrive),
        _ => None,
    })
}

/// Returns the received messages with their bodies. If no caller waits on this replica, the reply is empty.
pub(super) fn reply(ctx: &ShardApplyContext<'_, '_>, received: Vec<Message>) -> Result<Reply, Error> {
    let received = received.into_iter().filter(|_| ctx.is_awaited);
    let (receipts, mut rows): (Vec<_>, Vec<_>) = received.map(|it| (it.receipt(), it.into_row())).unzip();
    bodies::fill_messages(ctx.rows(), &mut rows)?;
    let leased = |(receipt, row)| LeasedMessage { receipt, message: StoredMessage(row) };
    Ok(Reply::Received(receipts.into_iter().zip(rows).map(leased).collect()))
}

/// Counts a receive, and hides the message.
pub(super) fn lease(ctx: &mut ShardApplyContext<'_, '_>, mut message: Message, due_ms: u64) -> Result<Message, Error> {
    let row = &mut message.row;
    if row.received == 0 {
        row.first_received_ms = ctx.meta.time_ms;
    }
    if let Some(fifo) = &mut row.fifo {
        fifo.received_ms = ctx.meta.time_ms;
    }
    row.received = row.received.saturating_add(1);
    hide(ctx, message, due_ms)
}

pub(super) fn hide(ctx: &mut ShardApplyContext<'_, '_>, mut message: Message, due_ms: u64) -> Result<Message, Error> {
    messages::set_due(ctx, &mut message, due_ms)?;
    fifo::due_changed(ctx, message.position.0, message.position.1, &message.row)?;
    Ok(message)
}

/// Moves a message to the dead-letter queue, and resets its receive count. As in SQS, it keeps its age unless the queues
/// are FIFO queues.
pub(super) fn redrive_message(
    ctx: &mut ShardApplyContext<'_, '_>,
    message: Message,
    to: &Redrive,
) -> Result<(), Error> {
    remove_from_queue(ctx, &message)?;
    let step = MessageSteps { to_queue: to.queue, ..MessageSteps::of(StepKind::DeadLettered, message.position.0) };
    ctx.facts.message(ctx.meta.time_ms, &message, step);
    let ((_, mut sequence, mut target), row) = (message.position, message.into_row());
    let received_before = if to.keeps_count { row.received_before.saturating_add(row.received) } else { 0 };
    let mut row = MessageRow { received: 0, received_before, first_received_ms: 0, due_ms: ctx.meta.time_ms, ..row };
    row.attributes.retain(|attribute| attribute.name != REDRIVE_SOURCE);
    row.attributes.push(Attribute { name: REDRIVE_SOURCE.to_owned(), value: to.source.clone() });
    if row.fifo.is_some() {
        (sequence, target, row.enqueued_ms) = (ctx.meta.next_sequence, to.queue, ctx.meta.time_ms);
        ctx.meta.next_sequence += 1;
        append::report_since(ctx, sequence);
        fifo::added(ctx, to.queue, sequence, &row)?;
    }
    messages::add(ctx, (to.queue, sequence, target), &row);
    size::message_added(ctx, (to.queue, sequence, target), &row)
}

/// Applies each settlement independently.
pub(super) fn settle(ctx: &mut ShardApplyContext<'_, '_>, settle: &Settle) -> Result<Reply, Error> {
    let mut settled = Vec::with_capacity(settle.settlements.len());
    for settlement in &settle.settlements {
        let Some(receipt) = settlement.receipt else { continue };
        settled.push(match of_receipt(ctx, receipt)? {
            None => SettleResult::Gone,
            Some(message) if is_stale(receipt, &message.row) && !deletes_late(settlement, receipt, &message.row) => {
                SettleResult::Stale
            }
            Some(message) if has_expired(settlement, &message.row, ctx.meta.time_ms) => SettleResult::Stale,
            Some(mut message) => match settlement.visible_in_ms {
                None => {
                    let had_failed = !message.row.last_error.is_empty() || message.row.received_before > 0;
                    remove(
                        ctx,
                        &message,
                        MessageSteps { had_failed, ..MessageSteps::of(StepKind::Deleted, receipt.queue) },
                    )?;
                    SettleResult::Deleted
                }
                Some(visible_in_ms) => {
                    if settlement.unseen {
                        let step = MessageSteps::of(StepKind::ReturnedUnread, receipt.queue);
                        ctx.facts.message(ctx.meta.time_ms, &message, step);
                        message.row.received -= 1;
                    }
                    hide(ctx, message, later(ctx, visible_in_ms))?;
                    SettleResult::Moved
                }
            },
        });
    }
    Ok(Reply::Settled(settled))
}

/// Keeps a consumer's error with its message. The result is `Deleted` if the message has moved to the dead-letter queue.
pub(super) fn fail(ctx: &mut ShardApplyContext<'_, '_>, fail: &Fail) -> Result<Reply, Error> {
    let (queue, now_ms) = (fail.receipt.queue, ctx.meta.time_ms);
    // INVARIANT SH-5: nothing is stored under a uid that has a tombstone.
    let message = if ctx.has_tombstone(queue)? { None } else { of_receipt(ctx, fail.receipt)? };
    let Some(message) = message else { return Ok(Reply::Settled(vec![SettleResult::Gone])) };
    if is_stale(fail.receipt, &message.row) || (message.row.fifo.is_some() && message.row.due_ms <= now_ms) {
        return Ok(Reply::Settled(vec![SettleResult::Stale]));
    }
    let may_move = fifo::is_first(ctx, &message)?;
    let redrive = usable_redrive(ctx, queue, fail.redrive.as_ref())?;
    let redrive = redrive.filter(|redrive| may_move && (fail.gives_up || message.row.received >= redrive.after));
    let due_ms = fail.visible_in_ms.map_or(message.row.due_ms.max(now_ms), |ms| later(ctx, ms));
    let step = MessageSteps {
        error: fail.error.clone(),
        error_owner: message.row.bus,
        retry_ms: if redrive.is_some() { 0 } else { due_ms },
        ..MessageSteps::of(StepKind::Failed, queue)
    };
    ctx.facts.message(now_ms, &message, step);
    let message = messages::set_error(ctx, message, &fail.error)?;
    let result = match redrive {
        Some(redrive) => redrive_message(ctx, message, redrive).map(|()| SettleResult::Deleted)?,
        None => hide(ctx, message, due_ms).map(|_| SettleResult::Moved)?,
    };
    Ok(Reply::Settled(vec![result]))
}

/// Returns a receipt's message, even if the receipt is stale.
pub(super) fn of_receipt(ctx: &mut ShardApplyContext<'_, '_>, receipt: Receipt) -> Result<Option<Message>, Error> {
    messages::get(ctx, (receipt.queue, receipt.sequence, receipt.target))
}

/// Deletes a received message that a new one in `to_queue` replaces, unless the receipt is stale. Returns whether it did.
pub(super) fn take(
    ctx: &mut ShardApplyContext<'_, '_>,
    receipt: Receipt,
    (to_queue, new_id): (u64, &[u8]),
) -> Result<bool, Error> {
    let step = MessageSteps { to_queue, new_id: new_id.to_vec(), ..MessageSteps::of(StepKind::Moved, receipt.queue) };
    match of_receipt(ctx, receipt)? {
        Some(message) if !is_stale(receipt, &message.row) => remove(ctx, &message, step).map(|()| true),
        _ => Ok(false),
    }
}

/// A job that outlasts its visibility timeout must still be able to delete its message, or it is repeated until it is a
/// dead letter. In a FIFO queue, that would let the next message start while this one is being processed again.
fn deletes_late(settlement: &Settlement, receipt: Receipt, row: &MessageRow) -> bool {
    let is_delete = settlement.accepts_older && settlement.visible_in_ms.is_none();
    is_delete && row.fifo.is_none() && (1..=row.received).contains(&receipt.received)
}

/// As in SQS, the receipt of a FIFO queue expires with the visibility timeout. If it could hide its message again, it
/// could also delete it, while another consumer holds an earlier message of the group. It can still take back a receive
/// that no consumer saw, which move tasks need.
fn has_expired(settlement: &Settlement, row: &MessageRow, now_ms: u64) -> bool {
    let needs_hidden = settlement.visible_in_ms.is_none() || (settlement.accepts_older && !settlement.unseen);
    needs_hidden && row.fifo.is_some() && row.due_ms <= now_ms
}

/// A message that was never received has no valid receipt.
const fn is_stale(receipt: Receipt, row: &MessageRow) -> bool {
    row.received != receipt.received || row.received == 0
}

/// Deletes a message, and reports `step` as the reason.
pub(super) fn remove(ctx: &mut ShardApplyContext<'_, '_>, message: &Message, step: MessageSteps) -> Result<(), Error> {
    ctx.facts.message(ctx.meta.time_ms, message, step);
    remove_from_queue(ctx, message)?;
    bodies::release(ctx, message.row.body)
}

/// Deletes a message from its queue, but keeps its body.
fn remove_from_queue(ctx: &mut ShardApplyContext<'_, '_>, message: &Message) -> Result<(), Error> {
    messages::delete(ctx, message)?;
    fifo::removed(ctx, message.position.0, message.position.1, &message.row)?;
    size::message_removed(ctx, message.position, &message.row)
}

fn later(ctx: &ShardApplyContext<'_, '_>, more_ms: u64) -> u64 {
    ctx.meta.time_ms.saturating_add(more_ms.min(VISIBILITY_LIMIT_MS))
}
