//! Encodes row keys for disk: table number, big-endian numbers, raw ids, and MACs of names. The format may only be
//! extended.

use bascule_model::uid::GroupId;
use bascule_statemachine::key::{Key, Part, Range};
use bascule_statemachine::table_ids::Table;

use crate::encryption::StorageCipher;

/// The key of a column family's applied state. It sorts before all tables, whose numbers start at 1.
pub const APPLIED: &[u8] = &[0];

/// Returns a row's key within its group's column family.
#[must_use]
pub fn physical(key: &Key, cipher: &dyn StorageCipher) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(1 + 16 * key.parts.len());
    bytes.push(key.table as u8);
    for part in &key.parts {
        match part {
            Part::Number(number) => bytes.extend_from_slice(&number.to_be_bytes()),
            // Include the table in the label, so that the files do not reveal when two tables contain the same name.
            Part::Name(name) => bytes.extend_from_slice(&cipher.name(&format!("row {}", key.table as u8), name)),
            Part::Bytes(sixteen) => bytes.extend_from_slice(sixteen),
        }
    }
    bytes
}

/// Returns whether the key contains a user-supplied name and must therefore be encrypted.
#[must_use]
pub fn contains_name(key: &Key) -> bool {
    key.parts.iter().any(|part| matches!(part, Part::Name(_)))
}

/// Returns the inclusive start and exclusive end of a range's physical keys. Rows must still be filtered with
/// [`Range::contains`].
#[must_use]
pub fn bounds(range: &Range) -> (Vec<u8>, Vec<u8>) {
    let mut prefix = vec![range.table as u8];
    for number in &range.prefix {
        prefix.extend_from_slice(&number.to_be_bytes());
    }
    let after = |bound: u64| [&prefix[..], &bound.to_be_bytes()].concat();
    let first = range.from.map_or_else(|| prefix.clone(), after);
    let end = range.to.map_or_else(|| successor(prefix.clone()), after);
    (first, end)
}

/// Returns the smallest key greater than all keys that start with `prefix`. One always exists, because table numbers
/// are below 255.
#[must_use]
pub fn successor(mut prefix: Vec<u8>) -> Vec<u8> {
    while let Some(last) = prefix.pop() {
        if last < u8::MAX {
            prefix.push(last + 1);
            break;
        }
    }
    prefix
}

/// Parses the output of [`Key::canonical`]. Returns `None` if the input is malformed.
#[must_use]
pub fn parse(canonical: &[u8]) -> Option<Key> {
    let (&table, mut rest) = canonical.split_first()?;
    let mut key = Key { table: Table::from_number(table)?, parts: Vec::new() };
    while let Some((&kind, after)) = rest.split_first() {
        let (part, after) = match kind {
            0 => {
                let (number, after) = after.split_first_chunk::<8>()?;
                (Part::Number(u64::from_be_bytes(*number)), after)
            }
            1 => {
                let (length, after) = after.split_first_chunk::<8>()?;
                let (name, after) = after.split_at_checked(usize::try_from(u64::from_be_bytes(*length)).ok()?)?;
                (Part::Name(str::from_utf8(name).ok()?.to_owned()), after)
            }
            2 => {
                let (sixteen, after) = after.split_first_chunk::<16>()?;
                (Part::Bytes(*sixteen), after)
            }
            _ => return None,
        };
        key.parts.push(part);
        rest = after;
    }
    Some(key)
}

/// Returns the context that a row's checksum and encryption are bound to: the group and the logical or physical key.
#[must_use]
pub fn binding(group: GroupId, within: &[u8]) -> Vec<u8> {
    [b"row\x01", &group.0.to_be_bytes()[..], within].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encryption::toy::FakeCipher;

    #[test]
    fn canonical_keys_round_trip() {
        for parts in [
            vec![],
            vec![Part::Number(7), Part::Name("a name".into()), Part::Bytes([3; 16])],
            vec![Part::Name(String::new()), Part::Number(u64::MAX)],
        ] {
            let key = Key::new(Table::Rules, parts);
            assert_eq!(parse(&key.canonical()), Some(key));
        }
        for bad in [&[][..], &[0], &[200], &[16, 3], &[16, 0, 1], &[16, 1, 0, 0, 0, 0, 0, 0, 0, 9, b'a']] {
            assert_eq!(parse(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn key_encoding_preserves_order_and_range_bounds() {
        let at = |n: u64| physical(&Key::new(Table::Events, [Part::Number(n)]), &FakeCipher);
        assert!(at(255) < at(256) && at(256) < at(u64::MAX));
        let (first, end) = bounds(&Range { from: Some(3), to: Some(5), ..Range::all(Table::Events, []) });
        assert_eq!((first, end), (at(3), at(5)));
        let (_, end) = bounds(&Range::all(Table::Refs, [u64::MAX]));
        assert_eq!(end, [Table::Refs as u8 + 1]);
    }
}
