//! The load generator: concurrent producers that keep putting events through kills and restarts.
//!
//! In: a plan, and a [`Sender`] for each producer or a context for each node.
//! Out: each put's final outcome, and the times of the acknowledgements.
//! Never: a retry of a put that may be stored, or an unknown outcome reported as known.

mod nodes;
pub mod outcome;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bascule_api::client::Context;
use bascule_api::v1::{PutEventsRequest, PutEventsRequestEntry};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::Outcome;
use crate::chance::now_ms;
use crate::client::entry;
use crate::ledger::{Put, PutStatus};
use crate::orders;
use outcome::{NO_CONNECTION, is_retryable};

/// The pause before a retry, after a call that stored nothing, and between the polls of a paused producer.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// How long a put is still retried during shutdown, so that a failover in progress does not count as a rejection.
const LAST_SPAN: Duration = Duration::from_secs(5);

/// The producers' workload.
#[derive(Debug, Clone)]
pub struct ProducerPlan {
    /// The number of concurrent tasks.
    pub producers: usize,
    /// Entries of one call, 1 to 10.
    pub batch: usize,
    /// Calls per producer. If `None`, producers run until stopped.
    pub calls: Option<usize>,
    /// Pause between two calls of one producer.
    pub pause: Duration,
    /// Whether a put that certainly was not stored is sent again, to the next node.
    pub retries: bool,
    /// The bus of every event. Empty means `default`.
    pub bus: String,
    /// `source` of every event.
    pub source: String,
    /// `detail-type` of the events, in turn.
    pub detail_types: Vec<String>,
    /// Bytes that are added to each detail.
    pub padding_bytes: usize,
    /// The control index that a node's view must have reached to handle a put.
    pub min_control_index: u64,
}

impl Default for ProducerPlan {
    fn default() -> Self {
        Self {
            producers: 4,
            batch: 1,
            calls: None,
            pause: Duration::ZERO,
            retries: false,
            bus: String::new(),
            source: "test.producers".to_owned(),
            detail_types: vec!["put".to_owned()],
            padding_bytes: 0,
            min_control_index: 0,
        }
    }
}

impl ProducerPlan {
    /// Producers that retry, and pause after each put.
    #[must_use]
    pub fn retrying(producers: usize, pause: Duration, source: &str) -> Self {
        Self { producers, pause, retries: true, source: source.to_owned(), ..Self::default() }
    }

    fn request(&self, events: &[SentEvent]) -> PutEventsRequest {
        let entries = events.iter().map(|event| {
            let detail =
                format!(r#"{{"mark":"{}","padding":"{}"}}"#, event.put.mark, orders::padding(self.padding_bytes));
            PutEventsRequestEntry {
                event_bus_name: self.bus.clone(),
                ..entry(&self.source, &event.detail_type, &detail)
            }
        });
        PutEventsRequest { entries: entries.collect(), min_control_index: self.min_control_index, ..Default::default() }
    }
}

/// One put with its detail type and outcome.
#[derive(Debug, Clone)]
pub struct SentEvent {
    /// The event's detail type, one of those in the plan.
    pub detail_type: String,
    /// The put's mark and outcome.
    pub put: Put,
    /// When its first attempt began, in milliseconds since 1970.
    pub began_ms: u64,
}

/// How one producer reaches the cluster.
pub trait Sender: Send + 'static {
    /// Whether it records the outcomes itself, so that the producers need not keep them.
    const RECORDS: bool = false;

    /// Makes one attempt, and sets the outcome of each of the request's events.
    fn send(&mut self, request: PutEventsRequest, events: &mut [SentEvent]) -> impl Future<Output = ()> + Send;
}

/// Running producers. Marks are `P-N`, for producer P and entry N.
#[derive(Debug)]
pub struct Producers {
    tasks: JoinSet<()>,
    state: SharedState,
}

#[derive(Debug, Default)]
struct State {
    contexts: Vec<Context>,
    /// The number of times that `contexts` has changed.
    redirects: u64,
    is_stopped: bool,
    is_held: bool,
    unanswered: usize,
    retries: u64,
    begun: BTreeMap<usize, usize>,
    sent: Vec<SentEvent>,
    acknowledged: Vec<Instant>,
}

#[derive(Debug, Clone, Default)]
struct SharedState(Arc<Mutex<State>>);

impl SharedState {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_paused(&self) -> bool {
        let state = self.lock();
        state.is_held && !state.is_stopped
    }
}

impl Producers {
    /// Starts producers with connections of their own. Each prefers one of the nodes.
    #[must_use]
    pub fn start(contexts: impl Into<Vec<Context>>, plan: ProducerPlan) -> Self {
        let (state, contexts) = (SharedState::default(), contexts.into());
        let fails_over = contexts.len() > 1;
        state.lock().contexts = contexts;
        Self::spawn(plan, state.clone(), |producer| nodes::NodeSender::new(producer, state.clone(), fails_over))
    }

    /// Starts producers that put through the given senders.
    pub fn through<S: Sender>(plan: ProducerPlan, sender: impl FnMut(usize) -> S) -> Self {
        Self::spawn(plan, SharedState::default(), sender)
    }

    fn spawn<S: Sender>(plan: ProducerPlan, state: SharedState, mut sender: impl FnMut(usize) -> S) -> Self {
        let task = |producer| produce(producer, plan.clone(), sender(producer), state.clone());
        Self { tasks: (0..plan.producers).map(task).collect(), state }
    }

    /// Points the producers to the daemon's new address.
    pub fn redirect(&self, context: Context) {
        let mut state = self.state.lock();
        (state.contexts, state.redirects) = (vec![context], state.redirects + 1);
    }

