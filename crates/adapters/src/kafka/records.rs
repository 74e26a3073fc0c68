//! Turns messages into records, chooses their partitions, and groups them into the requests for one leader.

use std::collections::BTreeMap;
use std::time::Duration;

use bascule_model::time::Millis;
use bascule_targets::adapter::Message;
use bascule_targets::batcher::Answer;
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::AttemptOutcome;
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::{self, Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType};

use crate::kafka::errors;
use crate::kafka::reply::Produced;
use crate::publisher::event_headers;

const ALL_REPLICAS: i16 = -1;

/// The record of one message.
pub(super) struct Entry {
    partition: i32,
    record: Record,
}

impl bascule_targets::batcher::Batched for Entry {
    fn size_bytes(&self) -> usize {
        self.record.value.as_deref().unwrap_or_default().len()
    }
}

impl Entry {
    pub(super) fn new(partition: usize, key: String, message: &Message, now: Millis) -> Self {
        let delivery = ("bascule-delivery-id", message.delivery.to_string());
        let headers = [delivery].into_iter().chain(event_headers(message));
        let record = Record {
            transactional: false,
            control: false,
            delete_horizon: false,
            partition_leader_epoch: records::NO_PARTITION_LEADER_EPOCH,
            producer_id: records::NO_PRODUCER_ID,
            producer_epoch: records::NO_PRODUCER_EPOCH,
            timestamp_type: TimestampType::Creation,
            offset: 0,
            sequence: records::NO_SEQUENCE,
            // Not the event's time: the topic's retention would delete a replayed event at once.
            timestamp: i64::try_from(now.0).unwrap_or(records::NO_TIMESTAMP),
            key: Some(Bytes::from(key)),
            value: Some(message.body.clone()),
            headers: headers.map(|(name, value)| (StrBytes::from(name), Some(Bytes::from(value)))).collect(),
        };
        Self { partition: i32::try_from(partition).unwrap_or(i32::MAX), record }
    }
}

/// Returns the partition that Java's producer chooses among `count`.
pub(super) fn partition(key: &str, count: usize) -> usize {
    (murmur2(key.as_bytes()) & 0x7fff_ffff) as usize % count.max(1)
}

/// The 32-bit MurmurHash2, with Kafka's seed.
fn murmur2(key: &[u8]) -> u32 {
    const FACTOR: u32 = 0x5bd1_e995;
    let mut hash: u32 = 0x9747_b28c ^ key.len() as u32;
    for chunk in key.chunks(4) {
        let word = chunk.iter().rfold(0_u32, |word, byte| (word << 8) | u32::from(*byte));
        hash = if chunk.len() == 4 {
            let word = word.wrapping_mul(FACTOR);
            hash.wrapping_mul(FACTOR) ^ (word ^ (word >> 24)).wrapping_mul(FACTOR)
        } else {
            (hash ^ word).wrapping_mul(FACTOR)
        };
    }
    let hash = (hash ^ (hash >> 13)).wrapping_mul(FACTOR);
    hash ^ (hash >> 15)
}

/// Returns a request with one batch for each partition.
pub(super) fn request(
    topic: &TopicName,
    entries: &[Entry],
    timeout: Duration,
) -> Result<ProduceRequest, AttemptOutcome> {
    let mut batches: BTreeMap<i32, Vec<&Entry>> = BTreeMap::new();
    for entry in entries {
        batches.entry(entry.partition).or_default().push(entry);
    }
    let partitions = batches.iter().map(|(index, batch)| encode(*index, batch)).collect::<Result<Vec<_>, _>>()?;
    let topic = TopicProduceData::default().with_name(topic.clone()).with_partition_data(partitions);
    let timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
    Ok(ProduceRequest::default().with_acks(ALL_REPLICAS).with_timeout_ms(timeout_ms).with_topic_data(vec![topic]))
}

/// Reads the reply for one record. Kafka accepts or refuses the batch of a partition as a whole.
pub(super) fn answer(topic: &str, Entry { partition, .. }: &Entry, produced: &Produced) -> Answer {
    let outcome = match produced.partitions.get(partition) {
        Some((error_code, detail)) => errors::outcome(*error_code, topic, detail),
        None => AttemptOutcome::failed(
            DeadLetterCode::ErrorFromTarget,
            format!("Kafka's reply has no result for partition {partition} of topic `{topic}`"),
        ),
    };
    if matches!(outcome, AttemptOutcome::Refused { .. }) { Answer::Joint(outcome) } else { Answer::Own(outcome) }
}

fn encode(partition: i32, batch: &[&Entry]) -> Result<PartitionProduceData, AttemptOutcome> {
    // The library starts a new batch unless offset and sequence rise together, and brokers accept only one.
    let number = |(entry, offset): (&Entry, i32)| Record {
        offset: offset.into(),
        sequence: records::NO_SEQUENCE + offset,
        ..entry.record.clone()
    };
    let numbered: Vec<Record> = batch.iter().copied().zip(0..).map(number).collect();
    let mut bytes = BytesMut::new();
    let options = RecordEncodeOptions { version: 2, compression: Compression::None };
    RecordBatchEncoder::encode(&mut bytes, &numbered, &options).map_err(AttemptOutcome::internal)?;
    Ok(PartitionProduceData::default().with_index(partition).with_records(Some(bytes.freeze())))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::records::RecordBatchDecoder;

    use super::*;
    use crate::tests::{message, word};

    /// The expected values come from `Utils.murmur2` of Kafka's Java client.
    #[test]
    fn keys_hash_as_in_java() {
        for (key, expected) in [
            ("", 275_646_681),
            ("a", -1_563_381_124),
            ("ab", 316_155_434),
            ("abc", 479_470_107),
            ("abcd", -1_323_649_548),
            ("order-4711", 1_584_983_611),
            ("gr\u{fc}\u{df}e", 1_943_707_148),
        ] {
            assert_eq!(murmur2(key.as_bytes()) as i32, expected, "{key}");
        }
    }

    #[test]
    fn each_partition_has_one_batch_and_its_own_answer() {
        let entries = [(0, "a"), (1, "b"), (0, "c"), (2, "d")]
            .map(|(partition, body)| Entry::new(partition, "k".to_owned(), &message(body), Millis(1)));
        let request = request(&TopicName::default(), &entries, Duration::from_secs(1)).unwrap();
        let mut sent: Vec<String> = Vec::new();
        for partition in &request.topic_data[0].partition_data {
            for set in RecordBatchDecoder::decode_all(&mut partition.records.clone().unwrap()).unwrap() {
                sent.push(set.records.iter().map(|it| char::from(it.value.as_ref().unwrap()[0])).collect());
            }
        }
        assert_eq!((request.acks, sent.join(" ").as_str()), (-1, "ac b d"));
        let mut produced = Produced::default();
        produced.partitions.extend([(0, (10, String::new())), (1, (0, String::new()))]);
        let answers = entries.map(|entry| match answer("t", &entry, &produced) {
            Answer::Own(outcome) => word(&outcome),
            Answer::Joint(_) => "joint".to_owned(),
        });
        assert_eq!(answers, ["joint", "ok", "joint", "retry:ErrorFromTarget"]);
    }
}
