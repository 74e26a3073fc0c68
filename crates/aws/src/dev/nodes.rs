//! Gives each region that callers use a node of its own, behind the AWS endpoint of the emulator's first node.
//!
//! A node belongs to a region while it has resources or requests. After that it is free to move, and the first node is
//! taken first. So tests that use one region always get the node that the context file names.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use tokio::sync::{Mutex, MutexGuard, oneshot, watch};
use tokio::time::timeout;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_ingress::stack::ClientInfo;
use bascule_model::ambient::{Spawn, TaskKind};
use bascule_model::arn::is_region;
use bascule_model::uid::ControlIndex;

use crate::dev::region::{EmulatorRegion, is_in};
use crate::dev::{DEADLINE, iam_copy};
use crate::dispatch::Endpoint;
use crate::limits::EMULATOR_LIMIT_REGIONS;

/// What the process does for the emulator. The methods may block, and their errors are messages for the caller.
pub trait EmulatorHost: Send + Sync {
    /// Starts the node with this number, unless it is running.
    ///
    /// # Errors
    /// Fails if the node does not become ready.
    fn start_node(&self, emulator: &Arc<Emulator>, number: usize) -> Result<(), String>;

    /// Creates the resources that the emulator started with.
    ///
    /// # Errors
    /// Fails if one of them is refused.
    fn after_reset(&self) -> Result<(), String>;
}

/// What the nodes of the emulator share.
pub struct Emulator {
    host: Arc<dyn EmulatorHost>,
    /// By number. A node that has stopped keeps its place.
    endpoints: watch::Sender<Vec<Weak<Endpoint>>>,
    is_ready: watch::Sender<bool>,
    /// Whether the last reset failed to create the resources to start with.
    lacks_resources: AtomicBool,
    /// Held while a request gets its node, and during a reset.
    assigning: Mutex<()>,
}

/// One node of the emulator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EmulatorNode {
    /// The first node has the number 0.
    pub number: usize,
    /// Its region.
    pub region: EmulatorRegion,
    /// Whether it stays in its region also while it is empty.
    pub is_pinned: bool,
    /// What it shares with the others.
    pub emulator: Arc<Emulator>,
}

/// What an endpoint keeps if its node is the emulator's.
#[derive(Default)]
pub(crate) struct NodeState {
    /// Each request in progress for its region has a clone, unless a reset has come since.
    pub(super) requests: parking_lot::Mutex<Arc<()>>,
    /// The first node's control index when its users and roles were last copied to this one.
    pub(super) copied_iam: Mutex<ControlIndex>,
}

impl Endpoint {
    pub(crate) fn emulator_node(&self) -> Option<&EmulatorNode> {
        self.dev.as_ref()?.emulator.as_ref()
    }

    /// Makes calls on this node because of a request to another, and records them as parts of one named `name`.
    pub(super) async fn own_call(
        &self,
        client: &ClientInfo,
        name: &str,
        calls: impl Future<Output = Result<(), Refusal>>,
    ) -> Result<(), Refusal> {
        let audit = client.audit(&self.auditor, "bascule-emulator");
        audit.describe("bascule", name, "");
        let result = audit.scope(calls).await;
        let error = result.as_ref().err().map(|refusal| (refusal.reason, refusal.reason.aws_error()));
        audit.finish_request(error).await.and(result)
    }
}

/// A node for one request. It does not move until this is dropped.
pub(crate) struct Assigned {
    pub(crate) endpoint: Arc<Endpoint>,
    _request: Option<Arc<()>>,
}

impl Assigned {
    fn to(endpoint: &Arc<Endpoint>) -> Self {
        Self { endpoint: Arc::clone(endpoint), _request: Some(Arc::clone(&endpoint.emulated.requests.lock())) }
    }
}

impl Emulator {
    /// Requests wait until [`Self::set_ready`].
    #[must_use]
    pub fn new(host: Arc<dyn EmulatorHost>) -> Arc<Self> {
        let (endpoints, is_ready, lacks_resources, assigning) = Default::default();
        Arc::new(Self { host, endpoints, is_ready, lacks_resources, assigning })
    }

    /// Says that the earlier nodes run again, and that the resources to start with exist.
    pub fn set_ready(&self) {
        self.is_ready.send_replace(true);
    }

    pub(crate) fn register(self: &Arc<Self>, number: usize, endpoint: &Arc<Endpoint>) {
        if let Some(recorder) = endpoint.api.recorder() {
            let emulator = Arc::clone(self);
            recorder.connect(Box::new(move |region| {
                if !*emulator.is_ready.borrow() {
                    return Err("the emulator is starting".to_owned());
                }
                let endpoints = emulator.endpoints().map_err(|refusal| refusal.message)?;
                let mut regions = endpoints.iter().map(|node| node.api.as_other_region());
                Ok(regions.find(|other| is_in(&other.view, region) && other.view.has_regional_resources()))
            }));
        }
        if number > 0 {
            let follow = iam_copy::follow(Arc::clone(self), Arc::downgrade(endpoint));
            endpoint.spawn.spawn(TaskKind::Maintenance, Box::pin(follow));
        }
        self.endpoints.send_modify(|endpoints| {
            endpoints.resize_with(endpoints.len().max(number + 1), Weak::new);
            endpoints[number] = Arc::downgrade(endpoint);
        });
    }

