//! Applies commands for managed policies and their versions.

use bascule_model::fault::{Fault, Kind};
use bascule_model::limits::POLICY_VERSIONS_LIMIT_NAME;
use bascule_model::limits::{
    ACCOUNT_POLICIES_LIMIT_COUNT, CONTROL_LIMIT_CHARS, MANAGED_LIMIT_CHARS, ORGANIZATION_POLICIES_LIMIT_COUNT,
    POLICY_VERSIONS_LIMIT_COUNT,
};
use bascule_model::policy;
use bascule_model::principal::NO_PATH;

use crate::codec::control as wire;
use crate::codec::control::PolicyKind;
use crate::codec::control::rows::{PolicyRow, VersionRow};
use crate::control::command_context::{CommandAbort, CommandContext, check_quota};
use crate::control::refusal_code::RefusalCode;
use crate::control::reply::CommandSuccess;
use crate::control::state::policy_key;
use crate::control::{Error, account, document, organization, tag};

/// Returns the number that represents a policy kind in rows and keys.
pub(super) const fn number(kind: policy::PolicyKind) -> i32 {
    match kind {
        policy::PolicyKind::Identity => PolicyKind::Identity as i32,
        policy::PolicyKind::ServiceControl => PolicyKind::ServiceControl as i32,
        policy::PolicyKind::ResourceControl => PolicyKind::ResourceControl as i32,
    }
}

/// Creates a policy with version 1 as its default.
pub(super) fn create(
    ctx: &mut CommandContext<'_, '_>,
    create: &wire::CreatePolicy,
) -> Result<CommandSuccess, CommandAbort> {
    let kind = parse_kind(create.kind)?;
    account::require_open(ctx)?;
    if kind != PolicyKind::Identity {
        organization::require_management(ctx)?;
        if create.path != NO_PATH {
            return Err(Fault::invalid("Path", "a control policy has none", &create.path).into());
        }
    }
    if ctx.get::<PolicyRow>(&policy_key(ctx.account, create.kind, &create.name))?.is_some() {
        return Err(Fault::already_exists(Kind::Policy, &create.name).into());
    }
    check(kind, &create.document)?;
    count(ctx, kind, 1)?;
    let uid = ctx.new_uid()?;
    ctx.put(PolicyRow {
        uid,
        account: ctx.account,
        kind: create.kind,
        name: create.name.clone(),
        path: create.path.clone(),
        description: create.description.clone(),
        versions: vec![VersionRow { number: 1, document: create.document.clone(), created_ms: ctx.now_ms }],
        in_force: 1,
        next_version: 2,
        attachments: 0,
        bounded: 0,
        tags: create.tags.clone(),
        created_ms: ctx.now_ms,
        changed_ms: ctx.now_ms,
        changed_at: ctx.index.0,
    });
    Ok(CommandSuccess::for_uid(uid))
}

/// Deletes a policy and all its versions, unless it is in use.
pub(super) fn delete(
    ctx: &mut CommandContext<'_, '_>,
    name: &wire::PolicyName,
) -> Result<CommandSuccess, CommandAbort> {
    let row = get_or_not_found(ctx, Some(name))?;
    for (count, how) in [(row.attachments, "is attached"), (row.bounded, "is a permissions boundary")] {
        if count > 0 {
            let reason = format!("can't be deleted since it {how} `{count}` times.");
            return Err(Fault::invalid_state(Kind::Policy, row.name, reason).into());
        }
    }
    count(ctx, parse_kind(row.kind)?, -1)?;
    ctx.delete(&row, Kind::Policy, row.uid);
    Ok(CommandSuccess::for_uid(row.uid))
}

pub(super) fn create_version(
    ctx: &mut CommandContext<'_, '_>,
    create: &wire::CreatePolicyVersion,
) -> Result<CommandSuccess, CommandAbort> {
    account::require_open(ctx)?;
    let mut row = get_or_not_found(ctx, create.policy.as_ref())?;
    check(parse_kind(row.kind)?, &create.document)?;
    if row.versions.len() >= POLICY_VERSIONS_LIMIT_COUNT {
        let (count, max) = (row.versions.len() as u64 + 1, POLICY_VERSIONS_LIMIT_COUNT as u64);
        return Err(Fault::limit(POLICY_VERSIONS_LIMIT_NAME, count, max).into());
    }
    // INVARIANT CO-7: a version's number is never used again.
    let number = row.next_version;
    row.next_version = number.checked_add(1).ok_or(Error::Exhausted)?;
    row.versions.push(VersionRow { number, document: create.document.clone(), created_ms: ctx.now_ms });
    if create.in_force {
        row.in_force = number;
    }
    Ok(save(ctx, row))
}

