//! An open-addressing hash table for all keys of a segment. Slots include part of the hash, so a miss costs one memory
//! access.

use crate::matcher::{hash, prefetch, text};

/// Marks a missing value or entry.
pub const NONE: u32 = u32::MAX;

/// A namespace for keys. Keys in different scopes are never equal.
pub type TableScope = u32;

/// The positions of the words of an entry.
const SCOPE: usize = 0;
const VALUE: usize = 1;
const LENGTH: usize = 2;
const KEY: usize = 3;

/// Maps scoped byte strings to numbers.
#[derive(Debug, Clone)]
pub struct KeyTable {
    seed: u64,
    /// Each slot holds the upper half of the hash and the entry number plus one, or 0 if empty.
    slots: Vec<u64>,
    /// The entries, each followed by its key, so that one cache miss reads both. An entry's number is its position.
    words: Vec<[u8; 4]>,
    count: usize,
}

impl KeyTable {
    /// Creates an empty table with capacity for `count` keys.
    pub fn with_capacity(count: usize) -> Self {
        let slots = vec![0; (count * 4 / 3 + 1).next_power_of_two().max(8)];
        Self { seed: hash::seed(), slots, words: Vec::new(), count: 0 }
    }

    #[inline]
    fn hash(&self, scope: TableScope, key: &[u8]) -> u64 {
        hash::of(self.seed ^ (u64::from(scope) << 17), key)
    }

    #[inline]
    fn find(&self, scope: TableScope, key: &[u8], hash: u64) -> Result<u32, usize> {
        let mask = self.slots.len() - 1;
        let mut at = hash as usize & mask;
        loop {
            let slot = self.slots[at];
            if slot == 0 {
                return Err(at);
            }
            if slot >> 32 == hash >> 32 {
                let number = slot as u32 - 1;
                if self.word(number, SCOPE) == scope && text::same(self.key(number), key) {
                    return Ok(number);
                }
            }
            at = (at + 1) & mask;
        }
    }

    #[inline]
    fn word(&self, entry: u32, at: usize) -> u32 {
        u32::from_le_bytes(self.words[entry as usize + at])
    }

    /// Prefetches the key's slot. Returns the hash for [`KeyTable::prefetch_entry`].
    #[inline]
    pub fn prefetch_slot(&self, scope: TableScope, key: &[u8]) -> u64 {
        let hash = self.hash(scope, key);
        prefetch::hint(&self.slots, hash as usize & (self.slots.len() - 1));
        hash
    }

    /// Prefetches and returns the entry that probably has the key with this hash. `None` means that the key is missing.
    #[inline]
    pub fn prefetch_entry(&self, hash: u64) -> Option<u32> {
        let slots = (0..).map(|step| self.slots[(hash as usize).wrapping_add(step) & (self.slots.len() - 1)]);
        let entry = slots.take_while(|slot| *slot != 0).find(|slot| slot >> 32 == hash >> 32)? as u32 - 1;
        prefetch::hint(&self.words, entry as usize);
        prefetch::hint(&self.words, entry as usize + KEY + 1);
        Some(entry)
    }

    /// The number of the key's entry.
    #[inline]
    pub fn entry(&self, scope: TableScope, key: &[u8]) -> Option<u32> {
        self.find(scope, key, self.hash(scope, key)).ok()
    }

    /// Returns the key's value, or [`NONE`] if the key is missing.
    #[inline]
    pub fn get(&self, scope: TableScope, key: &[u8]) -> u32 {
        self.entry(scope, key).map_or(NONE, |entry| self.value(entry))
    }

    /// Returns the key's entry number, first inserting the key with the value [`NONE`] if it is missing.
    pub fn insert(&mut self, scope: TableScope, key: &[u8]) -> u32 {
        let hash = self.hash(scope, key);
        let free = match self.find(scope, key, hash) {
            Ok(entry) => return entry,
            Err(free) => free,
        };
        let entry = self.words.len();
        self.words.extend([scope, NONE, key.len() as u32].map(u32::to_le_bytes));
        self.words.resize(entry + KEY + key.len().div_ceil(4), [0; 4]);
        self.words[entry + KEY..].as_flattened_mut()[..key.len()].copy_from_slice(key);
        self.slots[free] = slot(hash, entry + 1);
        self.count += 1;
        if self.count * 4 > self.slots.len() * 3 {
            self.grow();
        }
        entry as u32
    }

    fn grow(&mut self) {
        let mut slots = vec![0; self.slots.len() * 2];
        let mask = slots.len() - 1;
        let mut entry = 0;
        while entry < self.words.len() {
            let key = self.key(entry as u32);
            let hash = self.hash(self.word(entry as u32, SCOPE), key);
            let mut at = hash as usize & mask;
            while slots[at] != 0 {
                at = (at + 1) & mask;
            }
            slots[at] = slot(hash, entry + 1);
            entry += KEY + key.len().div_ceil(4);
        }
        self.slots = slots;
    }

    /// The value of an entry.
    #[inline]
    pub fn value(&self, entry: u32) -> u32 {
        self.word(entry, VALUE)
    }

    /// Sets the value of an entry.
    pub fn set(&mut self, entry: u32, value: u32) {
        self.words[entry as usize + VALUE] = value.to_le_bytes();
    }

    /// The key of an entry.
    #[inline]
    pub fn key(&self, entry: u32) -> &[u8] {
        &self.words[entry as usize + KEY..].as_flattened()[..self.word(entry, LENGTH) as usize]
    }

    /// Releases spare capacity.
    pub fn shrink(&mut self) {
        self.words.shrink_to_fit();
    }

    /// Returns the heap memory used.
    pub fn heap_bytes(&self) -> usize {
        self.slots.capacity() * 8 + self.words.capacity() * 4
    }
}

fn slot(hash: u64, number: usize) -> u64 {
    (hash >> 32 << 32) | number as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_found_only_in_their_own_scope() {
        let mut table = KeyTable::with_capacity(0);
        for number in 0_u32..5_000 {
            let entry = table.insert(number % 3, &number.to_string().into_bytes());
            assert_eq!(table.insert(number % 3, &number.to_string().into_bytes()), entry);
            table.set(entry, number);
        }
        for number in 0_u32..5_000 {
            let key = number.to_string().into_bytes();
            assert_eq!(table.get(number % 3, &key), number);
            assert_eq!(table.get(number % 3 + 1, &key), NONE);
        }
        assert_eq!(table.get(0, b"x"), NONE);
        assert_eq!(table.count, 5_000);
    }
}
