//! Simulated time: one global paused clock, and per-node clocks derived from it.

use parking_lot::Mutex;
use std::sync::Arc;

use bascule_model::ambient::Clock;
use bascule_model::time::{BootMillis, Millis};

/// Milliseconds since the Unix epoch at which every simulation begins.
const EPOCH_MS: u64 = 1_700_000_000_000;

/// Tokio's virtual time.
#[derive(Clone, Copy)]
pub(crate) struct Time(tokio::time::Instant);

impl Time {
    pub(crate) fn begin() -> Self {
        Self(tokio::time::Instant::now())
    }

    /// Milliseconds since the simulation began.
    pub(crate) fn ms(self) -> u64 {
        u64::try_from(self.0.elapsed().as_millis()).unwrap()
    }
}

/// One node's clocks, shared by clones. The wall clock may jump and drift; the boot clock is exact.
#[derive(Clone)]
pub(crate) struct NodeClock {
    time: Time,
    /// The wall clock's offset in milliseconds and its drift in parts per million.
    wall: Arc<Mutex<(i64, i64)>>,
}

impl NodeClock {
    pub(crate) fn new(time: Time, off_ms: i64, fast_ppm: i64) -> Self {
        Self { time, wall: Arc::new(Mutex::new((off_ms, fast_ppm))) }
    }

    pub(crate) fn set_off(&self, off_ms: i64) {
        self.wall.lock().0 = off_ms;
    }
}

impl Clock for NodeClock {
    fn wall(&self) -> Millis {
        let (off_ms, fast_ppm) = *self.wall.lock();
        let elapsed = i64::try_from(self.time.ms()).unwrap();
        let now = i64::try_from(EPOCH_MS).unwrap() + elapsed + elapsed * fast_ppm / 1_000_000 + off_ms;
        Millis(u64::try_from(now).unwrap_or_default())
    }

    fn boot(&self) -> BootMillis {
        BootMillis(1_000_000 + self.time.ms())
    }
}

/// A frozen clock for the log sync thread, so that results do not depend on thread scheduling.
pub(crate) struct SyncThreadClock;

impl Clock for SyncThreadClock {
    fn wall(&self) -> Millis {
        Millis(EPOCH_MS)
    }

    fn boot(&self) -> BootMillis {
        BootMillis(1)
    }
}
