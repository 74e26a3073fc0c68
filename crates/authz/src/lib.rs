//! Makes all authorization decisions, as a pure function of a view.
//!
//! In: a view; a certificate identity, session or role; an action, a resource and the request context.
//! Out: success, or the reason for the denial: in full for the log, and redacted for the caller.
//! Never: granting access despite an unreadable policy, or revealing another account's policies.
//!
//! Ingress uses it for API callers, and delivery for the roles of targets.

pub mod analysis;
mod audit_bus;
pub mod cache;
mod caller;
mod caller_deny;
pub mod cross_account;
pub mod entrance;
mod key_use;
mod limits;
mod log_group_use;
pub mod payload_read;
pub mod permit;
pub mod plain_text;
pub mod regional;
mod requirement;
mod resolved_resource;
mod stored_keys;
pub mod target_authz;
pub mod text_permit;
pub mod web_identity;

use std::net::IpAddr;
use std::sync::Arc;

use bascule_model::name::AccountId;
use bascule_model::policy::PolicyKind;
use bascule_model::time::Millis;
use bascule_policy::decide::Consent;
use bascule_policy::decision::{Decision, Denial};
use bascule_policy::explain::{Explanation, explain};
use bascule_policy::request::{ContextPair, OrgMembership, Principal, Resource, Tag, Value, Values};
use bascule_policy::{Layers, Policy, Request, decide};
use bascule_statemachine::codec::control::{AccountEpoch, Epochs};
use bascule_view::iam_index::IamIndex;
use bascule_view::{View, builtin_policies};

use crate::resolved_resource::ResolvedResource;

use caller::{CallerKind, OrgPosition};

pub use caller::{Caller, Session, UnknownPrincipal};
pub use requirement::Requirement;
pub use stored_keys::via_service;

/// The service principal that invokes targets.
pub const EVENTS_SERVICE: &str = "events.amazonaws.com";
/// The action for assuming a role.
pub const ASSUME_ROLE: &str = "sts:AssumeRole";
/// The generic reason shown to a cross-account caller when the resource's account does not allow the request.
const NOT_ADMITTED: &str = "no resource policy allows it";
/// The condition key for the account that created a rule.
pub const CREATOR: &str = "events:creatorAccount";
/// Name of the sessions in which targets are invoked.
const DELIVERY_SESSION: &str = "bascule-delivery";

/// One action on one resource to authorize, with its context.
#[derive(Debug, Clone, Copy)]
pub struct AuthzRequest<'a> {
    /// For example `events:PutRule`.
    pub action: &'a str,
    /// The resource's ARN as derived from the request, or `*` if there is no specific resource.
    pub arn: &'a str,
    /// The account that owns the resource.
    pub owner: AccountId,
    /// How to find the resource in the view.
    pub on: ResourceRef<'a>,
    /// Tags that would be set.
    pub tags: &'a [Tag<'a>],
    /// Condition keys supplied by the request.
    pub keys: &'a [ContextPair<'a>],
    /// The source IP address, if known.
    pub from: Option<IpAddr>,
    /// The current time.
    pub now: Millis,
}

