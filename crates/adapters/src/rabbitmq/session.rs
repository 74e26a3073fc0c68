//! One connection to RabbitMQ with one channel: the login, and the exchange of messages for confirms.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::slice;

use tokio::io::{AsyncRead, AsyncWrite};

use bascule_model::connection::Secret;
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::AttemptOutcome;

use super::reply::{self, FRAME_LIMIT_BYTES, Reason, Reply};
use super::request;
use crate::failures::{denied, refused};
use crate::publisher::Item;
use crate::wire::{Malformed, Wire};

/// The smallest `frame_max` that the protocol allows.
const FRAME_MIN_BYTES: usize = 4_096;
/// How long a target rests after a blocked call. RabbitMQ may keep each call's messages, and store them later.
const BLOCKED_QUIET_MS: u64 = 10_000;

/// Reply codes of the protocol.
const CONTENT_TOO_LARGE: u16 = 311;
const ACCESS_REFUSED: u16 = 403;
const NOT_FOUND: u16 = 404;
const PRECONDITION_FAILED: u16 = 406;
const NOT_ALLOWED: u16 = 530;

const OUT_OF_ORDER: Malformed = Malformed("a frame came out of order");

/// A connection after its login.
pub struct Session<S> {
    wire: Wire<S>,
    frame_max: usize,
    /// The number of messages published on the channel, which is the tag of the last.
    last_tag: u64,
    is_open: bool,
    /// Why the server has stopped reading.
    blocked: Option<String>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Session<S> {
    /// Logs in and opens the channel.
    pub async fn start(
        wire: Wire<S>,
        mechanism: &str,
        response: &Secret,
        virtual_host: &str,
    ) -> Result<Self, AttemptOutcome> {
        let mut session = Self { wire, frame_max: FRAME_LIMIT_BYTES, last_tag: 0, is_open: false, blocked: None };
        session.wire.output.extend_from_slice(request::GREETING);
        let Reply::Start { mechanisms } = session.next().await? else { return Err(OUT_OF_ORDER.into()) };
        if !mechanisms.split(' ').any(|offered| offered == mechanism) {
            let message = format!("the connection logs in with {mechanism}, but RabbitMQ offers only: {mechanisms}");
            return Err(denied(message));
        }
        request::start_ok(&mut session.wire.output, mechanism, response.reveal());
        let Reply::Tune { frame_max } = session.next().await? else { return Err(OUT_OF_ORDER.into()) };
        session.frame_max = match frame_max {
            0 => FRAME_LIMIT_BYTES,
            1..FRAME_MIN_BYTES => return Err(Malformed("`frame_max` is below 4096").into()),
            _ => frame_max.min(FRAME_LIMIT_BYTES),
        };
        request::open(&mut session.wire.output, session.frame_max, virtual_host);
        session.expect(Reply::Opened).await?;
        session.is_open = true;
        session.open_channel().await?;
        Ok(session)
    }

    /// Publishes all items at once, and waits for a confirm of each.
    pub async fn publish(&mut self, exchange: &str, items: &mut [Item]) -> Result<(), AttemptOutcome> {
        // RabbitMQ refuses a message by closing the channel, without saying which one it was or confirming the earlier
        // ones. So the unconfirmed ones are published again, one at a time.
        if self.publish_once(exchange, items).await?.is_some() {
            self.reopen_channel().await?;
            for item in items.iter_mut() {
                if let Some(refusal) = self.publish_once(exchange, slice::from_mut(item)).await? {
                    item.outcome.get_or_insert(refusal);
                    self.reopen_channel().await?;
                }
            }
        }
        self.wire.flush().await
    }

    /// Fails if the exchange does not exist. Returns `false` if the user may not ask.
    pub async fn can_see(&mut self, exchange: &str) -> Result<bool, AttemptOutcome> {
        request::find_exchange(&mut self.wire.output, exchange);
        match self.next().await? {
            Reply::ExchangeFound => Ok(true),
            Reply::ChannelClosed(Reason { code: ACCESS_REFUSED, .. }) => Ok(false),
            Reply::ChannelClosed(reason) => Err(channel_failure(&reason)),
            _ => Err(OUT_OF_ORDER.into()),
        }
    }

    /// The outcome of unconfirmed messages, if the server has blocked the connection.
    pub fn delay(&self) -> Option<AttemptOutcome> {
        let message = format!("RabbitMQ blocks publishers: {}. Clear its resource alarm", self.blocked.as_ref()?);
        let code = DeadLetterCode::Throttling;
        Some(AttemptOutcome::Failed { code, message, retry_after_ms: None, quiet_ms: BLOCKED_QUIET_MS })
    }

    /// Publishes the items that have no outcome. Returns the refusal if one of them made the server close the channel.
    async fn publish_once(
        &mut self,
        exchange: &str,
        items: &mut [Item],
    ) -> Result<Option<AttemptOutcome>, AttemptOutcome> {
        let mut unconfirmed = BTreeMap::new();
        for (index, item) in items.iter().enumerate() {
            if item.outcome.is_none() {
                request::publish(&mut self.wire.output, self.frame_max, exchange, item);
                self.last_tag += 1;
                unconfirmed.insert(self.last_tag, index);
            }
        }
        self.wire.begin_request();
        while !unconfirmed.is_empty() {
            match self.next().await? {
                Reply::Confirm { tag, is_multiple, is_ack } if tag <= self.last_tag => {
                    confirm(&mut unconfirmed, items, if is_multiple { 0..=tag } else { tag..=tag }, is_ack);
                }
                // A return comes before the message's ack, which then means only that RabbitMQ is done with it.
                Reply::Returned(reason) => {
                    let Reply::Header { message_id } = self.next().await? else { return Err(OUT_OF_ORDER.into()) };
                    give_back(items, &message_id, &reason)?;
                }
                Reply::ChannelClosed(reason) => {
                    return match channel_failure(&reason) {
                        refusal @ AttemptOutcome::Refused { .. } => Ok(Some(refusal)),
                        failure => Err(failure),
                    };
                }
                _ => return Err(OUT_OF_ORDER.into()),
            }
        }
        Ok(None)
    }

    async fn reopen_channel(&mut self) -> Result<(), AttemptOutcome> {
        request::channel_closed(&mut self.wire.output);
        self.open_channel().await
    }

    async fn open_channel(&mut self) -> Result<(), AttemptOutcome> {
        self.last_tag = 0;
        request::open_channel(&mut self.wire.output);
        self.expect(Reply::ChannelOpened).await?;
        request::select_confirms(&mut self.wire.output);
        self.expect(Reply::ConfirmsSelected).await
    }

    async fn expect(&mut self, expected: Reply) -> Result<(), AttemptOutcome> {
        if self.next().await? == expected { Ok(()) } else { Err(OUT_OF_ORDER.into()) }
    }

    /// Returns the next frame, apart from those that can come at any time.
    async fn next(&mut self) -> Result<Reply, AttemptOutcome> {
        loop {
            match self.wire.next(reply::decode).await? {
                Reply::Ignored => {}
                Reply::Blocked(reason) => self.blocked = reason,
                Reply::Closed(Reason { code, text }) => {
                    let (code, what) = match code {
                        ACCESS_REFUSED | NOT_ALLOWED if !self.is_open => {
                            (DeadLetterCode::NoPermissions, "refused the login")
                        }
                        _ => (DeadLetterCode::ConnectionFailure, "closed the connection"),
                    };
                    return Err(AttemptOutcome::failed(code, format!("RabbitMQ {what}: {text}")));
                }
                other => return Ok(other),
            }
        }
    }
}

/// Applies an ack or a nack. `unconfirmed` has the index of each tag's item.
fn confirm(unconfirmed: &mut BTreeMap<u64, usize>, items: &mut [Item], tags: RangeInclusive<u64>, is_ack: bool) {
    while let Some((&tag, &index)) = unconfirmed.range(tags.clone()).next() {
        unconfirmed.remove(&tag);
        items[index].outcome.get_or_insert_with(|| {
            if is_ack {
                return AttemptOutcome::Accepted;
            }
            let message = "RabbitMQ rejected the message (nack): a queue is full or unavailable";
            AttemptOutcome::failed(DeadLetterCode::Throttling, message.to_owned())
        });
    }
}

/// Refuses the item that the server has returned. If no item has that id, no later ack can be trusted.
fn give_back(items: &mut [Item], message_id: &[u8], reason: &Reason) -> Result<(), Malformed> {
    let item = items.iter_mut().find(|item| item.outcome.is_none() && item.id.as_bytes() == message_id);
    let item = item.ok_or(Malformed("it returns a message that was not published"))?;
    let message = format!("RabbitMQ has no queue for the event's routing key ({}). Create or bind one", reason.text);
    item.outcome = Some(refused(DeadLetterCode::NoResource, message));
    Ok(())
}

fn channel_failure(reason: &Reason) -> AttemptOutcome {
    let message = format!("RabbitMQ answered: {}", reason.text);
    match reason.code {
        // Only this routing key is denied. Each retry would close the channel, and repeat other messages of its batch.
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

    use super::reply::{BODY, HEADER, METHOD};
    use super::request::Fields;
    use super::*;
    use crate::publisher::testing::{Script, items, script, summary};

    fn frame(kind: u8, channel: u16, fields: &Fields) -> Vec<u8> {
        let mut output = BytesMut::new();
        fields.write(&mut output, kind, channel);
        output.to_vec()
    }

    fn channel() -> Vec<u8> {
        [frame(METHOD, 1, &Fields::method(20, 11).long(&[])), frame(METHOD, 1, &Fields::method(85, 11))].concat()
    }

    fn login(frame_max: u32) -> Vec<u8> {
        let start = Fields::method(10, 10).raw(&[0, 9]).long(&[]).long(b"AMQPLAIN PLAIN").long(b"en_US");
        let tune = Fields::method(10, 30).raw(&[0, 0]).raw(&frame_max.to_be_bytes()).raw(&[0, 0]);
        let opened = Fields::method(10, 41).short("");
        [frame(METHOD, 0, &start), frame(METHOD, 0, &tune), frame(METHOD, 0, &opened), channel()].concat()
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
        frame(METHOD, 1, &Fields::method(20, 40).raw(&code.to_be_bytes()).short("why").raw(&[0; 4]))
    }

    fn blocked() -> Vec<u8> {
        frame(METHOD, 0, &Fields::method(10, 60).short("low on disk"))
    }

    async fn start(replies: Vec<u8>, mechanism: &str) -> Result<Session<Script>, AttemptOutcome> {
        Session::start(script(replies), mechanism, &Secret::default(), "/").await
    }

    #[tokio::test]
    async fn each_rabbitmq_message_gets_its_own_outcome() {
        let forced = frame(METHOD, 0, &Fields::method(10, 50).raw(&320_u16.to_be_bytes()).short("shutdown"));
        let heartbeats = frame(8, 0, &Fields::default()).repeat(300_000);
        let rows = [
            (vec![blocked(), ack(3, 1)], "ok ok ok"),
            (vec![ack(2, 0), nack(3, 1)], "retry:Throttling ok retry:Throttling"),
            (vec![nack(1, 2), returned("b"), ack(3, 1)], "retry:Throttling dead:NoResource ok"),
            (vec![ack(1, 0), channel_closed(404)], "ok retry:NoResource retry:NoResource"),
            (
                vec![channel_closed(406), channel(), ack(1, 0), channel_closed(406), channel(), ack(1, 0)],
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
            let mut batch = items("abc");
            let result = session.publish("x", &mut batch).await;
            assert_eq!(summary(&batch, &result), expected, "{result:?}");
        }
    }

    #[tokio::test]
    async fn a_blocked_rabbitmq_connection_explains_the_delay_until_it_is_unblocked() {
        let unblocked = frame(METHOD, 0, &Fields::method(10, 61));
        let mut session =
            start([login(0), blocked(), ack(1, 0), unblocked, ack(2, 0)].concat(), "PLAIN").await.unwrap();
        for is_blocked in [true, false] {
            session.publish("x", &mut items("a")).await.unwrap();
            assert_eq!(format!("{:?}", session.delay()).contains("low on disk"), is_blocked);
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
