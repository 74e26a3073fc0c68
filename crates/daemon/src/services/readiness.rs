//! Tracks readiness: the node must be serving, know a leader for every group, have a current view, be able to
//! write its audit logs, and not hang.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use opentelemetry::metrics::Meter;

use bascule_audit::reader::{LogHead, LogReader};
use bascule_audit::record::Log;
use bascule_audit::recorder::{Priority, Recorder};
use bascule_audit_store::OwnLog;
use bascule_model::ambient::Clock;
use bascule_ports::cluster::{NearLimit, SealHealth};
use bascule_replication::groups::Groups;
use bascule_statemachine::codec::control::NodeState;
use bascule_targets::role_tokens::TokenIssuer;
use bascule_view::View;
use bascule_view::store::ViewStore;

use crate::services::audit_losses;
use crate::services::base::BaseServices;

/// Why a node is not ready, unless its start gives a more specific reason.
pub const STARTING: &str = "the node is starting";

/// The daemon's lifecycle phase.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LifecyclePhase {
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
struct ReadinessInputs {
    groups: Weak<Groups>,
    view_store: Weak<ViewStore>,
    token_issuer: Option<Weak<TokenIssuer>>,
    recorder: Arc<dyn Recorder>,
    audit_logs: Arc<dyn LogReader>,
    clock: Arc<dyn Clock>,
    /// What the watchdog has found.
    hang: Option<String>,
    /// What the load monitor has found. It does not make the node unready.
    near_limits: Vec<NearLimit>,
    /// What the last check of the seal has found. It does not make the node unready.
    seal: Option<SealHealth>,
    /// What the last check of the key and certificate files has found. It does not make the node unready.
    file_check: Option<Result<(), String>>,
}

/// The readiness state, set by the daemon and read by the admin listener.
pub struct Readiness {
    inner: Mutex<(LifecyclePhase, Option<ReadinessInputs>)>,
}

impl Default for Readiness {
    fn default() -> Self {
        Self { inner: Mutex::new((LifecyclePhase::Starting, None)) }
    }
}

impl Readiness {
    /// Registers the metric. Each scrape computes it, so it has a value in every phase, before any service runs.
    pub fn export(self: &Arc<Self>, meter: &Meter) {
        let readiness = Arc::downgrade(self);
        meter
            .u64_observable_gauge("bascule_ready")
            .with_description("1 if this node is ready, as `/readyz` says. 0 while it starts, waits or stops.")
            .with_callback(move |observer| {
                observer.observe(u64::from(readiness.upgrade().is_some_and(|it| it.check().is_ok())), &[]);
            })
            .build();
    }

    /// Marks startup as complete.
    pub fn serving(&self, services: &BaseServices, clock: Arc<dyn Clock>) {
        let (groups, view_store) = (Arc::downgrade(&services.groups), Arc::downgrade(&services.view_store));
        let token_issuer = services.token_issuer.as_ref().map(Arc::downgrade);
        let recorder = Arc::clone(&services.audit.store) as _;
        let audit_logs = Arc::clone(&services.audit.store) as _;
        let watched = ReadinessInputs {
            groups,
            view_store,
            token_issuer,
            recorder,
            audit_logs,
            clock,
            hang: None,
            near_limits: Vec::new(),
            seal: None,
            file_check: None,
        };
        *self.inner.lock().unwrap_or_else(PoisonError::into_inner) = (LifecyclePhase::Serving, Some(watched));
    }

    /// Sets or clears the watchdog's reason why the node is not ready.
    pub fn set_hang(&self, reason: Option<String>) {
        if let Some(watched) = &mut self.inner.lock().unwrap_or_else(PoisonError::into_inner).1 {
            watched.hang = reason;
        }
    }

    /// Sets the stages that are near their limit, which peers hear of together with the node's readiness.
    pub fn set_near_limits(&self, near_limits: Vec<NearLimit>) {
        if let Some(watched) = &mut self.inner.lock().unwrap_or_else(PoisonError::into_inner).1 {
            watched.near_limits = near_limits;
        }
    }

    /// Returns the stages that are near their limit.
    pub fn near_limits(&self) -> Vec<NearLimit> {
        let inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        inner.1.as_ref().map(|watched| watched.near_limits.clone()).unwrap_or_default()
    }

    /// Sets the state of the seal, which peers hear of together with the node's readiness.
    pub fn set_seal(&self, seal: SealHealth) {
        if let Some(watched) = &mut self.inner.lock().unwrap_or_else(PoisonError::into_inner).1 {
            watched.seal = Some(seal);
        }
    }

