//! The timeline of one event: what became of it, why, and what to do.
//!
//! In: the id of an event or of a schedule's run, and what ExplainEvent says about it.
//! Out: a page that leads with the diagnosis and the next step.
//! Never: "not found" without saying what the search could not see.

mod message_steps;

use std::collections::BTreeSet;

use futures_util::future::join_all;
use maud::{Html, html};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time::millis;
use bascule_api::v1::{
    Diagnosis, EventArrival, EventOutcome, ExplainEventRequest, ExplainEventResponse, ExplainedDelivery,
    ListScheduleGroupsRequest, MissedRule,
};
use bascule_model::time::Millis;

use crate::addresses::Addresses;
use crate::html::layout::Page;
use crate::html::links::{self, TargetPath};
use crate::html::{format, parts};
use crate::limits::DETAILED_PAGE_ROWS;
use crate::pages::schedules::GROUP_PREFIX;
use crate::pages::{buses, events, next_steps};
use crate::params::url;
use crate::visit::Visit;

/// How long after its latest arrival the page of an event updates itself.
const FOLLOWED_MS: u64 = 120_000;

pub(super) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let (bus, event) = find(visit).await?;
    let (diagnosis, group) = (event.diagnosis.clone().unwrap_or_default(), bus.strip_prefix(GROUP_PREFIX));
    let deliveries = event.arrivals.iter().flat_map(|it| &it.deliveries);
    let arns: Vec<&str> = deliveries.map(|it| it.target_arn.as_str()).collect();
    let addresses = Addresses::read(visit, &arns).await;
    let body = html! {
        .notice.(parts::tone(diagnosis.outcome())) {
            p { strong { (parts::prose(&diagnosis.summary)) } }
            @if !diagnosis.advice.is_empty() { p { (parts::prose(&diagnosis.advice)) } }
            p.buttons {
                @if let Some(group) = group { (next_steps::for_run(group, &event)) }
                @else { (next_steps::for_event(&bus, &event)) }
            }
        }
        (parts::facts(&[
            ("Outcome", parts::badge(diagnosis.outcome())),
            match group {
                Some(group) => ("Schedule group", parts::text(group)),
                None => ("Bus", html! { a href=(links::bus(&bus)) { (bus) } }),
            },
            ("Source", parts::text(&event.source)),
            ("Detail type", parts::text(&event.detail_type)),
        ]))
        @if !event.arrivals.is_empty() {
            h2 { "Timeline" }
            ol.timeline { @for it in &event.arrivals { (arrival(&bus, &event, it, &addresses)) } }
        }
        @if !event.missed_rules.is_empty() {
            h2 { "Rules that did not get it" }
            @for rule in &event.missed_rules { (missed(&bus, &event, rule)) }
        }
        @if !event.event.is_empty() { h2 { "Content" } (parts::json(&event.event)) }
        (parts::notes(&event.notes))
        (events::coverage(event.coverage.as_ref()))
    };
    let noun = if group.is_some() { "Run" } else { "Event" };
    let page = Page::new(format!("{noun} `{}`", event.event_id), body);
    let page = if is_fresh(&event, visit.now) { page } else { page.without_updates() };
    Ok(match group {
        Some(group) => page.below(format!("Schedules of {group}"), url("/schedules", &[("group", group)])),
        None => page.below(format!("Events of {bus}"), url("/events", &[("bus", &bus)])),
    })
}

/// Each reading of an event's content has its own audit record, so the page follows an event only for a short time.
fn is_fresh(event: &ExplainEventResponse, now: Millis) -> bool {
    let mut times = event.arrivals.iter().filter_map(|it| millis(it.received_time.as_ref()?));
    times.any(|time| now.since(time) < FOLLOWED_MS)
}

