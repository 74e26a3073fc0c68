//! One target: its health, its blocked keys and its recent attempts.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use maud::{Html, html};
use serde_json::value::RawValue;

use bascule_api::admin::v1::{
    CheckTargetHealthRequest, DeliveryState, ListBlockedKeysRequest, ListBlockedKeysResponse, TargetDelivery,
};
use bascule_api::json::{self, Style};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_api::v1::{
    DeliveryAttemptResult, Diagnosis, EventOutcome, ExplainEventRequest, ExplainEventResponse, ExplainedDelivery,
    RecentEvent, SearchEventsRequest,
};

use crate::actions::targets::stored_target;
use crate::addresses::Addresses;
use crate::html::layout::Page;
use crate::html::links::{self, TargetPath};
use crate::html::{format, forms, parts};
use crate::limits::ATTEMPTS_LIMIT_EVENTS;
use crate::pages::{bus, event, events};
use crate::params::url;
use crate::visit::Visit;

const PREVIEW_CHARS: usize = 200;
const UNDELIVERED: [EventOutcome; 4] =
    [EventOutcome::Pending, EventOutcome::Retrying, EventOutcome::DeadLettered, EventOutcome::Dropped];

pub(super) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let path = TargetPath::of(visit);
    let TargetPath { bus, rule, id } = path.clone();
    let (target, deliveries, health, attempts) = tokio::join!(
        stored_target(visit, &path),
        bus::deliveries(visit, &bus, &rule),
        health(visit, &path),
        attempts(visit, &path)
    );
    if let Err(refusal @ Refusal { reason: Reason::ResourceNotFound, .. }) = target {
        return Err(refusal);
    }
    let delivery = deliveries.map(|all| all.into_iter().find(|it| it.target_id == id).unwrap_or_default());
    let list = ListBlockedKeysRequest {
        event_bus_name: bus.clone(),
        rule: rule.clone(),
        target_id: id.clone(),
        ..Default::default()
    };
    let is_ordered = target.as_ref().is_ok_and(|target| target.ordered() || target.arn.ends_with(".fifo"));
    let blocked = if is_ordered { Some(visit.call(list).await) } else { None };
    let stored = target.as_ref().ok();
    let arn = stored.map(|it| it.arn.as_str()).or(delivery.as_ref().ok().map(|it| it.target_arn.as_str()));
    let queue = stored.and_then(|it| it.dead_letter_config.as_ref()).map_or("", |it| it.arn.as_str());
    let addresses = Addresses::read(visit, arn.as_slice()).await;
    let is_paused = stored.map(|it| it.paused).or(delivery.as_ref().ok().map(|it| it.state() == DeliveryState::Paused));
    let may_have_dead_letters = !delivery.as_ref().is_ok_and(|it| it.dead_lettered == 0);
    let body = html! {
        p.buttons {
            @if is_paused == Some(true) { (path.action("Resume", "resume-target", "")) }
            @else { (path.action("Pause", "pause-target", "")) }
            (path.action("Send a test event", "test-target", ""))
            @if stored.is_some() { (path.action("Edit", "put-target", "")) }
            (parts::button("Dead letters of the bus", &url("/dead-letters", &[("bus", &bus)])))
            @if !queue.is_empty() && may_have_dead_letters {
                (links::action("Redrive its dead-letter queue", "redrive-queue", &[("queue", queue)]))
            }
        }
        (parts::facts(&[
            ("Sends to", addresses.show(arn.unwrap_or_default())),
            ("Dead-letter queue", links::resource(&visit.home_arn(), queue)),
        ]))
        (parts::section("Deliveries", delivery, |it| counts(&it)))
        div #health data-keep { (health) }
        @if let Some(blocked) = blocked { (parts::section("Blocked keys", blocked, |it| blocked_keys(&path, &it))) }
        (parts::section("Recent attempts", attempts, |attempts| attempts))
        (parts::section("Settings", target, |target| {
            let settings = serde_json::to_string(&json::encode(&target, Style::EXACT)).unwrap_or_default();
            html! { details { summary { "All settings as JSON" } (parts::json(&settings)) } }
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

fn counts(it: &TargetDelivery) -> Html {
    let oldest = format::duration(it.oldest_pending_age_seconds);
    html! {
        dl.tiles {
            div { dt { "State" } dd.(parts::tone(it.state())) { (format::words(it.state())) } }
            div { dt { "Delivered" } dd { (format::count(it.delivered)) } }
            div { dt { "Dead lettered" } dd.bad[it.dead_lettered > 0] { (format::count(it.dead_lettered)) } }
            div {
                dt { "Waiting" @if it.pending > 0 { ", the oldest for " (oldest) } }
                dd { (format::count(it.pending)) @if it.pending_is_lower_bound { "+" } }
            }
        }
    }
}

/// The check connects to the target, so updates do not repeat it.
async fn health(visit: &Visit<'_>, path: &TargetPath) -> Html {
    if visit.is_update() {
        return html! {};
    }
    let TargetPath { bus: event_bus_name, rule, id: target_id } = path.clone();
    let health = visit.call(CheckTargetHealthRequest { event_bus_name, rule, target_id }).await;
    parts::section("Health", health, |health| {
        let rows = health.checks.iter().map(|check| {
            html! { td { (check.name) } td { (parts::badge(check.status())) } td { (parts::prose(&check.message)) } }
        });
        html! {
            p {
                (parts::badge(health.status())) span.muted { " at " (parts::time(Some(&timestamp(visit.now)))) ". " }
                a href=(path.url()) { "Check again" }
            }
            (parts::table(&["Check", "Result", "Details"], rows, "Nothing was checked."))
        }
    })
}

/// A resend needs a stored copy: in an archive, among the pending events, or among the bus's own dead letters.
fn can_resend(event: &ExplainEventResponse, delivery: &ExplainedDelivery) -> bool {
    let is_on_bus = match delivery.diagnosis.as_ref().map(Diagnosis::outcome).unwrap_or_default() {
        // A message that a queue has taken has left the bus, whatever its consumers do.
        _ if !delivery.message_steps.is_empty() => false,
        EventOutcome::Pending | EventOutcome::Retrying => true,
        EventOutcome::DeadLettered => delivery.dead_letter_arn.contains(":event-bus/"),
        _ => false,
    };
    is_on_bus || event.arrivals.iter().any(|arrival| !arrival.archives.is_empty())
}

/// The history is searched by bus, so this takes the rule's events from one page of the bus's.
async fn attempts(visit: &Visit<'_>, path: &TargetPath) -> Result<Html, Refusal> {
    let unchanged = html! { #attempts data-keep {} };
    if visit.waits_for_content() {
        return Ok(unchanged);
    }
    let outcomes = UNDELIVERED.into_iter().filter(|_| visit.param("show") == "undelivered").map(i32::from).collect();
    let (event_bus_name, page_token) = (path.bus.clone(), visit.page_token());
    let found = visit.call(SearchEventsRequest { event_bus_name, outcomes, page_token, ..Default::default() }).await?;
    let mut own: Vec<&RecentEvent> = Vec::new();
    for event in found.events.iter().filter(|event| event.rule_names.contains(&path.rule)) {
        if own.len() < ATTEMPTS_LIMIT_EVENTS && own.iter().all(|it| it.event_id != event.event_id) {
            own.push(event);
        }
    }
    // The search does not show further attempts, so a delivery that is under way counts as changed each minute.
    let minute = |it: &RecentEvent| matches!(it.outcome(), EventOutcome::Retrying).then_some(visit.now.0 / 60_000);
    let state = format!("{:?}", own.iter().map(|it| (&it.event_id, it.outcome, minute(it))).collect::<Vec<_>>());
    if !visit.should_read_content(Some(&state), own.len() as u64) {
        return Ok(unchanged);
    }
    let explain = |event: &&RecentEvent| {
        let (event_bus_name, rule) = (path.bus.clone(), path.rule.clone());
        visit.call(ExplainEventRequest { event_id: event.event_id.clone(), event_bus_name, rule })
    };
    let mut cards = Vec::new();
    for (event, explained) in own.iter().zip(join_all(own.iter().map(explain)).await) {
        let explained = explained?;
        let mut deliveries = explained.arrivals.iter().rev().flat_map(|arrival| &arrival.deliveries);
        let newest = deliveries.find(|it| it.target_id == path.id && it.rule_name == path.rule);
        cards.extend(newest.map(|delivery| card(path, event, &explained, delivery)));
    }
    let searched = format::counted(found.events.len() as u64, "event");
    let content = html! {
        (forms::tabs(visit, "Events to show", "show", &[("", "All events"), ("undelivered", "Not delivered")]))
        (events::coverage(found.coverage.as_ref()))
        p.muted {
            "Searched " (searched) " of the bus. At most the newest "
            (ATTEMPTS_LIMIT_EVENTS) " for this target are shown, as of "
            (parts::time(Some(&timestamp(visit.now)))) "."
        }
        @if cards.is_empty() { p.empty { "None of them was for this target." } }
        @for card in cards { (card) }
        (visit.pager(&found.next_page_token))
    };
    Ok(html! { #attempts { (content) } })
}

/// The start of an event's detail, as a search would return it. Asking the search would decrypt a whole page of events.
fn detail_preview(event: &str) -> String {
    let members: BTreeMap<String, &RawValue> = serde_json::from_str(event).unwrap_or_default();
    members.get("detail").map(|detail| detail.get().chars().take(PREVIEW_CHARS).collect()).unwrap_or_default()
}

fn card(
    path: &TargetPath,
    event: &RecentEvent,
    explained: &ExplainEventResponse,
    delivery: &ExplainedDelivery,
) -> Html {
    let (diagnosis, preview) = (delivery.diagnosis.clone().unwrap_or_default(), detail_preview(&explained.event));
    // The usual case needs no table.
    let is_plain = diagnosis.outcome() == EventOutcome::Delivered && delivery.attempts.len() == 1;
    let only_attempt =
        delivery.attempts.first().filter(|it| is_plain && it.result() == DeliveryAttemptResult::Delivered);
    html! {
        .card.attempt {
            h3 {
                a href=(links::event(&path.bus, &event.event_id)) {
                    (event.event_id)
                } " " (parts::badge(diagnosis.outcome()))
            }
            p.muted {
                (parts::time(event.received_time.as_ref())) " · " (event.source) " · " (event.detail_type)
                @if let Some(it) = only_attempt {
                    " · " @if it.http_status != 0 { "HTTP " (it.http_status) " in " }
                    (format::count(it.latency_ms.into())) " ms"
                }
            }
            @if !preview.is_empty() { p { code.preview { (preview) } } }
            @if diagnosis.outcome() != EventOutcome::Delivered { p { (parts::prose(&diagnosis.summary)) } }
            @if only_attempt.is_none() { (event::attempts(delivery)) }
            @if can_resend(explained, delivery) {
                p.buttons { (path.action("Resend", "resend-event", &event.event_id)) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bascule_api::v1::{EventArrival, MessageStep};

    use super::*;

    #[test]
    fn only_an_event_with_a_stored_copy_can_be_resent() {
        let (bus, queue) = ("arn:aws:events:eu:1:event-bus/a", "arn:aws:sqs:eu:1:a");
        for (outcome, dead_letter_arn, steps, archives, expected) in [
            (EventOutcome::Delivered, "", 0, 0, false),
            (EventOutcome::Delivered, "", 2, 1, true),
            (EventOutcome::Retrying, "", 0, 0, true),
            (EventOutcome::Retrying, "", 2, 0, false),
            (EventOutcome::DeadLettered, bus, 0, 0, true),
            (EventOutcome::DeadLettered, queue, 0, 0, false),
            (EventOutcome::Dropped, "", 0, 0, false),
        ] {
            let delivery = ExplainedDelivery {
                diagnosis: Some(Diagnosis { outcome: outcome.into(), ..Default::default() }),
                dead_letter_arn: dead_letter_arn.to_owned(),
                message_steps: vec![MessageStep::default(); steps],
                ..Default::default()
            };
            let arrival = EventArrival { archives: vec!["kept".to_owned(); archives], ..Default::default() };
            let event = ExplainEventResponse { arrivals: vec![arrival], ..Default::default() };
            assert_eq!(can_resend(&event, &delivery), expected, "{outcome:?} {dead_letter_arn} {steps} {archives}");
        }
    }
}
