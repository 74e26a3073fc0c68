//! Searches the audit log.

use maud::{Html, html};
use serde_json::Value;

use bascule_api::admin::v1::{AuditFilter, AuditRecord, LookupAttribute, LookupEventsRequest, LookupEventsResponse};
use bascule_api::status::Refusal;

use crate::html::layout::Page;
use crate::html::{format, forms, parts};
use crate::limits::DETAILED_PAGE_ROWS;
use crate::params::url;
use crate::visit::{Visit, parse_time};

/// Each filter has its label, its field in the query, its attribute and an example.
const FILTERS: [(&str, &str, &str, &str); 4] = [
    ("Operation", "operation", "EventName", "PutRule"),
    ("User or session", "user", "Username", ""),
    ("Resource", "resource", "ResourceName", ""),
    ("Request id", "request", "RequestId", ""),
];

pub(super) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let mut attributes = Vec::from(FILTERS.map(|(_, name, attribute, _)| (attribute, visit.param(name))));
    attributes.retain(|(_, value)| !value.is_empty());
    // Every page of the console makes reads, which would bury the changes.
    let only_changes = visit.param("request").is_empty() && visit.param("show").is_empty();
    if only_changes {
        attributes.push(("ReadOnly", "false".to_owned()));
    }
    let choices = [("", "Changes"), ("all", "All calls"), ("refused", "Refused calls")];
    let fields = html! {
        (forms::choice("Calls", "show", &visit.param("show"), &choices))
        @for (label, name, _, example) in FILTERS { (forms::line(label, name, &visit.param(name), example)) }
        (forms::line("Before", "to", &visit.param("to"), "2026-11-23T09:30:00Z"))
    };
    let records = parts::section("Newest records", lookup(visit, attributes).await, |mut found| {
        found.records.retain(|record| !only_changes || !is_dry_run(&parse(record)));
        list(visit, &found)
    });
    // A search reads the logs of all nodes, and is itself worth a record.
    Ok(Page::new("Audit log", html! { (forms::filter(visit, "Search", &fields)) (records) }).without_updates())
}

pub(super) async fn lookup(
    visit: &Visit<'_>,
    attributes: Vec<(&str, String)>,
) -> Result<LookupEventsResponse, Refusal> {
    let attribute =
        |(key, attribute_value): (&str, String)| LookupAttribute { attribute_key: key.to_owned(), attribute_value };
    let filter = AuditFilter {
        lookup_attributes: attributes.into_iter().map(attribute).collect(),
        refused_only: visit.param("show") == "refused",
        ..Default::default()
    };
    let (end_time, page_token) = (parse_time("Before", &visit.param("to"))?, visit.page_token());
    let page_size = DETAILED_PAGE_ROWS;
    visit.call(LookupEventsRequest { filter: Some(filter), start_time: None, end_time, page_size, page_token }).await
}

pub(super) fn list(visit: &Visit<'_>, found: &LookupEventsResponse) -> Html {
    let empty =
        if found.next_page_token.is_empty() { "No record was found." } else { "Nothing so far. The search goes on." };
    html! {
        @for gap in &found.gaps {
            p.notice.warning { "Records of node " (gap.node_id) " are missing: " (parts::prose(&gap.reason)) }
        }
        (parts::table(&["Time", "Caller", "Call", "Result"], found.records.iter().map(row), empty))
        (visit.pager(&found.next_page_token))
    }
}

fn parse(record: &AuditRecord) -> Value {
    serde_json::from_str(&record.cloud_trail_event).unwrap_or_default()
}

fn is_dry_run(record: &Value) -> bool {
    record["requestParameters"]["validateOnly"] == true
}

fn row(record: &AuditRecord) -> Html {
    let parsed = parse(record);
    let text = |pointer: &str| parsed.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    let caller = ["/userIdentity/arn", "/userIdentity/origin", "/userIdentity/type"].map(text);
    let caller = caller.into_iter().find(|it| !it.is_empty()).unwrap_or_default();
    let role = text("/userIdentity/sessionContext/sessionIssuer/arn");
    let decisions = parsed["additionalEventData"]["decisions"].as_array().into_iter().flatten();
    let denied = decisions.into_iter().find(|decision| decision["allowed"] == false).map(|decision| {
        let [action, resource] = ["action", "resource"].map(|name| decision[name].as_str().unwrap_or_default());
        url(
            "/access",
            &[("principal", if role.is_empty() { caller } else { role }), ("action", action), ("resource", resource)],
        )
    });
    html! {
        td { (parts::time(record.event_time.as_ref())) }
        td {
            (format::name_of(caller)) p.muted { (text("/sourceIPAddress")) " " (text("/additionalEventData/listener")) }
        }
        td {
            details { summary { (text("/eventName")) } (parts::json(&record.cloud_trail_event)) }
            p.muted { (text("/resources/0/ARN")) }
        }
        td {
            @if !text("/errorCode").is_empty() {
                span.badge.bad { (text("/errorCode")) }
                p { (parts::prose(text("/errorMessage"))) }
            } @else if is_dry_run(&parsed) { span.badge.plain { "dry run" } }
            @else if parsed["additionalEventData"]["pending"] == true { span.badge.plain { "begun" } }
            @else { span.badge.good { "succeeded" } }
            @if let Some(denied) = denied { p { a href=(denied) { "Explain the denial" } } }
        }
    }
}
