//! Serves the port for linked regions.

use std::net::SocketAddr;
use std::sync::Arc;

use bascule_model::id::ClusterId;
use bascule_model::time::BootMillis;
use bascule_routing::regions::Acceptance;
use bascule_routing::view::View;
use bascule_routing::view_store::ViewStore;

use crate::wire::{self, Refusal, RefusalCode};

/// A linked cluster, as its TLS handshake proved it.
#[derive(Debug, Clone)]
pub struct LinkPeer {
    /// The region of the acceptance that pinned it.
    pub region: String,
    /// Its cluster id.
    pub cluster: ClusterId,
    /// The CA that issued its certificate, as DER.
    pub ca: Arc<[u8]>,
    /// Where the connection comes from.
    pub address: SocketAddr,
}

impl LinkPeer {
    /// The acceptance that pins this peer now, from a view confirmed within `VIEW_LIMIT_MS`. It may be paused.
    ///
    /// # Errors
    /// Refuses if the view is older, or no acceptance pins this peer any more.
    pub fn acceptance(&self, views: &ViewStore, now: BootMillis) -> Result<(Arc<View>, Arc<Acceptance>), Refusal> {
        Err(wire::refusal(RefusalCode::Unavailable, ""))
    }
}
