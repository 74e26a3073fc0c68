//! Builds the commands that change the signing keys. Propose each only if the keys have not changed since `view`.

use bytes::Bytes;

use bascule_keyring::provider::KeyProvider;
use bascule_keyring::root_keys::RootKeys;
use bascule_keyring::token_key::{Algorithm, WrappedTokenKey};
use bascule_model::ambient::Entropy;
use bascule_model::time::Millis;
use bascule_statemachine::codec;
use bascule_statemachine::codec::control::token_keys::{KIND, NAME, StoredTokenKey, TokenKeys};
use bascule_statemachine::codec::control::{Kind, PutResource};
use bascule_view::View;

use crate::limits::ROLE_TOKEN_KEY_DELAY_DEFAULT_SECONDS;
use crate::role_tokens::{KeysError, cluster, documents, schedule, stored_keys, unavailable};

/// Without an algorithm, the key gets that of the newest one.
pub(super) fn add_key(
    view: &View,
    (delay_ms, algorithm): (Option<u64>, Option<Algorithm>),
    root: &dyn KeyProvider,
    now: Millis,
    entropy: &dyn Entropy,
) -> Result<Kind, KeysError> {
    let old = stored_keys(view)?.0;
    let delay_ms = delay_ms.filter(|_| !old.is_empty());
    let algorithm = algorithm.or(old.last().map(documents::algorithm)).unwrap_or(Algorithm::Es256);
    let key = WrappedTokenKey::generate(algorithm, cluster(view)?.id, root, entropy).map_err(unavailable)?;
    let next = StoredTokenKey {
        key_id: Bytes::copy_from_slice(key.id.as_bytes()),
        wrapped: Bytes::copy_from_slice(key.wrapped.as_bytes()),
        public: key.public.into(),
        rsa_private: key.rsa_private.into(),
        signs_from_ms: now.plus(delay_ms.unwrap_or(0)).0,
    };
    let keys = if delay_ms.is_some() { schedule::with_next(&old, next, now)? } else { vec![next] };
    Ok(store(keys, old.is_empty()))
}

/// Adds a key if the newest one is under an earlier root key, which a removed node has.
///
/// # Errors
/// Fails if the keys cannot be read, or too many would be published.
pub fn after_removal(
    view: &View,
    root: &RootKeys,
    now: Millis,
    entropy: &dyn Entropy,
) -> Result<Option<Kind>, KeysError> {
    let is_exposed = stored_keys(view)?.0.last().is_some_and(|key| root_of(key) != Some(root.id()));
    let delay_ms = u64::from(ROLE_TOKEN_KEY_DELAY_DEFAULT_SECONDS) * 1_000;
    is_exposed.then(|| add_key(view, (Some(delay_ms), None), root, now, entropy)).transpose()
}

/// Withdraws the keys that have a successor under a later root key. That one then signs at once.
///
/// # Errors
/// Fails if the keys cannot be read.
pub fn retire(view: &View, now: Millis) -> Result<Option<Kind>, KeysError> {
    let mut keys = stored_keys(view)?.0;
    let (count, newest) = (keys.len(), keys.last().and_then(root_of));
    keys.retain(|key| root_of(key) == newest);
    if let Some(first) = keys.first_mut() {
        first.signs_from_ms = first.signs_from_ms.min(now.0);
    }
    Ok((keys.len() < count).then(|| store(keys, false)))
}

fn root_of(key: &StoredTokenKey) -> Option<String> {
    RootKeys::wrapping_id(&key.wrapped)
}

fn store(keys: Vec<StoredTokenKey>, create: bool) -> Kind {
    let (kind, name, spec) = (KIND.to_owned(), NAME.to_owned(), codec::encode(&TokenKeys { keys }));
    Kind::PutResource(PutResource { kind, name, spec, create, limit: 1, ..PutResource::default() })
}
