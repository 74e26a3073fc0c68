//! One connection to NATS: the login, and the exchange of messages for JetStream's acknowledgements.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncWrite};

use bascule_model::connection::Secret;
use bascule_targets::adapter::{printable, quoted};
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::{AttemptOutcome, EventText};

use super::codec::{self, Info, Reply};
use crate::failures::{denied, invalid};
use crate::publisher::{Item, Publish};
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
    /// The stream that must store the messages, or empty.
    stream: String,
    /// By the number of their request.
    unanswered: BTreeMap<u64, Weak<Item>>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Session<S> {
    /// Logs in and subscribes to replies.
    pub async fn start(
        wire: Wire<S>,
        info: &Info,
        options: &Secret,
        inbox: String,
        stream: String,
    ) -> Result<Self, AttemptOutcome> {
        let max_payload = info.max_payload.filter(|_| info.headers);
        let max_payload = max_payload.ok_or(Malformed("it is not from NATS 2.2 or later"))?;
        let mut session = Self { wire, inbox, next_number: 0, max_payload, stream, unanswered: BTreeMap::new() };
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

    /// Returns the connection and its inbox, whose subscription has the id 1.
    pub fn into_parts(self) -> (Wire<S>, String) {
        (self.wire, self.inbox)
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
                Ok(Some(streams.unwrap_or_default().iter().map(|name| printable(name.as_bytes())).collect()))
            }
        }
    }

    fn reply_to(&mut self) -> String {
        self.next_number += 1;
        format!("{}.{}", self.inbox, self.next_number - 1)
    }

    fn on_response(&mut self, number: u64, headers: &[u8], payload: &[u8]) {
        let Some(item) = self.unanswered.get(&number).and_then(Weak::upgrade) else { return };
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
                item.explain_delay(Some(AttemptOutcome::failed(DeadLetterCode::NoResource, message)));
                return;
            }
        };
        self.unanswered.remove(&number);
        item.settle(outcome);
    }

    /// The error names only the subject, in quotes and with escapes.
    fn on_denial(&mut self, text: &str) {
        let subject = text.split_once(" to \"").and_then(|(_, rest)| rest.strip_suffix('"')).unwrap_or_default();
        let subject = subject.replace("\\\"", "\"").replace("\\\\", "\\");
        let message =
            EventText::quoting("NATS answered: ", quoted(text.as_bytes()), ". Allow the user to publish there");
        let open = || self.unanswered.iter().filter_map(|(number, item)| Some((*number, item.upgrade()?)));
        let named = open().find(|(_, item)| *item.key == *subject);
        if let Some((number, item)) = named {
            self.unanswered.remove(&number);
            return item.settle(denied(message));
        }
        // The server has further escapes for some characters outside ASCII. The subject may be that of another bus's
        // event, so it is left out.
        for (_, item) in open().filter(|(_, item)| !item.key.is_ascii()) {
            item.explain_delay(Some(denied("NATS denied a subject. Allow the user to publish there".to_owned())));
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

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Publish for Session<S> {
    fn publish(&mut self, item: &Arc<Item>) {
        while self.unanswered.first_key_value().is_some_and(|(_, oldest)| oldest.strong_count() == 0) {
            self.unanswered.pop_first();
        }
        let mut fields = vec![("Nats-Msg-Id", item.id.as_str()), ("Nats-Expected-Stream", self.stream.as_str())];
        fields.extend(item.event_headers.iter().map(|(name, value)| (*name, value.as_str())));
        let headers = codec::headers(&fields);
        let (size, limit) = (headers.len() + item.body.len(), self.max_payload);
        // The server would close the connection, and the other messages would fail too.
        if size > limit {
            let message =
                format!("the message has {size} bytes with headers, and the server's `max_payload` is {limit}");
            item.settle(invalid(&message));
        } else if item.is_wanted() {
            self.unanswered.insert(self.next_number, Arc::downgrade(item));
            let reply_to = self.reply_to();
            self.wire.request(|output| codec::publish(output, &item.key, &reply_to, &headers, &item.body));
        }
    }

    async fn receive(&mut self) -> Result<(), AttemptOutcome> {
        match self.next().await? {
            Event::Response { number, headers, payload } => self.on_response(number, &headers, &payload),
            Event::Error(text) if text.starts_with(PUBLISH_DENIED) => self.on_denial(&text),
            Event::Error(text) => return Err(closed(&text)),
            Event::Pong => {}
        }
        Ok(())
    }
}

fn rejection(error: &ApiError) -> AttemptOutcome {
    let (said, code) = (quoted(error.description.as_bytes()), format!(" (error {})", error.err_code));
    let message = EventText::quoting("JetStream answered: ", said, &code);
    match (error.code, error.err_code) {
        (_, MESSAGE_TOO_LARGE) => AttemptOutcome::refused(DeadLetterCode::InvalidParameter, message),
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
    let message = format!("NATS refused the login: {}. {advice}", printable(text.as_bytes()));
    denied(message)
}

fn closed(text: &str) -> AttemptOutcome {
    let message = EventText::quoting("NATS closed the connection: ", quoted(text.as_bytes()), "");
    AttemptOutcome::failed(DeadLetterCode::ConnectionFailure, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::publisher::tests::{Script, publish, script};

    async fn start(replies: &str) -> Result<Session<Script>, AttemptOutcome> {
        let info = Info { max_payload: Some(100), headers: true, ..Info::default() };
        Session::start(script(replies.into()), &info, &Secret::default(), "i".to_owned(), String::new()).await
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
            (vec![reply(0, "{}"), reply(1, "thanks"), ack(2), ack(1)], "retry:NoResource ok"),
            (vec![ack(0), "-ERR 'Stale Connection'\r\n".to_owned(), ack(1)], "ok retry:ConnectionFailure"),
            (vec![ack(0), "MSG i.1 1 4000000000\r\n".to_owned()], "ok retry:ErrorFromTarget"),
            (vec![ack(0), "PING\r\n".repeat(400_000), ack(1)], "ok retry:ErrorFromTarget"),
        ];
        for (replies, expected) in rows {
            let mut session = start(&format!("PONG\r\nPONG\r\n{}", replies.concat())).await.unwrap();
            assert_eq!(publish(&mut session, "a b").await, expected);
        }
    }

    #[tokio::test]
    async fn a_late_nats_reply_confirms_no_other_message() {
        let mut session = start(&format!("PONG\r\nPONG\r\n{}{}", ack(0), ack(0))).await.unwrap();
        for expected in ["ok", "retry:ConnectionFailure"] {
            assert_eq!(publish(&mut session, "a").await, expected);
        }
    }

    #[tokio::test]
    async fn the_max_payload_of_a_nats_account_applies_to_the_first_message() {
        let mut session = start("PONG\r\nINFO {\"max_payload\":28}\r\nPONG\r\n").await.unwrap();
        assert_eq!(publish(&mut session, "a").await, "dead:InvalidParameter");
    }
}
