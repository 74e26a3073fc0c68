//! What an index says about one part, and the encryption of parts.
//!
//! The record starts with four bytes `0xff` and the kind 2. It continues with the SHA-256 of the part's plain text in
//! hexadecimal (64), its key (32), its stored size and when it was last read back (8 each, big-endian), and its name.

use bytes::Bytes;

use bascule_keyring::backup::BackupCipher;
use bascule_keyring::secret::Secret;
use bascule_keyring::signature::sha256_hex;
use bascule_model::time::Millis;

use crate::{Cause, Error};

const MARK: [u8; 5] = [0xff, 0xff, 0xff, 0xff, 2];
const DIGEST_CHARS: usize = 64;

/// A record of a backup that is stored apart from the index. It has no `Debug`, since it holds a key.
#[derive(Clone)]
pub struct Part {
    pub(crate) digest: String,
    /// Used for no other part.
    key: [u8; Secret::LEN_BYTES],
    /// Its size at the location.
    pub stored_bytes: u64,
    pub(crate) checked: Millis,
    /// Its name at the location.
    pub name: String,
}

impl Part {
    /// Encrypts `plain`, whose hash is `digest`, under a new `key`. Also returns the bytes to store.
    pub(crate) fn encrypt(
        (name, digest): (String, String),
        key: &Secret,
        plain: Vec<u8>,
        now: Millis,
    ) -> Result<(Self, Bytes), Error> {
        let part = Self { digest, key: *key.expose(), stored_bytes: 0, checked: now, name };
        let stored = part.cipher()?.encrypt(plain).map_err(|error| Error::new(error.to_string()))?;
        Ok((Self { stored_bytes: stored.len() as u64, ..part }, stored.into()))
    }

    /// Returns the record in the stored bytes.
    ///
    /// # Errors
    /// Fails unless they are exactly those that were written.
    pub fn decrypt(&self, stored: &[u8]) -> Result<Bytes, Error> {
        let plain = self.cipher()?.decrypt(stored).ok().filter(|plain| sha256_hex(plain) == self.digest);
        plain
            .map(Bytes::from_owner)
            .ok_or_else(|| Error { text: format!("the part `{}` is damaged", self.name), cause: Cause::Lost })
    }

    /// Returns the bytes that were first stored, given the same plain text. Any other would reuse the nonce.
    pub(crate) fn encrypt_again(&self, plain: Vec<u8>) -> Result<Bytes, Error> {
        if sha256_hex(&plain) != self.digest {
            return Err(Error::new(format!("the part `{}` has other content", self.name)));
        }
        Ok(self.cipher()?.encrypt(plain).map_err(|error| Error::new(error.to_string()))?.into())
    }

    fn cipher(&self) -> Result<BackupCipher, Error> {
        BackupCipher::new(Secret::new(self.key), self.name.as_bytes()).map_err(|error| Error::new(error.to_string()))
    }

    /// Returns the plain text of the index's record.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let numbers = [self.stored_bytes, self.checked.0].map(u64::to_be_bytes);
        [&MARK[..], self.digest.as_bytes(), &self.key, numbers.as_flattened(), self.name.as_bytes()].concat()
    }

    /// Returns `None` for a record of any other kind, and for a name that would lead out of the location.
    #[must_use]
    pub fn decode(record: &[u8]) -> Option<Self> {
        let (digest, rest) = record.strip_prefix(&MARK)?.split_at_checked(DIGEST_CHARS)?;
        let (key, rest) = rest.split_first_chunk()?;
        let (stored_bytes, rest) = rest.split_first_chunk()?;
        let (checked, name) = rest.split_first_chunk()?;
        let is_plain =
            name.starts_with(b"parts/") && name.iter().all(|it| it.is_ascii_alphanumeric() || b"/-".contains(it));
        let [digest, name] = [digest, name].map(|text| String::from_utf8_lossy(text).into_owned());
        let (stored_bytes, checked) = (u64::from_be_bytes(*stored_bytes), Millis(u64::from_be_bytes(*checked)));
        is_plain.then_some(Self { digest, key: *key, stored_bytes, checked, name })
    }
}
