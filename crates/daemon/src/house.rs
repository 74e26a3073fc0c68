//! Builds and connects the node's services in order, and stops them in reverse order.

use std::future::Future;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry::metrics::Meter;
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};

use bascule_delivery::desk::{self, Desk};
use bascule_delivery::leads::Leads;
use bascule_delivery::service::{self, Service};
use bascule_ingress::listener::{Bounds, grpc};
use bascule_ingress::rooms::Rooms;
use bascule_ingress::stack::{self, Stack};
use bascule_model::ambient::{Spawn, TaskKind};
use bascule_model::uid::GroupId;
use bascule_replication::group::StartError;
use bascule_replication::groups::upkeep::Retention;
use bascule_replication::groups::{self, Face, Formation, Groups};
use bascule_replication::questions::Carrier;
use bascule_replication::raft::Peer;
use bascule_routing::freshness;
use bascule_routing::put::Put;
use bascule_routing::viewer::Viewer;
use bascule_statemachine::ports::ask::Ask;

use crate::admission::Registrar;
use crate::ambient::Air;
use crate::beginning;
use crate::certificates::AUTHORITY;
use crate::config::Settings;
use crate::disks::Disks;
use crate::error::Error;
use crate::folder::{self, Begun, Folder};
use crate::ground::Ground;
use crate::limits::{EARLY_API_AFTER_MS, OTHERS_LOOK_MS};
use crate::lookout::Lookout;
use crate::lower_services::LowerServices;
use crate::neighbours::Neighbours;
use crate::peer_addresses;
use crate::revocations::{Enforcer, Standing};
use crate::runtimes::Runtimes;
use crate::space::watch::Watch;
use crate::telemetry::{self, figures};
use crate::upgrade::UpgradeFile;

/// The services of a running node.
pub struct House {
    lower: LowerServices,
    /// The bound gRPC address.
    pub grpc: SocketAddr,
    /// The cluster-wide revocation status.
    pub revocations: Arc<Standing>,
    ingress: Running,
    delivery: Running,
    freshness: Running,
}

/// A handle for stopping a service and waiting for it to exit.
struct Running {
    stop: watch::Sender<bool>,
    ended: oneshot::Receiver<()>,
}

impl Running {
    /// Spawns a service as a task of the given kind.
    fn start<W>(spawn: &dyn Spawn, kind: TaskKind, work: impl FnOnce(watch::Receiver<bool>) -> W) -> Self
    where
        W: Future<Output = ()> + Send + 'static,
    {
        let (stop, stopped) = watch::channel(false);
        let (done, ended) = oneshot::channel();
        let work = work(stopped);
        let whole = async move {
            work.await;
            // The receiver is gone if the shutdown has timed out.
            let _ = done.send(());
        };
        spawn.spawn(kind, Box::pin(whole));
        Self { stop, ended }
    }

    /// Signals the service to stop and waits for it. Returns `false` if that takes longer than `limit`.
    async fn stop(self, limit: Duration) -> bool {
        self.stop.send_replace(true);
        tokio::time::timeout(limit, self.ended).await.is_ok()
    }
}

