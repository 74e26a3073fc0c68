//! The Bascule side of the benchmark: three nodes whose rules deliver to a discarding target.

use std::fs::{self, File, OpenOptions};
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::ensure;
use bascule_api::client::endpoints::Endpoints;
use bascule_api::client::publisher::Publisher;
use bascule_api::v1::PutEventsRequestEntry;
use bascule_bench_cluster::cluster::{Cluster, RULES};
use bascule_tests::Outcome;
use bascule_tests::chance::SystemAmbient;
use bascule_tests::client::target;
use tokio::task::JoinSet;

/// Nodes, each in a zone of its own.
const NODES: u32 = 3;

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
    /// The daemons and their clients.
    pub cluster: Cluster,
    publishers: Vec<Publisher>,
    /// The publishers' background tasks.
    _couriers: JoinSet<()>,
    next: AtomicU64,
    discarded: PathBuf,
}

impl Ours {
    /// Forms the cluster in `home`. Deliveries are written to the in-memory folder `discarded`.
    ///
    /// # Errors
    /// Fails if a daemon does not start or a call is rejected.
    pub async fn form(home: &Path, discarded: &Path, binary: Option<PathBuf>) -> Outcome<Self> {
        let setting = format!("delivery.log_folder={}", discarded.display());
        let cluster = Cluster::form(home, NODES, binary, &setting).await?;
        cluster.create_rules(Some(target("log", "arn:aws:logs:us-east-1:000000000000:log-group:bench"))).await?;
        let (mut publishers, mut couriers) = (Vec::new(), JoinSet::new());
        for context in cluster.nodes.contexts()? {
            let (publisher, courier) =
                Publisher::new(Endpoints::new(&[context], Arc::new(SystemAmbient), Arc::new(SystemAmbient))?);
            publishers.push(publisher);
            couriers.spawn(courier.run());
        }
        Ok(Self { cluster, publishers, _couriers: couriers, next: AtomicU64::new(0), discarded: discarded.to_owned() })
    }

    /// Puts `batch` events in one call and returns their number.
    ///
    /// # Errors
    /// Fails if a call is rejected.
    pub async fn put(&self, caller: usize, batch: usize, wanted: Wanted) -> Outcome<u64> {
        self.cluster.put(caller, self.events(batch, wanted)).await
    }

    /// Builds the next `count` events.
    pub fn events(&self, count: usize, wanted: Wanted) -> Vec<PutEventsRequestEntry> {
        let first = self.next.fetch_add(count as u64, Ordering::Relaxed);
        (first..first + count as u64).map(|number| self.event(number, wanted)).collect()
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
        self.cluster.event(Some(number), format_args!("kind-{kind}"))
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
