//! Load balancing and failover across a cluster's nodes, with backoff for nodes that fail.
//!
//! In: the nodes' contexts, a clock and a source of randomness.
//! Out: [`Endpoints::call`] and [`Endpoints::put_events`], served by the first node that can respond.
//! Never: retries a publish that may have succeeded, sends one call to two nodes at once, or starts another round
//! without a backoff.

use std::collections::HashMap;
use std::fmt;
use std::future::Future;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bascule_model::ambient::{Clock, Entropy};
use bascule_model::time::BootMillis;
use tokio::time::timeout;
use tonic::transport::Endpoint;
use tonic::{Code, Request, Response, Status};

use crate::client::credentials::{CredentialFiles, Renewal};
use crate::client::put::Put;
use crate::client::put_stream::PutStream;
use crate::client::retry::{self, Repeat, Rounds, Schedule};
use crate::client::runtime::Stopwatch;
use crate::client::wire::SessionToken;
use crate::client::{Context, Deadlines, Session, failure, random_u64};
use crate::error::Error;
use crate::limits::{
    ENDPOINT_CONNECT_MAX_MS, ENDPOINT_REST_FIRST_MS, ENDPOINT_REST_MAX_MS, RESOLVE_MAX_MS, RESOLVE_ROUNDS_COUNT,
};
use crate::reasons::Reason;
use crate::status::Refusal;
use crate::v1::{PutEventsRequest, PutEventsResponse};

/// A pool of nodes. Cheap to clone; clones share the connections and node health.
#[derive(Clone)]
pub struct Endpoints {
    places: Arc<[PooledNode]>,
    turn: Arc<AtomicUsize>,
    clock: Arc<dyn Clock>,
    pub(super) entropy: Arc<dyn Entropy>,
    pub(super) deadlines: Deadlines,
    pub(super) schedule: Schedule,
    /// The refusals that only the deadline limits.
    waited_out: &'static [Reason],
    /// How long a put tries to learn an unknown outcome.
    pub(super) resolve_ms: u64,
    /// The session token, if calls act as a role.
    token: Option<SessionToken>,
    renewal: Option<Arc<Mutex<Renewal>>>,
    /// The ARNs of the queues that had reminders, by the name that the caller gave.
    pub(super) queue_arns: Arc<Mutex<HashMap<String, String>>>,
}

/// One node.
struct PooledNode {
    /// Replaced with the credentials.
    endpoint: Mutex<Arc<Endpoint>>,
    state: Mutex<PooledNodeState>,
    /// The number of calls in flight.
    open: AtomicUsize,
    /// The number of connection attempts in progress.
    dialing: AtomicUsize,
}

#[derive(Default)]
struct PooledNodeState {
    session: Option<Session>,
    /// Consecutive failures.
    failures: u32,
    /// Until this time, the node is used only after the others have been tried.
    not_before: BootMillis,
}

/// Increments a counter, and decrements it on drop.
struct CounterGuard<'a>(&'a AtomicUsize);

/// A call's progress through the nodes.
struct FailoverRound {
    rounds: Rounds,
    /// The time since the call began.
    time: Stopwatch,
    tried: Vec<bool>,
    /// The index of the node tried last.
    last_tried: Option<usize>,
    last: Option<Error>,
}

/// How one attempt failed.
enum CallFailure {
    /// Nothing was sent.
    Unsent(Error),
    /// The server returned an error, or the connection broke.
    Status(Status),
    /// The attempt timed out.
    TimedOut,
}

impl Endpoints {
    /// Creates a pool with one node per context. Connections are opened on first use.
    ///
    /// # Errors
    /// Fails with [`Error::Endpoint`] or [`Error::Credentials`] if a context is invalid or the list is empty.
    pub fn new(contexts: &[Context], clock: Arc<dyn Clock>, entropy: Arc<dyn Entropy>) -> Result<Self, Error> {
        let endpoints = contexts.iter().map(Context::endpoint).collect::<Result<Vec<_>, _>>()?;
        if endpoints.is_empty() {
            return Err(Error::Endpoint { endpoint: String::new() });
        }
        Ok(Self::over(endpoints, clock, entropy))
    }

