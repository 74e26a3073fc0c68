//! Makes one delivery attempt: loads the event, checks permissions, decrypts the payload and calls the target.

use std::sync::Arc;

use bascule_statemachine::codec::shard::public_sequence;
use bytes::Bytes;
use tokio::sync::SemaphorePermit;

use bascule_authz::target_authz::{DeliveryPermit, EventAttributes, acting_account, rule_arn};
use bascule_model::id::DeliveryId;
use bascule_model::target::{HttpParameters, Route};
use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, Uid};
use bascule_routing::error::PayloadCryptoError;
use bascule_routing::event_text;
use bascule_routing::payload_crypto::FrameBinding;
use bascule_routing::put::runs;
use bascule_routing::steps::EventKey;
use bascule_statemachine::codec::frame::counted_bytes;
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::shard::read;
use bascule_statemachine::shard::stored::StoredEvent;
use bascule_targets::code::DeadLetterCode;
use bascule_targets::kind::{Invocation, MaySend, TargetKind};
use bascule_targets::outcome::{AttemptOutcome, DeliveryScope};
use bascule_targets::{authorization, kinds};
use bascule_view::transform::{self, Transform, TransformError};
use bascule_view::{Lane, View};

use crate::context::DeliveryContext;
use crate::delivery_state::AttemptStart;
use crate::limits::{TARGET_PAYLOADS_LIMIT_BYTES, VIEW_LIMIT_MS};
use crate::payload_shares::{Claim, HeldMemory};
use crate::relay::Relay;
use crate::sharing;
use crate::step_reporter::AttemptDetails;

/// Makes one attempt, and records its metrics. The event is read from the rows unless it is `known`.
pub(crate) async fn attempt(
    context: &DeliveryContext,
    (group, term): (GroupId, u64),
    start: AttemptStart,
    known: Option<StoredEvent>,
    may_send: &MaySend,
) -> (AttemptOutcome, AttemptDetails) {
    let began = context.clock.boot();
    let mut details = AttemptDetails { started: context.clock.wall(), ..AttemptDetails::default() };
    let relay = context.relays.choose(start.target, began);
    details.is_relayed = relay.is_some();
    let (kind, attempted) = deliver(context, (group, term), start, (known, relay), may_send, &mut details).await;
    details.took_ms = context.clock.boot().since(began);
    context.meters.attempted(kind, &attempted, details.took_ms);
    (attempted, details)
}

/// Makes an attempt for the group's leader, which records it. Returns the HTTP status too.
pub(crate) async fn attempt_for_other_node(
    context: &DeliveryContext,
    group: GroupId,
    start: AttemptStart,
    event: StoredEvent,
    may_send: &MaySend,
) -> (AttemptOutcome, Option<u16>) {
    let mut details = AttemptDetails { started: context.clock.wall(), ..AttemptDetails::default() };
    let (_, attempted) = deliver(context, (group, 0), start, (Some(event), None), may_send, &mut details).await;
    (attempted, details.http_status.get().copied())
}

/// Returns the target kind for metrics (`none` if not yet known) and the outcome.
async fn deliver(
    context: &DeliveryContext,
    (group, term): (GroupId, u64),
    start: AttemptStart,
    (known, relay): (Option<StoredEvent>, Option<Relay>),
    may_send: &MaySend,
    details: &mut AttemptDetails,
) -> (&'static str, AttemptOutcome) {
    let (event, _memory) = match load_within_share(context, group, start, known).await {
        Ok(loaded) => loaded,
        Err(outcome) => return ("none", outcome),
    };
    details.event = Some(EventKey::of(&event));
    let Some(view) = context.view_store.reached_within(event.stamped_at(), VIEW_LIMIT_MS).await else {
        return ("none", AttemptOutcome::internal("this node's view has not caught up with the event's match stamp"));
    };
    let Some(lane) = view.lane(start.target).cloned() else {
        return ("none", AttemptOutcome::Cancelled);
    };
    let kind = kinds::of(&lane.target).map_or("other", TargetKind::label);
    // Do not decrypt the payload for a target that may not receive it.
    let wall = context.clock.wall();
    let decide = || authorization::lane_permit(&view, &lane, wall);
    let for_all_events = match context.allowed.permit(lane.uid, (view.index, wall), decide) {
        Ok(permit) => permit,
        Err(refused) => {
            let message = refused.public_reason;
            return (kind, AttemptOutcome::Forbidden { scope: DeliveryScope::Lane, index: view.index, message });
        }
    };
    let binding = FrameBinding::of_event(&event);
    let mut payload = match context.crypto.decrypt(&view, binding, &event.frame).await {
        Ok(payload) => payload,
        Err(error) => {
            let attempted = decryption_failed(&error);
            context.attempts.record(start.target, &attempted, context.clock.wall());
            return (kind, attempted);
        }
    };
    let is_ordered = event.stamp.key_for(start.target.0).is_some()
        || (event.stamp.order.is_some() && event.stamped_at() < lane.order_changed_at && lane.target.is_ordered());
    payload.ordering_sequence =
        if is_ordered { public_sequence(event.stamp.control_index, start.sequence.0) } else { 0 };
    let relay = relay.map(|relay| Box::new((relay, event.clone())));
    let key = event_text::key_of(&event.frame);
    // The frame may keep a whole log entry in memory.
    drop(event.frame);
    let (view, permit) = match reauthorize(context, view, &lane, for_all_events, &payload) {
        Ok(allowed) => allowed,
        Err(refused) => return (kind, refused),
    };
    let (hops, accepted, delivery) = (event.stamp.hops, event.accepted, DeliveryId::of(event.arrival, start.target));
    details.start_span(context.put.steps(), delivery, &mut payload);
    let ready = Decrypted { view, lane, permit, delivery, binding, hops, accepted, payload, relay };
    let mut attempted = call_target(context, (group, term), start, ready, may_send, details).await;
    if let Some((message, key)) = attempted.failure_message().zip(key) {
        Box::pin(message.protect(&context.crypto, &context.view_store.current(), binding.bus, key)).await;
    }
    context.attempts.record(start.target, &attempted, context.clock.wall());
    (kind, attempted)
}

