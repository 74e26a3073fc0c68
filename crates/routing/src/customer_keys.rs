//! Wraps and unwraps data keys with customer-managed keys, and creates and destroys those keys at their providers.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use bascule_keyring::data_keys::DataKey;
use bascule_keyring::key_store::{Destruction, KeyStore, KeyStores, StoreError, StoreFuture};
use bascule_keyring::provider::{KeyContext, KeyPurpose, WrappedKey};
use bascule_keyring::secret::KeyId;
use bascule_model::ambient::Entropy;
use bascule_model::id::ClusterId;
use bascule_model::name::AccountId;
use bascule_statemachine::codec::control as wire;
use bascule_statemachine::codec::control::keys::KeyState;
use bascule_view::keys::KeyError;
use bascule_view::{EncryptionKey, View, WrappedDataKey};

use crate::error::PayloadCryptoError;
use crate::key_cache::KeyCache;

/// A node's access to customer-managed keys.
pub struct CustomerKeys {
    pub(crate) stores: OnceLock<Arc<dyn KeyStores>>,
    pub(crate) cache: KeyCache,
    pub(crate) entropy: Arc<dyn Entropy>,
}

impl CustomerKeys {
    /// Returns a provider, without contacting it.
    ///
    /// # Errors
    /// Fails if the account has no provider of this name.
    pub fn store(&self, provider: &str, account: AccountId) -> Result<Arc<dyn KeyStore>, StoreError> {
        let stores = self.stores.get().ok_or_else(|| StoreError::Unavailable("the node is starting".to_owned()))?;
        stores.get(provider, account.number())
    }

    /// Creates a key at a provider and returns its reference.
    ///
    /// # Errors
    /// Fails if the provider does.
    pub async fn create_version(&self, provider: &str, account: AccountId) -> Result<String, StoreError> {
        let id = KeyId::generate(&*self.entropy).map_err(|error| StoreError::Unavailable(error.to_string()))?;
        self.store(provider, account)?.create(id).await
    }

    /// Destroys a key at a provider.
    ///
    /// # Errors
    /// Fails if the provider does. The call can be repeated.
    pub async fn destroy_version(
        &self,
        provider: &str,
        account: AccountId,
        reference: &str,
    ) -> Result<Destruction, StoreError> {
        self.store(provider, account)?.destroy(reference).await
    }

    /// Removes what [`Self::destroy_version`] left at the provider, once no node needs to repeat that call. Logs a
    /// failure and returns `false`.
    pub async fn remove_marker(&self, provider: &str, account: AccountId, reference: &str) -> bool {
        let removed = async { self.store(provider, account)?.remove_marker(reference).await };
        let Err(error) = removed.await else { return true };
        tracing::warn!(
            %provider,
            %reference,
            %error,
            "cannot remove the marker of a destroyed key; it protects no data, and can be deleted at the provider"
        );
        false
    }

    /// Generates a data key and wraps it with the key's current version.
    ///
    /// It is not cached, so nothing is encrypted with it before the provider has shown that it can unwrap it.
    pub(crate) async fn generate_data_key(
        &self,
        cluster: ClusterId,
        key: &EncryptionKey,
    ) -> Result<wire::DataKey, PayloadCryptoError> {
        key.check_enabled()?;
        let new = DataKey::generate(&*self.entropy).map_err(|error| PayloadCryptoError::Encrypt(error.to_string()))?;
        self.wrap(cluster, key, &new).await
    }

    /// Wraps a stored data key with the current version of `to`.
    ///
    /// The cache is not used, so that a key that was withdrawn at its provider keeps its hold on the data. The new form
    /// replaces the only other one, so its provider must first show that it can unwrap it.
    pub(crate) async fn rewrap(
        &self,
        cluster: ClusterId,
        (id, stored): (KeyId, &WrappedDataKey),
        from: &EncryptionKey,
        to: &EncryptionKey,
    ) -> Result<wire::DataKey, PayloadCryptoError> {
        let plain = self.fetch(cluster, from, id, stored).await;
        let plain = plain.map_err(|error| KeyError::unavailable(&from.name, &error))?;
        let new = self.wrap(cluster, to, &plain).await?;
        if self.unwrap_new(cluster, to, &new).await?.secret().expose() != plain.secret().expose() {
            let error = StoreError::Refused("its provider returned another data key than it was given".to_owned());
            return Err(KeyError::unavailable(&to.name, &error).into());
        }
        Ok(new)
    }

    async fn wrap(
        &self,
        cluster: ClusterId,
        key: &EncryptionKey,
        new: &DataKey,
    ) -> Result<wire::DataKey, PayloadCryptoError> {
        let unavailable = |error: StoreError| KeyError::unavailable(&key.name, &error);
        let store = self.store(&key.spec.provider, key.account).map_err(unavailable)?;
        let reference = key.spec.versions.last().ok_or(PayloadCryptoError::NoKey)?;
        let context = context(cluster, key, new.id());
        let wrapped = store.wrap(reference, &context, new.secret()).await.map_err(unavailable)?;
        let key_id = Bytes::copy_from_slice(new.id().as_bytes());
        Ok(wire::DataKey { key_id, wrapped: Bytes::copy_from_slice(wrapped.as_bytes()) })
    }

