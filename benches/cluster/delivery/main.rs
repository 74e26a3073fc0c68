//! Compares Bascule's deliveries to a webhook, a queue and a broker with a consumer of three NATS JetStream servers
//! that feeds the same receiver. Every connection uses TLS.
//!
//! An event counts when it arrives, never when a server reports it as delivered. Rounds are interleaved. Results are
//! medians and ranges across rounds, with ratios taken within each round. See `./x bench delivery --help` for options.
//!
//! To attach a profiler, wait for the line `measuring NAME SIDE` on standard error.

mod arguments;
mod arrivals;
mod broker;
mod consumers;
mod measure;
mod ours;
mod page;
mod peer;
mod poster;
mod receiver;
mod rows;

use std::env;
use std::fs;
use std::io::{self, Write as _};
use std::path::Path;
use std::time::Instant;

use anyhow::bail;
use bascule_bench_cluster::run::{Folders, say};
use bascule_tests::Outcome;
use tokio::runtime::{Builder, Handle};
use tokio::signal::unix::{SignalKind, signal};

use crate::arguments::Arguments;
use crate::rows::Bench;

async fn run(arguments: &Arguments, home: &Path, consumers: &Handle) -> Outcome {
    let began = Instant::now();
    say("forming both clusters")?;
    let mut bench = Bench::set_up(arguments, home, consumers).await?;
    let measured = bench.rounds().await;
    // A run takes long, so show what it has measured even if it failed later.
    io::stdout().write_all(page::tables(&bench.results).as_bytes())?;
    measured?;
    if let Some(folder) = &arguments.evidence {
        fs::write(folder.join("delivery-bench.md"), page::text(arguments, &bench.results, began.elapsed()))?;
    }
    bench.end()
}

/// Turns a signal into an error, so that the servers are stopped and their data is deleted.
async fn run_until_signal(arguments: &Arguments, home: &Path, consumers: &Handle) -> Outcome {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        outcome = run(arguments, home, consumers) => outcome,
        _ = interrupt.recv() => bail!("stopped by SIGINT"),
        _ = terminate.recv() => bail!("stopped by SIGTERM"),
    }
}

fn main() -> Outcome {
    let Some(arguments) = Arguments::read(env::args().skip(1))? else { return Ok(()) };
    let folders = Folders::make()?;
    let consumers = consumers::runtime()?;
    let runtime = Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(run_until_signal(&arguments, folders.disk.path(), consumers.handle()))
}
