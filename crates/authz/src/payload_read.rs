//! Decides whether a caller may see a stored payload, by where it came from and by its key.
//!
//! Several actions show stored payloads, and each needs its own `Allow`. A `Deny` of reading the origin, or of the key,
//! refuses them all. No `Allow` is needed here, so that a policy which granted only such an action keeps working.

use bascule_model::arn::Arn;
use bascule_policy::explain::explain;
use bascule_policy::request::{Value, Values};
use bascule_statemachine::codec::control::schedules::GROUP_KIND;
use bascule_statemachine::control::archive::BUS_KIND;
use bascule_statemachine::level::Feature;
use bascule_statemachine::level::resources::SCHEDULE;
use bascule_view::{EncryptionKey, View};

use crate::resolved_resource::ResolvedResource;
use crate::{
    AuthzDenial, AuthzRequest, Caller, Observer, Requirement, ResourceRef, decide_one, key_use, require, with_request,
};

/// The actions that show what a bus, a group of schedules or an archive has stored.
const READS: [&str; 3] = ["bascule:GetEvent", "bascule:ListDeadLetters", "bascule:ReadArchive"];

/// Where a payload came from. The names are in the account of the request's resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin<'a> {
    /// An event of this bus.
    Bus(&'a str),
    /// A run of one schedule.
    Schedule {
        /// Its group.
        group: &'a str,
        /// Its name.
        name: &'a str,
    },
    /// A run that may be of any schedule in this group.
    Group(&'a str),
    /// A message of the request's queue, whose own action covers it.
    Queue,
}

/// Checks a payload that `request` would show. `key` is its customer-managed key, unless the request's resource has
/// that key too.
///
/// # Errors
/// Fails if the caller is denied reading the origin, or using the key.
pub fn check(
    view: &View,
    caller: &Caller,
    request: &AuthzRequest<'_>,
    (origin, key): (Origin<'_>, Option<&EncryptionKey>),
    observe: Observer,
) -> Result<(), AuthzDenial> {
    let not_denied = |read: &AuthzRequest<'_>| {
        decide_one(view, caller, read, Requirement::NoDeny, observe).map_err(|denial| explained(denial, read))
    };
    match origin {
        _ if !view.has(Feature::DenyCoversCopies) => {}
        Origin::Group(group) => {
            let names = ask(view, request, Origin::Group(group), |read| {
                with_request(view, caller, read, |request, layers| explain(request, layers).denied_names())
            });
            for name in names.iter().flatten().map(String::as_str).chain(["*"]) {
                ask(view, request, Origin::Schedule { group, name }, not_denied).unwrap_or(Ok(()))?;
            }
        }
        _ => ask(view, request, origin, not_denied).unwrap_or(Ok(()))?,
    }
    key.map_or(Ok(()), |key| {
        key_use::ask(view, request, (key_use::DECRYPT, key), |decrypt| {
            require(view, caller, decrypt, Requirement::NoDeny, observe)
        })
    })
}

/// Returns the origin of the payloads that a request shows, if it shows stored ones. For a group, the handler must also
/// check each run.
pub(super) fn origin_of<'a>(view: &'a View, request: &AuthzRequest<'a>) -> Option<Origin<'a>> {
    if !READS.iter().any(|read| read.eq_ignore_ascii_case(request.action)) || omits_event(request) {
        return None;
    }
    match (request.on, ResolvedResource::of(request, view)) {
        (ResourceRef::Bus(name), _) => Some(Origin::Bus(name)),
        (ResourceRef::Resource { kind: GROUP_KIND, name }, _) => Some(Origin::Schedule { group: name, name: "*" }),
        (_, ResolvedResource::Resource(archive)) => archive.referred(BUS_KIND).map(|(name, _)| Origin::Bus(name)),
        _ => None,
    }
}

/// Whether the request asks for its answer without the content of events.
pub(super) fn omits_event(request: &AuthzRequest<'_>) -> bool {
    request.keys.iter().any(|key| matches!(key, ("bascule:OmitEvent", Values::One(Value::Bool(true)))))
}

/// Builds the request for reading an origin. It keeps the condition keys, which say what the payload is read for.
pub(super) fn ask<T>(
    view: &View,
    request: &AuthzRequest<'_>,
    origin: Origin<'_>,
    then: impl FnOnce(&AuthzRequest<'_>) -> T,
) -> Option<T> {
    let scope = view.cluster.as_ref()?.scope.of_account(request.owner);
    let of_schedule = |group, name: &str| {
        let arn = SCHEDULE.arn_of(&scope, &format!("{group}/{name}"));
        ("scheduler:GetSchedule", arn, ResourceRef::Resource { kind: GROUP_KIND, name: group })
    };
    let (action, arn, on) = match origin {
        Origin::Bus(name) => {
            let arn = Arn::bus(&scope, &view.bus(request.owner, name)?.name).to_string();
            ("bascule:TailEvents", arn, ResourceRef::Bus(name))
        }
        Origin::Schedule { group, name } => of_schedule(group, name),
        Origin::Group(group) => of_schedule(group, "*"),
        Origin::Queue => return None,
    };
    Some(then(&AuthzRequest { action, arn: &arn, on, tags: &[], ..*request }))
}

fn explained(mut denial: AuthzDenial, needed: &AuthzRequest<'_>) -> AuthzDenial {
    for reason in [&mut denial.public_reason, &mut denial.why] {
        *reason = format!("it shows events, and {} on `{}` is denied: {reason}", needed.action, needed.arn);
    }
    denial
}
