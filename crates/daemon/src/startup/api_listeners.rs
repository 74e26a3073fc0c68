//! Opens the listeners that serve the API: gRPC, the AWS endpoint and the console. They share one middleware stack.

use std::net::SocketAddr;
use std::sync::Arc;

use opentelemetry::metrics::Meter;
use tokio::net::TcpListener;
use tokio::sync::watch;

use bascule_delivery::service::Service;
use bascule_history::explain::Explainer;
use bascule_ingress::audit_logs::AuditLogs;
use bascule_ingress::listener::ConnectionLimits;
use bascule_ingress::listener::grpc::{self, ListenerOptions};
use bascule_ingress::logins::ConsoleLinks;
use bascule_ingress::services::Services;
use bascule_ingress::signed::SignedApi;
use bascule_ingress::stack::{Stack, StackSettings};
use bascule_model::ambient::TaskKind;

use crate::config::Settings;
use crate::maintenance::backup::create::BackupService;
use crate::process::error::Error;
use crate::process::runtimes::Runtimes;
use crate::process::service_handle::ServiceHandle;
use crate::process::system::Env;
use crate::services::base::BaseServices;
use crate::services::bootstrap::Bootstrap;
use crate::services::features;
use crate::services::observers::Observers;
use crate::trust::certificates::role::RoleSigner;
use crate::trust::issued::workloads::RecordingSigner;

/// The bound addresses of the listeners.
#[derive(Debug, Clone, Copy)]
pub struct ApiAddresses {
    /// The address of the gRPC API.
    pub grpc: SocketAddr,
    /// The address of the AWS endpoint, if enabled.
    pub aws: Option<SocketAddr>,
    /// The address of the console, if enabled.
    pub console: Option<SocketAddr>,
}

/// The running listeners.
pub struct ApiListeners {
    /// Where they listen.
    pub addresses: ApiAddresses,
    /// The links to the console, if it is enabled.
    pub console_links: Option<Arc<ConsoleLinks>>,
    /// Makes the backups that callers ask for, and the scheduled ones.
    pub backups: BackupService,
    /// Lets pipes call the API as their roles.
    pub signed: Arc<SignedApi>,
    /// Stops them.
    pub handle: ServiceHandle,
}

/// Binds the listeners and starts them.
///
/// # Errors
/// Fails if an address cannot be bound.
pub async fn open(
    settings: &Settings,
    bootstrap: &Bootstrap,
    behind @ (services, ..): (&BaseServices, &Service, &Observers),
    env: &Env,
    meter: &Meter,
    runtimes: &Runtimes,
) -> Result<ApiListeners, Error> {
    let (grpc_socket, grpc) = bind("listen.grpc", settings.listen.grpc).await?;
    let (aws_socket, aws) = bind_if_set("listen.aws", settings.listen.aws).await?.unzip();
    let (console_socket, console) = bind_if_set("listen.console", settings.listen.console).await?.unzip();
    let addresses = ApiAddresses { grpc, aws, console };
    let console_links = console.map(|bound| {
        let url = settings.console.url(bound, &settings.tls.names);
        Arc::new(ConsoleLinks::new(url, Arc::clone(&env.clock), Arc::clone(&env.entropy)))
    });
    let backups = BackupService::new(settings, bootstrap, services, env, meter, runtimes.tasks());
    let api_services = api_services(settings, bootstrap, behind, &backups, env, runtimes);
    let api_services = Services { console_links: console_links.clone(), ..api_services };
    let stack = stack(settings, bootstrap, services, &api_services, meter);
    let listener = |socket| ListenerOptions {
        socket,
        tls: Arc::clone(&bootstrap.tls),
        stack: Arc::clone(&stack),
        services: api_services.clone(),
        connections_limit: settings.limits.connections,
        bounds: ConnectionLimits {
            address_limit_connections: settings.limits.address_connections,
            age_limit_ms: settings.limits.connection_age_ms,
        },
        proxies: settings.proxies.clone(),
        spawn: runtimes.tasks(),
        meter: meter.clone(),
    };
    let endpoint = || bascule_aws::EndpointOptions {
        region: bootstrap.identity.scope.region().to_owned(),
        http: bootstrap.outbound.https(),
        kubernetes: settings.kubernetes.clone(),
        dev: settings.dev_access.clone(),
        index_key: Arc::clone(&bootstrap.index_key),
    };
    let site = |links| bascule_console::Options {
        region: bootstrap.identity.scope.region().to_owned(),
        cluster: bootstrap.identity.cluster,
        links,
        oidc: settings.console.oidc.clone(),
        http: bootstrap.outbound.for_account(bootstrap.identity.scope.account()).https(),
        entropy: Arc::clone(&env.entropy),
    };
    let aws = aws_socket.map(|socket| (listener(socket), endpoint()));
    let console = console_socket.map(listener).zip(console_links.clone().map(site));
    let (grpc, responses) = (listener(grpc_socket), SignedApi::new(&stack, &api_services));
    services.responder.connect(&responses);
    let signed = Arc::clone(&responses);
    let handle = ServiceHandle::start(&*runtimes.tasks(), TaskKind::Listener, |stop| async move {
        run(grpc, aws, console, stop).await;
        // Responses can call the API until here.
        drop(responses);
    });
    Ok(ApiListeners { addresses, console_links, backups, signed, handle })
}

