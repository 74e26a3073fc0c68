//! A received message that can acknowledge itself.

use std::fmt;
use std::ops::Deref;
use std::time::Duration;

use super::receipts::Receipts;
use crate::error::Error;
use crate::v1::QueueMessage;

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

    /// Keeps the message hidden for `timeout` from now, which is rounded up to seconds.
    ///
    /// # Errors
    /// Fails like [`Message::ack`], or if the time is over 12 hours.
    pub async fn extend(&self, timeout: Duration) -> Result<(), Error> {
        self.receipts.hide(&self.message.receipt_handle, whole_seconds(timeout)).await
    }
}

fn whole_seconds(time: Duration) -> u32 {
    u32::try_from(time.as_nanos().div_ceil(1_000_000_000)).unwrap_or(u32::MAX)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_rounded_up_and_never_wrap() {
        for (ms, seconds) in [(0, 0), (1, 1), (1_000, 1), (1_001, 2), (u64::MAX, u32::MAX)] {
            assert_eq!(whole_seconds(Duration::from_millis(ms)), seconds, "{ms}");
        }
    }
}
