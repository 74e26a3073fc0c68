//! Derives the index key of a matcher: a key shared by every value that the matcher accepts.

use std::borrow::Cow;

use crate::address::Address;
use crate::ast::{Matcher, Range, Text};
use crate::number::Number;

/// Kinds of keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum AnchorKind {
    /// A string.
    Exact,
    /// A string's first bytes.
    Prefix,
    /// A string's last bytes.
    Suffix,
    /// A string in lower case.
    Folded,
    /// A string's first bytes in lower case.
    FoldedPrefix,
    /// A string's last bytes in lower case.
    FoldedSuffix,
    /// A string's first and last bytes.
    Ends,
    /// A short substring at any position.
    Window,
    /// A number as a double.
    Number,
    /// The text of a number that no double represents.
    NumberText,
    /// An address.
    Address,
    /// An IPv4 network prefix.
    Block4,
    /// An IPv6 network prefix.
    Block6,
    /// A range of numbers, which is found by its bounds.
    Range,
    /// `anything-but`. The excluded values have their own keys.
    Except,
    /// Any string.
    AnyString,
    Null,
    False,
    True,
    /// Any value.
    Present,
}

/// An index key, and whether having the key guarantees that a value matches.
#[derive(Debug, Clone)]
pub struct Anchor<'p> {
    pub family: AnchorKind,
    /// Prefix length: in bytes, or in bits for a CIDR block.
    pub first: u8,
    /// Suffix length in bytes.
    pub last: u8,
    pub bytes: Cow<'p, [u8]>,
    pub exact: bool,
    pub range: Option<Range>,
}

/// Maximum length of a prefix, suffix or substring in a key.
const PART_MAX_BYTES: usize = 32;
/// Maximum length of a key that is searched at every position of a string.
const WINDOW_MAX_BYTES: usize = 4;

impl<'p> Anchor<'p> {
    fn plain(family: AnchorKind, bytes: impl Into<Cow<'p, [u8]>>) -> Self {
        Self { family, first: 0, last: 0, bytes: bytes.into(), exact: true, range: None }
    }

    fn inexact(self) -> Self {
        Self { exact: false, ..self }
    }

    /// Returns the key of a matcher, or `None` if it matches a missing field.
    pub fn of(matcher: &'p Matcher) -> Option<Self> {
        Some(match matcher {
            Matcher::Null => Self::plain(AnchorKind::Null, &[][..]),
            Matcher::Boolean(false) => Self::plain(AnchorKind::False, &[][..]),
            Matcher::Boolean(true) => Self::plain(AnchorKind::True, &[][..]),
            Matcher::Number(Number::Double(value)) => Self::plain(AnchorKind::Number, number_key(*value).to_vec()),
            Matcher::Number(Number::Text(text)) => Self::plain(AnchorKind::NumberText, text.as_bytes()),
            Matcher::String(text) => Self::plain(AnchorKind::Exact, &**text),
            Matcher::Address(address) => Self::plain(AnchorKind::Address, address_key(*address).to_vec()),
            Matcher::Exists(true) => Self::plain(AnchorKind::Present, &[][..]),
            Matcher::Exists(false) => return None,
            Matcher::AnythingBut(_) => Self::plain(AnchorKind::Present, &[][..]).inexact(),
            Matcher::Prefix(text) => Self::first(AnchorKind::Prefix, text),
            Matcher::Suffix(text) => Self::last(AnchorKind::Suffix, text),
            Matcher::EqualsIgnoreCase(text) | Matcher::PrefixIgnoreCase(text) | Matcher::SuffixIgnoreCase(text)
                if !text.is_ascii() =>
            {
                Self::plain(AnchorKind::AnyString, &[][..]).inexact()
            }
            Matcher::EqualsIgnoreCase(text) => Self::plain(AnchorKind::Folded, text.to_ascii_lowercase()),
            Matcher::PrefixIgnoreCase(text) => Self::first(AnchorKind::FoldedPrefix, text).lower(),
            Matcher::SuffixIgnoreCase(text) => Self::last(AnchorKind::FoldedSuffix, text).lower(),
            Matcher::Wildcard(pieces) => Self::wildcard(pieces),
            Matcher::Cidr(block) => {
                let family =
                    if matches!(block.address, Address::V4(_)) { AnchorKind::Block4 } else { AnchorKind::Block6 };
                let key = block_key(block.address, block.bits).to_vec();
                Self { first: block.bits, ..Self::plain(family, key) }
            }
            Matcher::Numeric(range) => Self { range: Some(*range), ..Self::plain(AnchorKind::Range, &[][..]) },
        })
    }

