//! A queue subscription with credit-based flow control and automatic reconnection.
//!
//! In: a session or a pool of nodes, a queue name and a credit limit; acks, nacks and extends.
//! Out: messages, receipt results, state changes and disconnect reasons.
//! Never: buffers messages without a limit, or loses an ack when a stream ends.
//!
//! A background task keeps buffered messages hidden, so that each is handed out with at least 90 % of its visibility
//! timeout left. They return to the queue when the subscription is [closed](Subscription::close) or dropped, and when
//! nothing is read for two timeouts. This needs `sqs:ChangeMessageVisibility`. Without it, messages that have used half
//! their timeout are dropped, and prefetching stops.
//!
//! Buffered messages are limited by the credit plus ten, and unconfirmed requests by a fixed limit. The result of each
//! ack, nack and extend stays queued until read. For a worker, [`consumer`](super::consumer) is simpler.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinHandle;
use tonic::{Code, Status};

use crate::client::endpoints::Endpoints;
use crate::client::{Session, runtime};
use crate::error::Error;
use crate::limits::EXTENSION_DEFAULT_S;
use crate::status::Refusal;
use crate::v1::subscribe_request::Action;
use crate::v1::{QueueMessage, SettledReceipt, SubscribeAck, SubscribeExtend, SubscribeNack, SubscriptionState};

mod buffer;
mod credit;
mod message;
mod nodes;
mod receipts;
mod task;

use buffer::SubscriptionBuffer;
pub use message::Message;
pub(super) use nodes::Nodes;
pub(super) use receipts::Receipts;
use task::Shared;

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
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

/// Keeps a message hidden until it is dropped.
#[derive(Debug)]
#[must_use = "the message is extended only while this exists"]
pub struct KeepHidden {
    task: JoinHandle<()>,
    /// Locked while an extension is in progress.
    extending: Arc<Mutex<()>>,
}

impl KeepHidden {
    /// Stops, and waits for an extension that is in progress, which could otherwise overwrite a delay that is set next.
    pub async fn stop(mut self) {
        let _idle = self.extending.lock().await;
        self.task.abort();
        let _ = (&mut self.task).await;
    }
}

impl Drop for KeepHidden {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.shared.close();
        self.shared.dropped.notify_one();
    }
}

impl Session {
    /// Subscribes to a queue. The subscription stays on this node, and waits while the node is down.
    ///
    /// # Errors
    /// Fails like [`Session::call`]. An invalid queue or credit limit is reported by [`Subscription::next`].
    pub async fn subscribe(&self, following: Following) -> Result<Subscription, Error> {
        Subscription::open(Nodes::One(self.clone()), following, 0).await
    }
}

impl Endpoints {
    /// Subscribes to a queue. When its node fails or is silent for six seconds, the subscription continues on another.
    ///
    /// # Errors
    /// Fails like [`Endpoints::call`]. An invalid queue or credit limit is reported by [`Subscription::next`].
    pub async fn subscribe(&self, following: Following) -> Result<Subscription, Error> {
        Subscription::open(Nodes::pool(self), following, 0).await
    }
}

impl Subscription {
    /// The first `on_demand_count` messages are not prefetched.
    pub(super) async fn open(nodes: Nodes, following: Following, on_demand_count: u64) -> Result<Self, Error> {
        let receipts = Receipts { nodes, queue_name: following.queue_name.clone() };
        let mut held = SubscriptionBuffer::new(following);
        held.on_demand_count = on_demand_count;
        let stream = receipts.nodes.open(held.start_stream()).await?;
        let shared = Arc::new(Shared::new(held, receipts));
        Ok(Self { task: runtime::spawn(Box::pin(Arc::clone(&shared).run(stream))), shared })
    }

    /// Limits the subscription to `count` more messages; after that, [`Subscription::next`] returns only other items.
    /// To limit the total, call this before taking the first message, and start with at most `count` credits.
    pub fn at_most(&mut self, count: u64) {
        self.shared.held().credit.at_most(count);
    }

