//! Second stage: identifies the caller by a verified request signature, a role certificate, or a client certificate and
//! optional session token. Rejects certificates revoked since the handshake.

use std::fmt;
use std::sync::Arc;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_audit::record::Identity as RecordedIdentity;
use bascule_authz::{Caller, UnknownPrincipal};
use bascule_keyring::session::SessionKeys;
use bascule_model::arn::Arn;
use bascule_model::identity::{Identity, IdentityKind};
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_pki::identity::PeerIdentity;
use bascule_pki::peer::TlsPeer;
use bascule_pki::server::ServerTls;
use bascule_view::iam_index::IamIndex;

use crate::audit;
use crate::stack::call::Call;
use crate::stack::incoming::ClientInfo;
use crate::stack::session::{Claims, SessionTokenError};
use crate::stack::signer::{Signer, Subject};

/// An authenticated caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthenticatedPrincipal(Credential);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Credential {
    Certificate { identity: Identity, session: Option<Claims> },
    Signature(Arc<Signer>),
}

impl AuthenticatedPrincipal {
    /// The holder of a certificate with this identity.
    pub const fn of(identity: Identity) -> Self {
        Self(Credential::Certificate { identity, session: None })
    }

    pub(crate) fn signed(signer: &Arc<Signer>) -> Self {
        Self(Credential::Signature(Arc::clone(signer)))
    }

    pub(crate) fn of_client(client: &ClientInfo) -> Option<Self> {
        certificate_identity(client).ok().map(Self::of)
    }

    /// Resolves the caller to a user or role session.
    pub(crate) fn resolve(&self, iam: &IamIndex) -> Result<Caller, UnknownPrincipal> {
        match &self.0 {
            Credential::Certificate { identity, session: Some(claims) } => claims.resolve(iam, Some(identity)),
            Credential::Certificate { identity, session: None } => Caller::of_identity(iam, identity),
            Credential::Signature(signer) => signer.resolve(iam),
        }
    }

    /// Looks up only the caller's account, which costs less than resolving it. Never use it for a decision.
    pub(super) fn account(&self, iam: &IamIndex) -> Option<AccountId> {
        match &self.0 {
            Credential::Certificate { session: Some(claims), .. } => Some(iam.role_of(&claims.role)?.account),
            Credential::Certificate { identity, session: None } => Some(iam.user_of(identity)?.account),
            Credential::Signature(signer) => signer.account(iam),
        }
    }

    /// Names this principal in the current call's audit record.
    pub(crate) fn note(&self, caller: Option<&Caller>) {
        let session = self.session().map(|claims| RecordedIdentity {
            role_arn: &claims.role,
            user_name: &claims.name,
            source_identity: &claims.source_identity,
            session_issued: Millis(claims.issued_ms),
            ..RecordedIdentity::default()
        });
        audit::note(|facts| facts.set_caller(caller, session));
    }

    /// Returns the caller's role session, if any.
    #[must_use]
    pub fn session(&self) -> Option<&Claims> {
        match &self.0 {
            Credential::Certificate { session, .. } => session.as_ref(),
            Credential::Signature(signer) => signer.role_session(),
        }
    }

    /// Returns the access key that signed the request itself. Temporary credentials do not count, even if they came
    /// from one.
    pub fn access_key_id(&self) -> Option<&str> {
        self.user_key().filter(|_| matches!(&self.0, Credential::Signature(signer) if signer.expires_ms.is_none()))
    }

    /// Returns the access key behind a user's own or temporary credentials.
    pub(crate) fn user_key(&self) -> Option<&str> {
        let Credential::Signature(signer) = &self.0 else { return None };
        let (Subject::AccessKey(id) | Subject::UserSession { id, .. }) = &signer.subject else { return None };
        Some(id)
    }

    /// Returns the identity in the client certificate, unless the request is signed.
    #[must_use]
    pub const fn identity(&self) -> Option<&Identity> {
        match &self.0 {
            Credential::Certificate { identity, .. } => Some(identity),
            Credential::Signature(_) => None,
        }
    }
}

/// Shows the same text for a caller and all sessions that derive from it.
impl fmt::Display for AuthenticatedPrincipal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Credential::Certificate { identity, .. } => identity.fmt(out),
            Credential::Signature(signer) => signer.origin.fmt(out),
        }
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
        recheck_client(&call, tls, now)?;
        if let Some(signer) = &call.client().signer {
            return Ok(Self { principal: AuthenticatedPrincipal::signed(signer), call });
        }
        if let Some(signer) = Signer::of_certificate(call.client(), sessions)? {
            signer.check_validity(now)?;
            // Ignoring a token would run the call with other rights than the caller expects.
            return match call.token() {
                Ok(None) => Ok(Self { principal: AuthenticatedPrincipal::signed(&Arc::new(signer)), call }),
                _ => Err(reject_session(&call, SessionTokenError::Unauthentic)),
            };
        }
        let identity = certificate_identity(call.client()).map_err(|why| reject_certificate(&call, &why))?;
        // An invalid token fails the call. There is no fallback to the certificate's own user.
        let open = |token: &[u8]| Claims::decrypt(sessions, &identity, token, now);
        let session = call.token().and_then(|token| token.map(open).transpose());
        let session = session.map_err(|why| reject_session(&call, why))?;
        let principal = AuthenticatedPrincipal(Credential::Certificate { identity, session });
        Ok(Self { call, principal })
    }

    /// Authenticates again, because certificates and sessions can become invalid while a stream is open.
    ///
    /// # Errors
    /// Fails with [`Reason::Unauthenticated`] if the certificate or session is no longer valid.
    pub(super) fn recheck(&self, tls: &ServerTls, now: Millis) -> Result<(), Refusal> {
        recheck_client(&self.call, tls, now)?;
        let session = self.principal.session().map_or(Ok(()), |claims| claims.check_validity(now));
        session.map_err(|why| reject_session(&self.call, why))
    }

    pub(super) const fn principal(&self) -> &AuthenticatedPrincipal {
        &self.principal
    }

    pub(super) const fn call(&self) -> &Call {
        &self.call
    }
}

fn recheck_client(call: &Call, tls: &ServerTls, now: Millis) -> Result<(), Refusal> {
    let ClientInfo { peer, signer, .. } = call.client();
    peer.iter().try_for_each(|peer| tls.recheck(peer)).map_err(|why| reject_certificate(call, &why))?;
    signer.iter().try_for_each(|signer| signer.check_validity(now))
}

fn certificate_identity(client: &ClientInfo) -> Result<Identity, String> {
    client.certified.clone().map_or_else(|| peer_identity(client.peer.as_ref().ok_or("no client certificate")?), Ok)
}

/// The account for whose share of the node a certificate counts. Never use it for a decision.
pub(crate) fn certificate_account(peer: &TlsPeer, iam: &IamIndex) -> Option<AccountId> {
    match peer.role.as_deref() {
        Some((names, _)) => Arn::parse("", &names.session_arn).ok()?.account().filter(|it| iam.account(*it).is_some()),
        None => Some(iam.user_of(&peer_identity(peer).ok()?)?.account),
    }
}

fn peer_identity(peer: &TlsPeer) -> Result<Identity, String> {
    let named = peer.identities().map_err(|why| why.to_string())?;
    let kind = match &named {
        PeerIdentity::Spiffe(_) => IdentityKind::Spiffe,
        PeerIdentity::Dns(_) => IdentityKind::Dns,
        PeerIdentity::Uri(_) => IdentityKind::Uri,
    };
    Identity::new(kind, named.as_str()).map_err(|why| why.to_string())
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
