//! Checks after a round that every answered change has its audit record.

use std::collections::BTreeSet;
use std::time::SystemTime;

use bascule_api::admin::v1::{AuditCategory, AuditFilter, LookupEventsRequest};
use bascule_tests::Outcome;
use bascule_tests::client::Client;
use bascule_tests::daemon::Daemon;
use bascule_tests::ledger::{Put, PutStatus};
use serde_json::Value;

use crate::lanes::{LANES, wants};

/// The control changes that every round makes.
const CHANGES: [&str; 3] = ["PutRule", "PutTargets", "DeleteRule"];

/// Returns a finding if a change or a stored put of the round that began at `since` has no record.
///
/// # Errors
/// Fails if the records cannot be read.
pub async fn check(daemon: &Daemon, since: SystemTime, puts: &[Put]) -> Outcome<Option<String>> {
    let mut missing = BTreeSet::from(CHANGES);
    for put in puts.iter().filter(|put| LANES.iter().any(|lane| wants(lane.ends, &put.mark))) {
        if let PutStatus::Acknowledged(id) = &put.fate {
            missing.insert(id);
        }
    }
    let client = Client::operator(daemon).await?;
    let filter = Some(AuditFilter { category: AuditCategory::All.into(), ..AuditFilter::default() });
    let mut request = LookupEventsRequest {
        filter,
        start_time: Some(since.into()),
        page_size: 1_000,
        ..LookupEventsRequest::default()
    };
    loop {
        let page = client.session().audit().lookup_events(request.clone()).await?.into_inner();
        for record in page.records {
            let record: Value = serde_json::from_str(&record.cloud_trail_event)?;
            let ids = record["responseElements"]["eventIds"].as_array().into_iter().flatten();
            for found in ids.chain([&record["eventName"]]).filter_map(Value::as_str) {
                missing.remove(found);
            }
        }
        if page.next_page_token.is_empty() {
            return Ok(missing
                .first()
                .map(|first| format!("{} changes have no audit record, such as {first}", missing.len())));
        }
        request.page_token = page.next_page_token;
    }
}