/// How to find a resource in the view, to read its tags and policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResourceRef<'a> {
    /// The resource is not in this cluster, or has neither tags nor a policy.
    Nothing,
    /// A bus of the owner.
    Bus(&'a str),
    /// A rule on a bus of the owner.
    Rule {
        /// The bus.
        bus: &'a str,
        /// The rule.
        rule: &'a str,
    },
    /// A queue of the owner.
    Queue(&'a str),
    /// A connection of the owner.
    Connection(&'a str),
    /// A managed policy, by ARN.
    Policy(&'a str),
    /// A generic resource, such as an API destination.
    Resource {
        /// Its kind, as in its ARN.
        kind: &'a str,
        /// Its name.
        name: &'a str,
    },
    /// A role, by name without its path.
    Role(&'a str),
    /// A user of the owner, by name.
    User(&'a str),
}

/// The reason for a denial.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthzDenial {
    /// The reason shown to the caller. For another account's policies it reveals at most the policy type.
    pub public_reason: String,
    /// The full reason, for the log.
    pub why: String,
}

/// Authorizes one request.
///
/// # Errors
/// Fails with [`AuthzDenial`] if the request is denied.
pub fn authorize(view: &View, caller: &Caller, question: &AuthzRequest<'_>) -> Result<(), AuthzDenial> {
    authorize_observed(view, caller, question, |_, _| {})
}

/// Receives each permission that is checked.
pub type Observer = fn(&AuthzRequest<'_>, Observed<'_>);

/// How the check of a permission ended.
#[derive(Debug, Clone, Copy)]
pub enum Observed<'a> {
    /// The policies granted or denied it.
    Decided(&'a Decision<'a>),
    /// It was denied, but not by a policy.
    Refused,
    /// It met this requirement, which asks for no `Allow`.
    NotDenied(Requirement),
}

/// Like [`authorize`], and reports each decision for the audit log.
///
/// # Errors
/// Fails with [`AuthzDenial`] if the request is denied.
pub fn authorize_observed(
    view: &View,
    caller: &Caller,
    question: &AuthzRequest<'_>,
    observe: Observer,
) -> Result<(), AuthzDenial> {
    require(view, caller, question, Requirement::Allow, observe)
}

/// Checks one permission, and those that come with it. Every decision goes through here.
///
/// # Errors
/// Fails with [`AuthzDenial`] if the policies do not meet the requirement.
pub fn require(
    view: &View,
    caller: &Caller,
    question: &AuthzRequest<'_>,
    requirement: Requirement,
    observe: Observer,
) -> Result<(), AuthzDenial> {
    if !requirement.applies(view) {
        return Ok(());
    }
    if requirement == Requirement::NoCallerDeny {
        caller_deny::check(view, caller, question, observe)?;
        observe(question, Observed::NotDenied(requirement));
        return Ok(());
    }
    decide_one(view, caller, question, requirement, observe)?;
    if let Some(origin) = payload_read::origin_of(view, question) {
        payload_read::check(view, caller, question, (origin, None), observe)?;
    }
    log_group_use::check(view, caller, question, observe)?;
    audit_bus::check(view, caller, question, requirement.for_content(), observe)?;
    key_use::check(view, caller, question, requirement.for_content(), observe)
}

/// Checks one permission without those that come with it.
fn decide_one(
    view: &View,
    caller: &Caller,
    question: &AuthzRequest<'_>,
    requirement: Requirement,
    observe: Observer,
) -> Result<(), AuthzDenial> {
    let needs_allow = requirement.needs_allow(view);
    if needs_allow && view.iam.account(question.owner).is_some_and(|owner| owner.closed) {
        observe(question, Observed::Refused);
        let why = UnknownPrincipal::Closed(question.owner).to_string();
        return Err(AuthzDenial { public_reason: NOT_ADMITTED.to_owned(), why });
    }
    with_request(view, caller, question, |request, layers| {
        let decision = decide(request, layers);
        if !needs_allow && matches!(decision, Decision::Allowed(_) | Decision::Denied(Denial::Implicit { .. })) {
            observe(question, Observed::NotDenied(Requirement::NoDeny));
            return Ok(());
        }
        observe(question, Observed::Decided(&decision));
        match decision {
            Decision::Allowed(_) => Ok(()),
            Decision::Denied(denial) => {
                Err(refused(&denial, layers, !is_foreign(caller, question) || admits(request, layers)))
            }
        }
    })
}

/// Whether the request would be allowed if its resource had this policy.
#[must_use]
pub fn would_allow(view: &View, caller: &Caller, question: &AuthzRequest<'_>, policy: Policy) -> bool {
    let resource = [Arc::new(policy)];
    with_request(view, caller, question, |request, layers| {
        decide(request, &Layers { resource: &resource, ..*layers }).is_allowed()
    })
}

/// Like [`authorize`], but also explains each evaluated statement. `tell` converts the explanation into the result.
///
/// Another account's policies are hidden, and the reason is redacted as for a real caller.
pub fn explain_decision<T>(
    view: &View,
    caller: &Caller,
    question: &AuthzRequest<'_>,
    tell: impl FnOnce(&Explanation<'_>, Result<String, AuthzDenial>) -> T,
) -> T {
    let decided = authorize(view, caller, question);
    with_request(view, caller, question, |request, layers| {
        let mut explanation = explain(request, layers);
        let foreign = is_foreign(caller, question);
        if foreign {
            explanation.statements.retain(|considered| !considered.source.layer.is_of_resource());
        }
        let shown = if foreign { "allowed by both accounts".to_owned() } else { explanation.decision.to_string() };
        tell(&explanation, decided.map(|()| shown))
    })
}

/// Returns the epochs of all state that decisions about these accounts depend on.
#[must_use]
pub fn epochs(iam: &IamIndex, accounts: impl IntoIterator<Item = AccountId>) -> Epochs {
    let mut accounts: Vec<AccountId> = accounts.into_iter().collect();
    accounts.sort_unstable();
    accounts.dedup();
    let of = |account: AccountId| AccountEpoch { account: account.number(), epoch: iam.epoch(account) };
    Epochs {
        accounts: accounts.into_iter().map(of).collect(),
        organization: iam.organization_epoch(),
        ..Epochs::default()
    }
}

fn with_request<T>(
    view: &View,
    caller: &Caller,
    question: &AuthzRequest<'_>,
    then: impl FnOnce(&Request<'_>, &Layers<'_>) -> T,
) -> T {
    let found = ResolvedResource::of(question, view);
    let iam = &view.iam;
    let owner_place = org_position(iam, question.owner);
    let (own_tags, resource_tags) = (borrowed(&caller.tags), found.tags());
    let stored = stored_keys::StoredKeys::of(view, question, &found);
    let creator = found.creator(question, caller);
    // The request's creator key applies only to a new rule, so a known creator overrides it.
    let is_said = |name: &str| creator.is_some() && name.eq_ignore_ascii_case(CREATOR);
    let mut context: Vec<ContextPair<'_>> = question.keys.iter().filter(|(name, _)| !is_said(name)).copied().collect();
    context.extend(creator);
    stored.add_to(&mut context, question.action);
    context.push(("aws:SecureTransport", Values::One(Value::Bool(true))));
    let region = view.cluster.as_ref().map(|cluster| ("aws:RequestedRegion", Value::Text(cluster.scope.region())));
    let is_given = |name: &str| question.keys.iter().any(|(given, _)| given.eq_ignore_ascii_case(name));
    // A service acts with its caller's credentials only to use a key.
    let always = region.into_iter().chain([("aws:ViaAWSService", Value::Bool(is_given("kms:ViaService")))]);
    // A simulation may override these keys.
    context.extend(always.filter(|(name, _)| !is_given(name)).map(|(name, value)| (name, Values::One(value))));
    context.extend(question.from.map(|from| ("aws:SourceIp", Values::One(Value::Address(from)))));
    context.extend(caller.keys.iter().map(|(key, value)| (*key, Values::One(Value::Text(value)))));
    // A missing role behaves like one that trusts no principal.
    let taken = is_trust_action(question.action);
    let resource = if matches!(found, ResolvedResource::Role(_)) && !taken { Vec::new() } else { found.policies() };
    let rcps = iam.levels(question.owner, PolicyKind::ResourceControl).unwrap_or_default();
    let layers = Layers {
        scps: &caller.scps,
        rcps: &rcps,
        resource: &resource,
        consent: if taken { Consent::Explicit } else { Consent::Either },
        identity: &caller.identity,
        boundary: caller.boundary.as_deref(),
        session: caller.session.as_deref(),
    };
    let request = Request {
        principal: Principal {
            kind: caller.kind(),
            account: caller.account,
            org: caller.place.as_ref().map(OrgPosition::membership),
            tags: &own_tags,
            id: &caller.id,
        },
        action: question.action,
        resource: Resource {
            arn: found.arn().unwrap_or(question.arn),
            account: question.owner,
            org: owner_place.as_ref().map(OrgPosition::membership),
            tags: &resource_tags,
        },
        now: question.now,
        tags: question.tags,
        context: &context,
        naming: stored_keys::naming(view),
    };
    then(&request, &layers)
}

/// Hides the reason unless the resource's account allows the caller. Otherwise it could leak that account's policies,
/// tags or organization path.
fn refused(denial: &Denial<'_>, layers: &Layers<'_>, admitted: bool) -> AuthzDenial {
    let mut why = denial.to_string();
    let mut statements = layers.resource.iter().flat_map(|policy| policy.statements());
    if matches!(denial, Denial::Implicit { level: None, .. }) && statements.any(|it| it.names_deleted_principal()) {
        why.push_str("; the resource's policy names a deleted user or role, which admits no new one of that name");
    }
    AuthzDenial { public_reason: if admitted { why.clone() } else { NOT_ADMITTED.to_owned() }, why }
}

fn is_foreign(caller: &Caller, question: &AuthzRequest<'_>) -> bool {
    caller.account != Some(question.owner)
}

/// Whether the resource's account allows the request, assuming that the caller's account does.
fn admits(request: &Request<'_>, layers: &Layers<'_>) -> bool {
    let everything = builtin_policies::administrator();
    let only = Layers { rcps: layers.rcps, resource: layers.resource, identity: &everything, ..Layers::default() };
    decide(request, &only).is_allowed()
}

/// Whether the ARN names this principal without its path, as most IAM requests do. Assuming a role requires the full
/// ARN.
fn is_by_name(question: &AuthzRequest<'_>, kind: &str, name: &str) -> bool {
    let resource = question.arn.splitn(6, ':').nth(5).unwrap_or_default();
    !is_trust_action(question.action) && resource.split_once('/') == Some((kind, name))
}

/// Whether trust policies govern this action.
fn is_trust_action(action: &str) -> bool {
    let actions = [ASSUME_ROLE, web_identity::ACTION, "sts:TagSession", "sts:SetSourceIdentity"];
    actions.iter().any(|of| of.eq_ignore_ascii_case(action))
}

fn org_position(iam: &IamIndex, account: AccountId) -> Option<OrgPosition> {
    let organization = iam.organization()?.id.clone();
    Some(OrgPosition { organization, path: iam.path(account)? })
}

impl OrgPosition {
    fn membership(&self) -> OrgMembership<'_> {
        OrgMembership { id: &self.organization, path: &self.path }
    }
}

fn borrowed(tags: &[(String, String)]) -> Vec<Tag<'_>> {
    tags.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect()
}
