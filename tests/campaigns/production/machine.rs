//! Measures the machine during a turn, so that a report can tell a slow disk or a busy host from a slow daemon.
//!
//! Some virtual machines stall their disk for 100 ms at a time while they return freed memory to their host.
//! These figures excuse no turn, because the nodes themselves may be what slows the machine.

use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::time::Duration;
use std::{fmt, fs};

use anyhow::Context as _;
use bascule_tests::Outcome;
use bascule_tests::chance::now_ms;
use tokio::task::{JoinHandle, spawn_blocking};

const SYNC_PAUSE: Duration = Duration::from_millis(20);
/// The machine has stalled if one pause and one sync of a block take longer than this together.
const STALL_MS: u64 = 40;

/// How the machine behaved.
#[derive(Debug, Default)]
pub struct MachineLoad {
    /// The times in which a thread outside the nodes could not run, or not sync to their disk.
    pub stalls_ms: Vec<Range<u64>>,
    /// The share of the time in which the processors worked.
    pub busy_percent: u64,
    /// The share in which the host of a virtual machine ran something else.
    pub steal_percent: u64,
}

impl MachineLoad {
    /// `before` and `after` are the contents of `/proc/stat`.
    fn of(stalls_ms: Vec<Range<u64>>, [before, after]: [&str; 2]) -> Option<Self> {
        let ticks = |text: &str| Vec::from_iter(text.split_whitespace().skip(1).map_while(|it| it.parse::<u64>().ok()));
        let spent: Vec<u64> =
            ticks(after).iter().zip(ticks(before)).map(|(to, from)| to.saturating_sub(from)).collect();
        let [user, nice, system, idle, io_wait, irq, soft_irq, steal] = *spent.first_chunk()?;
        let busy = user + nice + system + irq + soft_irq;
        let percent = |part: u64| 100 * part / (busy + idle + io_wait + steal).max(1);
        Some(Self { stalls_ms, busy_percent: percent(busy), steal_percent: percent(steal) })
    }
}

impl fmt::Display for MachineLoad {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stalled_ms: u64 = self.stalls_ms.iter().map(|it| it.end - it.start).sum();
        write!(out, "stalled {stalled_ms} ms, CPU {}%, steal {}%", self.busy_percent, self.steal_percent)
    }
}

/// A running measurement, which also ends when it is dropped.
pub struct MachineProbe {
    running: SyncSender<()>,
    result: JoinHandle<Outcome<MachineLoad>>,
}

impl MachineProbe {
    /// Starts to measure.
    pub fn start() -> Self {
        let (running, stopped) = mpsc::sync_channel(0);
        let result = spawn_blocking(move || {
            let (file, before, mut stalls) = (tempfile::tempfile()?, fs::read_to_string("/proc/stat")?, Vec::new());
            let mut began_ms = now_ms();
            while stopped.recv_timeout(SYNC_PAUSE) == Err(RecvTimeoutError::Timeout) {
                file.write_all_at(&[1; 4_096], 0)?;
                file.sync_data()?;
                let ended_ms = now_ms();
                stalls.extend((ended_ms > began_ms + STALL_MS).then_some(began_ms..ended_ms));
                began_ms = ended_ms;
            }
            MachineLoad::of(stalls, [&before, &fs::read_to_string("/proc/stat")?]).context("cannot parse `/proc/stat`")
        });
        Self { running, result }
    }

    /// Returns the figures since the start.
    pub async fn stop(self) -> Outcome<MachineLoad> {
        drop(self.running);
        self.result.await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_ticks_of_the_turn_count() {
        let before = "cpu  900 0 0 10 0 0 0 500 0 0\ncpu0 1";
        let load = MachineLoad::of(vec![0..50, 900..1_000], [before, "cpu  940 0 20 130 10 0 0 510 0 0\ncpu0 2"]);
        assert_eq!(load.unwrap().to_string(), "stalled 150 ms, CPU 30%, steal 5%");
        assert!(MachineLoad::of(Vec::new(), [before, "cpu 1"]).is_none());
    }
}
