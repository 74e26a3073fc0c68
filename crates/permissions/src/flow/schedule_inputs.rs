//! Finds a `Deny` on single schedules, which a permission on `GROUP/*` does not meet.
//!
//! A call searches a limited number of schedules. Beyond that, a `Deny` on any name in the group refuses the call,
//! unless that name has a policy variable.

use std::collections::BTreeMap;

use bascule_authz::Requirement::NoDeny;
use bascule_view::{Schedule, ScheduleClass, target_of};

use crate::connection_users::User;
use crate::flow::Call;
use crate::operation::Operation;
use crate::{Access, schedules};

/// For one call. A group can have millions, and authorization does not yield.
const SEARCH_LIMIT_SCHEDULES: usize = 1_000;

/// Returns a permission that the caller is denied on a schedule with one of these targets. Where the schedules are too
/// many, or gone with runs still pending, a `Deny` on any name in their group counts.
pub(super) fn denied(call: &Call<'_>, targets: &[User<'_>]) -> Option<Access> {
    let account = call.scope.account();
    let mut groups: BTreeMap<&str, Vec<&User<'_>>> = BTreeMap::new();
    for user in targets.iter().filter(|user| user.bus.account == account) {
        if let Some(group) = user.schedule_group {
            groups.entry(group).or_default().push(user);
        }
    }
    let mut left = SEARCH_LIMIT_SCHEDULES;
    groups.into_iter().find_map(|(group, users)| {
        let read = |name: &str| {
            Access::of(Operation::DescribeSchedule, schedules::schedule(group, name, call.scope)).requiring(NoDeny)
        };
        let examples = Some((call.denied_names)(&read("*"))).filter(|names| !names.is_empty())?;
        let prefix = format!("{group}/");
        let all = ScheduleClass::all().flat_map(|class| {
            let from = call.view.schedules_from(account, class, prefix.as_str().into());
            from.take_while(|it| it.name.starts_with(prefix.as_str()))
        });
        let found: Vec<_> = all.take(left + 1).collect();
        let is_incomplete = found.len() > left || users.iter().any(|user| user.is_left_over);
        left = left.saturating_sub(found.len());
        let senders = found.into_iter().filter(|it| has_target(it, &users));
        let mut names: Vec<&str> = senders.filter_map(|it| it.name.strip_prefix(prefix.as_str())).collect();
        if is_incomplete {
            names.extend(examples.iter().map(String::as_str));
        }
        names.into_iter().map(read).find(|access| !(call.has)(access))
    })
}

/// A schedule that this build cannot read may have any target.
fn has_target(schedule: &Schedule, users: &[&User<'_>]) -> bool {
    let own = schedule.spec().ok().and_then(|spec| target_of(&spec.target?).ok());
    own.is_none_or(|own| users.iter().any(|it| it.target.arn == own.arn && it.target.dead_letter == own.dead_letter))
}
