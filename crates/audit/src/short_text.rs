//! Formats ids and numbers on the stack. Every replica does this for every put, where `std::fmt` is too slow.

use bascule_model::id::EventId;

const LENGTH: usize = 36;

/// A short ASCII string.
pub struct ShortText {
    bytes: [u8; LENGTH],
    start: usize,
}

impl ShortText {
    /// An id in the form of a UUID.
    #[must_use]
    pub fn id(id: EventId) -> Self {
        let mut bytes = [b'-'; LENGTH];
        for (byte, at) in id.0.into_iter().zip([0, 2, 4, 6, 9, 11, 14, 16, 19, 21, 24, 26, 28, 30, 32, 34]) {
            bytes[at] = b"0123456789abcdef"[usize::from(byte >> 4)];
            bytes[at + 1] = b"0123456789abcdef"[usize::from(byte & 15)];
        }
        Self { bytes, start: 0 }
    }

    /// A decimal number, padded with zeros to `width`.
    pub(crate) fn number(mut value: u64, width: usize) -> Self {
        let (mut bytes, mut start) = ([b'0'; LENGTH], LENGTH);
        while value > 0 {
            start -= 1;
            bytes[start] += (value % 10) as u8;
            value /= 10;
        }
        Self { bytes, start: start.min(LENGTH - width) }
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    /// The text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        str::from_utf8(self.as_bytes()).unwrap_or_default()
    }
}
