//! Decides whether a rule may invoke its target.
//!
//! In: a view, a target's lane, the action that the target kind requires, and optionally the event.
//! Out: a permit, or a human-readable reason for the denial.
//! Never: allowing delivery to another account's resource unless that resource grants it.
//!
//! If the target has a role, the role's session is authorized like any other caller. Otherwise the events service is
//! the caller. The service may invoke targets in the rule's account unless explicitly denied, because the target's
//! creator had that permission. A target in another account must allow the service in its resource policy. For
//! targets in AWS, see `outside`, and for those that another account has put on the bus, `guests`.
//!
//! A target without a role does not act as its creator. That would be an invisible role that ends with the user.

mod connections;
mod emulator;
mod forwarders;
mod guests;
mod log_policies;
pub mod new_log_group;
mod outside;

use std::sync::Arc;

use serde::Deserialize;

use bascule_model::arn::Arn;
use bascule_model::event::Entry;
use bascule_model::name::AccountId;
use bascule_model::target::{Route, Target};
use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, Uid};
use bascule_policy::decision::{Denial, Layer};
use bascule_policy::explain::{EvaluatedStatement, StatementResult, UnmetReason, explain};
use bascule_policy::request::{ContextPair, Value, Values};
use bascule_policy::statement::Effect;
use bascule_policy::{Decision, Layers, Request, decide};
use bascule_statemachine::level::Feature;
use bascule_view::iam_index::IamIndex;
use bascule_view::{Lane, View};

use crate::{
    AuthzDenial, AuthzRequest, Caller, EVENTS_SERVICE, NOT_ADMITTED, OrgPosition, ResourceRef, admits, key_use,
    org_position, refused, with_request,
};

pub use connections::connection_of;
pub use emulator::permit_in_region;
pub use forwarders::{ForwardingRule, check_link, forwarding_rule};
pub use guests::{acting_account, check_guest_target};

/// The action of delivering to a queue.
pub const SEND_MESSAGE: &str = "sqs:SendMessage";
/// The action of delivering to an event bus. Its requests carry the event's source and detail type.
pub const PUT_EVENTS: &str = "events:PutEvents";
/// The action for delivering to a target kind that has no equivalent AWS action.
pub const INVOKE_TARGET: &str = "bascule:InvokeTarget";
/// The action of reaching AWS through a connection.
pub const USE_CONNECTION: &str = "bascule:UseConnection";

/// The service principal that assumes the roles of schedules.
pub const SCHEDULER_SERVICE: &str = "scheduler.amazonaws.com";

/// The service principal that assumes the roles of pipes.
pub const PIPES_SERVICE: &str = "pipes.amazonaws.com";

/// What a delivery does: the action that the target's kind requires, on the resource that the ARN and its route name.
pub type TargetAction<'a> = (&'a str, &'a Arn, Route);
/// The action by which a policy can deny a role its tokens, or those for some audiences.
const GET_TOKEN: &str = "sts:GetWebIdentityToken";

/// Which events may be delivered to a target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DeliveryPermission {
    /// Every event.
    AllEvents,
    /// A policy depends on the event, so each event must be authorized separately.
    PerEvent,
    /// No event, for this reason.
    Never(AuthzDenial),
}

/// Proof that a delivery was authorized. No target is invoked without one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeliveryPermit {
    lane: Uid,
}

impl DeliveryPermit {
    /// The target for which it was granted.
    #[must_use]
    pub const fn lane(self) -> Uid {
        self.lane
    }
}

/// The event fields that policies can test when an event is forwarded to another bus.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct EventAttributes {
    /// `events:source`.
    pub source: String,
    /// `events:detail-type`.
    #[serde(rename = "detail-type")]
    pub detail_type: String,
}

impl EventAttributes {
    /// Extracts the fields from an event's JSON text.
    #[must_use]
    pub fn of(event: &str) -> Option<Self> {
        serde_json::from_str(event).ok()
    }
}

