//! The Bascule side of the benchmark: three nodes, their rules, a discarding target, and clients.

use std::fs::{self, File, OpenOptions};
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::UpdateQuotasRequest;
use bascule_api::client::endpoints::Endpoints;
use bascule_api::client::publisher::Publisher;
use bascule_api::v1::PutEventsRequestEntry;
use bascule_tests::Outcome;
use bascule_tests::chance::SystemAmbient;
use bascule_tests::client::{Client, entry, target};
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan, Ways};
use tokio::task::JoinSet;

/// The number of rules on the bus. An event matches at most one.
pub const RULES: u64 = 1_000;
/// The approximate size of an event, including its envelope.
pub const EVENT_BYTES: usize = 1_024;
/// The size of an event without its padding.
const BESIDE_BYTES: usize = 250;
/// Nodes, each in a zone of its own.
pub const NODES: u32 = 3;
/// Shard groups: the default of a cluster.
const GROUPS: u32 = 12;
/// The total number of client connections, across all nodes.
pub const CONNECTIONS: usize = 6;
/// The number of rules created concurrently.
const MAKERS: usize = 8;

/// Whether the events match a rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wanted {
    /// Exactly one rule matches.
    ByOne,
    /// No rule matches.
    ByNone,
}

/// The cluster.
pub struct Ours {
    /// The daemons.
    pub nodes: Nodes,
    clients: Vec<Client>,
    publishers: Vec<Publisher>,
    /// The publishers' background tasks.
    _couriers: JoinSet<()>,
    next: AtomicU64,
    discarded: PathBuf,
    filler: String,
}

impl Ours {
    /// Forms the cluster in `home`. Deliveries are written to the in-memory folder `discarded`.
    ///
    /// # Errors
    /// Fails if a daemon does not start or a call is rejected.
    pub async fn form(home: &Path, discarded: &Path, binary: Option<PathBuf>) -> Outcome<Self> {
        fs::create_dir_all(home)?;
        let plan =
            Plan { groups: GROUPS, home: Some(home.to_owned()), binary, ways: Ways::Straight, ..Plan::zones(NODES) };
        let plan = plan
            .set("log.level=warn")
            // Raise the rate limits, since all load comes from one principal on one bus.
            .set("limits.principal_calls_per_second=1000000")
            .set("limits.bus_events_per_second=10000000")
            .set(&format!("delivery.log_folder={}", discarded.display()));
        let nodes = Nodes::form(&plan).await?;
        let mut clients = Vec::new();
        for nth in 0..CONNECTIONS as u64 {
            clients.push(nodes.client(nth % u64::from(NODES) + 1).await?);
        }
        let (mut publishers, mut couriers) = (Vec::new(), JoinSet::new());
        for context in nodes.contexts()? {
            let (publisher, courier) =
                Publisher::new(Endpoints::new(&[context], Arc::new(SystemAmbient), Arc::new(SystemAmbient))?);
            publishers.push(publisher);
            couriers.spawn(courier.run());
        }
        let (discarded, filler) = (discarded.to_owned(), "x".repeat(EVENT_BYTES - BESIDE_BYTES));
        let ours = Self { nodes, clients, publishers, _couriers: couriers, next: AtomicU64::new(0), discarded, filler };
        ours.prepare().await?;
        Ok(ours)
    }

    async fn prepare(&self) -> Outcome {
        let first = self.clients.first().context("no client")?;
        let quotas = UpdateQuotasRequest { rules_per_event_bus: Some(2_000), ..UpdateQuotasRequest::default() };
        first.session().quotas().update_quotas(quotas).await?;
        let mut makers = JoinSet::new();
        for maker in 0..MAKERS {
            let client = self.clients[maker % self.clients.len()].clone();
            makers.spawn(async move {
                let arn = "arn:aws:logs:us-east-1:000000000000:log-group:bench";
                for number in (maker as u64..RULES).step_by(MAKERS) {
                    let name = format!("rule-{number}");
                    client.rule("", &name, &pattern(number)).await?;
                    client.targets("", &name, vec![target("log", arn)]).await?;
                }
                Outcome::Ok(())
            });
        }
        while let Some(made) = makers.join_next().await {
            made??;
        }
        self.nodes.whole(FORM_LIMIT).await
    }

    /// Puts `batch` events in one call and returns their number.
    ///
    /// # Errors
    /// Fails if a call is rejected.
    pub async fn put(&self, caller: usize, batch: usize, wanted: Wanted) -> Outcome<u64> {
        let first = self.next.fetch_add(batch as u64, Ordering::Relaxed);
        let entries = (first..first + batch as u64).map(|number| self.event(number, wanted)).collect();
        let ids = self.clients[caller % self.clients.len()].put(entries).await?;
        ensure!(ids.len() == batch, "{} answers to {batch} entries", ids.len());
        Ok(ids.len() as u64)
    }

    /// Puts one event through the client's batching publisher, and returns 1.
    ///
    /// # Errors
    /// Fails if a call is rejected.
    pub async fn publish(&self, caller: usize) -> Outcome<u64> {
        let event = self.event(self.next.fetch_add(1, Ordering::Relaxed), Wanted::ByOne);
        let told = self.publishers[caller % self.publishers.len()].publish(event).await?;
        ensure!(told.error_code.is_empty(), "{}: {}", told.error_code, told.error_message);
        Ok(1)
    }

    fn event(&self, number: u64, wanted: Wanted) -> PutEventsRequestEntry {
        let kind = match wanted {
            Wanted::ByOne => number % RULES,
            Wanted::ByNone => RULES + number % RULES,
        };
        let detail = format!(r#"{{"number":{number},"kind":"kind-{kind}","filler":"{}"}}"#, self.filler);
        entry("bench", "Benched", &detail)
    }

    /// Returns the daemons' process ids.
    ///
    /// # Errors
    /// Fails if a daemon is not running.
    pub fn pids(&self) -> Outcome<Vec<u32>> {
        self.nodes.numbers().into_iter().map(|number| self.nodes.node(number)?.pid()).collect()
    }

    /// Counts the lines written since the log target's output was last cleared.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn delivered(&self) -> Outcome<u64> {
        let Some(path) = self.file()? else { return Ok(0) };
        let mut file = BufReader::with_capacity(1 << 20, File::open(path)?);
        let (mut lines, mut block) = (0, vec![0; 1 << 20]);
        loop {
            let read = file.read(&mut block)?;
            if read == 0 {
                return Ok(lines);
            }
            lines += block[..read].iter().filter(|byte| **byte == b'\n').count() as u64;
        }
    }

    /// Truncates the target's file.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn discard(&self) -> Outcome {
        if let Some(path) = self.file()? {
            OpenOptions::new().write(true).open(path)?.set_len(0)?;
        }
        Ok(())
    }

    fn file(&self) -> Outcome<Option<PathBuf>> {
        Ok(fs::read_dir(&self.discarded)?.next().transpose()?.map(|file| file.path()))
    }

    /// Waits until `count` events are delivered, and returns the time waited.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn drained(&self, count: u64, limit: Duration) -> Outcome<Duration> {
        let began = Instant::now();
        loop {
            let delivered = self.delivered()?;
            if delivered >= count {
                return Ok(began.elapsed());
            }
            ensure!(began.elapsed() < limit, "{delivered} of {count} are delivered after {limit:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

fn pattern(number: u64) -> String {
    format!(r#"{{"source":["bench"],"detail-type":["Benched"],"detail":{{"kind":["kind-{number}"]}}}}"#)
}
