//! Runs Subscribe streams by executing the decisions of [`flow`], using the same shard queries as ReceiveMessage and
//! DeleteMessage.
//!
//! In: an opened stream of requests.
//! Out: messages, each consuming one credit; results for receipt handles; stream state changes.
//! Never: buffering more messages than the client has credits for, or busy polling. The stream runs only when the connection
//! can send. If the client disconnects, its messages reappear after the visibility timeout.

mod flow;
mod progress;
mod requests;
mod settle;
mod waiting;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bascule_statemachine::codec::shard::{FifoReceive, Receive};
use futures_util::future::OptionFuture;
use futures_util::{FutureExt as _, Stream, stream};
use tokio::sync::{oneshot, watch};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::subscribe_response::Event;
use bascule_api::v1::{
    SubscribeMessages, SubscribeRequest, SubscribeResponse, SubscribeSettled, SubscribeState,
    SubscriptionState as State,
};
use bascule_handlers::{ApiService, queues};
use bascule_ingress::errors;
use bascule_ingress::limits::{RECEIVE_LIMIT_MESSAGES, STREAM_RETRY_MS};
use bascule_ingress::stack::{OpenStream, OpeningStream, shutting_down};
use bascule_model::ambient::TaskKind;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::uid::{ControlIndex, GroupId, Uid};
use bascule_permissions::operation::Operation;
use bascule_statemachine::level::{Feature, RECEIVE_LIMITS};
use bascule_statemachine::limits::SMALL_RECEIVE_LIMIT_ROWS;
use bascule_statemachine::ports::query::LeaderQueryError;
use bascule_statemachine::shard::reply::LeasedMessage;
use bascule_view::View;

use crate::Handlers;
use crate::consumers::{Consumer, Wait};
use crate::handlers;
use crate::handlers::subscribe::flow::{FlowAction, FlowControl, PollResult};
use crate::handlers::subscribe::progress::Progress;
use crate::handlers::subscribe::requests::{SubscribeAction, SubscribeInput};
use crate::handlers::subscribe::waiting::{Ended, WaitingReceives};
use crate::handlers::watches::Watch;
use crate::limits::{
    SUBSCRIBE_JOINED_LIMIT_ACKS, SUBSCRIBE_KEEP_UP_MS, SUBSCRIBE_LIMIT_CREDITS, SUBSCRIBE_RECEIVE_WAIT_MS,
    SUBSCRIBE_START_LIMIT_MS,
};

/// Returns the response stream of one subscription.
pub(super) fn responses(
    service: Handlers,
    opening: OpeningStream<SubscribeRequest>,
) -> impl Stream<Item = Result<SubscribeResponse, Refusal>> + Send {
    stream::try_unfold(SubscriptionPhase::Opening(Box::new((service, opening))), |phase| async {
        let mut subscription = match phase {
            SubscriptionPhase::Opening(opening) => Box::new(Subscription::begin(opening.0, opening.1).await?),
            SubscriptionPhase::Started(subscription) => subscription,
        };
        match subscription.next().await {
            Ok(Some(event)) => {
                Ok(Some((SubscribeResponse { event: Some(event) }, SubscriptionPhase::Started(subscription))))
            }
            Ok(None) => Ok(None),
            Err(refusal) => Err(attach_request_id(refusal, &subscription.request_id)),
        }
    })
}

/// The client's next request, or the end of its side of the stream.
type NextRequest = Result<Option<SubscribeAction>, Refusal>;

enum SubscriptionPhase {
    Opening(Box<(Handlers, OpeningStream<SubscribeRequest>)>),
    Started(Box<Subscription>),
}

