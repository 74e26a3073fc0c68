//! The emulator's list of what its targets in AWS would have received, for tests that have only an HTTP client.

use std::collections::BTreeMap;

use bascule_api::json::{self, Style};
use bascule_ingress::signed::SignedApi;

use crate::errors::AwsError;
use crate::service::{Response, respond};

pub(crate) const PATH: &str = "/_bascule/recorded";

pub(crate) fn handle(api: &SignedApi) -> Result<Response, AwsError> {
    let Some(recorder) = api.recorder() else {
        let message = "Deliveries are recorded only in `basculed dev --emulator`.";
        return Err(AwsError::new(404, "UnknownOperationException", message));
    };
    let deliveries: Vec<_> =
        recorder.list(None).iter().map(|delivery| json::encode(&**delivery, Style::ANSWER)).collect();
    let body = serde_json::to_string(&BTreeMap::from([("Deliveries", deliveries)]));
    Ok(respond("application/json", body.unwrap_or_default() + "\n"))
}
