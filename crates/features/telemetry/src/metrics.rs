//! Keeps the metrics per account, bus, rule and queue on this node, and adds up those of all nodes when asked.
//!
//! In: steps, PutEvents calls, and the backlogs of the groups that this node leads.
//! Out: values per period for the API and alarms; totals for Prometheus.
//! Never: grows with the number of rules, or reports zero for something that it did not count.

mod counting;
mod export;
mod limits;
mod percentiles;
mod query;
mod queues;
mod rows;
mod series;
mod store;
#[cfg(test)]
mod tests;
mod tiers;
mod totals;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use prost::Message;
use tokio::sync::oneshot;

use bascule_ingress::audit::caller_account;
use bascule_ingress::ports::metrics::{Metric, MetricData, MetricQuery, MetricSource, PERIOD_STEP_S, PutCall, Totals};
use bascule_model::ambient::{Clock, PortFuture, Spawn, TaskKind};
use bascule_model::name::AccountId;
use bascule_model::uid::NodeId;
use bascule_ports::backlogs::{Backlogs, GroupBacklog};
use bascule_ports::node_queries::{NodeQueries, TOPIC_LIMIT_QUESTIONS, Topic};
use bascule_routing::steps::{Reader, Step};
use bascule_slots::FairSlots;
use bascule_view::View;
use bascule_view::store::ViewStore;

use limits::{SAMPLE_INTERVAL_MS, SAVE_INTERVAL_MS};
use query::{Plan, Question};
use store::Store;
use totals::TotalsQuestion;

pub use export::register;

/// Keeps the values of past periods across restarts. Its methods block, and log their own errors.
pub trait MetricFile: Send + Sync {
    /// Returns what was last written, unless there is nothing readable.
    fn read(&self) -> Option<Vec<u8>>;

    /// Replaces the content.
    fn write(&self, content: &[u8]);
}

/// The metrics of this node.
pub struct Metrics {
    store: Mutex<Store>,
    /// `None` after the last write. The lock keeps writes in order.
    file: Mutex<Option<Box<dyn MetricFile>>>,
    views: Arc<ViewStore>,
    clock: Arc<dyn Clock>,
    spawn: Arc<dyn Spawn>,
    /// Weak, because the groups own their readers.
    nodes: OnceLock<Weak<dyn NodeQueries>>,
    backlogs: OnceLock<Arc<dyn Backlogs>>,
    /// Alarms are evaluated outside of calls, so they have a turn of their own.
    questions: FairSlots,
}

impl Metrics {
    /// Starts counting, and loads past periods from `file`.
    #[must_use]
    pub fn new(file: Box<dyn MetricFile>, views: Arc<ViewStore>, clock: Arc<dyn Clock>, spawn: Arc<dyn Spawn>) -> Self {
        let now_s = clock.wall().0 / 1_000;
        let tiers = file.read().and_then(|content| tiers::decode(&content, now_s)).unwrap_or_default();
        let (store, file) = (Mutex::new(Store::new(tiers, now_s)), Mutex::new(Some(file)));
        let questions = FairSlots::new(TOPIC_LIMIT_QUESTIONS);
        Self { store, file, views, clock, spawn, nodes: OnceLock::new(), backlogs: OnceLock::new(), questions }
    }