    /// Creates a pool that begins with `session`, which is connected to `contexts[at]`, and has its role and settings.
    ///
    /// # Errors
    /// Fails like [`Endpoints::new`].
    pub fn around(session: &Session, contexts: &[Context], at: usize) -> Result<Self, Error> {
        let pool = Self::new(contexts, Arc::new(Stopwatch::start()), Arc::clone(&session.entropy))?;
        if let Some(place) = pool.places.get(at) {
            place.state().session = Some(session.clone());
        }
        pool.turn.store(at, Ordering::Relaxed);
        let Session { deadlines, schedule, waited_out, .. } = *session;
        Ok(Self { token: session.connection.token(), deadlines, schedule, waited_out, ..pool })
    }

    pub(in crate::client) fn over(endpoints: Vec<Endpoint>, clock: Arc<dyn Clock>, entropy: Arc<dyn Entropy>) -> Self {
        let place = |endpoint| PooledNode {
            endpoint: Mutex::new(Arc::new(endpoint)),
            state: Mutex::default(),
            open: AtomicUsize::new(0),
            dialing: AtomicUsize::new(0),
        };
        Self {
            places: endpoints.into_iter().map(place).collect(),
            turn: Arc::default(),
            queue_arns: Arc::default(),
            clock,
            entropy,
            deadlines: Deadlines::default(),
            schedule: Schedule::default(),
            waited_out: retry::THROTTLING,
            token: None,
            renewal: None,
            resolve_ms: RESOLVE_MAX_MS,
        }
    }

    /// Sends a token from AssumeRole with every call, to act as that role. Existing clones are not affected.
    ///
    /// # Errors
    /// Fails with [`Error::Token`] if the token is malformed.
    pub fn with_session_token(self, token: &str) -> Result<Self, Error> {
        Ok(Self { token: Some(SessionToken::read(token)?), ..self })
    }

    /// Picks up renewed credentials: a call reads these files if none has in the last second. If they have changed and
    /// can be used, later calls open new connections with them. Calls and streams in progress finish on the old ones.
    #[must_use]
    pub fn with_credential_files(self, files: CredentialFiles) -> Self {
        Self { renewal: Some(Arc::new(Mutex::new(Renewal::new(files)))), ..self }
    }

    /// Sets the deadlines. The attempt deadline applies to each node separately.
    #[must_use]
    pub const fn with_deadlines(mut self, deadlines: Deadlines) -> Self {
        self.deadlines = deadlines;
        self
    }

    /// Sets the retry schedule. Each attempt in the schedule is one round over all nodes. Its limits also apply to
    /// throttling, which is otherwise waited out until the deadline.
    #[must_use]
    pub const fn with_schedule(mut self, schedule: Schedule) -> Self {
        self.schedule = schedule;
        self.waited_out = &[];
        self
    }

    /// Returns the number of calls in flight to the node at index `at`.
    #[must_use]
    pub fn open_calls(&self, at: usize) -> usize {
        self.places.get(at).map_or(0, |place| place.open.load(Ordering::Acquire))
    }

    /// Tries the nodes in turn until the call succeeds, fails permanently or times out. `send` is called for each
    /// attempt with the node's session and a request whose deadline is set.
    ///
    /// # Errors
    /// Fails like [`Session::call`], or with [`Error::Unreachable`] if no node accepts a connection.
    pub async fn call<Q, A, F, W>(&self, repeat: Repeat, request: Q, send: F) -> Result<A, Error>
    where
        Q: Clone,
        F: Fn(Session, Request<Q>) -> W,
        W: Future<Output = Result<Response<A>, Status>>,
    {
        let attempts = async {
            let mut round = FailoverRound::new(self);
            loop {
                let Some(at) = self.pick(&mut round) else {
                    if self.next_round(&mut round).await? {
                        continue;
                    }
                    // There is at least one node, and each was tried.
                    return Err(round.last.unwrap_or(Error::Deadline { deadline_ms: self.deadlines.call_ms }));
                };
                match self.attempt(at, request.clone(), &send).await {
                    Ok(answer) => return Ok(answer),
                    Err(failed) => self.handle_failure(&mut round, repeat, failed).await?,
                }
            }
        };
        let deadline_ms = self.deadlines.call_ms;
        timeout(Duration::from_millis(deadline_ms), attempts).await.unwrap_or(Err(Error::Deadline { deadline_ms }))
    }

