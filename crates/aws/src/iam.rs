//! The `iam` service: translates IAM's query protocol to the API for users, roles, policies, keys and OIDC providers.
//!
//! IAM's fine-grained reads are parts of one API response:
//! `ListRoleTags`, for example, calls `GetRole` under its own action.
//!
//! The lists of groups, instance profiles and MFA devices are empty, so that tools can delete users and roles. Deleting
//! a user or role also removes its inline policies and attachments. `RoleLastUsed` is empty, because assuming a role
//! stores nothing. `ListRoles` omits a trust policy of more than 16 KiB.
//!
//! A `Deny` of deleting or detaching a principal's policies also refuses deleting the principal while it has them. A
//! `Deny` of `iam:DeletePolicyVersion` refuses deleting a policy with several versions. A `Deny` of reading policies or
//! their versions refuses the gRPC call that shows them, and the response to a change omits the denied documents.
//!
//! In: requests with a verified signature.
//! Out: API calls as the caller, and XML responses and errors.
//! Never: state of its own, or an authorization decision.

mod access_keys;
mod errors;
mod oidc_providers;
mod paging;
mod policies;
mod render;
mod roles;
mod users;

use std::collections::BTreeMap;

use serde_json::Value;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_ingress::signed::ApiRequest;

use crate::dev::made_up;
use crate::errors::AwsError;
use crate::query::{Params, excerpt};
use crate::service::{Context, Request, Response, respond};
use crate::xml;

const NAMESPACE: &str = "https://iam.amazonaws.com/doc/2010-05-08/";

/// The result of an operation; null if the operation has no output.
type Output = Result<Value, Refusal>;

/// One IAM request.
struct Call<'a> {
    context: &'a Context,
    params: Params,
}

/// Handles a request that was signed for `iam`.
pub(crate) async fn handle(context: &Context, request: &Request) -> Result<Response, AwsError> {
    let mut params = Params::from_request(request)?;
    let action = params.action()?;
    let failed = |refusal| errors::translate(refusal, &action);
    Box::pin(made_up::store_policies(context, &action, &mut params)).await.map_err(failed)?;
    let context = &context.named("iam", &action);
    let mut output = dispatch(&action, Call { context, params }).await.map_err(failed)?;
    made_up::show_policies(context, &mut output);
    Ok(respond(xml::CONTENT_TYPE, xml::response(NAMESPACE, &action, &output, &context.request_id)))
}

async fn dispatch(action: &str, call: Call<'_>) -> Output {
    match action {
        "CreateRole" => roles::create(call).await,
        "GetRole" => roles::get(call).await,
        "ListRoles" => roles::list(call).await,
        "UpdateRole" => roles::update(call).await,
        "UpdateRoleDescription" => roles::update_description(call).await,
        "UpdateAssumeRolePolicy" => roles::update_trust_policy(call).await,
        "DeleteRole" => roles::delete(call).await,
        "PutRolePermissionsBoundary" => roles::put_boundary(call).await,
        "DeleteRolePermissionsBoundary" => roles::set_boundary(call, String::new()).await,
        "PutRolePolicy" => roles::put_policy(call).await,
        "GetRolePolicy" => roles::get_policy(call).await,
        "ListRolePolicies" => roles::list_policies(call).await,
        "DeleteRolePolicy" => roles::delete_policy(call).await,
        "AttachRolePolicy" => roles::attach(call).await,
        "DetachRolePolicy" => roles::detach(call).await,
        "ListAttachedRolePolicies" => roles::list_attached(call).await,
        "TagRole" => roles::tag(call).await,
        "UntagRole" => roles::untag(call).await,
        "ListRoleTags" => roles::list_tags(call).await,
        "ListInstanceProfilesForRole" => roles::list_instance_profiles(call).await,

        "CreateUser" => users::create(call).await,
        "GetUser" => users::get(call).await,
        "ListUsers" => users::list(call).await,
        "DeleteUser" => users::delete(call).await,
        "PutUserPermissionsBoundary" => users::put_boundary(call).await,
        "DeleteUserPermissionsBoundary" => users::set_boundary(call, String::new()).await,
        "PutUserPolicy" => users::put_policy(call).await,
        "GetUserPolicy" => users::get_policy(call).await,
        "ListUserPolicies" => users::list_policies(call).await,
        "DeleteUserPolicy" => users::delete_policy(call).await,
        "AttachUserPolicy" => users::attach(call).await,
        "DetachUserPolicy" => users::detach(call).await,
        "ListAttachedUserPolicies" => users::list_attached(call).await,
        "TagUser" => users::tag(call).await,
        "UntagUser" => users::untag(call).await,
        "ListUserTags" => users::list_tags(call).await,
        "ListGroupsForUser" => users::list_none(call, "Groups").await,
        "ListMFADevices" => users::list_none(call, "MFADevices").await,
        "ListSSHPublicKeys" => users::list_none(call, "SSHPublicKeys").await,
        "ListSigningCertificates" => users::list_none(call, "Certificates").await,
        "ListServiceSpecificCredentials" => users::list_none(call, "ServiceSpecificCredentials").await,
        "ListVirtualMFADevices" => users::list_virtual_mfa_devices(call).await,
        "GetLoginProfile" | "DeleteLoginProfile" => users::login_profile(call).await,

        "CreateAccessKey" => access_keys::create(call).await,
        "ListAccessKeys" => access_keys::list(call).await,
        "UpdateAccessKey" => access_keys::update(call).await,
        "DeleteAccessKey" => access_keys::delete(call).await,

        _ => dispatch_by_arn(action, call).await,
    }
}

