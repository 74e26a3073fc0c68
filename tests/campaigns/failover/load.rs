//! Generates load with producers, a control plane writer and consumers. They use the client library, which fails over
//! and retries only puts that certainly were not stored.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bascule_api::client::endpoints::Endpoints;
use bascule_api::client::retry::Repeat;
use bascule_api::client::{Context, Deadlines, Session};
use bascule_api::error::Error;
use bascule_api::reasons::{Again, Reason};
use bascule_api::v1::{
    DeleteMessageRequest, ListTagsForResourceRequest, PutEventsRequest, PutEventsRequestEntry, ReceiveMessageRequest,
    TagResourceRequest,
};
use bascule_tests::Outcome;
use bascule_tests::chance::SystemAmbient;
use bascule_tests::client::entry;
use bascule_tests::ledger::{Put, PutStatus};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep};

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
const BATCH: u64 = 10;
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
    // Dropping the set aborts the tasks.
    _tasks: JoinSet<()>,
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
    let mut tasks = JoinSet::new();
    for number in 0..PRODUCERS {
        tasks.spawn(produce(number, puts.clone(), Arc::clone(recorder)));
    }
    let receives = over(RECEIVE_DEADLINES)?;
    for _ in 0..CONSUMERS {
        tasks.spawn(consume(receives.clone(), Arc::clone(recorder)));
    }
    tasks.spawn(write(over(PUT_DEADLINES)?, Arc::clone(recorder), rules.to_vec()));
    Ok(Load { puts, _tasks: tasks })
}

async fn produce(number: usize, nodes: Endpoints, recorder: Arc<LoadRecorder>) {
    let mut ticks = interval(PUT_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut next = 0;
    loop {
        ticks.tick().await;
        // Mark this caller as busy before checking for a pause. Then no call can start once the load is both paused and
        // idle.
        let _work = recorder.work();
        if recorder.is_held() {
            continue;
        }
        let mut open: Vec<String> = (next..next + BATCH).map(|at| format!("{number}-{at}")).collect();
        next += BATCH;
        while !open.is_empty() {
            let told = put(&nodes, &open).await;
            let mut again = Vec::new();
            let mut puts = Vec::new();
            for (own, told) in open.into_iter().zip(told) {
                match told {
                    EntryAttempt::Over(fate) => puts.push(Put { mark: mark(SOURCE, &own), fate }),
                    EntryAttempt::NotWritten(why) => {
                        recorder.refused(why);
                        again.push(own);
                    }
                }
            }
            open = again;
            recorder.record_puts(number, puts, Instant::now());
            if !open.is_empty() {
                sleep(PAUSE).await;
            }
        }
    }
}

/// The result of one attempt to put an entry.
enum EntryAttempt {
    Over(PutStatus),
    /// The entry certainly was not stored, for this reason.
    NotWritten(String),
}

async fn put(nodes: &Endpoints, open: &[String]) -> Vec<EntryAttempt> {
    let entries: Vec<PutEventsRequestEntry> =
        open.iter().map(|own| entry(SOURCE, "put", &format!(r#"{{"mark":"{own}"}}"#))).collect();
    match nodes.put_events(&PutEventsRequest { entries, ..PutEventsRequest::default() }).await {
        Ok(answer) => answer.entries.iter().map(|told| of_entry(&told.event_id, &told.error_code)).collect(),
        Err(error) => open.iter().map(|_| of_error(&error)).collect(),
    }
}

fn of_entry(id: &str, code: &str) -> EntryAttempt {
    if !id.is_empty() {
        return EntryAttempt::Over(PutStatus::Acknowledged(id.to_owned()));
    }
    of_reason(Reason::from_name(code), code)
}

fn of_error(error: &Error) -> EntryAttempt {
    match error {
        Error::Refused(refusal) => of_reason(Some(refusal.reason), refusal.reason.name()),
        Error::Unreachable { .. } | Error::Silent { .. } => EntryAttempt::NotWritten("no connection".to_owned()),
        Error::Deadline { .. } => of_reason(None, "no answer in time"),
        other => of_reason(None, &other.to_string()),
    }
}

fn of_reason(reason: Option<Reason>, name: &str) -> EntryAttempt {
    match reason.map(|reason| (reason, reason.again())) {
        Some((_, Again::Later)) => EntryAttempt::NotWritten(name.to_owned()),
        // Cancelled calls and internal errors have an unknown outcome, even though they are not marked as retryable.
        Some((reason, Again::Never)) if reason != Reason::Cancelled && reason != Reason::Internal => {
            EntryAttempt::Over(PutStatus::Refused(name.to_owned()))
        }
        _ => EntryAttempt::Over(PutStatus::Unknown(name.to_owned())),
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
    for value in 0.. {
        let mut work = recorder.work();
        while recorder.is_held() {
            drop(work);
            ticks.tick().await;
            work = recorder.work();
        }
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
    fn only_definitely_unwritten_puts_are_retried() {
        let word = |told: EntryAttempt| match told {
            EntryAttempt::Over(PutStatus::Acknowledged(_)) => "acknowledged",
            EntryAttempt::Over(PutStatus::Refused(_)) => "refused",
            EntryAttempt::Over(PutStatus::Unknown(_)) => "unknown",
            EntryAttempt::NotWritten(_) => "again",
        };
        for (id, code, told) in [
            ("a", "", "acknowledged"),
            ("", "NO_LEADER", "again"),
            ("", "STALE_VIEW", "again"),
            ("", "OUTCOME_UNKNOWN", "unknown"),
            ("", "CANCELLED", "unknown"),
            ("", "INTERNAL", "unknown"),
            ("", "ACCESS_DENIED", "refused"),
            ("", "SOMETHING_NEWER", "unknown"),
        ] {
            assert_eq!(word(of_entry(id, code)), told, "{id} {code}");
        }
        let broken = Error::Foreign { code: tonic::Code::Unavailable, message: "connection reset".to_owned() };
        assert_eq!(word(of_error(&broken)), "unknown");
        assert_eq!(word(of_error(&Error::Deadline { deadline_ms: 1 })), "unknown");
        assert_eq!(word(of_error(&Error::Silent { endpoint: String::new(), deadline_ms: 1 })), "again");
    }

    #[test]
    fn slots_have_distinct_locations() {
        let places: std::collections::BTreeSet<_> = (0..3 * KEYS).map(slot_location).collect();
        assert_eq!(places.len() as u64, 3 * KEYS);
        assert!(places.iter().all(|(rule, _)| *rule < 3));
    }
}