/// An event that is decrypted, and that its target may receive.
struct Decrypted {
    view: Arc<View>,
    lane: Arc<Lane>,
    permit: DeliveryPermit,
    delivery: DeliveryId,
    binding: FrameBinding,
    hops: u32,
    accepted: Millis,
    payload: Payload,
    /// The node that is to make the call, and what it needs for that.
    relay: Option<Box<(Relay, StoredEvent)>>,
}

/// Transforms the event and calls the target.
async fn call_target(
    context: &DeliveryContext,
    (group, term): (GroupId, u64),
    start: AttemptStart,
    Decrypted { view, lane, permit, delivery, binding, hops, accepted, mut payload, relay }: Decrypted,
    may_send: &MaySend,
    details: &mut AttemptDetails,
) -> AttemptOutcome {
    details.had_customer_key = payload.had_customer_key;
    let event = runs::take_event(&mut payload, start.attempt);
    let (payload, http) = match build_request(&view, &lane, payload, accepted.0) {
        Ok(made) => made,
        Err(refused) => return refused,
    };
    // Decrypting and transforming can be slow, so another node may lead the group by now.
    if !may_send() || view.lane(start.target).is_some_and(|lane| lane.paused) {
        return AttemptOutcome::interrupted();
    }
    if view.bus_by_uid(lane.bus).is_some_and(|bus| context.put.steps().wants_input(bus)) {
        details.input = Some(payload.body.clone());
    }
    let (target, sequence, http, http_status) = (start.target, Some(start.sequence), &http, &details.http_status);
    let order = Invocation {
        group,
        term,
        target,
        permit,
        sequence,
        view,
        delivery,
        binding,
        hops,
        event,
        payload,
        http,
        may_send,
        http_status,
        answer: None,
    };
    if let Some(relayed) = relay {
        let (relay, event) = *relayed;
        return Box::pin(async move { relay.call(context, (&lane, group, start), &event, order).await }).await;
    }
    let mut outcome = context.invokers.call(&lane.target, order).await;
    // The request's path, query or headers came from the event, so a throttled call says nothing about other events.
    if let AttemptOutcome::Failed { quiet_ms, .. } = &mut outcome
        && *http != lane.target.http
    {
        *quiet_ms = 0;
    }
    outcome
}

fn decryption_failed(error: &PayloadCryptoError) -> AttemptOutcome {
    match error {
        _ if error.is_final() => AttemptOutcome::Undecryptable,
        PayloadCryptoError::Key { .. } | PayloadCryptoError::CustomerKey(_) | PayloadCryptoError::NoKey => {
            AttemptOutcome::NoKey { message: error.to_string() }
        }
        _ => AttemptOutcome::internal(error),
    }
}

/// Rechecks permissions after decryption, which can be slow, and returns the latest view. The check uses the original
/// `lane` even if the target has since changed, because the attempt calls the original target.
fn reauthorize(
    context: &DeliveryContext,
    asked: Arc<View>,
    lane: &Lane,
    for_all_events: Option<DeliveryPermit>,
    payload: &Payload,
) -> Result<(Arc<View>, DeliveryPermit), AttemptOutcome> {
    let view = context.view_store.current();
    if view.lane(lane.uid).is_none() {
        return Err(AttemptOutcome::Cancelled);
    }
    if let Some(permit) = for_all_events.filter(|_| view.index == asked.index) {
        return Ok((asked, permit));
    }
    let about = std::str::from_utf8(&payload.body).ok().and_then(EventAttributes::of);
    match authorization::authorize_delivery(&view, lane, about.as_ref(), context.clock.wall()) {
        Ok(permit) => Ok((view, permit)),
        // If the whole lane is now denied, the next attempt or permission check detects it.
        Err(refused) => Err(AttemptOutcome::Forbidden {
            scope: DeliveryScope::Single,
            index: view.index,
            message: refused.public_reason,
        }),
    }
}

