//! Applies connection commands.

use bytes::Bytes;

use bascule_model::connection::in_use;
use bascule_model::fault::{Fault, Kind};
use bascule_model::limits::RESOURCE_POLICY_LIMIT_CHARS;

use crate::codec::control as wire;
use crate::codec::control::AuthKind;
use crate::codec::control::credentials::{Claim, Reencrypted};
use crate::codec::control::rows::ConnectionRow;
use crate::control::command_context::{CommandAbort, CommandContext, check_quota, named_key};
use crate::control::refusal_code::RefusalCode;
use crate::control::reply::CommandSuccess;
use crate::control::{Error, document, resource};
use crate::level::Feature;
use crate::table_ids::Table;

pub(super) fn create(
    ctx: &mut CommandContext<'_, '_>,
    connection: &wire::Connection,
) -> Result<CommandSuccess, CommandAbort> {
    if ctx.get::<ConnectionRow>(&named_key(Table::Connections, ctx.account, &connection.name))?.is_some() {
        return Err(Fault::already_exists(Kind::Connection, &connection.name).into());
    }
    let auth = validate_auth(connection.auth.as_ref())?;
    check_claim(ctx, &connection.name, &auth)?;
    let policy = checked_policy(&connection.policy)?;
    let max = ctx.quotas().account_connections;
    check_quota("connections per account", ctx.counts().connections, max)?;
    let uid = ctx.new_uid()?;
    ctx.counts().connections += 1;
    ctx.put(ConnectionRow {
        uid,
        account: ctx.account,
        name: connection.name.clone(),
        description: connection.description.clone(),
        auth: Some(auth),
        authorized: true,
        created_ms: ctx.now_ms,
        changed_ms: ctx.now_ms,
        authorized_ms: ctx.now_ms,
        changed_at: ctx.index.0,
        policy,
    });
    Ok(CommandSuccess::for_uid(uid))
}

pub(super) fn update(
    ctx: &mut CommandContext<'_, '_>,
    update: &wire::UpdateConnection,
) -> Result<CommandSuccess, CommandAbort> {
    let auth = get_or_not_found(ctx, &update.name)?.auth;
    // The connection got a key after the caller read it, and these secrets are not encrypted with it.
    if update.auth.is_some() && auth.is_some_and(|auth| auth.is_encrypted) {
        return Err(Fault::ConcurrentModification { kind: Kind::Connection, name: update.name.clone() }.into());
    }
    update_with_key(ctx, update)
}

/// Applies an update whose secrets fit the connection's key.
pub(super) fn update_with_key(
    ctx: &mut CommandContext<'_, '_>,
    update: &wire::UpdateConnection,
) -> Result<CommandSuccess, CommandAbort> {
    let mut row = get_or_not_found(ctx, &update.name)?;
    if let Some(policy) = &update.policy {
        row.policy = checked_policy(policy)?;
    }
    if let Some(secrets) = &update.reencrypted {
        replace_secrets(&mut row, secrets)?;
    }
    if let Some(description) = &update.description {
        row.description.clone_from(description);
    }
    if update.auth.is_some() {
        let auth = validate_auth(update.auth.as_ref())?;
        check_claim(ctx, &update.name, &auth)?;
        row.auth = Some(auth);
        row.authorized = true;
        row.authorized_ms = ctx.now_ms;
    }
    Ok(save(ctx, row))
}

/// Stores the secrets under a new data key. The connection does not count as changed.
pub(super) fn rotate(ctx: &mut CommandContext<'_, '_>, secrets: &Reencrypted) -> Result<(), CommandAbort> {
    let mut row = get_or_not_found(ctx, &secrets.name)?;
    replace_secrets(&mut row, secrets)?;
    ctx.put(row);
    Ok(())
}

