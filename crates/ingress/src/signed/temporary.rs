//! Temporary credentials. Only a digest is stored: the session token holds the secret and the principal, encrypted with a cluster key.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use bascule_api::iam::v1::AssumeRoleRequest;
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_authz::web_identity::WebIdentity;
use bascule_keyring::error::Error as KeyError;
use bascule_keyring::limits::SESSION_TOKEN_LIMIT_BYTES;
use bascule_model::connection::Secret;
use bascule_model::time::Millis;
use bascule_permissions::operation::Operation;
use bascule_routing::access_keys;
use bascule_statemachine::level::Feature;
use bascule_statemachine::level::resources::OIDC_PROVIDER;

use crate::limits::{SESSION_LIMIT_SECONDS, SESSION_MIN_SECONDS, USER_SESSION_LIMIT_SECONDS};
use crate::sessions::first_session;
use crate::signed::{SignedApi, SignedCaller, invalid_credentials};
use crate::stack::{Claims, ClientInfo, Signer, Subject, secret_guard};
use crate::{audit, errors, session_record};

/// Credentials that expire.
pub struct TemporaryCredentials {
    /// `ASIA` and 16 characters.
    pub access_key_id: String,
    /// The key that signs requests.
    pub secret_access_key: Secret,
    /// Sent with each request.
    pub session_token: Secret,
    /// When they expire.
    pub expires: Millis,
    /// The size of the token, in percent of its limit.
    pub size_percent: usize,
}

/// The credentials of a role session.
pub struct RoleCredentials {
    /// The credentials.
    pub credentials: TemporaryCredentials,
    /// The ARN of the session.
    pub arn: String,
    /// The unique id of the role, and the session name.
    pub id: String,
    /// Empty if there is none.
    pub source_identity: String,
}

/// The contents of a session token.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Token {
    signer: Signer,
    secret: String,
}

/// Binds a token to its key id. No certificate identity has this prefix, so gRPC tokens and these are not interchangeable.
fn binding(key_id: &str) -> String {
    format!("sigv4:{key_id}")
}

impl SignedApi {
    pub(super) async fn await_record_of(&self, token: &str) {
        session_record::await_record(&self.services.sessions, &STANDARD.decode(token).unwrap_or_default()).await;
    }

    pub(super) fn decrypt_token(&self, key_id: &str, token: &str) -> Option<(Signer, Secret)> {
        let plain = self.services.sessions.decrypt(&binding(key_id), &STANDARD.decode(token).ok()?).ok()?;
        let Token { signer, secret } = serde_json::from_slice(&plain).ok()?;
        Some((signer, Secret::new(secret)))
    }

    fn issue(&self, subject: Subject, origin: &str, expires: Millis) -> Result<TemporaryCredentials, Refusal> {
        let generated = access_keys::random_key(&self.services.crypto, "ASIA");
        let (access_key_id, secret) = generated.map_err(|error| errors::crypto_error(&error))?;
        let signer = Signer { subject, origin: origin.to_owned(), expires_ms: Some(expires.0) };
        let session_arn = signer.role_session().map(Claims::arn);
        let plain = serde_json::to_vec(&Token { signer, secret: secret.reveal().to_owned() });
        let plain = plain.map_err(|_| errors::internal("cannot serialize a session token"))?;
        let token = self.services.sessions.issue(&binding(&access_key_id), &plain, expires).map_err(|error| match error {
            KeyError::CipherRefused => Refusal::new(
                Reason::PolicyTooLong,
                format!("The session policy and tags do not fit in a token of {SESSION_TOKEN_LIMIT_BYTES} bytes. Shorten them."),
            ),
            other => errors::internal(&other.to_string()),
        })?;
        let issued = serde_json::json!({"accessKeyId": access_key_id, "expiration": expires.rfc3339_seconds()});
        let response = serde_json::json!({"credentials": issued, "sessionArn": session_arn});
        audit::note(|facts| facts.response = response.to_string());
        Ok(TemporaryCredentials {
            access_key_id,
            secret_access_key: secret,
            session_token: Secret::new(STANDARD.encode(&token)),
            expires,
            size_percent: (token.len() * 100).div_ceil(SESSION_TOKEN_LIMIT_BYTES),
        })
    }

    fn issue_for_role(&self, claims: Claims, origin: &str) -> Result<RoleCredentials, Refusal> {
        let (arn, id, source_identity) = (claims.arn(), claims.id(), claims.source_identity.clone());
        let expires = Millis(claims.expires_ms);
        let credentials = self.issue(Subject::Role(claims), origin, expires)?;
        tracing::info!(session = arn, origin, key_id = credentials.access_key_id, "issued temporary credentials");
        Ok(RoleCredentials { credentials, arn, id, source_identity })
    }

