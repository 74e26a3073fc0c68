//! The services that the rest of a node depends on: Raft groups, the view, and routing to leaders.

use std::net::SocketAddr;
use std::sync::Arc;

use opentelemetry::metrics::Meter;

use bascule_delivery::leader_queries::{self, LocalQueries};
use bascule_delivery::leadership::Leadership;
use bascule_findings::Responder;
use bascule_ingress::audit::Auditor;
use bascule_ingress::key_status::KeyStatus;
use bascule_model::ambient::TaskKind;
use bascule_model::uid::GroupId;
use bascule_pki::peering::PeerTls;
use bascule_ports::snapshots::Snapshots;
use bascule_replication::group::StartError;
use bascule_replication::groups::log_compaction::LogRetention;
use bascule_replication::groups::{self, AdvertisedIdentity, Formation, Groups};
use bascule_replication::leader_router::LeaderRouter;
use bascule_replication::raft::Peer;
use bascule_replication::survivor::StoredReplicas;
use bascule_routing::put::{EventPublisher, SharedCapacities};
use bascule_routing::rate_limits::BusRates;
use bascule_routing::steps::{CommitReporter, Steps};
use bascule_statemachine::ports::propose::Propose;
use bascule_statemachine::ports::query::LeaderQueries;
use bascule_targets::role_tokens::TokenIssuer;
use bascule_view::store::ViewStore;

use crate::audit::copies::AuditCopies;
use crate::config::Settings;
use crate::disk::data_dir::{DataDir, InitState, NodeIdentity};
use crate::disk::databases::Databases;
use crate::disk::node_audit::NodeAudit;
use crate::disk::upgrade::UpgradeFile;
use crate::process::error::Error;
use crate::process::runtimes::Runtimes;
use crate::process::system::Env;
use crate::services::bootstrap::Bootstrap;
use crate::services::regions::Regions;
use crate::telemetry::metrics;
use crate::trust::admission::JoinHandler;
use crate::trust::cert_watcher::CertWatcher;
use crate::trust::issued::IssuedRecord;
use crate::trust::peer_setup::PeerSetup;

/// How long a starting node waits for the view of its stored rows before it serves peers.
const FIRST_VIEW_LIMIT_MS: u64 = 120_000;

/// The Raft groups and the services built directly on them.
pub struct BaseServices {
    /// The groups.
    pub groups: Arc<Groups>,
    /// The groups' logs and rows.
    pub replicas: StoredReplicas,
    /// Pins the rows.
    pub snapshots: Arc<dyn Snapshots>,
    /// The view.
    pub view_store: Arc<ViewStore>,
    /// Routes queries to the group's leader, on this node or a peer.
    pub leaders: Arc<dyn LeaderQueries>,
    /// Accepts and routes events.
    pub put: Arc<EventPublisher>,
    /// Limits the events of each bus.
    pub bus_rates: Arc<BusRates>,
    /// Issues role tokens, if `delivery.token_issuer` is set.
    pub token_issuer: Option<Arc<TokenIssuer>>,
    /// The bound and advertised peer addresses, or `None` without a peer listener.
    pub peer: Option<(SocketAddr, String)>,
    /// Describes this node's root key and CAs.
    pub key_status: Arc<KeyStatus>,
    /// The record of issued certificates and sessions.
    pub issued: Arc<IssuedRecord>,
    /// The certificates for peer connections.
    pub peer_tls: Option<Arc<PeerTls>>,
    /// The audit logs.
    pub audit: Arc<NodeAudit>,
    /// Reaches the audit logs of all nodes, and keeps copies of them.
    pub audit_copies: Arc<AuditCopies>,
    /// Records calls.
    pub auditor: Arc<Auditor>,
    /// The client for other regions, and the last contacts with them.
    pub regions: Regions,
    /// Carries out responses to findings, while the API runs.
    pub responder: Arc<Responder>,
    /// Which groups this node leads.
    pub leads: Arc<Leadership>,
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
        (view_store, steps): (Arc<ViewStore>, Arc<Steps>),
        air: &Env,
        meter: &Meter,
        runtimes: &Runtimes,
    ) -> Result<Self, Error> {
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
            tables: leads.observe_commits(bootstrap.injected_fault.wrap_tables(Arc::clone(&databases.rows) as _)),
            snapshots: Arc::clone(&databases.rows) as _,
            audit: Arc::clone(&databases.audit) as _,
            spawn: runtimes.groups(),
            clock: Arc::clone(&air.clock),
            views: Arc::clone(&view_store) as _,
            observer: Arc::new(CommitReporter::new(&steps, &view_store, Arc::clone(&leads) as _)),
            peers: Arc::clone(&peer_setup.peers),
            upgrade: Arc::new(UpgradeFile::at(folder.upgrade())),
            ending: runtimes.ending.clone(),
        };
        let groups = start_groups(shape, ports, runtimes).await?;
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
        let key_status = KeyStatus::new(Arc::clone(&air.clock));
        let issued = enforce_record(bootstrap, &peer_setup, &view_store, &key_status, air).await;
        serve_peers(&mut peer_setup, settings, bootstrap, (&groups, &view_store, &auditor), &issued, air, runtimes);
        let propose = auditor.wrap(bootstrap.injected_fault.wrap_proposer(Arc::clone(&groups) as _));
        let put = put_service(&view_store, bootstrap, propose, (steps, settings.limits.shared), air, meter, runtimes);
        Ok(Self {
            token_issuer: crate::services::token_issuer::new(settings, bootstrap, (&groups, &view_store), air),
            regions: Regions::connect(settings, bootstrap, (&groups, &view_store, &auditor), &leaders, air, meter),
            groups,
            replicas: databases.replicas(),
            snapshots: Arc::clone(&databases.rows) as _,
            view_store,
            leaders,
            put: Arc::new(put),
            bus_rates: Arc::new(BusRates::new(settings.limits.bus_events_per_second)),
            peer: peer_setup.peer_address,
            key_status,
            issued,
            peer_tls: peer_setup.tls,
            audit: Arc::clone(&databases.audit),
            audit_copies,
            auditor,
            responder: Arc::default(),
            leads,
        })
    }
}

