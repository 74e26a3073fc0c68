//! Handles the IAM API: users, access keys, roles, managed policies and the organization.
//!
//! In: validated `bascule.iam.v1` requests.
//! Out: responses built from the view's IAM index or from a proposal's result.
//! Never: evaluating policies (the `policy` crate does that), or checking attachments and quotas (the state machine
//! does that).

mod access_keys;
mod grants;
mod iam_fields;
mod oidc_providers;
mod organizations;
mod policies;
mod reserved_identities;
mod roles;
mod simulation;
mod users;

use bascule_api::status::Refusal;
use bascule_ingress::services::{ChangeResult, Services, WriteOptions};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_model::name::AccountId;
use bascule_policy::Policy;
use bascule_statemachine::codec::control::{CreateRole, Kind, UpdateRole};
use bascule_statemachine::level::Feature;

use crate::Handlers;

/// A change to a named resource in the caller's account.
struct IamChange {
    /// The resource's name or id.
    name: String,
    kind: Kind,
    /// A hash for recognizing retries when the command contains generated values. If it is all zeros, the command
    /// itself is compared.
    content: [u8; 16],
    write_options: WriteOptions,
}

/// The result of a change or dry run.
struct IamChangeResult {
    account: AccountId,
    name: String,
    changed: ChangeResult,
    /// Whether the response may have the inline policies of the changed user or role.
    shows_policies: bool,
}

impl IamChangeResult {
    const fn index(&self) -> u64 {
        self.changed.index.0
    }
}

impl IamChange {
    const fn new(name: String, kind: Kind, write_options: WriteOptions) -> Self {
        Self { name, kind, content: [0; 16], write_options }
    }
}

impl Handlers {
    async fn apply_iam_change(&self, validated: Validated<IamChange>) -> Result<IamChangeResult, Refusal> {
        let (permit, change) = validated.into_parts();
        self.apply_iam_change_as(&permit, change).await
    }

    /// Rejects a policy that older nodes cannot parse, if the cluster may still have older nodes. They would treat the
    /// policy as denying everything.
    fn check_policy_level(&self, kind: &Kind) -> Result<(), Refusal> {
        if let Some(feature) = builtin_feature(kind) {
            Services::require_feature(&self.services.view_store.current(), feature)?;
        }
        let document = match kind {
            Kind::CreateRole(CreateRole { trust, .. }) | Kind::UpdateRole(UpdateRole { trust: Some(trust), .. })
                if names_federated(trust) =>
            {
                return Services::require_feature(&self.services.view_store.current(), Feature::OidcProviders);
            }
            Kind::PutInlinePolicy(put) => &put.document,
            Kind::CreatePolicy(create) => &create.document,
            Kind::CreatePolicyVersion(create) => &create.document,
            _ => return Ok(()),
        };
        let view = self.services.view_store.current();
        Services::require_feature(&view, Feature::ShortArns)
            .or_else(|refusal| if Policy::has_short_arn(document) { Err(refusal) } else { Ok(()) })
    }

    async fn apply_iam_change_as(&self, permit: &Authorized, change: IamChange) -> Result<IamChangeResult, Refusal> {
        let IamChange { name, kind, content, write_options } = change;
        self.check_policy_level(&kind)?;
        reserved_identities::check_claims(&self.services.view_store.current(), permit, &kind)?;
        let read = if permit.entry_arn(0).contains(":role/") { "iam:GetRolePolicy" } else { "iam:GetUserPolicy" };
        let shows_policies = !permit.is_denied(read);
        let changed = self.services.change(permit, write_options, content, kind).await?;
        Ok(IamChangeResult { account: permit.account(), name, changed, shows_policies })
    }
}

/// Whether a trust policy has a `Federated` principal.
fn names_federated(trust: &str) -> bool {
    let document: serde_json::Value = serde_json::from_str(trust).unwrap_or_default();
    let statements = &document["Statement"];
    let statements = statements.as_array().map_or(std::slice::from_ref(statements), Vec::as_slice);
    statements
        .iter()
        .any(|statement| ["Principal", "NotPrincipal"].iter().any(|key| statement[key].get("Federated").is_some()))
}

/// Returns the feature of the built-in policy that a command attaches or sets as a boundary. Older nodes lack
/// these policies.
fn builtin_feature(kind: &Kind) -> Option<Feature> {
    let arn = match kind {
        Kind::AttachPolicy(attach) => Some(&attach.policy),
        Kind::CreateRole(role) => Some(&role.boundary),
        Kind::CreateUser(user) => Some(&user.boundary),
        Kind::UpdateRole(role) => role.boundary.as_ref(),
        Kind::UpdateUser(user) => user.boundary.as_ref(),
        _ => None,
    };
    if arn?.ends_with(":iam::aws:policy/AWSXrayWriteOnlyAccess") {
        return Some(Feature::TraceContext);
    }
    if arn?.ends_with(":iam::aws:policy/BasculeOperator") {
        return Some(Feature::DenyCoversCopies);
    }
    let (_, name) = arn?.split_once(":iam::aws:policy/Amazon")?;
    if name.starts_with("EventBridgeScheduler") {
        return Some(Feature::Scheduler);
    }
    Some(if name.starts_with("EventBridgeSchemas") { Feature::Schemas } else { Feature::BuiltinAmazonPolicies })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_builtin_policy_needs_the_level_that_brought_it() {
        for (name, level) in [
            ("BasculeAuditor", None),
            ("AmazonEventBridgeFullAccess", Some(1)),
            ("AmazonEventBridgeSchedulerFullAccess", Some(2)),
            ("AmazonEventBridgeSchemasFullAccess", Some(2)),
            ("AWSXrayWriteOnlyAccess", Some(2)),
        ] {
            let role = CreateRole { boundary: format!("arn:aws:iam::aws:policy/{name}"), ..CreateRole::default() };
            assert_eq!(builtin_feature(&Kind::CreateRole(role)).map(Feature::level), level, "{name}");
        }
    }
}
