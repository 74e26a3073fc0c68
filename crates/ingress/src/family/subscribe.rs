//! Runs Subscribe streams by executing the decisions of [`flow`], using the same shard queries as ReceiveMessage and
//! DeleteMessage.
//!
//! In: an opened stream of requests.
//! Out: messages, each consuming one credit; results for receipt handles; stream state changes.
//! Never: buffering messages for a client, busy polling, or spawning a task. The stream runs only when the connection
//! can send. If the client disconnects, its messages reappear after the visibility timeout.

mod asked;
mod flow;

use std::time::Duration;

use futures_util::{Stream, stream};
use tokio::sync::watch;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::subscribe_response::Event;
use bascule_api::v1::{
    QueueMessage, SettledReceipt, SubscribeMessages, SubscribeRequest, SubscribeResponse, SubscribeSettled,
    SubscribeState, SubscriptionState as State,
};
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::uid::{ControlIndex, GroupId, Uid};
use bascule_routing::view::View;
use bascule_statemachine::ports::ask::AskError;
use bascule_statemachine::shard::reply::{Received, Settled};

use crate::family::subscribe::asked::{Asked, Start};
use crate::family::subscribe::flow::{Flow, Looked, Step};
use crate::family::{Front, queues, settlements};
use crate::limits::{STREAM_RETRY_MS, SUBSCRIBE_GIVEN_BACK_MS, SUBSCRIBE_LIMIT_CREDITS, SUBSCRIBE_START_LIMIT_MS};
use crate::stack::{Opened, Opening, about_to_stop};
use crate::wire;

/// Returns the response stream of one subscription.
pub(super) fn answers(
    front: Front,
    opening: Opening<SubscribeRequest>,
) -> impl Stream<Item = Result<SubscribeResponse, Refusal>> + Send {
    stream::try_unfold(Phase::Opening(Box::new((front, opening))), |phase| async {
        let mut subscription = match phase {
            Phase::Opening(opening) => Box::new(Subscription::begin(opening.0, opening.1).await?),
            Phase::Begun(subscription) => subscription,
        };
        match subscription.next().await {
            Ok(Some(event)) => Ok(Some((SubscribeResponse { event: Some(event) }, Phase::Begun(subscription)))),
            Ok(None) => Ok(None),
            Err(refusal) => Err(named(refusal, &subscription.request_id)),
        }
    })
}

enum Phase {
    Opening(Box<(Front, Opening<SubscribeRequest>)>),
    Begun(Box<Subscription>),
}

struct Subscription {
    front: Front,
    opened: Opened<SubscribeRequest>,
    request_id: String,
    queue: Uid,
    name: String,
    visibility_ms: u64,
    flow: Flow,
    changes: watch::Receiver<ControlIndex>,
    /// The next response to send. Each step produces at most one.
    event: Option<Event>,
    /// The error that ends the stream after the last response is sent.
    end: Option<Refusal>,
}

fn named(refusal: Refusal, request_id: &str) -> Refusal {
    if request_id.is_empty() { refusal } else { refusal.with_request_id(request_id) }
}

fn draining() -> Refusal {
    about_to_stop().with_retry_after(Duration::from_millis(STREAM_RETRY_MS))
}

impl Subscription {
    /// Waits for the start request and looks up its queue.
    async fn begin(front: Front, opening: Opening<SubscribeRequest>) -> Result<Self, Refusal> {
        let limit = Duration::from_millis(SUBSCRIBE_START_LIMIT_MS);
        let first = tokio::select! {
            first = opening.first(limit, asked::first) => first?,
            () = front.stack.drained() => return Err(draining()),
        };
        let nothing = || asked::no_start(&format!("nothing within {SUBSCRIBE_START_LIMIT_MS} ms"));
        let (opened, start) = first.ok_or_else(nothing)?;
        let Start { queue, credits, visibility_ms, request_id } = start;
        // Subscribe before the lookup, so that a later deletion is not missed.
        let changes = front.rooms.viewer.changes();
        let view = front.rooms.viewer.now();
        let found = Front::find_queue(&view, opened.permit(), &queue).map_err(|refusal| named(refusal, &request_id))?;
        let own_ms = u64::from(found.settings.visibility_s) * 1_000;
        Ok(Self {
            queue: found.uid,
            name: queue.name,
            visibility_ms: visibility_ms.unwrap_or(own_ms),
            flow: Flow::new(credits),
            event: None,
            end: None,
            front,
            opened,
            request_id,
            changes,
        })
    }

