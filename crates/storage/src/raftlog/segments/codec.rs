//! The format of a segment's records. All integers are big-endian.
//!
//! | Bytes | Field |
//! |---|---|
//! | 4 | CRC-32C of the rest of the record |
//! | 8, 4 | the record's segment and offset, which tell it from old records in a reused file |
//! | 4 | the checksum of the previous record, which reveals a segment of another log |
//! | 4 | the offset up to which this segment was synced, which tells earlier damage from a torn write |
//! | 4 | the length of the operations |
//! | rest | the operations, each a tag and two fields with a length prefix |

use crate::record::take_field;

/// Size of a record's header.
pub const HEADER_BYTES: usize = 28;
/// Size of an operation without the contents of its fields.
pub const OPERATION_BYTES: usize = 1 + 4 + 4;

const PUT: u8 = 1;
const DELETE: u8 = 2;
const DELETE_RANGE: u8 = 3;
const FIRST_SEGMENT: u8 = 4;
const END_OF_SEGMENT: u8 = 5;

/// A position in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The segment's number.
    pub segment: u64,
    /// The offset in that segment.
    pub offset: usize,
}

impl Position {
    /// The position of a new log's first record.
    pub const FIRST: Self = Self::start_of(1);

    /// Returns the position of a segment's first record.
    pub const fn start_of(segment: u64) -> Self {
        Self { segment, offset: 0 }
    }

    /// Returns the position `bytes` later in the same segment.
    pub const fn plus(self, bytes: usize) -> Self {
        Self { segment: self.segment, offset: self.offset + bytes }
    }
}

/// One change in a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation<'a> {
    /// Puts a value at a key. The value is the last part of the encoded operation.
    Put(&'a [u8], &'a [u8]),
    /// Deletes a key.
    Delete(&'a [u8]),
    /// Deletes the keys from the first (inclusive) to the second (exclusive).
    DeleteRange(&'a [u8], &'a [u8]),
    /// States that segments before this number are no longer needed.
    FirstSegment([u8; 8]),
    /// States that the log continues in the next segment.
    EndOfSegment,
}

impl Operation<'_> {
    fn parts(&self) -> (u8, [&[u8]; 2]) {
        match self {
            Self::Put(key, value) => (PUT, [key, value]),
            Self::Delete(key) => (DELETE, [key, &[]]),
            Self::DeleteRange(from, to) => (DELETE_RANGE, [from, to]),
            Self::FirstSegment(number) => (FIRST_SEGMENT, [number, &[]]),
            Self::EndOfSegment => (END_OF_SEGMENT, [&[], &[]]),
        }
    }

    /// Returns the encoded size.
    pub fn size(&self) -> usize {
        let (_, [first, second]) = self.parts();
        OPERATION_BYTES + first.len() + second.len()
    }
}

/// Returns the encoded size of a record.
pub fn record_size(operations: &[Operation<'_>]) -> usize {
    HEADER_BYTES + operations.iter().map(Operation::size).sum::<usize>()
}

/// Appends a record to `out` and returns its checksum. The caller keeps offsets and sizes below 4 GiB.
pub fn encode(out: &mut Vec<u8>, at: Position, previous: u32, synced: usize, operations: &[Operation<'_>]) -> u32 {
    let (start, size) = (out.len(), record_size(operations));
    out.reserve(size);
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&at.segment.to_be_bytes());
    for number in [at.offset as u32, previous, synced as u32, (size - HEADER_BYTES) as u32] {
        out.extend_from_slice(&number.to_be_bytes());
    }
    for operation in operations {
        let (tag, fields) = operation.parts();
        out.push(tag);
        for field in fields {
            out.extend_from_slice(&(field.len() as u32).to_be_bytes());
            out.extend_from_slice(field);
        }
    }
    let checksum = crc32c::crc32c(&out[start + 4..]);
    out[start..start + 4].copy_from_slice(&checksum.to_be_bytes());
    checksum
}

/// A record whose position and checksum are correct.
pub struct SegmentRecord<'a> {
    /// Its checksum.
    pub checksum: u32,
    /// The checksum of the record before it.
    pub previous: u32,
    /// The offset up to which its segment was synced when it was encoded.
    pub synced: usize,
    /// Its own offset.
    pub offset: usize,
    body: &'a [u8],
}

impl<'a> SegmentRecord<'a> {
    /// Reads the record at `at` from the contents of its segment. The error says why there is none.
    pub fn read(file: &'a [u8], at: Position) -> Result<Self, &'static str> {
        const SHORT: &str = "a record is cut short";
        let (header, rest) =
            file.get(at.offset..).and_then(|bytes| bytes.split_first_chunk::<HEADER_BYTES>()).ok_or(SHORT)?;
        let number = |at: usize| u32::from_be_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]]);
        if number(12) as usize != at.offset || header[4..12] != at.segment.to_be_bytes() {
            return Err("a record header is invalid");
        }
        let body = rest.get(..number(24) as usize).ok_or(SHORT)?;
        if crc32c::crc32c_append(crc32c::crc32c(&header[4..]), body) != number(0) {
            return Err("a record has a wrong checksum");
        }
        Ok(Self { checksum: number(0), previous: number(16), synced: number(20) as usize, offset: at.offset, body })
    }

    /// Returns the encoded size.
    pub const fn size(&self) -> usize {
        HEADER_BYTES + self.body.len()
    }

    /// Returns the intact records that start after `at`, whatever lies between them.
    pub fn find_after(file: &'a [u8], at: Position) -> impl Iterator<Item = Self> {
        (at.offset + 1..file.len().saturating_sub(HEADER_BYTES - 1))
            // The last byte of the offset field rules out most positions cheaply.
            .filter(move |offset| file[offset + 15] == *offset as u8)
            .filter_map(move |offset| Self::read(file, Position { offset, ..at }).ok())
    }

    /// Decodes the operations. Returns `None` if one is unknown or malformed.
    pub fn operations(&self) -> Option<Vec<Operation<'a>>> {
        let (mut operations, mut body) = (Vec::new(), self.body);
        while let Some((tag, rest)) = body.split_first() {
            let (first, rest) = take_field(rest).ok()?;
            let (second, rest) = take_field(rest).ok()?;
            operations.push(match (*tag, first, second) {
                (PUT, ..) => Operation::Put(first, second),
                (DELETE, _, []) => Operation::Delete(first),
                (DELETE_RANGE, ..) => Operation::DeleteRange(first, second),
                (FIRST_SEGMENT, _, []) => Operation::FirstSegment(first.try_into().ok()?),
                (END_OF_SEGMENT, [], []) => Operation::EndOfSegment,
                _ => return None,
            });
            body = rest;
        }
        Some(operations)
    }
}