/// The inputs to a lane's authorization, other than the time. A decision stays valid while they are unchanged.
#[derive(Debug, Clone)]
pub struct AuthzInputs {
    /// The lane at the time of the decision, compared by pointer because an update keeps the uid.
    lane: Arc<Lane>,
    /// The rule's role.
    role: Option<Arn>,
    /// The epochs of the bus's account, of the acting one, which owns the role, and of the target's.
    accounts: [(AccountId, u64); 3],
    level: u32,
    organization: u64,
    /// The last change of the target's connection, whose policy and claim count.
    connection: Option<(Uid, ControlIndex)>,
    /// Whether the link of a forwarder lacks its account or bus.
    is_unlisted: bool,
}

fn is_unlisted(view: &View, lane: &Lane) -> bool {
    lane.target.route == Route::Region
        && rule_arn(view, lane).is_some_and(|rule| check_link(view, &rule, &lane.target.arn).is_err())
}

fn connection_version(view: &View, lane: &Lane) -> Option<(Uid, ControlIndex)> {
    let connection = connection_of(view, &lane.target.arn, lane.target.route)?;
    Some((connection.uid, connection.changed_at))
}

fn level(view: &View) -> u32 {
    view.cluster.as_ref().map_or(0, |cluster| cluster.level)
}

impl AuthzInputs {
    /// Captures the inputs for one of the rule's lanes.
    #[must_use]
    pub fn of(view: &View, rule: &bascule_view::Rule, lane: &Arc<Lane>) -> Self {
        let own = rule.account;
        let other = lane.target.local_arn().and_then(Arn::account).unwrap_or(own);
        Self {
            lane: Arc::clone(lane),
            role: rule.settings.role.clone(),
            level: level(view),
            accounts: [own, acting_account(view, lane), other].map(|account| (account, view.iam.epoch(account))),
            organization: view.iam.organization_epoch(),
            connection: connection_version(view, lane),
            is_unlisted: is_unlisted(view, lane),
        }
    }

    /// Whether the inputs are unchanged in this view.
    #[must_use]
    pub fn is_current(&self, view: &View, rule: &bascule_view::Rule, lane: &Arc<Lane>) -> bool {
        let same = Arc::ptr_eq(&self.lane, lane)
            && self.role == rule.settings.role
            && self.level == level(view)
            && self.connection == connection_version(view, lane)
            && self.is_unlisted == is_unlisted(view, lane);
        let stands = |(account, epoch): &(AccountId, u64)| view.iam.epoch(*account) == *epoch;
        same && self.accounts.iter().all(stands) && view.iam.organization_epoch() == self.organization
    }
}

/// Returns which events may currently be delivered to the lane's target with `action`.
#[must_use]
pub fn permission(view: &View, lane: &Lane, action: &str, now: Millis) -> DeliveryPermission {
    permission_of(authorize_lane(view, lane, action, None, now))
}

/// Like [`permission`], and returns the permit for all events, or `None` if each event needs its own.
///
/// # Errors
/// Fails if no event may be delivered.
pub fn lane_permit(view: &View, lane: &Lane, action: &str, now: Millis) -> Result<Option<DeliveryPermit>, AuthzDenial> {
    match permission(view, lane, action, now) {
        DeliveryPermission::AllEvents => Ok(Some(DeliveryPermit { lane: lane.uid })),
        DeliveryPermission::PerEvent => Ok(None),
        DeliveryPermission::Never(refused) => Err(refused),
    }
}

fn authorize_lane(
    view: &View,
    lane: &Lane,
    action: &str,
    about: Option<&EventAttributes>,
    now: Millis,
) -> Result<(), TargetDenial> {
    let rule = SourceRule::of(view, lane)?;
    if role_of(view, lane).is_none() {
        check_without_role(view, &lane.target).map_err(TargetDenial::of_every_event)?;
    }
    rule.authorize_target(view, (action, &lane.target.arn, lane.target.route), about, now)
}

/// Checks that the target may be invoked without a role.
///
/// # Errors
/// Says why it needs one.
pub fn check_without_role(view: &View, target: &Target) -> Result<(), String> {
    // Before `put_by` was stored, a bus could not use the role of its rule, and so could not lose it.
    let why = if target.put_by.is_some() && target.arn.resource_of("events", "event-bus").is_some() {
        "it is an event bus"
    } else if view.settings().require_target_roles {
        "the cluster setting `require_target_roles` is on"
    } else {
        return Ok(());
    };
    Err(format!("target `{}` needs a role, because {why}; set `RoleArn` on the target or on its rule", target.id))
}

