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
        return Box::pin(endpoint.handle(client, authentication, request, received)).await;
    }
    let claim = Claim::of(request);
    let assigned = async {
        let assigned = node.emulator.assign(region_of(request, &claim).as_deref()).await?;
        iam_copy::update(&assigned.endpoint).await.map(|()| assigned)
    };
    let response = match assigned.await {
        Ok(assigned) => Box::pin(assigned.endpoint.handle(client, authentication, request, received)).await,
        Err(refusal) => return Box::pin(endpoint.handle(client, authentication, request, Err(refusal.into()))).await,
    };
    if claim.service == "iam" {
        // The caller's next event may go to any region.
        for other in node.emulator.endpoints().unwrap_or_default() {
            iam_copy::update_or_warn(&other).await;
        }
    }
    response
}

/// `None` for what all regions share, and for requests that the first node will refuse.
fn region_of(request: &Request, claim: &Claim) -> Option<String> {
    if may_be_from_web_page(request) || may_be_unsigned_from_web_page(request) {
        return None;
    }
    if request.path == fire::PATH {
        let arn = Params::from_request(request).ok()?.required("arn").ok()?;
        return arn.split(':').nth(3).map(str::to_owned);
    }
    let is_shared = request.path.starts_with("/_bascule/") || matches!(claim.service.as_str(), "iam" | "sts");
    (!is_shared).then(|| claim.region.clone())
}
