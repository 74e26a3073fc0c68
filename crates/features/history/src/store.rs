//! The segments of one node: appends to the newest, and deletes the oldest. Its methods block, and never fail: what
//! cannot be written becomes a gap.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use prost::Message as _;

use bascule_model::shares;

use crate::block::{Block, Gap, GapCause};
use crate::encoded_block::EncodedBlock;
use crate::segment::{Folder, SEGMENT_LIMIT_BYTES, Segment};

/// The smallest size at which a segment is closed.
const SEGMENT_MIN_BYTES: u64 = 16 << 10;
/// A segment is also closed at this many events, because their ids are in memory until then.
const SEGMENT_LIMIT_IDS: usize = 250_000;
/// A segment takes this share of the size and of the age, so that deleting one loses little.
const SEGMENTS_COUNT: u64 = 16;

/// How much the store may keep.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Retention {
    pub(crate) max_bytes: u64,
    pub(crate) max_age_ms: u64,
}

/// The segments. A query clones the list and then reads without a lock.
pub(crate) struct Store {
    pub(crate) folder: Arc<Folder>,
    pub(crate) segments: VecDeque<Arc<Segment>>,
    /// The newest segment's file, and when it was created. `None` if that segment is closed.
    open: Option<(File, u64)>,
    next_number: u64,
    next_since_ms: u64,
    /// The gaps that no block has yet.
    unwritten_gaps: Vec<Gap>,
    is_failing: bool,
}

impl Store {
    /// Reads the summaries. Only a segment without one is read in full: after a crash, the newest.
    pub(crate) fn open(folder: Arc<Folder>, now_ms: u64) -> Self {
        let mut segments = folder.list();
        let last = segments.last().map(|segment| segment.number);
        for segment in &mut segments {
            if segment.load(&folder) {
                continue;
            }
            let damaged = segment.rebuild(&folder, now_ms);
            if damaged > 0 {
                folder.damaged_reads.fetch_add(damaged, Ordering::Relaxed);
                tracing::warn!(segment = segment.number, damaged, "skipping damaged blocks in the history of events");
            }
            if Some(segment.number) == last {
                Gap::new(GapCause::Crash, segment.summary.written_ms, now_ms).add_to(&mut segment.summary.gaps);
            }
            // Without an index file, the next start reads the segment again.
            let _ = segment.close(&folder);
        }
        let next_since_ms = segments.last().map_or(now_ms, |last| last.since_ms.max(last.newest_ms() + 1));
        Self {
            folder,
            segments: segments.into_iter().map(Arc::new).collect(),
            open: None,
            next_number: last.map_or(1, |last| last.saturating_add(1)),
            next_since_ms,
            unwritten_gaps: Vec::new(),
            is_failing: false,
        }
    }

    /// Deletes all segments in a folder, and the folder if nothing else is in it.
    pub(crate) fn delete_all(folder: &Folder) {
        if let Err(error) = folder.list().iter().try_for_each(|segment| segment.delete(folder)) {
            tracing::warn!(%error, folder = %folder.path.display(), "cannot delete the history of events");
        }
        let _ = std::fs::remove_dir(&folder.path);
    }

    /// Notes that nothing was recorded before this time.
    pub(crate) fn begin_at(&mut self, now_ms: u64) {
        self.next_since_ms = self.next_since_ms.max(now_ms);
    }

    /// From this time on no event has been deleted.
    pub(crate) fn since_ms(&self) -> u64 {
        self.segments.front().map_or(self.next_since_ms, |oldest| oldest.since_ms)
    }

