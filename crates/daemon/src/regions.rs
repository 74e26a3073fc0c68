//! Connects the parts of the crate `regions` to the node's other services.

use std::sync::Arc;

use opentelemetry::metrics::Meter;

use bascule_regions::client::LinkClient;
use bascule_regions::contacts::Contacts;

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
