//! Measures what three nodes spend on each event, from a put in batches of ten to its delivery.
//!
//! All producers call one node, which stores their events in a group that it leads. So the other two only follow.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use bascule_api::admin::v1::UpdateQuotasRequest;
use bascule_api::v1::PutEventsRequestEntry;
use tempfile::TempDir;
use tokio::task::JoinSet;

use crate::client::{Client, entry, signing, target};
use crate::nodes::{Nodes, Plan, Ways};
use crate::receiver::Receiver;
use crate::{Outcome, orders, wait};

/// The events of one call.
pub const BATCH: u64 = 10;
/// With its envelope, such an event has 1 KiB.
const DETAIL_BYTES: usize = 830;
/// The rules of [`Destination::SparseTargets`].
const SPARSE_RULES: u64 = 1_000;
/// The target of one in this many of them is down.
const DOWN_EVERY: u64 = 100;
const LOG_GROUP: &str = "arn:aws:logs:us-east-1:000000000000:log-group:all";
const LIMIT: Duration = Duration::from_secs(600);

/// What one node has spent.
#[derive(Debug, Clone, Copy)]
pub struct Spent {
    /// Processor time in microseconds.
    pub micros: f64,
    /// Requests to the allocator. Not a number for a version that does not count them.
    pub allocations: f64,
    /// Entries appended to the Raft logs of the shard groups.
    pub entries: f64,
    /// The bytes of those entries.
    pub log_bytes: f64,
}

/// What the nodes have spent in some time.
#[derive(Debug, Clone, Copy)]
pub struct Costs {
    /// The leader, and then the followers.
    pub nodes: [Spent; 3],
    /// The time.
    pub seconds: f64,
}

impl Costs {
    /// The sum of one figure over all nodes.
    pub fn total(&self, figure: impl Fn(&Spent) -> f64) -> f64 {
        self.nodes.iter().map(figure).sum()
    }
}

/// Where the events go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Destination {
    /// Lines in a file.
    File,
    /// Signed requests over HTTPS.
    Webhook,
    /// The targets of 1,000 rules, in turn. Ten are webhooks that always fail, and the others write to the file.
    SparseTargets,
}

/// The cluster, in which one rule matches each event.
pub struct Workload {
    nodes: Nodes,
    /// The numbers of the nodes, in the order of [`Costs::nodes`].
    order: [u64; 3],
    client: Client,
    destination: Destination,
    delivered: TempDir,
    _receiver: Option<Receiver>,
}

impl Workload {
    /// Forms the cluster, with the daemon `binary` if one is given.
    ///
    /// # Errors
    /// Fails if a node does not start or a call is rejected.
    pub async fn form(binary: Option<PathBuf>, destination: Destination) -> Outcome<Self> {
        let delivered = TempDir::new()?;
        let plan = Plan { binary, ways: Ways::Straight, ..Plan::zones(3) }
            .set("log.level=warn")
            .set("limits.principal_calls_per_second=1000000")
            .set("limits.bus_events_per_second=10000000")
            .set(&format!("delivery.log_folder={}", delivered.path().display()));
        let nodes = Nodes::form(&plan).await?;
        let leader = nodes.leader(1, &nodes.numbers()).await?;
        let client = nodes.client(leader).await?;
        let receiver = (destination != Destination::File).then(|| nodes.receiver()).transpose()?;
        match (&receiver, destination) {
            (Some(receiver), Destination::SparseTargets) => add_sparse_rules(&client, receiver).await?,
            (Some(receiver), _) => client.webhook("all", &pattern(0), &receiver.url("/all")).await?,
            (None, _) => add_rule(&client, "all", 0, LOG_GROUP).await?,
        }
        let order = [leader, leader % 3 + 1, (leader + 1) % 3 + 1];
        Ok(Self { nodes, order, client, destination, delivered, _receiver: receiver })
    }

    /// The process ids, in the order of [`Costs::nodes`].
    ///
    /// # Errors
    /// Fails if a node is not running.
    pub fn pids(&self) -> Outcome<Vec<u32>> {
        self.order.iter().map(|number| self.nodes.node(*number)?.pid()).collect()
    }

