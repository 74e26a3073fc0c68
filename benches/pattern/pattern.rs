//! Benchmarks matching with 1 to 1,000,000 rules, compared with the crate `quamina`, sonic-rs and a bare structural
//! scan.
//!
//! Events and rules come from fixed seeds; most resemble the parcels in event-ruler's benchmarks. All implementations
//! run warm, in one process and in interleaved rounds. Results are medians and ranges of thread CPU time. Matches must
//! agree wherever both matchers accept the rules. `BASCULE_BENCH_ROUNDS` and `BASCULE_BENCH_RULES_MAX` shorten the run.
//! `BASCULE_BENCH_CASES` selects cases by name, separated by commas, and leaves out the hostile events.
//! For profiling, set `BASCULE_BENCH_PROFILE` to a case name to run only our matcher on it, `BASCULE_BENCH_ROUNDS`
//! times (default 500).

mod bare;
mod cases;
mod goals;
mod kernels;
mod others;
mod parcels;
mod ruler;
mod sets;
mod worst;

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use bascule_pattern::matcher::Scratch;

use crate::cases::{Case, SIDES};
use crate::goals::{Figures, Spread};

const EVENTS: usize = 4_000;
/// The default number of rounds when profiling.
const PROFILED_ROUNDS: usize = 500;

fn setting(name: &str, default: usize) -> usize {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

fn cases(scratch: &mut Scratch, only: Option<&str>) -> Result<Vec<Case>> {
    let most = setting("BASCULE_BENCH_RULES_MAX", 1_000_000);
    let parcels = parcels::parcels(EVENTS);
    let events: Arc<[String]> = parcels.iter().map(|parcel| parcel.line.clone()).collect();
    let mut sets = sets::of_one_operator(&parcels);
    let [partial, all] = sets::of_all_operators(&parcels);
    sets.extend([("partial combo", partial), ("combo", all), ("last field", sets::last_field())]);
    let mut cases = Vec::new();
    let mut add = |name: &str, rules: &dyn Fn() -> Vec<String>, events: &Arc<[String]>| {
        if only.is_none_or(|only| only.split(',').any(|only| only == name)) {
            cases.push(Case::new(name, &rules(), events, scratch)?);
        }
        anyhow::Ok(())
    };
    for (name, rules) in &sets {
        add(name, &|| rules.clone(), &events)?;
    }
    for (name, rules) in &ruler::sets()? {
        add(name, &|| rules.clone(), &events)?;
    }
    add("small", &others::about_orders, &others::small(EVENTS).into())?;
    add("trails", &others::about_trails, &others::trails(EVENTS).into())?;
    for count in [1, 10_000, 100_000, 1_000_000].into_iter().filter(|count| *count <= most) {
        add(&format!("exact {count}"), &|| parcels::exact(&parcels, count), &events)?;
    }
    for count in [10, 1_000, 100_000].into_iter().filter(|count| *count <= most) {
        add(&format!("mixed {count}"), &|| parcels::mixed(&parcels, count), &events)?;
    }
    if most >= 10_000 {
        add("wild 10000", &|| parcels::wild(10_000), &events)?;
    }
    Ok(cases)
}

fn main() -> Result<()> {
    ensure!(bare::is_possible(), "the bare scan needs AVX2");
    let rounds = setting("BASCULE_BENCH_ROUNDS", 7);
    let mut scratch = Scratch::default();
    if let Ok(name) = std::env::var("BASCULE_BENCH_PROFILE") {
        let mut cases = cases(&mut scratch, Some(&name))?;
        let case = cases.first_mut().with_context(|| format!("there is no case `{name}`"))?;
        (0..setting("BASCULE_BENCH_ROUNDS", PROFILED_ROUNDS)).for_each(|_| case.alone(&mut scratch));
        return Ok(());
    }
    let only = std::env::var("BASCULE_BENCH_CASES").ok();
    let mut cases = cases(&mut scratch, only.as_deref())?;
    let mut worst = Vec::new();
    let mut kernels: Vec<Scratch> = Scratch::for_each_kernel().collect();
    for _ in 0..rounds {
        cases.iter_mut().for_each(|case| case.round(&mut kernels));
        if only.is_none() {
            worst.push(worst::round(&mut scratch)?);
        }
    }
    let most = Spread::of(worst.iter().map(|round| round.iter().map(|(_, figure)| *figure).fold(0.0, f64::max)));
    let changes = cases.iter().find(|case| case.name == "mixed 100000").map(changes);
    let mut out = io::stdout().lock();
    writeln!(out, "Processor: {}. Selected kernel: {}.", kernels::processor(), scratch.kernel())?;
    writeln!(out, "{rounds} rounds: median (range)\n\n{}", Figures::table(&cases, most, changes))?;
    writeln!(
        out,
        "(*) event-ruler is not here: its time is sonic-rs' of this run by the factor recorded between the two.\n"
    )?;
    writeln!(out, "| ns an event | bytes | ours | quamina | sonic-rs | bare scan | matches an event |")?;
    writeln!(out, "|---|---|---|---|---|---|---|")?;
    for case in &cases {
        write!(out, "| {} | {} |", case.name, case.bytes())?;
        for side in SIDES {
            match Spread::of(case.times[side as usize].iter().copied()) {
                Some(Spread { median, least, most }) => write!(out, " {median:.0} ({least:.0}–{most:.0}) |")?,
                None => write!(out, " |")?,
            }
        }
        let matched = case.matched as f64 / EVENTS as f64;
        match case.peer_matched.filter(|peer| *peer != case.matched) {
            Some(peer) => writeln!(out, " {matched:.3}; quamina {:.3} |", peer as f64 / EVENTS as f64)?,
            None => writeln!(out, " {matched:.3} |")?,
        }
    }
    kernels::write_table(&mut out, &cases, &kernels)?;
    writeln!(out, "\n| hostile event | ns a byte by a usual event's |\n|---|---|")?;
    for (at, (name, _)) in worst.first().into_iter().flatten().enumerate() {
        let Some(Spread { median, least, most }) = Spread::of(worst.iter().map(|round| round[at].1)) else { continue };
        writeln!(out, "| {name} | {median:.1} ({least:.1}–{most:.1}) |")?;
    }
    Ok(())
}

/// Adds and removes a rule 2,000 times. Returns the 99th percentile of each in microseconds.
fn changes(case: &Case) -> [f64; 2] {
    let mut matcher = case.matcher.clone();
    let (mut added, mut removed) = (Vec::new(), Vec::new());
    for number in 0..2_000_u32 {
        let pattern = Arc::clone(&case.patterns[number as usize % case.rules]);
        let (before, began) = (matcher.clone(), Instant::now());
        matcher.change([], [(2_000_000 + number, pattern)]);
        added.push(began.elapsed().as_nanos() as f64 / 1_000.0);
        drop(before);
        let (before, began) = (matcher.clone(), Instant::now());
        matcher.change([number], []);
        removed.push(began.elapsed().as_nanos() as f64 / 1_000.0);
        drop(before);
    }
    [added, removed].map(|mut times| {
        times.sort_by(f64::total_cmp);
        times[times.len() * 99 / 100]
    })
}
