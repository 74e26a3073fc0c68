//! Stores the small records of neighbouring numbers in one row, a *page*.
//!
//! A row costs far more to write, read and delete than its bytes do, and most records come and go in order. A record's
//! key has `K` numbers, and the last one selects its page and slot. Its value is a [`Value`].

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use prost::Message as _;
use prost::encoding::{self, WireType};

use crate::codec;
use crate::codec::shard::PageRow;
use crate::key::{Key, Part, Range};
use crate::overlay::Overlay;
use crate::ports::tables::Read;
use crate::shard::{Error, rows};
use crate::table_ids::Table;

/// It must never change.
const SLOTS: u64 = u32::BITS as u64;
/// The field of [`PageRow::rows`], which comes last.
const ROWS_TAG: u32 = 3;

pub(super) type Record<const K: usize, V> = ([u64; K], V);

/// The value of a record.
pub(super) trait Value: Clone {
    /// A scan first assumes that pages have this many records, and reads further if they have fewer.
    const EXPECTED_RECORDS: usize;

    /// Returns `None` unless the page has exactly `count` values of this kind.
    fn decode(row: PageRow, count: usize) -> Option<VecDeque<Self>>;

    /// Returns an empty row to decode a page into.
    fn empty_row() -> PageRow {
        PageRow::default()
    }

    fn encode(used_slots: u32, values: VecDeque<Self>) -> Bytes;
}

impl<const N: usize> Value for [u64; N] {
    const EXPECTED_RECORDS: usize = 8;

    fn decode(row: PageRow, count: usize) -> Option<VecDeque<Self>> {
        let numbers = row.values.as_chunks::<8>().0;
        let value = |nth: usize| std::array::from_fn(|at| u64::from_le_bytes(numbers[nth * N + at]));
        (row.values.len() == count * N * 8 && row.rows.is_empty()).then(|| (0..count).map(value).collect())
    }

    fn encode(used_slots: u32, values: VecDeque<Self>) -> Bytes {
        let values: Vec<_> = values.iter().map(|value| value.map(u64::to_le_bytes)).collect();
        let values = values.into_flattened().into_flattened().into();
        codec::encode(&PageRow { used_slots, values, ..PageRow::default() })
    }
}

/// An encoded row.
impl Value for Bytes {
    const EXPECTED_RECORDS: usize = SLOTS as usize;

    fn decode(row: PageRow, count: usize) -> Option<VecDeque<Self>> {
        (row.rows.len() == count && row.values.is_empty()).then(|| row.rows.into())
    }

    fn empty_row() -> PageRow {
        PageRow { rows: Vec::with_capacity(SLOTS as usize), ..PageRow::default() }
    }

    /// `prost` would clone each row, which allocates a reference count for a new one.
    fn encode(used_slots: u32, values: VecDeque<Self>) -> Bytes {
        let head = PageRow { used_slots, ..PageRow::default() };
        let rows_bytes: usize = values.iter().map(|row| encoding::bytes::encoded_len(ROWS_TAG, row)).sum();
        let mut page = Vec::with_capacity(1 + head.encoded_len() + rows_bytes);
        page.push(codec::VERSION);
        head.encode_raw(&mut page);
        for row in values {
            encoding::encode_key(ROWS_TAG, WireType::LengthDelimited, &mut page);
            encoding::encode_varint(row.len() as u64, &mut page);
            page.extend_from_slice(&row);
        }
        page.into()
    }
}

struct Page<V> {
    used_slots: u32,
    values: VecDeque<V>,
    is_changed: bool,
}

impl<V: Value> Page<V> {
    fn decode(table: Table, bytes: &Bytes) -> Result<Self, Error> {
        let row = codec::decode_into(V::empty_row(), bytes)?;
        let used_slots = row.used_slots;
        // INVARIANT SH-25: a page has one value for each used slot, and at least one.
        let values = V::decode(row, used_slots.count_ones() as usize).filter(|_| used_slots != 0);
        let values = values.ok_or(Error::Inconsistent { table, invariant: "SH-25" })?;
        Ok(Self { used_slots, values, is_changed: false })
    }

    fn load(read: &dyn Read, key: &Key) -> Result<Self, Error> {
        let empty =
            || Ok(Self { used_slots: 0, values: VecDeque::with_capacity(V::EXPECTED_RECORDS), is_changed: false });
        read.get(key)?.map_or_else(empty, |row| Self::decode(key.table, &row))
    }

    fn encode(self) -> Bytes {
        V::encode(self.used_slots, self.values)
    }

    /// Returns where the slot's value is, or else where it belongs.
    const fn find(&self, slot: u64) -> Result<usize, usize> {
        let position = (self.used_slots & ((1 << slot) - 1)).count_ones() as usize;
        if self.used_slots >> slot & 1 == 1 { Ok(position) } else { Err(position) }
    }

    fn get(&self, slot: u64) -> Option<V> {
        self.find(slot).ok().map(|position| self.values[position].clone())
    }
}

