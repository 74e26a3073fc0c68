//! The on-disk encoding of a row. The key is encrypted if it contains a name. The value is encrypted if the key is, or
//! if its table requires it.

use bascule_model::uid::GroupId;
use bascule_statemachine::key::Key;
use bascule_statemachine::ports::tables::TableError;
use bytes::Bytes;

use crate::encryption::{CipherError, StorageCipher};
use crate::keys;
use crate::record::{self, BODY_ENCRYPTED, KEY_ENCRYPTED, RecordError};

/// Encodes `row` as the record for the physical key `at`.
///
/// # Errors
/// Fails if no random bytes are available.
pub fn encode(
    cipher: &dyn StorageCipher,
    group: GroupId,
    key: &Key,
    at: &[u8],
    row: &[u8],
) -> Result<Vec<u8>, CipherError> {
    let canonical = key.canonical();
    let context = keys::binding(group, at);
    let mut flags = 0;
    let mut head = None;
    let mut body = None;
    if keys::contains_name(key) {
        // Bind the encrypted key to the physical key, which is all that a scan knows before decrypting.
        flags |= KEY_ENCRYPTED;
        head = Some(cipher.encrypt(&context, &canonical)?);
    }
    if flags & KEY_ENCRYPTED != 0 || !key.table.is_clear() {
        flags |= BODY_ENCRYPTED;
        body = Some(cipher.encrypt(&keys::binding(group, &canonical), row)?);
    }
    let head = record::field(head.as_deref().unwrap_or(&canonical));
    Ok(record::write(&context, flags, &[&head, body.as_deref().unwrap_or(row)]))
}

/// Decodes the key and value of the record at the physical key `at`. A misplaced record counts as damage.
///
/// # Errors
/// Fails with [`TableError::Damaged`] or [`TableError::Newer`].
pub fn decode(cipher: &dyn StorageCipher, group: GroupId, at: &[u8], bytes: &[u8]) -> Result<(Key, Bytes), TableError> {
    let table = at.first().copied().unwrap_or_default();
    let damaged = |why: String| TableError::Damaged { group, table, why };
    let fault = |fault: RecordError| in_table(group, table, fault);
    let context = keys::binding(group, at);
    let (flags, body) = record::read(&context, bytes).map_err(fault)?;
    let (head, row) = record::take_field(body).map_err(fault)?;
    let opened;
    let canonical = if flags & KEY_ENCRYPTED == 0 {
        head
    } else {
        opened = cipher.decrypt(&context, head).map_err(|error| damaged(error.to_string()))?;
        &opened
    };
    let key = keys::parse(canonical).ok_or_else(|| damaged("the key does not parse".into()))?;
    if keys::physical(&key, cipher) != at {
        return Err(damaged("the row is stored under the wrong key".into()));
    }
    let encrypted = keys::contains_name(&key) || !key.table.is_clear();
    if encrypted != (flags & BODY_ENCRYPTED != 0) {
        return Err(damaged("the row's encryption flag does not match its table".into()));
    }
    let row = if encrypted {
        let context = keys::binding(group, canonical);
        Bytes::from(cipher.decrypt(&context, row).map_err(|error| damaged(error.to_string()))?)
    } else {
        Bytes::copy_from_slice(row)
    };
    Ok((key, row))
}

/// Converts a record error to a [`TableError`].
#[must_use]
pub fn in_table(group: GroupId, table: u8, fault: RecordError) -> TableError {
    match fault {
        RecordError::Newer(format) => TableError::Newer { group, table, format },
        other => TableError::Damaged { group, table, why: other.to_string() },
    }
}
