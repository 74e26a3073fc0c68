//! Records concurrent bus operations and checks that they are linearizable.
//!
//! In: clients at several nodes; a seed.
//! Out: every call with logical start and end times, and whether the history is linearizable.
//! Never: a retry recorded as the same call, or a misclassified response.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use bascule_api::client::{Context, Deadlines};
use bascule_api::reasons::{Again, Reason};
use bascule_api::status::Refusal;
use bascule_api::v1::{CreateEventBusRequest, DeleteEventBusRequest, DescribeEventBusRequest, UpdateEventBusRequest};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::Status;

use crate::Outcome;
use crate::chance::TestRng;
use crate::client::Client;
use crate::linear;

/// Call timeout. The outcome of a call that times out is unknown.
const ANSWER_LIMIT_MS: u64 = 4_000;
/// Connection timeout.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);
/// Pause after a failed connection attempt.
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);
/// Calls per bus before all clients move to the next bus. Longer histories are slow to check.
const CALLS_COUNT: u64 = 90;

/// An operation on a bus. Each value is written only once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BusOperation {
    /// Creates the bus with this value.
    Create(u64),
    /// Sets the bus's value.
    Update(u64),
    /// Deletes the bus.
    Delete,
    /// Reads the bus's value.
    Read,
}

/// The result of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BusResult {
    /// The operation succeeded.
    Done,
    /// The bus already exists.
    Exists,
    /// The bus does not exist.
    Missing,
    /// The bus has this value.
    Found(u64),
    /// The operation may have taken effect, or may still do so.
    Unknown,
}

/// A recorded call. Calls that certainly were not executed are not recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Call {
    /// The node that was asked.
    pub node: u64,
    /// The bus.
    pub bus: u64,
    /// The requested operation.
    pub operation: BusOperation,
    /// Logical start time.
    pub began: u64,
    /// Logical end time.
    pub ended: u64,
    /// The result.
    pub result: BusResult,
}

impl linear::Call for Call {
    /// The value, if the bus exists.
    type There = Option<u64>;

    fn began(&self) -> u64 {
        self.began
    }

    fn ended(&self) -> Option<u64> {
        (self.result != BusResult::Unknown).then_some(self.ended)
    }

    fn after(&self, there: Option<u64>) -> Option<Option<u64>> {
        match (self.operation, self.result, there) {
            (BusOperation::Create(value), BusResult::Done | BusResult::Unknown, None) => Some(Some(value)),
            (BusOperation::Create(_), BusResult::Exists | BusResult::Unknown, Some(_)) => Some(there),
            (BusOperation::Update(value), BusResult::Done | BusResult::Unknown, Some(_)) => Some(Some(value)),
            (BusOperation::Update(_), BusResult::Missing | BusResult::Unknown, None) => Some(there),
            // Deleting a missing bus succeeds.
            (BusOperation::Delete, BusResult::Done | BusResult::Unknown, _) => Some(None),
            (BusOperation::Read, BusResult::Found(value), Some(is)) => (is == value).then_some(there),
            (BusOperation::Read, BusResult::Missing, None) => Some(there),
            _ => None,
        }
    }
}

/// Clients that call until they are stopped.
#[derive(Debug)]
pub struct Recorder {
    tasks: JoinSet<()>,
    state: Arc<RecorderState>,
}

#[derive(Debug)]
struct RecorderState {
    contexts: Vec<(u64, Context)>,
    stop: AtomicBool,
    next: AtomicU64,
    begun: AtomicU64,
    calls: Mutex<Vec<Call>>,
}

impl Recorder {
    /// Starts the clients. Each switches to the next node after a failure, and occasionally at random.
    #[must_use]
    pub fn start(contexts: Vec<(u64, Context)>, clients: u64, rng: &mut TestRng) -> Self {
        let (next, begun, calls) = (AtomicU64::new(1), AtomicU64::new(0), Mutex::default());
        let state = Arc::new(RecorderState { contexts, stop: AtomicBool::new(false), next, begun, calls });
        let mut tasks = JoinSet::new();
        for client in 0..clients {
            tasks.spawn(ask(client, Arc::clone(&state), TestRng::seeded(rng.draw())));
        }
        Self { tasks, state }
    }

    /// Returns the number of calls with a known result.
    #[must_use]
    pub fn answered(&self) -> usize {
        self.state.calls().iter().filter(|call| call.result != BusResult::Unknown).count()
    }

    /// Waits for in-flight calls and returns the history.
    ///
    /// # Errors
    /// Fails if a client panicked.
    pub async fn stop(mut self) -> Outcome<Vec<Call>> {
        self.state.stop.store(true, Ordering::Relaxed);
        while let Some(ended) = self.tasks.join_next().await {
            ended?;
        }
        Ok(self.state.calls())
    }
}

