//! The port through which the API tests and checks a target with the clients that deliver to it.

use std::sync::Arc;

use bytes::Bytes;

use bascule_model::ambient::PortFuture;
use bascule_model::id::EventId;
use bascule_model::target::HttpParameters;
use bascule_statemachine::codec::payload::Payload;
use bascule_view::{Lane, View};

use crate::outcome::AttemptOutcome;

/// Calls a target on request, outside any delivery. Nothing is retried, counted or stored.
pub trait TargetProbe: Send + Sync {
    /// Returns the body and HTTP parameters that the target would get for this event, or why it would not get it.
    ///
    /// # Errors
    /// Fails if the rule may not deliver the event, or the input transformation rejects it.
    fn preview(&self, view: &View, lane: &Lane, event: Payload) -> Result<(Bytes, HttpParameters), AttemptOutcome>;

    /// Makes one attempt with this event. Returns its outcome and the duration of the call in milliseconds.
    fn test(
        &self,
        view: Arc<View>,
        lane: Arc<Lane>,
        event: (EventId, Payload),
    ) -> PortFuture<'_, Result<(AttemptOutcome, u64), ProbeError>>;

    /// Runs the check of the target's kind. The inner `Ok` says what was checked.
    fn check(
        &self,
        view: Arc<View>,
        lane: Arc<Lane>,
    ) -> PortFuture<'_, Result<Result<String, AttemptOutcome>, ProbeError>>;
}

/// Why a test or check did not start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ProbeError {
    /// Too many are running.
    #[error("this node already runs {limit} tests and health checks{of}; try again when one has finished")]
    Busy {
        /// The limit that was reached.
        limit: u64,
        /// Whose limit it is, as the end of a phrase.
        of: &'static str,
    },
    /// The target's rate limit is used up.
    #[error("the target's rate limit is used up; try again, or pause the target first")]
    RateLimited,
}