struct Subscription {
    service: Handlers,
    opened: OpenStream<SubscribeRequest>,
    request_id: String,
    queue: Uid,
    name: String,
    /// Lists the caller among the queue's consumers.
    listed: Wait,
    visibility_ms: u64,
    flow: FlowControl,
    progress: Progress,
    waiting: WaitingReceives,
    /// Kept from one wait for the queue to the next.
    watch: Option<Watch>,
    /// The groups that had messages at the last query and have not been asked since.
    unasked_groups: VecDeque<GroupId>,
    /// The next such query, if it was started ahead.
    next_groups: Option<oneshot::Receiver<Vec<GroupId>>>,
    /// The results of the requests that are being applied.
    settling: Option<oneshot::Receiver<Result<Vec<SubscribeSettled>, Refusal>>>,
    /// Whether a watch has ended, and since then no message was received and the leaders were not asked.
    expects_message: bool,
    changes: watch::Receiver<ControlIndex>,
    /// What followed the last acks, if it was read with them.
    deferred: Option<NextRequest>,
    /// The responses of the last step that have not been sent yet.
    events: VecDeque<Event>,
    /// The error that ends the stream after the last response is sent.
    end: Option<Refusal>,
}

fn attach_request_id(refusal: Refusal, request_id: &str) -> Refusal {
    if request_id.is_empty() { refusal } else { refusal.with_request_id(request_id) }
}

/// Returns how many messages one receive may take. Each receive is a replicated write, so large ones are cheaper.
fn receive_limit(view: &View) -> u32 {
    let enabled = RECEIVE_LIMITS.into_iter().rfind(|(feature, _)| view.has(*feature));
    u32::try_from(enabled.map_or(SMALL_RECEIVE_LIMIT_ROWS, |(_, limit)| limit)).unwrap_or(u32::MAX)
}

fn draining() -> Refusal {
    shutting_down().with_retry_after(Duration::from_millis(STREAM_RETRY_MS))
}

impl Subscription {
    /// Waits for the start request and looks up its queue.
    async fn begin(service: Handlers, opening: OpeningStream<SubscribeRequest>) -> Result<Self, Refusal> {
        let limit = Duration::from_millis(SUBSCRIBE_START_LIMIT_MS);
        let first = tokio::select! {
            first = opening.first(limit, requests::first) => first?,
            () = service.stack.drained() => return Err(draining()),
        };
        let nothing = || requests::no_start(&format!("nothing within {SUBSCRIBE_START_LIMIT_MS} ms"));
        let (opened, start) = first.ok_or_else(nothing)?;
        let SubscribeInput { queue, credits, visibility_ms, request_id } = start;
        // Subscribe before the lookup, so that a later deletion is not missed.
        let changes = service.services.view_store.changes();
        let view = service.services.view_store.current();
        let found = ApiService::find_queue(&view, opened.permit(), &queue)
            .and_then(|found| service.check_majority().map(|()| found))
            .map_err(|refusal| attach_request_id(refusal, &request_id))?;
        // A client moves to another node when its stream does not start. If all nodes lack a group, it must still get
        // the messages of the others.
        if let Err(refusal) = service.check_reach(found.uid)
            && service.services.leaders.groups_with_messages(found.uid).await.is_empty()
        {
            return Err(attach_request_id(refusal, &request_id));
        }
        let own_ms = u64::from(found.settings.visibility_s) * 1_000;
        Ok(Self {
            queue: found.uid,
            name: queue.name,
            listed: service.state.consumers.wait(
                Consumer::of(opened.permit(), found.uid),
                true,
                &service.services.clock,
            ),
            visibility_ms: visibility_ms.unwrap_or(own_ms),
            flow: FlowControl::new(credits),
            progress: Progress::default(),
            waiting: WaitingReceives::default(),
            watch: None,
            unasked_groups: VecDeque::new(),
            next_groups: None,
            settling: None,
            expects_message: false,
            deferred: None,
            events: VecDeque::new(),
            end: None,
            service,
            opened,
            request_id,
            changes,
        })
    }

