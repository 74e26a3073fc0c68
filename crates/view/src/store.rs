//! Holds the current view, and builds the next one from control group effects on a background thread.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::{Condvar, Mutex};
use tokio::sync::watch;

use bascule_model::ambient::{Spawn, TaskKind};
use bascule_model::uid::{ControlIndex, Uid};
use bascule_pattern::matcher::{Merge, MergeResult};
use bascule_ports::views::Views;
use bascule_statemachine::control::state::{Effect, State};

use crate::View;
use crate::freshness::Freshness;
use crate::limits::VIEW_WAIT_LIMIT_MS;

#[derive(Default)]
struct PendingViewUpdates {
    rebuilt: Option<(ControlIndex, State)>,
    /// Effects waiting for the builder. The state machine never blocks on this queue. The builder keeps up, so the size
    /// is bounded by the control group's in-flight entries.
    effects: Vec<Effect>,
    /// Completed matcher merges.
    merged: Vec<(Uid, MergeResult)>,
    index: ControlIndex,
    /// The region that the emulator is to show from now on.
    emulated_region: Option<String>,
    stopped: bool,
}

/// Publishes the current view. Readers load it once per call and never wait for the builder.
pub struct ViewStore {
    root: ArcSwap<View>,
    reached: watch::Sender<ControlIndex>,
    waiting: Mutex<PendingViewUpdates>,
    wake: Condvar,
    freshness: Freshness,
}

impl ViewStore {
    /// Starts the builder thread with an empty view.
    #[must_use]
    pub fn start(spawn: Arc<dyn Spawn>) -> Arc<Self> {
        let view_store = Arc::new(Self {
            root: ArcSwap::default(),
            reached: watch::Sender::default(),
            waiting: Mutex::default(),
            wake: Condvar::new(),
            freshness: Freshness::default(),
        });
        let (building, merging) = (Arc::clone(&view_store), Arc::clone(&spawn));
        spawn.block(TaskKind::Leading, Box::new(move || building.build(&*merging)));
        view_store
    }

    /// Returns the current view.
    #[must_use]
    pub fn current(&self) -> Arc<View> {
        self.root.load_full()
    }

    /// Waits for the view to reach `index`, and returns `None` on timeout. An index from an earlier incarnation counts
    /// as reached.
    pub async fn reached(&self, index: ControlIndex) -> Option<Arc<View>> {
        self.reached_within(index, VIEW_WAIT_LIMIT_MS).await
    }

    /// As [`ViewStore::reached`], within `limit_ms` milliseconds.
    pub async fn reached_within(&self, index: ControlIndex, limit_ms: u64) -> Option<Arc<View>> {
        if *self.reached.borrow() >= index {
            return Some(self.current());
        }
        // Unboxed, the timer would be copied with each put and each attempt.
        let has_reached = Box::pin(async {
            let mut reached = self.reached.subscribe();
            let waiting = reached.wait_for(|at| *at >= index);
            matches!(tokio::time::timeout(Duration::from_millis(limit_ms), waiting).await, Ok(Ok(_)))
        });
        has_reached.await.then(|| self.current())
    }

    /// Returns the index of the latest change that the builder was given. The current view may not have it yet.
    #[must_use]
    pub fn submitted(&self) -> ControlIndex {
        self.waiting.lock().index
    }

    /// Returns the view's freshness tracker.
    #[must_use]
    pub const fn freshness(&self) -> &Freshness {
        &self.freshness
    }

    /// Subscribes to view changes.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<ControlIndex> {
        self.reached.subscribe()
    }

    /// Makes the following views those of the emulator, in this region. Their index does not show the change.
    pub fn emulate(&self, region: &str) {
        self.waiting.lock().emulated_region = Some(region.to_owned());
        self.wake.notify_all();
    }

    /// Stops the builder thread.
    pub fn stop(&self) {
        self.waiting.lock().stopped = true;
        self.wake.notify_all();
    }

    fn build(self: &Arc<Self>, spawn: &dyn Spawn) {
        let mut emulated_region = None;
        loop {
            let (rebuilt, effects, merged, index) = {
                let mut waiting = self.waiting.lock();
                let is_idle = |waiting: &mut PendingViewUpdates| {
                    let news = waiting.rebuilt.is_some() || waiting.index > *self.reached.borrow();
                    !news && waiting.merged.is_empty() && waiting.emulated_region.is_none() && !waiting.stopped
                };
                self.wake.wait_while(&mut waiting, is_idle);
                if waiting.stopped {
                    return;
                }
                let waiting = &mut *waiting;
                emulated_region = waiting.emulated_region.take().or(emulated_region);
                let (effects, merged) = (mem::take(&mut waiting.effects), mem::take(&mut waiting.merged));
                (waiting.rebuilt.take(), effects, merged, waiting.index)
            };
            let mut next = match rebuilt {
                Some((index, state)) => View::of(index, state),
                None => View::clone(&self.root.load()),
            };
            next.apply_effects(effects);
            merged.into_iter().for_each(|(bus, merged)| next.merged(bus, merged));
            emulated_region.iter().for_each(|region| next.emulate(region));
            next.index = index;
            let merges = next.merges();
            self.root.store(Arc::new(next));
            self.reached.send_replace(index);
            for (bus, merge) in merges {
                let view_store = Arc::clone(self);
                spawn.block(TaskKind::Maintenance, Box::new(move || view_store.merge(bus, merge)));
            }
        }
    }

    fn merge(&self, bus: Uid, merge: Merge) {
        let merged = merge.run();
        self.waiting.lock().merged.push((bus, merged));
        self.wake.notify_all();
    }
}

impl Views for ViewStore {
    fn rebuild(&self, index: ControlIndex, state: State) {
        let mut waiting = self.waiting.lock();
        waiting.effects.clear();
        waiting.rebuilt = Some((index, state));
        waiting.index = index;
        self.wake.notify_all();
    }

    fn applied(&self, index: ControlIndex, effects: Vec<Effect>) {
        let mut waiting = self.waiting.lock();
        waiting.effects.extend(effects);
        waiting.index = index;
        self.wake.notify_all();
    }
}