fn permission_of(asked: Result<(), TargetDenial>) -> DeliveryPermission {
    match asked {
        Ok(()) => DeliveryPermission::AllEvents,
        Err(TargetDenial { refused, of_every_event: true }) => DeliveryPermission::Never(refused),
        Err(TargetDenial { of_every_event: false, .. }) => DeliveryPermission::PerEvent,
    }
}

/// Authorizes delivering one event to the lane's target, or all events if `about` is `None`.
///
/// # Errors
/// Fails if the delivery is denied.
pub fn authorize_delivery(
    view: &View,
    lane: &Lane,
    action: &str,
    about: Option<&EventAttributes>,
    now: Millis,
) -> Result<DeliveryPermit, AuthzDenial> {
    authorize_lane(view, lane, action, about, now).map_err(|no| no.refused)?;
    Ok(DeliveryPermit { lane: lane.uid })
}

/// Authorizes sending the lane's dead letters to `queue`. Those of a rule are sent as the service, not with the
/// target's role. Those of a schedule are sent with its role, as in AWS.
///
/// # Errors
/// Fails if the service may not send to the queue.
pub fn authorize_dead_letter(view: &View, lane: &Lane, queue: &Arn, now: Millis) -> Result<(), AuthzDenial> {
    let mut rule = SourceRule::of(view, lane).map_err(|no| no.refused)?;
    rule.role = rule.role.filter(|_| lane.is_of_schedules());
    rule.authorize_target(view, (SEND_MESSAGE, queue, Route::Local), None, now).map_err(|no| no.refused)
}

/// Authorizes the role of a pipe to read the source of this lane: a queue, or whatever its connection logs in to.
///
/// # Errors
/// Fails if the role may not.
pub fn authorize_source(view: &View, lane: &Lane, now: Millis) -> Result<(), AuthzDenial> {
    let mut actions = source_actions(&lane.target.arn).iter();
    actions.try_for_each(|action| authorize_lane(view, lane, action, None, now).map_err(|no| no.refused))
}

/// Returns what the role of a pipe needs on the queue that it reads, as in AWS, or else on the source's connection.
#[must_use]
pub fn source_actions(source: &Arn) -> &'static [&'static str] {
    match source.service() {
        "sqs" => &["sqs:ReceiveMessage", "sqs:DeleteMessage", "sqs:GetQueueAttributes"],
        _ => &[USE_CONNECTION],
    }
}

/// Returns the ARN of the target's role, if it may get a token for `audience`. That needs no `Allow`, since passing the
/// role to the target was authorized. But the role's owner can rule out audiences with a `Deny`.
///
/// # Errors
/// Fails if the target has no role, if the role cannot be assumed, or if a policy denies it the token.
pub fn authorize_token(view: &View, lane: &Lane, audience: &str, now: Millis) -> Result<String, AuthzDenial> {
    let rule = SourceRule::of(view, lane).map_err(|no| no.refused)?;
    let Some(role) = &rule.role else {
        let why = "the connection needs a role token, but neither the target nor its rule has a role; set `RoleArn`";
        return Err(TargetDenial::of_every_event(why.to_owned()).refused);
    };
    let caller = rule.principal(view, now).map_err(|no| no.refused)?;
    let mut keys = rule.source();
    keys.push(("sts:IdentityTokenAudience", Values::One(Value::Text(audience))));
    let (action, owner, on) = (GET_TOKEN, rule.account, ResourceRef::Nothing);
    let question = AuthzRequest { action, arn: "*", owner, on, tags: &[], keys: &keys, from: None, now };
    rule.check_not_denied(view, &caller, &question).map(|()| role.clone()).map_err(|no| no.refused)
}

/// Checks that the events service may assume `role` for a rule, which need not exist yet. The caller must be
/// allowed to pass the role, which shows that it is of the same account.
///
/// # Errors
/// Fails if the role cannot be assumed.
pub fn assumable(view: &View, rule: &Arn, role: &Arn, now: Millis) -> Result<(), AuthzDenial> {
    let rule = SourceRule::new(view, (rule, role.account()), Some(role.to_string()));
    rule.principal(view, now).map(drop).map_err(|no| no.refused)
}

