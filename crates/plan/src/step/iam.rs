//! Applies changes to managed policies, users and roles.

use std::collections::BTreeMap;

use bascule_api::iam::v1::{
    CreatePolicyRequest, CreatePolicyVersionRequest, CreateRoleRequest, CreateUserRequest, DeletePolicyRequest,
    DeletePolicyVersionRequest, DeleteRoleRequest, DeleteUserRequest, GetPolicyRequest, InlinePolicy, Policy, Role,
    SetUserIdentitiesRequest, UpdateAssumeRolePolicyRequest, UpdateRoleRequest, UpdateUserRequest, User,
};
use bascule_api::reasons::Reason;
use bascule_api::v1::Warning;
use bascule_cli_io::client::principal::UserOrRole;
use bascule_cli_io::client::{WriteArgs, required_field, send_change};
use bascule_cli_io::error::Error;
use bascule_model::limits::POLICY_VERSIONS_LIMIT_NAME;
use bascule_model::limits::{POLICY_VERSIONS_LIMIT_COUNT, PRINCIPAL_ATTACHED_LIMIT_COUNT};

use crate::cluster::ApplyContext;
use crate::plan::ResourceDiff;
use crate::resource::{MAX_SESSION_SECONDS, compact};
use crate::step::attachments::{AttachmentChange, attachment_changes};
use crate::step::{excusing, to_warnings};

/// Creates a managed policy, or adds the desired document as its new default version.
pub(super) async fn put_policy(
    it: &ResourceDiff<Policy>,
    writing: &WriteArgs,
    cluster: &ApplyContext,
) -> Result<Vec<Warning>, Error> {
    let (client, policy) = (&cluster.client, it.wanted.clone());
    if it.before.is_none() {
        let Policy { policy_name, path, description, policy_document, .. } = policy;
        let request = send_change!(
            *client,
            *writing,
            CreatePolicyRequest { policy_name, path, description, policy_document, tags: Default::default() }
        );
        return Ok(to_warnings(request.warnings));
    }
    let policy_arn = cluster.policy_arn(&policy.path, &policy.policy_name)?;
    let request = GetPolicyRequest { policy_arn: policy_arn.clone(), allow_stale: false };
    let found = required_field(client.read(request).await?.policy, "GetPolicy", "policy")?;
    let is_full = found.versions.len() >= POLICY_VERSIONS_LIMIT_COUNT;
    if let Some(oldest) = found.versions.into_iter().find(|version| is_full && !version.is_default_version) {
        let (policy_arn, version_id) = (policy_arn.clone(), oldest.version_id);
        send_change!(*client, *writing, DeletePolicyVersionRequest { policy_arn, version_id });
    }
    let request = CreatePolicyVersionRequest {
        policy_arn,
        policy_document: policy.policy_document,
        set_as_default: true,
        request_id: client.request_id(None)?,
        validate_only: writing.validate_only,
    };
    let has_too_many = |error: &Error| {
        error.refusal().and_then(|it| it.metadata.get("limit")).is_some_and(|it| it == POLICY_VERSIONS_LIMIT_NAME)
    };
    match client.write(request).await {
        // Validation did not delete the oldest version. The cluster checks the document first.
        Err(error) if writing.validate_only && has_too_many(&error) => Ok(Vec::new()),
        response => Ok(to_warnings(response?.warnings)),
    }
}

/// Deletes a managed policy with its versions.
pub(super) async fn delete_policy(
    it: &Policy,
    writing: &WriteArgs,
    cluster: &ApplyContext,
) -> Result<Vec<Warning>, Error> {
    let policy_arn = cluster.policy_arn(&it.path, &it.policy_name)?;
    send_change!(cluster.client, *writing, DeletePolicyRequest { policy_arn });
    Ok(Vec::new())
}

/// Creates a user, or changes what differs.
pub(super) async fn put_user(
    it: &ResourceDiff<User>,
    writing: &WriteArgs,
    cluster: &ApplyContext,
) -> Result<Vec<Warning>, Error> {
    let (client, user) = (&cluster.client, it.wanted.clone());
    let user_name = user.user_name.clone();
    let grants = |user: &User| PoliciesAndTags {
        inline: user.inline_policies.clone(),
        attached: user.attached_policy_arns.clone(),
        tags: user.tags.clone(),
    };
    let wanted = grants(&user);
    let Some(before) = &it.before else {
        let User { path, description, permissions_boundary, tags, identities, .. } = user;
        send_change!(
            *client,
            *writing,
            CreateUserRequest {
                user_name: user_name.clone(),
                path,
                description,
                permissions_boundary,
                tags,
                identities,
            }
        );
        return wanted.apply(UserOrRole::User, &user_name, None, writing, cluster).await;
    };
    if (&before.description, &before.permissions_boundary) != (&user.description, &user.permissions_boundary) {
        let boundary = (before.permissions_boundary != user.permissions_boundary).then_some(user.permissions_boundary);
        send_change!(
            *client,
            *writing,
            UpdateUserRequest {
                user_name: user_name.clone(),
                description: Some(user.description),
                permissions_boundary: boundary,
            }
        );
    }
    if before.identities != user.identities {
        let (user_name, identities) = (user_name.clone(), user.identities);
        send_change!(*client, *writing, SetUserIdentitiesRequest { user_name, identities });
    }
    wanted.apply(UserOrRole::User, &user_name, Some(&grants(before)), writing, cluster).await
}

/// Deletes a user with its inline policies.
pub(super) async fn delete_user(it: &User, writing: &WriteArgs, cluster: &ApplyContext) -> Result<Vec<Warning>, Error> {
    send_change!(cluster.client, *writing, DeleteUserRequest { user_name: it.user_name.clone() });
    Ok(Vec::new())
}

