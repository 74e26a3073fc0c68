//! Data keys, and a bounded cache of unwrapped keys. Each bus has a data key, and an archive may have its own.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bascule_model::ambient::{Entropy, NoEntropy};
use bascule_model::time::BootMillis;
use parking_lot::RwLock;

use crate::cipher::Subkey;
use crate::error::Error;
use crate::limits::{DATA_KEY_LIMIT_SUBKEYS, DATA_KEYS_LIMIT_KEYS};
use crate::provider::{KeyContext, KeyProvider, WrappedKey};
use crate::secret::{KeyId, Secret};
use crate::subkeys::Subkeys;

/// Size of a frame's salt.
pub(crate) const SALT_BYTES: usize = 32;

/// A key that wraps content keys. It is zeroed on drop.
#[derive(Debug)]
pub struct DataKey {
    id: KeyId,
    secret: Secret,
    subkeys: Subkeys<SALT_BYTES>,
}

impl DataKey {
    /// Creates a key from its id and secret.
    #[must_use]
    pub fn new(id: KeyId, secret: Secret) -> Self {
        Self { id, secret, subkeys: Subkeys::new(DATA_KEY_LIMIT_SUBKEYS) }
    }

    /// Generates a random key and id.
    ///
    /// # Errors
    /// Fails if no random bytes are available.
    pub fn generate(entropy: &dyn Entropy) -> Result<Self, NoEntropy> {
        Ok(Self::new(KeyId::generate(entropy)?, Secret::generate(entropy)?))
    }

    /// Returns the key's public id.
    #[must_use]
    pub const fn id(&self) -> KeyId {
        self.id
    }

    /// The secret, for wrapping by a provider.
    #[must_use]
    pub const fn secret(&self) -> &Secret {
        &self.secret
    }

    /// Returns the subkey for a salt, from the cache or newly derived. The derivation includes the key id.
    pub(crate) fn subkey(&self, salt: &[u8; SALT_BYTES]) -> Result<Arc<Subkey>, Error> {
        match self.subkeys.get(salt) {
            Some(subkey) => Ok(subkey),
            None => Subkey::derive(&self.secret, salt, "bascule data subkey", self.id.as_bytes()).map(Arc::new),
        }
    }

    pub(crate) fn remember(&self, salt: [u8; SALT_BYTES], subkey: &Arc<Subkey>) {
        if self.subkeys.get(&salt).is_none() {
            self.subkeys.remember(salt, subkey);
        }
    }
}

/// This node's cache of unwrapped data keys, by id.
#[derive(Debug)]
pub struct DataKeys {
    keys: RwLock<BTreeMap<KeyId, CachedKey>>,
    uses: AtomicU64,
    limit_keys: usize,
}

#[derive(Debug)]
struct CachedKey {
    key: Arc<DataKey>,
    since: BootMillis,
    last_use: AtomicU64,
}

impl Default for DataKeys {
    fn default() -> Self {
        Self::with_limit(DATA_KEYS_LIMIT_KEYS)
    }
}

impl DataKeys {
    /// An empty cache of at most `limit_keys` keys.
    #[must_use]
    pub fn with_limit(limit_keys: usize) -> Self {
        Self { keys: RwLock::default(), uses: AtomicU64::new(0), limit_keys: limit_keys.max(1) }
    }

    /// Unwraps and caches a key, evicting the least recently used one if the cache is full. `now` is recorded for
    /// [`DataKeys::evict_cached_before`]. May block on the provider.
    ///
    /// # Errors
    /// Fails like [`KeyProvider::unwrap`].
    pub fn insert(
        &self,
        provider: &dyn KeyProvider,
        context: &KeyContext,
        wrapped: &WrappedKey,
        now: BootMillis,
    ) -> Result<Arc<DataKey>, Error> {
        let key = Arc::new(DataKey::new(context.key, provider.unwrap(context, wrapped)?));
        self.cache(key.clone(), now);
        Ok(key)
    }

    /// Caches an unwrapped key, such as a newly generated one.
    pub fn cache(&self, key: Arc<DataKey>, now: BootMillis) {
        let mut keys = self.keys.write();
        let held = CachedKey { since: now, last_use: AtomicU64::new(self.tick()), key };
        keys.insert(held.key.id, held);
        while keys.len() > self.limit_keys {
            let idle = keys.values().min_by_key(|held| held.last_use.load(Ordering::Relaxed)).map(|held| held.key.id);
            match idle {
                Some(idle) => keys.remove(&idle),
                None => break,
            };
        }
    }

    /// Returns a cached key. `None` means only that the key is not cached.
    #[must_use]
    pub fn get(&self, id: KeyId) -> Option<Arc<DataKey>> {
        let keys = self.keys.read();
        let held = keys.get(&id)?;
        held.last_use.store(self.tick(), Ordering::Relaxed);
        Some(held.key.clone())
    }

    /// Evicts a disabled, destroyed or replaced key. Returns whether it was cached.
    pub fn remove(&self, id: KeyId) -> bool {
        self.keys.write().remove(&id).is_some()
    }

    /// Evicts all keys cached before `then`, so that disabling a key at the provider takes effect.
    pub fn evict_cached_before(&self, then: BootMillis) {
        self.keys.write().retain(|_, held| held.since >= then);
    }

    /// Evicts all keys.
    pub fn clear(&self) {
        self.keys.write().clear();
    }

    /// Returns the number of cached keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.keys.read().len()
    }

    /// Returns whether the cache is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn tick(&self) -> u64 {
        self.uses.fetch_add(1, Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::CounterEntropy;

    fn drawn(count: u64) -> Vec<Arc<DataKey>> {
        (0..count).map(|seed| Arc::new(DataKey::generate(&CounterEntropy::new(seed)).unwrap())).collect()
    }

    #[test]
    fn a_full_cache_drops_the_idle_key() {
        let keys = DataKeys::with_limit(2);
        let drawn = drawn(3);
        keys.cache(drawn[0].clone(), BootMillis(1));
        keys.cache(drawn[1].clone(), BootMillis(2));
        assert!(keys.get(drawn[0].id()).is_some());
        keys.cache(drawn[2].clone(), BootMillis(3));
        let here: Vec<bool> = drawn.iter().map(|key| keys.get(key.id()).is_some()).collect();
        assert_eq!(here, [true, false, true]);
    }

    #[test]
    fn cached_keys_can_be_evicted() {
        let keys = DataKeys::default();
        let drawn = drawn(3);
        for (key, now) in drawn.iter().zip([10, 20, 30]) {
            keys.cache(key.clone(), BootMillis(now));
        }
        keys.evict_cached_before(BootMillis(20));
        assert!(keys.get(drawn[0].id()).is_none() && keys.get(drawn[1].id()).is_some());
        assert!(keys.remove(drawn[1].id()) && !keys.remove(drawn[1].id()));
        assert_eq!(keys.len(), 1);
        keys.clear();
        assert!(keys.is_empty());
        assert_eq!(Arc::strong_count(&drawn[2]), 1, "the cache kept a key after it was cleared");
    }

    #[test]
    fn debug_prints_no_secret() {
        let key = Arc::new(DataKey::new(KeyId::from_random([1; 12]), Secret::new([0xab; 32])));
        let keys = DataKeys::default();
        keys.cache(key, BootMillis(0));
        let text = format!("{keys:?}").to_lowercase();
        assert!(!text.contains("171") && !text.contains("abab"), "{text}");
    }
}
