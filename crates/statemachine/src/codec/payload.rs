//! The plaintext inside an encrypted frame: the body and its metadata.

use std::fmt;

use bytes::Bytes;
use prost::Message;

/// A frame's plaintext, encoded with [`encode`](crate::codec::encode). State machines never read it.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct Payload {
    /// The event as JSON, or the result of an input transformation.
    #[prost(bytes = "bytes", tag = "1")]
    pub body: Bytes,
    /// The event's trace header, or empty. Queues expose it as `AWSTraceHeader`.
    #[prost(string, tag = "2")]
    pub trace_header: String,
    /// Attributes of a message that was sent directly to a queue. Since feature level 1.
    #[prost(message, repeated, tag = "3")]
    pub attributes: Vec<MessageAttribute>,
}

/// Prints only the size, so that payloads never reach a log.
impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Payload({} bytes)", self.body.len())
    }
}

/// A typed attribute of a queue message.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct MessageAttribute {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// `String`, `Number` or `Binary`, with an optional label.
    #[prost(string, tag = "2")]
    pub data_type: String,
    /// The value; UTF-8 unless the type is `Binary`.
    #[prost(bytes = "bytes", tag = "3")]
    pub value: Bytes,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{decode, encode};

    #[test]
    fn payload_round_trips_and_is_redacted() {
        let payload =
            Payload { body: Bytes::from_static(b"{}"), trace_header: "Root=1-5e".to_owned(), attributes: Vec::new() };
        assert_eq!(decode::<Payload>(&encode(&payload)), Ok(payload.clone()));
        assert_eq!(format!("{payload:?}"), "Payload(2 bytes)");
    }
}
