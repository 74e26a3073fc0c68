//! Attaches control policies to the root, units and accounts, and detaches them.

use bascule_model::fault::{Fault, Kind};
use bascule_model::limits::NODE_ATTACHED_LIMIT_COUNT;
use bascule_model::organization::OrganizationNode;
use bascule_model::policy::{PolicyArn, PolicyKind, PolicyOwner};

use crate::codec::control as wire;
use crate::codec::control::rows::{OrganizationRow, PolicyRow};
use crate::control::command_context::{CommandAbort, CommandContext};
use crate::control::reply::CommandSuccess;
use crate::control::state::policy_key;
use crate::control::{account, organization, policy};

/// Attaches a policy. Succeeds without effect if it is already attached.
pub(super) fn attach(
    ctx: &mut CommandContext<'_, '_>,
    attach: &wire::AttachControlPolicy,
) -> Result<CommandSuccess, CommandAbort> {
    let organization = organization::require_management(ctx)?;
    let arn = control(&attach.policy)?;
    let own = stored_policy(ctx, &arn)?;
    let (kind, text) = (arn.kind(), arn.to_string());
    let changed = change(ctx, organization, &attach.node, |list| {
        let Err(position) = list.binary_search(&text) else {
            return Ok(false);
        };
        let count = of_kind(list, kind) + 1;
        if count > NODE_ATTACHED_LIMIT_COUNT {
            let limit = "policies of one type attached to a root, unit or account";
            return Err(Fault::limit(limit, count as u64, NODE_ATTACHED_LIMIT_COUNT as u64).into());
        }
        list.insert(position, text);
        Ok(true)
    })?;
    if let (true, Some(mut row)) = (changed, own) {
        row.attachments += 1;
        ctx.put(row);
    }
    Ok(CommandSuccess::default())
}

/// Detaches a policy, unless it is the last of its type. Having none would deny everything, and treating that as "allow
/// all" would be unsafe.
pub(super) fn detach(
    ctx: &mut CommandContext<'_, '_>,
    detach: &wire::AttachControlPolicy,
) -> Result<CommandSuccess, CommandAbort> {
    let organization = organization::require_management(ctx)?;
    let arn = control(&detach.policy)?;
    let (kind, text) = (arn.kind(), arn.to_string());
    let always = PolicyArn::full_access(&ctx.meta.partition, PolicyKind::ResourceControl);
    change(ctx, organization, &detach.node, |list| {
        let Ok(position) = list.binary_search(&text) else {
            return Err(Fault::not_found(Kind::Policy, &text).into());
        };
        let stays = |reason: String| Fault::invalid_state(Kind::Policy, &text, reason);
        if always.as_ref() == Some(&arn) {
            return Err(stays("can't be detached from anything.".to_owned()).into());
        }
        if of_kind(list, kind) == 1 {
            return Err(stays(format!("can't be detached since `{}` has no other of its type.", detach.node)).into());
        }
        list.remove(position);
        Ok(true)
    })?;
    release(ctx, &detach.policy)?;
    Ok(CommandSuccess::default())
}

/// Decrements the attachment count of a policy that is not built in.
pub(super) fn release(ctx: &mut CommandContext<'_, '_>, arn: &str) -> Result<(), CommandAbort> {
    if let Some(mut row) = stored_policy(ctx, &control(arn)?)? {
        row.attachments = row.attachments.saturating_sub(1);
        ctx.put(row);
    }
    Ok(())
}

/// Edits the policies of a root, unit or account, and returns whether they changed. Fails on a concurrent modification.
fn change(
    ctx: &mut CommandContext<'_, '_>,
    mut organization: OrganizationRow,
    node: &str,
    with: impl FnOnce(&mut Vec<String>) -> Result<bool, CommandAbort>,
) -> Result<bool, CommandAbort> {
    let (now_ms, index) = (ctx.now_ms, ctx.index.0);
    match OrganizationNode::parse("TargetId", node)? {
        OrganizationNode::Root(_) if node != organization.root => {
            Err(Fault::not_found(Kind::Organization, node).into())
        }
        OrganizationNode::Root(_) => {
            ctx.check_unchanged(Kind::Organization, node, organization.changed_at)?;
            let changed = with(&mut organization.attached)?;
            if changed {
                organization.changed_at = index;
                ctx.put(organization);
            }
            Ok(changed)
        }
        OrganizationNode::Unit(_) => {
            let mut row = organization::unit(ctx, node)?;
            ctx.check_unchanged(Kind::Unit, node, row.changed_at)?;
            let changed = with(&mut row.attached)?;
            if changed {
                (row.changed_ms, row.changed_at) = (now_ms, index);
                ctx.put(row);
            }
            Ok(changed)
        }
        OrganizationNode::Account(number) => {
            let mut row = account::get_or_not_found(ctx, number.number())?;
            ctx.check_unchanged(Kind::Account, node, row.changed_at)?;
            let changed = with(&mut row.attached)?;
            if changed {
                (row.changed_ms, row.changed_at) = (now_ms, index);
                ctx.put(row);
            }
            Ok(changed)
        }
    }
}

fn control(text: &str) -> Result<PolicyArn, CommandAbort> {
    let arn = PolicyArn::parse("PolicyId", text)?;
    if arn.kind() == PolicyKind::Identity {
        let reason = "it must be a service or resource control policy";
        return Err(Fault::invalid("PolicyId", reason, text).into());
    }
    Ok(arn)
}

/// Returns the policy's row, or `None` for a built-in policy, which the proposer has already validated.
fn stored_policy(ctx: &CommandContext<'_, '_>, arn: &PolicyArn) -> Result<Option<PolicyRow>, CommandAbort> {
    let missing = || Fault::not_found(Kind::Policy, arn.to_string());
    let organization = organization::get_required(ctx)?;
    match arn.owner() {
        _ if arn.partition() != ctx.meta.partition => Err(missing().into()),
        PolicyOwner::BuiltIn => Ok(None),
        PolicyOwner::Organization(account, id)
            if account.number() == organization.management && id.as_str() == organization.id =>
        {
            let kind = policy::number(arn.kind());
            let row = ctx.get::<PolicyRow>(&policy_key(organization.management, kind, arn.name().as_str()))?;
            Ok(Some(row.filter(|row| row.name == arn.name().as_str()).ok_or_else(missing)?))
        }
        PolicyOwner::Organization(..) | PolicyOwner::Account(_) => Err(missing().into()),
    }
}

fn of_kind(list: &[String], kind: PolicyKind) -> usize {
    list.iter().filter(|text| PolicyArn::parse("PolicyId", text).is_ok_and(|arn| arn.kind() == kind)).count()
}
