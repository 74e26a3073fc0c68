//! One connection to NATS: the login, and the exchange of messages for JetStream's acknowledgements.

use bytes::Bytes;
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncWrite};

use bascule_model::connection::Secret;
use bascule_targets::adapter::quoted;
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::AttemptOutcome;

use super::codec::{self, Info, Reply};
use crate::failures::{denied, invalid};
use crate::publisher::Item;
use crate::wire::{Malformed, Wire};

/// How the errors begin that leave the connection open.
const PUBLISH_DENIED: &str = "Permissions Violation for Publish";
/// The status of the server's own reply when nothing subscribes to a subject.
const NO_RESPONDERS: &[u8] = b"NATS/1.0 503";
/// JetStream's error codes (<https://docs.nats.io/reference/jetstream/errors>).
const MESSAGE_TOO_LARGE: u32 = 10_054;
const WRONG_STREAM: u32 = 10_060;

/// A reply of JetStream: an acknowledgement, a list of streams, or an error.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Response {
    stream: String,
    seq: u64,
    streams: Option<Vec<String>>,
    error: Option<ApiError>,
}

#[derive(Deserialize)]
struct ApiError {
    code: u16,
    #[serde(default)]
    err_code: u32,
    #[serde(default)]
    description: String,
}

/// What the server sent, apart from keeping the connection alive.
enum Event {
    Response { number: u64, headers: Bytes, payload: Bytes },
    Pong,
    Error(String),
}