    /// Returns the next response, or `None` once the client has closed the stream.
    async fn next(&mut self) -> Result<Option<Event>, Refusal> {
        loop {
            if let Some(event) = self.events.pop_front() {
                if matches!(event, Event::Messages(_)) {
                    self.opened.recheck()?;
                }
                return Ok(Some(event));
            }
            if let Some(settling) = &mut self.settling {
                tokio::select! {
                    biased;
                    responses = settling => {
                        self.settling = None;
                        let responses = responses.map_err(|_| errors::internal("the request's task ended unexpectedly"))?;
                        self.events.extend(responses?.into_iter().map(Event::Settled));
                    }
                    Some(ended) = self.waiting.ended(), if self.end.is_none() => self.receive_ended(ended).await?,
                }
                continue;
            }
            if self.end.is_some() || !self.step().await? {
                self.waiting.finish(&self.service).await;
                return self.end.take().map_or(Ok(None), Err);
            }
        }
    }

    /// Performs one step. Returns `false` when the stream is finished.
    async fn step(&mut self) -> Result<bool, Refusal> {
        self.opened.recheck()?;
        if self.service.stack.is_draining() {
            self.finish(State::Draining, draining());
            return Ok(true);
        }
        let view = self.service.services.view_store.current();
        if view.queue_by_uid(self.queue).is_none() {
            self.gone();
            return Ok(true);
        }
        // Process the client's requests before sending more.
        match self.arrived_request().transpose()? {
            Some(Some(request)) => {
                self.handle_request(request).await?;
                return Ok(true);
            }
            Some(None) => return Ok(false),
            None => {}
        }
        if let Some(ended) = self.waiting.ended().now_or_never().flatten() {
            return self.receive_ended(ended).await.map(|()| true);
        }
        self.start_waiting_receives(&view);
        match self.flow.next(self.service.services.clock.boot()) {
            FlowAction::Poll { limit } => self.poll_queue(&view, limit).await,
            FlowAction::Report(state) => self.report_state(state),
            FlowAction::Wait { ms } => return self.wait(ms, true).await,
            FlowAction::Pause { ms } => return self.wait(ms, false).await,
        }
        Ok(true)
    }

    fn report_state(&mut self, state: State) {
        let reason = state_description(state).to_owned();
        let visibility_timeout = u32::try_from(self.visibility_ms / 1_000).ok();
        self.events.push_back(Event::State(SubscribeState { state: state.into(), reason, visibility_timeout }));
    }

    fn finish(&mut self, state: State, refusal: Refusal) {
        self.report_state(state);
        self.end = Some(refusal);
    }

    fn gone(&mut self) {
        self.finish(State::QueueGone, errors::fault(Fault::not_found(Noun::Queue, self.name.as_str())));
    }

    /// Waits up to `ms` for a request, a view change, shutdown, the end of a waiting receive or, if `for_queue` is set, a
    /// visible message. Returns `false` if the client closed its side.
    async fn wait(&mut self, ms: u64, for_queue: bool) -> Result<bool, Refusal> {
        (self.unasked_groups, self.next_groups) = (VecDeque::new(), None);
        if !self.flow.has_found_messages() {
            self.service.check_reach(self.queue)?;
        }
        let Self { service, opened, changes, queue, .. } = self;
        let account = opened.permit().caller_account();
        let start = || service.state.watches.for_subscription(&service.services, account, *queue);
        self.watch = for_queue.then(|| self.watch.take().unwrap_or_else(start));
        let request = tokio::select! {
            request = opened.next(requests::later) => Some(request?),
            Some(ended) = self.waiting.ended() => return self.receive_ended(ended).await.map(|()| true),
            Some(groups) = OptionFuture::from(self.watch.as_mut()) => {
                // The next poll need not ask the leaders first. The one after it does, so no group is left out.
                (self.watch, self.unasked_groups, self.expects_message) = (None, groups.into(), true);
                self.flow.woken();
                None
            }
            () = tokio::time::sleep(Duration::from_millis(ms)) => {
                // The poll reports an unusable key.
                if !for_queue || queues::check_key(&service.services.view_store.current(), *queue).is_err() {
                    self.flow.woken();
                }
                None
            }
            () = service.stack.drained() => None,
            Ok(()) = changes.changed() => None,
        };
        match request {
            Some(Some(request)) => self.handle_request(request).await?,
            Some(None) => return Ok(false),
            None => {}
        }
        Ok(true)
    }

