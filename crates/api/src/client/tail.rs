//! Streams events as a node accepts them.

use std::fmt;

use tonic::{Status, Streaming};

use crate::client::{MESSAGE_MAX_BYTES, Session};
use crate::error::Error;
use crate::v1::events_client::EventsClient;
use crate::v1::tail_events_response::Says;
use crate::v1::{TailEventsRequest, TailEventsResponse};

/// An open event stream from [`Session::tail`]. Drop it to close the stream.
pub struct Tail(Streaming<TailEventsResponse>);

impl Session {
    /// Opens a tail. It does not reconnect, and events accepted while no tail is open are never shown.
    ///
    /// # Errors
    /// Fails with [`Error::Refused`] for a server error, or [`Error::Foreign`] for a transport or proxy error.
    pub async fn tail(&self, request: TailEventsRequest) -> Result<Tail, Error> {
        // Streams are long-lived and have no deadline.
        let mut stub = EventsClient::new(self.connection.for_streams())
            .max_decoding_message_size(MESSAGE_MAX_BYTES)
            .max_encoding_message_size(MESSAGE_MAX_BYTES);
        let answer = stub.tail_events(request).await.map_err(Error::from)?;
        Ok(Tail(answer.into_inner()))
    }
}

impl Tail {
    /// Returns the next item, or `None` if the stream ended without an error. Skips item types from newer servers. This
    /// method is cancel-safe.
    ///
    /// # Errors
    /// Fails with [`Error::Refused`] if the bus was deleted, access was revoked or the node is stopping, or with
    /// [`Error::Foreign`] if the connection broke.
    pub async fn next(&mut self) -> Result<Option<Says>, Error> {
        loop {
            match self.0.message().await.map_err(|status: Status| Error::from(status))? {
                Some(TailEventsResponse { says: Some(says) }) => return Ok(Some(says)),
                Some(TailEventsResponse { says: None }) => {}
                None => return Ok(None),
            }
        }
    }
}

impl fmt::Debug for Tail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tail").finish_non_exhaustive()
    }
}
