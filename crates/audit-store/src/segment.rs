//! The in-memory state of the open segment. Writing and recovery build it in the same way.

use std::sync::Arc;

use bascule_audit::proof::tree::{Tree, leaf_hash};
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
}

impl OpenSegment {
    pub(crate) fn new(tree: Tree, progress: Progress, header_bytes: usize) -> Self {
        let (bounds, span) = (Bounds::empty(tree.size()), Span::empty(tree.size(), header_bytes));
        let summary = Summary { bounds, written: Millis(0), ..Summary::unreadable(0, 0, header_bytes as u64) };
        Self { tree, progress, summary, started: None, full_spans: Arc::default(), span, span_json_bytes: 0 }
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
        if let Some(account) = entry.account() {
            *self.summary.accounts.entry(account).or_default() += entry.json.len() as u64;
        }
        self.started.get_or_insert(now);
    }

    pub(crate) const fn is_span_full(&self) -> bool {
        self.span.bounds.count() >= SPAN_RECORDS || self.span_json_bytes >= SPAN_BYTES
    }

    /// Notes that the added entries are in a block that ends at `end`.
    pub(crate) fn end_block(&mut self, end: usize, progress: Progress) {
        self.progress.merge(progress);
        self.span.bytes.end = end;
        self.summary.file_bytes = end as u64;
        if self.is_span_full() {
            let full = std::mem::replace(&mut self.span, Span::empty(self.tree.size(), end));
            Arc::make_mut(&mut self.full_spans).push(Arc::new(full));
            self.span_json_bytes = 0;
        }
    }

    pub(crate) fn spans(&self) -> impl Iterator<Item = &Span> {
        self.full_spans.iter().map(Arc::as_ref).chain([&self.span])
    }
}