    /// Unwraps the result of [`Self::generate_data_key`].
    pub(crate) async fn unwrap_new(
        &self,
        cluster: ClusterId,
        key: &EncryptionKey,
        new: &wire::DataKey,
    ) -> Result<DataKey, PayloadCryptoError> {
        let unavailable = |error: StoreError| KeyError::unavailable(&key.name, &error);
        let id = KeyId::from_slice(&new.key_id).ok_or(PayloadCryptoError::NoKey)?;
        let wrapped = WrappedKey::new(new.wrapped.to_vec()).ok_or(PayloadCryptoError::NoKey)?;
        let reference = key.spec.versions.last().ok_or(PayloadCryptoError::NoKey)?;
        let (store, context) =
            (self.store(&key.spec.provider, key.account).map_err(unavailable)?, context(cluster, key, id));
        let secret = store.unwrap(reference, &context, &wrapped).await.map_err(unavailable)?;
        Ok(DataKey::new(id, secret))
    }

    /// Returns a data key that a customer-managed key wraps. The key's state is checked at every use.
    pub(crate) async fn data_key(&self, view: &View, id: KeyId) -> Result<Arc<DataKey>, PayloadCryptoError> {
        let cluster = view.cluster.as_ref().ok_or(PayloadCryptoError::NoKey)?.id;
        let (stored, key) = view.keys.data_key(id).zip(view.keys.wrapping_key(id)).ok_or(PayloadCryptoError::NoKey)?;
        key.check_enabled()?;
        let found = self.cache.get(id, cache_limit_ms(key), || self.fetch(cluster, key, id, stored)).await;
        found.map_err(|error| KeyError::unavailable(&key.name, &error).into())
    }

    /// Asks the key's provider to unwrap a stored data key.
    fn fetch(
        &self,
        cluster: ClusterId,
        key: &EncryptionKey,
        id: KeyId,
        stored: &WrappedDataKey,
    ) -> StoreFuture<'static, DataKey> {
        let (store, context) = (self.store(&key.spec.provider, key.account), context(cluster, key, id));
        let position = stored.wrapped_by.and_then(|(_, version)| (version as usize).checked_sub(1));
        let reference = position.and_then(|position| key.spec.versions.get(position)).cloned();
        let input = reference.zip(WrappedKey::new(stored.wrapped.to_vec()));
        Box::pin(async move {
            let malformed = || StoreError::Refused("the stored data key is malformed".to_owned());
            let (store, (reference, wrapped)) = (store?, input.ok_or_else(malformed)?);
            let secret = store.unwrap(&reference, &context, &wrapped).await?;
            Ok(DataKey::new(id, secret))
        })
    }

    /// Erases the cached data keys that may no longer be used. Returns how many their provider failed to unwrap.
    pub(crate) fn expire(&self, view: &View) -> usize {
        let enabled = |id| view.keys.wrapping_key(id).filter(|key| key.spec.state() == KeyState::Enabled);
        self.cache.expire(|id| enabled(id).map(|key| cache_limit_ms(key)));
        self.cache.failing().len()
    }

    /// Asks again for the data keys that have failed, so that their repair is noticed even if nobody uses them.
    pub(crate) async fn retry_failing(&self, view: &View) {
        let mut failed = BTreeSet::new();
        for (id, _) in self.cache.failing() {
            let key = view.keys.wrapping_key(id).map(|key| key.uid);
            if !failed.contains(&key) && self.data_key(view, id).await.is_err() {
                failed.insert(key);
            }
        }
    }

    /// Unwraps and discards a data key under each version of each key that is enabled, or can be enabled again. Returns
    /// why the first that fails cannot be used.
    pub async fn first_unusable(&self, view: &View) -> Option<String> {
        let (cluster, mut tried) = (view.cluster.as_ref()?.id, BTreeSet::new());
        for (id, stored) in view.keys.data_keys() {
            if let Some(key) = view.keys.wrapping_key(id).filter(|key| !key.spec.state().is_final())
                && tried.insert(stored.wrapped_by)
                && let Err(error) = self.fetch(cluster, key, id, stored).await
            {
                return Some(KeyError::unavailable(&key.name, &error).to_string());
            }
        }
        None
    }

    /// Returns the keys whose provider this node lacks, or fails to unwrap a data key for it, each once, with the reason.
    #[must_use]
    pub fn failing<'a>(&self, view: &'a View) -> Vec<(&'a Arc<EncryptionKey>, StoreError)> {
        let mut seen = BTreeSet::new();
        let all = self.cache.failing().into_iter().filter_map(|(id, why)| Some((view.keys.wrapping_key(id)?, why)));
        let enabled = view.keys.all().filter(|key| key.spec.state() == KeyState::Enabled);
        let without_provider =
            enabled.filter_map(|key| Some((key, self.store(&key.spec.provider, key.account).err()?)));
        all.chain(without_provider).filter(|(key, _)| seen.insert(key.uid)).collect()
    }
}

fn cache_limit_ms(key: &EncryptionKey) -> u64 {
    if key.spec.state() == KeyState::Enabled { u64::from(key.spec.cache_s) * 1_000 } else { 0 }
}

const fn context(cluster: ClusterId, key: &EncryptionKey, data_key: KeyId) -> KeyContext {
    KeyContext { cluster, owner: key.uid, key: data_key, purpose: KeyPurpose::Data }
}
