//! Applies commands for users, which represent services that authenticate with certificates.

use bascule_model::fault::{Fault, Kind};
use bascule_model::limits::ACCOUNT_USERS_LIMIT_COUNT;

use crate::codec::control as wire;
use crate::codec::control::rows::{Grants, UserRow};
use crate::control::attachment::{release_all, replace_boundary};
use crate::control::command_context::{CommandAbort, CommandContext, case_folded_key, check_quota};
use crate::control::identity::claim;
use crate::control::refusal_code::RefusalCode;
use crate::control::reply::CommandSuccess;
use crate::control::{account, trust};
use crate::table_ids::Table;

pub(super) fn create(
    ctx: &mut CommandContext<'_, '_>,
    create: &wire::CreateUser,
) -> Result<CommandSuccess, CommandAbort> {
    let mut account = account::require_open(ctx)?;
    if ctx.get::<UserRow>(&case_folded_key(Table::Users, ctx.account, &create.name))?.is_some() {
        return Err(Fault::already_exists(Kind::User, &create.name).into());
    }
    check_quota("users per account", account.users, ACCOUNT_USERS_LIMIT_COUNT)?;
    replace_boundary(ctx, "", &create.boundary)?;
    account.users += 1;
    ctx.put(account);
    let grants = Grants { boundary: create.boundary.clone(), tags: create.tags.clone(), ..Grants::default() };
    let uid = ctx.new_uid()?;
    let identities = claim(ctx, uid, &[], &create.identities)?;
    ctx.put(UserRow {
        uid,
        account: ctx.account,
        name: create.name.clone(),
        path: create.path.clone(),
        description: create.description.clone(),
        identities,
        grants: Some(grants),
        created_ms: ctx.now_ms,
        changed_ms: ctx.now_ms,
        changed_at: ctx.index.0,
        access_keys: Vec::new(),
    });
    Ok(CommandSuccess::for_uid(uid))
}

pub(super) fn update(
    ctx: &mut CommandContext<'_, '_>,
    update: &wire::UpdateUser,
) -> Result<CommandSuccess, CommandAbort> {
    account::require_open(ctx)?;
    let mut row = get_or_not_found(ctx, &update.name)?;
    if let Some(description) = &update.description {
        row.description.clone_from(description);
    }
    if let Some(boundary) = &update.boundary {
        let grants = row.grants.get_or_insert_default();
        replace_boundary(ctx, &grants.boundary, boundary)?;
        grants.boundary.clone_from(boundary);
    }
    Ok(save(ctx, row))
}

pub(super) fn set_identities(
    ctx: &mut CommandContext<'_, '_>,
    set: &wire::SetIdentities,
) -> Result<CommandSuccess, CommandAbort> {
    account::require_open(ctx)?;
    let mut row = get_or_not_found(ctx, &set.user)?;
    row.identities = claim(ctx, row.uid, &row.identities, &set.identities)?;
    Ok(save(ctx, row))
}

/// Deletes a user, and releases its policies. Its access keys must be deleted first (`API_DeleteUser`).
pub(super) fn delete(ctx: &mut CommandContext<'_, '_>, name: &str) -> Result<CommandSuccess, CommandAbort> {
    let row = get_or_not_found(ctx, name)?;
    if !row.access_keys.is_empty() {
        return Err(ctx
            .invalid_state(Kind::User, name, RefusalCode::UserHasAccessKeys, &[&row.access_keys.len().to_string()])
            .into());
    }
    let mut account = account::get_or_not_found(ctx, ctx.account)?;
    claim(ctx, row.uid, &row.identities, &[])?;
    release_all(ctx, &row.grants.clone().unwrap_or_default())?;
    account.users = account.users.saturating_sub(1);
    ctx.put(account);
    ctx.delete(&row, Kind::User, row.uid);
    trust::end(ctx, "user", &row.path, &row.name, row.uid)?;
    Ok(CommandSuccess::for_uid(row.uid))
}

/// Returns the user with exactly this name, failing if it changed since the caller read it.
pub(super) fn get_or_not_found(ctx: &CommandContext<'_, '_>, name: &str) -> Result<UserRow, CommandAbort> {
    let row = ctx.get::<UserRow>(&case_folded_key(Table::Users, ctx.account, name))?.filter(|row| row.name == name);
    let row = row.ok_or_else(|| Fault::not_found(Kind::User, name))?;
    ctx.check_unchanged(Kind::User, name, row.changed_at)?;
    Ok(row)
}

pub(super) fn save(ctx: &mut CommandContext<'_, '_>, mut row: UserRow) -> CommandSuccess {
    row.changed_ms = ctx.now_ms;
    row.changed_at = ctx.index.0;
    let uid = row.uid;
    ctx.put(row);
    CommandSuccess::for_uid(uid)
}
