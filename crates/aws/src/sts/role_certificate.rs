//! Bascule's own form of `AssumeRoleWithWebIdentity`, which returns a client certificate instead of access keys.

use serde::Deserialize;
use serde_json::json;

use bascule_api::iam::v1::AssumeRoleRequest;
use bascule_ingress::signed::{RoleCertificate, SignedApi};
use bascule_ingress::stack::ClientInfo;

use crate::errors::AwsError;
use crate::limits::SMALL_BODY_BYTES;
use crate::service::{Request, Response, respond};
use crate::sts::to_error;
use crate::sts::web_identity::{ACTION, WebIdentities};

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Input {
    role_arn: String,
    role_session_name: String,
    web_identity_token: String,
    certificate_request: String,
    #[serde(default)]
    duration_seconds: u32,
}

pub(crate) fn is_addressed(request: &Request) -> bool {
    request.target("Bascule") == Some(ACTION)
}

pub(crate) async fn handle(
    identities: &WebIdentities,
    api: &SignedApi,
    client: &ClientInfo,
    request: &Request,
) -> Result<Response, AwsError> {
    let Input { role_arn, role_session_name, web_identity_token, certificate_request, duration_seconds } =
        parse(request)?;
    let identity = identities.verify(api, &web_identity_token, &role_arn).await?;
    let session = AssumeRoleRequest { role_arn, role_session_name, duration_seconds, ..AssumeRoleRequest::default() };
    let issued = api.certify_web_identity(client, &identity, session, certificate_request).await;
    let RoleCertificate { signed, arn, expires } = issued.map_err(to_error)?;
    let result = json!({
        "Certificate": signed.certificate,
        "CaCertificates": signed.authorities,
        "AssumedRoleArn": arn,
        "Expiration": expires.rfc3339_seconds(),
    });
    Ok(respond("application/x-amz-json-1.1", result.to_string()))
}

/// The parser's message is left out, because it can quote the token.
fn parse(request: &Request) -> Result<Input, AwsError> {
    let is_small = request.body.len() <= SMALL_BODY_BYTES && request.discarded_body.is_none();
    is_small.then(|| serde_json::from_slice(&request.body).ok()).flatten().ok_or_else(|| {
        let message = format!(
            "The body must be a JSON object of at most {SMALL_BODY_BYTES} bytes, with only the texts RoleArn, \
             RoleSessionName, WebIdentityToken and CertificateRequest, and the optional number DurationSeconds."
        );
        AwsError::new(400, "ValidationException", message)
    })
}
