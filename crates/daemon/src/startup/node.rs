//! Builds and connects the node's services in order, and stops them in reverse order.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry::metrics::Meter;
use tokio::sync::watch;

use bascule_delivery::service::{self, Service};
use bascule_model::ambient::TaskKind;
use bascule_ports::cluster::NodeReadiness;
use bascule_regions::forwarder::Forwarder;
use bascule_replication::groups::Groups;
use bascule_routing::keys::maintenance::KeyMaintenance;
use bascule_routing::view_watch;
use bascule_view::store::ViewStore;

use crate::config::Settings;
use crate::disk::archive_check;
use crate::disk::data_dir::{self, DataDir};
use crate::disk::databases::Databases;
use crate::disk::peer_addresses;
use crate::disk::space_watch::SpaceMonitor;
use crate::limits::{EARLY_API_AFTER_MS, PEERS_POLL_MS, REPORT_WAIT_AFTER_MS};
use crate::process::error::Error;
use crate::process::runtimes::Runtimes;
use crate::process::service_handle::ServiceHandle;
use crate::process::system::Env;
use crate::services::audit_bus::AuditBusPublisher;
use crate::services::base::BaseServices;
use crate::services::bootstrap::Bootstrap;
use crate::services::observers::Observers;
use crate::services::quotas;
use crate::services::rotation::files::RotatedFiles;
use crate::services::{cluster_init, features, regions, rotation};
use crate::startup::api_listeners::{self, ApiListeners, bind_if_set};
use crate::telemetry;
use crate::telemetry::metrics::MetricsRegistry;
use crate::trust::issued::recorder::IssuedRecorder;
use crate::trust::revocations::{RevocationEnforcer, RevocationStatus};

/// The services of a running node.
pub struct RunningNode {
    services: BaseServices,
    /// The listeners of the API.
    pub api: ApiListeners,
    /// The bound address for linked regions, if enabled.
    pub region: Option<SocketAddr>,
    /// The cluster-wide revocation status.
    pub revocations: Arc<RevocationStatus>,
    recorder: Arc<IssuedRecorder>,
    observers: Observers,
    /// The evaluation of alarms, the discovery of schemas, the measurement of quotas, and scheduled backups.
    tasks: [ServiceHandle; 4],
    links: ServiceHandle,
    delivery: ServiceHandle,
    pipes: ServiceHandle,
    freshness: ServiceHandle,
}