fn replace_secrets(row: &mut ConnectionRow, secrets: &Reencrypted) -> Result<(), CommandAbort> {
    // Otherwise secrets that were replaced or destroyed in the meantime would return.
    if row.changed_at != secrets.changed_at {
        return Err(Fault::ConcurrentModification { kind: Kind::Connection, name: row.name.clone() }.into());
    }
    if let Some(auth) = &mut row.auth {
        (auth.secret, auth.is_encrypted) = (secrets.secret.clone(), secrets.is_encrypted);
    }
    Ok(())
}

/// Refuses a claim that would leave two equally good connections for an ARN.
fn check_claim(ctx: &CommandContext<'_, '_>, name: &str, auth: &wire::Auth) -> Result<(), CommandAbort> {
    let Some(claim) = auth.claim.as_ref().and_then(Claim::to_model) else { return Ok(()) };
    let rows: Vec<ConnectionRow> = ctx.list_of(Table::Connections, ctx.account)?;
    let rivals = rows.iter().filter(|row| {
        let other = row.auth.as_ref().and_then(|auth| auth.claim.as_ref()?.to_model());
        row.name != name && other.is_some_and(|other| other.competes_with(&claim))
    });
    // The order of a scan can differ between replicas.
    let Some(rival) = rivals.min_by_key(|row| row.uid) else { return Ok(()) };
    Err(ctx.invalid_state(Kind::Connection, name, RefusalCode::ClaimTaken, &[&rival.name]).into())
}

fn checked_policy(policy: &str) -> Result<String, CommandAbort> {
    if !policy.is_empty() {
        document::check_whole("Policy", policy, "characters of a resource policy", RESOURCE_POLICY_LIMIT_CHARS)?;
    }
    Ok(policy.to_owned())
}

/// Erases the credentials, including the redacted copy, but keeps the connection and its claim.
pub(super) fn deauthorize(ctx: &mut CommandContext<'_, '_>, name: &str) -> Result<CommandSuccess, CommandAbort> {
    let mut row = get_or_not_found(ctx, name)?;
    if let Some(auth) = &mut row.auth {
        auth.secret = Bytes::new();
        auth.shown = Bytes::new();
    }
    row.authorized = false;
    Ok(save(ctx, row))
}

/// Deletes a connection unless an API destination uses it. Below feature level 1 only the API checks this, so a
/// concurrently created destination can be left without a connection.
pub(super) fn delete(ctx: &mut CommandContext<'_, '_>, name: &str) -> Result<CommandSuccess, CommandAbort> {
    let row = get_or_not_found(ctx, name)?;
    if ctx.has(Feature::ConnectionUseCheck)
        && let Some(user) = resource::user_of(ctx, row.uid)?
    {
        return Err(in_use(name, &user.name).into());
    }
    ctx.delete(&row, Kind::Connection, row.uid);
    ctx.counts().connections -= 1;
    Ok(CommandSuccess::for_uid(row.uid))
}

fn get_or_not_found(ctx: &CommandContext<'_, '_>, name: &str) -> Result<ConnectionRow, CommandAbort> {
    let row: ConnectionRow = ctx.get_or_not_found(Table::Connections, Kind::Connection, name)?;
    ctx.check_unchanged(Kind::Connection, name, row.changed_at)?;
    Ok(row)
}

fn save(ctx: &mut CommandContext<'_, '_>, mut row: ConnectionRow) -> CommandSuccess {
    row.changed_ms = ctx.now_ms;
    row.changed_at = ctx.index.0;
    let uid = row.uid;
    ctx.put(row);
    CommandSuccess::for_uid(uid)
}

fn validate_auth(auth: Option<&wire::Auth>) -> Result<wire::Auth, CommandAbort> {
    let missing = || Fault::invalid("AuthParameters", "it must be there", "");
    let auth = auth.ok_or_else(missing)?;
    if AuthKind::try_from(auth.kind).map_err(|_| Error::NewerCommand)? == AuthKind::Unspecified {
        return Err(missing().into());
    }
    Ok(auth.clone())
}
