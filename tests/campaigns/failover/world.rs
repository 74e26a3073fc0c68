//! The failover test environment: cluster, receiver, rules, load, and the records of all events and tag writes.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use bascule_api::admin::v1::{DrainNodeRequest, ResumeNodeRequest};
use bascule_api::v1::DescribeQueueRequest;
use bascule_tests::Outcome;
use bascule_tests::client::{signing, target, target_with_longest_timeout};
use bascule_tests::ledger::Ledger;
use bascule_tests::receiver::Receiver;
use bascule_tests::wait;

use crate::archived::{self, ArchiveLedger};
use crate::arrivals::{Messages, Requests};
use crate::failover::cluster::{Cluster, GROUPS, LaunchOptions, NODES};
use crate::failover::load::{self, Load, PRODUCERS, QUEUE, SOURCE, STATUS_TIMEOUT_MS};
use crate::failover::oracle::{self, Lane, NAMED};
use crate::failover::plan::Role;
use crate::failover::recorder::LoadRecorder;
use crate::failover::session::LazyClient;
use crate::failover::status::ObservedCluster;

/// Timeout for replicas and deliveries to catch up while the load is paused.
const HEAL_LIMIT: Duration = Duration::from_secs(120);
/// How long to wait under load before pausing it. On a busy machine, the load may starve the recovery.
const LOADED_LIMIT: Duration = Duration::from_secs(20);
/// A shorter timeout for negative controls, where events are expected to be missing.
const PLANTED_LIMIT: Duration = Duration::from_secs(20);
/// Rules whose tags are written.
const TAGGED: usize = 5;
/// Timeout for leadership to move after a drain.
const STEER_LIMIT: Duration = Duration::from_secs(3);
/// Timeout for in-flight calls to finish after a pause.
const REST_LIMIT: Duration = Duration::from_secs(30);
/// Timeout for the load phase before a fault. Allows for a busy machine.
const LOAD_LIMIT: Duration = Duration::from_secs(120);

/// The cluster under test with its load and records.
pub struct FailoverEnv {
    // Field order matters: drop the load first and the nodes last.
    load: Option<Load>,
    /// The callers' records.
    pub recorder: Arc<LoadRecorder>,
    /// The reconciliation of acknowledged and delivered events.
    pub ledger: Ledger,
    /// A connection to each node.
    pub connections: Vec<LazyClient>,
    archive: ArchiveLedger,
    rules: Vec<String>,
    requests: Requests,
    messages: Messages,
    _receiver: Receiver,
    /// Timeout for recovery and deliveries.
    patience: Duration,
    lost_writes: u64,
    /// The daemons.
    pub cluster: Cluster,
}

