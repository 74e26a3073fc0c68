//! The benchmark's command-line arguments.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use bascule_bench_cluster::events;
use bascule_bench_cluster::run::say;
use bascule_tests::Outcome;

const HELP: &str = "\
./x bench delivery [--only ROWS] [--rounds N] [--seconds S] [--rate N] [--backlog N] [--backlog-rounds N] [--nodes N]
                   [--ack-each] [--evidence FOLDER]
    --only ROWS         run only these rows, separated by commas: webhook, backlog, queue, fan-out, broker, dead-target;
                        `backlog` is the webhook's, and the next three include their own; `fan-out` has ten queues
    --rounds N          interleaved rounds of live load (default 5)
    --events KIND       what both sides get: orders (default, 1 KiB), large-orders (10 KiB) or random (text of 1 KiB)
    --seconds S         length of each measurement of live load (default 3)
    --rate N            events per second while latency is measured (default 500)
    --backlog N         events in a backlog, and a tenth of that for fan-out (default 1000000)
    --backlog-rounds N  interleaved rounds of each backlog (default 1)
    --nodes N           Bascule nodes, 3 or 6 (default 3); NATS always has three
    --ack-each          the NATS consumer acknowledges each message, instead of all up to the last one it has delivered
    --evidence F        the folder for delivery-bench.md, which is not written with --only
";

const ROWS: [&str; 6] = ["webhook", "backlog", "queue", "fan-out", "broker", "dead-target"];

/// The arguments.
#[derive(Debug, Clone)]
pub struct Arguments {
    /// The rows to run. Empty means all.
    only: Vec<String>,
    /// Rounds of live load.
    pub rounds: usize,
    /// The duration of one measurement of live load.
    pub span: Duration,
    /// Events per second while latency is measured.
    pub rate: u32,
    /// Events in a backlog.
    pub backlog: u64,
    /// Rounds of each backlog.
    pub backlog_rounds: usize,
    /// Bascule nodes.
    pub nodes: u32,
    /// Whether the NATS consumer acknowledges each message by itself.
    pub acks_each: bool,
    /// The folder for the report.
    pub evidence: Option<PathBuf>,
}

impl Arguments {
    /// Parses the arguments. Returns `None` after printing the help.
    ///
    /// # Errors
    /// Fails on an unknown or invalid argument.
    pub fn read(mut words: impl Iterator<Item = String>) -> Outcome<Option<Self>> {
        let mut read = Self {
            only: Vec::new(),
            rounds: 5,
            span: Duration::from_secs(3),
            rate: 500,
            backlog: 1_000_000,
            backlog_rounds: 1,
            nodes: 3,
            acks_each: false,
            evidence: None,
        };
        while let Some(word) = words.next() {
            let mut value = || words.next().with_context(|| format!("`{word}` needs a value"));
            match word.as_str() {
                // Cargo passes this flag to every benchmark.
                "--bench" => {}
                "--only" => read.only = value()?.split(',').map(|name| name.trim().to_owned()).collect(),
                "--events" => events::choose(&value()?)?,
                "--rounds" => read.rounds = value()?.parse()?,
                "--seconds" => read.span = Duration::try_from_secs_f64(value()?.parse()?)?,
                "--rate" => read.rate = value()?.parse()?,
                "--backlog" => read.backlog = value()?.parse()?,
                "--backlog-rounds" => read.backlog_rounds = value()?.parse()?,
                "--nodes" => read.nodes = value()?.parse()?,
                "--ack-each" => read.acks_each = true,
                "--evidence" => read.evidence = Some(PathBuf::from(value()?)),
                "--help" | "-h" => {
                    say(HELP)?;
                    return Ok(None);
                }
                other => bail!("`{other}` is not known\n{HELP}"),
            }
        }
        if let Some(name) = read.only.iter().find(|name| !ROWS.contains(&name.as_str())) {
            bail!("there is no row `{name}`\n{HELP}");
        }
        ensure!(matches!(read.nodes, 3 | 6), "`--nodes` must be 3 or 6, not {}", read.nodes);
        ensure!((1..=100_000).contains(&read.rate), "`--rate` must be 1 to 100000, not {}", read.rate);
        ensure!(read.backlog > 0 && !read.span.is_zero(), "`--backlog` and `--seconds` must be more than 0");
        if !read.only.is_empty() {
            read.evidence = None;
        }
        Ok(Some(read))
    }

    /// Whether this row is selected.
    pub fn wants(&self, row: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|named| named == row)
    }
}
