//! A queue subscription with credit-based flow control and automatic reconnection.
//!
//! In: a session or a pool of nodes, a queue name and a credit limit; acks, nacks and extends.
//! Out: messages, receipt results, state changes and disconnect reasons.
//! Never: buffers messages without a limit, or loses an ack when a stream ends.
//!
//! Buffered messages are limited by the credit plus ten, and unconfirmed receipts by a fixed limit. Only the latest state
//! change and disconnect are kept. The result of each ack, nack and extend stays queued until read. Dropping a subscription
//! leaves its messages hidden until their visibility timeout; [closing](Subscription::close) it first waits for pending
//! results and messages.

use std::fmt;
use std::pin::Pin;

use tokio::sync::mpsc;
use tokio::time::Sleep;
use tonic::{Code, Status};

use crate::client::Session;
use crate::client::endpoints::Endpoints;
use crate::client::retry::{Repeat, Schedule};
use crate::error::Error;
use crate::limits::{SUBSCRIBE_CREDITS_MAX_COUNT, SUBSCRIBE_UNANSWERED_MAX_COUNT};
use crate::status::Refusal;
use crate::v1::subscribe_request::Action;
use crate::v1::subscribe_response::Event;
use crate::v1::{
    QueueMessage, SettledReceipt, SubscribeAck, SubscribeCredit, SubscribeExtend, SubscribeNack, SubscribeRequest,
    SubscribeResponse, SubscribeStart, SubscriptionState,
};

mod buffer;
mod credit;
mod nodes;

use buffer::{Requester, SubscriptionBuffer};
use nodes::{Nodes, Stream};

/// The options of a subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Following {
    /// Name or ARN of the queue.
    pub queue_name: String,
    /// The maximum number of messages buffered or in transit, 1 to 1,000.
    pub credits: u32,
    /// How long each message is hidden, in seconds; `None` uses the queue's setting.
    pub visibility_timeout: Option<u32>,
}

/// An item received from a subscription.
#[derive(Debug, Clone, PartialEq)]
pub enum Heard {
    /// A message, hidden from other consumers until its visibility timeout expires.
    Message(Box<QueueMessage>),
    /// The results of one ack, nack or extend. Results arrive in the order of the requests.
    Settled(Vec<SettledReceipt>),
    /// The stream's state changed.
    State {
        /// The new state; unspecified if this client does not know it.
        state: SubscriptionState,
        /// A human-readable explanation.
        reason: String,
    },
    /// The stream ended with a transient error. The subscription reconnects and resends unconfirmed acks, nacks and
    /// extends. Earlier receipt handles stay valid.
    Ended {
        /// The server's error reason, such as `DRAINING`, or [`CONNECTION_LOST`] if it gave none.
        code: String,
        /// A human-readable explanation.
        reason: String,
    },
}

/// The code for a stream that ended without a reason from the server.
pub const CONNECTION_LOST: &str = "CONNECTION_LOST";

/// A subscription to one queue, created by [`Session::subscribe`] or [`Endpoints::subscribe`].
pub struct Subscription {
    nodes: Nodes,
    following: Following,
    /// Unread items, and requests to resend after reconnecting. Receipt handles are valid on any stream.
    held: SubscriptionBuffer,
    /// The number of stream failures since the last response.
    failures: u32,
    /// The backoff before reconnecting, stored here so that it survives a cancelled wait.
    pause: Option<Pin<Box<Sleep>>>,
    stream: Option<Stream>,
}

impl Session {
    /// Subscribes to a queue. The subscription stays on this node, and waits while the node is down.
    ///
    /// # Errors
    /// Fails like [`Session::call`]. An invalid queue or credit limit is reported by [`Subscription::next`].
    pub async fn subscribe(&self, following: Following) -> Result<Subscription, Error> {
        let mut subscription = Subscription::new(Nodes::One(self.clone()), following);
        subscription.reconnect(self.schedule).await?;
        Ok(subscription)
    }
}

