//! The emulator's call that runs a schedule now, so that a test need not wait for its time.

use http::Method;

use bascule_api::reasons::Reason;
use bascule_ingress::signed::SignedApi;

use crate::dev::DevAccess;
use crate::errors::AwsError;
use crate::query::Params;
use crate::service::{Request, Response, respond};

pub(crate) const PATH: &str = "/_bascule/fire";

pub(crate) async fn handle(
    emulator: Option<&DevAccess>,
    api: &SignedApi,
    request: &Request,
) -> Result<Response, AwsError> {
    if emulator.is_none() {
        let message = "Schedules can be fired only in `basculed dev --emulator`.";
        return Err(AwsError::new(404, "UnknownOperationException", message));
    }
    if request.method != Method::POST {
        return Err(AwsError::new(403, "AccessDenied", "Firing a schedule must be a POST request."));
    }
    match api.fire(&Params::from_request(request)?.required("arn")?).await {
        Ok(()) => Ok(respond("application/json", "{}\n")),
        Err(refusal) if refusal.reason == Reason::ResourceNotFound => {
            Err(AwsError::new(404, "ResourceNotFoundException", refusal.message))
        }
        Err(refusal) => Err(refusal.into()),
    }
}