    /// All nodes, by number.
    pub(crate) fn endpoints(&self) -> Result<Vec<Arc<Endpoint>>, Refusal> {
        let endpoints: Option<Vec<_>> = self.endpoints.borrow().iter().map(Weak::upgrade).collect();
        endpoints.ok_or_else(not_running)
    }

    /// The node that has the users, roles and credentials of all regions.
    pub(crate) fn first(&self) -> Result<Arc<Endpoint>, Refusal> {
        self.endpoints.borrow().first().and_then(Weak::upgrade).ok_or_else(not_running)
    }

    pub(super) async fn ready(&self) {
        drop(self.is_ready.subscribe().wait_for(|is_ready| *is_ready).await);
    }

    /// Keeps requests waiting until the guard is dropped.
    pub(crate) async fn pause(&self) -> MutexGuard<'_, ()> {
        self.ready().await;
        self.assigning.lock().await
    }

    /// Returns the node of a region, or the first one for `None`, which stands for what all regions share.
    pub(crate) async fn assign(self: &Arc<Self>, region: Option<&str>) -> Result<Assigned, Refusal> {
        let _assigning = self.pause().await;
        let first = self.first()?;
        let Some(region) = region else { return Ok(Assigned { endpoint: first, _request: None }) };
        let Some(own) = first.emulator_node().filter(|node| !region.is_empty() && node.region.file.is_some()) else {
            return Ok(Assigned::to(&first));
        };
        // Tests often say `local`, which no ARN can have.
        let region = if is_region(region) { region } else { &own.region.first };
        let is_used = |node: &Arc<Endpoint>| {
            node.emulator_node().is_some_and(|node| node.is_pinned) || node.views.current().has_regional_resources()
        };
        let (used, empty): (Vec<_>, Vec<_>) = self.endpoints()?.into_iter().partition(is_used);
        let (busy, free): (Vec<_>, Vec<_>) =
            empty.into_iter().partition(|node| Arc::strong_count(&node.emulated.requests.lock()) > 1);
        if let Some(endpoint) = used.iter().chain(&busy).find(|node| is_in(&node.views.current(), region)) {
            return Ok(Assigned::to(endpoint));
        }
        let endpoint = match free.into_iter().next() {
            Some(endpoint) => endpoint,
            None => self.add_node(&*first.spawn, used.len() + busy.len(), region).await?,
        };
        if let Some(node) = endpoint.emulator_node() {
            node.region.move_to(&endpoint.views, region).await?;
        }
        if !is_in(&endpoint.views.current(), region) {
            let message = format!("the node for the region {region} has just got resources in another: try again");
            return Err(Refusal::new(Reason::Internal, message));
        }
        Ok(Assigned::to(&endpoint))
    }

    async fn add_node(
        self: &Arc<Self>,
        spawn: &dyn Spawn,
        number: usize,
        region: &str,
    ) -> Result<Arc<Endpoint>, Refusal> {
        if number >= EMULATOR_LIMIT_REGIONS {
            let message = format!(
                "the emulator cannot add the region {region}: it has resources in {number} regions, which is the \
                 limit. Reset it"
            );
            return Err(Refusal::new(Reason::ValidationFailed, message));
        }
        let emulator = Arc::clone(self);
        let start = move || {
            let started = emulator.host.start_node(&emulator, number);
            started.inspect_err(|_| emulator.endpoints.send_modify(|endpoints| endpoints.truncate(number)))
        };
        blocking(spawn, start).await?;
        let mut endpoints = self.endpoints.subscribe();
        drop(timeout(DEADLINE, endpoints.wait_for(|endpoints| endpoints.len() > number)).await);
        self.endpoints()?.get(number).cloned().ok_or_else(not_running)
    }

    /// Fails if a test would not find what it expects.
    pub(crate) fn check_health(&self) -> Result<(), Refusal> {
        if self.lacks_resources.load(Ordering::Relaxed) {
            let message = "the last reset has not applied the folder of `--apply`. Correct it, and reset again";
            return Err(Refusal::new(Reason::Internal, message));
        }
        self.endpoints().map(drop)
    }

    pub(crate) async fn after_reset(&self) -> Result<(), Refusal> {
        let host = Arc::clone(&self.host);
        self.lacks_resources.store(true, Ordering::Relaxed);
        blocking(&*self.first()?.spawn, move || host.after_reset()).await?;
        self.lacks_resources.store(false, Ordering::Relaxed);
        Ok(())
    }
}

async fn blocking(
    spawn: &dyn Spawn,
    work: impl FnOnce() -> Result<(), String> + Send + 'static,
) -> Result<(), Refusal> {
    let (done, result) = oneshot::channel();
    spawn.block(TaskKind::Call, Box::new(move || drop(done.send(work()))));
    result.await.map_err(|_| not_running())?.map_err(|why| Refusal::new(Reason::Internal, why))
}

fn not_running() -> Refusal {
    Refusal::new(Reason::Internal, "a node of the emulator is not running. The emulator's log says why")
}

impl fmt::Debug for Emulator {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Emulator")
    }
}

impl PartialEq for Emulator {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for Emulator {}
