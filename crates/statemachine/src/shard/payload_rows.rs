//! Decodes the rows that hold an encrypted payload, for readers that go through all rows of a group.

use bytes::Bytes;

use crate::codec;
use crate::codec::shard::DeadLetterRow;
use crate::key::Key;
use crate::shard::Error;
use crate::shard::archive_read::ArchivedEvent;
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

/// Decodes a row, or returns `None` if its table holds no payloads.
///
/// # Errors
/// Fails if the row is corrupt.
pub fn decode(key: &Key, row: &Bytes) -> Result<Option<StoredPayload>, Error> {
    Ok(Some(match key.table {
        Table::Events => {
            let event = StoredEvent::from_row(codec::decode(row)?);
            StoredPayload::Event(event.ok_or(Error::Inconsistent { table: key.table, invariant: "SH-7" })?)
        }
        Table::ArchiveEvents => {
            let event = ArchivedEvent::from_row(key.numbers().last().unwrap_or_default(), codec::decode(row)?);
            StoredPayload::Archived(event.ok_or(Error::Inconsistent { table: key.table, invariant: "SH-14" })?)
        }
        Table::Messages => StoredPayload::Message(StoredMessage(codec::decode(row)?)),
        Table::DeadLetters => {
            StoredPayload::Message(StoredMessage(codec::decode::<DeadLetterRow>(row)?.message.unwrap_or_default()))
        }
        _ => return Ok(None),
    }))
}
