//! Adds the claims from a provider's UserInfo endpoint to a verified identity (OpenID Connect Core, section 5.3).

use bytes::Bytes;
use http::header::AUTHORIZATION;
use serde_json::Value;

use bascule_authz::web_identity::WebIdentity;
use bascule_egress::Http;

use crate::jwt::{claim_values, has_aws_claims};
use crate::provider::{Configuration, request_json};

/// Asks the provider, if it has such an endpoint. The claims of the ID token stay as they are.
///
/// # Errors
/// Says why the request failed, or why its response cannot be used.
pub async fn add_claims(
    http: &Http,
    configuration: &Configuration,
    access_token: &str,
    identity: &mut WebIdentity,
) -> Result<(), String> {
    if !configuration.has("userinfo_endpoint") {
        return Ok(());
    }
    let request = http::Request::get(configuration.endpoint("userinfo_endpoint")?);
    let response = request_json(http, request.header(AUTHORIZATION, format!("Bearer {access_token}")), Bytes::new());
    merge(identity, &response.await?).map_err(|why| format!("the response of the UserInfo endpoint {why}"))
}

fn merge(identity: &mut WebIdentity, response: &Value) -> Result<(), &'static str> {
    if response["sub"] != identity.subject.as_str() {
        return Err("has another `sub` than the ID token");
    }
    if has_aws_claims(response) {
        return Err("has https://aws.amazon.com/ claims, such as session tags, which are not supported");
    }
    let mut more = claim_values(response);
    // Condition keys ignore case.
    more.retain(|(name, _)| identity.claims.iter().all(|(known, _)| !known.eq_ignore_ascii_case(name)));
    identity.claims.extend(more);
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn claims_are_added_only_for_the_same_subject_and_replace_none() {
        let claim = |name: &str, value: &str| (name.to_owned(), vec![value.to_owned()]);
        let claims = vec![claim("sub", "7"), claim("email", "a")];
        let token = WebIdentity { provider: String::new(), subject: "7".to_owned(), audience: String::new(), claims };
        for (response, expected) in [
            (json!({"sub": "7", "Email": "b", "groups": ["g"]}), Some(vec![claim("groups", "g")])),
            (json!({"sub": "8", "groups": ["g"]}), None),
            (json!({"groups": ["g"]}), None),
            (json!(["7"]), None),
            (json!({"sub": "7", "https://aws.amazon.com/tags": {}}), None),
        ] {
            let mut identity = token.clone();
            let merged = merge(&mut identity, &response).ok().map(|()| identity.claims);
            assert_eq!(merged, expected.map(|more| [token.claims.clone(), more].concat()), "{response}");
        }
    }
}