    fn first(family: AnchorKind, text: &'p [u8]) -> Self {
        if text.is_empty() {
            return Self::plain(AnchorKind::AnyString, &[][..]);
        }
        let len = text.len().min(PART_MAX_BYTES);
        Self { first: len as u8, exact: len == text.len(), ..Self::plain(family, &text[..len]) }
    }

    fn last(family: AnchorKind, text: &'p [u8]) -> Self {
        if text.is_empty() {
            return Self::plain(AnchorKind::AnyString, &[][..]);
        }
        let len = text.len().min(PART_MAX_BYTES);
        Self { last: len as u8, exact: len == text.len(), ..Self::plain(family, &text[text.len() - len..]) }
    }

    fn lower(self) -> Self {
        Self { bytes: Cow::Owned(self.bytes.to_ascii_lowercase()), ..self }
    }

    fn wildcard(pieces: &'p [Text]) -> Self {
        let [first, inner @ .., last] = pieces else {
            return pieces.first().map_or_else(
                || Self::plain(AnchorKind::AnyString, &[][..]).inexact(),
                |whole| Self::plain(AnchorKind::Exact, &**whole),
            );
        };
        // An empty piece between two stars adds no constraint.
        let simple = inner.iter().all(|piece| piece.is_empty());
        match (first.is_empty(), last.is_empty()) {
            (true, true) if simple => Self::plain(AnchorKind::AnyString, &[][..]),
            (true, true) => Self::window(inner),
            (false, true) => Self::first(AnchorKind::Prefix, first).only_if(simple),
            (true, false) => Self::last(AnchorKind::Suffix, last).only_if(simple),
            (false, false) => Self::ends(first, last),
        }
    }

    fn only_if(self, exact: bool) -> Self {
        Self { exact: self.exact && exact, ..self }
    }

    /// Builds a key from a prefix and a suffix. Rounds their lengths down, so each value needs few lookups.
    fn ends(first: &[u8], last: &[u8]) -> Self {
        let round = |len: usize| 1 << len.min(8).ilog2();
        let (from, to) = (round(first.len()), round(last.len()));
        let bytes = [&first[..from], &last[last.len() - to..]].concat();
        Self { first: from as u8, last: to as u8, ..Self::plain(AnchorKind::Ends, bytes).inexact() }
    }

    fn window(inner: &'p [Text]) -> Self {
        let longest = inner.iter().max_by_key(|piece| piece.len()).map_or(&[][..], |piece| piece);
        let len = longest.len().min(WINDOW_MAX_BYTES);
        Self { first: len as u8, ..Self::plain(AnchorKind::Window, &longest[longest.len() - len..]).inexact() }
    }