    pub(crate) fn disk_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.disk_bytes()).sum()
    }

    /// Returns the gaps that touch a period, one per cause.
    pub(crate) fn gaps(&self, from_ms: u64, to_ms: u64) -> Vec<Gap> {
        let all = self.segments.iter().flat_map(|segment| &segment.summary.gaps).chain(&self.unwritten_gaps);
        let mut gaps = Vec::new();
        all.filter(|gap| gap.to_ms >= from_ms && gap.from_ms <= to_ms).for_each(|gap| gap.add_to(&mut gaps));
        gaps
    }

    /// Appends blocks and gaps, and deletes what exceeds the retention. Returns the number of records that were lost.
    pub(crate) fn write(
        &mut self,
        blocks: Vec<impl Into<EncodedBlock>>,
        gaps: &[Gap],
        retention: Retention,
        now_ms: u64,
    ) -> u64 {
        let mut blocks: Vec<EncodedBlock> = blocks.into_iter().map(Into::into).collect();
        gaps.iter().for_each(|gap| gap.add_to(&mut self.unwritten_gaps));
        if blocks.is_empty() && !self.unwritten_gaps.is_empty() {
            blocks.push(Block::default().into());
        }
        let mut lost = 0;
        self.maintain(retention, now_ms);
        for block in blocks {
            let unwritten_gaps = self.unwritten_gaps.clone();
            let appended = self.append(&block, now_ms, &unwritten_gaps);
            if appended.is_ok() {
                self.unwritten_gaps.clear();
                self.is_failing = false;
            } else if block.count > 0 {
                lost += block.count;
                Gap::new(GapCause::WriteFailed, block.index.oldest_ms, now_ms).add_to(&mut self.unwritten_gaps);
            }
            self.report(appended);
            if self.is_full(retention, now_ms) {
                self.maintain(retention, now_ms);
            }
        }
        self.evict(retention, now_ms);
        lost
    }

    /// Logs the first of a series of failures.
    fn report(&mut self, result: io::Result<()>) {
        if let Err(error) = result
            && !std::mem::replace(&mut self.is_failing, true)
        {
            let folder = self.folder.path.display();
            tracing::warn!(%error, %folder, "cannot write the history of events; puts and deliveries continue");
        }
    }

    fn append(&mut self, block: &EncodedBlock, now_ms: u64, gaps: &[Gap]) -> io::Result<()> {
        self.begin_segment(now_ms)?;
        let (Some((file, _)), Some(segment)) = (&self.open, self.segments.back_mut()) else { return Ok(()) };
        Arc::make_mut(segment).append(&self.folder, file, block, now_ms, gaps)
    }

    /// There is always an open segment, even an empty one: it holds `since_ms`, and shows a crash to the next start.
    fn begin_segment(&mut self, now_ms: u64) -> io::Result<()> {
        if self.open.is_none() {
            let segment = Segment::new(self.next_number, self.next_since_ms);
            self.open = Some((segment.create(&self.folder)?, now_ms));
            self.next_number = self.next_number.saturating_add(1);
            self.segments.push_back(Arc::new(segment));
        }
        Ok(())
    }

    fn is_full(&self, retention: Retention, now_ms: u64) -> bool {
        let (Some((_, created_ms)), Some(segment)) = (&self.open, self.segments.back()) else { return false };
        let is_old = now_ms.saturating_sub(*created_ms) >= retention.max_age_ms / SEGMENTS_COUNT;
        segment.block_bytes() >= (retention.max_bytes / SEGMENTS_COUNT).clamp(SEGMENT_MIN_BYTES, SEGMENT_LIMIT_BYTES)
            || segment.ids.len() >= SEGMENT_LIMIT_IDS
            || (is_old && segment.block_bytes() > 0)
    }

    fn maintain(&mut self, retention: Retention, now_ms: u64) {
        if self.is_full(retention, now_ms) {
            self.close();
        }
        let begun = self.begin_segment(now_ms);
        self.report(begun);
        self.evict(retention, now_ms);
    }

    fn evict(&mut self, retention: Retention, now_ms: u64) {
        for _ in usize::from(self.open.is_some())..self.segments.len() {
            let Some(oldest) = self.segments.front().cloned() else { return };
            if oldest.summary.written_ms.saturating_add(retention.max_age_ms) > now_ms {
                if self.disk_bytes() <= retention.max_bytes {
                    return;
                }
                let carried = self.carry_over(&oldest, retention, now_ms);
                self.report(carried);
            }
            self.folder.first_number.store(oldest.number.saturating_add(1), Ordering::SeqCst);
            let deleted = oldest.delete(&self.folder);
            self.report(deleted);
            self.segments.pop_front();
        }
    }

    /// Appends those records of the oldest segment again that are within their account's share.
    fn carry_over(&mut self, oldest: &Segment, retention: Retention, now_ms: u64) -> io::Result<()> {
        let later = self.segments.iter().skip(1).map(|segment| &segment.summary.accounts);
        let mut room = shares::room_in_log(retention.max_bytes, &oldest.summary.accounts, later);
        let mut kept = Vec::new();
        // The newest records get the room first.
        for page in oldest.summary.pages.iter().rev() {
            if room.values().all(|left| *left == 0) {
                break;
            }
            for mut block in oldest.read_page(&self.folder, page).into_iter().flatten().rev() {
                block.keep_within(&mut room, block.encoded_len() as u64, now_ms.saturating_sub(retention.max_age_ms));
                kept.extend((block.count() > 0).then_some(block));
            }
        }
        for block in kept.into_iter().rev() {
            self.append(&EncodedBlock::from(block), now_ms, &[])?;
            if self.is_full(retention, now_ms) {
                self.close();
            }
        }
        self.begin_segment(now_ms)
    }

    /// Closes the newest segment. The next write begins another.
    pub(crate) fn close(&mut self) {
        let (Some(_), Some(segment)) = (self.open.take(), self.segments.back_mut()) else { return };
        self.next_since_ms = self.next_since_ms.max(segment.newest_ms() + 1);
        let closed = Arc::make_mut(segment).close(&self.folder);
        self.report(closed);
    }
}

#[cfg(test)]
mod tests;
