//! Maintains the epoch of each account and the organization: the control index of the last change that can affect
//! authorization.
//!
//! Apply refuses a write that was authorized under an older epoch, and the node then decides again. A single epoch for
//! the cluster would make accounts interfere with each other.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;

use bascule_model::fault::Fault;
use bascule_model::uid::ControlIndex;

use crate::codec;
use crate::codec::control::rows::{
    AccessKey, AccountRow, BusRow, ConnectionRow, DataKeyRow, OrganizationRow, PolicyRow, QueueRow, ResourceRow,
    RoleRow, RuleRow, UnitRow, UserRow,
};
use crate::codec::control::{Command, PolicyKind};
use crate::control::Error;
use crate::control::command_context::{CommandAbort, CommandContext};
use crate::control::limits::PERMIT_ACCOUNTS_LIMIT_COUNT;
use crate::control::state::{self, Effect, StoredRow, account_key, organization_key};
use crate::control::{log_settings, rule_digest};
use crate::key::Key;
use crate::overlay::Overlay;
use crate::ports::tables::Read;

/// The owner of an epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum EpochOwner {
    /// The account with this number.
    Account(u64),
    /// The organization.
    Organization,
}

/// The fields of a row that affect authorization, encoded separately for each affected account or organization.
pub(super) type AuthFingerprint = BTreeMap<EpochOwner, Bytes>;

/// Computes the authorization fingerprint of an encoded row.
pub(super) type FingerprintFn = fn(&Bytes) -> Result<AuthFingerprint, Error>;

pub(super) fn fingerprint_row<R: StoredRow>(bytes: &Bytes) -> Result<AuthFingerprint, Error> {
    Ok(codec::decode::<R>(bytes)?.auth_fingerprint())
}

/// Rejects a command if an epoch, or the rule that it changes, has changed since it was authorized.
pub(super) fn check_unchanged(ctx: &CommandContext<'_, '_>, command: &Command) -> Result<(), CommandAbort> {
    let Some(seen) = &command.epochs else {
        return Ok(());
    };
    if seen.accounts.len() > PERMIT_ACCOUNTS_LIMIT_COUNT {
        let max = PERMIT_ACCOUNTS_LIMIT_COUNT as u64;
        return Err(Fault::limit("accounts whose epochs a permit names", seen.accounts.len() as u64, max).into());
    }
    let organization = ctx.get::<OrganizationRow>(&organization_key())?.map_or(0, |row| row.epoch);
    let mut moved = organization != seen.organization;
    for account in &seen.accounts {
        let row = ctx.get::<AccountRow>(&account_key(account.account))?;
        moved |= row.map_or(0, |row| row.epoch) != account.epoch;
    }
    moved |= !seen.rule_digest.is_empty() && seen.rule_digest != rule_digest::stored(ctx, command.kind.as_ref())?;
    // A view at this command's index includes every change that caused the conflict.
    if moved { Err(Fault::Conflict { index: ctx.index }.into()) } else { Ok(()) }
}

/// Compares each changed row's fingerprint in `before` and `rows`. If they differ, advances the affected epoch to
/// `index`.
///
/// INVARIANT CO-1: a command advances an epoch if and only if it changes data that authorization reads. This is
/// detected by comparing rows, so no command can forget to do it.
pub(super) fn advance(
    before: &dyn Read,
    rows: &mut Overlay<'_>,
    fingerprinted: &BTreeMap<Key, FingerprintFn>,
    index: ControlIndex,
) -> Result<Vec<Effect>, Error> {
    let mut owner = BTreeSet::new();
    for (key, fingerprint_fn) in fingerprinted {
        let of =
            |rows: &dyn Read| rows.get(key)?.map_or_else(|| Ok(AuthFingerprint::new()), |bytes| fingerprint_fn(&bytes));
        let (old, new) = (of(before)?, of(rows)?);
        owner.extend(old.keys().chain(new.keys()).filter(|owner| old.get(owner) != new.get(owner)));
    }
    let mut effects = Vec::new();
    for owner in owner {
        // An account outside the organization has no principals and no row for an epoch.
        match owner {
            EpochOwner::Account(number) => {
                if let Some(row) = state::read::<AccountRow>(rows, &account_key(number))? {
                    effects.push(put(rows, AccountRow { epoch: index.0, ..row }));
                }
            }
            EpochOwner::Organization => {
                if let Some(row) = state::read::<OrganizationRow>(rows, &organization_key())? {
                    effects.push(put(rows, OrganizationRow { epoch: index.0, ..row }));
                }
            }
        }
    }
    Ok(effects)
}

fn put<R: StoredRow>(rows: &mut Overlay<'_>, row: R) -> Effect {
    rows.put(row.key(), codec::encode(&row));
    Effect::Upsert(Box::new(row.wrap()))
}

fn one<M: Message>(owner: EpochOwner, read: &M) -> AuthFingerprint {
    AuthFingerprint::from([(owner, codec::encode(read))])
}

/// Fingerprints a bus's tags, policy, region-only setting and delivery log. Empty if it has none of them.
pub(super) fn bus(row: &BusRow) -> AuthFingerprint {
    let BusRow { account, name, tags, policy, region_only, log, .. } = row.clone();
    if tags.is_empty() && policy.is_empty() && !region_only && log.is_none() {
        return AuthFingerprint::new();
    }
    one(EpochOwner::Account(account), &BusRow { account, name, tags, policy, region_only, log, ..BusRow::default() })
}

