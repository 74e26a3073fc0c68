//! Builds and connects the node's services in order, and stops them in reverse order.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry::metrics::Meter;
use tokio::net::TcpListener;
use tokio::sync::watch;

use bascule_delivery::leader_queries::{self, LocalQueries};
use bascule_delivery::leadership::Leadership;
use bascule_delivery::service::{self, Service};
use bascule_ingress::audit::Auditor;
use bascule_ingress::audit_logs::AuditLogs;
use bascule_ingress::key_status::KeyStatus;
use bascule_ingress::listener::{ConnectionLimits, grpc};
use bascule_ingress::services::Services;
use bascule_ingress::stack::{self, Stack};
use bascule_model::ambient::TaskKind;
use bascule_model::uid::GroupId;
use bascule_replication::group::StartError;
use bascule_replication::groups::log_compaction::LogRetention;
use bascule_replication::groups::{self, AdvertisedIdentity, Formation, Groups};
use bascule_replication::leader_router::LeaderRouter;
use bascule_replication::raft::Peer;
use bascule_routing::freshness;
use bascule_routing::keys::maintenance::KeyMaintenance;
use bascule_routing::put::EventPublisher;
use bascule_routing::view_store::ViewStore;
use bascule_statemachine::ports::propose::Propose;
use bascule_statemachine::ports::query::LeaderQueries;

use crate::admission::JoinHandler;
use crate::audit_bus::AuditBusPublisher;
use crate::audit_copies::AuditCopies;
use crate::backup::create::BackupService;
use crate::base_services::BaseServices;
use crate::bootstrap::Bootstrap;
use crate::cert_watcher::CertWatcher;
use crate::cluster_init;
use crate::config::Settings;
use crate::data_dir::{self, DataDir, InitState, NodeIdentity};
use crate::databases::Databases;
use crate::error::Error;
use crate::limits::{EARLY_API_AFTER_MS, PEERS_POLL_MS};
use crate::peer_addresses;
use crate::peer_setup::PeerSetup;
use crate::regions::{self, Regions};
use crate::revocations::{RevocationEnforcer, RevocationStatus};
use crate::rotation::{self, files::RotatedFiles};
use crate::runtimes::Runtimes;
use crate::service_handle::ServiceHandle;
use crate::space::watch::SpaceMonitor;
use crate::system::Env;
use crate::telemetry::{self, metrics};
use crate::upgrade::UpgradeFile;

/// The services of a running node.
pub struct RunningNode {
    services: BaseServices,
    /// The bound gRPC address.
    pub grpc: SocketAddr,
    /// The bound address of the AWS endpoint, if enabled.
    pub aws: Option<SocketAddr>,
    /// The bound address for linked regions, if enabled.
    pub region: Option<SocketAddr>,
    /// The cluster-wide revocation status.
    pub revocations: Arc<RevocationStatus>,
    ingress: ServiceHandle,
    links: ServiceHandle,
    delivery: ServiceHandle,
    freshness: ServiceHandle,
}

