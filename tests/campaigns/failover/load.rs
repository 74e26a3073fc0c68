//! Generates load with producers, a control plane writer and consumers. They use the client library, which fails over
//! and retries only puts that certainly were not stored.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bascule_api::client::endpoints::Endpoints;
use bascule_api::client::retry::Repeat;
use bascule_api::client::{Context, Deadlines, Session};
use bascule_api::error::Error;
use bascule_api::v1::{
    DeleteMessageRequest, ListTagsForResourceRequest, PutEventsRequest, ReceiveMessageRequest, TagResourceRequest,
};
use bascule_tests::Outcome;
use bascule_tests::chance::SystemAmbient;
use bascule_tests::ledger::{Put, PutStatus};
use bascule_tests::producers::{ProducerPlan, Producers, Sender, SentEvent, outcome};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep, sleep_until};

use crate::arrivals::mark;
use crate::failover::recorder::LoadRecorder;
use crate::failover::session::LazyClient;

/// Source of all events.
pub const SOURCE: &str = "failover";
/// The queue of the queue lane.
pub const QUEUE: &str = "kept";
/// Tags per resource. Below the tag limit.
const KEYS: u64 = 40;

/// The number of concurrent producers.
pub const PRODUCERS: usize = 8;
/// The number of concurrent queue consumers.
const CONSUMERS: usize = 6;
/// Entries of a call.
const BATCH: usize = 10;
/// Interval between a producer's calls. Gives 800 entries per second in total, which does not saturate a small machine.
const PUT_EVERY: Duration = Duration::from_millis(100);
/// Interval between control plane writes.
const WRITE_EVERY: Duration = Duration::from_millis(100);
/// Deadlines for puts and control writes: per node, and for the whole call.
const PUT_DEADLINES: Deadlines = Deadlines { attempt_ms: 1_000, call_ms: 10_000 };
/// Deadlines for receives, which include a one-second long poll.
const RECEIVE_DEADLINES: Deadlines = Deadlines { attempt_ms: 2_500, call_ms: 10_000 };
/// Timeout of a status request to one node.
pub const STATUS_TIMEOUT_MS: u64 = 3_000;
/// A pause after a call that failed at all nodes.
const PAUSE: Duration = Duration::from_millis(20);
/// The visibility timeout of received messages.
const HIDDEN_SECONDS: u32 = 5;

/// All callers, and the nodes that producers call.
pub struct Load {
    /// A clone of the endpoints that all producers share.
    pub puts: Endpoints,
    // Dropping these aborts the tasks.
    _tasks: (Producers, JoinSet<()>),
}

/// Starts all callers. The control plane writer sets tags on `rules`.
///
/// # Errors
/// Fails if a context is invalid.
pub fn start(contexts: &[Context], recorder: &Arc<LoadRecorder>, rules: &[String]) -> Outcome<Load> {
    let over = |deadlines| -> Outcome<Endpoints> {
        Ok(Endpoints::new(contexts, Arc::new(SystemAmbient), Arc::new(SystemAmbient))?.with_deadlines(deadlines))
    };
    let puts = over(PUT_DEADLINES)?;
    let plan = ProducerPlan { batch: BATCH, ..ProducerPlan::retrying(PRODUCERS, Duration::ZERO, SOURCE) };
    let sender = |number| RecordingSender {
        number,
        nodes: puts.clone(),
        recorder: Arc::clone(recorder),
        next_call: Instant::now(),
    };
    let (producers, mut tasks) = (Producers::through(plan, sender), JoinSet::new());
    let receives = over(RECEIVE_DEADLINES)?;
    for _ in 0..CONSUMERS {
        tasks.spawn(consume(receives.clone(), Arc::clone(recorder)));
    }
    tasks.spawn(write(over(PUT_DEADLINES)?, Arc::clone(recorder), rules.to_vec()));
    Ok(Load { puts, _tasks: (producers, tasks) })
}

/// Puts through the client library, and tells the recorder.
struct RecordingSender {
    number: usize,
    nodes: Endpoints,
    recorder: Arc<LoadRecorder>,
    next_call: Instant,
}

impl Sender for RecordingSender {
    const RECORDS: bool = true;

