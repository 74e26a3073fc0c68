//! Queues with their depth, and one queue with its settings and moves.

use maud::{Html, html};

use bascule_api::status::Refusal;
use bascule_api::v1::{
    DescribeQueueRequest, DescribeQueueResponse, ListMessageMoveTasksRequest, ListQueuesRequest, MessageMoveTask,
    MoveTaskStatus, Queue, QueueCounts,
};
use bascule_model::size;

use crate::html::layout::Page;
use crate::html::{format, links, parts};
use crate::limits::PAGE_ROWS;
use crate::pages::lists;
use crate::visit::Visit;

fn depth(count: u64, is_lower_bound: bool) -> String {
    format::count(count) + if is_lower_bound { "+" } else { "" }
}

pub(super) async fn list(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let (name_prefix, page_token) = (visit.param("prefix"), visit.page_token());
    let request =
        ListQueuesRequest { name_prefix, page_token, page_size: PAGE_ROWS, include_counts: true, allow_stale: false };
    let rows = visit.call(request).await.map(|it| {
        let rows = it.queues.iter().enumerate().map(|(at, queue)| row(queue, it.counts.get(at))).collect();
        (rows, it.next_page_token)
    });
    let none = "There are no queues. A queue keeps events until a program takes them.";
    let headings = ["Queue", "#Visible", "#In flight", "#Delayed", "#Oldest"];
    let body = html! {
        p.buttons { (links::action("New queue", "put-queue", &[])) }
        (lists::searchable(visit, &headings, rows, none))
    };
    Ok(Page::new("Queues", body))
}

fn row(queue: &Queue, counts: Option<&QueueCounts>) -> Html {
    let it = counts.cloned().unwrap_or_default();
    html! {
        (lists::name_cell(&queue.name, Some(links::named("/queue", &queue.name)), ""))
        @if it.visible_message_count.is_none() {
            td.muted colspan="4" { "No counts: " (parts::prose(&it.counts_unknown_reason)) }
        } @else {
            @let all = [it.visible_message_count(), it.in_flight_message_count(), it.delayed_message_count()];
            @for count in all { td.number.muted[count == 0] { (depth(count, it.counts_are_lower_bounds)) } }
            td.number { @if all != [0; 3] { (format::duration(it.oldest_message_age_seconds())) } }
        }
    }
}

pub(super) async fn one(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let name = visit.param("name");
    let (queue, moves) = tokio::join!(
        visit.call(DescribeQueueRequest { queue_name: name.clone(), allow_stale: false }),
        visit.call(ListMessageMoveTasksRequest { queue_name: name.clone(), ..Default::default() })
    );
    let action = |label, action| links::action(label, action, &[("name", &name)]);
    let body = html! {
        p.buttons {
            (action("Peek", "peek-queue")) (action("Send a message", "send-message")) (action("Edit", "put-queue"))
            (action("Purge", "purge-queue")) (action("Delete", "delete-queue"))
        }
        (queue.map_or_else(|refusal| parts::refusal(&refusal), |it| described(&it)))
        h2 { "If this is a dead-letter queue" }
        p { "Events that a rule or schedule could not deliver go back to their targets with a redrive." }
        p.buttons { (links::action("Redrive dead letters", "redrive-queue", &[("queue", &name)])) }
        p { "Messages that the consumers of another queue could not process go back there with a move." }
        p.buttons { (action("Move messages", "move-messages")) }
        (parts::section("Last moves", moves, |it| {
            let headings = ["Started", "State", "To", "#Moved", "Actions"];
            parts::table(&headings, it.tasks.iter().map(|task| move_row(&name, task)), "There has been no move.")
        }))
    };
    Ok(Page::new(format!("Queue `{name}`"), body).below("Queues", "/queues".to_owned()))
}

fn described(it: &DescribeQueueResponse) -> Html {
    let queue = it.queue.clone().unwrap_or_default();
    let depths = [
        ("Visible", it.visible_message_count),
        ("In flight", it.in_flight_message_count),
        ("Delayed", it.delayed_message_count),
    ];
    let seconds = |seconds: u32| html! { @if seconds > 0 { (format::duration(seconds.into())) } };
    html! {
        dl.tiles {
            @for (label, count) in depths { div { dt { (label) } dd { (depth(count, it.counts_are_lower_bounds)) } } }
            div { dt { "Oldest message" } dd { (format::duration(it.oldest_message_age_seconds)) } }
        }
        (parts::facts(&[
            ("ARN", parts::text(&queue.arn)),
            ("Order", parts::text(if queue.fifo_queue { "first in, first out" } else { "not guaranteed" })),
            ("Hidden when received", parts::text(&format::duration(queue.visibility_timeout_seconds.into()))),
            ("Keeps messages", seconds(queue.message_retention_seconds)),
            ("Delay", seconds(queue.delay_seconds)),
            ("Most messages", html! { @if queue.max_messages > 0 { (format::count(queue.max_messages)) } }),
            ("Largest size", html! { @if queue.max_bytes > 0 { (size::format(queue.max_bytes)) } }),
            ("Dead-letter queue", html! {
                @if let Some(policy) = &queue.redrive_policy {
                    (links::resource(&queue.arn, &policy.dead_letter_target_arn))
                    ", after " (format::counted(policy.max_receive_count.into(), "receive"))
                }
            }),
            ("Encryption key", parts::text(&queue.kms_key_identifier)),
            ("Policy", html! { @if !queue.policy.is_empty() { (parts::json(&queue.policy)) } }),
        ]))
    }
}

fn move_row(queue: &str, it: &MessageMoveTask) -> Html {
    html! {
        td { (parts::time(it.start_time.as_ref())) }
        td { (parts::badge(it.status())) p { (parts::prose(&it.reason)) } }
        td { @if it.destination_arn.is_empty() { "their origin" } @else { (format::name_of(&it.destination_arn)) } }
        td.number { (format::count(it.moved_count)) " of " (format::count(it.total_count)) }
        td {
            @if it.status() == MoveTaskStatus::Running {
                (links::action("Cancel", "cancel-move", &[("name", queue), ("task", &it.task_id)]))
            }
        }
    }
}