    /// Publishes entries, retrying on another node those that were not written. After an unknown outcome, it asks the
    /// cluster which those are. The response has one result per entry, in order. An entry whose outcome stays unknown
    /// has the code `OUTCOME_UNKNOWN` or `DEADLINE_EXCEEDED`.
    ///
    /// # Errors
    /// Fails like [`Endpoints::call`] if the error applies to all entries.
    pub async fn put_events(&self, request: &PutEventsRequest) -> Result<PutEventsResponse, Error> {
        self.put_events_on(&[], request).await
    }

    pub(super) fn now(&self) -> BootMillis {
        self.clock.boot()
    }

    /// The same pool, trying each node only once.
    pub(super) fn single_round(&self) -> Self {
        self.clone().with_schedule(Schedule { attempts_max_count: 1, ..self.schedule })
    }

    /// The same pool, without waiting out `OVERLOADED`.
    pub(super) fn leaving_overload(&self) -> Self {
        let waited_out: &'static [Reason] = if self.waited_out.is_empty() { &[] } else { &[Reason::Throttled] };
        Self { waited_out, ..self.clone() }
    }

    /// Makes later calls open new connections. Calls in flight finish on the old ones.
    pub(super) fn disconnect(&self) {
        self.places.iter().for_each(|place| place.state().session = None);
    }

    /// Creates a put stream for each node, and the futures that run them.
    pub(super) fn put_streams(&self) -> (Vec<PutStream>, Vec<impl Future<Output = ()> + Send + use<>>) {
        self.places.iter().map(|_| PutStream::new(self.deadlines.attempt_ms())).unzip()
    }

    /// Like [`Endpoints::put_events`], using the stream of each node that has one.
    pub(super) async fn put_events_on(
        &self,
        streams: &[PutStream],
        request: &PutEventsRequest,
    ) -> Result<PutEventsResponse, Error> {
        let (mut put, mut lost) = (Put::new(request), None);
        let outcome = self.put_all(streams, &mut put, &mut lost).await;
        match (outcome, lost) {
            (Err(error), _) if put.fails_whole() => return Err(error),
            (_, Some(error)) if put.is_all_unknown() => return Err(error),
            (Err(error), _) => drop(put.record_failure(&error)),
            (Ok(()), _) => {}
        }
        Ok(put.into_response())
    }

    /// `lost` gets the error of the last attempt whose outcome was unknown.
    async fn put_all(&self, streams: &[PutStream], put: &mut Put<'_>, lost: &mut Option<Error>) -> Result<(), Error> {
        let (mut round, deadline_ms) = (FailoverRound::new(self), self.deadlines.call_ms);
        let (began, mut limit_ms) = (self.now(), deadline_ms);
        loop {
            let was_in_doubt = put.is_in_doubt();
            let left = Duration::from_millis(limit_ms.saturating_sub(self.now().since(began)));
            if !timeout(left, self.put_once(streams, (put, lost), &mut round))
                .await
                .map_err(|_| Error::Deadline { deadline_ms })??
            {
                return Ok(());
            }
            if !put.is_in_doubt() {
                limit_ms = deadline_ms;
            } else if !was_in_doubt {
                limit_ms = deadline_ms.min(self.now().since(began) + self.resolve_ms);
                round.rounds.extra = if self.schedule.attempts_max_count > 1 { RESOLVE_ROUNDS_COUNT } else { 0 };
            }
        }
    }