    /// Returns the next response, or `None` once the client has closed the stream.
    async fn next(&mut self) -> Result<Option<Event>, Refusal> {
        loop {
            if let Some(event) = self.event.take() {
                return Ok(Some(event));
            }
            if let Some(refusal) = self.end.take() {
                return Err(refusal);
            }
            if !self.step().await? {
                return Ok(None);
            }
        }
    }

    /// Performs one step. Returns `false` when the stream is finished.
    async fn step(&mut self) -> Result<bool, Refusal> {
        self.opened.recheck()?;
        if self.front.stack.is_draining() {
            self.finish(State::Draining, draining());
            return Ok(true);
        }
        let view = self.front.rooms.viewer.now();
        if view.queue_by_uid(self.queue).is_none() {
            self.gone();
            return Ok(true);
        }
        // Process the client's requests before sending more.
        let heard = tokio::select! {
            biased;
            heard = self.opened.next(asked::later) => Some(heard?),
            () = std::future::ready(()) => None,
        };
        match heard {
            Some(Some(heard)) => {
                self.hear(heard).await?;
                return Ok(true);
            }
            Some(None) => return Ok(false),
            None => {}
        }
        match self.flow.next(self.front.rooms.clock.boot()) {
            Step::Look { limit } => self.look(&view, limit).await,
            Step::Tell(state) => self.tell(state),
            Step::Wait { ms } => return self.wait(ms, true).await,
            Step::Pause { ms } => return self.wait(ms, false).await,
        }
        Ok(true)
    }

    fn tell(&mut self, state: State) {
        self.event = Some(Event::State(SubscribeState { state: state.into(), reason: why(state).to_owned() }));
    }

    fn finish(&mut self, state: State, refusal: Refusal) {
        self.tell(state);
        self.end = Some(refusal);
    }

    fn gone(&mut self) {
        self.finish(State::QueueGone, wire::fault(Fault::not_found(Noun::Queue, self.name.as_str())));
    }

    /// Waits up to `ms` for a request, a view change, shutdown or, if `for_queue` is set, a visible message. Returns
    /// `false` if the client closed its side.
    async fn wait(&mut self, ms: u64, for_queue: bool) -> Result<bool, Refusal> {
        let Self { front, opened, changes, queue, .. } = self;
        let passed = async {
            match for_queue {
                true => front.rooms.ask.visible(*queue, ms).await,
                false => tokio::time::sleep(Duration::from_millis(ms)).await,
            }
        };
        let heard = tokio::select! {
            heard = opened.next(asked::later) => Some(heard?),
            () = passed => {
                self.flow.woken();
                None
            }
            () = front.stack.drained() => None,
            Ok(()) = changes.changed() => None,
        };
        match heard {
            Some(Some(heard)) => self.hear(heard).await?,
            Some(None) => return Ok(false),
            None => {}
        }
        Ok(true)
    }

    async fn hear(&mut self, heard: Asked) -> Result<(), Refusal> {
        match heard {
            Asked::Credit(more) => self.flow.credit(more).map_err(|over| {
                let reason = format!("the total of unused credits must be at most {SUBSCRIBE_LIMIT_CREDITS}");
                let refusal = wire::field("Credit.Credits", reason, &over.value.to_string());
                refusal.with_metadata("limit", SUBSCRIBE_LIMIT_CREDITS.to_string())
            })?,
            Asked::Settle { handles, visible_in_ms } => {
                let (mut judged, of_group) = self.front.sort(self.queue, handles, visible_in_ms);
                self.front.carry_out(&mut judged, of_group).await;
                let results = judged.into_iter().map(|judged| settled(judged, visible_in_ms)).collect();
                self.event = Some(Event::Settled(SubscribeSettled { results }));
            }
        }
        Ok(())
    }

    /// Polls the groups that may have messages until one returns some.
    async fn look(&mut self, view: &View, limit: u32) {
        let redrive = queues::redrive(view, self.queue);
        let mut looked = Looked::Nothing;
        for group in self.front.rooms.ask.hinted(self.queue).await {
            let asking = self.front.rooms.ask.receive(group, self.queue, limit, self.visibility_ms, redrive.clone());
            match asking.await {
                Ok(received) if received.is_empty() => {}
                Ok(received) => return self.hand_out(view, group, received).await,
                Err(AskError::NoQueue) => return self.gone(),
                Err(error) => {
                    looked = self.failed(wire::asked(&error));
                    continue;
                }
            }
            if looked == Looked::Nothing {
                looked = Looked::NothingYet;
            }
        }
        self.flow.looked(looked, self.front.rooms.clock.boot());
    }

