//! Authorizes requests with `authz`, using one view for the whole request.

use std::cell::Cell;
use std::net::IpAddr;
use std::sync::Arc;

use bascule_api::iam::v1::ContextEntry;
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_authz::cross_account::ForeignPrincipal;
use bascule_authz::permit::Permits;
use bascule_authz::{AuthzDenial, AuthzRequest, Caller, UnknownPrincipal};
use bascule_model::ambient::Clock;
use bascule_model::arn::Scope;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::uid::ControlIndex;
use bascule_permissions::operation::Operation;
use bascule_permissions::{Access, Accesses, ConditionKeyValue, RequestScope};
use bascule_pki::server::ServerTls;
use bascule_policy::explain::Explanation;
use bascule_policy::request::{ContextPair, Tag, Value, Values};
use bascule_statemachine::codec::control::Epochs;
use bascule_statemachine::level::Feature;
use bascule_view::View;
use bascule_view::freshness::StaleViewError;
use bascule_view::store::ViewStore;

use crate::audit::{self, Needs};
use crate::stack::authenticated::{Authenticated, AuthenticatedPrincipal};
use crate::stack::aws_reference::AwsReference;
use crate::stack::call::Call;

/// Authorizes requests against the current view and time.
pub(super) struct RequestAuthorizer {
    view_store: Arc<ViewStore>,
    tls: Arc<ServerTls>,
    clock: Arc<dyn Clock>,
    /// The configured scope, used until the cluster is initialized.
    scope: Scope,
}

impl RequestAuthorizer {
    pub(super) fn new(scope: Scope, view_store: Arc<ViewStore>, tls: Arc<ServerTls>, clock: Arc<dyn Clock>) -> Self {
        Self { view_store, tls, clock, scope }
    }

    /// Returns the TLS configuration that verifies client certificates.
    pub(super) fn tls(&self) -> &ServerTls {
        &self.tls
    }

    pub(super) fn view(&self) -> Arc<View> {
        self.view_store.current()
    }

    pub(super) fn now(&self) -> Millis {
        self.clock.wall()
    }

    /// Resolves the caller against the current view.
    ///
    /// # Errors
    /// Fails with [`Reason::StaleView`] if the view is too old, since it could still contain revoked permissions.
    pub(super) fn snapshot(&self, authenticated: &Authenticated) -> Result<AuthzSnapshot, Refusal> {
        // Operators need these calls most when there is no majority, so the last known view authorizes them. Neither
        // changes anything or reveals readable data of an account.
        if !matches!(authenticated.call().operation(), Operation::DescribeCluster | Operation::CreateEmergencyBackup) {
            self.check_freshness().inspect_err(|_| self.note_caller(authenticated))?;
        }
        Ok(self.snapshot_of(authenticated, self.view_store.current()))
    }

    /// Resolves the caller against `view`, however old that is.
    pub(super) fn snapshot_of(&self, authenticated: &Authenticated, view: Arc<View>) -> AuthzSnapshot {
        AuthzSnapshot::of(view, authenticated.principal(), authenticated.call().from(), self.clock.wall(), &self.scope)
    }

    /// Names the caller in the record of a call that is refused before authorization.
    pub(super) fn note_caller(&self, authenticated: &Authenticated) {
        let principal = authenticated.principal();
        principal.note(principal.resolve(&self.view_store.current().iam).ok().as_ref());
    }

    fn check_freshness(&self) -> Result<(), Refusal> {
        let refused = |stale: StaleViewError| Refusal::new(Reason::StaleView, stale.to_string());
        self.view_store.freshness().check(self.clock.boot()).map_err(refused)
    }

