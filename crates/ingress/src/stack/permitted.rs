//! Third stage: checks each permission that a request needs, before the request is validated.

use std::sync::Arc;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_model::arn::Arn;
use bascule_model::name::AccountId;
use bascule_model::uid::ControlIndex;
use bascule_pki::server::ServerTls;
use bascule_routing::rights::{Caller, Unknown};
use bascule_statemachine::codec::control::Epochs;

use crate::operation::Operation;
use crate::stack::access::{Access, Accesses, Asks, Judged, Named, passing};
use crate::stack::authority::{Authority, Sitting};
use crate::stack::known::{Known, Principal};

/// An authorized call. In a batch, some entries may still be denied.
pub struct Permitted {
    known: Known,
    authority: Arc<Authority>,
    /// The account in which the caller acts.
    account: AccountId,
    own_account: AccountId,
    caller: Result<Caller, Unknown>,
    accesses: Accesses,
    epochs: Epochs,
    /// The denial, if any, for each batch entry. Empty for all-or-nothing requests.
    entries: Vec<Option<Refusal>>,
}

impl Permitted {
    /// Checks all permissions of a request. In a batch, a denial affects only its own entry.
    ///
    /// # Errors
    /// Fails with [`Reason::AccessDenied`] if the request is denied as a whole.
    pub(super) fn authorise<Q: Asks>(known: Known, request: &Q, authority: &Arc<Authority>) -> Result<Self, Refusal> {
        let sitting = authority.sit(&known)?;
        let accesses = request.accesses(&sitting.asking());
        let entries = judged(&known, &accesses, &sitting)?;
        Ok(Self {
            account: accesses.first.resource.owner,
            own_account: sitting.account(),
            epochs: sitting.epochs(&accesses),
            caller: sitting.into_caller(),
            authority: Arc::clone(authority),
            known,
            accesses,
            entries,
        })
    }

    /// Authenticates and authorizes a long-lived stream again.
    ///
    /// # Errors
    /// Fails if the caller is no longer authenticated or authorized.
    pub(super) fn recheck(&self, tls: &ServerTls) -> Result<(), Refusal> {
        self.known.recheck(tls, self.authority.now())?;
        judged(&self.known, &self.accesses, &self.authority.sit(&self.known)?).map(drop)
    }

    /// Authorizes a later request on the same stream.
    ///
    /// # Errors
    /// Fails with [`Reason::AccessDenied`] if the caller lacks the permission.
    pub(super) fn also(&self, access: &Access) -> Result<(), Refusal> {
        allowed(&self.known, access, &self.authority.sit(&self.known)?)
    }

    /// Checks that the caller may pass the rule's role to a target.
    ///
    /// # Errors
    /// Fails with [`Reason::AccessDenied`] if the caller lacks `iam:PassRole`.
    pub(crate) fn may_pass(&self, role: &str, rule: &Arn) -> Result<(), Refusal> {
        let sitting = self.authority.sit(&self.known)?;
        allowed(&self.known, &passing(role, rule, &sitting.asking()), &sitting)
    }

    /// Authenticates and authorizes a long-polling call again.
    ///
    /// # Errors
    /// Fails if the caller is no longer authenticated or authorized.
    pub(crate) fn still(&self) -> Result<(), Refusal> {
        self.recheck(self.authority.tls())
    }

    /// Authorizes again once the view has reached `index`, updating which entries are denied.
    ///
    /// # Errors
    /// Fails with [`Reason::AccessDenied`] if the request is now denied.
    pub(crate) async fn renewed(mut self, index: ControlIndex) -> Result<Self, Refusal> {
        let sitting = self.authority.sit_after(&self.known, index).await?;
        self.entries = judged(&self.known, &self.accesses, &sitting)?;
        self.epochs = sitting.epochs(&self.accesses);
        Ok(self)
    }

