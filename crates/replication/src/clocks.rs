//! Computes the cluster's time from the clocks of a majority of nodes, without I/O.
//!
//! Each heartbeat pairs a peer's wall clock with this node's boot clock. A minority of wrong clocks cannot move the
//! median over a majority. Between heartbeats, the median advances with the boot clock.

use bascule_model::time::{BootMillis, Millis};

use crate::limits::{CLOCK_SKEW_LIMIT_MS, PEER_INFO_TTL_MS};

/// One reading of a node's wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockReading {
    /// The wall-clock time.
    pub wall: Millis,
    /// This node's boot clock at the time of the reading, accurate to the duration of the call.
    pub boot: BootMillis,
}

impl ClockReading {
    fn at(self, boot: BootMillis) -> Option<u64> {
        let age = boot.since(self.boot);
        (age <= PEER_INFO_TTL_MS).then(|| self.wall.0.saturating_add(age))
    }
}

/// Returns the median of `own` and the peers' clocks, or `None` without recent readings from a majority of `voters`.
#[must_use]
pub fn median(own: ClockReading, peers: &[ClockReading], voters: usize) -> Option<Millis> {
    let mut times: Vec<u64> = peers.iter().filter_map(|peer| peer.at(own.boot)).collect();
    times.push(own.wall.0);
    if times.len() < voters / 2 + 1 {
        return None;
    }
    times.sort_unstable();
    // Take the earlier of two middle values: a slow clock is harmless, but time that jumps ahead cannot be undone.
    times.get((times.len() - 1) / 2).copied().map(Millis)
}

/// Returns the clock skew in milliseconds if it exceeds the limit for a leader.
#[must_use]
pub fn excessive_skew(wall: Millis, median: Millis) -> Option<u64> {
    let off_ms = wall.0.abs_diff(median.0);
    (off_ms > CLOCK_SKEW_LIMIT_MS).then_some(off_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minority_of_wrong_clocks_does_not_move_the_median() {
        // Each case has the voters, the local wall clock, each peer's (wall clock, age of reading), and the expected
        // median.
        let check = |voters: usize, own: u64, peers: &[(u64, u64)], expected: Option<u64>| {
            let boot = BootMillis(100_000);
            let peers: Vec<_> = peers
                .iter()
                .map(|(wall, age)| ClockReading { wall: Millis(*wall), boot: BootMillis(100_000 - age) })
                .collect();
            let own = ClockReading { wall: Millis(own), boot };
            assert_eq!(median(own, &peers, voters), expected.map(Millis), "{voters} {own:?} {peers:?}");
        };
        check(1, 500, &[], Some(500));
        check(3, 500, &[], None);
        check(3, 500, &[(700, 0)], Some(500));
        check(3, 900, &[(700, 0)], Some(700));
        check(3, 9_999_999, &[(700, 0), (702, 0)], Some(702));
        check(3, 0, &[(700, 0), (702, 0)], Some(700));
        check(3, 700, &[(9_999_999, 0), (702, 0)], Some(702));
        check(3, 700, &[(700, 1_000), (690, 20)], Some(710));
        check(3, 700, &[(700, PEER_INFO_TTL_MS + 1)], None);
        check(5, 1, &[(700, 0), (2, 0), (710, 0), (720, 0)], Some(700));
        check(5, 1, &[(700, 0)], None);
    }

    #[test]
    fn clock_skew_limit_is_two_seconds() {
        assert_eq!(excessive_skew(Millis(10_000), Millis(8_000)), None);
        assert_eq!(excessive_skew(Millis(10_001), Millis(8_000)), Some(2_001));
        assert_eq!(excessive_skew(Millis(5_999), Millis(8_000)), Some(2_001));
    }
}
