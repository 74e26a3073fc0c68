//! Applies account commands, and checks whether an account is open.

use bascule_model::fault::{Fault, Kind};
use bascule_model::limits::ORGANIZATION_ACCOUNTS_LIMIT_COUNT;
use bascule_model::name::{AccountId, BusName};

use crate::codec::control as wire;
use crate::codec::control::PrincipalKind;
use crate::codec::control::rows::{AccountRow, BusRow};
use crate::control::command_context::{CommandAbort, CommandContext, check_quota, named_key};
use crate::control::organization::{self, digits};
use crate::control::refusal_code::RefusalCode;
use crate::control::reply::CommandSuccess;
use crate::control::state::account_key;
use crate::control::{bus, principal, role};
use crate::table_ids::Table;

/// Creates an account, with a default bus if a data key is given, and its first role.
pub(super) fn create(
    ctx: &mut CommandContext<'_, '_>,
    create: &wire::CreateAccount,
) -> Result<CommandSuccess, CommandAbort> {
    let mut organization = organization::require_management(ctx)?;
    let name = digits(create.number);
    if AccountId::from_number(create.number).is_none() {
        return Err(Fault::invalid("AccountId", "it must have twelve digits", &name).into());
    }
    if ctx.get::<AccountRow>(&account_key(create.number))?.is_some() {
        return Err(Fault::already_exists(Kind::Account, name).into());
    }
    organization::depth(ctx, &organization, &create.parent)?;
    check_quota("accounts of the organization", organization.accounts, ORGANIZATION_ACCOUNTS_LIMIT_COUNT)?;
    organization::count_below(ctx, &mut organization, &create.parent, 0, 1)?;
    organization.accounts += 1;
    ctx.put(organization);
    ctx.put(AccountRow {
        number: create.number,
        name: create.name.clone(),
        parent: create.parent.clone(),
        attached: organization::default_policies(ctx),
        created_ms: ctx.now_ms,
        changed_ms: ctx.now_ms,
        changed_at: ctx.index.0,
        ..AccountRow::default()
    });
    if create.data_key.is_some() {
        default_bus(ctx, create)?;
    }
    if let Some(first) = &create.role {
        let management = std::mem::replace(&mut ctx.account, create.number);
        role::create(ctx, first)?;
        let holder = wire::Principal { kind: PrincipalKind::Role as i32, name: first.name.clone() };
        let attach = wire::AttachPolicy { principal: Some(holder), policy: create.role_policy.clone() };
        principal::attach(ctx, &attach)?;
        ctx.account = management;
    }
    Ok(CommandSuccess::default())
}

/// Creates the default bus unless it exists. In older clusters, buses can predate their account's row.
fn default_bus(ctx: &mut CommandContext<'_, '_>, create: &wire::CreateAccount) -> Result<(), CommandAbort> {
    if ctx.get::<BusRow>(&named_key(Table::Buses, create.number, BusName::DEFAULT))?.is_some() {
        return Ok(());
    }
    let default =
        wire::Bus { name: BusName::DEFAULT.to_owned(), data_key: create.data_key.clone(), ..wire::Bus::default() };
    let management = std::mem::replace(&mut ctx.account, create.number);
    bus::create(ctx, &default)?;
    ctx.account = management;
    Ok(())
}

pub(super) fn relocate(
    ctx: &mut CommandContext<'_, '_>,
    to: &wire::MoveAccount,
) -> Result<CommandSuccess, CommandAbort> {
    let mut organization = organization::require_management(ctx)?;
    let mut row = get_unchanged(ctx, to.number)?;
    organization::depth(ctx, &organization, &to.parent)?;
    if row.parent == to.parent {
        return Ok(CommandSuccess::default());
    }
    organization::count_below(ctx, &mut organization, &row.parent, 0, -1)?;
    organization::count_below(ctx, &mut organization, &to.parent, 0, 1)?;
    ctx.put(organization);
    row.parent.clone_from(&to.parent);
    Ok(save(ctx, row))
}

pub(super) fn close(ctx: &mut CommandContext<'_, '_>, number: u64) -> Result<CommandSuccess, CommandAbort> {
    let organization = organization::require_management(ctx)?;
    if organization.management == number {
        return Err(ctx.invalid_state(Kind::Account, digits(number), RefusalCode::AccountManages, &[]).into());
    }
    set_closed(ctx, number, true)
}

pub(super) fn reopen(ctx: &mut CommandContext<'_, '_>, number: u64) -> Result<CommandSuccess, CommandAbort> {
    organization::require_management(ctx)?;
    set_closed(ctx, number, false)
}

fn set_closed(ctx: &mut CommandContext<'_, '_>, number: u64, closed: bool) -> Result<CommandSuccess, CommandAbort> {
    let mut row = get_unchanged(ctx, number)?;
    if row.closed == closed {
        return Ok(CommandSuccess::default());
    }
    row.closed = closed;
    Ok(save(ctx, row))
}

pub(super) fn set_settings(
    ctx: &mut CommandContext<'_, '_>,
    settings: &wire::AccountSettings,
) -> Result<CommandSuccess, CommandAbort> {
    let mut row = require_open(ctx)?;
    if row.block_public_access == settings.block_public_access {
        return Ok(CommandSuccess::default());
    }
    row.block_public_access = settings.block_public_access;
    Ok(save(ctx, row))
}

pub(super) fn update_quotas(
    ctx: &mut CommandContext<'_, '_>,
    update: wire::UpdateAccountQuotas,
) -> Result<CommandSuccess, CommandAbort> {
    organization::require_management(ctx)?;
    let row = get_or_not_found(ctx, update.number)?;
    Ok(save(ctx, AccountRow { quotas: Some(row.quotas.unwrap_or_default().updated(update)), ..row }))
}

fn save(ctx: &mut CommandContext<'_, '_>, mut row: AccountRow) -> CommandSuccess {
    row.changed_ms = ctx.now_ms;
    row.changed_at = ctx.index.0;
    ctx.put(row);
    CommandSuccess::default()
}

/// Returns the account, failing if it changed since the caller read it.
fn get_unchanged(ctx: &CommandContext<'_, '_>, number: u64) -> Result<AccountRow, CommandAbort> {
    let row = get_or_not_found(ctx, number)?;
    ctx.check_unchanged(Kind::Account, &digits(number), row.changed_at)?;
    Ok(row)
}

/// Returns the account, or a not-found fault.
pub(super) fn get_or_not_found(ctx: &CommandContext<'_, '_>, number: u64) -> Result<AccountRow, CommandAbort> {
    Ok(ctx.get(&account_key(number))?.ok_or_else(|| Fault::not_found(Kind::Account, digits(number)))?)
}

/// Returns the command's account, failing if it is closed. A closed account allows only removals.
pub(super) fn require_open(ctx: &CommandContext<'_, '_>) -> Result<AccountRow, CommandAbort> {
    let row = get_or_not_found(ctx, ctx.account)?;
    if row.closed {
        return Err(ctx.invalid_state(Kind::Account, digits(row.number), RefusalCode::AccountClosed, &[]).into());
    }
    Ok(row)
}
