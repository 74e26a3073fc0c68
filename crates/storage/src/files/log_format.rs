//! Reads files in RocksDB's log format, stopping at the first damage. Both write-ahead logs and manifests use this
//! format.
//!
//! A file is a sequence of 32 KiB blocks. A record is split into fragments at block boundaries, and each fragment
//! starts with a checksum, length and type. RocksDB silently skips a block that starts with zeros and so loses records;
//! this reader reports it as damage.

use std::io::{self, Read};

/// RocksDB's log block size.
const BLOCK_BYTES: usize = 32 * 1024;
/// Size of a fragment header: checksum, length and type.
const HEAD_BYTES: usize = 4 + 2 + 1;
/// Only this prefix of each record is kept, because callers need no more.
const PREFIX_BYTES: usize = 512;
/// RocksDB's CRC mask, which keeps checksums effective for data that itself contains checksums.
const MASK: u32 = 0xa282_ead8;

const FULL: u8 = 1;
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;
const LAST: u8 = 4;

/// The position and kind of damage in a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordDamage {
    /// The offset of the first incomplete or corrupt record.
    pub position: u64,
    /// The kind of damage.
    pub why: &'static str,
}

/// The result of reading the next record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NextRecord {
    /// An intact record.
    Record {
        /// The offset just after the record.
        end: u64,
        /// The record's first bytes.
        start: Vec<u8>,
    },
    /// The file ends at a record boundary.
    End,
    /// The record is incomplete or corrupt.
    Damaged(RecordDamage),
    /// An intact fragment has a type unknown to this build, so the rest of the file cannot be checked.
    Unknown,
}

/// Reads the records of one file.
pub struct RecordReader<R> {
    file: R,
    block: Vec<u8>,
    /// Where the block begins in the file.
    base: u64,
    at: usize,
}

impl<R: Read> RecordReader<R> {
    /// Reads `file` from its beginning.
    pub const fn new(file: R) -> Self {
        Self { file, block: Vec::new(), base: 0, at: 0 }
    }

    fn position(&self) -> u64 {
        self.base + self.at as u64
    }

    /// Reads the next block and returns `false` at the end of the file. A short block is the last one.
    fn fill(&mut self) -> io::Result<bool> {
        self.base += self.block.len() as u64;
        self.at = 0;
        self.block.clear();
        let limit = BLOCK_BYTES as u64;
        Ok((&mut self.file).take(limit).read_to_end(&mut self.block)? > 0)
    }

    /// Reads the next record. After damage, call [`RecordReader::resume`] to continue.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn record(&mut self) -> io::Result<NextRecord> {
        let mut began = None;
        let mut start = Vec::new();
        loop {
            let rest = self.block.len() - self.at;
            if rest < HEAD_BYTES {
                let is_last = !self.block.is_empty() && self.block.len() < BLOCK_BYTES;
                let position = began.unwrap_or_else(|| self.position());
                if is_last && rest > 0 {
                    return Ok(NextRecord::Damaged(RecordDamage {
                        position,
                        why: "the file is cut short within a record",
                    }));
                }
                if is_last || !self.fill()? {
                    let ended =
                        NextRecord::Damaged(RecordDamage { position, why: "the file is cut short within a record" });
                    return Ok(if began.is_some() { ended } else { NextRecord::End });
                }
                continue;
            }
            let position = began.unwrap_or_else(|| self.position());
            let (kind, body) = match fragment(&self.block, self.at) {
                Ok(found) => found,
                Err(why) => return Ok(NextRecord::Damaged(RecordDamage { position, why })),
            };
            let fits = match kind {
                FULL | FIRST => began.is_none(),
                MIDDLE | LAST => began.is_some(),
                _ => return Ok(NextRecord::Unknown),
            };
            if !fits {
                return Ok(NextRecord::Damaged(RecordDamage { position, why: "a part of a record is missing" }));
            }
            began = Some(position);
            let bytes = &self.block[body.clone()];
            start.extend_from_slice(&bytes[..bytes.len().min(PREFIX_BYTES - start.len())]);
            self.at = body.end;
            if matches!(kind, FULL | LAST) {
                return Ok(NextRecord::Record { end: self.position(), start });
            }
        }
    }

    /// Skips to the next intact record after the damage that [`RecordReader::record`] reported. Returns `false` if there is
    /// none.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn resume(&mut self) -> io::Result<bool> {
        let mut from = self.at + 1;
        loop {
            // Check the type first, because computing a checksum at every offset would take minutes.
            let begins = |at: &usize| {
                let kind = self.block.get(at + HEAD_BYTES - 1);
                matches!(kind, Some(&(FULL | FIRST))) && fragment(&self.block, *at).is_ok()
            };
            if let Some(at) = (from..self.block.len()).find(begins) {
                self.at = at;
                return Ok(true);
            }
            if !self.fill()? {
                return Ok(false);
            }
            from = 0;
        }
    }
}

