//! Third stage: checks each permission that a request needs, before the request is validated.

use std::sync::Arc;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_model::name::AccountId;
use bascule_model::uid::ControlIndex;
use bascule_pki::revoked::normalize_serial;
use bascule_pki::server::ServerTls;
use bascule_policy::Policy;
use bascule_routing::authorizer::{self, Caller, UnknownPrincipal};
use bascule_routing::view::View;
use bascule_statemachine::codec::control::Epochs;

use crate::audit;
use crate::operation::Operation;
use crate::signed::Login;
use crate::stack::access::{Access, Accesses, AnyRequest, DenialScope, NamedResource, ResourceLookup};
use crate::stack::authenticated::{Authenticated, AuthenticatedPrincipal};
use crate::stack::authorization::{AuthzSnapshot, RequestAuthorizer};

/// An authorized call. In a batch, some entries may still be denied.
pub struct Authorized {
    authenticated: Authenticated,
    authority: Arc<RequestAuthorizer>,
    /// The account in which the caller acts.
    account: AccountId,
    own_account: AccountId,
    caller: Result<Caller, UnknownPrincipal>,
    accesses: Accesses,
    epochs: Epochs,
    /// The denial, if any, for each batch entry. Empty for all-or-nothing requests.
    entries: Vec<Option<Refusal>>,
}

impl Authorized {
    /// Checks all permissions of a request. In a batch, a denial affects only its own entry.
    ///
    /// # Errors
    /// Fails with [`Reason::AccessDenied`] if the request is denied as a whole.
    pub(super) fn authorize(
        authenticated: Authenticated,
        request: &dyn AnyRequest,
        authority: &Arc<RequestAuthorizer>,
    ) -> Result<Self, Refusal> {
        let snapshot = authority.snapshot(&authenticated)?;
        let accesses = request.required_accesses(&snapshot.request_scope());
        audit::note(|facts| facts.account = Some(accesses.first.resource.owner));
        let entries = check_all(&authenticated, &accesses, &snapshot)?;
        Ok(Self {
            account: accesses.first.resource.owner,
            own_account: snapshot.account(),
            epochs: snapshot.epochs(&accesses),
            caller: snapshot.into_caller(),
            authority: Arc::clone(authority),
            authenticated,
            accesses,
            entries,
        })
    }

    /// Authenticates and authorizes a long-lived stream again.
    ///
    /// # Errors
    /// Fails if the caller is no longer authenticated or authorized.
    pub(super) fn recheck(&self, tls: &ServerTls) -> Result<(), Refusal> {
        self.authenticated.recheck(tls, self.authority.now())?;
        check_all(&self.authenticated, &self.accesses, &self.authority.snapshot(&self.authenticated)?).map(drop)
    }

    /// Checks that the caller would still be allowed if `view` were the current one.
    ///
    /// # Errors
    /// Fails if that view revokes the caller's certificate or permission.
    pub(crate) fn recheck_against(&self, view: Arc<View>) -> Result<(), Refusal> {
        let peer = self.authenticated.call().client().peer.as_ref();
        if peer.is_some_and(|peer| view.revocations.get(normalize_serial(&peer.serial)).is_some()) {
            return Err(Refusal::new(Reason::AccessDenied, "the client certificate was revoked; use another one"));
        }
        let snapshot = self.authority.snapshot_of(&self.authenticated, view);
        check_all(&self.authenticated, &self.accesses, &snapshot).map(drop)
    }

    /// The caller's credentials, for later calls of the console.
    pub(crate) fn login(&self) -> Login {
        let call = self.authenticated.call();
        Login {
            origin: self.principal().to_string(),
            peer: call.client().peer.clone(),
            signer: call.client().signer.clone(),
            token: call.token().ok().flatten().map(<[u8]>::to_vec),
        }
    }

    /// Authorizes a later request on the same stream.
    ///
    /// # Errors
    /// Fails with [`Reason::AccessDenied`] if the caller lacks the permission.
    pub(super) fn authorize_next(&self, access: &Access) -> Result<(), Refusal> {
        check_access(&self.authenticated, access, &self.authority.snapshot(&self.authenticated)?)
    }

    /// Authorizes an update again on a view that has reached `index`. The handler must then write the resource only if
    /// it is unchanged since that index.
    ///
    /// # Errors
    /// Fails with [`Reason::AccessDenied`] if the caller may not update the resource as it is now.
    pub(crate) async fn authorize_at(&self, index: ControlIndex) -> Result<(), Refusal> {
        self.epochs_after(index).await.map(drop)
    }

