//! Applies commands for organizational units.

use bascule_model::fault::{Fault, Kind};
use bascule_model::limits::{ORGANIZATION_UNITS_LIMIT_COUNT, UNIT_LIMIT_DEPTH};
use bascule_model::organization::{RootId, UnitId};

use crate::codec::control as wire;
use crate::codec::control::rows::{UnitNameRow, UnitRow};
use crate::control::command_context::{CommandAbort, CommandContext, check_quota};
use crate::control::reply::CommandSuccess;
use crate::control::state::unit_key;
use crate::control::{control_policy, organization};
use crate::key::{Key, Part};
use crate::table_ids::Table;

/// Creates a unit. The tree cannot have cycles, because the parent must exist and units never move.
pub(super) fn create(
    ctx: &mut CommandContext<'_, '_>,
    create: &wire::CreateUnit,
) -> Result<CommandSuccess, CommandAbort> {
    let mut organization = organization::require_management(ctx)?;
    let id = UnitId::parse(&create.id)?;
    if !id.is_below(&RootId::parse(&organization.root)?) {
        let reason = format!("it must have the letters of root `{}`", organization.root);
        return Err(Fault::invalid("OrganizationalUnitId", reason, &create.id).into());
    }
    if ctx.get::<UnitRow>(&unit_key(&create.id))?.is_some() {
        return Err(Fault::already_exists(Kind::Unit, &create.id).into());
    }
    let depth = organization::depth(ctx, &organization, &create.parent)? + 1;
    if depth > UNIT_LIMIT_DEPTH {
        return Err(Fault::limit("depth of organizational units", depth, UNIT_LIMIT_DEPTH).into());
    }
    check_quota("organizational units", organization.units, ORGANIZATION_UNITS_LIMIT_COUNT)?;
    name(ctx, &create.parent, &create.name, &create.id)?;
    let uid = ctx.new_uid()?;
    organization::count_below(ctx, &mut organization, &create.parent, 1, 0)?;
    organization.units += 1;
    ctx.put(organization);
    ctx.put(UnitRow {
        uid,
        id: create.id.clone(),
        parent: create.parent.clone(),
        name: create.name.clone(),
        depth,
        attached: organization::default_policies(ctx),
        child_units: 0,
        child_accounts: 0,
        created_ms: ctx.now_ms,
        changed_ms: ctx.now_ms,
        changed_at: ctx.index.0,
    });
    Ok(CommandSuccess::for_uid(uid))
}

pub(super) fn rename(
    ctx: &mut CommandContext<'_, '_>,
    rename: &wire::RenameUnit,
) -> Result<CommandSuccess, CommandAbort> {
    organization::require_management(ctx)?;
    let mut row = organization::unit(ctx, &rename.id)?;
    ctx.check_unchanged(Kind::Unit, &row.id, row.changed_at)?;
    let uid = row.uid;
    if row.name == rename.name {
        return Ok(CommandSuccess::for_uid(uid));
    }
    name(ctx, &row.parent, &rename.name, &row.id)?;
    ctx.delete_index(name_key(&row.parent, &row.name));
    row.name.clone_from(&rename.name);
    row.changed_ms = ctx.now_ms;
    row.changed_at = ctx.index.0;
    ctx.put(row);
    Ok(CommandSuccess::for_uid(uid))
}

/// Deletes an empty unit and releases its control policies.
pub(super) fn delete(ctx: &mut CommandContext<'_, '_>, id: &str) -> Result<CommandSuccess, CommandAbort> {
    let mut organization = organization::require_management(ctx)?;
    let row = organization::unit(ctx, id)?;
    ctx.check_unchanged(Kind::Unit, id, row.changed_at)?;
    for (count, what) in [(row.child_units, "organizational units"), (row.child_accounts, "accounts")] {
        if count > 0 {
            let reason = format!("can't be deleted since it has {what}.");
            return Err(Fault::invalid_state(Kind::Unit, id, reason).into());
        }
    }
    for policy in &row.attached {
        control_policy::release(ctx, policy)?;
    }
    organization::count_below(ctx, &mut organization, &row.parent, -1, 0)?;
    organization.units = organization.units.saturating_sub(1);
    ctx.put(organization);
    ctx.delete_index(name_key(&row.parent, &row.name));
    ctx.delete(&row, Kind::Unit, row.uid);
    Ok(CommandSuccess::for_uid(row.uid))
}

/// INVARIANT CO-3: unit names are unique within a parent, enforced by the `UnitNames` table.
fn name(ctx: &mut CommandContext<'_, '_>, parent: &str, name: &str, id: &str) -> Result<(), CommandAbort> {
    let key = name_key(parent, name);
    if ctx.get::<UnitNameRow>(&key)?.is_some() {
        return Err(Fault::already_exists(Kind::Unit, name).into());
    }
    ctx.put_index(key, &UnitNameRow { id: id.to_owned() });
    Ok(())
}

fn name_key(parent: &str, name: &str) -> Key {
    Key::new(Table::UnitNames, [Part::from(parent), Part::from(name)])
}
