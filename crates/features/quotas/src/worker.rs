//! Measures the cluster's usage for this node, and answers the same question from the others.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use opentelemetry::metrics::Meter;
use prost::Message;
use tokio::sync::{Mutex, oneshot, watch};
use tokio::time::{sleep, timeout};

use bascule_model::ambient::{Clock, PortFuture, Spawn, TaskKind};
use bascule_model::time::BootMillis;
use bascule_model::uid::{GroupId, NodeId};
use bascule_ports::node_queries::{NodeQueries, Topic};
use bascule_routing::quotas::{QuotaGate, Usage};
use bascule_statemachine::codec::control::AccountQuotas;
use bascule_statemachine::codec::shard::{Command, CountUsage, Kind};
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::disk_space::DataDisk;
use bascule_statemachine::ports::propose::Propose;
use bascule_statemachine::ports::tables::{Read, Tables};
use bascule_statemachine::shard::reply::Reply;
use bascule_statemachine::shard::{Error, usage};
use bascule_view::View;
use bascule_view::store::ViewStore;

use crate::limits::{COUNTING_LIMIT, INTERVAL, NODES_PER_INTERVAL, SHORTEST_INTERVAL};
use crate::metrics;
use crate::report::{GroupReport, NodeReport, Question};
use crate::subscribers::{Moved, Subscribers};
use crate::totals::{self, Totals};

/// What the worker uses.
pub struct Ports {
    /// This node.
    pub node: NodeId,
    /// The view.
    pub views: Arc<ViewStore>,
    /// Enforces the result.
    pub gate: Arc<QuotaGate>,
    /// Asks and answers the nodes.
    pub nodes: Arc<dyn NodeQueries>,
    /// Starts the counts of shard groups.
    pub propose: Arc<dyn Propose>,
    /// Holds the counts.
    pub tables: Arc<dyn Tables>,
    /// Returns a node's disk, if it has reported lately.
    pub disk: Box<dyn Fn(NodeId) -> Option<DataDisk> + Send + Sync>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Runs the reads.
    pub spawn: Arc<dyn Spawn>,
}

/// The measurements of one node.
pub struct Worker {
    ports: Ports,
    /// Held by the thread that reads the tables, so that a hung disk blocks only one.
    reading: Arc<Mutex<()>>,
    counting: Mutex<()>,
    subscribers: Arc<parking_lot::Mutex<BTreeMap<GroupId, Sample>>>,
}

/// What a group stores for other accounts, and when that was last read.
type Sample = (Subscribers, Moved, Option<BootMillis>);

/// Whether any limit or share depends on the usage.
pub(crate) fn is_needed(view: &View) -> bool {
    view.has(Feature::AccountQuotas)
        && (view.iam.account_count() > 1
            || view.iam.accounts().any(|account| account.quotas != AccountQuotas::default())
            || view.every_archive().any(|archive| archive.limit.is_some()))
}