impl LowerServices {
    /// Starts all groups on the Raft runtime and connects them to the view and the leadership tracker.
    ///
    /// # Errors
    /// Fails if the peer listener or a group cannot start.
    pub async fn start(
        settings: &Settings,
        folder: &Folder,
        (ground, disks): (&Ground, &Disks),
        air: &Air,
        meter: &Meter,
        runtimes: &Runtimes,
    ) -> Result<Self, Error> {
        let viewer = Viewer::start(runtimes.tasks());
        let leads = Leads::new();
        let identity = &ground.identity;
        let mut neighbours = Neighbours::prepare(settings, identity, &viewer, air, runtimes).await?;
        look_after(&neighbours, air, meter, runtimes);
        let address = neighbours.face.as_ref().map(|(_, said)| said.clone()).unwrap_or_default();
        // Only the first node forms groups, on its first start. Any other node with an empty log gets the log from its
        // peers.
        let formation = if identity.begun == Begun::New { Formation::Founded } else { Formation::Joined };
        let shape = groups::Settings {
            node: identity.node,
            face: Face { cluster: identity.cluster, build: env!("CARGO_PKG_VERSION"), address: address.clone() },
            formation,
            peer: Peer { address, zone: settings.node.zone.clone() },
            timing: settings.timing,
            retention: Retention::default(),
            shards: ground.identity.shards(),
            start_limit: settings.start_limit,
        };
        let ports = groups::Ports {
            log: Arc::clone(&disks.log) as _,
            tables: Arc::clone(&disks.tables) as _,
            snapshots: Arc::clone(&disks.tables) as _,
            spawn: runtimes.groups(),
            clock: Arc::clone(&air.clock),
            views: Arc::clone(&viewer) as _,
            follow: Arc::clone(&leads) as _,
            peers: Arc::clone(&neighbours.peers),
            upgrade: Arc::new(UpgradeFile::at(folder.upgrade())),
            ending: runtimes.ending.clone(),
        };
        // openraft starts its tasks on the runtime that it is called on.
        let started = runtimes.raft.spawn(async move { Groups::start(&shape, ports).await }).await;
        let panicked =
            |_| StartError::Stopped { group: GroupId::CONTROL, why: "it panicked during startup".to_owned() };
        let groups = started.map_err(panicked)??;
        let desk = Desk::new(desk::Ports {
            leads: Arc::clone(&leads),
            tables: Arc::clone(&disks.tables) as _,
            propose: ground.plant.proposing(Arc::clone(&groups) as _),
            viewer: Arc::clone(&viewer),
            clock: Arc::clone(&air.clock),
        });
        let desk: Arc<dyn Ask> = desk;
        groups.introduce(&desk);
        let ask: Arc<dyn Ask> = Carrier::before(desk, Arc::clone(&groups));
        receive(&mut neighbours, settings, ground, (&groups, &viewer), air, runtimes);
        let put = putting(&viewer, ground, &groups, air, meter);
        Ok(Self {
            groups,
            viewer,
            ask,
            put: Arc::new(put),
            peer: neighbours.face,
            authority: neighbours.authority,
            peer_tls: neighbours.tls.as_ref().map(|tls| Arc::clone(tls.material())),
            leads,
        })
    }
}

/// Builds the service that accepts and routes events.
fn putting(viewer: &Arc<Viewer>, ground: &Ground, groups: &Arc<Groups>, air: &Air, meter: &Meter) -> Put {
    let (viewer, vault, propose) = (Arc::clone(viewer), Arc::clone(&ground.vault), Arc::clone(groups) as _);
    Put::new(viewer, vault, propose, Arc::clone(&air.clock), Arc::clone(&air.entropy), meter)
}

impl House {
    /// Starts all services. The node is serving requests when this returns.
    ///
    /// # Errors
    /// Fails on the first startup error.
    pub async fn build(
        settings: &Settings,
        folder: &Folder,
        (ground, disks): (&Ground, &Disks),
        air: &Air,
        meter: &Meter,
        runtimes: &Runtimes,
    ) -> Result<Self, Error> {
        let lower = LowerServices::start(settings, folder, (ground, disks), air, meter, runtimes).await?;
        telemetry::groups::watch(meter, &lower.groups);
        let enforcer = enforce(settings, ground, &lower, air, runtimes);
        look_after_disk(settings, disks, &lower, air, meter, runtimes);
        let open_api = async || {
            let address = settings.listen.grpc;
            let failed = |source| Error::Socket { key: "listen.grpc", address, source };
            let socket = TcpListener::bind(address).await.map_err(failed)?;
            let bound = socket.local_addr().map_err(failed)?;
            Ok::<_, Error>((bound, serve(settings, ground, &lower, socket, air, meter, runtimes)))
        };
        let mut early_api = None;
        let confirmed = {
            let mut begin = pin!(beginning::begin((settings, air), folder, ground, disks, &lower));
            match tokio::time::timeout(Duration::from_millis(EARLY_API_AFTER_MS), &mut begin).await {
                Ok(confirmed) => confirmed?,
                Err(_) => {
                    // No majority yet. Serve `cluster status`: all other calls fail until the view is confirmed below.
                    if lower.viewer.now().cluster.is_some() {
                        enforcer.apply();
                        early_api = Some(open_api().await?);
                    }
                    begin.await?
                }
            }
        };
        // Certificates that were revoked while this node was down must be rejected before the view authorizes calls.
        enforcer.apply();
        lower.viewer.freshness().confirmed(confirmed);
        note_others(folder, &lower.groups, runtimes);
        let recorder = peer_addresses::keep_current(folder.path().to_owned(), Arc::downgrade(&lower.viewer));
        runtimes.tasks().spawn(TaskKind::Upkeep, Box::pin(recorder));
        let freshness = freshen(ground, &lower, air, runtimes);
        let (grpc, ingress) = match early_api {
            Some(api) => api,
            None => open_api().await?,
        };
        let delivery = deliver(settings, ground, disks, &lower, air, meter, runtimes);
        let revocations = Arc::clone(&enforcer.standing);
        Ok(Self { lower, grpc, revocations, ingress, delivery, freshness })
    }

