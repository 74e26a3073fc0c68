//! The format of an encrypted frame. The payload is encrypted with its own content key. The frame has one slot per data
//! key, and each slot holds a wrapped copy of the content key.
//!
//! Layout of format 1, in bytes: format (1), slot count (1), slots (136 each), ciphertext, tag (16). A slot: key id
//! (16), salt (32), counter (8, big-endian), commitment (32), wrapped content key (32), tag (16).
//!
//! Format 2 has two more fields after the slot count: the payload's length (4, big-endian), and its codec (1), which is
//! 0 for none and 1 for zstd. Both are authenticated.
//!
//! An archive with its own key gets a slot in the event's frame, because the archive is written together with the
//! event. A queue with its own key gets a delivery instead: the queue may belong to another account, whose key must not
//! be able to stop the bus.

use std::sync::Arc;

use bytes::Bytes;
use zeroize::Zeroizing;

use crate::cipher::{self, COMMITMENT_BYTES, Subkey, TAG_BYTES};
use crate::compression;
use crate::context::{Associated, FrameContext};
use crate::data_keys::{DataKey, SALT_BYTES};
use crate::error::{DecryptError, Error};
use crate::limits::{FRAME_LIMIT_SLOTS, PAYLOAD_LIMIT_BYTES};
use crate::secret::{KeyId, Secret};

/// The format that every build reads.
pub const FORMAT: u8 = 1;
/// The format that states its payload's length and codec.
pub const SIZED_FORMAT: u8 = 2;
/// Bytes before the first slot in [`SIZED_FORMAT`].
pub const SIZED_HEAD_BYTES: usize = HEAD_BYTES + 5;
const NO_CODEC: u8 = 0;
const ZSTD: u8 = 1;
/// The format byte of a payload that an injected fault left unencrypted.
#[cfg(feature = "planted-faults")]
pub(crate) const PLAIN_FORMAT: u8 = 0xf0;

const HEAD_BYTES: usize = 2;
const COUNTER_BYTES: usize = 8;
/// Size of a slot's unencrypted, authenticated header.
const CLEAR_BYTES: usize = KeyId::LEN_BYTES + SALT_BYTES + COUNTER_BYTES + COMMITMENT_BYTES;
const WRAPPED_BYTES: usize = Secret::LEN_BYTES + TAG_BYTES;
/// Bytes of one slot.
pub const SLOT_BYTES: usize = CLEAR_BYTES + WRAPPED_BYTES;

/// How a new frame holds its payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// In [`FORMAT`].
    Compatible,
    /// In [`SIZED_FORMAT`], as it is.
    Uncompressed,
    /// In [`SIZED_FORMAT`], compressed if that pays.
    Compressed,
}

/// The fields before a frame's slots, except for their count.
#[derive(Clone, Copy)]
pub(crate) enum Head {
    Compatible,
    Sized { bytes: u32, codec: u8 },
}

impl Head {
    /// Returns the head for a payload within the size limit, and its compressed form if that is to be stored.
    pub(crate) fn of(payload: &[u8], encoding: Encoding) -> (Self, Option<Zeroizing<Vec<u8>>>) {
        let compressed = match encoding {
            Encoding::Compatible => return (Self::Compatible, None),
            Encoding::Uncompressed => None,
            Encoding::Compressed => compression::compress(payload),
        };
        let codec = if compressed.is_some() { ZSTD } else { NO_CODEC };
        (Self::Sized { bytes: u32::try_from(payload.len()).unwrap_or(u32::MAX), codec }, compressed)
    }

    const fn format(self) -> u8 {
        match self {
            Self::Compatible => FORMAT,
            Self::Sized { .. } => SIZED_FORMAT,
        }
    }

    fn write_fields(self, out: &mut impl Extend<u8>) {
        if let Self::Sized { bytes, codec } = self {
            out.extend(bytes.to_be_bytes());
            out.extend([codec]);
        }
    }

    /// Starts a frame that has room for `slots` slots and a ciphertext with its tag.
    fn start_frame(self, slots: u8, encrypted_bytes: usize) -> Vec<u8> {
        let mut frame = Vec::with_capacity(SIZED_HEAD_BYTES + usize::from(slots) * SLOT_BYTES + encrypted_bytes);
        frame.extend_from_slice(&[self.format(), slots]);
        self.write_fields(&mut frame);
        frame
    }

    /// Returns the associated data of the slots and the ciphertext.
    pub(crate) fn associated(self, context: &FrameContext) -> Associated {
        let mut associated = context.encode(self.format());
        self.write_fields(&mut associated);
        associated
    }

