//! A received message that can acknowledge itself.

use std::fmt;
use std::ops::Deref;
use std::time::Duration;

use super::receipts::Receipts;
use crate::client::failure::{Failure, whole_seconds};
use crate::error::Error;
use crate::v1::{FailMessageResponse, QueueMessage};

/// A message with the fields of [`QueueMessage`]. Unless it is acknowledged, it comes again. Its methods wait for their
/// result, and also work in another task or after the subscription is closed.
#[derive(Clone)]
pub struct Message {
    pub(super) message: QueueMessage,
    pub(super) receipts: Receipts,
}

impl Message {
    /// Deletes the message.
    ///
    /// # Errors
    /// Fails with [`Error::Refused`] if the message has been received again since, or if transient errors last for 30
    /// seconds.
    pub async fn ack(&self) -> Result<(), Error> {
        self.receipts.delete(self.message.receipt_handle.clone()).await
    }

    /// Returns the message to the queue, to come again after `delay`, which is rounded up to seconds.
    ///
    /// # Errors
    /// Fails like [`Message::extend`].
    pub async fn nack(&self, delay: Duration) -> Result<(), Error> {
        self.extend(delay).await
    }

    /// Reports that the message could not be processed. The response's warnings say what was not done as asked: the
    /// queue may lack a dead-letter queue, and releases up to 0.4.0 only apply the delay.
    ///
    /// If the message is kept hidden, first call [`KeepHidden::stop`](super::KeepHidden::stop).
    ///
    /// # Errors
    /// Fails like [`Message::ack`].
    pub async fn fail(&self, failure: Failure) -> Result<FailMessageResponse, Error> {
        Box::pin(self.receipts.fail(&self.message.receipt_handle, failure)).await
    }

    /// Like [`Message::fail`] with [`Failure::retry_after`].
    ///
    /// # Errors
    /// Fails like [`Message::ack`].
    pub async fn retry_after(&self, delay: Duration, reason: &str) -> Result<FailMessageResponse, Error> {
        self.fail(Failure::retry_after(delay, reason)).await
    }

    /// Like [`Message::fail`] with [`Failure::give_up`].
    ///
    /// # Errors
    /// Fails like [`Message::ack`].
    pub async fn give_up(&self, reason: &str) -> Result<FailMessageResponse, Error> {
        self.fail(Failure::give_up(reason)).await
    }

    /// Keeps the message hidden for `timeout` from now, which is rounded up to seconds.
    ///
    /// # Errors
    /// Fails like [`Message::ack`], or if the time is over 12 hours.
    pub async fn extend(&self, timeout: Duration) -> Result<(), Error> {
        self.receipts.hide(&self.message.receipt_handle, whole_seconds(timeout)).await
    }
}

impl Deref for Message {
    type Target = QueueMessage;

    fn deref(&self) -> &QueueMessage {
        &self.message
    }
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.message, f)
    }
}