/// Checks that each bus's history is linearizable. Returns the number of buses.
///
/// # Errors
/// Fails if a history is not linearizable.
pub fn check_linearizable(calls: &[Call]) -> Outcome<usize> {
    let mut buses: BTreeMap<u64, Vec<Call>> = BTreeMap::new();
    for call in calls {
        buses.entry(call.bus).or_default().push(*call);
    }
    for (bus, calls) in &buses {
        if let Err(why) = linear::check(calls) {
            bail!("the calls about bus {bus}: {why}\nof these:\n{}", lines(calls));
        }
    }
    Ok(buses.len())
}

fn lines(calls: &[Call]) -> String {
    calls.iter().map(|call| format!("{call:?}")).collect::<Vec<String>>().join("\n")
}

/// Appends a read of an overwritten value, which the checker must reject.
///
/// # Errors
/// Fails if no bus has two successive confirmed writes.
pub fn inject_stale_read(calls: &mut Vec<Call>) -> Outcome {
    let end = calls.iter().map(|call| call.ended).max().unwrap_or_default();
    let wrote = |call: &&Call| {
        call.result == BusResult::Done && matches!(call.operation, BusOperation::Create(_) | BusOperation::Update(_))
    };
    let value = |call: &Call| match call.operation {
        BusOperation::Create(value) | BusOperation::Update(value) => value,
        BusOperation::Delete | BusOperation::Read => 0,
    };
    let pair = calls.iter().filter(wrote).find_map(|old| {
        let later = |new: &&Call| new.bus == old.bus && old.ended < new.began;
        calls.iter().filter(wrote).find(later).map(|_| *old)
    });
    let old = pair.context("no value was overwritten")?;
    ensure!(value(&old) > 0, "a value that nobody wrote");
    calls.push(Call {
        operation: BusOperation::Read,
        result: BusResult::Found(value(&old)),
        began: end + 1,
        ended: end + 2,
        ..old
    });
    Ok(())
}

impl RecorderState {
    fn calls(&self) -> Vec<Call> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn place(&self) -> u64 {
        self.next.fetch_add(1, Ordering::SeqCst)
    }
}

async fn ask(client: u64, state: Arc<RecorderState>, mut rng: TestRng) {
    let mut at = usize::try_from(client).unwrap_or_default();
    let mut open: Option<(u64, Client)> = None;
    let pause = Duration::from_millis(if crate::is_long() { 50 } else { 120 });
    while !state.stop.load(Ordering::Relaxed) {
        let Some((node, caller)) = &open else {
            at += 1;
            let (node, context) = &state.contexts[at % state.contexts.len()];
            open = connected(context).await.map(|client| (*node, client));
            if open.is_none() {
                tokio::time::sleep(RECONNECT_PAUSE).await;
            }
            continue;
        };
        let bus = state.begun.fetch_add(1, Ordering::SeqCst) / CALLS_COUNT;
        let began = state.place();
        // Logical times are unique, so the values are too.
        let operation = match rng.below(10) {
            0 | 1 => BusOperation::Create(began),
            2..=4 => BusOperation::Update(began),
            5 => BusOperation::Delete,
            _ => BusOperation::Read,
        };
        let answer = call(caller, bus, operation).await;
        let ended = state.place();
        let node = *node;
        let result = answer.as_ref().map_or_else(refused, |result| Some(*result));
        // A read without a response carries no information.
        if let Some(result) = result.filter(|result| operation != BusOperation::Read || *result != BusResult::Unknown) {
            let call = Call { node, bus, operation, began, ended, result };
            state.calls.lock().unwrap_or_else(PoisonError::into_inner).push(call);
        }
        let moves = rng.below(16) == 0;
        if moves || answer.is_err_and(|status| !is_answer(&status)) {
            open = None;
        }
        tokio::time::sleep(pause).await;
    }
}

async fn connected(context: &Context) -> Option<Client> {
    let client = timeout(CONNECT_LIMIT, Client::connect(context)).await.ok()?.ok()?;
    let deadlines = Deadlines { attempt_ms: ANSWER_LIMIT_MS, call_ms: ANSWER_LIMIT_MS };
    Some(Client::over(client.session().clone().with_deadlines(deadlines)))
}

