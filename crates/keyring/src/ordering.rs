//! The secret behind the MACs of ordering keys and client tokens, which must outlast a restore.
//!
//! A cluster derives it from its index secret. A backup holds the result, and not the index secret, with which its
//! reader could forge sessions. A restored cluster stores the original's secret, and uses the one that it derives
//! itself only as the one-time pad for that.

use std::sync::OnceLock;

use crate::cipher;
use crate::mac::IndexKey;
use crate::secret::Secret;

/// Gives a cluster's ordering secret, and the key made from it.
#[derive(Debug)]
pub struct OrderingSecrets {
    derived: Secret,
    key: OnceLock<IndexKey>,
}

impl OrderingSecrets {
    /// Starts from the cluster's index secret.
    #[must_use]
    pub fn new(index: &Secret) -> Self {
        Self {
            derived: Secret::new(cipher::hmac_sha256(index.expose(), &[b"bascule ordering secret"])),
            key: OnceLock::new(),
        }
    }

    /// Returns what a restore stores for the original's secret.
    #[must_use]
    pub fn encrypt(&self, original: &[u8]) -> [u8; Secret::LEN_BYTES] {
        let mut bytes = *self.derived.expose();
        bytes.iter_mut().zip(original).for_each(|(byte, other)| *byte ^= other);
        bytes
    }

    /// Returns the secret in use, given what a restore has stored.
    #[must_use]
    pub fn secret(&self, stored: Option<&[u8]>) -> Secret {
        Secret::new(self.encrypt(stored.unwrap_or_default()))
    }

    /// Returns the key of that secret, which never changes. Only the first call asks for what is `stored`.
    pub fn key<T: AsRef<[u8]>>(&self, stored: impl FnOnce() -> Option<T>) -> &IndexKey {
        self.key.get_or_init(|| IndexKey::new(&self.secret(stored().as_ref().map(T::as_ref))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restored_cluster_has_the_same_key_without_storing_its_secret() {
        let [original, restored] = [1, 2].map(|byte| OrderingSecrets::new(&Secret::new([byte; 32])));
        let secret = *original.secret(None).expose();
        let stored = restored.encrypt(&secret);
        assert!(secret != [1; 32] && stored != secret && *restored.secret(None).expose() != secret);
        assert_eq!(restored.key(|| Some(stored)).ordering(1, b"a"), original.key(|| None::<&[u8]>).ordering(1, b"a"));
    }
}
