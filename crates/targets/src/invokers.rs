//! Passes each attempt to the invoker or the sink of its target.

use std::sync::Arc;

use bascule_authz::target_authz::{AuthzInputs, acting_account};
use bascule_model::target::{Route, Target};
use bascule_model::uid::Uid;
use bascule_view::{Lane, View};

use crate::adapter::{Adapters, Message};
use crate::call_gate::{CallGates, Slot};
use crate::code::DeadLetterCode;
use crate::kind::{Invocation, Invoker, TargetKind, TargetObstacle, TargetPorts};
use crate::limits::WINDOW_WAIT_LIMIT_MS;
use crate::outcome::{AttemptOutcome, DeliveryScope};
use crate::sinks::Sinks;
use crate::source_login::SourceLogin;
use crate::window::Bounds;
use crate::{authorization, kinds};

/// A node's invokers and sinks, for every kind of target.
pub struct Invokers {
    ports: Arc<TargetPorts>,
    /// By the label of their kind.
    invokers: Vec<(&'static str, Box<dyn Invoker>)>,
    sinks: Sinks,
    forwarder: Arc<dyn Invoker>,
    responder: Arc<dyn Invoker>,
    recorder: Option<Arc<dyn Invoker>>,
    gates: CallGates,
}

impl Invokers {
    /// Creates the invokers. `forwarder` takes the events for [`Route::Region`], `responder` those for responses, and
    /// `recorder` those for [`Route::Recorded`]; only the emulator has one.
    #[must_use]
    pub fn new(
        ports: &Arc<TargetPorts>,
        adapters: Adapters,
        forwarder: Arc<dyn Invoker>,
        responder: Arc<dyn Invoker>,
        recorder: Option<Arc<dyn Invoker>>,
    ) -> Self {
        Self {
            ports: Arc::clone(ports),
            invokers: kinds::all().filter_map(|kind| Some((kind.label(), kind.invoker(ports)?))).collect(),
            sinks: Sinks::new(ports, adapters),
            forwarder,
            responder,
            recorder,
            gates: CallGates::new(Arc::clone(&ports.clock)),
        }
    }

    /// Makes one attempt.
    pub async fn call(&self, target: &Target, invocation: Invocation<'_>) -> AttemptOutcome {
        if invocation.permit.lane() != invocation.target {
            return AttemptOutcome::internal("the permit of an attempt is for another target");
        }
        let (kind, invoker) = match self.find(target) {
            Ok(found) => found,
            Err(outcome) => return outcome,
        };
        let slot = match bounds(kind, target, invoker.is_some(), invocation.sequence.is_none()) {
            Some(bounds) => match self.slot((kind, target), bounds, &invocation).await {
                Some(slot) => Some(slot),
                None => return AttemptOutcome::interrupted(),
            },
            None => None,
        };
        let outcome = match invoker {
            Some(invoker) => invoker.call(target, invocation).await,
            None => match Box::pin(self.send(kind, target, invocation)).await {
                Ok(outcome) => outcome,
                Err(outcome) => return outcome,
            },
        };
        if let Some(slot) = slot {
            slot.end(&outcome);
        }
        outcome
    }

    /// Contacts the target without sending an event, and returns a sentence that says what was checked.
    ///
    /// # Errors
    /// Fails with the outcome that an attempt would have.
    pub async fn check(&self, view: &View, lane: &Arc<Lane>) -> Result<String, AttemptOutcome> {
        authorization::lane_permit(view, lane, self.ports.clock.wall()).map_err(|refused| {
            AttemptOutcome::Forbidden { scope: DeliveryScope::Lane, index: view.index, message: refused.public_reason }
        })?;
        let (kind, invoker) = self.find(&lane.target)?;
        // Do not reveal whether another account's resource exists.
        let own = lane.target.local_arn().filter(|arn| arn.account() == Some(acting_account(view, lane)));
        match (own.and_then(|arn| kind.obstacle(view, arn)), invoker) {
            (Some(TargetObstacle::Missing(what)), _) => Err(AttemptOutcome::missing(&what)),
            (Some(TargetObstacle::Inactive { why, .. }), _) => {
                Err(AttemptOutcome::failed(DeadLetterCode::NoPermissions, why))
            }
            (None, Some(invoker)) => invoker.check(view, lane).await,
            (None, None) => self.sinks.get(view, kind, lane).await?.check().await,
        }
    }

    /// Reads the connection with which a pipe logs in to the source of this lane.
    ///
    /// # Errors
    /// Fails if the connection is missing or not authorized, or its key cannot be used.
    pub async fn source_login(&self, view: &View, lane: &Arc<Lane>) -> Result<SourceLogin, AttemptOutcome> {
        SourceLogin::read(&self.ports, view, lane).await
    }

    /// Drops state for deleted resources, and closes idle sinks.
    pub fn forget_deleted(&self, view: &View) {
        for (_, invoker) in &self.invokers {
            invoker.forget_deleted(view);
        }
        self.forwarder.forget_deleted(view);
        self.sinks.close_unused(view);
        self.gates.forget_idle();
    }

