//! Turns messages into records, chooses their partitions, and groups them into the requests for one leader.

use std::collections::BTreeMap;
use std::time::Duration;

use bascule_model::time::Millis;
use bascule_targets::adapter::Message;
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::AttemptOutcome;
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::{self, Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType};

use crate::kafka::errors;
use crate::kafka::reply::Produced;
use crate::publisher::trace_headers;

const ALL_REPLICAS: i16 = -1;

/// The record of one message.
#[derive(Clone)]
pub(super) struct Entry {
    /// The message's place in its batch.
    pub(super) index: usize,
    record: Record,
}

impl Entry {
    pub(super) fn new(index: usize, key: String, message: &Message, now: Millis) -> Self {
        let delivery = ("bascule-delivery-id", message.delivery.to_string());
        let headers = [delivery].into_iter().chain(trace_headers(message));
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
        Self { index, record }
    }

    /// Returns the partition that Java's producer chooses among `count`.
    pub(super) fn partition(&self, count: usize) -> usize {
        let hash = murmur2(self.record.key.as_deref().unwrap_or_default()) & 0x7fff_ffff;
        hash as usize % count.max(1)
    }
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

/// The records for one leader. Kafka accepts or refuses the batch of a partition as a whole, so a refused batch is
/// halved until the records that cause it are alone.
#[derive(Default)]
pub(super) struct LeaderBatches {
    /// The batches of each partition. The last one is sent next.
    waiting: BTreeMap<i32, Vec<Vec<Entry>>>,
    /// The outcomes so far, by the entries' indexes.
    pub(super) outcomes: Vec<(usize, AttemptOutcome)>,
}

impl LeaderBatches {
    pub(super) fn add(&mut self, partition: usize, entry: Entry) {
        let batches = self.waiting.entry(i32::try_from(partition).unwrap_or(i32::MAX)).or_default();
        match batches.last_mut() {
            Some(batch) => batch.push(entry),
            None => batches.push(vec![entry]),
        }
    }

    /// Returns a request with the next batch of each partition, or `None` when every record has an outcome.
    pub(super) fn next_request(&mut self, topic: &TopicName, timeout: Duration) -> Option<ProduceRequest> {
        let partitions = self.waiting.iter().filter_map(|(index, batches)| Some(encode(*index, batches.last()?)));
        match partitions.collect::<Result<Vec<_>, _>>() {
            Ok(partitions) if partitions.is_empty() => None,
            Ok(partitions) => {
                let topic = TopicProduceData::default().with_name(topic.clone()).with_partition_data(partitions);
                let timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
                let request = ProduceRequest::default().with_acks(ALL_REPLICAS).with_timeout_ms(timeout_ms);
                Some(request.with_topic_data(vec![topic]))
            }
            Err(outcome) => {
                self.fail(&outcome);
                None
            }
        }
    }

    /// Applies the reply to the last request.
    pub(super) fn settle(&mut self, topic: &str, produced: &Produced) {
        for (partition, batches) in &mut self.waiting {
            let Some(mut batch) = batches.pop() else { continue };
            let outcome = match produced.partitions.get(partition) {
                Some((error_code, detail)) => errors::outcome(*error_code, topic, detail),
                None => AttemptOutcome::failed(
                    DeadLetterCode::ErrorFromTarget,
                    format!("Kafka's reply has no result for partition {partition} of topic `{topic}`"),
                ),
            };
            if matches!(outcome, AttemptOutcome::Refused { .. }) && batch.len() > 1 {
                let second_half = batch.split_off(batch.len() / 2);
                batches.extend([second_half, batch]);
            } else {
                self.outcomes.extend(batch.iter().map(|entry| (entry.index, outcome.clone())));
            }
        }
    }

    /// Gives this outcome to all records that have none yet.
    pub(super) fn fail(&mut self, outcome: &AttemptOutcome) {
        let entries = std::mem::take(&mut self.waiting).into_values().flatten().flatten();
        self.outcomes.extend(entries.map(|entry| (entry.index, outcome.clone())));
    }
}

fn encode(partition: i32, batch: &[Entry]) -> Result<PartitionProduceData, AttemptOutcome> {
    // The library starts a new batch unless offset and sequence rise together, and brokers accept only one.
    let number = |(entry, offset): (&Entry, i32)| Record {
        offset: offset.into(),
        sequence: records::NO_SEQUENCE + offset,
        ..entry.record.clone()
    };
    let numbered: Vec<Record> = batch.iter().zip(0..).map(number).collect();
    let mut bytes = BytesMut::new();
    let options = RecordEncodeOptions { version: 2, compression: Compression::None };
    RecordBatchEncoder::encode(&mut bytes, &numbered, &options).map_err(AttemptOutcome::internal)?;
    Ok(PartitionProduceData::default().with_index(partition).with_records(Some(bytes.freeze())))
}

#[cfg(test)]
mod tests {
    use bascule_model::id::DeliveryId;
    use kafka_protocol::records::RecordBatchDecoder;

    use super::*;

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
    fn a_refused_batch_is_halved_until_the_cause_is_alone() {
        let mut batches = LeaderBatches::default();
        for (index, (partition, body)) in
            [(0, "a"), (0, "b"), (1, "c"), (0, "X"), (0, "d"), (2, "e")].iter().enumerate()
        {
            let message = Message {
                delivery: DeliveryId([1; 16]),
                event: Bytes::new(),
                body: Bytes::from(*body),
                trace_header: None,
                trace: None,
                http: Default::default(),
            };
            batches.add(*partition, Entry::new(index, "k".to_owned(), &message, Millis(1)));
        }
        let mut sent = Vec::new();
        while let Some(request) = batches.next_request(&TopicName::default(), Duration::from_secs(1)) {
            assert_eq!(request.acks, -1);
            let mut produced = Produced::default();
            for partition in &request.topic_data[0].partition_data {
                let sets = RecordBatchDecoder::decode_all(&mut partition.records.clone().unwrap()).unwrap();
                assert_eq!(sets.len(), 1);
                let bodies: String =
                    sets[0].records.iter().map(|it| char::from(it.value.as_ref().unwrap()[0])).collect();
                // The reply leaves out partition 2.
                if partition.index < 2 {
                    let error_code = if bodies.contains('X') { 10 } else { 0 };
                    produced.partitions.insert(partition.index, (error_code, String::new()));
                }
                sent.push(bodies);
            }
            batches.settle("t", &produced);
        }
        assert_eq!(sent.join(" "), "abXd c e ab Xd X d");
        batches.outcomes.sort_by_key(|(index, _)| *index);
        let initials: String = batches.outcomes.iter().filter_map(|(_, it)| format!("{it:?}").chars().next()).collect();
        assert_eq!(initials, "AAARAF", "{:?}", batches.outcomes);
    }
}
