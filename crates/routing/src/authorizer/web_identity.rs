//! Decides whether the holder of a verified OpenID Connect token may assume a role.

use std::net::IpAddr;

use bascule_model::time::Millis;
use bascule_policy::catalog;
use bascule_policy::request::{Value, Values};

use crate::authorizer::{AuthzRequest, Caller, CallerKind, Observer, ResourceRef, authorize_observed};
use crate::iam_index::Role;
use crate::view::View;

pub(super) const ACTION: &str = "sts:AssumeRoleWithWebIdentity";

/// The claims of a token whose signature, issuer, audience and lifetime were verified.
#[derive(Debug, Clone)]
pub struct WebIdentity {
    /// The issuer's URL without `https://`. It must be registered in the account of the role.
    pub provider: String,
    /// The `sub` claim.
    pub subject: String,
    /// The registered client id that the token was issued for.
    pub audience: String,
    /// The values of each claim, including those above. A claim that is listed twice cannot be evaluated.
    pub claims: Vec<(String, Vec<String>)>,
}

impl WebIdentity {
    /// Evaluates the role's trust policy, with a condition key `PROVIDER:CLAIM` for each claim.
    ///
    /// # Errors
    /// The reason for the denial. It is for the log only, because the caller is not in the role's account.
    pub fn authorize(
        &self,
        view: &View,
        role: &Role,
        session_name: &str,
        from: Option<IpAddr>,
        now: Millis,
        observe: Observer,
    ) -> Result<(), String> {
        let provider = &self.provider;
        let claims = self.claim_keys();
        let keys = claims.iter().map(|(key, values)| (key.as_str(), Values::Many(values)));
        let keys: Vec<_> = keys.chain([("sts:RoleSessionName", Values::One(Value::Text(session_name)))]).collect();
        let request = AuthzRequest {
            action: ACTION,
            arn: &role.arn,
            owner: role.account,
            on: ResourceRef::Role(&role.name),
            tags: &[],
            keys: &keys,
            from,
            now,
        };
        let decide = |provider_arn, observe: Observer| {
            let caller = Caller { who: CallerKind::Federated { provider_arn }, ..Caller::events() };
            authorize_observed(view, &caller, &request, observe).map_err(|denial| denial.why)
        };
        // `Principal: "*"` is written with the cluster's principals in mind, not every user of a public issuer.
        if decide(String::new(), |_, _| {}).is_ok() {
            return Err(
                "the trust policy allows any principal; name the provider in `Principal.Federated` instead".to_owned()
            );
        }
        let partition = role.arn.split(':').nth(1).unwrap_or("aws");
        decide(format!("arn:{partition}:iam::{}:oidc-provider/{provider}", role.account), observe)
    }

    /// Leaves out the keys of the catalog, or a provider named `aws` could forge what control policies test.
    fn claim_keys(&self) -> Vec<(String, Vec<&str>)> {
        let keys = self.claims.iter().map(|(claim, values)| {
            (format!("{}:{claim}", self.provider), values.iter().map(String::as_str).collect::<Vec<_>>())
        });
        keys.filter(|(key, _)| !catalog::KEYS.iter().any(|own| own.eq_ignore_ascii_case(key))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_cannot_pose_as_another_condition_key() {
        let claims = ["sourceaccount", "actor"].map(|claim| (claim.to_owned(), vec!["1".to_owned()])).into();
        let token = WebIdentity { provider: "aws".to_owned(), subject: String::new(), audience: String::new(), claims };
        assert_eq!(token.claim_keys(), [("aws:actor".to_owned(), vec!["1"])]);
    }
}
