//! Applies the command that moves data keys to another wrapping key.
//!
//! Each row changes in one step from one usable form to another, so no crash leaves data without a key.

use bascule_model::fault::{Fault, Kind};

use crate::codec;
use crate::codec::control::keys::{KIND, KeySpec, KeyState, RewrapDataKeys};
use crate::codec::control::rows::{DataKeyRow, ResourceRow};
use crate::control::command_context::{CommandAbort, CommandContext};
use crate::control::refusal_code::RefusalCode;
use crate::control::reply::CommandSuccess;
use crate::control::state::{StoredRow, resource_key};
use crate::control::{cluster, membership};

pub(super) fn apply(
    ctx: &mut CommandContext<'_, '_>,
    command: &RewrapDataKeys,
) -> Result<CommandSuccess, CommandAbort> {
    let (from, to) = if command.from.is_empty() && command.to.is_empty() {
        check_root_key(ctx, command.step_at)?;
        (0, 0)
    } else {
        // A key that was disabled meanwhile must neither lose its hold on the data, nor become the only way to it.
        (enabled_key(ctx, &command.from)?, enabled_key(ctx, &command.to)?)
    };
    for new in &command.data_keys {
        if new.key_id.len() != 16 || new.wrapped.is_empty() {
            return Err(Fault::invalid("data key", "it must have an id of 16 bytes and be wrapped", "").into());
        }
        let stored =
            ctx.get::<DataKeyRow>(&DataKeyRow { key_id: new.key_id.clone(), ..DataKeyRow::default() }.key())?;
        let Some(mut row) = stored.filter(|row| row.encryption_key == from) else { continue };
        if from != 0 && !row.earlier_keys.contains(&from) {
            row.earlier_keys.push(from);
        }
        ctx.put(DataKeyRow {
            wrapped: new.wrapped.clone(),
            encryption_key: to,
            key_version: command.to_version,
            ..row
        });
    }
    Ok(CommandSuccess::default())
}

/// Keeps a slow rewrap from bringing back a root key that has been replaced since.
fn check_root_key(ctx: &CommandContext<'_, '_>, step_at: u64) -> Result<(), CommandAbort> {
    membership::require_cluster_account(ctx)?;
    if ctx.meta.rotation.as_ref().is_none_or(|state| state.step_at == step_at && state.is_root_key_settled()) {
        return Ok(());
    }
    Err(ctx.invalid_state(Kind::Cluster, cluster::id(ctx), RefusalCode::RootKeyUnsettled, &[]).into())
}

/// Returns the uid of a key of the command's account.
fn enabled_key(ctx: &CommandContext<'_, '_>, name: &str) -> Result<u64, CommandAbort> {
    let full_name = format!("{KIND}/{name}");
    let row: Option<ResourceRow> = ctx.get(&resource_key(ctx.account, KIND, name))?;
    let row = row.ok_or_else(|| Fault::not_found(Kind::Resource, &full_name))?;
    match codec::decode::<KeySpec>(&row.spec).unwrap_or_default().state() {
        KeyState::Enabled => Ok(row.uid),
        state => Err(ctx.invalid_state(Kind::Resource, full_name, RefusalCode::RewrapNeedsKey, &[state.word()]).into()),
    }
}
