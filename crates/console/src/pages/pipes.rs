//! Pipes with their health, and one pipe with its status and settings.

use futures_util::future::join_all;
use maud::{Html, html};

use bascule_api::status::Refusal;
use bascule_api::time::millis;
use bascule_api::v1::{
    DescribePipeRequest, FailingRecord, GetPipeStatusRequest, GetPipeStatusResponse as Status, ListPipesRequest, Pipe,
    PipeHealth, PipeState,
};

use crate::addresses::Addresses;
use crate::html::layout::Page;
use crate::html::{format, links, parts};
use crate::limits::DETAILED_PAGE_ROWS;
use crate::pages::lists;
use crate::visit::Visit;

/// Returns the status of each pipe, in the same order.
pub(super) async fn statuses(visit: &Visit<'_>, pipes: &[Pipe]) -> Vec<Result<Status, Refusal>> {
    let calls: Vec<_> = pipes.iter().map(|it| visit.call(GetPipeStatusRequest { name: it.name.clone() })).collect();
    join_all(calls).await
}

pub(super) async fn list(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let rows = async {
        let (name_prefix, page_token) = (visit.param("prefix"), visit.page_token());
        let request = ListPipesRequest { name_prefix, page_token, page_size: DETAILED_PAGE_ROWS, ..Default::default() };
        let listed = visit.call(request).await?;
        let arns: Vec<_> = listed.pipes.iter().map(|it| it.target.as_str()).collect();
        let addresses = Addresses::read(visit, &arns).await;
        let each = listed.pipes.iter().zip(statuses(visit, &listed.pipes).await);
        Ok((each.map(|(pipe, status)| row(visit, pipe, &status, &addresses)).collect(), listed.next_page_token))
    };
    let headings = ["Pipe", "Health", "Source", "Target", "#Backlog", "#Oldest record"];
    let none = "There are no pipes. A pipe sends the records of a queue, a broker or an outbox table to a target. \
                Create one with `bascule pipe create`.";
    Ok(Page::new("Pipes", lists::searchable(visit, &headings, rows.await, none)))
}

fn row(visit: &Visit<'_>, it: &Pipe, status: &Result<Status, Refusal>, addresses: &Addresses) -> Html {
    html! {
        (lists::name_cell(&it.name, Some(links::named("/pipe", &it.name)), &it.description))
        td {
            @match status {
                Ok(status) => (health(status)),
                Err(refusal) => { span.badge.plain { "unknown" } p.muted { (parts::prose(&refusal.message)) } },
            }
        }
        td { (addresses.show(&it.source)) }
        td { (addresses.show(&it.target)) }
        td.number { @if let Ok(status) = status { (backlog(status)) } }
        td.number { @if let Ok(status) = status { (oldest_age(visit, status)) } }
    }
}

/// A pipe whose bus drops all records works, but must not look good.
fn health(status: &Status) -> Html {
    html! {
        @match status.health() {
            PipeHealth::Unspecified => span.badge.warning { "unknown" },
            PipeHealth::Ok if !status.problem.is_empty() => span.badge.warning { "running" },
            PipeHealth::Stopped => span.badge.warning { "stopped" },
            PipeHealth::Blocked => span.badge.bad { "blocked" },
            other => (parts::badge(other)),
        }
        @if !status.problem.is_empty() { p { (parts::prose(&status.problem)) } }
    }
}

fn backlog(status: &Status) -> String {
    status.backlog.map_or_else(|| "unknown".to_owned(), format::count)
}

fn oldest_age(visit: &Visit<'_>, status: &Status) -> String {
    let time = status.oldest_record_time.as_ref().and_then(millis);
    time.map(|time| format::duration(visit.now.since(time) / 1_000)).unwrap_or_default()
}

pub(super) async fn one(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let (described, status) = tokio::join!(
        visit.call(DescribePipeRequest { name: visit.param("name"), allow_stale: false }),
        visit.call(GetPipeStatusRequest { name: visit.param("name") }),
    );
    let it = described?.pipe.unwrap_or_default();
    let action = |label, name| links::action(label, name, &[("name", &it.name)]);
    let addresses = Addresses::read(visit, &[&it.target, &it.enrichment]).await;
    let is_stopped = it.desired_state() == PipeState::Stopped;
    let body = html! {
        p.buttons {
            @if is_stopped { (action("Start", "start-pipe")) } @else { (action("Stop", "stop-pipe")) }
            (action("Delete", "delete-pipe"))
        }
        (parts::section("Status", status, |status| status_facts(visit, &status)))
        section {
            h2 { "Settings" }
            (settings(&it, &addresses))
            p.muted { "This command shows all settings:" }
            (parts::command(&format::command("pipe describe", &[&it.name], &[])))
        }
    };
    Ok(Page::new(format!("Pipe `{}`", it.name), body).below("Pipes", "/pipes".to_owned()))
}

