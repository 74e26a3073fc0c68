//! Stores the small records of neighbouring numbers in one row, a *page*.
//!
//! A row costs far more to write, read and delete than its bytes do, and most records come and go in order. A record's
//! key has `K` numbers, and the last one selects its page and slot. Its value has `N` numbers.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use crate::codec;
use crate::codec::shard::PageRow;
use crate::key::{Key, Part, Range};
use crate::overlay::Overlay;
use crate::ports::tables::Read;
use crate::shard::{Error, rows};
use crate::table_ids::Table;

/// It must never change.
const SLOTS: u64 = u32::BITS as u64;
/// A scan first assumes that pages have this many records, and reads further if they have fewer.
const EXPECTED_RECORDS: usize = 8;

pub(super) type Record<const K: usize, const N: usize> = ([u64; K], [u64; N]);

#[derive(Default)]
struct Page<const N: usize> {
    used_slots: u32,
    values: VecDeque<[u64; N]>,
    is_changed: bool,
}

impl<const N: usize> Page<N> {
    fn of(table: Table, row: PageRow) -> Result<Self, Error> {
        // INVARIANT SH-25: a page has one value for each used slot, and at least one.
        if row.used_slots == 0 || row.values.len() != row.used_slots.count_ones() as usize * N * 8 {
            return Err(Error::Inconsistent { table, invariant: "SH-25" });
        }
        let values = row.values.as_chunks::<8>().0.as_chunks::<N>().0.iter();
        let values = values.map(|value| value.map(u64::from_le_bytes)).collect();
        Ok(Self { used_slots: row.used_slots, values, is_changed: false })
    }

    fn load(read: &dyn Read, key: &Key) -> Result<Self, Error> {
        rows::fetch(read, key)?.map_or_else(|| Ok(Self::default()), |row| Self::of(key.table, row))
    }

    fn to_row(&self) -> PageRow {
        let values: Vec<_> = self.values.iter().map(|value| value.map(u64::to_le_bytes)).collect();
        PageRow { used_slots: self.used_slots, values: values.into_flattened().into_flattened().into() }
    }

    /// Returns where the slot's value is, or else where it belongs.
    const fn find(&self, slot: u64) -> Result<usize, usize> {
        let position = (self.used_slots & ((1 << slot) - 1)).count_ones() as usize;
        if self.used_slots >> slot & 1 == 1 { Ok(position) } else { Err(position) }
    }

    fn get(&self, slot: u64) -> Option<[u64; N]> {
        self.find(slot).ok().map(|position| self.values[position])
    }
}

/// Returns the key of a record's page, which is that of its first slot, and the record's slot.
const fn split<const K: usize>(mut numbers: [u64; K]) -> ([u64; K], u64) {
    let slot = numbers[K - 1] % SLOTS;
    numbers[K - 1] -= slot;
    (numbers, slot)
}

/// The pages of one table that an entry has used. Each is read and written once, however many of its records change.
pub(super) struct OpenPages<const K: usize, const N: usize> {
    table: Table,
    pages: BTreeMap<[u64; K], Page<N>>,
}

impl<const K: usize, const N: usize> OpenPages<K, N> {
    pub(super) const fn new(table: Table) -> Self {
        Self { table, pages: BTreeMap::new() }
    }

    fn open(&mut self, read: &dyn Read, page: [u64; K]) -> Result<&mut Page<N>, Error> {
        Ok(match self.pages.entry(page) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(new) => new.insert(Page::load(read, &Key::new(self.table, page.map(Part::Number)))?),
        })
    }

    pub(super) fn get(&mut self, read: &dyn Read, key: [u64; K]) -> Result<Option<[u64; N]>, Error> {
        let (page, slot) = split(key);
        Ok(self.open(read, page)?.get(slot))
    }

    /// Stores a record, or deletes it if there is no value.
    pub(super) fn set(&mut self, read: &dyn Read, key: [u64; K], value: Option<[u64; N]>) -> Result<(), Error> {
        let (page, slot) = split(key);
        let page = self.open(read, page)?;
        match (page.find(slot), value) {
            (Ok(position), Some(value)) => page.values[position] = value,
            (Ok(position), None) => drop(page.values.remove(position)),
            (Err(position), Some(value)) => page.values.insert(position, value),
            (Err(_), None) => return Ok(()),
        }
        page.used_slots = page.used_slots & !(1 << slot) | u32::from(value.is_some()) << slot;
        page.is_changed = true;
        Ok(())
    }

    /// Writes the changed pages, and deletes those that have become empty.
    pub(super) fn write(&mut self, overlay: &mut Overlay<'_>) {
        for (numbers, page) in std::mem::take(&mut self.pages).into_iter().filter(|(_, page)| page.is_changed) {
            let key = Key::new(self.table, numbers.map(Part::Number));
            if page.used_slots == 0 { overlay.delete(key) } else { overlay.put(key, codec::encode(&page.to_row())) }
        }
    }
}

/// Returns the records in one row of a table of pages, in order.
pub(super) fn records<const K: usize, const N: usize>(key: &Key, row: &Bytes) -> Result<Vec<Record<K, N>>, Error> {
    let page = Page::<N>::of(key.table, codec::decode(row)?)?;
    let first = <[u64; K]>::try_from(Vec::from_iter(key.numbers())).ok().filter(|first| split(*first).1 == 0);
    let first = first.ok_or(Error::Inconsistent { table: key.table, invariant: "SH-25" })?;
    let slots = (0..SLOTS).filter(|slot| page.used_slots >> slot & 1 == 1);
    let keys = slots.map(|slot| std::array::from_fn(|nth| first[nth] + if nth == K - 1 { slot } else { 0 }));
    Ok(keys.zip(page.values.iter().copied()).collect())
}

/// Returns the first `limit` records whose keys are in `range`. Its prefix must be shorter than those keys.
pub(super) fn scan<const K: usize, const N: usize>(
    read: &dyn Read,
    range: &Range,
    limit: usize,
) -> Result<Vec<Record<K, N>>, Error> {
    let bounded = range.prefix.len();
    let from = range.from.map(|from| if bounded == K - 1 { from - from % SLOTS } else { from });
    let (pages, wanted) = (Range { from, ..range.clone() }, range.from.unwrap_or(0)..range.to.unwrap_or(u64::MAX));
    let is_wanted = |(key, _): &Record<K, N>| key.get(bounded).is_some_and(|number| wanted.contains(number));
    let mut limit_rows = limit.div_ceil(EXPECTED_RECORDS);
    loop {
        let (rows, mut found) = (read.scan(&pages, limit_rows)?, Vec::new());
        for (key, row) in &rows {
            found.extend(records(key, row)?.into_iter().filter(is_wanted));
            if found.len() >= limit {
                break;
            }
        }
        if found.len() >= limit || rows.len() < limit_rows {
            found.truncate(limit);
            return Ok(found);
        }
        limit_rows = limit_rows.saturating_mul(EXPECTED_RECORDS);
    }
}
