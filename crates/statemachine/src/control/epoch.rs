//! Maintains the epoch of each account and the organization: the control index of the last change that can affect
//! authorization.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;

use bascule_model::fault::Fault;
use bascule_model::uid::ControlIndex;

use crate::codec;
use crate::codec::control::rows::{
    AccessKey, AccountRow, BusRow, OrganizationRow, PolicyRow, QueueRow, ResourceRow, RoleRow, RuleRow, UnitRow,
    UserRow,
};
use crate::codec::control::{Command, PolicyKind};
use crate::control::Error;
use crate::control::desk::{Desk, Stop};
use crate::control::limits::PERMIT_ACCOUNTS_LIMIT_COUNT;
use crate::control::state::{self, Effect, Stored, account_key, organization_key};
use crate::key::Key;
use crate::overlay::Overlay;
use crate::ports::tables::Read;

/// The owner of an epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Whose {
    /// The account with this number.
    Account(u64),
    /// The organization.
    Organization,
}

/// The encoded fields of a row that affect authorization, per epoch owner. Owners that the row does not affect are
/// absent.
pub(super) type Weights = BTreeMap<Whose, Bytes>;

/// Computes the authorization fingerprint of an encoded row.
pub(super) type Weigh = fn(&Bytes) -> Result<Weights, Error>;

pub(super) fn weigh<R: Stored>(bytes: &Bytes) -> Result<Weights, Error> {
    Ok(codec::decode::<R>(bytes)?.weights())
}

/// Rejects a command if an epoch has changed since it was authorized.
pub(super) fn unless_moved(desk: &Desk<'_, '_>, command: &Command) -> Result<(), Stop> {
    let Some(seen) = &command.epochs else {
        return Ok(());
    };
    if seen.accounts.len() > PERMIT_ACCOUNTS_LIMIT_COUNT {
        let max = PERMIT_ACCOUNTS_LIMIT_COUNT as u64;
        return Err(Fault::limit("accounts whose epochs a permit names", seen.accounts.len() as u64, max).into());
    }
    let organization = desk.get::<OrganizationRow>(&organization_key())?.map_or(0, |row| row.epoch);
    let mut moved = organization != seen.organization;
    for account in &seen.accounts {
        let row = desk.get::<AccountRow>(&account_key(account.account))?;
        moved |= row.map_or(0, |row| row.epoch) != account.epoch;
    }
    // A view at this command's index includes every change that caused the conflict.
    if moved { Err(Fault::Conflict { index: desk.index }.into()) } else { Ok(()) }
}

/// Advances to `index` each epoch for which a changed row's fingerprint differs between `before` and `rows`.
///
/// INVARIANT CO-1: a command advances an epoch if and only if it changes data that authorization reads. This is
/// detected by comparing rows, so no command can forget to do it.
pub(super) fn advance(
    before: &dyn Read,
    rows: &mut Overlay<'_>,
    weighed: &BTreeMap<Key, Weigh>,
    index: ControlIndex,
) -> Result<Vec<Effect>, Error> {
    let mut whose = BTreeSet::new();
    for (key, weigh) in weighed {
        let of = |rows: &dyn Read| rows.get(key)?.map_or_else(|| Ok(Weights::new()), |bytes| weigh(&bytes));
        let (old, new) = (of(before)?, of(rows)?);
        whose.extend(old.keys().chain(new.keys()).filter(|whose| old.get(whose) != new.get(whose)));
    }
    let mut effects = Vec::new();
    for whose in whose {
        // An account outside the organization has no principals and no row for an epoch.
        match whose {
            Whose::Account(number) => {
                if let Some(row) = state::read::<AccountRow>(rows, &account_key(number))? {
                    effects.push(put(rows, AccountRow { epoch: index.0, ..row }));
                }
            }
            Whose::Organization => {
                if let Some(row) = state::read::<OrganizationRow>(rows, &organization_key())? {
                    effects.push(put(rows, OrganizationRow { epoch: index.0, ..row }));
                }
            }
        }
    }
    Ok(effects)
}

fn put<R: Stored>(rows: &mut Overlay<'_>, row: R) -> Effect {
    rows.put(row.key(), codec::encode(&row));
    Effect::Upsert(Box::new(row.wrap()))
}

fn one<M: Message>(whose: Whose, read: &M) -> Weights {
    Weights::from([(whose, codec::encode(read))])
}

