//! Hands out the messages of each group of a FIFO queue in order.
//!
//! The messages have the same rows as those of other queues, so counts, purges and expiry need no second way. Each
//! group is also a chain, and a receive looks only at the index of their heads.
//!
//! A dead letter stays in the shard group of its source queue, whichever groups the dead-letter queue has. So it moves
//! there and back in one step each, and keeps its order.

use bascule_model::uid::Uid;

use super::apply_context::ShardApplyContext;
use super::chain::{Chain, INCONSISTENT};
use super::messages::{self, Message};
use super::reply::{Effect, Reply};
use super::token::Lookup;
use super::{Error, queue, read, rows, token};
use crate::codec::shard::{ChainRow, FifoReceive, MessageRow, Receive, Redrive, TokenRow};
use crate::key::{Key, Part, Range};
use crate::limits::RECEIVE_LIMIT_BYTES;
use crate::table_ids::Table;

// INVARIANT SH-24: each chain of a queue has one row in `FifoHeads`, which is not due before its head is.
fn head_key(queue: u64, row: ChainRow) -> Key {
    Key::new(Table::FifoHeads, [queue, row.due_ms, row.head].map(Part::Number))
}

/// Indexes a head. It is never due in the past, so that groups take turns and searches can skip deleted rows.
fn index(ctx: &mut ShardApplyContext<'_, '_>, queue: u64, (chain, row): (Chain, ChainRow), due_ms: u64) {
    let row = ChainRow { due_ms: due_ms.max(ctx.meta.time_ms), ..row };
    ctx.put(chain.key(), &row);
    ctx.mark(head_key(queue, row));
    ctx.effect(Effect::MessagesVisible { queue: Uid(queue), at_ms: row.due_ms });
}

fn chain_of(
    ctx: &ShardApplyContext<'_, '_>,
    queue: u64,
    message: &MessageRow,
) -> Result<Option<(Chain, ChainRow)>, Error> {
    let Some(fifo) = &message.fifo else { return Ok(None) };
    let chain = Chain::of(queue, &fifo.group)?;
    Ok(Some((chain, chain.row(ctx.rows())?.ok_or(INCONSISTENT)?)))
}

fn message(ctx: &mut ShardApplyContext<'_, '_>, queue: u64, sequence: u64) -> Result<Message, Error> {
    messages::get(ctx, (queue, sequence, queue))?.ok_or(INCONSISTENT)
}

/// Whether no earlier message of its group is in the queue. That holds for every message of a standard queue.
pub(super) fn is_first(ctx: &ShardApplyContext<'_, '_>, message: &Message) -> Result<bool, Error> {
    let (queue, sequence, _) = message.position;
    Ok(chain_of(ctx, queue, &message.row)?.is_none_or(|(_, row)| row.head == sequence))
}

/// Puts a new message last in its group. Like the next two, it ignores the messages of other queues.
pub(super) fn added(
    ctx: &mut ShardApplyContext<'_, '_>,
    queue: u64,
    sequence: u64,
    new: &MessageRow,
) -> Result<(), Error> {
    let Some(fifo) = &new.fifo else { return Ok(()) };
    let chain = Chain::of(queue, &fifo.group)?;
    let row = chain.push(ctx, sequence)?;
    if row.head == sequence {
        ctx.count(queue)?.heads_from_ms.get_or_insert(0);
        index(ctx, queue, (chain, row), new.due_ms);
    }
    Ok(())
}

pub(super) fn due_changed(
    ctx: &mut ShardApplyContext<'_, '_>,
    queue: u64,
    sequence: u64,
    changed: &MessageRow,
) -> Result<(), Error> {
    if let Some((chain, row)) = chain_of(ctx, queue, changed)?.filter(|(_, row)| row.head == sequence) {
        ctx.delete(head_key(queue, row));
        index(ctx, queue, (chain, row), changed.due_ms);
    }
    Ok(())
}

pub(super) fn removed(
    ctx: &mut ShardApplyContext<'_, '_>,
    queue: u64,
    sequence: u64,
    old: &MessageRow,
) -> Result<(), Error> {
    let Some((chain, before)) = chain_of(ctx, queue, old)? else { return Ok(()) };
    let after = chain.remove(ctx, sequence)?;
    if before.head == sequence {
        ctx.delete(head_key(queue, before));
        if let Some(row) = after {
            let due_ms = message(ctx, queue, row.head)?.row.due_ms;
            index(ctx, queue, (chain, row), due_ms);
        }
    }
    Ok(())
}