fn status_facts(visit: &Visit<'_>, it: &Status) -> Html {
    // Only the node that runs a pipe has counts. Zeros would look like facts.
    if it.running_since.is_none() {
        return parts::facts(&[("Health", health(it))]);
    }
    let count = |number| parts::text(&format::count(number));
    let last_error = html! {
        @if !it.last_error.is_empty() { (parts::time(it.last_error_time.as_ref())) ": " (parts::prose(&it.last_error)) }
    };
    html! {
        (parts::facts(&[
            ("Health", health(it)),
            ("Backlog", parts::text(&backlog(it))),
            ("Age of the oldest record", parts::text(&oldest_age(visit, it))),
            ("Last error", last_error),
            ("Runs on", html! { "node " (it.node_id) ", since " (parts::time(it.running_since.as_ref())) }),
            ("Delivered", count(it.delivered)),
            ("Dropped by the bus", if it.unmatched > 0 { count(it.unmatched) } else { html! {} }),
            ("Filtered out", count(it.filtered)),
            ("Dead letters", count(it.dead_letters)),
            ("Failed attempts", count(it.failed_attempts)),
        ]))
        p.muted { "The counts begin again when the pipe is changed, or moves to another node." }
        @if it.failing_count > 0 {
            h3 { (format::counted(it.failing_count, "failing record")) }
            @if it.failing_count > it.failing_records.len() as u64 {
                p.muted { "These are the oldest " (it.failing_records.len()) "." }
            }
            (parts::table(&["Record", "Since", "#Attempts", "Error"], it.failing_records.iter().map(failing_row), ""))
        }
    }
}

fn failing_row(it: &FailingRecord) -> Html {
    html! {
        td { code { (it.name) } }
        td { (parts::time(it.since.as_ref())) }
        td.number { (it.attempts) }
        td { (parts::prose(&it.error)) }
    }
}

fn settings(it: &Pipe, addresses: &Addresses) -> Html {
    let template = |text: &str| html! { @if !text.is_empty() { (parts::json(text)) } };
    // Zero stands for the default.
    let number = |value: u32, unit: &str| html! { @if value > 0 { (format::count(value.into())) (unit) } };
    let filters = it.filter_criteria.iter().flat_map(|criteria| &criteria.filters);
    parts::facts(&[
        ("Source", addresses.show(&it.source)),
        ("More servers", parts::text(&it.additional_addresses.join(", "))),
        ("Connection", parts::text(&it.connection_arn)),
        ("TLS", parts::text(if it.plaintext { "off" } else { "" })),
        ("Topic", parts::text(&it.topic)),
        ("Consumer group", parts::text(&it.consumer_group)),
        ("Stream", parts::text(&it.stream)),
        ("Consumer", parts::text(&it.consumer)),
        ("Virtual host", parts::text(&it.virtual_host)),
        ("Queue", parts::text(&it.queue)),
        ("Table", parts::text(&it.table)),
        ("Filters", html! { @for filter in filters { (parts::json(&filter.pattern)) } }),
        ("Enrichment", addresses.show(&it.enrichment)),
        ("Input of the enrichment", template(&it.enrichment_input_template)),
        ("Target", addresses.show(&it.target)),
        ("Input of the target", template(&it.input_template)),
        ("Source of its events", parts::text(&it.event_source)),
        ("Detail type", parts::text(&it.detail_type)),
        ("Message group", parts::text(&it.message_group_id)),
        ("Partition key", parts::text(&it.partition_key)),
        ("Batch size", number(it.batch_size, "")),
        ("Batching window", number(it.batching_window_seconds, " s")),
        ("Concurrent calls", number(it.max_concurrency, "")),
        ("Timeout", number(it.timeout_seconds, " s")),
        ("Dead-letter queue", links::resource(&it.arn, &it.dead_letter_queue_arn)),
        ("Retries", html! { @if let Some(retries) = it.maximum_retry_attempts { (retries) } }),
        ("Role", parts::text(&it.role_arn)),
        ("Description", parts::text(&it.description)),
        ("ARN", parts::text(&it.arn)),
        ("Changed", parts::time(it.last_modified_time.as_ref())),
    ])
}
