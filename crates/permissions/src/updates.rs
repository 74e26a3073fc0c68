//! The permissions that an update needs because of what is stored: those that creating its result would need on the
//! other resources that it uses.

use std::sync::Arc;

use bytes::Bytes;

use bascule_api::fields::Fields;
use bascule_api::v1::ScheduleTarget;
use bascule_authz::Requirement;
use bascule_model::arn::Arn;
use bascule_model::connection::AuthKind;
use bascule_model::rule::RuleState;
use bascule_model::uid::Uid;
use bascule_routing::put::SCHEDULED_EVENT;
use bascule_routing::{credentials, move_tasks};
use bascule_statemachine::codec::control::LogConfig;
use bascule_statemachine::control::rule_digest::{self, RuleSettings, TargetArns};
use bascule_statemachine::level::resources::PIPE;
use bascule_view::replay::Replay;
use bascule_view::{Connection, Lane, Resource, Rule, View};

use crate::connection_users::{self, User};
use crate::encryption_keys::use_key;
use crate::log_deliveries::DeliveryChange;
use crate::operation::Operation;
use crate::resources::ResourceUpdate;
use crate::rules::{self, NewTarget};
use crate::target_use::{ReplayTargets, TargetUse, UsedTarget, distinct, use_connection};
use crate::{
    Access, NamedResource, RequestScope, ResourceLookup, bus_log, bus_log_deliveries, metrics, replays, schedules,
    sent_events,
};

/// Fields of an update that do not change what the resource does.
const NOT_SETTINGS: [&str; 5] = ["name", "queue_name", "description", "request_id", "validate_only"];

/// An update of a request's main resource.
#[derive(Debug, Clone)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum Update {
    /// Changes the settings of a bus. `new_key` is empty unless the request names a key.
    Bus { keeps_dead_letter_queue: bool, ends_region_only: bool, log: Option<LogConfig>, new_key: String },
    /// Changes the settings of a queue.
    Queue { keeps_dead_letter_queue: bool },
    /// Moves the messages of a dead-letter queue back to the queues that use it.
    ReturnMessages,
    /// Deletes a bus. It could then be created again without being region-only.
    DeleteBus,
    /// Changes the settings of a connection. `sends_role_tokens` if its new login is a token of the rule's role.
    Connection { sends_role_tokens: bool, only_policy: bool },
    /// Creates a destination with the connection of this name. Targets may have its ARN already.
    NewDestination(String),
    /// Changes or deletes a generic resource.
    Resource(ResourceUpdate),
    /// Changes an alarm. The fields are set if it replaces them.
    Alarm { bus: Option<String>, rule: Option<String>, queue: Option<String> },
    /// Sends the log of a bus to a log group.
    LogDelivery(DeliveryChange),
    /// Gives a rule these settings.
    Rule(RuleSettings),
    /// Enables a rule.
    EnableRule,
    /// Puts these targets.
    Targets(Vec<NewTarget>),
    /// Gives a schedule this target.
    Schedule(Box<ScheduleTarget>),
    /// Resumes a replay.
    Resume,
    /// Starts a replay.
    StartReplay(ReplayTargets),
    /// Uses the rule's targets with these ids, or all of them.
    UseTargets(Option<Vec<String>>, TargetUse),
}

/// Whether an update sets more than the description.
pub fn has_settings(request: &Fields) -> bool {
    request.set_paths().iter().any(|path| !NOT_SETTINGS.contains(&path.as_str()))
}

