//! The permissions on the role and the target of a schedule.
//!
//! Schedules of one group with the same target and role share their deliveries. So a `Deny` of `iam:PassRole` for any
//! of them refuses a call that affects those deliveries, such as a redrive. In a large group, every `Deny` that tests
//! `iam:AssociatedResourceArn` applies.

use bascule_api::v1::ScheduleTarget;
use bascule_authz::Requirement;
use bascule_authz::target_authz::SCHEDULER_SERVICE;
use bascule_model::arn::Arn;
use bascule_model::target::Route;
use bascule_statemachine::codec::control::schedule_runs::GROUP_PREFIX;
use bascule_statemachine::codec::control::schedules::DEFAULT_GROUP;
use bascule_statemachine::level::resources::{SCHEDULE, SCHEDULE_GROUP};
use bascule_targets::route;
use bascule_view::{Schedule, ScheduleClass, View, target_of};

use crate::target_use::{TargetUse, UsedTarget};
use crate::{Access, NamedResource, RequestScope, universal_targets};

/// The size of the largest group whose schedules are decided one by one.
const NAMED_SCHEDULES_LIMIT_COUNT: usize = 100;

/// A schedule has no tags, so conditions see those of its group.
pub fn schedule(group: &str, name: &str, scope: &RequestScope) -> NamedResource {
    let group = group_or_default(group);
    let lookup = scope.generic(&SCHEDULE_GROUP, group).lookup;
    NamedResource { lookup, ..scope.generic(&SCHEDULE, &format!("{group}/{name}")) }
}

/// Returns the bus that a request names, or the group of schedules that it names in place of one.
pub fn bus_or_group(scope: &RequestScope, name: &str) -> NamedResource {
    match name.strip_prefix(GROUP_PREFIX) {
        Some(group) => scope.generic(&SCHEDULE_GROUP, group),
        None => scope.bus(name),
    }
}

/// Returns the permission to pass a role to the schedule `to`.
pub fn pass_role(role: &str, to: &NamedResource, scope: &RequestScope) -> Access {
    Access::to("iam:PassRole", scope.passed_role(role))
        .with_text("iam:PassedToService", SCHEDULER_SERVICE)
        .with_text("iam:AssociatedResourceArn", &to.arn)
}

/// Like [`pass_role`]. If `to` is `GROUP/*`, a `Deny` for one of its schedules with this role and target counts too.
pub(super) fn pass_role_to_each(
    role: &str,
    target: &Arn,
    to: &NamedResource,
    view: &View,
    scope: &RequestScope,
) -> Vec<Access> {
    let pass = pass_role(role, to, scope);
    let Some(group) = to.arn.split_once(":schedule/").and_then(|(_, name)| name.strip_suffix("/*")) else {
        return vec![pass];
    };
    let prefix = format!("{group}/");
    let mut members: Vec<&Schedule> = Vec::new();
    for class in ScheduleClass::all() {
        let from = view.schedules_from(to.owner, class, prefix.as_str().into());
        let of_group = from.take_while(|it| it.name.starts_with(prefix.as_str()));
        members.extend(of_group.take(NAMED_SCHEDULES_LIMIT_COUNT + 1).map(|it| &**it));
    }
    if members.len() > NAMED_SCHEDULES_LIMIT_COUNT {
        // A key that is listed twice cannot be evaluated, so every `Deny` that tests it applies.
        let any = pass.clone().with_text("iam:AssociatedResourceArn", "").requiring(Requirement::NoCallerDeny);
        return vec![pass, any];
    }
    members.retain(|member| {
        let stored = member.spec().ok().and_then(|spec| target_of(&spec.target?).ok());
        stored.is_none_or(|it| {
            it.arn.canonical() == target.canonical() && it.role.as_ref().map(Arn::to_string).as_deref() == Some(role)
        })
    });
    let each = members.iter().map(|it| pass_role(role, &scope.generic(&SCHEDULE, &it.name), scope));
    std::iter::once(pass).chain(each.map(|it| it.requiring(Requirement::NoCallerDeny))).collect()
}

/// Returns what giving the schedule `on` this target needs, besides passing its role.
pub(super) fn target_accesses(
    target: &ScheduleTarget,
    on: &NamedResource,
    view: &View,
    scope: &RequestScope,
) -> Option<Vec<Access>> {
    // The handler refuses a target that cannot be read or has no role.
    let ordinary = universal_targets::translate(target, &view.cluster.as_ref()?.scope.of_account(on.owner)).ok()?;
    let ordinary = ordinary.map(|it| it.target);
    let (ordinary, parse) = (ordinary.as_ref().unwrap_or(target), |text: &str| Arn::parse("Arn", text).ok());
    let (arn, role) = (parse(&ordinary.arn)?, parse(&target.role_arn)?);
    let dead_letter = target.dead_letter_config.as_ref().and_then(|config| parse(&config.arn));
    let stored = on.arn.split_once(":schedule/").and_then(|(_, name)| view.schedule(on.owner, name));
    let stored = stored.and_then(|stored| target_of(&stored.spec().ok()?.target?).ok());
    let used = UsedTarget {
        source: on.clone(),
        account: on.owner,
        arn: &arn,
        route: route::resolve(view, on.owner, &arn, stored.as_ref()).unwrap_or(Route::Recorded),
        role: Some(&role),
        role_of_rule: None,
        dead_letter: dead_letter.as_ref(),
    };
    // The caller writes the event, so conditions on it can be evaluated.
    let event = ordinary.event_bridge_parameters.as_ref();
    let events = || vec![[event.map(|it| it.source.clone()), event.map(|it| it.detail_type.clone())]];
    let all = used.accesses_for(TargetUse::Configure, &events, view, scope);
    Some(all.into_iter().filter(|it| it.action != "iam:PassRole").collect())
}

/// Returns the name of the group that a request means.
pub const fn group_or_default(group: &str) -> &str {
    if group.is_empty() { DEFAULT_GROUP } else { group }
}