    /// Sends one request, or pauses between two rounds. Returns whether to go on.
    async fn put_once(
        &self,
        streams: &[PutStream],
        (put, lost): (&mut Put<'_>, &mut Option<Error>),
        round: &mut FailoverRound,
    ) -> Result<bool, Error> {
        let Some(at) = self.pick(round) else {
            // With no call-level error, each remaining entry carries its own error.
            return if self.next_round(round).await? { Ok(true) } else { round.last.take().map_or(Ok(false), Err) };
        };
        let send = |session: Session, request| async move {
            match streams.get(at) {
                Some(stream) => stream.put(session, request).await,
                None => session.events().put_events(request).await,
            }
        };
        let asks = put.is_in_doubt();
        match self.attempt(at, put.next_request(&*self.entropy, self.now())?, &send).await {
            Ok(answer) => {
                put.record(answer, self.now());
                round.rounds.note(put.retry_reason());
                round.last = None;
                if asks {
                    round.tried[at] = false;
                } else if !put.is_done() {
                    self.back_off(at);
                }
                return Ok(!put.is_done());
            }
            Err(failed) => {
                match self.handle_failure(round, if asks { Repeat::Freely } else { Repeat::IfRefused }, failed).await {
                    Ok(()) => {}
                    // A connection that breaks has many codes, and the question is safe to repeat after any.
                    Err(Error::Foreign { .. }) if asks => {}
                    Err(error) if put.record_failure(&error) => *lost = Some(error),
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(true)
    }

    /// Picks the next untried node, preferring the least remaining backoff and then the fewest calls in flight. This
    /// keeps a stalled node from attracting all callers before the first one times out.
    fn pick(&self, round: &mut FailoverRound) -> Option<usize> {
        let now = self.clock.boot();
        let rest = |at: &usize| {
            let place = &self.places[*at];
            let state = place.state();
            let is_dialed = state.session.is_none() && place.dialing.load(Ordering::Acquire) > 0;
            (is_dialed, state.not_before.since(now), place.open.load(Ordering::Acquire))
        };
        let count = self.places.len();
        let at = match round.last_tried {
            Some(last) => {
                (1..=count).map(|nth| (last + nth) % count).filter(|at| !round.tried[*at]).min_by_key(rest)?
            }
            None => {
                let rests: Vec<_> = (0..count).map(|at| rest(&at)).collect();
                let least = *rests.iter().min()?;
                // Round-robin among equally good nodes, so that a failed node's load does not all go to its neighbour.
                let ready: Vec<usize> = (0..count).filter(|at| rests[*at] == least).collect();
                ready[self.turn.fetch_add(1, Ordering::Relaxed) % ready.len()]
            }
        };
        round.last_tried = Some(at);
        round.tried[at] = true;
        Some(at)
    }

    /// One attempt at one node.
    async fn attempt<Q, A, F, W>(&self, at: usize, request: Q, send: &F) -> Result<A, CallFailure>
    where
        F: Fn(Session, Request<Q>) -> W,
        W: Future<Output = Result<Response<A>, Status>>,
    {
        let session = self.session(at).await.map_err(CallFailure::Unsent)?;
        let limit = Duration::from_millis(self.deadlines.attempt_ms());
        let mut sent = Request::new(request);
        sent.set_timeout(limit);
        let place = &self.places[at];
        let open = CounterGuard::new(&place.open);
        let answer = timeout(limit, send(session, sent)).await;
        drop(open);
        match answer {
            Ok(Ok(answer)) => {
                place.state().failures = 0;
                Ok(answer.into_inner())
            }
            Ok(Err(status)) => {
                if Refusal::from_status(&status).is_err() {
                    place.state().session = None;
                }
                if is_node_specific(status.code()) || retry::is_timeout(&status) {
                    self.back_off(at);
                }
                Err(CallFailure::Status(status))
            }
            Err(_) => {
                // Do not reuse a connection that timed out.
                place.state().session = None;
                self.back_off(at);
                Err(CallFailure::TimedOut)
            }
        }
    }

    /// Returns a session for this node. Clones share the connection, but each can use a different role.
    async fn session(&self, at: usize) -> Result<Session, Error> {
        Ok(self.connected(at).await?.with_token(self.token.clone()))
    }

    async fn connected(&self, at: usize) -> Result<Session, Error> {
        self.renew();
        let place = &self.places[at];
        if let Some(session) = place.state().session.clone() {
            return Ok(session);
        }
        let endpoint = place.endpoint();
        let limit_ms = ENDPOINT_CONNECT_MAX_MS.min(self.deadlines.attempt_ms());
        let dialing = CounterGuard::new(&place.dialing);
        let connected = timeout(Duration::from_millis(limit_ms), endpoint.connect()).await;
        drop(dialing);
        let channel = match connected {
            Ok(Ok(channel)) => channel,
            Ok(Err(source)) => {
                self.back_off(at);
                return Err(Error::Unreachable { endpoint: endpoint.uri().to_string(), source });
            }
            Err(_) => {
                self.back_off(at);
                return Err(Error::Silent { endpoint: endpoint.uri().to_string(), deadline_ms: limit_ms });
            }
        };
        let session = Session::over(channel, Arc::clone(&self.entropy)).with_deadlines(self.deadlines);
        let mut state = place.state();
        // The credentials may have been replaced during the handshake.
        if Arc::ptr_eq(&endpoint, &place.endpoint()) {
            state.session = Some(session.clone());
        }
        Ok(session)
    }

    /// Switches to new credentials, if the files have some.
    fn renew(&self) {
        let Some(renewal) = &self.renewal else { return };
        let mut renewal = renewal.lock().unwrap_or_else(PoisonError::into_inner);
        let address = |place: &PooledNode| place.endpoint().uri().to_string();
        let Some(context) = renewal.changed(self.now(), || address(&self.places[0])) else { return };
        for place in self.places.iter() {
            if let Ok(endpoint) = (Context { endpoint: address(place), ..context.clone() }).endpoint() {
                *place.endpoint.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(endpoint);
            }
        }
        self.disconnect();
    }

    /// Puts a node into exponential backoff.
    fn back_off(&self, at: usize) {
        let now = self.clock.boot();
        let mut state = self.places[at].state();
        let rest_ms = ENDPOINT_REST_FIRST_MS.saturating_mul(1 << state.failures.min(16)).min(ENDPOINT_REST_MAX_MS);
        state.failures = state.failures.saturating_add(1);
        state.not_before = BootMillis(now.0.saturating_add(rest_ms));
    }

    /// Returns the error if the call must stop. Otherwise returns `Ok` to try the next node, after any wait that the
    /// server requested.
    async fn handle_failure(
        &self,
        round: &mut FailoverRound,
        repeat: Repeat,
        failed: CallFailure,
    ) -> Result<(), Error> {
        let deadline_ms = self.deadlines.attempt_ms();
        match failed {
            // The throttling is why the call fails, so a node that is down must not hide it.
            CallFailure::Unsent(_) if round.rounds.is_throttled_lately() => {}
            CallFailure::Unsent(error) => round.last = Some(error),
            CallFailure::TimedOut if repeat == Repeat::Freely => round.last = Some(Error::Deadline { deadline_ms }),
            CallFailure::TimedOut => return Err(Error::Deadline { deadline_ms }),
            CallFailure::Status(status) => {
                if !retry::may_repeat(repeat, &status) {
                    return Err(failure(status, deadline_ms));
                }
                round.rounds.note(retry::reason_of(&status));
                if retry::asks_to_wait(&status) {
                    let random = random_u64(&*self.entropy)?;
                    let Some(wait) = round.rounds.wait(repeat, &status, random, round.time.ms()) else {
                        return Err(failure(status, deadline_ms));
                    };
                    tokio::time::sleep(wait).await;
                }
                round.last = Some(failure(status, deadline_ms));
            }
        }
        Ok(())
    }

    /// Backs off after a round in which every node failed. Returns `false` if the call must give up.
    async fn next_round(&self, round: &mut FailoverRound) -> Result<bool, Error> {
        let Some(wait) = round.rounds.pause(random_u64(&*self.entropy)?, round.time.ms()) else {
            return Ok(false);
        };
        tokio::time::sleep(wait).await;
        round.rounds.advance();
        round.tried.fill(false);
        Ok(true)
    }
}

impl fmt::Debug for Endpoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let places: Vec<String> = self.places.iter().map(|place| place.endpoint().uri().to_string()).collect();
        f.debug_struct("Endpoints").field("places", &places).finish_non_exhaustive()
    }
}

impl PooledNode {
    fn endpoint(&self) -> Arc<Endpoint> {
        Arc::clone(&self.endpoint.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn state(&self) -> MutexGuard<'_, PooledNodeState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<'a> CounterGuard<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::AcqRel);
        Self(count)
    }
}

impl Drop for CounterGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

impl FailoverRound {
    fn new(pool: &Endpoints) -> Self {
        let rounds = Rounds::new(pool.schedule, pool.waited_out, pool.deadlines.call_ms);
        Self { rounds, time: Stopwatch::start(), tried: vec![false; pool.places.len()], last_tried: None, last: None }
    }
}

/// Whether the error may be specific to this node. Such nodes need a backoff: one that fails fast has the fewest calls
/// in flight and would attract all callers.
const fn is_node_specific(code: Code) -> bool {
    use Code::{DataLoss, Internal, ResourceExhausted, Unauthenticated, Unavailable, Unknown};
    matches!(code, DataLoss | Internal | ResourceExhausted | Unauthenticated | Unavailable | Unknown)
}

#[cfg(test)]
pub(in crate::client) mod tests;