impl FailoverEnv {
    /// Initializes a cluster in `home` and creates its resources. Does not start the load.
    ///
    /// # Errors
    /// Fails if a daemon does not start or a call is rejected.
    pub async fn build(home: &Path, options: &LaunchOptions, is_planted: bool) -> Outcome<Self> {
        let cluster = Cluster::form(home, options).await?;
        let nodes = &cluster.nodes;
        let mut connections = Vec::new();
        for id in nodes.numbers() {
            connections.push(LazyClient::to(id, nodes.context(id)?, STATUS_TIMEOUT_MS));
        }
        let receiver = nodes.receiver()?;
        let client = nodes.client(1).await?;
        archived::create(&client).await?;
        let hook = client.destination("hook", &receiver.url("/ok/hook"), signing()).await?;
        let queue = client.queue(QUEUE).await?;
        let (hook, queue) = (target_with_longest_timeout("hook", &hook), target("queue", &queue));
        for (name, target, lane) in [("hook", hook, Lane::Hook), ("queue", queue, Lane::Queue)] {
            client.rule("", name, &pattern(lane)).await?;
            client.targets("", name, vec![target]).await?;
        }
        let mut rules = Vec::new();
        for number in 0..TAGGED {
            rules.push(client.rule("", &format!("tagged-{number}"), r#"{"source":["nobody"]}"#).await?);
        }
        for id in nodes.numbers() {
            // A node that does not know the archive yet would acknowledge events without archiving them.
            wait::until("every node knows the archive", HEAL_LIMIT, async || {
                Ok(archived::is_known(&nodes.client(id).await?).await.then_some(()))
            })
            .await?;
        }
        let recorder = Arc::new(LoadRecorder::new(PRODUCERS, Instant::now()));
        let requests = Requests::of(&receiver);
        let (ledger, messages) = (Ledger::default(), Messages::default());
        let patience = if is_planted { PLANTED_LIMIT } else { HEAL_LIMIT };
        Ok(Self {
            load: None,
            patience,
            lost_writes: 0,
            recorder,
            ledger,
            connections,
            archive: ArchiveLedger::default(),
            rules,
            requests,
            messages,
            _receiver: receiver,
            cluster,
        })
    }

    /// Starts the load.
    ///
    /// # Errors
    /// Fails if a certificate file cannot be read.
    pub fn begin(&mut self) -> Outcome {
        self.recorder.begin_gaps(Instant::now());
        self.load = Some(load::start(&self.cluster.nodes.contexts()?, &self.recorder, &self.rules)?);
        Ok(())
    }

    /// Stops the load, then stops the daemons gracefully.
    ///
    /// # Errors
    /// Fails if a daemon does not exit cleanly.
    pub fn stop(self) -> Outcome {
        drop(self.load);
        self.cluster.stop()
    }

    /// Returns the number of puts in flight: in total, and at `node`.
    #[must_use]
    pub fn unanswered(&self, node: u64) -> (usize, usize) {
        let Some(load) = &self.load else { return (0, 0) };
        // Nodes are numbered from 1, in the order of the contexts.
        let at = |number: u64| load.puts.open_calls(usize::try_from(number).unwrap_or(0).wrapping_sub(1));
        (self.cluster.nodes.numbers().into_iter().map(at).sum(), at(node))
    }

    /// Waits under load until all replicas of all groups have caught up.
    ///
    /// # Errors
    /// Fails on timeout, which may only mean that the machine is slow.
    pub async fn whole(&mut self) -> Outcome<ObservedCluster> {
        whole(&mut self.connections, LOADED_LIMIT.min(self.patience)).await
    }

    /// Returns the status once the control group has a leader. It has none while the rebalancer moves its leadership.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn status_with_leader(&mut self) -> Outcome<ObservedCluster> {
        wait::until("the control group has a leader", LOADED_LIMIT, async || {
            Ok(Some(self.status().await?).filter(ObservedCluster::has_control_leader))
        })
        .await
    }

    /// Like [`FailoverEnv::whole`], with the load paused. A timeout here means that the cluster is stuck.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn whole_at_rest(&mut self) -> Outcome<ObservedCluster> {
        self.recorder.hold(true);
        let status = whole(&mut self.connections, self.patience).await;
        self.recorder.hold(false);
        status
    }

    /// Returns the newest status that the nodes report.
    ///
    /// # Errors
    /// Fails if no node responds.
    pub async fn status(&mut self) -> Outcome<ObservedCluster> {
        match ObservedCluster::all(&mut self.connections).await {
            Ok(statuses) => Ok(ObservedCluster::newest(&statuses)),
            Err(_) => ObservedCluster::any(&mut self.connections).await,
        }
    }

