//! Stores the messages of queues, and indexes them by the time at which they become visible.
//!
//! A message of a direct target is a record in `MessagePages` and one in `VisiblePages`, if it has a body. Any other
//! message is a row in `Messages` and one in `Visible`. So is a queue's second message of the same event, because the
//! first has taken the slot, and a message that has failed, because a record has no room for its error. Only this module knows the difference.

use bytes::Bytes;

use bascule_model::id::{ArrivalId, DeliveryId};
use bascule_model::uid::Uid;

use crate::codec;
use crate::codec::shard::{BodyRef, Event, KIND_EVENT, MessageRow, Receipt};
use crate::key::{Key, Range};
use crate::ports::tables::Read;
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::pages::{self, OpenPages, Record};
use crate::shard::reply::Effect;
use crate::shard::{Error, rows};
use crate::table_ids::Table;

/// The numbers in a record of `MessagePages`.
const FIELDS: usize = 12;
pub(super) type MessagePages = OpenPages<2, [u64; FIELDS]>;
/// A record's value is the message's target.
pub(super) type VisiblePages = OpenPages<3, [u64; 1]>;

/// A message's queue, sequence number and target.
pub(super) type Position = (u64, u64, u64);

/// A stored message.
pub(super) struct Message {
    pub(super) position: Position,
    /// In a page, it has no delivery id. That takes a hash, which most steps do not need.
    pub(super) row: MessageRow,
    /// Set for a message in a page.
    arrival: Option<ArrivalId>,
}

impl Message {
    pub(super) const fn receipt(&self) -> Receipt {
        let (queue, sequence, target) = self.position;
        Receipt { queue, sequence, target, received: self.row.received }
    }

    pub(super) fn id(&self) -> DeliveryId {
        match self.arrival {
            Some(arrival) => DeliveryId::of(arrival, Uid(self.position.2)),
            None => DeliveryId::from_slice(&self.row.delivery_id).unwrap_or_default(),
        }
    }

    pub(super) fn into_row(mut self) -> MessageRow {
        if self.arrival.is_some() {
            self.row.delivery_id = Bytes::copy_from_slice(&self.id().0);
        }
        self.row
    }

    fn of_record(([queue, sequence], value): Record<2, [u64; FIELDS]>) -> Self {
        let [target, bus, high, low, number, bytes, archive, minute, enqueued_ms, due_ms, received, first_ms] = value;
        let (body, received) = (Some(BodyRef { number, bytes, archive, minute }), received as u32);
        let row = MessageRow { bus, body, enqueued_ms, due_ms, received, kind: KIND_EVENT, ..MessageRow::default() };
        let arrival = Some(ArrivalId((u128::from(high) << 64 | u128::from(low)).to_be_bytes()));
        Self { position: (queue, sequence, target), row: MessageRow { first_received_ms: first_ms, ..row }, arrival }
    }

    fn to_record(&self, arrival: ArrivalId) -> [u64; FIELDS] {
        let MessageRow { bus, enqueued_ms, due_ms, received, first_received_ms: first_ms, .. } = self.row;
        let BodyRef { number, bytes, archive, minute } = self.row.body.unwrap_or_default();
        let (target, [high, low]) = (self.position.2, rows::halves(arrival.0));
        [target, bus, high, low, number, bytes, archive, minute, enqueued_ms, due_ms, received.into(), first_ms]
    }
}

pub(super) fn get(ctx: &mut ShardApplyContext<'_, '_>, position: Position) -> Result<Option<Message>, Error> {
    find(ctx.overlay, &mut ctx.message_pages, position)
}

/// Like [`get`], outside an entry.
pub(super) fn read(read: &dyn Read, position: Position) -> Result<Option<Message>, Error> {
    find(read, &mut MessagePages::new(Table::MessagePages), position)
}

fn find(read: &dyn Read, pages: &mut MessagePages, position: Position) -> Result<Option<Message>, Error> {
    let (queue, sequence, target) = position;
    if let Some(value) = pages.get(read, [queue, sequence])?.filter(|[of_target, ..]| *of_target == target) {
        return Ok(Some(Message::of_record(([queue, sequence], value))));
    }
    Ok(rows::fetch(read, &rows::message(queue, sequence, target))?.map(|row| Message { position, row, arrival: None }))
}

/// Stores a new message in rows. Its queue must not have a tombstone.
pub(super) fn add(ctx: &mut ShardApplyContext<'_, '_>, (queue, sequence, target): Position, row: &MessageRow) {
    // INVARIANT SH-4: a message has exactly one index entry, at its due time.
    ctx.put(rows::message(queue, sequence, target), row);
    ctx.mark(rows::visible(queue, row.due_ms, sequence, target));
    ctx.effect(Effect::MessagesVisible { queue: Uid(queue), at_ms: row.due_ms });
}

