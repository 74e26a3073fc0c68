//! The time that the voters of the control group agree on.

use std::collections::BTreeSet;

use bascule_model::time::Millis;
use bascule_model::uid::NodeId;

use crate::clocks::{self, ClockReading};
use crate::groups::Groups;
use crate::time::PeerTime;

impl Groups {
    /// Updates the cluster time from the voters' clocks, and gives up leadership if the local clock is too far off.
    pub(super) async fn update_agreed_time(&self, others: &BTreeSet<NodeId>) {
        let own = ClockReading { wall: self.clock.wall(), boot: self.clock.boot() };
        if others.is_empty() {
            let alone = self.control.group.members().is_only_voter(self.node);
            return self.times.set_peer_time(if alone { PeerTime::Alone } else { PeerTime::Nothing });
        }
        let median = self.agreed_time(own);
        self.times.set_peer_time(
            median.map_or(PeerTime::Nothing, |wall| PeerTime::Median(ClockReading { wall, boot: own.boot })),
        );
        if let Some(off_ms) = median.and_then(|median| clocks::excessive_skew(own.wall, median)) {
            tracing::error!(
                off_ms,
                "this node's clock differs too much from its peers, so it is giving up leadership; check time \
                 synchronization"
            );
            self.step_down_all().await;
        }
    }

    /// Returns the median of the voters' clocks, or `None` without readings from a majority. A single node uses its own
    /// clock.
    #[must_use]
    pub fn agreed_time(&self, own: ClockReading) -> Option<Millis> {
        let members = self.control.group.members();
        let voters = members.voters.last().map_or(1, BTreeSet::len);
        let known = self.known.all();
        let voting = |node: &NodeId| members.voters.iter().any(|voters| voters.contains(node));
        let readings: Vec<ClockReading> =
            known.iter().filter(|(node, _)| voting(node)).map(|(_, heard)| heard.clock).collect();
        clocks::median(own, &readings, voters)
    }
}