/// Returns the key of a record's page, which is that of its first slot, and the record's slot.
const fn split<const K: usize>(mut numbers: [u64; K]) -> ([u64; K], u64) {
    let slot = numbers[K - 1] % SLOTS;
    numbers[K - 1] -= slot;
    (numbers, slot)
}

/// The pages of one table that an entry has used. Each is read and written once, however many of its records change.
pub(super) struct OpenPages<const K: usize, V> {
    table: Table,
    pages: BTreeMap<[u64; K], Page<V>>,
}

impl<const K: usize, V: Value> OpenPages<K, V> {
    pub(super) const fn new(table: Table) -> Self {
        Self { table, pages: BTreeMap::new() }
    }

    fn open(&mut self, read: &dyn Read, page: [u64; K]) -> Result<&mut Page<V>, Error> {
        Ok(match self.pages.entry(page) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(new) => new.insert(Page::load(read, &Key::new(self.table, page.map(Part::Number)))?),
        })
    }

    pub(super) fn get(&mut self, read: &dyn Read, key: [u64; K]) -> Result<Option<V>, Error> {
        let (page, slot) = split(key);
        Ok(self.open(read, page)?.get(slot))
    }

    /// Stores a record, or deletes it if there is no value.
    pub(super) fn set(&mut self, read: &dyn Read, key: [u64; K], value: Option<V>) -> Result<(), Error> {
        let (page, slot) = split(key);
        let (page, is_used) = (self.open(read, page)?, value.is_some());
        match (page.find(slot), value) {
            (Ok(position), Some(value)) => page.values[position] = value,
            (Ok(position), None) => drop(page.values.remove(position)),
            (Err(position), Some(value)) => page.values.insert(position, value),
            (Err(_), None) => return Ok(()),
        }
        page.used_slots = page.used_slots & !(1 << slot) | u32::from(is_used) << slot;
        page.is_changed = true;
        Ok(())
    }

    /// Writes the changed pages, and deletes those that have become empty.
    pub(super) fn write(&mut self, overlay: &mut Overlay<'_>) {
        for (numbers, page) in std::mem::take(&mut self.pages).into_iter().filter(|(_, page)| page.is_changed) {
            let key = Key::new(self.table, numbers.map(Part::Number));
            if page.used_slots == 0 { overlay.delete(key) } else { overlay.put(key, page.encode()) }
        }
    }
}

/// Returns the records in one row of a table of pages, in order.
pub(super) fn records<const K: usize, V: Value>(key: &Key, row: &Bytes) -> Result<Vec<Record<K, V>>, Error> {
    let page = Page::<V>::decode(key.table, row)?;
    let first = <[u64; K]>::try_from(Vec::from_iter(key.numbers())).ok().filter(|first| split(*first).1 == 0);
    let first = first.ok_or(Error::Inconsistent { table: key.table, invariant: "SH-25" })?;
    let mut slots_left = page.used_slots;
    let with_key = |value| {
        let slot = u64::from(slots_left.trailing_zeros());
        slots_left &= slots_left - 1;
        (std::array::from_fn(|nth| first[nth] + if nth == K - 1 { slot } else { 0 }), value)
    };
    Ok(page.values.into_iter().map(with_key).collect())
}

/// Returns the first `limit` records whose keys are in `range`. Its prefix must be shorter than those keys.
pub(super) fn scan<const K: usize, V: Value>(
    read: &dyn Read,
    range: &Range,
    limit: usize,
) -> Result<Vec<Record<K, V>>, Error> {
    let bounded = range.prefix.len();
    // The slots of the first page that lie before the range.
    let skipped = range.from.filter(|_| bounded == K - 1).map_or(0, |from| from % SLOTS);
    let mut pages = Range { from: range.from.map(|from| from - skipped), ..range.clone() };
    let wanted = range.from.unwrap_or(0)..range.to.unwrap_or(u64::MAX);
    let is_wanted = |(key, _): &Record<K, V>| key.get(bounded).is_some_and(|number| wanted.contains(number));
    let expected = limit.saturating_add(skipped as usize * V::EXPECTED_RECORDS / SLOTS as usize);
    let (mut limit_rows, mut found) = (expected.div_ceil(V::EXPECTED_RECORDS), Vec::new());
    loop {
        let rows = read.scan(&pages, limit_rows)?;
        for (key, row) in &rows {
            let records = records(key, row)?;
            found.reserve(records.len());
            found.extend(records.into_iter().filter(is_wanted));
            if found.len() >= limit {
                break;
            }
        }
        if found.len() >= limit || rows.len() < limit_rows {
            found.truncate(limit);
            return Ok(found);
        }
        // A range can start behind a page only if it bounds the last number of the keys.
        if let Some((key, _)) = rows.last().filter(|_| bounded == K - 1) {
            pages.from = Some(rows::number(key, bounded)? + 1);
            limit_rows = limit_rows.saturating_mul(2);
        } else {
            found.clear();
            limit_rows = limit_rows.saturating_mul(V::EXPECTED_RECORDS);
        }
    }
}
