//! The principal behind a verified request signature or a role certificate.

use serde::{Deserialize, Serialize};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_authz::{Caller, UnknownPrincipal};
use bascule_keyring::session::SessionKeys;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_view::iam_index::IamIndex;

use crate::audit;
use crate::stack::ClientInfo;
use crate::stack::session::Claims;

/// Who signed a request. Temporary credentials and role certificates carry it, so all nodes must be able to read it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Signer {
    pub(crate) subject: Subject,
    /// The user or web identity that started the chain of sessions. Rate limits use it, so new sessions do not evade them.
    pub(crate) origin: String,
    /// Set for temporary credentials.
    pub(crate) expires_ms: Option<u64>,
}

/// Whose permissions a signer has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) enum Subject {
    /// The user who owns this access key id, while the key is active.
    AccessKey(String),
    /// The same user with credentials from `GetSessionToken`. Nodes can read it from feature level 3.
    UserSession { id: String, issued_ms: u64 },
    /// A role session.
    Role(Claims),
    /// The administrator of `basculed dev`, whose key is not stored in the cluster.
    DevUser { account: u64, name: String },
}

/// Binds a session to a public key, so that not even another trusted CA can copy it into a certificate of its own. No
/// certificate identity has this prefix.
fn binding(key_sha256: [u8; 32]) -> String {
    format!("key:{}", hex::encode(key_sha256))
}

impl Signer {
    /// Encrypts the session for a role certificate with this public key.
    pub(crate) fn encrypt_for_key(&self, keys: &SessionKeys, key_sha256: [u8; 32]) -> Result<Vec<u8>, String> {
        let plain = serde_json::to_vec(self).map_err(|error| error.to_string())?;
        let expires = Millis(self.expires_ms.ok_or("the session has no end")?);
        keys.issue(&binding(key_sha256), &plain, expires).map_err(|error| error.to_string())
    }

    /// Returns the session in the client's certificate, if that is a role certificate, and notes its origin.
    pub(crate) fn of_certificate(client: &ClientInfo, keys: &SessionKeys) -> Result<Option<Self>, Refusal> {
        let Some((names, key)) = client.peer.as_ref().and_then(|peer| peer.role.as_deref()) else { return Ok(None) };
        let plain = keys.decrypt(&binding(*key), &names.session).ok();
        let signer = plain.and_then(|plain| serde_json::from_slice::<Self>(&plain).ok()).ok_or_else(|| {
            let message =
                "the session in this certificate is not from this cluster, or its key was retired: log in again";
            Refusal::new(Reason::CredentialsExpired, message)
        })?;
        audit::note(|facts| facts.set_origin(&signer.origin));
        Ok(Some(signer))
    }

    /// Looks the signer up for each decision, so that revocation also stops calls in progress.
    pub(crate) fn resolve(&self, iam: &IamIndex) -> Result<Caller, UnknownPrincipal> {
        let user = match &self.subject {
            Subject::Role(claims) => return claims.resolve(iam, None),
            Subject::AccessKey(id) | Subject::UserSession { id, .. } => {
                iam.access_key(id).filter(|(_, key)| key.active).map(|(user, _)| user)
            }
            Subject::DevUser { account, name } => {
                AccountId::from_number(*account).and_then(|account| iam.user(account, name))
            }
        };
        let caller = Caller::of_user(iam, user.ok_or(UnknownPrincipal::InactiveKey)?)?;
        let Subject::UserSession { issued_ms, .. } = self.subject else { return Ok(caller) };
        Ok(caller.with_credentials_issued(Millis(issued_ms)))
    }

    pub(super) fn account(&self, iam: &IamIndex) -> Option<AccountId> {
        match &self.subject {
            Subject::Role(claims) => Some(iam.role_of(&claims.role)?.account),
            Subject::AccessKey(id) | Subject::UserSession { id, .. } => Some(iam.access_key(id)?.0.account),
            Subject::DevUser { account, .. } => AccountId::from_number(*account),
        }
    }

    pub(crate) const fn role_session(&self) -> Option<&Claims> {
        match &self.subject {
            Subject::Role(claims) => Some(claims),
            Subject::AccessKey(_) | Subject::UserSession { .. } | Subject::DevUser { .. } => None,
        }
    }

    /// Fails if temporary credentials are not valid at this time.
    pub(crate) fn check_validity(&self, now: Millis) -> Result<(), Refusal> {
        if let Some(expires_ms) = self.expires_ms.filter(|expires_ms| now.0 >= *expires_ms) {
            let at = Millis(expires_ms).rfc3339_seconds();
            let message =
                format!("The security token included in the request expired at {at}. Request new credentials.");
            return Err(Refusal::new(Reason::CredentialsExpired, message));
        }
        let session = self.role_session().map_or(Ok(()), |claims| claims.check_validity(now));
        session.map_err(|error| Refusal::new(Reason::Unauthenticated, error.to_string()))
    }
}
