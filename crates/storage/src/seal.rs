//! The encryption interface that storage needs: location-bound encryption, decryption, and MACs of names.

use bascule_keyring::atrest::{AtRest, Place};
use bascule_keyring::error::OpenError;
use bascule_keyring::mac::IndexKey;

/// An encryption or decryption error. It never includes the data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SealError {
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
pub trait Seal: Send + Sync {
    /// Encrypts `plain` so that it can be decrypted only with the same `place`.
    ///
    /// # Errors
    /// Fails if no random bytes are available.
    fn seal(&self, place: &[u8], plain: &[u8]) -> Result<Vec<u8>, SealError>;

    /// Decrypts the output of [`Seal::seal`] for the same `place`.
    ///
    /// # Errors
    /// Fails if authentication fails or the format is unknown.
    fn open(&self, place: &[u8], sealed: &[u8]) -> Result<Vec<u8>, SealError>;

    /// The MAC of `name` under the index key; `label` keeps equal names of different tables apart.
    fn name(&self, label: &str, name: &str) -> [u8; 16];
}

/// Implements [`Seal`] with the keyring's at-rest and index keys.
#[derive(Debug)]
pub struct Keys {
    at_rest: AtRest,
    index: IndexKey,
}

impl Keys {
    /// The two keys of one cluster.
    #[must_use]
    pub const fn new(at_rest: AtRest, index: IndexKey) -> Self {
        Self { at_rest, index }
    }
}

impl Seal for Keys {
    fn seal(&self, place: &[u8], plain: &[u8]) -> Result<Vec<u8>, SealError> {
        // At-rest encryption accepts any location and length, so it can fail only for lack of randomness.
        self.at_rest.seal(&Place::Encoded(place), plain).map_err(|_| SealError::NoEntropy)
    }

    fn open(&self, place: &[u8], sealed: &[u8]) -> Result<Vec<u8>, SealError> {
        match self.at_rest.open(&Place::Encoded(place), sealed) {
            Ok(plain) => Ok(plain.to_vec()),
            Err(OpenError::UnknownVersion { version }) => Err(SealError::Newer { format: version }),
            Err(OpenError::Unauthentic | OpenError::KeyUnavailable { .. }) => Err(SealError::Broken),
        }
    }

    fn name(&self, label: &str, name: &str) -> [u8; 16] {
        self.index.name(label, name.as_bytes())
    }
}

/// A fake cipher for tests. It obscures bytes and detects a wrong location, but is not secure.
#[cfg(test)]
pub mod toy {
    use super::{Seal, SealError};

    /// A test replacement for the keyring that uses a keyed checksum and offers no secrecy.
    pub struct Toy;

    impl Seal for Toy {
        fn seal(&self, place: &[u8], plain: &[u8]) -> Result<Vec<u8>, SealError> {
            let mut sealed: Vec<u8> = plain.iter().map(|byte| byte ^ 0xa5).collect();
            let sum = crc32c::crc32c_append(crc32c::crc32c(place), plain);
            sealed.extend_from_slice(&sum.to_be_bytes());
            Ok(sealed)
        }

        fn open(&self, place: &[u8], sealed: &[u8]) -> Result<Vec<u8>, SealError> {
            let (body, sum) = sealed.split_last_chunk::<4>().ok_or(SealError::Broken)?;
            let plain: Vec<u8> = body.iter().map(|byte| byte ^ 0xa5).collect();
            let right = crc32c::crc32c_append(crc32c::crc32c(place), &plain).to_be_bytes() == *sum;
            if right { Ok(plain) } else { Err(SealError::Broken) }
        }

        fn name(&self, label: &str, name: &str) -> [u8; 16] {
            bascule_model::id::hash(label, &[name.as_bytes()])
        }
    }
}
