//! Encrypts the records of a backup file.
//!
//! Each file has a random key. A record's nonce is its position in the file, and the subkey depends on the file's
//! header, so a record decrypts only in its own place.

use bascule_model::id::ClusterId;
use bascule_model::uid::Uid;
use zeroize::Zeroizing;

use crate::cipher::{self, Subkey};
use crate::error::{DecryptError, Error};
use crate::provider::{KeyContext, KeyPurpose};
use crate::secret::{KeyId, Secret};

const LABEL: &str = "bascule backup";

/// Returns the context with which the root key wraps the key of the backup `id`.
#[must_use]
pub const fn key_context(cluster: ClusterId, id: KeyId) -> KeyContext {
    KeyContext { cluster, owner: Uid(0), key: id, purpose: KeyPurpose::Backup }
}

/// Parses a backup's id from hexadecimal.
#[must_use]
pub fn parse_id(text: &str) -> Option<KeyId> {
    KeyId::from_slice(&hex::decode(text).ok()?)
}

/// Encrypts or decrypts the records of one file, in order.
#[derive(Debug)]
pub struct BackupCipher {
    key: Subkey,
    records: u64,
}

impl BackupCipher {
    /// Starts at the first record. Consumes the key, because a second file under it would reuse nonces.
    ///
    /// # Errors
    /// Fails if the crypto library does.
    pub fn new(key: Secret, header: &[u8]) -> Result<Self, Error> {
        Ok(Self { key: Subkey::derive(&key, &cipher::digest(LABEL, &[header]), LABEL, &[])?, records: 0 })
    }

    /// Encrypts the next record.
    ///
    /// # Errors
    /// Fails if the crypto library does.
    pub fn encrypt(&mut self, mut record: Vec<u8>) -> Result<Vec<u8>, Error> {
        self.records += 1;
        let tag = self.key.encrypt(self.records, &[], &mut record)?;
        record.extend(tag);
        Ok(record)
    }

    /// Decrypts the next record.
    ///
    /// # Errors
    /// Fails if the record was changed, moved, or taken from another file.
    pub fn decrypt(&mut self, record: &[u8]) -> Result<Zeroizing<Vec<u8>>, DecryptError> {
        self.records += 1;
        self.key.decrypt(self.records, &[], record)
    }
}
