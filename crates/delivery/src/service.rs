//! Runs a dispatcher for each group that this node leads, plus the tombstone and retention tasks.

use std::collections::BTreeMap;
use std::sync::Arc;

use opentelemetry::metrics::Meter;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot, watch};

use bascule_egress::Outbound;
use bascule_model::ambient::{Clock, Entropy, Spawn, TaskKind};
use bascule_model::uid::GroupId;
use bascule_ports::node_queries::NodeQueries;
use bascule_routing::payload_crypto::PayloadCrypto;
use bascule_routing::put::EventPublisher;
use bascule_statemachine::ports::propose::Propose;
use bascule_statemachine::ports::query::LeaderQueries;
use bascule_statemachine::ports::tables::Tables;
use bascule_targets::adapter::Adapters;
use bascule_targets::invokers::Invokers;
use bascule_targets::kind::{self, Invoker};
use bascule_targets::kinds::TokenCache;
use bascule_targets::log::Sink;
use bascule_targets::probe::TargetProbe;
use bascule_targets::tokens::RoleTokens;
use bascule_view::store::ViewStore;

use crate::allowed_targets::AllowedTargets;
use crate::backlog::BacklogGauges;
use crate::context::DeliveryContext;
use crate::dispatcher::Dispatcher;
use crate::leadership::{GroupLeadership, Leadership};
use crate::limits::LOADING_LIMIT_ATTEMPTS;
use crate::link_rates::{self, LinkRates};
use crate::metrics::DeliveryMetrics;
use crate::payload_shares::PayloadShares;
use crate::probe::Probe;
use crate::relay::{self, Relays};
use crate::retry_slots::RetrySlots;
use crate::{retention, slot_moves, tombstone_sync};

/// The operator's delivery settings.
pub struct DeliverySettings {
    /// Maximum attempts in flight plus uncommitted outcomes per group. This many deliveries can be repeated after a
    /// crash.
    pub unconfirmed_limit_deliveries: usize,
}

/// The dependencies of the delivery service.
pub struct DeliveryPorts {
    /// The groups that this node leads.
    pub leadership: Arc<Leadership>,
    /// The groups' rows.
    pub tables: Arc<dyn Tables>,
    /// Proposes commands to the groups.
    pub propose: Arc<dyn Propose>,
    /// Queries group leaders, local or remote.
    pub leaders: Arc<dyn LeaderQueries>,
    /// Asks other nodes to call the targets that this one cannot reach.
    pub nodes: Arc<dyn NodeQueries>,
    /// The view.
    pub view_store: Arc<ViewStore>,
    /// Decrypts events for their targets.
    pub crypto: Arc<PayloadCrypto>,
    /// Puts events on other buses.
    pub put: Arc<EventPublisher>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Randomness for jitter.
    pub entropy: Arc<dyn Entropy>,
    /// Spawns tasks.
    pub spawn: Arc<dyn Spawn>,
    /// Opens connections to targets.
    pub outbound: Outbound,
    /// The clients of outside services.
    pub adapters: Adapters,
    /// Takes the events for targets in AWS, if this node is the emulator.
    pub recorder: Option<Arc<dyn Invoker>>,
    /// Sends events to linked regions.
    pub forwarder: Arc<dyn Invoker>,
    /// Carries out responses to findings.
    pub responder: Arc<dyn Invoker>,
    /// Issues the tokens of roles.
    pub role_tokens: Option<Arc<dyn RoleTokens>>,
    /// Where log targets write.
    pub log: Arc<dyn Sink>,
    /// Creates metrics.
    pub meter: Meter,
}

/// The delivery service.
pub struct Service {
    context: Arc<DeliveryContext>,
    leadership: Arc<Leadership>,
    leaders: Arc<dyn LeaderQueries>,
    backlog: BacklogGauges,
}

struct RunningDispatcher {
    term: u64,
    ended: oneshot::Receiver<()>,
}

