//! Validates decoded messages from other nodes.

use bytes::Bytes;
use prost::Message;

use bascule_model::uid::{GroupId, Uid};

use crate::codec::{self, CodecError};
use crate::limits::ERROR_TEXT_LIMIT_CHARS;

/// Why a message from another node is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidMessage {
    /// This build cannot decode the bytes.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// A required field is missing.
    #[error("the message is missing {what}")]
    Missing {
        /// The missing field.
        what: &'static str,
    },
    /// An enum value is unknown to this build.
    #[error("{what} `{number}` is unknown to this build")]
    Unknown {
        /// The field's name.
        what: &'static str,
        /// The number.
        number: i64,
    },
    /// The command, or a value in it, is from a newer build. Applying it would stop the group.
    #[error("the command requires a newer build")]
    NewerBuild,
    /// An id or hash has the wrong length.
    #[error("{what} has `{bytes}` bytes instead of `{expected}`")]
    Length {
        /// The field's name.
        what: &'static str,
        /// The actual length.
        bytes: usize,
        /// The required length.
        expected: usize,
    },
    /// A count exceeds its limit.
    #[error("too many {what}: {count} (the limit is {limit})")]
    TooMany {
        /// The items being counted.
        what: &'static str,
        /// The count, or the limit plus one if counting stopped early.
        count: u64,
        /// The limit.
        limit: u64,
    },
    /// The response does not match the request.
    #[error("the response does not match the request: {why}")]
    Mismatch {
        /// The mismatch.
        why: &'static str,
    },
}

/// Unwraps a required field.
pub(crate) fn required<T>(what: &'static str, part: Option<T>) -> Result<T, InvalidMessage> {
    part.ok_or(InvalidMessage::Missing { what })
}

/// Checks that a number is not zero.
pub(crate) const fn nonzero(what: &'static str, number: u64) -> Result<u64, InvalidMessage> {
    if number == 0 { Err(InvalidMessage::Missing { what }) } else { Ok(number) }
}

/// Converts a uid, rejecting zero.
pub(crate) fn uid(what: &'static str, uid: u64) -> Result<Uid, InvalidMessage> {
    nonzero(what, uid).map(Uid)
}

/// Converts a shard group id, rejecting zero.
pub(crate) const fn shard_group(group: u32) -> Result<GroupId, InvalidMessage> {
    if group == 0 { Err(InvalidMessage::Missing { what: "its group" }) } else { Ok(GroupId(group)) }
}

/// Checks that a field is exactly 16 bytes long.
pub(crate) fn bytes16(what: &'static str, bytes: &[u8]) -> Result<[u8; 16], InvalidMessage> {
    bytes.try_into().map_err(|_| InvalidMessage::Length { what, bytes: bytes.len(), expected: 16 })
}

/// Checks that `count` does not exceed `limit`.
pub(crate) fn check_limit(what: &'static str, count: u64, limit: u64) -> Result<(), InvalidMessage> {
    if count > limit { Err(InvalidMessage::TooMany { what, count, limit }) } else { Ok(()) }
}

/// Converts a byte count to `usize`.
pub(crate) fn bytes_count(what: &'static str, count: u64) -> Result<usize, InvalidMessage> {
    usize::try_from(count).map_err(|_| InvalidMessage::TooMany { what, count, limit: usize::MAX as u64 })
}

/// Truncates an error text to the length allowed between nodes.
pub(crate) fn truncate_reason(text: &str) -> String {
    text.chars().take(ERROR_TEXT_LIMIT_CHARS).collect()
}

/// Checks that a text is no longer than [`truncate_reason`] allows.
pub(crate) fn check_reason(text: String) -> Result<String, InvalidMessage> {
    check_limit("characters in an error text", text.chars().count() as u64, ERROR_TEXT_LIMIT_CHARS as u64)?;
    Ok(text)
}

/// Reads a message of at most `limit_bytes`.
pub(crate) fn read<M: Message + Default>(bytes: &Bytes, limit_bytes: usize) -> Result<M, InvalidMessage> {
    check_limit("bytes in a message", bytes.len() as u64, limit_bytes as u64)?;
    Ok(codec::decode_foreign(bytes)?)
}

/// Decodes a message whose only field, number 1, is a list of messages. Counts the items before allocating, because an
/// empty one takes two bytes on the wire but a hundred in memory.
pub(crate) fn read_list<M: Message + Default>(
    what: &'static str,
    bytes: &Bytes,
    limit_bytes: usize,
    limit_count: usize,
) -> Result<M, InvalidMessage> {
    /// The protobuf key of length-delimited field 1.
    const ITEM: u8 = 1 << 3 | 2;
    check_limit("bytes in a message", bytes.len() as u64, limit_bytes as u64)?;
    let malformed = |why: &str| InvalidMessage::Codec(CodecError::Malformed(why.to_owned()));
    let mut rest = bytes.get(1..).unwrap_or_default();
    let mut count = 0;
    while let Some((key, behind)) = rest.split_first() {
        if *key != ITEM {
            return Err(CodecError::NotCanonical.into());
        }
        rest = behind;
        let length = prost::decode_length_delimiter(&mut rest).map_err(|error| malformed(&error.to_string()))?;
        rest = rest.get(length..).ok_or_else(|| malformed("an item is longer than the message"))?;
        count += 1;
        check_limit(what, count, limit_count as u64)?;
    }
    Ok(codec::decode_foreign(bytes)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::shard::{Command, Commands};

    #[test]
    fn lists_are_counted_before_they_are_read() {
        let list = |count| codec::encode(&Commands { commands: vec![Command::default(); count] });
        let read = |bytes: &Bytes| read_list::<Commands>("commands", bytes, 9, 3).map(|list| list.commands.len());
        assert_eq!(read(&list(0)), Ok(0));
        assert_eq!(read(&list(3)), Ok(3));
        assert_eq!(read(&list(4)), Err(InvalidMessage::TooMany { what: "commands", count: 4, limit: 3 }));
        assert_eq!(read(&list(5)), Err(InvalidMessage::TooMany { what: "bytes in a message", count: 11, limit: 9 }));
        let bytes = |bytes: &'static [u8]| read(&Bytes::from_static(bytes));
        assert_eq!(bytes(&[]), Err(CodecError::Empty.into()));
        assert_eq!(bytes(&[9]), Err(CodecError::Newer(9).into()));
        assert_eq!(bytes(&[1, 0x12, 0]), Err(CodecError::NotCanonical.into()));
        assert!(matches!(bytes(&[1, 0x0a]), Err(InvalidMessage::Codec(CodecError::Malformed(_)))));
        assert!(matches!(bytes(&[1, 0x0a, 1]), Err(InvalidMessage::Codec(CodecError::Malformed(_)))));
        assert!(matches!(bytes(&[1, 0x0a, 0xff, 0xff, 3]), Err(InvalidMessage::Codec(CodecError::Malformed(_)))));
        // A length with a non-minimal encoding.
        assert_eq!(bytes(&[1, 0x0a, 0x80, 0]), Err(CodecError::NotCanonical.into()));
    }

    #[test]
    fn reasons_are_truncated_at_character_boundaries() {
        let long = "ß".repeat(ERROR_TEXT_LIMIT_CHARS + 1);
        assert_eq!(truncate_reason(&long), "ß".repeat(ERROR_TEXT_LIMIT_CHARS));
        assert_eq!(check_reason(truncate_reason(&long)), Ok(truncate_reason(&long)));
        assert!(matches!(check_reason(long), Err(InvalidMessage::TooMany { .. })));
    }
}
