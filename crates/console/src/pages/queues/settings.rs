//! Shows the settings of a queue, and the moves of its messages.

use maud::{Html, html};

use bascule_api::v1::{MessageMoveTask, MoveTaskStatus, Queue};
use bascule_model::size;

use crate::html::{format, links, parts};

pub(super) fn facts(queue: &Queue) -> Html {
    let seconds = |seconds: u32| html! { @if seconds > 0 { (format::duration(seconds.into())) } };
    parts::facts(&[
        ("ARN", parts::text(&queue.arn)),
        ("Order", parts::text(if queue.fifo_queue { "first in, first out" } else { "not guaranteed" })),
        ("Hidden when received", parts::text(&format::duration(queue.visibility_timeout_seconds.into()))),
        ("Keeps messages", seconds(queue.message_retention_seconds)),
        ("Delay", seconds(queue.delay_seconds)),
        ("Most messages", html! { @if queue.max_messages > 0 { (format::count(queue.max_messages)) } }),
        ("Largest size", html! { @if queue.max_bytes > 0 { (size::format(queue.max_bytes)) } }),
        (
            "Dead-letter queue",
            html! {
                @if let Some(policy) = &queue.redrive_policy {
                    (links::resource(&queue.arn, &policy.dead_letter_target_arn))
                    ", after " (format::counted(policy.max_receive_count.into(), "receive"))
                }
            },
        ),
        ("Encryption key", parts::text(&queue.kms_key_identifier)),
        ("Policy", html! { @if !queue.policy.is_empty() { (parts::json(&queue.policy)) } }),
    ])
}

pub(super) fn moves(queue: &str, tasks: &[MessageMoveTask]) -> Html {
    let rows = tasks.iter().map(|it| {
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
    });
    parts::table(&["Started", "State", "To", "#Moved", "Actions"], rows, "There has been no move.")
}