/// Without a bus in the query, it looks on the first buses, and then in the first groups of schedules.
async fn find(visit: &Visit<'_>) -> Result<(String, ExplainEventResponse), Refusal> {
    let explain = |bus: &String| {
        visit.call(ExplainEventRequest {
            event_id: visit.param("event"),
            event_bus_name: bus.clone(),
            rule: String::new(),
        })
    };
    if !visit.param("bus").is_empty() {
        return Ok((visit.bus(), explain(&visit.bus()).await?));
    }
    let mut names = buses::names(visit).await?;
    names.truncate(DETAILED_PAGE_ROWS as usize);
    let (mut searched, mut refused, mut gaps) = (0, None, BTreeSet::new());
    for (bus, result) in names.iter().zip(join_all(names.iter().map(explain)).await) {
        match result {
            Ok(event) if !event.arrivals.is_empty() => return Ok((bus.clone(), event)),
            Ok(event) => {
                searched += 1;
                gaps.extend(event.coverage.unwrap_or_default().gaps);
            }
            Err(refusal) => {
                if refusal.reason != Reason::AccessDenied {
                    gaps.insert("Some buses could not be searched.".to_owned());
                }
                refused = Some(refusal);
            }
        }
    }
    // A queue's message names its event, but not whether that is the run of a schedule.
    let groups = visit.call(ListScheduleGroupsRequest { page_size: DETAILED_PAGE_ROWS, ..Default::default() }).await;
    let groups = groups.unwrap_or_default().schedule_groups;
    let owners: Vec<_> = groups.iter().map(|it| format!("{GROUP_PREFIX}{}", it.name)).collect();
    for (owner, result) in owners.iter().zip(join_all(owners.iter().map(explain)).await) {
        if let Some(run) = result.ok().filter(|it| !it.arrivals.is_empty()) {
            return Ok((owner.clone(), run));
        }
    }
    let message = not_found(searched, &gaps);
    Err(refused.filter(|_| searched == 0).unwrap_or_else(|| Refusal::new(Reason::ResourceNotFound, message)))
}

/// `gaps` are the sentences that say what the search could not see.
fn not_found(searched: usize, gaps: &BTreeSet<String>) -> String {
    let mut text = if gaps.is_empty() {
        "The event was not found.".to_owned()
    } else {
        "The event was not found, but it may exist, because the search was incomplete.".to_owned()
    };
    for gap in gaps {
        text.push(' ');
        text.push_str(gap);
    }
    format!("{text} Buses searched: {searched}. Choose its bus to learn more.")
}

fn arrival(bus: &str, event: &ExplainEventResponse, arrival: &EventArrival, addresses: &Addresses) -> Html {
    let origin = arrival.origin.clone().unwrap_or_default();
    html! {
        li.(if arrival.error_code.is_empty() { "accent" } else { "bad" }) {
            h3 {
                (parts::time(arrival.received_time.as_ref()))
                @if bus.starts_with(GROUP_PREFIX) { " Started" } @else { " Reached the bus" }
            }
            p.muted { "Origin: " (format::words(origin.kind())) " " code { (origin.name) } }
            @if !arrival.error_code.is_empty() {
                p { "Refused with " (arrival.error_code) ": " (parts::prose(&arrival.error_message)) }
            }
            @if !arrival.violation.is_empty() { p { "Invalid: " (parts::prose(&arrival.violation)) } }
            @if !arrival.archives.is_empty() { p { "Archived in " code { (arrival.archives.join(", ")) } "." } }
            @if arrival.deliveries.is_empty() { p { "It went to no target." } }
        }
        @for it in &arrival.deliveries { (delivery(bus, event, it, addresses)) }
    }
}

fn delivery(bus: &str, event: &ExplainEventResponse, delivery: &ExplainedDelivery, addresses: &Addresses) -> Html {
    let diagnosis = delivery.diagnosis.clone().unwrap_or_default();
    let (path, group) =
        (TargetPath::new(bus, &delivery.rule_name, &delivery.target_id), bus.strip_prefix(GROUP_PREFIX));
    html! {
        li.(parts::tone(diagnosis.outcome())) {
            h3 {
                (parts::time(delivery.end_time.as_ref())) " "
                @if let Some(group) = group { "Schedule " a href=(links::schedule(group, &path.rule)) { (path.rule) } }
                @else if path.rule.is_empty() { "A removed target" } @else {
                    "Rule " a href=(links::rule(bus, &path.rule)) { (path.rule) }
                    ", target " a href=(path.url()) { (path.id) }
                }
                " " (parts::badge(diagnosis.outcome()))
            }
            p { (addresses.show(&delivery.target_arn)) }
            @if is_superseded(event, delivery) { p { (parts::prose(&diagnosis.summary)) " It was sent again later." } }
            @else if is_news(event, &diagnosis) {
                (explanation(&diagnosis))
                @if group.is_none() { p.buttons { (next_steps::for_delivery(bus, &event.event_id, delivery)) } }
            }
            (attempts(delivery))
            (message_steps::timeline(delivery))
        }
    }
}

