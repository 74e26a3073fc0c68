//! One target: its health, its blocked keys and its recent attempts.

use futures_util::future::join_all;
use maud::{Html, html};

use bascule_api::admin::v1::{
    CheckTargetHealthRequest, CheckTargetHealthResponse, ListBlockedKeysRequest, ListBlockedKeysResponse,
};
use bascule_api::json::{self, Style};
use bascule_api::status::Refusal;
use bascule_api::v1::{EventOutcome, ExplainEventRequest, ExplainedDelivery, RecentEvent, SearchEventsRequest};

use crate::actions::targets::stored_target;
use crate::html::layout::Page;
use crate::html::links::{self, TargetPath};
use crate::html::{format, forms, parts};
use crate::limits::ATTEMPTS_LIMIT_EVENTS;
use crate::pages::{event, events};
use crate::params::url;
use crate::visit::Visit;

const UNDELIVERED: [EventOutcome; 4] =
    [EventOutcome::Pending, EventOutcome::Retrying, EventOutcome::DeadLettered, EventOutcome::Dropped];

pub(super) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let path = TargetPath::of(visit);
    let TargetPath { bus, rule, id } = path.clone();
    let check = CheckTargetHealthRequest { event_bus_name: bus.clone(), rule: rule.clone(), target_id: id.clone() };
    let (target, health, attempts) =
        tokio::join!(stored_target(visit, &path), visit.call(check), attempts(visit, &path));
    let list = ListBlockedKeysRequest {
        event_bus_name: bus.clone(),
        rule: rule.clone(),
        target_id: id.clone(),
        ..Default::default()
    };
    let is_ordered = target.as_ref().is_ok_and(|target| target.ordered() || target.arn.ends_with(".fifo"));
    let blocked = if is_ordered { Some(visit.call(list).await) } else { None };
    let body = html! {
        p.buttons {
            @if target.as_ref().is_ok_and(|target| target.paused) { (path.action("Resume", "resume-target", "")) }
            @else { (path.action("Pause", "pause-target", "")) }
            (path.action("Send a test event", "test-target", ""))
            (path.action("Edit", "put-target", ""))
            (parts::button("Dead letters of the bus", &url("/dead-letters", &[("bus", &bus)])))
            @if let Some(queue) = target.as_ref().ok().and_then(|target| target.dead_letter_config.as_ref()) {
                (links::action("Redrive its dead-letter queue", "redrive-queue", &[("queue", queue.arn.as_str())]))
            }
        }
        (parts::section("Health", health, |health| checks(&health)))
        @if let Some(blocked) = blocked { (parts::section("Blocked keys", blocked, |it| blocked_keys(&path, &it))) }
        (parts::section("Recent attempts", attempts, |attempts| attempts))
        (parts::section("Settings", target, |target| {
            parts::json(&serde_json::to_string(&json::encode(&target, Style::EXACT)).unwrap_or_default())
        }))
    };
    let page = Page::new(format!("Target `{id}`"), body).below("Buses", "/buses".to_owned());
    Ok(page.below(&bus, links::bus(&bus)).below(&rule, links::rule(&bus, &rule)))
}

fn blocked_keys(path: &TargetPath, blocked: &ListBlockedKeysResponse) -> Html {
    let rows = blocked.keys.iter().map(|key| {
        html! {
            td { @if key.ordering_key.is_empty() { span.muted { "not readable" } } @else { (key.ordering_key) } }
            td { a href=(links::event(&path.bus, &key.event_id)) { (key.event_id) } }
            td { (format::count(key.waiting_event_count)) }
            td { (parts::time(key.blocked_since_time.as_ref())) }
            td { (key.last_error_code) }
            td { p.buttons {
                (path.action("Retry now", "retry-head", &key.event_id))
                (path.action("Give up", "give-up-head", &key.event_id))
            } }
        }
    });
    html! {
        (parts::table(&["Key", "First event", "Waiting", "Since", "Last error", "Actions"], rows, "None was found."))
        @if !blocked.next_page_token.is_empty() {
            p.muted { "There may be more. This lists them all:" }
            (parts::command(&format::command("target blocked-keys", &[], &path.flags())))
        }
    }
}

