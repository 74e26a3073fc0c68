//! Tries the pattern in the rule editor on the recent events of its bus.

use maud::{Html, html};

use bascule_api::v1::{PatternTrialGroup, PatternTrialResult, TryPatternRequest};

use crate::html::{format, links, parts};
use crate::visit::Visit;

/// `rule` is empty for a new rule.
pub(super) async fn section(visit: &Visit<'_>, bus: &str, rule: &str, pattern: &str) -> Html {
    let (event_bus_name, rule) = (bus.to_owned(), rule.to_owned());
    let request = TryPatternRequest { event_pattern: pattern.to_owned(), event_bus_name, rule, ..Default::default() };
    let trial = visit.call(request).await;
    parts::section("On recent events", trial, |trial| {
        html! {
            p {
                strong {
                    "It matches " (format::count(trial.matched_count))
                    " of the newest " (format::counted(trial.examined_count, "event")) "."
                }
            }
            (parts::notes(&trial.notes))
            @for it in &trial.groups { (group(bus, it)) }
        }
    })
}

fn group(bus: &str, group: &PatternTrialGroup) -> Html {
    let meaning = match group.result() {
        PatternTrialResult::Gained => "that the saved pattern misses".to_owned(),
        PatternTrialResult::Lost => "that only the saved pattern matches".to_owned(),
        PatternTrialResult::NearMiss => format!("in which only `{}` fails", group.reason),
        _ => group.reason.clone(),
    };
    html! {
        .card {
            h3 {
                (parts::badge(group.result())) " " (format::counted(group.event_count, "event")) " "
                (parts::prose(&meaning))
            }
            @for it in &group.examples {
                p {
                    a href=(links::event(bus, &it.event_id)) { (parts::time(it.received_time.as_ref())) } " "
                    @if it.mismatch.is_empty() {
                        @for (path, value) in &it.fields { span.muted { (path) } " " code { (value) } " " }
                    }
                    @else { (parts::prose(&it.mismatch)) }
                }
            }
        }
    }
}