impl Update {
    /// Returns the permissions that the update of `on` needs in this view, besides those that follow from the request.
    pub fn accesses(&self, on: &NamedResource, view: &View, scope: &RequestScope) -> Vec<Access> {
        match self {
            Self::Bus { keeps_dead_letter_queue, ends_region_only, log, new_key } => {
                let mut all = bus_or_queue(on, *keeps_dead_letter_queue, view, scope);
                all.extend(remove_region_only(on, view).filter(|_| *ends_region_only));
                all.extend(delivery_log(on, log.as_ref(), new_key, view, scope));
                all
            }
            Self::Queue { keeps_dead_letter_queue } => bus_or_queue(on, *keeps_dead_letter_queue, view, scope),
            Self::ReturnMessages => send_to_sources(on, view, scope),
            Self::DeleteBus => Vec::from_iter(remove_region_only(on, view)),
            Self::Connection { sends_role_tokens, only_policy } => {
                let ResourceLookup::Connection(name) = &on.lookup else { return Vec::new() };
                let Some(stored) = view.connection(on.owner, name) else { return Vec::new() };
                let mut all = Vec::from_iter(current_key(stored.uid, on, view, scope));
                // A new login never keeps a secret, so a connection that denies everyone can still be repaired.
                let requirement = if *sends_role_tokens { Requirement::NoDeny } else { Requirement::NoCallerDeny };
                let mut used = use_connection(stored, None, requirement, view, scope);
                // The old policy must not prevent its own repair.
                if let Some(own) = used.first_mut().filter(|_| *only_policy) {
                    own.resource.lookup = ResourceLookup::Elsewhere;
                }
                all.extend(used);
                // The caller chooses the audience of the tokens, and for AWS also who receives them.
                if *sends_role_tokens {
                    all.extend(connection_users::targets(view, stored).flat_map(|user| pass_role(&user, view, scope)));
                }
                all
            }
            Self::NewDestination(name) => destination_accesses(on, view.connection(on.owner, name), view, scope),
            Self::Resource(update) => generic(update, on, view, scope),
            Self::Alarm { bus, rule, queue } => {
                Vec::from_iter(resource(on, view).map(|it| metrics::read_after_update(it, [bus, rule, queue], scope)))
            }
            Self::LogDelivery(change) => change.accesses(on, view, scope),
            Self::Rule(new) => change_rule(new, on, view, scope),
            Self::EnableRule => {
                let mut all = Self::UseTargets(None, TargetUse::Trigger).accesses(on, view, scope);
                all.extend(put_scheduled_event(&rule(on, view).0, on, scope));
                all
            }
            Self::Targets(targets) => distinct(targets.iter().flat_map(|target| target.accesses(on, view, scope))),
            Self::Schedule(target) => schedules::target_accesses(target, on, view, scope).unwrap_or_default(),
            Self::UseTargets(ids, how) => {
                let used = lanes(on, view)
                    .filter(|lane| ids.as_ref().is_none_or(|ids| ids.iter().any(|id| id == lane.target.id.as_str())));
                used.flat_map(|lane| UsedTarget::stored(lane, view, scope).accesses(*how, view, scope)).collect()
            }
            Self::StartReplay(targets) => targets.accesses(view, scope),
            Self::Resume => {
                // The handler refuses a replay that this build cannot decode.
                let Some(Ok(Replay { record, .. })) = resource(on, view).map(Replay::of) else { return Vec::new() };
                let mut all = replays::event_accesses(&record.source_arn, &record.bus_arn, record.dry_run, scope);
                if !record.dry_run {
                    let (bus, rule_arns, target_id) = (record.bus_arn, record.rule_arns, record.target_id);
                    let is_redrive = replays::is_redrive(&record.source_arn);
                    all.extend(ReplayTargets { bus, rule_arns, target_id, is_redrive }.accesses(view, scope));
                }
                all
            }
        }
    }

    /// Returns the digest by which apply notices that a rule has changed since [`Self::accesses`] read it.
    ///
    /// The other updates need none. A change of key advances the account's epoch, and generic resources and replays are
    /// written only if they are unchanged.
    pub fn rule_digest(&self, on: &NamedResource, view: &View) -> Bytes {
        let (settings, targets) = rule(on, view);
        match self {
            Self::Rule(_) => rule_digest::for_put_rule(&settings, targets),
            Self::Targets(new) if new.iter().any(|it| it.role.is_none()) => rule_digest::for_put_targets(&settings),
            Self::Targets(_)
            | Self::Bus { .. }
            | Self::Queue { .. }
            | Self::ReturnMessages
            | Self::DeleteBus
            | Self::Connection { .. }
            | Self::NewDestination(_)
            | Self::Resource(_)
            | Self::Alarm { .. }
            | Self::LogDelivery(_)
            | Self::Schedule(_)
            | Self::EnableRule
            | Self::Resume
            | Self::StartReplay(_)
            | Self::UseTargets(..) => Bytes::new(),
        }
    }
}

fn generic(update: &ResourceUpdate, on: &NamedResource, view: &View, scope: &RequestScope) -> Vec<Access> {
    let Some(stored) = resource(on, view) else { return Vec::new() };
    let mut all = update.accesses(stored, scope);
    let old = stored.reference("connection").and_then(|uid| view.connection_by_uid(uid));
    // Giving up a connection sends its secrets nowhere, so it works while the connection's policy denies everyone.
    if let Some(old) = old.filter(|_| update.is_deletion() || update.connection.is_some()) {
        all.extend(use_connection(old, Some(&on.arn), Requirement::NoCallerDeny, view, scope));
    }
    if update.changes_settings() {
        let connection = update.connection.as_ref().map_or(old, |name| view.connection(on.owner, name));
        all.extend(current_key(stored.uid, on, view, scope));
        all.extend(destination_accesses(on, connection, view, scope));
    }
    all
}