impl Service {
    /// Creates the service without starting it.
    #[must_use]
    pub fn new(settings: DeliverySettings, ports: DeliveryPorts) -> Self {
        let http = ports.outbound.https();
        let target_ports = Arc::new(kind::TargetPorts {
            tables: Arc::clone(&ports.tables),
            propose: Arc::clone(&ports.propose),
            leaders: Arc::clone(&ports.leaders),
            crypto: Arc::clone(&ports.crypto),
            put: Arc::clone(&ports.put),
            clock: Arc::clone(&ports.clock),
            http,
            plain_http: ports.outbound.plain_http(),
            outbound: ports.outbound,
            view_store: Arc::clone(&ports.view_store),
            oauth: TokenCache::default(),
            role_tokens: ports.role_tokens,
            log: ports.log,
        });
        let invokers = Invokers::new(&target_ports, ports.adapters, ports.forwarder, ports.responder, ports.recorder);
        let context = Arc::new(DeliveryContext {
            tables: ports.tables,
            propose: ports.propose,
            view_store: ports.view_store,
            crypto: ports.crypto,
            put: ports.put,
            clock: ports.clock,
            entropy: ports.entropy,
            spawn: ports.spawn,
            invokers,
            relays: Relays::new(ports.nodes),
            rates: Mutex::default(),
            retry_slots: RetrySlots::default(),
            link_rates: LinkRates::default(),
            allowed: AllowedTargets::default(),
            meters: DeliveryMetrics::new(&ports.meter),
            attempts: Arc::clone(&ports.leadership.attempts),
            unconfirmed_limit: settings.unconfirmed_limit_deliveries,
            loading: Semaphore::new(LOADING_LIMIT_ATTEMPTS),
            shares: PayloadShares::default(),
            forbidden: Mutex::default(),
        });
        Self {
            context,
            leadership: ports.leadership,
            leaders: ports.leaders,
            backlog: BacklogGauges::new(&ports.meter),
        }
    }

    /// Returns what the workers of features share with the dispatchers.
    #[must_use]
    pub const fn context(&self) -> &Arc<DeliveryContext> {
        &self.context
    }

    /// Returns the port for tests and health checks of targets. Call it once, because the port counts them.
    #[must_use]
    pub fn probe(&self) -> Arc<dyn TargetProbe> {
        Arc::new(Probe::new(Arc::clone(&self.context)))
    }

    /// Delivers until `stop` is set, then waits for all dispatchers to write their outcomes.
    pub async fn run(self, mut stop: watch::Receiver<bool>) {
        relay::serve(&self.context);
        let (context, tombstone_stop) = (Arc::clone(&self.context), stop.clone());
        let tombstones = async move { tombstone_sync::run(&context, tombstone_stop).await };
        self.context.spawn.spawn(TaskKind::Leading, Box::pin(tombstones));
        let (context, keeping, leadership) = (Arc::clone(&self.context), stop.clone(), Arc::clone(&self.leadership));
        let retention = async move { retention::run(&context, &leadership, keeping).await };
        self.context.spawn.spawn(TaskKind::Leading, Box::pin(retention));
        let moves = slot_moves::run(Arc::clone(&self.context), Arc::clone(&self.leadership), stop.clone());
        self.context.spawn.spawn(TaskKind::Leading, Box::pin(moves));
        let sampler = self.backlog.clone().run(Arc::clone(&self.context), Arc::clone(&self.leadership), stop.clone());
        self.context.spawn.spawn(TaskKind::Maintenance, Box::pin(sampler));
        let shares = link_rates::run(Arc::clone(&self.context), Arc::clone(&self.leaders), stop.clone());
        self.context.spawn.spawn(TaskKind::Leading, Box::pin(shares));
        let mut leadership = self.leadership.watch();
        let mut running: BTreeMap<GroupId, RunningDispatcher> = BTreeMap::new();
        loop {
            let now = leadership.borrow_and_update().clone();
            for (group, lead) in now {
                if running.get(&group).is_none_or(|running| running.term != lead.term) {
                    running.insert(group, self.start_dispatcher(group, lead, stop.clone()));
                }
            }
            tokio::select! {
                changed = leadership.changed() => if changed.is_err() { break },
                _ = stop.wait_for(|stop| *stop) => break,
            }
        }
        for (_, RunningDispatcher { ended, .. }) in running {
            // Success and error both mean that the dispatcher has exited.
            let _ = ended.await;
        }
    }

    fn start_dispatcher(
        &self,
        group: GroupId,
        lead: GroupLeadership,
        stop: watch::Receiver<bool>,
    ) -> RunningDispatcher {
        let term = lead.term;
        let (done, ended) = oneshot::channel();
        let dispatcher = Dispatcher::new(Arc::clone(&self.context), group, lead, self.leadership.watch(), stop);
        let work = async move {
            dispatcher.run().await;
            // The receiver is dropped when a later term starts.
            let _ = done.send(());
        };
        self.context.spawn.spawn(TaskKind::Leading, Box::pin(work));
        RunningDispatcher { term, ended }
    }
}
