//! The page of one queue. It leads with the queue's problem and the next step.

use maud::{Html, html};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{
    DescribeQueueRequest, DescribeQueueResponse, DescribeQueueStatusRequest, ListMessageMoveTasksRequest,
    MoveTaskStatus, Queue, QueueCounts, QueueProblem, QueueStatus,
};

use crate::html::layout::Page;
use crate::html::{format, links, parts};
use crate::pages::queues::messages::Peeked;
use crate::pages::queues::remedies::WaysBack;
use crate::pages::queues::{charts, consumers, depth, message_count, messages, problem, remedies, settings};
use crate::params::url;
use crate::visit::Visit;

pub(in crate::pages) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let name = visit.param("name");
    let described = visit.call(DescribeQueueRequest { queue_name: name.clone(), allow_stale: false }).await;
    if let Some(refusal) = described.as_ref().err().filter(|it| it.reason == Reason::ResourceNotFound) {
        return Err(refusal.clone());
    }
    let queue = described.as_ref().ok().and_then(|it| it.queue.as_ref());
    let (checked, moves, peeked, traffic, dead_letters) = tokio::join!(
        visit.call(DescribeQueueStatusRequest { queue_name: name.clone() }),
        visit.call(ListMessageMoveTasksRequest { queue_name: name.clone(), ..Default::default() }),
        messages::peek(visit, &name),
        charts::section(visit, &name),
        dead_letters(visit, queue),
    );
    let counts = described.as_ref().ok().map(counts_of).or_else(|| checked.as_ref().ok()?.counts.clone());
    let status = checked.map(|it| it.status.unwrap_or_default());
    let sources = status.as_ref().ok().map(|it| it.dead_letter_source_arns.as_slice());
    let tasks = moves.as_ref().map(|it| it.tasks.as_slice()).unwrap_or_default();
    let is_moving = tasks.iter().any(|it| matches!(it.status(), MoveTaskStatus::Running | MoveTaskStatus::Cancelling));
    let seen: Vec<_> = peeked.iter().flatten().flat_map(messages::of).collect();
    // A message can arrive between the count and the peek. The page that shows it must also have its buttons.
    let total = counts.as_ref().and_then(message_count).map(|counted| counted.max(seen.len() as u64));
    let dead_letter_steps = html! {
        @if let Some(sources) = sources.filter(|it| !it.is_empty()) {
            p {
                "It is the dead-letter queue of "
                @for (at, arn) in sources.iter().enumerate() { @if at > 0 { ", " } (source(arn)) } "."
            }
        }
        @if is_moving { p { "Its messages are being moved. See " a href="#moves" { "the moves" } "." } }
        @else if total != Some(0) { (WaysBack::of(sources, &seen, total.unwrap_or_default()).render(&name)) }
    };
    let action = |label, action| links::action(label, action, &[("name", &name)]);
    let body = html! {
        // "No problem" would contradict what is said about its dead-letter queue.
        @if dead_letters.is_none() || !status.as_ref().is_ok_and(|it| problem::of(it).is_none()) {
            (verdict(visit, queue, status.as_ref(), peeked.as_ref(), &dead_letter_steps))
        }
        @if let Some(notice) = &dead_letters { (notice) }
        @if let Some(counts) = &counts { (tiles(counts)) }
        p.buttons {
            (action("Send a message", "send-message"))
            @if queue.is_some() { (action("Edit", "put-queue")) }
            (parts::button("Show on the map", &url("/map", &[("name", &name)])))
            @if total != Some(0) { (action("Purge", "purge-queue")) }
            (action("Delete", "delete-queue"))
        }
        #consumers { (parts::section("Consumers", status.clone(), |it| consumers::table(&it, visit.now))) }
        (traffic)
        (messages::section(visit, peeked.as_ref(), total))
        @if !tasks.is_empty() || (moves.is_err() && sources.is_some_and(|it| !it.is_empty())) {
            #moves { (parts::section("Last moves", moves.clone(), |it| settings::moves(&name, &it.tasks))) }
        }
        (parts::section("Settings", described.clone(), |it| settings::facts(&it.queue.unwrap_or_default())))
    };
    Ok(Page::new(format!("Queue `{name}`"), body).below("Queues", "/queues".to_owned()))
}

