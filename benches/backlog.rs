//! Measures memory and restart time of one node with 5 million undelivered events, which need about 10 GiB of disk.
//!
//! `BASCULE_BACKLOG_EVENTS` sets another number.

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_tests::{Outcome, backlog};

const EVENTS: u64 = 5_000_000;
/// The default of `storage.row_memory_mib`.
const ROW_MEMORY_MIB: u32 = 256;
const RESTART_GOAL: Duration = Duration::from_secs(30);

#[tokio::main]
async fn main() -> Outcome {
    let events = std::env::var("BASCULE_BACKLOG_EVENTS").map_or(Ok(EVENTS), |text| text.parse());
    let events = events.context("BASCULE_BACKLOG_EVENTS must be a number")?;
    // Use the build folder, because the temporary folder may be in memory.
    let program = std::env::current_exe()?;
    let near = program.parent().context("the benchmark's path has no folder")?;
    let folder = tempfile::Builder::new().prefix("bench-").tempdir_in(near)?;
    let figures = backlog::run(folder.path(), events, ROW_MEMORY_MIB).await?;
    writeln!(io::stdout(), "{figures}")?;
    ensure!(figures.after_kill.max(figures.restart) < RESTART_GOAL, "a restart took more than {RESTART_GOAL:?}");
    Ok(())
}