    /// Takes the client's next request without waiting for it.
    fn arrived_request(&mut self) -> Option<NextRequest> {
        self.deferred.take().or_else(|| self.opened.next(requests::later).now_or_never())
    }

    async fn handle_request(&mut self, request: SubscribeAction) -> Result<(), Refusal> {
        let (requests, visible_in_ms, operation) = match request {
            SubscribeAction::Credit(more) => return self.add_credits(more),
            SubscribeAction::Settle { handles, visible_in_ms: None } => {
                (self.with_next_acks(handles), None, Operation::DeleteMessage)
            }
            SubscribeAction::Settle { handles, visible_in_ms } => {
                (vec![handles], visible_in_ms, Operation::ChangeMessageVisibility)
            }
        };
        let (audit, view) = (self.opened.begin(operation)?, self.service.services.view_store.current());
        let count = u32::try_from(requests.iter().map(Vec::len).sum::<usize>()).unwrap_or(u32::MAX);
        // An extension looks like a nack with a delay, and must not make a slow subscriber look fast.
        if visible_in_ms.is_none_or(|ms| ms == 0) {
            self.progress.settled(count, self.service.services.clock.boot());
        }
        let is_last = self.deferred.is_none() && requests.len() < SUBSCRIBE_JOINED_LIMIT_ACKS;
        self.settling = Some(self.spawn(settle::apply(
            self.service.clone(),
            audit,
            self.listed.consumer.clone(),
            requests,
            visible_in_ms,
        )));
        if let Some(limit) = self.flow.credits_if_busy(self.service.services.clock.boot(), self.visibility_ms)
            && is_last
            && visible_in_ms.is_none()
            && self.may_poll_during_acks(&view)
        {
            self.poll_queue(&view, limit).await;
        }
        Ok(())
    }

    /// A FIFO queue's next messages wait for the acks.
    fn may_poll_during_acks(&self, view: &View) -> bool {
        view.queue_by_uid(self.queue).is_some_and(|queue| !queue.is_fifo()) && !self.service.stack.is_draining()
    }