async fn start_groups(
    settings: groups::GroupsSettings,
    ports: groups::GroupsPorts,
    runtimes: &Runtimes,
) -> Result<Arc<Groups>, StartError> {
    // openraft starts its tasks on the runtime that it is called on.
    let started = runtimes.raft.spawn(async move { Groups::start(&settings, ports).await }).await;
    started
        .map_err(|_| StartError::Stopped { group: GroupId::CONTROL, why: "it panicked during startup".to_owned() })?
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
    (steps, capacities): (Arc<Steps>, SharedCapacities),
    env: &Env,
    meter: &Meter,
    runtimes: &Runtimes,
) -> EventPublisher {
    let (view_store, payload_crypto) = (Arc::clone(view_store), Arc::clone(&bootstrap.payload_crypto));
    let ambient = (Arc::clone(&env.clock), Arc::clone(&env.entropy), runtimes.tasks());
    let keys = (payload_crypto, Arc::clone(&bootstrap.ordering_secrets));
    EventPublisher::new(view_store, keys, propose, ambient, steps, capacities, meter)
}

/// Starts reloading the peer certificates whenever their files change.
fn watch_peer_certificates(peer_setup: &PeerSetup, env: &Env, meter: &Meter, runtimes: &Runtimes) {
    let Some(tls) = &peer_setup.tls else { return };
    let tls = Arc::clone(tls.material());
    let failures = metrics::watch_peer_certificates(meter, &tls);
    let watcher = CertWatcher { tls, clock: Arc::clone(&env.clock), spawn: runtimes.tasks(), failures };
    runtimes.tasks().spawn(TaskKind::Listener, Box::pin(watcher.watch()));
}

/// Makes the listeners ask the record of issued credentials, and waits for the view of the stored rows. An empty view
/// knows of no removal, so it would let any peer in.
async fn enforce_record(
    bootstrap: &Bootstrap,
    peer_setup: &PeerSetup,
    view_store: &Arc<ViewStore>,
    key_status: &Arc<KeyStatus>,
    env: &Env,
) -> Arc<IssuedRecord> {
    let (renewal, clock) = (Arc::clone(&bootstrap.renewal), Arc::clone(&env.clock));
    let issued = IssuedRecord::new(&bootstrap.identity, Arc::clone(view_store), Arc::clone(key_status), renewal, clock);
    issued.enforce(&bootstrap.tls, peer_setup.tls.as_ref().map(|tls| &**tls.material()), &bootstrap.keys.sessions);
    view_store.reached_within(view_store.submitted(), FIRST_VIEW_LIMIT_MS).await;
    issued
}

/// Starts serving peers and joining nodes.
fn serve_peers(
    peer_setup: &mut PeerSetup,
    settings: &Settings,
    bootstrap: &Bootstrap,
    (groups, view_store, auditor): (&Arc<Groups>, &Arc<ViewStore>, &Arc<Auditor>),
    issued: &Arc<IssuedRecord>,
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
        issued: Arc::clone(issued),
        view_store: Arc::clone(view_store),
        spawn: runtimes.groups(),
        clock: Arc::clone(&env.clock),
        entropy: Arc::clone(&env.entropy),
    };
    if let Some(serving) = peer_setup.service(groups, Arc::new(registrar), env, runtimes) {
        runtimes.groups().spawn(TaskKind::Listener, Box::pin(serving));
    }
}