    /// Resolves the caller once the view has reached `index`. Uses the current view if the wait times out.
    ///
    /// # Errors
    /// Fails like [`RequestAuthorizer::snapshot`].
    pub(super) async fn snapshot_after(
        &self,
        authenticated: &Authenticated,
        index: ControlIndex,
    ) -> Result<AuthzSnapshot, Refusal> {
        let view = self.view_store.reached(index).await.unwrap_or_else(|| self.view_store.current());
        self.check_freshness()?;
        Ok(AuthzSnapshot::of(
            view,
            authenticated.principal(),
            authenticated.call().from(),
            self.clock.wall(),
            &self.scope,
        ))
    }
}

/// A caller resolved against one view.
pub struct AuthzSnapshot {
    view: Arc<View>,
    caller: Result<Caller, UnknownPrincipal>,
    scope: Scope,
    /// The session's source identity, if any.
    source_identity: String,
    from: Option<IpAddr>,
    now: Millis,
    /// The buses and queues that the decisions so far let the caller into.
    pub(super) permits: Cell<Permits>,
}

impl AuthzSnapshot {
    /// Resolves the principal. `scope` applies until the cluster is initialized.
    pub fn of(
        view: Arc<View>,
        principal: &AuthenticatedPrincipal,
        from: Option<IpAddr>,
        now: Millis,
        scope: &Scope,
    ) -> Self {
        let caller = principal.resolve(&view.iam);
        principal.note(caller.as_ref().ok());
        let scope = view.cluster.as_ref().map_or(scope, |cluster| &cluster.scope);
        let account = caller.as_ref().ok().and_then(Caller::account).unwrap_or(scope.account());
        let source_identity = principal.session().map_or("", |claims| &claims.source_identity).to_owned();
        Self { scope: scope.of_account(account), caller, source_identity, from, now, view, permits: Cell::default() }
    }

    /// A caller that makes no real call, and so has no address. `scope` has its account.
    pub(super) fn of_caller(view: Arc<View>, caller: Caller, scope: Scope, now: Millis) -> Self {
        Self {
            view,
            caller: Ok(caller),
            scope,
            source_identity: String::new(),
            from: None,
            now,
            permits: Default::default(),
        }
    }

    /// Returns the context for resolving resource names.
    pub(super) fn request_scope(&self) -> RequestScope {
        let user = self.caller.as_ref().ok().and_then(Caller::user_name).unwrap_or_default();
        request_scope(&self.view, &self.scope).of_source(&self.source_identity).of_user(user)
    }

    /// Returns the caller's account. For an unknown caller, who is denied everything, this is the cluster's account.
    pub(super) const fn account(&self) -> AccountId {
        self.scope.account()
    }

    /// Returns the caller, or the reason why no principal matches.
    pub(super) fn into_caller(self) -> Result<Caller, UnknownPrincipal> {
        self.caller
    }

    /// Returns the caller's ARN, if the caller is a known principal.
    pub(super) fn arn(&self) -> Option<&str> {
        self.caller.as_ref().ok().map(Caller::arn)
    }

    /// Returns the policy epochs that the decision on these permissions depends on.
    pub(super) fn epochs(&self, accesses: &Accesses) -> Epochs {
        let owners = accesses.iter().map(|access| access.resource.owner);
        let mut epochs = bascule_authz::epochs(&self.view.iam, owners.chain([self.account()]));
        if let Some(update) = &accesses.update
            && self.view.cluster.as_ref().is_some_and(|cluster| cluster.has(Feature::RuleDigests))
        {
            epochs.rule_digest = update.rule_digest(&accesses.first.resource, &self.view);
        }
        epochs
    }

    /// Returns the permissions that an update needs because of what is stored. All concern the account of its resource.
    pub(super) fn stored_accesses(&self, accesses: &Accesses) -> Vec<Access> {
        let Some(update) = &accesses.update else { return Vec::new() };
        update.accesses(&accesses.first.resource, &self.view, &self.request_scope())
    }

