//! A copy-on-write bit set of a segment's removed conjunctions, in which an update copies only one block.

use std::sync::Arc;

const BLOCK_BITS: usize = 4_096;

type BitBlock = [u64; BLOCK_BITS / 64];

/// The set of removed conjunctions or rules.
#[derive(Debug, Clone, Default)]
pub struct RemovedSet {
    /// Empty until the first removal.
    blocks: Vec<Option<Arc<BitBlock>>>,
}

impl RemovedSet {
    /// Whether nothing has been removed.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// Whether a conjunction has been removed.
    #[inline]
    pub fn has(&self, sub: u32) -> bool {
        let at = sub as usize;
        match self.blocks.get(at / BLOCK_BITS) {
            Some(Some(block)) => block[at % BLOCK_BITS / 64] >> (at % 64) & 1 == 1,
            _ => false,
        }
    }

    /// Marks a conjunction as removed.
    pub fn add(&mut self, sub: u32) {
        let at = sub as usize;
        if self.blocks.len() <= at / BLOCK_BITS {
            self.blocks.resize(at / BLOCK_BITS + 1, None);
        }
        let block = self.blocks[at / BLOCK_BITS].get_or_insert_with(|| Arc::new([0; BLOCK_BITS / 64]));
        Arc::make_mut(block)[at % BLOCK_BITS / 64] |= 1 << (at % 64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clone_is_unaffected_by_later_changes() {
        let mut removed = RemovedSet::default();
        assert!(!removed.has(9_000));
        removed.add(9_000);
        let before = removed.clone();
        removed.add(9_001);
        removed.add(3);
        for sub in [3, 63, 64, 8_999, 9_000, 9_001, 50_000] {
            assert_eq!(removed.has(sub), [3, 9_000, 9_001].contains(&sub), "{sub}");
            assert_eq!(before.has(sub), sub == 9_000, "{sub}");
        }
    }
}
