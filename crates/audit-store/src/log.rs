//! Writes one log: appends, syncs, starts new segments and deletes expired ones. Every step can be retried.
//!
//! In: records, and the time.
//! Out: synced segments, and a snapshot of them for readers.
//! Never: changes a synced record.
//!
//! Retention goes by the node's own clock.

mod carry;

use std::io;
use std::sync::Arc;

use bascule_audit::proof::tree::Tree;
use bascule_audit::record::Record;
use bascule_model::shares::BytesByAccount;
use bascule_model::time::Millis;
use bascule_model::uid::GroupId;
use bascule_storage::raftlog::segments::FileName;

use crate::block::{Block, Entry, Position, Progress, encode_header};
use crate::fields::put_numbers;
use crate::frame::{Files, Kind};
use crate::index::Summary;
use crate::limits::{RETENTION_INTERVAL_MS, SEGMENT_BYTES, SEGMENT_MS, SEGMENT_RECORDS, SEGMENTS_PER_RETENTION};
use crate::recovery::{recover, summaries, write_marker};
use crate::segment::OpenSegment;
use crate::snapshot::Snapshot;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Settings {
    pub retention_ms: u64,
    pub limit_bytes: u64,
    pub reserve_bytes: usize,
}

pub(crate) struct SegmentLog {
    files: Files,
    settings: Settings,
    closed: Arc<Vec<Summary>>,
    open: OpenSegment,
    /// The entries and the progress of the next block.
    entries: Vec<u8>,
    progress: Progress,
    /// The last frames of the open segment. A failed sync can discard written data, so each attempt writes them all.
    unsynced: Vec<u8>,
    /// The open segment's size, with the zeros after its blocks.
    allocated: usize,
    /// The files of records before this index are gone.
    deleted: u64,
    snapshot: Arc<Snapshot>,
    carry: Option<carry::Carry>,
}

impl SegmentLog {
    /// Opens or begins a log. Needs no free space.
    pub(crate) fn open(files: Files, settings: Settings) -> io::Result<Self> {
        let (allocated, closed, (open, unsynced)) = match recover(&files)? {
            Some((closed, open)) => (files.folder.size(open.summary.name())?, closed, (open, Vec::new())),
            None => (0, Vec::new(), new_segment(&files, Tree::default(), Progress::default())?),
        };
        let closed = Arc::new(closed);
        let snapshot = Arc::new(Snapshot::new(files.clone(), Arc::clone(&closed), open.clone()));
        let (entries, progress) = Default::default();
        let log = Self {
            files,
            settings,
            closed,
            open,
            entries,
            progress,
            unsynced,
            allocated,
            deleted: 0,
            snapshot,
            carry: None,
        };
        if log.unsynced.is_empty() {
            log.mark_synced();
        }
        Ok(log)
    }

    /// The log as of its last sync.
    pub(crate) const fn snapshot(&self) -> &Arc<Snapshot> {
        &self.snapshot
    }

    /// Moves a group's position forward. Returns `false` if the log already has the record at `position`.
    pub(crate) fn advance(&mut self, group: GroupId, position: Position) -> bool {
        let is_new = self.position(group) < Some(position);
        if is_new {
            self.progress.positions.insert(group, position);
        }
        is_new
    }

    /// Moves a group's position back to the end of the entry `index`.
    pub(crate) fn rewind(&mut self, group: GroupId, index: u64) {
        if self.position(group) > Some((index, u64::MAX)) {
            self.progress.positions.insert(group, (index, u64::MAX));
        }
    }

    /// Reads the summaries again, because a damaged segment was replaced. The next sync shows them to readers.
    pub(crate) fn reload(&mut self) -> io::Result<()> {
        if self.closed.iter().any(|summary| summary.index_offset.is_none()) {
            let (first, end) = (self.closed[0].bounds.first, self.open.summary.bounds.first);
            self.closed = Arc::new(summaries(&self.files, &self.files.segments()?, first, end)?);
            // Only a sync that writes something makes a snapshot.
            self.progress.positions.insert(GroupId::CONTROL, self.position(GroupId::CONTROL).unwrap_or_default());
        }
        Ok(())
    }

    fn position(&self, group: GroupId) -> Option<Position> {
        self.progress.positions.get(&group).or_else(|| self.open.progress.positions.get(&group)).copied()
    }

    pub(crate) fn retention_interval_ms(&self) -> u64 {
        RETENTION_INTERVAL_MS.min(self.settings.retention_ms / SEGMENTS_PER_RETENTION)
    }

    /// Adds a record in memory.
    pub(crate) fn append(&mut self, record: &Record<'_>, now: Millis) {
        self.open.add(&Entry::write(&mut self.entries, record), now);
        if self.open.is_span_full() {
            // `sync` tries again and reports the error.
            let _ = self.end_block(now);
        }
    }

    fn synced_bytes(&self) -> usize {
        self.open.end() - self.unsynced.len()
    }

    /// Returns the stored size of each account's records in the block.
    fn end_block(&mut self, now: Millis) -> io::Result<BytesByAccount> {
        let length = self.entries.len();
        if length == 0 && self.progress == Progress::default() {
            return Ok(BytesByAccount::new());
        }
        Block::finish(&mut self.entries, now, &self.progress);
        let frame = self.files.encode(
            self.open.summary.name(),
            self.open.end(),
            self.synced_bytes(),
            Kind::Block,
            &self.entries,
        );
        let frame = frame.inspect_err(|_| self.entries.truncate(length))?;
        self.entries.clear();
        let stored = self.open.end_block(self.open.end() + frame.len(), std::mem::take(&mut self.progress));
        self.unsynced.extend(frame);
        Ok(stored)
    }