    /// In a task of its own, a call frees its slot on the connections to other nodes even if the client stops reading.
    fn spawn<T: Send + 'static>(&self, call: impl Future<Output = T> + Send + 'static) -> oneshot::Receiver<T> {
        let (done, result) = oneshot::channel();
        self.service.services.spawn.spawn(TaskKind::Call, Box::pin(async move { drop(done.send(call.await)) }));
        result
    }

    /// Adds the acks that have arrived right after this one. Each replicated write costs more than its handles do.
    fn with_next_acks(&mut self, first: Vec<String>) -> Vec<Vec<String>> {
        let mut acks = vec![first];
        while acks.len() < SUBSCRIBE_JOINED_LIMIT_ACKS && self.deferred.is_none() {
            match self.arrived_request() {
                Some(Ok(Some(SubscribeAction::Settle { handles, visible_in_ms: None }))) => acks.push(handles),
                Some(Ok(Some(SubscribeAction::Credit(more)))) => self.deferred = self.add_credits(more).err().map(Err),
                Some(other) => self.deferred = Some(other),
                None => break,
            }
        }
        acks
    }

    fn add_credits(&mut self, more: u32) -> Result<(), Refusal> {
        self.flow.credit(more).map_err(|over| {
            let reason = format!("the total of unused credits must be at most {SUBSCRIBE_LIMIT_CREDITS}");
            let refusal = errors::field("Credit.Credits", reason, &over.value.to_string());
            refusal.with_metadata("limit", SUBSCRIBE_LIMIT_CREDITS.to_string())
        })
    }

    /// Asks all leaders which groups have messages.
    fn query_groups(&self) -> oneshot::Receiver<Vec<GroupId>> {
        let (leaders, queue) = (Arc::clone(&self.service.services.leaders), self.queue);
        self.spawn(async move { leaders.groups_with_messages(queue).await })
    }

    async fn groups_with_messages(&mut self) -> VecDeque<GroupId> {
        let groups = self.next_groups.take().unwrap_or_else(|| self.query_groups()).await.unwrap_or_default();
        self.service.state.group_turns.order(self.queue, groups).into()
    }

    fn receive_command(&self, view: &View, limit: u32) -> Receive {
        let redrive = handlers::redrive(&self.service.services, view, self.queue);
        // Clients buffer messages and handle them side by side, so they get one of each group at a time.
        let is_fifo = view.queue_by_uid(self.queue).is_some_and(|queue| queue.is_fifo());
        let fifo = is_fifo.then(|| Box::new(FifoReceive { heads_only: true, ..FifoReceive::default() }));
        Receive { queue: self.queue.0, limit, visibility_ms: self.visibility_ms, redrive, fifo, wait_ms: 0 }
    }

    fn start_waiting_receives(&mut self, view: &View) {
        let may_wait = self.waiting.has_wanted()
            && view.has(Feature::WaitingReceives)
            && !self.service.stack.is_draining()
            && self.progress.keeps_up(self.service.services.clock.boot(), self.visibility_ms)
            && queues::check_key(view, self.queue).is_ok();
        while may_wait && let Some(group) = self.waiting.take_wanted() {
            let Some(limit) = self.flow.reserve(receive_limit(view)) else { continue };
            // The next poll reports a refusal.
            let Ok(audit) = self.opened.begin(Operation::ReceiveMessage) else { return self.flow.release(limit) };
            let receive = Receive { wait_ms: SUBSCRIBE_RECEIVE_WAIT_MS, ..self.receive_command(view, limit) };
            self.waiting.start(&self.service, audit, group, receive);
        }
    }

    /// Sends the messages of a waiting receive, and starts the next. They return to the queue instead if the caller has
    /// lost its right, the key is unusable, or they have used up much of their visibility timeout.
    async fn receive_ended(&mut self, ended: Ended) -> Result<(), Refusal> {
        self.opened.recheck()?;
        self.flow.release(ended.limit);
        let (view, now) = (self.service.services.view_store.current(), self.service.services.clock.boot());
        let is_late = ended.age_ms(now) > (self.visibility_ms / 10).max(SUBSCRIBE_KEEP_UP_MS);
        if is_late || queues::check_key(&view, self.queue).is_err() {
            return Ok(());
        }
        let (group, received) = (ended.group, ended.into_messages());
        if received.is_empty() {
            return Ok(());
        }
        self.expects_message = false;
        let (count, failure) = self.send_messages(&view, group, received).await;
        if count > 0 {
            self.flow.record_waited(count);
            self.waiting.received(group, count as usize);
        }
        match failure {
            Some(failure) => self.flow.record_poll(failure, self.service.services.clock.boot()),
            None => self.start_waiting_receives(&view),
        }
        Ok(())
    }

    /// Polls the groups that may have messages until one returns some.
    async fn poll_queue(&mut self, view: &View, limit: u32) {
        if let Err(refusal) = queues::check_key(view, self.queue) {
            let polled = self.failed(refusal);
            self.flow.record_poll(polled, self.service.services.clock.boot());
            return;
        }
        let mut groups = std::mem::take(&mut self.unasked_groups);
        let mut polled = if groups.is_empty() {
            groups = self.groups_with_messages().await;
            if std::mem::take(&mut self.expects_message) { PollResult::NothingYet } else { PollResult::Nothing }
        } else {
            // If these groups are empty by now, others may have messages, so the next poll follows at once.
            PollResult::Messages(0)
        };
        let limit = limit.min(receive_limit(view));
        while let Some(group) = groups.pop_front() {
            let audit = match self.opened.begin(Operation::ReceiveMessage) {
                Ok(audit) => audit,
                Err(refusal) => {
                    polled = self.failed(refusal);
                    break;
                }
            };
            let asking = self.service.services.leaders.receive(group, self.receive_command(view, limit));
            let received = audit.scope(asking).await;
            match &received {
                Ok(_) => audit.succeed(None),
                Err(error) => audit.refuse(&mut errors::query_error(error)),
            }
            match received {
                Ok(received) if received.is_empty() => {}
                Ok(received) => {
                    self.expects_message = false;
                    // After a full receive, this group probably has more, and it may be cheaper than the others.
                    if received.len() < limit as usize {
                        self.unasked_groups = groups;
                        self.waiting.received(group, received.len());
                    } else if limit > RECEIVE_LIMIT_MESSAGES {
                        // The leaders answer while this many messages are decrypted and sent.
                        self.next_groups = Some(self.query_groups());
                    }
                    let (count, failure) = self.send_messages(view, group, received).await;
                    let now = self.service.services.clock.boot();
                    if count > 0 {
                        self.flow.record_poll(PollResult::Messages(count), now);
                    }
                    if let Some(polled) = failure.or((count == 0).then_some(PollResult::NothingYet)) {
                        self.flow.record_poll(polled, now);
                    }
                    return;
                }
                Err(LeaderQueryError::NoQueue) => return self.gone(),
                Err(error) => {
                    polled = self.failed(errors::query_error(&error));
                    continue;
                }
            }
            if polled == PollResult::Nothing {
                polled = PollResult::NothingYet;
            }
        }
        self.flow.record_poll(polled, self.service.services.clock.boot());
    }

    /// Handles a failed poll. A permanent error ends the stream.
    fn failed(&mut self, refusal: Refusal) -> PollResult {
        match state_of(refusal.reason) {
            Some(state) => PollResult::Failed(state),
            None => {
                self.end = Some(refusal);
                PollResult::Nothing
            }
        }
    }

    /// Decrypts received messages for the next responses. Permanently unreadable messages are skipped. Returns how many
    /// it sends, and the failure if others had to return to the queue.
    async fn send_messages(
        &mut self,
        view: &View,
        group: GroupId,
        received: Vec<LeasedMessage>,
    ) -> (u32, Option<PollResult>) {
        let (messages, failure) =
            self.service.decrypt_messages((self.opened.permit(), &self.listed.consumer), view, group, received).await;
        let count = u32::try_from(messages.len()).unwrap_or(u32::MAX);
        if count > 0 {
            self.progress.sent(count, self.service.services.clock.boot());
        }
        let mut rest = messages.into_iter();
        while rest.len() > 0 {
            let messages = rest.by_ref().take(RECEIVE_LIMIT_MESSAGES as usize).collect();
            self.events.push_back(Event::Messages(SubscribeMessages { messages }));
        }
        (count, failure.map(|refusal| self.failed(refusal)))
    }
}

