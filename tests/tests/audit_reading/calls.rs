//! Reads the records of created buses, which the tests tell apart by name.

use anyhow::Context as _;
use bascule_api::admin::v1::{
    AuditFilter, AuditRecord, LookupEventsRequest, LookupEventsResponse, TailAuditRecordsResponse,
};
use bascule_tests::client::Client;
use bascule_tests::wait::WAIT_TIMEOUT;
use bascule_tests::{Outcome, audit};
use serde_json::Value;
use tonic::{Status, Streaming};

pub fn created_buses() -> AuditFilter {
    audit::filter(&[("EventName", "CreateEventBus")])
}

pub fn request(filter: AuditFilter) -> LookupEventsRequest {
    LookupEventsRequest { filter: Some(filter), ..LookupEventsRequest::default() }
}

pub async fn lookup(client: &Client, request: LookupEventsRequest) -> Result<LookupEventsResponse, Status> {
    Ok(client.session().audit().lookup_events(request).await?.into_inner())
}

pub fn names(records: &[AuditRecord]) -> Vec<String> {
    let name = |record: &AuditRecord| {
        let fields: Value = serde_json::from_str(&record.cloud_trail_event).ok()?;
        Some(fields["resources"][0]["ARN"].as_str()?.rsplit('/').next()?.to_owned())
    };
    records.iter().map(|record| name(record).unwrap_or_default()).collect()
}

pub async fn next(tail: &mut Streaming<TailAuditRecordsResponse>) -> Outcome<TailAuditRecordsResponse> {
    tokio::time::timeout(WAIT_TIMEOUT, tail.message()).await??.context("the tail ended")
}

/// Opens a tail and waits until it has started.
pub async fn tail(client: &Client, filter: AuditFilter) -> Outcome<Streaming<TailAuditRecordsResponse>> {
    let mut tail = client.session().tail_audit_records(filter).await?;
    assert_eq!(next(&mut tail).await?, TailAuditRecordsResponse::default());
    Ok(tail)
}
