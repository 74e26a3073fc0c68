//! The emulator's list of what its targets in AWS would have received, for tests that have only an HTTP client.

use std::collections::BTreeMap;

use bascule_api::json::{self, Style};

use crate::dispatch::Endpoint;
use crate::errors::AwsError;
use crate::service::{Response, respond};

pub(crate) const PATH: &str = "/_bascule/recorded";

pub(crate) fn handle(endpoint: &Endpoint) -> Result<Response, AwsError> {
    let Some(node) = endpoint.emulator_node() else {
        let message = "Deliveries are recorded only in `basculed dev --emulator`.";
        return Err(AwsError::new(404, "UnknownOperationException", message));
    };
    let endpoints = node.emulator.endpoints()?;
    let recorded = endpoints.iter().filter_map(|it| it.api.recorder()).flat_map(|recorder| recorder.list(None));
    let deliveries: Vec<_> = recorded.map(|delivery| json::encode(&*delivery, Style::ANSWER)).collect();
    let body = serde_json::to_string(&BTreeMap::from([("Deliveries", deliveries)]));
    Ok(respond("application/json", body.unwrap_or_default() + "\n"))
}
