//! Reads all partitions of a Kafka topic for a pipe, and commits the offsets under a consumer group.
//!
//! In: a topic, a group, and the pipe's fetches, confirmations and releases.
//! Out: the records that are not part of an open or aborted transaction, those of one partition in order.
//! Never: joining the group, committing past an open record, or skipping what is lost or damaged.
//!
//! `partitions` decides what to ask and what to hand out. Each request to a leader is a task of its own, with its own
//! connection, so a broker that waits delays neither the others nor a commit.

mod batch;
mod compression;
mod group;
mod leaders;
mod limits;
mod partition;
mod partitions;
mod problems;
mod record;
mod replies;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use bascule_egress::Address;
use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_targets::adapter::AdapterPorts;
use bascule_targets::source::{
    Backlog, Fetch, Handle, Record, Source, SourceError, SourceKind, SourceResult, SourceSetup,
};
use futures_util::StreamExt;
use kafka_protocol::messages::TopicName;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{sleep, timeout};

use self::group::Group;
use self::leaders::{Edge, Leaders};
use self::limits::{
    COMMIT_RENEW_INTERVAL, EMPTY_REPLY_PAUSE, METADATA_INTERVAL, OPEN_LIMIT_REQUESTS, RETRY_MS, SURVEY_TIMEOUT,
    THROTTLE_LIMIT_MS,
};
use self::partitions::{Partitions, Request, Wanted};
use self::record::Origin;
use crate::kafka::connection::Brokers;
use crate::kafka::errors;
use crate::kafka::login::Login;
use crate::kafka::reply::Metadata;
use crate::kafka::topic::Topic;
use crate::pool::Addresses;
use crate::settings;

const RETRY: Duration = Duration::from_millis(RETRY_MS);

pub(crate) async fn open(ports: AdapterPorts, setup: SourceSetup) -> SourceResult<Box<dyn Source>> {
    let SourceKind::Kafka { topic, group, starts_at_end, sasl_mechanism, sasl_extensions } = setup.kind else {
        return Err(settings::wrong_kind().into());
    };
    let login = Login::new(&ports, &setup.login, sasl_mechanism, sasl_extensions)?;
    let partitions = Partitions::new(Origin::new(&topic, &group, &setup.addresses), ports.clock.boot());
    let topic = Arc::new(Topic {
        name: TopicName(topic.into()),
        brokers: Brokers::new(&ports, setup.login.security.clone(), login, OPEN_LIMIT_REQUESTS),
        bootstrap: Addresses::new(setup.addresses.clone()),
        budget: settings::budget(&setup.login.limits),
        clock: Arc::clone(&ports.clock),
    });
    let consumer = Arc::new(Consumer {
        leaders: Leaders::new(Arc::clone(&topic)),
        group: Group::new(Arc::clone(&topic), group),
        topic,
        bootstrap: setup.addresses,
        spawn: Arc::clone(ports.outbound.spawn()),
        partitions: Mutex::new(partitions),
        committing: tokio::sync::Mutex::new(()),
        decoding: tokio::sync::Mutex::new(()),
        changed: Notify::new(),
        leader_failed: Notify::new(),
        moved_on: Notify::new(),
    });
    Box::pin(consumer.start(starts_at_end)).await?;
    let source = KafkaSource { consumer, alive: watch::Sender::new(()) };
    source.spawn(|consumer| async move { consumer.fail(consumer.follow_leaders().await) });
    source.spawn(|consumer| async move { consumer.fail(consumer.keep_committed().await) });
    Ok(Box::new(source))
}

struct KafkaSource {
    consumer: Arc<Consumer>,
    /// Dropping it ends all tasks.
    alive: watch::Sender<()>,
}

impl KafkaSource {
    fn spawn<F: Future<Output = ()> + Send + 'static>(&self, work: impl FnOnce(Arc<Consumer>) -> F) {
        let (mut alive, work) = (self.alive.subscribe(), Box::pin(work(Arc::clone(&self.consumer))));
        let task = async move {
            tokio::select! {
                biased;
                _ = alive.changed() => {}
                () = work => {}
            }
        };
        self.consumer.spawn.spawn(TaskKind::Attempt, Box::pin(task));
    }

    /// Takes what is buffered, and asks for more while the pipe works on that.
    fn take(&self, fetch: &Fetch) -> SourceResult<Vec<Record>> {
        let now = self.consumer.topic.clock.boot();
        let mut partitions = self.consumer.partitions.lock();
        let records = partitions.take(fetch, now)?;
        let requests = partitions.plan(now);
        drop(partitions);
        for request in requests {
            self.spawn(|consumer| async move { consumer.ask(&request).await });
        }
        Ok(records)
    }
}

