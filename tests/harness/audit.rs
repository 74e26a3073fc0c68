//! Looks up audit records in both logs, for all accounts. Nodes that are down are ignored.

use bascule_api::admin::v1::{AuditCategory, AuditFilter, AuditRecord, LookupAttribute, LookupEventsRequest};
use bascule_api::client::Session;
use serde_json::Value;

use crate::Outcome;

/// A filter for the management records of the caller's account that have these attributes.
#[must_use]
pub fn filter(attributes: &[(&str, &str)]) -> AuditFilter {
    let attribute =
        |&(key, value): &(&str, &str)| LookupAttribute { attribute_key: key.into(), attribute_value: value.into() };
    AuditFilter { lookup_attributes: attributes.iter().map(attribute).collect(), ..AuditFilter::default() }
}

/// Returns all records that have these attributes, newest first.
///
/// # Errors
/// Fails if a call fails.
pub async fn records(session: &Session, attributes: &[(&str, &str)]) -> Outcome<Vec<AuditRecord>> {
    let filter = AuditFilter { category: AuditCategory::All.into(), all_accounts: true, ..filter(attributes) };
    let mut request = LookupEventsRequest { filter: Some(filter), ..LookupEventsRequest::default() };
    let mut records = Vec::new();
    loop {
        let page = session.audit().lookup_events(request.clone()).await?.into_inner();
        records.extend(page.records);
        if page.next_page_token.is_empty() {
            return Ok(records);
        }
        request.page_token = page.next_page_token;
    }
}

/// Like [`records`], but returns their JSON.
///
/// # Errors
/// Fails if a call fails or a record is not JSON.
pub async fn lookup(session: &Session, attributes: &[(&str, &str)]) -> Outcome<Vec<Value>> {
    let records = records(session, attributes).await?;
    records.iter().map(|record| Ok(serde_json::from_str(&record.cloud_trail_event)?)).collect()
}