pub(super) fn delete_version(
    ctx: &mut CommandContext<'_, '_>,
    delete: &wire::PolicyVersion,
) -> Result<CommandSuccess, CommandAbort> {
    let mut row = get_or_not_found(ctx, delete.policy.as_ref())?;
    let position = version_position(&row, delete.version)?;
    if delete.version == row.in_force {
        let name = version_name(&row, delete.version);
        return Err(ctx.invalid_state(Kind::PolicyVersion, name, RefusalCode::VersionIsDefault, &[]).into());
    }
    row.versions.remove(position);
    Ok(save(ctx, row))
}

pub(super) fn set_default_version(
    ctx: &mut CommandContext<'_, '_>,
    set: &wire::PolicyVersion,
) -> Result<CommandSuccess, CommandAbort> {
    account::require_open(ctx)?;
    let mut row = get_or_not_found(ctx, set.policy.as_ref())?;
    version_position(&row, set.version)?;
    row.in_force = set.version;
    Ok(save(ctx, row))
}

/// Returns the policy with exactly this name and path, failing if it changed since the caller read it.
fn get_or_not_found(
    ctx: &CommandContext<'_, '_>,
    policy: Option<&wire::PolicyName>,
) -> Result<PolicyRow, CommandAbort> {
    let policy = policy.cloned().unwrap_or_default();
    parse_kind(policy.kind)?;
    let row = ctx.get::<PolicyRow>(&policy_key(ctx.account, policy.kind, &policy.name))?;
    let row = row.filter(|row| row.name == policy.name && row.path == policy.path);
    let row = row.ok_or_else(|| Fault::not_found(Kind::Policy, &policy.name))?;
    ctx.check_unchanged(Kind::Policy, &policy.name, row.changed_at)?;
    Ok(row)
}

fn save(ctx: &mut CommandContext<'_, '_>, mut row: PolicyRow) -> CommandSuccess {
    row.changed_ms = ctx.now_ms;
    row.changed_at = ctx.index.0;
    let uid = row.uid;
    ctx.put(row);
    CommandSuccess::for_uid(uid)
}

/// Adjusts the account's or organization's policy count, enforcing its limit.
fn count(ctx: &mut CommandContext<'_, '_>, kind: PolicyKind, by: i32) -> Result<(), CommandAbort> {
    let step = |limit: &str, count: &mut u32, max: u32| {
        if by > 0 {
            check_quota(limit, *count, max)?;
        }
        *count = count.saturating_add_signed(by);
        Ok::<(), CommandAbort>(())
    };
    if kind == PolicyKind::Identity {
        let mut row = account::get_or_not_found(ctx, ctx.account)?;
        step("managed policies per account", &mut row.policies, ACCOUNT_POLICIES_LIMIT_COUNT)?;
        ctx.put(row);
        return Ok(());
    }
    let mut row = organization::require_management(ctx)?;
    let (limit, count) = if kind == PolicyKind::ServiceControl {
        ("service control policies", &mut row.service_policies)
    } else {
        ("resource control policies", &mut row.resource_policies)
    };
    step(limit, count, ORGANIZATION_POLICIES_LIMIT_COUNT)?;
    ctx.put(row);
    Ok(())
}

fn check(kind: PolicyKind, document: &str) -> Result<(), CommandAbort> {
    if kind == PolicyKind::Identity {
        return document::check("PolicyDocument", document, "characters of a managed policy", MANAGED_LIMIT_CHARS);
    }
    document::check_whole("Content", document, "characters of a control policy", CONTROL_LIMIT_CHARS)
}

fn parse_kind(kind: i32) -> Result<PolicyKind, CommandAbort> {
    match PolicyKind::try_from(kind).map_err(|_| Error::NewerCommand)? {
        PolicyKind::Unspecified => Err(Fault::invalid("Type", "it must be there", "").into()),
        kind => Ok(kind),
    }
}

fn version_position(row: &PolicyRow, version: u32) -> Result<usize, CommandAbort> {
    let position = row.versions.iter().position(|old| old.number == version);
    Ok(position.ok_or_else(|| Fault::not_found(Kind::PolicyVersion, version_name(row, version)))?)
}

fn version_name(row: &PolicyRow, version: u32) -> String {
    format!("{} v{version}", row.name)
}

pub(super) fn change_tags(
    ctx: &mut CommandContext<'_, '_>,
    change: &wire::TagPolicy,
) -> Result<CommandSuccess, CommandAbort> {
    let mut row = get_or_not_found(ctx, change.policy.as_ref())?;
    row.tags = tag::merged(&row.tags, &change.set, &change.remove)?;
    Ok(save(ctx, row))
}
