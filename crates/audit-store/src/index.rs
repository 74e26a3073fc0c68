//! The index of a segment: a key range and a Bloom filter for each *span*, a run of blocks with up to 256 records.
//!
//! Filters need no sorting or compaction. In exchange, a search for a rare value reads 8 bytes for each record in its
//! time range. A page therefore ends after a limited amount of reading, and may be empty.

use std::ops::Range;

use bascule_audit::reader::{Filter, SortKey};
use bascule_model::shares::BytesByAccount;
use bascule_model::time::Millis;
use bascule_storage::raftlog::segments::FileName;

use crate::block::Entry;
use crate::fields::{Fields, put_key, put_numbers};

pub(crate) const FILTER_BYTES: usize = 2048;

const MIN_KEY: SortKey = SortKey { time: Millis(0), id: [0; 16] };
pub(crate) const MAX_KEY: SortKey = SortKey { time: Millis(u64::MAX), id: [0xff; 16] };

/// Consecutive records, and the bounds of their keys. Records are only roughly in the order of their keys.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bounds {
    pub first: u64,
    pub end: u64,
    pub min: SortKey,
    pub max: SortKey,
}

impl Bounds {
    pub(crate) const fn empty(first: u64) -> Self {
        Self { first, end: first, min: MAX_KEY, max: MIN_KEY }
    }

    pub(crate) const fn count(&self) -> u64 {
        self.end - self.first
    }

    pub(crate) fn add(&mut self, key: SortKey) {
        *self = Self { first: self.first, end: self.end + 1, min: self.min.min(key), max: self.max.max(key) };
    }

    pub(crate) fn may_match(&self, filter: &Filter) -> bool {
        self.count() > 0
            && filter.start.is_none_or(|start| start <= self.max.time)
            && filter.end.is_none_or(|end| self.min.time <= end)
    }

    fn encode(&self, out: &mut Vec<u8>) {
        put_numbers(out, [self.first, self.end]);
        put_key(out, self.min);
        put_key(out, self.max);
    }

    fn decode(fields: &mut Fields<'_>) -> Option<Self> {
        Some(Self { first: fields.number()?, end: fields.number()?, min: fields.key()?, max: fields.key()? })
    }
}

#[derive(Clone)]
pub(crate) struct Span {
    pub bounds: Bounds,
    /// Where its blocks are in the segment.
    pub bytes: Range<usize>,
    filter: [u8; FILTER_BYTES],
}

impl Span {
    pub(crate) const fn empty(first: u64, offset: usize) -> Self {
        Self { bounds: Bounds::empty(first), bytes: offset..offset, filter: [0; FILTER_BYTES] }
    }

    pub(crate) fn add(&mut self, entry: &Entry<'_>) {
        self.bounds.add(entry.key);
        for (attribute, value) in entry.attributes() {
            for (byte, mask) in filter_bits(attribute, value) {
                self.filter[byte] |= mask;
            }
        }
    }

    pub(crate) fn may_match(&self, filter: &Filter) -> bool {
        let mut bits =
            filter.attributes.iter().flat_map(|(attribute, value)| filter_bits(*attribute as u8, value.as_bytes()));
        self.bounds.may_match(filter) && bits.all(|(byte, mask)| self.filter[byte] & mask != 0)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        self.bounds.encode(out);
        put_numbers(out, [self.bytes.start as u64, self.bytes.end as u64]);
        out.extend_from_slice(&self.filter);
    }

    pub(crate) fn decode(fields: &mut Fields<'_>) -> Option<Self> {
        Some(Self { bounds: Bounds::decode(fields)?, bytes: fields.size()?..fields.size()?, filter: fields.array()? })
    }
}

/// Returns the filter's bits for a value. The hash is part of the file format. A collision only costs a wasted read.
pub(crate) fn filter_bits(attribute: u8, value: &[u8]) -> [(usize, u8); 4] {
    let mix = |hash: u64, word: u64| {
        let product = u128::from(hash ^ word) * 0x9e37_79b9_7f4a_7c15;
        (product >> 64) as u64 ^ product as u64
    };
    let (words, rest) = value.as_chunks::<8>();
    let hash = words.iter().fold(mix(0, attribute.into()), |hash, word| mix(hash, u64::from_le_bytes(*word)));
    let hash = mix(mix(hash, rest.iter().fold(0, |word, byte| (word << 8) | u64::from(*byte))), value.len() as u64);
    [hash, hash >> 16, hash >> 32, hash >> 48].map(|bit| ((bit >> 3) as usize % FILTER_BYTES, 1 << (bit & 7)))
}

/// All that is kept in memory of a closed segment.
#[derive(Debug, Clone)]
pub(crate) struct Summary {
    pub bounds: Bounds,
    /// When its last record was written, by this node's clock.
    pub written: Millis,
    /// `None` if the segment is still open, is missing, or has a damaged summary.
    pub index_offset: Option<usize>,
    pub file_bytes: u64,
    /// The earliest time of a record that was not carried over.
    pub oldest: Option<Millis>,
    /// The stored size of each account's records. Empty if release 0.3 or an earlier one closed the segment.
    pub accounts: BytesByAccount,
}

impl Summary {
    /// Describes a segment that may hold any key.
    pub(crate) const fn unreadable(first: u64, end: u64, file_bytes: u64) -> Self {
        Self {
            bounds: Bounds { first, end, min: MIN_KEY, max: MAX_KEY },
            written: MAX_KEY.time,
            index_offset: None,
            file_bytes,
            oldest: None,
            accounts: BytesByAccount::new(),
        }
    }

    pub(crate) const fn name(&self) -> FileName {
        FileName::Segment(self.bounds.first)
    }

    pub(crate) fn encode(&self, index_offset: usize) -> Vec<u8> {
        let mut out = Vec::new();
        self.bounds.encode(&mut out);
        put_numbers(&mut out, [self.written.0, index_offset as u64]);
        // Earlier releases ignore the rest.
        put_numbers(&mut out, [self.oldest.unwrap_or(MAX_KEY.time).0]);
        put_numbers(&mut out, self.accounts.iter().flat_map(|(account, bytes)| [*account, *bytes]));
        out
    }

    pub(crate) fn decode(mut fields: Fields<'_>, file_bytes: u64) -> Option<Self> {
        let bounds = Bounds::decode(&mut fields)?;
        let (written, index_offset) = (Millis(fields.number()?), Some(fields.size()?));
        let oldest = Some(fields.number().map_or(bounds.min.time, Millis)).filter(|time| *time != MAX_KEY.time);
        let accounts = fields.list(|fields| Some((fields.number()?, fields.number()?)))?.into_iter().collect();
        Some(Self { bounds, written, index_offset, file_bytes, oldest, accounts })
    }
}
