//! Finds the targets that use a connection.

use bascule_authz::target_authz::connection_of;
use bascule_model::name::AccountId;
use bascule_model::target::Target;
use bascule_view::pipes::{Part, pipe_bus_uid};
use bascule_view::{Bus, Connection, Rule, View, schedule_bus_uid};

/// A target that uses a connection or a destination.
pub struct User<'a> {
    /// The bus of its rule.
    pub bus: &'a Bus,
    /// Its rule.
    pub rule: &'a Rule,
    /// The target.
    pub target: &'a Target,
    /// The group, if it is a target of schedules.
    pub schedule_group: Option<&'a str>,
    /// What it is to its pipe, if it has one. The pipe has the name of `rule`.
    pub pipe_part: Option<Part>,
    /// Its schedules are gone, but pending and redriven runs may still be sent. It holds up no change.
    pub is_left_over: bool,
}

/// Returns the targets that use the connection. Only those of its own account can.
pub fn targets<'a>(view: &'a View, connection: &Connection) -> impl Iterator<Item = User<'a>> + use<'a> {
    let uid = connection.uid;
    let all = of_account(view, connection.account);
    all.filter(move |user| connection_of(view, &user.target.arn, user.target.route).is_some_and(|it| it.uid == uid))
}

/// Returns all targets of an account's rules, schedules and pipes.
pub fn of_account(view: &View, account: AccountId) -> impl Iterator<Item = User<'_>> {
    let hidden = [schedule_bus_uid(account), pipe_bus_uid(account)].into_iter().filter_map(|uid| view.bus_by_uid(uid));
    let buses = view.buses(account).chain(hidden);
    let rules = buses.flat_map(|bus| bus.rules.values().map(move |rule| (bus, rule)));
    let lanes = rules.flat_map(|(bus, rule)| rule.targets.values().map(move |lane| (bus, rule, lane)));
    lanes.map(move |(bus, rule, lane)| {
        let (schedule_group, is_left_over) = (view.schedule_group_of(lane), view.is_unused_lane(lane.uid));
        User { bus, rule, target: &lane.target, schedule_group, pipe_part: lane.pipe_part(), is_left_over }
    })
}
