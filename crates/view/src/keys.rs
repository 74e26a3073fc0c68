//! Customer-managed keys and wrapped data keys in the view, converted from their stored rows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use bascule_keyring::key_store::{LOCAL_PROVIDER, StoreError};
use bascule_keyring::secret::KeyId;
use bascule_model::arn::Scope;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_statemachine::codec;
use bascule_statemachine::codec::control::keys::{CLUSTER_OWNER, KIND, KeySpec, KeyState};
use bascule_statemachine::codec::control::rows::{DataKeyRow, ResourceRow};

use crate::persistent::Map;

/// A customer-managed key. Its tags and policy are in the generic resource with the same uid.
#[derive(Debug, Clone)]
pub struct EncryptionKey {
    /// Its uid.
    pub uid: Uid,
    /// The owning account.
    pub account: AccountId,
    /// Its name.
    pub name: String,
    /// Its settings and state.
    pub spec: KeySpec,
}

impl EncryptionKey {
    /// Its ARN in the scope's partition and region.
    #[must_use]
    pub fn arn(&self, scope: &Scope) -> String {
        format!("arn:{}:kms:{}:{}:{KIND}/{}", scope.partition(), scope.region(), self.account, self.name)
    }

    /// The number of its current version; the first is 1.
    #[must_use]
    pub fn version(&self) -> u32 {
        u32::try_from(self.spec.versions.len()).unwrap_or(u32::MAX)
    }

    /// Checks that the key may be used.
    ///
    /// # Errors
    /// Fails unless it is enabled.
    pub fn check_enabled(&self) -> Result<(), KeyError> {
        let state = self.spec.state();
        let (problem, advice) = match state {
            KeyState::Enabled => return Ok(()),
            KeyState::Disabled => (KeyProblem::Disabled, "its owner can enable it"),
            KeyState::PendingDeletion => (KeyProblem::Disabled, "its owner can cancel the deletion and enable it"),
            KeyState::Destroying | KeyState::Destroyed => {
                (KeyProblem::Destroyed, "its data is lost, and new data needs another key")
            }
        };
        let message = format!("encryption key `{}` is {}; {advice}", self.name, state.word());
        Err(KeyError { key: self.name.clone(), problem, message })
    }
}

/// A data key as it is stored.
#[derive(Debug, Clone)]
pub struct WrappedDataKey {
    /// The key, encrypted by the root key or by a customer-managed key.
    pub wrapped: Bytes,
    /// The uid and version of the customer-managed key, if there is one.
    pub wrapped_by: Option<(Uid, u32)>,
    /// The customer-managed keys that wrapped it before a rewrap.
    pub earlier_keys: Vec<Uid>,
    /// The resource that it was created for, which may have been deleted.
    pub owner: Uid,
    /// The owner's key when it was created, as the user wrote it, or empty.
    pub key_identifier: String,
    /// When it was created.
    pub created: Millis,
}

/// The keys of an owner that has chosen a key or rotated its data key.
#[derive(Debug, Clone)]
struct OwnerKeys {
    /// The control index and id of its newest data key.
    current: (u64, KeyId),
    /// How many of its data keys each customer-managed key wraps.
    used: BTreeMap<Uid, u32>,
    /// The keys that wrapped some of them before a rewrap.
    earlier: BTreeSet<Uid>,
    /// When it got its first data key.
    first: Millis,
    /// Whether customer-managed keys wrap all its data keys.
    always_own: bool,
}

/// All keys of the cluster.
#[derive(Debug, Clone, Default)]
pub struct KeyIndex {
    keys: Map<Uid, Arc<EncryptionKey>>,
    data_keys: Map<KeyId, Arc<WrappedDataKey>>,
    owners: Map<Uid, OwnerKeys>,
    /// For each key that data keys were moved away from: the other keys that wrap or have wrapped those.
    rewrapped: Map<Uid, BTreeSet<Uid>>,
    /// When the rotation of all data keys was last requested.
    pub rotation_requested: Option<Millis>,
}

