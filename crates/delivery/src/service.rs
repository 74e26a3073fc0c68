//! Runs a dispatcher for each group that this node leads, plus the tombstone, retention and scheduler tasks.

use std::collections::BTreeMap;
use std::sync::Arc;

use opentelemetry::metrics::Meter;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot, watch};

use bascule_model::ambient::{Clock, Entropy, Spawn, TaskKind};
use bascule_model::rate::Buckets;
use bascule_model::uid::GroupId;
use bascule_pki::client::OutboundConfig;
use bascule_routing::put::Put;
use bascule_routing::vault::Vault;
use bascule_routing::viewer::Viewer;
use bascule_statemachine::ports::ask::Ask;
use bascule_statemachine::ports::propose::Propose;
use bascule_statemachine::ports::tables::Tables;
use bascule_targets::egress::Egress;
use bascule_targets::http::Http;
use bascule_targets::kind;
use bascule_targets::kinds::Callers;
use bascule_targets::log::Sink;

use crate::backlog::BacklogGauges;
use crate::context::Context;
use crate::follower::Follower;
use crate::leads::{Lead, Leads};
use crate::limits::{LOADING_LIMIT_ATTEMPTS, PAYLOADS_LIMIT_BYTES, RATES_LIMIT_TARGETS};
use crate::meters::Meters;
use crate::{burial, clock, retention};

/// The operator's delivery settings.
pub struct Settings {
    /// Maximum attempts in flight plus uncommitted outcomes per group. This many deliveries can be repeated after a
    /// crash.
    pub unconfirmed_limit_deliveries: usize,
    /// Which network addresses targets may have.
    pub egress: Egress,
}

/// The dependencies of the delivery service.
pub struct Ports {
    /// The groups that this node leads.
    pub leads: Arc<Leads>,
    /// The groups' rows.
    pub tables: Arc<dyn Tables>,
    /// Proposes commands to the groups.
    pub propose: Arc<dyn Propose>,
    /// Queries group leaders, local or remote.
    pub ask: Arc<dyn Ask>,
    /// The view.
    pub viewer: Arc<Viewer>,
    /// Decrypts events for their targets.
    pub vault: Arc<Vault>,
    /// Puts events on other buses.
    pub put: Arc<Put>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Randomness for jitter.
    pub entropy: Arc<dyn Entropy>,
    /// Spawns tasks.
    pub spawn: Arc<dyn Spawn>,
    /// TLS settings for calls to targets.
    pub outbound: OutboundConfig,
    /// Where log targets write.
    pub log: Arc<dyn Sink>,
    /// Creates metrics.
    pub meter: Meter,
}

/// The delivery service.
pub struct Service {
    context: Arc<Context>,
    leads: Arc<Leads>,
    backlog: BacklogGauges,
}

struct Running {
    term: u64,
    ended: oneshot::Receiver<()>,
}

impl Service {
    /// Creates the service without starting it.
    #[must_use]
    pub fn new(settings: Settings, ports: Ports) -> Self {
        let http = Http::new(ports.outbound, settings.egress, Arc::clone(&ports.spawn));
        let callers = Callers::new(&Arc::new(kind::Ports {
            tables: Arc::clone(&ports.tables),
            propose: Arc::clone(&ports.propose),
            ask: ports.ask,
            vault: Arc::clone(&ports.vault),
            put: Arc::clone(&ports.put),
            clock: Arc::clone(&ports.clock),
            http,
            log: ports.log,
        }));
        let context = Arc::new(Context {
            tables: ports.tables,
            propose: ports.propose,
            viewer: ports.viewer,
            vault: ports.vault,
            put: ports.put,
            clock: ports.clock,
            entropy: ports.entropy,
            spawn: ports.spawn,
            callers,
            rates: Mutex::new(Buckets::new(RATES_LIMIT_TARGETS)),
            meters: Meters::new(&ports.meter),
            attempts: Arc::clone(&ports.leads.attempts),
            unconfirmed_limit: settings.unconfirmed_limit_deliveries,
            loading: Semaphore::new(LOADING_LIMIT_ATTEMPTS),
            payloads: Semaphore::new(PAYLOADS_LIMIT_BYTES),
            forbidden: Mutex::default(),
        });
        Self { context, leads: ports.leads, backlog: BacklogGauges::new(&ports.meter) }
    }

    /// Delivers until `stop` is set, then waits for all dispatchers to write their outcomes.
    pub async fn run(self, mut stop: watch::Receiver<bool>) {
        let (context, burying) = (Arc::clone(&self.context), stop.clone());
        let burial = async move { burial::run(&context, burying).await };
        self.context.spawn.spawn(TaskKind::Leading, Box::pin(burial));
        let (context, keeping, leads) = (Arc::clone(&self.context), stop.clone(), Arc::clone(&self.leads));
        let retention = async move { retention::run(&context, &leads, keeping).await };
        self.context.spawn.spawn(TaskKind::Leading, Box::pin(retention));
        let (context, ticking) = (Arc::clone(&self.context), stop.clone());
        let clock = async move { clock::run(&context, ticking).await };
        self.context.spawn.spawn(TaskKind::Leading, Box::pin(clock));
        let sampler = self.backlog.clone().run(Arc::clone(&self.context), Arc::clone(&self.leads), stop.clone());
        self.context.spawn.spawn(TaskKind::Upkeep, Box::pin(sampler));
        let mut leads = self.leads.watch();
        let mut running: BTreeMap<GroupId, Running> = BTreeMap::new();
        loop {
            let now = leads.borrow_and_update().clone();
            for (group, lead) in now {
                if running.get(&group).is_none_or(|running| running.term != lead.term) {
                    running.insert(group, self.follow(group, lead, stop.clone()));
                }
            }
            tokio::select! {
                changed = leads.changed() => if changed.is_err() { break },
                _ = stop.wait_for(|stop| *stop) => break,
            }
        }
        for (_, Running { ended, .. }) in running {
            // Success and error both mean that the dispatcher has exited.
            let _ = ended.await;
        }
    }

    fn follow(&self, group: GroupId, lead: Lead, stop: watch::Receiver<bool>) -> Running {
        let term = lead.term;
        let (done, ended) = oneshot::channel();
        let follower = Follower::new(Arc::clone(&self.context), group, lead, self.leads.watch(), stop);
        let work = async move {
            follower.run().await;
            // The receiver is dropped when a later term starts.
            let _ = done.send(());
        };
        self.context.spawn.spawn(TaskKind::Leading, Box::pin(work));
        Running { term, ended }
    }
}
