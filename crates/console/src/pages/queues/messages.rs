//! Shows the oldest messages of a queue, and the errors that they carry.

use std::collections::BTreeMap;

use maud::{Html, html};
use serde_json::value::RawValue;

use bascule_api::status::Refusal;
use bascule_api::v1::{PeekMessagesRequest, PeekMessagesResponse, PeekedMessage, QueueMessage};

use crate::html::{format, links, parts};
use crate::limits::MESSAGE_LIMIT_CHARS;
use crate::visit::Visit;

/// Messages that a page reads.
const PEEKED_COUNT: u32 = 20;
/// Different errors at the top of a page.
const ERRORS_COUNT: usize = 3;
/// Characters of a body that show before it is opened.
const PREVIEW_CHARS: usize = 100;
/// The attribute of a message that a redrive policy has moved.
pub(super) const SOURCE_QUEUE: &str = "DeadLetterQueueSourceArn";
/// The attribute of an event that could not be delivered.
pub(super) const ERROR_CODE: &str = "ERROR_CODE";

pub(super) type Peeked = Result<PeekMessagesResponse, Refusal>;

/// A peek reveals payloads and is audited, so an automatic update makes none.
pub(super) async fn peek(visit: &Visit<'_>, queue: &str) -> Option<Peeked> {
    if visit.is_update() {
        return None;
    }
    Some(visit.call(PeekMessagesRequest { queue_name: queue.to_owned(), max_messages: PEEKED_COUNT }).await)
}

pub(super) fn of(response: &PeekMessagesResponse) -> impl DoubleEndedIterator<Item = &QueueMessage> {
    response.messages.iter().filter_map(|it| it.message.as_ref())
}

/// The handler's error, or else why the event could not be delivered.
fn error_of(it: &QueueMessage) -> Option<String> {
    if !it.last_error.is_empty() {
        return Some(it.last_error.clone());
    }
    let code = it.attributes.get(ERROR_CODE)?;
    Some(it.attributes.get("ERROR_MESSAGE").map_or_else(|| code.clone(), |message| format!("{code}: {message}")))
}

/// Each error once, with its number of messages and the newest of them. The error of the newest message comes first.
fn distinct_errors(response: &PeekMessagesResponse) -> Vec<(String, u64, &QueueMessage)> {
    let mut found: Vec<(String, u64, &QueueMessage)> = Vec::new();
    for (error, message) in of(response).rev().filter_map(|it| Some((error_of(it)?, it))) {
        match found.iter_mut().find(|(known, ..)| *known == error) {
            Some((_, count, _)) => *count += 1,
            None => found.push((error, 1, message)),
        }
    }
    found
}

fn event_link(it: &QueueMessage) -> Html {
    // Only the dead letter of a rule names its bus. Without one, the event's page searches.
    let rule = it.attributes.get("RULE_ARN").and_then(|arn| Some(arn.split_once(":rule/")?.1));
    let bus = rule.map_or("", |rule| rule.rsplit_once('/').map_or("default", |(bus, _)| bus));
    html! { @if !it.event_id.is_empty() { a href=(links::event(bus, &it.event_id)) { "Show the event" } } }
}

/// The errors for the top of the page. If `are_expected`, it also says why there are none.
pub(super) fn errors(visit: &Visit<'_>, peeked: Option<&Peeked>, are_expected: bool) -> Html {
    let found = peeked.and_then(|it| it.as_ref().ok()).map(distinct_errors).unwrap_or_default();
    // An update keeps an element with the same id. With two ids, it can add the link when errors begin.
    let id = if are_expected { "errors" } else { "earlier-errors" };
    html! {
        .errors id=(id) data-keep {
            @for (error, count, newest) in found.iter().take(ERRORS_COUNT) {
                pre { (error) }
                p.muted { "The last error of " (format::counted(*count, "message")) " below. " (event_link(newest)) }
            }
            @if found.len() > ERRORS_COUNT { p { a href="#messages" { "The messages have more errors." } } }
            @if found.is_empty() && are_expected {
                @match peeked {
                    None => p { a href=(visit.url_with("page", "")) { "Show the errors" } },
                    Some(Ok(_)) => p.muted {
                        "No message below carries an error. A reported error stays on the page of its event."
                    },
                    Some(Err(_)) => p.muted { "The errors are kept with the messages, which could not be read." },
                }
            }
        }
    }
}

/// `total` is the number of the queue's messages, if it is known.
pub(super) fn section(visit: &Visit<'_>, peeked: Option<&Peeked>, total: Option<u64>) -> Html {
    html! {
        section #messages data-keep {
            h2 { "Oldest messages" }
            @match peeked {
                None => p { a href=(visit.url_with("page", "")) { "Show the messages" } },
                Some(Err(refusal)) => (parts::refusal(refusal)),
                Some(Ok(response)) => {
                    @let shown = response.messages.len() as u64;
                    p.muted {
                        @if let Some(total) = total.filter(|total| *total > shown && shown > 0) {
                            (shown) " of " (format::count(total)) ". "
                        }
                        "Read at " (parts::time(Some(&bascule_api::time::timestamp(visit.now))))
                        ", without receiving them. " a href=(visit.url_with("page", "")) { "Read again" }
                    }
                    (parts::notes(&response.notes))
                    @if shown == 0 { p.empty { "No message was found." } }
                    @for it in &response.messages { (card(it)) }
                },
            }
        }
    }
}