/// Receives messages, or again those of an earlier receive with the same id.
pub(super) fn receive(
    ctx: &mut ShardApplyContext<'_, '_>,
    (receive, fifo): (&Receive, &FifoReceive),
    redrive: Option<&Redrive>,
    due_ms: u64,
) -> Result<Reply, Error> {
    let earlier = match fifo.attempt.as_ref().map(|attempt| token::look_up(ctx, attempt)).transpose()? {
        Some(Lookup::Full) if fifo.only_repeats => None,
        Some(Lookup::Full) => return Ok(Reply::TokensFull),
        Some(Lookup::Known(row)) => Some(row),
        Some(Lookup::New) | None => None,
    };
    let received = match earlier.as_ref().map(|row| repeat(ctx, row, due_ms)).transpose()?.flatten() {
        Some(received) => received,
        None if fifo.only_repeats => Vec::new(),
        None => take(ctx, (receive, fifo), redrive, due_ms)?,
    };
    if let Some(attempt) = fifo.attempt.as_ref().filter(|_| !received.is_empty()) {
        let (receipts, is_new) = (received.iter().map(Message::receipt).collect(), earlier.is_none());
        let row = TokenRow { receipts, hidden_until_ms: due_ms, ..earlier.unwrap_or_default() };
        if is_new {
            token::record(ctx, attempt, row)?;
        } else {
            ctx.put(rows::token(attempt.bus, token::mac_of(attempt)?), &row);
        }
    }
    queue::reply(ctx, received)
}

/// Hides the messages of an earlier receive again, unless one of them has changed.
fn repeat(ctx: &mut ShardApplyContext<'_, '_>, earlier: &TokenRow, due_ms: u64) -> Result<Option<Vec<Message>>, Error> {
    let mut unchanged = Vec::new();
    for receipt in &earlier.receipts {
        match queue::of_receipt(ctx, *receipt)? {
            Some(it) if (it.row.received, it.row.due_ms) == (receipt.received, earlier.hidden_until_ms) => {
                unchanged.push(it)
            }
            _ => return Ok(None),
        }
    }
    unchanged.into_iter().map(|message| queue::hide(ctx, message, due_ms).map(Some)).collect()
}

/// Takes the visible start of one group after the other.
fn take(
    ctx: &mut ShardApplyContext<'_, '_>,
    (receive, fifo): (&Receive, &FifoReceive),
    redrive: Option<&Redrive>,
    due_ms: u64,
) -> Result<Vec<Message>, Error> {
    let (queue, now_ms, mut left) = (receive.queue, ctx.meta.time_ms, receive.limit as usize);
    let (mut received, mut bytes) = (Vec::new(), 0);
    'groups: for head in due_heads(ctx, queue, left)? {
        if left == 0 {
            break;
        }
        let first = message(ctx, queue, head)?;
        let (chain, row) = chain_of(ctx, queue, &first.row)?.ok_or(INCONSISTENT)?;
        let (followers, before) =
            (chain.followers(ctx.rows(), row, if fifo.heads_only { 0 } else { left - 1 })?, received.len());
        for sequence in [head].into_iter().chain(followers) {
            let message = message(ctx, queue, sequence)?;
            let row = &message.row;
            let redrive = redrive.filter(|redrive| row.received >= redrive.after);
            // Only a head moves, so that the dead-letter queue gets a group in order too.
            if row.due_ms > now_ms || (redrive.is_some() && received.len() > before) {
                break;
            }
            (left, bytes) = (left - 1, bytes + row.counted_bytes());
            match redrive {
                _ if bytes > RECEIVE_LIMIT_BYTES && !received.is_empty() => break 'groups,
                Some(redrive) => queue::redrive_message(ctx, message, redrive)?,
                None => received.push(queue::lease(ctx, message, due_ms)?),
            }
        }
    }
    Ok(received)
}

/// Returns the heads that can be received, and moves the starts of both indexes past their deleted rows.
fn due_heads(ctx: &mut ShardApplyContext<'_, '_>, queue: u64, limit_rows: usize) -> Result<Vec<u64>, Error> {
    let (now_ms, from) = (ctx.meta.time_ms, ctx.count(queue)?.heads_from_ms);
    let due = Range { from, to: Some(now_ms.saturating_add(1)), ..Range::all(Table::FifoHeads, [queue]) };
    let found = ctx.scan(&due, limit_rows.max(1))?;
    let first_ms = read::visible(ctx.rows(), Uid(queue), 1)?.first().map_or(now_ms, |(due_ms, ..)| now_ms.min(*due_ms));
    let counts = ctx.count(queue)?;
    counts.heads_from_ms = Some(found.first().map_or(Ok(now_ms), |(key, _)| rows::number(key, 1))?);
    counts.due_from_ms = first_ms;
    found.iter().map(|(key, _)| rows::number(key, 2)).collect()
}
