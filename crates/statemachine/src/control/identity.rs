//! Gives certificate identities to users, and keeps them for their account afterwards.
//!
//! A certificate outlives its user. An account that claimed its identity would receive what the application still sends.
//! Trust domains are not mapped to accounts, because another CA could then create users.

use std::collections::BTreeSet;

use bascule_model::fault::{Fault, Kind};
use bascule_model::id::ClusterId;
use bascule_model::identity::Identity;
use bascule_model::limits::USER_IDENTITIES_LIMIT_COUNT;
use bascule_model::name::AccountId;

use crate::codec::control as wire;
use crate::codec::control::IdentityKind;
use crate::codec::control::rows::{IdentityRow, ResourceRow, UserRow};
use crate::control::command_context::{CommandAbort, CommandContext, check_quota};
use crate::control::limits::RESERVED_IDENTITIES_LIMIT_COUNT;
use crate::control::refusal_code::RefusalCode;
use crate::control::reply::CommandSuccess;
use crate::control::{Error, account, organization, resource, user};
use crate::key::{Key, Part};
use crate::level::Feature;
use crate::table_ids::Table;

/// The kind of the hidden resource that shows a reserved identity to views. Its name is the identity.
pub const RESERVED_KIND: &str = "reserved-identity";

/// Replaces the user's `old` identities with `new` in the index, and returns them sorted.
///
/// INVARIANT CO-5: a certificate identity belongs to at most one user in the cluster, enforced by the `Identities`
/// table.
pub(super) fn claim(
    ctx: &mut CommandContext<'_, '_>,
    user: u64,
    old: &[wire::Identity],
    new: &[wire::Identity],
) -> Result<Vec<wire::Identity>, CommandAbort> {
    if new.len() > USER_IDENTITIES_LIMIT_COUNT {
        let max = USER_IDENTITIES_LIMIT_COUNT as u64;
        return Err(Fault::limit("certificate identities of a user", new.len() as u64, max).into());
    }
    let mut taken = BTreeSet::new();
    for identity in new {
        let text = text(identity)?;
        if Identity::parse(&text)?.value() != identity.value {
            return Err(Fault::invalid("Identities", "it must be of its kind", &text).into());
        }
        if !taken.insert(identity.clone()) {
            return Err(Fault::invalid("Identities", "each may stand there once", &text).into());
        }
        if !old.contains(identity) {
            take(ctx, &text)?;
        }
        ctx.put_index(key(&text), &IdentityRow { user, reserved_for: None });
    }
    for identity in old.iter().filter(|identity| !taken.contains(identity)) {
        reserve(ctx, text(identity)?)?;
    }
    Ok(taken.into_iter().collect())
}

/// Checks that a user of this account may get the identity, and ends its reservation.
fn take(ctx: &mut CommandContext<'_, '_>, text: &str) -> Result<(), CommandAbort> {
    match ctx.get::<IdentityRow>(&key(text))?.map(|row| row.reserved_for) {
        Some(None) => Err(Fault::already_exists(Kind::Identity, text).into()),
        Some(Some(account)) if account == ctx.account => end_reservation(ctx, account, text),
        Some(Some(_)) => Err(refused(ctx, text, RefusalCode::IdentityOfOtherAccount, &[])),
        None if !ctx.has(Feature::UniqueIdentities) => Ok(()),
        None => {
            if let Some(other) = named_account(ctx, text).filter(|it| it.number() != ctx.account) {
                return Err(refused(ctx, text, RefusalCode::IdentityNamesAccount, &[&other.to_string()]));
            }
            let reserved = *resource::count(ctx, RESERVED_KIND);
            check_quota(&ctx.reason(RefusalCode::ReservedIdentities, &[]), reserved, RESERVED_IDENTITIES_LIMIT_COUNT)
        }
    }
}

/// Returns the account in `spiffe://CLUSTER/account/ACCOUNT/NAME`. Certificates are issued without the cluster's
/// knowledge, so only the name can protect an identity before its first user exists.
fn named_account(ctx: &CommandContext<'_, '_>, text: &str) -> Option<AccountId> {
    let prefix = format!("spiffe://{}/account/", ClusterId::from_slice(&ctx.meta.cluster_id)?);
    AccountId::parse(text.strip_prefix(&prefix)?.split_once('/')?.0).ok()
}