/// Like [`permission`], for a target that need not exist yet. Without a `role`, the events service acts as itself.
#[must_use]
pub fn preview_permission(
    view: &View,
    rule: &Arn,
    role: Option<&str>,
    target: TargetAction<'_>,
    now: Millis,
) -> DeliveryPermission {
    let account = role.and_then(|role| Arn::parse("RoleArn", role).ok()?.account());
    preview_for(view, (rule, account), role, target, now)
}

/// Like [`preview_permission`], with the account that puts the target on the rule.
#[must_use]
pub fn preview_for(
    view: &View,
    rule: (&Arn, Option<AccountId>),
    role: Option<&str>,
    target: TargetAction<'_>,
    now: Millis,
) -> DeliveryPermission {
    let rule = SourceRule::new(view, rule, role.filter(|role| !role.is_empty()).map(str::to_owned));
    permission_of(rule.authorize_target(view, target, None, now))
}

/// Returns the service that invokes the targets of this rule, pipe or group of schedules.
#[must_use]
pub fn service_of(source: &Arn) -> &'static str {
    match source.service() {
        "scheduler" => SCHEDULER_SERVICE,
        "pipes" => PIPES_SERVICE,
        _ => EVENTS_SERVICE,
    }
}

/// ARN of the rule or pipe that a target belongs to, or of the group whose schedules use it.
#[must_use]
pub fn rule_arn(view: &View, lane: &Lane) -> Option<Arn> {
    let (rule, bus) = (view.rule(lane.rule)?, view.bus_by_uid(lane.bus)?);
    let account = bus.account;
    if let Some(pipe) = view.pipe_of(lane) {
        return view.pipe_arn(pipe);
    }
    if lane.is_of_schedules() {
        return view.schedule_group_arn(account, view.schedule_group_of(lane)?);
    }
    Some(Arn::rule(&view.cluster.as_ref()?.scope.of_account(account), &bus.name, &rule.name))
}

/// Returns the role used to invoke the lane's target.
#[must_use]
pub fn role_of<'a>(view: &'a View, lane: &'a Lane) -> Option<&'a Arn> {
    effective_role(&lane.target, view.rule(lane.rule).and_then(|rule| rule.settings.role.as_ref()))
}

/// Returns the target's own role, or else that of its rule, unless another account put the target.
#[must_use]
pub fn effective_role<'a>(target: &'a Target, of_rule: Option<&'a Arn>) -> Option<&'a Arn> {
    target.role.as_ref().or(of_rule.filter(|role| target.put_by.is_none_or(|account| role.account() == Some(account))))
}

/// The rule on whose behalf a target is invoked.
#[derive(Clone)]
struct SourceRule {
    arn: String,
    /// The account of its bus.
    bus_account: AccountId,
    /// The account for which the target acts.
    account: AccountId,
    /// The account's position in the organization.
    place: Option<OrgPosition>,
    role: Option<String>,
    service: &'static str,
}

/// A denial, and whether it applies to every event.
struct TargetDenial {
    refused: AuthzDenial,
    of_every_event: bool,
}

impl TargetDenial {
    fn of_every_event(why: String) -> Self {
        Self { refused: AuthzDenial { public_reason: why.clone(), why }, of_every_event: true }
    }
}

impl SourceRule {
    fn of(view: &View, lane: &Lane) -> Result<Self, TargetDenial> {
        let gone = || TargetDenial::of_every_event("the rule no longer exists".to_owned());
        let arn = rule_arn(view, lane).ok_or_else(gone)?;
        Ok(Self::new(view, (&arn, Some(acting_account(view, lane))), role_of(view, lane).map(Arn::to_string)))
    }

    fn new(view: &View, (arn, acting): (&Arn, Option<AccountId>), role: Option<String>) -> Self {
        let bus_account = arn.account().unwrap_or_default();
        let account = acting.filter(|_| view.has(Feature::DenyEverywhere)).unwrap_or(bus_account);
        let place = org_position(&view.iam, account);
        // The service then acts as itself.
        let role = role.filter(|role| !view.is_made_up_role(role));
        Self { arn: arn.to_string(), bus_account, account, place, role, service: service_of(arn) }
    }