impl BaseServices {
    /// Starts all groups on the Raft runtime and connects them to the view and the leadership tracker.
    ///
    /// # Errors
    /// Fails if the peer listener or a group cannot start.
    pub async fn start(
        settings: &Settings,
        folder: &DataDir,
        (bootstrap, databases): (&Bootstrap, &Databases),
        air: &Env,
        meter: &Meter,
        runtimes: &Runtimes,
    ) -> Result<Self, Error> {
        let view_store = ViewStore::start(runtimes.tasks());
        let leads = Leadership::new();
        let identity = &bootstrap.identity;
        let auditor = databases.audit.auditor(identity, &view_store, air)?;
        let mut peer_setup = PeerSetup::prepare(settings, identity, &view_store, air, runtimes).await?;
        #[cfg(debug_assertions)]
        peer_setup.inject(bootstrap.injected_fault);
        watch_peer_certificates(&peer_setup, air, meter, runtimes);
        let address = peer_setup.peer_address.as_ref().map(|(_, said)| said.clone()).unwrap_or_default();
        let shape = groups_settings(settings, identity, databases, address);
        let ports = groups::GroupsPorts {
            log: Arc::clone(&databases.log) as _,
            tables: leads.observe_commits(Arc::clone(&databases.rows) as _),
            snapshots: Arc::clone(&databases.rows) as _,
            audit: Arc::clone(&databases.audit) as _,
            spawn: runtimes.groups(),
            clock: Arc::clone(&air.clock),
            views: Arc::clone(&view_store) as _,
            observer: Arc::clone(&leads) as _,
            peers: Arc::clone(&peer_setup.peers),
            upgrade: Arc::new(UpgradeFile::at(folder.upgrade())),
            ending: runtimes.ending.clone(),
        };
        // openraft starts its tasks on the runtime that it is called on.
        let started = runtimes.raft.spawn(async move { Groups::start(&shape, ports).await }).await;
        let panicked =
            |_| StartError::Stopped { group: GroupId::CONTROL, why: "it panicked during startup".to_owned() };
        let groups = started.map_err(panicked)??;
        let audit = (&databases.audit, &auditor);
        let audit_copies = AuditCopies::connect(identity.node, settings, audit, (&groups, &view_store), air, runtimes);
        let leader_queries: Arc<dyn LeaderQueries> = LocalQueries::new(leader_queries::QueryPorts {
            leadership: Arc::clone(&leads),
            tables: Arc::clone(&databases.rows) as _,
            propose: auditor.wrap(bootstrap.injected_fault.wrap_proposer(Arc::clone(&groups) as _)),
            view_store: Arc::clone(&view_store),
            clock: Arc::clone(&air.clock),
            spawn: runtimes.tasks(),
        });
        groups.set_query_handler(&leader_queries);
        let leaders: Arc<dyn LeaderQueries> = LeaderRouter::new(leader_queries, Arc::clone(&groups));
        bootstrap.key_providers.connect(&mut peer_setup, &view_store, &leaders);
        serve_peers(&mut peer_setup, settings, bootstrap, (&groups, &view_store, &auditor), air, runtimes);
        let put = put_service(&view_store, bootstrap, auditor.wrap(Arc::clone(&groups) as _), air, meter);
        Ok(Self {
            token_issuer: crate::token_issuer::new(settings, bootstrap, (&groups, &view_store), air),
            regions: Regions::connect(settings, bootstrap, (&groups, &view_store, &auditor), &leaders, air, meter),
            groups,
            replicas: databases.replicas(),
            snapshots: Arc::clone(&databases.rows) as _,
            view_store,
            leaders,
            put: Arc::new(put),
            bus_rates: Arc::new(bascule_ingress::stack::BusRates::new(settings.limits.bus_events_per_second)),
            peer: peer_setup.peer_address,
            key_status: KeyStatus::new(Arc::clone(&air.clock)),
            peer_tls: peer_setup.tls,
            audit: Arc::clone(&databases.audit),
            audit_copies,
            auditor,
            leads,
        })
    }
}

/// Returns the settings of the node's groups. `address` is the one that it advertises to peers.
fn groups_settings(
    settings: &Settings,
    identity: &NodeIdentity,
    databases: &Databases,
    address: String,
) -> groups::GroupsSettings {
    // Only the first node forms groups, on its first start. Any other node with an empty log gets the log from its
    // peers.
    let formation = if identity.begun == InitState::New { Formation::Initialized } else { Formation::Joined };
    groups::GroupsSettings {
        node: identity.node,
        advertised: AdvertisedIdentity {
            cluster: identity.cluster,
            build: env!("CARGO_PKG_VERSION"),
            address: address.clone(),
        },
        formation,
        peer: Peer { address, zone: settings.node.zone.clone() },
        timing: settings.timing,
        retention: LogRetention::default(),
        shards: identity.shards(),
        start_limit: settings.start_limit,
        term_floors: databases.term_floors.clone(),
    }
}

/// Builds the service that accepts and routes events.
fn put_service(
    view_store: &Arc<ViewStore>,
    bootstrap: &Bootstrap,
    propose: Arc<dyn Propose>,
    env: &Env,
    meter: &Meter,
) -> EventPublisher {
    let (view_store, payload_crypto) = (Arc::clone(view_store), Arc::clone(&bootstrap.payload_crypto));
    EventPublisher::new(view_store, payload_crypto, propose, Arc::clone(&env.clock), Arc::clone(&env.entropy), meter)
}

