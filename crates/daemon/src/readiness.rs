//! Tracks readiness: the node must be serving, know a leader for every group, and have a current view.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use bascule_model::ambient::Clock;
use bascule_replication::groups::Groups;
use bascule_routing::viewer::Viewer;
use bascule_statemachine::ports::propose::Propose;

/// The daemon's lifecycle phase.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Phase {
    /// Services are starting and logs are being recovered.
    Starting,
    /// Calls are served.
    Serving,
    /// No new calls are accepted.
    Stopping,
    /// Serving is suspended for the given reason.
    Waiting(String),
}

/// The services that readiness depends on. Weak references keep a check from delaying their shutdown.
struct Watched {
    groups: Weak<Groups>,
    viewer: Weak<Viewer>,
    shards: usize,
    clock: Arc<dyn Clock>,
}

/// The readiness state, set by the daemon and read by the admin listener.
pub struct Readiness {
    inner: Mutex<(Phase, Option<Watched>)>,
}

impl Default for Readiness {
    fn default() -> Self {
        Self { inner: Mutex::new((Phase::Starting, None)) }
    }
}

impl Readiness {
    /// Marks startup as complete.
    pub fn serving(&self, groups: &Arc<Groups>, viewer: &Arc<Viewer>, shards: usize, clock: Arc<dyn Clock>) {
        let watched = Watched { groups: Arc::downgrade(groups), viewer: Arc::downgrade(viewer), shards, clock };
        *self.inner.lock().unwrap_or_else(PoisonError::into_inner) = (Phase::Serving, Some(watched));
    }

    /// Marks the start of shutdown.
    pub fn stopping(&self) {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner).0 = Phase::Stopping;
    }

    /// Marks the node as temporarily not serving, for the given reason.
    pub fn waiting(&self, why: String) {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner).0 = Phase::Waiting(why);
    }

    /// Checks whether the node is ready.
    ///
    /// # Errors
    /// Fails with a human-readable reason if the node is not ready.
    pub fn ask(&self) -> Result<(), String> {
        let inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        match (&inner.0, &inner.1) {
            (Phase::Starting, _) | (Phase::Serving, None) => Err("the node is starting".to_owned()),
            (Phase::Waiting(why), _) => Err(why.clone()),
            (Phase::Stopping, _) => Err("the node is stopping".to_owned()),
            (Phase::Serving, Some(watched)) => watched.ask(),
        }
    }
}

impl Watched {
    fn ask(&self) -> Result<(), String> {
        let (Some(groups), Some(viewer)) = (self.groups.upgrade(), self.viewer.upgrade()) else {
            return Err("the groups have stopped".to_owned());
        };
        if groups.control_leader().is_none() {
            return Err("the control group has no known leader".to_owned());
        }
        let led = groups.led().len() + groups.elsewhere().len();
        if led < self.shards {
            return Err(format!("only {led} of {} shard groups have a known leader", self.shards));
        }
        if viewer.now().cluster.is_none() {
            return Err("the cluster state has not been loaded yet".to_owned());
        }
        viewer.freshness().check(self.clock.boot()).map_err(|stale| stale.to_string())
    }
}