    /// Returns the permissions that a call needs because of the events that it moves.
    pub(super) fn flow_accesses(&self, accesses: &Accesses) -> Vec<Access> {
        let Some(flow) = &accesses.flow else { return Vec::new() };
        // Another policy could give other answers here, and the call would then need other permissions.
        let note = |Access { action, resource, .. }: &Access, arn: &str| {
            audit::note(|facts| facts.add_further_check(action, arn, resource.owner, Needs::Unknown));
        };
        let has = |access: &Access| self.preview(access).inspect(|()| note(access, &access.resource.arn)).is_ok();
        let denied_names = |access: &Access| {
            note(access, "");
            let names = self.decide(access, |view, caller, it| {
                bascule_authz::explain_decision(view, caller, it, |explanation, _| explanation.denied_names())
            });
            names.unwrap_or_default()
        };
        flow.accesses(&accesses.first.resource, &self.view, &self.request_scope(), &has, &denied_names)
    }

    /// Like [`AuthzSnapshot::authorize`], but nothing is recorded.
    pub(super) fn preview(&self, access: &Access) -> Result<(), AuthzDenial> {
        self.decide(access, |view, caller, it| bascule_authz::require(view, caller, it, access.requirement, |_, _| {}))?
    }

    /// Returns the permissions that AWS has in place of `access`, if they differ from it.
    pub(super) fn as_in_aws(&self, call: &Call, accesses: &Accesses, access: &Access) -> Option<Vec<Access>> {
        let (operation, aws) = (call.operation(), call.client().aws.as_deref());
        AwsReference { snapshot: self, view: &self.view, operation, accesses, aws }.permissions(access)
    }

    /// Returns the permission to check instead, if `access` names a key by an alias that exists.
    pub(super) fn behind_alias(&self, access: &Access) -> Option<Access> {
        access.key_alias().and_then(|_| access.behind_alias(&self.view, &self.request_scope()))
    }

    /// Checks one permission.
    ///
    /// # Errors
    /// Fails with [`AuthzDenial`] if the caller is unknown or not allowed.
    pub fn authorize(&self, access: &Access) -> Result<(), AuthzDenial> {
        audit::note(|facts| {
            facts.control_index = self.view.index.0;
            if self.view.has(Feature::DenyCoversCopies) {
                facts.list_further_checks();
            }
            if self.caller.is_err() {
                facts.add_decision(access.action, &access.resource.arn, access.resource.owner, None);
            }
        });
        self.decide(access, |view, caller, it| {
            let mut permits = self.permits.get();
            permits
                .require(view, caller, it, access.requirement, audit::note_decision)
                .map(|()| self.permits.set(permits))
        })?
    }

