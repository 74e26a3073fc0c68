//! The encryption interface that storage needs: location-bound encryption, decryption, and MACs of names.

use bascule_keyring::at_rest::{AtRestCipher, RowLocation};
use bascule_keyring::error::DecryptError;
use bascule_keyring::mac::IndexKey;

/// An encryption or decryption error. It never includes the data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CipherError {
    /// The ciphertext was modified or belongs to another location.
    #[error("decryption failed: the data is corrupt, misplaced or encrypted with another key")]
    Broken,
    /// A newer build encrypted the data.
    #[error("encrypted in format `{format}`, which is newer than this build supports")]
    Newer {
        /// The format number.
        format: u8,
    },
    /// No random bytes were available for encryption.
    #[error("cannot encrypt: the system provided no random bytes")]
    NoEntropy,
}

/// Encryption with the cluster's at-rest key. Implementations also bind each ciphertext to the cluster id.
pub trait StorageCipher: Send + Sync {
    /// Encrypts `plain` so that it can be decrypted only with the same `context`.
    ///
    /// # Errors
    /// Fails if no random bytes are available.
    fn encrypt(&self, context: &[u8], plain: &[u8]) -> Result<Vec<u8>, CipherError>;

    /// Decrypts the output of [`StorageCipher::encrypt`] for the same `context`.
    ///
    /// # Errors
    /// Fails if authentication fails or the format is unknown.
    fn decrypt(&self, context: &[u8], encrypted: &[u8]) -> Result<Vec<u8>, CipherError>;

    /// Computes the MAC of `name` with the index key. `label` gives the same name a different MAC in each table.
    fn name(&self, label: &str, name: &str) -> [u8; 16];
}

/// Implements [`StorageCipher`] with the keyring's at-rest and index keys.
#[derive(Debug)]
pub struct KeyringCipher {
    at_rest: AtRestCipher,
    index: IndexKey,
}

impl KeyringCipher {
    /// Creates the cipher from a cluster's at-rest and index keys.
    #[must_use]
    pub const fn new(at_rest: AtRestCipher, index: IndexKey) -> Self {
        Self { at_rest, index }
    }
}

impl StorageCipher for KeyringCipher {
    fn encrypt(&self, context: &[u8], plain: &[u8]) -> Result<Vec<u8>, CipherError> {
        // At-rest encryption accepts any location and length, so it can fail only for lack of randomness.
        self.at_rest.encrypt(&RowLocation::Encoded(context), plain).map_err(|_| CipherError::NoEntropy)
    }

    fn decrypt(&self, context: &[u8], encrypted: &[u8]) -> Result<Vec<u8>, CipherError> {
        match self.at_rest.decrypt(&RowLocation::Encoded(context), encrypted) {
            Ok(mut plain) => Ok(std::mem::take(&mut *plain)),
            Err(DecryptError::UnknownVersion { version }) => Err(CipherError::Newer { format: version }),
            Err(DecryptError::Unauthentic | DecryptError::KeyUnavailable { .. }) => Err(CipherError::Broken),
        }
    }

    fn name(&self, label: &str, name: &str) -> [u8; 16] {
        self.index.name(label, name.as_bytes())
    }
}

/// A fake cipher for tests. It obscures bytes and detects a wrong location, but is not secure.
#[cfg(test)]
pub mod toy {
    use super::{CipherError, StorageCipher};

    /// A test replacement for the keyring that uses a keyed checksum and offers no secrecy.
    pub struct FakeCipher;

    impl StorageCipher for FakeCipher {
        fn encrypt(&self, context: &[u8], plain: &[u8]) -> Result<Vec<u8>, CipherError> {
            let mut encrypted: Vec<u8> = plain.iter().map(|byte| byte ^ 0xa5).collect();
            let sum = crc32c::crc32c_append(crc32c::crc32c(context), plain);
            encrypted.extend_from_slice(&sum.to_be_bytes());
            Ok(encrypted)
        }

        fn decrypt(&self, context: &[u8], encrypted: &[u8]) -> Result<Vec<u8>, CipherError> {
            let (body, sum) = encrypted.split_last_chunk::<4>().ok_or(CipherError::Broken)?;
            let plain: Vec<u8> = body.iter().map(|byte| byte ^ 0xa5).collect();
            let right = crc32c::crc32c_append(crc32c::crc32c(context), &plain).to_be_bytes() == *sum;
            if right { Ok(plain) } else { Err(CipherError::Broken) }
        }

        fn name(&self, label: &str, name: &str) -> [u8; 16] {
            bascule_model::id::hash(label, &[name.as_bytes()])
        }
    }
}
