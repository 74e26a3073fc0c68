//! Reports what an event of 1 KiB costs three nodes, in figures that vary less than rates do.
//!
//! The events go to a file, or with `--webhook` to an HTTPS receiver. `--stages` adds the processor time by stage, for
//! which it needs `perf`. Set `BASCULE_BENCH_BESIDE` to another `basculed`, such as an older build, to measure both in turn.
//! `--sparse` also measures 1,000 targets that each get few events, and of which ten are down.

use std::env;
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::costs::{BATCH, Costs, Destination, Workload};

mod stages;

const ROUNDS: usize = 5;
const PRODUCERS: u64 = 8;
const CALLS: u64 = 1_000;
const EVENTS: f64 = (PRODUCERS * CALLS * BATCH) as f64;
const IDLE: Duration = Duration::from_secs(3);

/// A round's costs with events, and without.
struct Round {
    busy: Costs,
    idle: Costs,
}

type Figure = fn(&Round) -> f64;

const FIGURES: [(&str, Figure); 10] = [
    ("µs per event, all nodes", |it| it.busy.total(|node| node.micros) / EVENTS),
    ("µs per event, the leader", |it| it.busy.nodes[0].micros / EVENTS),
    ("µs per event, a follower", |it| (it.busy.nodes[1].micros + it.busy.nodes[2].micros) / 2.0 / EVENTS),
    ("allocations per event, all nodes", |it| it.busy.total(|node| node.allocations) / EVENTS),
    ("allocations per event, the leader", |it| it.busy.nodes[0].allocations / EVENTS),
    ("bytes per event in the Raft logs", |it| it.busy.total(|node| node.log_bytes) / EVENTS),
    ("events per Raft entry", |it| EVENTS / it.busy.nodes[0].entries),
    ("µs per Raft entry, all nodes", |it| it.busy.total(|node| node.micros) / it.busy.nodes[0].entries),
    ("events per second", |it| EVENTS / it.busy.seconds),
    ("µs per second without events", |it| it.idle.total(|node| node.micros) / it.idle.seconds),
];

/// Formats the median and the range.
fn summary(rounds: &[Round], figure: Figure) -> String {
    let mut all: Vec<f64> = rounds.iter().map(figure).filter(|it| it.is_finite()).collect();
    all.sort_by(f64::total_cmp);
    match all[..] {
        [least, .., most] => format!("{:.1} ({least:.1}–{most:.1})", all[all.len() / 2]),
        _ => "not known".to_owned(),
    }
}

#[tokio::main]
async fn main() -> Outcome {
    let has_flag = |flag: &str| env::args().any(|word| word == flag);
    let destination = if has_flag("--webhook") { Destination::Webhook } else { Destination::File };
    let mut builds = vec![("this build", Workload::form(None, destination).await?, Vec::new())];
    if let Some(other) = env::var_os("BASCULE_BENCH_BESIDE") {
        builds.push(("the other", Workload::form(Some(PathBuf::from(other)), destination).await?, Vec::new()));
    }
    if has_flag("--sparse") {
        builds.push(("1,000 targets", Workload::form(None, Destination::SparseTargets).await?, Vec::new()));
    }
    for number in 0..=ROUNDS {
        writeln!(io::stderr(), "round {number} of {ROUNDS}")?;
        for (name, workload, rounds) in &mut builds {
            let round = Round { busy: workload.run(PRODUCERS, CALLS).await?, idle: workload.idle(IDLE).await? };
            ensure!(workload.has_same_leader().await?, "{name} got another leader; measure on an idle machine");
            // Round 0 fills the caches.
            rounds.extend((number > 0).then_some(round));
        }
    }
    let mut out = io::stdout();
    let names: String = builds.iter().map(|(name, ..)| format!("{name:<30}")).collect();
    writeln!(out, "{:<36}{}", "median (range)", names.trim_end())?;
    for (what, figure) in FIGURES {
        let cells: String = builds.iter().map(|(.., rounds)| format!("{:<30}", summary(rounds, figure))).collect();
        writeln!(out, "{what:<36}{}", cells.trim_end())?;
    }
    for (name, workload, _) in builds {
        if has_flag("--stages") {
            let recording = stages::Recording::start(&workload.pids()?)?;
            let micros = workload.run(PRODUCERS, CALLS).await?.total(|node| node.micros) / EVENTS;
            writeln!(out, "\nµs per event of {name}, all nodes")?;
            for (stage, share) in recording.finish()? {
                writeln!(out, "{stage:<36}{:>6.1}", share * micros)?;
            }
        }
        workload.end()?;
    }
    Ok(())
}
