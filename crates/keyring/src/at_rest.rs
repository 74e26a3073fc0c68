//! Encrypts rows and log records with the cluster's at-rest key and binds them to their location.
//!
//! Layout of format 1, in bytes: format (1), salt (16), counter (4, big-endian), ciphertext, tag (16).
//!
//! A ciphertext does not name its key. Each salt is used with one key only, so the keys are tried once per salt.

use std::sync::Arc;

use bascule_model::ambient::{Entropy, NoEntropy};
use bascule_model::id::ClusterId;
use bascule_model::uid::GroupId;
use parking_lot::RwLock;
use zeroize::Zeroizing;

use crate::cipher::{Subkey, TAG_BYTES};
#[cfg(feature = "planted-faults")]
use crate::encryptor::Sealing;
use crate::error::{DecryptError, Error};
use crate::limits::AT_REST_LIMIT_SUBKEYS;
use crate::nonce::Nonces;
use crate::secret::{KeySet, Secret};
use crate::subkeys::Subkeys;

const FORMAT: u8 = 1;
#[cfg(feature = "planted-faults")]
const PLAIN_FORMAT: u8 = 0xf0;
const SALT_BYTES: usize = 16;
const COUNTER_BYTES: usize = 4;
/// Enough for the associated data of most rows, so that it is allocated once.
const USUAL_ASSOCIATED_BYTES: usize = 128;
const HEAD_BYTES: usize = 1 + SALT_BYTES + COUNTER_BYTES;
const LABEL: &str = "bascule at rest";

/// The number of bytes that encryption adds to a row.
pub const OVERHEAD_BYTES: usize = HEAD_BYTES + TAG_BYTES;

/// The location that a ciphertext is bound to. Decryption fails for any other location.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowLocation<'a> {
    /// A row or record of a group.
    Row {
        /// The group.
        group: GroupId,
        /// The table number.
        table: u8,
        /// The logical key's canonical bytes.
        key: &'a [u8],
    },
    /// A location encoded by the caller, including group and table.
    Encoded(&'a [u8]),
}

/// Encrypts and decrypts with the at-rest keys. Clones share their keys.
#[derive(Debug, Clone)]
pub struct AtRestCipher {
    cluster: ClusterId,
    secrets: Arc<RwLock<KeySet<Secret>>>,
    nonces: Arc<Nonces<SALT_BYTES>>,
    subkeys: Arc<Subkeys<SALT_BYTES>>,
    #[cfg(feature = "planted-faults")]
    sealing: Sealing,
}

impl AtRestCipher {
    /// Creates the cipher with a new random salt for this process.
    ///
    /// # Errors
    /// Fails if no random bytes are available.
    pub fn start(cluster: ClusterId, secret: Secret, entropy: Arc<dyn Entropy>) -> Result<Self, NoEntropy> {
        Ok(Self {
            cluster,
            secrets: Arc::new(RwLock::new(KeySet::of(secret))),
            nonces: Arc::new(Nonces::start(entropy)?),
            subkeys: Arc::new(Subkeys::new(AT_REST_LIMIT_SUBKEYS)),
            #[cfg(feature = "planted-faults")]
            sealing: Sealing::On,
        })
    }

    /// Like [`AtRestCipher::start`], but can disable encryption for fault injection.
    ///
    /// # Errors
    /// Fails if no random bytes are available.
    #[cfg(feature = "planted-faults")]
    pub fn start_with(
        cluster: ClusterId,
        secret: Secret,
        entropy: Arc<dyn Entropy>,
        sealing: Sealing,
    ) -> Result<Self, NoEntropy> {
        Ok(Self { sealing, ..Self::start(cluster, secret, entropy)? })
    }

    /// Replaces the keys and begins a new salt.
    pub(crate) fn set_keys(&self, keys: KeySet<&Secret>) -> Result<(), NoEntropy> {
        let mut secrets = self.secrets.write();
        self.nonces.restart()?;
        *secrets = keys.map(|secret| Secret::new(*secret.expose()));
        Ok(())
    }