    /// Pauses or resumes the producers.
    pub fn hold(&self, is_held: bool) {
        self.state.lock().is_held = is_held;
    }

    /// Events acknowledged so far.
    #[must_use]
    pub fn acknowledged(&self) -> u64 {
        self.state.lock().acknowledged.len() as u64
    }

    /// How many puts each producer has begun, which is also the number in its next mark.
    #[must_use]
    pub fn begun(&self) -> BTreeMap<usize, usize> {
        self.state.lock().begun.clone()
    }

    /// The number of calls in flight.
    #[must_use]
    pub fn unanswered(&self) -> usize {
        self.state.lock().unanswered
    }

    /// The number of retries so far.
    #[must_use]
    pub fn retries(&self) -> u64 {
        self.state.lock().retries
    }

    /// The longest gap between acknowledgements from `from` to `to`.
    #[must_use]
    pub fn longest_gap(&self, from: Instant, to: Instant) -> Duration {
        longest(&self.state.lock().acknowledged, from, to)
    }

    /// Stops the producers after their calls in flight, and returns every event.
    ///
    /// # Errors
    /// Fails if a producer panicked.
    pub async fn stop_with_details(mut self) -> Outcome<Vec<SentEvent>> {
        self.state.lock().is_stopped = true;
        self.join().await?;
        Ok(std::mem::take(&mut self.state.lock().sent))
    }

    /// Like [`Producers::stop_with_details`], but returns only marks and outcomes.
    pub async fn stop(self) -> Outcome<Vec<Put>> {
        Ok(self.stop_with_details().await?.into_iter().map(|event| event.put).collect())
    }

    /// Like [`Producers::stop`], after all producers have made their calls.
    pub async fn finish(mut self) -> Outcome<Vec<Put>> {
        self.join().await?;
        self.stop().await
    }

    async fn join(&mut self) -> Outcome {
        while let Some(ended) = self.tasks.join_next().await {
            ended?;
        }
        Ok(())
    }
}

async fn produce<S: Sender>(producer: usize, plan: ProducerPlan, mut sender: S, state: SharedState) {
    for call in 0..plan.calls.unwrap_or(usize::MAX) {
        while state.is_paused() {
            sleep(RETRY_PAUSE).await;
        }
        if state.lock().is_stopped {
            return;
        }
        let numbers = call * plan.batch..(call + 1) * plan.batch;
        state.lock().begun.insert(producer, numbers.end);
        let event = |number: usize| SentEvent {
            detail_type: plan.detail_types[number % plan.detail_types.len()].clone(),
            put: Put { mark: format!("{producer}-{number}"), fate: PutStatus::Unknown(outcome::NO_RESULT.to_owned()) },
            began_ms: now_ms(),
        };
        let is_stored = put(&plan, &mut sender, &state, numbers.map(event).collect()).await;
        let pause = if is_stored { plan.pause } else { plan.pause.max(RETRY_PAUSE) };
        if !pause.is_zero() {
            sleep(pause).await;
        }
    }
}

/// Sends the events until each has a final outcome. Returns whether any was acknowledged.
async fn put<S: Sender>(plan: &ProducerPlan, sender: &mut S, shared: &SharedState, mut open: Vec<SentEvent>) -> bool {
    let (began, mut is_stored) = (Instant::now(), false);
    loop {
        shared.lock().unanswered += 1;
        sender.send(plan.request(&open), &mut open).await;
        {
            let mut state = shared.lock();
            state.unanswered -= 1;
            let is_last = state.is_stopped && (!plan.retries || began.elapsed() > LAST_SPAN);
            for event in std::mem::take(&mut open) {
                match &event.put.fate {
                    // It never left this process, so it is not a put yet.
                    PutStatus::Refused(why) if why == NO_CONNECTION && !plan.retries => {
                        open.extend((!is_last).then_some(event))
                    }
                    PutStatus::Refused(why) if plan.retries && is_retryable(why) && !is_last => open.push(event),
                    fate => {
                        if matches!(fate, PutStatus::Acknowledged(_)) {
                            state.acknowledged.push(Instant::now());
                            is_stored = true;
                        }
                        state.sent.extend((!S::RECORDS).then_some(event));
                    }
                }
            }
            if open.is_empty() {
                return is_stored;
            }
            state.retries += 1;
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Returns the longest gap in `times` between `from` and `to`.
#[must_use]
pub fn longest(times: &[Instant], from: Instant, to: Instant) -> Duration {
    let mut inside: Vec<Instant> = times.iter().copied().filter(|time| (from..=to).contains(time)).collect();
    inside.push(to);
    inside.sort_unstable();
    let mut before = from;
    let mut longest = Duration::ZERO;
    for time in inside {
        longest = longest.max(time.duration_since(before));
        before = time;
    }
    longest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_gap_includes_both_ends() {
        let from = Instant::now();
        let at = |ms: u64| from + Duration::from_millis(ms);
        let check = |times: &[u64], to: u64| {
            let times: Vec<Instant> = times.iter().map(|ms| at(*ms)).collect();
            u64::try_from(longest(&times, from, at(to)).as_millis()).unwrap()
        };
        assert_eq!(check(&[], 100), 100);
        assert_eq!(check(&[10, 70, 80], 100), 60);
        assert_eq!(check(&[80, 10], 100), 70, "in any order");
        assert_eq!(check(&[90], 100), 90, "from the beginning");
        assert_eq!(check(&[10], 100), 90, "to the end");
        assert_eq!(check(&[10, 500], 100), 90, "what is later does not count");
    }
}