    /// Returns the `aws:Source…` condition keys, with which policies can allow one rule, account or organization.
    fn source(&self) -> Vec<ContextPair<'_>> {
        let text = |text| Values::One(Value::Text(text));
        let mut keys = Vec::with_capacity(7);
        keys.push(("aws:SourceArn", text(self.arn.as_str())));
        keys.push(("aws:SourceAccount", Values::One(Value::Account(self.account))));
        if let Some(place) = &self.place {
            keys.push(("aws:SourceOrgID", text(place.organization.as_str())));
            keys.push(("aws:SourceOrgPaths", text(place.path.as_str())));
        }
        keys
    }

    /// Returns the principal that invokes the rule's targets.
    fn principal(&self, view: &View, now: Millis) -> Result<Caller, TargetDenial> {
        is_open(&view.iam, self.bus_account)?;
        is_open(&view.iam, self.account)?;
        let Some(role) = &self.role else { return Ok(Caller::events()) };
        // Do not reveal whether another account's role exists.
        if Arn::parse("RoleArn", role).ok().and_then(|arn| arn.account()) != Some(self.account) {
            return Err(TargetDenial::of_every_event(format!("the role `{role}` is not in the rule's account")));
        }
        Caller::for_delivery(view, (self.service, role), &self.source(), now)
            .or_else(|refused| self.assume_for_bus_account(view, role, now).ok_or(refused))
            .map_err(|refused| TargetDenial { refused, of_every_event: true })
    }

    fn authorize_target(
        &self,
        view: &View,
        (action, target, route): TargetAction<'_>,
        about: Option<&EventAttributes>,
        now: Millis,
    ) -> Result<(), TargetDenial> {
        if self.is_guest() {
            check_guest_target(target, route).map_err(TargetDenial::of_every_event)?;
        }
        let caller = self.principal(view, now)?;
        let no_target = || TargetDenial::of_every_event(format!("`{target}` is not a valid target ARN"));
        let owner = target.scope().ok_or_else(no_target)?.account();
        let mut keys = self.source();
        if action == PUT_EVENTS {
            keys.push(("events:eventBusInvocation", Values::One(Value::Bool(self.service == EVENTS_SERVICE))));
            keys.extend(of_event(about));
        }
        let arn = target.canonical().to_string();
        let question = AuthzRequest {
            action,
            arn: &arn,
            owner,
            on: ResourceRef::Nothing,
            tags: &[],
            keys: &keys,
            from: None,
            now,
        };
        if route != Route::Local {
            return self.authorize_outside(view, &caller, &question, (target, route));
        }
        is_open(&view.iam, owner).map_err(|mut no| {
            // Do not reveal that another account is closed.
            if owner != self.account {
                no.refused.public_reason = format!("`{target}`: {NOT_ADMITTED}");
            }
            no
        })?;
        // Queues and buses have policies of their own.
        let here = view.account_here(target).is_some();
        let (queue, bus) = (target.queue_name().ok().flatten(), target.bus_name().ok().flatten());
        let on = match (&queue, &bus, target.resource_of("events", "connection")) {
            (Some(name), ..) if here => ResourceRef::Queue(name.as_str()),
            (_, Some(name), _) if here => ResourceRef::Bus(name.as_str()),
            (.., Some(name)) if here => ResourceRef::Connection(name),
            // Conditions can test the tags of a log group or destination.
            _ => bascule_view::log_groups::of_arn(view, target)
                .or_else(|| connections::destination(view, target).filter(|_| view.has(Feature::DenyEverywhere)))
                .map_or(ResourceRef::Nothing, |it| ResourceRef::Resource { kind: &it.kind, name: &it.name }),
        };
        let question = AuthzRequest { on, ..question };
        if self.is_guest() {
            self.authorize_guest(view, &caller, &question)?;
            return self.check_key(view, &caller, &question);
        }
        self.check_log_policies(view, &question, target)?;
        with_request(view, &caller, &question, |request, layers| match decide(request, layers) {
            Decision::Allowed(_) => self.check_log_stream(view, &question, request, layers),
            Decision::Denied(denial) if self.role.is_none() && owner == self.account && is_implicit_only(&denial) => {
                self.check_log_stream(view, &question, request, layers)
            }
            Decision::Denied(denial) => Err(self.to_denial(&question, request, layers, &denial)),
        })?;
        self.check_key(view, &caller, &question)?;
        self.authorize_connection(view, &caller, &question, (target, route))
    }

    /// Fails if the role is denied the key of the queue or log group. Choosing a key, or changing its policy, advances
    /// the epoch of the target's account, so [`AuthzInputs`] covers this.
    fn check_key(&self, view: &View, caller: &Caller, write: &AuthzRequest<'_>) -> Result<(), TargetDenial> {
        let Some(key) = key_use::key_to_encrypt(view, caller, write) else { return Ok(()) };
        key_use::ask(view, write, (key_use::ENCRYPT, key), |encrypt| self.check_not_denied(view, caller, encrypt))
    }

    fn to_denial(
        &self,
        question: &AuthzRequest<'_>,
        request: &Request<'_>,
        layers: &Layers<'_>,
        denial: &Denial<'_>,
    ) -> TargetDenial {
        // Within the rule's own account, the full reason is shown.
        let AuthzDenial { public_reason, why } =
            refused(denial, layers, question.owner == self.account || admits(request, layers));
        let who = match &self.role {
            Some(role) => format!("the role `{role}`"),
            None => format!("`{EVENTS_SERVICE}`"),
        };
        let about = format!("{who} may not {} on `{}`", question.action, question.arn);
        let refused =
            AuthzDenial { public_reason: format!("{about}: {public_reason}"), why: format!("{about}: {why}") };
        TargetDenial { refused, of_every_event: applies_to_all_events(denial, || explain(request, layers).statements) }
    }
}

