//! A built-in durable queue.

use crate::arn::Arn;
use crate::fault::Fault;
use crate::limits::{
    QUEUE_LIMIT_BYTES, QUEUE_MESSAGES_LIMIT_COUNT, RECEIVES_LIMIT_COUNT, RETENTION_DEFAULT_SECONDS,
    RETENTION_LIMIT_SECONDS, RETENTION_MIN_SECONDS, VISIBILITY_DEFAULT_SECONDS, VISIBILITY_LIMIT_SECONDS,
};
use crate::name::QueueName;

/// A queue, with SQS's attributes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Queue {
    /// The name, unique in its account.
    pub name: QueueName,
    /// The visibility timeout in seconds, 0 to 43,200.
    pub visibility_s: u32,
    /// The message retention period in seconds, 60 to 1,209,600.
    pub retention_s: u32,
    /// Moves messages to a dead-letter queue after too many receives.
    pub redrive: Option<Redrive>,
    /// The maximum number of messages; zero for unlimited.
    pub max_messages: u64,
    /// The maximum total size of messages, in bytes; zero for unlimited.
    pub max_bytes: u64,
}

/// SQS's redrive policy
/// (<https://docs.aws.amazon.com/AWSSimpleQueueService/latest/SQSDeveloperGuide/sqs-dead-letter-queues.html>).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Redrive {
    /// The dead-letter queue.
    pub to: Arn,
    /// The number of receives after which a message is moved, 1 to 1,000.
    pub after: u32,
}

impl Queue {
    /// Creates a queue with SQS's defaults: a 30 s visibility timeout and 4 days of retention.
    #[must_use]
    pub const fn new(name: QueueName) -> Self {
        let (visibility_s, retention_s) = (VISIBILITY_DEFAULT_SECONDS, RETENTION_DEFAULT_SECONDS);
        Self { name, visibility_s, retention_s, redrive: None, max_messages: 0, max_bytes: 0 }
    }

    /// Validates the timeouts, size limits and redrive policy.
    ///
    /// # Errors
    /// Fails with [`Fault::Invalid`] if validation fails.
    pub fn check(&self) -> Result<(), Fault> {
        let seconds = |value: u32| u64::from(value);
        for (field, value, least, most) in [
            ("VisibilityTimeout", seconds(self.visibility_s), 0, seconds(VISIBILITY_LIMIT_SECONDS)),
            (
                "MessageRetentionPeriod",
                seconds(self.retention_s),
                seconds(RETENTION_MIN_SECONDS),
                seconds(RETENTION_LIMIT_SECONDS),
            ),
            ("MaxMessages", self.max_messages, 0, QUEUE_MESSAGES_LIMIT_COUNT),
            ("MaxBytes", self.max_bytes, 0, QUEUE_LIMIT_BYTES),
        ] {
            if !(least..=most).contains(&value) {
                return Err(Fault::invalid(field, format!("it must be {least} to {most}"), &value.to_string()));
            }
        }
        if let Some(Redrive { to, after }) = &self.redrive {
            if !(1..=RECEIVES_LIMIT_COUNT).contains(after) {
                let reason = format!("it must be 1 to {RECEIVES_LIMIT_COUNT}");
                return Err(Fault::invalid("RedrivePolicy.maxReceiveCount", reason, &after.to_string()));
            }
            if matches!(to.queue_name(), Ok(Some(name)) if name.is_fifo() != self.name.is_fifo()) {
                let reason = "Dead-letter queue must be same type of queue as the source: both FIFO, or neither.";
                return Err(Fault::invalid("RedrivePolicy.deadLetterTargetArn", reason, &to.to_string()));
            }
            if !matches!(to.queue_name(), Ok(Some(name)) if name != self.name) {
                let reason = "it must be another standard queue";
                return Err(Fault::invalid("RedrivePolicy.deadLetterTargetArn", reason, &to.to_string()));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queue_limits_are_enforced() {
        let queue = Queue::new(QueueName::parse("q").unwrap());
        assert_eq!(queue.check(), Ok(()));
        for (visibility_s, retention_s, good) in
            [(0, 60, true), (43_200, 1_209_600, true), (43_201, 60, false), (0, 59, false), (0, 1_209_601, false)]
        {
            let queue = Queue { visibility_s, retention_s, ..queue.clone() };
            assert_eq!(queue.check().is_ok(), good, "{queue:?}");
        }
        for (max_messages, max_bytes, good) in [
            (1, 1, true),
            (QUEUE_MESSAGES_LIMIT_COUNT, QUEUE_LIMIT_BYTES, true),
            (QUEUE_MESSAGES_LIMIT_COUNT + 1, 0, false),
            (0, QUEUE_LIMIT_BYTES + 1, false),
        ] {
            let queue = Queue { max_messages, max_bytes, ..queue.clone() };
            assert_eq!(queue.check().is_ok(), good, "{queue:?}");
        }
        for (resource, after, good) in [
            ("sqs:us-east-1:000000000000:d", 1, true),
            ("sqs:us-east-1:000000000000:d", 1_000, true),
            ("sqs:us-east-1:000000000000:d", 0, false),
            ("sqs:us-east-1:000000000000:d", 1_001, false),
            ("sqs:us-east-1:000000000000:q", 5, false),
            ("events:us-east-1:000000000000:event-bus/b", 5, false),
        ] {
            let to = Arn::parse("Arn", &format!("arn:aws:{resource}")).unwrap();
            let queue = Queue { redrive: Some(Redrive { to, after }), ..queue.clone() };
            assert_eq!(queue.check().is_ok(), good, "{queue:?}");
        }
    }
}
