//! The in-memory state of the open segment. Writing and recovery build it in the same way.

use std::sync::Arc;

use bascule_audit::proof::tree::{Tree, leaf_hash};
use bascule_model::shares::BytesByAccount;
use bascule_model::time::Millis;

use crate::block::{Entry, Progress};
use crate::index::{Bounds, Span, Summary};
use crate::limits::{SPAN_BYTES, SPAN_RECORDS};

#[derive(Clone)]
pub(crate) struct OpenSegment {
    /// The tree and the progress cover the whole log.
    pub tree: Tree,
    pub progress: Progress,
    pub summary: Summary,
    /// When its first record was written.
    pub started: Option<Millis>,
    full_spans: Arc<Vec<Arc<Span>>>,
    span: Span,
    span_json_bytes: usize,
    /// The size of the JSON in the next block, in all and by account.
    block_json: (u64, BytesByAccount),
}

impl OpenSegment {
    pub(crate) fn new(tree: Tree, progress: Progress, header_bytes: usize) -> Self {
        let (bounds, span) = (Bounds::empty(tree.size()), Span::empty(tree.size(), header_bytes));
        let summary = Summary { bounds, written: Millis(0), ..Summary::unreadable(0, 0, header_bytes as u64) };
        let (full_spans, block_json) = Default::default();
        Self { tree, progress, summary, started: None, full_spans, span, span_json_bytes: 0, block_json }
    }

    /// The offset after the last block.
    pub(crate) const fn end(&self) -> usize {
        self.span.bytes.end
    }

    pub(crate) fn add(&mut self, entry: &Entry<'_>, now: Millis) {
        self.tree.push(leaf_hash(entry.json));
        self.span.add(entry);
        self.span_json_bytes += entry.json.len();
        self.summary.bounds.add(entry.key);
        self.summary.written = self.summary.written.max(now);
        if !entry.is_carried() {
            self.summary.oldest = Some(self.summary.oldest.unwrap_or(entry.key.time).min(entry.key.time));
        }
        self.block_json.0 += entry.json.len() as u64;
        if let Some(account) = entry.account() {
            *self.block_json.1.entry(account).or_default() += entry.json.len() as u64;
        }
        self.started.get_or_insert(now);
    }

    /// The size of an account's JSON in the next block.
    pub(crate) fn pending_bytes(&self, account: u64) -> u64 {
        self.block_json.1.get(&account).copied().unwrap_or_default()
    }

    pub(crate) const fn is_span_full(&self) -> bool {
        self.span.bounds.count() >= SPAN_RECORDS || self.span_json_bytes >= SPAN_BYTES
    }

    /// Notes that the added entries are in a block that ends at `end`. Returns how much of the block counts for each
    /// account, which is in proportion to its JSON.
    pub(crate) fn end_block(&mut self, end: usize, progress: Progress) -> BytesByAccount {
        let (json_bytes, mut accounts) = std::mem::take(&mut self.block_json);
        for (account, bytes) in &mut accounts {
            *bytes = bytes.saturating_mul(end.saturating_sub(self.end()) as u64) / json_bytes.max(1);
            *self.summary.accounts.entry(*account).or_default() += *bytes;
        }
        self.progress.merge(progress);
        self.span.bytes.end = end;
        self.summary.file_bytes = end as u64;
        if self.is_span_full() {
            let full = std::mem::replace(&mut self.span, Span::empty(self.tree.size(), end));
            Arc::make_mut(&mut self.full_spans).push(Arc::new(full));
            self.span_json_bytes = 0;
        }
        accounts
    }

    pub(crate) fn spans(&self) -> impl Iterator<Item = &Span> {
        self.full_spans.iter().map(Arc::as_ref).chain([&self.span])
    }
}
