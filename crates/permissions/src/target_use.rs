//! The permissions that a caller needs to use a target: on the target, its role, its connection with its key, and its
//! dead-letter queue. Every call that causes a delivery gets them from [`UsedTarget::accesses`].

use std::collections::BTreeSet;

use bascule_authz::Requirement;
use bascule_authz::target_authz::{self, PUT_EVENTS, USE_CONNECTION};
use bascule_model::arn::Arn;
use bascule_model::name::AccountId;
use bascule_model::rule::RuleState;
use bascule_model::target::Route;
use bascule_statemachine::level::Feature;
use bascule_targets::kinds::{self, ResponseAction};
use bascule_view::{Connection, Lane, View, log_groups};

use crate::operation::Operation;
use crate::sent_events::{self, SentEvent};
use crate::updates::stored_rule;
use crate::{Access, ConditionKeyValue, NamedResource, RequestScope, ResourceLookup, rules, schedules};

/// What a call does with a target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TargetUse {
    /// Stores it, or changes which events it gets.
    Configure,
    /// Sends it events of the caller's choice.
    Send,
    /// Lets it do what it was configured for. The call's own action is the `Allow`, so only a `Deny` that is meant
    /// for the caller refuses. A target that denies everyone can thus still be examined.
    Trigger,
    /// Removes or replaces it. As for `Trigger`, only a `Deny` refuses.
    Remove,
}

/// A stored or new target.
pub(super) struct UsedTarget<'a> {
    /// Its rule, schedule or pipe.
    pub(super) source: NamedResource,
    /// The account for which it acts.
    pub(super) account: AccountId,
    pub(super) arn: &'a Arn,
    pub(super) route: Route,
    pub(super) role: Option<&'a Arn>,
    /// The role that it uses if it has none of its own.
    pub(super) role_of_rule: Option<&'a Arn>,
    pub(super) dead_letter: Option<&'a Arn>,
}

impl<'a> UsedTarget<'a> {
    pub(super) fn stored(lane: &'a Lane, view: &'a View, scope: &RequestScope) -> Self {
        let source = match view.schedule_group_of(lane) {
            Some(group) => schedules::schedule(group, "*", scope),
            None => scope.by_arn(&target_authz::rule_arn(view, lane).map(|arn| arn.to_string()).unwrap_or_default()),
        };
        Self {
            source,
            account: target_authz::acting_account(view, lane),
            arn: &lane.target.arn,
            route: lane.target.route,
            role: lane.target.role.as_ref(),
            role_of_rule: target_authz::role_of(view, lane),
            dead_letter: lane.target.dead_letter.as_ref(),
        }
    }

    /// Returns what the caller needs to use the target in this way.
    pub(super) fn accesses(&self, how: TargetUse, view: &View, scope: &RequestScope) -> Vec<Access> {
        let events = || {
            let Some(rule) = stored_rule(&self.source, view) else { return vec![sent_events::ANY] };
            let (pattern, schedule) = (rule.settings.pattern.as_deref(), rule.settings.schedule.as_deref());
            sent_events::of_rule(pattern.unwrap_or_default(), schedule.unwrap_or_default())
        };
        self.accesses_for(how, &events, view, scope)
    }

    /// Like [`Self::accesses`], for a target that will get `events`. They matter only if it is a bus.
    pub(super) fn accesses_for(
        &self,
        how: TargetUse,
        events: &dyn Fn() -> Vec<SentEvent>,
        view: &View,
        scope: &RequestScope,
    ) -> Vec<Access> {
        let role = self.role.or(self.role_of_rule).map(Arn::to_string);
        let mut all = match role {
            Some(role) if self.is_schedule() => {
                schedules::pass_role_to_each(&role, self.arn, &self.source, view, scope)
            }
            role => rules::pass_role_accesses(role.as_deref(), &self.source, scope),
        };
        // The rule's role can be removed later, so a target without its own role is treated as having none.
        match self.invoke((self.arn, self.route), self.role.is_some(), view, scope) {
            Some(put) if put.action == PUT_EVENTS => all.extend(put_events(put, how, events)),
            Some(write) if write.action == Operation::PutLogEvents.action() => {
                all.extend(write_log(write, self.arn, how, view));
            }
            other => all.extend(other),
        }
        all.extend(ResponseAction::of(self.arn).into_iter().flat_map(|action| respond(action, how, view, scope)));
        // A new target of a guest is refused without naming another account's connection.
        let connection = target_authz::connection_of(view, self.arn, self.route);
        if let Some(connection) = connection.filter(|connection| connection.account == self.account) {
            // For a destination, the permission to invoke it is the `Allow`, unless it has AWS credentials.
            let is_ordinary = self.route == Route::Local && connection.claim.is_none();
            let requirement = if is_ordinary { Requirement::NoDeny } else { Requirement::Allow };
            all.extend(use_connection(connection, Some(&self.arn.to_string()), requirement, view, scope));
        }
        // Only the dead letters of a schedule are sent with its role.
        let letters = self.dead_letter.and_then(|it| self.invoke((it, Route::Local), self.is_schedule(), view, scope));
        all.extend(letters.map(|send| if how == TargetUse::Configure { send } else { without_allow(send) }));
        let stores = (self.route == Route::Local).then_some(self.arn).into_iter().chain(self.dead_letter);
        all.extend(stores.filter_map(|arn| encrypt_for(arn, view, scope)));
        if matches!(how, TargetUse::Configure | TargetUse::Send) {
            return all;
        }
        if how == TargetUse::Remove || self.account != scope.account() {
            // Otherwise another account could keep this one from removing a target, or from replaying its own bus.
            let foreign =
                all.iter_mut().filter(|it| ![scope.account(), self.source.owner].contains(&it.resource.owner));
            foreign.for_each(|access| access.resource.lookup = ResourceLookup::Elsewhere);
        }
        all.into_iter().map(without_allow).collect()
    }

