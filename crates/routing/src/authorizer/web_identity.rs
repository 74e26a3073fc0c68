//! Decides whether the holder of a verified OpenID Connect token may assume a role.

use std::net::IpAddr;

use bascule_model::time::Millis;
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
}

impl WebIdentity {
    /// Evaluates the role's trust policy, with the condition keys `PROVIDER:sub` and `PROVIDER:aud`.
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
        let (subject_key, audience_key) = (format!("{provider}:sub"), format!("{provider}:aud"));
        let keys = [
            (subject_key.as_str(), self.subject.as_str()),
            (audience_key.as_str(), self.audience.as_str()),
            ("sts:RoleSessionName", session_name),
        ];
        let request = AuthzRequest {
            action: ACTION,
            arn: &role.arn,
            owner: role.account,
            on: ResourceRef::Role(&role.name),
            tags: &[],
            keys: &keys.map(|(key, value)| (key, Values::One(Value::Text(value)))),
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
}
