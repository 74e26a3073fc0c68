//! Creates the organization and maintains its tree.

use bascule_model::fault::{Fault, Kind};
use bascule_model::name::AccountId;
use bascule_model::organization::{OrganizationId, OrganizationNode, RootId};
use bascule_model::policy::{PolicyArn, PolicyKind};

use crate::codec::control as wire;
use crate::codec::control::PrincipalKind;
use crate::codec::control::rows::{AccountRow, OrganizationRow, UnitRow};
use crate::control::command_context::{CommandAbort, CommandContext};
use crate::control::reply::CommandSuccess;
use crate::control::state::{organization_key, unit_key};
use crate::control::{principal, user};

/// Creates the organization. Repeats are ignored, because every node of an older cluster may propose this with
/// different ids.
pub(super) fn organize(
    ctx: &mut CommandContext<'_, '_>,
    organize: &wire::Organize,
) -> Result<CommandSuccess, CommandAbort> {
    if ctx.get::<OrganizationRow>(&organization_key())?.is_some() {
        return Ok(CommandSuccess::default());
    }
    require_account(ctx, ctx.meta.account)?;
    let (id, root) = (OrganizationId::parse(&organize.id)?, RootId::parse(&organize.root)?);
    let attached = default_policies(ctx);
    ctx.put(OrganizationRow {
        id: id.to_string(),
        root: root.to_string(),
        management: ctx.account,
        attached: attached.clone(),
        child_accounts: 1,
        accounts: 1,
        created_ms: ctx.now_ms,
        changed_at: ctx.index.0,
        ..OrganizationRow::default()
    });
    ctx.put(AccountRow {
        number: ctx.account,
        name: organize.account_name.clone(),
        parent: root.to_string(),
        attached,
        created_ms: ctx.now_ms,
        changed_ms: ctx.now_ms,
        changed_at: ctx.index.0,
        ..AccountRow::default()
    });
    if let Some(administrator) = &organize.administrator {
        user::create(ctx, administrator)?;
        let principal = wire::Principal { kind: PrincipalKind::User as i32, name: administrator.name.clone() };
        let attach = wire::AttachPolicy { principal: Some(principal), policy: organize.administrator_policy.clone() };
        principal::attach(ctx, &attach)?;
    }
    Ok(CommandSuccess::default())
}

/// Returns the organization, requiring the command to act on its management account.
pub(super) fn require_management(ctx: &CommandContext<'_, '_>) -> Result<OrganizationRow, CommandAbort> {
    let row = get_required(ctx)?;
    require_account(ctx, row.management)?;
    Ok(row)
}

/// Returns the organization, failing if there is none.
pub(super) fn get_required(ctx: &CommandContext<'_, '_>) -> Result<OrganizationRow, CommandAbort> {
    let none = || Fault::Unavailable { reason: "the cluster has no organization yet".to_owned() };
    Ok(ctx.get(&organization_key())?.ok_or_else(none)?)
}

fn require_account(ctx: &CommandContext<'_, '_>, management: u64) -> Result<(), CommandAbort> {
    if ctx.account == management {
        return Ok(());
    }
    let reason = format!("the organization belongs to account `{}`", digits(management));
    Err(Fault::invalid("Account", reason, &digits(ctx.account)).into())
}

/// Returns the sorted policies of a new root, unit or account. Every level of the tree must allow an action, so each
/// starts with full access.
pub(super) fn default_policies(ctx: &CommandContext<'_, '_>) -> Vec<String> {
    let kinds = PolicyKind::ALL.into_iter();
    let arns = kinds.filter_map(|kind| PolicyArn::full_access(&ctx.meta.partition, kind));
    let mut arns: Vec<String> = arns.map(|arn| arn.to_string()).collect();
    arns.sort_unstable();
    arns
}

/// Returns the depth of a root or unit. The root has depth 0.
pub(super) fn depth(
    ctx: &CommandContext<'_, '_>,
    organization: &OrganizationRow,
    parent: &str,
) -> Result<u32, CommandAbort> {
    match OrganizationNode::parse("ParentId", parent)? {
        OrganizationNode::Root(id) if id.as_str() == organization.root => Ok(0),
        OrganizationNode::Unit(_) => Ok(unit(ctx, parent)?.depth),
        OrganizationNode::Root(_) => Err(Fault::not_found(Kind::Organization, parent).into()),
        OrganizationNode::Account(_) => {
            Err(Fault::invalid("ParentId", "it must be the id of a root or unit", parent).into())
        }
    }
}

/// Returns the unit, or a not-found fault.
pub(super) fn unit(ctx: &CommandContext<'_, '_>, id: &str) -> Result<UnitRow, CommandAbort> {
    Ok(ctx.get(&unit_key(id))?.ok_or_else(|| Fault::not_found(Kind::Unit, id))?)
}

/// Adjusts the child counts of a root or unit. The caller must store `organization`.
///
/// INVARIANT CO-2: the tree's counts match its rows.
pub(super) fn count_below(
    ctx: &mut CommandContext<'_, '_>,
    organization: &mut OrganizationRow,
    parent: &str,
    units: i32,
    accounts: i32,
) -> Result<(), CommandAbort> {
    if parent == organization.root {
        organization.child_units = organization.child_units.saturating_add_signed(units);
        organization.child_accounts = organization.child_accounts.saturating_add_signed(accounts);
        return Ok(());
    }
    let mut row = unit(ctx, parent)?;
    row.child_units = row.child_units.saturating_add_signed(units);
    row.child_accounts = row.child_accounts.saturating_add_signed(accounts);
    ctx.put(row);
    Ok(())
}

/// Formats an account number as twelve digits.
pub(super) fn digits(account: u64) -> String {
    AccountId::from_number(account).map_or_else(|| account.to_string(), |account| account.to_string())
}
