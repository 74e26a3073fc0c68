//! The requests to the leader of partitions: for their records, and for their first or last offset.

use std::sync::Arc;
use std::time::Duration;

use bascule_egress::Address;
use bascule_targets::source::SourceResult;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, FetchRequest, ListOffsetsRequest};

use super::limits::{REPLIES_LIMIT_BYTES, REPLY_LIMIT_BYTES, REQUEST_BYTES};
use super::partitions::Asked;
use super::problems;
use super::replies::{self, Fetched, Offset};
use crate::kafka::connection::{Body, LargeReplies};
use crate::kafka::errors;
use crate::kafka::topic::Topic;

const READ_COMMITTED: i8 = 1;
const NO_REPLICA: BrokerId = BrokerId(-1);

/// One end of a partition, as the time that ListOffsets takes for it.
#[derive(Debug, Clone, Copy)]
pub(super) enum Edge {
    Beginning = -2,
    End = -1,
}

pub(super) struct Leaders {
    topic: Arc<Topic>,
    replies: LargeReplies,
}

impl Leaders {
    pub(super) fn new(topic: Arc<Topic>) -> Self {
        Self { topic, replies: LargeReplies::new(REPLY_LIMIT_BYTES, REPLIES_LIMIT_BYTES) }
    }

    /// The leader answers as soon as any of the partitions has a record, or after `wait`.
    pub(super) async fn fetch(
        &self,
        leader: &Address,
        partitions: &[Asked],
        wait: Duration,
    ) -> SourceResult<(Fetched, Body)> {
        let Topic { name, brokers, budget, .. } = &*self.topic;
        let partition = |asked: &Asked| {
            let partition = FetchPartition::default().with_partition(int32(asked.partition));
            partition.with_fetch_offset(asked.offset).with_partition_max_bytes(int32(asked.bytes))
        };
        let request = |_: i16| {
            let topic = FetchTopic::default().with_topic(name.clone());
            FetchRequest::default()
                .with_replica_id(NO_REPLICA)
                .with_max_wait_ms(int32(wait.as_millis()))
                .with_min_bytes(1)
                .with_max_bytes(int32(REQUEST_BYTES))
                .with_isolation_level(READ_COMMITTED)
                .with_topics(vec![topic.with_partitions(partitions.iter().map(partition).collect())])
        };
        let call = brokers.call_with(leader, &replies::FETCH, &request, wait + *budget, Some(&self.replies));
        let (fetched, body) = call.await.map_err(errors::at_leader)?;
        match fetched.error_code {
            0 => Ok((fetched, body)),
            code => Err(problems::of_topic(code, name.as_str())),
        }
    }

    /// Returns one result for each of the partitions, which must be in order.
    pub(super) async fn offsets(
        &self,
        leader: &Address,
        partitions: &[usize],
        edge: Edge,
        timeout: Duration,
    ) -> SourceResult<Vec<Offset>> {
        let Topic { name, brokers, .. } = &*self.topic;
        let partition = |index: &usize| {
            ListOffsetsPartition::default().with_partition_index(int32(*index)).with_timestamp(edge as i64)
        };
        let request = |_: i16| {
            let topic = ListOffsetsTopic::default().with_name(name.clone());
            ListOffsetsRequest::default()
                .with_replica_id(NO_REPLICA)
                .with_isolation_level(READ_COMMITTED)
                .with_topics(vec![topic.with_partitions(partitions.iter().map(partition).collect())])
        };
        let found = brokers.call(leader, &replies::LIST_OFFSETS, &request, timeout).await.map_err(errors::at_leader)?;
        exactly(found, partitions.iter().copied(), replies::LIST_OFFSETS.name)
    }
}

/// Sorts the results, and checks that they are those of `partitions`.
pub(super) fn exactly(
    mut found: Vec<Offset>,
    partitions: impl Iterator<Item = usize>,
    request: &str,
) -> SourceResult<Vec<Offset>> {
    found.sort_unstable_by_key(|found| found.partition);
    if found.iter().map(|found| found.partition).eq(partitions) {
        Ok(found)
    } else {
        Err(problems::incomplete(request))
    }
}

pub(super) fn int32(number: impl TryInto<i32>) -> i32 {
    number.try_into().unwrap_or(i32::MAX)
}
