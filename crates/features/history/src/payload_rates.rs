//! Decides which events keep their payload in the history. Writing all would be most of what the history costs a busy
//! cluster.
//!
//! The leader of an event's shard group comes first. So with the default rate, three nodes together keep all content up
//! to 1,500 events a second, with fewer copies above 500.

use std::collections::BTreeMap;

use bytes::Bytes;

use bascule_model::uid::{GroupId, Uid};
use bascule_statemachine::codec::frame::counted_bytes;

use crate::block::Block;

/// A bus may keep this many bytes a second for each payload of its rate.
const BYTES_PER_PAYLOAD: u64 = 2 << 10;

/// How far ahead of its rates a bus may get.
#[derive(Clone, Copy)]
pub(crate) enum Burst {
    /// For events that were not stored, and for a follower's copies.
    Short,
    /// For the leader's copy of a stored event. It takes what the followers' copies leave.
    Long,
}

impl Burst {
    /// In microseconds, for the number of payloads and for their bytes.
    const fn lead_us(self) -> [u64; 2] {
        match self {
            Self::Short => [4_000_000, 8_000_000],
            Self::Long => [20_000_000, 40_000_000],
        }
    }
}

/// How much of its rates each bus has used on this node.
pub(crate) struct PayloadRates {
    /// Payloads and bytes per second.
    rates: [u64; 2],
    /// The times, in microseconds, at which a bus will have its whole burst again.
    full_at: BTreeMap<Uid, [u64; 2]>,
}

impl PayloadRates {
    pub(crate) fn new(payloads_per_second: u64) -> Self {
        let payloads = payloads_per_second.max(1);
        Self { rates: [payloads, payloads * BYTES_PER_PAYLOAD], full_at: BTreeMap::new() }
    }

    pub(crate) fn is_left(&self, bus: Uid, burst: Burst, now_us: u64) -> bool {
        let is_within = |full_at: &[u64; 2]| full_at.iter().zip(burst.lead_us()).all(|(at, lead)| *at < now_us + lead);
        self.full_at.get(&bus).is_none_or(is_within)
    }

    /// Counts a payload, unless it is beyond the rates. Returns whether to keep it.
    pub(crate) fn take(&mut self, bus: Uid, bytes: usize, burst: Burst, now_us: u64) -> bool {
        let is_left = self.is_left(bus, burst, now_us);
        if is_left {
            let full_at = self.full_at.entry(bus).or_default();
            for ((at, rate), amount) in full_at.iter_mut().zip(self.rates).zip([1, bytes as u64]) {
                *at = now_us.max(*at) + amount * 1_000_000 / rate;
            }
        }
        is_left
    }

    pub(crate) fn forget_idle_buses(&mut self, now_us: u64) {
        self.full_at.retain(|_, full_at| full_at.iter().any(|at| *at > now_us));
    }

    /// Drops the frames of stored events beyond the rates. This node follows the `followed` groups.
    pub(crate) fn limit_stored(&mut self, blocks: &mut [Block], followed: &[GroupId], now_us: u64) {
        self.forget_idle_buses(now_us);
        for arrivals in blocks.iter_mut().flat_map(|block| &mut block.arrivals).filter(|it| it.group != 0) {
            let burst = if followed.contains(&GroupId(arrivals.group)) { Burst::Short } else { Burst::Long };
            for event in arrivals.events.iter_mut().map(|kept| &mut kept.event) {
                if !self.take(Uid(event.bus), counted_bytes(&event.frame), burst, now_us) {
                    event.frame = Bytes::new();
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bascule_statemachine::codec::shard::Event;

    use super::*;
    use crate::block::{Arrivals, KeptEvent};

    #[test]
    fn payloads_are_limited_by_count_and_by_size() {
        // The setting, the size of each payload, the burst, and the number a second later.
        for (setting, bytes, burst, rate) in [(500, 100, 2_000, 500), (500, 256_000, 32, 4), (1_000, 100, 4_000, 1_000)]
        {
            let mut rates = PayloadRates::new(setting);
            let mut taken = |now_us| (0..5_000).filter(|_| rates.take(Uid(7), bytes, Burst::Short, now_us)).count();
            assert_eq!((taken(1_000_000), taken(2_000_000)), (burst, rate), "{setting}, {bytes} bytes");
        }
    }

    #[test]
    fn only_a_busy_bus_loses_frames_and_on_followers_first() {
        let arrivals = |(group, bus, count): (u32, u64, usize)| {
            let event = Event { bus, frame: Bytes::from_static(b"frame"), ..Event::default() };
            Arrivals { group, events: vec![KeptEvent { event, ..KeptEvent::default() }; count], ..Arrivals::default() }
        };
        let arrivals = [(2, 7, 3_000), (1, 7, 9_000), (2, 8, 10)].map(arrivals).to_vec();
        let mut blocks = [Block { arrivals, ..Block::default() }];
        PayloadRates::new(500).limit_stored(&mut blocks, &[GroupId(2)], 1_000_000);
        let frames = |of: &Arrivals| of.events.iter().filter(|kept| !kept.event.frame.is_empty()).count();
        assert_eq!(blocks[0].arrivals.iter().map(frames).collect::<Vec<_>>(), [2_000, 8_000, 10]);
    }
}