    /// Handles a failed poll. A permanent error ends the stream.
    fn failed(&mut self, refusal: Refusal) -> Looked {
        match state_of(refusal.reason) {
            Some(state) => Looked::Failed(state),
            None => {
                self.end = Some(refusal);
                Looked::Nothing
            }
        }
    }

    /// Decrypts received messages for the next response. After a temporary failure the rest are returned to the queue.
    /// Permanently unreadable messages are skipped.
    async fn hand_out(&mut self, view: &View, group: GroupId, received: Vec<Received>) {
        let mut messages: Vec<QueueMessage> = Vec::with_capacity(received.len());
        let mut looked = Looked::NothingYet;
        for (at, message) in received.iter().enumerate() {
            match self.front.opened(view, group, message).await {
                Ok(message) => messages.extend(message),
                Err(refusal) => {
                    self.front.give_back(group, &received[at..], SUBSCRIBE_GIVEN_BACK_MS).await;
                    looked = self.failed(refusal);
                    break;
                }
            }
        }
        let now = self.front.rooms.clock.boot();
        if !messages.is_empty() {
            let count = u32::try_from(messages.len()).unwrap_or(u32::MAX);
            self.event = Some(Event::Messages(SubscribeMessages { messages }));
            self.flow.looked(Looked::Messages(count), now);
            if looked == Looked::NothingYet {
                return;
            }
        }
        self.flow.looked(looked, now);
    }
}

/// Maps a temporary error to a stream state. Returns `None` for a permanent error.
const fn state_of(reason: Reason) -> Option<State> {
    match reason {
        Reason::KeyUnavailable => Some(State::KeyUnavailable),
        Reason::Overloaded => Some(State::Overloaded),
        // If the outcome is unknown, any messages that were received reappear after their visibility timeout.
        Reason::NoLeader | Reason::OutcomeUnknown => Some(State::NoLeader),
        _ => None,
    }
}

fn settled((receipt_handle, result): settlements::Judged, visible_in_ms: Option<u64>) -> SettledReceipt {
    let refusal = match (result, visible_in_ms) {
        (Err(refusal), _) => Some(refusal),
        // Acknowledging a deleted message succeeds, but changing its visibility fails.
        (Ok(Settled::Stale), _) | (Ok(Settled::Gone), Some(_)) => Some(settlements::stale()),
        (Ok(Settled::Deleted | Settled::Moved | Settled::Gone), _) => None,
    };
    let (error_code, error_message) =
        refusal.map(|refusal| (refusal.reason.name().to_owned(), refusal.message)).unwrap_or_default();
    SettledReceipt { receipt_handle, error_code, error_message }
}

/// Returns a human-readable description of a state.
const fn why(state: State) -> &'static str {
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
    fn receipts_are_answered() {
        let judged = |result| ("handle".to_owned(), result);
        let refused = || Err(Refusal::new(Reason::ReceiptHandleInvalid, "none of this queue"));
        for (result, visible_in_ms, code) in [
            (Ok(Settled::Deleted), None, ""),
            (Ok(Settled::Gone), None, ""),
            (Ok(Settled::Moved), Some(0), ""),
            (Ok(Settled::Gone), Some(0), "RECEIPT_HANDLE_STALE"),
            (Ok(Settled::Stale), None, "RECEIPT_HANDLE_STALE"),
            (Ok(Settled::Stale), Some(5), "RECEIPT_HANDLE_STALE"),
            (refused(), None, "RECEIPT_HANDLE_INVALID"),
            (refused(), Some(0), "RECEIPT_HANDLE_INVALID"),
        ] {
            let told = settled(judged(result), visible_in_ms);
            assert_eq!((told.receipt_handle.as_str(), told.error_code.as_str()), ("handle", code));
            assert_eq!(told.error_message.is_empty(), code.is_empty());
        }
    }

    #[test]
    fn failures_are_states_or_ends() {
        for reason in Reason::ALL.iter().copied() {
            let expected = match reason {
                Reason::KeyUnavailable => Some(State::KeyUnavailable),
                Reason::NoLeader | Reason::OutcomeUnknown => Some(State::NoLeader),
                Reason::Overloaded => Some(State::Overloaded),
                _ => None,
            };
            assert_eq!(state_of(reason), expected, "{reason:?}");
        }
    }
}
