//! This machine's time, for arguments such as `--from 1h`.

use std::sync::LazyLock;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use bascule_model::ambient::Clock;
use bascule_model::time::{BootMillis, Millis};

/// Returns the present time.
pub fn now() -> Millis {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Millis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Returns a time that never goes back, for measuring how long something takes.
pub(crate) fn steady() -> BootMillis {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    BootMillis(u64::try_from(START.elapsed().as_millis()).unwrap_or(u64::MAX))
}

/// This machine's clock, for libraries that take one.
pub(crate) struct SystemClock;

impl Clock for SystemClock {
    fn wall(&self) -> Millis {
        now()
    }

    fn boot(&self) -> BootMillis {
        steady()
    }
}