impl Worker {
    /// Creates the worker, which answers other nodes until it is dropped.
    #[must_use]
    pub fn new(ports: Ports, meter: &Meter) -> Arc<Self> {
        metrics::register(meter, &ports.views, &ports.gate);
        let worker =
            Arc::new(Self { ports, reading: Arc::default(), counting: Mutex::default(), subscribers: Arc::default() });
        let weak = Arc::downgrade(&worker);
        let answer = move |body: Bytes| -> PortFuture<'static, Result<Bytes, String>> {
            let worker = weak.upgrade().ok_or_else(|| "it is shutting down".to_owned());
            Box::pin(async move { worker?.answer(body).await })
        };
        worker.ports.nodes.serve(Topic::Usage, Arc::new(answer));
        worker
    }

    /// Measures whenever that is needed or asked for, until `stop` is set.
    pub fn run(self: Arc<Self>, mut stop: watch::Receiver<bool>) -> PortFuture<'static, ()> {
        Box::pin(async move {
            let (mut totals, mut is_wanted, gate) = (Totals::default(), false, &self.ports.gate);
            let rounds = async {
                loop {
                    let view = self.ports.views.current();
                    if is_wanted || is_needed(&view) || gate.usage().incomplete_groups > 0 {
                        gate.measure(self.measure(&view, &mut totals)).await;
                        sleep(SHORTEST_INTERVAL).await;
                    }
                    let pause = INTERVAL * members(&view).count().div_ceil(NODES_PER_INTERVAL).max(1) as u32;
                    drop(view);
                    is_wanted = timeout(pause, gate.wanted()).await.is_ok();
                }
            };
            tokio::select! {
                _ = rounds => {}
                _ = stop.wait_for(|stop| *stop) => {}
            }
        })
    }

    async fn measure(&self, view: &View, totals: &mut Totals) -> Usage {
        let Ports { node, gate, nodes, disk, .. } = &self.ports;
        let before = gate.usage();
        let full = before.archives.iter().filter(|(uid, size)| {
            let limit = view.archive(**uid).and_then(|archive| archive.limit);
            limit.is_some_and(|limit| limit.drop_oldest && size.bytes > limit.max_bytes)
        });
        let question = Question { full_archives: full.map(|(uid, _)| uid.0).collect() };
        let answers = nodes.ask_all(Topic::Usage, question.encode_to_vec().into()).await.into_iter();
        let reports = answers.filter_map(|(node, answer)| Some((node, NodeReport::decode(answer.ok()?).ok()?)));
        let mut usage = totals.update(view, *node, reports.collect());
        // A node without peers is in no list of members.
        let disks = members(view).filter(|other| other != node).chain([*node]).filter_map(disk);
        totals::share_disk(&mut usage, view.iam.account_count(), &Vec::from_iter(disks));
        usage
    }

    async fn answer(self: Arc<Self>, body: Bytes) -> Result<Bytes, String> {
        let question = Question::decode(body).map_err(|_| "it does not understand the question")?;
        let _ = timeout(COUNTING_LIMIT, self.count()).await;
        let view = self.ports.views.current();
        let (samples, payers) = (Arc::clone(&self.subscribers), OnceLock::new());
        let (wall, now) = (self.ports.clock.wall(), self.ports.clock.boot());
        let read = move |rows: &dyn Read, group, term| {
            let mut samples = samples.lock();
            let (subscribers, moved, read) = samples.entry(group).or_default();
            // Every node asks, and one reading serves them all.
            if read.is_none_or(|read| now.since(read) >= INTERVAL.as_millis() as u64 / 2) {
                *moved = subscribers.advance(rows, &view, &payers, wall)?;
                *read = Some(now);
            }
            Ok(GroupReport::read(rows, &view, term, &question)?.with_moved(moved.clone()))
        };
        let groups = self.read_led(read).await;
        let groups = groups.into_iter().map(|(group, report)| (group.0, report)).collect();
        Ok(NodeReport { groups, offered: self.ports.gate.offered(self.ports.clock.boot()) }.encode_to_vec().into())
    }

    /// Counts the rows that were stored before tracking began.
    async fn count(&self) {
        let _only_one = self.counting.lock().await;
        let groups = self.read_led(|rows, _, _| usage::is_counted(rows)).await;
        for (group, _) in groups.into_iter().filter(|(_, is_counted)| !is_counted) {
            let step =
                || self.ports.propose.shard(group, None, vec![Command { kind: Some(Kind::CountUsage(CountUsage {})) }]);
            while step().await.is_ok_and(|replies| replies == [Reply::Measured { more: true }]) {}
        }
    }

    /// Reads each group that this node leads, and leaves out those that fail.
    async fn read_led<T: Send + 'static>(
        &self,
        read: impl Fn(&dyn Read, GroupId, u64) -> Result<T, Error> + Send + 'static,
    ) -> Vec<(GroupId, T)> {
        let turn = Arc::clone(&self.reading).lock_owned().await;
        let (tables, led, (send, done)) =
            (Arc::clone(&self.ports.tables), self.ports.propose.led_groups(), oneshot::channel());
        let work = move || {
            let each = led.iter().filter_map(|led| {
                let result =
                    tables.view(led.group).map_err(Error::from).and_then(|rows| read(&*rows, led.group, led.term));
                let failed =
                    |error: &Error| tracing::debug!(group = %led.group, %error, "cannot read the usage of accounts");
                Some((led.group, result.inspect_err(failed).ok()?))
            });
            drop((send.send(each.collect()), turn));
        };
        self.ports.spawn.block(TaskKind::Maintenance, Box::new(work));
        done.await.unwrap_or_default()
    }
}

fn members(view: &View) -> impl Iterator<Item = NodeId> {
    view.members.nodes().map(|node| node.id).filter(|node| view.members.is_member(*node))
}
