//! Manages control policies, which restrict the permissions of accounts in the organization.

use bascule_api::iam::v1::{
    AttachControlPolicyRequest, ControlPolicy, ControlPolicyType, CreateControlPolicyRequest,
    CreateControlPolicyResponse, DeleteControlPolicyRequest, DescribeControlPolicyRequest,
    DescribeControlPolicyResponse, DetachControlPolicyRequest, ListControlPoliciesRequest, ListControlPoliciesResponse,
    UpdateControlPolicyRequest, UpdateControlPolicyResponse,
};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_api::v1::Warning;
use bascule_handlers::page::Page;
use bascule_handlers::request_fields as asked;
use bascule_ingress::errors;
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_model::limits::POLICY_VERSIONS_LIMIT_COUNT;
use bascule_model::name::PolicyName;
use bascule_model::organization::OrganizationNode;
use bascule_model::policy::{PolicyArn, PolicyKind};
use bascule_model::principal::{NO_PATH, check_description};
use bascule_policy::DocumentKind as Document;
use bascule_statemachine::codec::control::{self, AttachControlPolicy, CreatePolicy, CreatePolicyVersion, Kind};
use bascule_view::View;
use bascule_view::builtin_policies::BuiltinPolicy;
use bascule_view::iam_index::{ManagedPolicy, Version};

use super::to_api;
use crate::Handlers;
use crate::handlers::policies::{self, PolicyChange, ResolvedPolicy};
use crate::handlers::{IamChange, iam_fields};

pub(super) struct CreateControlPolicyInput {
    of: PolicyKind,
    change: IamChange,
}

pub(super) struct ListControlPoliciesInput {
    page: Page,
    of: PolicyKind,
    allow_stale: bool,
}

fn kind_of(kind: i32) -> Result<PolicyKind, Refusal> {
    match ControlPolicyType::try_from(kind) {
        Ok(ControlPolicyType::ServiceControlPolicy) => Ok(PolicyKind::ServiceControl),
        Ok(ControlPolicyType::ResourceControlPolicy) => Ok(PolicyKind::ResourceControl),
        Ok(ControlPolicyType::Unspecified) => Err(errors::field("Type", "a value is required", "")),
        Err(_) => Err(errors::field("Type", "unknown control policy type", &kind.to_string())),
    }
}

const fn kind_to_api(kind: PolicyKind) -> ControlPolicyType {
    match kind {
        PolicyKind::Identity => ControlPolicyType::Unspecified,
        PolicyKind::ServiceControl => ControlPolicyType::ServiceControlPolicy,
        PolicyKind::ResourceControl => ControlPolicyType::ResourceControlPolicy,
    }
}

fn content(of: PolicyKind, text: &str) -> Result<(), Refusal> {
    let kind = match of {
        PolicyKind::Identity => Document::Identity,
        PolicyKind::ServiceControl => Document::Scp,
        PolicyKind::ResourceControl => Document::Rcp,
    };
    iam_fields::document("Content", kind, text)
}

/// Parses the ARN of a control policy to change, rejecting built-in policies.
fn editable_arn(text: &str) -> Result<PolicyArn, Refusal> {
    iam_fields::reject_builtin("PolicyArn", iam_fields::control_named("PolicyArn", text)?)
}