/// Returns the type and byte range of the fragment at `at`, if it is intact.
fn fragment(block: &[u8], at: usize) -> Result<(u8, std::ops::Range<usize>), &'static str> {
    let head = block.get(at..).and_then(|rest| rest.first_chunk::<HEAD_BYTES>());
    let Some(&[a, b, c, d, low, high, kind]) = head else {
        return Err("the file is cut short within a record");
    };
    let length = usize::from(u16::from_le_bytes([low, high]));
    if kind == 0 && length == 0 {
        return Err("there are zeros in place of a record");
    }
    let body = at + HEAD_BYTES..at + HEAD_BYTES + length;
    if body.end > block.len() {
        let is_short = block.len() < BLOCK_BYTES;
        return Err(if is_short { "the file is cut short within a record" } else { "the length of a record is wrong" });
    }
    let sum = u32::from_le_bytes([a, b, c, d]).wrapping_sub(MASK).rotate_left(15);
    if sum != crc32c::crc32c(&block[at + HEAD_BYTES - 1..body.end]) {
        return Err("the checksum of a record is wrong");
    }
    Ok((kind, body))
}

/// Writes records in RocksDB's log format, for simulated disks.
#[derive(Debug, Clone, Default)]
pub struct RecordWriter {
    /// The bytes written so far.
    pub bytes: Vec<u8>,
}

