//! Decides whether the holder of a verified OpenID Connect token may assume a role.

use std::net::IpAddr;

use bascule_model::time::Millis;
use bascule_policy::catalog;
use bascule_policy::request::{Value, Values};
use bascule_view::View;
use bascule_view::iam_index::Role;

use crate::{AuthzRequest, Caller, CallerKind, Observer, ResourceRef, authorize_observed};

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

    /// Whether the role's trust policy tests a claim of this provider that the identity lacks.
    #[must_use]
    pub fn lacks_claim_for(&self, role: &Role) -> bool {
        let (document, prefix) =
            (role.trust_document.replace("\\/", "/").to_lowercase(), self.provider.to_lowercase() + ":");
        let mut tested = document.split(&prefix).skip(1).filter_map(|rest| rest.split(['"', '}', ',']).next());
        tested.any(|claim| self.claims.iter().all(|(name, _)| name.to_lowercase() != claim))
    }

    /// A provider with a name such as `aws` gets only `sub` and `aud`, or it could forge what control policies test.
    fn claim_keys(&self) -> Vec<(String, Vec<&str>)> {
        let prefix = self.provider.split(':').next().unwrap_or_default();
        let mut services = catalog::KEYS.iter().filter_map(|key| key.split(':').next());
        let is_service = services.any(|service| service.eq_ignore_ascii_case(prefix));
        let claims = self.claims.iter().filter(|(claim, _)| !is_service || matches!(claim.as_str(), "sub" | "aud"));
        claims
            .map(|(claim, values)| (format!("{}:{claim}", self.provider), values.iter().map(String::as_str).collect()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_cannot_pose_as_another_condition_key() {
        for (provider, expected) in [
            ("aws", "aws:sub"),
            ("STS", "STS:sub"),
            ("aws:443/x", "aws:443/x:sub"),
            ("idp", "idp:sourceaccount idp:SourceVpc idp:sub"),
        ] {
            let claims = ["sourceaccount", "SourceVpc", "sub"].map(|claim| (claim.to_owned(), Vec::new())).into();
            let (subject, audience) = (String::new(), String::new());
            let token = WebIdentity { provider: provider.to_owned(), subject, audience, claims };
            let keys: Vec<String> = token.claim_keys().into_iter().map(|(key, _)| key).collect();
            assert_eq!(keys.join(" "), expected);
        }
    }
}
