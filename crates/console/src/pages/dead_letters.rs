//! The dead letters of a bus, grouped by cause.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use maud::{Html, html};

use bascule_api::admin::v1::{DeadLetter, ListDeadLettersRequest};
use bascule_api::status::Refusal;

use crate::html::layout::Page;
use crate::html::links::{self, TargetPath};
use crate::html::{format, forms, parts};
use crate::limits::{DEAD_LETTERS_LIMIT_CALLS, DETAILED_PAGE_ROWS};
use crate::pages::buses;
use crate::visit::Visit;

/// Events that a group links to.
const EXAMPLES_COUNT: usize = 3;

pub(super) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let (bus, names) = (visit.param("bus"), buses::names(visit).await);
    let filter =
        forms::filter(visit, "Show", &forms::suggesting("Bus", "bus", &bus, names.as_deref().unwrap_or_default()));
    let content = match names {
        _ if !bus.is_empty() => causes(visit, &bus).await,
        Ok(names) => by_bus(visit, &names).await,
        Err(refusal) => html! { p { "The buses cannot be listed. Enter the name of one." } (parts::refusal(&refusal)) },
    };
    Ok(Page::new(
        "Dead letters",
        html! {
            (filter) (content)
            p.muted { "These are the dead letters that buses keep. For those in dead-letter queues, see " a href="/queues" { "Queues" } "." }
        },
    ))
}

/// Shows which of the first buses have dead letters.
async fn by_bus(visit: &Visit<'_>, names: &[String]) -> Html {
    let checked = &names[..names.len().min(DETAILED_PAGE_ROWS as usize)];
    let list = |bus: &String| {
        visit.call(ListDeadLettersRequest { event_bus_name: bus.clone(), omit_event: true, ..Default::default() })
    };
    let rows = checked.iter().zip(join_all(checked.iter().map(list)).await).filter_map(|(bus, listed)| {
        let found = match listed {
            Ok(it) if it.dead_letters.is_empty() && it.next_page_token.is_empty() => return None,
            Ok(it) => {
                html! { span.badge.bad { (it.dead_letters.len()) @if !it.next_page_token.is_empty() { " or more" } } }
            }
            Err(refusal) => parts::prose(&refusal.message),
        };
        Some(html! { td { a href=(visit.url_with("bus", bus)) { (bus) } } td { (found) } })
    });
    html! {
        (parts::table(&["Bus", "Dead letters"], rows, "None were found."))
        p.muted { "Buses checked: " (checked.len()) ". For any other, enter its name." }
    }
}

async fn causes(visit: &Visit<'_>, bus: &str) -> Html {
    parts::section(&format!("Causes on {bus}"), read(visit).await, |(letters, next_page_token)| {
        let total = format::counted(letters.len() as u64, "dead letter");
        html! {
            @if !next_page_token.is_empty() || !visit.page_token().is_empty() {
                p.notice.plain {
                    "This page groups " (total) ", and the bus has more. A redrive counts all of them first."
                }
            }
            @if letters.is_empty() {
                p.empty {
                    "No dead letters. Those of a target with its own dead-letter queue are in that queue. "
                    "Redrive them from the target's page."
                }
            }
            @else { p.buttons { (links::action("Redrive all causes", "redrive", &[("bus", bus)])) } }
            @for letters in by_cause(letters) { (group(bus, &letters)) }
            (visit.pager(&next_page_token))
        }
    })
}

async fn read(visit: &Visit<'_>) -> Result<(Vec<DeadLetter>, String), Refusal> {
    let (mut letters, mut page_token) = (Vec::new(), visit.page_token());
    for _ in 0..DEAD_LETTERS_LIMIT_CALLS {
        let request =
            ListDeadLettersRequest { event_bus_name: visit.bus(), omit_event: true, page_token, ..Default::default() };
        let response = visit.call(request).await?;
        letters.extend(response.dead_letters);
        page_token = response.next_page_token;
        if page_token.is_empty() {
            break;
        }
    }
    Ok((letters, page_token))
}

/// Groups by the filters that a redrive has. The largest group comes first, and in each group the newest letter.
fn by_cause(letters: Vec<DeadLetter>) -> Vec<Vec<DeadLetter>> {
    let mut groups = BTreeMap::<_, Vec<DeadLetter>>::new();
    for letter in letters {
        groups.entry((letter.error_code.clone(), letter.rule_arn.clone())).or_default().push(letter);
    }
    let mut groups: Vec<_> = groups.into_values().collect();
    groups.sort_by_key(|group| std::cmp::Reverse(group.len()));
    for group in &mut groups {
        group.sort_by_key(|letter| std::cmp::Reverse(letter.dead_lettered_time.map(|time| (time.seconds, time.nanos))));
    }
    groups
}

fn group(bus: &str, letters: &[DeadLetter]) -> Html {
    let (Some(newest), Some(oldest)) = (letters.first(), letters.last()) else { return html! {} };
    let rule = format::name_of(&newest.rule_arn);
    let targets: BTreeSet<&str> = letters.iter().map(|it| it.target_id.as_str()).collect();
    let filters = [("bus", bus), ("reason", &newest.error_code), ("rule_arn", &newest.rule_arn)];
    html! {
        .card {
            h3 { (newest.error_code) " " span.badge.bad { (format::counted(letters.len() as u64, "dead letter")) } }
            (parts::facts(&[
                ("Newest error", parts::prose(&newest.error_message)),
                ("Rule", html! { @if !rule.is_empty() { a href=(links::rule(bus, rule)) { (rule) } } }),
                ("Targets", html! {
                    @for id in targets.iter().filter(|id| !id.is_empty()) {
                        a href=(TargetPath::new(bus, rule, id).url()) { (id) } " "
                    }
                }),
                ("Time", html! {
                    (parts::time(oldest.dead_lettered_time.as_ref())) " to "
                    (parts::time(newest.dead_lettered_time.as_ref()))
                }),
                ("Newest events", html! {
                    @for it in letters.iter().take(EXAMPLES_COUNT) {
                        div { a href=(links::event(bus, &it.event_id)) { code { (it.event_id) } } }
                    }
                }),
            ]))
            p.buttons {
                (links::action("Redrive this cause", "redrive", &filters))
                @if newest.error_code == links::QUARANTINED {
                    (parts::button("Release or discard", &links::dead_letters(bus, links::QUARANTINED)))
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_are_grouped_by_code_and_rule() {
        let letter = |(code, rule, seconds): (&str, &str, i64)| DeadLetter {
            event_id: seconds.to_string(),
            error_code: code.to_owned(),
            rule_arn: rule.to_owned(),
            dead_lettered_time: Some(prost_types::Timestamp { seconds, nanos: 0 }),
            ..Default::default()
        };
        let groups = by_cause([("A", "a", 1), ("B", "a", 2), ("B", "b", 3), ("B", "a", 4)].map(letter).into());
        let ids: Vec<String> =
            groups.iter().map(|group| group.iter().map(|it| it.event_id.as_str()).collect()).collect();
        assert_eq!(ids, ["42", "1", "3"]);
    }
}
