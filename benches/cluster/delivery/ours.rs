//! The Bascule side: the targets, pausing them, and the consumers of the queue.
//!
//! Each target has a rule of its own. The rule, the target and the kind of event that they get have the same name,
//! except that the targets of a fan-out share their kind.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::ensure;
use bascule_api::admin::v1::{PauseTargetRequest, ResumeTargetRequest};
use bascule_api::client::Context;
use bascule_api::client::subscription::{Following, Heard};
use bascule_api::v1::{CreateServiceDestinationRequest, RemoveTargetsRequest, Target};
use bascule_bench_cluster::cluster::{CONNECTIONS, Cluster, pattern};
use bascule_tests::client::{Client, target};
use bascule_tests::{Outcome, peers, wait};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};

use crate::arrivals::Arrivals;
use crate::broker;
use crate::consumers::{Consumers, Stop};
use crate::measure::Destination;

/// The most messages that a subscription may have in transit.
const CREDITS: u32 = 1_000;
/// The most messages that one acknowledgement may delete.
const ACK_MESSAGES: usize = 100;
/// How long a consumer gathers messages for one acknowledgement.
const ACK_INTERVAL: Duration = Duration::from_millis(100);
/// Long enough that no message comes back because its acknowledgement is slow.
const HIDDEN_SECONDS: u32 = 600;

/// The cluster with its targets.
pub struct Ours {
    /// The daemons and their clients.
    pub cluster: Cluster,
}

impl Ours {
    /// Forms a cluster that trusts the CA in the folder `certificates`, with a queue and rules that match nothing.
    ///
    /// # Errors
    /// Fails if a daemon does not start or a call is rejected.
    pub async fn form(home: &Path, nodes: u32, certificates: &Path) -> Outcome<Self> {
        let roots = format!("delivery.roots={}", certificates.join("authority.pem").display());
        let ours = Self { cluster: Cluster::form(home, nodes, None, &roots).await? };
        ours.cluster.create_rules(None).await?;
        for to in [Destination::Queue, Destination::FanOut] {
            for name in (0..to.copies()).map(|nth| to.name_of_copy(nth)) {
                ours.route_kind(target(&name, &ours.client().queue(&name).await?), to.name()).await?;
            }
        }
        Ok(ours)
    }

    fn client(&self) -> &Client {
        self.cluster.client(0)
    }

    /// Creates a webhook target. The harness raises its rate limit from 300 to 100,000 calls per second and node.
    ///
    /// # Errors
    /// Fails if a call is rejected.
    pub async fn add_webhook(&self, name: &str, url: &str) -> Outcome {
        let arn = self.client().destination(name, url, peers::broker::login("app", "secret")).await?;
        self.route(target(name, &arn)).await
    }

    /// Creates the target that publishes to the broker.
    ///
    /// # Errors
    /// Fails if a call is rejected.
    pub async fn add_broker(&self, address: SocketAddr) -> Outcome {
        let settings = CreateServiceDestinationRequest { subject: broker::SUBJECT.to_owned(), ..Default::default() };
        let mut setup = peers::broker::setup(address, settings);
        if let Some(destination) = &mut setup.destination {
            destination.plaintext = false;
        }
        self.route(peers::create(self.client(), "nats", Destination::Broker.name(), setup).await?).await
    }

    async fn route(&self, target: Target) -> Outcome {
        let kind = target.id.clone();
        self.route_kind(target, &kind).await
    }

    async fn route_kind(&self, target: Target, kind: &str) -> Outcome {
        let name = target.id.clone();
        self.client().rule("", &name, &pattern(kind)).await?;
        self.await_views(self.client().targets("", &name, vec![target]).await?).await
    }

    /// Waits until every node knows a change. Before that, a node would drop events or deliver to a paused target.
    async fn await_views(&self, control_index: u64) -> Outcome {
        for caller in 0..self.cluster.nodes.numbers().len() {
            self.cluster.client(caller).put_after(control_index, self.cluster.event(None, "unmatched")).await?;
        }
        Ok(())
    }

    /// Removes a target, which cancels its pending deliveries.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn remove(&self, name: &str) -> Outcome {
        let request = RemoveTargetsRequest { rule: name.to_owned(), ids: vec![name.to_owned()], ..Default::default() };
        let answer = self.client().session().targets().remove_targets(request).await?.into_inner();
        ensure!(answer.failed_entry_count == 0, "cannot remove the target `{name}`: {:?}", answer.failed_entries);
        self.await_views(answer.control_index).await
    }

    /// Makes events wait. A queue needs nothing for that, because it has no consumers until [`Ours::deliver`].
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn hold(&self, to: Destination) -> Outcome {
        if matches!(to, Destination::Queue | Destination::FanOut) {
            return Ok(());
        }
        let name = to.name().to_owned();
        let request = PauseTargetRequest { rule: name.clone(), target_id: name, ..Default::default() };
        let answer = self.client().session().target_controls().pause_target(request).await?;
        self.await_views(answer.into_inner().control_index).await
    }

    /// Resumes the target, or starts the consumers of the queue.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn deliver(&self, to: Destination, arrivals: &Arrivals, runtime: &Handle) -> Outcome<Consumers> {
        let mut consumers = Consumers::default();
        if matches!(to, Destination::Queue | Destination::FanOut) {
            let contexts = self.cluster.nodes.contexts()?.into_iter().cycle().take(CONNECTIONS.max(to.copies()));
            for (context, nth) in contexts.zip((0..to.copies()).cycle()) {
                consumers.spawn(runtime, |stop| consume(context, (to, nth), arrivals.clone(), stop));
            }
        } else {
            let name = to.name().to_owned();
            let request = ResumeTargetRequest { rule: name.clone(), target_id: name, ..Default::default() };
            self.client().session().target_controls().resume_target(request).await?;
        }
        Ok(consumers)
    }

    /// Waits until the cluster has recorded its deliveries, so that this does not disturb the next measurement.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn settle(&self, to: Destination) -> Outcome {
        self.client().settled("", &to.name_of_copy(0), wait::WAIT_TIMEOUT).await.map(drop)
    }
}

/// Receives and deletes messages over a subscription.
async fn consume(context: Context, (to, nth): (Destination, usize), arrivals: Arrivals, stop: Stop) -> Outcome {
    let queue_name = to.name_of_copy(nth);
    let following = Following { queue_name, credits: CREDITS, visibility_timeout: Some(HIDDEN_SECONDS) };
    let mut subscription = Client::connect(&context).await?.session().subscribe(following).await?;
    while !*stop.borrow() {
        let (mut handles, deadline) = (Vec::new(), Instant::now() + ACK_INTERVAL);
        while handles.len() < ACK_MESSAGES
            && let Ok(heard) = timeout_at(deadline, subscription.next()).await
        {
            match heard? {
                Heard::Message(message) => {
                    arrivals.record_copy(message.body.as_bytes(), nth, to.copies());
                    handles.push(message.receipt_handle);
                }
                other => check(&other)?,
            }
        }
        if !handles.is_empty() {
            subscription.ack(handles).await?;
        }
    }
    subscription.close().await?.iter().try_for_each(check)
}

fn check(heard: &Heard) -> Outcome {
    if let Heard::Settled(receipts) = heard {
        let refused = receipts.iter().find(|receipt| !receipt.error_code.is_empty());
        ensure!(refused.is_none(), "a message was not deleted: {refused:?}");
    }
    Ok(())
}
