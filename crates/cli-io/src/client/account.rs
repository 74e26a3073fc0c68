//! Expands short names to ARNs in the caller's account.

use bascule_api::error::Error as Failure;
use bascule_api::iam::v1::{AssumeRoleRequest, AssumeRoleResponse, GetCallerIdentityRequest, GetRoleRequest};
use bascule_api::reasons::Reason;

use crate::client::ApiClient;
use crate::error::Error;

/// Looks up the caller's account and returns the ARN of `resource`, such as `role/deploy`, in it.
///
/// # Errors
/// Fails with [`Error::AccountUnknown`] if the caller maps to no principal, or if an older cluster denies the lookup.
pub async fn arn_in_own_account(client: &ApiClient, resource: &str) -> Result<String, Error> {
    let asked = client.read(GetCallerIdentityRequest {}).await;
    let response = asked.map_err(|error| {
        let Error::Call(failed) = &error else { return error };
        let Failure::Refused(refusal) = &failed.source else { return error };
        if refusal.reason != Reason::AccessDenied {
            return error;
        }
        let likely = refusal.metadata.get("principal").and_then(|principal| arn_in_account_of(principal, resource));
        Error::AccountUnknown { name: resource.to_owned(), likely, source: Box::new(error) }
    })?;
    if !response.problem.is_empty() {
        let source =
            Error::EntryFailed { code: Reason::AccessDenied.name().to_owned(), cause: None, message: response.problem };
        return Err(Error::AccountUnknown { name: resource.to_owned(), likely: None, source: Box::new(source) });
    }
    arn_in_account_of(&response.arn, resource)
        .ok_or(Error::MissingResponseField { operation: "GetCallerIdentity", field: "arn" })
}

/// Assumes a role, which `request` may give as an ARN, `NAME` or `role/NAME`. Returns its ARN and the session.
///
/// # Errors
/// Fails like [`arn_in_own_account`], or if the role cannot be assumed.
pub async fn assume_role(
    client: &ApiClient,
    request: AssumeRoleRequest,
) -> Result<(String, AssumeRoleResponse), Error> {
    // Retrying is safe: a token from a lost response is never used.
    let assume = async |role_arn: String| {
        let response = client.read(AssumeRoleRequest { role_arn: role_arn.clone(), ..request.clone() }).await;
        response.map(|response| (role_arn, response))
    };
    if request.role_arn.starts_with("arn:") {
        return assume(request.role_arn.clone()).await;
    }
    let name = request.role_arn.strip_prefix("role/").unwrap_or(&request.role_arn);
    let likely = arn_in_own_account(client, &format!("role/{name}")).await?;
    match assume(likely.clone()).await {
        // The role may have a path. Asking for it first would record a denial for most callers, who may not read roles.
        Err(error) if error.reason() == Some(Reason::AccessDenied) && !name.contains('/') => {
            let found = client.read(GetRoleRequest { role_name: name.to_owned(), ..Default::default() }).await;
            match found.ok().and_then(|it| it.role).filter(|role| role.arn != likely) {
                Some(role) => assume(role.arn).await,
                None => Err(error),
            }
        }
        other => other,
    }
}

/// The ARN of `resource` in the account of a principal.
fn arn_in_account_of(principal: &str, resource: &str) -> Option<String> {
    let parts: Vec<&str> = principal.split(':').collect();
    match parts[..] {
        ["arn", partition, "iam" | "sts", "", account, _] if !partition.is_empty() && !account.is_empty() => {
            Some(format!("arn:{partition}:iam::{account}:{resource}"))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_names_expand_to_arns_in_the_account_of_the_caller() {
        let rows = [
            ("arn:aws:iam::000000000001:user/shop", Some("arn:aws:iam::000000000001:role/r")),
            ("arn:aws-eu:sts::000000000002:assumed-role/a/b", Some("arn:aws-eu:iam::000000000002:role/r")),
            ("spiffe://shop/orders", None),
            ("arn:aws:iam:::user/shop", None),
            ("", None),
        ];
        for (principal, expected) in rows {
            assert_eq!(arn_in_account_of(principal, "role/r").as_deref(), expected, "{principal}");
        }
    }
}
