//! Builds an event from plain values, and turns the result of its put into an id or an error.

use std::sync::Arc;
use std::time::SystemTime;

use bascule_model::limits::PUT_EVENTS_LIMIT_BYTES;
use serde::Serialize;

use crate::error::Error;
use crate::reasons::{Again, Reason};
use crate::v1::{PutEventsRequestEntry, PutEventsResultEntry};

/// What PutEvents counts for an entry's time.
const TIME_BYTES: usize = 14;

/// An event to put. For fields without a method, such as a trace context, convert a [`PutEventsRequestEntry`].
#[derive(Debug, Clone, PartialEq)]
#[must_use = "an event does nothing until it is put"]
pub struct Event(PutEventsRequestEntry);

/// Why a put returned no event id.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum PutError {
    /// The event cannot be sent as it is.
    #[error("{0}")]
    Invalid(String),
    /// The event has failed on its own, or after an earlier one of its ordering key.
    #[error("{message} ({code})")]
    Entry {
        /// The name of a [`Reason`], which may be newer than this client.
        code: String,
        /// A human-readable explanation.
        message: String,
    },
    /// The whole call that contained the event failed.
    #[error(transparent)]
    Call(Arc<Error>),
    /// The publisher is closed, so the event was not sent.
    #[error("the publisher is closed; create a new one")]
    Closed,
    /// The put ended without a result, as when its runtime shuts down.
    #[error("the put was interrupted; the event may have been stored")]
    Interrupted,
}

impl Event {
    /// Creates an event for the default bus. `detail` is a value that serde writes as a JSON object, or a string with
    /// JSON text. As always with `serde_json`, a number that is not finite becomes `null`.
    ///
    /// # Errors
    /// Fails with [`PutError::Invalid`] if `detail` has no JSON form. The server checks the rest.
    pub fn new(source: &str, detail_type: &str, detail: impl Serialize) -> Result<Self, PutError> {
        Self::from_json(source, detail_type, serde_json::to_string(&detail))
    }

    fn from_json(source: &str, detail_type: &str, json: serde_json::Result<String>) -> Result<Self, PutError> {
        let detail = json
            .and_then(|json| if json.starts_with('"') { serde_json::from_str::<String>(&json) } else { Ok(json) })
            .map_err(|error| PutError::Invalid(format!("the detail cannot be written as JSON: {error}")))?;
        let (source, detail_type) = (source.to_owned(), detail_type.to_owned());
        Ok(Self(PutEventsRequestEntry { source, detail_type, detail, ..PutEventsRequestEntry::default() }))
    }

    /// Puts it on this bus, by name or ARN.
    pub fn with_bus(mut self, bus: impl Into<String>) -> Self {
        self.0.event_bus_name = bus.into();
        self
    }

    /// Says when it happened. By default, that is when the server accepts it.
    pub fn with_time(mut self, time: SystemTime) -> Self {
        self.0.time = Some(time.into());
        self
    }

    /// Adds something that it is about, mostly an ARN.
    pub fn with_resource(mut self, resource: impl Into<String>) -> Self {
        self.0.resources.push(resource.into());
        self
    }

    /// Makes ordered targets get the events with this key in order.
    pub fn with_ordering_key(mut self, key: impl Into<String>) -> Self {
        self.0.ordering_key = key.into();
        self
    }

    /// Makes the bus store the events with this token only once within its deduplication window.
    pub fn with_client_token(mut self, token: impl Into<String>) -> Self {
        self.0.client_token = token.into();
        self
    }

    /// Checks the size here, because gRPC's own error for a large message would look like an unknown outcome.
    pub(super) fn into_entry(self) -> Result<PutEventsRequestEntry, PutError> {
        let entry = self.0;
        let texts = [&entry.source, &entry.detail_type, &entry.detail].into_iter().chain(&entry.resources);
        let bytes = texts.map(String::len).sum::<usize>() + entry.time.map_or(0, |_| TIME_BYTES);
        if bytes >= PUT_EVENTS_LIMIT_BYTES {
            return Err(PutError::Invalid(format!(
                "the event has {bytes} bytes, but must have less than {PUT_EVENTS_LIMIT_BYTES}; shorten its detail"
            )));
        }
        Ok(entry)
    }
}

