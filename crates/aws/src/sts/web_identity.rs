//! `AssumeRoleWithWebIdentity`, where an OpenID Connect token takes the place of a signature.

use std::sync::Arc;

use bascule_egress::Http;
use bascule_ingress::signed::SignedApi;
use bascule_ingress::stack::ClientInfo;
use bascule_model::ambient::{Clock, Spawn};
use bascule_model::arn::Arn;
use bascule_oidc::kubernetes::KubernetesApi;
use bascule_oidc::{Error, Verifier, WebIdentity};

use crate::errors::AwsError;
use crate::limits::SMALL_BODY_BYTES;
use crate::query::{self, Params};
use crate::service::{Request, Response, respond};
use crate::sts::{NAMESPACE, role_request, role_result, to_error};
use crate::xml;

pub(super) const ACTION: &str = "AssumeRoleWithWebIdentity";

/// Exchanges tokens for role credentials.
pub(crate) struct WebIdentities(Verifier);

impl WebIdentities {
    pub(crate) fn new(
        http: Http,
        kubernetes: Option<KubernetesApi>,
        clock: Arc<dyn Clock>,
        spawn: Arc<dyn Spawn>,
    ) -> Self {
        Self(Verifier::new(Arc::new(http), clock, spawn).with_kubernetes(kubernetes))
    }

    /// Verifies a token against the providers in the role's account.
    pub(super) async fn verify(&self, api: &SignedApi, token: &str, role_arn: &str) -> Result<WebIdentity, AwsError> {
        let account = Arn::parse("RoleArn", role_arn).ok().and_then(|arn| arn.account());
        let account = account.ok_or_else(|| query::invalid("RoleArn", "must be the ARN of a role"))?;
        self.0.verify(token, account, || api.view()).await.map_err(token_error)
    }

    /// The parameters, if the request is for this action. Large forms are not parsed before authentication.
    pub(crate) fn parameters(request: &Request) -> Option<Params> {
        if !request.is_query_protocol() || request.body.len() > SMALL_BODY_BYTES || request.discarded_body.is_some() {
            return None;
        }
        let mut params = Params::from_request(request).ok()?;
        (params.action().ok()? == ACTION).then_some(params)
    }

    pub(crate) async fn assume_role(
        &self,
        api: &SignedApi,
        client: &ClientInfo,
        mut params: Params,
        request_id: &str,
    ) -> Result<Response, AwsError> {
        let (request, token) = (role_request(&mut params)?, params.required("WebIdentityToken")?);
        params.finish()?;
        let identity = self.verify(api, &token, &request.role_arn).await?;
        let mut result = role_result(&api.assume_role_with_web_identity(client, &identity, request).map_err(to_error)?);
        result["SubjectFromWebIdentityToken"] = identity.subject.into();
        result["Audience"] = identity.audience.into();
        result["Provider"] = format!("https://{}", identity.provider).into();
        Ok(respond(xml::CONTENT_TYPE, xml::response(NAMESPACE, ACTION, &result, request_id)))
    }
}

fn token_error(error: Error) -> AwsError {
    let code = match error {
        Error::Invalid(_) => "InvalidIdentityToken",
        Error::Expired => "ExpiredTokenException",
        Error::NoKeys => "IDPCommunicationError",
        Error::NoView(refusal) => return (*refusal).into(),
    };
    AwsError::new(400, code, error.to_string())
}
