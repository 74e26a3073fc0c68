//! IAM operations on OpenID Connect providers, whose tokens `AssumeRoleWithWebIdentity` accepts.

use serde_json::json;

use bascule_api::iam::v1;
use bascule_api::status::Refusal;

use super::{Call, Output, not_found, render};
use crate::query::invalid;

/// Takes the ARN of a provider in the caller's account, and returns the provider's name.
fn name(call: &mut Call<'_>) -> Result<String, Refusal> {
    let arn = call.params.required("OpenIDConnectProviderArn")?;
    let scope = &call.context.scope;
    let prefix = format!("arn:{}:iam::{}:oidc-provider/", scope.partition(), scope.account());
    arn.strip_prefix(&prefix).map(str::to_owned).ok_or_else(|| not_found("OpenID Connect provider", &arn))
}

pub(super) async fn create(mut call: Call<'_>) -> Output {
    let url = call.params.required("Url")?;
    let name = url.strip_prefix("https://").ok_or_else(|| invalid("Url", "must start with https://"))?.to_owned();
    let client_ids = call.params.texts("ClientIDList")?;
    call.params.reject_items("ThumbprintList")?;
    call.params.reject_items("Tags")?;
    let response = call.send(v1::CreateOidcProviderRequest { name, client_ids, ..Default::default() }).await?;
    Ok(json!({ "OpenIDConnectProviderArn": response.oidc_provider.map(|provider| provider.arn) }))
}

pub(super) async fn get(mut call: Call<'_>) -> Output {
    let name = name(&mut call)?;
    let response = call.send(v1::DescribeOidcProviderRequest { name, allow_stale: false }).await?;
    let provider = response.oidc_provider.unwrap_or_default();
    Ok(json!({
        "Url": provider.name,
        "ClientIDList": provider.client_ids,
        "CreateDate": render::time(provider.creation_time),
        "ThumbprintList": [],
        "Tags": [],
    }))
}

/// IAM does not page this list. The account's quota of providers bounds it.
pub(super) async fn list(call: Call<'_>) -> Output {
    let (mut providers, mut page_token) = (Vec::new(), String::new());
    loop {
        let response = call.send(v1::ListOidcProvidersRequest { page_token, ..Default::default() }).await?;
        providers.extend(response.oidc_providers.iter().map(|provider| json!({ "Arn": provider.arn })));
        page_token = response.next_page_token;
        if page_token.is_empty() {
            return Ok(json!({ "OpenIDConnectProviderList": providers }));
        }
    }
}

pub(super) async fn delete(mut call: Call<'_>) -> Output {
    let name = name(&mut call)?;
    call.execute(v1::DeleteOidcProviderRequest { name, ..Default::default() }).await
}