/// Whether a later arrival of the event went to the same target.
fn is_superseded(event: &ExplainEventResponse, delivery: &ExplainedDelivery) -> bool {
    let mut all = event.arrivals.iter().flat_map(|arrival| &arrival.deliveries);
    let newest = all.rfind(|it| it.rule_name == delivery.rule_name && it.target_id == delivery.target_id);
    !delivery.rule_name.is_empty() && newest.is_some_and(|newest| !std::ptr::eq(newest, delivery))
}

/// Whether the top of the page does not already say this.
fn is_news(event: &ExplainEventResponse, diagnosis: &Diagnosis) -> bool {
    let is_plain = diagnosis.outcome() == EventOutcome::Delivered && diagnosis.advice.is_empty();
    !is_plain && next_steps::main_diagnosis(event) != Some(diagnosis)
}

fn explanation(diagnosis: &Diagnosis) -> Html {
    html! { p { (parts::prose(&diagnosis.summary)) " " (parts::prose(&diagnosis.advice)) } }
}

pub(super) fn attempts(delivery: &ExplainedDelivery) -> Html {
    // Attempts that do not count, such as denied ones, repeat with the same number.
    let repeats = delivery
        .attempts
        .chunk_by(|a, b| (a.number, a.result, &a.error_message) == (b.number, b.result, &b.error_message));
    let rows = repeats.filter_map(|same| Some((same.last()?, same.len()))).map(|(attempt, count)| {
        html! {
            td { (attempt.number) @if count > 1 { span.muted { " (repeated)" } } }
            td { (parts::time(attempt.start_time.as_ref())) }
            td { (parts::badge(attempt.result())) }
            td.number { (format::count(attempt.latency_ms.into())) " ms" }
            td {
                @if attempt.http_status != 0 && attempt.error_message.is_empty() { "HTTP " (attempt.http_status) }
                (parts::prose(&attempt.error_message))
            }
        }
    });
    html! {
        @if !delivery.attempts.is_empty() {
            (parts::table(&["Attempt", "Started", "Result", "#Took", "Response"], rows, ""))
        }
        @if delivery.next_attempt_time.is_some() {
            p { "The next attempt is at " (parts::time(delivery.next_attempt_time.as_ref())) "." }
        }
    }
}

fn missed(bus: &str, event: &ExplainEventResponse, rule: &MissedRule) -> Html {
    let diagnosis = rule.diagnosis.clone().unwrap_or_default();
    let rows = rule.mismatches.iter().map(|it| {
        html! { td { code { (it.path) } } td { code { (it.expected) } } td { code { (it.found) } } }
    });
    html! {
        .card {
            h3 {
                a href=(links::rule(&rule.event_bus_name, &rule.rule_name)) { (rule.rule_name) }
                " on bus " (rule.event_bus_name)
            }
            @if is_news(event, &diagnosis) {
                (explanation(&diagnosis))
                p.buttons { (next_steps::for_missed_rule(bus, &event.event_id, rule)) }
            } @else { p.muted { "Reason: " (format::words(diagnosis.reason())) } }
            @if !rule.mismatches.is_empty() {
                (parts::table(&["Field", "The pattern accepts", "The event has"], rows, ""))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_event_that_has_just_arrived_is_followed() {
        for (arrivals_ms, expected) in [(&[][..], false), (&[0], false), (&[1], true), (&[0, 2 * FOLLOWED_MS], true)] {
            let time = |ms: &u64| Some(bascule_api::time::timestamp(Millis(*ms)));
            let arrivals = arrivals_ms.iter().map(|ms| EventArrival { received_time: time(ms), ..Default::default() });
            let event = ExplainEventResponse { arrivals: arrivals.collect(), ..Default::default() };
            assert_eq!(is_fresh(&event, Millis(FOLLOWED_MS)), expected, "{arrivals_ms:?}");
        }
    }

    #[test]
    fn a_search_that_finds_nothing_names_its_gaps() {
        for (gap, part) in [
            (None, "The event was not found. Buses searched: 2."),
            (Some("Node 3 did not answer."), "the search was incomplete. Node 3 did not answer. Buses searched: 2."),
        ] {
            let gaps: BTreeSet<String> = gap.into_iter().map(str::to_owned).collect();
            let text = not_found(2, &gaps);
            assert!(text.contains(part), "{text}");
        }
    }
}
