//! Exchanges a verified OpenID Connect token for a client certificate that carries a role session.

use bascule_api::iam::v1::AssumeRoleRequest;
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_authz::web_identity::WebIdentity;
use bascule_model::time::Millis;
use bascule_pki::request::key_sha256;
use bascule_pki::role::RoleNames;
use bascule_statemachine::level::Feature;

use crate::ports::role_certificates::SignedRole;
use crate::services::Services;
use crate::signed::SignedApi;
use crate::stack::{ClientInfo, Signer, Subject};
use crate::{audit, errors};

/// A role session in a certificate.
pub struct RoleCertificate {
    /// The certificate.
    pub signed: SignedRole,
    /// The ARN of the session.
    pub arn: String,
    /// When the session and the certificate end.
    pub expires: Millis,
}

impl SignedApi {
    /// Starts a role session, and certifies it for the key in `certificate_request`.
    ///
    /// # Errors
    /// As [`SignedApi::assume_role_with_web_identity`]; also if the request is invalid, or this node cannot sign.
    pub async fn certify_web_identity(
        &self,
        client: &ClientInfo,
        identity: &WebIdentity,
        request: AssumeRoleRequest,
        certificate_request: String,
    ) -> Result<RoleCertificate, Refusal> {
        let (claims, origin) = self.web_identity_session(client, identity, request)?;
        Services::require_feature(&*self.view()?, Feature::RoleCertificates)?;
        // The text is not quoted, because it may be a private key by mistake.
        let key = key_sha256(&certificate_request);
        let key = key.map_err(|error| errors::field("CertificateRequest", error.to_string(), ""))?;
        let (arn, expires) = (claims.arn(), Millis(claims.expires_ms));
        let signer = Signer { subject: Subject::Role(claims), origin, expires_ms: Some(expires.0) };
        let session = signer.encrypt_for_key(&self.services.sessions, key);
        let names = RoleNames { session_arn: arn.clone(), session: session.map_err(|why| errors::internal(&why))? };
        let signed =
            self.services.role_certificates.sign(certificate_request, names, expires).await.map_err(|why| {
                tracing::error!(why, "cannot issue a role certificate");
                Refusal::new(Reason::KeyUnavailable, "This node cannot issue certificates. Its log has the cause.")
            })?;
        let issued =
            serde_json::json!({"serial": hex::encode(&signed.serial), "expiration": expires.rfc3339_seconds()});
        audit::note(|facts| facts.response = serde_json::json!({"certificate": issued, "sessionArn": arn}).to_string());
        Ok(RoleCertificate { signed, arn, expires })
    }
}
