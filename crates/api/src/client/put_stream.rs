//! Sends a publisher's puts to one node on a StreamEvents call.
//!
//! A put that the stream certainly did not run is sent with PutEvents instead: while the stream opens, when the node
//! ends it, and with nodes that have no such call. Any other failure is left to the caller.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use futures_util::stream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tonic::{Request, Response, Status, Streaming};

use crate::client::Session;
use crate::limits::{ENDPOINT_CONNECT_MAX_MS, MESSAGE_MAX_BYTES, PUBLISHER_OPEN_MAX_CALLS, PUT_STREAM_REOPEN_MS};
use crate::status::Refusal;
use crate::v1::event_streams_client::EventStreamsClient;
use crate::v1::stream_events_response::Result as PutResult;
use crate::v1::{PutEventsRequest, PutEventsResponse, StreamEventsRequest, StreamEventsResponse};

/// The result of a put, or `None` if the stream did not run it.
type Reply = oneshot::Sender<Option<Result<PutEventsResponse, Status>>>;

struct QueuedPut {
    session: Session,
    put: PutEventsRequest,
    reply: Reply,
}

/// The handle for one node's stream.
pub(super) struct PutStream {
    queue: mpsc::Sender<QueuedPut>,
}

impl PutStream {
    /// Returns the handle and a future that must be polled as long as the handle is used.
    pub(super) fn new(timeout_ms: u64) -> (Self, impl Future<Output = ()> + Send) {
        let (queue, puts) = mpsc::channel(PUBLISHER_OPEN_MAX_CALLS);
        (Self { queue }, Worker { puts, timeout_ms: u32::try_from(timeout_ms).unwrap_or(u32::MAX) }.run())
    }

    /// Makes one attempt at a put.
    pub(super) async fn put(
        &self,
        session: Session,
        request: Request<PutEventsRequest>,
    ) -> Result<Response<PutEventsResponse>, Status> {
        let (reply, result) = oneshot::channel();
        let queued = QueuedPut { session: session.clone(), put: request.get_ref().clone(), reply };
        if self.queue.try_send(queued).is_ok() {
            let broken = |_| Status::unavailable("the stream broke; the events may have been published");
            if let Some(result) = result.await.map_err(broken)? {
                return result.map(Response::new);
            }
        }
        session.events().put_events(request).await
    }
}

struct Worker {
    puts: mpsc::Receiver<QueuedPut>,
    timeout_ms: u32,
}

impl Worker {
    async fn run(mut self) {
        while let Some(QueuedPut { session, reply, .. }) = self.puts.recv().await {
            decline(reply);
            let (requests, mut unsent) = mpsc::channel(PUBLISHER_OPEN_MAX_CALLS);
            let mut stub = EventStreamsClient::new(session.connection.for_streams())
                .max_decoding_message_size(MESSAGE_MAX_BYTES)
                .max_encoding_message_size(MESSAGE_MAX_BYTES);
            let open = stub.stream_events(stream::poll_fn(move |cx| unsent.poll_recv(cx)));
            let opened = self.decline_during(timeout(Duration::from_millis(ENDPOINT_CONNECT_MAX_MS), open)).await;
            if let Ok(Ok(responses)) = opened {
                self.exchange(requests, responses.into_inner()).await;
            }
            self.decline_during(sleep(Duration::from_millis(PUT_STREAM_REOPEN_MS))).await;
        }
    }

    async fn decline_during<T>(&mut self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        loop {
            tokio::select! {
                output = &mut future => return output,
                Some(put) = self.puts.recv() => decline(put.reply),
            }
        }
    }

    /// Sends puts and passes on their results until the stream ends or stalls.
    async fn exchange(
        &mut self,
        requests: mpsc::Sender<StreamEventsRequest>,
        mut responses: Streaming<StreamEventsResponse>,
    ) {
        let (mut pending, mut sequence) = (BTreeMap::<u64, Reply>::new(), 0);
        loop {
            tokio::select! {
                biased;
                response = responses.message() => match response {
                    Ok(Some(response)) => {
                        if let (Some(reply), Some(result)) = (pending.remove(&response.sequence), response.result) {
                            // The caller may have timed out.
                            let _ = reply.send(Some(to_result(result)));
                        }
                    }
                    Err(status) if Refusal::from_status(&status).is_ok() => {
                        return pending.into_values().for_each(decline);
                    }
                    Ok(None) | Err(_) => return,
                },
                Some(QueuedPut { put, reply, .. }) = self.puts.recv() => {
                    // A put that timed out without a response suggests a dead connection.
                    let stalled = pending.values().any(Reply::is_closed);
                    sequence += 1;
                    let request = StreamEventsRequest { sequence, put: Some(put), timeout_ms: self.timeout_ms };
                    // An oversized message would break the stream for the other puts.
                    let fits = prost::Message::encoded_len(&request) <= MESSAGE_MAX_BYTES;
                    if !stalled && fits && requests.try_send(request).is_ok() {
                        pending.insert(sequence, reply);
                    } else {
                        decline(reply);
                    }
                    if stalled && pending.values().all(Reply::is_closed) {
                        return;
                    }
                }
            }
        }
    }
}

/// Tells the caller, if it still waits, that the stream did not run its put.
fn decline(reply: Reply) {
    let _ = reply.send(None);
}

fn to_result(result: PutResult) -> Result<PutEventsResponse, Status> {
    match result {
        PutResult::Put(response) => Ok(response),
        PutResult::Failure(failure) => {
            Err(Status::with_details(failure.code.into(), failure.message, failure.details.into()))
        }
    }
}
