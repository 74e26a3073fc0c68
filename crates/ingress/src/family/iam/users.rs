//! Manages users, which represent services that authenticate with certificates.

use std::collections::BTreeMap;

use bascule_api::iam::v1::{
    AttachUserPolicyRequest, AttachUserPolicyResponse, CreateUserRequest, CreateUserResponse, DeleteUserPolicyRequest,
    DeleteUserPolicyResponse, DeleteUserRequest, DeleteUserResponse, DetachUserPolicyRequest, DetachUserPolicyResponse,
    GetUserRequest, GetUserResponse, ListUsersRequest, ListUsersResponse, PutUserPolicyRequest, PutUserPolicyResponse,
    SetUserIdentitiesRequest, SetUserIdentitiesResponse, TagUserRequest, TagUserResponse, UntagUserRequest,
    UntagUserResponse, UpdateUserRequest, UpdateUserResponse, User,
};
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::identity::Identity;
use bascule_model::name::UserName;
use bascule_model::principal::check_description;
use bascule_routing::realm;
use bascule_statemachine::codec::control::{CreateUser, Kind, Named, SetIdentities, UpdateUser};

use crate::family::iam::grants::{self, Holder};
use crate::family::iam::{Acted, Change, given};
use crate::family::{Front, Handle, given as asked, tags};
use crate::page::Page;
use crate::stack::{Checked, Incoming, Permitted};
use crate::wire;

struct List {
    page: Page,
    prefix: String,
    allow_stale: bool,
}

fn name(text: &str) -> Result<String, Refusal> {
    UserName::parse(text).map(|name| name.as_str().to_owned()).map_err(wire::fault)
}

fn check_create(_: &Permitted, request: CreateUserRequest) -> Result<Change, Refusal> {
    let name = name(&request.user_name)?;
    check_description(&request.description).map_err(wire::fault)?;
    let kind = Kind::CreateUser(CreateUser {
        name: name.clone(),
        path: given::path(request.path)?,
        description: request.description,
        boundary: given::boundary(&request.permissions_boundary)?,
        tags: tags::pairs(request.tags)?,
        identities: given::identities(&request.identities)?,
    });
    Ok(Change::new(name, kind, asked::writing(request.request_id, request.validate_only)?))
}

fn check_get(_: &Permitted, request: GetUserRequest) -> Result<(String, bool), Refusal> {
    Ok((name(&request.user_name)?, request.allow_stale))
}

fn check_list(permit: &Permitted, request: ListUsersRequest) -> Result<List, Refusal> {
    let prefix = request.path_prefix;
    given::path_prefix(&prefix)?;
    let page = Page::check(permit, request.page_size, request.page_token, &[&prefix])?;
    Ok(List { page, prefix, allow_stale: request.allow_stale })
}

fn check_update(_: &Permitted, request: UpdateUserRequest) -> Result<Change, Refusal> {
    let name = name(&request.user_name)?;
    request.description.as_deref().map_or(Ok(()), check_description).map_err(wire::fault)?;
    let boundary = request.permissions_boundary.as_deref().map(given::boundary).transpose()?;
    let kind = Kind::UpdateUser(UpdateUser { name: name.clone(), description: request.description, boundary });
    Ok(Change::new(name, kind, asked::writing(request.request_id, request.validate_only)?))
}

fn check_delete(_: &Permitted, request: DeleteUserRequest) -> Result<Change, Refusal> {
    let name = name(&request.user_name)?;
    let kind = Kind::DeleteUser(Named { name: name.clone() });
    Ok(Change::new(name, kind, asked::writing(request.request_id, request.validate_only)?))
}

fn check_identities(_: &Permitted, request: SetUserIdentitiesRequest) -> Result<Change, Refusal> {
    let name = name(&request.user_name)?;
    let identities = given::identities(&request.identities)?;
    let kind = Kind::SetIdentities(SetIdentities { user: name.clone(), identities });
    Ok(Change::new(name, kind, asked::writing(request.request_id, request.validate_only)?))
}