fn verdict(
    visit: &Visit<'_>,
    queue: Option<&Queue>,
    status: Result<&QueueStatus, &Refusal>,
    peeked: Option<&Peeked>,
    dead_letter_steps: &Html,
) -> Html {
    let Ok(status) = status else {
        return html! {
            #verdict.notice.plain {
                p { strong { "This queue was not checked for problems. " } a href="#consumers" { "See why." } }
                (messages::errors(visit, peeked, false))
                (dead_letter_steps)
            }
        };
    };
    let found = problem::of(status);
    let has_errors = matches!(status.problem(), QueueProblem::DeadLetters | QueueProblem::HandlerFailing);
    html! {
        #verdict.notice.(found.map_or("good", |(severity, _)| severity.tone())) {
            p { strong { (parts::prose(&status.summary)) } }
            @if found.is_some() { (messages::errors(visit, peeked, has_errors)) }
            @if !status.advice.is_empty() { p { (parts::prose(problem::advice(status))) } }
            @for note in &status.notes { p.muted { (parts::prose(note)) } }
            (remedies::for_problem(queue, status))
            (dead_letter_steps)
        }
    }
}

/// A queue whose consumers give up looks fine by itself, so its page also looks at its dead-letter queue.
async fn dead_letters(visit: &Visit<'_>, queue: Option<&Queue>) -> Option<Html> {
    let policy = queue?.redrive_policy.as_ref()?;
    let name = format::name_of(&policy.dead_letter_target_arn);
    let link = html! { "Its dead-letter queue " a href=(links::named("/queue", name)) { (name) } };
    Some(match visit.call(DescribeQueueRequest { queue_name: name.to_owned(), allow_stale: true }).await {
        Ok(it) => {
            let count = message_count(&counts_of(&it)).filter(|count| *count > 0)?;
            html! {
                p.notice.bad {
                    strong { (link) " has " (format::counted(count, "message")) ". " }
                    "Its page shows them, with any errors that consumers reported."
                }
            }
        }
        Err(refusal) if refusal.reason == Reason::ResourceNotFound => html! {
            p.notice.warning {
                strong { "Its dead-letter queue " code { (name) } " does not exist. " }
                "Failing messages stay here until they expire. Create that queue, or edit this one."
            }
        },
        Err(_) => html! { p.notice.plain { (link) " was not checked." } },
    })
}

fn counts_of(it: &DescribeQueueResponse) -> QueueCounts {
    QueueCounts {
        visible_message_count: Some(it.visible_message_count),
        in_flight_message_count: Some(it.in_flight_message_count),
        delayed_message_count: Some(it.delayed_message_count),
        oldest_message_age_seconds: Some(it.oldest_message_age_seconds),
        counts_are_lower_bounds: it.counts_are_lower_bounds,
        counts_unknown_reason: String::new(),
    }
}

fn tiles(it: &QueueCounts) -> Html {
    let depths = [
        ("Visible", it.visible_message_count),
        ("In flight", it.in_flight_message_count),
        ("Delayed", it.delayed_message_count),
    ];
    let depths = depths.map(|(label, count)| (label, count.map(|count| depth(count, it.counts_are_lower_bounds))));
    let age = ("Oldest message", it.oldest_message_age_seconds.map(format::duration));
    html! {
        dl.tiles {
            @for (label, value) in depths.into_iter().chain([age]) {
                div { dt { (label) } dd { (value.as_deref().unwrap_or("unknown")) } }
            }
        }
    }
}

/// A link to something that sends its dead letters to a queue.
fn source(arn: &str) -> Html {
    let resource = arn.splitn(6, ':').nth(5).unwrap_or(arn);
    let (kind, name, url) = match resource.split_once('/') {
        None => ("queue", resource, links::named("/queue", resource)),
        Some(("event-bus", bus)) => ("bus", bus, links::bus(bus)),
        Some(("pipe", pipe)) => ("pipe", pipe, links::named("/pipe", pipe)),
        Some(("rule", path)) => {
            let (bus, rule) = path.rsplit_once('/').unwrap_or(("default", path));
            ("rule", rule, links::rule(bus, rule))
        }
        Some(_) => return html! { code { (arn) } },
    };
    html! { "the " (kind) " " a href=(url) { (name) } }
}
