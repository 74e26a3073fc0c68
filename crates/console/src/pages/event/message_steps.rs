//! Shows what happened to an event's message in a queue.

use maud::{Html, html};

use bascule_api::v1::{ExplainedDelivery, MessageStep, MessageStepKind as Kind};

use crate::html::{format, links, parts};

/// Of a long history, the API returns this many of the first steps, and the last ones.
const FIRST_STEPS_COUNT: usize = 5;

pub(super) fn timeline(delivery: &ExplainedDelivery) -> Html {
    let steps = &delivery.message_steps;
    let count = |kind| steps.iter().filter(|it| it.kind() == kind).count() as u64;
    let listed = count(Kind::Received).saturating_sub(count(Kind::ReturnedUnread));
    let unlisted = u64::from(delivery.receive_count).saturating_sub(listed);
    html! {
        @if let Some(first) = steps.first() {
            p { "In " (queue(&first.queue_name)) ", " (format::counted(delivery.receive_count.into(), "receive")) ":" }
            ol.steps {
                @for (at, it) in steps.iter().enumerate() {
                    @if at == FIRST_STEPS_COUNT && unlisted > 0 {
                        li.plain.muted { "Not listed: " (format::counted(unlisted, "more receive")) "." }
                    }
                    (step(it, &first.queue_name))
                }
            }
        }
    }
}

fn queue(name: &str) -> Html {
    html! {
        @if name.is_empty() { "a deleted queue" }
        @else { "the queue " a href=(links::named("/queue", name)) { (name) } }
    }
}

fn step(it: &MessageStep, first_queue: &str) -> Html {
    let (tone, words) = match it.kind() {
        Kind::Received => ("accent", "Received"),
        Kind::ReturnedUnread => ("plain", "Returned unread"),
        Kind::Failed => ("warning", "Failed"),
        Kind::Deleted => ("good", "Deleted"),
        Kind::Expired => ("bad", "Expired"),
        Kind::Purged => ("bad", "Purged"),
        Kind::DeadLettered => ("bad", "Dead lettered"),
        Kind::Moved => ("accent", "Moved"),
        Kind::Unspecified => ("plain", "A step that this node does not know"),
    };
    html! {
        li.(tone) {
            span.muted { (parts::time(it.time.as_ref())) } " " strong { (words) }
            @if matches!(it.kind(), Kind::DeadLettered | Kind::Moved) { " to " (queue(&it.destination_queue_name)) }
            @else if it.queue_name != first_queue { " in " (queue(&it.queue_name)) }
            @if !it.consumer.is_empty() { " by " code { (it.consumer) } }
            "."
            @if it.kind() == Kind::Expired { " The queue's retention period ended." }
            @if let Some(time) = &it.retry_time { " Retry at " (parts::time(Some(time))) "." }
            @if !it.error.is_empty() { pre.failure { (it.error) } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(kinds: &[Kind], receive_count: u32) -> String {
        let step = |kind: &Kind| MessageStep {
            kind: (*kind).into(),
            queue_name: "jobs".to_owned(),
            error: if *kind == Kind::Failed { "<img> `a`".to_owned() } else { String::new() },
            ..Default::default()
        };
        let message_steps = kinds.iter().map(step).collect();
        timeline(&ExplainedDelivery { message_steps, receive_count, ..Default::default() }).into_string()
    }

    #[test]
    fn steps_are_told_with_their_gaps() {
        assert_eq!(text(&[], 0), "");
        for (kinds, receive_count, says, has_gap) in [
            (&[Kind::Received, Kind::Failed][..], 1, "&lt;img&gt; `a`", false),
            (&[Kind::Received, Kind::DeadLettered], 1, "to a deleted queue", false),
            (&[Kind::Received; 25], 25, "25 receives", false),
            (&[Kind::Received; 25], 40, "15 more receives", true),
        ] {
            let text = text(kinds, receive_count);
            assert!(text.contains(says) && text.contains("Not listed") == has_gap, "{text}");
        }
    }
}
