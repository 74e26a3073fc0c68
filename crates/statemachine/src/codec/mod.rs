//! The canonical encoding of commands and rows: a version byte, then a hand-written prost message without maps or
//! floats.
//!
//! In: the messages defined in this module.
//! Out: bytes that are identical on every replica, and decoded messages.
//! Never: openraft's types, or reused field numbers.

pub mod archive_query;
pub mod control;
#[cfg(test)]
mod foreign_input_tests;
pub mod frame;
pub mod payload;
pub mod propose;
pub mod query;
pub mod replay;
pub mod shard;
pub mod starter;
pub mod validate;

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;

/// The version that this build writes.
pub const VERSION: u8 = 1;

/// An error in decoding a record.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The input is empty.
    #[error("the record is empty")]
    Empty,
    /// A newer build wrote the record.
    #[error("the record has version {0}, newer than this build's {VERSION}")]
    Newer(u8),
    /// The bytes do not parse.
    #[error("cannot parse the record: {0}")]
    Malformed(String),
    /// The record parses but re-encodes differently, because of an unknown field or a different encoder.
    #[error("the record is not in canonical form")]
    NotCanonical,
}

/// Encodes the version byte followed by the message.
#[must_use]
pub fn encode<M: Message>(message: &M) -> Bytes {
    let mut bytes = BytesMut::with_capacity(1 + message.encoded_len());
    bytes.put_u8(VERSION);
    // `BytesMut` grows as needed, so this cannot fail.
    message.encode_raw(&mut bytes);
    bytes.freeze()
}

/// An empty message, whose presence is its only information.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Blank {}

/// Returns a message's encoded size, without its key and length prefix.
#[must_use]
pub fn size<M: Message>(message: &M) -> usize {
    message.encoded_len()
}

/// Decodes the output of [`encode`]. Rejects unknown fields, which show up as a length difference because prost drops
/// them.
///
/// # Errors
/// Fails if the record is empty, malformed, not canonical or from a newer build.
pub fn decode<M: Message + Default>(bytes: &Bytes) -> Result<M, CodecError> {
    decode_into(M::default(), bytes)
}

/// Like [`decode`], into an empty `message` whose lists may have room already.
pub(crate) fn decode_into<M: Message>(mut message: M, bytes: &Bytes) -> Result<M, CodecError> {
    let Some(&version) = bytes.first() else {
        return Err(CodecError::Empty);
    };
    if version != VERSION {
        return Err(CodecError::Newer(version));
    }
    message.merge(bytes.slice(1..)).map_err(|error| CodecError::Malformed(error.to_string()))?;
    if message.encoded_len() != bytes.len() - 1 {
        return Err(CodecError::NotCanonical);
    }
    Ok(message)
}

/// Decodes bytes from another node, then re-encodes and compares them. A length check alone would miss reordered fields
/// or padded numbers. Local rows skip this extra cost.
///
/// # Errors
/// Fails if the record is empty, malformed, not canonical or from a newer build.
pub fn decode_foreign<M: Message + Default>(bytes: &Bytes) -> Result<M, CodecError> {
    let message = decode(bytes)?;
    if encode(&message) != bytes { Err(CodecError::NotCanonical) } else { Ok(message) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::shard::Stamp;

    #[test]
    fn invalid_encodings_are_rejected() {
        let stamp = Stamp { control_index: 9, rules: [1, 2].into(), ..Stamp::default() };
        let bytes = encode(&stamp);
        assert_eq!(decode::<Stamp>(&bytes), Ok(stamp));
        let with = |change: fn(&mut Vec<u8>)| {
            let mut other = bytes.to_vec();
            change(&mut other);
            decode::<Stamp>(&Bytes::from(other))
        };
        assert_eq!(with(Vec::clear), Err(CodecError::Empty));
        assert_eq!(with(|b| b[0] = 9), Err(CodecError::Newer(9)));
        // Append field 1000, a varint that `Stamp` does not have.
        assert_eq!(with(|b| b.extend([0xc0, 0x3e, 1])), Err(CodecError::NotCanonical));
        assert!(matches!(with(|b| b.truncate(4)), Err(CodecError::Malformed(_))));
    }
    #[test]
    fn reordered_fields_from_a_peer_are_rejected() {
        let receipt = crate::codec::shard::Receipt { queue: 1, sequence: 2, ..Default::default() };
        assert_eq!(decode_foreign(&encode(&receipt)), Ok(receipt));
        // Swap the fields, which changes neither the length nor the meaning.
        let swapped = Bytes::from_static(&[VERSION, 0x10, 2, 0x08, 1]);
        assert_eq!(decode(&swapped), Ok(receipt));
        assert_eq!(decode_foreign::<crate::codec::shard::Receipt>(&swapped), Err(CodecError::NotCanonical));
    }
}
