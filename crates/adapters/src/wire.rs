//! A connection to a broker that writes while it reads, and reads only a limited amount for each request.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};

use bascule_egress::Failure;
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::AttemptOutcome;

/// How much a broker may send in reply to a request, besides a copy of the request.
const REPLY_LIMIT_BYTES: usize = 1_024 * 1_024;
/// The space that is reserved for one read.
const READ_BYTES: usize = 8 * 1_024;
/// The same for a consumer, which gets many messages at once.
const CONSUMER_READ_BYTES: usize = 64 * 1_024;

/// Bytes that are not a valid reply, with the reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Malformed(pub &'static str);

impl From<Malformed> for AttemptOutcome {
    fn from(Malformed(why): Malformed) -> Self {
        let message = format!("the server's reply is invalid: {why}. Check the address and the TLS settings");
        Self::failed(DeadLetterCode::ErrorFromTarget, message)
    }
}

/// Takes one complete reply off the front of the buffer, if there is one. It must fail if the reply is too large.
pub type Decode<T> = fn(&mut BytesMut) -> Result<Option<T>, Malformed>;

/// Why [`Wire::transfer`] has ended.
pub enum Transferred {
    Read,
    Flushed,
}

/// A stream with a buffer for each direction.
pub struct Wire<S> {
    stream: S,
    input: BytesMut,
    /// What is still to be written. It is written during [`Self::next`].
    pub output: BytesMut,
    allowed_bytes: usize,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Wire<S> {
    /// Wraps a new connection.
    pub fn new(stream: S) -> Self {
        Self { stream, input: BytesMut::new(), output: BytesMut::new(), allowed_bytes: REPLY_LIMIT_BYTES }
    }

    /// Returns the stream. Unread input is dropped, so that plain text cannot pass for a reply sent over TLS.
    pub fn into_stream(self) -> S {
        self.stream
    }

    /// Adds a request to the output, which raises the limit on reading.
    pub fn request(&mut self, write: impl FnOnce(&mut BytesMut)) {
        let before = self.output.len();
        write(&mut self.output);
        self.allowed_bytes = self.allowed_bytes.max(REPLY_LIMIT_BYTES).saturating_add(self.output.len() - before);
    }

    /// Raises the limit on reading to at least `bytes`, for a source whose records are larger than its requests.
    pub fn allow(&mut self, bytes: usize) {
        self.allowed_bytes = self.allowed_bytes.max(bytes);
    }

    /// Returns the next reply. Writing continues meanwhile: a broker may stop reading until its replies are read.
    /// Cancelling it loses nothing.
    pub async fn next<T>(&mut self, decode: Decode<T>) -> Result<T, AttemptOutcome> {
        loop {
            if let Some(reply) = decode(&mut self.input)? {
                return Ok(reply);
            }
            let count = poll_fn(|context| self.poll_read(context)).await.map_err(Failure::from)?;
            if count == 0 {
                return Err(Failure::Connection("the server closed the connection".to_owned()).into());
            }
            self.allowed_bytes = self.allowed_bytes.checked_sub(count).ok_or(Malformed("it does not end"))?;
        }
    }

    /// The unread input, and the output.
    pub fn buffers(&mut self) -> (&mut BytesMut, &mut BytesMut) {
        (&mut self.input, &mut self.output)
    }

    /// Writes until some input has come, or until all is written. It is for a consumer, whose input has no end, so the
    /// caller must take the input or fail. Cancelling it loses nothing.
    pub async fn transfer(&mut self, may_read: bool, until_flushed: bool) -> Result<Transferred, Failure> {
        poll_fn(|context| {
            match self.poll_write(context) {
                Poll::Ready(Ok(())) if until_flushed => return Poll::Ready(Ok(Transferred::Flushed)),
                Poll::Ready(Err(error)) if !may_read => return Poll::Ready(Err(error.into())),
                _ if !may_read => return Poll::Pending,
                _ => self.input.reserve(CONSUMER_READ_BYTES),
            }
            Poll::Ready(match ready!(pin!(self.stream.read_buf(&mut self.input)).poll(context))? {
                0 => Err(Failure::Connection("the server closed the connection".to_owned())),
                _ => Ok(Transferred::Read),
            })
        })
        .await
    }

    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        // After a failed write, the input may still say why the server closed the connection. If not, the read fails.
        let _ = self.poll_write(context);
        self.input.reserve(READ_BYTES);
        pin!(self.stream.read_buf(&mut self.input)).poll(context)
    }

    fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.output.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, &self.output))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.output.advance(count),
            }
        }
        // An idle connection should not keep the memory of its largest batch.
        self.output = BytesMut::new();
        Pin::new(&mut self.stream).poll_flush(context)
    }
}

/// Checks a decoder with seeded mutations of valid input: it must not panic, and must decode the same replies however
/// the input is split.
#[cfg(test)]
pub fn check_mutations<T: PartialEq + std::fmt::Debug>(valid: &[u8], decode: Decode<T>) {
    let run = |bytes: &[u8], step: usize| {
        let (mut input, mut replies) = (BytesMut::new(), Vec::new());
        for chunk in bytes.chunks(step) {
            input.extend_from_slice(chunk);
            loop {
                match decode(&mut input) {
                    Ok(Some(reply)) => replies.push(reply),
                    Ok(None) => break,
                    Err(_) => return (replies, None),
                }
            }
        }
        (replies, Some(input.len()))
    };
    assert_eq!(run(valid, 1).1, Some(0), "the sample must be valid");
    for seed in 0..3_000_u64 {
        let random = bascule_model::id::hash("mutation", &[&seed.to_be_bytes()]);
        let mut bytes = valid.to_vec();
        for change in random.chunks(4).take(1 + usize::from(random[15] % 3)) {
            let at = usize::from(u16::from_be_bytes([change[0], change[1]])) % bytes.len();
            match change[2] % 4 {
                0 => bytes[at] = change[3],
                1 => bytes[at] = [0, 0xff, b'9', b' '][usize::from(change[3] % 4)],
                2 => bytes.insert(at, change[3]),
                _ => drop(bytes.drain(at..bytes.len().min(at + 1 + usize::from(change[3] % 4)))),
            }
        }
        assert_eq!(run(&bytes, 1 + usize::from(random[14] % 32)), run(&bytes, bytes.len()), "seed {seed}");
    }
}
