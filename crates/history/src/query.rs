//! Asks all nodes for their records, and merges those of replicas.

use bascule_model::id::EventId;
use bascule_model::uid::Uid;
use bascule_routing::view::View;
use bascule_statemachine::codec::payload::Payload;

use crate::record::{Coverage, EventRecord, Filter};

/// A cursor that no search returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the page token is not one that a search returned")]
pub struct BadCursor;

/// Why an event's payload cannot be shown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoPayload {
    /// The record has no frame.
    #[error("its content was not kept")]
    NotKept,
    /// The bus's key is disabled, or its provider does not answer. Holds the reason.
    #[error("the key of its bus cannot be used: {0}")]
    KeyUnavailable(String),
    /// The key was destroyed, or the frame fails authentication.
    #[error("the key that encrypted it was destroyed")]
    KeyDestroyed,
}

/// The history of the whole cluster, as one node reads it.
pub struct History {}

impl History {
    /// Returns one record per arrival of the event on the bus, oldest first, with frames.
    pub async fn find(&self, bus: Uid, id: EventId) -> (Vec<EventRecord>, Coverage) {
        unimplemented!()
    }

    /// Returns up to `limit` events, newest first. The work per call is bounded, so a page may be short or empty and
    /// still have a cursor. No event is skipped or repeated between pages.
    ///
    /// # Errors
    /// Fails if the cursor is malformed.
    pub async fn search(
        &self,
        filter: &Filter,
        limit: usize,
        cursor: Option<&[u8]>,
    ) -> Result<(Vec<EventRecord>, Option<Vec<u8>>, Coverage), BadCursor> {
        unimplemented!()
    }

    /// Decrypts a record's frame.
    ///
    /// # Errors
    /// Fails if there is no frame, or its key cannot be used.
    pub async fn payload(&self, view: &View, record: &EventRecord) -> Result<Payload, NoPayload> {
        unimplemented!()
    }
}
