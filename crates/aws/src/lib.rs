//! The HTTPS endpoint for AWS SDKs and tools. It verifies signatures and translates AWS's wire formats to API requests.
//!
//! In: HTTPS requests from unauthenticated clients.
//! Out: API calls as the authenticated caller; responses in AWS's formats.
//! Never: a second implementation of an operation.
//!
//! The endpoint speaks only HTTP/1.1. All SDKs support it, and with one request at a time per connection, the limits on
//! connections also bound unauthenticated work.

mod audit;
mod cloudevents;
mod cloudtrail;
mod connection;
mod dev;
mod dispatch;
mod errors;
mod events;
mod iam;
mod kms;
mod limits;
mod logs;
mod memory;
mod pipes;
mod query;
mod replay;
mod rest;
mod scheduler;
mod schemas;
mod service;
mod sigv4;
mod sqs;
mod sts;
mod xml;

use std::sync::Arc;

use tokio::sync::watch;

use bascule_egress::Http;
use bascule_ingress::listener::grpc::ListenerOptions;
use bascule_ingress::listener::https::{self, HttpHandler};
use bascule_keyring::mac::IndexKey;
use bascule_oidc::kubernetes::KubernetesApi;

pub use dev::nodes::{Emulator, EmulatorHost, EmulatorNode};
pub use dev::region::EmulatorRegion;
pub use dev::{DEV_ACCESS_KEY_ID, DevAccess};

/// What the endpoint needs in addition to its listener.
pub struct EndpointOptions {
    /// The region that signatures must name.
    pub region: String,
    /// Downloads the keys of OpenID Connect issuers.
    pub http: Http,
    /// Has the keys of the Kubernetes cluster that the node runs in.
    pub kubernetes: Option<KubernetesApi>,
    /// Set only by `basculed dev`.
    pub dev: Option<DevAccess>,
    /// Hides the ids by which repeated webhooks are recognized.
    pub index_key: Arc<IndexKey>,
}

/// Serves until `stop` is set, then returns when the requests in progress have finished.
pub async fn serve(listener: ListenerOptions, options: EndpointOptions, stop: watch::Receiver<bool>) {
    let endpoint = Arc::new(dispatch::Endpoint::new(&listener, options));
    let allows_plain = endpoint.emulator_node().is_some();
    if let Some(node) = endpoint.emulator_node() {
        node.emulator.register(node.number, &endpoint);
    }
    let handler: HttpHandler = Box::new(move |stream, client, authentication| {
        Box::pin(connection::serve(Arc::clone(&endpoint), stream, client, authentication))
    });
    https::serve(listener, handler, allows_plain, stop).await;
}