/// Fingerprints a rule's tags, and its creator if that is another account.
pub(super) fn rule(row: &RuleRow) -> AuthFingerprint {
    let RuleRow { uid, account, tags, .. } = row.clone();
    let creator = row.rule.as_ref().and_then(|rule| rule.creator);
    if tags.is_empty() && creator.is_none() {
        return AuthFingerprint::new();
    }
    let rule = creator.map(|_| codec::control::Rule { creator, ..codec::control::Rule::default() });
    one(EpochOwner::Account(account), &RuleRow { uid, account, tags, rule, ..RuleRow::default() })
}

/// Fingerprints a queue's policy.
pub(super) fn queue(row: &QueueRow) -> AuthFingerprint {
    let QueueRow { uid, account, policy, queue, .. } = row.clone();
    let tags = queue.map(|queue| queue.tags).filter(|tags| !tags.is_empty());
    let queue = tags.map(|tags| codec::control::Queue { tags, ..codec::control::Queue::default() });
    if policy.is_empty() && queue.is_none() {
        return AuthFingerprint::new();
    }
    one(EpochOwner::Account(account), &QueueRow { uid, account, policy, queue, ..QueueRow::default() })
}

/// Fingerprints a connection's policy. Empty if it has none.
pub(super) fn connection(row: &ConnectionRow) -> AuthFingerprint {
    if row.policy.is_empty() { AuthFingerprint::new() } else { one(EpochOwner::Account(row.account), &row.policy) }
}

/// Fingerprints a resource's tags and policy. Empty if it has neither, unless authorization reads its settings too.
pub(super) fn resource(row: &ResourceRow) -> AuthFingerprint {
    if log_settings::affects_authorization(&row.kind) {
        return one(EpochOwner::Account(row.account), &ResourceRow { changed_ms: 0, changed_at: 0, ..row.clone() });
    }
    let ResourceRow { account, kind, name, tags, policy, .. } = row.clone();
    if tags.is_empty() && policy.is_empty() {
        return AuthFingerprint::new();
    }
    one(EpochOwner::Account(account), &ResourceRow { account, kind, name, tags, policy, ..ResourceRow::default() })
}

/// Fingerprints the choice of a customer-managed key, which readers need permission for. Empty for a rotation.
pub(super) fn data_key(row: &DataKeyRow) -> AuthFingerprint {
    if row.changes_key || !row.earlier_keys.is_empty() {
        one(EpochOwner::Account(row.account), &row.encryption_key)
    } else {
        AuthFingerprint::new()
    }
}

/// Fingerprints the organization's ids, the root's policies and the cluster's settings.
pub(super) fn organization(row: &OrganizationRow) -> AuthFingerprint {
    let OrganizationRow { id, root, management, attached, settings, .. } = row.clone();
    one(
        EpochOwner::Organization,
        &OrganizationRow { id, root, management, attached, settings, ..OrganizationRow::default() },
    )
}

/// Fingerprints a unit's parent and policies.
pub(super) fn unit(row: &UnitRow) -> AuthFingerprint {
    let UnitRow { uid, id, parent, attached, .. } = row.clone();
    one(EpochOwner::Organization, &UnitRow { uid, id, parent, attached, ..UnitRow::default() })
}

/// Fingerprints an account. Its parent and policies affect the organization's epoch. Its closed flag and settings
/// affect the account's own epoch.
pub(super) fn account(row: &AccountRow) -> AuthFingerprint {
    let AccountRow { number, parent, closed, attached, block_public_access, .. } = row.clone();
    let mut fingerprint =
        one(EpochOwner::Organization, &AccountRow { number, parent, attached, ..AccountRow::default() });
    fingerprint.extend(one(
        EpochOwner::Account(number),
        &AccountRow { number, closed, block_public_access, ..AccountRow::default() },
    ));
    fingerprint
}

/// Fingerprints a role, except for its description and timestamps.
pub(super) fn role(row: &RoleRow) -> AuthFingerprint {
    let mut read = row.clone();
    read.description.clear();
    (read.created_ms, read.changed_ms, read.changed_at) = (0, 0, 0);
    one(EpochOwner::Account(row.account), &read)
}

/// Fingerprints a user, except for the description and timestamps. Of the access keys, only the active ids count.
pub(super) fn user(row: &UserRow) -> AuthFingerprint {
    let mut read = row.clone();
    read.description.clear();
    read.access_keys.retain(|key| key.active);
    for key in &mut read.access_keys {
        *key = AccessKey { id: std::mem::take(&mut key.id), ..AccessKey::default() };
    }
    (read.created_ms, read.changed_ms, read.changed_at) = (0, 0, 0);
    one(EpochOwner::Account(row.account), &read)
}

/// Fingerprints the default version of a policy that is in use. Control policies affect the organization's epoch.
pub(super) fn policy(row: &PolicyRow) -> AuthFingerprint {
    if row.attachments == 0 && row.bounded == 0 && row.tags.is_empty() {
        return AuthFingerprint::new();
    }
    let identity = row.kind == PolicyKind::Identity as i32;
    let owner = if identity { EpochOwner::Account(row.account) } else { EpochOwner::Organization };
    let in_force = row.versions.iter().find(|version| version.number == row.in_force);
    let description = in_force.map(|version| version.document.clone()).unwrap_or_default();
    one(owner, &PolicyRow { uid: row.uid, description, tags: row.tags.clone(), ..PolicyRow::default() })
}
