//! Passes a request that reached the emulator's first node to the node of its region.

use bascule_ingress::listener::anonymous::Authentication;
use bascule_ingress::stack::ClientInfo;

use crate::dev::claim::Claim;
use crate::dev::nodes::EmulatorNode;
use crate::dev::{fire, iam_copy, may_be_from_web_page, may_be_unsigned_from_web_page};
use crate::dispatch::Endpoint;
use crate::errors::AwsError;
use crate::memory::Reservation;
use crate::query::Params;
use crate::service::{Request, Response};

/// Like [`Endpoint::handle`].
pub(crate) async fn handle(
    (endpoint, node): (&Endpoint, &EmulatorNode),
    client: &ClientInfo,
    authentication: &Authentication,
    request: &Request,
    received: Result<&mut Reservation, AwsError>,
) -> Response {
    // The other nodes have a port too, for the webhooks and the CLI of their region.
    if node.number > 0 || received.is_err() {
        return endpoint.handle(client, authentication, request, received).await;
    }
    let claim = Claim::of(request);
    let assigned = async {
        let assigned = node.emulator.assign(&region_of(request, &claim)).await?;
        iam_copy::update(&assigned.endpoint, client).await.map(|()| assigned)
    };
    let response = match assigned.await {
        Ok(assigned) => assigned.endpoint.handle(client, authentication, request, received).await,
        Err(refusal) => return endpoint.handle(client, authentication, request, Err(refusal.into())).await,
    };
    if claim.service == "iam" {
        // Deliveries use roles without any request to their region.
        for other in node.emulator.endpoints().unwrap_or_default() {
            if let Err(refusal) = iam_copy::update(&other, client).await {
                tracing::warn!(why = refusal.message, "a region of the emulator has outdated users or roles");
            }
        }
    }
    response
}

/// Empty for what all regions share, and for requests that the first node will refuse.
fn region_of(request: &Request, claim: &Claim) -> String {
    if may_be_from_web_page(request) || may_be_unsigned_from_web_page(request) {
        return String::new();
    }
    if request.path == fire::PATH {
        let arn = Params::from_request(request).ok().and_then(|mut params| params.required("arn").ok());
        return arn.as_deref().and_then(|arn| arn.split(':').nth(3)).unwrap_or_default().to_owned();
    }
    let is_shared = request.path.starts_with("/_bascule/") || matches!(claim.service.as_str(), "iam" | "sts");
    if is_shared { String::new() } else { claim.region.clone() }
}
