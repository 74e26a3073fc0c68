//! Provides group time from the local clocks, the cluster median and the last stored timestamp.

use std::sync::Arc;

use parking_lot::Mutex;

use bascule_model::ambient::Clock;
use bascule_model::time::{BootMillis, Millis};
use bascule_model::uid::GroupId;
use bascule_statemachine::ports::tables::Tables;
use bascule_statemachine::{control, shard};

use crate::clocks::Reading;
use crate::limits::HEARD_LIMIT_MS;
use crate::stamp::{Agreed, Stamper};

/// The time sources shared by a node's groups.
pub(crate) struct Times {
    clock: Arc<dyn Clock>,
    tables: Arc<dyn Tables>,
    heard: Mutex<Heard>,
}

/// The latest time reference derived from heartbeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Heard {
    /// This node has no peers.
    Alone,
    /// A reading of the cluster median.
    Median(Reading),
    /// Too few clock readings are available.
    Nothing,
}

impl Times {
    pub(crate) fn new(clock: Arc<dyn Clock>, tables: Arc<dyn Tables>) -> Arc<Self> {
        Arc::new(Self { clock, tables, heard: Mutex::new(Heard::Nothing) })
    }

    /// Replaces the time reference.
    pub(crate) fn heard(&self, heard: Heard) {
        *self.heard.lock() = heard;
    }

    /// Wall and boot clock.
    fn now(&self) -> (Millis, BootMillis) {
        (self.clock.wall(), self.clock.boot())
    }

    /// Returns the time reference, advanced to the present.
    fn agreed(&self) -> Agreed {
        match *self.heard.lock() {
            Heard::Alone => Agreed::Alone,
            Heard::Nothing => Agreed::Unknown,
            Heard::Median(reading) => {
                let age_ms = self.clock.boot().since(reading.boot);
                if age_ms > HEARD_LIMIT_MS { Agreed::Unknown } else { Agreed::Median(reading.wall.plus(age_ms)) }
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
    times: Arc<Times>,
    /// The most recently requested term and the timestamp generator.
    stamper: Mutex<(u64, Stamper)>,
}

impl GroupTime {
    pub(crate) fn new(group: GroupId, times: Arc<Times>) -> Arc<Self> {
        let stamper = Stamper::after(times.last(group), times.now().1);
        Arc::new(Self { group, times, stamper: Mutex::new((0, stamper)) })
    }

    /// Returns the current timestamp for an entry of `term`.
    pub(crate) fn now(&self, term: u64) -> Millis {
        let (led, stamper) = &mut *self.stamper.lock();
        let (wall, boot) = self.times.now();
        if *led != term {
            *led = term;
            stamper.seen(self.times.last(self.group), boot);
        }
        stamper.stamp(term, wall, boot, self.times.agreed())
    }
}
