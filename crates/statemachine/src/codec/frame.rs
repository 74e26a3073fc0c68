//! Measures an encrypted frame and removes key slots from it, which needs no key. `keyring::frame` defines the layout.
//! Sizes for limits and quotas come from `counted_bytes`, never from the length of a frame, which may be compressed.

use bytes::Bytes;

/// The frame format that every build reads.
pub const FORMAT: u8 = 1;
/// The format that states its payload's length, and can be compressed. Since feature level 3.
pub const SIZED_FORMAT: u8 = 2;
const HEAD_BYTES: usize = 2;
/// Bytes before the first slot in [`SIZED_FORMAT`].
pub const SIZED_HEAD_BYTES: usize = 7;
/// Bytes of one slot.
pub const SLOT_BYTES: usize = 136;
const TAG_BYTES: usize = 16;

/// Whether the frame has [`SIZED_FORMAT`], which shows that all replicas have feature level 3.
#[must_use]
pub const fn is_sized(frame: &[u8]) -> bool {
    matches!(frame, [SIZED_FORMAT, ..]) && frame.len() >= SIZED_HEAD_BYTES + SLOT_BYTES + TAG_BYTES
}

/// Returns the length that the frame would have in [`FORMAT`], without compression. Limits, quotas and reported sizes
/// use this, so that they tell nothing about the content, and bound the memory that decrypting takes.
#[must_use]
pub fn counted_bytes(frame: &[u8]) -> usize {
    match *frame {
        [_, slots, a, b, c, d, ..] if is_sized(frame) => {
            HEAD_BYTES + usize::from(slots) * SLOT_BYTES + u32::from_be_bytes([a, b, c, d]) as usize + TAG_BYTES
        }
        _ => frame.len(),
    }
}

/// Returns the frame with only the slot at this position, so that no other key can decrypt it.
///
/// If there is no such slot, the result has none and cannot be decrypted. Other formats are returned unchanged.
#[must_use]
pub fn only_slot(frame: &Bytes, slot: usize) -> Bytes {
    let (format, count, head_bytes) = match frame[..] {
        [FORMAT, count, ..] => (FORMAT, count, HEAD_BYTES),
        [SIZED_FORMAT, count, ..] if is_sized(frame) => (SIZED_FORMAT, count, SIZED_HEAD_BYTES),
        _ => return frame.clone(),
    };
    if (count, slot) == (1, 0) {
        return frame.clone();
    }
    let (head, rest) = frame.split_at(head_bytes);
    let (slots, payload) = rest.split_at_checked(usize::from(count) * SLOT_BYTES).unwrap_or_default();
    match slots.chunks(SLOT_BYTES).nth(slot) {
        Some(kept) => [&[format, 1][..], &head[HEAD_BYTES..], kept, payload].concat().into(),
        None => Bytes::from_static(&[FORMAT, 0]),
    }
}
