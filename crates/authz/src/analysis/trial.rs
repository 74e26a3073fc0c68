//! Decides recorded calls again, with the saved policies and with a draft in the place of one of them.
//!
//! Of a call between accounts, only this account's side is decided. Otherwise a draft's conditions could probe the
//! other account's tags and policies.

use std::net::IpAddr;
use std::sync::Arc;

use bascule_model::arn::Arn;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_policy::partial::{Difference, PartialDecision, decide_partial};
use bascule_policy::request::{Value, Values};
use bascule_policy::{Layers, Policy, analysis};
use bascule_view::builtin_policies;
use bascule_view::stored_fields::compile_policy;

use super::{AccountAnalysis, resource_ref};
use crate::target_authz::{PUT_EVENTS, USE_CONNECTION};
use crate::{
    AuthzRequest, CREATOR, Caller, CallerKind, OrgPosition, Requirement, ResourceRef, cross_account, is_trust_action,
    key_use, with_request,
};

const BUS_INVOCATION: &str = "events:eventBusInvocation";
const NEEDS_OTHERS: &str = "without this permission, the call may need others that its audit record does not list";
/// These actions set no tags.
const DATA_ACTIONS: [&str; 5] =
    [PUT_EVENTS, "sqs:SendMessage", "sqs:ReceiveMessage", "sqs:DeleteMessage", "sqs:ChangeMessageVisibility"];

/// Where a draft goes. It replaces the policy that has its name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Place {
    /// Among the inline policies of the user or role with this ARN.
    Inline(String),
    /// Wherever the managed policy is attached or is a boundary.
    Managed,
    /// On the resource with this ARN. For a role, that is its trust policy.
    Resource(String),
}

/// What an audit record says about a call.
#[derive(Debug, Clone, Copy)]
pub struct RecordedCall<'a> {
    /// The ARN of the user or role.
    pub principal: &'a str,
    /// Whether a user or a role session of this cluster made the call.
    pub is_local: bool,
    /// The caller's unique id.
    pub id: &'a str,
    /// The session's ARN and start, if the principal is a role.
    pub session: Option<(&'a str, Millis)>,
    /// The session's source identity; empty for none.
    pub source_identity: &'a str,
    /// Whether the call put events itself.
    pub is_put: bool,
    /// The caller's address.
    pub from: Option<IpAddr>,
    /// When it was made.
    pub time: Millis,
}

/// One permission that a recorded call needed.
#[derive(Debug, Clone, Copy)]
pub struct RecordedPermission<'a> {
    /// The action.
    pub action: &'a str,
    /// The resource's ARN, or `*`.
    pub resource: &'a str,
    /// The resource's account.
    pub owner: AccountId,
    /// Whether it was granted.
    pub was_allowed: bool,
    /// What the call asked of it. `None` if its answer decided which other permissions the call needed.
    pub requirement: Option<Requirement>,
}

/// What a draft changes about one permission, from least to most important. Texts are reasons.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// The policy takes no part in the decision.
    Unrelated,
    /// The decision stays the same.
    Unchanged,
    /// The record lacks what the decision depends on.
    Undecided(String),
    /// It would be granted, and is not now.
    Allowed(String),
    /// It would be denied, and is not now.
    Denied(String),
}

/// A draft in its place.
pub struct PolicyTrial {
    account: AccountAnalysis,
    place: Place,
    draft: Arc<Policy>,
    difference: Difference,
}

impl PolicyTrial {
    /// `saved` is the text of the policy that the draft replaces; empty if the draft is added.
    #[must_use]
    pub fn new(account: AccountAnalysis, place: Place, saved: &str, draft: Policy) -> Self {
        let saved = (!saved.is_empty()).then(|| compile_policy(draft.kind(), draft.name(), saved));
        Self { account, place, difference: Difference::of(saved.as_deref(), &draft), draft: Arc::new(draft) }
    }

    /// Compares the decision of today's policies with that of the draft.
    #[must_use]
    pub fn change(&self, call: &RecordedCall<'_>, permission: &RecordedPermission<'_>) -> Change {
        let put = [(BUS_INVOCATION, Values::One(Value::Bool(false)))];
        let question = AuthzRequest {
            action: permission.action,
            arn: permission.resource,
            owner: permission.owner,
            on: self.lookup(permission),
            tags: &[],
            keys: if call.is_put { put.as_slice() } else { &[] },
            from: call.from,
            now: call.time,
        };
        let is_in_place = match &self.place {
            Place::Inline(principal) => principal == call.principal,
            Place::Resource(arn) => governs(arn, &question),
            Place::Managed => true,
        };
        if !is_in_place {
            return Change::Unrelated;
        }
        let is_draft = |policy: &Arc<Policy>| policy.name() == self.draft.name();
        let is_managed = self.place == Place::Managed;
        match self.recorded_caller(call) {
            Ok(caller) if is_managed && !caller.identity.iter().chain(&caller.boundary).any(is_draft) => {
                Change::Unrelated
            }
            Ok(caller) => match (self.compare(&caller, &question, call, permission), permission.requirement) {
                (Change::Denied(_), None) => Change::Undecided(NEEDS_OTHERS.to_owned()),
                (Change::Denied(_), Some(Requirement::NoCallerDeny)) if matches!(self.place, Place::Resource(_)) => {
                    Change::Undecided("the Deny counts here only if it does not also deny strangers".to_owned())
                }
                (change, _) => change,
            },
            Err(_) if is_managed => Change::Unrelated,
            Err(why) => Change::Undecided(why.to_owned()),
        }
    }

