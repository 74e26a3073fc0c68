//! Reads and commits the offsets of a consumer group, at whichever broker is its coordinator now.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bascule_egress::Address;
use bascule_model::time::BootMillis;
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::AttemptOutcome;
use bascule_targets::source::{SourceError, SourceResult};
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{FindCoordinatorRequest, GroupId, OffsetCommitRequest, OffsetFetchRequest};
use kafka_protocol::protocol::Encodable;
use parking_lot::Mutex;

use super::leaders::{exactly, int32};
use super::limits::{RETRY_MS, TOPIC_PATIENCE_MS};
use super::problems;
use super::replies::{self, GroupOffsets, Offset};
use crate::kafka::errors;
use crate::kafka::reply::Api;
use crate::kafka::topic::Topic;

pub(super) struct Group {
    topic: Arc<Topic>,
    id: GroupId,
    coordinator: Mutex<Option<Address>>,
}

/// Why one attempt failed.
enum Failure {
    Call(AttemptOutcome),
    Code(i16),
}

impl Group {
    pub(super) fn new(topic: Arc<Topic>, id: String) -> Self {
        Self { topic, id: GroupId(id.into()), coordinator: Mutex::new(None) }
    }

    /// Returns the committed offset of each of the partitions.
    pub(super) async fn committed(&self, partitions: Range<usize>) -> SourceResult<Vec<Option<i64>>> {
        if partitions.is_empty() {
            return Ok(Vec::new());
        }
        let request = |_: i16| {
            let topic = OffsetFetchRequestTopic::default().with_name(self.topic.name.clone());
            let topic = topic.with_partition_indexes(partitions.clone().map(int32).collect());
            OffsetFetchRequest::default().with_group_id(self.id.clone()).with_topics(Some(vec![topic]))
        };
        let found = self.call(&replies::OFFSET_FETCH, &request, self.topic.clock.boot()).await?;
        let found = exactly(found, partitions, replies::OFFSET_FETCH.name)?;
        Ok(found.iter().map(|found| Some(found.offset).filter(|offset| *offset >= 0)).collect())
    }

    /// Commits offsets, in order of partition. Kafka accepts that from outside a group only while it has no members.
    pub(super) async fn commit(&self, offsets: &[(usize, i64)], started: BootMillis) -> SourceResult<()> {
        if offsets.is_empty() {
            return Ok(());
        }
        let partition = |(index, offset): &(usize, i64)| {
            OffsetCommitRequestPartition::default().with_partition_index(int32(*index)).with_committed_offset(*offset)
        };
        let request = |_: i16| {
            let topic = OffsetCommitRequestTopic::default().with_name(self.topic.name.clone());
            let topic = topic.with_partitions(offsets.iter().map(partition).collect());
            OffsetCommitRequest::default().with_group_id(self.id.clone()).with_topics(vec![topic])
        };
        let found = self.call(&replies::OFFSET_COMMIT, &request, started).await?;
        exactly(found, offsets.iter().map(|(index, _)| *index), replies::OFFSET_COMMIT.name).map(drop)
    }

    /// Repeats the request for a while if the coordinator is moving, as it does whenever a broker restarts.
    async fn call<R: Encodable>(
        &self,
        api: &Api<GroupOffsets>,
        request: &(dyn Fn(i16) -> R + Sync),
        started: BootMillis,
    ) -> SourceResult<Vec<Offset>> {
        let patience_ms = TOPIC_PATIENCE_MS.min(u64::try_from(self.topic.budget.as_millis()).unwrap_or(u64::MAX));
        loop {
            let (may_pass, error) = match self.attempt(api, request, started).await {
                Ok(offsets) => return Ok(offsets),
                Err(Failure::Call(outcome)) => (
                    matches!(outcome, AttemptOutcome::Failed { code: DeadLetterCode::ConnectionFailure, .. }),
                    SourceError::from(outcome),
                ),
                Err(Failure::Code(code)) => {
                    (problems::may_pass(code), problems::of_group(code, self.id.as_str(), self.topic.name.as_str()))
                }
            };
            *self.coordinator.lock() = None;
            if !may_pass || self.topic.clock.boot().since(started) + 2 * RETRY_MS > patience_ms {
                return Err(error);
            }
            tokio::time::sleep(Duration::from_millis(RETRY_MS)).await;
        }
    }

    async fn attempt<R: Encodable>(
        &self,
        api: &Api<GroupOffsets>,
        request: &(dyn Fn(i16) -> R + Sync),
        started: BootMillis,
    ) -> Result<Vec<Offset>, Failure> {
        let Topic { brokers, budget, clock, .. } = &*self.topic;
        let left = || budget.saturating_sub(Duration::from_millis(clock.boot().since(started)));
        let known = self.coordinator.lock().clone();
        let coordinator = match known {
            Some(known) => known,
            None => Box::pin(self.find_coordinator(left())).await?,
        };
        let found = brokers.call(&coordinator, api, request, left()).await.map_err(errors::at_leader);
        match found.map_err(Failure::Call)? {
            GroupOffsets { error_code: 0, offsets } => Ok(offsets),
            GroupOffsets { error_code, .. } => Err(Failure::Code(error_code)),
        }
    }

    async fn find_coordinator(&self, timeout: Duration) -> Result<Address, Failure> {
        let Topic { brokers, bootstrap, .. } = &*self.topic;
        let request = |_: i16| FindCoordinatorRequest::default().with_key(self.id.0.clone());
        let ask = |broker| brokers.call(broker, &replies::FIND_COORDINATOR, &request, timeout);
        let found = bootstrap.connect(timeout, ask).await.map_err(Failure::Call)?.map_err(Failure::Code)?;
        *self.coordinator.lock() = Some(found.clone());
        Ok(found)
    }
}
