//! Applies the policy analyzer to the principals and resources of one account.
//!
//! In: a view, an account, a question and a budget.
//! Out: findings with example requests.
//! Never: reports the principals or policies of another account. Callers run it on a thread that may block.

pub mod entrances;
pub mod escalation;
pub mod subjects;
pub mod trial;

use std::collections::BTreeSet;
use std::sync::Arc;

use bascule_model::arn::{Arn, Scope};
use bascule_model::name::BusName;
use bascule_model::policy::PolicyKind;
use bascule_model::time::Millis;
use bascule_policy::analysis::{self, Answer, Attachment, Budget, Code, DELIVERY_ACTIONS, Document, Finding, Space};
use bascule_policy::request::ContextPair;
use bascule_policy::request::Values;
use bascule_policy::{DocumentKind, Layers};
use bascule_statemachine::level::Feature;
use bascule_statemachine::level::resources::ResourceLevels;
use bascule_view::View;

use crate::cross_account::{self, SIMULATED_SESSION};
use crate::payload_read;
use crate::resolved_resource::ResolvedResource;
use crate::{
    ASSUME_ROLE, AuthzRequest, Caller, CallerKind, EVENTS_SERVICE, Requirement, ResourceRef, audit_bus, key_use,
    with_request,
};

/// The state of one account at one time.
#[derive(Clone)]
pub struct AccountAnalysis {
    /// The view to analyze.
    pub view: Arc<View>,
    /// The account, with the cluster's partition and region.
    pub scope: Scope,
    /// The current time.
    pub now: Millis,
}

impl AccountAnalysis {
    /// Describes where a policy of this account is used.
    #[must_use]
    pub fn attachment(&self, resource: Option<&str>) -> Attachment {
        let (iam, account) = (&self.view.iam, self.scope.account());
        // Only the management account may learn which accounts exist.
        let manages = iam.organization().is_some_and(|organization| organization.management == account);
        Attachment {
            scope: self.scope.clone(),
            organization_path: iam.path(account).unwrap_or_default(),
            members: manages.then(|| iam.accounts().map(|member| member.id).collect()),
            resource: resource.map(str::to_owned),
            now: self.now,
        }
    }

    /// Resolves a user or role of the account, or the events service.
    fn caller(&self, principal: &str) -> Option<Caller> {
        let (iam, account) = (&self.view.iam, self.scope.account());
        match resource_ref(principal) {
            ResourceRef::User(name) => Caller::of_user(iam, iam.user(account, name)?).ok(),
            ResourceRef::Role(name) => Caller::of_role(iam, iam.role(account, name)?, SIMULATED_SESSION, self.now).ok(),
            _ => (principal == EVENTS_SERVICE).then(Caller::events),
        }
    }

