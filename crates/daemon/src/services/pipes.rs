//! Starts the worker that runs pipes.

use std::sync::Arc;

use opentelemetry::metrics::Meter;

use bascule_delivery::service::Service;
use bascule_ingress::signed::SignedApi;
use bascule_model::ambient::TaskKind;
use bascule_pipes::worker::{self, Ports};

use crate::process::runtimes::Runtimes;
use crate::process::service_handle::ServiceHandle;
use crate::services::base::BaseServices;
use crate::services::bootstrap::Bootstrap;

/// Runs the pipes of the shard groups that this node leads.
pub fn start(
    bootstrap: &Bootstrap,
    services: &BaseServices,
    (delivery, api): (&Service, &Arc<SignedApi>),
    meter: &Meter,
    runtimes: &Runtimes,
) -> ServiceHandle {
    let ports = Ports {
        context: Arc::clone(delivery.context()),
        api: Arc::clone(api),
        nodes: Arc::clone(&services.groups) as _,
        open_source: bascule_adapters::sources::opener(&bootstrap.adapter_ports),
    };
    let meter = meter.clone();
    ServiceHandle::start(&*runtimes.permanent_tasks(), TaskKind::Leading, |stop| worker::run(ports, meter, stop))
}
