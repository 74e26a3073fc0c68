//! Reads a built-in queue through the API, as the pipe's role. So its policy, its key and the audit log apply as for
//! any other consumer.
//!
//! In: fetches, confirmations and releases of a pipe.
//! Out: API calls, and messages as records.
//! Never: reading a queue's rows directly.

mod record;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use parking_lot::Mutex;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{
    ChangeMessageVisibilityRequest, DeleteMessageRequest, DescribeQueueRequest, QueueMessage, ReceiveMessageRequest,
};
use bascule_ingress::limits::RECEIVE_LIMIT_MESSAGES;
use bascule_ingress::signed::{ApiRequest, RuleSession};
use bascule_model::ambient::PortFuture;
use bascule_model::arn::Arn;
use bascule_model::time::{BootMillis, Millis};
use bascule_targets::source::{Backlog, FETCH_LIMIT_BYTES, Fetch, Handle, Record, Source, SourceError, SourceResult};
use bascule_view::Lane;

use crate::pipe::Pipe;

const CALL_DEADLINE: Duration = Duration::from_secs(10);
/// A call takes ten messages, so a busy queue gets several at once.
const PARALLEL_LIMIT_CALLS: usize = 8;
const CALL_MESSAGES: usize = RECEIVE_LIMIT_MESSAGES as usize;

/// A built-in queue as a source.
pub(crate) struct QueueSource {
    pipe: Arc<Pipe>,
    queue: Arn,
    role: Arn,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    open: HashMap<Handle, OpenMessage>,
    /// The handles of the open messages, by their id.
    handles: HashMap<String, Handle>,
    last_handle: u64,
    /// Whether the last fetch suggests that more small messages wait.
    is_busy: bool,
    /// AWS's policies for pipes lack this right, so a pipe does without it.
    may_not_extend: bool,
}

struct OpenMessage {
    id: String,
    /// Empty in a standard queue.
    fifo_group: String,
    receipt: String,
    hidden_since: BootMillis,
}

impl State {
    fn close(&mut self, handles: &[Handle]) -> Vec<String> {
        let closed: Vec<_> = handles.iter().filter_map(|handle| self.open.remove(handle)).collect();
        closed.into_iter().inspect(|it| _ = self.handles.remove(&it.id)).map(|it| it.receipt).collect()
    }

    /// Returns the receipts of the messages that only wait behind the failed one of their group. Their receive must not
    /// count, or the queue's redrive policy would move them although they were never sent.
    fn close_failed(&mut self, handles: &[Handle]) -> Vec<String> {
        let mut groups = HashSet::new();
        let group_of = |handle| self.open.get(handle).map(|it| it.fifo_group.as_str()).filter(|it| !it.is_empty());
        let (untried, failed): (Vec<Handle>, Vec<_>) =
            handles.iter().partition(|handle| group_of(*handle).is_some_and(|group| !groups.insert(group)));
        self.close(&failed);
        self.close(&untried)
    }
}

fn failure(what: &str, message: &str) -> SourceError {
    SourceError(format!("cannot {what} the queue: {message}"))
}

impl QueueSource {
    pub(crate) fn new(pipe: &Arc<Pipe>, lane: &Lane) -> Option<Self> {
        let (queue, role) = (lane.target.arn.clone(), lane.target.role.clone()?);
        Some(Self { pipe: Arc::clone(pipe), queue, role, state: Mutex::default() })
    }

    async fn call<Q: ApiRequest>(&self, request: Q, wait: Duration) -> Result<Q::Response, Refusal> {
        let session = RuleSession {
            rule: &self.pipe.arn,
            role: &self.role,
            name: &self.pipe.stored.name,
            user_agent: "bascule-pipe",
            listener: "pipe",
            deadline: CALL_DEADLINE + wait,
        };
        Box::pin(self.pipe.ports.api.call_for_rule(&session, request)).await
    }

    /// A timeout of zero would let one fetch receive a message many times.
    fn visibility_seconds(&self) -> u32 {
        let view = self.pipe.context().view_store.current();
        view.queue_of(&self.queue).map_or(1, |queue| queue.settings.visibility_s.max(1))
    }

    async fn receive(&self, fetch: &Fetch) -> SourceResult<Vec<Record>> {
        let calls =
            if self.state.lock().is_busy { (fetch.limit / CALL_MESSAGES).clamp(1, PARALLEL_LIMIT_CALLS) } else { 1 };
        let wait_seconds = if calls > 1 { 0 } else { fetch.wait.as_millis().div_ceil(1_000) as u32 };
        let request = ReceiveMessageRequest {
            queue_name: self.queue.to_string(),
            max_messages: fetch.limit.min(CALL_MESSAGES) as u32,
            visibility_timeout: Some(self.visibility_seconds()),
            wait_seconds,
            ..ReceiveMessageRequest::default()
        };
        let each = (0..calls).map(|_| self.call(request.clone(), Duration::from_secs(wait_seconds.into())));
        let (mut messages, mut refusal) = (Vec::new(), None);
        for answer in join_all(each).await {
            match answer {
                Ok(answer) => messages.extend(answer.messages),
                Err(error) => refusal = Some(error),
            }
        }
        match refusal.filter(|_| messages.is_empty()) {
            Some(refusal) => Err(failure("receive from", &refusal.message)),
            None => Ok(self.opened(messages, calls)),
        }
    }

