//! The HTTPS client for targets, restricted to allowed addresses.
//!
//! In: a request.
//! Out: the response, and the delivery outcome that it implies.
//! Never: following redirects, using a proxy from the environment, calling a target without TLS, or reading an
//! unbounded response.

mod connect;
mod response;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};

use bascule_model::ambient::Spawn;
use bascule_pki::client::OutboundConfig;

use crate::code::DeadLetterCode;
use crate::egress::Egress;
use crate::http::connect::{HttpClient, Schemes};
use crate::limits::{HTTP_BODY_LIMIT_MS, HTTP_LIMIT_MS};
use crate::outcome::AttemptOutcome;

pub use connect::HttpFailure;
pub use response::HttpResponse;

/// The node's HTTPS client. All targets on the same host share its connections.
pub struct Http {
    client: HttpClient,
    egress: Egress,
}

impl Http {
    /// A client without connections.
    #[must_use]
    pub fn new(outbound: OutboundConfig, egress: Egress, spawn: Arc<dyn Spawn>) -> Self {
        Self { client: connect::client(outbound, Schemes::HttpsOnly, egress.clone(), spawn), egress }
    }

    /// A client for the sources of AWS credentials, most of which are on the node's host and have no TLS.
    pub(crate) fn unrestricted(outbound: OutboundConfig, spawn: Arc<dyn Spawn>) -> Self {
        let egress = Egress::anywhere();
        Self { client: connect::client(outbound, Schemes::AlsoHttp, egress.clone(), spawn), egress }
    }

    /// Sends one request and reads up to `limit_bytes` of the response body.
    ///
    /// # Errors
    /// Fails if the address is forbidden, the connection fails or the request times out.
    pub async fn call(
        &self,
        request: http::Request<Full<Bytes>>,
        limit_bytes: usize,
    ) -> Result<HttpResponse, HttpFailure> {
        // IP literals bypass the resolver, so check them here.
        if let Some(address) = connect::literal(request.uri()) {
            self.egress.check(address).map_err(|_| HttpFailure::PrivateAddress(address))?;
        }
        let limit = Duration::from_millis(HTTP_LIMIT_MS);
        let response = match tokio::time::timeout(limit, self.client.request(request)).await {
            Ok(response) => response.map_err(|error| connect::failure(&error))?,
            Err(_) => return Err(HttpFailure::Timeout),
        };
        let (head, body) = response.into_parts();
        let [retry_after, location] = [http::header::RETRY_AFTER, http::header::LOCATION]
            .map(|name| head.headers.get(name).and_then(|value| value.to_str().ok()).map(str::to_owned));
        let status = head.status.as_u16();
        // The status determines the outcome. An oversized, slow or truncated body is ignored.
        let body = Limited::new(body, limit_bytes).collect();
        let body = tokio::time::timeout(Duration::from_millis(HTTP_BODY_LIMIT_MS), body).await;
        let body = body.ok().and_then(Result::ok).map(http_body_util::Collected::to_bytes).unwrap_or_default();
        Ok(HttpResponse { status, retry_after, location, body })
    }
}

impl From<HttpFailure> for AttemptOutcome {
    fn from(failure: HttpFailure) -> Self {
        let (code, message) = match failure {
            HttpFailure::Forbidden(why) => {
                // Only log the address: showing it would reveal internal DNS records to the target's owner.
                tracing::info!(why, "delivery blocked: the target's address is not allowed");
                let message = "the host name resolves to a private address, shown in the node's log. Allow it in `delivery.allow_private`";
                (DeadLetterCode::NoPermissions, message.to_owned())
            }
            HttpFailure::PrivateAddress(address) => (
                DeadLetterCode::NoPermissions,
                format!("{address} is a private address. Allow it in `delivery.allow_private`"),
            ),
            HttpFailure::Connection(why) => (DeadLetterCode::ConnectionFailure, why),
            HttpFailure::Timeout => {
                (DeadLetterCode::Timeout, format!("the endpoint did not respond within {HTTP_LIMIT_MS} ms"))
            }
        };
        Self::failed(code, message)
    }
}
