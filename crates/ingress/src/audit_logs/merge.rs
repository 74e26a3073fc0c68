//! Merges the pages of several logs into one. Copies that differ are all kept, so no node can hide another's.

use std::collections::BTreeMap;

use bascule_api::admin::v1::AuditGap;
use bascule_audit::reader::{Page, ReadError, SortKey, StoredRecord};
use bascule_model::uid::NodeId;

/// A page ends with the record that reaches this size.
const PAGE_LIMIT_BYTES: usize = 2 * 1024 * 1024;

/// A record, and where its copies are.
pub struct MergedRecord {
    /// Its time and id.
    pub key: SortKey,
    /// Its JSON.
    pub json: Vec<u8>,
    /// The nodes that have it.
    pub nodes: Vec<NodeId>,
}

/// Records from several nodes.
#[derive(Default)]
pub struct MergedPage {
    /// In a look-up, newest first.
    pub records: Vec<MergedRecord>,
    /// Where the next page of a look-up starts, or `None` at the end. An empty page can have a next one.
    pub next: Option<SortKey>,
    /// The nodes whose records may be missing. The reasons can name addresses and files.
    pub gaps: Vec<AuditGap>,
}

pub(super) fn merge(pages: Vec<(NodeId, Result<Page, ReadError>)>, limit: usize) -> MergedPage {
    let mut merged = MergedPage::default();
    let mut found: BTreeMap<_, Vec<NodeId>> = BTreeMap::new();
    for (node, page) in pages {
        let page = page.unwrap_or_else(|error| Page { damage: Some(error.to_string()), ..Page::default() });
        merged.gaps.extend(page.damage.map(|reason| AuditGap { node_id: node.0, reason }));
        merged.next = merged.next.max(page.next);
        for StoredRecord { key, json, .. } in page.records {
            found.entry((key, json)).or_default().push(node);
        }
    }
    merged.gaps.dedup_by_key(|gap| gap.node_id);
    // Below this key, at least one log has not been searched yet.
    let searched_to = merged.next;
    let mut bytes = 0;
    for ((key, json), mut nodes) in found.into_iter().rev().take_while(|((key, _), _)| Some(*key) >= searched_to) {
        let last = merged.records.last().map(|last| last.key);
        // A page cannot end between two records with the same key.
        if (merged.records.len() >= limit || bytes >= PAGE_LIMIT_BYTES) && last != Some(key) {
            merged.next = last;
            break;
        }
        bytes += json.len();
        nodes.dedup();
        merged.records.push(MergedRecord { key, json, nodes });
    }
    merged
}
