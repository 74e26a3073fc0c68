//! Runs a handler for each message of a queue.
//!
//! In: a session or a pool of nodes, a queue name, a handler, and a future that asks for the shutdown.
//! Out: the deletion of each message whose handler succeeded, a report of each failure, and a summary.
//! Never: takes a message without a free handler, or deletes one whose handler has not succeeded.

use std::any::type_name;
use std::convert::identity;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::client::Session;
use crate::client::endpoints::Endpoints;
use crate::client::failure::{Backoff, Failure};
use crate::client::subscription::{Following, Heard, Nodes, Receipts, Subscription};
use crate::error::Error;
use crate::limits::{DRAIN_DEFAULT_S, EXTENSION_DEFAULT_S};
use crate::reasons::Reason;
use crate::v1::{QueueMessage, SubscriptionState};

/// The options of a consumer. Write `..Default::default()`, since releases add fields.
#[derive(Debug, Clone)]
pub struct ConsumeOptions {
    /// How many handlers run at once, 1 to 1,000. The default is 1.
    pub concurrency: u32,
    /// How long a message is hidden at first, in seconds; `None` uses the queue's setting.
    pub visibility_timeout: Option<u32>,
    /// How long a message is extended while its handler runs. The default is an hour.
    pub max_extension: Duration,
    /// How long running handlers may take after the shutdown began. The default is 30 seconds.
    pub drain_timeout: Duration,
    /// Ends after this many messages were handled.
    pub max_messages: Option<u64>,
    /// Gets a sentence for each problem that the consumer survives, if it has room.
    pub warnings: Option<mpsc::Sender<String>>,
    /// When a message comes again after an ordinary failure. With `None`, that is when its visibility timeout ends.
    pub backoff: Option<Backoff>,
}

impl Default for ConsumeOptions {
    fn default() -> Self {
        Self {
            concurrency: 1,
            visibility_timeout: None,
            max_extension: Duration::from_secs(EXTENSION_DEFAULT_S),
            drain_timeout: Duration::from_secs(DRAIN_DEFAULT_S),
            max_messages: None,
            warnings: None,
            backoff: None,
        }
    }
}

impl ConsumeOptions {
    fn warn(&self, text: String) {
        if let Some(warnings) = &self.warnings {
            let _ = warnings.try_send(text);
        }
    }
}

/// What became of the messages of a consumer. All but the deleted ones may be received again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ConsumeSummary {
    /// The handler succeeded, and the message was deleted.
    pub deleted_count: u64,
    /// The handler failed.
    pub failed_count: u64,
    /// The handler succeeded, but the deletion was not confirmed.
    pub undeleted_count: u64,
    /// The handler or the deletion was cancelled at the end of the drain timeout.
    pub abandoned_count: u64,
}

enum Handled {
    Deleted,
    Failed,
    Undeleted,
}

impl ConsumeSummary {
    const fn add(&mut self, handled: Handled) {
        match handled {
            Handled::Deleted => self.deleted_count += 1,
            Handled::Failed => self.failed_count += 1,
            Handled::Undeleted => self.undeleted_count += 1,
        }
    }
}

impl Endpoints {
    /// Runs `handler` for each message until `shutdown` completes, and then waits for the running handlers.
    ///
    /// A message stays hidden while its handler runs, and is deleted when that returns `Ok`. After an `Err`, which the
    /// handler should log, it comes again after the backoff, or else when its timeout ends. Handlers share the caller's
    /// task, so move blocking work to a thread.
    ///
    /// The message keeps only the type of the error. [`Endpoints::consume_reporting`] also records its text, and is the
    /// method that acts on a [`Failure`].
    ///
    /// # Errors
    /// Fails like [`Endpoints::subscribe`] and [`Subscription::next`], after waiting for the running handlers.
    pub async fn consume<W: Future<Output = Result<(), E>>, E>(
        &self,
        queue: &str,
        options: ConsumeOptions,
        handler: impl FnMut(QueueMessage) -> W,
        shutdown: impl Future<Output = ()>,
    ) -> Result<ConsumeSummary, Error> {
        Box::pin(consume(Nodes::pool(self), queue, &options, handler, of_type::<E>, shutdown)).await
    }

    /// Like [`Endpoints::consume`], but the message keeps the handler's error, and the handler can say what happens
    /// next. Use `?` for an ordinary failure, or return [`Failure::retry_after`] or [`Failure::give_up`].
    ///
    /// # Errors
    /// Fails like [`Endpoints::consume`].
    pub async fn consume_reporting<W: Future<Output = Result<(), Failure>>>(
        &self,
        queue: &str,
        options: ConsumeOptions,
        handler: impl FnMut(QueueMessage) -> W,
        shutdown: impl Future<Output = ()>,
    ) -> Result<ConsumeSummary, Error> {
        Box::pin(consume(Nodes::pool(self), queue, &options, handler, identity, shutdown)).await
    }
}

impl Session {
    /// Like [`Endpoints::consume`], but stays on this node.
    ///
    /// # Errors
    /// Fails like [`Endpoints::consume`].
    pub async fn consume<W: Future<Output = Result<(), E>>, E>(
        &self,
        queue: &str,
        options: ConsumeOptions,
        handler: impl FnMut(QueueMessage) -> W,
        shutdown: impl Future<Output = ()>,
    ) -> Result<ConsumeSummary, Error> {
        Box::pin(consume(Nodes::One(self.clone()), queue, &options, handler, of_type::<E>, shutdown)).await
    }