    fn opened(&self, messages: Vec<QueueMessage>, calls: usize) -> Vec<Record> {
        let (mut state, hidden_since) = (self.state.lock(), self.pipe.now());
        let is_fifo = self.queue.resource().ends_with(".fifo");
        let bytes: usize = messages.iter().map(|it| it.body.len()).sum();
        state.is_busy =
            messages.len() * 2 > calls * CALL_MESSAGES && bytes / calls < FETCH_LIMIT_BYTES / PARALLEL_LIMIT_CALLS;
        let each = messages.into_iter().filter_map(|mut message| {
            let (id, receipt) = (message.message_id.clone(), std::mem::take(&mut message.receipt_handle));
            // Its visibility timeout has ended while it was open. It needs only the new receipt.
            let known = state.handles.get(&id).copied();
            state.last_handle += 1;
            let handle = known.unwrap_or(Handle(state.last_handle));
            state.handles.insert(id.clone(), handle);
            let fifo_group = if is_fifo { message.message_group_id.clone() } else { String::new() };
            state.open.insert(handle, OpenMessage { id, fifo_group, receipt, hidden_since });
            known.is_none().then(|| record::of(message, handle, &self.queue))
        });
        each.collect()
    }

    async fn delete(&self, receipt_handles: Vec<String>) -> SourceResult<()> {
        let request =
            DeleteMessageRequest { queue_name: self.queue.to_string(), receipt_handles, ..Default::default() };
        let answer = self.call(request, Duration::ZERO).await.map_err(|it| failure("delete from", &it.message))?;
        // A stale receipt is no error: the message comes again, or another consumer has it.
        let mut failed =
            answer.results.iter().filter(|it| !["", Reason::ReceiptHandleStale.name()].contains(&&*it.error_code));
        failed.next().map_or(Ok(()), |it| Err(failure("delete from", &it.error_message)))
    }

    /// A failure here only changes when a message comes again.
    async fn change_visibility(&self, receipts: Vec<String>, visibility_timeout: u32) {
        let change = |receipt_handle| async move {
            let (queue_name, unread) = (self.queue.to_string(), visibility_timeout == 0);
            let request = ChangeMessageVisibilityRequest {
                queue_name,
                receipt_handle,
                visibility_timeout,
                unread,
                ..Default::default()
            };
            let may_try = !self.state.lock().may_not_extend;
            if may_try && self.call(request, Duration::ZERO).await.is_err_and(|it| it.reason == Reason::AccessDenied) {
                self.state.lock().may_not_extend = true;
            }
        };
        futures_util::stream::iter(receipts).for_each_concurrent(PARALLEL_LIMIT_CALLS, change).await;
    }
}

impl Source for QueueSource {
    fn fetch<'a>(&'a self, fetch: &'a Fetch) -> PortFuture<'a, SourceResult<Vec<Record>>> {
        Box::pin(self.receive(fetch))
    }

    fn confirm<'a>(&'a self, handles: &'a [Handle]) -> PortFuture<'a, SourceResult<()>> {
        let receipts = self.state.lock().close(handles);
        Box::pin(async move {
            for some in receipts.chunks(CALL_MESSAGES * PARALLEL_LIMIT_CALLS) {
                let calls = some.chunks(CALL_MESSAGES).map(|receipts| self.delete(receipts.to_vec()));
                join_all(calls).await.into_iter().collect::<SourceResult<()>>()?;
            }
            Ok(())
        })
    }

    fn release<'a>(&'a self, handles: &'a [Handle]) -> PortFuture<'a, SourceResult<()>> {
        let untried = self.state.lock().close_failed(handles);
        Box::pin(async move {
            self.change_visibility(untried, 0).await;
            Ok(())
        })
    }

    fn keep_open(&self) -> PortFuture<'_, SourceResult<()>> {
        let (seconds, now, mut state) = (self.visibility_seconds(), self.pipe.now(), self.state.lock());
        let ending = state.open.values_mut().filter(|it| now.since(it.hidden_since) >= u64::from(seconds) * 1_000 / 3);
        let renewed = ending.map(|message| {
            message.hidden_since = now;
            message.receipt.clone()
        });
        let receipts = renewed.collect();
        Box::pin(async move {
            self.change_visibility(receipts, seconds).await;
            Ok(())
        })
    }

    fn give_back<'a>(&'a self, handles: &'a [Handle]) -> PortFuture<'a, ()> {
        let receipts = self.state.lock().close(handles);
        Box::pin(self.change_visibility(receipts, 0))
    }

    fn backlog(&self) -> PortFuture<'_, SourceResult<Backlog>> {
        Box::pin(async move {
            let request = DescribeQueueRequest { queue_name: self.queue.to_string(), allow_stale: true };
            let queue = self.call(request, Duration::ZERO).await.map_err(|it| failure("count", &it.message))?;
            let (now, age_ms) = (self.pipe.context().clock.wall(), queue.oldest_message_age_seconds * 1_000);
            let records = queue.visible_message_count + queue.in_flight_message_count;
            Ok(Backlog {
                records,
                oldest: (records > 0).then(|| Millis(now.0.saturating_sub(age_ms))),
                is_partial: false,
            })
        })
    }
}