/// Whether the only reason for the denial is that no resource policy allows the request.
const fn is_implicit_only(denial: &Denial<'_>) -> bool {
    matches!(denial, Denial::Implicit { layer: Layer::Resource, level: None })
}

/// Whether a denial made without an event would apply to every event.
pub(super) fn applies_to_all_events<'a>(
    denial: &Denial<'_>,
    statements: impl FnOnce() -> Vec<EvaluatedStatement<'a>>,
) -> bool {
    match *denial {
        Denial::Explicit(_) | Denial::Unusable { .. } => true,
        Denial::Indeterminate(_) => false,
        Denial::Implicit { layer, level } => {
            let might =
                |one: &EvaluatedStatement<'_>| one.source.layer == layer && one.level == level && might_allow(one);
            !statements().iter().any(might)
        }
    }
}

fn might_allow(one: &EvaluatedStatement<'_>) -> bool {
    let statement = one.source.policy.statements().get(one.source.statement);
    let allows = statement.is_some_and(|statement| statement.effect() == Effect::Allow);
    allows
        && match &one.outcome {
            StatementResult::Indeterminate => true,
            StatementResult::Conditions(unmet) => unmet.iter().all(|unmet| unmet.why == UnmetReason::Indeterminate),
            StatementResult::Applies
            | StatementResult::DeletedPrincipal
            | StatementResult::OtherPrincipals
            | StatementResult::OtherResources => false,
        }
}

/// Returns the event's condition keys. Without an event each key is listed twice, so that conditions on it cannot be
/// evaluated and never allow too much.
pub(super) fn of_event(about: Option<&EventAttributes>) -> Vec<ContextPair<'_>> {
    let (source, detail_type, times) =
        about.map_or(("", "", 2), |about| (about.source.as_str(), about.detail_type.as_str(), 1));
    let text = |text| Values::One(Value::Text(text));
    [("events:source", text(source)), ("events:detail-type", text(detail_type))].repeat(times)
}

fn is_open(iam: &IamIndex, account: AccountId) -> Result<(), TargetDenial> {
    match iam.account(account) {
        Some(of) if of.closed => Err(TargetDenial::of_every_event(format!("the account `{account}` is closed"))),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;

impl From<&Entry> for EventAttributes {
    fn from(entry: &Entry) -> Self {
        Self { source: entry.source.clone(), detail_type: entry.detail_type.clone() }
    }
}