/// Returns the permission to pass the role with which a stored target is invoked.
fn pass_role(user: &User<'_>, view: &View, scope: &RequestScope) -> Vec<Access> {
    let role = text(user.target.role.as_ref().or(user.rule.settings.role.as_ref()));
    if let Some(group) = user.schedule_group {
        let all = schedules::schedule(group, "*", scope);
        return schedules::pass_role_to_each(&role, &user.target.arn, &all, view, scope);
    }
    let rule = match user.pipe_part {
        Some(_) => scope.generic(&PIPE, user.rule.name.as_str()),
        None => scope.rule(user.bus.name.as_str(), user.rule.name.as_str()),
    };
    rules::pass_role_accesses([role.as_str()], &rule, scope)
}

/// The destination `on` decides who gets the secrets of `connection`, or the tokens of its targets' roles. A deauthorized
/// connection counts too, so that new credentials do not start to go to an address that was never approved.
fn destination_accesses(
    on: &NamedResource,
    connection: Option<&Arc<Connection>>,
    view: &View,
    scope: &RequestScope,
) -> Vec<Access> {
    let Some(connection) = connection else { return Vec::new() };
    // AWS credentials may reach far more than a destination needs.
    let requirement = if connection.claim.is_some() { Requirement::Allow } else { Requirement::NoDeny };
    let mut all = use_connection(connection, Some(&on.arn), requirement, view, scope);
    let assumes_role = credentials::without_secrets(connection).is_some_and(|(_, login)| !login.audience.is_empty());
    if assumes_role || credentials::kind(connection) == Some(AuthKind::RoleToken) {
        let targets =
            connection_users::of_account(view, on.owner).filter(|it| it.target.arn.canonical().to_string() == on.arn);
        all.extend(targets.flat_map(|user| pass_role(&user, view, scope)));
    }
    all
}

/// Returns what new settings need on the rule's old role, its bus and its targets, if they change what it sends.
fn change_rule(new: &RuleSettings, on: &NamedResource, view: &View, scope: &RequestScope) -> Vec<Access> {
    let (old, _) = rule(on, view);
    let lost_role = (old.role != new.role).then_some(old.role.as_str());
    let mut all = rules::pass_role_accesses(lost_role, on, scope);
    for pass in &mut all {
        pass.requirement = Requirement::NoCallerDeny;
        // A guest must not be able to keep the owner from changing a rule.
        if ![scope.account(), on.owner].contains(&pass.resource.owner) {
            pass.resource.lookup = ResourceLookup::Elsewhere;
        }
    }
    // Putting a rule again as it is, or only disabling it, sends its targets nothing new.
    if *new == old || *new == (RuleSettings { state: RuleState::Disabled, ..old }) {
        return Vec::new();
    }
    all.extend(put_scheduled_event(new, on, scope).filter(|_| new.state != RuleState::Disabled));
    let events = || sent_events::of_rule(&new.pattern, &new.schedule);
    all.extend(lanes(on, view).flat_map(|lane| {
        // One by one, because a policy may test `events:TargetArn` without a set operator.
        let put = rules::put_targets([lane.target.arn.to_string().as_str()], on);
        // The request itself passes the rule's new role.
        let target = UsedTarget { role_of_rule: None, ..UsedTarget::stored(lane, view, scope) };
        std::iter::once(put).chain(target.accesses_for(TargetUse::Configure, &events, view, scope))
    }));
    distinct(all.into_iter())
}

/// A scheduled rule puts events on its bus, so the caller that starts it must not be denied that.
fn put_scheduled_event(settings: &RuleSettings, on: &NamedResource, scope: &RequestScope) -> Option<Access> {
    let ResourceLookup::Rule { bus, .. } = &on.lookup else { return None };
    let (head, _) = on.arn.split_once(":rule/").filter(|_| !settings.schedule.is_empty())?;
    let put = Access::of(Operation::PutEvents, scope.bus(&format!("{head}:event-bus/{bus}")));
    Some(sent_events::for_event(&put, &SCHEDULED_EVENT.map(|it| Some(it.to_owned()))))
}

fn lanes<'a>(on: &NamedResource, view: &'a View) -> impl Iterator<Item = &'a Arc<Lane>> {
    stored_rule(on, view).into_iter().flat_map(|rule| rule.targets.values())
}

/// The permission on the resource's customer-managed key. Keeping, replacing and removing the key all need it.
fn current_key(owner: Uid, on: &NamedResource, view: &View, scope: &RequestScope) -> Option<Access> {
    use_key(Some(view.keys.key_of(owner)?.name.as_str()), on, scope)
}