/// Like [`add`], for the message of a direct target.
pub(super) fn add_direct(
    ctx: &mut ShardApplyContext<'_, '_>,
    position: Position,
    (event, body): (&Event, Option<BodyRef>),
) -> Result<Message, Error> {
    let ((queue, sequence, target), now_ms) = (position, ctx.meta.time_ms);
    let is_paged = body.is_some() && ctx.message_pages.get(ctx.overlay, [queue, sequence])?.is_none();
    let arrival = ArrivalId::from_slice(&event.arrival_id).filter(|_| is_paged);
    let row = match arrival {
        Some(_) => MessageRow { bus: event.bus, body, enqueued_ms: now_ms, due_ms: now_ms, ..MessageRow::default() },
        None => ctx.message(event, body, target)?,
    };
    let message = Message { position, row, arrival };
    put(ctx, &message)?;
    Ok(message)
}

fn put(ctx: &mut ShardApplyContext<'_, '_>, message: &Message) -> Result<(), Error> {
    let ((queue, sequence, target), due_ms) = (message.position, message.row.due_ms);
    let Some(arrival) = message.arrival else {
        add(ctx, message.position, &message.row);
        return Ok(());
    };
    ctx.message_pages.set(ctx.overlay, [queue, sequence], Some(message.to_record(arrival)))?;
    ctx.effect(Effect::MessagesVisible { queue: Uid(queue), at_ms: due_ms });
    ctx.visible_pages.set(ctx.overlay, [queue, due_ms, sequence], Some([target]))
}

/// Stores a message's new due time, and its receive count.
pub(super) fn set_due(ctx: &mut ShardApplyContext<'_, '_>, message: &mut Message, due_ms: u64) -> Result<(), Error> {
    delete_from_index(ctx, message)?;
    message.row.due_ms = due_ms;
    put(ctx, message)
}

/// Stores the error of a message's last failure.
pub(super) fn set_error(ctx: &mut ShardApplyContext<'_, '_>, message: Message, error: &str) -> Result<Message, Error> {
    delete(ctx, &message)?;
    let position = message.position;
    let row = MessageRow { last_error: error.to_owned(), ..message.into_row() };
    add(ctx, position, &row);
    Ok(Message { position, row, arrival: None })
}

/// Deletes a message, but not its body.
pub(super) fn delete(ctx: &mut ShardApplyContext<'_, '_>, message: &Message) -> Result<(), Error> {
    let (queue, sequence, target) = message.position;
    match message.arrival {
        Some(_) => ctx.message_pages.set(ctx.overlay, [queue, sequence], None)?,
        None => ctx.delete(rows::message(queue, sequence, target)),
    }
    delete_from_index(ctx, message)
}

fn delete_from_index(ctx: &mut ShardApplyContext<'_, '_>, message: &Message) -> Result<(), Error> {
    let ((queue, sequence, target), due_ms) = (message.position, message.row.due_ms);
    match message.arrival {
        Some(_) => ctx.visible_pages.set(ctx.overlay, [queue, due_ms, sequence], None)?,
        None => ctx.delete(rows::visible(queue, due_ms, sequence, target)),
    }
    Ok(())
}

/// Returns the rows that the messages in pages would have in a range of `Messages`.
pub(super) fn scan_pages(read: &dyn Read, range: &Range, limit_rows: usize) -> Result<Vec<(Key, Bytes)>, Error> {
    let records = pages::scan(read, &Range { table: Table::MessagePages, ..range.clone() }, limit_rows)?;
    let row = |message: Message| {
        let (queue, sequence, target) = message.position;
        (rows::message(queue, sequence, target), codec::encode(&message.into_row()))
    };
    Ok(records.into_iter().map(Message::of_record).map(row).collect())
}

/// Like [`scan_pages`], for a range of `Visible`.
pub(super) fn scan_index_pages(read: &dyn Read, range: &Range, limit_rows: usize) -> Result<Vec<(Key, Bytes)>, Error> {
    let records = pages::scan(read, &Range { table: Table::VisiblePages, ..range.clone() }, limit_rows)?;
    let key =
        |([queue, due_ms, sequence], [target]): Record<3, [u64; 1]>| rows::visible(queue, due_ms, sequence, target);
    Ok(records.into_iter().map(|record| (key(record), Bytes::new())).collect())
}

/// Returns the messages that a stored row holds, whatever its table.
pub(super) fn in_row(key: &Key, row: &Bytes) -> Result<Vec<MessageRow>, Error> {
    Ok(match key.table {
        Table::Messages => vec![codec::decode(row)?],
        Table::MessagePages => {
            pages::records(key, row)?.into_iter().map(|it| Message::of_record(it).into_row()).collect()
        }
        _ => Vec::new(),
    })
}

/// Returns the number of messages that a stored row holds, whatever its table. A corrupt page holds none.
#[must_use]
pub fn count_in_row(key: &Key, row: &Bytes) -> usize {
    match key.table {
        Table::MessagePages => pages::records::<2, [u64; FIELDS]>(key, row).map_or(0, |records| records.len()),
        table => usize::from(table == Table::Messages),
    }
}
