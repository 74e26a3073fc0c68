//! Reads the full definitions of managed policies, users and roles.

use std::collections::BTreeMap;

use bascule_api::iam::v1::{
    GetPolicyRequest, GetRoleRequest, GetUserRequest, ListAccessKeysRequest, ListPoliciesRequest, ListRolesRequest,
    ListUsersRequest, Policy, PolicyScope, Role, User,
};

use crate::error::Error;
use crate::folder::cluster::Cluster;
use crate::folder::resource::written;
use crate::link::{Link, ask, listed};
use crate::verbs::held;

/// The account's own managed policies.
///
/// # Errors
/// Fails if an API call fails.
pub async fn policies(Cluster { link, ids, .. }: &Cluster) -> Result<BTreeMap<String, Policy>, Error> {
    let scope = PolicyScope::Own.into();
    let listed =
        listed!(*link, policies.list_policies(ListPoliciesRequest { scope: scope, allow_stale: false }).policies);
    let mut policies = Vec::new();
    for policy in listed {
        let request = GetPolicyRequest { policy_arn: policy.arn, allow_stale: false };
        policies.push(held(ask!(*link, policies.get_policy, request).await?.policy, "GetPolicy", "policy")?);
    }
    Ok(written(policies, ids))
}

/// The account's users.
///
/// # Errors
/// Fails if an API call fails.
pub async fn users(Cluster { link, ids, .. }: &Cluster) -> Result<BTreeMap<String, User>, Error> {
    let path_prefix = String::new();
    let listed = listed!(
        *link,
        users.list_users(ListUsersRequest { path_prefix: path_prefix.clone(), allow_stale: false }).users
    );
    let mut users = Vec::new();
    for user in listed {
        let request = GetUserRequest { user_name: user.user_name, allow_stale: false };
        users.push(held(ask!(*link, users.get_user, request).await?.user, "GetUser", "user")?);
    }
    Ok(written(users, ids))
}

/// The account's roles.
///
/// # Errors
/// Fails if an API call fails.
pub async fn roles(Cluster { link, ids, .. }: &Cluster) -> Result<BTreeMap<String, Role>, Error> {
    let path_prefix = String::new();
    let listed = listed!(
        *link,
        roles.list_roles(ListRolesRequest { path_prefix: path_prefix.clone(), allow_stale: false }).roles
    );
    let mut roles = Vec::new();
    for role in listed {
        let request = GetRoleRequest { role_name: role.role_name, allow_stale: false };
        roles.push(held(ask!(*link, roles.get_role, request).await?.role, "GetRole", "role")?);
    }
    Ok(written(roles, ids))
}

/// How many access keys a user has.
///
/// # Errors
/// Fails if an API call fails.
pub async fn access_key_count(link: &Link, user_name: &str) -> Result<usize, Error> {
    let keys = listed!(
        *link,
        access_keys
            .list_access_keys(ListAccessKeysRequest { user_name: user_name.to_owned(), allow_stale: false })
            .access_keys
    );
    Ok(keys.len())
}