/// Creates a role, or changes what differs.
pub(super) async fn put_role(
    it: &ResourceDiff<Role>,
    writing: &WriteArgs,
    cluster: &ApplyContext,
) -> Result<Vec<Warning>, Error> {
    let (client, role) = (&cluster.client, it.wanted.clone());
    let role_name = role.role_name.clone();
    let grants = |role: &Role| PoliciesAndTags {
        inline: role.inline_policies.clone(),
        attached: role.attached_policy_arns.clone(),
        tags: role.tags.clone(),
    };
    let wanted = grants(&role);
    let Some(before) = &it.before else {
        let response = send_change!(
            *client,
            *writing,
            CreateRoleRequest {
                role_name: role_name.clone(),
                path: role.path,
                description: role.description,
                assume_role_policy_document: role.assume_role_policy_document,
                max_session_duration_seconds: role.max_session_duration_seconds,
                permissions_boundary: role.permissions_boundary,
                tags: role.tags,
            }
        );
        let mut warnings = to_warnings(response.warnings);
        warnings.extend(wanted.apply(UserOrRole::Role, &role_name, None, writing, cluster).await?);
        return Ok(warnings);
    };
    let mut warnings = Vec::new();
    let settings =
        |it: &Role| (it.description.clone(), it.max_session_duration_seconds, it.permissions_boundary.clone());
    if settings(before) != settings(&role) {
        let seconds = Some(role.max_session_duration_seconds).filter(|seconds| *seconds > 0);
        let boundary = (before.permissions_boundary != role.permissions_boundary).then_some(role.permissions_boundary);
        send_change!(
            *client,
            *writing,
            UpdateRoleRequest {
                role_name: role_name.clone(),
                description: Some(role.description),
                max_session_duration_seconds: Some(seconds.unwrap_or(MAX_SESSION_SECONDS)),
                permissions_boundary: boundary,
            }
        );
    }
    let document = role.assume_role_policy_document;
    if compact(&before.assume_role_policy_document) != compact(&document) {
        let response = send_change!(
            *client,
            *writing,
            UpdateAssumeRolePolicyRequest { role_name: role_name.clone(), assume_role_policy_document: document }
        );
        warnings = to_warnings(response.warnings);
    }
    warnings.extend(wanted.apply(UserOrRole::Role, &role_name, Some(&grants(before)), writing, cluster).await?);
    Ok(warnings)
}

/// Deletes a role with its inline policies.
pub(super) async fn delete_role(it: &Role, writing: &WriteArgs, cluster: &ApplyContext) -> Result<Vec<Warning>, Error> {
    let role_name = it.role_name.clone();
    Ok(send_change!(cluster.client, *writing, DeleteRoleRequest { role_name }).warnings)
}

/// The policies and tags of a user or role, which are set through separate calls.
struct PoliciesAndTags {
    inline: Vec<InlinePolicy>,
    attached: Vec<String>,
    tags: BTreeMap<String, String>,
}

impl PoliciesAndTags {
    /// Gives a principal exactly these policies and tags. `before` is `None` for a new principal, which already has its
    /// tags.
    async fn apply(
        &self,
        to: UserOrRole,
        name: &str,
        before: Option<&Self>,
        writing: &WriteArgs,
        cluster: &ApplyContext,
    ) -> Result<Vec<Warning>, Error> {
        let (client, mut warnings) = (&cluster.client, Vec::new());
        let none = Self { inline: Vec::new(), attached: Vec::new(), tags: self.tags.clone() };
        // The principal or the policy may not exist yet, and room may not have been made.
        let excused = [Reason::ResourceNotFound, Reason::LimitExceeded];
        let before = before.unwrap_or(&none);
        let has = |all: &[InlinePolicy], it: &InlinePolicy| {
            let same = |other: &&InlinePolicy| other.policy_name == it.policy_name;
            all.iter().find(same).map(|other| compact(&other.policy_document))
        };
        let changed = |it: &&InlinePolicy| has(&before.inline, it) != Some(compact(&it.policy_document));
        for it in self.inline.iter().filter(changed) {
            let policy = (it.policy_name.as_str(), it.policy_document.clone());
            let put = to.put_policy(client, writing, name, policy).await;
            warnings.extend(to_warnings(excusing(put, writing, &excused)?.0));
        }
        for swap in attachment_changes(&before.attached, &self.attached, PRINCIPAL_ATTACHED_LIMIT_COUNT) {
            match swap {
                AttachmentChange::Attach(arn) => {
                    if writing.validate_only {
                        cluster.require_policy(arn).await?;
                    }
                    excusing(to.attach(client, writing, name, arn).await, writing, &excused)?;
                }
                AttachmentChange::Detach(arn) => drop(to.detach(client, writing, name, arn).await?),
            }
        }
        for it in before.inline.iter().filter(|it| has(&self.inline, it).is_none()) {
            to.delete_policy(client, writing, name, &it.policy_name).await?;
        }
        let old: Vec<String> = before.tags.keys().filter(|key| !self.tags.contains_key(*key)).cloned().collect();
        if !old.is_empty() {
            to.untag(client, writing, name, old).await?;
        }
        let new = self.tags.iter().filter(|(key, value)| before.tags.get(*key) != Some(*value));
        let new: BTreeMap<String, String> = new.map(|(key, value)| (key.clone(), value.clone())).collect();
        if !new.is_empty() {
            to.tag(client, writing, name, new).await?;
        }
        Ok(warnings)
    }
}
