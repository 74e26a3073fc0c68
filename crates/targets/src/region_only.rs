//! Decides which targets the rules of a region-only bus may deliver to.

use bascule_model::target::{Route, Target};
use bascule_routing::view::{Bus, View};

/// Returns why the target may not get the events of `bus`, or `None` if it may.
#[must_use]
pub fn refusal(view: &View, bus: &Bus, target: &Target) -> Option<String> {
    if !bus.region_only {
        return None;
    }
    let (arn, name) = (&target.arn, &bus.name);
    let why = match target.route {
        // A missing bus gets no events. The decision is made again when it is created.
        Route::Local if view.bus_of(arn).is_none_or(|to| to.region_only) => return None,
        Route::Local => "is not, so its rules could send the events on; make that bus region-only too",
        Route::Aws { .. } | Route::Recorded if view.account_here(arn).is_some() => return None,
        Route::Aws { .. } | Route::Recorded | Route::Region => "is in another region; use a target in this region",
    };
    Some(format!("the bus `{name}` is region-only, but `{arn}` {why}"))
}

/// Whether the target is an endpoint or a broker. Their ARNs say nothing about where they run.
#[must_use]
pub fn has_unknown_region(target: &Target) -> bool {
    target.arn.service() == "bascule" || target.arn.resource_of("events", "api-destination").is_some()
}