/// The state of a message with its tone.
fn state(it: &QueueMessage, is_hidden: bool) -> (&'static str, &'static str) {
    let is_dead = it.attributes.contains_key(SOURCE_QUEUE) || it.attributes.contains_key(ERROR_CODE);
    match (is_hidden, it.receive_count) {
        (false, _) if is_dead => ("dead letter", "bad"),
        (false, _) => ("visible", "plain"),
        (true, 0) => ("delayed", "plain"),
        // The error stays when a consumer receives the message again, so the two cases look alike.
        (true, _) if !it.last_error.is_empty() => ("retrying", "warning"),
        (true, _) => ("in flight", "plain"),
    }
}

/// The start of a body. All events start alike, so an event has its detail type and its detail instead.
fn preview(body: &str) -> String {
    let members = serde_json::from_str::<BTreeMap<&str, &RawValue>>(body).unwrap_or_default();
    let event = members.get("detail-type").zip(members.get("detail"));
    let text = event.map(|(kind, detail)| format!("{} {}", kind.get().trim_matches('"'), detail.get()));
    let mut chars = text.as_deref().unwrap_or(body).chars();
    let start: String = chars.by_ref().take(PREVIEW_CHARS).collect();
    start + chars.next().map_or("", |_| "…")
}

fn card(peeked: &PeekedMessage) -> Html {
    let Some(it) = &peeked.message else { return html! {} };
    let (state, tone) = state(it, peeked.hidden_until_time.is_some());
    let body: String = it.body.chars().take(MESSAGE_LIMIT_CHARS).collect();
    let mut facts = vec![
        ("Message id", html! { code { (it.message_id) } }),
        ("First received", parts::time(it.first_received_time.as_ref())),
        ("Message group", parts::text(&it.message_group_id)),
    ];
    facts.extend(it.attributes.iter().map(|(name, value)| (name.as_str(), parts::text(value))));
    facts.extend(it.message_attributes.iter().map(|(name, value)| {
        let is_binary = !value.binary_value.is_empty();
        (name.as_str(), html! { @if is_binary { (value.binary_value.len()) " bytes" } @else { (value.string_value) } })
    }));
    html! {
        .card.message {
            p {
                span.badge.(tone) { (state) }
                " Sent " (parts::time(it.sent_time.as_ref())) ". "
                @match (it.earlier_receive_count, it.receive_count) {
                    (0, here) => (format::counted(here.into(), "receive")),
                    (earlier, here) => {
                        (format::counted(earlier.into(), "receive")) " before it was moved"
                        @if here > 0 { ", and " (here) " here" }
                    },
                }
                ". "
                @if let Some(time) = &peeked.hidden_until_time { "Hidden until " (parts::time(Some(time))) ". " }
                (event_link(it))
            }
            @if let Some(error) = error_of(it) { pre.failure { (error) } }
            details {
                summary { code { (preview(&it.body)) } }
                (parts::json(&body))
                @if body.len() < it.body.len() {
                    p.muted { "This is only the start of its " (it.body.len()) " bytes." }
                }
                (parts::facts(&facts))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(last_error: &str, attributes: &[(&str, &str)]) -> QueueMessage {
        QueueMessage {
            event_id: "e".to_owned(),
            last_error: last_error.to_owned(),
            attributes: attributes.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn equal_errors_are_counted_and_the_newest_comes_first() {
        let undelivered = message("", &[(ERROR_CODE, "TIMEOUT"), ("ERROR_MESSAGE", "no answer")]);
        let all = [message("a", &[]), undelivered, message("", &[]), message("a", &[])];
        let messages = all.map(|it| PeekedMessage { message: Some(it), hidden_until_time: None }).to_vec();
        let response = PeekMessagesResponse { messages, ..Default::default() };
        let found: Vec<_> = distinct_errors(&response).into_iter().map(|(error, count, _)| (error, count)).collect();
        assert_eq!(found, [("a".to_owned(), 2), ("TIMEOUT: no answer".to_owned(), 1)]);
    }

    #[test]
    fn the_preview_of_an_event_is_its_detail() {
        assert_eq!(preview(r#"{"version":"0","detail-type":"Order","detail":{"a":1.50}}"#), r#"Order {"a":1.50}"#);
        assert_eq!(preview(r#"{"detail":1}"#), r#"{"detail":1}"#);
        assert_eq!(preview(&"ä".repeat(PREVIEW_CHARS + 1)), "ä".repeat(PREVIEW_CHARS) + "…");
    }

    #[test]
    fn a_message_has_a_state() {
        for (it, receive_count, is_hidden, expected) in [
            (message("", &[]), 0, false, "visible"),
            (message("", &[]), 0, true, "delayed"),
            (message("", &[]), 1, true, "in flight"),
            (message("a", &[]), 1, true, "retrying"),
            (message("a", &[(SOURCE_QUEUE, "q")]), 0, false, "dead letter"),
        ] {
            assert_eq!(state(&QueueMessage { receive_count, ..it }, is_hidden).0, expected);
        }
    }

    #[test]
    fn the_link_to_an_event_names_the_bus_if_the_message_does() {
        for (attributes, expected) in [
            (&[][..], "/event?event=e"),
            (&[("RULE_ARN", "arn:aws:events:r:1:rule/a")], "/event?bus=default&amp;event=e"),
            (&[("RULE_ARN", "arn:aws:events:r:1:rule/x/y/a")], "/event?bus=x%2Fy&amp;event=e"),
        ] {
            assert!(event_link(&message("", attributes)).into_string().contains(expected), "{expected}");
        }
    }
}