impl Endpoints {
    /// Subscribes to a queue. When its stream ends, the subscription continues on any node that responds.
    ///
    /// # Errors
    /// Fails like [`Endpoints::call`]. An invalid queue or credit limit is reported by [`Subscription::next`].
    pub async fn subscribe(&self, following: Following) -> Result<Subscription, Error> {
        let mut subscription = Subscription::new(Nodes::Pool(self.clone()), following);
        let first = subscription.first_requests();
        subscription.stream = Some(nodes::open_on_any(self, first).await?);
        Ok(subscription)
    }
}

impl Subscription {
    fn new(nodes: Nodes, following: Following) -> Self {
        let held = SubscriptionBuffer::new(following.credits.min(SUBSCRIBE_CREDITS_MAX_COUNT));
        Self { nodes, following, held, failures: 0, pause: None, stream: None }
    }

    /// Limits the subscription to `count` more messages; after that, [`Subscription::next`] returns only other items.
    /// To limit the total, call this before taking the first message, and start with at most `count` credits.
    pub const fn at_most(&mut self, count: u64) {
        self.held.credit.at_most(count);
    }

    /// Waits for the next item. After a transient error, reconnects with backoff indefinitely; add a timeout to bound
    /// the wait. This method is cancel-safe.
    ///
    /// # Errors
    /// Fails with [`Error::Refused`] on a permanent error, such as a deleted queue, denied access or an invalid
    /// request.
    pub async fn next(&mut self) -> Result<Heard, Error> {
        loop {
            if let Some(heard) = self.held.next() {
                return Ok(heard);
            }
            if let Some(credits) = self.held.credit.due(self.held.message_count()) {
                self.send(Action::Credit(SubscribeCredit { credits })).await?;
                continue;
            }
            self.receive().await?;
        }
    }

    /// Waits for the next message, discarding all other items.
    ///
    /// # Errors
    /// Fails like [`Subscription::next`].
    pub async fn message(&mut self) -> Result<QueueMessage, Error> {
        loop {
            if let Heard::Message(message) = self.next().await? {
                return Ok(*message);
            }
        }
    }

    /// Deletes messages. [`Heard::Settled`] reports the result for each.
    ///
    /// # Errors
    /// Fails like [`Subscription::next`].
    pub async fn ack(&mut self, receipt_handles: Vec<String>) -> Result<(), Error> {
        self.send(Action::Ack(SubscribeAck { receipt_handles })).await
    }

    /// Returns messages to the queue, to be redelivered after `delay_seconds`.
    ///
    /// # Errors
    /// Fails like [`Subscription::next`].
    pub async fn nack(&mut self, receipt_handles: Vec<String>, delay_seconds: u32) -> Result<(), Error> {
        self.send(Action::Nack(SubscribeNack { receipt_handles, delay_seconds })).await
    }

    /// Keeps messages hidden for `seconds` from now.
    ///
    /// # Errors
    /// Fails like [`Subscription::next`].
    pub async fn extend(&mut self, receipt_handles: Vec<String>, seconds: u32) -> Result<(), Error> {
        self.send(Action::Extend(SubscribeExtend { receipt_handles, visibility_timeout: seconds })).await
    }

    /// Closes the stream gracefully, waiting for pending results and messages in transit. Returns all unread items.
    /// Messages among them are redelivered after their visibility timeout, unless the caller releases them sooner.
    ///
    /// # Errors
    /// Fails like [`Subscription::next`].
    pub async fn close(mut self) -> Result<Vec<Heard>, Error> {
        loop {
            let Some(stream) = &mut self.stream else {
                if self.held.unanswered_count() == 0 {
                    return Ok(self.held.into_unread());
                }
                self.reconnect(self.reconnect_schedule()).await?;
                continue;
            };
            // Half-close the stream. The server stops sending messages, completes pending requests and then closes.
            stream.requests = mpsc::channel(1).0;
            let response = stream.responses.message().await;
            if !matches!(response, Ok(Some(_))) && self.held.unanswered_count() == 0 {
                return Ok(self.held.into_unread());
            }
            self.handle_response(response).await?;
        }
    }

