//! Manages roles, the identities that callers can assume temporarily.

use std::collections::BTreeMap;

use bascule_api::iam::v1::{
    AttachRolePolicyRequest, AttachRolePolicyResponse, CreateRoleRequest, CreateRoleResponse, DeleteRolePolicyRequest,
    DeleteRolePolicyResponse, DeleteRoleRequest, DeleteRoleResponse, DetachRolePolicyRequest, DetachRolePolicyResponse,
    GetRoleRequest, GetRoleResponse, ListRolesRequest, ListRolesResponse, PutRolePolicyRequest, PutRolePolicyResponse,
    RevokeRoleSessionsRequest, RevokeRoleSessionsResponse, Role, TagRoleRequest, TagRoleResponse, UntagRoleRequest,
    UntagRoleResponse, UpdateAssumeRolePolicyRequest, UpdateAssumeRolePolicyResponse, UpdateRoleRequest,
    UpdateRoleResponse,
};
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_model::arn::Arn;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::id;
use bascule_model::limits::SESSION_LEAST_SECONDS;
use bascule_model::name::RoleName;
use bascule_model::principal::{check_description, check_session};
use bascule_policy::Kind as Document;
use bascule_routing::realm;
use bascule_statemachine::codec::control::{CreateRole, Kind, Named, UpdateRole};

use crate::family::iam::grants::{self, Holder};
use crate::family::iam::{Acted, Change, given};
use crate::family::in_use::Deleted;
use crate::family::{Front, Handle, given as asked, tags};
use crate::page::Page;
use crate::rooms::Writing;
use crate::stack::{Checked, Incoming, Permitted};
use crate::wire;

/// The name of the request field that holds a trust policy.
const TRUST: &str = "AssumeRolePolicyDocument";

struct List {
    page: Page,
    prefix: String,
    allow_stale: bool,
}

struct Revoke {
    name: String,
    writing: Writing,
}

fn name(text: &str) -> Result<String, Refusal> {
    RoleName::parse(text).map(|name| name.as_str().to_owned()).map_err(wire::fault)
}

fn check_create(_: &Permitted, request: CreateRoleRequest) -> Result<Change, Refusal> {
    let name = name(&request.role_name)?;
    check_description(&request.description).map_err(wire::fault)?;
    given::document(TRUST, Document::Trust, &request.assume_role_policy_document)?;
    let max_session_s = match request.max_session_duration_seconds {
        0 => SESSION_LEAST_SECONDS,
        seconds => seconds,
    };
    check_session(max_session_s).map_err(wire::fault)?;
    let kind = Kind::CreateRole(CreateRole {
        name: name.clone(),
        path: given::path(request.path)?,
        description: request.description,
        trust: request.assume_role_policy_document,
        max_session_s,
        boundary: given::boundary(&request.permissions_boundary)?,
        tags: tags::pairs(request.tags)?,
    });
    Ok(Change::new(name, kind, asked::writing(request.request_id, request.validate_only)?))
}

fn check_get(_: &Permitted, request: GetRoleRequest) -> Result<(String, bool), Refusal> {
    Ok((name(&request.role_name)?, request.allow_stale))
}

fn check_list(permit: &Permitted, request: ListRolesRequest) -> Result<List, Refusal> {
    let prefix = request.path_prefix;
    given::path_prefix(&prefix)?;
    let page = Page::check(permit, request.page_size, request.page_token, &[&prefix])?;
    Ok(List { page, prefix, allow_stale: request.allow_stale })
}

fn check_update(_: &Permitted, request: UpdateRoleRequest) -> Result<Change, Refusal> {
    let name = name(&request.role_name)?;
    request.description.as_deref().map_or(Ok(()), check_description).map_err(wire::fault)?;
    request.max_session_duration_seconds.map_or(Ok(()), check_session).map_err(wire::fault)?;
    let kind = Kind::UpdateRole(UpdateRole {
        name: name.clone(),
        description: request.description,
        max_session_s: request.max_session_duration_seconds,
        boundary: request.permissions_boundary.as_deref().map(given::boundary).transpose()?,
        ..UpdateRole::default()
    });
    Ok(Change::new(name, kind, asked::writing(request.request_id, request.validate_only)?))
}

fn check_trust(_: &Permitted, request: UpdateAssumeRolePolicyRequest) -> Result<Change, Refusal> {
    let name = name(&request.role_name)?;
    given::document(TRUST, Document::Trust, &request.assume_role_policy_document)?;
    let trust = Some(request.assume_role_policy_document);
    let kind = Kind::UpdateRole(UpdateRole { name: name.clone(), trust, ..UpdateRole::default() });
    Ok(Change::new(name, kind, asked::writing(request.request_id, request.validate_only)?))
}

fn check_revoke(_: &Permitted, request: RevokeRoleSessionsRequest) -> Result<Revoke, Refusal> {
    let writing = asked::writing(request.request_id, request.validate_only)?;
    Ok(Revoke { name: name(&request.role_name)?, writing })
}