    /// Returns the groups and the view, for readiness checks.
    #[must_use]
    pub fn lower(&self) -> &LowerServices {
        &self.lower
    }

    /// Stops the API, then deliveries, then the groups. Returns `false` if any stage times out.
    pub async fn stop(self, limit: Duration) -> bool {
        let Self { lower, ingress, delivery, freshness, .. } = self;
        tracing::info!("no longer accepting calls");
        let eighth = limit / 8;
        // Calls get the largest share, because a queue receive can wait for 20 s.
        let mut orderly = timely("calls", ingress.stop(eighth * 5).await);
        orderly &= timely("deliveries", delivery.stop(eighth * 2).await);
        freshness.stop.send_replace(true);
        // Transfer leadership so that peers need not wait for an election timeout.
        lower.groups.give_up_leads().await;
        let stopped = tokio::time::timeout(eighth, lower.groups.stop()).await.is_ok();
        orderly &= timely("groups", stopped);
        lower.viewer.stop();
        orderly
    }
}

/// Creates a flag file when the node first sees a peer. After data loss, the rows may no longer show that peers have a
/// copy.
fn note_others(folder: &Folder, groups: &Arc<Groups>, runtimes: &Runtimes) {
    let (path, groups) = (folder.several(), Arc::downgrade(groups));
    if path.exists() {
        return;
    }
    let noting = async move {
        while let Some(groups) = groups.upgrade() {
            if !groups.others().is_empty() {
                if let Err(error) = folder::write_new(&path, 0o600, b"") {
                    tracing::error!(
                        error = error.chain(),
                        "cannot create the file that marks this node as part of a multi-node cluster"
                    );
                }
                return;
            }
            drop(groups);
            tokio::time::sleep(Duration::from_millis(OTHERS_LOOK_MS)).await;
        }
    };
    runtimes.tasks().spawn(TaskKind::Upkeep, Box::pin(noting));
}

/// Starts monitoring free disk space before the first call is served.
fn look_after_disk(
    settings: &Settings,
    disks: &Disks,
    lower: &LowerServices,
    air: &Air,
    meter: &Meter,
    runtimes: &Runtimes,
) {
    let which = (settings.node.data.clone(), settings.space);
    let watch = Watch::begin(which, &lower.groups, disks, Arc::clone(&air.clock), runtimes.tasks(), meter);
    runtimes.tasks().spawn(TaskKind::Upkeep, Box::pin(watch.run()));
}

/// Starts reloading the peer certificates whenever their files change.
fn look_after(neighbours: &Neighbours, air: &Air, meter: &Meter, runtimes: &Runtimes) {
    let Some(tls) = &neighbours.tls else { return };
    let tls = Arc::clone(tls.material());
    let failures = figures::watch_peer_certificates(meter, &tls);
    let lookout = Lookout { tls, clock: Arc::clone(&air.clock), spawn: runtimes.tasks(), failures };
    runtimes.tasks().spawn(TaskKind::Listener, Box::pin(lookout.watch()));
}

/// Starts enforcing certificate revocations.
fn enforce(
    settings: &Settings,
    ground: &Ground,
    lower: &LowerServices,
    air: &Air,
    runtimes: &Runtimes,
) -> Arc<Enforcer> {
    let callers = Arc::clone(&ground.tls);
    let folder = settings.tls.folder.clone();
    let enforcer = Arc::new(Enforcer {
        viewer: Arc::clone(&lower.viewer),
        listeners: std::iter::once(callers).chain(lower.peer_tls.clone()).collect(),
        // The cluster CA may be absent if the API uses external certificates.
        authority: bascule_pki::pem::read(folder.join(AUTHORITY)).unwrap_or_default(),
        folder,
        propose: Arc::clone(&lower.groups) as _,
        account: ground.identity.scope.account().number(),
        spawn: runtimes.tasks(),
        clock: Arc::clone(&air.clock),
        entropy: Arc::clone(&air.entropy),
        standing: Arc::default(),
    });
    // This is a critical task: without it, the listeners would accept revoked certificates.
    runtimes.tasks().spawn(TaskKind::Listener, Box::pin(Arc::clone(&enforcer).run()));
    enforcer
}

