//! The effects of calls that decide who receives what others send: finds whose events reach a resource, also by a name
//! that does not exist yet.
//!
//! Only the resource's own account is searched. Another account that sends here has entrusted its events to this one,
//! and must not be able to block a name in it.

use std::collections::BTreeSet;

use bascule_api::fields::Fields;
use bascule_api::v1::connection_authorization::Method;
use bascule_api::v1::{CreateConnectionRequest, UpdateConnectionRequest};
use bascule_authz::Requirement::{self, AllowIfStrict, NoDeny};
use bascule_model::arn::Arn;
use bascule_model::name::AccountId;
use bascule_model::target::Route;
use bascule_statemachine::level::resources::{LOG_GROUP, ResourceLevels};
use bascule_view::{Bus, log_groups};

use crate::connection_users::{self, User};
use crate::flow::{Call, as_operator, marks, pipes, read_bus, read_history, schedule_inputs};
use crate::operation::Operation;
use crate::{Access, ConditionKeyValue, ResourceLookup, schedules};

/// A bus, queue or log group is created. Programs repeat that call for one that exists, which changes nothing.
pub(super) fn new_name(call: &Call<'_>) -> Option<Vec<Access>> {
    // Creating an automatic log group takes it over.
    let is_automatic = call.resource().is_some_and(|group| log_groups::sources(call.view, group).is_some());
    if call.uid().is_some() && !is_automatic { None } else { read_senders(call) }
}

pub(super) fn new_destination(call: &Call<'_>) -> Option<Vec<Access>> {
    read_senders(call)
}

pub(super) fn destination(call: &Call<'_>) -> Option<Vec<Access>> {
    let stored = call.resource()?;
    let mut old = Fields::of_encoded(ResourceLevels::of_kind(&stored.kind)?.request, &stored.spec);
    let mut new = call.request.clone();
    for settings in [&mut old, &mut new].into_iter().filter(|it| it.is_set("connection_arn")) {
        let connection = call.scope.by_arn(&settings.text("connection_arn")).arn;
        settings.set_text("connection_arn", connection);
    }
    if marks::marked(call.operation).any(|(field, _)| new.changes(&old, &field)) { read_senders(call) } else { None }
}

/// A new login can be that of another customer of the same server. For AWS it includes the address too.
pub(super) fn connection(call: &Call<'_>) -> Option<Vec<Access>> {
    let stored = call.view.connection_by_uid(call.uid()?).filter(|_| call.request.is_set("authorization"))?;
    let requirement = if stored.claim.is_some() { AllowIfStrict } else { NoDeny };
    Some(read_targets(call, &mut connection_users::targets(call.view, stored), requirement))
}

/// A claim that names its services wins over built-in queues and buses, links, and claims of all services. It then gets
/// the later targets that were meant for those, on any bus.
pub(super) fn claim(call: &Call<'_>) -> Option<Vec<Access>> {
    let login = match call.operation {
        Operation::CreateConnection => call.request.message::<CreateConnectionRequest>().authorization,
        _ => call.request.message::<UpdateConnectionRequest>().authorization,
    };
    let Method::Aws(new) = login?.method? else { return None };
    let (view, own, account) = (call.view, call.uid(), AccountId::parse(&new.account_id).ok()?);
    let names = |service: &str| new.services.iter().any(|it| it == service);
    let is_here = view.cluster.as_ref()?.scope.region() == new.region
        && (account == call.on.owner || view.iam.account(account).is_some());
    let others = view.connections(call.on.owner).filter(|it| Some(it.uid) != own);
    let mut general = others.filter_map(|it| it.claim.as_ref()).filter(|it| it.services.is_empty());
    let overrides = is_here && (names("sqs") || names("events"))
        || names("events") && view.link(&new.region).is_some()
        || !new.services.is_empty() && general.any(|it| it.account == account && it.region == new.region);
    let buses = view.buses(call.on.owner).filter_map(|bus| call.name_of(bus));
    overrides.then(|| buses.map(|bus| read_bus(bus, AllowIfStrict)).collect())
}

/// A link talks only to the cluster that it is paired with, so only a new token chooses the receiver.
pub(super) fn link(call: &Call<'_>) -> Option<Vec<Access>> {
    let region = (!call.only_describes()).then_some(call.request.text("name"))?;
    let pairs = matches!(call.operation, Operation::CreateRegionLink | Operation::IssueRegionLinkToken);
    let accounts: BTreeSet<_> = call.view.every_bus().map(|bus| bus.account).collect();
    let all = accounts.into_iter().flat_map(|account| connection_users::of_account(call.view, account));
    let mut forwarders = all.filter(|it| it.target.route == Route::Region && it.target.arn.region() == region);
    Some(read_targets(call, &mut forwarders, if pairs { AllowIfStrict } else { NoDeny }))
}

