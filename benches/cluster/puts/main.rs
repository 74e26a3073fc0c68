//! Compares three Bascule nodes with three NATS servers on one machine: events are synced on a majority before each
//! acknowledgement, with delivery and TLS enabled.
//!
//! Bascule matches each event against 1,000 rules (one matches), encrypts it, and delivers it to an in-memory log
//! target. NATS neither matches nor encrypts, and has one consumer. Rounds are interleaved. Results are medians and
//! ranges across rounds, with ratios taken within each round. See `./x bench cluster --help` for options.

mod against;
mod arguments;
mod discard;
mod figures;
mod gaps;
mod ours;
mod overload;
mod page;
mod rows;

use std::env;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use bascule_bench_cluster::machine::{self, Traced};
use bascule_bench_cluster::nats::Nats;
use bascule_bench_cluster::run::{Folders, peer_program, said, say};
use bascule_tests::Outcome;
use bascule_tests::binaries::Program;

use crate::arguments::Arguments;
use crate::figures::{Figures, Synced};
use crate::gaps::Fault;
use crate::ours::Ours;
use crate::rows::{ROWS, Sides};

/// The size limit of the NATS stream. Older messages are discarded.
const STREAM_BYTES: i64 = 1 << 30;
/// Warm-up time before measuring.
const WARM_UP: Duration = Duration::from_secs(2);
/// The workloads whose syncs are counted: 128 in flight, 1 in flight, and batches.
const COUNTED: [usize; 8] = [0, 1, 2, 3, 4, 5, 6, 7];

async fn load(arguments: &Arguments, folders: &Folders, peer: Option<&Path>, figures: &mut Figures) -> Outcome {
    say("forming both clusters")?;
    let home = folders.disk.path();
    let ours = Arc::new(Ours::form(&home.join("ours"), &folders.discarded("ours")?, None).await?);
    let nats = match peer {
        Some(program) => Some(Arc::new(Nats::form(&home.join("nats"), program, Some(STREAM_BYTES)).await?)),
        None => None,
    };
    let mut sides = Sides::new(ours, nats).await?;
    if arguments.wants_load() {
        for place in [0, 1] {
            if !ROWS[place].is_of_peer() || peer.is_some() {
                sides.measure(ROWS[place], WARM_UP).await?;
            }
        }
        for nth in 1..=arguments.rounds {
            let load = fs::read_to_string("/proc/loadavg").unwrap_or_default();
            say(&format!("round {nth} of {}, load {}", arguments.rounds, load.trim()))?;
            figures.rounds.push(sides.round(&arguments.only, nth, arguments.span, home).await?);
        }
        // Print the results so far, since the remaining steps are slow.
        page::show(figures)?;
    }
    if arguments.rounds > 0 && arguments.wants(&["overload"]) {
        figures.overload = overload::measure(&sides.ours, arguments).await?;
    }
    let Sides { ours, nats, .. } = sides;
    let (Some(mut ours), mut nats) = (Arc::into_inner(ours), nats.and_then(Arc::into_inner)) else {
        anyhow::bail!("a caller is left");
    };
    if arguments.wants_kills() && arguments.kills > 0 {
        figures.kills = gaps::measure(&mut ours, nats.as_mut(), Fault::Kill, arguments.kills).await?;
    }
    if arguments.wants_pauses() && arguments.pauses > 0 {
        figures.pauses = gaps::measure(&mut ours, nats.as_mut(), Fault::Pause, arguments.pauses).await?;
    }
    ours.cluster.nodes.end()
}

/// Counts syncs on separate clusters. Nothing is timed, because tracing slows them down.
async fn count(arguments: &Arguments, folders: &Folders, peer: Option<&Path>, figures: &mut Figures) -> Outcome {
    say("counting syncs, each side in a cluster under a tracer")?;
    let home = folders.disk.path();
    let traced = Traced::of(&Program::Daemon.find()?, &home.join("traced-ours"))?;
    let Some(traced) = traced else { return say("NO TRACER (strace): SYNCS ARE NOT COUNTED") };
    let binary = Some(traced.program.clone());
    let ours = Arc::new(Ours::form(&home.join("counted-ours"), &folders.discarded("counted")?, binary).await?);
    let mut traces = vec![traced];
    let nats = match peer {
        Some(program) => {
            let traced = Traced::of(program, &home.join("traced-nats"))?.context("the tracer is gone")?;
            let nats = Nats::form(&home.join("counted-nats"), &traced.program, Some(STREAM_BYTES)).await?;
            traces.push(traced);
            Some(Arc::new(nats))
        }
        None => None,
    };
    let mut sides = Sides::new(ours, nats).await?;
    for place in COUNTED {
        let row = ROWS[place];
        if row.is_of_peer() && peer.is_none() {
            continue;
        }
        let trace = &traces[usize::from(row.is_of_peer())];
        let before = trace.count()?;
        let calls = sides.measure(row, arguments.span).await?.calls;
        figures.synced.push(Synced {
            row: row.name,
            syncs: trace.count()? - before,
            events: calls.events,
            took: calls.took,
        });
    }
    match Arc::into_inner(sides.ours) {
        Some(ours) => ours.cluster.nodes.end(),
        None => anyhow::bail!("a caller is left"),
    }
}

async fn run(arguments: &Arguments) -> Outcome {
    let began = Instant::now();
    let folders = Folders::make()?;
    if let Some(other) = &arguments.against {
        return against::compare(arguments, &folders, other).await;
    }
    let peer = peer_program()?;
    let mut figures = Figures::new(machine::commit(), machine::described(), said());
    load(arguments, &folders, peer.as_deref(), &mut figures).await?;
    if arguments.wants_load() && arguments.counts {
        count(arguments, &folders, peer.as_deref(), &mut figures).await?;
    }
    figures.took = began.elapsed();
    page::show(&figures)?;
    if let Some(folder) = &arguments.evidence {
        fs::write(folder.join("cluster-bench.md"), page::text(&figures))?;
    }
    Ok(())
}

fn main() -> Outcome {
    let Some(arguments) = Arguments::read(env::args().skip(1))? else { return Ok(()) };
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(run(&arguments))
}
