//! Decodes the frames that a consumer receives, joins those of a message, and reads past what is too large.

use bytes::{Buf, BytesMut};

use bascule_targets::source::RECORD_LIMIT_BYTES;

use crate::rabbitmq::reply::{
    self, BODY, FRAME_END, FRAME_LIMIT_BYTES, Frame, HEADER, HEARTBEAT, METHOD, OUT_OF_ORDER, OVERHEAD_BYTES, Reader,
    Reason, WRONG_FRAME_SIZE,
};
use crate::wire::Malformed;

/// The start of a header frame: the type, channel and size of the frame, and the class, weight and size of the body.
const HEADER_START_BYTES: usize = 19;

#[derive(Debug, PartialEq, Eq)]
pub enum Incoming {
    Delivery(Delivery),
    /// The number of the queue's messages that no consumer has.
    Counted(u32),
    /// The server has ended the subscription.
    Cancelled,
    ChannelClosed(Reason),
    Closed(Reason),
    /// The answer to the consumer's own close.
    CloseAccepted,
}

/// A message.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Delivery {
    pub tag: u64,
    pub is_redelivered: bool,
    /// With their flags. `None` if they are too large.
    pub properties: Option<Vec<u8>>,
    pub body_bytes: u64,
    /// `None` if the message is too large.
    pub body: Option<Vec<u8>>,
}

#[derive(Default)]
pub struct Decoder {
    /// The message whose frames are arriving.
    partial: Option<Delivery>,
    /// What is missing of its body. `None` before its header.
    missing_bytes: Option<u64>,
    /// What is still to come of a header frame that is too large, without its last byte.
    skipping_bytes: Option<usize>,
}

impl Decoder {
    /// Takes frames off the front of `input`, until they have a meaning or none is complete.
    pub fn decode(&mut self, input: &mut BytesMut) -> Result<Option<Incoming>, Malformed> {
        loop {
            if !self.skip(input)? {
                return Ok(None);
            }
            if self.missing_bytes.take_if(|missing| *missing == 0).is_some() {
                return Ok(self.partial.take().map(Incoming::Delivery));
            }
            // A header is never split, so it can be larger than the frame size that was agreed.
            if let [HEADER, _, _, a, b, c, d, ..] = input[..]
                && let size = u32::from_be_bytes([a, b, c, d]) as usize
                && size > FRAME_LIMIT_BYTES
            {
                let Some(start) = input.get(OVERHEAD_BYTES - 1..HEADER_START_BYTES) else { return Ok(None) };
                self.on_header(Reader(start), false)?;
                input.advance(OVERHEAD_BYTES - 1);
                self.skipping_bytes = Some(size);
                continue;
            }
            let Some(frame) = reply::frame(input)? else { return Ok(None) };
            let (size, incoming) = (frame.payload.len(), self.on_frame(&frame)?);
            input.advance(size + OVERHEAD_BYTES);
            if incoming.is_some() {
                return Ok(incoming);
            }
        }
    }

    /// Returns whether the input begins with a new frame.
    fn skip(&mut self, input: &mut BytesMut) -> Result<bool, Malformed> {
        let Some(left) = &mut self.skipping_bytes else { return Ok(true) };
        let count = input.len().min(*left);
        input.advance(count);
        *left -= count;
        match input.try_get_u8() {
            Ok(FRAME_END) => self.skipping_bytes = None,
            Ok(_) => return Err(WRONG_FRAME_SIZE),
            Err(_) => {}
        }
        Ok(self.skipping_bytes.is_none())
    }

    fn on_frame(&mut self, frame: &Frame<'_>) -> Result<Option<Incoming>, Malformed> {
        match (frame.kind, frame.channel) {
            (METHOD, channel @ 0..=1) => return self.on_method(channel, Reader(frame.payload)),
            (HEADER, 1) => self.on_header(Reader(frame.payload), true)?,
            (BODY, 1) => {
                let missing = self.missing_bytes.ok_or(OUT_OF_ORDER)?.checked_sub(frame.payload.len() as u64);
                self.missing_bytes = Some(missing.ok_or(Malformed("a body is larger than its header says"))?);
                if let Some(Delivery { body: Some(body), .. }) = &mut self.partial {
                    body.extend_from_slice(frame.payload);
                }
            }
            (HEARTBEAT, 0) => {}
            _ => return Err(Malformed("a frame has the wrong channel")),
        }
        Ok(None)
    }

    fn on_method(&mut self, channel: u16, mut fields: Reader<'_>) -> Result<Option<Incoming>, Malformed> {
        Ok(match (channel, fields.u16()?, fields.u16()?) {
            (0, 10, 50) => Some(Incoming::Closed(fields.reason()?)),
            (0, 10, 51) => Some(Incoming::CloseAccepted),
            (1, 20, 40) => Some(Incoming::ChannelClosed(fields.reason()?)),
            (1, ..) if self.partial.is_some() => return Err(OUT_OF_ORDER),
            // Only publishers are blocked. The others accept `channel.open`, `basic.qos` and `basic.consume`.
            (0, 10, 60 | 61) | (1, 20 | 60, 11) | (1, 60, 21) => None,
            (1, 50, 11) => {
                let _queue = fields.short()?;
                Some(Incoming::Counted(u32::from_be_bytes(fields.array()?)))
            }
            (1, 60, 30) => Some(Incoming::Cancelled),
            (1, 60, 60) => {
                let _consumer_tag = fields.short()?;
                let (tag, [flags]) = (u64::from_be_bytes(fields.array()?), fields.array::<1>()?);
                self.partial = Some(Delivery { tag, is_redelivered: flags & 1 == 1, ..Delivery::default() });
                None
            }
            _ => return Err(Malformed("it is a method that no consumer expects")),
        })
    }

    fn on_header(&mut self, mut fields: Reader<'_>, is_whole: bool) -> Result<(), Malformed> {
        let delivery = self.partial.as_mut().filter(|_| self.missing_bytes.is_none()).ok_or(OUT_OF_ORDER)?;
        let _class_and_weight = fields.take(4)?;
        delivery.body_bytes = u64::from_be_bytes(fields.array()?);
        delivery.properties = is_whole.then(|| fields.0.to_vec());
        let size = usize::try_from(delivery.body_bytes).ok().filter(|size| is_whole && *size <= RECORD_LIMIT_BYTES);
        (delivery.body, self.missing_bytes) = (size.map(Vec::with_capacity), Some(delivery.body_bytes));
        Ok(())
    }
}
