//! Passes a rule's event to a bus in another of the emulator's regions, as to a bus in its own.

use std::sync::Arc;

use bascule_authz::target_authz::{EventAttributes, permit_in_region, rule_arn};
use bascule_model::id::ArrivalId;
use bascule_model::time::Millis;
use bascule_routing::put::{EventPublisher, Hop};
use bascule_statemachine::codec::shard::{Origin, OriginKind};
use bascule_view::View;

use crate::code::DeadLetterCode;
use crate::kind::Invocation;
use crate::kinds::event_bus;
use crate::outcome::AttemptOutcome;

/// Returns the region of this name, if the emulator has resources there. Fails while a node is not running.
pub type FindRegion = Box<dyn Fn(&str) -> Result<Option<OtherRegion>, String> + Send + Sync>;

/// One of the emulator's regions, at one time.
pub struct OtherRegion {
    /// Its view.
    pub view: Arc<View>,
    /// Stores its events.
    pub put: Arc<EventPublisher>,
    /// The time.
    pub now: Millis,
}

impl OtherRegion {
    /// Returns `None` unless the attempt is a rule's, and its target is a bus of this region.
    pub(super) async fn forward(&self, invocation: &Invocation<'_>) -> Option<AttemptOutcome> {
        let from = &*invocation.view;
        let lane = from.lane(invocation.target).filter(|it| !it.is_of_schedules() && it.pipe_part().is_none())?;
        let event = EventAttributes::of(str::from_utf8(&invocation.event).ok()?)?;
        let bus = match permit_in_region((from, lane), &self.view, &event, self.now)? {
            Ok(permit) => permit,
            Err(denial) => return Some(AttemptOutcome::refused(DeadLetterCode::NoPermissions, denial.public_reason)),
        };
        let hops = match event_bus::next(invocation.hops) {
            Ok(hops) => hops,
            Err(refused) => return Some(refused),
        };
        let origin = Origin::of(OriginKind::Bus, rule_arn(from, lane).map(|arn| arn.to_string()).unwrap_or_default());
        let (event, arrival) = (invocation.binding.event, ArrivalId(invocation.delivery.0));
        let hop = Hop { bus, event, arrival, hops, payload: invocation.payload.clone(), origin };
        Some(event_bus::to_outcome(self.put.hop(&self.view, hop).await))
    }
}
