//! Shows who reads a queue, and how fast.

use maud::{Html, html};

use bascule_api::time::millis;
use bascule_api::v1::{QueueConsumer, QueueProblem, QueueStatus};
use bascule_model::time::Millis;

use crate::html::{format, links, parts};
use crate::pages::rates;

/// The kind and the name in the ARN of a principal. A role's name is followed by that of its session.
pub(in crate::pages) fn principal(arn: &str) -> (&'static str, &str) {
    let resource = arn.splitn(6, ':').nth(5).unwrap_or(arn);
    match resource.split_once('/') {
        Some(("user", name)) => ("User", name),
        Some(("assumed-role" | "role", name)) => ("Role", name),
        Some(("pipe", name)) => ("Pipe", name),
        _ => ("Principal", resource),
    }
}

/// Whether an empty list of consumers means that there are none.
pub(in crate::pages) fn are_known(status: &QueueStatus) -> bool {
    !status.consumers.is_empty() || !matches!(status.problem(), QueueProblem::Unknown | QueueProblem::Unspecified)
}

/// The cell of a list of queues.
pub(super) fn summary(status: &QueueStatus) -> Html {
    let active: Vec<_> = status.consumers.iter().filter(|it| it.is_active).collect();
    let mut names: Vec<_> = active.iter().map(|it| principal(&it.principal_arn).1).collect();
    names.sort_unstable();
    names.dedup();
    let failed: f64 = active.iter().map(|it| it.failed_per_second).sum();
    html! {
        @if !are_known(status) { span.muted { "unknown" } }
        @else if status.active_consumer_count == 0 { span.muted { "none" } }
        @else {
            (format::count(status.active_consumer_count.into())) " active"
            p.muted { (names.join(", ")) @if active.len() < status.active_consumer_count as usize { ", …" } }
            @if !rates::is_idle(failed) { span.badge.warning { "fails " (rates::text(failed)) } }
        }
    }
}

pub(super) fn table(status: &QueueStatus, now: Millis) -> Html {
    let headings = ["Consumer", "From", "Last seen", "#In flight", "#Received", "#Deleted", "#Failed"];
    let none = match are_known(status) {
        true => "No consumer has called in the last hour.",
        false => "The consumers are not known.",
    };
    parts::table(&headings, status.consumers.iter().map(|it| row(it, now)), none)
}

fn row(it: &QueueConsumer, now: Millis) -> Html {
    let (kind, name) = principal(&it.principal_arn);
    let idle_seconds = it.last_seen_time.as_ref().and_then(millis).map(|time| now.since(time) / 1_000);
    html! {
        td {
            span.muted { (kind) " " }
            @if kind == "Pipe" { a href=(links::named("/pipe", name)) { (name) } }
            @else { span title=(it.principal_arn) { (name) } }
            @if !it.user_agent.is_empty() { p.muted { (it.user_agent) } }
        }
        td { (it.address) }
        td {
            @if it.is_active { span.badge.good { "active" } } @else { span.badge.plain { "gone" } }
            " "
            @if it.waiting_count > 0 { "connected now" }
            @else if let Some(seconds) = idle_seconds { (format::duration(seconds)) " ago" }
        }
        td.number {
            @if let Some(count) = it.in_flight_message_count { (format::count(count.into())) }
            @else { span.muted { "unknown" } }
        }
        @for rate in [it.received_per_second, it.deleted_per_second] {
            td.number.muted[rates::is_idle(rate)] { (rates::text(rate)) }
        }
        @let is_calm = rates::is_idle(it.failed_per_second);
        td.number.muted[is_calm].bad[!is_calm] { (rates::text(it.failed_per_second)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_has_a_kind_and_a_name() {
        for (arn, expected) in [
            ("arn:aws:iam::000000000001:user/team/ada", ("User", "team/ada")),
            ("arn:aws:sts::000000000001:assumed-role/worker/pod-1", ("Role", "worker/pod-1")),
            ("arn:aws:pipes:us-east-1:000000000001:pipe/work", ("Pipe", "work")),
            ("arn:aws:iam::000000000001:root", ("Principal", "root")),
            ("", ("Principal", "")),
        ] {
            assert_eq!(principal(arn), expected);
        }
    }

    #[test]
    fn consumers_that_were_not_checked_are_not_called_absent() {
        for (problem, says) in [(QueueProblem::Unknown, "unknown"), (QueueProblem::NoConsumer, "none")] {
            let status = QueueStatus { problem: problem.into(), ..Default::default() };
            assert!(summary(&status).into_string().contains(says));
        }
    }
}
