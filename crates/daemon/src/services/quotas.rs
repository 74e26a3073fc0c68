//! Starts measuring what accounts use. Call [`start`] once the Raft groups run, and stop its handle before they stop.

use std::sync::Arc;

use opentelemetry::metrics::Meter;

use bascule_model::ambient::TaskKind;
use bascule_ports::cluster::Cluster as _;
use bascule_quotas::worker::{Ports, Worker};
use bascule_statemachine::ports::tables::Tables;

use crate::process::runtimes::Runtimes;
use crate::process::service_handle::ServiceHandle;
use crate::process::system::Env;
use crate::services::base::BaseServices;

/// Starts the worker. It stops at once when it is signalled.
pub fn start(
    services: &BaseServices,
    tables: Arc<dyn Tables>,
    env: &Env,
    meter: &Meter,
    runtimes: &Runtimes,
) -> ServiceHandle {
    let groups = Arc::clone(&services.groups);
    let ports = Ports {
        node: groups.local_node(),
        views: Arc::clone(&services.view_store),
        gate: Arc::clone(services.put.quotas()),
        nodes: Arc::clone(&groups) as _,
        propose: Arc::clone(&groups) as _,
        tables,
        disk: Box::new(move |node| groups.space(node)),
        clock: Arc::clone(&env.clock),
        spawn: runtimes.tasks(),
    };
    let worker = Worker::new(ports, meter);
    ServiceHandle::start(&*runtimes.permanent_tasks(), TaskKind::Maintenance, |stop| worker.run(stop))
}
