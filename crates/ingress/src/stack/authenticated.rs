//! Second stage: authenticates the caller by client certificate and optional session token, and rejects certificates
//! revoked since the handshake.

use std::fmt;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_keyring::session::SessionKeys;
use bascule_model::identity::{Identity, IdentityKind};
use bascule_model::time::Millis;
use bascule_pki::identity::PeerIdentity;
use bascule_pki::server::ServerTls;
use bascule_routing::authorizer::{Caller, UnknownPrincipal};
use bascule_routing::iam_index::IamIndex;

use crate::stack::call::Call;
use crate::stack::session::{Claims, SessionTokenError};

/// An authenticated caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthenticatedPrincipal {
    identity: Identity,
    /// The session that the call comes with.
    session: Option<Claims>,
}

impl AuthenticatedPrincipal {
    #[cfg(test)]
    pub(super) const fn of(identity: Identity) -> Self {
        Self { identity, session: None }
    }

    /// Resolves the caller to a user or role session.
    pub(super) fn resolve(&self, iam: &IamIndex) -> Result<Caller, UnknownPrincipal> {
        match &self.session {
            Some(claims) => Caller::of_session(iam, &claims.session()),
            None => Caller::of_identity(iam, &self.identity),
        }
    }

    /// Returns the caller's role session, if any.
    #[must_use]
    pub const fn session(&self) -> Option<&Claims> {
        self.session.as_ref()
    }

    /// Returns the identity in the client certificate.
    #[must_use]
    pub const fn identity(&self) -> &Identity {
        &self.identity
    }
}

impl fmt::Display for AuthenticatedPrincipal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.identity.fmt(out)
    }
}

/// An authenticated call.
pub struct Authenticated {
    call: Call,
    principal: AuthenticatedPrincipal,
}

impl Authenticated {
    /// Authenticates a call.
    ///
    /// # Errors
    /// Fails with [`Reason::Unauthenticated`] if the certificate or session token is not valid.
    pub(super) fn authenticate(
        call: Call,
        tls: &ServerTls,
        sessions: &SessionKeys,
        now: Millis,
    ) -> Result<Self, Refusal> {
        tls.recheck(call.peer()).map_err(|why| reject_certificate(&call, &why))?;
        let named = call.peer().identities().map_err(|why| reject_certificate(&call, &why))?;
        let kind = match &named {
            PeerIdentity::Spiffe(_) => IdentityKind::Spiffe,
            PeerIdentity::Dns(_) => IdentityKind::Dns,
            PeerIdentity::Uri(_) => IdentityKind::Uri,
        };
        let identity = Identity::new(kind, named.as_str());
        let identity = identity.map_err(|why| reject_certificate(&call, &why))?;
        // An invalid token fails the call. There is no fallback to the certificate's own user.
        let open = |token: &[u8]| Claims::decrypt(sessions, &identity, token, now);
        let session = call.token().and_then(|token| token.map(open).transpose());
        let session = session.map_err(|why| reject_session(&call, why))?;
        let principal = AuthenticatedPrincipal { identity, session };
        Ok(Self { call, principal })
    }

    /// Authenticates again, because certificates and sessions can become invalid while a stream is open.
    ///
    /// # Errors
    /// Fails with [`Reason::Unauthenticated`] if the certificate or session is no longer valid.
    pub(super) fn recheck(&self, tls: &ServerTls, now: Millis) -> Result<(), Refusal> {
        tls.recheck(self.call.peer()).map_err(|why| reject_certificate(&self.call, &why))?;
        let session = self.principal.session.as_ref().map_or(Ok(()), |claims| claims.check_validity(now));
        session.map_err(|why| reject_session(&self.call, why))
    }

    pub(super) const fn principal(&self) -> &AuthenticatedPrincipal {
        &self.principal
    }

    pub(super) const fn call(&self) -> &Call {
        &self.call
    }
}

fn reject_certificate(call: &Call, why: &dyn fmt::Display) -> Refusal {
    tracing::info!(%why, operation = call.operation().name(), "client certificate rejected");
    Refusal::new(Reason::Unauthenticated, "the client certificate was rejected; the node's log has the reason")
}

/// Returns the reason to the caller, since it reveals nothing about other principals.
fn reject_session(call: &Call, why: SessionTokenError) -> Refusal {
    tracing::info!(%why, operation = call.operation().name(), "session token rejected");
    Refusal::new(Reason::Unauthenticated, why.to_string())
}