impl From<PutEventsRequestEntry> for Event {
    fn from(entry: PutEventsRequestEntry) -> Self {
        Self(entry)
    }
}

impl PutError {
    /// The reason of the refusal, if there is one and this client knows it.
    #[must_use]
    pub fn reason(&self) -> Option<Reason> {
        match self {
            Self::Entry { code, .. } => Reason::from_name(code),
            Self::Call(error) => match &**error {
                Error::Refused(refusal) => Some(refusal.reason),
                _ => None,
            },
            Self::Invalid(_) | Self::Closed | Self::Interrupted => None,
        }
    }

    /// Whether the event may have been stored. If not, putting it again makes no duplicate.
    #[must_use]
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::Interrupted => true,
            Self::Call(error) if matches!(**error, Error::Foreign { .. } | Error::Deadline { .. }) => true,
            _ => self.reason().is_some_and(|reason| reason.again() == Again::Unknown || reason == Reason::Cancelled),
        }
    }
}

impl From<Error> for PutError {
    fn from(error: Error) -> Self {
        Self::Call(Arc::new(error))
    }
}

pub(super) fn id_of(result: PutEventsResultEntry) -> Result<String, PutError> {
    if result.error_code.is_empty() {
        return Ok(result.event_id);
    }
    Err(PutError::Entry { code: result.error_code, message: result.error_message })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::UNIX_EPOCH;

    use serde_json::json;
    use tonic::Status;

    use super::*;
    use crate::client::put::failed_entry;
    use crate::status::Refusal;

    #[test]
    fn a_detail_is_a_value_or_json_text() {
        let rows = [
            (Event::new("a", "b", json!({ "id": "ü" })), Some(r#"{"id":"ü"}"#)),
            (Event::new("a", "b", BTreeMap::from([("id", 1)])), Some(r#"{"id":1}"#)),
            (Event::new("a", "b", r#"{ "id": 1.10 }"#), Some(r#"{ "id": 1.10 }"#)),
            (Event::new("a", "b", BTreeMap::from([((1, 2), 3)])), None),
        ];
        for (event, expected) in rows {
            assert_eq!(event.ok().map(|event| event.0.detail).as_deref(), expected);
        }
    }

    #[test]
    fn size_is_counted_as_on_the_server() {
        let with_room = |bytes: usize| Event::new("a", "b", "x".repeat(PUT_EVENTS_LIMIT_BYTES - 3 - bytes)).unwrap();
        let rows = [
            (with_room(0).with_bus("other").with_ordering_key("k"), true),
            (with_room(0).with_resource("r"), false),
            (with_room(TIME_BYTES).with_time(UNIX_EPOCH), true),
            (with_room(TIME_BYTES - 1).with_time(UNIX_EPOCH), false),
        ];
        for (nth, (event, fits)) in rows.into_iter().enumerate() {
            assert_eq!(event.into_entry().is_ok(), fits, "{nth}");
        }
    }

    #[test]
    fn an_error_says_whether_the_event_may_be_stored() {
        let entry = |reason| id_of(failed_entry(reason, "no")).unwrap_err();
        let call = |reason| PutError::from(Error::Refused(Box::new(Refusal::new(reason, "no"))));
        let rows = [
            (entry(Reason::EntryInvalid), Some(Reason::EntryInvalid), false),
            (entry(Reason::OutcomeUnknown), Some(Reason::OutcomeUnknown), true),
            (call(Reason::NoLeader), Some(Reason::NoLeader), false),
            (call(Reason::Cancelled), Some(Reason::Cancelled), true),
            (PutError::from(Error::Deadline { deadline_ms: 1 }), None, true),
            (PutError::from(Error::from(Status::unavailable("reset"))), None, true),
            (PutError::from(Error::Silent { endpoint: String::new(), deadline_ms: 1 }), None, false),
            (PutError::Closed, None, false),
            (PutError::Interrupted, None, true),
        ];
        for (error, reason, is_unknown) in rows {
            assert_eq!((error.reason(), error.is_outcome_unknown()), (reason, is_unknown), "{error}");
        }
    }
}
