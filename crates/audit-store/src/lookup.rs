//! Finds the newest matches in a log.
//!
//! Segments and spans are searched in the order of their greatest keys. All matches above the greatest key that is
//! still unsearched are then known, so the search can stop at any step and tell where to continue.

use std::collections::BTreeMap;

use bascule_audit::reader::{Filter, Page, ReadError, SortKey, StoredRecord};
use bascule_model::time::Millis;

use crate::block::Entry;
use crate::index::{Bounds, MAX_KEY};
use crate::limits::PAGE_BYTES;
use crate::snapshot::Snapshot;

/// Returns the newest `limit` matches before `before`. Exceeds `work_limit` only to make progress.
pub(crate) fn lookup(
    log: &Snapshot,
    filter: &Filter,
    before: Option<SortKey>,
    limit: usize,
    work_limit: usize,
) -> Result<Page, ReadError> {
    let before = before.unwrap_or(MAX_KEY);
    let is_wanted = |bounds: &Bounds| bounds.min < before && bounds.may_match(filter);
    let order = |bounds: &Bounds| (bounds.max, bounds.first);
    let segments = log.segments().filter(|segment| is_wanted(&segment.bounds));
    let mut unsearched: BTreeMap<_, _> = segments.map(|segment| (order(&segment.bounds), (segment, None))).collect();
    let mut newest = Newest { records: BTreeMap::new(), bytes: 0, limit: limit.max(1), dropped: None };
    let (mut work, mut damage) = (0, None);
    while let Some(((max, _), (segment, span))) = unsearched.pop_last() {
        if Some(max) <= newest.dropped || (work >= work_limit && successor(max) < before) {
            newest.dropped = newest.dropped.max(Some(max));
            break;
        }
        let searched = match span {
            None => log.spans(segment, filter, &mut work).map(|spans| {
                let spans = spans.into_iter().filter(|(bounds, _)| is_wanted(bounds));
                unsearched.extend(spans.map(|span| (order(&span.0), (segment, Some(span)))));
            }),
            Some(span) => log.scan(segment, span, &mut work, |index, entry| {
                if entry.key < before && entry.matches(filter) {
                    newest.add(index, entry);
                }
            }),
        };
        match searched {
            Err(ReadError::Damaged { reason, .. }) => damage = Some(reason),
            other => other?,
        }
    }
    let records = newest.records.into_values().rev().take_while(|record| Some(record.key) > newest.dropped).collect();
    Ok(Page { records, next: newest.dropped.map(successor), damage })
}

/// The newest matches so far that fit into a page.
struct Newest {
    records: BTreeMap<SortKey, StoredRecord>,
    bytes: usize,
    limit: usize,
    /// The greatest key that is left for the next page.
    dropped: Option<SortKey>,
}

impl Newest {
    fn add(&mut self, index: u64, entry: &Entry<'_>) {
        if Some(entry.key) <= self.dropped || self.records.contains_key(&entry.key) {
            return;
        }
        self.bytes += entry.json.len();
        self.records.insert(entry.key, entry.to_record(index));
        while (self.records.len() > self.limit || (self.bytes > PAGE_BYTES && self.records.len() > 1))
            && let Some((key, record)) = self.records.pop_first()
        {
            self.bytes -= record.json.len();
            self.dropped = Some(key);
        }
    }
}

fn successor(key: SortKey) -> SortKey {
    let (id, carry) = u128::from_be_bytes(key.id).overflowing_add(1);
    key.time.0.checked_add(carry.into()).map_or(MAX_KEY, |time| SortKey { time: Millis(time), id: id.to_be_bytes() })
}
