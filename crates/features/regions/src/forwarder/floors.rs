//! Reports the floors of lanes without events, so that the receiver can move the slots of finished events.
//!
//! A transfer tells its floor only to the receiver's groups that get its events, and an idle lane has no transfers.
//! A report is a health check with a floor, so release 0.4.0 accepts and ignores it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::watch;

use bascule_model::ambient::PortFuture;
use bascule_model::target::Route;
use bascule_model::uid::Uid;
use bascule_statemachine::level::Feature;
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::AttemptOutcome;

use crate::forwarder::Forwarder;
use crate::forwarder::lane::LaneSink;
use crate::limits::{FLOOR_LIMIT_REPORTS, FLOOR_REPEAT_INTERVAL_MS, FLOOR_REPORT_INTERVAL_MS};

/// A lane, and the term in which this node leads its group.
type LedLane = (Arc<LaneSink>, u64);

/// What one lane has reported, and what it still has to.
#[derive(Debug, Default)]
pub(super) struct FloorReports {
    /// The term and the repeat interval in which `reported` counts.
    period: Option<(u64, u64)>,
    /// A floor that passes all events that may have been sent.
    needed: u64,
    /// The highest floor that the receiver has confirmed.
    reported: u64,
}

impl FloorReports {
    /// Notes an event before it is sent.
    pub(super) fn sending(&mut self, sequence: u64) {
        self.needed = self.needed.max(sequence.saturating_add(1));
    }

    /// Starts over in a new term or interval. An earlier leader may have sent any event below `next_sequence`.
    pub(super) fn leading(&mut self, term: u64, now_ms: u64, next_sequence: u64) {
        let period = Some((term, now_ms / FLOOR_REPEAT_INTERVAL_MS));
        if self.period != period {
            *self = Self { period, needed: self.needed.max(next_sequence), reported: 0 };
        }
    }

    /// Whether this floor can release a slot. Other traffic raises an idle lane's floor too, which needs no report.
    pub(super) fn is_due(&self, floor: u64) -> bool {
        self.reported < self.needed.min(floor)
    }

    pub(super) fn confirmed(&mut self, floor: u64) {
        self.reported = self.reported.max(floor);
    }
}

impl Forwarder {
    /// Reports the floors of the groups that this node leads, until `stop` is set.
    pub fn report_floors(self: Arc<Self>, mut stop: watch::Receiver<bool>) -> PortFuture<'static, ()> {
        Box::pin(async move {
            loop {
                let round = async {
                    tokio::time::sleep(Duration::from_millis(FLOOR_REPORT_INTERVAL_MS)).await;
                    join_all(self.led_lanes().into_values().map(report_to_region)).await;
                };
                tokio::select! {
                    () = round => {}
                    _ = stop.changed() => return,
                }
            }
        })
    }

    /// Returns the lanes by region, so that a link that is down delays no other link's reports.
    fn led_lanes(&self) -> BTreeMap<String, Vec<LedLane>> {
        let (view, propose) = (self.ports.views.current(), &self.ports.propose);
        let mut groups = propose.led_groups();
        groups.retain(|led| view.has(Feature::Growth) && propose.holds_lease(led.group, led.term));
        let mut regions: BTreeMap<String, Vec<LedLane>> = BTreeMap::new();
        for lane in view.lanes_from(Uid(0)).filter(|lane| lane.target.route == Route::Region) {
            let led = groups.iter().map(|led| (self.lane(lane.uid, led.group).sink, led.term));
            regions.entry(lane.target.arn.region().to_owned()).or_default().extend(led);
        }
        regions
    }
}

/// The next round repeats the reports that fail.
fn report_to_region(lanes: Vec<LedLane>) -> PortFuture<'static, ()> {
    Box::pin(async move {
        for chunk in lanes.chunks(FLOOR_LIMIT_REPORTS) {
            let mut reports = Vec::new();
            for (sink, term) in chunk {
                reports.push(sink.report_floor(*term));
            }
            if join_all(reports).await.iter().any(is_link_down) {
                return;
            }
        }
    })
}

const fn is_link_down(outcome: &Result<(), AttemptOutcome>) -> bool {
    matches!(
        outcome,
        Err(AttemptOutcome::Unreachable { code: DeadLetterCode::Timeout | DeadLetterCode::ConnectionFailure, .. })
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_floor_is_reported_until_it_has_passed_all_that_was_sent() {
        let mut reports = FloorReports::default();
        for (why, sent, (term, now_ms), floor, is_link_up, is_due) in [
            ("a restart", None, (1, 0), 10, true, true),
            ("idle", None, (1, 0), 10, true, false),
            ("the events of other targets", None, (1, 0), 20, true, false),
            ("a pending event", Some(25), (1, 0), 25, true, true),
            ("it is still pending", None, (1, 0), 25, true, false),
            ("it is finished, but the link is down", None, (1, 0), 26, false, true),
            ("the link is back", None, (1, 0), 26, true, true),
            ("idle again", None, (1, 0), 30, true, false),
            ("a new term", None, (2, 0), 30, true, true),
            ("the repeat", None, (2, FLOOR_REPEAT_INTERVAL_MS), 30, true, true),
        ] {
            if let Some(sequence) = sent {
                reports.sending(sequence);
            }
            reports.leading(term, now_ms, floor);
            assert_eq!(reports.is_due(floor), is_due, "{why}");
            if is_due && is_link_up {
                reports.confirmed(floor);
            }
        }
    }
}
