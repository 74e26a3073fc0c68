//! Keeps the decoded blocks of the pages that queries have read last.
//!
//! One query reads a page up to four times, and most queries want the newest page. Under light traffic, that has hundreds
//! of small blocks.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::block::Block;

/// The most pages of the history that a node keeps decoded.
const KEPT_LIMIT_PAGES: usize = 8;

#[derive(Clone)]
struct Kept {
    segment: u64,
    bytes: Range<u64>,
    blocks: Vec<Arc<Block>>,
}

/// The least recently used comes first.
#[derive(Default)]
pub(crate) struct RecentPages(Mutex<VecDeque<Kept>>);

impl RecentPages {
    /// Returns the blocks of a page, and whether none is damaged. A page only grows, so `read` gets only the new bytes.
    pub(crate) fn blocks(
        &self,
        segment: u64,
        bytes: Range<u64>,
        read: impl FnOnce(Range<u64>) -> Vec<Option<Block>>,
    ) -> (Vec<Arc<Block>>, bool) {
        let is_same = |it: &Kept| it.segment == segment && it.bytes.start == bytes.start;
        let kept = self.0.lock().iter().find(|it| is_same(it) && it.bytes.end <= bytes.end).cloned();
        let (from, mut blocks) = kept.map_or((bytes.start, Vec::new()), |it| (it.bytes.end, it.blocks));
        let added = if from < bytes.end { read(from..bytes.end) } else { Vec::new() };
        let is_whole = added.iter().all(Option::is_some);
        blocks.extend(added.into_iter().flatten().map(Arc::new));
        // Each query must notice damage itself.
        if is_whole {
            let mut all = self.0.lock();
            all.retain(|it| !is_same(it));
            all.push_back(Kept { segment, bytes, blocks: blocks.clone() });
            if all.len() > KEPT_LIMIT_PAGES {
                all.pop_front();
            }
        }
        (blocks, is_whole)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_bytes_are_read_unless_the_page_is_damaged_or_forgotten() {
        let pages = RecentPages::default();
        // Each byte stands for a block.
        let read = |segment: u64, end: u64, is_whole: bool| {
            let mut asked = None;
            let (blocks, found_whole) = pages.blocks(segment, 0..end, |bytes| {
                asked = Some(bytes.clone());
                bytes.map(|_| is_whole.then(Block::default)).collect()
            });
            assert_eq!((blocks.len() as u64 == end, found_whole), (is_whole, is_whole));
            asked
        };
        for (segment, end, is_whole, expected) in [
            (1, 3, true, Some(0..3)),
            (1, 3, true, None),
            (1, 5, false, Some(3..5)),
            (1, 5, true, Some(3..5)),
            // A query that began earlier does not get later blocks.
            (1, 4, true, Some(0..4)),
            (2, 4, true, Some(0..4)),
        ] {
            assert_eq!(read(segment, end, is_whole), expected, "{segment} {end}");
        }
        (3..=1 + KEPT_LIMIT_PAGES as u64).for_each(|segment| _ = read(segment, 1, true));
        assert_eq!((read(2, 4, true), read(1, 4, true)), (None, Some(0..4)));
    }
}