    /// Whether the caller could perform `action` on the request's resource if that had this policy.
    ///
    /// # Errors
    /// Fails if the view is stale.
    pub(crate) fn would_allow(&self, action: &'static str, policy: Policy) -> Result<bool, Refusal> {
        let access = Access { action, resource: self.opened_on().clone(), tags: Vec::new(), keys: Vec::new() };
        let snapshot = self.authority.snapshot(&self.authenticated)?;
        let allowed = snapshot.decide(&access, |view, caller, it| authorizer::would_allow(view, caller, it, policy));
        Ok(allowed.unwrap_or(false))
    }

    /// Whether the caller may read the bus, archive or schema `arn` with `operation`. Nothing is recorded.
    pub(crate) fn may_read_events(&self, operation: Operation, arn: &str) -> bool {
        self.authority.snapshot(&self.authenticated).is_ok_and(|snapshot| {
            let access = Access::to_read_events(operation, arn, &snapshot.request_scope());
            matches!(snapshot.decide(&access, authorizer::authorize), Ok(Ok(())))
        })
    }

    /// Like [`Authorized::may_read_events`], and records the decision.
    ///
    /// # Errors
    /// Fails with [`Reason::AccessDenied`] if the caller lacks the permission.
    pub(crate) fn authorize_reading_events(&self, operation: Operation, arn: &str) -> Result<(), Refusal> {
        let snapshot = self.authority.snapshot(&self.authenticated)?;
        check_access(&self.authenticated, &Access::to_read_events(operation, arn, &snapshot.request_scope()), &snapshot)
    }

    /// Checks that the caller may let a discoverer see the events of a bus.
    ///
    /// # Errors
    /// Fails if the caller lacks that permission.
    pub(crate) fn authorize_discovery(&self, bus_arn: &str) -> Result<(), Refusal> {
        let snapshot = self.authority.snapshot(&self.authenticated)?;
        check_access(&self.authenticated, &Access::to_discover(bus_arn, &snapshot.request_scope()), &snapshot)
    }

    /// Authenticates and authorizes a long-polling call again.
    ///
    /// # Errors
    /// Fails if the caller is no longer authenticated or authorized.
    pub(crate) fn reauthorize(&self) -> Result<(), Refusal> {
        self.recheck(self.authority.tls())
    }

    /// Authorizes again once the view has reached `index`, updating which entries are denied.
    ///
    /// # Errors
    /// Fails with [`Reason::AccessDenied`] if the request is now denied.
    pub(crate) async fn renewed(mut self, index: ControlIndex) -> Result<Self, Refusal> {
        let snapshot = self.authority.snapshot_after(&self.authenticated, index).await?;
        self.entries = check_all(&self.authenticated, &self.accesses, &snapshot)?;
        self.epochs = snapshot.epochs(&self.accesses);
        Ok(self)
    }

    /// Returns the DER-encoded name of the CA that issued the caller's certificate.
    pub(crate) fn certificate_issuer(&self) -> Option<&[u8]> {
        self.authenticated.call().client().peer.as_ref().map(|peer| peer.issuer())
    }

    /// Whether this node accepts client certificates issued by the cluster CA.
    pub(crate) fn covers_own_authority(&self) -> bool {
        self.authority.tls().trusts_revoking_authority()
    }

    /// Authorizes again once the view has reached `index`, and returns the new policy epochs.
    ///
    /// # Errors
    /// Fails with [`Reason::AccessDenied`] if the request is now denied.
    pub(crate) async fn epochs_after(&self, index: ControlIndex) -> Result<Epochs, Refusal> {
        let snapshot = self.authority.snapshot_after(&self.authenticated, index).await?;
        check_all(&self.authenticated, &self.accesses, &snapshot)?;
        Ok(snapshot.epochs(&self.accesses))
    }

    /// Returns the policy epochs that this permit is based on.
    pub(crate) fn epochs(&self) -> Epochs {
        self.epochs.clone()
    }

    /// Returns the resource that the stream was opened for.
    pub(super) fn opened_on(&self) -> &NamedResource {
        &self.accesses.first.resource
    }

    /// Whether the request names a key by an alias.
    pub(crate) fn names_key_alias(&self) -> bool {
        self.accesses.iter().any(|access| access.key_alias().is_some())
    }

    /// Whether the request's resource would be a generic resource of this cluster.
    pub(crate) fn names_local_resource(&self) -> bool {
        matches!(self.opened_on().lookup, ResourceLookup::Resource { .. })
    }

