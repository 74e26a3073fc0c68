//! Provides group time from the local clocks, the cluster median and the last stored timestamp.

use std::sync::Arc;

use parking_lot::Mutex;

use bascule_model::ambient::Clock;
use bascule_model::time::{BootMillis, Millis};
use bascule_model::uid::GroupId;
use bascule_statemachine::ports::tables::Tables;
use bascule_statemachine::{control, shard};

use crate::clocks::ClockReading;
use crate::limits::PEER_INFO_TTL_MS;
use crate::timestamp::{Pace, TimeReference, Timestamper};

/// The time sources shared by a node's groups.
pub(crate) struct TimeSources {
    clock: Arc<dyn Clock>,
    tables: Arc<dyn Tables>,
    heard: Mutex<PeerTime>,
}

/// The latest time reference derived from heartbeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PeerTime {
    /// This node has no peers.
    Alone,
    /// A reading of the cluster median.
    Median(ClockReading),
    /// Too few clock readings are available.
    Nothing,
}

impl TimeSources {
    pub(crate) fn new(clock: Arc<dyn Clock>, tables: Arc<dyn Tables>) -> Arc<Self> {
        Arc::new(Self { clock, tables, heard: Mutex::new(PeerTime::Nothing) })
    }

    /// Replaces the time reference.
    pub(crate) fn set_peer_time(&self, heard: PeerTime) {
        *self.heard.lock() = heard;
    }

    /// Wall and boot clock.
    fn now(&self) -> (Millis, BootMillis) {
        (self.clock.wall(), self.clock.boot())
    }

    /// Returns the time reference, advanced to the present.
    fn agreed(&self) -> TimeReference {
        match *self.heard.lock() {
            PeerTime::Alone => TimeReference::Alone,
            PeerTime::Nothing => TimeReference::Unknown,
            PeerTime::Median(reading) => {
                let age_ms = self.clock.boot().since(reading.boot);
                if age_ms > PEER_INFO_TTL_MS {
                    TimeReference::Unknown
                } else {
                    TimeReference::Median(reading.wall.plus(age_ms))
                }
            }
        }
    }

    /// Returns a group's last stored timestamp, or zero if its rows cannot be read. That is safe: the read error stops
    /// the group elsewhere, and apply never lets time go back.
    fn last(&self, group: GroupId) -> Millis {
        let Ok(rows) = self.tables.view(group) else { return Millis(0) };
        if group == GroupId::CONTROL {
            let cluster = control::topology::cluster(&*rows).ok().flatten();
            return Millis(cluster.map_or(0, |cluster| cluster.time_ms));
        }
        Millis(shard::read::meta(&*rows).map_or(0, |meta| meta.time_ms))
    }
}

/// One group's clock, which its leader uses for entry timestamps and deadlines.
pub(crate) struct GroupTime {
    group: GroupId,
    times: Arc<TimeSources>,
    /// The most recently requested term and the timestamp generator.
    stamper: Mutex<(u64, Timestamper)>,
}

impl GroupTime {
    pub(crate) fn new(group: GroupId, times: Arc<TimeSources>) -> Arc<Self> {
        let pace = if group == GroupId::CONTROL { Pace::Half } else { Pace::NearlyFull };
        let stamper = Timestamper::after(times.last(group), times.now().1).with_pace(pace);
        Arc::new(Self { group, times, stamper: Mutex::new((0, stamper)) })
    }

    /// Returns the current timestamp for an entry of `term`.
    pub(crate) fn now(&self, term: u64) -> Millis {
        let (led, stamper) = &mut *self.stamper.lock();
        let (wall, boot) = self.times.now();
        if *led != term {
            *led = term;
            stamper.observe(self.times.last(self.group), boot);
        }
        stamper.stamp(term, wall, boot, self.times.agreed())
    }
}
