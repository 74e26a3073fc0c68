//! Reads the records in the copy of a log.

use std::future::{pending, ready};
use std::io;
use std::sync::Arc;

use bascule_audit::proof::tree::Tree;
use bascule_audit::reader::{Batch, Filter, LogHead, LogReader, Page, ReadFuture, SortKey};
use bascule_audit::record::Log;
use bascule_model::ambient::PortFuture;
use bascule_storage::raftlog::segments::FileName;

use crate::limits::PAGE_WORK_BYTES;
use crate::log_folder::LogFolder;
use crate::lookup::lookup;
use crate::recovery::{read_blocks, summaries};
use crate::segment_bytes::first_damage;
use crate::snapshot::Snapshot;

/// A copy as it was at one time. Its methods block, return futures that are ready, and ignore which log is asked for.
#[derive(Clone)]
pub struct CopyReader {
    snapshot: Arc<Snapshot>,
    /// Describes damage that hides the newest records.
    damaged_end: Option<String>,
}

impl LogFolder {
    /// Returns a reader for this copy.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the copy has no readable segment.
    pub fn reader(&self) -> io::Result<CopyReader> {
        let missing = || io::Error::other(format!("this node has no readable copy of {}", self.id.name()));
        let extent = self.extent()?.ok_or_else(missing)?;
        let mut cached = self.reader.lock();
        if let Some((_, reader)) = cached.as_ref().filter(|(known, _)| *known == extent) {
            return Ok(reader.clone());
        }
        let (files, mut segments, mut damaged_end) = (&self.files, self.segments()?, None);
        while let Some(last) = segments.pop() {
            let (name, bytes) = (FileName::Segment(last), self.load(last)?);
            if let Some(offset) = first_damage(files, last, &bytes, false) {
                damaged_end.get_or_insert(files.damaged(name, offset, "is incomplete or damaged").to_string());
            }
            let Some(mut open) = read_blocks(files, name, &bytes)? else { continue };
            open.progress.first = open.progress.first.max(extent.first.min(last));
            let closed = Arc::new(summaries(files, &segments, open.progress.first, last)?);
            let reader = CopyReader { snapshot: Arc::new(Snapshot::new(files.clone(), closed, open)), damaged_end };
            *cached = Some((extent, reader.clone()));
            return Ok(reader);
        }
        Err(missing())
    }
}

impl LogReader for CopyReader {
    fn head(&self, _: Log) -> LogHead {
        self.snapshot.head()
    }

    fn wait_for_more(&self, _: Log, _: u64) -> PortFuture<'_, ()> {
        Box::pin(pending())
    }

    fn lookup(&self, _: Log, filter: Filter, before: Option<SortKey>, limit: usize) -> ReadFuture<'_, Page> {
        let page = lookup(&self.snapshot, &filter, before, limit, PAGE_WORK_BYTES);
        Box::pin(ready(page.map(|page| Page { damage: page.damage.or_else(|| self.damaged_end.clone()), ..page })))
    }

    fn read(&self, _: Log, filter: Filter, from: u64, limit: usize) -> ReadFuture<'_, Batch> {
        Box::pin(ready(self.snapshot.read(&filter, from, limit, PAGE_WORK_BYTES)))
    }

    fn tree_at(&self, _: Log, size: u64) -> ReadFuture<'_, Tree> {
        Box::pin(ready(self.snapshot.tree_at(size)))
    }
}