    /// Decides a check of which the record has only the action, or not even that.
    #[must_use]
    pub fn change_of_unrecorded(&self, action: Option<&str>) -> Change {
        let checks = action.map_or_else(|| "further checks".to_owned(), |action| format!("checks of {action}"));
        match self.difference.adds_deny(action) {
            true => {
                Change::Undecided(format!("the new Deny may apply to {checks} that the audit record does not list"))
            }
            false => Change::Unchanged,
        }
    }

    /// Finds only resources of this account and region. `rule/BUS/*` names no rule, so the bus's policy does not apply.
    fn lookup<'a>(&self, permission: &RecordedPermission<'a>) -> ResourceRef<'a> {
        let (scope, arn) = (&self.account.scope, permission.resource);
        let is_here = arn.split(':').nth(3).is_some_and(|region| region.is_empty() || region == scope.region());
        let is_own = is_here && permission.owner == scope.account() && !arn.ends_with("/*");
        if is_own { resource_ref(arn) } else { ResourceRef::Nothing }
    }

    fn recorded_caller(&self, call: &RecordedCall<'_>) -> Result<Caller, &'static str> {
        const GONE: &str = "the caller no longer exists";
        let (iam, arn) = (&self.account.view.iam, call.principal);
        let account = Arn::parse("Arn", arn).ok().and_then(|arn| arn.account()).filter(|_| call.is_local);
        let account = account.ok_or("only calls of this cluster's users and role sessions can be decided again")?;
        let name = call.session.map_or(arn, |(session, _)| session).rsplit('/').next().unwrap_or_default();
        let mut caller = match call.session {
            _ if account != self.account.scope.account() => self.outsider(call, account, name),
            Some((_, issued)) => {
                iam.role_of(arn).and_then(|role| Caller::of_role(iam, role, name, issued).ok()).ok_or(GONE)?
            }
            None => {
                let user = iam.user(account, name).filter(|user| user.arn == arn);
                user.and_then(|user| Caller::of_user(iam, user).ok()).ok_or(GONE)?
            }
        };
        // Its name may belong to another user or role by now.
        if caller.id != call.id {
            return Err(GONE);
        }
        if !call.source_identity.is_empty() {
            caller.keys.push(("aws:SourceIdentity", call.source_identity.to_owned()));
        }
        Ok(caller)
    }

    /// A caller of another account as the record shows it, whose own policies allow everything.
    fn outsider(&self, call: &RecordedCall<'_>, account: AccountId, name: &str) -> Caller {
        let arn = call.principal.to_owned();
        let who = match call.session {
            Some((session, issued)) => CallerKind::Session { role_arn: arn, session_arn: session.to_owned(), issued },
            None => CallerKind::User { arn, name: name.to_owned() },
        };
        let organization = self.account.view.iam.organization();
        Caller {
            who,
            account: Some(account),
            place: organization.map(|all| OrgPosition { organization: all.id.clone(), path: String::new() }),
            id: call.id.to_owned(),
            identity: builtin_policies::administrator().into(),
            ..Caller::events()
        }
    }

    fn compare(
        &self,
        caller: &Caller,
        question: &AuthzRequest<'_>,
        call: &RecordedCall<'_>,
        permission: &RecordedPermission<'_>,
    ) -> Change {
        let (view, own) = (&*self.account.view, self.account.scope.account());
        let (is_outsider, is_elsewhere) = (caller.account != Some(own), question.owner != own);
        let role = view.iam.role_of(call.principal).filter(|_| !is_outsider);
        let has_session_tags = role.is_some_and(|role| analysis::mentions_action(&role.trust, "sts:TagSession"));
        let is_unknown = |key: &str| {
            let is = |name: &str| key.get(..name.len()).is_some_and(|start| start.eq_ignore_ascii_case(name));
            match key {
                _ if is("aws:PrincipalTag/") => is_outsider || has_session_tags,
                _ if is("aws:PrincipalOrgPaths") => is_outsider,
                _ if ["aws:ResourceTag/", "iam:ResourceTag/", "aws:ResourceOrgID", "aws:ResourceOrgPaths", CREATOR]
                    .into_iter()
                    .any(is) =>
                {
                    is_elsewhere
                }
                _ if is(BUS_INVOCATION) && call.is_put => false,
                _ if is("aws:ViaAWSService") => question.action.starts_with("kms:"),
                _ => may_come_from_request(key, question.action),
            }
        };
        let open = [cross_account::open_policy()];
        with_request(view, caller, question, |request, layers| {
            let mut saved = if is_elsewhere { Layers { rcps: &[], resource: &open, ..*layers } } else { *layers };
            // If everything is allowed, only a `Deny` can refuse.
            let needs_allow = permission.requirement.is_none_or(|it| it == Requirement::Allow);
            let identity = [&*caller.identity, caller.boundary.as_slice(), &builtin_policies::administrator()].concat();
            let resource = [saved.resource, &open].concat();
            if !needs_allow {
                saved = Layers { identity: &identity, resource: &resource, ..Layers::default() };
            }
            if !self.difference.may_affect(request, &saved, &is_unknown) {
                return Change::Unchanged;
            }
            let is_allowed = match decide_partial(request, &saved, &is_unknown) {
                PartialDecision::Allowed(_) => true,
                PartialDecision::Denied(_) => false,
                PartialDecision::Depends(_) => permission.was_allowed,
            };
            match self.with_draft(&saved, if needs_allow { &[] } else { &open }, |layers| {
                decide_partial(request, layers, &is_unknown)
            }) {
                // The other account may have been the one that refused it.
                PartialDecision::Denied(_) if is_elsewhere && !permission.was_allowed => Change::Unchanged,
                PartialDecision::Denied(reason) if is_allowed => Change::Denied(reason),
                PartialDecision::Allowed(_) if !is_allowed && (is_outsider || is_elsewhere) => {
                    Change::Allowed("this account would allow it; the other account must allow it too".to_owned())
                }
                PartialDecision::Allowed(reason) if !is_allowed => {
                    let unless = if call.session.is_some() { ", unless a session policy denies it" } else { "" };
                    let later =
                        if permission.was_allowed { "" } else { "; the checks after the refused one are not known" };
                    Change::Allowed(format!("{reason}{unless}{later}"))
                }
                PartialDecision::Allowed(_) | PartialDecision::Denied(_) => Change::Unchanged,
                PartialDecision::Depends(keys) => {
                    let keys = Vec::from_iter(keys).join("`, `");
                    Change::Undecided(format!("it depends on `{keys}`, which the audit record does not have"))
                }
            }
        })
    }

    /// `kept` are the resource policies that a resource's draft does not replace.
    fn with_draft<T>(&self, saved: &Layers<'_>, kept: &[Arc<Policy>], then: impl FnOnce(&Layers<'_>) -> T) -> T {
        let draft = &self.draft;
        if matches!(self.place, Place::Resource(_)) {
            return then(&Layers { resource: &[std::slice::from_ref(draft), kept].concat(), ..*saved });
        }
        let mut identity = saved.identity.to_vec();
        identity.retain(|policy| policy.name() != draft.name());
        if self.place != Place::Managed || identity.len() < saved.identity.len() {
            identity.push(Arc::clone(draft));
        }
        let boundary = saved.boundary.map(|policy| if policy.name() == draft.name() { &**draft } else { policy });
        then(&Layers { identity: &identity, boundary, ..*saved })
    }
}

