//! Applies the commands that finish a delivery by storing a dead letter or a transformed message.

use bascule_model::uid::Uid;

use crate::codec::shard::{DeadLetter, DeadLetterRow, Enqueue, Event, FinalStatus, KIND_BODY, MessageRow};
use crate::limits::{BUS_DEAD_LETTERS_LIMIT_ROWS, REASON_LIMIT_BYTES};
use crate::shard::apply_context::{ShardApplyContext, StoredDelivery};
use crate::shard::facts::LetterFact;
use crate::shard::reply::{Reply, StoredIn};
use crate::shard::usage::{self, Stored};
use crate::shard::{Error, rows, send, size};
use crate::table_ids::Table;

/// Stores a dead letter in its queue. Without a queue, or if it was deleted, uses the bus's dead-letter table.
pub(super) fn dead_letter(ctx: &mut ShardApplyContext<'_, '_>, letter: &DeadLetter) -> Result<Reply, Error> {
    let Some(event) = pending_event(ctx, letter.sequence, letter.target)? else {
        return Ok(Reply::Stored(StoredIn::Ended));
    };
    let mut message = ctx.message(&event, letter.target)?;
    message.attributes.clone_from(&letter.attributes);
    if !letter.frame.is_empty() {
        message.frame = letter.frame.clone();
        message.kind = KIND_BODY;
    }
    let location = if letter.queue != 0 && !ctx.has_tombstone(letter.queue)? {
        ctx.put_message(letter.queue, letter.sequence, letter.target, &message);
        size::message_added(ctx, (letter.queue, letter.sequence, letter.target), &message)?;
        StoredIn::Queue(Uid(letter.queue))
    } else {
        store_in_bus_table(ctx, letter, event.bus, message)?
    };
    let end = match location {
        StoredIn::Full(_) => ctx.outcome(FinalStatus::Expired, "table-full"),
        StoredIn::Gone | StoredIn::Ended => ctx.outcome(FinalStatus::Cancelled, "bus-gone"),
        StoredIn::Queue(_) | StoredIn::Bus(_) if letter.undecryptable => {
            ctx.outcome(FinalStatus::Undecryptable, "unauthentic")
        }
        StoredIn::Queue(_) | StoredIn::Bus(_) => ctx.outcome(FinalStatus::DeadLettered, reason(letter)),
    };
    ctx.end(letter.sequence, letter.target, &end)?;
    let queue = if let StoredIn::Queue(queue) = location { queue.0 } else { 0 };
    ctx.facts.add_letter(LetterFact { queue, attributes: letter.attributes.clone() });
    Ok(Reply::Stored(location))
}

/// Stores a message in its queue, or cancels the delivery if the queue was deleted.
pub(super) fn enqueue(ctx: &mut ShardApplyContext<'_, '_>, enqueue: &Enqueue) -> Result<Reply, Error> {
    let Some(event) = pending_event(ctx, enqueue.sequence, enqueue.target)? else {
        return Ok(Reply::Stored(StoredIn::Ended));
    };
    let (location, end) = if ctx.has_tombstone(enqueue.queue)? {
        (StoredIn::Gone, ctx.outcome(FinalStatus::Cancelled, "queue-gone"))
    } else {
        let message = ctx.message(&event, enqueue.target)?;
        let message = MessageRow { frame: enqueue.frame.clone(), kind: KIND_BODY, ..message };
        send::store(ctx, (enqueue.queue, enqueue.sequence, enqueue.target), message, enqueue.delay_s)?;
        (StoredIn::Queue(Uid(enqueue.queue)), ctx.outcome(FinalStatus::Delivered, ""))
    };
    ctx.end(enqueue.sequence, enqueue.target, &end)?;
    Ok(Reply::Stored(location))
}

fn pending_event(ctx: &mut ShardApplyContext<'_, '_>, sequence: u64, target: u64) -> Result<Option<Event>, Error> {
    match ctx.delivery_status(sequence, target)? {
        StoredDelivery::Ended => Ok(None),
        StoredDelivery::Open(row) | StoredDelivery::Referenced(row, _) => {
            // INVARIANT SH-7: every event row contains its event.
            row.event.map(Some).ok_or(Error::Inconsistent { table: Table::Events, invariant: "SH-7" })
        }
    }
}

fn store_in_bus_table(
    ctx: &mut ShardApplyContext<'_, '_>,
    letter: &DeadLetter,
    bus: u64,
    message: MessageRow,
) -> Result<StoredIn, Error> {
    // INVARIANT SH-5: nothing is stored under a uid that has a tombstone.
    if ctx.has_tombstone(bus)? {
        return Ok(StoredIn::Gone);
    }
    let count = ctx.count(bus)?;
    if !letter.is_unlimited && count.held >= BUS_DEAD_LETTERS_LIMIT_ROWS {
        return Ok(StoredIn::Full(Uid(bus)));
    }
    // INVARIANT SH-6: the bus's count row matches the number of its dead letters.
    count.held += 1;
    usage::added(ctx, (Stored::DeadLetter, bus, letter.sequence), message.frame.len());
    let row = DeadLetterRow { message: Some(message), target: letter.target };
    ctx.put(rows::dead_letter(bus, letter.sequence, letter.target), &row);
    Ok(StoredIn::Bus(Uid(bus)))
}

/// Returns the dead letter's EventBridge error code, or a default if it is missing or too long.
fn reason(letter: &DeadLetter) -> &str {
    let code = letter.attributes.iter().find(|attribute| attribute.name == "ERROR_CODE");
    code.map(|attribute| attribute.value.as_str())
        .filter(|code| !code.is_empty() && code.len() <= REASON_LIMIT_BYTES)
        .unwrap_or("dead-lettered")
}
