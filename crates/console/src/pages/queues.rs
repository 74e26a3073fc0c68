//! The list of queues, and the page of one queue.
//!
//! In: the queues with their counts and status, their metrics, and their oldest messages.
//! Out: pages that lead with what is wrong, and with the step that mends it.
//! Never: receiving a message, or reading messages for an automatic update.

mod charts;
pub(super) mod consumers;
mod messages;
mod one;
pub(super) mod problem;
mod remedies;
mod settings;

use maud::{Html, html};

use bascule_api::status::Refusal;
use bascule_api::v1::{ListQueuesRequest, ListQueuesResponse, Queue, QueueCounts, QueueStatus};

use crate::html::layout::Page;
use crate::html::{format, links, parts};
use crate::limits::PAGE_ROWS;
use crate::pages::lists;
use crate::visit::Visit;

pub(super) use one::page as one;

/// A queue as a list returns it. What the list lacks is absent or unspecified.
#[derive(Clone, Default)]
pub(super) struct ListedQueue {
    pub(super) queue: Queue,
    pub(super) counts: QueueCounts,
    pub(super) status: QueueStatus,
}

impl ListedQueue {
    pub(super) fn request(page_token: String) -> ListQueuesRequest {
        ListQueuesRequest { page_token, include_counts: true, include_status: true, ..Default::default() }
    }

    /// Returns the queues of a response, and the token of the next page.
    pub(super) fn all_of(response: ListQueuesResponse) -> (Vec<Self>, String) {
        let (mut counts, mut statuses) = (response.counts.into_iter(), response.statuses.into_iter());
        let listed = response.queues.into_iter().map(|queue| Self {
            queue,
            counts: counts.next().unwrap_or_default(),
            status: statuses.next().unwrap_or_default(),
        });
        (listed.collect(), response.next_page_token)
    }
}

/// All messages of a queue, if they were counted.
pub(super) fn message_count(counts: &QueueCounts) -> Option<u64> {
    Some(counts.visible_message_count? + counts.in_flight_message_count() + counts.delayed_message_count())
}

fn depth(count: u64, is_lower_bound: bool) -> String {
    format::count(count) + if is_lower_bound { "+" } else { "" }
}

pub(super) async fn list(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let request = ListQueuesRequest {
        name_prefix: visit.param("prefix"),
        page_size: PAGE_ROWS,
        ..ListedQueue::request(visit.page_token())
    };
    let listed = visit.call(request).await.map(ListedQueue::all_of);
    let rows = listed.map(|(queues, next_page_token)| (queues.iter().map(row).collect(), next_page_token));
    let none = "There are no queues. A queue keeps events until a program takes them.";
    let headings = ["Queue", "Status", "Consumers", "#Visible", "#In flight", "#Delayed", "#Oldest"];
    let body = html! {
        p.buttons { (links::action("New queue", "put-queue", &[])) }
        (lists::searchable(visit, &headings, rows, none))
    };
    Ok(Page::new("Queues", body))
}

fn row(ListedQueue { queue, counts, status }: &ListedQueue) -> Html {
    let all = [counts.visible_message_count(), counts.in_flight_message_count(), counts.delayed_message_count()];
    let role = if status.dead_letter_source_arns.is_empty() { "" } else { "dead-letter queue" };
    html! {
        (lists::name_cell(&queue.name, Some(links::named("/queue", &queue.name)), role))
        td.queue-status {
            @if let Some((severity, words)) = problem::of(status) {
                span.badge.(severity.tone()) { (words) }
                p { (parts::prose(&status.summary)) }
            } @else { span.badge.good { "ok" } }
        }
        td { (consumers::summary(status)) }
        @if let Some(total) = message_count(counts) {
            @for count in all { td.number.muted[count == 0] { (depth(count, counts.counts_are_lower_bounds)) } }
            td.number { @if total > 0 { (format::duration(counts.oldest_message_age_seconds())) } }
        } @else {
            td.muted colspan="4" { "No counts: " (parts::prose(&counts.counts_unknown_reason)) }
        }
    }
}
