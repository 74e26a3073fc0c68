//! Logical row keys, made of a table and typed parts, as used by apply and the state hash.

use bascule_model::uid::{Sequence, Uid};

use crate::table_ids::Table;

/// One part of a key. Within a table, each position always has the same type.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Part {
    /// A uid, sequence, time or other number: eight bytes, big endian, so that order is kept.
    Number(u64),
    /// A user-chosen name. Storage writes only its MAC, so rows cannot be sorted or scanned by name.
    Name(String),
    /// Sixteen non-sensitive bytes: an id or a MAC.
    Bytes([u8; 16]),
}

impl From<Uid> for Part {
    fn from(uid: Uid) -> Self {
        Self::Number(uid.0)
    }
}

impl From<Sequence> for Part {
    fn from(sequence: Sequence) -> Self {
        Self::Number(sequence.0)
    }
}

impl From<u64> for Part {
    fn from(number: u64) -> Self {
        Self::Number(number)
    }
}

impl From<&str> for Part {
    fn from(name: &str) -> Self {
        Self::Name(name.to_owned())
    }
}

/// A row's key within its group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// The table.
    pub table: Table,
    /// The parts, in the table's order.
    pub parts: Vec<Part>,
}

impl Key {
    /// A key of `table` with these parts.
    #[must_use]
    pub fn new(table: Table, parts: impl IntoIterator<Item = Part>) -> Self {
        Self { table, parts: parts.into_iter().collect() }
    }

    /// Encodes the key for the state hash and associated data: the table, then each part prefixed with its type. Names
    /// also have a length prefix.
    #[must_use]
    pub fn canonical(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(1 + 17 * self.parts.len());
        self.write_canonical(&mut bytes);
        bytes
    }

    /// Appends what [`Key::canonical`] returns.
    pub fn write_canonical(&self, bytes: &mut Vec<u8>) {
        bytes.push(self.table as u8);
        for part in &self.parts {
            match part {
                Part::Number(number) => {
                    bytes.push(0);
                    bytes.extend_from_slice(&number.to_be_bytes());
                }
                Part::Name(name) => {
                    bytes.push(1);
                    bytes.extend_from_slice(&(name.len() as u64).to_be_bytes());
                    bytes.extend_from_slice(name.as_bytes());
                }
                Part::Bytes(sixteen) => {
                    bytes.push(2);
                    bytes.extend_from_slice(sixteen);
                }
            }
        }
    }

    /// Returns the key's numeric parts in order.
    pub fn numbers(&self) -> impl Iterator<Item = u64> + '_ {
        self.parts.iter().filter_map(|part| if let Part::Number(number) = part { Some(*number) } else { None })
    }
}

/// A range of rows in one table. Their keys start with the numbers in `prefix`, followed by a number of at least
/// `from`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Range {
    /// The table.
    pub table: Table,
    /// Leading numbers that every row shares.
    pub prefix: Vec<u64>,
    /// Inclusive lower bound for the number after the prefix. `None` also matches parts that are not numbers.
    pub from: Option<u64>,
    /// Exclusive upper bound for the number after the prefix, if any.
    pub to: Option<u64>,
}

impl Range {
    /// Selects all rows of `table` that start with `prefix`.
    #[must_use]
    pub fn all(table: Table, prefix: impl IntoIterator<Item = u64>) -> Self {
        Self { table, prefix: prefix.into_iter().collect(), from: None, to: None }
    }

    /// Returns the lowest key that can be in this range. In key order, the range's keys follow it without a gap.
    #[must_use]
    pub fn first(&self) -> Key {
        let from = self.from.or(self.to.map(|_| 0));
        Key::new(self.table, self.prefix.iter().copied().chain(from).map(Part::Number))
    }

    /// Whether `key` is in this range.
    #[must_use]
    pub fn contains(&self, key: &Key) -> bool {
        if key.table != self.table || key.parts.len() < self.prefix.len() {
            return false;
        }
        let leads = self.prefix.iter().zip(&key.parts).all(|(number, part)| *part == Part::Number(*number));
        let next = match key.parts.get(self.prefix.len()) {
            Some(Part::Number(next)) => Some(*next),
            _ => None,
        };
        let bounded = |bound: Option<u64>, holds: fn(u64, u64) -> bool| match (bound, next) {
            (None, _) => true,
            (Some(bound), Some(next)) => holds(next, bound),
            (Some(_), None) => false,
        };
        leads && bounded(self.from, |next, from| next >= from) && bounded(self.to, |next, to| next < to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_contain_the_expected_keys() {
        let key = |parts: &[u64]| Key::new(Table::Refs, parts.iter().map(|number| Part::Number(*number)));
        let all = Range::all(Table::Refs, [7]);
        let some = Range { from: Some(3), to: Some(5), ..all.clone() };
        for (parts, in_all, in_some) in [
            (&[7, 3][..], true, true),
            (&[7, 4], true, true),
            (&[7, 5], true, false),
            (&[7, 2], true, false),
            (&[8, 3], false, false),
        ] {
            assert_eq!((all.contains(&key(parts)), some.contains(&key(parts))), (in_all, in_some), "{parts:?}");
        }
        assert!(!all.contains(&Key::new(Table::Lanes, [Part::Number(7)])));
    }

    #[test]
    fn canonical_key_encoding_is_unambiguous() {
        let names = |a: &str, b: &str| Key::new(Table::Buses, [a.into(), b.into()]).canonical();
        assert_ne!(names("ab", "c"), names("a", "bc"));
    }
}