async fn call(client: &Client, bus: u64, operation: BusOperation) -> Result<BusResult, Status> {
    let name = format!("history-{bus}");
    let mut buses = client.session().event_buses();
    match operation {
        BusOperation::Create(value) => {
            let request =
                CreateEventBusRequest { name, description: value.to_string(), ..CreateEventBusRequest::default() };
            buses.create_event_bus(request).await.map(|_| BusResult::Done)
        }
        BusOperation::Update(value) => {
            let description = Some(value.to_string());
            let request = UpdateEventBusRequest { name, description, ..UpdateEventBusRequest::default() };
            buses.update_event_bus(request).await.map(|_| BusResult::Done)
        }
        BusOperation::Delete => {
            let request = DeleteEventBusRequest { name, ..DeleteEventBusRequest::default() };
            buses.delete_event_bus(request).await.map(|_| BusResult::Done)
        }
        BusOperation::Read => {
            let request = DescribeEventBusRequest { name, ..DescribeEventBusRequest::default() };
            let answer = buses.describe_event_bus(request).await?.into_inner();
            let value = answer.event_bus.and_then(|bus| bus.description.parse().ok());
            // The default value is never written, so the checker will reject it.
            Ok(BusResult::Found(value.unwrap_or_default()))
        }
    }
}

/// Whether the error is a regular response, so the client can keep using this node.
fn is_answer(status: &Status) -> bool {
    Refusal::from_status(status)
        .is_ok_and(|refusal| matches!(refusal.reason, Reason::ResourceNotFound | Reason::ResourceAlreadyExists))
}

/// Converts an error to a result, or to `None` if the call was not executed.
fn refused(status: &Status) -> Option<BusResult> {
    let Ok(refusal) = Refusal::from_status(status) else { return Some(BusResult::Unknown) };
    match refusal.reason {
        Reason::ResourceNotFound => Some(BusResult::Missing),
        Reason::ResourceAlreadyExists => Some(BusResult::Exists),
        Reason::Cancelled => Some(BusResult::Unknown),
        reason if reason.again() == Again::Unknown => Some(BusResult::Unknown),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(operation: BusOperation, began: u64, ended: u64, result: BusResult) -> Call {
        Call { node: 1, bus: 0, operation, began, ended, result }
    }

    #[test]
    fn checker_accepts_only_linearizable_histories() {
        use BusOperation::{Create, Delete, Read, Update};
        use BusResult::{Done, Exists, Found, Missing, Unknown};
        type Row<'a> = (&'a [(BusOperation, u64, u64, BusResult)], bool);
        let rows: [Row<'_>; 10] = [
            (&[(Create(1), 1, 2, Done), (Update(3), 3, 4, Done), (Read, 5, 6, Found(3))], true),
            // A stale read.
            (&[(Create(1), 1, 2, Done), (Update(3), 3, 4, Done), (Read, 5, 6, Found(1))], false),
            (&[(Create(1), 1, 2, Done), (Update(3), 3, 6, Done), (Read, 4, 5, Found(1))], true),
            // A value is read and then disappears.
            (&[(Create(1), 1, 9, Done), (Read, 2, 3, Found(1)), (Read, 4, 5, Missing)], false),
            (&[(Create(1), 1, 2, Done), (Delete, 3, 4, Unknown), (Read, 5, 6, Found(1)), (Read, 7, 8, Missing)], true),
            (&[(Create(1), 1, 2, Done), (Delete, 3, 4, Done), (Create(5), 5, 6, Exists)], false),
            (&[(Update(1), 1, 2, Missing), (Create(3), 3, 4, Done), (Create(5), 5, 6, Exists)], true),
            // An update with an unknown outcome is seen and then lost.
            (
                &[(Create(1), 1, 2, Done), (Update(3), 3, 4, Unknown), (Read, 5, 6, Found(3)), (Read, 7, 8, Found(1))],
                false,
            ),
            (&[(Read, 1, 2, Found(0))], false),
            (&[(Delete, 1, 2, Done), (Read, 3, 4, Missing)], true),
        ];
        for (calls, fits) in rows {
            let calls: Vec<Call> = calls
                .iter()
                .map(|(operation, began, ended, result)| call(*operation, *began, *ended, *result))
                .collect();
            assert_eq!(check_linearizable(&calls).is_ok(), fits, "{calls:?}");
        }
    }

    #[test]
    fn an_injected_stale_read_is_found() {
        let mut calls = vec![
            call(BusOperation::Create(1), 1, 2, BusResult::Done),
            call(BusOperation::Update(3), 3, 4, BusResult::Done),
            call(BusOperation::Read, 5, 6, BusResult::Found(3)),
        ];
        assert_eq!(check_linearizable(&calls).unwrap(), 1);
        inject_stale_read(&mut calls).unwrap();
        let why = check_linearizable(&calls).unwrap_err().to_string();
        assert!(why.contains("no order fits"), "{why}");
        assert!(inject_stale_read(&mut Vec::new()).is_err());
    }
}