    /// Encrypts `plain` so that it can be decrypted only with the same `location`.
    ///
    /// # Errors
    /// Fails if a new salt is needed and no random bytes are available.
    pub fn encrypt(&self, location: &RowLocation<'_>, plain: &[u8]) -> Result<Vec<u8>, Error> {
        #[cfg(feature = "planted-faults")]
        if self.sealing == Sealing::Off {
            return Ok([&[PLAIN_FORMAT], plain].concat());
        }
        // Lock before taking the salt, so that no salt is used with two keys.
        let secrets = self.secrets.read();
        let (salt, counter) = self.nonces.take()?;
        let short = u32::try_from(counter).map_err(|_| Error::CipherRefused)?;
        let subkey = match self.subkeys.get(&salt) {
            Some(subkey) => subkey,
            None => {
                let subkey = Arc::new(self.subkey(&secrets.active, &salt)?);
                self.subkeys.remember(salt, &subkey);
                subkey
            }
        };
        let mut encrypted = Vec::with_capacity(plain.len() + OVERHEAD_BYTES);
        encrypted.push(FORMAT);
        encrypted.extend_from_slice(&salt);
        encrypted.extend_from_slice(&short.to_be_bytes());
        encrypted.extend_from_slice(plain);
        let tag = subkey.encrypt(counter, &self.associated(location), &mut encrypted[HEAD_BYTES..])?;
        encrypted.extend_from_slice(&tag);
        Ok(encrypted)
    }

    /// Decrypts data that any node of the cluster encrypted for the same `location`.
    ///
    /// # Errors
    /// Fails with [`DecryptError::Unauthentic`] or [`DecryptError::UnknownVersion`].
    pub fn decrypt(&self, location: &RowLocation<'_>, encrypted: &[u8]) -> Result<Zeroizing<Vec<u8>>, DecryptError> {
        let (&format, rest) = encrypted.split_first().ok_or(DecryptError::Unauthentic)?;
        #[cfg(feature = "planted-faults")]
        if format == PLAIN_FORMAT {
            return Ok(Zeroizing::new(rest.to_vec()));
        }
        if format != FORMAT {
            return Err(DecryptError::UnknownVersion { version: format });
        }
        let (salt, rest) = rest.split_first_chunk::<SALT_BYTES>().ok_or(DecryptError::Unauthentic)?;
        let (counter, body) = rest.split_first_chunk::<COUNTER_BYTES>().ok_or(DecryptError::Unauthentic)?;
        let counter = u64::from(u32::from_be_bytes(*counter));
        let associated = self.associated(location);
        if let Some(subkey) = self.subkeys.get(salt) {
            return subkey.decrypt(counter, &associated, body);
        }
        for secret in self.secrets.read().iter() {
            let subkey = Arc::new(self.subkey(secret, salt).map_err(|_| DecryptError::Unauthentic)?);
            if let Ok(plain) = subkey.decrypt(counter, &associated, body) {
                self.subkeys.remember(*salt, &subkey);
                return Ok(plain);
            }
        }
        Err(DecryptError::Unauthentic)
    }

    fn subkey(&self, secret: &Secret, salt: &[u8; SALT_BYTES]) -> Result<Subkey, Error> {
        Subkey::derive(secret, salt, LABEL, &self.cluster.0)
    }

    /// Builds the associated data: label, format, cluster id, location kind and location. Only the last field has a
    /// variable length.
    fn associated(&self, location: &RowLocation<'_>) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(USUAL_ASSOCIATED_BYTES);
        bytes.extend_from_slice(LABEL.as_bytes());
        bytes.push(FORMAT);
        bytes.extend_from_slice(&self.cluster.0);
        match location {
            RowLocation::Row { group, table, key } => {
                bytes.push(1);
                bytes.extend_from_slice(&group.0.to_be_bytes());
                bytes.push(*table);
                bytes.extend_from_slice(key);
            }
            RowLocation::Encoded(location) => {
                bytes.push(2);
                bytes.extend_from_slice(location);
            }
        }
        bytes
    }
}

#[cfg(test)]
mod tests;