fn reserve(ctx: &mut CommandContext<'_, '_>, name: String) -> Result<(), CommandAbort> {
    if !ctx.has(Feature::UniqueIdentities) {
        ctx.delete_index(key(&name));
        return Ok(());
    }
    let (uid, account) = (ctx.new_uid()?, ctx.account);
    ctx.put_index(key(&name), &IdentityRow { user: 0, reserved_for: Some(account) });
    *resource::count(ctx, RESERVED_KIND) += 1;
    ctx.put(ResourceRow {
        uid,
        account,
        kind: RESERVED_KIND.to_owned(),
        name,
        created_ms: ctx.now_ms,
        changed_ms: ctx.now_ms,
        changed_at: ctx.index.0,
        ..ResourceRow::default()
    });
    Ok(())
}

fn end_reservation(ctx: &mut CommandContext<'_, '_>, account: u64, text: &str) -> Result<(), CommandAbort> {
    let command = (ctx.account, ctx.if_changed_at);
    (ctx.account, ctx.if_changed_at) = (account, 0);
    let deleted = resource::delete(ctx, &wire::ResourceKey { kind: RESERVED_KIND.to_owned(), name: text.to_owned() });
    (ctx.account, ctx.if_changed_at) = command;
    deleted.map(drop)
}

/// Frees an identity that is reserved for this account. The management account can free those of all accounts, and take
/// one from the user of a closed account, where nobody can act.
pub(super) fn release(ctx: &mut CommandContext<'_, '_>, name: &str) -> Result<CommandSuccess, CommandAbort> {
    let manages = organization::get_required(ctx)?.management == ctx.account;
    let missing = || Fault::not_found(Kind::Identity, name);
    let row = ctx.get::<IdentityRow>(&key(name))?.ok_or_else(missing)?;
    match row.reserved_for {
        Some(account) if manages || account == ctx.account => end_reservation(ctx, account, name)?,
        Some(_) => return Err(missing().into()),
        None => {
            let users: Vec<UserRow> =
                if manages { ctx.list(Table::Users)? } else { ctx.list_of(Table::Users, ctx.account)? };
            let mut holder = users.into_iter().find(|user| user.uid == row.user).ok_or_else(missing)?;
            if !manages || !account::get_or_not_found(ctx, holder.account)?.closed {
                let account = format!("{:012}", holder.account);
                return Err(refused(ctx, name, RefusalCode::IdentityInUse, &[&holder.name, &account]));
            }
            holder.identities.retain(|identity| !text(identity).is_ok_and(|text| text == name));
            user::save(ctx, holder);
        }
    }
    ctx.delete_index(key(name));
    Ok(CommandSuccess::default())
}

fn refused(ctx: &CommandContext<'_, '_>, text: &str, code: RefusalCode, values: &[&str]) -> CommandAbort {
    ctx.invalid_state(Kind::Identity, text, code, values).into()
}

/// Returns an identity's canonical text, as defined by `model::identity`.
fn text(identity: &wire::Identity) -> Result<String, CommandAbort> {
    match IdentityKind::try_from(identity.kind).map_err(|_| Error::NewerCommand)? {
        IdentityKind::Unspecified => {
            Err(Fault::invalid("Identities", "its kind must be there", &identity.value).into())
        }
        _ => Ok(canonical(identity)),
    }
}

/// Like `text`, for an identity of a known kind.
#[must_use]
pub fn canonical(identity: &wire::Identity) -> String {
    let value = &identity.value;
    match identity.kind() {
        IdentityKind::Spiffe | IdentityKind::Unspecified => value.clone(),
        IdentityKind::Dns => format!("dns:{value}"),
        IdentityKind::Uri => format!("uri:{value}"),
    }
}

pub(super) fn key(text: &str) -> Key {
    Key::new(Table::Identities, [Part::from(text)])
}