    /// Passes one permission to a decision function. Fails if the caller is unknown.
    pub(super) fn decide<T>(
        &self,
        access: &Access,
        decide: impl FnOnce(&View, &Caller, &AuthzRequest<'_>) -> T,
    ) -> Result<T, AuthzDenial> {
        let caller = self.caller.as_ref().map_err(|unknown| {
            let why = unknown.to_string();
            AuthzDenial { public_reason: why.clone(), why }
        })?;
        let (tags, lists) = (set(access), lists(access));
        let keys = keys(access, &lists);
        let question = AuthzRequest {
            action: access.action,
            arn: &access.resource.arn,
            owner: access.resource.owner,
            on: access.resource.lookup.on(),
            tags: &tags,
            keys: &keys,
            from: self.from,
            now: self.now,
        };
        Ok(decide(&self.view, caller, &question))
    }
}

fn request_scope(view: &View, scope: &Scope) -> RequestScope {
    let organization = view.iam.organization();
    let management = organization.map(|all| all.management);
    let cluster = || view.cluster.as_ref().map(|cluster| cluster.scope.account());
    let management = management.or_else(cluster).unwrap_or(scope.account());
    let scope = RequestScope::new(scope.clone(), management).of_emulator(view.is_emulator);
    scope.of_cluster(view.cluster.as_ref().map(|cluster| cluster.id))
}

/// The principal of a simulation.
#[derive(Clone, Copy)]
pub enum SimulatedPrincipal<'a> {
    /// A principal in the account that runs the simulation.
    Own(&'a Caller),
    /// A principal in another account, accessing a resource of the account that runs the simulation.
    Outsider(&'a ForeignPrincipal),
}

/// The principal and request context of a simulation.
pub struct PolicySimulation<'a> {
    /// The view whose policies are evaluated.
    pub view: &'a View,
    /// The simulated principal.
    pub who: SimulatedPrincipal<'a>,
    /// The account that runs the simulation.
    pub account: AccountId,
    /// The time of the simulated request.
    pub now: Millis,
    /// The request's condition keys. A key listed twice cannot be evaluated.
    pub keys: &'a [ContextEntry],
}

/// The prefix of condition keys for request tags.
const TAG: &str = "aws:RequestTag/";

impl<'a> PolicySimulation<'a> {
    /// Evaluates one action on one ARN. `tell` converts the explanation into the result.
    ///
    /// # Errors
    /// Fails with [`Reason::NoLeader`] if the cluster is not initialized.
    pub fn decide<T>(
        &self,
        action: &str,
        arn: &str,
        tell: impl FnOnce(&Explanation<'_>, Result<String, AuthzDenial>) -> T,
    ) -> Result<T, Refusal> {
        let missing = || Refusal::new(Reason::NoLeader, "the cluster is not initialized");
        let cluster = self.view.cluster.as_deref().ok_or_else(missing)?;
        let named = request_scope(self.view, &cluster.scope.of_account(self.account)).simulated(arn);
        // Pass request tags as tags, not as plain keys, so that `aws:TagKeys` is derived from them.
        let tag = |entry: &ContextEntry| entry.key.get(..TAG.len()).is_some_and(|key| key.eq_ignore_ascii_case(TAG));
        let (tagged, others): (Vec<_>, Vec<_>) = self.keys.iter().partition(|entry| tag(entry));
        let value = |entry: &'a ContextEntry| entry.values.first().map_or("", String::as_str);
        let tags: Vec<Tag<'_>> = tagged.into_iter().map(|entry| (&entry.key[TAG.len()..], value(entry))).collect();
        let lists: Vec<Vec<&str>> =
            others.iter().map(|entry| entry.values.iter().map(String::as_str).collect()).collect();
        let keys = others.iter().zip(&lists).map(|(entry, list)| (entry.key.as_str(), Values::Many(list)));
        let keys: Vec<ContextPair<'_>> = keys.collect();
        let question = AuthzRequest {
            action,
            arn: &named.arn,
            owner: named.owner,
            on: named.lookup.on(),
            tags: &tags,
            keys: &keys,
            from: None,
            now: self.now,
        };
        Ok(match self.who {
            SimulatedPrincipal::Own(caller) => bascule_authz::explain_decision(self.view, caller, &question, tell),
            SimulatedPrincipal::Outsider(outsider) => outsider.explain_decision(self.view, &question, tell),
        })
    }
}

fn set(access: &Access) -> Vec<Tag<'_>> {
    access.tags.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect()
}

/// Returns the list values of the condition keys, in key order.
fn lists(access: &Access) -> Vec<Vec<&str>> {
    access.keys.iter().map(|(_, given)| given.texts().iter().map(String::as_str).collect()).collect()
}

fn keys<'a>(access: &'a Access, lists: &'a [Vec<&'a str>]) -> Vec<ContextPair<'a>> {
    let values = |given: &'a ConditionKeyValue, list: &'a [&'a str]| match given {
        ConditionKeyValue::Text(text) => Values::One(Value::Text(text)),
        ConditionKeyValue::Texts(_) => Values::Many(list),
        ConditionKeyValue::Bool(value) => Values::One(Value::Bool(*value)),
    };
    access.keys.iter().zip(lists).map(|((key, given), list)| (*key, values(given, list))).collect()
}