impl RecordWriter {
    /// Appends a record.
    pub fn append(&mut self, mut record: &[u8]) {
        let mut is_first = true;
        loop {
            let left = BLOCK_BYTES - self.bytes.len() % BLOCK_BYTES;
            if left < HEAD_BYTES {
                self.bytes.resize(self.bytes.len() + left, 0);
                continue;
            }
            let (part, rest) = record.split_at(record.len().min(left - HEAD_BYTES));
            let kind = match (is_first, rest.is_empty()) {
                (true, true) => FULL,
                (true, false) => FIRST,
                (false, false) => MIDDLE,
                (false, true) => LAST,
            };
            let sum = crc32c::crc32c_append(crc32c::crc32c(&[kind]), part).rotate_right(15).wrapping_add(MASK);
            self.bytes.extend_from_slice(&sum.to_le_bytes());
            // A fragment is shorter than a block, so its length fits in 16 bits.
            self.bytes.extend_from_slice(&(part.len() as u16).to_le_bytes());
            self.bytes.push(kind);
            self.bytes.extend_from_slice(part);
            (record, is_first) = (rest, false);
            if record.is_empty() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(lengths: &[usize]) -> (Vec<u8>, Vec<u64>) {
        let mut writer = RecordWriter::default();
        let mut ends = vec![0];
        for (number, length) in lengths.iter().enumerate() {
            writer.append(&vec![number as u8 + 1; *length]);
            ends.push(writer.bytes.len() as u64);
        }
        (writer.bytes, ends)
    }

    /// Returns the end offsets of the intact records, and the result that follows them.
    fn read(bytes: &[u8]) -> (Vec<u64>, NextRecord) {
        let (mut frames, mut ends) = (RecordReader::new(bytes), Vec::new());
        loop {
            match frames.record().unwrap() {
                NextRecord::Record { end, .. } => ends.push(end),
                other => return (ends, other),
            }
        }
    }

    const LENGTHS: [usize; 8] = [10, 32_740, 0, 100_000, 5, 32_768 - 14, 7, 50];

    #[test]
    fn records_of_every_length_are_read_back() {
        let (bytes, ends) = written(&LENGTHS);
        assert_eq!(read(&bytes), (ends[1..].to_vec(), NextRecord::End));
    }

    #[test]
    fn a_file_cut_short_at_any_byte_ends_at_its_last_whole_record() {
        let (bytes, ends) = written(&[10, 32_740, 0, 40_000, 5]);
        for length in (0..bytes.len()).filter(|at| at % 97 == 0 || ends.iter().any(|end| end.abs_diff(*at as u64) < 20))
        {
            let (found, next) = read(&bytes[..length]);
            let whole = ends[1..].iter().filter(|end| **end <= length as u64).count();
            assert_eq!(found, ends[1..=whole], "length {length}");
            let last = ends[whole];
            // Zero padding at the end of a block is not a record.
            let is_filling = length as u64 - last < 7 && bytes[last as usize..length].iter().all(|byte| *byte == 0);
            match next {
                NextRecord::End => assert!(last == length as u64 || is_filling, "length {length}"),
                NextRecord::Damaged(RecordDamage { position, .. }) => assert!(position >= last, "length {length}"),
                other => panic!("{other:?} at length {length}"),
            }
        }
    }

    #[test]
    fn zeroed_pages_and_bit_flips_are_reported_at_the_record_start() {
        let (bytes, ends) = written(&LENGTHS);
        for page in 0..bytes.len() / 4_096 {
            let mut other = bytes.clone();
            other[page * 4_096..(page + 1) * 4_096].fill(0);
            let hurt = ends.iter().rposition(|end| *end <= page as u64 * 4_096).unwrap();
            let (found, next) = read(&other);
            assert_eq!(found, ends[1..=hurt], "page {page}");
            let NextRecord::Damaged(damage) = next else { panic!("page {page}: {next:?}") };
            assert!(damage.position >= ends[hurt] && damage.position < ends[hurt + 1], "page {page}: {damage:?}");
        }
        for bit in (0..bytes.len() * 8).step_by(7_919) {
            let mut other = bytes.clone();
            other[bit / 8] ^= 1 << (bit % 8);
            let (found, next) = read(&other);
            let is_filling = ends.iter().any(|end| *end <= (bit / 8) as u64 && (bit / 8) as u64 - end < 7)
                && (bit / 8) % BLOCK_BYTES > BLOCK_BYTES - 7;
            assert!(
                is_filling || !matches!(next, NextRecord::End) && found.len() < LENGTHS.len(),
                "bit {bit}: {next:?}"
            );
        }
    }

    #[test]
    fn intact_records_after_damage_are_detected() {
        let (bytes, ends) = written(&[100, 100, 40_000, 100]);
        let mut frames = RecordReader::new(&bytes[..]);
        assert_eq!(frames.record().unwrap(), NextRecord::Record { end: ends[1], start: vec![1; 100] });
        for (at, expected) in [(ends[0], true), (ends[1], true), (ends[2], true), (ends[3], false)] {
            let mut other = bytes.clone();
            other[at as usize + 20] ^= 1;
            let mut frames = RecordReader::new(&other[..]);
            while let NextRecord::Record { .. } = frames.record().unwrap() {}
            assert_eq!(frames.resume().unwrap(), expected, "damage at {at}");
        }
    }
}
