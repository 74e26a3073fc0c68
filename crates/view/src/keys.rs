//! Customer-managed keys and wrapped data keys in the view, converted from their stored rows.

use std::collections::BTreeSet;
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
    /// That key's name or ARN as the user wrote it, or empty.
    pub key_identifier: String,
    /// When it was created.
    pub created: Millis,
}

/// The keys of an owner that has chosen a key or rotated its data key.
#[derive(Debug, Clone)]
struct OwnerKeys {
    /// The control index and id of its newest data key.
    current: (u64, KeyId),
    /// Every customer-managed key that it has used.
    used: BTreeSet<Uid>,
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

    /// Indexes a data key. Rows may come in any order.
    pub(super) fn put_data_key(&mut self, row: DataKeyRow) {
        let Some(id) = KeyId::from_slice(&row.key_id) else { return };
        let wrapped_by = (row.encryption_key != 0).then_some((Uid(row.encryption_key), row.key_version));
        let created = Millis(row.created_ms);
        if row.created_at != 0 {
            let (uid, current) = (Uid(row.bus_uid), (row.created_at, id));
            let new = OwnerKeys { current, used: BTreeSet::new(), first: created, always_own: true };
            let mut owner = self.owners.get(&uid).cloned().unwrap_or(new);
            owner.first = owner.first.min(created);
            owner.always_own &= wrapped_by.is_some();
            owner.current = owner.current.max(current);
            owner.used.extend(wrapped_by.map(|(key, _)| key));
            self.owners.insert(uid, owner);
        }
        if row.rotates_all {
            self.rotation_requested = self.rotation_requested.max(Some(created));
        }
        let (wrapped, key_identifier) = (row.wrapped, row.key_identifier);
        self.data_keys.insert(id, Arc::new(WrappedDataKey { wrapped, wrapped_by, key_identifier, created }));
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

    /// Every customer-managed key that a bus, archive, queue or connection uses or has used.
    pub fn used_by(&self, owner: Uid) -> impl Iterator<Item = &Arc<EncryptionKey>> {
        self.owners.get(&owner).into_iter().flat_map(|owner| &owner.used).filter_map(|uid| self.get(*uid))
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