    fn is_schedule(&self) -> bool {
        self.service() == Some("scheduler")
    }

    fn service(&self) -> Option<&str> {
        // A rule with an invalid name has no ARN.
        self.source.arn.split(':').nth(2).or(Some("events"))
    }

    /// Returns the permission for the action on a target or dead-letter queue. An invalid ARN fails validation.
    fn invoke(&self, (arn, route): (&Arn, Route), has_role: bool, view: &View, scope: &RequestScope) -> Option<Access> {
        let built_in = kinds::checked(arn, Route::Local).ok();
        let action = built_in.or_else(|| kinds::of_arn(arn, route))?.action();
        let mut access = Access::to(action, scope.by_arn(&arn.to_string()));
        if action == PUT_EVENTS {
            access =
                access.with("events:eventBusInvocation", ConditionKeyValue::Bool(self.service() == Some("events")));
        }
        // The service needs no grant in the bus's account, and elsewhere has one only for the acting account.
        let is_of_another = self.account != scope.account() && view.has(Feature::DenyEverywhere);
        if !has_role && built_in.is_some() && (access.resource.owner == self.source.owner || is_of_another) {
            return Some(access);
        }
        if route != Route::Local {
            // A built-in resource with the same ARN has nothing to do with it.
            access.resource.lookup = ResourceLookup::Elsewhere;
        }
        Some(access.requiring(Requirement::NoCallerDeny))
    }
}

/// Returns the permission on the key of a queue, bus or log group. The keys of other accounts are not revealed.
fn encrypt_for(arn: &Arn, view: &View, scope: &RequestScope) -> Option<Access> {
    let owner = view.queue_of(arn).map(|queue| queue.uid).or_else(|| view.bus_of(arn).map(|bus| bus.uid));
    let owner = owner.or_else(|| log_groups::of_arn(view, arn).map(|group| group.uid))?;
    let key = view.keys.key_of(owner).filter(|key| key.account == scope.account())?;
    let encrypt = Access::to("kms:GenerateDataKey", scope.encryption_key(key.account, &key.name));
    Some(encrypt.via(view, &scope.by_arn(&arn.to_string())).requiring(Requirement::NoCallerDeny))
}

/// Returns the permissions on a bus for the events that the call can make the target send to it.
fn put_events(put: Access, how: TargetUse, events: &dyn Fn() -> Vec<SentEvent>) -> Vec<Access> {
    let events = match how {
        TargetUse::Configure | TargetUse::Trigger => events(),
        TargetUse::Send => vec![sent_events::ANY],
        TargetUse::Remove => return vec![sent_events::for_no_event(put)],
    };
    let allow = (put.requirement == Requirement::Allow && how != TargetUse::Trigger).then(|| put.clone());
    allow.into_iter().chain(events.iter().map(|event| sent_events::for_event(&put, event))).collect()
}

/// Returns `write`, and what a `Deny` must also spare: the stream that gets the events, and creating a missing group.
fn write_log(write: Access, group: &Arn, how: TargetUse, view: &View) -> Vec<Access> {
    let arn = format!("{}:log-stream:{}", write.resource.arn, log_groups::TARGET_STREAM);
    let stream = NamedResource { arn, ..write.resource.clone() };
    let creates = matches!(how, TargetUse::Configure | TargetUse::Send)
        && view.settings().require_log_groups
        && view.account_here(group).is_some()
        && log_groups::of_arn(view, group).is_none();
    let create = creates.then(|| Access::of(Operation::CreateLogGroup, write.resource.clone()));
    let further = std::iter::once(Access::to(write.action, stream)).chain(create).map(without_allow);
    std::iter::once(write).chain(further).collect()
}

const fn without_allow(access: Access) -> Access {
    access.requiring(Requirement::NoCallerDeny)
}

