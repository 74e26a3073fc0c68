//! Forms a publisher's batches. An ordering key is in one open call at most, and stops when one of its entries fails.

use std::collections::{BTreeSet, VecDeque};

use bascule_model::limits::{PUT_EVENTS_LIMIT_BYTES, PUT_EVENTS_LIMIT_ENTRIES};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use prost::Message;
use tokio::sync::{mpsc, oneshot};

use crate::client::publisher::PublishError;
use crate::client::put::failed_entry;
use crate::limits::{PUBLISHER_OPEN_MAX_CALLS, PUBLISHER_WAITING_MAX_ENTRIES};
use crate::reasons::Reason;
use crate::v1::{PutEventsRequest, PutEventsRequestEntry, PutEventsResultEntry};

/// The result of one entry, as its caller gets it.
pub(super) trait EntryReply {
    fn is_accepted(&self) -> bool;
    /// Whether its whole call was refused permanently, which another entry may have caused.
    fn is_refused_call(&self) -> bool;
}

/// An entry, or without a caller to tell, the request to resume its key.
#[derive(Debug)]
pub(super) struct Queued<R> {
    entry: PutEventsRequestEntry,
    told: Option<oneshot::Sender<R>>,
    is_alone: bool,
}

pub(super) async fn publish<R>(
    queue: &mpsc::Sender<Queued<R>>,
    entry: PutEventsRequestEntry,
) -> Result<R, PublishError> {
    enqueue(queue, entry).await?.await.map_err(|_| PublishError::Closed)
}

/// Waits only for room in the queue.
pub(super) async fn enqueue<R>(
    queue: &mpsc::Sender<Queued<R>>,
    entry: PutEventsRequestEntry,
) -> Result<oneshot::Receiver<R>, PublishError> {
    let (told, answer) = oneshot::channel();
    queue.send(Queued { entry, told: Some(told), is_alone: false }).await.map_err(|_| PublishError::Closed)?;
    Ok(answer)
}

/// The request takes the way of the entries, so that those before it still fail.
pub(super) async fn resume<R>(queue: &mpsc::Sender<Queued<R>>, key: &str) -> Result<(), PublishError> {
    let entry = PutEventsRequestEntry { ordering_key: key.to_owned(), ..PutEventsRequestEntry::default() };
    queue.send(Queued { entry, told: None, is_alone: false }).await.map_err(|_| PublishError::Closed)
}

impl<R> Queued<R> {
    /// The caller may no longer be waiting.
    fn tell(self, reply: R) {
        drop(self.told.map(|told| told.send(reply)));
    }
}

/// The entries whose callers wait for a reply of type `R`.
#[derive(Debug)]
pub(super) struct Batches<R> {
    entries: mpsc::Receiver<Queued<R>>,
    /// Those that have left the channel, but wait for their key or for the next batch.
    held: VecDeque<Queued<R>>,
    open_keys: BTreeSet<String>,
    stopped_keys: BTreeSet<String>,
}

impl<R: EntryReply> Batches<R> {
    pub(super) fn new() -> (mpsc::Sender<Queued<R>>, Self) {
        let (send, entries) = mpsc::channel(PUBLISHER_WAITING_MAX_ENTRIES);
        (send, Self { entries, held: VecDeque::new(), open_keys: BTreeSet::new(), stopped_keys: BTreeSet::new() })
    }

    /// Passes each batch to `put`, which returns it with its replies, until all senders are dropped and all entries
    /// have a reply. `unsent` makes the reply for an entry of a stopped key.
    pub(super) async fn send<F: Future<Output = (PutEventsRequest, Vec<R>)>>(
        mut self,
        put: impl Fn(PutEventsRequest) -> F,
        unsent: impl Fn(PutEventsResultEntry) -> R,
    ) {
        let mut open = FuturesUnordered::new();
        loop {
            while open.len() < PUBLISHER_OPEN_MAX_CALLS {
                let mut batch = self.next_batch(&unsent);
                if batch.is_empty() {
                    break;
                }
                let entries = batch.iter_mut().map(|queued| std::mem::take(&mut queued.entry)).collect();
                let call = put(PutEventsRequest { entries, ..PutEventsRequest::default() });
                open.push(async move { (batch, call.await) });
            }
            let has_room = open.len() < PUBLISHER_OPEN_MAX_CALLS && self.held.len() < PUBLISHER_WAITING_MAX_ENTRIES;
            tokio::select! {
                biased;
                Some((batch, (request, replies))) = open.next() => self.finish(batch, request, replies),
                Some(queued) = self.entries.recv(), if has_room => self.held.push_back(queued),
                else => return,
            }
        }
    }

    /// Builds a batch from the entries that are already queued.
    fn next_batch(&mut self, unsent: &impl Fn(PutEventsResultEntry) -> R) -> Vec<Queued<R>> {
        let (mut batch, mut bytes, mut at) = (Vec::<Queued<R>>::new(), 0, 0);
        while batch.len() < PUT_EVENTS_LIMIT_ENTRIES {
            if at == self.held.len() && at < PUBLISHER_WAITING_MAX_ENTRIES {
                self.held.extend(self.entries.try_recv());
            }
            let Some(next) = self.held.get(at) else { break };
            if self.open_keys.contains(&next.entry.ordering_key) {
                at += 1;
                continue;
            }
            // PutEvents counts at most the encoded length, plus 14 bytes for a time.
            let size = next.entry.encoded_len() + 14;
            if batch
                .first()
                .is_some_and(|first| first.is_alone || next.is_alone || bytes + size >= PUT_EVENTS_LIMIT_BYTES)
            {
                break;
            }
            let Some(next) = self.held.remove(at) else { break };
            if next.told.is_none() {
                self.stopped_keys.remove(&next.entry.ordering_key);
            } else if self.stopped_keys.contains(&next.entry.ordering_key) {
                let message = "not sent, because an earlier entry of its ordering key failed; call `resume` to go on";
                next.tell(unsent(failed_entry(Reason::EntryPredecessorFailed, message)));
            } else {
                bytes += size;
                batch.push(next);
            }
        }
        self.open_keys.extend(batch.iter().map(|it| &it.entry.ordering_key).filter(|key| !key.is_empty()).cloned());
        batch
    }

    fn finish(&mut self, batch: Vec<Queued<R>>, request: PutEventsRequest, replies: Vec<R>) {
        let (is_shared, mut again) = (batch.len() > 1, 0);
        for ((queued, entry), reply) in batch.into_iter().zip(request.entries).zip(replies) {
            self.open_keys.remove(&entry.ordering_key);
            if is_shared && reply.is_refused_call() {
                self.held.insert(again, Queued { entry, is_alone: true, ..queued });
                again += 1;
                continue;
            }

            self.stopped_keys.extend(Some(entry.ordering_key).filter(|key| !key.is_empty() && !reply.is_accepted()));
            queued.tell(reply);
        }
    }
}
