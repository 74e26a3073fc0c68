//! Counts how many principals use each managed policy, as an attachment or a permissions boundary.

use bascule_model::fault::{Fault, Kind};
use bascule_model::policy::{PolicyArn, PolicyKind, PolicyOwner};

use crate::codec::control::PolicyKind as Number;
use crate::codec::control::rows::{Grants, PolicyRow};
use crate::control::command_context::{CommandAbort, CommandContext};
use crate::control::organization::digits;
use crate::control::state::policy_key;

/// How a principal uses a policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PolicyUse {
    /// As an attached policy.
    Attached,
    /// As its permissions boundary.
    Boundary,
}

/// Increments the policy's usage count. Fails if the policy does not exist.
///
/// INVARIANT CO-4: a policy's counts equal the number of rows that refer to it.
pub(super) fn acquire(
    ctx: &mut CommandContext<'_, '_>,
    field: &str,
    arn: &str,
    hold: PolicyUse,
) -> Result<(), CommandAbort> {
    count(ctx, field, arn, hold, 1)
}

/// Decrements the policy's usage count.
pub(super) fn release(ctx: &mut CommandContext<'_, '_>, arn: &str, hold: PolicyUse) -> Result<(), CommandAbort> {
    count(ctx, "PolicyArn", arn, hold, -1)
}

/// Decrements the usage counts of all of a principal's policies.
pub(super) fn release_all(ctx: &mut CommandContext<'_, '_>, grants: &Grants) -> Result<(), CommandAbort> {
    replace_boundary(ctx, &grants.boundary, "")?;
    grants.attached.iter().try_for_each(|arn| release(ctx, arn, PolicyUse::Attached))
}

/// Updates the usage counts for a change of permissions boundary. An empty ARN means no boundary.
pub(super) fn replace_boundary(ctx: &mut CommandContext<'_, '_>, old: &str, new: &str) -> Result<(), CommandAbort> {
    if !new.is_empty() {
        acquire(ctx, "PermissionsBoundary", new, PolicyUse::Boundary)?;
    }
    if !old.is_empty() {
        release(ctx, old, PolicyUse::Boundary)?;
    }
    Ok(())
}

fn count(
    ctx: &mut CommandContext<'_, '_>,
    field: &str,
    arn: &str,
    hold: PolicyUse,
    by: i32,
) -> Result<(), CommandAbort> {
    let Some(mut row) = stored_policy(ctx, field, arn)? else {
        return Ok(());
    };
    let counted = match hold {
        PolicyUse::Attached => &mut row.attachments,
        PolicyUse::Boundary => &mut row.bounded,
    };
    *counted = counted.saturating_add_signed(by);
    ctx.put(row);
    Ok(())
}

/// Returns the policy's row, or `None` for a built-in policy, which the proposer has already validated.
fn stored_policy(ctx: &CommandContext<'_, '_>, field: &str, text: &str) -> Result<Option<PolicyRow>, CommandAbort> {
    let arn = PolicyArn::parse(field, text)?;
    let missing = || Fault::not_found(Kind::Policy, text);
    if arn.kind() != PolicyKind::Identity {
        return Err(Fault::invalid(field, "it must be a policy of identities", text).into());
    }
    if arn.partition() != ctx.meta.partition {
        return Err(missing().into());
    }
    let name = match arn.owner() {
        PolicyOwner::BuiltIn => return Ok(None),
        PolicyOwner::Account(account) if account.number() == ctx.account => arn.name().as_str(),
        PolicyOwner::Account(_) | PolicyOwner::Organization(..) => {
            let reason = format!("it must be a shipped policy, or one of account `{}`", digits(ctx.account));
            return Err(Fault::invalid(field, reason, text).into());
        }
    };
    let row = ctx.get::<PolicyRow>(&policy_key(ctx.account, Number::Identity as i32, name))?;
    let same = |row: &PolicyRow| row.name == name && row.path == arn.path();
    Ok(Some(row.filter(same).ok_or_else(missing)?))
}