/// Returns the permissions for the call that a response makes. The event names its resource, so a caller who chooses
/// the events must not be denied any that exists. The account's quotas limit their number.
fn respond(action: ResponseAction, how: TargetUse, view: &View, scope: &RequestScope) -> Vec<Access> {
    let chosen_in = matches!(how, TargetUse::Configure | TargetUse::Send).then_some(scope.account()).into_iter();
    let (operation, any, named): (_, _, Vec<NamedResource>) = match action {
        ResponseAction::DeactivateAccessKey => {
            let users = chosen_in.flat_map(|account| view.iam.users(account));
            (Operation::UpdateAccessKey, scope.user("*"), users.map(|it| scope.user(&it.name)).collect())
        }
        ResponseAction::RevokeRoleSessions => {
            let roles = chosen_in.flat_map(|account| view.iam.roles(account));
            (Operation::RevokeRoleSessions, scope.role("*"), roles.map(|it| scope.role(&it.name)).collect())
        }
        ResponseAction::PauseWebhookSource => {
            let kind = "webhook-source";
            let sources = chosen_in.flat_map(|account| view.resources(kind, account));
            let sources = sources.map(|it| scope.resource(kind, &it.name));
            (Operation::UpdateWebhookSource, scope.resource(kind, "*"), sources.collect())
        }
        ResponseAction::DeactivateEventSource => {
            (Operation::DeactivateEventSource, scope.event_source("*"), Vec::new())
        }
    };
    std::iter::once(any).chain(named).map(|it| without_allow(Access::of(operation, it))).collect()
}

/// Returns the permissions to have a connection's secrets decrypted and sent to `target`.
pub(super) fn use_connection(
    connection: &Connection,
    target: Option<&str>,
    requirement: Requirement,
    view: &View,
    scope: &RequestScope,
) -> Vec<Access> {
    let Some(cluster) = &view.cluster else { return Vec::new() };
    let arn = Arn::connection(&cluster.scope.of_account(connection.account), &connection.name);
    let targets = ConditionKeyValue::Texts(Vec::from_iter(target.map(RequestScope::target)));
    let used = Access::to(USE_CONNECTION, scope.by_arn(&arn.to_string())).with("events:TargetArn", targets);
    let key = view.keys.key_of(connection.uid).map(|key| scope.encryption_key(key.account, &key.name));
    let decrypt =
        key.map(|key| Access::to("kms:Decrypt", key).via(view, &used.resource).requiring(Requirement::NoDeny));
    std::iter::once(used.requiring(requirement)).chain(decrypt).collect()
}

/// The targets to which a replay can send events.
#[derive(Debug, Clone)]
pub struct ReplayTargets {
    /// The name or ARN of the bus.
    pub bus: String,
    /// Empty for all rules.
    pub rule_arns: Vec<String>,
    /// Empty for all targets.
    pub target_id: String,
    /// Whether it sends dead letters, which also reach the targets of disabled rules.
    pub is_redrive: bool,
}

impl ReplayTargets {
    pub(super) fn accesses(&self, view: &View, scope: &RequestScope) -> Vec<Access> {
        let NamedResource { owner, lookup: ResourceLookup::Bus(name), .. } = scope.bus(&self.bus) else {
            return Vec::new();
        };
        let names: BTreeSet<&str> = self.rule_arns.iter().filter_map(|arn| arn.rsplit(['/', ':']).next()).collect();
        let rules = view.bus(owner, &name).into_iter().flat_map(|bus| bus.rules.values()).filter(|rule| {
            let is_reached = self.is_redrive || rule.settings.state != RuleState::Disabled;
            if names.is_empty() { is_reached } else { names.contains(rule.name.as_str()) }
        });
        let lanes = rules.flat_map(|rule| rule.targets.values());
        let lanes = lanes.filter(|lane| self.target_id.is_empty() || lane.target.id.as_str() == self.target_id);
        distinct(lanes.flat_map(|lane| UsedTarget::stored(lane, view, scope).accesses(TargetUse::Trigger, view, scope)))
    }
}

impl Access {
    /// The permissions to release the quarantined events of a bus, which any enabled rule can match.
    pub fn to_release(bus: String, view: &View, scope: &RequestScope) -> Vec<Self> {
        ReplayTargets { bus, rule_arns: Vec::new(), target_id: String::new(), is_redrive: false }.accesses(view, scope)
    }
}

/// Drops repeated permissions, since many targets can share a role, a connection or a queue.
pub(super) fn distinct(accesses: impl Iterator<Item = Access>) -> Vec<Access> {
    let mut seen = BTreeSet::new();
    let key = |it: &Access| (it.action, it.resource.arn.clone(), it.requirement, format!("{:?}", it.keys));
    accesses.filter(|access| seen.insert(key(access))).collect()
}
