//! Applies the commands that finish a delivery by storing a dead letter or a transformed message.

use bascule_model::uid::Uid;

use crate::codec::shard::{DeadLetter, DeadLetterRow, Enqueue, Event, EventRow, FinalStatus, KIND_BODY, MessageRow};
use crate::limits::{BUS_DEAD_LETTERS_LIMIT_ROWS, REASON_LIMIT_BYTES};
use crate::shard::apply_context::{ShardApplyContext, StoredDelivery};
use crate::shard::facts::LetterFact;
use crate::shard::reply::{Reply, StoredIn};
use crate::shard::usage::{self, Stored};
use crate::shard::{Error, bodies, event_rows, messages, rows, send, size};
use crate::table_ids::Table;

/// Stores a dead letter in its queue. Without a queue, or if it was deleted, uses the bus's dead-letter table.
pub(super) fn dead_letter(ctx: &mut ShardApplyContext<'_, '_>, letter: &DeadLetter) -> Result<Reply, Error> {
    let Some(row) = pending_event(ctx, letter.sequence, letter.target)? else {
        return Ok(Reply::Stored(StoredIn::Ended));
    };
    let location = place_of(ctx, letter, event_of(&row)?.bus)?;
    match location {
        StoredIn::Queue(Uid(queue)) => {
            let message = letter_message(ctx, letter, row)?;
            messages::add(ctx, (queue, letter.sequence, letter.target), &message);
            size::message_added(ctx, (queue, letter.sequence, letter.target), &message)?;
        }
        StoredIn::Bus(Uid(bus)) => {
            let message = letter_message(ctx, letter, row)?;
            // INVARIANT SH-6: the bus's count row matches the number of its dead letters.
            ctx.count(bus)?.held += 1;
            usage::added(ctx, (Stored::DeadLetter, bus, letter.sequence), message.counted_bytes());
            let row = DeadLetterRow { message: Some(message), target: letter.target };
            ctx.put(rows::dead_letter(bus, letter.sequence, letter.target), &row);
        }
        StoredIn::Full(_) | StoredIn::Gone | StoredIn::Ended => {}
    }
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
    let Some(row) = pending_event(ctx, enqueue.sequence, enqueue.target)? else {
        return Ok(Reply::Stored(StoredIn::Ended));
    };
    let (location, end) = if ctx.has_tombstone(enqueue.queue)? {
        (StoredIn::Gone, ctx.outcome(FinalStatus::Cancelled, "queue-gone"))
    } else {
        let message = ctx.message(event_of(&row)?, None, enqueue.target)?;
        let message = MessageRow { frame: enqueue.frame.clone(), kind: KIND_BODY, ..message };
        send::store(ctx, (enqueue.queue, enqueue.sequence, enqueue.target), message, enqueue.delay_s)?;
        (StoredIn::Queue(Uid(enqueue.queue)), ctx.outcome(FinalStatus::Delivered, ""))
    };
    ctx.end(enqueue.sequence, enqueue.target, &end)?;
    Ok(Reply::Stored(location))
}

fn pending_event(ctx: &mut ShardApplyContext<'_, '_>, sequence: u64, target: u64) -> Result<Option<EventRow>, Error> {
    Ok(match ctx.delivery_status(sequence, target)? {
        StoredDelivery::Ended => None,
        StoredDelivery::Open(row) | StoredDelivery::Referenced(row, _) => Some(row),
    })
}

fn event_of(row: &EventRow) -> Result<&Event, Error> {
    // INVARIANT SH-7: every event row contains its event.
    row.event.as_ref().ok_or(Error::Inconsistent { table: Table::Events, invariant: "SH-7" })
}

// INVARIANT SH-5: nothing is stored under a uid that has a tombstone.
fn place_of(ctx: &mut ShardApplyContext<'_, '_>, letter: &DeadLetter, bus: u64) -> Result<StoredIn, Error> {
    if letter.queue != 0 && !ctx.has_tombstone(letter.queue)? {
        return Ok(StoredIn::Queue(Uid(letter.queue)));
    }
    if ctx.has_tombstone(bus)? {
        return Ok(StoredIn::Gone);
    }
    let is_full = ctx.count(bus)?.held >= BUS_DEAD_LETTERS_LIMIT_ROWS && !letter.is_unlimited;
    Ok(if is_full { StoredIn::Full(Uid(bus)) } else { StoredIn::Bus(Uid(bus)) })
}

/// Builds a dead letter's message, which the caller must store, because its reference to a body is already counted.
fn letter_message(
    ctx: &mut ShardApplyContext<'_, '_>,
    letter: &DeadLetter,
    mut row: EventRow,
) -> Result<MessageRow, Error> {
    let attributes = letter.attributes.clone();
    if !letter.frame.is_empty() {
        let of_event = ctx.message(event_of(&row)?, None, letter.target)?;
        let mut message = MessageRow { frame: letter.frame.clone(), kind: KIND_BODY, attributes, ..of_event };
        bodies::move_from_message(ctx, &mut message);
        return Ok(message);
    }
    if bodies::move_from_event(ctx, &mut row)? {
        event_rows::update(ctx, letter.sequence, &mut row)?;
    }
    if let Some(body) = row.body {
        bodies::share(ctx, body)?;
    }
    Ok(MessageRow { attributes, ..ctx.message(event_of(&row)?, row.body, letter.target)? })
}

/// Returns the dead letter's EventBridge error code, or a default if it is missing or too long.
fn reason(letter: &DeadLetter) -> &str {
    let code = letter.attributes.iter().find(|attribute| attribute.name == "ERROR_CODE");
    code.map(|attribute| attribute.value.as_str())
        .filter(|code| !code.is_empty() && code.len() <= REASON_LIMIT_BYTES)
        .unwrap_or("dead-lettered")
}