    /// Sends a request, reconnecting if necessary and buffering the responses that arrive meanwhile.
    async fn send(&mut self, action: Action) -> Result<(), Error> {
        let answered = !matches!(action, Action::Credit(_) | Action::Start(_));
        loop {
            let full = answered && self.held.unanswered_count() >= SUBSCRIBE_UNANSWERED_MAX_COUNT;
            let Some(stream) = &mut self.stream else {
                self.reconnect(self.reconnect_schedule()).await?;
                if !answered {
                    // A new stream already starts with all available credit.
                    return Ok(());
                }
                continue;
            };
            let response = tokio::select! {
                place = stream.requests.reserve(), if !full => match place {
                    Ok(place) => {
                        place.send(SubscribeRequest { action: Some(action.clone()) });
                        match action {
                            Action::Credit(credit) => self.held.credit.on_granted(credit.credits),
                            action if answered => self.held.sent(action, Requester::Caller),
                            _ => {}
                        }
                        return Ok(());
                    }
                    // The request side is closed; the response side reports why.
                    Err(_) => stream.responses.message().await,
                },
                response = stream.responses.message() => response,
            };
            self.handle_response(response).await?;
        }
    }

    async fn receive(&mut self) -> Result<(), Error> {
        let Some(stream) = &mut self.stream else {
            return self.reconnect(self.reconnect_schedule()).await;
        };
        let response = stream.responses.message().await;
        self.handle_response(response).await
    }

    async fn handle_response(&mut self, response: Result<Option<SubscribeResponse>, Status>) -> Result<(), Error> {
        let status = match response {
            Ok(Some(response)) => {
                self.failures = 0;
                match response.event {
                    Some(Event::Messages(messages)) => {
                        let refused = self.held.messages(messages.messages);
                        self.release_excess(refused);
                    }
                    Some(Event::Settled(settled)) => self.held.settled(settled.results),
                    Some(Event::State(told)) => {
                        self.held.push_status(Heard::State { state: told.state(), reason: told.reason });
                    }
                    // Ignore event types from newer servers.
                    None => {}
                }
                return Ok(());
            }
            Ok(None) => Status::unavailable("the stream ended"),
            Err(status) => status,
        };
        self.stream = None;
        self.failed(&status, self.reconnect_schedule())?;
        self.held.ended(ended(&status));
        Ok(())
    }

    /// Releases messages that exceed the buffer. If the request cannot be sent now, they return after their visibility
    /// timeout.
    fn release_excess(&mut self, receipt_handles: Vec<String>) {
        let Some(stream) = self.stream.as_ref().filter(|_| !receipt_handles.is_empty()) else { return };
        if self.held.unanswered_count() >= SUBSCRIBE_UNANSWERED_MAX_COUNT {
            return;
        }
        let action = Action::Nack(SubscribeNack { receipt_handles, delay_seconds: 0 });
        if stream.requests.try_send(SubscribeRequest { action: Some(action.clone()) }).is_ok() {
            self.held.sent(action, Requester::Internal);
        }
    }

    /// The retry schedule for reconnecting, which has no attempt limit.
    fn reconnect_schedule(&self) -> Schedule {
        Schedule { attempts_max_count: u32::MAX, ..self.nodes.schedule() }
    }

    /// Starts the backoff after a stream failure.
    ///
    /// # Errors
    /// Fails with the stream's error if it cannot be retried.
    fn failed(&mut self, status: &Status, schedule: Schedule) -> Result<(), Error> {
        self.failures = self.failures.saturating_add(1);
        let wait = schedule.wait(self.failures, Repeat::Freely, &map_transport_error(status), self.nodes.random()?);
        let Some(wait) = wait else { return Err(Error::from(status.clone())) };
        self.pause = Some(Box::pin(tokio::time::sleep(wait)));
        Ok(())
    }

