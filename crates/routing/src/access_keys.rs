//! Generates, encrypts and looks up access keys. This build does not verify signatures with them yet.
//!
//! Secrets are encrypted with the data key of the account's default bus. Every account has that bus and cannot delete
//! it, so the secrets share that key's rotation or loss.

use std::fmt;
use std::sync::Arc;

use bascule_model::connection::Secret;
use bascule_model::name::{AccessKeyId, AccountId, BusName};
use bytes::Bytes;

use crate::error::SealError;
use crate::realm::{AccessKey, User};
use crate::vault::{Place, Vault};
use crate::view::View;

/// The alphabet of key ids: Base32 (RFC 4648, section 6).
const LETTERS_OF_IDS: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
/// The alphabet of secrets: Base64 (RFC 4648, section 4).
const LETTERS_OF_SECRETS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
/// Random bytes in a key id, encoded as 16 characters.
const ID_BYTES: usize = 10;
/// Random bytes in a secret, encoded as 40 characters.
const SECRET_BYTES: usize = 30;

/// A generated key that is not stored yet.
#[derive(Debug)]
pub struct Drawn {
    /// Its id: `AKIA` and 16 letters.
    pub id: AccessKeyId,
    /// The secret: 40 Base64 characters, shown only to the key's creator.
    pub secret: Secret,
    /// The encrypted secret, bound to the account, user and key id.
    pub sealed: Bytes,
}

/// A key with its decrypted secret, for verifying signatures.
#[derive(Clone)]
pub struct Opened {
    /// Its account.
    pub account: AccountId,
    /// Its user.
    pub user: Arc<User>,
    /// Its secret.
    pub secret: Secret,
    /// Whether the key is active. An inactive key must not authenticate a request.
    pub active: bool,
}

impl fmt::Debug for Opened {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "DecryptedAccessKey {{ user: {:?}, active: {} }}", self.user.arn, self.active)
    }
}

/// Generates a key for a user and encrypts its secret.
///
/// # Errors
/// Fails if randomness or encryption is unavailable. Nothing may be stored then.
pub async fn draw(vault: &Arc<Vault>, view: &View, user: &User) -> Result<Drawn, SealError> {
    let (mut id, mut secret) = ([0; ID_BYTES], [0; SECRET_BYTES]);
    vault.chance(&mut id)?;
    vault.chance(&mut secret)?;
    let text = format!("{}{}", AccessKeyId::PREFIX, spelt(&id, LETTERS_OF_IDS));
    let id = AccessKeyId::parse(&text).map_err(|error| SealError::Seal(error.to_string()))?;
    let secret = Secret::new(spelt(&secret, LETTERS_OF_SECRETS));
    let key = view.bus(user.account, BusName::DEFAULT).ok_or(SealError::NoKey)?.key;
    let place = Place::of_access_key(user.account, user.uid, id.as_str());
    let sealed = vault.seal_bytes(view, key, place, secret.reveal().as_bytes()).await?;
    Ok(Drawn { id, secret, sealed })
}

/// Returns the key with this id and its secret, if it exists. It does not check whether the account is closed; `rights`
/// does that.
///
/// # Errors
/// Fails if the secret cannot be decrypted. The caller must then be rejected.
pub async fn open(vault: &Arc<Vault>, view: &View, id: &str) -> Result<Option<Opened>, SealError> {
    let Some((user, key)) = view.realm.access_key(id) else { return Ok(None) };
    let secret = secret(vault, view, user, key).await?;
    Ok(Some(Opened { account: user.account, user: Arc::clone(user), secret, active: key.active }))
}

/// Decrypts the secret of one of the user's keys.
///
/// # Errors
/// Fails if the secret cannot be decrypted.
pub async fn secret(vault: &Arc<Vault>, view: &View, user: &User, key: &AccessKey) -> Result<Secret, SealError> {
    let place = Place::of_access_key(user.account, user.uid, &key.id);
    let opened = vault.open_bytes(view, place, &key.encrypted_secret).await?;
    let text = String::from_utf8(opened.to_vec())
        .map_err(|_| SealError::Seal("the decrypted secret is not valid UTF-8".to_owned()))?;
    Ok(Secret::new(text))
}

/// Encodes bytes as Base32 or Base64. The input length must not require padding.
fn spelt<const LETTERS: usize>(bytes: &[u8], alphabet: &[u8; LETTERS]) -> String {
    let bits = LETTERS.ilog2();
    let (mut held, mut count) = (0_usize, 0);
    let mut text = String::with_capacity(bytes.len() * 2);
    for byte in bytes {
        held = (held << 8 | usize::from(*byte)) & 0xffff;
        count += 8;
        while count >= bits {
            count -= bits;
            text.push(char::from(alphabet[held >> count & (LETTERS - 1)]));
        }
    }
    text
}

#[cfg(test)]
mod tests;
