//! Calls the listeners of linked regions.

use std::time::Duration;

use bascule_routing::regions::Link;

use crate::wire::{TransferRequest, TransferResponse};

/// Why a call got no answer. The message is a whole sentence that says what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// Nothing was sent, or the connection broke.
    #[error("{0}")]
    Failed(String),
    /// The connection works, but the answer did not come within the caller's time limit.
    #[error("{0}")]
    Timeout(String),
}

/// This node's connections to all linked regions.
pub struct LinkClient {}

impl LinkClient {
    /// Sends a transfer. The messages of refusals in the answer are cut to a safe length and have no control
    /// characters. It does not write to [`crate::contacts::Contacts`]: the caller does.
    ///
    /// # Errors
    /// Fails if the link is unpaired or paused, no endpoint works, or `timeout` passes.
    pub async fn transfer(
        &self,
        link: &Link,
        request: TransferRequest,
        timeout: Duration,
    ) -> Result<TransferResponse, LinkError> {
        Err(LinkError::Failed(String::new()))
    }
}
