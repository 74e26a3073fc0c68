//! Decides which payloads a follower keeps. The leader keeps all, and copying them on every replica would be most of
//! what the history costs a busy cluster.

use std::collections::BTreeMap;

use bytes::Bytes;

use bascule_model::uid::GroupId;

use crate::block::Block;
use crate::recorder::Allowance;

/// How much of its rate each bus has used.
#[derive(Default)]
pub(crate) struct FollowerFrames(BTreeMap<u64, Allowance>);

impl FollowerFrames {
    /// Drops the frames beyond their bus's rate from the events of the `followed` groups.
    pub(crate) fn limit(&mut self, blocks: &mut [Block], followed: &[GroupId], now_us: u64) {
        self.0.retain(|_, allowance| allowance.is_in_use(now_us));
        let arrivals = blocks.iter_mut().flat_map(|block| &mut block.arrivals);
        let of_followed = arrivals.filter(|arrivals| followed.contains(&GroupId(arrivals.group)));
        for event in of_followed.flat_map(|arrivals| &mut arrivals.events).map(|kept| &mut kept.event) {
            if !self.0.entry(event.bus).or_default().take(event.frame.len(), now_us) {
                event.frame = Bytes::new();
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
    fn only_a_follower_drops_frames_and_only_of_a_busy_bus() {
        let arrivals = |(group, bus, count): (u32, u64, usize)| {
            let event = Event { bus, frame: Bytes::from_static(b"frame"), ..Event::default() };
            Arrivals { group, events: vec![KeptEvent { event, ..KeptEvent::default() }; count], ..Arrivals::default() }
        };
        let arrivals = [(1, 7, 3_000), (2, 7, 3_000), (2, 8, 10)].map(arrivals).to_vec();
        let mut blocks = [Block { arrivals, ..Block::default() }];
        FollowerFrames::default().limit(&mut blocks, &[GroupId(2)], 1_000_000);
        let frames = |of: &Arrivals| of.events.iter().filter(|kept| !kept.event.frame.is_empty()).count();
        assert_eq!(blocks[0].arrivals.iter().map(frames).collect::<Vec<_>>(), [3_000, 2_000, 10]);
    }
}
