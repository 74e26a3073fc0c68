//! Slows a follower's appends down to the speed at which it applies them.
//!
//! openraft reads up to two thousand committed entries into memory before they are applied, whatever their size. A
//! follower whose tables are slower than its log would so hold gigabytes.

use crate::limits::UNAPPLIED_LIMIT_BYTES;

/// Divides the appended entries into stretches of half the limit.
#[derive(Debug, Default)]
pub(super) struct ApplyBacklog {
    /// The size of the open stretch.
    bytes: usize,
    /// The last indexes of the two closed stretches before it, the older one first.
    ends: [u64; 2],
}

impl ApplyBacklog {
    /// Records a request whose entries end at `last`. Returns the index that must be applied before it is appended.
    pub(super) fn admit(&mut self, last: u64, bytes: usize) -> u64 {
        let due = self.ends[0];
        self.bytes += bytes;
        if self.bytes >= UNAPPLIED_LIMIT_BYTES / 2 {
            *self = Self { bytes: 0, ends: [self.ends[1], last] };
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_may_be_half_the_limit_ahead_but_never_more_than_the_limit() {
        let mut backlog = ApplyBacklog::default();
        let ahead = (1..=100).map(|index| index - backlog.admit(index, UNAPPLIED_LIMIT_BYTES / 16));
        let ahead: Vec<u64> = ahead.skip(16).collect();
        assert_eq!((ahead.iter().min(), ahead.iter().max()), (Some(&9), Some(&16)));
    }
}
