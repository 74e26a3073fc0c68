//! Starts and stops the runners of this node. The leader of one fixed shard group runs each pipe.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use opentelemetry::metrics::Meter;
use tokio::sync::{oneshot, watch};

use bascule_delivery::context::DeliveryContext;
use bascule_ingress::signed::SignedApi;
use bascule_model::ambient::{PortFuture, TaskKind};
use bascule_model::uid::Uid;
use bascule_ports::node_queries::{NodeQueries, Topic};
use bascule_targets::source::OpenSource;
use bascule_view::{Resource, View, group_selector};

use crate::limits::REOPEN_LIMIT_MS;
use crate::pipe::{Lead, Pipe, is_same_version};
use crate::status::{Board, Reporter};
use crate::{metrics, runner};

/// How often a node with pipes in its view looks which groups it leads.
const LEADERSHIP_CHECK: Duration = Duration::from_millis(250);

/// What pipes need from their node.
pub struct Ports {
    /// Calls targets and puts events.
    pub context: Arc<DeliveryContext>,
    /// Reads built-in queues.
    pub api: Arc<SignedApi>,
    /// Brings the questions about a pipe's status.
    pub nodes: Arc<dyn NodeQueries>,
    /// Opens the other sources.
    pub open_source: OpenSource,
}

/// A pipe that is assigned to this node.
struct Assigned {
    stored: Arc<Resource>,
    lead: Lead,
    /// `None` if the pipe is stopped.
    stop: Option<watch::Sender<bool>>,
}

struct Worker {
    ports: Arc<Ports>,
    board: Arc<Board>,
    node_stops: watch::Receiver<bool>,
    assigned: BTreeMap<Uid, Assigned>,
    /// Each returns its pipe when the runner has ended.
    runners: FuturesUnordered<PortFuture<'static, Uid>>,
}

/// Runs this node's pipes until `stop` is set, and then waits for their open calls.
pub async fn run(ports: Ports, meter: Meter, mut stop: watch::Receiver<bool>) {
    let (ports, board) = (Arc::new(ports), Arc::<Board>::default());
    metrics::register(&meter, &board, &ports.context.clock);
    let asked = Arc::clone(&board);
    ports
        .nodes
        .serve(Topic::Pipes, Arc::new(move |question| Box::pin(std::future::ready(Ok(asked.answer(&question))))));
    let mut changes = ports.context.view_store.changes();
    let mut worker =
        Worker { ports, board, node_stops: stop.clone(), assigned: BTreeMap::new(), runners: FuturesUnordered::new() };
    loop {
        changes.mark_unchanged();
        let view = worker.ports.context.view_store.current();
        let has_pipes = view.every_pipe().next().is_some();
        worker.assign(&view);
        drop(view);
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => break,
            changed = changes.changed() => if changed.is_err() { break },
            Some(ended) = worker.runners.next() => drop(worker.assigned.remove(&ended)),
            () = tokio::time::sleep(LEADERSHIP_CHECK), if has_pipes => {}
        }
    }
    worker.assigned.values().flat_map(|it| &it.stop).for_each(|stop| _ = stop.send_replace(true));
    while worker.runners.next().await.is_some() {}
}

impl Worker {
    /// A new version of a pipe starts only when the runner of the old one has ended, which keeps the order of records.
    fn assign(&mut self, view: &View) {
        let (led, mut current) = (self.ports.context.propose.led_groups(), BTreeSet::new());
        for stored in view.every_pipe() {
            let group = view
                .cluster
                .as_ref()
                .and_then(|it| group_selector::fixed_group(it, stored.account, stored.uid, b"pipe"));
            let Some(lead) = led.iter().find(|it| Some(it.group) == group).map(|it| (it.group, it.term)) else {
                continue;
            };
            if self
                .assigned
                .get(&stored.uid)
                .is_some_and(|old| old.lead != lead || !is_same_version(&old.stored, stored))
            {
                if self.assigned.get(&stored.uid).is_some_and(|old| old.stop.is_some()) {
                    continue;
                }
                self.assigned.remove(&stored.uid);
            }
            if !self.assigned.contains_key(&stored.uid) {
                let stop = self.start(view, stored, lead);
                self.assigned.insert(stored.uid, Assigned { stored: Arc::clone(stored), lead, stop });
            }
            current.insert(stored.uid);
        }
        self.assigned.retain(|uid, it| {
            current.contains(uid) || it.stop.as_ref().inspect(|stop| _ = stop.send_replace(true)).is_some()
        });
    }

    fn start(&self, view: &View, stored: &Arc<Resource>, lead: Lead) -> Option<watch::Sender<bool>> {
        let Some(pipe) = Pipe::new(&self.ports, view, stored, lead, self.node_stops.clone()).map(Arc::new) else {
            tracing::error!(uid = %stored.uid, "this build cannot read a pipe, which therefore does not run; upgrade this node");
            return None;
        };
        if pipe.settings.is_stopped {
            return None;
        }
        let ((stop, stopped), (done, ended), uid) = (watch::channel(false), oneshot::channel(), stored.uid);
        let reporter = Reporter::new(&pipe, &self.board);
        let work = async move {
            runner::run(pipe, reporter, stopped).await;
            let _ = done.send(());
        };
        // A defect that one source brings out must not stop the node.
        self.ports.context.spawn.spawn(TaskKind::Attempt, Box::pin(work));
        self.runners.push(Box::pin(async move {
            if ended.await.is_err() {
                tracing::error!(%uid, "a pipe has ended unexpectedly, and starts again");
                tokio::time::sleep(Duration::from_millis(REOPEN_LIMIT_MS)).await;
            }
            uid
        }));
        Some(stop)
    }
}
