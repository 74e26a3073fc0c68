//! Finds what still needs an earlier root key, and moves data keys to the active one.

use bytes::Bytes;

use bascule_keyring::provider::{KeyProvider, WrappedKey};
use bascule_keyring::root_keys::RootKeys;
use bascule_keyring::secret::KeyId;
use bascule_statemachine::codec;
use bascule_statemachine::codec::control::DataKey;
use bascule_statemachine::codec::control::keys::RewrapDataKeys;
use bascule_statemachine::codec::control::token_keys::{KIND, NAME, TokenKeys};
use bascule_view::{View, WrappedDataKey};

use crate::error::PayloadCryptoError;
use crate::payload_crypto::key_context;

/// The most data keys in one command.
const BATCH_LIMIT_KEYS: usize = 1_000;

/// Returns the data keys that an earlier root key wraps.
pub fn due<'a>(view: &'a View, root: &RootKeys) -> impl Iterator<Item = (KeyId, &'a WrappedDataKey)> + use<'a> {
    let active = root.id();
    view.keys.data_keys().filter(move |(_, stored)| stored.wrapped_by.is_none() && is_old(&stored.wrapped, &active))
}

/// Whether an earlier root key wraps a key that signs role tokens. Such a key is replaced and not rewrapped: it protects
/// no data, and its root key tells whether a removed node knows it.
#[must_use]
pub fn has_old_token_key(view: &View, root: &RootKeys) -> bool {
    let row = view.cluster.as_ref().and_then(|cluster| view.resource(KIND, cluster.scope.account(), NAME));
    let active = root.id();
    row.is_some_and(|row| match codec::decode::<TokenKeys>(&row.spec) {
        Ok(stored) => stored.keys.iter().any(|key| is_old(&key.wrapped, &active)),
        Err(_) => true,
    })
}

/// Returns the id of the active root key, if that alone opens a backup which begins now.
#[must_use]
pub fn sole_key(view: &View, root: &RootKeys) -> Option<String> {
    let is_settled = view.cluster.as_ref()?.rotation.is_root_key_settled();
    // The newest key wraps the backup's own key.
    let id = Some(root.id()).filter(|id| is_settled && *id == root.newest().id())?;
    (!has_old_token_key(view, root) && due(view, root).next().is_none()).then_some(id)
}

/// Names what would be lost with the earlier root keys, and what to do about it.
#[must_use]
pub fn obstacle(view: &View, root: &RootKeys) -> Option<String> {
    let count = due(view, root).count();
    let data = (count > 0).then(|| format!("{count} of its data keys: run `bascule cluster rotation rewrap`"));
    let token = has_old_token_key(view, root).then(|| {
        "a key that signs role tokens: run `bascule role-token rotate-key`, and once the new key signs, \
         `bascule cluster rotation retire --yes`"
            .to_owned()
    });
    let all: Vec<String> = data.into_iter().chain(token).collect();
    (!all.is_empty()).then(|| format!("still needs earlier root keys for {}.", all.join("; and for ")))
}

/// Builds the command for the next data keys. It is empty if none is left.
///
/// # Errors
/// Fails if no data key could be rewrapped. One that fails does not hold up the others.
pub fn next_batch(view: &View, root: &RootKeys) -> Result<RewrapDataKeys, PayloadCryptoError> {
    let (cluster, mut failure) = (view.cluster.as_ref().ok_or(PayloadCryptoError::NoKey)?, None);
    let rewrap = |id: KeyId, stored: &WrappedDataKey| -> Result<DataKey, PayloadCryptoError> {
        let old = WrappedKey::new(stored.wrapped.to_vec()).ok_or(PayloadCryptoError::NoKey)?;
        let context = key_context(cluster.id, id);
        let new = root.unwrap(&context, &old).and_then(|secret| root.wrap(&context, &secret));
        let new = new.map_err(|error| PayloadCryptoError::Key { key: id, why: error.to_string() })?;
        Ok(DataKey { key_id: Bytes::copy_from_slice(id.as_bytes()), wrapped: Bytes::copy_from_slice(new.as_bytes()) })
    };
    let mut data_keys = Vec::new();
    for (id, stored) in due(view, root) {
        match rewrap(id, stored) {
            Ok(new) => data_keys.push(new),
            Err(error) => failure = Some(error),
        }
        if data_keys.len() == BATCH_LIMIT_KEYS {
            break;
        }
    }
    match failure {
        Some(error) if data_keys.is_empty() => Err(error),
        _ => Ok(RewrapDataKeys { data_keys, step_at: cluster.rotation.step_at, ..RewrapDataKeys::default() }),
    }
}

fn is_old(wrapped: &[u8], active: &str) -> bool {
    RootKeys::wrapping_id(wrapped).is_some_and(|id| id != active)
}
