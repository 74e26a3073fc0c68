//! Brings the copy of a log up to date, oldest bytes first, and applies the retention to it.
//!
//! A copy has the same bytes as its log: all nodes have the keys, and synced bytes never change. A holder decrypts
//! nothing until it reads or checks the copy. Calls do not wait for the copy, which would add a round trip to every
//! refusal and read.

use std::io;

use bascule_model::time::Millis;
use bascule_storage::raftlog::segments::FileName;

use crate::limits::{OVERLAP_BYTES, READ_LIMIT_BYTES};
use crate::log_folder::{LogFolder, Place, Source, fetch};
use crate::recovery::{read_marker, read_summary, write_marker};
use crate::segment_bytes::combine;

impl LogFolder {
    /// Fetches what this copy lacks, for as long as `may_continue`. Segments before `first` have expired at the source.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the source does not answer. The next call continues.
    pub fn catch_up(
        &self,
        source: &Source,
        first: u64,
        now: Millis,
        may_continue: &dyn Fn() -> bool,
    ) -> io::Result<()> {
        let _changing = self.changing.lock();
        let mut next = Some(self.resume_at(first)?);
        while let Some(place) = next.filter(|_| may_continue()) {
            next = self.copy_part(source, place, now)?;
        }
        Ok(())
    }

    /// Drops the segments before `first`, and returns the end of what is left.
    fn resume_at(&self, first: u64) -> io::Result<Place> {
        match self.extent()? {
            Some(ours) if ours.end.segment >= first => {
                if ours.first < first {
                    self.expire_before(first)?;
                }
                Ok(ours.end)
            }
            _ => {
                self.create()?;
                self.expire_before(first)?;
                Ok(Place { segment: first, offset: 0 })
            }
        }
    }

    /// Returns where to continue, or `None` at the end of the source.
    fn copy_part(&self, source: &Source, Place { segment, offset }: Place, now: Millis) -> io::Result<Option<Place>> {
        let (name, folder, from) =
            (FileName::Segment(segment), &self.files.folder, offset.saturating_sub(OVERLAP_BYTES));
        let part = source(Place { segment, offset: from })?;
        if part.first > segment {
            return self.resume_at(part.first).map(Some);
        }
        let overlap = if offset == 0 { Vec::new() } else { folder.read(name, from, offset - from)? };
        let Some(new) = part.bytes.strip_prefix(&overlap[..]) else { return self.reconcile(source, segment, now) };
        if !new.is_empty() && offset == 0 {
            self.replace(segment, new)?;
        } else if !new.is_empty() {
            folder.write(name, offset, new)?;
            folder.sync(name)?;
        }
        let offset = offset + new.len();
        if !new.is_empty() && offset < part.size.unwrap_or(0).min(READ_LIMIT_BYTES) {
            return Ok(Some(Place { segment, offset }));
        }
        Ok(self.after(segment, part.next))
    }

    /// Leaves a segment. The source may have sent damage, so it is checked once it is complete.
    fn after(&self, segment: u64, next: Option<u64>) -> Option<Place> {
        let next = next.filter(|next| *next > segment)?;
        self.files.suspects.lock().insert(segment);
        Some(Place { segment: next, offset: 0 })
    }

    /// Handles a last segment that the source does not continue: one of the two is damaged, or the log was rewritten.
    fn reconcile(&self, source: &Source, segment: u64, now: Millis) -> io::Result<Option<Place>> {
        let (ours, theirs) = (self.load(segment)?, fetch(source, segment)?);
        if theirs.first > segment {
            return self.resume_at(theirs.first).map(Some);
        }
        if let Some(combined) = theirs.size.and_then(|_| combine(&self.files, segment, &ours, &theirs.bytes)) {
            if combined != ours {
                self.replace(segment, &combined)?;
            }
            return Ok(self.after(segment, theirs.next));
        }
        tracing::error!(
            log = self.id.name(),
            segment,
            folder = %self.set_aside.display(),
            "an audit log does not continue this node's copy of it; the copy's segment is set aside"
        );
        // INVARIANT AU-4: a copy that contradicts its log is set aside, not overwritten.
        self.set_aside(segment, &ours, now)?;
        self.files.folder.remove(FileName::Segment(segment))?;
        self.damage.lock().remove(&segment);
        self.resume_at(theirs.first).map(Some)
    }

    /// Deletes the closed segments of a copy that are older than `retention_ms`.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn expire(&self, now: Millis, retention_ms: u64) -> io::Result<()> {
        let _changing = self.changing.lock();
        let (segments, mut first) = (self.segments()?, None);
        for pair in segments.windows(2) {
            match read_summary(&self.files, pair[0]) {
                Ok(summary) if now.since(summary.written) > retention_ms => first = Some(summary.bounds.end),
                Ok(_) => break,
                // An unreadable segment has no known age, so it expires with the next one.
                Err(_) => {}
            }
        }
        first.map_or(Ok(()), |first| self.expire_before(first))
    }

    pub(crate) fn expire_before(&self, first: u64) -> io::Result<()> {
        let folder = &self.files.folder;
        if read_marker(&self.files)? != Some((first, 0)) {
            write_marker(&self.files, first, 0)?;
            folder.sync(FileName::Synced)?;
        }
        self.damage.lock().retain(|segment, _| *segment >= first);
        let mut expired = self.segments()?.into_iter().filter(|segment| *segment < first);
        expired.try_for_each(|segment| folder.remove(FileName::Segment(segment)))
    }
}