async fn run(
    grpc: ListenerOptions,
    aws: Option<(ListenerOptions, bascule_aws::EndpointOptions)>,
    console: Option<(ListenerOptions, bascule_console::Options)>,
    stop: watch::Receiver<bool>,
) {
    let aws = async {
        if let Some((listener, options)) = aws {
            Box::pin(bascule_aws::serve(listener, options, stop.clone())).await;
        }
        Ok(())
    };
    let console = async {
        if let Some((listener, options)) = console {
            Box::pin(bascule_console::serve(listener, options, stop.clone())).await;
        }
        Ok(())
    };
    if let Err(error) = tokio::try_join!(grpc::serve(grpc, stop.clone()), aws, console) {
        tracing::error!(error = &error as &dyn std::error::Error, "the gRPC listener failed");
    }
}

fn stack(settings: &Settings, bootstrap: &Bootstrap, base: &BaseServices, api: &Services, meter: &Meter) -> Arc<Stack> {
    let admission = StackSettings {
        scope: settings.node.scope.clone(),
        auditor: Arc::clone(&base.auditor),
        calls_limit: settings.limits.calls,
        principal_calls_per_second: settings.limits.principal_calls_per_second,
        bus_rates: Arc::clone(&base.bus_rates),
    };
    let (tls, sessions) = (Arc::clone(&bootstrap.tls), Arc::clone(&bootstrap.keys.sessions));
    let (views, nodes, clock) = (Arc::clone(&base.view_store), Arc::clone(&api.nodes), Arc::clone(&api.clock));
    Arc::new(Stack::new(&admission, tls, sessions, views, nodes, clock, meter))
}

async fn bind(key: &'static str, address: SocketAddr) -> Result<(TcpListener, SocketAddr), Error> {
    let failed = |source| Error::Socket { key, address, source };
    let socket = TcpListener::bind(address).await.map_err(failed)?;
    let bound = socket.local_addr().map_err(failed)?;
    Ok((socket, bound))
}

/// Binds the address of the setting `key`, if it has one.
///
/// # Errors
/// Fails if the address cannot be bound.
pub async fn bind_if_set(
    key: &'static str,
    address: Option<SocketAddr>,
) -> Result<Option<(TcpListener, SocketAddr)>, Error> {
    let Some(address) = address else { return Ok(None) };
    bind(key, address).await.map(Some)
}

/// Collects what the handlers use.
fn api_services(
    settings: &Settings,
    bootstrap: &Bootstrap,
    (services, delivery, observers): (&BaseServices, &Service, &Observers),
    backups: &BackupService,
    env: &Env,
    runtimes: &Runtimes,
) -> Services {
    Services {
        features: features::ALL,
        view_store: Arc::clone(&services.view_store),
        put: Arc::clone(&services.put),
        crypto: Arc::clone(&bootstrap.payload_crypto),
        propose: services.auditor.wrap(Arc::clone(&services.groups) as _),
        leaders: Arc::clone(&services.leaders),
        node_queries: Arc::clone(&services.groups) as _,
        handles: Arc::clone(&bootstrap.keys.handles),
        sessions: Arc::clone(&bootstrap.keys.sessions),
        audit_logs: AuditLogs::new(Arc::clone(&services.audit_copies) as _, runtimes.tasks()),
        root_keys: Arc::clone(&bootstrap.keys.root),
        token_issuer: services.token_issuer.clone(),
        console_links: None,
        backups: Arc::new(backups.clone()),
        role_certificates: Arc::new(RecordingSigner {
            signer: Arc::new(RoleSigner {
                renewal: Arc::clone(&bootstrap.renewal),
                env: env.clone(),
                spawn: runtimes.tasks(),
            }),
            record: Arc::clone(&services.issued),
        }),
        clock: Arc::clone(&env.clock),
        spawn: runtimes.tasks(),
        probe: delivery.probe(),
        nodes: Arc::clone(&services.groups) as _,
        regions: Arc::clone(&services.regions.status) as _,
        recent_events: Arc::clone(&observers.history) as _,
        history: Arc::new(Explainer::new(
            Arc::clone(&observers.history),
            Arc::clone(&services.leaders),
            Arc::clone(&env.clock),
            runtimes.tasks(),
        )),
        metrics: Arc::clone(&observers.metrics) as _,
        log_outputs: observers.log_outputs(settings),
        key_status: Arc::clone(&services.key_status),
        expiring_certs: Arc::clone(bootstrap.renewal.expiring()),
        recorder: bootstrap.recorder.clone(),
        plain_http: bascule_targets::plain_http::PlainHttp(bootstrap.outbound.http_rules()),
        lend_aws_credentials: settings.delivery.lend_aws_credentials.keys().copied().collect(),
    }
}
