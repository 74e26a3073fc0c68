//! Decides which data keys are due for rotation, and builds the commands that replace them.
//!
//! A rotation has no job record. The control leader derives from the view which keys are due, so a new leader continues
//! without a handover.

use std::sync::Arc;

use bytes::Bytes;

use bascule_keyring::frame;
use bascule_keyring::secret::KeyId;
use bascule_model::time::Millis;
use bascule_statemachine::codec::control::Kind;
use bascule_statemachine::codec::control::keys::{
    CLUSTER_OWNER, KeyOwner, KeyState, ReencryptSecret, Rotation, SetDataKey,
};
use bascule_view::iam_index::{AccessKey, User};
use bascule_view::{EncryptionKey, View};

use crate::credentials;
use crate::error::PayloadCryptoError;
use crate::keys::owners::Owner;
use crate::payload_crypto::{FrameBinding, PayloadCrypto};

/// The age at which a data key is replaced: 30 days.
const DATA_KEY_AGE_LIMIT_MS: u64 = 30 * 86_400_000;

/// Generates a data key for `owner`, wrapped by `key` or else by the root key. `identifier` is the user's name for `key`.
///
/// If `owner` holds a connection's secrets and there is a `key`, the new data key encrypts them.
///
/// # Errors
/// Fails if the wrapping key cannot be used.
pub async fn new_data_key(
    crypto: &Arc<PayloadCrypto>,
    view: &View,
    (key, identifier): (Option<&EncryptionKey>, &str),
    mut owner: KeyOwner,
) -> Result<Box<SetDataKey>, PayloadCryptoError> {
    let cluster = view.cluster.as_ref().ok_or(PayloadCryptoError::NoKey)?.id;
    let data_key = match key {
        Some(key) => crypto.customer_keys().generate_data_key(cluster, key).await?,
        None => crypto.generate_data_key(cluster).await?,
    };
    if let Some((key, (name, secret, is_encrypted))) = key.zip(connection_secrets(&mut owner)) {
        // A deauthorized connection has none.
        if !secret.is_empty() {
            let binding = FrameBinding::of_connection(key.account, name);
            *secret = crypto.encrypt_with_new_key(cluster, (key, &data_key), binding, secret).await?;
        }
        *is_encrypted = true;
    }
    Ok(Box::new(SetDataKey {
        data_key: Some(data_key),
        encryption_key: key.map_or(0, |key| key.uid.0),
        key_version: key.map_or(0, EncryptionKey::version),
        key_identifier: identifier.to_owned(),
        rotates_all: false,
        owner: Some(owner),
    }))
}

/// Returns the name of the connection in a command, its secrets, and whether they are encrypted.
fn connection_secrets(owner: &mut KeyOwner) -> Option<(&str, &mut Bytes, &mut bool)> {
    let (name, auth, stored) = match owner {
        KeyOwner::CreateConnection(create) => (create.name.as_str(), create.auth.as_mut(), None),
        KeyOwner::UpdateConnection(update) => (update.name.as_str(), update.auth.as_mut(), update.reencrypted.as_mut()),
        KeyOwner::Rotation(rotation) => ("", None, rotation.connection.as_mut()),
        _ => return None,
    };
    let given = auth.map(|auth| (name, &mut auth.secret, &mut auth.is_encrypted));
    given.or(stored.map(|it| (it.name.as_str(), &mut it.secret, &mut it.is_encrypted)))
}

/// Builds the command that replaces an owner's data key. Propose it for the owner's account.
///
/// # Errors
/// Fails if the wrapping key cannot be used.
pub async fn rotate(crypto: &Arc<PayloadCrypto>, view: &View, owner: Owner<'_>) -> Result<Kind, PayloadCryptoError> {
    let uid = owner.uid();
    let bus = if let Owner::Bus(bus) = owner { bus.name.to_string() } else { String::new() };
    let connection = match owner {
        Owner::Connection(connection) => Some(credentials::for_new_key(crypto, view, connection).await?),
        _ => None,
    };
    let rotation = KeyOwner::Rotation(Rotation { uid: uid.0, bus, epoch: view.iam.epoch(owner.account()), connection });
    let key = (view.keys.key_of(uid).map(Arc::as_ref), view.keys.identifier_of(uid));
    new_data_key(crypto, view, key, rotation).await.map(Kind::SetDataKey)
}