pub(super) fn check_create(
    _: &Authorized,
    request: CreateControlPolicyRequest,
) -> Result<CreateControlPolicyInput, Refusal> {
    let of = kind_of(request.r#type)?;
    let name = PolicyName::parse(&request.name).map_err(errors::fault)?;
    check_description(&request.description).map_err(errors::fault)?;
    content(of, &request.content)?;
    let kind = match of {
        PolicyKind::ResourceControl => control::PolicyKind::ResourceControl,
        PolicyKind::Identity | PolicyKind::ServiceControl => control::PolicyKind::ServiceControl,
    };
    let kind = Kind::CreatePolicy(CreatePolicy {
        tags: Vec::new(),
        kind: kind.into(),
        name: name.as_str().to_owned(),
        path: NO_PATH.to_owned(),
        description: request.description,
        document: request.content,
    });
    let write_options = asked::write_options(request.request_id, request.validate_only)?;
    Ok(CreateControlPolicyInput { of, change: IamChange::new(name.as_str().to_owned(), kind, write_options) })
}

pub(super) fn check_update(_: &Authorized, request: UpdateControlPolicyRequest) -> Result<PolicyChange, Refusal> {
    let arn = editable_arn(&request.policy_arn)?;
    content(arn.kind(), &request.content)?;
    let policy = Some(policies::command_name(&arn));
    let version = CreatePolicyVersion { policy, document: request.content, in_force: true };
    let write_options = asked::write_options(request.request_id, request.validate_only)?;
    Ok(PolicyChange { arn, kind: Kind::CreatePolicyVersion(version), write_options })
}

pub(super) fn check_describe(
    _: &Authorized,
    request: DescribeControlPolicyRequest,
) -> Result<(PolicyArn, bool), Refusal> {
    Ok((iam_fields::control_named("PolicyArn", &request.policy_arn)?, request.allow_stale))
}

pub(super) fn check_list(
    permit: &Authorized,
    request: ListControlPoliciesRequest,
) -> Result<ListControlPoliciesInput, Refusal> {
    let of = kind_of(request.r#type)?;
    let page = Page::check(permit, request.page_size, request.page_token, &[kind_to_api(of).as_str_name()])?;
    Ok(ListControlPoliciesInput { page, of, allow_stale: request.allow_stale })
}

pub(super) fn check_delete(_: &Authorized, request: DeleteControlPolicyRequest) -> Result<PolicyChange, Refusal> {
    let arn = editable_arn(&request.policy_arn)?;
    let write_options = asked::write_options(request.request_id, request.validate_only)?;
    Ok(PolicyChange { kind: Kind::DeletePolicy(policies::command_name(&arn)), arn, write_options })
}

pub(super) fn check_attach(_: &Authorized, request: AttachControlPolicyRequest) -> Result<IamChange, Refusal> {
    let policy = iam_fields::control("PolicyArn", &request.policy_arn)?.to_string();
    let node = OrganizationNode::parse("TargetId", &request.target_id).map_err(errors::fault)?.to_string();
    let kind = Kind::AttachControlPolicy(AttachControlPolicy { node: node.clone(), policy });
    Ok(IamChange::new(node, kind, asked::write_options(request.request_id, request.validate_only)?))
}

/// Warns if the root, unit or account `node` is or contains the management account.
pub(super) fn spared_account(view: &View, node: &str) -> Option<Warning> {
    let management = view.iam.organization()?.management;
    let contains = view.iam.path(management)?.split('/').any(|it| it == node);
    (contains || management.to_string() == node).then(|| Warning {
        warning_code: "NOT_APPLIED".to_owned(),
        subject: management.to_string(),
        warning_message: format!(
            "control policies do not apply to the management account {management}. To limit its users and resources, \
             put the Deny into their own policies, or move them to a member account"
        ),
        ..Warning::default()
    })
}

/// Also accepts a built-in policy that no longer exists in this build.
pub(super) fn check_detach(_: &Authorized, request: DetachControlPolicyRequest) -> Result<IamChange, Refusal> {
    let policy = iam_fields::control_named("PolicyArn", &request.policy_arn)?.to_string();
    let node = OrganizationNode::parse("TargetId", &request.target_id).map_err(errors::fault)?.to_string();
    let kind = Kind::DetachControlPolicy(AttachControlPolicy { node: node.clone(), policy });
    Ok(IamChange::new(node, kind, asked::write_options(request.request_id, request.validate_only)?))
}

fn policy_to_api(managed: &ManagedPolicy) -> ControlPolicy {
    ControlPolicy {
        arn: managed.arn.to_string(),
        name: managed.name.clone(),
        r#type: kind_to_api(managed.arn.kind()).into(),
        description: managed.description.clone(),
        content: managed.document().to_owned(),
        attachment_count: managed.attachments,
        shipped: false,
        creation_time: Some(timestamp(managed.created)),
        last_modified_time: Some(timestamp(managed.changed)),
    }
}

fn builtin_to_api(builtin: &BuiltinPolicy, arn: &PolicyArn) -> ControlPolicy {
    ControlPolicy {
        arn: arn.to_string(),
        name: builtin.name.to_owned(),
        r#type: kind_to_api(builtin.kind).into(),
        description: builtin.description.to_owned(),
        content: builtin.document.to_owned(),
        shipped: true,
        ..ControlPolicy::default()
    }
}

fn describe_by_arn(view: &View, arn: &PolicyArn) -> Result<ControlPolicy, Refusal> {
    Ok(match policies::find(view, arn)? {
        ResolvedPolicy::Builtin(builtin) => builtin_to_api(builtin, arn),
        ResolvedPolicy::Own(managed) => policy_to_api(managed),
    })
}

/// If the policy is at its version limit, returns the oldest non-default version, which can be deleted.
fn oldest(versions: &[Version], default_version: u32) -> Option<u32> {
    let full = versions.len() >= POLICY_VERSIONS_LIMIT_COUNT;
    let mut others = versions.iter().filter(|version| version.number != default_version);
    others.next().filter(|_| full).map(|version| version.number)
}

impl Handlers {
    pub(super) async fn handle_create_control_policy(
        &self,
        validated: Validated<CreateControlPolicyInput>,
    ) -> Result<CreateControlPolicyResponse, Refusal> {
        let (permit, CreateControlPolicyInput { of, change }) = validated.into_parts();
        let applied = self.apply_iam_change_as(&permit, change).await?;
        let mut policies = applied.changed.view.iam.policies(applied.account, of);
        let policy = policies.find(|managed| managed.name == applied.name).map(|managed| policy_to_api(managed));
        Ok(CreateControlPolicyResponse { policy, control_index: applied.index(), warnings: applied.changed.warnings })
    }

    /// Creates a new default version. At the version limit it first deletes the oldest unused version, which affects no
    /// decision.
    pub(super) async fn handle_update_control_policy(
        &self,
        validated: Validated<PolicyChange>,
    ) -> Result<UpdateControlPolicyResponse, Refusal> {
        let (permit, change) = validated.into_parts();
        let arn = change.arn.clone();
        let view = self.services.view(false).await?;
        let warnings = self.services.policy_review(&permit, view.clone())?.warnings(&change.kind).await;
        let full = view.iam.policy(&arn).and_then(|managed| oldest(&managed.versions, managed.default_version));
        let mut changed = None;
        if let Some(version) = full {
            let policy = Some(policies::command_name(&arn));
            let kind = Kind::DeletePolicyVersion(control::PolicyVersion { policy, version });
            let write_options =
                WriteOptions { validate_only: change.write_options.validate_only, ..WriteOptions::default() };
            match self.change_policy(&permit, PolicyChange { arn: arn.clone(), kind, write_options }).await {
                Ok(made) => changed = Some(made),
                // A concurrent update already deleted that version.
                Err(refusal) if refusal.reason == Reason::ResourceNotFound => {}
                Err(refusal) => return Err(refusal),
            }
        }
        // A dry run did not really delete the old version, so skip the second step: it would fail only because of the
        // version limit.
        let changed = match changed.filter(|_| change.write_options.validate_only) {
            Some(changed) => changed,
            None => self.change_policy(&permit, change).await?,
        };
        let policy = changed.view.iam.policy(&arn).map(|managed| policy_to_api(managed));
        Ok(UpdateControlPolicyResponse { policy, control_index: changed.index.0, warnings })
    }

    pub(super) async fn handle_describe_control_policy(
        &self,
        validated: Validated<(PolicyArn, bool)>,
    ) -> Result<DescribeControlPolicyResponse, Refusal> {
        let (_, (arn, allow_stale)) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        Ok(DescribeControlPolicyResponse { policy: Some(describe_by_arn(&view, &arn)?) })
    }

    pub(super) async fn handle_list_control_policies(
        &self,
        validated: Validated<ListControlPoliciesInput>,
    ) -> Result<ListControlPoliciesResponse, Refusal> {
        let (_, ListControlPoliciesInput { page, of, allow_stale }) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        let management = to_api::organization_of(&view)?.management;
        let builtin = policies::builtins_of(of, Services::cluster(&view)?.scope.partition()).into_iter();
        let own = view.iam.policies(management, of).map(|managed| managed.arn.clone());
        let all = builtin.map(|(_, arn)| arn).chain(own);
        let places: Vec<_> = all.map(|arn| (policies::sort_key(&arn), arn)).collect();
        let named = places.iter().map(|(place, arn)| (place.as_str(), arn));
        let (arns, next_page_token) = page.take(&self.services.handles, named)?;
        let row = |arn: &PolicyArn| Ok(ControlPolicy { content: String::new(), ..describe_by_arn(&view, arn)? });
        let policies = arns.into_iter().map(row).collect::<Result<_, Refusal>>()?;
        Ok(ListControlPoliciesResponse { policies, next_page_token })
    }

    pub(super) async fn handle_delete_control_policy(
        &self,
        validated: Validated<PolicyChange>,
    ) -> Result<u64, Refusal> {
        let (permit, change) = validated.into_parts();
        Ok(self.change_policy(&permit, change).await?.index.0)
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn types_are_known() {
        for (kind, outcome) in [
            (0, Err("Type")),
            (1, Ok(PolicyKind::ServiceControl)),
            (2, Ok(PolicyKind::ResourceControl)),
            (3, Err("Type")),
        ] {
            let found = kind_of(kind).map_err(|refusal| refusal.fields[0].subject.clone());
            assert_eq!(found, outcome.map_err(str::to_owned), "{kind}");
            if let Ok(of) = found {
                assert_eq!(kind_to_api(of) as i32, kind);
            }
        }
    }

    #[test]
    fn oldest_non_default_version_is_evicted() {
        for (numbers, in_force, goes) in [
            (&[1][..], 1, None),
            (&[1, 2, 3, 4][..], 4, None),
            (&[1, 2, 3, 4, 5][..], 5, Some(1)),
            (&[1, 2, 3, 4, 5][..], 1, Some(2)),
            (&[3, 5, 6, 7, 9][..], 9, Some(3)),
        ] {
            let versions: Vec<_> = numbers.iter().map(|&number| Version { number, ..Version::default() }).collect();
            assert_eq!(oldest(&versions, in_force), goes, "{numbers:?}");
        }
    }

    #[test]
    fn only_custom_control_policies_can_be_changed() {
        for (text, good) in [
            ("arn:aws:organizations::111122223333:policy/o-abcdefghij/service_control_policy/a", true),
            ("arn:aws:organizations::111122223333:policy/o-abcdefghij/resource_control_policy/a", true),
            ("arn:aws:organizations::aws:policy/service_control_policy/p-FullAWSAccess", false),
            ("arn:aws:iam::111122223333:policy/a", false),
            ("p-a", false),
        ] {
            assert_eq!(editable_arn(text).is_ok(), good, "{text}");
        }
    }
}
