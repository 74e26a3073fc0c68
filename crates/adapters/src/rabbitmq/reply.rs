//! Splits the input into the frames of AMQP 0-9-1, and decodes those that a publisher receives.

use bytes::{Buf, BytesMut};

use bascule_targets::adapter::printable;

use crate::wire::Malformed;

/// The types of frame.
pub const METHOD: u8 = 1;
pub const HEADER: u8 = 2;
pub const BODY: u8 = 3;
pub const HEARTBEAT: u8 = 8;
/// The last byte of every frame.
pub const FRAME_END: u8 = 0xce;
/// The size of a frame without its payload.
pub const OVERHEAD_BYTES: usize = 8;
/// The largest frame that is negotiated or read. It is RabbitMQ's default.
pub const FRAME_LIMIT_BYTES: usize = 128 * 1_024;

/// Reply codes of the protocol.
pub const ACCESS_REFUSED: u16 = 403;
pub const NOT_FOUND: u16 = 404;

/// A frame whose last byte is not where its size says.
pub const WRONG_FRAME_SIZE: Malformed = Malformed("a frame has the wrong size");
/// A valid frame at the wrong time.
pub const OUT_OF_ORDER: Malformed = Malformed("a frame came out of order");
const TRUNCATED: Malformed = Malformed("a frame ends too early");

/// Why the server closed something or returned a message.
#[derive(Debug, PartialEq, Eq)]
pub struct Reason {
    pub code: u16,
    /// Fit for an error message.
    pub text: String,
}

/// A frame from the server.
#[derive(Debug, PartialEq, Eq)]
pub enum Reply {
    Start {
        mechanisms: String,
    },
    Tune {
        channel_max: u16,
        frame_max: usize,
    },
    Opened,
    Closed(Reason),
    /// The reason why the server has stopped reading, or `None` when it continues.
    Blocked(Option<String>),
    ChannelOpened,
    ChannelClosed(Reason),
    ExchangeFound,
    ConfirmsSelected,
    Confirm {
        tag: u64,
        is_multiple: bool,
        is_ack: bool,
    },
    /// A message comes back. Its header and body follow.
    Returned(Reason),
    Header {
        message_id: Vec<u8>,
    },
    /// A heartbeat, or part of a returned message's body.
    Ignored,
}

/// A frame that is not decoded yet.
pub struct Frame<'a> {
    pub kind: u8,
    /// 0 is the connection itself.
    pub channel: u16,
    pub payload: &'a [u8],
}

/// Returns the first frame of `input`, if it is complete.
pub fn frame(input: &[u8]) -> Result<Option<Frame<'_>>, Malformed> {
    let mut start = Reader(input);
    let Ok([kind, channel @ .., a, b, c, d]) = start.array::<7>() else { return Ok(None) };
    let size = u32::from_be_bytes([a, b, c, d]) as usize;
    if ![METHOD, HEADER, BODY, HEARTBEAT].contains(&kind) {
        return Err(Malformed("it is not AMQP 0-9-1"));
    }
    if size > FRAME_LIMIT_BYTES {
        return Err(Malformed("a frame is larger than 128 KiB"));
    }
    let Ok(rest) = start.take(size + 1) else { return Ok(None) };
    let payload = rest.strip_suffix(&[FRAME_END]).ok_or(WRONG_FRAME_SIZE)?;
    Ok(Some(Frame { kind, channel: u16::from_be_bytes(channel), payload }))
}

/// Takes one frame off the front of `input`, if it is complete. Returns it with its channel.
pub fn decode(input: &mut BytesMut) -> Result<Option<(u16, Reply)>, Malformed> {
    let Some(Frame { kind, channel, payload }) = frame(input)? else { return Ok(None) };
    let (size, mut payload) = (payload.len(), Reader(payload));
    let reply = match (kind, channel) {
        (METHOD, channel) => method(channel, &mut payload)?,
        (HEADER, 1..) => Reply::Header { message_id: message_id(&mut payload)?.to_vec() },
        (BODY, 1..) | (HEARTBEAT, 0) => Reply::Ignored,
        _ => return Err(Malformed("a frame has the wrong channel")),
    };
    input.advance(size + OVERHEAD_BYTES);
    Ok(Some((channel, reply)))
}

fn method(channel: u16, fields: &mut Reader<'_>) -> Result<Reply, Malformed> {
    Ok(match (channel, fields.u16()?, fields.u16()?) {
        (0, 10, 10) => {
            let (_version, _properties) = (fields.take(2)?, fields.long()?);
            Reply::Start { mechanisms: printable(fields.long()?) }
        }
        (0, 10, 30) => {
            let channel_max = fields.u16()?;
            Reply::Tune { channel_max, frame_max: u32::from_be_bytes(fields.array()?) as usize }
        }
        (0, 10, 41) => Reply::Opened,
        (0, 10, 50) => Reply::Closed(fields.reason()?),
        (0, 10, 60) => Reply::Blocked(Some(printable(fields.short()?))),
        (0, 10, 61) => Reply::Blocked(None),
        (1.., 20, 11) => Reply::ChannelOpened,
        (1.., 20, 40) => Reply::ChannelClosed(fields.reason()?),
        (1.., 40, 11) => Reply::ExchangeFound,
        (1.., 60, 50) => Reply::Returned(fields.reason()?),
        (1.., 60, method @ (80 | 120)) => {
            let (tag, [flags]) = (u64::from_be_bytes(fields.array()?), fields.array::<1>()?);
            Reply::Confirm { tag, is_multiple: flags & 1 == 1, is_ack: method == 80 }
        }
        (1.., 85, 11) => Reply::ConfirmsSelected,
        _ => return Err(Malformed("it is a method that no publisher expects")),
    })
}

/// Skips the properties before `message-id`. A flag for each says whether it is there, the first in the highest bit.
fn message_id<'a>(fields: &mut Reader<'a>) -> Result<&'a [u8], Malformed> {
    let _class_weight_and_size = fields.take(12)?;
    let flags = fields.u16()?;
    for property in (0..=8_u8).filter(|property| flags & (0x8000_u16 >> *property) != 0) {
        match property {
            2 => fields.long()?,
            3 | 4 => fields.take(1)?,
            8 => return fields.short(),
            _ => fields.short()?,
        };
    }
    Ok(&[])
}

/// Reads the fields of a frame, and fails at its end.
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    pub fn take(&mut self, count: usize) -> Result<&'a [u8], Malformed> {
        let (taken, rest) = self.0.split_at_checked(count).ok_or(TRUNCATED)?;
        self.0 = rest;
        Ok(taken)
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        self.take(N)?.try_into().map_err(|_| TRUNCATED)
    }

    pub fn u16(&mut self) -> Result<u16, Malformed> {
        self.array().map(u16::from_be_bytes)
    }

    pub fn short(&mut self) -> Result<&'a [u8], Malformed> {
        let [length] = self.array::<1>()?;
        self.take(usize::from(length))
    }

    pub fn long(&mut self) -> Result<&'a [u8], Malformed> {
        let length = u32::from_be_bytes(self.array()?);
        self.take(length as usize)
    }

    pub fn reason(&mut self) -> Result<Reason, Malformed> {
        Ok(Reason { code: self.u16()?, text: printable(self.short()?) })
    }
}