/// Starts serving peers and joining nodes.
fn receive(
    neighbours: &mut Neighbours,
    settings: &Settings,
    ground: &Ground,
    (groups, viewer): (&Arc<Groups>, &Arc<Viewer>),
    air: &Air,
    runtimes: &Runtimes,
) {
    let registrar = Registrar {
        identity: ground.identity.clone(),
        data: settings.node.data.clone(),
        root_key: settings.root_key.clone(),
        folder: settings.tls.folder.clone(),
        groups: Arc::clone(groups),
        viewer: Arc::clone(viewer),
        spawn: runtimes.groups(),
        clock: Arc::clone(&air.clock),
        entropy: Arc::clone(&air.entropy),
    };
    if let Some(serving) = neighbours.service(groups, Arc::new(registrar), air, runtimes) {
        runtimes.groups().spawn(TaskKind::Listener, Box::pin(serving));
    }
}

fn timely(what: &'static str, orderly: bool) -> bool {
    if orderly {
        tracing::info!(what, "stopped");
    } else {
        tracing::error!(what, "a shutdown stage timed out; continuing with the next");
    }
    orderly
}

/// Starts the task that periodically confirms that the view is up to date.
fn freshen(ground: &Ground, lower: &LowerServices, air: &Air, runtimes: &Runtimes) -> Running {
    let (viewer, vault) = (Arc::clone(&lower.viewer), Arc::clone(&ground.vault));
    let (ask, clock) = (Arc::clone(&lower.ask), Arc::clone(&air.clock));
    let run = |stop| freshness::run((viewer, vault), ask, clock, stop);
    Running::start(&*runtimes.lasting(), TaskKind::Leading, run)
}

fn deliver(
    settings: &Settings,
    ground: &Ground,
    disks: &Disks,
    lower: &LowerServices,
    air: &Air,
    meter: &Meter,
    runtimes: &Runtimes,
) -> Running {
    let unconfirmed_limit_deliveries = settings.delivery.max_unconfirmed;
    let settings = service::Settings { unconfirmed_limit_deliveries, egress: ground.egress.clone() };
    let ports = service::Ports {
        leads: Arc::clone(&lower.leads),
        tables: Arc::clone(&disks.tables) as _,
        propose: Arc::clone(&lower.groups) as _,
        ask: Arc::clone(&lower.ask),
        viewer: Arc::clone(&lower.viewer),
        vault: Arc::clone(&ground.vault),
        put: Arc::clone(&lower.put),
        clock: Arc::clone(&air.clock),
        entropy: Arc::clone(&air.entropy),
        spawn: runtimes.tasks(),
        outbound: Arc::clone(&ground.outbound),
        log: Arc::clone(&ground.sink),
        meter: meter.clone(),
    };
    let service = Service::new(settings, ports);
    Running::start(&*runtimes.lasting(), TaskKind::Leading, |stop| service.run(stop))
}

fn serve(
    settings: &Settings,
    ground: &Ground,
    lower: &LowerServices,
    socket: TcpListener,
    air: &Air,
    meter: &Meter,
    runtimes: &Runtimes,
) -> Running {
    let admission = stack::Settings {
        scope: settings.node.scope.clone(),
        calls_limit: settings.limits.calls,
        principal_calls_per_second: settings.limits.principal_calls_per_second,
        bus_events_per_second: settings.limits.bus_events_per_second,
    };
    let viewer = Arc::clone(&lower.viewer);
    let rooms = Rooms {
        viewer: Arc::clone(&lower.viewer),
        put: Arc::clone(&lower.put),
        vault: Arc::clone(&ground.vault),
        propose: Arc::clone(&lower.groups) as _,
        ask: Arc::clone(&lower.ask),
        handles: Arc::clone(&ground.handles),
        sessions: Arc::clone(&ground.sessions),
        clock: Arc::clone(&air.clock),
        nodes: Arc::clone(&lower.groups) as _,
        authority: lower.authority,
        endings: Arc::clone(ground.renewal.endings()),
    };
    let (tls, sessions) = (Arc::clone(&ground.tls), Arc::clone(&ground.sessions));
    let stack = Arc::new(Stack::new(
        &admission,
        tls,
        sessions,
        viewer,
        Arc::clone(&rooms.nodes),
        Arc::clone(&air.clock),
        meter,
    ));
    let options = grpc::Options {
        socket,
        tls: Arc::clone(&ground.tls),
        stack,
        rooms,
        connections_limit: settings.limits.connections,
        bounds: Bounds {
            address_limit_connections: settings.limits.address_connections,
            age_limit_ms: settings.limits.connection_age_ms,
        },
        spawn: runtimes.tasks(),
        meter: meter.clone(),
    };
    let listening = |stop| async move {
        if let Err(error) = grpc::serve(options, stop).await {
            tracing::error!(error = &error as &dyn std::error::Error, "the gRPC listener failed");
        }
    };
    Running::start(&*runtimes.tasks(), TaskKind::Listener, listening)
}
