//! Counts large backlogs exactly, by remembering the counts of the row ranges that have not changed.
//!
//! The counts exist only in a leader's memory. So they need no feature level, and are right for data of any release.
//!
//! In: the keys that each commit changes, and requests to count.
//! Out: a consistent view of a group's rows, with the remembered counts that are valid for that view.
//! Never: makes a commit wait for a count, or keeps counts from one term to the next.

pub(crate) mod backlog;
mod segments;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

use bascule_model::time::BootMillis;
use bascule_model::uid::{GroupId, Uid};
use bascule_statemachine::ports::tables::{AppliedState, Batch, Read, TableError, Tables};
use bascule_statemachine::shard::Error;
use bascule_statemachine::table_ids::Table;

use crate::limits::{COUNT_CHANGE_BLOCK_POSITIONS, COUNT_KEPT_MS};
use crate::row_counts::segments::Segments;

/// The rows that one count covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Counted {
    /// A queue's messages, by due time.
    Messages(Uid),
    /// A target's references, by sequence number.
    References(Uid),
    /// A target's pending events that have no reference, by sequence number.
    Events(Uid),
}

/// The remembered counts of all groups.
#[derive(Default)]
pub(crate) struct RowCounts(Mutex<BTreeMap<GroupId, Arc<GroupCounts>>>);

#[derive(Default)]
struct GroupCounts {
    /// Held during a count. Taken before `changed`.
    kept: Mutex<BTreeMap<Counted, Kept>>,
    /// The blocks of positions that changed since each count was last used. Held during a commit, and while a view is
    /// opened, so that a view has exactly the changes that were noted before it.
    changed: Mutex<BTreeMap<Counted, BTreeSet<u64>>>,
}

struct Kept {
    segments: Segments,
    /// A replica's rows can be replaced without a commit, but not within a term that it leads.
    term: u64,
    used: BootMillis,
}

/// The group to count in.
#[derive(Clone, Copy)]
pub(crate) struct CountSource<'a> {
    pub(crate) tables: &'a dyn Tables,
    pub(crate) group: GroupId,
    /// The term in which this node leads the group.
    pub(crate) term: u64,
    pub(crate) now: BootMillis,
}

impl RowCounts {
    fn group(&self, group: GroupId) -> Arc<GroupCounts> {
        Arc::clone(self.0.lock().entry(group).or_default())
    }

    /// Runs `count` with a view and the segments that are valid for it. Blocks.
    fn with_segments<T, const N: usize>(
        &self,
        source: CountSource<'_>,
        all: [Counted; N],
        count: impl FnOnce(&dyn Read, &mut [Segments; N]) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let group = self.group(source.group);
        let mut kept = group.kept.lock();
        let (rows, changes) = {
            let mut changed = group.changed.lock();
            let rows = source.tables.view(source.group)?;
            (rows, all.map(|counted| (counted, changed.insert(counted, BTreeSet::new()))))
        };
        let mut segments = changes.map(|(counted, blocks)| match (kept.remove(&counted), blocks) {
            (Some(Kept { mut segments, term, .. }), Some(blocks)) if term == source.term => {
                for block in blocks {
                    let first = block * COUNT_CHANGE_BLOCK_POSITIONS;
                    segments.invalidate(first..first.saturating_add(COUNT_CHANGE_BLOCK_POSITIONS));
                }
                segments
            }
            _ => Segments::default(),
        });
        let result = count(&*rows, &mut segments);
        for (counted, segments) in all.into_iter().zip(segments) {
            if result.is_ok() && segments.is_worth_keeping() {
                kept.insert(counted, Kept { segments, term: source.term, used: source.now });
            } else {
                group.changed.lock().remove(&counted);
            }
        }
        result
    }

    /// Forgets the counts that were not requested lately, which bounds the changes noted for them. Blocks.
    pub(crate) fn forget_unused(&self, now: BootMillis) {
        let groups: Vec<Arc<GroupCounts>> = self.0.lock().values().cloned().collect();
        for group in groups {
            let mut kept = group.kept.lock();
            kept.retain(|_, it| now.since(it.used) < COUNT_KEPT_MS);
            group.changed.lock().retain(|counted, _| kept.contains_key(counted));
        }
    }
}

/// Tables that tell the counts about every commit.
pub(crate) struct CountedTables {
    pub(crate) below: Arc<dyn Tables>,
    pub(crate) counts: Arc<RowCounts>,
}

impl Tables for CountedTables {
    fn view(&self, group: GroupId) -> Result<Box<dyn Read + '_>, TableError> {
        self.below.view(group)
    }

    fn applied(&self, group: GroupId) -> Result<AppliedState, TableError> {
        self.below.applied(group)
    }

    fn commit(&self, group: GroupId, batch: Batch, applied: AppliedState) -> Result<(), TableError> {
        let counts = self.counts.group(group);
        let mut changed = counts.changed.lock();
        if !changed.is_empty() {
            note_changes(&batch, &mut changed);
        }
        self.below.commit(group, batch, applied)
    }

    fn is_behind(&self) -> bool {
        self.below.is_behind()
    }
}

fn note_changes(batch: &Batch, changed: &mut BTreeMap<Counted, BTreeSet<u64>>) {
    let mut events = BTreeSet::new();
    for (key, _) in &batch.changes {
        let mut numbers = key.numbers();
        let (first, second) = (numbers.next().unwrap_or_default(), numbers.next().unwrap_or_default());
        let counted = match key.table {
            Table::Visible | Table::VisiblePages => Counted::Messages(Uid(first)),
            Table::Refs | Table::RefPages => Counted::References(Uid(first)),
            // INVARIANT SH-2: adding or deleting a reference also changes its event's row.
            Table::Events | Table::EventPages | Table::Exceptions => {
                events.insert(first / COUNT_CHANGE_BLOCK_POSITIONS);
                continue;
            }
            _ => continue,
        };
        if let Some(blocks) = changed.get_mut(&counted) {
            blocks.insert(second / COUNT_CHANGE_BLOCK_POSITIONS);
        }
    }
    for (_, blocks) in changed.range_mut(Counted::Events(Uid(0))..) {
        blocks.extend(&events);
    }
}
