//! One connection to RabbitMQ: the login, and the exchange of messages for confirms.
//!
//! RabbitMQ refuses a message by closing its channel, without saying which one it was or confirming the earlier ones.
//! So each target has its own channel, and the last channel publishes the suspects of a refusal one at a time.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use tokio::io::{AsyncRead, AsyncWrite};

use bascule_model::connection::Secret;
use bascule_targets::adapter::quoted;
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::{AttemptOutcome, EventText};

use super::channel::{Channel, Phase};
use super::reply::{self, ACCESS_REFUSED, NOT_FOUND, OUT_OF_ORDER, Reason, Reply};
use super::{login, request};
use crate::failures::{denied, refused};
use crate::publisher::{Item, Publish};
use crate::wire::Wire;

/// How long a target rests after a blocked call. RabbitMQ may keep each call's messages, and store them later.
const BLOCKED_QUIET_MS: u64 = 10_000;

/// Reply codes of the protocol.
const CONTENT_TOO_LARGE: u16 = 311;
const PRECONDITION_FAILED: u16 = 406;

/// A connection after its login.
pub struct Session<S> {
    wire: Wire<S>,
    exchange: String,
    frame_max: usize,
    /// The number of the channel for suspects.
    last_channel: u16,
    channels: BTreeMap<u16, Channel>,
    /// The outcome of messages whose time runs out, while the server has stopped reading.
    blocked: Option<AttemptOutcome>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Session<S> {
    /// Logs in and opens the first channel.
    pub async fn start(
        mut wire: Wire<S>,
        mechanism: &str,
        response: &Secret,
        virtual_host: &str,
        exchange: &str,
    ) -> Result<Self, AttemptOutcome> {
        // Heartbeats are off, because an idle connection is not used again.
        let tuning = login::log_in(&mut wire, mechanism, response, virtual_host, 0).await?;
        let (exchange, channels) = (exchange.to_owned(), BTreeMap::new());
        let (frame_max, last_channel) = (tuning.frame_max, tuning.channel_max);
        let mut session = Self { wire, exchange, frame_max, last_channel, channels, blocked: None };
        session.channels.entry(1).or_default().phase = Phase::Open;
        request::open_channel(&mut session.wire.output, 1);
        session.expect((1, Reply::ChannelOpened)).await?;
        request::select_confirms(&mut session.wire.output, 1);
        session.expect((1, Reply::ConfirmsSelected)).await?;
        Ok(session)
    }

    /// Fails if the exchange does not exist. Returns `false` if the user may not ask.
    pub async fn can_see_exchange(&mut self) -> Result<bool, AttemptOutcome> {
        request::find_exchange(&mut self.wire.output, 1, &self.exchange);
        match self.next().await?.1 {
            Reply::ExchangeFound => Ok(true),
            Reply::ChannelClosed(Reason { code: ACCESS_REFUSED, .. }) => Ok(false),
            Reply::ChannelClosed(reason) => Err(channel_failure(&reason)),
            _ => Err(OUT_OF_ORDER.into()),
        }
    }

    fn enqueue(&mut self, number: u16, item: &Arc<Item>) {
        item.explain_delay(self.blocked.clone());
        self.channels.entry(number).or_default().waiting.push_back(Arc::downgrade(item));
        self.advance(number);
    }

    /// Publishes the waiting items of a channel, as far as it can take them.
    fn advance(&mut self, number: u16) {
        let Some(channel) = self.channels.get_mut(&number).filter(|_| self.blocked.is_none()) else { return };
        if channel.phase == Phase::Closed && !channel.waiting.is_empty() {
            channel.phase = Phase::Opening;
            request::open_channel(&mut self.wire.output, number);
        }
        while channel.phase == Phase::Open
            && (number != self.last_channel || channel.open_items().next().is_none())
            && let Some(next) = channel.waiting.pop_front()
        {
            if let Some(item) = next.upgrade().filter(|item| item.is_wanted()) {
                self.wire.request(|output| request::publish(output, number, self.frame_max, &self.exchange, &item));
                channel.published(&item);
            }
        }
    }

    fn on_channel_closed(&mut self, number: u16, closed: &Channel, reason: &Reason) {
        request::channel_closed(&mut self.wire.output, number);
        let (failure, published) = (channel_failure(reason), closed.open_items().collect::<Vec<_>>());
        if matches!(failure, AttemptOutcome::Refused { .. }) && closed.unconfirmed.len() > 1 {
            let is_known = published.iter().any(|item| fits(reason, item));
            for item in &published {
                self.enqueue(if is_known && !fits(reason, item) { number } else { self.last_channel }, item);
            }
        } else {
            published.iter().for_each(|item| item.settle(failure.clone()));
        }
        for item in closed.waiting.iter().filter_map(Weak::upgrade) {
            if closed.phase == Phase::Open {
                self.enqueue(number, &item);
            } else {
                let message = said("did not open a channel", &reason.text);
                item.settle(AttemptOutcome::failed(DeadLetterCode::ErrorFromTarget, message));
            }
        }
    }

    fn on_blocked(&mut self, reason: Option<String>) {
        self.blocked = reason.map(|reason| AttemptOutcome::Failed {
            code: DeadLetterCode::Throttling,
            message: format!("RabbitMQ blocks publishers: {reason}. Clear its resource alarm").into(),
            retry_after_ms: None,
            quiet_ms: BLOCKED_QUIET_MS,
        });
        for channel in self.channels.values() {
            for item in channel.open_items().chain(channel.waiting.iter().filter_map(Weak::upgrade)) {
                item.explain_delay(self.blocked.clone());
            }
        }
        (1..=self.last_channel).for_each(|number| self.advance(number));
    }

    async fn expect(&mut self, expected: (u16, Reply)) -> Result<(), AttemptOutcome> {
        if self.next().await? == expected { Ok(()) } else { Err(OUT_OF_ORDER.into()) }
    }

    /// Returns the next frame and its channel, apart from the frames that can come at any time.
    async fn next(&mut self) -> Result<(u16, Reply), AttemptOutcome> {
        loop {
            let (number, reply) = self.wire.next(reply::decode).await?;
            match reply {
                Reply::Ignored => {}
                Reply::Blocked(reason) => self.on_blocked(reason),
                Reply::Closed(Reason { text, .. }) => {
                    let message = said("closed the connection", &text);
                    return Err(AttemptOutcome::failed(DeadLetterCode::ConnectionFailure, message));
                }
                other => return Ok((number, other)),
            }
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Publish for Session<S> {
    fn publish(&mut self, item: &Arc<Item>) {
        let index = item.target % usize::from(self.last_channel - 1).max(1);
        self.enqueue(u16::try_from(index + 1).unwrap_or(1), item);
    }

    async fn receive(&mut self) -> Result<(), AttemptOutcome> {
        let (number, reply) = self.next().await?;
        let channel = self.channels.get_mut(&number).ok_or(OUT_OF_ORDER)?;
        match (channel.phase, reply) {
            (Phase::Opening, Reply::ChannelOpened) => {
                channel.phase = Phase::SelectingConfirms;
                request::select_confirms(&mut self.wire.output, number);
            }
            (Phase::SelectingConfirms, Reply::ConfirmsSelected) => channel.phase = Phase::Open,
            (Phase::Open, Reply::Confirm { tag, is_multiple, is_ack }) => {
                channel.confirm(if is_multiple { 0 } else { tag }, tag, is_ack)?;
            }
            (Phase::Open, Reply::Returned(reason)) if channel.returning.is_none() => channel.returning = Some(reason),
            (Phase::Open, Reply::Header { message_id }) => channel.give_back(&message_id)?,
            (_, Reply::ChannelClosed(reason)) => {
                let closed = std::mem::take(channel);
                self.on_channel_closed(number, &closed, &reason);
            }
            // A channel that is closing can still answer its messages. They have been published again.
            (_, Reply::Confirm { .. } | Reply::Returned(_) | Reply::Header { .. }) if channel.phase != Phase::Open => {}
            _ => return Err(OUT_OF_ORDER.into()),
        }
        self.advance(number);
        Ok(())
    }
}

/// Whether the text of a refusal has this item's routing key, or a size that it reaches. That only makes it a suspect.
fn fits(reason: &Reason, item: &Item) -> bool {
    let size =
        reason.text.split_once("message size ").and_then(|(_, rest)| rest.split(' ').next()?.parse::<usize>().ok());
    size.is_some_and(|size| item.body.len() >= size) || reason.text.contains(&format!("topic '{}'", item.key))
}

/// The server's text may name a routing key, which comes from an event.
fn said(what: &str, text: &str) -> EventText {
    EventText::quoting(&format!("RabbitMQ {what}: "), quoted(text.as_bytes()), "")
}

fn channel_failure(reason: &Reason) -> AttemptOutcome {
    let message = said("answered", &reason.text);
    match reason.code {
        // Only this routing key is denied. Each retry would close the channel, and repeat other messages of its target.
        ACCESS_REFUSED if reason.text.contains("access to topic") => refused(DeadLetterCode::NoPermissions, message),
        ACCESS_REFUSED => denied(message),
        CONTENT_TOO_LARGE | PRECONDITION_FAILED => refused(DeadLetterCode::InvalidParameter, message),
        NOT_FOUND => AttemptOutcome::failed(DeadLetterCode::NoResource, message),
        _ => AttemptOutcome::failed(DeadLetterCode::ErrorFromTarget, message),
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::login::CHANNELS_LIMIT_COUNT;
    use super::reply::{BODY, FRAME_LIMIT_BYTES, HEADER, METHOD};
    use super::request::Fields;
    use super::*;
    use crate::publisher::tests::{Script, publish, script};

    fn frame(kind: u8, channel: u16, fields: &Fields) -> Vec<u8> {
        let mut output = BytesMut::new();
        fields.write(&mut output, kind, channel);
        output.to_vec()
    }

    const LAST: u16 = CHANNELS_LIMIT_COUNT;

    fn channel(number: u16) -> Vec<u8> {
        [Fields::method(20, 11).long(&[]), Fields::method(85, 11)].map(|it| frame(METHOD, number, &it)).concat()
    }

    /// Moves a frame to another channel.
    fn on(number: u16, mut frame: Vec<u8>) -> Vec<u8> {
        frame[1..3].copy_from_slice(&number.to_be_bytes());
        frame
    }

    fn login(frame_max: u32) -> Vec<u8> {
        let start = Fields::method(10, 10).raw(&[0, 9]).long(&[]).long(b"AMQPLAIN PLAIN").long(b"en_US");
        let tune = Fields::method(10, 30).raw(&[0, 0]).raw(&frame_max.to_be_bytes()).raw(&[0, 0]);
        let opened = Fields::method(10, 41).short("");
        [frame(METHOD, 0, &start), frame(METHOD, 0, &tune), frame(METHOD, 0, &opened), channel(1)].concat()
    }

    fn ack(tag: u64, multiple: u8) -> Vec<u8> {
        frame(METHOD, 1, &Fields::method(60, 80).raw(&tag.to_be_bytes()).raw(&[multiple]))
    }

    fn nack(tag: u64, multiple: u8) -> Vec<u8> {
        frame(METHOD, 1, &Fields::method(60, 120).raw(&tag.to_be_bytes()).raw(&[multiple]))
    }

    fn returned(id: &str) -> Vec<u8> {
        let method = Fields::method(60, 50).raw(&312_u16.to_be_bytes()).short("NO_ROUTE").short("").short("");
        let header = Fields::default().raw(&[0; 12]).raw(&[0xb0, 0x80]).short("type").long(&[]).raw(&[2]).short(id);
        [frame(METHOD, 1, &method), frame(HEADER, 1, &header), frame(BODY, 1, &Fields::default().raw(b"x"))].concat()
    }

    fn channel_closed(code: u16) -> Vec<u8> {
        closed_because(code, "why")
    }

    fn closed_because(code: u16, text: &str) -> Vec<u8> {
        frame(METHOD, 1, &Fields::method(20, 40).raw(&code.to_be_bytes()).short(text).raw(&[0; 4]))
    }

    fn blocked() -> Vec<u8> {
        frame(METHOD, 0, &Fields::method(10, 60).short("low on disk"))
    }

    async fn start(replies: Vec<u8>, mechanism: &str) -> Result<Session<Script>, AttemptOutcome> {
        Session::start(script(replies), mechanism, &Secret::default(), "/", "x").await
    }

    #[tokio::test]
    async fn each_rabbitmq_message_gets_its_own_outcome() {
        let forced = frame(METHOD, 0, &Fields::method(10, 50).raw(&320_u16.to_be_bytes()).short("shutdown"));
        let heartbeats = frame(8, 0, &Fields::default()).repeat(300_000);
        let rows = [
            (vec![blocked(), ack(3, 1)], "ok ok ok"),
            (vec![ack(2, 0), nack(3, 1)], "retry:Throttling ok retry:Throttling"),
            (vec![nack(1, 2), returned("b"), ack(3, 1)], "retry:Throttling retry:NoResource ok"),
            (vec![ack(1, 0), channel_closed(404)], "ok retry:NoResource retry:NoResource"),
            (
                vec![
                    channel_closed(406),
                    channel(LAST),
                    on(LAST, ack(1, 0)),
                    on(LAST, channel_closed(406)),
                    channel(LAST),
                    on(LAST, ack(1, 0)),
                ],
                "ok dead:InvalidParameter ok",
            ),
            (vec![ack(2, 1), channel_closed(403)], "ok ok retry:NoPermissions"),
            (vec![ack(2, 1), forced], "ok ok retry:ConnectionFailure"),
            (vec![ack(2, 1), ack(4, 1)], "ok ok retry:ErrorFromTarget"),
            (vec![ack(2, 1), returned("z"), ack(3, 0)], "ok ok retry:ErrorFromTarget"),
            (vec![ack(2, 1), vec![BODY, 0, 1, 0xff, 0xff, 0xff, 0xff]], "ok ok retry:ErrorFromTarget"),
            (vec![ack(2, 1), heartbeats, ack(3, 0)], "ok ok retry:ErrorFromTarget"),
        ];
        for (replies, expected) in rows {
            let mut session = start([login(0), replies.concat()].concat(), "PLAIN").await.unwrap();
            assert_eq!(publish(&mut session, "a b c").await, expected);
        }
    }

    #[tokio::test]
    async fn a_refusal_delays_only_its_suspects_and_repeats_nothing_of_another_target() {
        for (refusal, expected) in [
            (closed_because(406, "message size 3 is larger than 2"), "ok ok dead:InvalidParameter ok"),
            (closed_because(403, "access to topic 'bad' refused"), "ok ok dead:NoPermissions ok"),
        ] {
            let first = [login(0), channel(2), refusal.clone(), ack(1, 0), on(2, ack(1, 0))].concat();
            let replies = [first, channel(1), ack(2, 1), channel(LAST), on(LAST, refusal)].concat();
            assert_eq!(publish(&mut start(replies, "PLAIN").await.unwrap(), "A a bad c").await, expected);
        }
    }

    #[tokio::test]
    async fn a_blocked_rabbitmq_connection_explains_the_delay_until_it_is_unblocked() {
        let unblocked = [frame(METHOD, 0, &Fields::method(10, 61)), ack(2, 0)].concat();
        for (more, expected) in
            [(Vec::new(), "retry:Throttling retry:Throttling"), (unblocked, "ok retry:ConnectionFailure")]
        {
            let mut session = start([login(0), blocked(), ack(1, 0), more].concat(), "PLAIN").await.unwrap();
            assert_eq!(publish(&mut session, "a").await, "ok");
            assert_eq!(publish(&mut session, "b c").await, expected);
        }
    }

    #[tokio::test]
    async fn the_rabbitmq_login_needs_an_offered_mechanism_and_a_usable_frame_size() {
        for (mechanism, offered, expected) in [
            ("PLAIN", 4_096, Some(4_096)),
            ("PLAIN", u32::MAX, Some(FRAME_LIMIT_BYTES)),
            ("PLAIN", 8, None),
            ("EXTERNAL", 4_096, None),
        ] {
            let session = start(login(offered), mechanism).await;
            assert_eq!(session.ok().map(|session| session.frame_max), expected, "{mechanism} {offered}");
        }
    }

    #[test]
    fn mutated_rabbitmq_replies_are_decoded_or_refused() {
        let valid = [login(0), ack(1, 1), nack(2, 0), returned("a"), channel_closed(404), blocked()].concat();
        crate::wire::check_mutations(&valid, reply::decode);
    }
}
