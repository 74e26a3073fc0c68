//! Serves HTTP/2 on one connection from a linked cluster, with limits on the size, time and memory of requests.
//!
//! Responses carry heartbeats. On a slow network, an HTTP/2 ping would wait behind megabytes of events, and its timeout
//! would close a connection that works. The direction from the receiver is nearly idle.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::stream::{self, BoxStream, StreamExt};
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Body, Frame, Incoming};
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use prost::Message;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};

use bascule_ingress::limits::{
    CONNECTION_LIMIT_STREAMS, HEADERS_LIMIT_BYTES, KEEPALIVE_INTERVAL_MS, KEEPALIVE_LIMIT_MS,
};
use bascule_ingress::stack::ClientInfo;
use bascule_model::ambient::PortFuture;
use bascule_pki::stream::TlsStream;
use bascule_view::regions::Side;

use crate::limits::{
    BODY_LIMIT_MS, CHECK_INTERVAL_MS, CLOSE_LIMIT_MS, CONNECTION_WINDOW_BYTES, HEARTBEAT_INTERVAL_MS,
    HELLO_LIMIT_BYTES, STREAM_WINDOW_BYTES, TRANSFER_LIMIT_BYTES,
};
use crate::server::{LinkPeer, Server};
use crate::tasks::ConnectionTasks;
use crate::wire::{
    HEARTBEAT, HELLO_PATH, HelloRequest, Refusal, RefusalCode, TRANSFER_PATH, TransferResponse, refusal,
};

type Frames = BoxStream<'static, Result<Frame<Bytes>, Infallible>>;

/// One connection.
pub(super) struct Session {
    pub(super) server: Arc<Server>,
    pub(super) peer: LinkPeer,
    /// The CA of the certificate that this side presented.
    pub(super) own_ca: Arc<[u8]>,
    /// The bytes that the peer's region may have in open requests.
    pub(super) memory: Arc<Semaphore>,
}

impl Session {
    /// Serves until the connection ends, is drained, or its CA is no longer pinned.
    pub(super) async fn serve(self: Arc<Self>, stream: TlsStream, client: ClientInfo) {
        let (tasks, _owner) = ConnectionTasks::new(&self.server.spawn);
        let session = Arc::clone(&self);
        let service = service_fn(move |request: Request<Incoming>| {
            std::future::ready(Ok::<_, Infallible>(Arc::clone(&session).respond(request)))
        });
        let mut builder = Builder::new(tasks);
        builder
            .timer(TokioTimer::new())
            .auto_date_header(false)
            .max_concurrent_streams(CONNECTION_LIMIT_STREAMS)
            .max_header_list_size(HEADERS_LIMIT_BYTES)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .keep_alive_interval(Duration::from_millis(KEEPALIVE_INTERVAL_MS))
            .keep_alive_timeout(Duration::from_millis(KEEPALIVE_LIMIT_MS));
        let mut connection = Box::pin(builder.serve_connection(TokioIo::new(stream), service));
        let unpinned = async {
            while self.peer.pinned_in(&self.server.pins.views.current()).is_some() {
                sleep(Duration::from_millis(CHECK_INTERVAL_MS)).await;
            }
        };
        tokio::select! {
            _ = &mut connection => return,
            () = client.draining() => {}
            () = unpinned => {}
        }
        connection.as_mut().graceful_shutdown();
        // The sender repeats what gets no answer.
        let _ = timeout(Duration::from_millis(CLOSE_LIMIT_MS), connection).await;
    }

    fn respond(self: Arc<Self>, request: Request<Incoming>) -> Response<StreamBody<Frames>> {
        let is_hello = request.uri().path() == HELLO_PATH;
        if request.method() != Method::POST || !(is_hello || request.uri().path() == TRANSFER_PATH) {
            let mut response = Response::new(StreamBody::new(stream::empty().boxed()));
            *response.status_mut() = StatusCode::NOT_FOUND;
            return response;
        }
        let body = request.into_body();
        let answer = async move {
            let answer = if is_hello { self.hello(body).await } else { self.transfer(body).await };
            answer.unwrap_or_else(|refusal| {
                self.server.contacts.failed(Side::Acceptance, &self.peer.region, &refusal.message);
                // Both responses have the refusal in the same field.
                TransferResponse { refusal: Some(refusal), results: Vec::new() }.encode_to_vec()
            })
        };
        Response::new(StreamBody::new(with_heartbeats(Box::pin(answer))))
    }

    async fn hello(&self, body: Incoming) -> Result<Vec<u8>, Refusal> {
        let (bytes, _memory) = self.read(body, HELLO_LIMIT_BYTES).await?;
        let request = HelloRequest::decode(bytes).map_err(|_| self.unreadable("it is malformed"))?;
        Ok(Box::pin(self.server.hello(&self.peer, &self.own_ca, request)).await?.encode_to_vec())
    }

    async fn transfer(&self, body: Incoming) -> Result<Vec<u8>, Refusal> {
        let (bytes, _memory) = self.read(body, TRANSFER_LIMIT_BYTES).await?;
        Ok(Box::pin(self.server.receiver.transfer(&self.peer, bytes)).await.encode_to_vec())
    }

    /// Reads a body. It is refused if there is no memory for it: waiting would block the window of those that have.
    async fn read(&self, mut body: Incoming, limit_bytes: usize) -> Result<(Bytes, OwnedSemaphorePermit), Refusal> {
        let too_large = || self.unreadable(&format!("it is larger than {limit_bytes} bytes"));
        let declared = body.size_hint().exact().unwrap_or(limit_bytes as u64);
        let length = u32::try_from(declared).ok().filter(|_| declared <= limit_bytes as u64).ok_or_else(too_large)?;
        let memory = Arc::clone(&self.memory).try_acquire_many_owned(length).map_err(|_| {
            let message = format!("{} has too many transfers from {} open", self.server.region, self.peer.region);
            refusal(RefusalCode::Throttled, message)
        })?;
        let mut bytes = BytesMut::with_capacity(length as usize);
        let whole = async {
            while let Some(frame) = body.frame().await {
                let data = frame.map_err(|_| incomplete())?.into_data().unwrap_or_default();
                if bytes.len() + data.len() > length as usize {
                    return Err(too_large());
                }
                bytes.extend_from_slice(&data);
            }
            Ok(())
        };
        timeout(Duration::from_millis(BODY_LIMIT_MS), whole).await.map_err(|_| incomplete())??;
        Ok((bytes.freeze(), memory))
    }

    fn unreadable(&self, why: &str) -> Refusal {
        let own = &self.server.region;
        let message =
            format!("{own} cannot read the request: {why}. If the sender runs a later version, upgrade {own}");
        refusal(RefusalCode::UnsupportedProtocol, message)
    }
}

fn incomplete() -> Refusal {
    refusal(RefusalCode::Unavailable, "a request did not arrive completely: check the network between the regions")
}

/// Returns a body that ends with the answer, and has a heartbeat for each interval until then.
fn with_heartbeats(answer: PortFuture<'static, Vec<u8>>) -> Frames {
    let frames = stream::unfold(Some(answer), |answer| async move {
        let mut answer = answer?;
        Some(match timeout(Duration::from_millis(HEARTBEAT_INTERVAL_MS), &mut answer).await {
            Ok(bytes) => (Ok(Frame::data(Bytes::from(bytes))), None),
            Err(_) => (Ok(Frame::data(Bytes::from_static(HEARTBEAT))), Some(answer)),
        })
    });
    frames.boxed()
}