    /// Answers other nodes, and starts to close periods and to sample backlogs. Call it once the view is loaded.
    pub fn connect(self: &Arc<Self>, nodes: &Arc<dyn NodeQueries>, backlogs: Arc<dyn Backlogs>) {
        self.nodes.get_or_init(|| Arc::downgrade(nodes));
        self.backlogs.get_or_init(|| backlogs);
        let this = Arc::clone(self);
        let answer = move |body: Bytes| -> PortFuture<'static, Result<Bytes, String>> {
            Box::pin(Arc::clone(&this).answer(body))
        };
        nodes.serve(Topic::Metrics, Arc::new(answer));
        self.spawn.spawn(TaskKind::Maintenance, Box::pin(sample_and_save(Arc::downgrade(self))));
    }

    /// Writes the file for the last time.
    pub async fn stop(self: &Arc<Self>) {
        let (this, (done, saved)) = (Arc::clone(self), oneshot::channel());
        let work = move || {
            this.save(true);
            let _ = done.send(());
        };
        self.spawn.block(TaskKind::Maintenance, Box::new(work));
        let _ = saved.await;
    }

    /// Locks the store, and closes the periods that have ended.
    fn current(&self, view: &View) -> MutexGuard<'_, Store> {
        let mut store = self.store.lock();
        // The clock is read under the lock, so that a slower thread cannot reopen an earlier period.
        store.advance(self.clock.wall().0 / 1_000, view);
        store
    }

    fn sampled_backlogs(&self) -> Vec<GroupBacklog> {
        self.backlogs.get().map(|backlogs| backlogs.sampled()).unwrap_or_default()
    }

    fn sample(&self) {
        let view = self.views.current();
        drop(self.current(&view));
        let backlogs = self.sampled_backlogs();
        let has_messages = backlogs.iter().any(|backlog| !backlog.queues.is_empty());
        let dead_letter_queues = if has_messages { view.dead_letter_queues() } else { BTreeMap::new() };
        for backlog in backlogs {
            counting::backlog(&self.store, &view, &backlog);
            queues::count(&mut self.store.lock(), &view, &backlog, &dead_letter_queues);
        }
    }

    fn save(&self, is_last: bool) {
        let mut file = self.file.lock();
        let tiers = self.store.lock().snapshot(&|_| true);
        if let Some(file) = &*file {
            file.write(&tiers::encode(&tiers));
        }
        if is_last {
            *file = None;
        }
    }

    async fn answer(self: Arc<Self>, body: Bytes) -> Result<Bytes, String> {
        let question = Question::decode(body).map_err(|error| error.to_string())?;
        let (keys, view) = (question.keys(), self.views.current());
        let tiers = self.current(&view).snapshot(&|key| question.totals.is_some() || keys.contains(&key));
        let (done, answered) = oneshot::channel();
        let work = move || {
            let answer = match &question.totals {
                Some(totals) => totals.answer(&tiers[0], &view).encode_to_vec(),
                None => question.answer(&tiers).encode_to_vec(),
            };
            drop(done.send(Bytes::from(answer)));
        };
        self.spawn.block(TaskKind::Call, Box::new(work));
        answered.await.map_err(|_| "it is stopping".to_owned())
    }

    async fn ask(&self, question: Question) -> Vec<(NodeId, Result<Bytes, String>)> {
        let _slot = self.questions.acquire(caller_account()).await;
        match self.nodes.get().and_then(Weak::upgrade) {
            Some(nodes) => nodes.ask_all(Topic::Metrics, question.encode_to_vec().into()).await,
            None => Vec::new(),
        }
    }
}

/// Runs until the metrics are dropped. It wakes at the start of each period.
async fn sample_and_save(metrics: Weak<Metrics>) {
    let mut last_save = None;
    while let Some(metrics) = metrics.upgrade() {
        metrics.sample();
        let (now, pause_ms) = (metrics.clock.boot(), SAMPLE_INTERVAL_MS - metrics.clock.wall().0 % SAMPLE_INTERVAL_MS);
        if now.since(*last_save.get_or_insert(now)) >= SAVE_INTERVAL_MS {
            last_save = Some(now);
            let saved = Arc::clone(&metrics);
            metrics.spawn.block(TaskKind::Maintenance, Box::new(move || saved.save(false)));
        }
        drop(metrics);
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
    }
}

impl Reader for Metrics {
    fn read(&self, view: &View, step: Step<'_>) {
        counting::step(&self.store, view, step);
    }
}

impl MetricSource for Metrics {
    fn read<'a>(&'a self, queries: &'a [MetricQuery]) -> PortFuture<'a, Vec<MetricData>> {
        Box::pin(async move {
            let plan = Plan::of(&self.views.current(), queries);
            let answers = self.ask(plan.question()).await;
            plan.merge(answers)
        })
    }

    fn totals<'a>(&'a self, account: AccountId, metrics: &'a [Metric], window_s: u32) -> PortFuture<'a, Totals> {
        Box::pin(async move {
            let (now_ms, step_s) = (self.clock.wall().0, u64::from(PERIOD_STEP_S));
            let from_s = (now_ms / 1_000).saturating_sub(window_s.into()) / step_s * step_s;
            let metrics = metrics.iter().map(|metric| *metric as u32).collect();
            let question = TotalsQuestion { account: account.number(), metrics, from_s, now_s: now_ms / 1_000 };
            totals::merge(self.ask(Question::for_totals(question)).await, now_ms - from_s * 1_000)
        })
    }

    fn count_put(&self, call: &PutCall) {
        counting::put(&self.store, call);
    }
}
