//! Applies access key commands. Keys are stored in their user's row, and secrets are never decrypted here.

use bascule_model::fault::{Fault, Kind};
use bascule_model::limits::USER_ACCESS_KEYS_LIMIT_COUNT;
use bascule_model::name::AccessKeyId;

use crate::codec::control as wire;
use crate::codec::control::rows::{AccessKey, AccessKeyRow, UserRow};
use crate::control::desk::{Desk, Stop, room};
use crate::control::reply::Done;
use crate::control::{account, user};
use crate::key::{Key, Part};
use crate::register::Table;

/// Creates a key and returns its uid, so that a repeated request can find it.
///
/// INVARIANT CO-8: an access key id belongs to at most one user in the cluster, enforced by the `AccessKeys` table.
pub(super) fn create(desk: &mut Desk<'_, '_>, create: &wire::CreateAccessKey) -> Result<Done, Stop> {
    account::open(desk)?;
    let mut row = user::need(desk, &create.user)?;
    // The secret is bound to an earlier user with this name, so it could never be decrypted.
    if row.uid != create.user_uid {
        return Err(Fault::ConcurrentModification { kind: Kind::User, name: create.user.clone() }.into());
    }
    let id = AccessKeyId::parse(&create.id)?;
    if create.sealed.is_empty() {
        return Err(Fault::invalid("SecretAccessKey", "it must be there, sealed", "").into());
    }
    let count = u32::try_from(row.access_keys.len()).unwrap_or(u32::MAX);
    room("access keys of a user", count, USER_ACCESS_KEYS_LIMIT_COUNT)?;
    if desk.get::<AccessKeyRow>(&key(&create.id))?.is_some() {
        return Err(Fault::already_exists(Kind::AccessKey, id.as_str()).into());
    }
    desk.put_index(key(&create.id), &AccessKeyRow { user: row.uid });
    let uid = desk.mint()?;
    row.access_keys.push(AccessKey {
        uid,
        id: create.id.clone(),
        active: true,
        sealed: create.sealed.clone(),
        created_ms: desk.now_ms,
        created_at: desk.index.0,
    });
    row.access_keys.sort_by(|a, b| a.id.cmp(&b.id));
    user::changed(desk, row);
    Ok(Done::about(uid))
}

/// In a closed account, keys can be deactivated but not activated.
pub(super) fn update(desk: &mut Desk<'_, '_>, update: &wire::UpdateAccessKey) -> Result<Done, Stop> {
    if update.active {
        account::open(desk)?;
    }
    let mut row = user::need(desk, &update.user)?;
    let at = place(&row, &update.id)?;
    row.access_keys[at].active = update.active;
    let uid = row.access_keys[at].uid;
    user::changed(desk, row);
    Ok(Done::about(uid))
}

pub(super) fn delete(desk: &mut Desk<'_, '_>, name: &wire::AccessKeyName) -> Result<Done, Stop> {
    account::need(desk, desk.account)?;
    let mut row = user::need(desk, &name.user)?;
    let gone = row.access_keys.remove(place(&row, &name.id)?);
    desk.delete_index(key(&gone.id));
    user::changed(desk, row);
    Ok(Done::about(gone.uid))
}

/// Finds a key in the user's row. Another user's key is reported as not found.
fn place(row: &UserRow, id: &str) -> Result<usize, Stop> {
    let found = row.access_keys.iter().position(|key| key.id == id);
    Ok(found.ok_or_else(|| Fault::not_found(Kind::AccessKey, id))?)
}

fn key(id: &str) -> Key {
    Key::new(Table::AccessKeys, [Part::from(id)])
}