    /// Waits for the next item. After a transient error, reconnects with backoff indefinitely; add a timeout to bound
    /// the wait. This method is cancel-safe.
    ///
    /// # Errors
    /// Fails with [`Error::Refused`] on a permanent error, such as a deleted queue, denied access or an invalid
    /// request.
    pub async fn next(&mut self) -> Result<Heard, Error> {
        self.next_of(1).await
    }

    /// Like [`Subscription::next`], for a caller that can use `demand` messages now.
    pub(super) async fn next_of(&self, demand: u32) -> Result<Heard, Error> {
        self.wait_for(|held| held.next(demand, self.shared.time.ms())).await
    }

    /// Waits for the results of the oldest ack, nack or extend that has not been reported. Messages stay buffered.
    ///
    /// # Errors
    /// Fails like [`Subscription::next`].
    pub async fn settled(&mut self) -> Result<Vec<SettledReceipt>, Error> {
        self.wait_for(SubscriptionBuffer::next_settled).await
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

    /// Like [`Subscription::message`], but the message can acknowledge itself. This method is cancel-safe.
    ///
    /// # Errors
    /// Fails like [`Subscription::next`].
    pub async fn receive(&mut self) -> Result<Message, Error> {
        let message = self.message().await?;
        Ok(Message { message, receipts: self.receipts() })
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

    /// Extends a message that was just received in the background, for up to an hour.
    pub fn keep_hidden(&self, message: &QueueMessage) -> KeepHidden {
        self.keep_hidden_for(message, Duration::from_secs(EXTENSION_DEFAULT_S), None)
    }

    pub(super) fn keep_hidden_for(
        &self,
        message: &QueueMessage,
        limit: Duration,
        warnings: Option<mpsc::Sender<String>>,
    ) -> KeepHidden {
        let (shared, id, handle) =
            (Arc::clone(&self.shared), message.message_id.clone(), message.receipt_handle.clone());
        let timeout_s = shared.held().following.visibility_timeout;
        let extending = Arc::new(Mutex::new(()));
        let lock = Arc::clone(&extending);
        let task = runtime::spawn(Box::pin(async move {
            if timeout_s == Some(0) || limit.is_zero() {
                return;
            }
            let why = shared.receipts.keep_hidden(&handle, timeout_s, limit, &lock).await;
            if let Some(warnings) = warnings {
                let _ = warnings.try_send(format!("message `{id}` is no longer kept hidden: {why}"));
            }
        }));
        KeepHidden { task, extending }
    }

    pub(super) fn receipts(&self) -> Receipts {
        self.shared.receipts.clone()
    }

    /// Waits for pending results, and returns the unread messages to the queue. Their receives do not count. Returns
    /// the other unread items.
    ///
    /// # Errors
    /// Fails like [`Subscription::next`] if an ack, nack or extend was left without a result.
    pub async fn close(mut self) -> Result<Vec<Heard>, Error> {
        self.shared.close();
        let _ = (&mut self.task).await;
        self.shared.held().take_unread()
    }

    /// Queues a request. It waits only while too many are unconfirmed.
    async fn send(&self, action: Action) -> Result<(), Error> {
        self.wait_for(|held| held.request(&action)).await
    }

    async fn wait_for<T>(&self, attempt: impl Fn(&mut SubscriptionBuffer) -> Option<T>) -> Result<T, Error> {
        loop {
            let found = {
                let mut held = self.shared.held();
                attempt(&mut held).map(Ok).or_else(|| held.failure.take().map(Err))
            };
            self.shared.wake_stream.notify_one();
            match found {
                Some(result) => return result,
                None => self.shared.wake_caller.notified().await,
            }
        }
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
        f.debug_struct("Subscription").field("following", &self.shared.held().following).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::retry::{Repeat, Schedule};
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
