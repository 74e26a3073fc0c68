//! Applies connection commands.

use bytes::Bytes;

use bascule_model::connection::in_use;
use bascule_model::fault::{Fault, Kind};

use crate::codec::control as wire;
use crate::codec::control::AuthKind;
use crate::codec::control::rows::ConnectionRow;
use crate::control::command_context::{CommandAbort, CommandContext, check_quota, named_key};
use crate::control::reply::CommandSuccess;
use crate::control::{Error, resource};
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
    });
    Ok(CommandSuccess::for_uid(uid))
}

pub(super) fn update(
    ctx: &mut CommandContext<'_, '_>,
    update: &wire::UpdateConnection,
) -> Result<CommandSuccess, CommandAbort> {
    let mut row = get_or_not_found(ctx, &update.name)?;
    if let Some(description) = &update.description {
        row.description.clone_from(description);
    }
    if update.auth.is_some() {
        row.auth = Some(validate_auth(update.auth.as_ref())?);
        row.authorized = true;
        row.authorized_ms = ctx.now_ms;
    }
    Ok(save(ctx, row))
}

/// Erases the credentials, including the redacted copy, but keeps the connection.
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