/// Fingerprints a bus's tags and policy. Empty if it has neither.
pub(super) fn bus(row: &BusRow) -> Weights {
    let BusRow { account, name, tags, policy, .. } = row.clone();
    if tags.is_empty() && policy.is_empty() {
        return Weights::new();
    }
    one(Whose::Account(account), &BusRow { account, name, tags, policy, ..BusRow::default() })
}

/// Fingerprints a rule's tags, and its creator if that is another account.
pub(super) fn rule(row: &RuleRow) -> Weights {
    let RuleRow { uid, account, tags, .. } = row.clone();
    let creator = row.rule.as_ref().and_then(|rule| rule.creator);
    if tags.is_empty() && creator.is_none() {
        return Weights::new();
    }
    let rule = creator.map(|_| codec::control::Rule { creator, ..codec::control::Rule::default() });
    one(Whose::Account(account), &RuleRow { uid, account, tags, rule, ..RuleRow::default() })
}

/// Fingerprints a queue's policy.
pub(super) fn queue(row: &QueueRow) -> Weights {
    let QueueRow { uid, account, policy, .. } = row.clone();
    if policy.is_empty() {
        return Weights::new();
    }
    one(Whose::Account(account), &QueueRow { uid, account, policy, ..QueueRow::default() })
}

/// Fingerprints a resource's tags and policy. Empty if it has neither.
pub(super) fn resource(row: &ResourceRow) -> Weights {
    let ResourceRow { account, kind, name, tags, policy, .. } = row.clone();
    if tags.is_empty() && policy.is_empty() {
        return Weights::new();
    }
    one(Whose::Account(account), &ResourceRow { account, kind, name, tags, policy, ..ResourceRow::default() })
}

/// Fingerprints the organization's ids and the root's policies.
pub(super) fn organization(row: &OrganizationRow) -> Weights {
    let OrganizationRow { id, root, management, attached, .. } = row.clone();
    one(Whose::Organization, &OrganizationRow { id, root, management, attached, ..OrganizationRow::default() })
}

/// Fingerprints a unit's parent and policies.
pub(super) fn unit(row: &UnitRow) -> Weights {
    let UnitRow { uid, id, parent, attached, .. } = row.clone();
    one(Whose::Organization, &UnitRow { uid, id, parent, attached, ..UnitRow::default() })
}

/// Fingerprints an account: parent and policies for the organization's epoch, and the closed flag for its own.
pub(super) fn account(row: &AccountRow) -> Weights {
    let AccountRow { number, parent, closed, attached, .. } = row.clone();
    let mut weights = one(Whose::Organization, &AccountRow { number, parent, attached, ..AccountRow::default() });
    weights.extend(one(Whose::Account(number), &AccountRow { number, closed, ..AccountRow::default() }));
    weights
}

/// Fingerprints a role, except for its description and timestamps.
pub(super) fn role(row: &RoleRow) -> Weights {
    let mut read = row.clone();
    read.description.clear();
    (read.created_ms, read.changed_ms, read.changed_at) = (0, 0, 0);
    one(Whose::Account(row.account), &read)
}

/// Fingerprints a user, except for the description and timestamps. Of the access keys, only the active ids count.
pub(super) fn user(row: &UserRow) -> Weights {
    let mut read = row.clone();
    read.description.clear();
    read.access_keys.retain(|key| key.active);
    for key in &mut read.access_keys {
        *key = AccessKey { id: std::mem::take(&mut key.id), ..AccessKey::default() };
    }
    (read.created_ms, read.changed_ms, read.changed_at) = (0, 0, 0);
    one(Whose::Account(row.account), &read)
}

/// Fingerprints the default version of a policy that is in use. Control policies affect the organization's epoch.
pub(super) fn policy(row: &PolicyRow) -> Weights {
    if row.attachments == 0 && row.bounded == 0 {
        return Weights::new();
    }
    let identity = row.kind == PolicyKind::Identity as i32;
    let whose = if identity { Whose::Account(row.account) } else { Whose::Organization };
    let in_force = row.versions.iter().find(|version| version.number == row.in_force);
    let description = in_force.map(|version| version.document.clone()).unwrap_or_default();
    one(whose, &PolicyRow { uid: row.uid, description, ..PolicyRow::default() })
}
