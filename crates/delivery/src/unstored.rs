//! Calls a target with something that no group stores, such as the records of a pipe. The caller retries.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;

use bascule_authz::target_authz::DeliveryPermit;
use bascule_model::id::{DeliveryId, EventId};
use bascule_model::target::HttpParameters;
use bascule_model::uid::GroupId;
use bascule_routing::payload_crypto::FrameBinding;
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::codec::shard::Stamp;
use bascule_targets::invokers::is_current;
use bascule_targets::kind::{AnswerSlot, Invocation, MaySend};
use bascule_targets::outcome::AttemptOutcome;
use bascule_targets::source_login::SourceLogin;
use bascule_view::{Lane, View};

use crate::context::{DeliveryContext, LastRate};
use crate::pacing::Priority;

/// One call to a target.
pub struct UnstoredCall {
    /// The permit for the target.
    pub permit: DeliveryPermit,
    /// Determines the delivery id.
    pub id: EventId,
    /// The event from which the target's settings take their values.
    pub event: Bytes,
    /// What the target gets.
    pub payload: Payload,
    /// The target's HTTP parameters, with their values.
    pub http: HttpParameters,
    /// Set if the caller needs the answer.
    pub answer: Option<AnswerSlot>,
}

impl DeliveryContext {
    /// Makes one attempt now, without regard to the target's rate limit.
    pub(crate) async fn invoke(
        &self,
        (view, lane): (&Arc<View>, &Lane),
        UnstoredCall { permit, id, event, payload, http, answer }: UnstoredCall,
        may_send: &MaySend,
    ) -> AttemptOutcome {
        let invocation = Invocation {
            group: GroupId::CONTROL,
            term: 0,
            target: lane.uid,
            permit,
            sequence: None,
            view: Arc::clone(view),
            delivery: DeliveryId::of(id.arrival(), lane.uid),
            binding: FrameBinding::of_stamp(lane.bus, id, &Stamp::default()),
            hops: 0,
            event,
            payload,
            http: &http,
            may_send,
            http_status: &OnceLock::new(),
            answer,
        };
        let outcome = self.invokers.call(&lane.target, invocation).await;
        if matches!(outcome, AttemptOutcome::Accepted | AttemptOutcome::Settled) {
            self.put.steps().entrances().add_delivered(view, lane);
        }
        outcome
    }

    /// Waits for the target's rate limit, and makes one attempt unless the target or its permissions have changed.
    pub async fn call_unstored(
        &self,
        (view, lane): (&Arc<View>, &Lane),
        call: UnstoredCall,
        may_send: &MaySend,
    ) -> AttemptOutcome {
        while may_send() && is_current(view, &self.view_store.current(), lane.uid) {
            match self.take_rate((view, &mut LastRate::default()), lane.uid, Priority::Normal, self.clock.boot()) {
                Ok(()) => return self.invoke((view, lane), call, may_send).await,
                Err(wait_ms) => tokio::time::sleep(Duration::from_millis(wait_ms.max(1))).await,
            }
        }
        AttemptOutcome::interrupted()
    }

    /// Reads the connection with which a pipe logs in to the source of this lane.
    ///
    /// # Errors
    /// Fails if the connection cannot be used.
    pub async fn source_login(&self, view: &View, lane: &Arc<Lane>) -> Result<SourceLogin, AttemptOutcome> {
        self.invokers.source_login(view, lane).await
    }
}