    /// Lets each producer make its `calls`, and returns the costs up to the last delivery.
    ///
    /// # Errors
    /// Fails if a put is rejected, or not all events are delivered.
    pub async fn run(&self, producers: u64, calls: u64) -> Outcome<Costs> {
        let is_sparse = self.destination == Destination::SparseTargets;
        let (before, events) = (self.delivered().await?, producers * calls * BATCH);
        let costs = self
            .measure(async {
                let mut running = JoinSet::<Outcome>::new();
                for producer in 0..producers {
                    let (client, batch) = (self.client.clone(), batch(producer));
                    running.spawn(async move {
                        for call in producer * calls..(producer + 1) * calls {
                            let mut entries = batch.clone();
                            for (number, entry) in (call * BATCH..).zip(&mut entries).filter(|_| is_sparse) {
                                entry.detail_type = kind(number % SPARSE_RULES);
                            }
                            client.put(entries).await?;
                        }
                        Ok(())
                    });
                }
                running.join_all().await.into_iter().collect::<Outcome>()?;
                let expected = before + events - if is_sparse { events.div_ceil(DOWN_EVERY) } else { 0 };
                wait::until_every(wait::LONG_PAUSE, "all deliveries", LIMIT, async || {
                    Ok((self.delivered().await? >= expected).then_some(()))
                })
                .await
            })
            .await?;
        for file in std::fs::read_dir(self.delivered.path())? {
            std::fs::File::options().write(true).open(file?.path())?.set_len(0)?;
        }
        Ok(costs)
    }

    /// Returns the costs of a time without events.
    ///
    /// # Errors
    /// Fails if a node does not answer.
    pub async fn idle(&self, span: Duration) -> Outcome<Costs> {
        self.measure(async {
            wait::let_pass(span, "the costs of doing nothing are measured").await;
            Ok(())
        })
        .await
    }

    /// Whether the leader is still the same. If not, only the totals of the costs hold.
    ///
    /// # Errors
    /// Fails if there is no leader.
    pub async fn has_same_leader(&self) -> Outcome<bool> {
        Ok(self.nodes.leader(1, &self.order).await? == self.order[0])
    }

    /// Stops the nodes.
    ///
    /// # Errors
    /// Fails if a node does not exit cleanly.
    pub fn end(self) -> Outcome {
        self.nodes.end()
    }

    async fn delivered(&self) -> Outcome<u64> {
        if self.destination != Destination::SparseTargets {
            return Ok(self.client.counts("", "all", "all").await?.delivered);
        }
        // Asking each target would add to the costs.
        let mut lines = 0;
        for file in std::fs::read_dir(self.delivered.path())? {
            lines += std::fs::read_to_string(file?.path())?.lines().count() as u64;
        }
        Ok(lines)
    }

    async fn measure(&self, work: impl Future<Output = Outcome>) -> Outcome<Costs> {
        let (before, began) = (self.read()?, Instant::now());
        work.await?;
        let (seconds, after) = (began.elapsed().as_secs_f64(), self.read()?);
        let nodes = [0, 1, 2].map(|at| Spent {
            micros: after[at].micros - before[at].micros,
            allocations: after[at].allocations - before[at].allocations,
            entries: after[at].entries - before[at].entries,
            log_bytes: after[at].log_bytes - before[at].log_bytes,
        });
        Ok(Costs { nodes, seconds })
    }

    fn read(&self) -> Outcome<[Spent; 3]> {
        let of = |number: u64| -> Outcome<Spent> {
            let node = self.nodes.node(number)?;
            let metrics = node.metrics()?;
            let of_shards = |name: &str| {
                let start = format!(r#"{name}{{group="shard-"#);
                metrics.iter().filter(|(key, _)| key.starts_with(&start)).map(|(_, value)| value).sum()
            };
            Ok(Spent {
                micros: node.processor_time()?.as_secs_f64() * 1e6,
                allocations: metrics.get("bascule_memory_allocations_total").copied().unwrap_or(f64::NAN),
                entries: of_shards("bascule_raft_append_entries_total"),
                log_bytes: of_shards("bascule_raft_append_bytes_total"),
            })
        };
        Ok([of(self.order[0])?, of(self.order[1])?, of(self.order[2])?])
    }
}

fn kind(number: u64) -> String {
    format!("Order{number:06}")
}

fn pattern(number: u64) -> String {
    format!(r#"{{"source":["shop"],"detail-type":["{}"],"detail":{{"status":["placed"]}}}}"#, kind(number))
}

async fn add_rule(client: &Client, name: &str, number: u64, arn: &str) -> Outcome {
    client.rule("", name, &pattern(number)).await?;
    client.targets("", name, vec![target(name, arn)]).await.map(drop)
}

async fn add_sparse_rules(client: &Client, receiver: &Receiver) -> Outcome {
    let quotas = UpdateQuotasRequest { rules_per_event_bus: Some(2_000), ..UpdateQuotasRequest::default() };
    client.session().quotas().update_quotas(quotas).await?;
    for number in 0..SPARSE_RULES {
        let name = format!("rule-{number}");
        let arn = match number % DOWN_EVERY {
            0 => client.destination(&name, &receiver.url("/status/503"), signing()).await?,
            _ => LOG_GROUP.to_owned(),
        };
        add_rule(client, &name, number, &arn).await?;
    }
    Ok(())
}

fn batch(producer: u64) -> Vec<PutEventsRequestEntry> {
    (0..BATCH).map(|at| entry("shop", &kind(0), &orders::order(producer * BATCH + at, DETAIL_BYTES))).collect()
}