/// A connection after its login.
pub struct Session<S> {
    wire: Wire<S>,
    /// Replies go to `INBOX.NUMBER`.
    inbox: String,
    /// The number of the next request. Numbers are not reused, so a late reply cannot confirm another message.
    next_number: u64,
    max_payload: usize,
    /// A reply in this batch that may explain why a message is not acknowledged.
    pub delay: Option<AttemptOutcome>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Session<S> {
    /// Logs in and subscribes to replies.
    pub async fn start(wire: Wire<S>, info: &Info, options: &Secret, inbox: String) -> Result<Self, AttemptOutcome> {
        let max_payload = info.max_payload.filter(|_| info.headers);
        let max_payload = max_payload.ok_or(Malformed("it is not from NATS 2.2 or later"))?;
        let mut session = Self { wire, inbox, next_number: 0, max_payload, delay: None };
        // An account's own `max_payload` follows the first PONG.
        let lines = format!("CONNECT {}\r\nSUB {}.* 1\r\nPING\r\nPING\r\n", options.reveal(), session.inbox);
        session.wire.output.extend_from_slice(lines.as_bytes());
        for _ in 0..2 {
            match session.next().await? {
                Event::Pong => {}
                Event::Error(text) => return Err(login_failure(&text)),
                Event::Response { .. } => return Err(Malformed("a message came before any request").into()),
            }
        }
        Ok(session)
    }

    /// Publishes all items at once, and waits for an answer to each. `stream` may be empty.
    pub async fn publish(&mut self, stream: &str, items: &mut [Item]) -> Result<(), AttemptOutcome> {
        let first = self.next_number;
        self.delay = None;
        for item in items.iter_mut() {
            self.enqueue(stream, item);
        }
        self.wire.begin_request();
        while items.iter().any(is_waiting) {
            match self.next().await? {
                Event::Response { number, headers, payload } => {
                    let index = number.checked_sub(first).and_then(|index| usize::try_from(index).ok());
                    if let Some(item) = index.and_then(|index| items.get_mut(index)) {
                        self.on_response(item, &headers, &payload);
                    }
                }
                Event::Error(text) if text.starts_with(PUBLISH_DENIED) => self.on_denial(items, &text),
                Event::Error(text) => return Err(closed(&text)),
                Event::Pong => {}
            }
        }
        self.wire.flush().await
    }

    /// Lists the streams that store some of these subjects. Returns `None` if the user may not ask.
    pub async fn streams(&mut self, filter: &str) -> Result<Option<Vec<String>>, AttemptOutcome> {
        let (request, reply_to) = (serde_json::json!({ "subject": filter }).to_string(), self.reply_to());
        let headers = codec::headers(&[]);
        codec::publish(&mut self.wire.output, "$JS.API.STREAM.NAMES", &reply_to, &headers, request.as_bytes());
        let payload = match self.next().await? {
            Event::Response { headers, .. } if headers.starts_with(NO_RESPONDERS) => {
                let message = "JetStream does not answer. Enable it on the server and for the account".to_owned();
                return Err(AttemptOutcome::failed(DeadLetterCode::NoResource, message));
            }
            Event::Response { payload, .. } => payload,
            Event::Error(text) if text.starts_with(PUBLISH_DENIED) => return Ok(None),
            Event::Error(text) => return Err(closed(&text)),
            Event::Pong => return Err(Malformed("PONG came without PING").into()),
        };
        match serde_json::from_slice::<Response>(&payload).map_err(|_| Malformed("it is not a list of streams"))? {
            Response { error: Some(error), .. } => Err(rejection(&error)),
            Response { streams, .. } => {
                Ok(Some(streams.unwrap_or_default().iter().map(|name| quoted(name.as_bytes())).collect()))
            }
        }
    }

    fn reply_to(&mut self) -> String {
        self.next_number += 1;
        format!("{}.{}", self.inbox, self.next_number - 1)
    }

    fn enqueue(&mut self, stream: &str, item: &mut Item) {
        // Every item takes a number, so that the number gives its index.
        let reply_to = self.reply_to();
        if item.outcome.is_some() {
            return;
        }
        let mut fields = vec![("Nats-Msg-Id", item.id.as_str()), ("Nats-Expected-Stream", stream)];
        fields.extend(item.trace_headers.iter().map(|(name, value)| (*name, value.as_str())));
        let headers = codec::headers(&fields);
        let (size, limit) = (headers.len() + item.body.len(), self.max_payload);
        // The server would close the connection, and the other messages would fail too.
        if size > limit {
            let message =
                format!("the message has {size} bytes with headers, and the server's `max_payload` is {limit}");
            item.outcome = Some(invalid(&message));
        } else {
            codec::publish(&mut self.wire.output, &item.key, &reply_to, &headers, &item.body);
        }
    }

    fn on_response(&mut self, item: &mut Item, headers: &[u8], payload: &[u8]) {
        let outcome = match serde_json::from_slice::<Response>(payload).unwrap_or_default() {
            Response { error: Some(error), .. } => rejection(&error),
            Response { stream, seq: 1.., .. } if !stream.is_empty() => AttemptOutcome::Accepted,
            // This is also the answer while a stream elects its leader.
            _ if headers.starts_with(NO_RESPONDERS) => {
                let message = "no stream answered for the event's subject. Create one that stores it".to_owned();
                AttemptOutcome::failed(DeadLetterCode::NoResource, message)
            }
            // Any subscriber can reply, and the stream may still do so.
            _ => {
                let message = "a subscriber replied, but no stream did. Create one that stores the subject".to_owned();
                self.delay = Some(AttemptOutcome::failed(DeadLetterCode::NoResource, message));
                return;
            }
        };
        item.outcome.get_or_insert(outcome);
    }

    /// The error names only the subject, in quotes and with escapes.
    fn on_denial(&mut self, items: &mut [Item], text: &str) {
        let subject = text.split_once(" to \"").and_then(|(_, rest)| rest.strip_suffix('"')).unwrap_or_default();
        let subject = subject.replace("\\\"", "\"").replace("\\\\", "\\");
        let message = format!("NATS answered: {}. Allow the user to publish there", quoted(text.as_bytes()));
        let denial = Some(denied(message));
        match items.iter_mut().find(|item| is_waiting(item) && item.key == subject) {
            Some(item) => item.outcome = denial,
            None => self.delay = denial,
        }
    }

    async fn next(&mut self) -> Result<Event, AttemptOutcome> {
        loop {
            match self.wire.next(codec::decode).await? {
                Reply::Message { subject, headers, payload } => {
                    let number = subject.strip_prefix(self.inbox.as_str()).and_then(|rest| rest.strip_prefix('.'));
                    if let Some(number) = number.and_then(|text| text.parse().ok()) {
                        return Ok(Event::Response { number, headers, payload });
                    }
                }
                Reply::Info(info) => self.max_payload = info.max_payload.unwrap_or(self.max_payload),
                Reply::Ping => self.wire.output.extend_from_slice(b"PONG\r\n"),
                Reply::Pong => return Ok(Event::Pong),
                Reply::Error(text) => return Ok(Event::Error(text)),
                Reply::Ok => {}
            }
        }
    }
}

const fn is_waiting(item: &Item) -> bool {
    item.outcome.is_none()
}

fn rejection(error: &ApiError) -> AttemptOutcome {
    let message = format!("JetStream answered: {} (error {})", quoted(error.description.as_bytes()), error.err_code);
    match (error.code, error.err_code) {
        (_, MESSAGE_TOO_LARGE) => invalid(&message),
        (_, WRONG_STREAM) => AttemptOutcome::failed(DeadLetterCode::NoResource, message),
        (429 | 503, _) => AttemptOutcome::failed(DeadLetterCode::Throttling, message),
        _ => AttemptOutcome::failed(DeadLetterCode::ErrorFromTarget, message),
    }
}

fn login_failure(text: &str) -> AttemptOutcome {
    let advice = match text.to_ascii_lowercase() {
        lower if lower.contains("subscription to") => "Allow the user to subscribe to `_INBOX.>`",
        lower if lower.contains("auth") => "Check the connection's credentials",
        _ => return closed(text),
    };
    let message = format!("NATS refused the login: {}. {advice}", quoted(text.as_bytes()));
    denied(message)
}

fn closed(text: &str) -> AttemptOutcome {
    let message = format!("NATS closed the connection: {}", quoted(text.as_bytes()));
    AttemptOutcome::failed(DeadLetterCode::ConnectionFailure, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::publisher::testing::{Script, items, script, summary};

    async fn start(replies: &str) -> Result<Session<Script>, AttemptOutcome> {
        let info = Info { max_payload: Some(100), headers: true, ..Info::default() };
        Session::start(script(replies.into()), &info, &Secret::default(), "i".to_owned()).await
    }

    fn reply(number: u64, payload: &str) -> String {
        format!("MSG i.{number} 1 {}\r\n{payload}\r\n", payload.len())
    }

    fn ack(number: u64) -> String {
        reply(number, r#"{"stream":"S","seq":1}"#)
    }

    fn error(number: u64, code: u16, err_code: u32) -> String {
        reply(number, &format!(r#"{{"error":{{"code":{code},"err_code":{err_code}}},"stream":"S","seq":0}}"#))
    }

    #[tokio::test]
    async fn each_nats_message_gets_its_own_outcome() {
        let denied = "-ERR 'Permissions Violation for Publish to \"b\"'\r\n".to_owned();
        let no_responders = "HMSG i.0 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\n".to_owned();
        let rows = [
            (vec![ack(1), "PING\r\nINFO {}\r\n".to_owned(), ack(0)], "ok ok"),
            (vec![error(0, 400, 10_054), error(1, 503, 10_077)], "dead:InvalidParameter retry:Throttling"),
            (vec![error(0, 400, 10_060), error(1, 409, 10_158)], "retry:NoResource retry:ErrorFromTarget"),
            (vec![denied, no_responders], "retry:NoResource retry:NoPermissions"),
            (vec![reply(0, "{}"), reply(1, "thanks"), ack(2), ack(1)], "retry:ConnectionFailure ok"),
            (vec![ack(0), "-ERR 'Stale Connection'\r\n".to_owned(), ack(1)], "ok retry:ConnectionFailure"),
            (vec![ack(0), "MSG i.1 1 4000000000\r\n".to_owned()], "ok retry:ErrorFromTarget"),
            (vec![ack(0), "PING\r\n".repeat(400_000), ack(1)], "ok retry:ErrorFromTarget"),
        ];
        for (replies, expected) in rows {
            let mut session = start(&format!("PONG\r\nPONG\r\n{}", replies.concat())).await.unwrap();
            let mut batch = items("ab");
            let result = session.publish("", &mut batch).await;
            assert_eq!(summary(&batch, &result), expected, "{result:?}");
        }
    }

    #[tokio::test]
    async fn a_late_nats_reply_confirms_no_other_message() {
        let mut session = start(&format!("PONG\r\nPONG\r\n{}{}", ack(0), ack(0))).await.unwrap();
        for expected in ["ok", "retry:ConnectionFailure"] {
            let mut batch = items("a");
            let result = session.publish("", &mut batch).await;
            assert_eq!(summary(&batch, &result), expected);
        }
    }

    #[tokio::test]
    async fn the_max_payload_of_a_nats_account_applies_to_the_first_batch() {
        let mut session = start("PONG\r\nINFO {\"max_payload\":28}\r\nPONG\r\n").await.unwrap();
        let mut batch = items("a");
        let result = session.publish("", &mut batch).await;
        assert_eq!(summary(&batch, &result), "dead:InvalidParameter");
    }
}
