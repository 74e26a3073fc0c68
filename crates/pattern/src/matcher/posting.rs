//! The four-byte value stored for an index key: one conjunction, a list of conjunctions, or a nested group.

use crate::matcher::table::NONE;

const MARK: u32 = 30;
const SETTLED: u32 = 1 << 29;
const NUMBER: u32 = SETTLED - 1;

/// A candidate conjunction, and whether the key lookup already proves that it matches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PostingItem(u32);

impl PostingItem {
    pub fn new(sub: u32, settled: bool) -> Self {
        Self(sub | if settled { SETTLED } else { 0 })
    }

    pub fn sub(self) -> u32 {
        self.0 & NUMBER
    }

    pub fn is_settled(self) -> bool {
        self.0 & SETTLED != 0
    }
}

/// The packed value of an index key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Posting(pub u32);

/// A decoded posting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DecodedPosting {
    Item(PostingItem),
    List(u32),
    Group(u32),
}

impl Posting {
    /// The empty posting.
    pub const NONE: Self = Self(NONE);

    pub fn item(item: PostingItem) -> Self {
        Self(item.0)
    }

    pub fn list(number: u32) -> Self {
        Self(1 << MARK | number)
    }

    pub fn group(number: u32) -> Self {
        Self(2 << MARK | number)
    }

    #[inline]
    pub fn is_none(self) -> bool {
        self == Self::NONE
    }

    #[inline]
    pub fn decode(self) -> Option<DecodedPosting> {
        let number = self.0 & ((1 << MARK) - 1);
        match self.0 >> MARK {
            0 => Some(DecodedPosting::Item(PostingItem(self.0))),
            1 => Some(DecodedPosting::List(number)),
            2 => Some(DecodedPosting::Group(number)),
            _ => None,
        }
    }
}