    /// Returns the target's kind, and its invoker unless an adapter serves it.
    fn find(&self, target: &Target) -> Result<(&'static dyn TargetKind, Option<&dyn Invoker>), AttemptOutcome> {
        let kind = kinds::of(target).ok_or_else(|| {
            AttemptOutcome::internal(format!("this build does not support the target type of `{}`", target.arn))
        })?;
        if target.route == Route::Region {
            return Ok((kind, Some(&*self.forwarder)));
        }
        if target.route == Route::Recorded {
            let message = "the emulator stored this target, and this node is not the emulator; put the target again";
            let refused = || AttemptOutcome::failed(DeadLetterCode::NoResource, message.to_owned());
            return Ok((kind, Some(self.recorder.as_deref().ok_or_else(refused)?)));
        }
        if kind.label() == kinds::ResponseAction::LABEL {
            return Ok((kind, Some(&*self.responder)));
        }
        Ok((kind, self.invokers.iter().find(|(label, _)| *label == kind.label()).map(|(_, invoker)| &**invoker)))
    }

    async fn send(
        &self,
        kind: &dyn TargetKind,
        target: &Target,
        invocation: Invocation<'_>,
    ) -> Result<AttemptOutcome, AttemptOutcome> {
        let Invocation { view, target: uid, delivery, event, payload, http, may_send, answer, .. } = invocation;
        // The message was built for `target`, so the sink of a newer version of it must not get it.
        let lane = view.lane(uid).filter(|lane| lane.target == *target).ok_or_else(AttemptOutcome::interrupted)?;
        let sink = self.sinks.get(&view, kind, lane).await?;
        let (trace, order) = (payload.trace(), payload.order());
        let trace_header = Some(payload.trace_header).filter(|header| !header.is_empty());
        let (body, attributes) = (payload.body, payload.attributes);
        let (http, deduplication_id) = (http.clone(), Some(payload.deduplication_id).filter(|id| !id.is_empty()));
        let record_key = Some(payload.ordering_key).filter(|key| !key.is_empty() && lane.pipe_part().is_some());
        let message = Message {
            delivery,
            event,
            body,
            trace_header,
            trace,
            http,
            order,
            attributes,
            deduplication_id,
            record_key,
            answer,
        };
        // Another attempt may make the call, so each message brings its own check.
        let (may_send, views) = (Arc::clone(may_send), Arc::clone(&self.ports.view_store));
        Ok(sink.send(message, Arc::new(move || may_send() && is_current(&view, &views.current(), uid))).await)
    }

    /// Waits for room in the target's window. After a while the attempt goes back to its lane, which alone enforces
    /// the maximum age and the pauses that the target asks for.
    async fn slot(
        &self,
        (kind, target): (&dyn TargetKind, &Target),
        bounds: Bounds,
        invocation: &Invocation<'_>,
    ) -> Option<Slot> {
        let TargetPorts { clock, view_store, .. } = &*self.ports;
        let is_wanted =
            || (invocation.may_send)() && is_current(&invocation.view, &view_store.current(), invocation.target);
        let (began, is_test) = (clock.boot(), invocation.sequence.is_none());
        let keeps_waiting = || (is_test || clock.boot().since(began) < WINDOW_WAIT_LIMIT_MS) && is_wanted();
        let rate = || kind.rate(&invocation.view, &target.arn).map(|rate| rate.per_second);
        let slot = self.gates.enter((invocation.target, &target.arn), bounds, rate, keeps_waiting).await;
        slot.filter(|_| is_wanted())
    }
}

/// Returns the bounds of a target's window, unless the attempt needs none. A forwarder's lane has its own window, and
/// a test event must not wait behind a backlog. An adapter enforces the target's limit on calls itself.
fn bounds(kind: &dyn TargetKind, target: &Target, has_invoker: bool, is_test: bool) -> Option<Bounds> {
    let ceiling = target.calls.max_concurrent.filter(|_| has_invoker).map(|calls| calls as usize);
    let is_outside = !kind.is_built_in() && !matches!(target.route, Route::Region | Route::Recorded);
    if ceiling.is_none() && (is_test || !is_outside) {
        return None;
    }
    let limits = kind.call_limits(target);
    let timeout_ms = u64::try_from(limits.timeout.as_millis()).unwrap_or(u64::MAX);
    Some(Bounds { batch: limits.batch_events, ceiling: ceiling.unwrap_or(usize::MAX), timeout_ms })
}

/// Whether the target, its pause, connection and permissions are still those of the view that allowed an attempt. The
/// wait for a call slot can be long.
#[must_use]
pub fn is_current(allowed: &View, now: &View, target: Uid) -> bool {
    let is_unchanged = || {
        let (old, new) = (allowed.lane(target)?, now.lane(target)?);
        let inputs = AuthzInputs::of(allowed, allowed.rule(old.rule)?, old);
        Some(inputs.is_current(now, now.rule(new.rule)?, new))
    };
    now.index == allowed.index || is_unchanged().unwrap_or(false)
}