impl RunningNode {
    /// Starts all services. The node is serving requests when this returns.
    ///
    /// # Errors
    /// Fails on the first startup error.
    pub async fn build(
        settings: &Settings,
        folder: &DataDir,
        (bootstrap, databases): (&Bootstrap, &Databases),
        env: &Env,
        meter: &Meter,
        runtimes: &Runtimes,
    ) -> Result<Self, Error> {
        let services = BaseServices::start(settings, folder, (bootstrap, databases), env, meter, runtimes).await?;
        telemetry::groups::watch(meter, &services.groups);
        bootstrap.key_providers.start(meter, &*runtimes.tasks());
        let auditor = Arc::clone(&services.auditor);
        runtimes.tasks().spawn(TaskKind::Listener, Box::pin(async move { auditor.write_summaries().await }));
        let rotated = RotatedFiles::open(settings, bootstrap, &services, env)?;
        let enforcer = enforce_revocations(settings, bootstrap, &services, env, runtimes);
        watch_disk_space(settings, databases, &services, env, meter, runtimes);
        let (shards, clock) = (bootstrap.identity.shards(), Arc::clone(&env.clock));
        crate::archive_check::start(shards, &databases.tables, &services.groups, clock, meter, runtimes.tasks()).await;
        let delivery = delivery_service(settings, bootstrap, databases, &services, env, meter, runtimes);
        let open_api = async || {
            let (grpc_socket, grpc) = bind("listen.grpc", settings.listen.grpc).await?;
            let (aws_socket, aws) = bind_if_set("listen.aws", settings.listen.aws).await?.unzip();
            let sockets = (grpc_socket, aws_socket);
            let ingress = serve_api(settings, bootstrap, (&services, &delivery), sockets, env, meter, runtimes);
            Ok::<_, Error>((grpc, aws, ingress))
        };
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
                    begin.await?
                }
            }
        };
        // Certificates that were revoked while this node was down must be rejected before the view authorizes calls.
        enforcer.apply();
        services.view_store.freshness().confirmed(confirmed);
        rotation::start(rotated, bootstrap, &services, meter, runtimes.tasks());
        let interval = settings.audit.anchor_interval;
        crate::audit_anchors::start(bootstrap.identity.node, interval, &services, meter, runtimes);
        services.audit_copies.start(meter);
        flag_first_peer(folder, &services.groups, runtimes);
        let recorder = peer_addresses::keep_current(folder.path().to_owned(), Arc::downgrade(&services.view_store));
        runtimes.tasks().spawn(TaskKind::Maintenance, Box::pin(recorder));
        let freshness = start_view_tasks(folder, bootstrap, &services, env, meter, runtimes);
        let (grpc, aws, ingress) = match early_api {
            Some(api) => api,
            None => open_api().await?,
        };
        let (region_socket, region) = bind_if_set("listen.region", settings.listen.region).await?.unzip();
        let links = regions::start(settings, &services, region_socket, env, meter, runtimes);
        let delivery = ServiceHandle::start(&*runtimes.permanent_tasks(), TaskKind::Leading, |stop| delivery.run(stop));
        let revocations = Arc::clone(&enforcer.status);
        Ok(Self { services, grpc, aws, region, revocations, ingress, links, delivery, freshness })
    }

    /// Returns the groups and the view, for readiness checks.
    #[must_use]
    pub fn services(&self) -> &BaseServices {
        &self.services
    }

    /// Stops the API, then deliveries, then the groups. Returns `false` if any stage times out.
    pub async fn stop(self, limit: Duration) -> bool {
        let Self { services, ingress, links, delivery, freshness, .. } = self;
        tracing::info!("no longer accepting calls");
        services.audit.stopping();
        let eighth = limit / 8;
        // Calls get the largest share, because a queue receive can wait for 20 s.
        let stopped = tokio::join!(ingress.stop(eighth * 5), links.stop(eighth * 5));
        let mut orderly = log_stop("calls", stopped == (true, true));
        orderly &= log_stop("deliveries", delivery.stop(eighth * 2).await);
        freshness.signal();
        services.audit_copies.before_stop().await;
        // Transfer leadership so that peers need not wait for an election timeout.
        services.groups.step_down_all().await;
        let stopped = tokio::time::timeout(eighth, services.groups.stop()).await.is_ok();
        orderly &= log_stop("groups", stopped);
        services.auditor.flush_summaries();
        services.view_store.stop();
        orderly
    }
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
    let watch =
        SpaceMonitor::start(which, &services.groups, databases, Arc::clone(&env.clock), runtimes.tasks(), meter);
    runtimes.tasks().spawn(TaskKind::Maintenance, Box::pin(watch.run()));
}