    /// Returns the account that the request operates in: the resource's owner, or the caller's account if there is no
    /// specific resource.
    #[must_use]
    pub const fn account(&self) -> AccountId {
        self.account
    }

    /// The caller's own account.
    #[must_use]
    pub const fn caller_account(&self) -> AccountId {
        self.own_account
    }

    /// Returns the calling user or role session.
    ///
    /// # Errors
    /// Fails with [`Reason::AccessDenied`] if the caller matches no principal.
    pub fn caller(&self) -> Result<&Caller, Refusal> {
        self.resolved_caller().map_err(|unknown| Refusal::new(Reason::AccessDenied, unknown.to_string()))
    }

    /// Returns the caller, or the reason why no principal matches. The latter happens only in operations that need no
    /// permission.
    ///
    /// # Errors
    /// Fails with [`UnknownPrincipal`] if the caller matches no principal.
    pub const fn resolved_caller(&self) -> Result<&Caller, &UnknownPrincipal> {
        self.caller.as_ref()
    }

    /// Returns the authenticated certificate identity and session.
    #[must_use]
    pub const fn principal(&self) -> &AuthenticatedPrincipal {
        self.authenticated.principal()
    }

    /// Returns the operation being called.
    #[must_use]
    pub const fn operation(&self) -> Operation {
        self.authenticated.call().operation()
    }

    /// Returns the resource ARN of the entry at this position.
    #[must_use]
    pub fn entry_arn(&self, entry: usize) -> &str {
        self.accesses.iter().nth(entry).map_or("", |access| &access.resource.arn)
    }

    /// Returns the account and name of the bus of the entry at this position.
    pub(crate) fn entry_bus(&self, entry: usize) -> Option<(AccountId, &str)> {
        let resource = &self.accesses.iter().nth(entry)?.resource;
        let ResourceLookup::Bus(name) = &resource.lookup else { return None };
        Some((resource.owner, name))
    }

    /// Resolves when the connection starts draining, so that waiting handlers can return early.
    pub fn draining(&self) -> impl Future<Output = ()> + Send + use<> {
        self.authenticated.call().draining()
    }

    /// Returns the denial for the entry at this position. A denied entry must not be processed.
    #[must_use]
    pub fn denial(&self, entry: usize) -> Option<&Refusal> {
        self.entries.get(entry)?.as_ref()
    }
}

fn check_all(
    authenticated: &Authenticated,
    accesses: &Accesses,
    snapshot: &AuthzSnapshot,
) -> Result<Vec<Option<Refusal>>, Refusal> {
    let mut allowed: Option<&Access> = None;
    let mut each = accesses.iter().map(|access| {
        if !allowed.is_some_and(|allowed| std::ptr::eq(allowed, access)) {
            check_access(authenticated, access, snapshot)?;
            allowed = Some(access);
        }
        Ok(())
    });
    match accesses.denial_scope {
        DenialScope::WholeRequest => {
            each.try_for_each(|allowed| allowed)?;
            let stored = snapshot.stored_accesses(accesses);
            stored.iter().try_for_each(|access| check_access(authenticated, access, snapshot)).map(|()| Vec::new())
        }
        DenialScope::PerEntry => Ok(each.map(Result::err).collect()),
        DenialScope::Nothing => Ok(Vec::new()),
    }
}

fn check_access(authenticated: &Authenticated, access: &Access, snapshot: &AuthzSnapshot) -> Result<(), Refusal> {
    let on_key = snapshot.behind_alias(access);
    let access = on_key.as_ref().unwrap_or(access);
    let Err(refused) = snapshot.authorize(access) else { return Ok(()) };
    let operation = authenticated.call().operation().name();
    let (action, resource, why) = (access.action, access.resource.arn.as_str(), refused.why.as_str());
    let principal = match snapshot.arn() {
        Some(arn) => arn.to_owned(),
        None => authenticated.principal().to_string(),
    };
    tracing::info!(principal, operation, action, resource, why, "access denied");
    Err(refusal(&principal, operation, access, &refused.public_reason))
}

/// Builds the access-denied error. The resource comes from the request, or from settings that the caller may update.
pub(super) fn refusal(principal: &str, operation: &str, access: &Access, why: &str) -> Refusal {
    let (action, resource) = (access.action, access.resource.arn.as_str());
    let message = format!("`{principal}` may not {action} on `{resource}`: {why}");
    let refusal = Refusal::new(Reason::AccessDenied, message);
    let refusal = refusal.with_metadata("principal", principal).with_metadata("operation", operation);
    refusal.with_metadata("action", action).with_metadata("resource", resource)
}
