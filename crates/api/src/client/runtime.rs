//! The client's access to the application's Tokio runtime and the system: background tasks, time and randomness.

use std::fs::File;
use std::io::{self, Read as _};
use std::time::{Duration, UNIX_EPOCH};

use bascule_model::ambient::{Clock, Entropy, NoEntropy};
use bascule_model::time::{BootMillis, Millis};
use futures_util::future::BoxFuture;
use tokio::task::JoinHandle;
use tokio::time::Instant;

pub(super) const RANDOM_DEVICE: &str = "/dev/urandom";

pub(super) fn spawn(work: BoxFuture<'static, ()>) -> JoinHandle<()> {
    tokio::spawn(work)
}

pub(super) async fn sleep_ms(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

/// The system's randomness. The device stays open, because each put reads from it.
pub(super) struct SystemEntropy(File);

impl SystemEntropy {
    pub(super) fn open() -> io::Result<Self> {
        File::open(RANDOM_DEVICE).map(Self)
    }
}

impl Entropy for SystemEntropy {
    fn fill(&self, buffer: &mut [u8]) -> Result<(), NoEntropy> {
        (&self.0).read_exact(buffer).map_err(|_| NoEntropy)
    }
}

/// Measures the time since its creation.
#[derive(Debug, Clone, Copy)]
pub(super) struct Stopwatch(Instant);

impl Stopwatch {
    pub(super) fn start() -> Self {
        Self(Instant::now())
    }

    pub(super) fn ms(self) -> u64 {
        u64::try_from(self.0.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

impl Clock for Stopwatch {
    fn wall(&self) -> Millis {
        Millis(u64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()).unwrap_or(u64::MAX))
    }

    fn boot(&self) -> BootMillis {
        BootMillis(self.ms())
    }
}
