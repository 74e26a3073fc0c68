//! Runs replays. The control leader runs a coordinator per replay, and each shard leader a worker.
//!
//! In: the view's replays, and the archives and dead letters of the groups that this node leads.
//! Out: replayed events with their position, and each replay's status in the control group.
//! Never: moves an event to another group, or relies on memory for a replay's position.

mod cleanup;
mod coordinator;
mod interruptions;
mod source;
mod status;
mod step;
mod throttle;
mod worker;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry::metrics::Meter;
use tokio::sync::{oneshot, watch};

use bascule_delivery::context::DeliveryContext;
use bascule_model::ambient::TaskKind;
use bascule_model::uid::{GroupId, Uid};
use bascule_statemachine::codec::replay::ReplayState;
use bascule_view::View;
use bascule_view::replay::Replay;

use crate::replay::worker::{Worker, WorkerPool};

const INTERVAL: Duration = Duration::from_millis(200);

/// Starts and stops the tasks of replays as replays and leaders change.
pub(crate) struct ReplayService {
    context: Arc<DeliveryContext>,
    pool: Arc<WorkerPool>,
}

/// Ends its task when dropped. Tasks can end at any point, because each of their writes is atomic.
type TaskGuard = oneshot::Sender<()>;

impl ReplayService {
    pub(crate) fn new(context: &Arc<DeliveryContext>, meter: &Meter) -> Self {
        Self { context: Arc::clone(context), pool: Arc::new(WorkerPool::new(meter)) }
    }

    /// Starts the service, which runs until `stop` is set.
    pub(crate) fn start(&self, stop: watch::Receiver<bool>) {
        let service = Self { context: Arc::clone(&self.context), pool: Arc::clone(&self.pool) };
        self.context.spawn.spawn(TaskKind::Leading, Box::pin(service.run(stop)));
    }

    async fn run(self, mut stop: watch::Receiver<bool>) {
        let _cleanup = self.spawn(cleanup::run(Arc::clone(&self.context)));
        let (mut index, mut replays) = (None, BTreeMap::new());
        let mut tasks: BTreeMap<(Uid, GroupId, u64), TaskGuard> = BTreeMap::new();
        loop {
            tokio::select! {
                () = tokio::time::sleep(INTERVAL) => {}
                _ = stop.wait_for(|stop| *stop) => return,
            }
            let view = self.context.view_store.current();
            if index.replace(view.index) != Some(view.index) {
                replays = decode_changed(&view, replays);
            }
            let mut unneeded = std::mem::take(&mut tasks);
            for (uid, replay) in &replays {
                for (group, term) in self.groups_with_work(replay.record.state()) {
                    let task = unneeded.remove(&(*uid, group, term));
                    tasks.insert((*uid, group, term), task.unwrap_or_else(|| self.start_task(replay, group, term)));
                }
            }
        }
    }

    /// The groups that this node leads and that have work for a replay in this state, with their terms.
    fn groups_with_work(&self, state: ReplayState) -> Vec<(GroupId, u64)> {
        let mut groups = Vec::new();
        if !state.is_finished() {
            groups.extend(self.context.propose.control_term().map(|term| (GroupId::CONTROL, term)));
        }
        if state.is_running() {
            groups.extend(self.context.propose.led_groups().iter().map(|led| (led.group, led.term)));
        }
        groups
    }

    fn start_task(&self, replay: &Replay, group: GroupId, term: u64) -> TaskGuard {
        let context = Arc::clone(&self.context);
        if group == GroupId::CONTROL {
            return self.spawn(coordinator::run(context, Arc::clone(&replay.resource), term));
        }
        self.spawn(Worker::new(context, Arc::clone(&self.pool), replay.clone(), group, term).run())
    }

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) -> TaskGuard {
        let (guard, dropped) = oneshot::channel();
        let task = async move {
            tokio::select! {
                () = work => {}
                _ = dropped => {}
            }
        };
        self.context.spawn.spawn(TaskKind::Leading, Box::pin(task));
        guard
    }
}

/// Returns the view's replays, reusing those of `known` that have not changed.
fn decode_changed(view: &View, mut known: BTreeMap<Uid, Replay>) -> BTreeMap<Uid, Replay> {
    let decoded = bascule_view::replay::all(view).filter_map(|resource| {
        let unchanged = known.remove(&resource.uid).filter(|old| old.resource.changed_at == resource.changed_at);
        Some((resource.uid, unchanged.or_else(|| Replay::of(resource).ok())?))
    });
    decoded.collect()
}