    async fn send(&mut self, request: PutEventsRequest, events: &mut [SentEvent]) {
        sleep_until(self.next_call.into()).await;
        let _work = self.recorder.work_unless_held().await;
        let began = Instant::now();
        match self.nodes.put_events(&request).await {
            Ok(response) => outcome::set_each(events, &response),
            Err(error) => outcome::set_all(events, &outcome::of_error(&error)),
        }
        let mut puts = Vec::new();
        for SentEvent { put, .. } in &*events {
            match &put.fate {
                PutStatus::Refused(why) if outcome::is_retryable(why) => self.recorder.refused(why.clone()),
                fate => puts.push(Put { mark: mark(SOURCE, &put.mark), fate: fate.clone() }),
            }
        }
        if puts.len() == events.len() {
            self.next_call = began + PUT_EVERY;
        }
        self.recorder.record_puts(self.number, puts, Instant::now());
    }
}

/// Maps a slot to a rule index and a tag key.
fn slot_location(slot: u64) -> (u64, String) {
    (slot / KEYS, format!("slot-{}", slot % KEYS))
}

/// Writes tags one at a time, retrying each with the same request id until it is acknowledged.
async fn write(nodes: Endpoints, recorder: Arc<LoadRecorder>, rules: Vec<String>) {
    let mut ticks = interval(WRITE_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let slots = KEYS * rules.len() as u64;
    for value in 0..=u64::MAX {
        let work = recorder.work_unless_held().await;
        let slot = value % slots;
        let (rule, key) = slot_location(slot);
        let request = TagResourceRequest {
            resource_arn: rules[usize::try_from(rule).unwrap_or_default()].clone(),
            tags: [(key, value.to_string())].into(),
            request_id: format!("failover-{value}"),
            ..TagResourceRequest::default()
        };
        recorder.write(slot, value);
        loop {
            let send = |session: Session, request| async move { session.tags().tag_resource(request).await };
            match nodes.call(Repeat::Freely, request.clone(), send).await {
                Ok(_) => break,
                Err(error) => recorder.refused(format!("write: {}", word(&error))),
            }
            sleep(PAUSE).await;
        }
        recorder.written(slot, value, Instant::now());
        drop(work);
        ticks.tick().await;
    }
}

/// Returns a stable label for an error, without variable details.
fn word(error: &Error) -> String {
    match error {
        Error::Refused(refusal) => refusal.reason.name().to_owned(),
        Error::Unreachable { .. } | Error::Silent { .. } => "no connection".to_owned(),
        other => other.to_string(),
    }
}

/// Reads the tag values of these rules, keyed by slot.
///
/// # Errors
/// Fails if the tags cannot be read.
pub async fn read_tags(connection: &mut LazyClient, rules: &[String]) -> Outcome<BTreeMap<u64, u64>> {
    let client = connection.client().await?;
    let mut held = BTreeMap::new();
    for (rule, arn) in (0..).zip(rules) {
        let request = ListTagsForResourceRequest { resource_arn: arn.clone(), allow_stale: false };
        let tags = client.session().tags().list_tags_for_resource(request).await?.into_inner().tags;
        for slot in rule * KEYS..(rule + 1) * KEYS {
            if let Some(value) = tags.get(&slot_location(slot).1) {
                held.insert(slot, value.parse()?);
            }
        }
    }
    Ok(held)
}

/// Keeps receiving and deleting messages, regardless of errors.
async fn consume(nodes: Endpoints, recorder: Arc<LoadRecorder>) {
    loop {
        if let Err(error) = receive(&nodes, &recorder).await {
            recorder.refused(format!("receive or delete: {}", word(&error)));
            sleep(PAUSE).await;
        }
    }
}

async fn receive(nodes: &Endpoints, recorder: &LoadRecorder) -> Result<(), Error> {
    let request = ReceiveMessageRequest {
        queue_name: QUEUE.to_owned(),
        max_messages: 10,
        visibility_timeout: Some(HIDDEN_SECONDS),
        wait_seconds: 1,
        ..Default::default()
    };
    let receive = |session: Session, request| async move { session.queues().receive_message(request).await };
    let messages = nodes.call(Repeat::Freely, request, receive).await?.messages;
    let receipt_handles: Vec<String> = messages.iter().map(|message| message.receipt_handle.clone()).collect();
    // Record the messages even if deleting fails. At worst they are received again.
    recorder.received(messages);
    if receipt_handles.is_empty() {
        return Ok(());
    }
    let request =
        DeleteMessageRequest { queue_name: QUEUE.to_owned(), receipt_handles, ..DeleteMessageRequest::default() };
    let delete = |session: Session, request| async move { session.queues().delete_message(request).await };
    nodes.call(Repeat::Freely, request, delete).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_have_distinct_locations() {
        let places: std::collections::BTreeSet<_> = (0..3 * KEYS).map(slot_location).collect();
        assert_eq!(places.len() as u64, 3 * KEYS);
        assert!(places.iter().all(|(rule, _)| *rule < 3));
    }
}
