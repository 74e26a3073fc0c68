//! An immutable view of a log's synced records, and reading them in order.

use std::io;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use bascule_audit::proof::tree::{Tree, leaf_hash};
use bascule_audit::reader::{Batch, Filter, LogHead, ReadError};

use crate::block::{Block, Entry, decode_header};
use crate::frame::{Files, Kind, is_damage};
use crate::index::{Bounds, FILTER_BYTES, Span, Summary};
use crate::limits::PAGE_BYTES;
use crate::recovery::read_summary;
use crate::segment::OpenSegment;

/// Decoding a block takes about as long as this many more bytes would.
const BLOCK_WORK_BYTES: usize = 2048;

pub(crate) struct Snapshot {
    pub files: Files,
    closed: Arc<Vec<Summary>>,
    pub open: OpenSegment,
    head: OnceLock<LogHead>,
}

/// The bounds and the place of a span.
pub(crate) type SpanLocation = (Bounds, Range<usize>);

impl Snapshot {
    pub(crate) const fn new(files: Files, closed: Arc<Vec<Summary>>, open: OpenSegment) -> Self {
        Self { files, closed, open, head: OnceLock::new() }
    }

    pub(crate) const fn first(&self) -> u64 {
        self.open.progress.first
    }

    pub(crate) const fn size(&self) -> u64 {
        self.open.tree.size()
    }

    pub(crate) fn head(&self) -> LogHead {
        let head = self.head.get_or_init(|| {
            let readable = self.closed.iter().filter(|it| it.index_offset.is_some()).chain([&self.open.summary]);
            let oldest = readable.filter_map(|it| it.oldest).min();
            LogHead {
                first: self.first(),
                oldest,
                size: self.size(),
                root: self.open.tree.root(),
                gaps: self.open.progress.gaps(),
            }
        });
        head.clone()
    }

    pub(crate) fn segments(&self) -> impl Iterator<Item = &Summary> {
        self.closed.iter().chain([&self.open.summary])
    }

    /// Returns the spans of `segment` that may hold matches, and adds the cost to `work`.
    pub(crate) fn spans(
        &self,
        segment: &Summary,
        filter: &Filter,
        work: &mut usize,
    ) -> Result<Vec<SpanLocation>, ReadError> {
        let select = |span: &Span| span.may_match(filter).then(|| (span.bounds, span.bytes.clone()));
        if segment.name() == self.open.summary.name() {
            return Ok(self.open.spans().filter_map(select).collect());
        }
        let failed = |error| read_error(&error, segment.bounds.end);
        let offset = match segment.index_offset {
            None => read_summary(&self.files, segment.bounds.first).map_err(failed)?.index_offset,
            known => known,
        };
        let spans = self.files.load(segment.name(), offset.unwrap_or_default(), Kind::Index, |fields| {
            fields.list(|fields| Span::decode(fields).as_ref().map(select))
        });
        let spans = spans.map_err(failed)?;
        *work += 2 * FILTER_BYTES * spans.len();
        Ok(spans.into_iter().flatten().collect())
    }

    /// Visits each record of a span with its index, and adds the cost to `work`.
    pub(crate) fn scan(
        &self,
        segment: &Summary,
        (bounds, bytes): SpanLocation,
        work: &mut usize,
        mut visit: impl FnMut(u64, &Entry<'_>),
    ) -> Result<(), ReadError> {
        let mut index = bounds.first;
        *work += bytes.len();
        let result = self.files.load_all(segment.name(), bytes, Kind::Block, |fields| {
            *work += BLOCK_WORK_BYTES + fields.0.len();
            for entry in Block::decode(fields)?.entries {
                visit(index, &entry);
                index += 1;
            }
            Some(())
        });
        result.map(drop).map_err(|error| read_error(&error, bounds.end))
    }

    fn check_index(&self, index: u64) -> Result<(), ReadError> {
        if index < self.first() {
            return Err(ReadError::Expired { first: self.first() });
        }
        if index > self.size() {
            return Err(ReadError::PastEnd { size: self.size() });
        }
        Ok(())
    }

    /// Reads matches in the log's order. A batch ends before damage, which the next read then reports.
    pub(crate) fn read(&self, filter: &Filter, from: u64, limit: usize, work_limit: usize) -> Result<Batch, ReadError> {
        self.check_index(from)?;
        let mut batch = Batch { records: Vec::new(), next: from };
        match self.fill(&mut batch, filter, limit.max(1), work_limit) {
            Err(error) if batch.next == from => Err(error),
            _ => Ok(batch),
        }
    }

    fn fill(&self, batch: &mut Batch, filter: &Filter, limit: usize, work_limit: usize) -> Result<(), ReadError> {
        let (from, mut work, mut bytes) = (batch.next, 0, 0);
        // An export reads without a filter. A tail has one, and has seen a carried record when it was new.
        let wants_every_leaf = *filter == Filter::default();
        let is_full = |batch: &Batch, bytes: usize| batch.records.len() >= limit || bytes >= PAGE_BYTES;
        for segment in self.segments().filter(|it| it.bounds.end > from && it.bounds.may_match(filter)) {
            for span in self.spans(segment, filter, &mut work)?.into_iter().filter(|(bounds, _)| bounds.end > from) {
                self.scan(segment, span, &mut work, |index, entry| {
                    if index >= from && !is_full(batch, bytes) {
                        batch.next = index + 1;
                        if entry.matches(filter) && (wants_every_leaf || !entry.is_carried()) {
                            bytes += entry.json.len();
                            batch.records.push(entry.to_record(index));
                        }
                    }
                })?;
                if is_full(batch, bytes) || work >= work_limit {
                    return Ok(());
                }
            }
            batch.next = segment.bounds.end;
            if work >= work_limit {
                return Ok(());
            }
        }
        batch.next = self.size();
        Ok(())
    }

    /// Rebuilds an earlier tree from the header of its segment.
    pub(crate) fn tree_at(&self, size: u64) -> Result<Tree, ReadError> {
        self.check_index(size)?;
        let Some(segment) = self.segments().find(|it| it.bounds.end > size) else { return Ok(self.open.tree.clone()) };
        let header = self.files.load(segment.name(), 0, Kind::Header, decode_header);
        let (mut tree, _) = header.map_err(|error| read_error(&error, segment.bounds.end))?;
        for span in
            self.spans(segment, &Filter::default(), &mut 0)?.into_iter().filter(|(bounds, _)| bounds.first < size)
        {
            self.scan(segment, span, &mut 0, |index, entry| {
                if index < size {
                    tree.push(leaf_hash(entry.json));
                }
            })
            .map_err(|error| match error {
                // No tree is known from the damage to the end of the segment.
                ReadError::Damaged { reason, .. } => ReadError::Damaged { reason, next: segment.bounds.end },
                other => other,
            })?;
        }
        Ok(tree)
    }
}

fn read_error(error: &io::Error, next: u64) -> ReadError {
    let reason = error.to_string();
    if is_damage(error) { ReadError::Damaged { reason, next } } else { ReadError::Unavailable(reason) }
}