impl Source for KafkaSource {
    fn fetch<'a>(&'a self, fetch: &'a Fetch) -> PortFuture<'a, SourceResult<Vec<Record>>> {
        Box::pin(async move {
            let mut deadline = std::pin::pin!(sleep(fetch.wait));
            loop {
                let records = self.take(fetch)?;
                if !records.is_empty() {
                    return Ok(records);
                }
                tokio::select! {
                    biased;
                    () = &mut deadline => return Ok(records),
                    () = self.consumer.changed.notified() => {}
                    () = sleep(RETRY) => {}
                }
            }
        })
    }

    fn confirm<'a>(&'a self, handles: &'a [Handle]) -> PortFuture<'a, SourceResult<()>> {
        Box::pin(async move {
            self.consumer.partitions.lock().confirm(handles);
            self.consumer.commit(Partitions::uncommitted).await
        })
    }

    fn release<'a>(&'a self, handles: &'a [Handle]) -> PortFuture<'a, SourceResult<()>> {
        self.consumer.partitions.lock().release(handles);
        Box::pin(std::future::ready(Ok(())))
    }

    fn delay(&self) -> Option<String> {
        self.consumer.partitions.lock().delay(self.consumer.topic.clock.boot())
    }

    fn backlog(&self) -> PortFuture<'_, SourceResult<Backlog>> {
        Box::pin(async move {
            // A leader that does not answer counts with its last known end. Fetches report its failure.
            let (ends, _) = self.consumer.survey(Edge::End, SURVEY_TIMEOUT).await;
            Ok(self.consumer.partitions.lock().backlog(&ends))
        })
    }
}

/// What the source shares with its tasks.
struct Consumer {
    topic: Arc<Topic>,
    leaders: Leaders,
    group: Group,
    bootstrap: Vec<Address>,
    spawn: Arc<dyn Spawn>,
    partitions: Mutex<Partitions>,
    /// One commit at a time, so that an older offset cannot replace a newer one.
    committing: tokio::sync::Mutex<()>,
    /// One reply is unpacked at a time, so that only one can exceed the buffer's limit.
    decoding: tokio::sync::Mutex<()>,
    /// Wakes the fetch.
    changed: Notify,
    /// Asks for new metadata.
    leader_failed: Notify,
    /// Asks for a commit that no confirmation will cause, such as past the marker of a transaction.
    moved_on: Notify,
}

impl Consumer {
    /// Finds where each partition begins, and commits that. So a restart skips nothing, and a group that cannot be used
    /// or has lost records fails before any is delivered.
    async fn start(&self, starts_at_end: bool) -> SourceResult<()> {
        self.adopt(&self.topic.metadata_from(&self.topic.bootstrap, false).await?).await?;
        let starts_at_end = starts_at_end && self.partitions.lock().positions().is_empty();
        let (edge, limit) =
            if starts_at_end { (Edge::End, self.topic.budget) } else { (Edge::Beginning, SURVEY_TIMEOUT) };
        let (offsets, failure) = self.survey(edge, limit).await;
        // A partition that gets no offset here will start at its beginning.
        if let Some(failure) = failure.filter(|_| starts_at_end) {
            return Err(failure);
        }
        self.partitions.lock().begin_at(&offsets)?;
        self.commit(Partitions::positions).await
    }

    /// Takes over the leaders, and the committed offsets of the partitions that are new.
    async fn adopt(&self, metadata: &Metadata) -> SourceResult<()> {
        let known = self.partitions.lock().check(metadata)?;
        let committed = self.group.committed(known..metadata.leaders.len()).await?;
        self.partitions.lock().adopt(metadata, &committed, self.topic.clock.boot());
        self.changed.notify_one();
        Ok(())
    }

    /// Asks every leader for one edge of its partitions. Returns the offsets that it got, and why any is missing.
    async fn survey(&self, edge: Edge, limit: Duration) -> (Vec<(usize, i64)>, Option<SourceError>) {
        let (topic, limit) = (self.topic.name.as_str(), limit.min(self.topic.budget));
        let (led, leaderless) = self.partitions.lock().by_leader();
        let mut failure = leaderless.map(|partition| errors::no_leader(topic, partition).into());
        let calls: Vec<_> = led.iter().map(|(leader, all)| self.leaders.offsets(leader, all, edge, limit)).collect();
        let mut replies = futures_util::stream::iter(calls).buffer_unordered(OPEN_LIMIT_REQUESTS);
        let mut offsets = Vec::new();
        while let Some(reply) = replies.next().await {
            for found in reply.map_err(|error| failure = Some(error)).unwrap_or_default() {
                match found.error_code {
                    0 => offsets.push((found.partition, found.offset)),
                    code => failure = Some(problems::of_topic(code, topic)),
                }
            }
        }
        (offsets, failure)
    }