    /// Shortens the key, which makes it less selective.
    pub fn shorten(mut self, first: u8, last: u8) -> Self {
        if (first, last) == (self.first, self.last) {
            return self;
        }
        match self.family {
            AnchorKind::Prefix | AnchorKind::FoldedPrefix => {
                self.bytes = match self.bytes {
                    Cow::Borrowed(bytes) => Cow::Borrowed(&bytes[..usize::from(first)]),
                    Cow::Owned(bytes) => Cow::Owned(bytes[..usize::from(first)].to_vec()),
                };
            }
            AnchorKind::Suffix | AnchorKind::FoldedSuffix => {
                let from = self.bytes.len() - usize::from(last);
                self.bytes = match self.bytes {
                    Cow::Borrowed(bytes) => Cow::Borrowed(&bytes[from..]),
                    Cow::Owned(bytes) => Cow::Owned(bytes[from..].to_vec()),
                };
            }
            AnchorKind::Block4 | AnchorKind::Block6 => {
                // The key's host bits have already been shifted out.
                let lost = self.first - first;
                self.bytes = Cow::Owned(match address_of(&self.bytes) {
                    Some(address @ Address::V4(_)) => block_key(address, 32 - lost).to_vec(),
                    Some(address) => block_key(address, 128 - lost).to_vec(),
                    None => return self,
                });
            }
            _ => return self,
        }
        Self { first, last, exact: false, ..self }
    }

    /// Estimates the fraction of events that have this key, without any knowledge of the events.
    pub fn estimated_frequency(&self) -> f64 {
        let bits = |bits: i32| 0.5_f64.powi(bits.min(40));
        match self.family {
            AnchorKind::Exact
            | AnchorKind::Folded
            | AnchorKind::Number
            | AnchorKind::NumberText
            | AnchorKind::Address => 0.0,
            AnchorKind::Prefix
            | AnchorKind::Suffix
            | AnchorKind::FoldedPrefix
            | AnchorKind::FoldedSuffix
            | AnchorKind::Ends => bits(3 * (i32::from(self.first) + i32::from(self.last))),
            AnchorKind::Window => 8.0 * bits(3 * i32::from(self.first)),
            AnchorKind::Block4 | AnchorKind::Block6 => bits(i32::from(self.first) / 2),
            // Estimated separately, from the bounds of the other ranges.
            AnchorKind::Range | AnchorKind::Except => 0.0,
            AnchorKind::Null | AnchorKind::False | AnchorKind::True => 0.2,
            AnchorKind::AnyString => 0.6,
            AnchorKind::Present => 0.7,
        }
    }
}

/// Returns the key of a string's two ends, each of at most eight bytes.
#[inline]
pub fn ends_key<'k>(value: &[u8], first: u8, last: u8, key: &'k mut [u8; 16]) -> &'k [u8] {
    let (first, last) = (usize::from(first), usize::from(last));
    // The bytes are collected in a register, because reading a word from several small writes stalls the CPU.
    let ends = value[..first].iter().chain(&value[value.len() - last..]);
    *key = ends.rev().fold(0, |all, byte| all << 8 | u128::from(*byte)).to_le_bytes();
    &key[..first + last]
}

/// Returns the key of a double. Positive and negative zero have the same key.
#[inline]
pub fn number_key(value: f64) -> [u8; 8] {
    (value + 0.0).to_bits().to_le_bytes()
}

/// Returns the key of an address. A tag byte keeps IPv4 and IPv6 keys distinct.
#[inline]
pub fn address_key(address: Address) -> [u8; 17] {
    let (family, bits) = match address {
        Address::V4(bits) => (4, u128::from(bits)),
        Address::V6(bits) => (6, bits),
    };
    let mut key = [family; 17];
    key[1..].copy_from_slice(&bits.to_le_bytes());
    key
}

fn address_of(key: &[u8]) -> Option<Address> {
    let bits = u128::from_le_bytes(*key.get(1..)?.first_chunk()?);
    Some(if key[0] == 4 { Address::V4(bits as u32) } else { Address::V6(bits) })
}

/// The key of the first `bits` of an address.
#[inline]
pub fn block_key(address: Address, bits: u8) -> [u8; 17] {
    address_key(match address {
        Address::V4(address) => {
            let rest = 32_u32.saturating_sub(u32::from(bits));
            Address::V4(address.checked_shr(rest).unwrap_or(0))
        }
        Address::V6(address) => {
            let rest = 128_u32.saturating_sub(u32::from(bits));
            Address::V6(address.checked_shr(rest).unwrap_or(0))
        }
    })
}
