//! What holds a pending delivery up at this moment, according to the view and to the leader of its group.

use bascule_api::v1::DiagnosisReason as Reason;
use bascule_authz::target_authz::DeliveryPermission;
use bascule_model::target::Route;
use bascule_model::time::Millis;
use bascule_statemachine::codec::shard::{KeyHead, RefRow};
use bascule_statemachine::ports::query::TargetBacklog;
use bascule_targets::{authorization, forwarders, kinds, region_only};
use bascule_view::{Lane, View};

/// The present state of a delivery whose end the history does not have.
#[derive(Debug, Clone, Default)]
pub(super) struct Live {
    /// A setting that stops every delivery to the target, and its details.
    pub(super) obstacle: Option<(Reason, String)>,
    /// The target's limit, in events per second.
    pub(super) rate: Option<u32>,
    pub(super) leader: Leader,
}

/// What the leader of the event's group says about a delivery.
#[derive(Debug, Clone, Default)]
pub(super) enum Leader {
    #[default]
    NotAsked,
    Silent,
    Ended,
    /// It waits for this earlier event of its ordering key.
    Blocked(KeyHead),
    Pending {
        /// The target's state in this group.
        backlog: Box<TargetBacklog>,
        /// The stored retry state, if the delivery has one.
        parked: Option<RefRow>,
    },
}

impl Live {
    pub(super) fn of(view: &View, lane: &Lane, leader: Leader, now: Millis) -> Self {
        let target = &lane.target;
        let rate = match target.route {
            Route::Region => view.link(target.arn.region()).and_then(|link| link.rate),
            _ => kinds::of(target).and_then(|kind| kind.rate(view, &target.arn)).map(|rate| rate.per_second),
        };
        Self { obstacle: obstacle(view, lane, now), rate, leader }
    }
}

fn obstacle(view: &View, lane: &Lane, now: Millis) -> Option<(Reason, String)> {
    let target = &lane.target;
    if lane.paused {
        return Some((Reason::TargetPaused, String::new()));
    }
    if target.route == Route::Region
        && let Err(why) = forwarders::usable_link(view, target.arn.region())
    {
        return Some((Reason::LinkUnusable, why));
    }
    if let DeliveryPermission::Never(denial) = authorization::permission(view, lane, now) {
        let leaves_region = view.bus_by_uid(lane.bus).and_then(|bus| region_only::refusal(view, bus, target));
        let is_region_only = leaves_region.as_ref() == Some(&denial.public_reason);
        let reason = if is_region_only { Reason::RegionOnly } else { Reason::PermissionDenied };
        return Some((reason, denial.public_reason));
    }
    let queue = target.local_arn().and_then(|arn| view.queue_of(arn)).map(|queue| queue.uid);
    let connection = kinds::of(target).and_then(|kind| kind.connection(view, target));
    let mut owners = [Some(lane.bus), queue, connection].into_iter().flatten();
    let error = owners.find_map(|owner| view.keys.key_of(owner)?.check_enabled().err())?;
    Some((Reason::KeyUnavailable, error.message))
}