fn checks(health: &CheckTargetHealthResponse) -> Html {
    let delivery = health.delivery.clone().unwrap_or_default();
    let rows = health.checks.iter().map(|check| {
        html! { td { (check.name) } td { (parts::badge(check.status())) } td { (parts::prose(&check.message)) } }
    });
    let oldest = format::duration(delivery.oldest_pending_age_seconds);
    html! {
        dl.tiles {
            div { dt { "Status" } dd.(parts::tone(health.status())) { (format::words(health.status())) } }
            div { dt { "Delivered" } dd { (format::count(delivery.delivered)) } }
            div { dt { "Dead lettered" } dd { (format::count(delivery.dead_lettered)) } }
            div {
                dt { "Waiting" @if delivery.pending > 0 { ", the oldest for " (oldest) } }
                dd { (format::count(delivery.pending)) @if delivery.pending_is_lower_bound { "+" } }
            }
        }
        (parts::table(&["Check", "Result", "Details"], rows, "Nothing was checked."))
    }
}

/// The history is searched by bus, so this takes the rule's events from one page of the bus's.
async fn attempts(visit: &Visit<'_>, path: &TargetPath) -> Result<Html, Refusal> {
    let outcomes = UNDELIVERED.into_iter().filter(|_| visit.param("show") == "undelivered").map(i32::from).collect();
    let (event_bus_name, page_token) = (path.bus.clone(), visit.page_token());
    let found = visit.call(SearchEventsRequest { event_bus_name, outcomes, page_token, ..Default::default() }).await?;
    let mut own: Vec<&RecentEvent> = Vec::new();
    for event in found.events.iter().filter(|event| event.rule_names.contains(&path.rule)) {
        if own.len() < ATTEMPTS_LIMIT_EVENTS && own.iter().all(|it| it.event_id != event.event_id) {
            own.push(event);
        }
    }
    let explain = |event: &&RecentEvent| {
        let (event_bus_name, rule) = (path.bus.clone(), path.rule.clone());
        visit.call(ExplainEventRequest { event_id: event.event_id.clone(), event_bus_name, rule })
    };
    let mut cards = Vec::new();
    for (event, explained) in own.iter().zip(join_all(own.iter().map(explain)).await) {
        let mut deliveries = explained?.arrivals.into_iter().rev().flat_map(|arrival| arrival.deliveries);
        cards.extend(deliveries.find(|it| it.target_id == path.id).map(|delivery| card(path, event, &delivery)));
    }
    let searched = format::counted(found.events.len() as u64, "event");
    Ok(html! {
        (forms::tabs(visit, "Events to show", "show", &[("", "All events"), ("undelivered", "Not delivered")]))
        (events::coverage(found.coverage.as_ref()))
        p.muted {
            "Searched " (searched) " of the bus. At most the newest "
            (ATTEMPTS_LIMIT_EVENTS) " for this target are shown."
        }
        @if cards.is_empty() { p.empty { "None of them was for this target." } }
        @for card in cards { (card) }
        (visit.pager(&found.next_page_token))
    })
}

fn card(path: &TargetPath, event: &RecentEvent, delivery: &ExplainedDelivery) -> Html {
    let diagnosis = delivery.diagnosis.clone().unwrap_or_default();
    html! {
        .card {
            h3 {
                a href=(links::event(&path.bus, &event.event_id)) {
                    (event.event_id)
                } " " (parts::badge(diagnosis.outcome()))
            }
            p.muted { (parts::time(event.received_time.as_ref())) " · " (event.source) " · " (event.detail_type) }
            @if diagnosis.outcome() != EventOutcome::Delivered { p { (parts::prose(&diagnosis.summary)) } }
            (event::attempts(delivery))
            p.buttons { (path.action("Resend", "resend-event", &event.event_id)) }
        }
    }
}
