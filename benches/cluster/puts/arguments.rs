//! The benchmark's command-line arguments.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, bail};
use bascule_bench_cluster::events;
use bascule_bench_cluster::run::say;
use bascule_tests::Outcome;

const HELP: &str = "\
./x bench cluster [--rounds N] [--only NAMES] [--seconds S] [--kills N] [--pauses N] [--no-counts] [--evidence FOLDER]
./x bench cluster --against PROGRAM [--rounds N] [--only NAMES] [--seconds S]
    --against P     compare the rates with those of another basculed, given by its full path, instead of NATS
    --rounds N      interleaved rounds (default 5)
    --only NAMES    run only these benchmarks, separated by commas:
                    throughput, batches, latency, unmatched, overload, failover-puts, failover-control,
                    paused-leader
    --events KIND   what both sides get: orders (default, 1 KiB), large-orders (10 KiB) or random (text of 1 KiB)
    --seconds S     length of each measurement (default 3)
    --kills N       leaders to kill on each side for failover-puts and failover-control (default 20)
    --pauses N      leaders to pause for paused-leader (default 10)
    --no-counts     do not count syncs
    --evidence F    the folder for cluster-bench.md, which is not written with --only
";

/// Each benchmark's name, and its former id. `--only` accepts both, so that existing scripts keep working.
const BENCHMARKS: [(&str, &str); 8] = [
    ("throughput", "PD1"),
    ("batches", "PD2"),
    ("latency", "PD3"),
    ("unmatched", "PD5"),
    ("failover-puts", "PD7a"),
    ("failover-control", "PD7b"),
    ("paused-leader", "PD8"),
    ("overload", "PD12"),
];

/// Returns the name of the benchmark that `word` selects. A typo is refused, because the run would measure nothing.
fn benchmark_name(word: &str) -> Outcome<String> {
    for (name, id) in BENCHMARKS {
        if word == name || word == id {
            return Ok(name.to_owned());
        }
    }
    bail!("there is no benchmark `{word}`\n{HELP}")
}

/// The arguments.
#[derive(Debug, Clone)]
pub struct Arguments {
    /// Rounds of load.
    pub rounds: usize,
    /// The names of the benchmarks to run. Empty means all.
    pub only: Vec<String>,
    /// The duration of one measurement.
    pub span: Duration,
    /// The number of leader kills.
    pub kills: usize,
    /// The number of leader pauses.
    pub pauses: usize,
    /// Whether syncs are counted.
    pub counts: bool,
    /// The output path for the report.
    pub evidence: Option<PathBuf>,
    /// Another build of the daemon to compare with.
    pub against: Option<PathBuf>,
}

impl Arguments {
    /// Parses the arguments. Returns `None` after printing the help.
    ///
    /// # Errors
    /// Fails on an unknown or invalid argument.
    pub fn read(mut words: impl Iterator<Item = String>) -> Outcome<Option<Self>> {
        let (only, span, evidence) = (Vec::new(), Duration::from_secs(3), None);
        let mut read = Self { rounds: 5, only, span, kills: 20, pauses: 10, counts: true, evidence, against: None };
        while let Some(word) = words.next() {
            let mut value = || words.next().with_context(|| format!("`{word}` needs a value"));
            match word.as_str() {
                // Cargo passes this flag to every benchmark.
                "--bench" => {}
                "--events" => events::choose(&value()?)?,
                "--rounds" => read.rounds = value()?.parse()?,
                "--seconds" => read.span = Duration::from_secs_f64(value()?.parse()?),
                "--kills" => read.kills = value()?.parse()?,
                "--pauses" => read.pauses = value()?.parse()?,
                "--only" => {
                    read.only.clear();
                    for name in value()?.split(',') {
                        read.only.push(benchmark_name(name.trim())?);
                    }
                }
                "--no-counts" => read.counts = false,
                "--evidence" => read.evidence = Some(PathBuf::from(value()?)),
                "--against" => read.against = Some(PathBuf::from(value()?)),
                "--help" | "-h" => {
                    say(HELP)?;
                    return Ok(None);
                }
                other => bail!("`{other}` is not known\n{HELP}"),
            }
        }
        if !read.only.is_empty() {
            read.evidence = None;
        }
        Ok(Some(read))
    }

    /// Whether one of these benchmarks is selected.
    pub fn wants(&self, goals: &[&str]) -> bool {
        self.only.is_empty() || goals.iter().any(|goal| self.only.iter().any(|named| named == goal))
    }

    /// Whether any load measurement is selected.
    pub fn wants_load(&self) -> bool {
        self.rounds > 0 && self.wants(&["throughput", "batches", "latency", "unmatched"])
    }

    /// Whether leaders are to be killed.
    pub fn wants_kills(&self) -> bool {
        self.wants(&["failover-puts", "failover-control"])
    }

    /// Whether leaders are to be paused.
    pub fn wants_pauses(&self) -> bool {
        self.wants(&["paused-leader"])
    }
}