/// Generates a data key for the cluster itself.
///
/// # Errors
/// Fails if the root key cannot be used.
pub async fn new_cluster_key(crypto: &Arc<PayloadCrypto>, view: &View) -> Result<Box<SetDataKey>, PayloadCryptoError> {
    let owner = KeyOwner::Rotation(Rotation { uid: CLUSTER_OWNER, ..Rotation::default() });
    new_data_key(crypto, view, (None, ""), owner).await
}

/// Builds the command that replaces the cluster's own data key and makes all others due for rotation.
///
/// # Errors
/// Fails if the root key cannot be used.
pub async fn rotate_all(crypto: &Arc<PayloadCrypto>, view: &View) -> Result<Kind, PayloadCryptoError> {
    let mut command = new_cluster_key(crypto, view).await?;
    command.rotates_all = true;
    Ok(Kind::SetDataKey(command))
}

/// Counts the data keys and access key secrets that a requested rotation has not reached yet. Owners with a disabled
/// key are not counted; they are rotated once it is enabled.
#[must_use]
pub fn pending(view: &View) -> usize {
    due_owners(view, Millis(0)).len() + due_secrets(view).len()
}

/// Like [`pending`], but without the owners that have a customer-managed key, whose provider may never answer.
#[must_use]
pub fn pending_under_root(view: &View) -> usize {
    let owners = due_owners(view, Millis(0));
    owners.iter().filter(|owner| view.keys.own_key(owner.uid()).is_none()).count() + due_secrets(view).len()
}

/// Returns the owners whose data key is too old, or older than a requested rotation or their key's current version.
pub(crate) fn due_owners(view: &View, now: Millis) -> Vec<Owner<'_>> {
    let is_due = |id: KeyId| {
        let Some(data_key) = view.keys.data_key(id) else { return false };
        match view.keys.wrapping_key(id) {
            Some(key) if key.spec.state() != KeyState::Enabled => false,
            Some(key) if data_key.wrapped_by != Some((key.uid, key.version())) => true,
            _ => Some(data_key.created) <= view.keys.rotation_requested || is_too_old(view, id, now),
        }
    };
    let owners = view.iam.accounts().flat_map(|account| Owner::all(view, account.id));
    owners.filter(|owner| owner.data_key(view).is_some_and(is_due)).collect()
}

/// Whether the cluster's own data key is too old, or is missing although there are secrets for it to encrypt.
pub(crate) fn is_cluster_key_due(view: &View, now: Millis) -> bool {
    view.keys.cluster_key().map_or_else(|| view.iam.any_access_key().is_some(), |id| is_too_old(view, id, now))
}

fn is_too_old(view: &View, id: KeyId, now: Millis) -> bool {
    view.keys.data_key(id).is_some_and(|key| now.since(key.created) >= DATA_KEY_AGE_LIMIT_MS)
}

/// Returns the access keys whose secret is not encrypted with the cluster's current data key.
pub(crate) fn due_secrets(view: &View) -> Vec<(&User, &AccessKey)> {
    let Some(current) = view.keys.cluster_key() else { return Vec::new() };
    let users = view.iam.accounts().flat_map(|account| view.iam.users(account.id));
    let keys = users.flat_map(|user| user.access_keys.iter().map(move |key| (&**user, key)));
    keys.filter(|(_, key)| frame::key_ids(&key.encrypted_secret).is_ok_and(|ids| ids != [current])).collect()
}

/// Builds the command that moves an access key's secret to the cluster's current data key.
pub(crate) async fn reencrypt(
    crypto: &Arc<PayloadCrypto>,
    view: &View,
    user: &User,
    key: &AccessKey,
) -> Result<Kind, PayloadCryptoError> {
    let binding = FrameBinding::of_access_key(user.account, user.uid, &key.id);
    let secret = crypto.decrypt_bytes(view, binding, &key.encrypted_secret).await?;
    let current = view.keys.cluster_key().ok_or(PayloadCryptoError::NoKey)?;
    let encrypted = crypto.encrypt_bytes(view, current, binding, &secret).await?;
    Ok(Kind::ReencryptSecret(ReencryptSecret { user: user.name.clone(), uid: key.uid.0, encrypted }))
}