impl RunningNode {
    /// Starts all services. The node is serving requests when this returns. `waiting` is told of a long wait for peers.
    ///
    /// # Errors
    /// Fails on the first startup error.
    pub async fn build(
        settings: &Settings,
        folder: &DataDir,
        (bootstrap, databases): (&Bootstrap, &Databases),
        env: &Env,
        metrics: &MetricsRegistry,
        runtimes: &Runtimes,
        waiting: &dyn Fn(&str),
    ) -> Result<Self, Error> {
        let (meter, storage, views) = (&metrics.meter(), (bootstrap, databases), start_views(settings, runtimes));
        // They start first, because the groups apply their logs again as they start.
        let observers = Observers::start(settings, folder, bootstrap, &views, env, metrics, runtimes)?;
        let observed = (views, Arc::clone(&observers.steps));
        let services = BaseServices::start(settings, folder, storage, observed, env, meter, runtimes).await?;
        let not_ready_reason = Some(crate::services::readiness::STARTING.to_owned());
        services.groups.set_readiness(NodeReadiness { not_ready_reason, ..NodeReadiness::default() });
        observers.connect(&services);
        telemetry::groups::watch(meter, &services.groups);
        bootstrap.key_providers.start(meter, &*runtimes.tasks());
        let auditor = Arc::clone(&services.auditor);
        auditor.follow(observers.steps.entrances());
        runtimes.tasks().spawn(TaskKind::Listener, Box::pin(async move { auditor.write_summaries().await }));
        let rotated = RotatedFiles::open(settings, bootstrap, &services, env)?;
        let enforcer = enforce_revocations(settings, bootstrap, &services, env, runtimes);
        watch_disk_space(settings, databases, &services, env, meter, runtimes);
        archive_check::start(&databases.tables, &services.groups, Arc::clone(&env.clock), meter, runtimes.tasks())
            .await;
        let forwarder = regions::forwarder(&services, Arc::clone(&databases.rows) as _, env);
        let delivery = delivery_service(settings, bootstrap, databases, (&services, &forwarder), env, meter, runtimes);
        let behind = (&services, &delivery, &observers);
        let open_api = || Box::pin(api_listeners::open(settings, bootstrap, behind, env, meter, runtimes));
        let mut early_api = None;
        let confirmed = {
            let mut begin =
                pin!(cluster_init::ensure_initialized((settings, env), folder, bootstrap, databases, &services));
            match tokio::time::timeout(Duration::from_millis(EARLY_API_AFTER_MS), &mut begin).await {
                Ok(confirmed) => confirmed?,
                Err(_) => {
                    // There is no majority yet. Start serving so that `cluster status` works. All other calls fail
                    // until the view is confirmed below.
                    if services.view_store.current().cluster.is_some() {
                        enforcer.apply();
                        early_api = Some(open_api().await?);
                    }
                    reporting_wait(begin, waiting).await?
                }
            }
        };
        // Certificates that were revoked while this node was down must be rejected before the view authorizes calls.
        enforcer.apply();
        services.view_store.freshness().confirmed(confirmed);
        let recorder = record_issued(bootstrap, &services, runtimes).await;
        rotation::start(rotated, bootstrap, &services, meter, runtimes.tasks());
        start_member_tasks(settings, folder, bootstrap, &services, meter, runtimes);
        let freshness = start_view_tasks(folder, bootstrap, &services, env, meter, runtimes);
        let api = match early_api {
            Some(api) => api,
            None => open_api().await?,
        };
        let (region_socket, region) = bind_if_set("listen.region", settings.listen.region).await?.unzip();
        let links = regions::start(settings, &services, forwarder, region_socket, env, meter, runtimes);
        let pipes = crate::services::pipes::start(bootstrap, &services, (&delivery, &api.signed), meter, runtimes);
        let delivery = ServiceHandle::start(&*runtimes.permanent_tasks(), TaskKind::Leading, |stop| {
            features::start_workers(&delivery, &services.leaders, meter, &stop);
            delivery.run(stop)
        });
        let revocations = Arc::clone(&enforcer.status);
        let alarms = observers.start_alarms(&services, env, meter, runtimes);
        let quotas = quotas::start(&services, Arc::clone(&databases.rows) as _, env, meter, runtimes);
        let backups = crate::maintenance::backup::scheduled::start(settings, &api.backups, runtimes)?;
        let tasks = [alarms, observers.start_discovery(&services, runtimes), quotas, backups];
        Ok(Self { services, pipes, api, region, revocations, recorder, observers, tasks, links, delivery, freshness })
    }

    /// Returns the groups and the view, for readiness checks.
    #[must_use]
    pub fn services(&self) -> &BaseServices {
        &self.services
    }

    /// Stops pipes, then the API, then deliveries, then the groups. Returns `false` if any stage times out.
    pub async fn stop(self, limit: Duration) -> bool {
        let Self { services, recorder, observers, tasks, pipes, api, links, delivery, freshness, .. } = self;
        let eighth = limit / 8;
        // Calls get the largest share, because a queue receive can wait for 20 s.
        let share = eighth * 5;
        let calls = async {
            // Pipes go first, because they confirm the messages of built-in queues through the API.
            log_stop("pipes", pipes.stop(eighth).await);
            tracing::info!("no longer accepting calls");
            services.audit.stopping();
            tasks.iter().for_each(ServiceHandle::signal);
            tokio::join!(api.handle.stop(share), links.stop(share))
        };
        let mut orderly = log_stop("calls", tokio::time::timeout(share, calls).await == Ok((true, true)));
        let (delivered, ()) = tokio::join!(delivery.stop(eighth * 2), recorder.flush());
        orderly &= log_stop("deliveries", delivered);
        observers.stop_delivery_log().await;
        freshness.signal();
        services.audit_copies.before_stop().await;
        // Transfer leadership so that peers need not wait for an election timeout.
        services.groups.step_down_all().await;
        let stopped = tokio::time::timeout(eighth, services.groups.stop()).await.is_ok();
        orderly &= log_stop("groups", stopped);
        services.auditor.flush_summaries();
        observers.stop().await;
        services.view_store.stop();
        orderly
    }
}

