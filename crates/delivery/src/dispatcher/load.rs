//! Measures how busy a dispatcher is, and tells the node's publisher.

use std::sync::Arc;

use bascule_model::time::BootMillis;
use bascule_model::uid::GroupId;
use bascule_routing::put::{DispatcherLoad, DispatcherLoads};

const PERIOD_MS: u64 = 1_000;

/// The load of one dispatcher. Dropping it withdraws the report.
pub(super) struct LoadMeter {
    loads: Arc<DispatcherLoads>,
    group: GroupId,
    reported: DispatcherLoad,
    period_began: BootMillis,
    busy_ms: u64,
}

impl LoadMeter {
    pub(super) fn new(loads: Arc<DispatcherLoads>, group: GroupId, now: BootMillis) -> Self {
        Self { loads, group, reported: DispatcherLoad::default(), period_began: now, busy_ms: 0 }
    }

    /// Adds one stretch of work. Most take no whole millisecond, but the clock ticks in a proportional share of them.
    pub(super) fn worked(&mut self, (began, ended): (BootMillis, BootMillis), is_behind: bool) {
        self.busy_ms += ended.since(began);
        let (mut load, period_ms) = (DispatcherLoad { is_behind, ..self.reported }, ended.since(self.period_began));
        if period_ms >= PERIOD_MS {
            load.busy_percent = (100 * self.busy_ms / period_ms) as usize;
            (self.period_began, self.busy_ms) = (ended, 0);
        } else if load == self.reported {
            return;
        }
        self.reported = load;
        self.loads.report(self.group, Some(load));
    }
}

impl Drop for LoadMeter {
    fn drop(&mut self) {
        self.loads.report(self.group, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_busy_share_is_reported_each_second_and_a_lag_at_once() {
        let loads = Arc::new(DispatcherLoads::default());
        let mut meter = LoadMeter::new(Arc::clone(&loads), GroupId(1), BootMillis(0));
        for (began, ended, is_behind, expected) in [
            (0, 300, false, None),
            (600, 1_000, false, Some((70, false))),
            (1_000, 1_100, true, Some((70, true))),
            (3_000, 3_000, false, Some((5, false))),
        ] {
            meter.worked((BootMillis(began), BootMillis(ended)), is_behind);
            assert_eq!(loads.all().get(&GroupId(1)).map(|it| (it.busy_percent, it.is_behind)), expected, "{ended}");
        }
        drop(meter);
        assert!(loads.all().is_empty());
    }
}
