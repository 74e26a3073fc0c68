//! The quarantined events of a bus and the failed runs of a group of schedules, one by one.

use maud::{Html, html};

use bascule_api::admin::v1::{DeadLetter, ListDeadLettersRequest};
use bascule_api::status::Refusal;

use crate::html::layout::Page;
use crate::html::links::{self, GROUP_PREFIX, QUARANTINED};
use crate::html::{format, parts};
use crate::limits::{DEAD_LETTERS_LIMIT_CALLS, PAGE_ROWS};
use crate::visit::Visit;

/// Reads up to `rows` dead letters. One call examines only some, so it can return none although more follow.
pub(super) async fn read(
    visit: &Visit<'_>,
    (owner, error_code): (&str, &str),
    mut page_token: String,
    rows: u32,
) -> Result<(Vec<DeadLetter>, String), Refusal> {
    let mut letters = Vec::new();
    for _ in 0..DEAD_LETTERS_LIMIT_CALLS {
        let request = ListDeadLettersRequest {
            event_bus_name: owner.to_owned(),
            error_code: error_code.to_owned(),
            omit_event: true,
            page_size: rows.saturating_sub(letters.len() as u32),
            page_token,
            ..Default::default()
        };
        let response = visit.call(request).await?;
        letters.extend(response.dead_letters);
        page_token = response.next_page_token;
        if page_token.is_empty() || letters.len() >= rows as usize {
            break;
        }
    }
    Ok((letters, page_token))
}

/// `buttons` are those for all rows.
fn list(visit: &Visit<'_>, buttons: &Html, headings: &[&str], rows: Vec<Html>, next: &str, none: &str) -> Html {
    let is_whole = next.is_empty() && visit.page_token().is_empty();
    html! {
        @if !(is_whole && rows.is_empty()) { p.buttons { (buttons) } }
        (parts::table(headings, rows, if is_whole { none } else { "This page has none." }))
        (visit.pager(next))
    }
}

pub(super) async fn quarantine(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let bus = visit.bus();
    let (letters, next) = read(visit, (&bus, QUARANTINED), visit.page_token(), PAGE_ROWS).await?;
    let action =
        |label, name, event| links::action(label, name, &[("bus", &bus), ("reason", QUARANTINED), ("event", event)]);
    let rows = letters.iter().map(|it| {
        html! {
            td { a href=(links::event(&bus, &it.event_id)) { code { (it.event_id) } } }
            td { (parts::time(it.dead_lettered_time.as_ref())) }
            td { (parts::prose(&it.error_message)) }
            td.actions {
                (action("Release", "release", &it.event_id)) " " (action("Discard", "discard", &it.event_id))
            }
        }
    });
    let buttons = html! {
        (action("Validate all again", "redrive", ""))
        (action("Release all", "release", ""))
        (action("Discard all", "discard", ""))
    };
    let body = html! {
        p { "A validator found these events invalid, so no rule has got them. Each is kept for 14 days." }
        (list(visit, &buttons, &["Event", "Since", "Why", "Actions"], rows.collect(), &next, "It is empty."))
    };
    Ok(Page::new(format!("Quarantine of `{bus}`"), body).below("Validators", "/validators".to_owned()))
}

pub(super) async fn failed_runs(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let group = visit.param("group");
    let owner = format!("{GROUP_PREFIX}{group}");
    let (letters, next) = read(visit, (&owner, ""), visit.page_token(), PAGE_ROWS).await?;
    let action = |label, name, event| links::action(label, name, &[("bus", &owner), ("event", event)]);
    let rows = letters.iter().map(|it| {
        html! {
            td { (parts::time(it.dead_lettered_time.as_ref())) p.muted { code { (it.event_id) } } }
            td { (links::resource(&it.rule_arn, &it.target_arn)) }
            td {
                span.badge.bad { (it.error_code) } " " (parts::prose(&it.error_message))
                p.muted { "after " (format::counted(u64::from(it.retry_attempts) + 1, "attempt")) }
            }
            td.actions {
                (action("Redrive", "redrive", &it.event_id)) " " (action("Discard", "discard", &it.event_id))
            }
        }
    });
    let buttons = html! { (action("Redrive all", "redrive", "")) (action("Discard all", "discard", "")) };
    let body = html! {
        p {
            "These runs were given up, and are kept for 14 days. Runs that are still retried are not here, and those "
            "of a schedule with a dead-letter queue are in that queue."
        }
        (list(visit, &buttons, &["Run", "Target", "Why", "Actions"], rows.collect(), &next, "No failed run is kept."))
    };
    Ok(Page::new(format!("Failed runs of group `{group}`"), body).below("Schedules", "/schedules".to_owned()))
}