fn check_delete(_: &Permitted, request: DeleteRoleRequest) -> Result<Change, Refusal> {
    let name = name(&request.role_name)?;
    let kind = Kind::DeleteRole(Named { name: name.clone() });
    Ok(Change::new(name, kind, asked::writing(request.request_id, request.validate_only)?))
}

fn check_put_policy(_: &Permitted, request: PutRolePolicyRequest) -> Result<Change, Refusal> {
    let writing = asked::writing(request.request_id, request.validate_only)?;
    Holder::role(&request.role_name)?.put_inline(&request.policy_name, request.policy_document, writing)
}

fn check_delete_policy(_: &Permitted, request: DeleteRolePolicyRequest) -> Result<Change, Refusal> {
    let writing = asked::writing(request.request_id, request.validate_only)?;
    Holder::role(&request.role_name)?.delete_inline(&request.policy_name, writing)
}

fn check_attach(_: &Permitted, request: AttachRolePolicyRequest) -> Result<Change, Refusal> {
    let writing = asked::writing(request.request_id, request.validate_only)?;
    Holder::role(&request.role_name)?.attach(&request.policy_arn, writing)
}

fn check_detach(_: &Permitted, request: DetachRolePolicyRequest) -> Result<Change, Refusal> {
    let writing = asked::writing(request.request_id, request.validate_only)?;
    Holder::role(&request.role_name)?.detach(&request.policy_arn, writing)
}

fn check_tag(_: &Permitted, request: TagRoleRequest) -> Result<Change, Refusal> {
    let writing = asked::writing(request.request_id, request.validate_only)?;
    Holder::role(&request.role_name)?.tag(request.tags, writing)
}

fn check_untag(_: &Permitted, request: UntagRoleRequest) -> Result<Change, Refusal> {
    let writing = asked::writing(request.request_id, request.validate_only)?;
    Holder::role(&request.role_name)?.untag(request.tag_keys, writing)
}

fn shown(role: &realm::Role) -> Role {
    let grants = &role.grants;
    Role {
        role_name: role.name.clone(),
        arn: role.arn.clone(),
        path: role.path.clone(),
        description: role.description.clone(),
        assume_role_policy_document: role.trust_document.clone(),
        max_session_duration_seconds: role.max_session_s,
        inline_policies: grants::inline(grants),
        tags: grants.tags.clone(),
        permissions_boundary: grants.boundary.as_ref().map(ToString::to_string).unwrap_or_default(),
        attached_policy_arns: grants.attached.iter().map(ToString::to_string).collect(),
        sessions_revoked_before_time: role.sessions_revoked_before.map(timestamp),
        creation_time: Some(timestamp(role.created)),
        last_modified_time: Some(timestamp(role.changed)),
    }
}

/// Strips the large fields from a role, so that a page of roles fits in one message.
fn listed(role: Role) -> Role {
    let (inline_policies, tags) = (Vec::new(), BTreeMap::new());
    Role { assume_role_policy_document: String::new(), inline_policies, tags, ..role }
}

fn after(acted: &Acted) -> Option<Role> {
    acted.changed.view.realm.role(acted.account, &acted.name).map(|role| shown(role))
}

impl Front {
    async fn get_the_role(&self, checked: Checked<(String, bool)>) -> Result<GetRoleResponse, Refusal> {
        let (permit, (name, allow_stale)) = checked.into_parts();
        let view = self.rooms.view(allow_stale).await?;
        let role = view.realm.role(permit.account(), &name);
        let role = role.ok_or_else(|| wire::fault(Fault::not_found(Noun::Role, name)))?;
        Ok(GetRoleResponse { role: Some(shown(role)) })
    }

    async fn list_the_roles(&self, checked: Checked<List>) -> Result<ListRolesResponse, Refusal> {
        let (permit, List { page, prefix, allow_stale }) = checked.into_parts();
        let view = self.rooms.view(allow_stale).await?;
        let roles = view.realm.roles(permit.account()).filter(|role| role.path.starts_with(&prefix));
        let roles: Vec<_> = roles.map(|role| (role.name.to_ascii_lowercase(), role)).collect();
        let named = roles.iter().map(|(name, role)| (name.as_str(), *role));
        let (roles, next_page_token) = page.take(&self.rooms.handles, named)?;
        let roles = roles.into_iter().map(|role| listed(shown(role))).collect();
        Ok(ListRolesResponse { roles, next_page_token })
    }

    async fn revoke_sessions(&self, checked: Checked<Revoke>) -> Result<RevokeRoleSessionsResponse, Refusal> {
        let (permit, Revoke { name, writing }) = checked.into_parts();
        // Hash only the name, because a retry has a different timestamp.
        let content = id::hash("content", &[name.as_bytes()]);
        // Add 1 to also revoke sessions issued in the current millisecond.
        let before_ms = self.rooms.clock.wall().0.saturating_add(1);
        let update =
            UpdateRole { name: name.clone(), sessions_revoked_before_ms: Some(before_ms), ..UpdateRole::default() };
        let change = Change { name, kind: Kind::UpdateRole(update), content, writing };
        let acted = self.act_for(&permit, change).await?;
        Ok(RevokeRoleSessionsResponse { role: after(&acted), control_index: acted.index() })
    }
}