    /// Makes all records durable and visible.
    pub(crate) fn sync(&mut self, now: Millis) -> io::Result<()> {
        self.end_block(now)?;
        if self.unsynced.is_empty() {
            return Ok(());
        }
        let (folder, name, offset) = (&self.files.folder, self.open.summary.name(), self.synced_bytes());
        if offset == 0 && !folder.list()?.contains(&name) {
            folder.create(name)?;
        }
        folder.write(name, offset, &self.unsynced)?;
        folder.sync(name)?;
        if offset == 0 {
            folder.sync_names()?;
        } else {
            // Writes to an open file succeed even after it has been deleted.
            folder.size(name)?;
        }
        self.unsynced = Vec::new();
        self.mark_synced();
        // INVARIANT AU-1: readers see only synced records.
        self.snapshot = Arc::new(Snapshot::new(self.files.clone(), Arc::clone(&self.closed), self.open.clone()));
        Ok(())
    }

    fn mark_synced(&self) {
        if let Err(error) = write_marker(&self.files, self.open.summary.bounds.first, self.open.end()) {
            tracing::debug!(%error, "cannot update the file `synced` of an audit log");
        }
    }

    /// Allocates space after the records, so that running calls can still be recorded when the disk fills up. Most
    /// syncs then also write no file system metadata. Call it after a successful sync.
    pub(crate) fn reserve(&mut self) -> io::Result<()> {
        let (end, reserve) = (self.open.end(), self.settings.reserve_bytes);
        if self.allocated < end + reserve {
            let (from, to) = (self.allocated.max(end), end + 2 * reserve);
            self.files.folder.write(self.open.summary.name(), from, &vec![0; to - from])?;
            self.allocated = to;
        }
        Ok(())
    }

    pub(crate) fn is_segment_full(&self, now: Millis) -> bool {
        let Settings { retention_ms, limit_bytes, .. } = self.settings;
        self.open.started.is_some_and(|started| {
            now.since(started) >= SEGMENT_MS.min(retention_ms / SEGMENTS_PER_RETENTION)
                || self.open.summary.file_bytes >= SEGMENT_BYTES.min(limit_bytes / SEGMENTS_PER_RETENTION)
                || self.open.summary.bounds.count() >= SEGMENT_RECORDS
        })
    }

    /// Closes the open segment, which must have a record, and starts the next.
    pub(crate) fn rotate(&mut self, now: Millis) -> io::Result<()> {
        self.sync(now)?;
        let (files, name, end) = (&self.files, self.open.summary.name(), self.open.end());
        let next = new_segment(files, self.open.tree.clone(), self.open.progress.clone())?;
        let mut index = Vec::new();
        self.open.spans().for_each(|span| span.encode(&mut index));
        let mut footer = files.encode(name, end, end, Kind::Index, &index)?;
        let summary_offset = end + footer.len();
        footer.extend(files.encode(name, summary_offset, end, Kind::Summary, &self.open.summary.encode(end))?);
        put_numbers(&mut footer, [summary_offset as u64]);
        self.allocated = 0;
        files.folder.write(name, end, &footer)?;
        files.folder.truncate(name, end + footer.len())?;
        // INVARIANT AU-2: a segment is complete and synced before the next one is created.
        files.folder.sync(name)?;
        let file_bytes = (end + footer.len()) as u64;
        Arc::make_mut(&mut self.closed).push(Summary {
            index_offset: Some(end),
            file_bytes,
            ..self.open.summary.clone()
        });
        (self.open, self.unsynced) = next;
        self.sync(now)
    }

    /// Drops the segments that are too old or exceed the size limit. The next sync stores that.
    pub(crate) fn expire(&mut self, now: Millis) {
        // Until the open segment's header is synced, recovery needs the segment before it.
        let candidates = self.closed.len().saturating_sub(usize::from(self.synced_bytes() == 0));
        let mut bytes: u64 = self.closed.iter().chain([&self.open.summary]).map(|it| it.file_bytes).sum();
        let (mut count, excess_bytes) = (0, bytes.saturating_sub(self.settings.limit_bytes));
        for (number, segment) in self.closed[..candidates].iter().enumerate() {
            if bytes > self.settings.limit_bytes || now.since(segment.written) > self.settings.retention_ms {
                count = number + 1;
            } else if segment.index_offset.is_some() {
                // An unreadable segment has no known age, so it expires with the next one.
                break;
            }
            bytes -= segment.file_bytes;
        }
        let count = self.carry_over(count, excess_bytes, now);
        if count > 0 {
            self.progress.first = self.closed[count - 1].bounds.end;
            Arc::make_mut(&mut self.closed).drain(..count);
        }
    }

    /// Deletes the files of expired segments. Without a sync after [`Self::expire`], a crash leaves them reported as
    /// missing.
    pub(crate) fn delete_expired(&mut self) -> io::Result<()> {
        let first = self.open.progress.first;
        // After a failure, the next expiry or start tries again.
        if std::mem::replace(&mut self.deleted, first) < first {
            for name in self.files.folder.list()? {
                if matches!(name, FileName::Segment(number) if number < first) {
                    self.files.folder.remove(name)?;
                }
            }
        }
        Ok(())
    }
}

/// Returns an empty segment and its header frame.
pub(crate) fn new_segment(files: &Files, tree: Tree, progress: Progress) -> io::Result<(OpenSegment, Vec<u8>)> {
    let header = files.encode(FileName::Segment(tree.size()), 0, 0, Kind::Header, &encode_header(&tree, &progress))?;
    Ok((OpenSegment::new(tree, progress, header.len()), header))
}
