//! Decides a delivery from one of the emulator's regions to a bus in another. As in AWS, they share their accounts.

use bascule_model::target::Route;
use bascule_model::time::Millis;
use bascule_view::{Lane, View};

use super::{EventAttributes, PUT_EVENTS, SourceRule};
use crate::AuthzDenial;
use crate::permit::Permit;

/// Decides as if the lane's rule were in `to`. Returns `None` if that lacks the bus, or is not the emulator's.
#[must_use]
pub fn permit_in_region(
    (from, lane): (&View, &Lane),
    to: &View,
    event: &EventAttributes,
    now: Millis,
) -> Option<Result<Permit, AuthzDenial>> {
    let bus = to.bus_of(&lane.target.arn).filter(|_| from.is_emulator && to.is_emulator)?;
    let action = (PUT_EVENTS, &lane.target.arn, Route::Local);
    let decided = SourceRule::of(from, lane).and_then(|rule| rule.authorize_target(to, action, Some(event), now));
    Some(decided.map(|()| Permit(bus.uid)).map_err(|denial| denial.refused))
}