    /// Whether this node accepts client certificates issued by the cluster CA.
    pub(crate) fn covers_own_authority(&self) -> bool {
        self.authority.tls().trusts_revoking_authority()
    }

    /// Authorizes again once the view has reached `index`, and returns the new policy epochs.
    ///
    /// # Errors
    /// Fails with [`Reason::AccessDenied`] if the request is now denied.
    pub(crate) async fn again(&self, index: ControlIndex) -> Result<Epochs, Refusal> {
        let sitting = self.authority.sit_after(&self.known, index).await?;
        judged(&self.known, &self.accesses, &sitting)?;
        Ok(sitting.epochs(&self.accesses))
    }

    /// Returns the policy epochs that this permit is based on.
    pub(crate) fn epochs(&self) -> Epochs {
        self.epochs.clone()
    }

    /// Returns the resource that the stream was opened for.
    pub(super) const fn opened_on(&self) -> &Named {
        &self.accesses.first.resource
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
        self.seen().map_err(|unknown| Refusal::new(Reason::AccessDenied, unknown.to_string()))
    }

    /// Returns the caller, or the reason why no principal matches. The latter happens only in operations that need no
    /// permission.
    ///
    /// # Errors
    /// Fails with [`Unknown`] if the caller matches no principal.
    pub const fn seen(&self) -> Result<&Caller, &Unknown> {
        self.caller.as_ref()
    }

    /// Returns the authenticated certificate identity and session.
    #[must_use]
    pub const fn principal(&self) -> &Principal {
        self.known.principal()
    }

    /// Returns the operation being called.
    #[must_use]
    pub const fn operation(&self) -> Operation {
        self.known.call().operation()
    }

    /// Returns the resource ARN of the entry at this position.
    #[must_use]
    pub fn on(&self, entry: usize) -> &str {
        self.accesses.iter().nth(entry).map_or("", |access| &access.resource.arn)
    }

    /// Resolves when the connection starts draining, so that waiting handlers can return early.
    pub fn retired(&self) -> impl Future<Output = ()> + Send + use<> {
        self.known.call().retired()
    }

    /// Returns the denial for the entry at this position. A denied entry must not be processed.
    #[must_use]
    pub fn refused(&self, entry: usize) -> Option<&Refusal> {
        self.entries.get(entry)?.as_ref()
    }
}

fn judged(known: &Known, accesses: &Accesses, sitting: &Sitting) -> Result<Vec<Option<Refusal>>, Refusal> {
    let mut each = accesses.iter().map(|access| allowed(known, access, sitting));
    match accesses.judged {
        Judged::Together => each.try_for_each(|allowed| allowed).map(|()| Vec::new()),
        Judged::EachByItself => Ok(each.map(Result::err).collect()),
        Judged::Nothing => Ok(Vec::new()),
    }
}

fn allowed(known: &Known, access: &Access, sitting: &Sitting) -> Result<(), Refusal> {
    let Err(refused) = sitting.judge(access) else { return Ok(()) };
    let operation = known.call().operation().name();
    let (action, resource, why) = (access.action, access.resource.arn.as_str(), refused.why.as_str());
    let principal = match sitting.arn() {
        Some(arn) => arn.to_owned(),
        None => known.principal().to_string(),
    };
    tracing::info!(principal, operation, action, resource, why, "access denied");
    Err(refusal(&principal, operation, access, &refused.told))
}

/// Builds the access-denied error. Naming the action and resource is safe, because both come from the request.
pub(super) fn refusal(principal: &str, operation: &str, access: &Access, why: &str) -> Refusal {
    let (action, resource) = (access.action, access.resource.arn.as_str());
    let message = format!("`{principal}` may not {action} on `{resource}`: {why}");
    let refusal = Refusal::new(Reason::AccessDenied, message);
    let refusal = refusal.with_metadata("principal", principal).with_metadata("operation", operation);
    refusal.with_metadata("action", action).with_metadata("resource", resource)
}