/// Builds the payload and HTTP parameters for the target.
pub(crate) fn build_request(
    view: &View,
    lane: &Lane,
    payload: Payload,
    accepted_ms: u64,
) -> Result<(Payload, HttpParameters), AttemptOutcome> {
    let refused = |refused: &TransformError| {
        let code = match refused {
            TransformError::Missing | TransformError::NotJson => DeadLetterCode::InvalidJson,
            TransformError::TooLong | TransformError::ReadBudgetExceeded | TransformError::Parameter(_) => {
                DeadLetterCode::InvalidParameter
            }
        };
        AttemptOutcome::refused(code, refused.to_string())
    };
    let event =
        std::str::from_utf8(&payload.body).map_err(|_| AttemptOutcome::internal("the event is not valid UTF-8"))?;
    let http = transform::parameters(&lane.target.http, event).map_err(|error| refused(&error))?;
    if lane.transform == Transform::Event {
        return Ok((payload, http));
    }
    let body = transformed(view, lane, event, accepted_ms).map_err(|error| refused(&error))?;
    Ok((Payload { body: Bytes::from(body), ..payload }, http))
}

/// Applies the target's input transformation to the event.
fn transformed(view: &View, lane: &Lane, event: &str, accepted_ms: u64) -> Result<String, TransformError> {
    let arn = rule_arn(view, lane).map(|arn| arn.to_string()).unwrap_or_default();
    let rule_name = view.rule(lane.rule).map(|rule| rule.name.as_str().to_owned()).unwrap_or_default();
    let about = transform::TransformContext { rule_arn: &arn, rule_name: &rule_name, accepted: Millis(accepted_ms) };
    lane.transform.apply(event, about)
}

/// Returns the memory that an attempt takes for its event, encrypted and decrypted, and for whom that counts.
fn claim(view: &View, target: Uid, event: &StoredEvent) -> Claim {
    let bytes = u32::try_from((counted_bytes(&event.frame) * 2).min(TARGET_PAYLOADS_LIMIT_BYTES)).unwrap_or(u32::MAX);
    let lane = view.lane(target);
    let accounts = sharing::accounts(view);
    let account = lane.map_or(accounts.management, |lane| acting_account(view, lane));
    let forwarder = lane.filter(|lane| lane.target.route == Route::Region);
    if let Some(link) = forwarder.and_then(|lane| view.link(lane.target.arn.region())) {
        return Claim { holder: link.uid, account, accounts: None, bytes };
    }
    Claim { holder: target, account, accounts: Some(accounts), bytes }
}

/// Takes the memory for the event, and reads that unless it is `known`.
///
/// The futures that wait are boxed, because they would otherwise be copied with each attempt for a live event.
async fn load_within_share(
    context: &DeliveryContext,
    group: GroupId,
    start: AttemptStart,
    known: Option<StoredEvent>,
) -> Result<(StoredEvent, HeldMemory<'_>), AttemptOutcome> {
    // The wait lasts as long as the calls of slow targets, so it must hold nothing that other targets need.
    let claim = {
        let (event, _loading) = match known {
            Some(event) => (event, None),
            None => Box::pin(load(context, group, start)).await.map(|(event, permit)| (event, Some(permit)))?,
        };
        let claim = claim(&context.view_store.current(), start.target, &event);
        if let Some(memory) = context.shares.try_take(claim) {
            return Ok((event, memory));
        }
        claim
    };
    Box::pin(async move {
        let memory =
            context.shares.take(claim).await.ok_or_else(|| AttemptOutcome::internal("the node is shutting down"))?;
        Ok((load(context, group, start).await?.0, memory))
    })
    .await
}

/// Returns the event with a permit, which limits the events in memory that do not count as payloads yet.
async fn load(
    context: &DeliveryContext,
    group: GroupId,
    start: AttemptStart,
) -> Result<(StoredEvent, SemaphorePermit<'_>), AttemptOutcome> {
    let permit = context.loading.acquire().await.map_err(|_| AttemptOutcome::internal("the node is shutting down"))?;
    let rows = context.tables.view(group).map_err(AttemptOutcome::internal)?;
    let event = read::event(&*rows, start.sequence).map_err(AttemptOutcome::internal)?;
    // If the row is gone, the delivery has already been completed elsewhere.
    Ok((event.ok_or(AttemptOutcome::Settled)?, permit))
}
