//! The content of blocks and segment headers.
//!
//! A block holds its entries, the time of writing, and the [`Progress`] since the previous block. A header holds the
//! Merkle tree and all progress before its segment. An entry is a sort key, attributes and JSON; an attribute is its
//! number (1 byte), its length (2) and its value.
//!
//! Blocks hold JSON, not the smaller compact form, so that a later build cannot change a leaf of the tree.

use std::collections::BTreeMap;

use bascule_audit::attributes::Attribute;
use bascule_audit::proof::tree::Tree;
use bascule_audit::reader::{Filter, SortKey, StoredRecord};
use bascule_audit::record::Record;
use bascule_model::time::Millis;
use bascule_model::uid::GroupId;

use crate::fields::{Fields, put_bytes, put_key, put_numbers};
use crate::limits::GAPS_LIMIT_COUNT;

/// Marks a record that was written again because its segment was deleted. No filter has this attribute's number, so
/// every build reads such a record like any other.
const CARRIED: [u8; 3] = [u8::MAX, 0, 0];

/// A stored record.
pub(crate) struct Entry<'a> {
    pub key: SortKey,
    attributes: Fields<'a>,
    pub json: &'a [u8],
}

impl<'a> Entry<'a> {
    /// Appends the entry for `record` to `out`.
    pub(crate) fn write(out: &'a mut Vec<u8>, record: &Record<'_>) -> Self {
        let key = SortKey { time: record.time, id: record.event_id.0 };
        put_key(out, key);
        let attribute_bytes = put_bytes(out, |out| {
            record.attributes(|attribute, value| {
                if let Ok([low, high]) = u16::try_from(value.len()).map(u16::to_le_bytes) {
                    out.extend_from_slice(&[attribute as u8, low, high]);
                    out.extend_from_slice(value.as_bytes());
                }
            });
        })
        .len();
        let attributes = out.len() - attribute_bytes..out.len();
        let json_bytes = put_bytes(out, |out| record.write_json(out)).len();
        Self { key, attributes: Fields(&out[attributes]), json: &out[out.len() - json_bytes..] }
    }

    /// Appends a copy to `out` that is marked as carried over.
    pub(crate) fn carry_to<'out>(&self, out: &'out mut Vec<u8>) -> Option<Entry<'out>> {
        let (start, attributes) = (out.len(), self.attributes.0);
        put_key(out, self.key);
        put_bytes(out, |out| out.extend(CARRIED.iter().chain(attributes.strip_prefix(&CARRIED).unwrap_or(attributes))));
        put_bytes(out, |out| out.extend_from_slice(self.json));
        Entry::decode(&mut Fields(&out[start..]))
    }

    pub(crate) fn is_carried(&self) -> bool {
        self.attributes.0.starts_with(&CARRIED)
    }

    /// The account whose share it takes: the caller's, or else the one that the call operates in.
    pub(crate) fn account(&self) -> Option<u64> {
        let (_, digits) = self.attributes().find(|(attribute, _)| *attribute == Attribute::AccountId as u8)?;
        str::from_utf8(digits).ok()?.parse().ok()
    }

    fn decode(fields: &mut Fields<'a>) -> Option<Self> {
        Some(Self { key: fields.key()?, attributes: Fields(fields.bytes()?), json: fields.bytes()? })
    }

    pub(crate) fn attributes(&self) -> impl Iterator<Item = (u8, &'a [u8])> {
        let mut fields = self.attributes;
        std::iter::from_fn(move || {
            let [attribute, low, high] = fields.array()?;
            Some((attribute, fields.take(u16::from_le_bytes([low, high]).into())?))
        })
    }

    pub(crate) fn matches(&self, filter: &Filter) -> bool {
        let has = |(attribute, value): &(Attribute, String)| {
            self.attributes().any(|it| it == (*attribute as u8, value.as_bytes()))
        };
        filter.start.is_none_or(|start| start <= self.key.time)
            && filter.end.is_none_or(|end| self.key.time <= end)
            && filter.attributes.iter().all(has)
    }

    pub(crate) fn to_record(&self, index: u64) -> StoredRecord {
        StoredRecord { index, key: self.key, json: self.json.to_vec() }
    }
}

/// The index of a Raft entry, and the number of a record within it.
pub(crate) type Position = (u64, u64);

/// What a log remembers besides its records.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// Retention has deleted the records before this index.
    pub first: u64,
    /// The last record from each Raft group. Gaps are stored under group numbers that no cluster has, so that every
    /// build reads the files and carries the gaps along.
    pub positions: BTreeMap<GroupId, Position>,
}

const FIRST_GAP: GroupId = GroupId(u32::MAX - GAPS_LIMIT_COUNT);

impl Progress {
    /// The indexes before which records were lost, as far as retention has kept them.
    pub(crate) fn gaps(&self) -> Vec<u64> {
        self.positions.range(FIRST_GAP..).map(|(_, (index, _))| *index).filter(|index| *index >= self.first).collect()
    }

    /// Returns the change that adds a gap before the record `index`.
    pub(crate) fn next_gap(&self, index: u64) -> Self {
        let number = (self.positions.range(FIRST_GAP..).count() as u32).min(GAPS_LIMIT_COUNT - 1);
        Self { first: 0, positions: [(GroupId(FIRST_GAP.0 + number), (index, 0))].into() }
    }

    pub(crate) fn merge(&mut self, later: Self) {
        self.first = self.first.max(later.first);
        self.positions.extend(later.positions);
    }

    fn encode(&self, out: &mut Vec<u8>) {
        put_numbers(out, [self.first]);
        for (group, (index, number)) in &self.positions {
            put_numbers(out, [group.0.into(), *index, *number]);
        }
    }

    fn decode(mut fields: Fields<'_>) -> Option<Self> {
        let first = fields.number()?;
        let positions =
            fields.list(|it| Some((GroupId(it.number()?.try_into().ok()?), (it.number()?, it.number()?))))?;
        Some(Self { first, positions: positions.into_iter().collect() })
    }
}

pub(crate) struct Block<'a> {
    pub entries: Vec<Entry<'a>>,
    pub written: Millis,
    pub progress: Progress,
}

impl<'a> Block<'a> {
    /// Turns encoded entries into a block. Their length comes last, so that they need not be moved.
    pub(crate) fn finish(entries: &mut Vec<u8>, written: Millis, progress: &Progress) {
        let length = entries.len() as u64;
        put_numbers(entries, [written.0]);
        progress.encode(entries);
        put_numbers(entries, [length]);
    }

    pub(crate) fn decode(fields: Fields<'a>) -> Option<Self> {
        let (content, length) = fields.0.split_last_chunk::<8>()?;
        let mut fields = Fields(content);
        let entries = Fields(fields.take(Fields(length).size()?)?).list(Entry::decode)?;
        Some(Self { entries, written: Millis(fields.number()?), progress: Progress::decode(fields)? })
    }
}

pub(crate) fn encode_header(tree: &Tree, progress: &Progress) -> Vec<u8> {
    let mut out = Vec::new();
    put_bytes(&mut out, |out| out.extend(tree.to_bytes()));
    progress.encode(&mut out);
    out
}

pub(crate) fn decode_header(mut fields: Fields<'_>) -> Option<(Tree, Progress)> {
    Some((Tree::from_bytes(fields.bytes()?)?, Progress::decode(fields)?))
}
