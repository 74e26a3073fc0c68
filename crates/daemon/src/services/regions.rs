//! Connects the parts of the crate `regions` to the node's other services.

use std::sync::Arc;

use bytes::Bytes;
use opentelemetry::metrics::Meter;
use tokio::net::TcpListener;

use bascule_ingress::audit::Auditor;
use bascule_ingress::listener::ConnectionLimits;
use bascule_ingress::listener::accept::AcceptOptions;
use bascule_model::ambient::{PortFuture, TaskKind};
use bascule_model::uid::NodeId;
use bascule_pki::link::LinkTls;
use bascule_ports::node_queries::{NodeQueries, Topic};
use bascule_regions::audit::Audit;
use bascule_regions::client::LinkClient;
use bascule_regions::contacts::Contacts;
use bascule_regions::forwarder::{Forwarder, ForwarderPorts};
use bascule_regions::monitor::Monitor;
use bascule_regions::pins::Pins;
use bascule_regions::receiver::{Receiver, ReceiverPorts};
use bascule_regions::server::Server;
use bascule_regions::status::{Nodes, Status};
use bascule_replication::groups::Groups;
use bascule_statemachine::ports::query::LeaderQueries;
use bascule_statemachine::ports::tables::Tables;
use bascule_view::store::ViewStore;

use crate::config::Settings;
use crate::process::runtimes::Runtimes;
use crate::process::service_handle::ServiceHandle;
use crate::process::system::Env;
use crate::services::base::BaseServices;
use crate::services::bootstrap::Bootstrap;

/// What the node needs for links to other regions.
pub struct Regions {
    /// This node's link certificates. They are issued whenever the CA files are read.
    pub tls: Arc<LinkTls>,
    /// Reports on links and acceptances.
    pub status: Arc<Status>,
    contacts: Arc<Contacts>,
    client: Arc<LinkClient>,
    audit: Arc<Audit>,
}

impl Regions {
    /// Lets peers ask about this node's contacts. Nothing is sent to another region before [`start`].
    pub fn connect(
        settings: &Settings,
        bootstrap: &Bootstrap,
        (groups, views, auditor): (&Arc<Groups>, &Arc<ViewStore>, &Arc<Auditor>),
        leaders: &Arc<dyn LeaderQueries>,
        env: &Env,
        meter: &Meter,
    ) -> Self {
        let (identity, clock) = (&bootstrap.identity, || Arc::clone(&env.clock));
        let (region, is_listening) = (identity.scope.region(), settings.listen.region.is_some());
        let tls = Arc::new(LinkTls::new(identity.cluster, region, clock()));
        let contacts = Arc::new(Contacts::new(Arc::clone(views), Arc::clone(&tls), is_listening, clock(), meter));
        let asked = Arc::clone(&contacts);
        let answer = move |body: Bytes| -> PortFuture<'static, Result<Bytes, String>> {
            Box::pin(std::future::ready(asked.answer(body)))
        };
        groups.serve(Topic::RegionContacts, Arc::new(answer));
        let client = LinkClient::new(region, bootstrap.outbound.clone(), Arc::clone(&tls), Arc::clone(views), clock());
        let status = Arc::new(Status {
            contacts: Arc::clone(&contacts),
            nodes: Arc::new(Members(Arc::clone(groups))),
            leaders: Arc::clone(leaders),
            views: Arc::clone(views),
            tls: Arc::clone(&tls),
            clock: clock(),
        });
        let audit = Arc::new(Audit::new(Arc::clone(auditor), clock()));
        Self { tls, status, contacts, client: Arc::new(client), audit }
    }
}

/// Starts watching the links, reporting floors, and serving linked regions if there is a socket for them.
pub fn start(
    settings: &Settings,
    services: &BaseServices,
    forwarder: Arc<Forwarder>,
    socket: Option<TcpListener>,
    env: &Env,
    meter: &Meter,
    runtimes: &Runtimes,
) -> ServiceHandle {
    let Regions { tls, status, contacts, client, audit } = &services.regions;
    let pins = Arc::new(Pins {
        views: Arc::clone(&services.view_store),
        propose: Arc::clone(&services.groups) as _,
        audit: Arc::clone(audit),
    });
    let monitor = Monitor { client: Arc::clone(client), pins: Arc::clone(&pins), status: Arc::clone(status) };
    let server = Server {
        region: settings.node.scope.region().to_owned(),
        tls: Arc::clone(tls),
        pins,
        contacts: Arc::clone(contacts),
        receiver: receiver(services, env),
        clock: Arc::clone(&env.clock),
        spawn: runtimes.tasks(),
    };
    let options = socket.map(|socket| AcceptOptions {
        name: "region",
        socket,
        callers: None,
        connections_limit: settings.limits.connections,
        bounds: ConnectionLimits {
            address_limit_connections: settings.limits.address_connections,
            age_limit_ms: settings.limits.connection_age_ms,
        },
        proxies: settings.proxies.clone(),
        auditor: Arc::clone(&services.auditor),
        clock: Arc::clone(&env.clock),
        spawn: runtimes.tasks(),
        meter: meter.clone(),
    });
    let meter = meter.clone();
    ServiceHandle::start(&*runtimes.tasks(), TaskKind::Listener, |stop| async move {
        let monitor = Box::pin(monitor.run(meter, stop.clone()));
        let floors = forwarder.report_floors(stop.clone());
        match options {
            Some(options) => tokio::join!(monitor, floors, Box::pin(server.serve(options, stop))).0,
            None => tokio::join!(monitor, floors).0,
        }
    })
}

/// Builds the service that handles transfers from other regions.
fn receiver(services: &BaseServices, env: &Env) -> Receiver {
    Receiver::new(ReceiverPorts {
        views: Arc::clone(&services.view_store),
        publisher: Arc::clone(&services.put),
        bus_rates: Arc::clone(&services.bus_rates),
        audit: Arc::clone(&services.regions.audit),
        contacts: Arc::clone(&services.regions.contacts),
        clock: Arc::clone(&env.clock),
    })
}

/// Builds the invoker that sends events to other regions.
pub fn forwarder(services: &BaseServices, tables: Arc<dyn Tables>, env: &Env) -> Arc<Forwarder> {
    Arc::new(Forwarder::new(ForwarderPorts {
        views: Arc::clone(&services.view_store),
        tables,
        propose: Arc::clone(&services.groups) as _,
        client: Arc::clone(&services.regions.client),
        audit: Arc::clone(&services.regions.audit),
        contacts: Arc::clone(&services.regions.contacts),
        clock: Arc::clone(&env.clock),
    }))
}

/// The members of the control group.
struct Members(Arc<Groups>);

impl Nodes for Members {
    fn local(&self) -> NodeId {
        self.0.node()
    }

    fn others(&self) -> Vec<NodeId> {
        self.0.others().into_iter().collect()
    }

    fn is_control_leader(&self) -> bool {
        self.0.control_leader() == Some(self.0.node())
    }

    fn contacts(&self, node: NodeId, request: Bytes) -> PortFuture<'_, Result<Bytes, String>> {
        Box::pin(self.0.ask_node(node, Topic::RegionContacts, request))
    }
}
