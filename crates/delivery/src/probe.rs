//! Tests and checks targets for the API, a limited number at a time.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;

use bascule_authz::target_authz::{DeliveryPermit, EventAttributes, acting_account};
use bascule_model::ambient::{PortFuture, TaskKind};
use bascule_model::id::EventId;
use bascule_model::name::AccountId;
use bascule_model::shares::{Accounts, Exhausted, Lease, Pool};
use bascule_model::target::HttpParameters;
use bascule_statemachine::codec::payload::Payload;
use bascule_targets::authorization;
use bascule_targets::code::DeadLetterCode;
use bascule_targets::kind::MaySend;
use bascule_targets::outcome::{AttemptOutcome, DeliveryScope};
use bascule_targets::probe::{ProbeError, TargetProbe};
use bascule_view::{Lane, View};

use crate::attempt::build_request;
use crate::context::{DeliveryContext, LastRate};
use crate::dispatcher::CancelAttempts;
use crate::limits::{PROBE_LIMIT_MS, PROBES_LIMIT_COUNT};
use crate::pacing::Priority;
use crate::unstored::UnstoredCall;

/// Counts a test or check as running, if its account's share has room.
fn enter(running: &Pool, account: AccountId, accounts: Accounts) -> Result<Lease, ProbeError> {
    running.take(account, 1, accounts).map_err(|why| match why {
        Exhausted::Capacity => ProbeError::Busy { limit: PROBES_LIMIT_COUNT, of: "" },
        Exhausted::Share { held } => ProbeError::Busy { limit: held, of: " for this account" },
    })
}

/// The node's [`TargetProbe`].
pub(crate) struct Probe {
    context: Arc<DeliveryContext>,
    running: Pool,
}

impl Probe {
    pub(crate) fn new(context: Arc<DeliveryContext>) -> Self {
        Self { context, running: Pool::new(PROBES_LIMIT_COUNT) }
    }

    fn enter(&self, view: &View, lane: &Lane) -> Result<Lease, ProbeError> {
        enter(&self.running, acting_account(view, lane), view.sharing_accounts())
    }

    /// Authorizes and transforms the event, as an attempt does.
    fn prepare(
        &self,
        view: &View,
        lane: &Lane,
        event: Payload,
    ) -> Result<(DeliveryPermit, Payload, HttpParameters), AttemptOutcome> {
        let (now, about) =
            (self.context.clock.wall(), std::str::from_utf8(&event.body).ok().and_then(EventAttributes::of));
        let permit = authorization::authorize_delivery(view, lane, about.as_ref(), now).map_err(|refused| {
            AttemptOutcome::Forbidden {
                scope: DeliveryScope::Single,
                index: view.index,
                message: refused.public_reason,
            }
        })?;
        build_request(view, lane, event, now.0).map(|(payload, http)| (permit, payload, http))
    }

    /// Runs `work` in a task that outlives an impatient caller, because its call may carry other events too.
    async fn run<T: Send + 'static>(&self, slot: Lease, work: PortFuture<'static, T>) -> Result<T, AttemptOutcome> {
        let (done, ended) = oneshot::channel();
        let task = async move {
            let result = work.await;
            drop(slot);
            drop(done.send(result));
        };
        self.context.spawn.spawn(TaskKind::Attempt, Box::pin(task));
        match tokio::time::timeout(Duration::from_millis(PROBE_LIMIT_MS), ended).await {
            Ok(result) => result.map_err(|_| AttemptOutcome::internal("the task of a test or check exited early")),
            Err(_) => {
                let message = format!(
                    "there was no result within {PROBE_LIMIT_MS} ms: the target is slow, or all its calls are in use"
                );
                Err(AttemptOutcome::failed(DeadLetterCode::Timeout, message))
            }
        }
    }
}

impl TargetProbe for Probe {
    fn preview(&self, view: &View, lane: &Lane, event: Payload) -> Result<(Bytes, HttpParameters), AttemptOutcome> {
        self.prepare(view, lane, event).map(|(_, payload, http)| (payload.body, http))
    }

    fn test(
        &self,
        view: Arc<View>,
        lane: Arc<Lane>,
        (id, sample): (EventId, Payload),
    ) -> PortFuture<'_, Result<(AttemptOutcome, u64), ProbeError>> {
        Box::pin(async move {
            let (slot, event) = (self.enter(&view, &lane)?, sample.body.clone());
            let (permit, payload, http) = match self.prepare(&view, &lane, sample) {
                Ok(prepared) => prepared,
                Err(outcome) => {
                    if matches!(outcome, AttemptOutcome::Forbidden { .. }) {
                        self.context.put.steps().entrances().add_denied(&view, &lane);
                    }
                    return Ok((outcome, 0));
                }
            };
            let (context, began) = (Arc::clone(&self.context), self.context.clock.boot());
            context
                .take_rate((&view, &mut LastRate::default()), lane.uid, Priority::Normal, began)
                .map_err(|_| ProbeError::RateLimited)?;
            // An event that still waits for a call when the caller has gone is not sent.
            let waiting = CancelAttempts::default();
            let cancelled = Arc::clone(&waiting.0);
            let may_send: MaySend = Arc::new(move || !cancelled.load(Ordering::Acquire));
            let call = UnstoredCall { permit, id, event, payload, http, answer: None };
            let call = async move { context.invoke((&view, &lane), call, &may_send).await };
            let outcome = self.run(slot, Box::pin(call)).await.unwrap_or_else(|outcome| outcome);
            Ok((outcome, self.context.clock.boot().since(began)))
        })
    }

    fn check(
        &self,
        view: Arc<View>,
        lane: Arc<Lane>,
    ) -> PortFuture<'_, Result<Result<String, AttemptOutcome>, ProbeError>> {
        Box::pin(async move {
            let (slot, context) = (self.enter(&view, &lane)?, Arc::clone(&self.context));
            let check = async move { context.invokers.check(&view, &lane).await };
            Ok(self.run(slot, Box::pin(check)).await.and_then(|checked| checked))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probes_are_limited_per_account_and_per_node() {
        let running = Pool::new(PROBES_LIMIT_COUNT);
        let accounts = Accounts { count: 8, management: AccountId::default() };
        let start = |number: u64| enter(&running, AccountId::from_number(number).unwrap(), accounts);
        let limit = |number| start(number).err().map(|error| error.to_string());
        let mut leases: Vec<Lease> = std::iter::from_fn(|| start(0).ok()).collect();
        assert!(limit(0).is_some_and(|text| text.contains("18 tests and health checks for this account")));
        leases.extend((1..8).flat_map(|number| [start(number).unwrap(), start(number).unwrap()]));
        assert!(limit(7).is_some_and(|text| text.contains("32 tests")));
        leases.pop();
        assert_eq!(limit(7), None);
    }
}
