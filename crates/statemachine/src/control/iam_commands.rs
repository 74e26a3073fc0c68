//! Dispatches the commands for the organization, principals and policies.

use crate::codec::control::Kind;
use crate::control::command_context::{CommandAbort, CommandContext};
use crate::control::reply::CommandSuccess;
use crate::control::{
    Error, access_key, account, control_policy, identity, organization, policy, principal, resource_policy, role, unit,
    user,
};

/// A pattern for these commands, which lets a match over all commands delegate them and stay exhaustive.
macro_rules! iam_command {
    () => {
        Kind::Organize(_)
            | Kind::CreateUnit(_)
            | Kind::RenameUnit(_)
            | Kind::DeleteUnit(_)
            | Kind::CreateAccount(_)
            | Kind::MoveAccount(_)
            | Kind::CloseAccount(_)
            | Kind::ReopenAccount(_)
            | Kind::SetAccountSettings(_)
            | Kind::UpdateAccountQuotas(_)
            | Kind::CreateRole(_)
            | Kind::UpdateRole(_)
            | Kind::DeleteRole(_)
            | Kind::CreateUser(_)
            | Kind::UpdateUser(_)
            | Kind::DeleteUser(_)
            | Kind::SetIdentities(_)
            | Kind::ReleaseIdentity(_)
            | Kind::PutInlinePolicy(_)
            | Kind::DeleteInlinePolicy(_)
            | Kind::AttachPolicy(_)
            | Kind::DetachPolicy(_)
            | Kind::TagPrincipal(_)
            | Kind::CreatePolicy(_)
            | Kind::TagPolicy(_)
            | Kind::DeletePolicy(_)
            | Kind::CreatePolicyVersion(_)
            | Kind::DeletePolicyVersion(_)
            | Kind::SetDefaultPolicyVersion(_)
            | Kind::AttachControlPolicy(_)
            | Kind::DetachControlPolicy(_)
            | Kind::PutResourcePolicy(_)
            | Kind::DeleteResourcePolicy(_)
            | Kind::CreateAccessKey(_)
            | Kind::UpdateAccessKey(_)
            | Kind::DeleteAccessKey(_)
    };
}
pub(super) use iam_command;

pub(super) fn perform(ctx: &mut CommandContext<'_, '_>, kind: &Kind) -> Result<CommandSuccess, CommandAbort> {
    match kind {
        Kind::Organize(message) => organization::organize(ctx, message),
        Kind::CreateUnit(create) => unit::create(ctx, create),
        Kind::RenameUnit(rename) => unit::rename(ctx, rename),
        Kind::DeleteUnit(unit) => unit::delete(ctx, &unit.id),
        Kind::CreateAccount(create) => account::create(ctx, create),
        Kind::MoveAccount(to) => account::relocate(ctx, to),
        Kind::CloseAccount(account) => account::close(ctx, account.number),
        Kind::ReopenAccount(account) => account::reopen(ctx, account.number),
        Kind::UpdateAccountQuotas(update) => account::update_quotas(ctx, *update),
        Kind::SetAccountSettings(settings) => account::set_settings(ctx, settings),
        Kind::CreateRole(create) => role::create(ctx, create),
        Kind::UpdateRole(update) => role::update(ctx, update),
        Kind::DeleteRole(named) => role::delete(ctx, &named.name),
        Kind::CreateUser(create) => user::create(ctx, create),
        Kind::UpdateUser(update) => user::update(ctx, update),
        Kind::DeleteUser(named) => user::delete(ctx, &named.name),
        Kind::SetIdentities(set) => user::set_identities(ctx, set),
        Kind::ReleaseIdentity(named) => identity::release(ctx, &named.name),
        Kind::PutInlinePolicy(put) => principal::put_inline(ctx, put),
        Kind::DeleteInlinePolicy(delete) => principal::delete_inline(ctx, delete),
        Kind::AttachPolicy(attach) => principal::attach(ctx, attach),
        Kind::DetachPolicy(detach) => principal::detach(ctx, detach),
        Kind::TagPrincipal(change) => principal::tag(ctx, change),
        Kind::CreatePolicy(create) => policy::create(ctx, create),
        Kind::TagPolicy(change) => policy::change_tags(ctx, change),
        Kind::DeletePolicy(name) => policy::delete(ctx, name),
        Kind::CreatePolicyVersion(create) => policy::create_version(ctx, create),
        Kind::DeletePolicyVersion(delete) => policy::delete_version(ctx, delete),
        Kind::SetDefaultPolicyVersion(set) => policy::set_default_version(ctx, set),
        Kind::AttachControlPolicy(attach) => control_policy::attach(ctx, attach),
        Kind::DetachControlPolicy(detach) => control_policy::detach(ctx, detach),
        Kind::PutResourcePolicy(put) => resource_policy::put(ctx, put),
        Kind::DeleteResourcePolicy(resource) => resource_policy::delete(ctx, resource),
        Kind::CreateAccessKey(create) => access_key::create(ctx, create),
        Kind::UpdateAccessKey(update) => access_key::update(ctx, update),
        Kind::DeleteAccessKey(key) => access_key::delete(ctx, key),
        _ => Err(Error::NewerCommand.into()),
    }
}
