//! The permissions that this feature's requests need.

use bascule_model::limits::{ARN_LIMIT_CHARS, IDENTITY_LIMIT_CHARS, USER_IDENTITIES_LIMIT_COUNT};
use bascule_model::policy::PolicyArn;
use bascule_permissions::operation::{Operation, OperationRequest};
use bascule_permissions::organizations::{type_name, type_of, typed};
use bascule_permissions::tags::keys;
use bascule_permissions::{Access, Accesses, ConditionKeyValue, NamedResource, RequestScope, requires_permission};

use crate::Handlers;
use crate::limits::SIMULATION_LIMIT_RESOURCES;

/// Condition key for the managed policy being attached or detached.
const POLICY: &str = "iam:PolicyARN";

/// Condition key for the permissions boundary being set.
const BOUNDARY: &str = "iam:PermissionsBoundary";

requires_permission! {
    |request, scope, access|
    GetUser | DeleteUser | PutUserPolicy | DeleteUserPolicy: scope.user(&request.user_name);
    SetUserIdentities: scope.user(&request.user_name) => Accesses::one(with_identities(access, &request.identities));
    ListReservedIdentities | ReleaseIdentity | ListUsers | ListRoles | ListPolicies: scope.everything();
    CreateAccessKey | ListAccessKeys | UpdateAccessKey | DeleteAccessKey: scope.user_or_caller(&request.user_name);
    GetRole | UpdateAssumeRolePolicy | RevokeRoleSessions | DeleteRole | PutRolePolicy | DeleteRolePolicy:
        scope.role(&request.role_name);
    GetPolicy | DeletePolicy | CreatePolicyVersion | DeletePolicyVersion | SetDefaultPolicyVersion
    | DescribeControlPolicy | DeleteControlPolicy: scope.policy(&request.policy_arn);
    CreateUser: scope.new_principal("user", &request.path, &request.user_name) => {
        let tagging = Access::tagging("iam:TagUser", &access.resource, &request.tags);
        // Assigning certificate identities allows acting as the user, so it needs its own permission.
        let named = (!request.identities.is_empty())
            .then(|| with_identities(Access::of(Operation::SetUserIdentities, access.resource.clone()), &request.identities));
        let access = with_boundary(access.with_tags(&request.tags), &request.permissions_boundary);
        Accesses::one(access).and(tagging).and(named)
    };
    CreateRole: scope.new_principal("role", &request.path, &request.role_name) => {
        let tagging = Access::tagging("iam:TagRole", &access.resource, &request.tags);
        Accesses::one(with_boundary(access.with_tags(&request.tags), &request.permissions_boundary)).and(tagging)
    };
    UpdateUser: scope.user(&request.user_name) => updated(access, request.permissions_boundary.as_deref(), [
        "iam:PutUserPermissionsBoundary", "iam:DeleteUserPermissionsBoundary",
    ]);
    UpdateRole: scope.role(&request.role_name) => updated(access, request.permissions_boundary.as_deref(), [
        "iam:PutRolePermissionsBoundary", "iam:DeleteRolePermissionsBoundary",
    ]);
    AttachUserPolicy | DetachUserPolicy: scope.user(&request.user_name)
        => Accesses::one(access.with_text(POLICY, &canonical_policy_arn(&request.policy_arn)));
    AttachRolePolicy | DetachRolePolicy: scope.role(&request.role_name)
        => Accesses::one(access.with_text(POLICY, &canonical_policy_arn(&request.policy_arn)));
    TagUser: scope.user(&request.user_name) => Accesses::one(access.with_tags(&request.tags));
    TagRole: scope.role(&request.role_name) => Accesses::one(access.with_tags(&request.tags));
    UntagUser: scope.user(&request.user_name) => Accesses::one(access.with_tags(&keys(&request.tag_keys)));
    UntagRole: scope.role(&request.role_name) => Accesses::one(access.with_tags(&keys(&request.tag_keys)));
    CreatePolicy: scope.new_principal("policy", &request.path, &request.policy_name) => {
        let tagging = Access::tagging("iam:TagPolicy", &access.resource, &request.tags);
        Accesses::one(access.with_tags(&request.tags)).and(tagging)
    };
    TagPolicy: scope.policy(&request.policy_arn) => Accesses::one(access.with_tags(&request.tags));
    UntagPolicy: scope.policy(&request.policy_arn) => Accesses::one(access.with_tags(&keys(&request.tag_keys)));
    // Any member account can be allowed to describe the organization.
    DescribeOrganization: scope.everything();
    CreateOrganizationalUnit: scope.node(&request.parent_id);
    UpdateOrganizationalUnit | DeleteOrganizationalUnit: scope.node(&request.organizational_unit_id);
    ListOrganizationalUnits | ListAccounts: scope.cluster();
    DescribeAccount | CloseAccount | ReopenAccount: scope.node(&request.account_id);
    // Creating an account under a given parent also needs permission to move an account there.
    CreateAccount: scope.node(&request.account_id) => {
        let below = (!request.parent_id.is_empty())
            .then(|| Access::of(Operation::MoveAccount, scope.node(&request.parent_id)));
        Accesses::one(access).and(below)
    };
    MoveAccount: scope.node(&request.account_id) => {
        let to = Access::of(Self::OPERATION, scope.node(&request.parent_id));
        Accesses::one(access).and([to])
    };
    CreateControlPolicy | ListControlPolicies: scope.cluster()
        => Accesses::one(typed(access, type_name(request.r#type())));
    UpdateControlPolicy: scope.policy(&request.policy_arn)
        => Accesses::one(typed(access, type_of(&request.policy_arn)));
    AttachControlPolicy | DetachControlPolicy: scope.node(&request.target_id)
        => attachment_accesses(Self::OPERATION, request.resource(scope), &request.policy_arn, scope);
    SimulatePrincipalPolicy: {
        let principal = scope.by_arn(&request.policy_source_arn);
        let resources = &request.resource_arns;
        // A resource owner may simulate another account's principal, but sees only the owner's side of the decision.
        let about_own = (1..=SIMULATION_LIMIT_RESOURCES).contains(&resources.len())
            && resources.iter().all(|arn| scope.is_own(&scope.simulated(arn)));
        if about_own { scope.as_own(principal) } else { principal }
    };
}

fn with_boundary(access: Access, boundary: &str) -> Access {
    if boundary.is_empty() { access } else { access.with_text(BOUNDARY, &canonical_policy_arn(boundary)) }
}

/// As in IAM, setting or removing a boundary needs its own permission. Being allowed to edit the description is not
/// enough.
fn updated(access: Access, boundary: Option<&str>, [put, delete]: [&'static str; 2]) -> Accesses {
    let Some(boundary) = boundary else { return Accesses::one(access) };
    let action = if boundary.is_empty() { delete } else { put };
    let more = with_boundary(Access::to(action, access.resource.clone()), boundary);
    Accesses::one(with_boundary(access, boundary)).and([more])
}

/// Returns the canonical form of a policy ARN, or the truncated text if it is invalid.
fn canonical_policy_arn(text: &str) -> String {
    let cut = |_| text.chars().take(ARN_LIMIT_CHARS).collect();
    PolicyArn::parse("PolicyArn", text).map_or_else(cut, |arn| arn.to_string())
}

fn attachment_accesses(
    operation: Operation,
    target: NamedResource,
    policy: &str,
    request_scope: &RequestScope,
) -> Accesses {
    let on = |named| typed(Access::of(operation, named), type_of(policy));
    Accesses::one(on(target)).and([on(request_scope.policy(policy))])
}

/// Adds the identities that the user gets. Validation refuses a request of which anything is cut off here.
fn with_identities(access: Access, identities: &[String]) -> Access {
    let shortened = |text: &String| text.chars().take("dns:".len() + IDENTITY_LIMIT_CHARS).collect();
    let identities = identities.iter().take(USER_IDENTITIES_LIMIT_COUNT).map(shortened).collect();
    access.with("bascule:CertificateIdentity", ConditionKeyValue::Texts(identities))
}
