//! Publishes the status of links and acceptances as metrics. Only the control leader has values.

use std::collections::BTreeMap;
use std::sync::Arc;

use opentelemetry::metrics::Meter;
use parking_lot::Mutex;

use bascule_api::v1::{RegionLinkHealth, RegionLinkStatus};

use crate::contacts::labels;
use crate::monitor::Key;

/// Reads a gauge's value, if it is known.
type Read = fn(&RegionLinkStatus) -> Option<u64>;

const GAUGES: [(&str, &str, Read); 3] = [
    (
        "bascule_region_link_up",
        "1 if two regions reach and trust each other, by `peer_region` and `side`: `link` at the sender, `acceptance` \
         at the receiver. Absent while the status is unknown. Only the control leader reports it.",
        |status| {
            (status.health() != RegionLinkHealth::Unknown).then(|| u64::from(status.health() == RegionLinkHealth::Up))
        },
    ),
    (
        "bascule_region_link_pending_events",
        "Events that wait at the sender, by `peer_region` and `side`. The receiver shows the last number that it was \
         told. Only the control leader reports it.",
        |status| Some(status.pending_events),
    ),
    (
        "bascule_region_link_lag_seconds",
        "Age of the oldest event that waits at the sender, by `peer_region` and `side`. Only the control leader \
         reports it.",
        |status| status.lag.map(|lag| lag.seconds.unsigned_abs()),
    ),
];

/// The latest status of each link and acceptance.
pub(crate) struct Gauges(Arc<Mutex<BTreeMap<Key, RegionLinkStatus>>>);

impl Gauges {
    pub(crate) fn register(meter: &Meter) -> Self {
        let gauges = Self(Arc::default());
        for (name, description, read) in GAUGES {
            let latest = Arc::clone(&gauges.0);
            let gauge = meter.u64_observable_gauge(name).with_description(description).with_callback(move |observer| {
                for ((side, region), status) in latest.lock().iter() {
                    if let Some(value) = read(status) {
                        observer.observe(value, &labels(*side, region));
                    }
                }
            });
            gauge.build();
        }
        gauges
    }

    pub(crate) fn set(&self, key: Key, status: RegionLinkStatus) {
        self.0.lock().insert(key, status);
    }

    pub(crate) fn retain(&self, keep: impl Fn(&Key) -> bool) {
        self.0.lock().retain(|key, _| keep(key));
    }
}