    async fn reconnect(&mut self, schedule: Schedule) -> Result<(), Error> {
        loop {
            if let Some(pause) = &mut self.pause {
                pause.await;
            }
            self.pause = None;
            let first = self.first_requests();
            match self.nodes.open(first).await {
                Ok(stream) => {
                    self.stream = Some(stream);
                    return Ok(());
                }
                Err(status) => self.failed(&status, schedule)?,
            }
        }
    }

    /// The requests with which a new stream begins.
    fn first_requests(&mut self) -> Vec<SubscribeRequest> {
        let limit = self.held.credit.limit();
        let start = SubscribeStart {
            queue_name: self.following.queue_name.clone(),
            // Pass an out-of-range value through, so that the server rejects it.
            credits: if self.following.credits > limit || limit == 0 {
                self.following.credits
            } else {
                self.held.credit.start_stream(self.held.message_count())
            },
            visibility_timeout: self.following.visibility_timeout,
            request_id: String::new(),
        };
        let again = std::iter::once(Action::Start(start)).chain(self.held.requests_to_resend());
        again.map(|action| SubscribeRequest { action: Some(action) }).collect()
    }
}

/// Converts a stream's final status to [`Heard::Ended`].
fn ended(status: &Status) -> Heard {
    let (code, reason) = match Refusal::from_status(status) {
        Ok(refusal) => (refusal.reason.name().to_owned(), refusal.message),
        Err(_) => (CONNECTION_LOST.to_owned(), status.message().to_owned()),
    };
    Heard::Ended { code, reason }
}

/// Maps transport errors to `Unavailable`, so that they are retried.
fn map_transport_error(status: &Status) -> Status {
    let broke = matches!(status.code(), Code::Unknown | Code::Internal | Code::Cancelled | Code::Unavailable);
    // A refusal's reason already says whether it is retryable.
    if broke && Refusal::from_status(status).is_err() { Status::unavailable(status.message()) } else { status.clone() }
}

impl fmt::Debug for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription")
            .field("following", &self.following)
            .field("credit", &self.held.credit)
            .field("inbox", &self.held.unread_count())
            .field("unanswered", &self.held.unanswered_count())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::reasons::Reason;

    #[test]
    fn ends_have_names() {
        let heard = |status: &Status| match ended(status) {
            Heard::Ended { code, reason } => (code, reason),
            other => panic!("{other:?}"),
        };
        let told = Refusal::new(Reason::Draining, "about to stop").to_status();
        assert_eq!(heard(&told), ("DRAINING".to_owned(), "about to stop".to_owned()));
        let broken = Status::unknown("transport error");
        assert_eq!(heard(&broken), (CONNECTION_LOST.to_owned(), "transport error".to_owned()));
    }

    #[test]
    fn only_transient_errors_are_retried() {
        let schedule = Schedule { attempts_max_count: u32::MAX, ..Schedule::default() };
        let refused = |reason| Refusal::new(reason, "no").to_status();
        let told = Refusal::new(Reason::Draining, "no").with_retry_after(Duration::from_millis(1_500)).to_status();
        let rows = [
            (refused(Reason::Draining), true),
            (refused(Reason::NoLeader), true),
            (refused(Reason::Overloaded), true),
            (refused(Reason::ResourceNotFound), false),
            (refused(Reason::AccessDenied), false),
            (refused(Reason::ValidationFailed), false),
            (Status::unknown("transport error"), true),
            (Status::internal("h2 protocol error"), true),
            (Status::unavailable("tcp connect error"), true),
            (Status::unimplemented("no such method"), false),
        ];
        for (status, passes) in rows {
            let wait = schedule.wait(1_000, Repeat::Freely, &map_transport_error(&status), 0);
            assert_eq!(wait.is_some(), passes, "{status:?}");
        }
        let wait = schedule.wait(1, Repeat::Freely, &map_transport_error(&told), 0);
        assert_eq!(wait, Some(Duration::from_millis(1_500)));
    }
}