impl KeyIndex {
    /// Indexes a resource if it is a key. One that this build cannot read counts as disabled.
    pub(super) fn put_resource(&mut self, row: &ResourceRow) {
        let Some(account) = AccountId::from_number(row.account).filter(|_| row.kind == KIND) else { return };
        let (uid, spec) = (Uid(row.uid), codec::decode(&row.spec).unwrap_or_default());
        self.keys.insert(uid, Arc::new(EncryptionKey { uid, account, name: row.name.clone(), spec }));
    }

    /// Indexes a new or rewrapped data key. Rows may come in any order.
    pub(super) fn put_data_key(&mut self, row: DataKeyRow) {
        let Some(id) = KeyId::from_slice(&row.key_id) else { return };
        let wrapped_by = (row.encryption_key != 0).then_some((Uid(row.encryption_key), row.key_version));
        let created = Millis(row.created_ms);
        let earlier_keys: Vec<Uid> = row.earlier_keys.iter().copied().map(Uid).collect();
        for earlier in &earlier_keys {
            let mut others = self.rewrapped.get(earlier).cloned().unwrap_or_default();
            others.extend(earlier_keys.iter().copied().chain([Uid(row.encryption_key)]).filter(|it| it != earlier));
            self.rewrapped.insert(*earlier, others);
        }
        if row.created_at != 0 {
            let (uid, current) = (Uid(row.bus_uid), (row.created_at, id));
            let new = OwnerKeys {
                current,
                used: BTreeMap::new(),
                earlier: BTreeSet::new(),
                first: created,
                always_own: true,
            };
            let mut owner = self.owners.get(&uid).cloned().unwrap_or(new);
            owner.first = owner.first.min(created);
            owner.always_own &= wrapped_by.is_some();
            owner.current = owner.current.max(current);
            if let Some((key, _)) = self.data_key(id).and_then(|before| before.wrapped_by) {
                owner.used.entry(key).and_modify(|count| *count -= 1);
                owner.used.retain(|_, count| *count > 0);
            }
            if let Some((key, _)) = wrapped_by {
                *owner.used.entry(key).or_default() += 1;
            }
            owner.earlier.extend(&earlier_keys);
            self.owners.insert(uid, owner);
        }
        if row.rotates_all {
            self.rotation_requested = self.rotation_requested.max(Some(created));
        }
        let (wrapped, key_identifier, owner) = (row.wrapped, row.key_identifier, Uid(row.bus_uid));
        let stored = WrappedDataKey { wrapped, wrapped_by, earlier_keys, owner, key_identifier, created };
        self.data_keys.insert(id, Arc::new(stored));
    }

    /// The customer-managed key of this uid.
    #[must_use]
    pub fn get(&self, uid: Uid) -> Option<&Arc<EncryptionKey>> {
        self.keys.get(&uid)
    }

    /// The customer-managed keys of all accounts.
    pub fn all(&self) -> impl Iterator<Item = &Arc<EncryptionKey>> {
        self.keys.values()
    }

    /// The number of customer-managed keys that exist only as files on the nodes.
    #[must_use]
    pub fn local_count(&self) -> usize {
        self.all().filter(|key| key.spec.provider == LOCAL_PROVIDER && !key.spec.state().is_final()).count()
    }

    /// The references of all versions of those keys.
    pub fn local_versions(&self) -> impl Iterator<Item = &str> {
        let local = self.all().filter(|key| key.spec.provider == LOCAL_PROVIDER && !key.spec.state().is_final());
        local.flat_map(|key| &key.spec.versions).map(String::as_str)
    }

    /// Whether there is no customer-managed key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The data key of this id.
    #[must_use]
    pub fn data_key(&self, id: KeyId) -> Option<&Arc<WrappedDataKey>> {
        self.data_keys.get(&id)
    }

    /// The data keys of all accounts.
    pub fn data_keys(&self) -> impl Iterator<Item = (KeyId, &WrappedDataKey)> {
        self.data_keys.iter().map(|(id, stored)| (*id, &**stored))
    }

