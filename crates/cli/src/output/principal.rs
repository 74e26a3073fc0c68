//! Output for users and roles.

use bascule_api::iam::v1::{InlinePolicy, Role, User};

use crate::output::record::Record;
use crate::output::{Part, View, document};

fn below(policies: &[InlinePolicy]) -> impl Iterator<Item = Part> {
    policies.iter().map(|it| document::below(&format!("inline policy `{}`:", it.policy_name), &it.policy_document))
}

/// A user with its documents.
pub fn one_user(it: &User) -> View {
    let json = Record::of(it);
    let mut parts = vec![Part::Fields(json.clone().without(&["InlinePolicies"]).flat())];
    parts.extend(below(&it.inline_policies));
    View::new(parts, json)
}

/// A list of users.
pub fn users(users: &[User]) -> View {
    let columns = [
        ("NAME", "UserName"),
        ("PATH", "Path"),
        ("IDENTITIES", "Identities"),
        ("POLICIES", "AttachedPolicyArns"),
        ("CREATED", "CreationTime"),
    ];
    let more = [
        ("BOUNDARY", "PermissionsBoundary"),
        ("DESCRIPTION", "Description"),
        ("CHANGED", "LastModifiedTime"),
        ("ARN", "Arn"),
    ];
    View::list("Users", Record::all(users), &columns, &more, "no users")
}

/// A role with its documents.
pub fn one_role(it: &Role) -> View {
    let json = Record::of(it);
    let mut parts = vec![Part::Fields(json.clone().without(&["AssumeRolePolicyDocument", "InlinePolicies"]).flat())];
    if !it.assume_role_policy_document.is_empty() {
        parts.push(document::below("trust policy:", &it.assume_role_policy_document));
    }
    parts.extend(below(&it.inline_policies));
    View::new(parts, json)
}

/// A list of roles.
pub fn roles(roles: &[Role]) -> View {
    let columns = [
        ("NAME", "RoleName"),
        ("PATH", "Path"),
        ("SESSION S", "MaxSessionDuration"),
        ("POLICIES", "AttachedPolicyArns"),
        ("CREATED", "CreationTime"),
    ];
    let more = [
        ("BOUNDARY", "PermissionsBoundary"),
        ("REVOKED BEFORE", "SessionsRevokedBeforeTime"),
        ("DESCRIPTION", "Description"),
        ("CHANGED", "LastModifiedTime"),
        ("ARN", "Arn"),
    ];
    View::list("Roles", Record::all(roles), &columns, &more, "no roles")
}