/// Waits for the majority that `confirmed` needs, and says so if that takes long.
async fn reporting_wait<T>(mut confirmed: impl Future<Output = T> + Unpin, waiting: &dyn Fn(&str)) -> T {
    if let Ok(result) = tokio::time::timeout(Duration::from_millis(REPORT_WAIT_AFTER_MS), &mut confirmed).await {
        return result;
    }
    waiting("the node waits to reach a majority of the nodes, and to catch up with them; see `bascule cluster status`");
    confirmed.await
}

/// Starts the tasks that need the node to be a member of its cluster, and that end with the runtime.
fn start_member_tasks(
    settings: &Settings,
    folder: &DataDir,
    bootstrap: &Bootstrap,
    services: &BaseServices,
    meter: &Meter,
    runtimes: &Runtimes,
) {
    crate::services::audit_anchors::start(
        bootstrap.identity.node,
        settings.audit.anchor_interval,
        services,
        meter,
        runtimes,
    );
    services.audit_copies.start(meter);
    flag_first_peer(folder, &services.groups, runtimes);
    let view_store = Arc::downgrade(&services.view_store);
    let recorder = peer_addresses::keep_current(folder.path().to_owned(), view_store, runtimes.tasks());
    runtimes.tasks().spawn(TaskKind::Maintenance, Box::pin(recorder));
}

/// Creates a flag file when the node first sees a peer. If the node later loses its rows, the flag still shows that
/// peers have a copy.
fn flag_first_peer(folder: &DataDir, groups: &Arc<Groups>, runtimes: &Runtimes) {
    let (path, groups) = (folder.peers_flag(), Arc::downgrade(groups));
    if path.exists() {
        return;
    }
    let noting = async move {
        while let Some(groups) = groups.upgrade() {
            if !groups.others().is_empty() {
                if let Err(error) = data_dir::write_new(&path, 0o600, b"") {
                    tracing::error!(
                        error = error.chain(),
                        "cannot create the file that marks this node as part of a multi-node cluster"
                    );
                }
                return;
            }
            drop(groups);
            tokio::time::sleep(Duration::from_millis(PEERS_POLL_MS)).await;
        }
    };
    runtimes.tasks().spawn(TaskKind::Maintenance, Box::pin(noting));
}

/// Starts monitoring free disk space before the first call is served.
fn watch_disk_space(
    settings: &Settings,
    databases: &Databases,
    services: &BaseServices,
    env: &Env,
    meter: &Meter,
    runtimes: &Runtimes,
) {
    let which = (settings.node.data.clone(), settings.audit.dir.clone(), settings.space);
    let watch = SpaceMonitor::start(
        which,
        (&services.groups, &services.auditor),
        databases,
        Arc::clone(&env.clock),
        runtimes.tasks(),
        meter,
    );
    runtimes.tasks().spawn(TaskKind::Maintenance, Box::pin(watch.run()));
}

/// Records the certificates that were issued while the node was stopped, and starts recording new credentials.
async fn record_issued(bootstrap: &Bootstrap, services: &BaseServices, runtimes: &Runtimes) -> Arc<IssuedRecorder> {
    let recorder = Arc::new(IssuedRecorder {
        record: Arc::clone(&services.issued),
        propose: Arc::clone(&services.groups) as _,
        auditor: Arc::clone(&services.auditor),
        spawn: runtimes.tasks(),
        account: bootstrap.identity.scope.account().number(),
    });
    recorder.flush().await;
    runtimes.tasks().spawn(TaskKind::Maintenance, Box::pin(Arc::clone(&recorder).run()));
    recorder
}

/// Starts enforcing certificate revocations.
fn enforce_revocations(
    settings: &Settings,
    bootstrap: &Bootstrap,
    services: &BaseServices,
    env: &Env,
    runtimes: &Runtimes,
) -> Arc<RevocationEnforcer> {
    let callers = Arc::clone(&bootstrap.tls);
    let enforcer = Arc::new(RevocationEnforcer {
        view_store: Arc::clone(&services.view_store),
        listeners: std::iter::once(callers)
            .chain(services.peer_tls.iter().map(|tls| Arc::clone(tls.material())))
            .collect(),
        key_status: Arc::clone(&services.key_status),
        tls: settings.tls.clone(),
        propose: Arc::clone(&services.groups) as _,
        account: bootstrap.identity.scope.account().number(),
        spawn: runtimes.tasks(),
        clock: Arc::clone(&env.clock),
        entropy: Arc::clone(&env.entropy),
        status: Arc::default(),
    });
    // This is a critical task: without it, the listeners would accept revoked certificates.
    runtimes.tasks().spawn(TaskKind::Listener, Box::pin(Arc::clone(&enforcer).run()));
    enforcer
}

