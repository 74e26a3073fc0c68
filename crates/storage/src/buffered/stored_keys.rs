//! Tells, without a disk read, whether the store may have a row.
//!
//! The keys of small tables are listed. In large tables, rows of events that are newer than the last write cannot be
//! stored, so a backlog on disk does not slow down new events.

use std::collections::BTreeMap;
use std::sync::Arc;

use bascule_statemachine::key::{Key, Range};
use bascule_statemachine::ports::tables::Read;
use bascule_statemachine::shard::sequence_bound::SequenceBound;
use bascule_statemachine::table_ids::Table;

use crate::limits::STORED_KEYS_LIMIT_ROWS;

/// What is known about a group's stored keys. The default knows nothing.
#[derive(Clone, Default)]
pub(super) struct StoredKeys {
    /// All keys of each small table, sorted.
    listed: BTreeMap<Table, Arc<[Key]>>,
    bound: SequenceBound,
}

impl StoredKeys {
    /// Returns a copy with the `changed` tables read again.
    pub(super) fn refreshed(&self, stored: &dyn Read, changed: impl IntoIterator<Item = Table>) -> Self {
        let mut listed = self.listed.clone();
        for table in changed {
            match stored.keys_if_few(table, STORED_KEYS_LIMIT_ROWS) {
                Some(keys) => listed.insert(table, keys.into()),
                None => listed.remove(&table),
            };
        }
        Self { listed, bound: SequenceBound::of(stored) }
    }

    pub(super) fn may_contain(&self, key: &Key) -> bool {
        !self.bound.excludes(key) && self.listed.get(&key.table).is_none_or(|keys| keys.binary_search(key).is_ok())
    }

    /// Whether `range`, which starts at `first`, may contain a stored key that is `wanted`.
    pub(super) fn may_contain_any(&self, range: &Range, first: &Key, wanted: impl Fn(&Key) -> bool) -> bool {
        !self.bound.excludes(first)
            && self.listed.get(&range.table).is_none_or(|keys| {
                let start = keys.partition_point(|key| key < first);
                keys[start..].iter().take_while(|key| range.contains(key)).any(wanted)
            })
    }
}
