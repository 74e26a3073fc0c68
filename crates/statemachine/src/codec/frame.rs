//! Removes key slots from an encrypted frame, which needs no key. `keyring::frame` defines the layout.

use bytes::Bytes;

/// The frame format that has slots.
pub const FORMAT: u8 = 1;
/// Bytes of one slot.
pub const SLOT_BYTES: usize = 136;

/// Returns the frame with only the slot at this position, so that no other key can decrypt it.
///
/// If there is no such slot, the result has none and cannot be decrypted. Other formats are returned unchanged.
#[must_use]
pub fn only_slot(frame: &Bytes, slot: usize) -> Bytes {
    let [FORMAT, count, rest @ ..] = &frame[..] else { return frame.clone() };
    if (*count, slot) == (1, 0) {
        return frame.clone();
    }
    let (slots, payload) = rest.split_at_checked(usize::from(*count) * SLOT_BYTES).unwrap_or_default();
    match slots.chunks(SLOT_BYTES).nth(slot) {
        Some(kept) => [&[FORMAT, 1][..], kept, payload].concat().into(),
        None => Bytes::from_static(&[FORMAT, 0]),
    }
}
