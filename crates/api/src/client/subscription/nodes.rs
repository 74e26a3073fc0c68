//! Opens the stream of a subscription, on one node or on any node of a pool.

use tokio::sync::mpsc;
// Use the same stream types as tonic's generated code.
use tonic::codegen::tokio_stream::{self, StreamExt, wrappers::ReceiverStream};
use tonic::{Request, Response, Status, Streaming};

use crate::client::endpoints::Endpoints;
use crate::client::retry::{Repeat, Schedule};
use crate::client::subscription::map_transport_error;
use crate::client::{Session, random_u64};
use crate::error::Error;
use crate::limits::MESSAGE_MAX_BYTES;
use crate::v1::queues_client::QueuesClient;
use crate::v1::{SubscribeRequest, SubscribeResponse};

/// The capacity of the outgoing request buffer.
const REQUEST_BUFFER_COUNT: usize = 16;

pub(super) struct Stream {
    pub(super) requests: mpsc::Sender<SubscribeRequest>,
    pub(super) responses: Streaming<SubscribeResponse>,
}

/// Where a subscription can open its stream.
pub(super) enum Nodes {
    One(Session),
    Pool(Endpoints),
}

impl Nodes {
    pub(super) const fn schedule(&self) -> Schedule {
        match self {
            Self::One(session) => session.schedule,
            Self::Pool(pool) => pool.schedule,
        }
    }

    pub(super) fn random(&self) -> Result<u64, Error> {
        match self {
            Self::One(session) => random_u64(&*session.entropy),
            Self::Pool(pool) => random_u64(&*pool.entropy),
        }
    }

    /// Opens a stream that begins with the requests `first`. Each node is tried at most once.
    pub(super) async fn open(&self, first: Vec<SubscribeRequest>) -> Result<Stream, Status> {
        match self {
            Self::One(session) => open_on(session, first).await,
            Self::Pool(pool) => open_on_any(&pool.single_round(), first).await.map_err(|error| match error {
                Error::Refused(refusal) => refusal.to_status(),
                Error::Foreign { code, message } => Status::new(code, message),
                unanswered => Status::unavailable(unanswered.to_string()),
            }),
        }
    }
}

pub(super) async fn open_on_any(pool: &Endpoints, first: Vec<SubscribeRequest>) -> Result<Stream, Error> {
    let open = |session: Session, first: Request<Vec<SubscribeRequest>>| async move {
        let opened = open_on(&session, first.into_inner()).await;
        opened.map(Response::new).map_err(|status| map_transport_error(&status))
    };
    Box::pin(pool.call(Repeat::Freely, first, open)).await
}

async fn open_on(session: &Session, first: Vec<SubscribeRequest>) -> Result<Stream, Status> {
    let (requests, later) = mpsc::channel(REQUEST_BUFFER_COUNT);
    let sent = tokio_stream::iter(first).chain(ReceiverStream::new(later));
    // Streams are long-lived and have no deadline.
    let mut stub = QueuesClient::new(session.connection.for_streams())
        .max_decoding_message_size(MESSAGE_MAX_BYTES)
        .max_encoding_message_size(MESSAGE_MAX_BYTES);
    let responses = stub.subscribe(sent).await?.into_inner();
    Ok(Stream { requests, responses })
}