/// Starts reloading the peer certificates whenever their files change.
fn watch_peer_certificates(peer_setup: &PeerSetup, env: &Env, meter: &Meter, runtimes: &Runtimes) {
    let Some(tls) = &peer_setup.tls else { return };
    let tls = Arc::clone(tls.material());
    let failures = metrics::watch_peer_certificates(meter, &tls);
    let watcher = CertWatcher { tls, clock: Arc::clone(&env.clock), spawn: runtimes.tasks(), failures };
    runtimes.tasks().spawn(TaskKind::Listener, Box::pin(watcher.watch()));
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
    let folder = settings.tls.folder.clone();
    let enforcer = Arc::new(RevocationEnforcer {
        view_store: Arc::clone(&services.view_store),
        listeners: std::iter::once(callers)
            .chain(services.peer_tls.iter().map(|tls| Arc::clone(tls.material())))
            .collect(),
        key_status: Arc::clone(&services.key_status),
        folder,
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

/// Starts serving peers and joining nodes.
fn serve_peers(
    peer_setup: &mut PeerSetup,
    settings: &Settings,
    bootstrap: &Bootstrap,
    (groups, view_store, auditor): (&Arc<Groups>, &Arc<ViewStore>, &Arc<Auditor>),
    env: &Env,
    runtimes: &Runtimes,
) {
    let registrar = JoinHandler {
        identity: bootstrap.identity.clone(),
        data: settings.node.data.clone(),
        root_key: settings.root_key.clone(),
        renewal: Arc::clone(&bootstrap.renewal),
        groups: Arc::clone(groups),
        auditor: Arc::clone(auditor),
        view_store: Arc::clone(view_store),
        spawn: runtimes.groups(),
        clock: Arc::clone(&env.clock),
        entropy: Arc::clone(&env.entropy),
    };
    if let Some(serving) = peer_setup.service(groups, Arc::new(registrar), env, runtimes) {
        runtimes.groups().spawn(TaskKind::Listener, Box::pin(serving));
    }
}

fn log_stop(what: &'static str, orderly: bool) -> bool {
    if orderly {
        tracing::info!(what, "stopped");
    } else {
        tracing::error!(what, "a shutdown stage timed out; continuing with the next");
    }
    orderly
}

/// Starts the tasks that confirm that the view is up to date, maintain keys, and publish audit records.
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
    let keys = KeyMaintenance {
        views: Arc::clone(&view_store),
        crypto: Arc::clone(&payload_crypto),
        propose: Arc::clone(&services.groups) as _,
        clock: Arc::clone(&clock),
        meter: meter.clone(),
    };
    let audit_bus =
        AuditBusPublisher::new(bootstrap.identity.node, folder.path().to_owned(), services, runtimes.tasks(), meter);
    let run = |stop: watch::Receiver<bool>| async move {
        tokio::join!(
            keys.run(stop.clone()),
            audit_bus.run(stop.clone()),
            freshness::run((view_store, payload_crypto), leaders, clock, stop)
        );
    };
    ServiceHandle::start(&*runtimes.permanent_tasks(), TaskKind::Leading, run)
}

fn delivery_service(
    settings: &Settings,
    bootstrap: &Bootstrap,
    databases: &Databases,
    services: &BaseServices,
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
        view_store: Arc::clone(&services.view_store),
        crypto: Arc::clone(&bootstrap.payload_crypto),
        put: Arc::clone(&services.put),
        clock: Arc::clone(&env.clock),
        entropy: Arc::clone(&env.entropy),
        spawn: runtimes.tasks(),
        outbound: bootstrap.outbound.clone(),
        adapters: bascule_adapters::all(&bootstrap.adapter_ports),
        forwarder: crate::regions::forwarder(services, Arc::clone(&databases.rows) as _, env),
        recorder: bootstrap.recorder.clone().map(|recorder| recorder as _),
        role_tokens: services.token_issuer.clone().map(|issuer| issuer as _),
        log: Arc::clone(&bootstrap.sink),
        meter: meter.clone(),
    };
    Service::new(settings, ports)
}

async fn bind(key: &'static str, address: SocketAddr) -> Result<(TcpListener, SocketAddr), Error> {
    let failed = |source| Error::Socket { key, address, source };
    let socket = TcpListener::bind(address).await.map_err(failed)?;
    let bound = socket.local_addr().map_err(failed)?;
    Ok((socket, bound))
}

async fn bind_if_set(
    key: &'static str,
    address: Option<SocketAddr>,
) -> Result<Option<(TcpListener, SocketAddr)>, Error> {
    let Some(address) = address else { return Ok(None) };
    bind(key, address).await.map(Some)
}

fn serve_api(
    settings: &Settings,
    bootstrap: &Bootstrap,
    (services, delivery): (&BaseServices, &Service),
    (grpc_socket, aws_socket): (TcpListener, Option<TcpListener>),
    env: &Env,
    meter: &Meter,
    runtimes: &Runtimes,
) -> ServiceHandle {
    let admission = stack::StackSettings {
        scope: settings.node.scope.clone(),
        auditor: Arc::clone(&services.auditor),
        calls_limit: settings.limits.calls,
        principal_calls_per_second: settings.limits.principal_calls_per_second,
        bus_rates: Arc::clone(&services.bus_rates),
    };
    let view_store = Arc::clone(&services.view_store);
    let api_services = Services {
        view_store: Arc::clone(&services.view_store),
        put: Arc::clone(&services.put),
        crypto: Arc::clone(&bootstrap.payload_crypto),
        propose: services.auditor.wrap(Arc::clone(&services.groups) as _),
        leaders: Arc::clone(&services.leaders),
        handles: Arc::clone(&bootstrap.keys.handles),
        sessions: Arc::clone(&bootstrap.keys.sessions),
        audit_logs: AuditLogs::new(Arc::clone(&services.audit_copies) as _, runtimes.tasks()),
        root_keys: Arc::clone(&bootstrap.keys.root),
        token_issuer: services.token_issuer.clone(),
        backups: Arc::new(BackupService::new(bootstrap, services, env, meter, runtimes.tasks())),
        clock: Arc::clone(&env.clock),
        spawn: runtimes.tasks(),
        probe: delivery.probe(),
        nodes: Arc::clone(&services.groups) as _,
        regions: Arc::clone(&services.regions.status) as _,
        key_status: Arc::clone(&services.key_status),
        expiring_certs: Arc::clone(bootstrap.renewal.expiring()),
        recorder: bootstrap.recorder.clone(),
        lend_aws_credentials: settings.delivery.lend_aws_credentials.as_slice().into(),
    };
    let (tls, sessions) = (Arc::clone(&bootstrap.tls), Arc::clone(&bootstrap.keys.sessions));
    let stack = Arc::new(Stack::new(
        &admission,
        tls,
        sessions,
        view_store,
        Arc::clone(&api_services.nodes),
        Arc::clone(&env.clock),
        meter,
    ));
    let listener = |socket| grpc::ListenerOptions {
        socket,
        tls: Arc::clone(&bootstrap.tls),
        stack: Arc::clone(&stack),
        services: api_services.clone(),
        connections_limit: settings.limits.connections,
        bounds: ConnectionLimits {
            address_limit_connections: settings.limits.address_connections,
            age_limit_ms: settings.limits.connection_age_ms,
        },
        spawn: runtimes.tasks(),
        meter: meter.clone(),
    };
    let endpoint = || bascule_aws::EndpointOptions {
        region: bootstrap.identity.scope.region().to_owned(),
        http: bootstrap.outbound.https(),
        dev: settings.dev_access.clone(),
    };
    let aws = aws_socket.map(|socket| (listener(socket), endpoint()));
    ServiceHandle::start(&*runtimes.tasks(), TaskKind::Listener, |stop| run_listeners(listener(grpc_socket), aws, stop))
}

async fn run_listeners(
    options: grpc::ListenerOptions,
    aws: Option<(grpc::ListenerOptions, bascule_aws::EndpointOptions)>,
    stop: watch::Receiver<bool>,
) {
    let https = async {
        if let Some((listener, endpoint)) = aws {
            bascule_aws::serve(listener, endpoint, stop.clone()).await;
        }
        Ok(())
    };
    if let Err(error) = tokio::try_join!(grpc::serve(options, stop.clone()), https) {
        tracing::error!(error = &error as &dyn std::error::Error, "the gRPC listener failed");
    }
}
