//! Encrypts, decrypts and validates session tokens.
//!
//! In: a session, or a token with the identity of its bearer.
//! Out: a token, or the caller while the session and its origin last.
//! Never: stores more of a session than its digest.

mod origin;

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};

use bascule_authz::Session;
use bascule_keyring::session::SessionKeys;
use bascule_model::identity::Identity;
use bascule_model::time::Millis;
use bascule_model::uid::Uid;

use crate::limits::SESSION_AHEAD_LIMIT_MS;

/// The contents of a session token.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Claims {
    /// ARN of the role.
    pub role: String,
    /// The role's uid, which distinguishes it from a later role with the same ARN.
    pub role_uid: u64,
    /// The session's name.
    pub name: String,
    /// Issue time, in milliseconds since the Unix epoch.
    pub issued_ms: u64,
    /// Expiry time, in milliseconds since the Unix epoch.
    pub expires_ms: u64,
    /// Session tags.
    pub tags: BTreeMap<String, String>,
    /// The session policy; empty for none.
    pub policy: String,
    /// The source identity; empty if not set.
    pub source_identity: String,
    /// Absent below feature level 3, because older nodes reject the field, and in the sessions of rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Box<origin::Origin>>,
}

/// Why a session token was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SessionTokenError {
    /// The authorization header is malformed or repeated.
    #[error("expected exactly one authorization header of the form `Bearer TOKEN`")]
    Header,
    /// The token is invalid or belongs to another identity.
    #[error("the session token was not issued to this certificate's identity by this cluster")]
    Unauthentic,
    /// The certificate behind a login to the console has another user now.
    #[error("the user that logged in no longer has this certificate's identity: log in again")]
    OtherUser,
    /// The session has expired.
    #[error("the session has expired: assume the role again")]
    Expired,
    /// The issue time is too far ahead of this node's clock.
    #[error("the session's issue time is in the future: check the clocks of the nodes")]
    IssuedInFuture,
}

impl Claims {
    /// The ARN of the session, which omits the role's path.
    pub(crate) fn arn(&self) -> String {
        let part = |index| self.role.split(':').nth(index).unwrap_or_default();
        let role_name = self.role.rsplit('/').next().unwrap_or_default();
        format!("arn:{}:sts::{}:assumed-role/{role_name}/{}", part(1), part(4), self.name)
    }

    /// The unique id of the role, and the session name.
    pub(crate) fn id(&self) -> String {
        format!("{:016x}:{}", self.role_uid, self.name)
    }

    /// Encrypts the claims into a token bound to `bearer`. Returns the token and its size before Base64 encoding.
    ///
    /// # Errors
    /// Fails if encryption fails or the token is too large.
    pub fn encrypt(
        &self,
        keys: &SessionKeys,
        bearer: &Identity,
    ) -> Result<(String, usize), bascule_keyring::error::Error> {
        let text = serde_json::to_vec(self).map_err(|_| bascule_keyring::error::Error::CipherRefused)?;
        let token = keys.issue(&bearer.to_string(), &text, Millis(self.expires_ms))?;
        Ok((URL_SAFE_NO_PAD.encode(&token), token.len()))
    }

    /// Decrypts and validates a token for the connection's certificate identity.
    pub(super) fn decrypt(
        keys: &SessionKeys,
        bearer: &Identity,
        token: &[u8],
        now: Millis,
    ) -> Result<Self, SessionTokenError> {
        let plain = keys.decrypt(&bearer.to_string(), token).map_err(|_| SessionTokenError::Unauthentic)?;
        let claims: Self = serde_json::from_slice(&plain).map_err(|_| SessionTokenError::Unauthentic)?;
        claims.check_validity(now)?;
        Ok(claims)
    }

    /// Checks the validity period at both ends, so that a clock jump cannot extend a session.
    pub(super) const fn check_validity(&self, now: Millis) -> Result<(), SessionTokenError> {
        if now.0 >= self.expires_ms {
            return Err(SessionTokenError::Expired);
        }
        if self.issued_ms > now.0.saturating_add(SESSION_AHEAD_LIMIT_MS) {
            return Err(SessionTokenError::IssuedInFuture);
        }
        Ok(())
    }

    fn session(&self) -> Session {
        Session {
            role_arn: self.role.clone(),
            role_uid: Uid(self.role_uid),
            name: self.name.clone(),
            issued: Millis(self.issued_ms),
            tags: self.tags.iter().map(|(key, value)| (key.clone(), value.clone())).collect(),
            policy: self.policy.clone(),
            source_identity: self.source_identity.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    fn claims(issued_ms: u64) -> Claims {
        Claims {
            role: "arn:aws:iam::000000000000:role/r".to_owned(),
            role_uid: 1,
            name: "night".to_owned(),
            issued_ms,
            expires_ms: issued_ms + HOUR_MS,
            tags: BTreeMap::new(),
            policy: String::new(),
            source_identity: String::new(),
            origin: None,
        }
    }

    #[test]
    fn clock_jump_cannot_make_a_session_valid() {
        let issued = 1_795_426_200_000;
        for (now, expected) in [
            (issued, Ok(())),
            (issued + HOUR_MS - 1, Ok(())),
            (issued + HOUR_MS, Err(SessionTokenError::Expired)),
            (issued + 1_000 * HOUR_MS, Err(SessionTokenError::Expired)),
            (u64::MAX, Err(SessionTokenError::Expired)),
            // The boundary of the allowed clock skew.
            (issued - SESSION_AHEAD_LIMIT_MS, Ok(())),
            (issued - SESSION_AHEAD_LIMIT_MS - 1, Err(SessionTokenError::IssuedInFuture)),
            (0, Err(SessionTokenError::IssuedInFuture)),
        ] {
            assert_eq!(claims(issued).check_validity(Millis(now)), expected, "{now}");
        }
    }
}
