//! The requests about one topic: for its leaders, to check them, and to write records to one of them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bascule_egress::Address;
use bascule_model::ambient::{Clock, PortFuture};
use bascule_model::time::BootMillis;
use bascule_targets::batcher::{Answer, BatchSink};
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::{AttemptOutcome, NEEDS_SUCCESS};
use futures_util::StreamExt;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{MetadataRequest, TopicName};

use crate::kafka::connection::Brokers;
use crate::kafka::errors;
use crate::kafka::records::{self, Entry};
use crate::kafka::reply::{self, Metadata};
use crate::pool::Addresses;

/// The number of brokers that a health check contacts at the same time.
const CHECK_LIMIT_LEADERS: usize = 16;
/// The longest pause that a broker can ask for.
const THROTTLE_LIMIT_MS: u64 = 60_000;

pub(super) struct Topic {
    pub(super) name: TopicName,
    pub(super) brokers: Brokers,
    pub(super) bootstrap: Addresses,
    /// The time that one call may take.
    pub(super) budget: Duration,
    pub(super) clock: Arc<dyn Clock>,
}

impl Topic {
    /// Reads the topic's partitions, of which there is at least one, from one of the destination's addresses.
    pub(super) async fn read_metadata(&self, with_rights: bool) -> Result<Metadata, AttemptOutcome> {
        let metadata = self.metadata_from(&self.bootstrap, with_rights).await?;
        match metadata.error_code {
            0 if !metadata.leaders.is_empty() => Ok(metadata),
            0 => Err(errors::no_leader(self.name.as_str(), 0)),
            code => Err(errors::outcome(code, self.name.as_str(), "")),
        }
    }

    /// Returns what the first of `brokers` that answers says about the topic, which may be an error code.
    pub(super) async fn metadata_from(
        &self,
        brokers: &Addresses,
        with_rights: bool,
    ) -> Result<Metadata, AttemptOutcome> {
        brokers.connect(self.budget, |address| self.metadata_of(address, with_rights, self.budget)).await
    }

    pub(super) async fn check(&self) -> Result<String, AttemptOutcome> {
        let (started, topic) = (self.clock.boot(), self.name.as_str());
        let metadata = self.read_metadata(true).await?;
        let partitions = metadata.leaders.len();
        let leaders: BTreeMap<_, _> = (0..partitions).filter_map(|partition| metadata.leader(partition)).collect();
        let visits: Vec<_> = leaders.values().map(|leader| self.visit(leader, started)).collect();
        let visits: Vec<_> = futures_util::stream::iter(visits).buffer_unordered(CHECK_LIMIT_LEADERS).collect().await;
        let is_partial = visits.iter().any(Result::is_ok);
        let leaderless = (0..partitions).find(|partition| metadata.leader(*partition).is_none());
        let leaderless = leaderless.map(|partition| errors::no_leader(topic, partition));
        if let Some(failure) = leaderless.or_else(|| visits.into_iter().find_map(Result::err)) {
            return Err(if is_partial { errors::of_some_partitions(failure) } else { failure });
        }
        let permission = match metadata.may_write {
            Some(true) => "Kafka allows writing to it.".to_owned(),
            Some(false) => return Err(errors::outcome(errors::TOPIC_AUTHORIZATION_FAILED, topic, "")),
            None => format!("The permission to write was not checked. {NEEDS_SUCCESS}"),
        };
        let (login, leaders) = (self.brokers.login(), leaders.len());
        Ok(format!(
            "Connected {login} to every leader of topic `{topic}` (partitions: {partitions}, leaders: {leaders}). \
             {permission}"
        ))
    }

    /// Checks that a leader can be reached and accepts the login.
    async fn visit(&self, leader: &Address, started: BootMillis) -> Result<(), AttemptOutcome> {
        let left = self.budget.saturating_sub(Duration::from_millis(self.clock.boot().since(started)));
        self.metadata_of(leader, false, left).await.map(drop).map_err(errors::at_leader)
    }

    async fn metadata_of(
        &self,
        broker: &Address,
        with_rights: bool,
        timeout: Duration,
    ) -> Result<Metadata, AttemptOutcome> {
        let request = |version: i16| {
            MetadataRequest::default()
                .with_topics(Some(vec![MetadataRequestTopic::default().with_name(Some(self.name.clone()))]))
                .with_allow_auto_topic_creation(false)
                .with_include_topic_authorized_operations(with_rights && version >= 8)
        };
        self.brokers.call(broker, &reply::METADATA, &request, timeout).await
    }
}

/// Writes to the partitions that one broker leads.
pub(super) struct Writer {
    topic: Arc<Topic>,
    leader: Address,
    /// The boot time at which the last pause for a quota ends.
    throttled_until_ms: AtomicU64,
}

impl Writer {
    pub(super) const fn new(topic: Arc<Topic>, leader: Address) -> Self {
        Self { topic, leader, throttled_until_ms: AtomicU64::new(0) }
    }

    async fn write(&self, entries: &[Entry]) -> Result<Vec<Answer>, AttemptOutcome> {
        let Topic { name, brokers, budget, clock, .. } = &*self.topic;
        let left = budget.saturating_sub(self.wait_for_quota().await?);
        let request = records::request(name, entries, left)?;
        let request = |_: i16| request.clone();
        let produced = brokers.call(&self.leader, &reply::PRODUCE, &request, left).await.map_err(errors::at_leader)?;
        let until_ms = clock.boot().0 + produced.throttle_ms.min(THROTTLE_LIMIT_MS);
        self.throttled_until_ms.fetch_max(until_ms, Ordering::Relaxed);
        Ok(entries.iter().map(|entry| records::answer(name.as_str(), entry, &produced)).collect())
    }

    /// A broker reads nothing from a client that is over its quota. Sending anyway would end in timeouts and repeats.
    async fn wait_for_quota(&self) -> Result<Duration, AttemptOutcome> {
        let wait_ms = self.throttled_until_ms.load(Ordering::Relaxed).saturating_sub(self.topic.clock.boot().0);
        let wait = Duration::from_millis(wait_ms);
        if wait > self.topic.budget / 2 {
            let (code, message) =
                (DeadLetterCode::Throttling, format!("a Kafka quota is used up for the next {wait_ms} ms").into());
            return Err(AttemptOutcome::Failed { code, message, retry_after_ms: Some(wait_ms), quiet_ms: wait_ms });
        }
        if wait_ms > 0 {
            tokio::time::sleep(wait).await;
        }
        Ok(wait)
    }
}

impl BatchSink<Entry> for Writer {
    fn send<'a>(&'a self, batch: &'a [Entry]) -> PortFuture<'a, Vec<Answer>> {
        Box::pin(
            async move { self.write(batch).await.unwrap_or_else(|failure| vec![Answer::Own(failure); batch.len()]) },
        )
    }

    fn check(&self) -> PortFuture<'_, Result<String, AttemptOutcome>> {
        Box::pin(self.topic.check())
    }
}