impl Front {
    async fn delete_a_role(&self, checked: Checked<Change>) -> Result<DeleteRoleResponse, Refusal> {
        let view = self.rooms.viewer.now();
        let warnings = match view.realm.role(checked.permit().account(), &checked.input().name) {
            Some(role) => {
                let arn = Arn::parse("RoleName", &role.arn).map_err(wire::fault)?;
                let deleted = Deleted::Role(role.arn.clone());
                deleted.warnings(&view, &arn, "Role", &role.name, self.rooms.clock.wall()).await
            }
            None => Vec::new(),
        };
        Ok(DeleteRoleResponse { warnings, control_index: self.act(checked).await?.index() })
    }
}

impl Handle<CreateRoleRequest> for Front {
    type Answer = CreateRoleResponse;

    async fn handle(&self, request: Incoming<CreateRoleRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| {
            let acted = self.act(checked).await?;
            let (role, control_index) = (after(&acted), acted.index());
            Ok(CreateRoleResponse { role, control_index, warnings: acted.changed.warnings })
        };
        self.stack.run(request, check_create, work).await
    }
}

impl Handle<GetRoleRequest> for Front {
    type Answer = GetRoleResponse;

    async fn handle(&self, request: Incoming<GetRoleRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check_get, |checked| self.get_the_role(checked)).await
    }
}

impl Handle<ListRolesRequest> for Front {
    type Answer = ListRolesResponse;

    async fn handle(&self, request: Incoming<ListRolesRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check_list, |checked| self.list_the_roles(checked)).await
    }
}

impl Handle<UpdateRoleRequest> for Front {
    type Answer = UpdateRoleResponse;

    async fn handle(&self, request: Incoming<UpdateRoleRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| {
            let acted = self.act(checked).await?;
            Ok(UpdateRoleResponse { role: after(&acted), control_index: acted.index() })
        };
        self.stack.run(request, check_update, work).await
    }
}

impl Handle<UpdateAssumeRolePolicyRequest> for Front {
    type Answer = UpdateAssumeRolePolicyResponse;

    async fn handle(&self, request: Incoming<UpdateAssumeRolePolicyRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| {
            let acted = self.act(checked).await?;
            let (role, control_index) = (after(&acted), acted.index());
            Ok(UpdateAssumeRolePolicyResponse { role, control_index, warnings: acted.changed.warnings })
        };
        self.stack.run(request, check_trust, work).await
    }
}

impl Handle<RevokeRoleSessionsRequest> for Front {
    type Answer = RevokeRoleSessionsResponse;

    async fn handle(&self, request: Incoming<RevokeRoleSessionsRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check_revoke, |checked| self.revoke_sessions(checked)).await
    }
}

impl Handle<DeleteRoleRequest> for Front {
    type Answer = DeleteRoleResponse;

    async fn handle(&self, request: Incoming<DeleteRoleRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check_delete, |checked| self.delete_a_role(checked)).await
    }
}

impl Handle<PutRolePolicyRequest> for Front {
    type Answer = PutRolePolicyResponse;

    async fn handle(&self, request: Incoming<PutRolePolicyRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| {
            let acted = self.act(checked).await?;
            Ok(PutRolePolicyResponse { control_index: acted.index(), warnings: acted.changed.warnings })
        };
        self.stack.run(request, check_put_policy, work).await
    }
}

impl Handle<DeleteRolePolicyRequest> for Front {
    type Answer = DeleteRolePolicyResponse;

    async fn handle(&self, request: Incoming<DeleteRolePolicyRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| Ok(DeleteRolePolicyResponse { control_index: self.act(checked).await?.index() });
        self.stack.run(request, check_delete_policy, work).await
    }
}

impl Handle<AttachRolePolicyRequest> for Front {
    type Answer = AttachRolePolicyResponse;

    async fn handle(&self, request: Incoming<AttachRolePolicyRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| Ok(AttachRolePolicyResponse { control_index: self.act(checked).await?.index() });
        self.stack.run(request, check_attach, work).await
    }
}

impl Handle<DetachRolePolicyRequest> for Front {
    type Answer = DetachRolePolicyResponse;

    async fn handle(&self, request: Incoming<DetachRolePolicyRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| Ok(DetachRolePolicyResponse { control_index: self.act(checked).await?.index() });
        self.stack.run(request, check_detach, work).await
    }
}

impl Handle<TagRoleRequest> for Front {
    type Answer = TagRoleResponse;

    async fn handle(&self, request: Incoming<TagRoleRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| Ok(TagRoleResponse { control_index: self.act(checked).await?.index() });
        self.stack.run(request, check_tag, work).await
    }
}

impl Handle<UntagRoleRequest> for Front {
    type Answer = UntagRoleResponse;

    async fn handle(&self, request: Incoming<UntagRoleRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| Ok(UntagRoleResponse { control_index: self.act(checked).await?.index() });
        self.stack.run(request, check_untag, work).await
    }
}
