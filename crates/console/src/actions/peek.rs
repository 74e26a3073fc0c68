//! Shows some messages of a queue. The API cannot read without receiving, so they are received and returned unread.
//!
//! The receive is not counted, so no message gets closer to a dead-letter queue. A message that has already used up its
//! receives is moved there, as by any receive. If the node fails before it returns the messages, they count as
//! received.

use futures_util::future::join_all;
use maud::{Html, html};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{ChangeMessageVisibilityRequest, QueueMessage, ReceiveMessageRequest};

use crate::actions::Change;
use crate::html::{format, links, parts};
use crate::limits::MESSAGE_LIMIT_CHARS;
use crate::visit::Visit;

/// Also how long a message stays hidden if it cannot be returned.
const HIDDEN_SECONDS: u32 = 30;
const WILL_HAPPEN: &str = "Up to 10 messages will be received, and returned at once as unread. Consumers cannot get \
                           them in that moment, and they may then come later than others. The receive does not count \
                           towards a redrive policy, but like any receive it moves messages that have already reached \
                           that limit. The CLI has no such peek.";

fn give_back(queue: &str, receipt_handle: &str, validate_only: bool) -> ChangeMessageVisibilityRequest {
    let (queue_name, receipt_handle) = (queue.to_owned(), receipt_handle.to_owned());
    ChangeMessageVisibilityRequest { queue_name, receipt_handle, unread: true, validate_only, ..Default::default() }
}

/// Returns what happened, and the messages.
async fn receive(visit: &Visit<'_>, queue: &str, dry_run: bool) -> Result<(String, Vec<QueueMessage>), Refusal> {
    // Nothing is received unless it may be returned. Only an authorized call gets as far as the handle.
    match visit.call(give_back(queue, "none", true)).await {
        Err(refusal) if refusal.reason != Reason::ReceiptHandleInvalid => return Err(refusal),
        _ if dry_run => return Ok((WILL_HAPPEN.to_owned(), Vec::new())),
        _ => {}
    }
    let request = ReceiveMessageRequest {
        queue_name: queue.to_owned(),
        max_messages: 10,
        visibility_timeout: Some(HIDDEN_SECONDS),
        ..Default::default()
    };
    let messages = visit.call(request).await?.messages;
    let returned = join_all(messages.iter().map(|it| visit.call(give_back(queue, &it.receipt_handle, false)))).await;
    let failed: Vec<Refusal> = returned.into_iter().filter_map(Result::err).collect();
    let count = format::counted(messages.len() as u64, "message");
    let text = match failed.first() {
        _ if messages.is_empty() => "No message is visible now.".to_owned(),
        None => format!("Received {count}, and returned all unread."),
        Some(first) => format!(
            "Received {count}. Warning: {} could not be returned. They count as received, and stay hidden for \
             {HIDDEN_SECONDS} seconds. {}",
            failed.len(),
            first.message
        ),
    };
    Ok((text, messages))
}

pub(super) async fn peek(visit: &Visit<'_>, dry_run: bool) -> Result<Change, Refusal> {
    let queue = visit.param("name");
    let received = receive(visit, &queue, dry_run).await;
    let details = received.as_ref().ok().map(|(_, messages)| html! { @for it in messages { (message(it)) } });
    let command = format::command("queue receive", &[&queue], &[("max-messages", "10"), ("visibility-timeout", "0")]);
    let command = format!("{command}  # counts as a receive");
    let (result, back) = (received.map(|(text, _)| text), links::named("/queue", &queue));
    Ok(Change { details, stays: true, ..Change::new(format!("Peek into `{queue}`"), command, result, back) })
}

fn message(it: &QueueMessage) -> Html {
    let body: String = it.body.chars().take(MESSAGE_LIMIT_CHARS).collect();
    let mut facts = vec![
        ("Sent", parts::time(it.sent_time.as_ref())),
        ("Earlier receives", html! { (it.receive_count.saturating_sub(1)) }),
        ("Message group", parts::text(&it.message_group_id)),
    ];
    facts.extend(it.attributes.iter().map(|(name, value)| (name.as_str(), parts::text(value))));
    facts.extend(it.message_attributes.iter().map(|(name, value)| {
        let is_binary = !value.binary_value.is_empty();
        (name.as_str(), html! { @if is_binary { (value.binary_value.len()) " bytes" } @else { (value.string_value) } })
    }));
    html! {
        .card {
            h3 { code { (it.message_id) } }
            (parts::facts(&facts))
            (parts::json(&body))
            @if body.len() < it.body.len() { p.muted { "This is only the start of its " (it.body.len()) " bytes." } }
        }
    }
}