/// The operations on resources that requests identify by ARN.
async fn dispatch_by_arn(action: &str, call: Call<'_>) -> Output {
    match action {
        "CreatePolicy" => policies::create(call).await,
        "GetPolicy" => policies::get(call).await,
        "ListPolicies" => policies::list(call).await,
        "DeletePolicy" => policies::delete(call).await,
        "CreatePolicyVersion" => policies::create_version(call).await,
        "GetPolicyVersion" => policies::get_version(call).await,
        "ListPolicyVersions" => policies::list_versions(call).await,
        "SetDefaultPolicyVersion" => policies::set_default_version(call).await,
        "DeletePolicyVersion" => policies::delete_version(call).await,
        "TagPolicy" => policies::tag(call).await,
        "UntagPolicy" => policies::untag(call).await,
        "ListPolicyTags" => policies::list_tags(call).await,
        "ListEntitiesForPolicy" => policies::list_entities(call).await,

        "CreateOpenIDConnectProvider" => oidc_providers::create(call).await,
        "GetOpenIDConnectProvider" => oidc_providers::get(call).await,
        "ListOpenIDConnectProviders" => oidc_providers::list(call).await,
        "DeleteOpenIDConnectProvider" => oidc_providers::delete(call).await,
        "AddClientIDToOpenIDConnectProvider" => oidc_providers::add_client_id(call).await,
        "RemoveClientIDFromOpenIDConnectProvider" => oidc_providers::remove_client_id(call).await,
        "UpdateOpenIDConnectProviderThumbprint" => oidc_providers::update_thumbprints(call).await,
        "TagOpenIDConnectProvider" => oidc_providers::tag(call).await,
        "UntagOpenIDConnectProvider" => oidc_providers::untag(call).await,
        "ListOpenIDConnectProviderTags" => oidc_providers::list_tags(call).await,

        _ => {
            let message = format!("Bascule does not support the IAM operation `{}`.", excerpt(action));
            Err(Refusal::new(Reason::OperationUnknown, message))
        }
    }
}

impl Call<'_> {
    /// Calls the API, unless the request has a parameter that the operation has not read.
    async fn send<Q: ApiRequest>(&self, request: Q) -> Result<Q::Response, Refusal> {
        self.params.finish()?;
        self.context.call(request).await
    }

    /// Like [`Call::send`], for an operation without output.
    async fn execute<Q: ApiRequest>(&self, request: Q) -> Output {
        self.send(request).await.map(|_| Value::Null)
    }

    fn tags(&mut self) -> Result<BTreeMap<String, String>, Refusal> {
        self.params.pairs("Tags", "Key", "Value")
    }
}

fn not_found(kind: &str, name: &str) -> Refusal {
    Refusal::new(Reason::ResourceNotFound, format!("The {kind} `{}` does not exist.", excerpt(name)))
}
