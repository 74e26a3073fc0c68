//! OIDC providers: the issuers whose tokens an account accepts for AssumeRoleWithWebIdentity.

use serde_json::Value;

use bascule_api::iam::v1::{
    CreateOidcProviderRequest, DeleteOidcProviderRequest, DescribeOidcProviderRequest, ListOidcProvidersRequest,
    OidcProvider, UpdateOidcProviderRequest,
};
use bascule_api::status::Refusal;
use bascule_handlers::resource_handlers;
use bascule_handlers::resources::{Draft, ResourceDefinition};
use bascule_ingress::errors;
use bascule_model::cause::Cause;
use bascule_model::limits::Quotas;
use bascule_statemachine::level::resources::{OIDC_PROVIDER, ResourceLevels};

use crate::Handlers;
use crate::limits::{
    OIDC_CLIENT_IDS_LIMIT_COUNT, OIDC_NAME_LIMIT_BYTES, OIDC_PROVIDERS_LIMIT_COUNT, OIDC_STORED_KEYS_LIMIT_BYTES,
    OIDC_THUMBPRINTS_LIMIT_COUNT,
};

/// The length of a SHA-1 hash in hex.
const THUMBPRINT_BYTES: usize = 40;

struct OidcProviders;

impl ResourceDefinition for OidcProviders {
    type Create = CreateOidcProviderRequest;
    type Shown = OidcProvider;

    const LEVELS: ResourceLevels = OIDC_PROVIDER;
    const NOUN: &'static str = "OIDC provider";

    fn check_name(name: &str) -> Result<(), Refusal> {
        let allowed = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_~:/".contains(&byte));
        let has_host = name.starts_with(|first: char| first.is_ascii_alphanumeric()) && !name.contains("//");
        if allowed && has_host && name.len() <= OIDC_NAME_LIMIT_BYTES {
            return Ok(());
        }
        let reason =
            format!("it must be the issuer URL without `https://` or a query, at most {OIDC_NAME_LIMIT_BYTES} bytes");
        Err(errors::field("Name", reason, name))
    }

    fn check(provider: &mut CreateOidcProviderRequest) -> Result<(), Refusal> {
        check_client_ids(&provider.client_ids)?;
        let thumbprints = &provider.thumbprints;
        if thumbprints.len() > OIDC_THUMBPRINTS_LIMIT_COUNT {
            let reason = format!("there must be at most {OIDC_THUMBPRINTS_LIMIT_COUNT}");
            return Err(errors::field("Thumbprints", reason, &thumbprints.len().to_string()));
        }
        if let Some(other) = thumbprints.iter().find(|it| it.len() != THUMBPRINT_BYTES || !it.is_ascii()) {
            return Err(errors::field("Thumbprints", format!("each must have {THUMBPRINT_BYTES} characters"), other));
        }
        if provider.jwks.is_empty() { Ok(()) } else { check_keys(&provider.jwks) }
    }

    /// Single client ids are added and removed here, so that concurrent calls do not undo each other.
    async fn prepare(draft: &mut Draft<'_, CreateOidcProviderRequest>) -> Result<(), Refusal> {
        if draft.old.is_none() {
            return Ok(());
        }
        let update: UpdateOidcProviderRequest = draft.request.message();
        check_client_ids(&update.add_client_ids)?;
        check_client_ids(&update.remove_client_ids)?;
        let ids = &mut draft.resource.client_ids;
        for id in update.add_client_ids {
            if !ids.contains(&id) {
                ids.push(id);
            }
        }
        ids.retain(|id| !update.remove_client_ids.contains(id));
        check_client_ids(ids)
    }

    fn limit(_: &Quotas) -> u32 {
        OIDC_PROVIDERS_LIMIT_COUNT
    }
}

fn check_client_ids(ids: &[String]) -> Result<(), Refusal> {
    if ids.len() > OIDC_CLIENT_IDS_LIMIT_COUNT {
        let reason = format!("there must be at most {OIDC_CLIENT_IDS_LIMIT_COUNT}");
        return Err(errors::field("ClientIds", reason, &ids.len().to_string()));
    }
    match ids.iter().find(|id| !(1..=OIDC_NAME_LIMIT_BYTES).contains(&id.len())) {
        Some(id) => Err(errors::field("ClientIds", format!("each must have 1 to {OIDC_NAME_LIMIT_BYTES} bytes"), id)),
        None => Ok(()),
    }
}

/// Errors never quote the text, because it may contain a private key.
fn check_keys(jwks: &str) -> Result<(), Refusal> {
    let invalid = |reason: &str| Err(errors::field("Jwks", reason, ""));
    if jwks.len() > OIDC_STORED_KEYS_LIMIT_BYTES {
        return invalid(&format!("the limit is {OIDC_STORED_KEYS_LIMIT_BYTES} bytes"));
    }
    let set: Value = serde_json::from_str(jwks).unwrap_or_default();
    match set.get("keys").and_then(Value::as_array) {
        Some(keys) if keys.iter().any(|key| key.get("d").or(key.get("k")).is_some()) => {
            invalid("it contains a private or symmetric key; give public keys only")
        }
        Some(keys) if !keys.is_empty() => Ok(()),
        _ => invalid("it must be a JSON object with a non-empty array `keys`").map_err(|it| it.because(Cause::NotJson)),
    }
}

resource_handlers! {
    OidcProviders:
        CreateOidcProviderRequest,
        DescribeOidcProviderRequest,
        UpdateOidcProviderRequest,
        DeleteOidcProviderRequest,
        ListOidcProvidersRequest,
}
