//! Small bit filters that rule out most strings without hashing when there are few keys.

use crate::matcher::anchor::{Anchor, AnchorKind};

/// Returns a letter's filter bit, ignoring case.
#[inline]
fn letter(byte: u8) -> u32 {
    1 << (byte % 32)
}

/// The first and last characters of the strings that can match a path's keys.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EdgeFilter {
    first: u32,
    last: u32,
}

impl EdgeFilter {
    /// A filter that passes every string.
    pub const ALL: Self = Self { first: !0, last: !0 };

    /// Adds a key.
    pub fn add(&mut self, anchor: &Anchor<'_>) {
        match (anchor.family, &*anchor.bytes) {
            (
                AnchorKind::Exact
                | AnchorKind::Prefix
                | AnchorKind::Ends
                | AnchorKind::Folded
                | AnchorKind::FoldedPrefix,
                [first, ..],
            ) => self.first |= letter(*first),
            (AnchorKind::Suffix | AnchorKind::FoldedSuffix, [.., last]) => self.last |= letter(*last),
            (
                AnchorKind::Number | AnchorKind::NumberText | AnchorKind::Null | AnchorKind::False | AnchorKind::True,
                _,
            ) => {}
            _ => *self = Self::ALL,
        }
    }

    /// Whether `value` certainly matches none of the added keys.
    #[inline]
    pub fn lack(self, value: &[u8]) -> bool {
        let ([first, ..], [.., last]) = (value, value) else { return false };
        self.first & letter(*first) | self.last & letter(*last) == 0
    }
}

/// A 64-bit Bloom filter with one bit per key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct KeyFilter(u64);

impl KeyFilter {
    /// Derives a key's bit from its first, middle and last byte and its length, ignoring case.
    #[inline]
    fn of([first, middle, last]: [u8; 3], len: usize) -> u64 {
        let key = u64::from(u32::from_le_bytes([last, first, middle, 0]) | 0x20_2020) | (len as u64) << 24;
        1 << (key.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 58)
    }

    #[inline]
    fn sample(key: &[u8]) -> [u8; 3] {
        if key.is_empty() { [0; 3] } else { [key[0], key[key.len() / 2], key[key.len() - 1]] }
    }

    /// Adds a key.
    pub fn add(&mut self, key: &[u8]) {
        self.0 |= Self::of(Self::sample(key), key.len());
    }

    /// Whether `key` is certainly absent, ignoring case.
    #[inline]
    pub fn lacks(self, key: &[u8]) -> bool {
        self.lacks_any(Self::sample(key), key.len())
    }

    /// Whether there is certainly no key with this length and these first, middle and last bytes, ignoring case.
    #[inline]
    pub fn lacks_any(self, sample: [u8; 3], len: usize) -> bool {
        self.0 & Self::of(sample, len) == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_has_no_false_negatives() {
        let keys: Vec<Vec<u8>> = (0..300_u32).map(|at| format!("{:x}", at * at).into_bytes()).collect();
        for few in keys.chunks(5) {
            let mut filter = KeyFilter::default();
            few.iter().for_each(|key| filter.add(key));
            assert!(few.iter().all(|key| !filter.lacks(key) && !filter.lacks(&key.to_ascii_uppercase())));
            assert!(keys.iter().filter(|key| filter.lacks(key)).count() > keys.len() / 2);
        }
        assert!(KeyFilter::default().lacks(b"") && KeyFilter::default().lacks(b"a"));
    }
}
