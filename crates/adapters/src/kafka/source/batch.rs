//! Checks and unpacks the record batches of a reply (<https://kafka.apache.org/documentation/#recordbatch>), and leaves
//! out the markers of transactions and the records of aborted ones.

use std::collections::BTreeSet;
use std::ops::Range;

use super::compression;
use super::limits::{BATCH_LIMIT_BYTES, STORED_BATCH_LIMIT_BYTES};
use super::problems::Damage;
use super::record::Stored;
use super::replies::Aborted;
use crate::kafka::reply::Reader;

const CODEC: i16 = 0b111;
const LOG_APPEND_TIME: i16 = 1 << 3;
const TRANSACTIONAL: i16 = 1 << 4;
const CONTROL: i16 = 1 << 5;
/// The second half of the key of a control record that ends a transaction without a commit.
const ABORT_MARKER: [u8; 2] = [0, 0];

/// The part of a reply that belongs to one partition.
#[derive(Debug, Default)]
pub(super) struct Work {
    pub(super) partition: usize,
    /// The offset that was asked for. The first batch may begin before it.
    pub(super) offset: i64,
    pub(super) batches: Range<usize>,
    /// In order.
    pub(super) aborted: Vec<Aborted>,
    /// A broker sends at least one whole batch for the first partition that has any.
    pub(super) is_first: bool,
    /// No further batch is unpacked after this many bytes.
    pub(super) limit_bytes: usize,
}

/// What a reply held for one partition.
#[derive(Default)]
pub(super) struct Read {
    pub(super) partition: usize,
    /// It covers these offsets.
    pub(super) offsets: Range<i64>,
    pub(super) batches: Vec<Batch>,
    /// What ended it.
    pub(super) damaged: Option<Damaged>,
    pub(super) packed_bytes: usize,
    pub(super) unpacked_bytes: usize,
}

/// A batch that cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Damaged {
    pub(super) damage: Damage,
    /// The offset after it, if its header can be trusted.
    pub(super) after: Option<i64>,
}

/// The records of a batch that were not handed out yet: at least one. All of them are known to be well-formed.
pub(super) struct Batch {
    records: Box<[u8]>,
    /// Where the next record begins.
    cursor: usize,
    base_offset: i64,
    base_time: i64,
    /// The broker's time, which replaces those of the producer.
    append_time: Option<i64>,
}

/// A record, with what its batch says about it.
pub(super) struct Placed<'a> {
    pub(super) offset: i64,
    pub(super) time: i64,
    pub(super) is_append_time: bool,
    pub(super) stored: Stored<'a>,
}

impl Batch {
    pub(super) fn size_bytes(&self) -> usize {
        size_of::<Self>() + self.records.len()
    }

    pub(super) const fn is_done(&self) -> bool {
        self.cursor >= self.records.len()
    }

    pub(super) fn peek(&self) -> Option<Placed<'_>> {
        self.at_cursor().map(|(record, _)| record)
    }

    /// Passes the next record to `convert`, and moves on.
    pub(super) fn take<T>(&mut self, convert: impl FnOnce(&Placed<'_>) -> T) -> Option<T> {
        let (record, next) = self.at_cursor()?;
        let converted = convert(&record);
        self.cursor = next;
        Some(converted)
    }

    /// Also returns where the record ends.
    fn at_cursor(&self) -> Option<(Placed<'_>, usize)> {
        let mut rest = Reader(self.records.get(self.cursor..)?);
        let stored = Stored::read(&mut rest)?;
        let offset = self.base_offset.checked_add(stored.offset_delta)?;
        let time = self.append_time.unwrap_or(self.base_time.wrapping_add(stored.time_delta));
        let record = Placed { offset, time, is_append_time: self.append_time.is_some(), stored };
        Some((record, self.records.len() - rest.0.len()))
    }

    /// Checks all records, and moves to the first at or after `from`.
    fn check(&mut self, header: &Header<'_>, from: i64) -> Option<()> {
        let (mut start, mut lowest) = (self.records.len(), header.offsets.start);
        for _ in 0..header.count {
            let (record, next) = self.at_cursor()?;
            let is_whole = record.stored.each_header(|_, _| {}).is_some();
            let offset = Some(record.offset).filter(|it| is_whole && (lowest..header.offsets.end).contains(it))?;
            if offset >= from {
                start = start.min(self.cursor);
            }
            (self.cursor, lowest) = (next, offset + 1);
        }
        self.is_done().then(|| self.cursor = start)
    }
}

struct Header<'a> {
    /// Compaction may have removed records anywhere in this range.
    offsets: Range<i64>,
    attributes: i16,
    base_time: i64,
    latest_time: i64,
    producer: i64,
    count: u32,
    records: &'a [u8],
}

