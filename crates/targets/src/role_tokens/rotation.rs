//! Builds the commands that change the signing keys. Propose each only if the keys have not changed since `view`.

use std::sync::Arc;

use bytes::Bytes;

use bascule_keyring::root_keys::RootKeys;
use bascule_keyring::secret::KeyId;
use bascule_keyring::signer::{KeyUse, Signers};
use bascule_keyring::token_key::{Algorithm, WrappedTokenKey};
use bascule_model::ambient::Entropy;
use bascule_model::time::Millis;
use bascule_statemachine::codec;
use bascule_statemachine::codec::control::token_keys::{KIND, NAME, StoredTokenKey, TokenKeys};
use bascule_statemachine::codec::control::{Kind, PutResource};
use bascule_view::View;

use crate::role_tokens::{KeysError, cluster, documents, schedule, stored_keys, unavailable};

/// Makes new keys.
#[derive(Clone)]
pub struct KeyMaker {
    /// Wraps the keys that the nodes hold.
    pub root: Arc<RootKeys>,
    /// Creates and uses the others.
    pub signers: Arc<dyn Signers>,
    /// Randomness.
    pub entropy: Arc<dyn Entropy>,
}

impl KeyMaker {
    /// Makes a key at `signer`, or on this node if that is empty. Without an algorithm, it gets that of the newest key.
    ///
    /// # Errors
    /// Fails if the keys cannot be read, or if the signer fails.
    pub async fn make(
        &self,
        view: &View,
        signer: &str,
        algorithm: Option<Algorithm>,
    ) -> Result<StoredTokenKey, KeysError> {
        let algorithm = algorithm.or(stored_keys(view)?.0.last().map(documents::algorithm)).unwrap_or(Algorithm::Es256);
        if signer.is_empty() {
            let key = WrappedTokenKey::generate(algorithm, cluster(view)?.id, &*self.root, &*self.entropy)
                .map_err(unavailable)?;
            return Ok(StoredTokenKey {
                key_id: Bytes::copy_from_slice(key.id.as_bytes()),
                wrapped: Bytes::copy_from_slice(key.wrapped.as_bytes()),
                public: key.public.into(),
                rsa_private: key.rsa_private.into(),
                ..StoredTokenKey::default()
            });
        }
        let id = KeyId::generate(&*self.entropy).map_err(unavailable)?;
        let key = self.signers.create(signer, KeyUse::RoleTokens(algorithm)).await.map_err(KeysError::Signer)?;
        Ok(StoredTokenKey {
            key_id: Bytes::copy_from_slice(id.as_bytes()),
            public: key.public.into(),
            signer: key.provider,
            signer_key: key.identifier,
            root_key_id: self.root.id(),
            ..StoredTokenKey::default()
        })
    }
}

/// Returns the provider at which the cluster creates signing keys, or nothing if the nodes hold them.
#[must_use]
pub fn signer(view: &View) -> &str {
    view.cluster.as_ref().map_or("", |cluster| cluster.rotation.signer.as_str())
}

/// Adds a key, which signs after `delay_ms`. Without a delay, it replaces all keys at once.
///
/// # Errors
/// Fails if the keys cannot be read, or too many would be published.
pub fn add_key(view: &View, key: StoredTokenKey, delay_ms: Option<u64>, now: Millis) -> Result<Kind, KeysError> {
    let old = stored_keys(view)?.0;
    let delay_ms = delay_ms.filter(|_| !old.is_empty());
    let next = StoredTokenKey { signs_from_ms: now.plus(delay_ms.unwrap_or(0)).0, ..key };
    let keys = if delay_ms.is_some() { schedule::with_next(&old, next, now)? } else { vec![next] };
    Ok(store(keys, old.is_empty()))
}

/// Whether the newest key is from the time of an earlier root key. A removed node has that key, or could sign with it.
///
/// # Errors
/// Fails if the keys cannot be read.
pub fn is_exposed(view: &View, root: &RootKeys) -> Result<bool, KeysError> {
    Ok(stored_keys(view)?.0.last().is_some_and(|key| root_of(key) != Some(root.id())))
}

/// Whether the newest key is not where the cluster keeps its signing keys.
///
/// # Errors
/// Fails if the keys cannot be read.
pub fn is_misplaced(view: &View) -> Result<bool, KeysError> {
    Ok(stored_keys(view)?.0.last().is_some_and(|key| key.signer != signer(view)))
}

/// Withdraws the keys that have a successor under a later root key or at another signer. That one then signs at once.
///
/// # Errors
/// Fails if the keys cannot be read.
pub fn retire(view: &View, now: Millis) -> Result<Option<Kind>, KeysError> {
    let mut keys = stored_keys(view)?.0;
    let origin = |key: &StoredTokenKey| (root_of(key), key.signer.clone());
    let (count, newest) = (keys.len(), keys.last().map(origin));
    keys.retain(|key| Some(origin(key)) == newest);
    if let Some(first) = keys.first_mut() {
        first.signs_from_ms = first.signs_from_ms.min(now.0);
    }
    Ok((keys.len() < count).then(|| store(keys, false)))
}

fn root_of(key: &StoredTokenKey) -> Option<String> {
    if key.signer.is_empty() { RootKeys::wrapping_id(&key.wrapped) } else { Some(key.root_key_id.clone()) }
}

fn store(keys: Vec<StoredTokenKey>, create: bool) -> Kind {
    let (kind, name, spec) = (KIND.to_owned(), NAME.to_owned(), codec::encode(&TokenKeys { keys }));
    Kind::PutResource(PutResource { kind, name, spec, create, limit: 1, ..PutResource::default() })
}