    /// Turns authenticated plaintext into the payload.
    fn decode(self, plain: Zeroizing<Vec<u8>>) -> Result<Zeroizing<Vec<u8>>, DecryptError> {
        let Self::Sized { bytes, codec } = self else { return Ok(plain) };
        let payload = match (codec, bytes as usize) {
            (NO_CODEC, bytes) => (plain.len() == bytes).then_some(plain),
            (ZSTD, bytes @ ..=PAYLOAD_LIMIT_BYTES) => compression::decompress(&plain, bytes),
            _ => None,
        };
        payload.ok_or(DecryptError::Unauthentic)
    }
}

/// Returns the number of bytes that a frame in [`FORMAT`] adds to its payload.
#[must_use]
pub const fn overhead_bytes(slots: usize) -> usize {
    HEAD_BYTES + slots * SLOT_BYTES + TAG_BYTES
}

/// Decrypts a frame using the first slot whose key `lookup` provides. `context` must match the one used for encryption.
///
/// # Errors
/// Fails with [`DecryptError`], of which only `Unauthentic` is permanent.
pub fn decrypt(
    frame: &[u8],
    context: &FrameContext,
    lookup: impl Fn(KeyId) -> Option<Arc<DataKey>>,
) -> Result<Zeroizing<Vec<u8>>, DecryptError> {
    #[cfg(feature = "planted-faults")]
    if let Some((&PLAIN_FORMAT, plain)) = frame.split_first() {
        return Ok(Zeroizing::new(plain.to_vec()));
    }
    let parsed = ParsedFrame::read(frame)?;
    let mut first_missing = None;
    for slot in parsed.slots() {
        let id = slot.key_id()?;
        let Some(key) = lookup(id) else {
            first_missing.get_or_insert(id);
            continue;
        };
        let associated = parsed.head.associated(context);
        let content = slot.unwrap(&associated, &key)?;
        let unready = DecryptError::KeyUnavailable { key: id };
        return parsed.head.decode(cipher::decrypt_once(&content, &associated, parsed.payload, unready)?);
    }
    Err(first_missing.map_or(DecryptError::Unauthentic, |key| DecryptError::KeyUnavailable { key }))
}

/// Returns the key ids of a frame's slots, in order, without authenticating them.
///
/// # Errors
/// Fails if the frame is malformed or has an unknown format.
pub fn key_ids(frame: &[u8]) -> Result<Vec<KeyId>, DecryptError> {
    ParsedFrame::read(frame)?.slots().map(|slot| slot.key_id()).collect()
}

/// Returns the key id of a frame's first slot, without authenticating it; `None` if the frame cannot be read.
#[must_use]
pub fn first_key_id(frame: &[u8]) -> Option<KeyId> {
    ParsedFrame::read(frame).ok()?.slots().next()?.key_id().ok()
}

/// Returns a copy of the frame with only the slot for `key`. It needs no key or randomness, so the state machine can
/// call it.
///
/// # Errors
/// Fails if the frame is malformed or has no slot for `key`.
pub fn keep_slot(frame: &[u8], key: KeyId) -> Result<Bytes, Error> {
    #[cfg(feature = "planted-faults")]
    if frame.first() == Some(&PLAIN_FORMAT) {
        return Ok(Bytes::copy_from_slice(frame));
    }
    let parsed = ParsedFrame::read(frame)?;
    for slot in parsed.slots() {
        if slot.key_id()? == key {
            let mut copy = parsed.head.start_frame(1, parsed.payload.len());
            copy.extend_from_slice(slot.0);
            copy.extend_from_slice(parsed.payload);
            return Ok(Bytes::from(copy));
        }
    }
    Err(Error::NoSuchSlot { key })
}

/// Builds a frame from `payload`, a new `content` key, and the `slots` that wrap that key.
pub(crate) fn assemble(
    (head, payload): (Head, &[u8]),
    associated: &[u8],
    content: &Secret,
    slots: &[[u8; SLOT_BYTES]],
) -> Result<Bytes, Error> {
    let count = u8::try_from(slots.len()).map_err(|_| too_many(slots.len()))?;
    let mut frame = head.start_frame(count, payload.len() + TAG_BYTES);
    for slot in slots {
        frame.extend_from_slice(slot);
    }
    let start = frame.len();
    frame.extend_from_slice(payload);
    let tag = cipher::encrypt_once(content, associated, &mut frame[start..])?;
    frame.extend_from_slice(&tag);
    Ok(Bytes::from(frame))
}

