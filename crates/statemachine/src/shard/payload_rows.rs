//! Decodes the rows that hold an encrypted payload, for readers that go through all rows of a group.

use bytes::Bytes;

use crate::codec;
use crate::codec::shard::DeadLetterRow;
use crate::key::Key;
use crate::ports::tables::Read;
use crate::shard::archive_read::ArchivedEvent;
use crate::shard::read::{stored_event, stored_message};
use crate::shard::stored::{StoredEvent, StoredMessage};
use crate::shard::{Error, event_rows, messages};
use crate::table_ids::Table;

/// A row with an encrypted payload.
#[derive(Debug, Clone, PartialEq)]
pub enum StoredPayload {
    /// An event that is kept for delivery.
    Event(StoredEvent),
    /// An event in an archive.
    Archived(ArchivedEvent),
    /// A queue message or dead letter.
    Message(StoredMessage),
}

/// Returns the payloads in a row of any table. A body is taken from `read`, once for each reference to it.
///
/// # Errors
/// Fails if the row is corrupt.
pub fn decode<'a>(
    read: &'a dyn Read,
    key: &Key,
    row: &Bytes,
) -> Result<impl Iterator<Item = Result<StoredPayload, Error>> + use<'a>, Error> {
    let (mut archived_event, mut messages) = (None, messages::in_row(key, row)?);
    match key.table {
        Table::ArchiveEvents => {
            let archived = ArchivedEvent::from_row(key.numbers().last().unwrap_or_default(), codec::decode(row)?);
            let archived = archived.ok_or(Error::Inconsistent { table: key.table, invariant: "SH-14" })?;
            archived_event = Some(StoredPayload::Archived(archived));
        }
        Table::DeadLetters => messages.push(codec::decode::<DeadLetterRow>(row)?.message.unwrap_or_default()),
        _ => {}
    }
    let messages = messages.into_iter().map(|row| stored_message(read, row).map(StoredPayload::Message));
    let events = event_rows::in_row(key, row)?.into_iter();
    let events = events.map(|row| stored_event(read, codec::decode(&row)?).map(StoredPayload::Event));
    Ok(archived_event.map(Ok).into_iter().chain(events).chain(messages))
}