    async fn commit(&self, select: fn(&Partitions) -> Vec<(usize, i64)>) -> SourceResult<()> {
        let started = self.topic.clock.boot();
        let _only = self.committing.lock().await;
        let offsets = select(&self.partitions.lock());
        self.group.commit(&offsets, started).await?;
        self.partitions.lock().committed(&offsets);
        Ok(())
    }

    /// Runs until the topic cannot be read any more.
    async fn follow_leaders(&self) -> SourceError {
        loop {
            sleep(RETRY).await;
            let _ = timeout(METADATA_INTERVAL, self.leader_failed.notified()).await;
            // The pipe may name only a broker that has failed since.
            let leaders = self.partitions.lock().by_leader().0.into_keys().filter(|it| !self.bootstrap.contains(it));
            let known = Addresses::new(self.bootstrap.iter().cloned().chain(leaders).collect());
            // If no broker answers, the fetches fail too, and report it.
            let Ok(metadata) = self.topic.metadata_from(&known, false).await else { continue };
            if let Err(error) = self.adopt(&metadata).await {
                return error;
            }
            if self.partitions.lock().has_trouble() {
                self.leader_failed.notify_one();
            }
        }
    }

    /// Runs until a commit fails. Kafka forgets the offset of a partition that has no commit for some days.
    async fn keep_committed(&self) -> SourceError {
        let mut renewal = tokio::time::interval(COMMIT_RENEW_INTERVAL);
        renewal.reset();
        loop {
            let select: fn(&Partitions) -> _ = tokio::select! {
                biased;
                _ = renewal.tick() => Partitions::positions,
                () = self.moved_on.notified() => Partitions::uncommitted,
            };
            if let Err(error) = self.commit(select).await {
                return error;
            }
            sleep(RETRY).await;
        }
    }

    fn fail(&self, error: SourceError) {
        self.partitions.lock().fail(error);
        self.changed.notify_one();
    }

    /// Makes one request that `partitions` has planned, and reports to it.
    async fn ask(&self, request: &Request) {
        let result = match &request.wanted {
            Wanted::Beginnings(partitions) => self.locate(request, partitions).await,
            Wanted::Records { .. } => self.read(request).await,
        };
        let mut partitions = self.partitions.lock();
        partitions.finish(request, result, self.topic.clock.boot());
        if partitions.has_trouble() {
            self.leader_failed.notify_one();
        }
        if partitions.has_moved_on() {
            self.moved_on.notify_one();
        }
        self.changed.notify_one();
    }

    async fn locate(&self, request: &Request, partitions: &[usize]) -> SourceResult<()> {
        let found = self.leaders.offsets(&request.leader, partitions, Edge::Beginning, self.topic.budget).await?;
        self.partitions.lock().located(&found, self.topic.clock.boot());
        Ok(())
    }

    async fn read(&self, request: &Request) -> SourceResult<()> {
        let Wanted::Records { partitions: asked, wait } = &request.wanted else { return Ok(()) };
        let started = self.topic.clock.boot();
        let (fetched, body) = self.leaders.fetch(&request.leader, asked, *wait).await?;
        let throttle = Duration::from_millis(fetched.throttle_ms.min(THROTTLE_LIMIT_MS));
        let is_early = u128::from(self.topic.clock.boot().since(started)) < wait.as_millis() / 2;

        let only = self.decoding.lock().await;
        let (work, room) = self.partitions.lock().answered(asked, fetched, self.topic.clock.boot());
        let mut has_progress = false;
        if !work.is_empty() {
            // Unpacking can take many milliseconds, which would hold up other tasks.
            let (sender, receiver) = oneshot::channel();
            let unpack = move || drop(sender.send(batch::read_all(body.bytes(), &work, room)));
            self.spawn.block(TaskKind::Attempt, Box::new(unpack));
            let read = receiver.await.map_err(|_| SourceError("the node is stopping".to_owned()))?;
            has_progress = self.partitions.lock().store(read);
        }
        drop(only);
        if !has_progress && (is_early || !throttle.is_zero()) {
            // Otherwise a broker that answers at once with nothing would be asked in a busy loop.
            sleep(throttle.max(EMPTY_REPLY_PAUSE)).await;
        }
        Ok(())
    }
}
