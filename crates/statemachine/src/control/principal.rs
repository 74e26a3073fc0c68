//! Applies the commands common to roles and users: inline policies, attached policies and tags.

use bascule_model::fault::{Fault, Kind};
use bascule_model::limits::{PRINCIPAL_ATTACHED_LIMIT_COUNT, ROLE_INLINE_LIMIT_CHARS, USER_INLINE_LIMIT_CHARS};

use crate::codec::control as wire;
use crate::codec::control::PrincipalKind;
use crate::codec::control::rows::{Grants, InlinePolicy, RoleRow, UserRow};
use crate::control::attachment::{self, PolicyUse};
use crate::control::command_context::{CommandAbort, CommandContext};
use crate::control::reply::CommandSuccess;
use crate::control::{Error, account, document, role, tag, user};

/// A role or a user.
enum PrincipalRow {
    Role(RoleRow),
    User(UserRow),
}

impl PrincipalRow {
    /// Returns the principal, failing if it changed since the caller read it.
    fn find(ctx: &CommandContext<'_, '_>, principal: Option<&wire::Principal>) -> Result<Self, CommandAbort> {
        let principal = principal.cloned().unwrap_or_default();
        // An unknown kind comes from a newer build. Stop the group, because rejecting the command would diverge from
        // that build.
        match PrincipalKind::try_from(principal.kind).map_err(|_| Error::NewerCommand)? {
            PrincipalKind::Role => Ok(Self::Role(role::get_or_not_found(ctx, &principal.name)?)),
            PrincipalKind::User => Ok(Self::User(user::get_or_not_found(ctx, &principal.name)?)),
            PrincipalKind::Unspecified => Err(Fault::invalid("principal", "its kind must be there", "").into()),
        }
    }

    fn grants(&mut self) -> &mut Grants {
        match self {
            Self::Role(row) => row.grants.get_or_insert_default(),
            Self::User(row) => row.grants.get_or_insert_default(),
        }
    }

    const fn inline_limit(&self) -> (&'static str, usize) {
        match self {
            Self::Role(_) => ("characters of all inline policies of a role", ROLE_INLINE_LIMIT_CHARS),
            Self::User(_) => ("characters of all inline policies of a user", USER_INLINE_LIMIT_CHARS),
        }
    }

    fn save(self, ctx: &mut CommandContext<'_, '_>) -> CommandSuccess {
        match self {
            Self::Role(row) => role::save(ctx, row),
            Self::User(row) => user::save(ctx, row),
        }
    }

    const fn unchanged(&self) -> CommandSuccess {
        match self {
            Self::Role(row) => CommandSuccess::for_uid(row.uid),
            Self::User(row) => CommandSuccess::for_uid(row.uid),
        }
    }
}

pub(super) fn put_inline(
    ctx: &mut CommandContext<'_, '_>,
    put: &wire::PutInlinePolicy,
) -> Result<CommandSuccess, CommandAbort> {
    account::require_open(ctx)?;
    let mut holder = PrincipalRow::find(ctx, put.principal.as_ref())?;
    let (limit, max) = holder.inline_limit();
    document::check("PolicyDocument", &put.document, limit, max)?;
    let inline = &mut holder.grants().inline;
    let policy = InlinePolicy { name: put.name.clone(), document: put.document.clone() };
    match inline.binary_search_by(|old| old.name.cmp(&put.name)) {
        Ok(position) => inline[position] = policy,
        Err(position) => inline.insert(position, policy),
    }
    document::check_all(inline.iter().map(|policy| policy.document.as_str()), limit, max)?;
    Ok(holder.save(ctx))
}

pub(super) fn delete_inline(
    ctx: &mut CommandContext<'_, '_>,
    delete: &wire::DeleteInlinePolicy,
) -> Result<CommandSuccess, CommandAbort> {
    let mut holder = PrincipalRow::find(ctx, delete.principal.as_ref())?;
    let inline = &mut holder.grants().inline;
    let position = inline.binary_search_by(|old| old.name.cmp(&delete.name));
    inline.remove(position.map_err(|_| Fault::not_found(Kind::Policy, &delete.name))?);
    Ok(holder.save(ctx))
}

/// Attaches a policy. Succeeds without effect if it is already attached.
pub(super) fn attach(
    ctx: &mut CommandContext<'_, '_>,
    attach: &wire::AttachPolicy,
) -> Result<CommandSuccess, CommandAbort> {
    account::require_open(ctx)?;
    let mut holder = PrincipalRow::find(ctx, attach.principal.as_ref())?;
    let attached = &mut holder.grants().attached;
    let Err(position) = attached.binary_search(&attach.policy) else {
        return Ok(holder.unchanged());
    };
    if attached.len() >= PRINCIPAL_ATTACHED_LIMIT_COUNT {
        let (count, max) = (attached.len() as u64 + 1, PRINCIPAL_ATTACHED_LIMIT_COUNT as u64);
        return Err(Fault::limit("managed policies attached to a principal", count, max).into());
    }
    attachment::acquire(ctx, "PolicyArn", &attach.policy, PolicyUse::Attached)?;
    attached.insert(position, attach.policy.clone());
    Ok(holder.save(ctx))
}

pub(super) fn detach(
    ctx: &mut CommandContext<'_, '_>,
    detach: &wire::AttachPolicy,
) -> Result<CommandSuccess, CommandAbort> {
    let mut holder = PrincipalRow::find(ctx, detach.principal.as_ref())?;
    let attached = &mut holder.grants().attached;
    let position = attached.binary_search(&detach.policy);
    attached.remove(position.map_err(|_| Fault::not_found(Kind::Policy, &detach.policy))?);
    attachment::release(ctx, &detach.policy, PolicyUse::Attached)?;
    Ok(holder.save(ctx))
}

pub(super) fn tag(ctx: &mut CommandContext<'_, '_>, tag: &wire::TagPrincipal) -> Result<CommandSuccess, CommandAbort> {
    account::require_open(ctx)?;
    let mut holder = PrincipalRow::find(ctx, tag.principal.as_ref())?;
    let tags = tag::merged(&holder.grants().tags, &tag.set, &tag.remove)?;
    holder.grants().tags = tags;
    Ok(holder.save(ctx))
}
