//! Connects the parts of the crate `regions` to the node's other services.

use std::sync::Arc;

use opentelemetry::metrics::Meter;

use bascule_regions::client::LinkClient;
use bascule_regions::contacts::Contacts;
use bascule_regions::forwarder::{Forwarder, ForwarderPorts};
use bascule_statemachine::ports::tables::Tables;

use crate::base_services::BaseServices;
use crate::bootstrap::Bootstrap;
use crate::system::Env;

/// What the node needs for links to other regions. It is `BaseServices::regions`.
pub struct Regions {
    /// This node's last contacts and errors.
    pub contacts: Arc<Contacts>,
    /// Calls other regions.
    pub client: Arc<LinkClient>,
}

/// Builds the service that handles transfers from other regions.
fn receiver(
    bootstrap: &Bootstrap,
    services: &BaseServices,
    env: &Env,
    meter: &Meter,
) -> bascule_regions::receiver::Receiver {
    bascule_regions::receiver::Receiver::new()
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
