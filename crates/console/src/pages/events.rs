//! Searches the recent events of a bus.

use maud::{Html, html};

use bascule_api::field_search::pattern_of;
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{EventOutcome, HistoryCoverage, SearchEventsRequest, SearchEventsResponse};

use crate::html::layout::Page;
use crate::html::{forms, links, parts};
use crate::limits::PAGE_ROWS;
use crate::pages::buses;
use crate::params::invalid;
use crate::visit::{Visit, parse_time};

/// Each choice has its value in the query, its label and its outcomes.
const OUTCOMES: [(&str, &str, &[EventOutcome]); 10] = [
    ("", "Any", &[]),
    ("delivered", "Delivered", &[EventOutcome::Delivered]),
    ("unmatched", "Unmatched or only archived", &[EventOutcome::Unmatched, EventOutcome::Archived]),
    ("waiting", "Pending or retrying", &[EventOutcome::Pending, EventOutcome::Retrying]),
    ("failed", "Dead lettered or dropped", &[EventOutcome::DeadLettered, EventOutcome::Dropped]),
    ("dead-lettered", "Dead lettered", &[EventOutcome::DeadLettered]),
    ("refused", "Refused", &[EventOutcome::Refused]),
    ("quarantined", "Quarantined", &[EventOutcome::Quarantined]),
    ("cancelled", "Cancelled", &[EventOutcome::Cancelled]),
    ("dropped", "Dropped", &[EventOutcome::Dropped]),
];

pub(super) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let (names, found) = tokio::join!(buses::names(visit), search(visit));
    let names = names.unwrap_or_default();
    let line = |label, name, example| forms::line(label, name, &visit.param(name), example);
    let outcomes = OUTCOMES.map(|(value, label, _)| (value, label));
    let fields = html! {
        (forms::suggesting("Bus", "bus", &visit.bus(), &names))
        (forms::choice("Outcome", "outcome", &visit.param("outcome"), &outcomes))
        (line("Source", "source", "")) (line("Detail type", "type", "")) (line("Field", "field", "detail.order.id=42"))
        (line("Before", "to", "2026-11-23T09:30:00Z"))
    };
    let body = html! {
        @if !found.as_ref().is_err_and(|it| it.reason == Reason::ResourceNotFound) {
            p.buttons { (links::put_event(&visit.bus())) }
        }
        (buses::shortcuts(visit, &names))
        (forms::filter(visit, "Search", &fields))
        form.filter action="/event" {
            input type="hidden" name="bus" value=(visit.param("bus"));
            label { "Or the id of an event" input name="event" required spellcheck="false" autocomplete="off"; }
            button { "Explain" }
        }
        (parts::section(&format!("Newest on {}", visit.bus()), found, |found| list(visit, &visit.bus(), &found)))
    };
    let page = Page::new("Events", body);
    // A search by field decrypts many events.
    Ok(if visit.param("field").is_empty() { page } else { page.without_updates() })
}

/// A page of events.
pub(super) struct Found {
    response: SearchEventsResponse,
    /// Otherwise the browser keeps the previews that it has.
    has_previews: bool,
}

/// An update first searches without previews, because only that needs no audit record of its own.
pub(super) async fn find(visit: &Visit<'_>, request: SearchEventsRequest) -> Result<Found, Refusal> {
    let response = visit.call(SearchEventsRequest { include_preview: !visit.is_update(), ..request.clone() }).await?;
    let ids: String = response.events.iter().map(|it| it.event_id.as_str()).collect();
    let has_previews = visit.should_read_content(Some(&ids), 1);
    if has_previews && visit.is_update() {
        let response = visit.call(SearchEventsRequest { include_preview: true, ..request }).await?;
        return Ok(Found { response, has_previews });
    }
    Ok(Found { response, has_previews })
}

async fn search(visit: &Visit<'_>) -> Result<Found, Refusal> {
    let chosen = visit.param("outcome");
    let (_, _, outcomes) = OUTCOMES.into_iter().find(|(value, ..)| *value == chosen).unwrap_or(OUTCOMES[0]);
    let fields: Vec<String> = Some(visit.param("field")).into_iter().filter(|it| !it.is_empty()).collect();
    let request = SearchEventsRequest {
        event_pattern: pattern_of(&fields).map_err(|why| invalid(format!("Field: {why}.")))?,
        event_bus_name: visit.bus(),
        source: visit.param("source"),
        detail_type: visit.param("type"),
        outcomes: outcomes.iter().copied().map(i32::from).collect(),
        end_time: parse_time("Before", &visit.param("to"))?,
        page_size: PAGE_ROWS,
        page_token: visit.page_token(),
        ..Default::default()
    };
    find(visit, request).await
}

pub(super) fn list(visit: &Visit<'_>, bus: &str, found: &Found) -> Html {
    let Found { response: found, has_previews } = found;
    let rows = found.events.iter().map(|event| {
        html! {
            td { (parts::time(event.received_time.as_ref())) }
            td.event {
                strong { (event.detail_type) } span.muted { " from " } (event.source)
                code.preview data-key=(event.event_id) data-keep[!*has_previews] { (event.detail_preview) }
            }
            td { (parts::badge(event.outcome())) }
            td { (event.rule_names.join(", ")) }
            td.id { a href=(links::event(bus, &event.event_id)) { code { (event.event_id) } } }
        }
    });
    let headings = ["Received", "Event", "Outcome", "Rules", "Id"];
    let none = match (visit.page_token().is_empty(), found.next_page_token.is_empty()) {
        (_, false) => "Nothing found so far. The next page searches older events.",
        (false, true) => "The rest of the history has no such event.",
        (true, true) => "The history of this bus has no such event.",
    };
    html! {
        (coverage(found.coverage.as_ref()))
        (parts::table(&headings, rows, none))
        (visit.pager(&found.next_page_token))
    }
}

/// Says what the history lacks.
pub(super) fn coverage(coverage: Option<&HistoryCoverage>) -> Html {
    let HistoryCoverage { complete_since_time, gaps } = coverage.cloned().unwrap_or_default();
    html! {
        (parts::notes(&gaps))
        @if complete_since_time.is_some() {
            p.muted { "The history goes back to " (parts::time(complete_since_time.as_ref())) "." }
        }
    }
}
