//! The sizes and times of a Kafka source.

use std::time::Duration;

/// The partitions of a topic. Replies about all of them must fit the connection's limit.
pub(super) const TOPIC_LIMIT_PARTITIONS: usize = 20_000;
/// One batch as the broker stores it. Kafka's default for `max.message.bytes` is 1 MiB.
pub(super) const STORED_BATCH_LIMIT_BYTES: usize = 16 * 1_024 * 1_024;
/// The records of one batch, unpacked.
pub(super) const BATCH_LIMIT_BYTES: usize = 32 * 1_024 * 1_024;
/// The key and the headers of one record. Their JSON form is up to six times as large.
pub(super) const KEY_AND_HEADERS_LIMIT_BYTES: usize = 256 * 1_024;

/// What one request asks for. A broker sends more only if the first batch is larger.
pub(super) const REQUEST_BYTES: usize = 4 * 1_024 * 1_024;
/// How much of a reply is read: the largest batch, and the entries of all partitions.
pub(super) const REPLY_LIMIT_BYTES: usize = STORED_BATCH_LIMIT_BYTES + 1_024 * 1_024;
/// All replies over 1 MiB that are being read or wait to be unpacked.
pub(super) const REPLIES_LIMIT_BYTES: usize = 3 * REPLY_LIMIT_BYTES;
/// The unpacked records that the pipe has not fetched yet. One batch may exceed it.
pub(super) const BUFFER_LIMIT_BYTES: usize = 32 * 1_024 * 1_024;
/// The least and the most that one partition reads ahead.
pub(super) const SHARE_BYTES: (usize, usize) = (16 * 1_024, 1_024 * 1_024);

/// The open requests to one leader.
pub(super) const LEADER_LIMIT_REQUESTS: usize = 4;
/// The open requests to all leaders, and the idle connections.
pub(super) const OPEN_LIMIT_REQUESTS: usize = 128;

/// How long a leader may hold a request until a record arrives.
pub(super) const LONG_WAIT: Duration = Duration::from_secs(2);
/// The same, if the request takes a leader's last place or must soon show that a failure is over.
pub(super) const SHORT_WAIT: Duration = Duration::from_millis(20);
/// The pause after a reply that came early and brought nothing.
pub(super) const EMPTY_REPLY_PAUSE: Duration = Duration::from_millis(10);
/// The longest pause that a broker can ask for.
pub(super) const THROTTLE_LIMIT_MS: u64 = 30_000;
/// The pause before a failed request is repeated.
pub(super) const RETRY_MS: u64 = 250;
/// How long a partition may fail before the source does, while others work. Kafka elects a new leader sooner.
pub(super) const PARTITION_PATIENCE_MS: u64 = 30_000;
/// The same, while no leader answers. It is longer than `LONG_WAIT`, after which an idle leader answers.
pub(super) const TOPIC_PATIENCE_MS: u64 = 5_000;
/// How long a partition may fail before the status names it.
pub(super) const USUAL_FAILURE_MS: u64 = 3_000;
/// The same for an open transaction. It is the default of Kafka's `transaction.timeout.ms`.
pub(super) const USUAL_TRANSACTION_MS: u64 = 60_000;
/// How long a paused partition keeps its records in a full buffer.
pub(super) const PAUSED_KEEP_MS: u64 = 1_000;
/// How long one leader may delay a count of the backlog, or the start.
pub(super) const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the source looks for new partitions and leaders.
pub(super) const METADATA_INTERVAL: Duration = Duration::from_secs(10);
/// How often offsets are committed even if they have not changed.
pub(super) const COMMIT_RENEW_INTERVAL: Duration = Duration::from_mins(10);