/// Whether the policy of the resource with this ARN takes part in a decision.
fn governs(arn: &str, question: &AuthzRequest<'_>) -> bool {
    match (resource_ref(arn), question.on) {
        (_, ResourceRef::Nothing) => false,
        (ResourceRef::Bus(own), ResourceRef::Rule { bus, .. }) => own == bus,
        (ResourceRef::Role(_), _) => arn == question.arn && is_trust_action(question.action),
        _ => arn == question.arn,
    }
}

/// Whether a request for this action can supply a value for the key. Audit records have none of these values.
fn may_come_from_request(key: &str, action: &str) -> bool {
    let key = key.to_ascii_lowercase();
    let (service, name) = action.split_once(':').unwrap_or_default();
    let is_read = ["Describe", "Get", "List"].iter().any(|verb| name.starts_with(verb));
    match key.split_once(':').unwrap_or_default() {
        ("aws", name) => {
            (name == "tagkeys" || name.starts_with("requesttag/")) && !is_read && !DATA_ACTIONS.contains(&action)
        }
        // These two are checked with the keys of another service's action.
        _ if [USE_CONNECTION, key_use::DECRYPT].contains(&action) => true,
        // A read of stored payloads passes its keys on to the check of their schedule.
        ("bascule", _) if action == "scheduler:GetSchedule" => true,
        ("events", _) => service == "events" && !is_read,
        (of_key, _) => of_key == service,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trial_treats_only_keys_that_a_request_can_supply_as_unknown() {
        for (key, action, expected) in [
            ("events:source", "events:PutEvents", true),
            ("EVENTS:Detail-Type", "events:PutRule", true),
            ("events:source", "events:DescribeRule", false),
            ("events:source", "sqs:SendMessage", false),
            ("events:TargetArn", "bascule:UseConnection", true),
            ("aws:RequestTag/team", "sqs:CreateQueue", true),
            ("aws:TagKeys", "events:PutEvents", false),
            ("aws:SourceIp", "events:PutRule", false),
            ("sts:ExternalId", "sts:AssumeRole", true),
            ("bascule:OmitEvent", "bascule:ListDeadLetters", true),
        ] {
            assert_eq!(may_come_from_request(key, action), expected, "{key} {action}");
        }
    }
}
