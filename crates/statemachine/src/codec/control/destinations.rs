//! Wire format of the commands for API destinations and queues.

use prost::Message;

use super::Pair;

/// A new API destination.
#[derive(Clone, PartialEq, Message)]
pub struct Destination {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Free text.
    #[prost(string, tag = "2")]
    pub description: String,
    /// Name of its connection.
    #[prost(string, tag = "3")]
    pub connection: String,
    /// The endpoint URL.
    #[prost(string, tag = "4")]
    pub endpoint: String,
    /// For example `POST`.
    #[prost(string, tag = "5")]
    pub method: String,
    /// Maximum calls per second.
    #[prost(uint32, tag = "6")]
    pub rate_per_second: u32,
}

/// Updates an API destination. Absent fields are left unchanged.
#[derive(Clone, PartialEq, Message)]
pub struct UpdateDestination {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Free text.
    #[prost(string, optional, tag = "2")]
    pub description: Option<String>,
    /// Name of its connection.
    #[prost(string, optional, tag = "3")]
    pub connection: Option<String>,
    /// The endpoint URL.
    #[prost(string, optional, tag = "4")]
    pub endpoint: Option<String>,
    /// For example `POST`.
    #[prost(string, optional, tag = "5")]
    pub method: Option<String>,
    /// Maximum calls per second.
    #[prost(uint32, optional, tag = "6")]
    pub rate_per_second: Option<u32>,
}

/// Creates a queue. If one exists with the same name and settings, the reply has its uid.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Queue {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The visibility timeout in milliseconds.
    #[prost(uint64, tag = "2")]
    pub visibility_ms: u64,
    /// The retention period in milliseconds.
    #[prost(uint64, tag = "3")]
    pub retention_ms: u64,
    /// ARN of the queue for messages that were received too often, or empty.
    #[prost(string, tag = "4")]
    pub redrive_to: String,
    /// The number of receives after which a message is moved to that queue.
    #[prost(uint32, tag = "5")]
    pub redrive_after: u32,
    /// Maximum number of messages, or zero for no limit. Since feature level 1.
    #[prost(uint64, tag = "20")]
    pub max_messages: u64,
    /// Maximum total message bytes, or zero for no limit. Since feature level 1.
    #[prost(uint64, tag = "21")]
    pub max_bytes: u64,
    /// How long new messages stay hidden. Since feature level 1.
    #[prost(uint32, tag = "22")]
    pub delay_s: u32,
    /// The default wait of a receive. Since feature level 1.
    #[prost(uint32, tag = "23")]
    pub receive_wait_s: u32,
    /// The largest message that can be sent directly; zero for the default. Since feature level 1.
    #[prost(uint32, tag = "24")]
    pub max_message_bytes: u32,
    /// Tags, sorted by key. Since feature level 1.
    #[prost(message, repeated, tag = "25")]
    pub tags: Vec<Pair>,
    /// Which queues may use it as their dead-letter queue. This and all later fields need feature level 2.
    #[prost(message, optional, tag = "26")]
    pub redrive_allow: Option<RedriveAllow>,
    /// SQS's `KmsDataKeyReusePeriodSeconds`, or zero. It is only reported.
    #[prost(uint32, tag = "27")]
    pub key_reuse_s: u32,
    /// Whether `SqsManagedSseEnabled` was set to false. It is only reported.
    #[prost(bool, tag = "28")]
    pub hides_managed_sse: bool,
    /// Whether a FIFO queue derives deduplication ids from bodies. Since feature level 3.
    #[prost(bool, tag = "29")]
    pub deduplicates_content: bool,
    /// Whether those ids need only be new within their message group. Since feature level 3.
    #[prost(bool, tag = "30")]
    pub deduplicates_per_group: bool,
    /// Whether `FifoThroughputLimit` is `perMessageGroupId`. It is only reported. Since feature level 3.
    #[prost(bool, tag = "31")]
    pub has_limit_per_group: bool,
}

/// SQS's redrive allow policy.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RedriveAllow {
    /// `allowAll`, `denyAll` or `byQueue`.
    #[prost(string, tag = "1")]
    pub permission: String,
    /// The ARNs that `byQueue` allows.
    #[prost(string, repeated, tag = "2")]
    pub sources: Vec<String>,
}

impl RedriveAllow {
    /// Whether the queue with this ARN may use the dead-letter queue.
    #[must_use]
    pub fn allows(&self, source: &str) -> bool {
        self.permission == "allowAll" || self.sources.iter().any(|arn| arn == source)
    }
}

/// Updates a queue. Absent fields are left unchanged. Since feature level 1.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UpdateQueue {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The visibility timeout in milliseconds.
    #[prost(uint64, optional, tag = "2")]
    pub visibility_ms: Option<u64>,
    /// The retention period in milliseconds.
    #[prost(uint64, optional, tag = "3")]
    pub retention_ms: Option<u64>,
    /// Maximum number of messages, or zero for no limit.
    #[prost(uint64, optional, tag = "4")]
    pub max_messages: Option<u64>,
    /// Maximum total message bytes, or zero for no limit.
    #[prost(uint64, optional, tag = "5")]
    pub max_bytes: Option<u64>,
    /// How long new messages stay hidden.
    #[prost(uint32, optional, tag = "6")]
    pub delay_s: Option<u32>,
    /// The default wait of a receive.
    #[prost(uint32, optional, tag = "7")]
    pub receive_wait_s: Option<u32>,
    /// The largest message that can be sent directly; zero for the default.
    #[prost(uint32, optional, tag = "8")]
    pub max_message_bytes: Option<u32>,
    /// ARN of the dead-letter queue; empty removes the redrive policy.
    #[prost(string, optional, tag = "9")]
    pub redrive_to: Option<String>,
    /// The receive limit that goes with `redrive_to`.
    #[prost(uint32, tag = "10")]
    pub redrive_after: u32,
    /// Tags to add or replace.
    #[prost(message, repeated, tag = "11")]
    pub set_tags: Vec<Pair>,
    /// Keys of tags to remove.
    #[prost(string, repeated, tag = "12")]
    pub remove_tags: Vec<String>,
    /// The redrive allow policy; an empty one removes it. This and all later fields need feature level 2.
    #[prost(message, optional, tag = "13")]
    pub redrive_allow: Option<RedriveAllow>,
    /// See [`Queue::key_reuse_s`].
    #[prost(uint32, optional, tag = "14")]
    pub key_reuse_s: Option<u32>,
    /// See [`Queue::hides_managed_sse`].
    #[prost(bool, optional, tag = "15")]
    pub hides_managed_sse: Option<bool>,
    /// Whether a FIFO queue derives deduplication ids from bodies. Since feature level 3.
    #[prost(bool, optional, tag = "16")]
    pub deduplicates_content: Option<bool>,
    /// Whether those ids need only be new within their message group. Since feature level 3.
    #[prost(bool, optional, tag = "17")]
    pub deduplicates_per_group: Option<bool>,
    /// Whether `FifoThroughputLimit` is `perMessageGroupId`. It is only reported. Since feature level 3.
    #[prost(bool, optional, tag = "18")]
    pub has_limit_per_group: Option<bool>,
}

impl Queue {
    /// Whether the queue has a message or byte limit.
    #[must_use]
    pub const fn has_limit(&self) -> bool {
        self.max_messages > 0 || self.max_bytes > 0
    }
}