    /// Tries to give some node `role` by draining a node. Returns the drained node.
    ///
    /// # Errors
    /// Fails if no node responds or the drain is rejected.
    pub async fn steer(&mut self, role: Role) -> Outcome<Option<u64>> {
        let nodes = self.cluster.nodes.numbers();
        let status = self.status().await?;
        let Some(node_id) = status.to_drain(role, &nodes).filter(|_| !status.has(role, &nodes)) else {
            return Ok(None);
        };
        wait::until("a node drains", HEAL_LIMIT, async || {
            let client = self.connection()?.client().await?;
            let request = DrainNodeRequest { node_id, ..DrainNodeRequest::default() };
            // Retry, since a concurrent change may have interfered.
            Ok(client.session().cluster().drain_node(request).await.ok())
        })
        .await?;
        let waited = wait::until("somebody has the role", STEER_LIMIT, async || {
            Ok(self.status().await?.has(role, &nodes).then_some(()))
        });
        // Recently moved leadership does not move again for a while. The closest role is used then.
        let _ = waited.await;
        Ok(Some(node_id))
    }

    /// Lets a node that was drained lead again.
    ///
    /// # Errors
    /// Fails if the call keeps being rejected.
    pub async fn resume(&mut self, node_id: u64) -> Outcome {
        wait::until("a node that was drained leads again", HEAL_LIMIT, async || {
            let client = self.connection()?.client().await?;
            let request = ResumeNodeRequest { node_id, ..ResumeNodeRequest::default() };
            Ok(client.session().cluster().resume_node(request).await.ok().map(drop))
        })
        .await
    }

    fn connection(&mut self) -> Outcome<&mut LazyClient> {
        self.connections.first_mut().context("there is no node")
    }

    /// Feeds new put outcomes and arrivals to the ledger.
    ///
    /// # Errors
    /// Fails if an arrival is not a campaign event.
    pub fn update_ledger(&mut self) -> Outcome {
        for put in self.recorder.puts() {
            self.archive.put(&put);
            oracle::record(&mut self.ledger, &put);
        }
        for (_, event) in self.requests.taken()? {
            self.ledger.delivered(Lane::Hook.name(), &event);
        }
        for event in self.messages.fresh(self.recorder.messages())? {
            self.ledger.delivered(Lane::Queue.name(), &event);
        }
        Ok(())
    }