    /// The customer-managed key that wraps a data key.
    #[must_use]
    pub fn wrapping_key(&self, id: KeyId) -> Option<&Arc<EncryptionKey>> {
        self.get(self.data_key(id)?.wrapped_by?.0)
    }

    /// Whether a data key can never be unwrapped again.
    #[must_use]
    pub fn is_destroyed(&self, id: KeyId) -> bool {
        self.wrapping_key(id).is_some_and(|key| key.spec.state().is_final())
    }

    /// The cluster's own data key. It is created when it is first needed.
    #[must_use]
    pub fn cluster_key(&self) -> Option<KeyId> {
        self.owners.get(&Uid(CLUSTER_OWNER)).map(|owner| owner.current.1)
    }

    /// The current data key of a bus, archive, queue or connection, if it has a customer-managed key.
    #[must_use]
    pub fn own_key(&self, owner: Uid) -> Option<KeyId> {
        let id = self.owners.get(&owner)?.current.1;
        self.data_key(id)?.wrapped_by.map(|_| id)
    }

    /// Whether an archive or queue has had a customer-managed key without a break since it was `created`.
    pub fn has_had_own_key_since(&self, owner: Uid, created: Millis) -> bool {
        self.owners.get(&owner).is_some_and(|owner| owner.always_own && owner.first <= created)
    }

    /// The customer-managed key of a bus, archive, queue or connection.
    #[must_use]
    pub fn key_of(&self, owner: Uid) -> Option<&Arc<EncryptionKey>> {
        self.wrapping_key(self.own_key(owner)?)
    }

    /// The owner's key as the user named it, or empty. An alias such as `alias/aws/sqs` names the default encryption.
    #[must_use]
    pub fn identifier_of(&self, owner: Uid) -> &str {
        let current = self.owners.get(&owner).and_then(|owner| self.data_key(owner.current.1));
        current.map_or("", |key| key.key_identifier.as_str())
    }

    /// Every customer-managed key that wraps a data key of a bus, archive, queue or connection.
    pub fn used_by(&self, owner: Uid) -> impl Iterator<Item = &Arc<EncryptionKey>> {
        self.owners.get(&owner).into_iter().flat_map(|owner| owner.used.keys()).filter_map(|uid| self.get(*uid))
    }

    /// The owners, deleted ones too, of the data keys that a customer-managed key wraps, with the number of those.
    pub fn owners_under(&self, key: Uid) -> impl Iterator<Item = (Uid, u32)> {
        self.owners.iter().filter_map(move |(uid, owner)| Some((*uid, *owner.used.get(&key)?)))
    }

    /// The customer-managed keys from which a rewrap has moved the last data key. Earlier backups still need them.
    pub fn given_up(&self) -> BTreeSet<Uid> {
        let mut keys: BTreeSet<Uid> = self.rewrapped.iter().map(|(uid, _)| *uid).collect();
        if !keys.is_empty() {
            for used in self.owners.iter().flat_map(|(_, owner)| owner.used.keys()) {
                keys.remove(used);
            }
        }
        keys
    }

    /// The keys on which the readers of an owner need `kms:Decrypt`: its present key, and the earlier ones whose data
    /// can still be read. Otherwise, changing the key would open that data. Rewrapped data outlives its earlier key, so
    /// that key counts in every state.
    pub fn guards_of(&self, owner: Uid) -> impl Iterator<Item = &Arc<EncryptionKey>> {
        let present = self.key_of(owner).map(|key| key.uid);
        self.owners.get(&owner).into_iter().flat_map(move |owner| {
            let used = owner.used.keys().filter(move |uid| !owner.earlier.contains(*uid));
            let used = used.filter_map(move |uid| self.get(*uid));
            let readable = used.filter(move |key| Some(key.uid) == present || key.spec.state() == KeyState::Enabled);
            readable.chain(owner.earlier.iter().filter_map(move |uid| self.get(*uid)))
        })
    }

    /// The earlier keys of an owner that cannot be used now, but can be enabled again.
    pub fn disabled_guards_of(&self, owner: Uid) -> impl Iterator<Item = &Arc<EncryptionKey>> {
        let present = self.key_of(owner).map(|key| key.uid);
        self.used_by(owner).filter(move |key| {
            Some(key.uid) != present && matches!(key.spec.state(), KeyState::Disabled | KeyState::PendingDeletion)
        })
    }