fn check_put_policy(_: &Permitted, request: PutUserPolicyRequest) -> Result<Change, Refusal> {
    let writing = asked::writing(request.request_id, request.validate_only)?;
    Holder::user(&request.user_name)?.put_inline(&request.policy_name, request.policy_document, writing)
}

fn check_delete_policy(_: &Permitted, request: DeleteUserPolicyRequest) -> Result<Change, Refusal> {
    let writing = asked::writing(request.request_id, request.validate_only)?;
    Holder::user(&request.user_name)?.delete_inline(&request.policy_name, writing)
}

fn check_attach(_: &Permitted, request: AttachUserPolicyRequest) -> Result<Change, Refusal> {
    let writing = asked::writing(request.request_id, request.validate_only)?;
    Holder::user(&request.user_name)?.attach(&request.policy_arn, writing)
}

fn check_detach(_: &Permitted, request: DetachUserPolicyRequest) -> Result<Change, Refusal> {
    let writing = asked::writing(request.request_id, request.validate_only)?;
    Holder::user(&request.user_name)?.detach(&request.policy_arn, writing)
}

fn check_tag(_: &Permitted, request: TagUserRequest) -> Result<Change, Refusal> {
    let writing = asked::writing(request.request_id, request.validate_only)?;
    Holder::user(&request.user_name)?.tag(request.tags, writing)
}

fn check_untag(_: &Permitted, request: UntagUserRequest) -> Result<Change, Refusal> {
    let writing = asked::writing(request.request_id, request.validate_only)?;
    Holder::user(&request.user_name)?.untag(request.tag_keys, writing)
}

/// Formats an identity. If its kind is unknown to this build, returns the raw value so that it is still listed.
fn shown_identity(identity: &Result<Identity, String>) -> String {
    identity.as_ref().map_or_else(Clone::clone, ToString::to_string)
}

fn shown(user: &realm::User) -> User {
    let grants = &user.grants;
    User {
        user_name: user.name.clone(),
        arn: user.arn.clone(),
        path: user.path.clone(),
        description: user.description.clone(),
        identities: user.identities.iter().map(shown_identity).collect(),
        inline_policies: grants::inline(grants),
        tags: grants.tags.clone(),
        permissions_boundary: grants.boundary.as_ref().map(ToString::to_string).unwrap_or_default(),
        attached_policy_arns: grants.attached.iter().map(ToString::to_string).collect(),
        creation_time: Some(timestamp(user.created)),
        last_modified_time: Some(timestamp(user.changed)),
    }
}

/// Strips the large fields from a user, so that a page of users fits in one message.
fn listed(user: User) -> User {
    User { inline_policies: Vec::new(), tags: BTreeMap::new(), ..user }
}

fn after(acted: &Acted) -> Option<User> {
    acted.changed.view.realm.user(acted.account, &acted.name).map(|user| shown(user))
}

impl Front {
    async fn get_the_user(&self, checked: Checked<(String, bool)>) -> Result<GetUserResponse, Refusal> {
        let (permit, (name, allow_stale)) = checked.into_parts();
        let view = self.rooms.view(allow_stale).await?;
        let user = view.realm.user(permit.account(), &name);
        let user = user.ok_or_else(|| wire::fault(Fault::not_found(Noun::User, name)))?;
        Ok(GetUserResponse { user: Some(shown(user)) })
    }

    async fn list_the_users(&self, checked: Checked<List>) -> Result<ListUsersResponse, Refusal> {
        let (permit, List { page, prefix, allow_stale }) = checked.into_parts();
        let view = self.rooms.view(allow_stale).await?;
        let users = view.realm.users(permit.account()).filter(|user| user.path.starts_with(&prefix));
        let users: Vec<_> = users.map(|user| (user.name.to_ascii_lowercase(), user)).collect();
        let named = users.iter().map(|(name, user)| (name.as_str(), *user));
        let (users, next_page_token) = page.take(&self.rooms.handles, named)?;
        let users = users.into_iter().map(|user| listed(shown(user))).collect();
        Ok(ListUsersResponse { users, next_page_token })
    }
}

