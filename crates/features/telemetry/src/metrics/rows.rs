//! The measurements of one series in one period, and their compact form.

use prost::Message;
use prost::encoding::{decode_varint, encode_varint};

use bascule_ingress::ports::metrics::{Level, Metric};

/// Says what a tally measures. The numbers are stored, and sent between nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Slot(u64);

const SLOTS_PER_GROUP: u64 = 64;
const _: () = assert!((Metric::ALL.len() as u64) < Slot::INCOMPLETE.0);

impl Slot {
    /// The row lacks something that happened in its period.
    pub(super) const INCOMPLETE: Self = Self(56);
    /// How often the node sampled a group's backlog.
    const SAMPLES: Self = Self(57);
    /// How often it sampled a group's queues. Periods that an older build recorded lack this, and so have no value.
    const QUEUE_SAMPLES: Self = Self(58);

    pub(super) const fn of(metric: Metric) -> Self {
        Self(metric as u64)
    }

    /// The number of samples that the gauges of this level come from.
    pub(super) const fn samples(level: Level) -> Self {
        if matches!(level, Level::Queue) { Self::QUEUE_SAMPLES } else { Self::SAMPLES }
    }

    /// Something of this level had no series. It is noted in the row of its account, or else of the node.
    pub(super) const fn missed(level: Level) -> Self {
        Self(60 + level as u64)
    }

    /// Backlogs are kept per shard group, so that the samples of two leaders of one group are never added up.
    pub(super) const fn in_group(self, group: u32) -> Self {
        Self(self.0 + group as u64 * SLOTS_PER_GROUP)
    }

    /// The same slot outside any group.
    pub(super) const fn base(self) -> Self {
        Self(self.0 % SLOTS_PER_GROUP)
    }

    /// The group of [`Slot::in_group`], or zero.
    pub(super) const fn group(self) -> u32 {
        (self.0 / SLOTS_PER_GROUP) as u32
    }

    /// Zero for a slot from 64 on.
    const fn bit(self) -> u64 {
        if self.0 < 64 { 1 << self.0 } else { 0 }
    }
}

/// A summary of measurements. A plain count has no values.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Tally {
    pub(super) count: u64,
    pub(super) sum: u64,
    pub(super) min: u64,
    pub(super) max: u64,
}

impl Tally {
    pub(super) const ONE: Self = Self::counted(1);

    pub(super) const fn counted(count: u64) -> Self {
        Self { count, sum: 0, min: 0, max: 0 }
    }

    pub(super) const fn measured(value: u64) -> Self {
        Self { count: 1, sum: value, min: value, max: value }
    }
}

/// Tallies in order of slot. It has no empty ones.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Row {
    tallies: Vec<(Slot, Tally)>,
    /// One bit for each slot below 64 that has a tally. Every event adds to a dozen rows, and counting bits finds its
    /// slots faster than a search.
    low_slots: u64,
}

impl Row {
    /// Returns where a slot's tally is, or where it belongs.
    fn position(&self, slot: Slot) -> Result<usize, usize> {
        match self.low_slots & slot.bit() {
            0 => self.tallies.binary_search_by_key(&slot, |(known, _)| *known),
            bit => Ok((self.low_slots & (bit - 1)).count_ones() as usize),
        }
    }

    pub(super) fn add(&mut self, tallies: &[(Slot, Tally)]) {
        for (slot, more) in tallies.iter().filter(|(_, more)| more.count > 0) {
            match self.position(*slot) {
                Ok(at) => {
                    let tally = &mut self.tallies[at].1;
                    (tally.count, tally.sum) =
                        (tally.count.saturating_add(more.count), tally.sum.saturating_add(more.sum));
                    (tally.min, tally.max) = (tally.min.min(more.min), tally.max.max(more.max));
                }
                Err(at) => {
                    self.tallies.insert(at, (*slot, *more));
                    self.low_slots |= slot.bit();
                }
            }
        }
    }

    pub(super) fn get(&self, slot: Slot) -> Tally {
        self.position(slot).map(|at| self.tallies[at].1).unwrap_or_default()
    }

    pub(super) fn has(&self, slot: Slot) -> bool {
        self.get(slot).count > 0
    }

    pub(super) fn tallies(&self) -> &[(Slot, Tally)] {
        &self.tallies
    }

    #[cfg(test)]
    pub(super) fn size_bytes(&self) -> usize {
        self.tallies.capacity() * size_of::<(Slot, Tally)>()
    }
}

/// Rows by key, at a few bytes per tally.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct PackedRows {
    /// Ascending.
    #[prost(uint64, repeated, tag = "1")]
    keys: Vec<u64>,
    /// Where each key's row ends in `numbers`.
    #[prost(uint32, repeated, tag = "2")]
    ends: Vec<u32>,
    /// Varints. A tally is its slot times two, plus one if it has values; its count; and then its values.
    #[prost(bytes = "vec", tag = "3")]
    numbers: Vec<u8>,
}

impl PackedRows {
    /// Packs rows that are in order of key.
    pub(super) fn of<'a>(rows: impl Iterator<Item = (u64, &'a Row)>) -> Self {
        let mut packed = Self::default();
        for (key, row) in rows {
            for (slot, tally) in &row.tallies {
                let numbers = [slot.0 * 2 + u64::from(tally.max > 0), tally.count, tally.sum, tally.min, tally.max];
                for number in numbers.into_iter().take(if tally.max > 0 { 5 } else { 2 }) {
                    encode_varint(number, &mut packed.numbers);
                }
            }
            packed.keys.push(key);
            packed.ends.push(u32::try_from(packed.numbers.len()).unwrap_or(u32::MAX));
        }
        packed.keys.shrink_to_fit();
        packed.ends.shrink_to_fit();
        packed.numbers.shrink_to_fit();
        packed
    }

    /// Returns each key with the bytes that its row takes.
    pub(super) fn sizes(&self) -> impl Iterator<Item = (u64, u64)> {
        let lengths =
            self.ends.iter().zip([&0].into_iter().chain(&self.ends)).map(|(end, start)| end.saturating_sub(*start));
        self.keys.iter().copied().zip(lengths.map(|length| 12 + u64::from(length)))
    }

    pub(super) fn keys(&self) -> &[u64] {
        &self.keys
    }

    /// Returns `None` if there is no such row, or if it is malformed.
    pub(super) fn get(&self, key: u64) -> Option<Row> {
        let at = self.keys.binary_search(&key).ok()?;
        let start = if at == 0 { 0 } else { *self.ends.get(at - 1)? };
        let mut rest = self.numbers.get(start as usize..*self.ends.get(at)? as usize)?;
        let mut row = Row::default();
        while !rest.is_empty() {
            let mut next = || decode_varint(&mut rest).ok();
            let (head, mut tally) = (next()?, Tally::counted(next()?));
            if head & 1 == 1 {
                (tally.sum, tally.min, tally.max) = (next()?, next()?, next()?);
            }
            row.add(&[(Slot(head / 2), tally)]);
        }
        Some(row)
    }

    pub(super) fn size_bytes(&self) -> usize {
        size_of::<Self>() + self.keys.capacity() * 8 + self.ends.capacity() * 4 + self.numbers.capacity()
    }
}
