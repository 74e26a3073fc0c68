//! Applies access key commands. Keys are stored in their user's row, and secrets are never decrypted here.
//!
//! Secrets are encrypted and not hashed, because verifying a signature needs them. They use a data key of the cluster,
//! and are bound to the user and the key id. A prompt repeat of the request returns the same secret, so a lost response
//! leaves no unusable key.

use bascule_model::fault::{Fault, Kind};
use bascule_model::limits::USER_ACCESS_KEYS_LIMIT_COUNT;
use bascule_model::name::AccessKeyId;

use crate::codec::control as wire;
use crate::codec::control::rows::{AccessKey, AccessKeyRow, UserRow};
use crate::control::command_context::{CommandAbort, CommandContext, check_quota};
use crate::control::reply::CommandSuccess;
use crate::control::{account, user};
use crate::key::{Key, Part};
use crate::table_ids::Table;

/// Creates a key and returns its uid, so that a repeated request can find it.
///
/// INVARIANT CO-8: an access key id belongs to at most one user in the cluster, enforced by the `AccessKeys` table.
pub(super) fn create(
    ctx: &mut CommandContext<'_, '_>,
    create: &wire::CreateAccessKey,
) -> Result<CommandSuccess, CommandAbort> {
    account::require_open(ctx)?;
    let mut row = user::get_or_not_found(ctx, &create.user)?;
    // The secret is bound to an earlier user with this name, so it could never be decrypted.
    if row.uid != create.user_uid {
        return Err(Fault::ConcurrentModification { kind: Kind::User, name: create.user.clone() }.into());
    }
    let id = AccessKeyId::parse(&create.id)?;
    if create.sealed.is_empty() {
        return Err(Fault::invalid("SecretAccessKey", "it must be there, sealed", "").into());
    }
    let count = u32::try_from(row.access_keys.len()).unwrap_or(u32::MAX);
    check_quota("access keys of a user", count, USER_ACCESS_KEYS_LIMIT_COUNT)?;
    if ctx.get::<AccessKeyRow>(&key(&create.id))?.is_some() {
        return Err(Fault::already_exists(Kind::AccessKey, id.as_str()).into());
    }
    ctx.put_index(key(&create.id), &AccessKeyRow { user: row.uid });
    let uid = ctx.new_uid()?;
    row.access_keys.push(AccessKey {
        uid,
        id: create.id.clone(),
        active: true,
        sealed: create.sealed.clone(),
        created_ms: ctx.now_ms,
        created_at: ctx.index.0,
    });
    row.access_keys.sort_by(|a, b| a.id.cmp(&b.id));
    user::save(ctx, row);
    Ok(CommandSuccess::for_uid(uid))
}

/// In a closed account, keys can be deactivated but not activated.
pub(super) fn update(
    ctx: &mut CommandContext<'_, '_>,
    update: &wire::UpdateAccessKey,
) -> Result<CommandSuccess, CommandAbort> {
    if update.active {
        account::require_open(ctx)?;
    }
    let mut row = user::get_or_not_found(ctx, &update.user)?;
    let at = key_position(&row, &update.id)?;
    row.access_keys[at].active = update.active;
    let uid = row.access_keys[at].uid;
    user::save(ctx, row);
    Ok(CommandSuccess::for_uid(uid))
}

pub(super) fn delete(
    ctx: &mut CommandContext<'_, '_>,
    name: &wire::AccessKeyName,
) -> Result<CommandSuccess, CommandAbort> {
    account::get_or_not_found(ctx, ctx.account)?;
    let mut row = user::get_or_not_found(ctx, &name.user)?;
    let gone = row.access_keys.remove(key_position(&row, &name.id)?);
    ctx.delete_index(key(&gone.id));
    user::save(ctx, row);
    Ok(CommandSuccess::for_uid(gone.uid))
}

/// Finds a key in the user's row. Another user's key is reported as not found.
fn key_position(row: &UserRow, id: &str) -> Result<usize, CommandAbort> {
    let found = row.access_keys.iter().position(|key| key.id == id);
    Ok(found.ok_or_else(|| Fault::not_found(Kind::AccessKey, id))?)
}

fn key(id: &str) -> Key {
    Key::new(Table::AccessKeys, [Part::from(id)])
}