    /// The customer-managed key that wraps a data key, and those that did before.
    pub fn guards_of_data_key(&self, id: KeyId) -> impl Iterator<Item = &Arc<EncryptionKey>> {
        let earlier = self.data_key(id).into_iter().flat_map(|stored| &stored.earlier_keys);
        self.wrapping_key(id).into_iter().chain(earlier.filter_map(|uid| self.get(*uid)))
    }

    /// The other keys that wrap or have wrapped the data keys that were moved away from this key.
    pub fn rewrapped_with(&self, key: Uid) -> impl Iterator<Item = &Arc<EncryptionKey>> {
        self.rewrapped.get(&key).into_iter().flatten().filter_map(|uid| self.get(*uid))
    }
}

/// A key cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct KeyError {
    /// The name of the customer-managed key, or else the id of the data key.
    pub key: String,
    /// The kind of problem.
    pub problem: KeyProblem,
    /// The explanation for the caller.
    pub message: String,
}

/// Why a key cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyProblem {
    /// Its provider is down or refuses.
    Unavailable,
    /// Its owner has disabled it, or scheduled its deletion.
    Disabled,
    /// It can never be used again.
    Destroyed,
}

impl KeyError {
    /// The provider of this customer-managed key has failed.
    #[must_use]
    pub fn unavailable(key: &str, why: &StoreError) -> Self {
        let message = format!("encryption key `{key}` is unavailable: {why}");
        Self { key: key.to_owned(), problem: KeyProblem::Unavailable, message }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWNER: Uid = Uid(9);

    /// The keys 1 and 2 are destroyed, and 3 is enabled. Each row is a data key's number, key and earlier keys.
    fn index(rows: &[(u8, u64, &[u64])]) -> KeyIndex {
        let mut index = KeyIndex::default();
        for (uid, state) in [(1, KeyState::Destroyed), (2, KeyState::Destroyed), (3, KeyState::Enabled)] {
            let spec = codec::encode(&KeySpec { state: state.into(), ..KeySpec::default() });
            index.put_resource(&ResourceRow { uid, kind: KIND.to_owned(), spec, ..ResourceRow::default() });
        }
        for (number, encryption_key, earlier) in rows {
            index.put_data_key(DataKeyRow {
                key_id: Bytes::copy_from_slice(KeyId::from_random([*number; 12]).as_bytes()),
                bus_uid: OWNER.0,
                created_at: u64::from(*number),
                encryption_key: *encryption_key,
                earlier_keys: earlier.to_vec(),
                ..DataKeyRow::default()
            });
        }
        index
    }

    fn uids<'a>(keys: impl Iterator<Item = &'a Arc<EncryptionKey>>) -> Vec<u64> {
        keys.map(|key| key.uid.0).collect()
    }

    #[test]
    fn a_key_guards_its_rewrapped_data_without_being_needed() {
        let before = index(&[(1, 1, &[]), (2, 3, &[])]);
        assert_eq!([uids(before.used_by(OWNER)), uids(before.guards_of(OWNER))], [vec![1, 3], vec![3]]);
        let updated = index(&[(1, 1, &[]), (2, 3, &[]), (1, 2, &[1]), (1, 3, &[1, 2])]);
        let loaded = index(&[(2, 3, &[]), (1, 3, &[1, 2])]);
        for after in [updated, loaded] {
            assert_eq!([uids(after.used_by(OWNER)), uids(after.guards_of(OWNER))], [vec![3], vec![3, 1, 2]]);
            assert_eq!(uids(after.guards_of_data_key(KeyId::from_random([1; 12]))), [3, 1, 2]);
            assert_eq!(uids(after.rewrapped_with(Uid(1))), [2, 3]);
            assert_eq!([1, 3].map(|key| after.owners_under(Uid(key)).collect::<Vec<_>>()), [vec![], vec![(OWNER, 2)]]);
        }
    }
}
