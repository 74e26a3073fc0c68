//! The effects of calls on a pipe. A caller that decides where its records go must be allowed to read its source.

use bascule_api::fields::Fields;
use bascule_api::v1::{CreatePipeRequest, PipeState, UpdatePipeRequest};
use bascule_authz::Requirement::{self, Allow, NoCallerDeny, NoDeny};
use bascule_authz::target_authz::{USE_CONNECTION, connection_of};
use bascule_model::arn::Arn;
use bascule_model::target::Route;
use bascule_model::uid::Uid;
use bascule_statemachine::level::resources::PIPE;
use bascule_targets::route;
use bascule_view::Lane;
use bascule_view::pipes::Part;

use crate::flow::{Call, not_denied, senders};
use crate::operation::Operation;
use crate::target_use::{TargetUse, UsedTarget, distinct, use_connection};
use crate::{Access, NamedResource, ResourceLookup, rules};

const CALLED_PARTS: [Part; 3] = [Part::Enrichment, Part::Target, Part::DeadLetters];

/// A pipe is created, or gets other settings. The handler refuses what cannot be parsed here.
pub(super) fn configured(call: &Call<'_>) -> Option<Vec<Access>> {
    if call.only_describes() {
        return None;
    }
    let stored = call.resource().filter(|_| call.operation != Operation::CreatePipe);
    let mut settings = Fields::of_encoded(PIPE.request, stored.map_or(&[], |it| &it.spec));
    settings.take(call.request);
    let pipe: CreatePipeRequest = settings.message();
    let role = Arn::parse("RoleArn", &pipe.role_arn).ok();
    let routed = |part: Part, text: &str| {
        let arn = Arn::parse("Arn", text).ok()?;
        let old = stored.and_then(|it| call.view.pipe_lane(it.uid, part)).map(|lane| &lane.target);
        Some((route::resolve(call.view, call.on.owner, &arn, old).unwrap_or(Route::Recorded), arn))
    };
    let mut all = rules::pass_role_accesses([pipe.role_arn.as_str()], call.on, call.scope);
    all.extend(stored.and_then(|_| switched(call)));
    let source = if pipe.source.starts_with("arn:") { &pipe.source } else { &pipe.connection_arn };
    all.extend(routed(Part::Source, source).iter().flat_map(|(route, arn)| read_source(call, (arn, *route), Allow)));
    // As with a destination, the caller chooses the server that gets the login.
    let login = Arn::parse("Arn", &pipe.connection_arn).ok().map(|arn| call.scope.by_arn(&arn.to_string()));
    all.extend(login.map(|connection| not_denied(Operation::CreateServiceDestination.action(), connection)));
    for (part, text) in CALLED_PARTS.into_iter().zip([&pipe.enrichment, &pipe.target, &pipe.dead_letter_queue_arn]) {
        let Some((route, arn)) = routed(part, text) else { continue };
        let (source, account, role) = (call.on.clone(), call.on.owner, role.as_ref());
        let used = UsedTarget { source, account, arn: &arn, route, role, role_of_rule: None, dead_letter: None };
        // A path, and the default for an outbox, can give an event any value.
        let fixed = |text: &String| (!text.is_empty() && !text.starts_with("$.")).then(|| text.clone());
        let events = || vec![[fixed(&pipe.event_source), fixed(&pipe.detail_type)]];
        all.extend(used.accesses_for(TargetUse::Configure, &events, call.view, call.scope));
    }
    Some(distinct(all.into_iter()))
}

/// An update that changes the desired state does what `StartPipe` or `StopPipe` does.
fn switched(call: &Call<'_>) -> Option<Access> {
    let is_stopped = |state: i32| state == i32::from(PipeState::Stopped);
    let old: CreatePipeRequest = Fields::of_encoded(PIPE.request, &call.resource()?.spec).message();
    let stops = is_stopped(call.request.message::<UpdatePipeRequest>().desired_state?);
    let operation = if stops { Operation::StopPipe } else { Operation::StartPipe };
    (stops != is_stopped(old.desired_state)).then(|| Access::of(operation, call.on.clone()).requiring(NoDeny))
}

