//! Decodes the rows that hold an encrypted payload, for readers that go through all rows of a group.

use bytes::Bytes;

use crate::codec;
use crate::codec::shard::DeadLetterRow;
use crate::key::Key;
use crate::ports::tables::Read;
use crate::shard::Error;
use crate::shard::archive_read::ArchivedEvent;
use crate::shard::read::{stored_event, stored_message};
use crate::shard::stored::{StoredEvent, StoredMessage};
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

/// Decodes a row, or returns `None` if its table holds no payloads. A body is taken from `read`, once for each row
/// that refers to it.
///
/// # Errors
/// Fails if the row is corrupt.
pub fn decode(read: &dyn Read, key: &Key, row: &Bytes) -> Result<Option<StoredPayload>, Error> {
    Ok(Some(match key.table {
        Table::Events => StoredPayload::Event(stored_event(read, codec::decode(row)?)?),
        Table::ArchiveEvents => {
            let event = ArchivedEvent::from_row(key.numbers().last().unwrap_or_default(), codec::decode(row)?);
            StoredPayload::Archived(event.ok_or(Error::Inconsistent { table: key.table, invariant: "SH-14" })?)
        }
        Table::Messages => StoredPayload::Message(stored_message(read, codec::decode(row)?)?),
        Table::DeadLetters => StoredPayload::Message(stored_message(
            read,
            codec::decode::<DeadLetterRow>(row)?.message.unwrap_or_default(),
        )?),
        _ => return Ok(None),
    }))
}