impl<'a> Header<'a> {
    /// Returns `None` if the batch is cut off, as the last of a reply often is.
    fn read(rest: &mut Reader<'a>) -> Result<Option<Self>, Damage> {
        let Some((base_offset, length)) = rest.int64().zip(rest.int32()) else { return Ok(None) };
        let length = usize::try_from(length).map_err(|_| Damage::Malformed)?;
        if length > STORED_BATCH_LIMIT_BYTES {
            return Err(Damage::StoredTooLarge);
        }
        let Some(mut batch) = rest.take(length).map(Reader) else { return Ok(None) };
        match batch.take(5).ok_or(Damage::Malformed)? {
            [_, _, _, _, 2] => {}
            _ => return Err(Damage::OldFormat),
        }
        if batch.int32().ok_or(Damage::Malformed)?.cast_unsigned() != crc32c::crc32c(batch.0) {
            return Err(Damage::Checksum);
        }
        Self::fields(base_offset, batch).map(Some).ok_or(Damage::Malformed)
    }

    fn fields(base_offset: i64, mut batch: Reader<'a>) -> Option<Self> {
        let (attributes, last_delta) = (batch.int16()?, u32::try_from(batch.int32()?).ok()?);
        let (base_time, latest_time, producer) = (batch.int64()?, batch.int64()?, batch.int64()?);
        let (_epoch_and_sequence, count) = (batch.take(6)?, u32::try_from(batch.int32()?).ok()?);
        let offsets = base_offset..base_offset.checked_add(i64::from(last_delta) + 1)?;
        Some(Self { offsets, attributes, base_time, latest_time, producer, count, records: batch.0 })
    }

    /// Compaction may have removed the marker, and kept its batch.
    fn is_abort_marker(&self) -> Result<bool, Damage> {
        if self.count == 0 {
            return Ok(false);
        }
        let marker = Stored::read(&mut Reader(self.records)).filter(|_| self.attributes & CODEC == 0);
        let kind = marker.and_then(|marker| marker.key?.get(2..4)).ok_or(Damage::Malformed)?;
        Ok(kind == ABORT_MARKER)
    }

    fn unpack(&self, from: i64) -> Result<Batch, Damage> {
        let mut batch = Batch {
            records: compression::unpack(self.attributes & CODEC, self.records, BATCH_LIMIT_BYTES)?,
            cursor: 0,
            base_offset: self.offsets.start,
            base_time: self.base_time,
            append_time: (self.attributes & LOG_APPEND_TIME != 0).then_some(self.latest_time),
        };
        batch.check(self, from).ok_or(Damage::Malformed)?;
        Ok(batch)
    }
}

/// Reads the partitions of a reply in order, until they have filled `room_bytes`.
pub(super) fn read_all(reply: &[u8], work: &[Work], mut room_bytes: usize) -> Vec<Read> {
    let read_one = |work: &Work| {
        let mut read = Read { partition: work.partition, offsets: work.offset..work.offset, ..Read::default() };
        let batches = reply.get(work.batches.clone()).unwrap_or_default();
        read.damaged = read.extend(batches, work, work.limit_bytes.min(room_bytes)).err();
        room_bytes = room_bytes.saturating_sub(read.unpacked_bytes);
        read
    };
    work.iter().map(read_one).collect()
}

impl Read {
    fn extend(&mut self, batches: &[u8], work: &Work, limit_bytes: usize) -> Result<(), Damaged> {
        let untrusted = |damage| Damaged { damage, after: None };
        let (mut rest, mut aborted) = (Reader(batches), work.aborted.iter().peekable());
        let (mut aborting, mut lowest) = (BTreeSet::new(), 0);
        while !rest.0.is_empty() && self.unpacked_bytes < limit_bytes {
            let Some(header) = Header::read(&mut rest).map_err(untrusted)? else {
                // No later reply would bring the rest of this batch.
                let is_stuck = work.is_first && self.packed_bytes == 0;
                return if is_stuck { Err(untrusted(Damage::Malformed)) } else { Ok(()) };
            };
            // The checksum does not cover the offset.
            if header.offsets.start < lowest {
                return Err(untrusted(Damage::Malformed));
            }
            let damaged = |damage| Damaged { damage, after: Some(header.offsets.end) };
            while let Some(transaction) = aborted.next_if(|it| it.first_offset < header.offsets.end) {
                aborting.insert(transaction.producer);
            }
            let is_aborted = header.attributes & TRANSACTIONAL != 0 && aborting.contains(&header.producer);
            if header.attributes & CONTROL != 0 {
                if header.is_abort_marker().map_err(damaged)? {
                    aborting.remove(&header.producer);
                }
            } else if !is_aborted && header.count > 0 && header.offsets.end > work.offset {
                let batch = header.unpack(work.offset).map_err(damaged)?;
                self.unpacked_bytes += batch.size_bytes();
                self.batches.extend((!batch.is_done()).then_some(batch));
            }
            lowest = header.offsets.end;
            self.offsets.end = self.offsets.end.max(lowest);
            self.packed_bytes = batches.len() - rest.0.len();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
