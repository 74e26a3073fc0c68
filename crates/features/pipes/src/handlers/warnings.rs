//! Warns of what would keep a new pipe from working, drop its records, store them without their key, or send them
//! around in a circle.

use std::collections::BTreeSet;

use bascule_api::reasons::Reason;
use bascule_api::v1::Warning;
use bascule_authz::target_authz::{self, DeliveryPermission};
use bascule_model::arn::Arn;
use bascule_model::target::{Route, Target};
use bascule_model::uid::Uid;
use bascule_statemachine::level::resources::{ARCHIVE, PIPE};
use bascule_targets::kind::TargetObstacle;
use bascule_targets::kinds;
use bascule_view::pipes::Part;
use bascule_view::{Queue, View, log_groups};

use crate::pipe::missing_log_group;
use crate::settings::targets::NewPipe;

/// Returns the warnings for a pipe with these parts.
pub(super) fn of(pipe: &NewPipe<'_>, targets: &[Target]) -> Vec<Warning> {
    let mut all: Vec<_> = targets.iter().filter_map(|target| obstacle(pipe, target)).collect();
    let part = |part: Part| targets.iter().find(|it| it.id.as_str() == part.id());
    let Some((source, target)) = part(Part::Source).zip(part(Part::Target)) else { return all };
    let filters = &pipe.settings.filters;
    let of_filters = filters.problem.as_ref().map_or(&filters.warnings[..], std::slice::from_ref);
    all.extend(of_filters.iter().map(|why| warning(Reason::InvalidState, source, format!("The pipe's {why}."))));
    // The rules of another account are not revealed.
    let Some(own) = target.local_arn().filter(|arn| arn.account() == pipe.arn.account()) else { return all };
    if drops_everything(pipe.view, own) {
        let message = "The bus has no enabled rule and no archive, so it drops the records, and the pipe removes them \
                       from the source. Add a rule before the pipe runs.";
        all.push(warning(Reason::InvalidState, target, message.to_owned()));
    }
    let has_key = |owner: Uid| pipe.view.keys.key_of(owner).is_some();
    let keeper = pipe.view.queue_of(own).map(|it| it.uid).or_else(|| pipe.view.bus_of(own).map(|it| it.uid));
    let keeper = keeper.or_else(|| log_groups::of_arn(pipe.view, own).map(|it| it.uid));
    let from = source.local_arn().and_then(|arn| pipe.view.queue_of(arn));
    if from.is_some_and(|it| has_keyed_messages(pipe.view, it)) && keeper.is_some_and(|it| !has_key(it)) {
        let message = "Messages of the source have a customer-managed key, and the target has none. Denying or disabling that key \
                       does not affect what the pipe has delivered. Give the target a key.";
        all.push(warning(Reason::InvalidState, target, message.to_owned()));
    }
    if source.local_arn().is_some_and(|queue| leads_to(pipe.view, own, queue)) {
        let message = "The target leads back to the source through rules or pipes. Unless a pattern stops them, \
                       records go around forever.";
        all.push(warning(Reason::InvalidState, target, message.to_owned()));
    }
    all
}

fn warning(code: Reason, about: &Target, warning_message: String) -> Warning {
    let (subject, resource_arn) = (about.id.as_str().to_owned(), about.arn.to_string());
    Warning { warning_code: code.name().to_owned(), subject, resource_arn, warning_message }
}

fn obstacle(pipe: &NewPipe<'_>, target: &Target) -> Option<Warning> {
    let (view, kind) = (pipe.view, kinds::of(target));
    let until = |code, why: String, cure: &str| {
        Some(warning(code, target, format!("{why}. Records wait in the source until {cure}.")))
    };
    if let Some(why) = missing_log_group(view, target, pipe.arn.account().unwrap_or_default()) {
        return until(Reason::ResourceNotFound, why, "you create it");
    }
    // Whether another account's resource exists is not revealed.
    match kind.filter(|_| target.arn.account() == pipe.arn.account()).and_then(|it| it.obstacle(view, &target.arn)) {
        Some(TargetObstacle::Missing(what)) => {
            return until(Reason::ResourceNotFound, format!("{what} does not exist"), "you create it");
        }
        Some(TargetObstacle::Inactive { why, until: cure }) => return until(Reason::InvalidState, why, cure),
        None => {}
    }
    let actions = match target.id.as_str() == Part::Source.id() {
        true => target_authz::source_actions(&target.arn).to_vec(),
        false => vec![kind?.action()],
    };
    actions.into_iter().find_map(|action| {
        let (role, asked) = (Some(pipe.request.role_arn.as_str()), (action, &target.arn, target.route));
        match target_authz::preview_permission(view, pipe.arn, role, asked, pipe.now) {
            DeliveryPermission::Never(denial) => {
                until(Reason::AccessDenied, denial.public_reason, "a policy allows that")
            }
            DeliveryPermission::AllEvents | DeliveryPermission::PerEvent => None,
        }
    })
}

/// A queue without a key of its own keeps events under that of their bus.
fn has_keyed_messages(view: &View, queue: &Queue) -> bool {
    let keyed = view.buses(queue.account).filter(|bus| view.keys.key_of(bus.uid).is_some());
    let lanes = keyed.flat_map(|bus| bus.rules.values()).flat_map(|rule| rule.targets.values());
    let mut fed = lanes.filter_map(|lane| view.queue_of(lane.target.local_arn()?));
    view.keys.key_of(queue.uid).is_some() || fed.any(|it| it.uid == queue.uid)
}

fn drops_everything(view: &View, target: &Arn) -> bool {
    view.bus_of(target).is_some_and(|bus| {
        !bus.rules.values().any(|rule| rule.settings.state.is_on() && rule.pattern.is_some())
            && !view.users_of(bus.account, bus.uid).any(|user| user.kind == ARCHIVE.kind)
    })
}

/// Whether the rules and pipes of the account of `start` can carry a record from there to `queue`.
fn leads_to(view: &View, start: &Arn, queue: &Arn) -> bool {
    let account = start.account().unwrap_or_default();
    let (mut seen, mut pending) = (BTreeSet::new(), vec![start]);
    while let Some(arn) = pending.pop() {
        if arn == queue {
            return true;
        }
        if arn.account() != Some(account) || !seen.insert(arn.to_string()) {
            continue;
        }
        let rules = view.bus_of(arn).into_iter().flat_map(|bus| bus.rules.values());
        let of_rules = rules.filter(|rule| rule.settings.state.is_on()).flat_map(|rule| rule.targets.values());
        let reads = |pipe| view.pipe_lane(pipe, Part::Source).is_some_and(|it| it.target.local_arn() == Some(arn));
        let readers = view.resources(PIPE.kind, account).filter(|pipe| reads(pipe.uid));
        let next = of_rules.chain(readers.filter_map(|pipe| view.pipe_lane(pipe.uid, Part::Target)));
        pending.extend(next.filter(|lane| lane.target.route == Route::Local).map(|lane| &lane.target.arn));
    }
    false
}