/// A pipe does again what it was configured for, so only a `Deny` refuses.
pub(super) fn started(call: &Call<'_>) -> Option<Vec<Access>> {
    running(call, call.uid()?)
}

fn running(call: &Call<'_>, pipe: Uid) -> Option<Vec<Access>> {
    let source = &call.view.pipe_lane(pipe, Part::Source)?.target;
    let read = read_source(call, (&source.arn, source.route), NoDeny);
    Some(distinct(read.into_iter().chain(on_targets(call, pipe, TargetUse::Trigger))))
}

/// A pipe stops, or loses its targets and its role.
pub(super) fn interrupted(call: &Call<'_>) -> Option<Vec<Access>> {
    call.uid().filter(|_| !call.only_describes()).map(|pipe| on_targets(call, pipe, TargetUse::Remove))
}

fn on_targets(call: &Call<'_>, pipe: Uid, how: TargetUse) -> Vec<Access> {
    let (view, scope) = (call.view, call.scope);
    let lanes = CALLED_PARTS.into_iter().filter_map(|part| view.pipe_lane(pipe, part));
    distinct(lanes.flat_map(|lane| UsedTarget::stored(lane, view, scope).accesses(how, view, scope)))
}

/// Returns the permissions to take records from a queue, or from whatever a connection logs in to.
fn read_source(call: &Call<'_>, (arn, route): (&Arn, Route), requirement: Requirement) -> Vec<Access> {
    let mut all = Vec::new();
    if arn.service() == "sqs" {
        let mut queue = call.scope.by_arn(&arn.to_string());
        // A built-in queue with the same ARN has nothing to do with one in AWS, which judges its own policy.
        let requirement = if route == Route::Local { requirement } else { NoCallerDeny };
        if route != Route::Local {
            queue.lookup = ResourceLookup::Elsewhere;
        }
        let take = [Operation::ReceiveMessage, Operation::DeleteMessage];
        all.extend(take.map(|operation| Access::of(operation, queue.clone()).requiring(requirement)));
        all.extend(keys_of_senders(call, &queue));
    }
    if let Some(connection) = connection_of(call.view, &arn.canonical(), route).filter(|it| it.account == call.on.owner)
    {
        let receiver = if arn.service() == "sqs" { arn.to_string() } else { call.on.arn.clone() };
        all.extend(use_connection(connection, Some(&receiver), requirement, call.view, call.scope));
    }
    all
}

/// The messages of a built-in queue can keep the key of the bus or queue that they came from. They can also be under an
/// earlier key that is enabled again while the pipe runs.
fn keys_of_senders(call: &Call<'_>, queue: &NamedResource) -> Vec<Access> {
    let call = Call { on: queue, ..*call };
    let disabled = call.queue().into_iter().flat_map(|queue| call.view.keys.disabled_guards_of(queue.uid));
    let of_disabled = disabled.map(|key| call.on_key("kms:Decrypt", key, Requirement::AllowIfStrict));
    senders::moved_messages(&call).into_iter().flatten().chain(of_disabled).collect()
}

/// Returns the permissions to choose who acts as this part of a pipe.
pub(super) fn receiver(call: &Call<'_>, pipe: Uid, part: Part, requirement: Requirement) -> Vec<Access> {
    let mut all = if part == Part::Source { Vec::new() } else { read_records(call, pipe, requirement) };
    // An enrichment decides what the target gets, and which records are discarded.
    all.extend((part == Part::Enrichment).then(|| running(call, pipe)).flatten().unwrap_or_default());
    all
}

fn read_records(call: &Call<'_>, pipe: Uid, requirement: Requirement) -> Vec<Access> {
    let Some(Lane { target: source, .. }) = call.view.pipe_lane(pipe, Part::Source).map(AsRef::as_ref) else {
        return Vec::new();
    };
    if let Some(connection) = connection_of(call.view, &source.arn, source.route) {
        let connection = call.scope.connection(connection.name.as_str());
        return vec![Access::to(USE_CONNECTION, connection).requiring(requirement)];
    }
    let queue = call.scope.by_arn(&source.arn.to_string());
    let mut all = keys_of_senders(call, &queue);
    all.push(Access::of(Operation::ReceiveMessage, queue).requiring(requirement));
    all
}
