//! Sends the Raft heartbeats of a node's groups at the same moments, so that they share wake-ups and network writes.
//!
//! With a timer for each group, they would be most of an idle node's work.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use crate::group::{Group, Timing, leader_term};

/// Switches the group's own timer on again when it is dropped.
struct SharedTimer<'group>(&'group Group);

impl Drop for SharedTimer<'_> {
    fn drop(&mut self) {
        self.0.raft.runtime_config().heartbeat(true);
    }
}

impl Group {
    /// Replaces the group's own timer by one that counts whole intervals from `start`, until the future is dropped.
    pub(crate) async fn send_heartbeats_from(&self, start: Instant) {
        let mut ticks = interval_at(start, Duration::from_millis(self.timing.heartbeat_ms));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let (_timer, metrics) = (SharedTimer(self), self.raft.metrics());
        self.raft.runtime_config().heartbeat(false);
        loop {
            ticks.tick().await;
            let is_leader = leader_term(&metrics.borrow_watched()).is_some();
            if is_leader {
                // This fails only if the group has stopped, which is reported elsewhere.
                let _ = self.raft.trigger().heartbeat().await;
            }
        }
    }
}

/// Returns for how long an acknowledged request makes a heartbeat needless.
///
/// It is less than the interval, or a heartbeat that left a little late would suppress the next. A quarter of the interval
/// is also left before the election timeout, for delays.
pub(super) fn min_interval_ms(timing: Timing) -> Option<u64> {
    let Timing { heartbeat_ms, election_min_ms, .. } = timing;
    let quarter_ms = heartbeat_ms.div_ceil(4);
    let room_ms = election_min_ms.saturating_sub(heartbeat_ms + quarter_ms + 1);
    Some((heartbeat_ms - quarter_ms).min(room_ms)).filter(|spared| *spared > 0)
}