    /// Waits until all events acknowledged so far have arrived, pausing the load if necessary.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn drained(&mut self) -> Outcome {
        self.update_ledger()?;
        let of_first = self.ledger.acknowledged();
        if self.arrived(of_first, LOADED_LIMIT.min(self.patience)).await.is_ok() {
            return Ok(());
        }
        let was_held = self.recorder.is_held();
        self.recorder.hold(true);
        let arrived = self.arrived(of_first, self.patience).await;
        self.recorder.hold(was_held);
        let Err(error) = arrived else { return Ok(()) };
        let (missing, some) = (
            self.ledger.absent(of_first).count() as u64,
            format!("{:?}", self.ledger.absent(of_first).take(NAMED).collect::<Vec<_>>()),
        );
        let told = self.diagnostics().await;
        Err(error.context(format!(
            "{missing} of {of_first} acknowledged events are missing, among them {some}; the cluster says: {told}"
        )))
    }

    async fn arrived(&mut self, of_first: u64, limit: Duration) -> Outcome {
        wait::until("all that was acknowledged has arrived", limit, async || {
            self.update_ledger()?;
            Ok((self.ledger.absent(of_first).count() == 0).then_some(()))
        })
        .await
    }

    /// Describes the groups and pending deliveries, to help distinguish late events from lost ones.
    async fn diagnostics(&mut self) -> String {
        let status = match ObservedCluster::any(&mut self.connections).await {
            Ok(status) => format!("{status:?}"),
            Err(error) => format!("{error:#}"),
        };
        let mut told = vec![status];
        for connection in &mut self.connections {
            for lane in ["hook", "queue"] {
                let counts = match connection.client().await {
                    Ok(client) => client.counts("", lane, lane).await,
                    Err(error) => Err(error),
                };
                told.push(match counts {
                    Ok(counts) => format!("`{lane}` by node {}: {counts:?}", connection.node),
                    Err(error) => format!("`{lane}` by node {}: {error:#}", connection.node),
                });
            }
        }
        told.push(match self.queue_depth().await {
            Ok(depth) => format!("{depth} messages lie in the queue"),
            Err(error) => format!("the queue: {error:#}"),
        });
        told.join("; ")
    }

    /// Returns the number of queue messages, including those in flight.
    async fn queue_depth(&mut self) -> Outcome<u64> {
        let request = DescribeQueueRequest { queue_name: QUEUE.to_owned(), ..DescribeQueueRequest::default() };
        let told = self.connection()?.client().await?.session().queues().describe_queue(request).await?.into_inner();
        Ok(told.visible_message_count + told.in_flight_message_count)
    }

    /// Pauses the load, verifies every event, the archive and every tag, and returns the findings.
    ///
    /// # Errors
    /// Fails if the checks cannot be run.
    pub async fn audit(&mut self) -> Outcome<Vec<String>> {
        self.recorder.hold(true);
        let wrong = self.look().await;
        self.recorder.hold(false);
        wrong
    }

    async fn look(&mut self) -> Outcome<Vec<String>> {
        let recorder = Arc::clone(&self.recorder);
        wait::until("callers at rest", REST_LIMIT, async || Ok(recorder.is_quiet().then_some(()))).await?;
        let mut wrong = Vec::new();
        if let Err(error) = self.drained().await {
            wrong.push(format!("{error:#}"));
        }
        wrong.extend(oracle::wrong(&self.ledger));
        let client = self.connection()?.client().await?;
        wrong.extend(self.archive.check_all(&client).await);
        for connection in &mut self.connections {
            match load::read_tags(connection, &self.rules).await {
                Ok(held) => {
                    let lost = self.recorder.writes().wrong(&held);
                    self.lost_writes = self.lost_writes.max(lost.len() as u64);
                    if let Some(first) = lost.first() {
                        wrong.push(format!(
                            "node {}: {} slots hold what they must not: {first}",
                            connection.node,
                            lost.len()
                        ));
                    }
                }
                Err(error) => {
                    wrong.push(format!("node {} does not say which tags there are: {error:#}", connection.node))
                }
            }
        }
        Ok(wrong)
    }

    /// Counts the acknowledged events and audited control writes that are missing.
    #[must_use]
    pub fn lost(&self) -> u64 {
        self.ledger.absent(u64::MAX).count() as u64 + self.lost_writes
    }

    /// Waits until `count` events are acknowledged.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn acknowledged(&self, count: u64) -> Outcome {
        let recorder = &self.recorder;
        let waited = wait::until("enough is acknowledged", LOAD_LIMIT, async || {
            Ok((recorder.acknowledged() >= count).then_some(()))
        });
        waited.await.map_err(|error| {
            error.context(format!("{} of {count} are, {:?}", recorder.acknowledged(), recorder.refusals()))
        })
    }
}

async fn whole(connections: &mut [LazyClient], limit: Duration) -> Outcome<ObservedCluster> {
    let mut last = String::new();
    let (groups, replicas) = (GROUPS as usize + 1, NODES as usize);
    let waited =
        wait::until("all replicas have caught up", limit, async || match ObservedCluster::all(connections).await {
            Ok(statuses) if statuses.iter().all(|status| status.is_healthy(groups, replicas)) => {
                Ok(Some(ObservedCluster::newest(&statuses)))
            }
            Ok(statuses) => {
                last = format!("{statuses:?}");
                Ok(None)
            }
            Err(error) => {
                last = format!("{error:#}");
                Ok(None)
            }
        });
    waited.await.map_err(|error| error.context(format!("the last sight: {last}")))
}

fn pattern(lane: Lane) -> String {
    let ends: Vec<String> = lane.ends().iter().map(|end| format!(r#"{{"wildcard":"*-*{end}"}}"#)).collect();
    format!(r#"{{"source":["{SOURCE}"],"detail":{{"mark":[{}]}}}}"#, ends.join(","))
}
