//! Builds a backlog for a denied target on one node, restarts the node, delivers the backlog, and measures each step.

use std::fmt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use bascule_api::v1::Target;

use crate::Outcome;
use crate::client::{Client, target};
use crate::daemon::{Daemon, Options};
use crate::ledger::PutStatus;
use crate::producers::{ProducerPlan, Producers};

const CALLERS: usize = 20;
const BATCH_EVENTS: usize = 10;
/// Makes an event with its envelope about 1 KiB long.
const FILLER_BYTES: usize = 800;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);
/// How long puts or deliveries may make no progress.
const STALL_LIMIT: Duration = Duration::from_secs(120);
const TRUST: &str = r#"{"Version":"2012-10-17","Statement":[
    {"Effect":"Allow","Principal":{"Service":"events.amazonaws.com"},"Action":"sts:AssumeRole"}]}"#;
const MIB: f64 = 1_048_576.0;

/// The measurements of one run. Memory is sampled five times a second.
#[derive(Debug, Default)]
pub struct BacklogFigures {
    /// The size of the backlog.
    pub events: u64,
    /// The time to put it.
    pub put: Duration,
    /// The time from a start after SIGKILL until the node reports the backlog.
    pub after_kill: Duration,
    /// The same for a stop with SIGTERM and a start, together.
    pub restart: Duration,
    /// The time to deliver the backlog.
    pub delivery: Duration,
    /// The most memory used for rows, in MiB.
    pub rows_mib: f64,
    /// The most resident memory of the process, in MiB.
    pub resident_mib: f64,
}

impl fmt::Display for BacklogFigures {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { events, put, after_kill, restart, delivery, rows_mib, resident_mib } = self;
        writeln!(out, "{events} events of 1 KiB: put in {put:.1?}, delivered in {delivery:.1?}")?;
        writeln!(out, "most memory: {rows_mib:.1} MiB for rows, {resident_mib:.0} MiB resident")?;
        write!(out, "start after SIGKILL: {after_kill:.1?}; stop and start: {restart:.1?}")
    }
}

impl BacklogFigures {
    async fn sample(&mut self, daemon: &Daemon) -> Outcome {
        let used = *daemon.metrics()?.get("bascule_storage_row_memory_bytes").context("no metric of row memory")?;
        self.rows_mib = self.rows_mib.max(used / MIB);
        self.resident_mib = self.resident_mib.max(daemon.rss_bytes()? as f64 / MIB);
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        Ok(())
    }

    async fn fill(&mut self, daemon: &Daemon) -> Outcome {
        let (began, calls) = (Instant::now(), Some(self.events as usize / CALLERS / BATCH_EVENTS));
        let plan = ProducerPlan::retrying(CALLERS, Duration::ZERO, "backlog");
        let plan = ProducerPlan { batch: BATCH_EVENTS, calls, padding_bytes: FILLER_BYTES, ..plan };
        let (producers, mut progress) = (Producers::start([daemon.context()?], plan), (0, began));
        while progress.0 < self.events {
            self.sample(daemon).await?;
            if producers.acknowledged() > progress.0 {
                progress = (producers.acknowledged(), Instant::now());
            }
            if progress.1.elapsed() > STALL_LIMIT {
                let failed =
                    producers.stop().await?.into_iter().find(|put| !matches!(put.fate, PutStatus::Acknowledged(_)));
                bail!("only {} events were put: {failed:?}", progress.0);
            }
        }
        self.put = began.elapsed();
        Ok(())
    }

    /// Removes the target's role, which allows delivery, and waits until every event is delivered.
    async fn deliver(&mut self, daemon: &Daemon, client: &Client) -> Outcome {
        put_target(client, String::new()).await?;
        let (began, mut progress) = (Instant::now(), (0, Instant::now()));
        loop {
            for _ in 0..10 {
                self.sample(daemon).await?;
            }
            let counts = client.counts("", "backlog", "backlog").await?;
            if counts.pending == 0 {
                ensure!(counts.delivered == self.events, "{} events were put: {counts:?}", self.events);
                self.delivery = began.elapsed();
                return Ok(());
            }
            if counts.delivered > progress.0 {
                progress = (counts.delivered, Instant::now());
            }
            ensure!(progress.1.elapsed() < STALL_LIMIT, "delivery makes no progress: {counts:?}");
        }
    }
}

async fn put_target(client: &Client, role_arn: String) -> Outcome {
    let log = target("backlog", "arn:aws:logs:us-east-1:000000000000:log-group:backlog");
    let log = Target { role_arn, input_path: Some("$.id".to_owned()), ..log };
    client.targets("", "backlog", vec![log]).await.map(drop)
}

/// Connects, and asks every shard group for its part of the backlog.
async fn reconnect(daemon: &Daemon) -> Outcome<Client> {
    let client = Client::operator(daemon).await?;
    ensure!(client.counts("", "backlog", "backlog").await?.pending > 0, "the backlog is gone");
    Ok(client)
}

/// Runs a node with twelve shard groups in `folder`. The number of `events` is rounded up to a multiple of 200.
///
/// # Errors
/// Fails if the rows use more than `row_memory_mib`, an event is not delivered, or a call fails.
pub async fn run(folder: &Path, events: u64, row_memory_mib: u32) -> Outcome<BacklogFigures> {
    let options = Options::default()
        .home(&folder.join("home"))
        .set("log.level=warn")
        .set("node.groups=12")
        .set("limits.principal_calls_per_second=1000000")
        .set("limits.bus_events_per_second=10000000")
        .set(&format!("storage.row_memory_mib={row_memory_mib}"))
        .set(&format!("delivery.log_folder={}", folder.join("delivered").display()));
    let mut daemon = Daemon::start(&options)?;
    let client = Client::operator(&daemon).await?;
    client.rule("", "backlog", r#"{"source":["backlog"]}"#).await?;
    put_target(&client, client.role("without-permissions", TRUST, "").await?).await?;
    let events = events.next_multiple_of((CALLERS * BATCH_EVENTS) as u64);
    let mut figures = BacklogFigures { events, ..BacklogFigures::default() };
    figures.fill(&daemon).await?;
    daemon.kill9()?;
    let began = Instant::now();
    daemon.start_again()?;
    reconnect(&daemon).await?;
    figures.after_kill = began.elapsed();
    figures.sample(&daemon).await?;
    let began = Instant::now();
    daemon.restart()?;
    let client = reconnect(&daemon).await?;
    figures.restart = began.elapsed();
    figures.deliver(&daemon, &client).await.with_context(|| figures.to_string())?;
    ensure!(figures.rows_mib <= f64::from(row_memory_mib), "the limit is {row_memory_mib} MiB: {figures}");
    daemon.end()?;
    Ok(figures)
}