/// Maps a temporary error to a stream state. Returns `None` for a permanent error.
const fn state_of(reason: Reason) -> Option<State> {
    match reason {
        Reason::KeyUnavailable | Reason::InvalidState => Some(State::KeyUnavailable),
        Reason::Overloaded => Some(State::Overloaded),
        // If the outcome is unknown, any messages that were received reappear after their visibility timeout.
        Reason::NoLeader | Reason::OutcomeUnknown => Some(State::NoLeader),
        _ => None,
    }
}

/// Returns a human-readable description of a state.
const fn state_description(state: State) -> &'static str {
    match state {
        State::Unspecified => "",
        State::Active => "messages are delivered as they arrive",
        State::WaitingForMessages => "the queue has no visible messages",
        State::WaitingForCredit => "no credits are left; send more to receive messages",
        State::KeyUnavailable => "the queue's encryption key is unavailable; retrying",
        State::NoLeader => "the leader of a shard group is not responding; retrying",
        State::Overloaded => "the node is overloaded; retrying",
        State::Draining => "the node is shutting down",
        State::QueueGone => "the queue was deleted",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_change_the_stream_state_or_end_it() {
        for reason in Reason::ALL.iter().copied() {
            let expected = match reason {
                // A stream waits for a disabled key to be enabled.
                Reason::KeyUnavailable | Reason::InvalidState => Some(State::KeyUnavailable),
                Reason::NoLeader | Reason::OutcomeUnknown => Some(State::NoLeader),
                Reason::Overloaded => Some(State::Overloaded),
                _ => None,
            };
            assert_eq!(state_of(reason), expected, "{reason:?}");
        }
    }
}