    /// Starts a role session for the holder of a verified OpenID Connect token.
    ///
    /// # Errors
    /// [`Reason::AccessDenied`], whether the role is missing or does not trust the identity; validation errors as for `AssumeRole`.
    pub fn assume_role_with_web_identity(
        &self,
        client: &ClientInfo,
        identity: &WebIdentity,
        request: AssumeRoleRequest,
    ) -> Result<RoleCredentials, Refusal> {
        let (claims, origin) = self.web_identity_session(client, identity, request)?;
        self.issue_for_role(claims, &origin)
    }

    /// Returns the session and its origin.
    pub(super) fn web_identity_session(
        &self,
        client: &ClientInfo,
        identity: &WebIdentity,
        request: AssumeRoleRequest,
    ) -> Result<(Claims, String), Refusal> {
        let (view, now) = (self.view()?, self.services.clock.wall());
        let WebIdentity { provider, subject, .. } = identity;
        audit::note_parameters(&request);
        let denied = |why: &str| {
            tracing::info!(provider, subject, resource = request.role_arn, why, "access denied");
            let message = "Not authorized to perform sts:AssumeRoleWithWebIdentity. Check the role's trust policy.";
            Refusal::new(Reason::AccessDenied, message)
        };
        let role = view.iam.role_of(&request.role_arn).ok_or_else(|| denied("the role does not exist"))?;
        // Each account registers its own keys for an issuer, so it must not be able to use up the limits of another account.
        let origin = format!("oidc:{}:{provider}:{subject}", role.account);
        audit::note(|facts| {
            facts.set_web_identity(&origin, subject);
            (facts.account, facts.control_index) = (Some(role.account), view.index.0);
        });
        self.stack.check_rate(&origin)?;
        identity
            .authorize(&view, role, &request.role_session_name, client.from, now, audit::note_decision)
            .map_err(|why| denied(&why))?;
        audit::required()?.admit_account(role.account, Some(&request))?;
        secret_guard::check(Operation::AssumeRole, &request, |_| false)?;
        let registered = view.resource(OIDC_PROVIDER.kind, role.account, provider);
        let uid = registered.ok_or_else(|| denied("the provider was deleted"))?.uid;
        let session = first_session(role, request, now)?;
        Ok((if view.has(Feature::UniqueIdentities) { session.started_by(uid, None) } else { session }, origin))
    }
}

impl SignedCaller {
    /// Starts a role session, with the checks of the gRPC call.
    ///
    /// # Errors
    /// The same as over gRPC.
    pub async fn assume_role(
        &self,
        request: AssumeRoleRequest,
        deadline: Duration,
    ) -> Result<RoleCredentials, Refusal> {
        let origin = &self.signer()?.origin;
        let claims = Box::pin(self.api.sessions.role_session(self.incoming(request, deadline))).await?;
        self.api.issue_for_role(claims, origin)
    }

    /// Issues temporary credentials for the calling user. They stop working when the user's access key does.
    ///
    /// # Errors
    /// [`Reason::AccessDenied`] for a session, which could otherwise renew itself forever; [`Reason::ValidationFailed`].
    pub fn session_token(&self, seconds: Option<u32>) -> Result<TemporaryCredentials, Refusal> {
        let signer = self.signer()?;
        self.api.stack.check_rate(&signer.origin)?;
        audit::required()?.admit_account(self.scope.account(), None)?;
        if signer.expires_ms.is_some() || signer.role_session().is_some() {
            return Err(Refusal::new(Reason::AccessDenied, "Cannot call GetSessionToken with session credentials"));
        }
        let seconds = seconds.unwrap_or(SESSION_LIMIT_SECONDS);
        if !(SESSION_MIN_SECONDS..=USER_SESSION_LIMIT_SECONDS).contains(&seconds) {
            let reason = format!("it must be {SESSION_MIN_SECONDS} to {USER_SESSION_LIMIT_SECONDS}");
            return Err(errors::field("DurationSeconds", reason, &seconds.to_string()));
        }
        let now = self.api.services.clock.wall();
        let subject = match signer.subject.clone() {
            Subject::AccessKey(id) if self.api.view()?.has(Feature::DenyEverywhere) => {
                Subject::UserSession { id, issued_ms: now.0 }
            }
            other => other,
        };
        self.api.issue(subject, &signer.origin, now.plus(u64::from(seconds) * 1_000))
    }

    /// A certificate cannot be exchanged for credentials, because they would survive its revocation.
    fn signer(&self) -> Result<&Signer, Refusal> {
        self.client.signer.as_deref().ok_or_else(invalid_credentials)
    }
}