/// The permission that it takes if the bus is region-only. A change of that setting advances the account's epoch.
fn remove_region_only(on: &NamedResource, view: &View) -> Option<Access> {
    let ResourceLookup::Bus(name) = &on.lookup else { return None };
    view.bus(on.owner, name)?.region_only.then(|| Access::to("bascule:RemoveRegionOnly", on.clone()))
}

/// The permissions for the log that the bus has after the update, also if the bus is only about to be created. A change
/// of its log advances the account's epoch.
fn delivery_log(
    on: &NamedResource,
    new: Option<&LogConfig>,
    new_key: &str,
    view: &View,
    scope: &RequestScope,
) -> Vec<Access> {
    let ResourceLookup::Bus(name) = &on.lookup else { return Vec::new() };
    let bus = view.bus(on.owner, name);
    let old = bus.map(|bus| bus.log.clone()).unwrap_or_default();
    let log = new.map(|new| new.to_model(&old.destinations)).unwrap_or(old);
    let deliveries = bus.filter(|_| log.is_on()).map(|bus| bus_log_deliveries::of_bus(view, bus)).unwrap_or_default();
    let mut all = bus_log::accesses(&log, on, new_key, scope);
    all.extend(deliveries.iter().map(|it| Access::to("logs:PutLogEvents", scope.log_group(it.group))));
    all
}

/// Returns the permissions on the key of a bus or queue, and on the dead-letter queue that it keeps.
fn bus_or_queue(on: &NamedResource, keeps_dead_letter_queue: bool, view: &View, scope: &RequestScope) -> Vec<Access> {
    let Some((uid, send)) = with_dead_letter_queue(on, view, scope) else { return Vec::new() };
    send.filter(|_| keeps_dead_letter_queue).into_iter().chain(current_key(uid, on, view, scope)).collect()
}

/// Returns the uid of a bus or queue, and the permission to use its dead-letter queue.
fn with_dead_letter_queue(on: &NamedResource, view: &View, scope: &RequestScope) -> Option<(Uid, Option<Access>)> {
    match &on.lookup {
        ResourceLookup::Bus(name) => {
            let bus = view.bus(on.owner, name)?;
            Some((bus.uid, Access::send_to_queue(&text(bus.settings.dead_letter.as_ref()), scope)))
        }
        ResourceLookup::Queue(name) => {
            let queue = view.queue(on.owner, name)?;
            let dead_letters = queue.settings.redrive.as_ref().map(|redrive| scope.queue(&redrive.to.to_string()));
            Some((queue.uid, dead_letters.map(|queue| Access::of(Operation::SendMessage, queue))))
        }
        _ => None,
    }
}

/// Returns the permission to send to each queue that has `on` as its dead-letter queue.
fn send_to_sources(on: &NamedResource, view: &View, scope: &RequestScope) -> Vec<Access> {
    let ResourceLookup::Queue(name) = &on.lookup else { return Vec::new() };
    // The handler refuses a caller of another account.
    let queue = view.queue(on.owner, name).filter(|_| scope.is_own(on));
    let sources = queue.into_iter().flat_map(|queue| move_tasks::sources(view, queue));
    sources.map(|source| Access::of(Operation::SendMessage, scope.queue(source.settings.name.as_str()))).collect()
}

/// Returns the generic resource that is stored under this name.
pub fn resource<'a>(on: &NamedResource, view: &'a View) -> Option<&'a Arc<Resource>> {
    let ResourceLookup::Resource { kind, name } = &on.lookup else { return None };
    view.resource(kind, on.owner, name)
}

pub(super) fn stored_rule<'a>(on: &NamedResource, view: &'a View) -> Option<&'a Arc<Rule>> {
    let ResourceLookup::Rule { bus, rule } = &on.lookup else { return None };
    view.bus(on.owner, bus)?.rules.get(rule.as_str())
}

/// A missing rule counts as one without settings or targets.
fn rule(on: &NamedResource, view: &View) -> (RuleSettings, Vec<TargetArns>) {
    let Some(rule) = stored_rule(on, view) else { return Default::default() };
    let settings = RuleSettings {
        pattern: rule.settings.pattern.clone().unwrap_or_default(),
        schedule: rule.settings.schedule.clone().unwrap_or_default(),
        role: text(rule.settings.role.as_ref()),
        state: rule.settings.state,
    };
    let targets = rule.targets.values().map(|lane| TargetArns {
        arn: lane.target.arn.to_string(),
        role: text(lane.target.role.as_ref()),
        dead_letter: text(lane.target.dead_letter.as_ref()),
        connection: lane.target.route.connection().map_or(0, |uid| uid.0),
    });
    (settings, targets.collect())
}

fn text(arn: Option<&Arn>) -> String {
    arn.map(Arn::to_string).unwrap_or_default()
}