    /// Like [`Endpoints::consume_reporting`], but stays on this node.
    ///
    /// # Errors
    /// Fails like [`Endpoints::consume`].
    pub async fn consume_reporting<W: Future<Output = Result<(), Failure>>>(
        &self,
        queue: &str,
        options: ConsumeOptions,
        handler: impl FnMut(QueueMessage) -> W,
        shutdown: impl Future<Output = ()>,
    ) -> Result<ConsumeSummary, Error> {
        Box::pin(consume(Nodes::One(self.clone()), queue, &options, handler, identity, shutdown)).await
    }
}

/// All that is known about an error that need not implement any trait.
fn of_type<E>(_: E) -> Failure {
    Failure::new(format_args!("an error of type `{}`; use `consume_reporting` to record its text", type_name::<E>()))
}

/// Reports the failures of one consumer. Nothing that goes wrong here stops it.
struct Reporter<'a> {
    receipts: &'a Receipts,
    options: &'a ConsumeOptions,
    has_warned_of_old_server: AtomicBool,
}

impl Reporter<'_> {
    async fn report(&self, id: &str, handle: &str, receive_count: u32, failure: Failure) {
        let backoff = self.options.backoff.map(|backoff| backoff.delay(receive_count, self.receipts.random()));
        let warnings = match self.receipts.fail(handle, failure.or_after(backoff)).await {
            Ok(response) => response.warnings,
            Err(error) => return self.options.warn(format!("cannot report the failure of message `{id}`: {error}")),
        };
        for warning in warnings {
            if warning.warning_code != Reason::OperationUnknown.name() {
                self.options.warn(format!("message `{id}`: {}", warning.warning_message));
            } else if !self.has_warned_of_old_server.swap(true, Ordering::Relaxed) {
                self.options.warn(warning.warning_message);
            }
        }
    }
}

async fn consume<W: Future<Output = Result<(), E>>, E>(
    nodes: Nodes,
    queue: &str,
    options: &ConsumeOptions,
    mut handler: impl FnMut(QueueMessage) -> W,
    to_failure: fn(E) -> Failure,
    shutdown: impl Future<Output = ()>,
) -> Result<ConsumeSummary, Error> {
    let ConsumeOptions { concurrency, visibility_timeout, .. } = *options;
    let following = Following { queue_name: queue.to_owned(), credits: concurrency, visibility_timeout };
    let (mut shutdown, mut summary) = (pin!(shutdown), ConsumeSummary::default());
    let mut subscription = tokio::select! {
        biased;
        () = &mut shutdown => return Ok(summary),
        opened = Subscription::open(nodes, following, u64::MAX) => opened?,
    };
    let (receipts, mut left) = (&subscription.receipts(), options.max_messages.unwrap_or(u64::MAX));
    let reporter = &Reporter { receipts, options, has_warned_of_old_server: AtomicBool::new(false) };
    subscription.at_most(left);
    let (mut running, mut result) = (FuturesUnordered::new(), Ok(()));
    while result.is_ok() && (left > 0 || !running.is_empty()) {
        // With a concurrency of 0, the server's refusal must still be read.
        let free = concurrency.max(1).saturating_sub(u32::try_from(running.len()).unwrap_or(u32::MAX));
        let heard = tokio::select! {
            biased;
            () = &mut shutdown => break,
            Some(handled) = running.next() => {
                summary.add(handled);
                continue;
            }
            heard = subscription.next_of(free), if free > 0 && left > 0 => heard,
        };
        match heard {
            Ok(Heard::Message(message)) => {
                left -= 1;
                let hidden = subscription.keep_hidden_for(&message, options.max_extension, options.warnings.clone());
                let (id, handle) = (message.message_id.clone(), message.receipt_handle.clone());
                let receive_count = message.receive_count;
                let work = handler(*message);
                running.push(async move {
                    // The handler's error need not be `Send`, so it must be gone before the next `await`.
                    let failure = work.await.err().map(to_failure);
                    if let Some(failure) = failure {
                        hidden.stop().await;
                        Box::pin(reporter.report(&id, &handle, receive_count, failure)).await;
                        return Handled::Failed;
                    }
                    let Err(error) = receipts.delete(handle).await else { return Handled::Deleted };
                    options.warn(format!("message `{id}` was handled, but may be received again: {error}"));
                    Handled::Undeleted
                });
            }
            Ok(Heard::Ended { code, reason }) => options.warn(format!("{code}: {reason}; reconnecting")),
            Ok(Heard::State { state: SubscriptionState::KeyUnavailable | SubscriptionState::NoLeader, reason }) => {
                options.warn(reason)
            }
            Ok(Heard::State { .. } | Heard::Settled(_)) => {}
            Err(error) => result = Err(error),
        }
    }
    let drain = async {
        while let Some(handled) = running.next().await {
            summary.add(handled);
        }
    };
    let _ = tokio::join!(subscription.close(), timeout(options.drain_timeout, drain));
    result.map(|()| ConsumeSummary { abandoned_count: running.len() as u64, ..summary })
}