impl Handle<CreateUserRequest> for Front {
    type Answer = CreateUserResponse;

    async fn handle(&self, request: Incoming<CreateUserRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| {
            let acted = self.act(checked).await?;
            Ok(CreateUserResponse { user: after(&acted), control_index: acted.index() })
        };
        self.stack.run(request, check_create, work).await
    }
}

impl Handle<GetUserRequest> for Front {
    type Answer = GetUserResponse;

    async fn handle(&self, request: Incoming<GetUserRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check_get, |checked| self.get_the_user(checked)).await
    }
}

impl Handle<ListUsersRequest> for Front {
    type Answer = ListUsersResponse;

    async fn handle(&self, request: Incoming<ListUsersRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check_list, |checked| self.list_the_users(checked)).await
    }
}

impl Handle<UpdateUserRequest> for Front {
    type Answer = UpdateUserResponse;

    async fn handle(&self, request: Incoming<UpdateUserRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| {
            let acted = self.act(checked).await?;
            Ok(UpdateUserResponse { user: after(&acted), control_index: acted.index() })
        };
        self.stack.run(request, check_update, work).await
    }
}

impl Handle<DeleteUserRequest> for Front {
    type Answer = DeleteUserResponse;

    async fn handle(&self, request: Incoming<DeleteUserRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| Ok(DeleteUserResponse { control_index: self.act(checked).await?.index() });
        self.stack.run(request, check_delete, work).await
    }
}

impl Handle<SetUserIdentitiesRequest> for Front {
    type Answer = SetUserIdentitiesResponse;

    async fn handle(&self, request: Incoming<SetUserIdentitiesRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| {
            let acted = self.act(checked).await?;
            Ok(SetUserIdentitiesResponse { user: after(&acted), control_index: acted.index() })
        };
        self.stack.run(request, check_identities, work).await
    }
}

impl Handle<PutUserPolicyRequest> for Front {
    type Answer = PutUserPolicyResponse;

    async fn handle(&self, request: Incoming<PutUserPolicyRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| {
            let acted = self.act(checked).await?;
            Ok(PutUserPolicyResponse { control_index: acted.index(), warnings: acted.changed.warnings })
        };
        self.stack.run(request, check_put_policy, work).await
    }
}

impl Handle<DeleteUserPolicyRequest> for Front {
    type Answer = DeleteUserPolicyResponse;

    async fn handle(&self, request: Incoming<DeleteUserPolicyRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| Ok(DeleteUserPolicyResponse { control_index: self.act(checked).await?.index() });
        self.stack.run(request, check_delete_policy, work).await
    }
}

impl Handle<AttachUserPolicyRequest> for Front {
    type Answer = AttachUserPolicyResponse;

    async fn handle(&self, request: Incoming<AttachUserPolicyRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| Ok(AttachUserPolicyResponse { control_index: self.act(checked).await?.index() });
        self.stack.run(request, check_attach, work).await
    }
}

impl Handle<DetachUserPolicyRequest> for Front {
    type Answer = DetachUserPolicyResponse;

    async fn handle(&self, request: Incoming<DetachUserPolicyRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| Ok(DetachUserPolicyResponse { control_index: self.act(checked).await?.index() });
        self.stack.run(request, check_detach, work).await
    }
}

impl Handle<TagUserRequest> for Front {
    type Answer = TagUserResponse;

    async fn handle(&self, request: Incoming<TagUserRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| Ok(TagUserResponse { control_index: self.act(checked).await?.index() });
        self.stack.run(request, check_tag, work).await
    }
}

impl Handle<UntagUserRequest> for Front {
    type Answer = UntagUserResponse;

    async fn handle(&self, request: Incoming<UntagUserRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| Ok(UntagUserResponse { control_index: self.act(checked).await?.index() });
        self.stack.run(request, check_untag, work).await
    }
}
