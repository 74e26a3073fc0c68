//! Handles GetEvent, which looks up an event that still has pending deliveries.

use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_api::v1::{EventDelivery, EventDeliveryState, GetEventRequest, GetEventResponse};
use bascule_handlers::request_fields;
use bascule_ingress::errors;
use bascule_ingress::services::Services;
use bascule_ingress::stack::{Authorized, Validated};
use bascule_model::arn::Arn;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::id::EventId;
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_routing::payload_crypto::FrameBinding;
use bascule_statemachine::ports::query::{DeliveryProgress, TrackedEvent};
use bascule_view::View;

use crate::Handlers;

/// A validated GetEvent request.
pub(super) struct GetEventInput {
    id: EventId,
    bus: request_fields::NameOrArn,
}

pub(super) fn check(_: &Authorized, request: GetEventRequest) -> Result<GetEventInput, Refusal> {
    let text = &request.event_id;
    let none = || errors::field("EventId", "it must be a UUID, as returned by PutEvents", text);
    let id = EventId::parse(text).ok_or_else(none)?;
    let bus = request_fields::bus("EventBusName", &request.event_bus_name)?;
    Ok(GetEventInput { id, bus })
}

impl Handlers {
    pub(super) async fn get_event(&self, validated: Validated<GetEventInput>) -> Result<GetEventResponse, Refusal> {
        let (permit, GetEventInput { id, bus }) = validated.into_parts();
        let view = self.services.view(false).await?;
        let scope = &Services::cluster(&view)?.scope;
        let name = bus.local_name(scope, permit.account(), Noun::Bus)?;
        let bus = view.bus(permit.account(), name).ok_or_else(|| errors::fault(Fault::not_found(Noun::Bus, name)))?;
        let event_bus_arn = Arn::bus(&scope.of_account(permit.account()), &bus.name).to_string();
        let tracked = self.find_event(bus.uid, id).await?;
        let missing = || errors::fault(Fault::not_found(Noun::Event, id.to_string()));
        let TrackedEvent { event, deliveries } = tracked.ok_or_else(missing)?;
        // An event published after this view was taken may refer to newer targets.
        let index = event.stamped_at();
        let view = match index > view.index {
            true => self.services.view_store.reached(index).await.ok_or_else(errors::stale)?,
            false => view,
        };
        let place = FrameBinding::of_event(&event);
        let text = match self.services.crypto.decrypt(&view, place, &event.frame).await {
            Ok(payload) => String::from_utf8_lossy(&payload.body).into_owned(),
            // Report the deliveries anyway, so that the caller learns that the event cannot be decrypted.
            Err(error) if error.is_final() => String::new(),
            Err(error) => return Err(errors::crypto_error(&error)),
        };
        Ok(GetEventResponse {
            event_id: id.to_string(),
            event_bus_arn,
            event: text,
            accepted_time: Some(timestamp(event.accepted)),
            hops: event.stamp.hops,
            deliveries: to_api(&view, deliveries),
        })
    }

    /// Returns the event from the first group that has it. An event is stored in one group, but a retried bus-to-bus
    /// hop may also store it in another.
    async fn find_event(&self, bus: Uid, id: EventId) -> Result<Option<TrackedEvent>, Refusal> {
        let mut silent = None;
        for group in self.services.leaders.groups() {
            match self.services.leaders.event(group, bus, id).await {
                Ok(Some(tracked)) => return Ok(Some(tracked)),
                Ok(None) => {}
                Err(error) => silent = Some(errors::query_error(&error)),
            }
        }
        // The event could be in a group that did not respond.
        silent.map_or(Ok(None), Err)
    }
}

/// Converts deliveries to API messages, sorted by rule name and target id. Removed targets are omitted.
fn to_api(view: &View, deliveries: Vec<(Uid, DeliveryProgress)>) -> Vec<EventDelivery> {
    let mut shown: Vec<EventDelivery> = deliveries
        .into_iter()
        .filter_map(|(target, delivery)| {
            let lane = view.lane(target)?;
            let mut shown = EventDelivery {
                rule_name: view.rule(lane.rule)?.name.as_str().to_owned(),
                target_id: lane.target.id.as_str().to_owned(),
                target_arn: lane.target.arn.to_string(),
                ..EventDelivery::default()
            };
            shown.set_state(match delivery {
                DeliveryProgress::Ended => EventDeliveryState::Ended,
                DeliveryProgress::Pending | DeliveryProgress::Parked(_) | DeliveryProgress::Blocked(_) => {
                    EventDeliveryState::Pending
                }
            });
            if let DeliveryProgress::Blocked(head) = &delivery {
                shown.blocked_by_event_id = EventId::from_slice(&head.event_id).unwrap_or_default().to_string();
            }
            if let DeliveryProgress::Parked(reference) = delivery {
                shown.attempt_count = reference.attempts;
                shown.due_time = (reference.due_ms > 0).then(|| timestamp(Millis(reference.due_ms)));
                shown.last_error_code = reference.fault;
            }
            Some(shown)
        })
        .collect();
    shown.sort_by(|one, other| (&one.rule_name, &one.target_id).cmp(&(&other.rule_name, &other.target_id)));
    shown
}