/// Wraps `content` for one data key. The salt and counter pair must never be reused with this key.
pub(crate) fn make_slot(
    associated: &[u8],
    content: &Secret,
    key: KeyId,
    (salt, counter): (&[u8; SALT_BYTES], u64),
    (subkey, commitment): (&Subkey, &[u8; COMMITMENT_BYTES]),
) -> Result<[u8; SLOT_BYTES], Error> {
    let associated = joined(&[associated, key.as_bytes(), salt, &counter.to_be_bytes(), commitment]);
    let mut slot = [0; SLOT_BYTES];
    slot[..CLEAR_BYTES].copy_from_slice(&associated[associated.len() - CLEAR_BYTES..]);
    slot[CLEAR_BYTES..SLOT_BYTES - TAG_BYTES].copy_from_slice(content.expose());
    let tag = subkey.encrypt(counter, &associated, &mut slot[CLEAR_BYTES..SLOT_BYTES - TAG_BYTES])?;
    slot[SLOT_BYTES - TAG_BYTES..].copy_from_slice(&tag);
    Ok(slot)
}

fn joined(parts: &[&[u8]]) -> Associated {
    let mut all = Associated::new();
    parts.iter().for_each(|part| all.extend_from_slice_copy(part));
    all
}

pub(crate) const fn too_many(count: usize) -> Error {
    Error::TooManySlots { count, limit_slots: FRAME_LIMIT_SLOTS }
}

/// The parts of a frame, not yet authenticated.
struct ParsedFrame<'a> {
    head: Head,
    slots: &'a [u8],
    payload: &'a [u8],
}

impl<'a> ParsedFrame<'a> {
    fn read(frame: &'a [u8]) -> Result<Self, DecryptError> {
        let (head, count, rest) = match *frame {
            [FORMAT, count, ref rest @ ..] => (Head::Compatible, usize::from(count), rest),
            [SIZED_FORMAT, count, a, b, c, d, codec, ref rest @ ..] => {
                (Head::Sized { bytes: u32::from_be_bytes([a, b, c, d]), codec }, usize::from(count), rest)
            }
            [] | [FORMAT | SIZED_FORMAT, ..] => return Err(DecryptError::Unauthentic),
            [version, ..] => return Err(DecryptError::UnknownVersion { version }),
        };
        if count == 0 || count > FRAME_LIMIT_SLOTS {
            return Err(DecryptError::Unauthentic);
        }
        let (slots, payload) = rest.split_at_checked(count * SLOT_BYTES).ok_or(DecryptError::Unauthentic)?;
        if payload.len() < TAG_BYTES || payload.len() > PAYLOAD_LIMIT_BYTES + TAG_BYTES {
            return Err(DecryptError::Unauthentic);
        }
        Ok(Self { head, slots, payload })
    }

    fn slots(&self) -> impl Iterator<Item = KeySlot<'a>> + use<'a> {
        self.slots.as_chunks().0.iter().map(KeySlot)
    }
}

/// One slot, not yet authenticated.
struct KeySlot<'a>(&'a [u8; SLOT_BYTES]);

impl KeySlot<'_> {
    fn key_id(&self) -> Result<KeyId, DecryptError> {
        KeyId::from_slice(&self.0[..KeyId::LEN_BYTES]).ok_or(DecryptError::Unauthentic)
    }

    /// Authenticates the slot and unwraps the content key with `key`.
    fn unwrap(&self, associated: &[u8], key: &DataKey) -> Result<Secret, DecryptError> {
        let (clear, wrapped) = self.0.split_at(CLEAR_BYTES);
        let rest = &clear[KeyId::LEN_BYTES..];
        let (salt, rest) = rest.split_first_chunk::<SALT_BYTES>().ok_or(DecryptError::Unauthentic)?;
        let (counter, commitment) = rest.split_first_chunk::<COUNTER_BYTES>().ok_or(DecryptError::Unauthentic)?;
        let subkey = key.subkey(salt).map_err(|_| DecryptError::KeyUnavailable { key: key.id() })?;
        if !subkey.commits_to(commitment) {
            return Err(DecryptError::Unauthentic);
        }
        let content = subkey.decrypt_key(u64::from_be_bytes(*counter), &joined(&[associated, clear]), wrapped)?;
        key.remember(*salt, &subkey);
        Ok(content)
    }
}

#[cfg(test)]
mod tests;