    fn request<'a>(&self, action: &'a str, arn: &'a str, keys: &'a [ContextPair<'a>]) -> AuthzRequest<'a> {
        let owner = Arn::parse("Arn", arn).ok().and_then(|arn| arn.account()).unwrap_or(self.scope.account());
        AuthzRequest { action, arn, owner, on: resource_ref(arn), tags: &[], keys, from: None, now: self.now }
    }

    fn with_space<T>(
        &self,
        caller: &Caller,
        request: &AuthzRequest<'_>,
        then: impl FnOnce(Space, &Layers<'_>) -> T,
    ) -> T {
        let role =
            if let CallerKind::Session { role_arn, .. } = &caller.who { self.view.iam.role_of(role_arn) } else { None };
        let has_session_tags = role.is_some_and(|role| analysis::mentions_action(&role.trust, "sts:TagSession"));
        with_request(&self.view, caller, request, |request, layers| {
            then(Space::around(request, &self.scope).with_session_tags(has_session_tags), layers)
        })
    }

    /// Looks for an allowed request. Keys that `request` has keep their values.
    fn find(&self, caller: &Caller, request: &AuthzRequest<'_>, budget: &mut Budget) -> Answer {
        self.with_space(caller, request, |space, layers| {
            if caller.account.is_some() || [ASSUME_ROLE, analysis::USE_CONNECTION].contains(&request.action) {
                return analysis::find_allowed(space, layers, budget);
            }
            if !DELIVERY_ACTIONS.contains(&request.action) {
                return Answer::No;
            }
            // The service may invoke the targets of the account's own rules unless it is denied.
            let resource: Vec<_> = layers.resource.iter().cloned().chain([cross_account::open_policy()]).collect();
            analysis::find_allowed(space, &Layers { resource: &resource, ..*layers }, budget)
        })
    }

    /// Returns a finding unless the principal provably cannot perform the action on this resource of the account.
    pub fn access(&self, principal: &str, action: &str, arn: &str, budget: &mut Budget) -> Option<Finding> {
        let (caller, request) = (self.caller(principal)?, self.request(action, arn, &[]));
        let own = self.find(&caller, &request, budget);
        if matches!(own, Answer::No) || self.is_denied_encryption(&caller, &request, budget) {
            return None;
        }
        let mut answers = vec![own];
        // Dead letters can be listed without their events.
        if action != "bascule:ListDeadLetters" {
            if self.is_denied_origin(&caller, &request, budget) {
                return None;
            }
            answers.extend(key_use::keys_to_decrypt(&self.view, &request).into_iter().map(|key| {
                key_use::ask(&self.view, &request, (key_use::DECRYPT, key), |it| self.find(&caller, it, budget))
            }));
        }
        if audit_bus::check(&self.view, &caller, &request, Requirement::Allow, |_, _| {}).is_err() {
            answers.push(self.find(&caller, &self.request("bascule:ReadAuditLog", "*", &[]), budget));
        }
        let who = if caller.account.is_some() { "it" } else { "a rule of this account without a role" };
        let claim = format!("{who} can perform {action}");
        let (mut examples, mut doubt) = (Vec::new(), None);
        for answer in answers {
            match answer {
                Answer::Yes(example) => examples.push(*example),
                Answer::No => return None,
                Answer::Undecided(reason) => doubt = Some(Finding::undecided(Code::Allowed, &claim, &reason)),
            }
        }
        Some(doubt.unwrap_or_else(|| Finding::new(Code::Allowed, claim, examples)))
    }

    /// Whether the request writes under a key that a `Deny` keeps from the caller, whatever the circumstances.
    fn is_denied_encryption(&self, caller: &Caller, write: &AuthzRequest<'_>, budget: &mut Budget) -> bool {
        let Some(key) = key_use::key_to_encrypt(&self.view, caller, write) else { return false };
        key_use::ask(&self.view, write, (key_use::ENCRYPT, key), |it| self.is_always_denied(caller, it, budget))
    }

    /// Whether the request shows stored events whose origin a `Deny` keeps from the caller.
    fn is_denied_origin(&self, caller: &Caller, read: &AuthzRequest<'_>, budget: &mut Budget) -> bool {
        let origin = payload_read::origin_of(&self.view, read).filter(|_| self.view.has(Feature::DenyCoversCopies));
        // A call that shows the events has neither key. An empty list tells the analyzer that it cannot choose one.
        let keys = ["bascule:ExistingTargetsOnly", "bascule:ReadFor"].map(|key| (key, Values::Many(&[])));
        let is_denied =
            |it: &AuthzRequest<'_>| self.is_always_denied(caller, &AuthzRequest { keys: &keys, ..*it }, budget);
        origin.and_then(|origin| payload_read::ask(&self.view, read, origin, is_denied)).unwrap_or(false)
    }

    fn is_always_denied(&self, caller: &Caller, request: &AuthzRequest<'_>, budget: &mut Budget) -> bool {
        let answer = self.with_space(caller, request, |space, layers| {
            entrances::with_only_denies(caller, layers, |layers| analysis::find_allowed(space, layers, budget))
        });
        matches!(answer, Answer::No)
    }

    /// Returns whom the resource's policy and the control policies admit for the action from outside the account.
    pub fn outside_access(&self, action: &str, arn: &str, budget: &mut Budget) -> Vec<Finding> {
        let (kind, text) = match ResolvedResource::of(&self.request(action, arn, &[]), &self.view) {
            ResolvedResource::Bus(bus) | ResolvedResource::Rule(bus, _) => (DocumentKind::Resource, &bus.document),
            ResolvedResource::Queue(queue) => (DocumentKind::Resource, &queue.document),
            ResolvedResource::Connection(connection) => (DocumentKind::Resource, &connection.document),
            ResolvedResource::Resource(resource) | ResolvedResource::Child(resource, _) => {
                (DocumentKind::Resource, &resource.document)
            }
            ResolvedResource::Role(role) => (DocumentKind::Trust, &role.trust_document),
            ResolvedResource::Nothing | ResolvedResource::Policy(_) | ResolvedResource::User(_) => return Vec::new(),
        };
        // Neither a missing nor an unreadable policy admits anyone.
        let Ok(document) = Document::parse(kind, text) else { return Vec::new() };
        let controls = self.view.iam.levels(self.scope.account(), PolicyKind::ResourceControl).unwrap_or_default();
        analysis::outside_callers(&document, &self.attachment(Some(arn)), action, &controls.concat(), budget)
    }

    /// Returns the actions that a principal's own policies may allow, other than those in `except`.
    pub fn granted_actions(
        &self,
        principal: &str,
        except: &BTreeSet<String>,
        budget: &mut Budget,
    ) -> Vec<(String, Answer)> {
        let Some(caller) = self.caller(principal) else { return Vec::new() };
        self.with_space(&caller, &self.request("", "*", &[]), |space, layers| {
            analysis::granted_actions(&space, layers, |action| !except.contains(action), budget)
        })
    }
}

/// Says how to find the resource with this canonical ARN.
fn resource_ref(arn: &str) -> ResourceRef<'_> {
    let mut fields = arn.splitn(6, ':');
    let (service, resource) = (fields.nth(2).unwrap_or_default(), fields.nth(2).unwrap_or_default());
    let (kind, path) = resource.split_once(if service == "logs" { ':' } else { '/' }).unwrap_or_default();
    let (parent, name) = path.rsplit_once('/').unwrap_or((BusName::DEFAULT, path));
    match (service, kind) {
        ("sqs", _) => ResourceRef::Queue(resource),
        ("events", "event-bus") => ResourceRef::Bus(path),
        ("events", "connection") => ResourceRef::Connection(path),
        ("events", "rule") => ResourceRef::Rule { bus: parent, rule: name },
        ("iam", "user") => ResourceRef::User(name),
        ("iam", "role") => ResourceRef::Role(name),
        (_, "policy") => ResourceRef::Policy(arn),
        ("events" | "kms" | "iam", _) => ResourceRef::Resource { kind, name: path },
        _ => ResourceLevels::of_label(service, kind)
            .map_or(ResourceRef::Nothing, |known| ResourceRef::Resource { kind: known.kind, name: path }),
    }
}
