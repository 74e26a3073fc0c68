//! Says what is wrong with a topic, a group or a record, and what to do about it.

use bascule_targets::source::{RECORD_LIMIT_BYTES, SourceError};
use kafka_protocol::ResponseError as Error;

use super::limits::{BATCH_LIMIT_BYTES, KEY_AND_HEADERS_LIMIT_BYTES, STORED_BATCH_LIMIT_BYTES};
use super::record::Origin;

/// Why a batch or a record cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Damage {
    Checksum,
    Malformed,
    /// The broker found the damage itself.
    AtBroker,
    OldFormat,
    UnknownCompression,
    StoredTooLarge,
    UnpackedTooLarge,
    ValueTooLarge,
    KeyAndHeadersTooLarge,
}

/// `after` is the first offset behind the damage, if that is known.
pub(super) fn unreadable(origin: &Origin, partition: usize, damage: Damage, after: Option<i64>) -> String {
    let why = match damage {
        Damage::Checksum => "its batch does not match its checksum. Check the broker's disk".to_owned(),
        Damage::Malformed => "its batch is malformed. Check the producer and the broker's disk".to_owned(),
        Damage::AtBroker => "the broker says that its batch is damaged. See the broker's log".to_owned(),
        Damage::OldFormat => "it is not in the record format of Kafka 0.11 and later".to_owned(),
        Damage::UnknownCompression => "its batch is not compressed with gzip, snappy, lz4 or zstd".to_owned(),
        Damage::StoredTooLarge => {
            format!("its batch exceeds {STORED_BATCH_LIMIT_BYTES} bytes. Lower the topic's `max.message.bytes`")
        }
        Damage::UnpackedTooLarge => {
            format!("its batch unpacks to more than {BATCH_LIMIT_BYTES} bytes. Lower the producer's `batch.size`")
        }
        Damage::ValueTooLarge => format!("its value exceeds {RECORD_LIMIT_BYTES} bytes"),
        Damage::KeyAndHeadersTooLarge => format!("its key and headers exceed {KEY_AND_HEADERS_LIMIT_BYTES} bytes"),
    };
    let to = after.map_or("--shift-by 1".to_owned(), |after| format!("--to-offset {after}"));
    format!("{why}. To skip it, {}", reset(origin, partition, &to))
}

fn reset(Origin { topic, group, server, .. }: &Origin, partition: usize, to: &str) -> String {
    format!(
        "stop the pipe, run `kafka-consumer-groups.sh --bootstrap-server {server} --group {group} \
         --topic {topic}:{partition} --reset-offsets {to} --execute`, and start the pipe"
    )
}

/// What the error code of one partition means for the source.
pub(super) enum Verdict {
    /// It may pass, or another leader may answer.
    Retry(SourceError),
    /// The source must be opened again, if that helps at all.
    Stop(SourceError),
    Damaged,
}

pub(super) fn of_partition(code: i16, origin: &Origin, partition: usize, offset: i64) -> Verdict {
    let topic = &origin.topic;
    match Error::try_from_code(code) {
        Some(Error::OffsetOutOfRange) => Verdict::Stop(loss(origin, partition, offset)),
        Some(Error::CorruptMessage) => Verdict::Damaged,
        // A topic that is created again has other offsets, so the group must be asked again.
        Some(Error::UnknownTopicOrPartition | Error::TopicAuthorizationFailed) => Verdict::Stop(of_topic(code, topic)),
        _ => Verdict::Retry(of_topic(code, topic)),
    }
}

pub(super) fn loss(origin: &Origin, partition: usize, offset: i64) -> SourceError {
    SourceError(format!(
        "records may be lost: partition {partition} of Kafka topic `{}` does not have offset {offset}, which the pipe \
         must read next. Kafka has deleted records before the pipe read them, or the partition was truncated. To \
         accept the loss, {}",
        origin.topic,
        reset(origin, partition, "--to-earliest")
    ))
}

pub(super) fn of_topic(code: i16, topic: &str) -> SourceError {
    let why = match Error::try_from_code(code) {
        Some(Error::UnknownTopicOrPartition) => "the topic does not exist. Create it",
        Some(Error::TopicAuthorizationFailed) => "access is denied. Allow the connection's user to read the topic",
        Some(Error::LeaderNotAvailable | Error::NotLeaderOrFollower | Error::OffsetNotAvailable) => {
            "the leader of a partition is changing. If this lasts, check the brokers"
        }
        _ => "see the broker's log",
    };
    answered(code, &format!("topic `{topic}`"), why)
}

pub(super) fn of_group(code: i16, group: &str, topic: &str) -> SourceError {
    let why = match Error::try_from_code(code) {
        Some(Error::UnknownTopicOrPartition | Error::TopicAuthorizationFailed) => return of_topic(code, topic),
        Some(Error::GroupAuthorizationFailed) => "access is denied. Allow the connection's user to read the group",
        Some(Error::UnknownMemberId | Error::IllegalGeneration | Error::RebalanceInProgress) => {
            "other consumers use this group. Stop them, or create the pipe with a group of its own"
        }
        _ if may_pass(code) => "the group has no working coordinator. Check the brokers and `__consumer_offsets`",
        _ => "see the broker's log",
    };
    answered(code, &format!("consumer group `{group}`"), why)
}

/// Whether the group's coordinator, or the next one, may soon answer without this error.
pub(super) fn may_pass(code: i16) -> bool {
    use Error::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator, RequestTimedOut};
    matches!(
        Error::try_from_code(code),
        Some(CoordinatorLoadInProgress | CoordinatorNotAvailable | NotCoordinator | RequestTimedOut)
    )
}

fn answered(code: i16, subject: &str, why: &str) -> SourceError {
    let name = Error::try_from_code(code).map(|error| format!(", {error:?},")).unwrap_or_default();
    SourceError(format!("Kafka answered error {code}{name} for {subject}: {why}"))
}

/// A missing answer must not pass for a missing offset, or for a commit.
pub(super) fn incomplete(request: &str) -> SourceError {
    SourceError(format!("Kafka's reply to {request} does not name the partitions of the request. See the broker's log"))
}
