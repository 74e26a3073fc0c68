//! Decodes what NATS sends to a consumer, and reads past messages that are too large.

use bytes::{Buf, Bytes, BytesMut};

use bascule_targets::source::RECORD_LIMIT_BYTES;

use crate::nats::codec::{self, Head, INVALID_SIZE, Reply};
use crate::wire::Malformed;

/// JetStream stores at most 64 KiB of headers, and adds a few of its own.
pub const HEADERS_LIMIT_BYTES: usize = 128 * 1_024;

#[derive(Debug, PartialEq, Eq)]
pub enum Incoming {
    /// The content is `None` if the message is too large.
    Message(Head, Option<Parts>),
    Other(Reply),
}

/// The content of a message. It is a copy, because a slice would keep a whole read buffer alive.
#[derive(Debug, PartialEq, Eq)]
pub struct Parts {
    pub headers: String,
    pub payload: Bytes,
}

#[derive(Default)]
pub struct Decoder {
    /// A message that is too large, and how many of its bytes are still to come.
    skipping: Option<(Head, usize)>,
}

impl Decoder {
    /// Takes one message or line off the front of `input`, if it is complete.
    pub fn decode(&mut self, input: &mut BytesMut) -> Result<Option<Incoming>, Malformed> {
        if self.skipping.is_none() {
            let Some((line, start)) = codec::line(input)? else { return Ok(None) };
            let Some(head) = Head::parse(&line)? else { return Ok(codec::decode(input)?.map(Incoming::Other)) };
            if head.header_bytes <= HEADERS_LIMIT_BYTES && head.payload_bytes() <= RECORD_LIMIT_BYTES {
                let Some(content) = head.content(&input[start..])? else { return Ok(None) };
                let (headers, payload) = content.split_at(head.header_bytes);
                let parts = Parts {
                    headers: String::from_utf8_lossy(headers).into(),
                    payload: Bytes::copy_from_slice(payload),
                };
                input.advance(start + head.total_bytes + 2);
                return Ok(Some(Incoming::Message(head, Some(parts))));
            }
            input.advance(start);
            let left = head.total_bytes;
            self.skipping = Some((head, left));
        }
        self.skip(input)
    }

    fn skip(&mut self, input: &mut BytesMut) -> Result<Option<Incoming>, Malformed> {
        let Some((_, left)) = &mut self.skipping else { return Ok(None) };
        let count = input.len().min(*left);
        input.advance(count);
        *left -= count;
        match input.get(..2) {
            None => Ok(None),
            Some(b"\r\n") => {
                input.advance(2);
                Ok(self.skipping.take().map(|(head, _)| Incoming::Message(head, None)))
            }
            Some(_) => Err(INVALID_SIZE),
        }
    }
}
