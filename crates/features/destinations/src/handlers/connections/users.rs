//! Refuses changes of a connection that would redirect or break the targets that use it.

use bascule_api::fields;
use bascule_api::v1::CreateApiDestinationRequest;
use bascule_handlers::resources::references::{describe_unfit, fits};
use bascule_model::connection::{self, Auth};
use bascule_model::destination::PLAIN_HTTP;
use bascule_model::fault::{Fault, Kind};
use bascule_model::target::Route;
use bascule_permissions::connection_users::{User, targets};
use bascule_statemachine::level::resources::{API_DESTINATION, PIPE};
use bascule_view::{Connection, View};

/// Fails if a destination or a target uses the connection.
pub(super) fn check_delete(view: &View, stored: &Connection) -> Result<(), Fault> {
    if let Some(user) = view.users_of(stored.account, stored.uid).next() {
        if user.kind == PIPE.kind {
            let reason =
                format!("is used by pipe `{}`: first delete the pipe or give it another connection", user.name);
            return Err(Fault::invalid_state(Kind::Connection, stored.name.to_string(), reason));
        }
        return Err(connection::in_use(stored.name.as_str(), &user.name));
    }
    let user = targets(view, stored).find(|user| !user.is_left_over);
    user.map_or(Ok(()), |user| Err(used_by(stored, &user, "first remove the target")))
}

/// Fails if a destination or a target that uses the connection cannot use the new login.
pub(super) fn check_login(view: &View, stored: &Connection, new: &Auth) -> Result<(), Fault> {
    let claim = if let Auth::Aws(access) = new { Some(access.claim()) } else { None };
    let mut users = view.users_of(stored.account, stored.uid);
    if let Some(user) = users.find(|user| !fits(view, &user.kind, &user.name, new.kind(), claim.as_ref())) {
        let (name, login) = (&user.name, describe_unfit(&user.name, new.kind()));
        let reason =
            format!("is used by {} `{name}`, which cannot use {login}: create another connection", noun(&user.kind));
        return Err(Fault::invalid_state(Kind::Connection, stored.name.to_string(), reason));
    }
    // Such a destination and its targets were stored without the permission that AWS credentials need.
    if let Some(user) = view.users_of(stored.account, stored.uid).find(|_| claim.is_some() && stored.claim.is_none()) {
        let reason =
            format!("is used by {} `{}`: for AWS credentials, create another connection", noun(&user.kind), user.name);
        return Err(Fault::invalid_state(Kind::Connection, stored.name.to_string(), reason));
    }
    let is_unreachable = |user: &User<'_>| {
        matches!(user.target.route, Route::Aws { .. })
            && !user.is_left_over
            && !claim.as_ref().is_some_and(|claim| claim.covers(&user.target.arn))
    };
    let Some(user) = targets(view, stored).find(is_unreachable) else { return Ok(()) };
    let advice =
        format!("the new settings do not reach `{}`. Remove the target, or create another connection", user.target.arn);
    Err(used_by(stored, &user, &advice))
}

/// Fails if a destination would not apply TLS settings of the connection.
pub(super) fn check_tls(view: &View, stored: &Connection) -> Result<(), Fault> {
    let is_plain = |it: &CreateApiDestinationRequest| it.invocation_endpoint.starts_with(PLAIN_HTTP);
    let mut users = view.users_of(stored.account, stored.uid).filter(|user| user.kind == API_DESTINATION.kind);
    let Some(user) = users.find(|user| fields::decode(&user.spec).is_ok_and(|it| is_plain(&it))) else { return Ok(()) };
    let reason = format!("is used by destination `{}`, which has no TLS: first give it an `https://` URL", user.name);
    Err(Fault::invalid_state(Kind::Connection, stored.name.to_string(), reason))
}

fn noun(kind: &str) -> &'static str {
    if kind == PIPE.kind { "pipe" } else { "destination" }
}

fn used_by(
    stored: &Connection,
    User { bus, rule, target, schedule_group, pipe_part, .. }: &User<'_>,
    advice: &str,
) -> Fault {
    let reason = match schedule_group {
        Some(group) => format!("is used by target `{}` of schedules in the group `{group}`: {advice}", target.arn),
        None if pipe_part.is_some() => format!("is used by the {} of pipe `{}`: {advice}", target.id, rule.name),
        None => format!("is used by target `{}` of rule `{}` on bus `{}`: {advice}", target.id, rule.name, bus.name),
    };
    Fault::invalid_state(Kind::Connection, stored.name.to_string(), reason)
}
