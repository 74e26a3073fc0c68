//! Stores messages that were sent directly to a queue, and delays new messages.

use bytes::Bytes;

use bascule_model::uid::Sequence;

use super::{fifo, token};
use crate::codec::shard::{KIND_SENT, MessageRow, SendMessages, StoreCode, StoreResult, TokenRow, public_sequence};
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::reply::{Effect, Reply};
use crate::shard::{Error, bodies, messages, queue, rows, size};

/// Gives each message its own sequence number. The queue's uid takes the place of bus and target.
pub(super) fn send(ctx: &mut ShardApplyContext<'_, '_>, send: &SendMessages) -> Result<Reply, Error> {
    // INVARIANT SH-5: nothing is stored under a uid that has a tombstone.
    if ctx.has_tombstone(send.queue)? {
        return Ok(Reply::NoQueue);
    }
    let mut sequences = Vec::with_capacity(send.messages.len());
    let (mut results, mut failed_groups) = (Vec::new(), Vec::new());
    for message in &send.messages {
        let group = message.fifo.as_ref().map(|fifo| &fifo.group);
        if failed_groups.contains(&group) {
            results.push(token::refused(StoreCode::TokensFull));
            continue;
        }
        if let Some(token) = &message.token
            && let Some(result) = token::result_unless_new(ctx, token)?
        {
            failed_groups.extend(result.id.is_empty().then_some(group));
            results.push(result);
            continue;
        }
        if message.only_checks {
            results.push(token::refused(StoreCode::Moved));
            continue;
        }
        if let Some(receipt) = message.replaces
            && !queue::take(ctx, receipt, (send.queue, &message.id))?
        {
            continue;
        }
        let sequence = ctx.meta.next_sequence;
        ctx.meta.next_sequence += 1;
        let row = MessageRow {
            event_id: message.id.clone(),
            delivery_id: message.id.clone(),
            bus: send.queue,
            stamp_hash: Bytes::from_static(&[0; 16]),
            frame: message.frame.clone(),
            enqueued_ms: ctx.meta.time_ms,
            kind: KIND_SENT,
            fifo: message.fifo.clone(),
            ..MessageRow::default()
        };
        store(ctx, (send.queue, sequence, send.queue), row, message.delay_s)?;
        sequences.push(Sequence(sequence));
        if let Some((token, fifo)) = message.token.as_ref().zip(message.fifo.as_ref()) {
            let sequence = public_sequence(fifo.control_index, sequence);
            token::record(ctx, token, TokenRow { sequence, ..TokenRow::default() })?;
            results.push(StoreResult { code: StoreCode::Stored.into(), position: 0, id: message.id.clone(), sequence });
        }
    }
    if let Some((&first, &last)) = sequences.first().zip(sequences.last()) {
        ctx.effect(Effect::Appended { first, last });
    }
    Ok(if results.is_empty() { Reply::Appended(sequences) } else { Reply::Results(results) })
}

/// Stores a new message that becomes visible after `delay_s`.
pub(super) fn store(
    ctx: &mut ShardApplyContext<'_, '_>,
    (queue, sequence, target): (u64, u64, u64),
    mut row: MessageRow,
    delay_s: u32,
) -> Result<(), Error> {
    row.due_ms = ctx.meta.time_ms.saturating_add(u64::from(delay_s) * 1_000);
    bodies::move_from_message(ctx, &mut row);
    messages::add(ctx, (queue, sequence, target), &row);
    if delay_s > 0 {
        // Other index rows are empty, so delayed messages can be counted without reading their bodies.
        ctx.put(rows::visible(queue, row.due_ms, sequence, target), &delay_s);
    }
    fifo::added(ctx, queue, sequence, &row)?;
    size::message_added(ctx, (queue, sequence, target), &row)
}