    /// Returns the state of the seal, if the node has one.
    pub fn seal(&self) -> Option<SealHealth> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner).1.as_ref()?.seal.clone()
    }

    /// Sets the result of the check of the node's files, which peers hear of together with the node's readiness.
    pub fn set_file_check(&self, result: Result<(), String>) {
        if let Some(watched) = &mut self.inner.lock().unwrap_or_else(PoisonError::into_inner).1 {
            watched.file_check = Some(result);
        }
    }

    /// Returns the result of the last check of the node's files, or `None` before the first.
    pub fn file_check(&self) -> Option<Result<(), String>> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner).1.as_ref()?.file_check.clone()
    }

    /// Marks the start of shutdown.
    pub fn stopping(&self) {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner).0 = LifecyclePhase::Stopping;
    }

    /// Marks the node as temporarily not serving, for the given reason.
    pub fn waiting(&self, why: String) {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner).0 = LifecyclePhase::Waiting(why);
    }

    /// Returns the groups, from the end of startup until they stop.
    pub fn groups(&self) -> Option<Arc<Groups>> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner).1.as_ref()?.groups.upgrade()
    }

    /// Returns the current view, from the end of startup until the node stops.
    pub fn view(&self) -> Option<Arc<View>> {
        Some(self.inner.lock().unwrap_or_else(PoisonError::into_inner).1.as_ref()?.view_store.upgrade()?.current())
    }

    /// Returns the unacknowledged losses of this node's audit logs, from the end of startup until the node stops.
    pub fn audit_losses(&self) -> Option<Vec<String>> {
        let (view, node) = (self.view()?, self.groups()?.node());
        let reader = Arc::clone(&self.inner.lock().unwrap_or_else(PoisonError::into_inner).1.as_ref()?.audit_logs);
        let logs = Log::ALL.map(|log| {
            let LogHead { size, gaps, .. } = reader.head(log);
            OwnLog { log, size, gaps }
        });
        Some(audit_losses::unacknowledged(&view, node, &logs))
    }

    /// Returns the issuer of role tokens, if the node has one, from the end of startup until it stops.
    pub fn token_issuer(&self) -> Option<Arc<TokenIssuer>> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner).1.as_ref()?.token_issuer.as_ref()?.upgrade()
    }

    /// Checks whether the node is ready.
    ///
    /// # Errors
    /// Fails with a human-readable reason if the node is not ready.
    pub fn check(&self) -> Result<(), String> {
        let inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        match (&inner.0, &inner.1) {
            (LifecyclePhase::Starting, _) | (LifecyclePhase::Serving, None) => Err(STARTING.to_owned()),
            (LifecyclePhase::Waiting(why), _) => Err(why.clone()),
            (LifecyclePhase::Stopping, _) => Err("the node is stopping".to_owned()),
            (LifecyclePhase::Serving, Some(watched)) => watched.check(),
        }
    }

    /// Like [`Readiness::check`], and the cluster must also count the node as active.
    ///
    /// # Errors
    /// Fails with a human-readable reason.
    pub fn check_active(&self) -> Result<(), String> {
        self.check()?;
        let inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        let running = inner.1.as_ref().and_then(|it| Some((it.groups.upgrade()?.node(), it.view_store.upgrade()?)));
        let (node, view_store) = running.ok_or("the groups have stopped")?;
        match view_store.current().members.nodes().find(|it| it.id == node).map(|it| it.state) {
            Some(NodeState::Active) => Ok(()),
            Some(NodeState::Draining) => {
                Err(format!("the node is drained; to end that: bascule cluster resume {}", node.0))
            }
            _ => Err("the node is joining or leaving the cluster".to_owned()),
        }
    }
}

impl ReadinessInputs {
    fn check(&self) -> Result<(), String> {
        let (Some(groups), Some(view_store)) = (self.groups.upgrade(), self.view_store.upgrade()) else {
            return Err("the groups have stopped".to_owned());
        };
        for log in Log::ALL {
            self.recorder.admit(log, Priority::Normal).map_err(|error| error.to_string())?;
        }
        if let Some(reason) = &self.hang {
            return Err(reason.clone());
        }
        if groups.control_leader().is_none() {
            return Err("the control group has no known leader".to_owned());
        }
        let shards = groups.shard_leaders();
        let led = shards.iter().filter(|(_, leader)| leader.is_some()).count();
        if led < shards.len() {
            return Err(format!("only {led} of {} shard groups have a known leader", shards.len()));
        }
        if view_store.current().cluster.is_none() {
            return Err("the cluster state has not been loaded yet".to_owned());
        }
        view_store.freshness().check(self.clock.boot()).map_err(|stale| stale.to_string())
    }
}