fn log_stop(what: &'static str, orderly: bool) -> bool {
    if orderly {
        tracing::info!(what, "stopped");
    } else {
        tracing::error!(what, "a shutdown stage timed out; continuing with the next");
    }
    orderly
}

/// Starts the tasks that confirm that the view is up to date, maintain keys, and publish audit records and findings.
fn start_view_tasks(
    folder: &DataDir,
    bootstrap: &Bootstrap,
    services: &BaseServices,
    env: &Env,
    meter: &Meter,
    runtimes: &Runtimes,
) -> ServiceHandle {
    let (view_store, payload_crypto) = (Arc::clone(&services.view_store), Arc::clone(&bootstrap.payload_crypto));
    let (leaders, clock) = (Arc::clone(&services.leaders), Arc::clone(&env.clock));
    payload_crypto.connect(Arc::clone(&view_store), Arc::clone(&bootstrap.key_providers.stores));
    let views = Arc::downgrade(&view_store);
    let is_isolated = move |account| views.upgrade().is_none_or(|views| views.current().isolates(account));
    bootstrap.outbound.connect_settings(Box::new(is_isolated));
    let keys = KeyMaintenance {
        views: Arc::clone(&view_store),
        crypto: Arc::clone(&payload_crypto),
        propose: Arc::clone(&services.groups) as _,
        clock: Arc::clone(&clock),
        meter: meter.clone(),
    };
    let audit_bus =
        AuditBusPublisher::new(bootstrap.identity.node, folder.path().to_owned(), services, runtimes.tasks(), meter);
    let findings = crate::services::findings::service(bootstrap, services, env, meter, runtimes);
    let run = |stop: watch::Receiver<bool>| async move {
        tokio::join!(
            keys.run(stop.clone()),
            audit_bus.run(stop.clone()),
            findings.run(stop.clone()),
            view_watch::run((view_store, payload_crypto), leaders, clock, stop)
        );
    };
    ServiceHandle::start(&*runtimes.permanent_tasks(), TaskKind::Leading, run)
}

fn delivery_service(
    settings: &Settings,
    bootstrap: &Bootstrap,
    databases: &Databases,
    (services, forwarder): (&BaseServices, &Arc<Forwarder>),
    env: &Env,
    meter: &Meter,
    runtimes: &Runtimes,
) -> Service {
    let unconfirmed_limit_deliveries = settings.delivery.max_unconfirmed;
    let settings = service::DeliverySettings { unconfirmed_limit_deliveries };
    let ports = service::DeliveryPorts {
        leadership: Arc::clone(&services.leads),
        tables: Arc::clone(&databases.rows) as _,
        propose: Arc::clone(&services.groups) as _,
        leaders: Arc::clone(&services.leaders),
        nodes: Arc::clone(&services.groups) as _,
        view_store: Arc::clone(&services.view_store),
        crypto: Arc::clone(&bootstrap.payload_crypto),
        put: Arc::clone(&services.put),
        clock: Arc::clone(&env.clock),
        entropy: Arc::clone(&env.entropy),
        spawn: runtimes.tasks(),
        outbound: bootstrap.outbound.clone(),
        adapters: bascule_adapters::all(&bootstrap.adapter_ports),
        forwarder: Arc::clone(forwarder) as _,
        responder: Arc::clone(&services.responder) as _,
        recorder: bootstrap.recorder.clone().map(|recorder| recorder as _),
        role_tokens: services.token_issuer.clone().map(|issuer| issuer as _),
        log: Arc::clone(&bootstrap.sink),
        meter: meter.clone(),
    };
    Service::new(settings, ports)
}

fn start_views(settings: &Settings, runtimes: &Runtimes) -> Arc<ViewStore> {
    let views = ViewStore::start(runtimes.tasks());
    settings.dev_access.iter().flat_map(|dev| &dev.emulator).for_each(|node| node.region.start(&views));
    views
}