/// Returns the permissions to read everything that targets, dead-letter settings and logs send to the call's resource.
fn read_senders(call: &Call<'_>) -> Option<Vec<Access>> {
    let (view, account) = (call.view, call.on.owner);
    let own = Arn::parse("Arn", &call.on.arn).ok()?.canonical();
    let name = own.resource().rsplit(['/', ':']).next().unwrap_or_default();
    // The first test spares most targets the cost of the second.
    let is_own = |arn: &Arn| arn.resource().contains(name) && arn.canonical() == own;
    let mut targets = connection_users::of_account(view, account)
        .filter(|it| it.target.local_arn().into_iter().chain(&it.target.dead_letter).any(is_own));
    let mut all = read_targets(call, &mut targets, AllowIfStrict);
    for bus in view.buses(account) {
        if bus.settings.dead_letter.as_ref().is_some_and(is_own) {
            let named = call.name_of(bus)?;
            let update = Access::of(Operation::UpdateEventBus, named.clone());
            all.push(unless_allowed(call, read_bus(named, AllowIfStrict), &update));
        }
        all.extend(read_log(call, bus));
    }
    for queue in view.queues(account).filter(|it| it.settings.redrive.as_ref().is_some_and(|it| is_own(&it.to))) {
        let on_queue = |operation| Access::of(operation, call.scope.queue(queue.settings.name.as_str()));
        let read = on_queue(Operation::ReceiveMessage).requiring(AllowIfStrict);
        all.push(unless_allowed(call, read, &on_queue(Operation::UpdateQueue)));
    }
    Some(all)
}

/// The permission to read the bus's delivery log, if that goes to the call's resource.
fn read_log(call: &Call<'_>, bus: &Bus) -> Option<Access> {
    let ResourceLookup::Resource { kind, name } = &call.on.lookup else { return None };
    if kind != LOG_GROUP.kind || !bus.log.is_on() || bus.log.destinations.group_name(bus.name.as_str())? != *name {
        return None;
    }
    let named = call.name_of(bus)?;
    if bus.log.exports_content() {
        return Some(read_bus(named, AllowIfStrict));
    }
    let update = Access::of(Operation::UpdateEventBus, named.clone());
    Some(unless_allowed(call, read_history(named).requiring(AllowIfStrict), &update))
}

/// Returns the permissions to read what these targets get: events of a bus, inputs of schedules or records of a pipe.
fn read_targets(call: &Call<'_>, targets: &mut dyn Iterator<Item = User<'_>>, requirement: Requirement) -> Vec<Access> {
    let targets: Vec<_> = targets.collect();
    // The right to change a pipe is no substitute, because that change needs these permissions too.
    let of_pipes = targets.iter().filter_map(|user| Some((user.rule.uid, user.pipe_part?)));
    let of_pipes = of_pipes.flat_map(|(pipe, part)| pipes::receiver(call, pipe, part, requirement));
    let each = targets.iter().filter(|user| user.pipe_part.is_none()).filter_map(|user| {
        if let Some(group) = user.schedule_group {
            let on_group = |operation| Access::of(operation, schedules::schedule(group, "*", call.scope));
            let requirement = if user.is_left_over { NoDeny } else { requirement };
            let read = on_group(Operation::DescribeSchedule).requiring(requirement);
            return Some(unless_allowed(call, read, &on_group(Operation::UpdateSchedule)));
        }
        let bus = call.name_of(user.bus)?;
        let arns = ConditionKeyValue::Texts(vec![user.target.arn.canonical().to_string()]);
        let put = Access::of(Operation::PutTargets, call.scope.rule(&bus.arn, user.rule.name.as_str()));
        let read = read_bus(as_operator(bus, call.scope), requirement);
        Some(unless_allowed(call, read, &put.with("events:TargetArn", arns)))
    });
    let mut seen = BTreeSet::new();
    each.filter(|read| seen.insert((read.resource.arn.clone(), read.requirement)))
        .chain(of_pipes)
        .chain(schedule_inputs::denied(call, &targets))
        .collect()
}

/// A caller who may change the sender's own setting needs no `Allow` to read, as for that change.
fn unless_allowed(call: &Call<'_>, read: Access, change: &Access) -> Access {
    if read.requirement != NoDeny && (call.has)(change) { read.requiring(NoDeny) } else { read }
}
