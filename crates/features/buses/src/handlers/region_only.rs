//! Refuses the targets that a region-only bus may not have, and warns about those that it has or cannot check.
//!
//! The setting is checked on each hop, and is not stored with the event. A region-only bus may send only to another
//! one, so events need no mark, and the setting also covers events that are already stored.

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::Warning;
use bascule_authz::target_authz::DeliveryPermission;
use bascule_ingress::errors;
use bascule_model::arn::Arn;
use bascule_model::cause::Cause;
use bascule_model::target::{Route, Target};
use bascule_model::time::Millis;
use bascule_targets::{authorization, region_only};
use bascule_view::{Bus, View};

/// A bus can have thousands of targets.
const WARNINGS_LIMIT_COUNT: usize = 20;

/// Checks a target of the rule with the ARN `rule` on the bus with the name `bus`.
pub fn check_target(view: &View, rule: &Arn, bus: &str, target: &Target, now: Millis) -> Result<(), Refusal> {
    let bus = rule.account().and_then(|account| view.bus(account, bus));
    match bus.and_then(|bus| refusal(view, rule, bus, target, now)) {
        Some(reason) => Err(errors::field("Arn", reason, &target.arn.to_string()).because(Cause::RegionOnly)),
        None => Ok(()),
    }
}

/// Says nothing about a bus of another account that does not admit the rule, since that would reveal that it exists.
/// Delivery checks the target again once it is admitted.
fn refusal(view: &View, rule: &Arn, bus: &Bus, target: &Target, now: Millis) -> Option<String> {
    let reason = region_only::refusal(view, bus, target)?;
    let is_hidden = target.route == Route::Local && target.arn.account() != Some(bus.account) && {
        let role = target.role.as_ref().map(Arn::to_string);
        let permission =
            authorization::preview_permission(view, rule, role.as_deref(), (&target.arn, target.route), now);
        matches!(permission, DeliveryPermission::Never(_))
    };
    (!is_hidden).then_some(reason)
}

/// Warns if the bus is region-only and the target's region is not known.
pub fn target_warning(bus: &Bus, target: &Target) -> Option<Warning> {
    (bus.region_only && region_only::has_unknown_region(target)).then(|| Warning {
        warning_code: "REGION_UNKNOWN".to_owned(),
        subject: target.id.as_str().to_owned(),
        resource_arn: target.arn.to_string(),
        warning_message: format!(
            "Bus `{}` is region-only, but Bascule cannot tell where `{}` runs, and delivers to it. Check that it is \
             in this region.",
            bus.name, target.arn
        ),
    })
}

/// Returns warnings about the targets that a bus had before it became region-only, starting with those that now wait.
pub(super) fn bus_warnings(view: &View, bus: &Bus, now: Millis) -> Vec<Warning> {
    let Some(cluster) = &view.cluster else { return Vec::new() };
    let scope = cluster.scope.of_account(bus.account);
    let (mut waiting, mut unknown) = (Vec::new(), Vec::new());
    for (_, rule) in bus.rules.iter() {
        let arn = Arn::rule(&scope, &bus.name, &rule.name);
        for target in rule.targets.values().map(|lane| &lane.target) {
            waiting.extend(refusal(view, &arn, bus, target, now).map(|reason| Warning {
                warning_code: Reason::AccessDenied.name().to_owned(),
                subject: target.id.as_str().to_owned(),
                resource_arn: target.arn.to_string(),
                warning_message: format!(
                    "Events for target `{}` of rule `{}` wait, up to their maximum age: {reason}.",
                    target.id, rule.name
                ),
            }));
            unknown.extend(target_warning(bus, target));
        }
        if waiting.len() >= WARNINGS_LIMIT_COUNT {
            break;
        }
    }
    waiting.into_iter().chain(unknown).take(WARNINGS_LIMIT_COUNT).collect()
}
