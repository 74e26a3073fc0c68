//! The recovery key: an X25519 key pair of which nodes have only the public half.
//!
//! A ciphertext is the recovery key's id (16 bytes), an ephemeral public key (32), and the output of AES-256-GCM under
//! a key that HKDF derives from the shared secret and both public keys.
//!
//! The public half is a setting of the node. If the API could set it, a caller could get the root keys by creating a
//! backup.

use std::fmt;

use aws_lc_rs::agreement::{self, PrivateKey, UnparsedPublicKey, X25519};
use bascule_model::ambient::Entropy;
use zeroize::Zeroizing;

use crate::cipher::{self, Subkey};
use crate::error::Error;
use crate::key_store::SecretBytes;
use crate::secret::Secret;

const PRIVATE_HEAD: &str = "bascule-recovery-private-1 ";
const PUBLIC_HEAD: &str = "bascule-recovery-public-1-";
const LABEL: &str = "bascule recovery";
const ID_BYTES: usize = 16;
const CHECK_BYTES: usize = 4;

/// The public half. Its text has a checksum, because a mistyped key would make backups that nothing opens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecoveryPublicKey([u8; 32]);

/// The private half.
#[derive(Debug)]
pub struct RecoveryKey {
    secret: Secret,
    public: RecoveryPublicKey,
}

impl RecoveryPublicKey {
    /// Parses the text that `Display` writes.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let bytes = hex::decode(text.trim().strip_prefix(PUBLIC_HEAD)?).ok()?;
        let (key, check) = bytes.split_first_chunk()?;
        Some(Self(*key)).filter(|key| key.digest()[..CHECK_BYTES] == *check)
    }

    /// The key's id, as hex. It does not reveal the public key, with which one could forge a backup.
    #[must_use]
    pub fn id(&self) -> String {
        hex::encode(&self.digest()[..ID_BYTES])
    }

    /// Whether `encrypted` names this key.
    #[must_use]
    pub fn is_recipient_of(&self, encrypted: &[u8]) -> bool {
        encrypted.starts_with(&self.digest()[..ID_BYTES])
    }

    /// Encrypts `plain`, bound to `context`.
    ///
    /// # Errors
    /// Fails without random bytes, or if the library refuses the public key.
    pub fn encrypt(&self, context: &[u8], plain: &[u8], entropy: &dyn Entropy) -> Result<Vec<u8>, Error> {
        let ephemeral = RecoveryKey::generate(entropy)?;
        let subkey = Subkey::derive(&ephemeral.agree(&self.0)?, &ephemeral.public.0, LABEL, &self.0)?;
        let mut body = Zeroizing::new(plain.to_vec());
        let tag = subkey.encrypt(0, context, &mut body)?;
        Ok([&self.digest()[..ID_BYTES], &ephemeral.public.0, &body, &tag].concat())
    }

    fn digest(&self) -> [u8; 32] {
        cipher::digest("bascule recovery key id", &[&self.0])
    }
}

impl fmt::Display for RecoveryPublicKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{PUBLIC_HEAD}{}{}", hex::encode(self.0), hex::encode(&self.digest()[..CHECK_BYTES]))
    }
}

impl RecoveryKey {
    /// Generates a key.
    ///
    /// # Errors
    /// Fails without random bytes.
    pub fn generate(entropy: &dyn Entropy) -> Result<Self, Error> {
        Self::new(Secret::generate(entropy)?)
    }

    fn new(secret: Secret) -> Result<Self, Error> {
        let public = private(&secret)?.compute_public_key().ok().and_then(|key| key.as_ref().try_into().ok());
        Ok(Self { secret, public: RecoveryPublicKey(public.ok_or(Error::CipherRefused)?) })
    }

    /// Parses the output of [`Self::text`].
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (digits, id) = text.trim().strip_prefix(PRIVATE_HEAD)?.split_once(' ')?;
        let mut bytes = Zeroizing::new([0; Secret::LEN_BYTES]);
        hex::decode_to_slice(digits, &mut bytes[..]).ok()?;
        Self::new(Secret::new(*bytes)).ok().filter(|key| key.public.id() == id)
    }

    /// The content of its file: one line, whose last word is the id. Never log it.
    #[must_use]
    pub fn text(&self) -> Zeroizing<String> {
        let digits = Zeroizing::new(hex::encode(self.secret.expose()));
        Zeroizing::new([PRIVATE_HEAD, &digits, " ", &self.public.id(), "\n"].concat())
    }

    /// The public half.
    #[must_use]
    pub const fn public(&self) -> RecoveryPublicKey {
        self.public
    }

    /// Returns `None` unless `encrypted` is intact, and was made for this key and `context`.
    #[must_use]
    pub fn decrypt(&self, context: &[u8], encrypted: &[u8]) -> Option<SecretBytes> {
        let (ephemeral, body) = encrypted.strip_prefix(&self.public.digest()[..ID_BYTES])?.split_first_chunk()?;
        let subkey = Subkey::derive(&self.agree(ephemeral).ok()?, ephemeral, LABEL, &self.public.0).ok()?;
        subkey.decrypt(0, context, body).ok()
    }

    fn agree(&self, other: &[u8; 32]) -> Result<Secret, Error> {
        let copy = |shared: &[u8]| Secret::from_slice(shared).ok_or(Error::CipherRefused);
        agreement::agree(&private(&self.secret)?, UnparsedPublicKey::new(&X25519, other), Error::CipherRefused, copy)
    }
}

fn private(secret: &Secret) -> Result<PrivateKey, Error> {
    PrivateKey::from_private_key(&X25519, secret.expose()).map_err(|_| Error::CipherRefused)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::CounterEntropy;

    fn key(seed: u64) -> RecoveryKey {
        RecoveryKey::generate(&CounterEntropy::new(seed)).unwrap()
    }

    #[test]
    fn only_the_right_key_and_context_decrypt_an_intact_ciphertext() {
        let encrypted = key(1).public().encrypt(b"context", b"plain", &CounterEntropy::new(9)).unwrap();
        assert_eq!(*key(1).decrypt(b"context", &encrypted).unwrap(), b"plain");
        assert!(key(2).decrypt(b"context", &encrypted).is_none() && key(1).decrypt(b"other", &encrypted).is_none());
        for at in 0..encrypted.len() {
            let mut changed = encrypted.clone();
            changed[at] ^= 0x80;
            assert!(key(1).decrypt(b"context", &changed).is_none(), "byte {at}");
            assert!(key(1).decrypt(b"context", &encrypted[..at]).is_none(), "length {at}");
        }
    }

    #[test]
    fn a_public_key_of_low_order_is_refused() {
        assert!(RecoveryPublicKey([0; 32]).encrypt(b"", b"plain", &CounterEntropy::new(9)).is_err());
    }

    #[test]
    fn texts_parse_unless_they_are_mistyped() {
        let (public, private) = (key(1).public().to_string(), key(1).text());
        assert_eq!(RecoveryPublicKey::parse(&public), Some(key(1).public()));
        assert_eq!(RecoveryKey::parse(&private).unwrap().public(), key(1).public());
        assert!(RecoveryPublicKey::parse(&private).is_none() && RecoveryKey::parse(&public).is_none());
        let mistyped = |text: &str, at: usize| {
            [&text[..at], if text.as_bytes()[at] == b'0' { "1" } else { "0" }, &text[at + 1..]].concat()
        };
        assert!((0..public.len()).all(|at| RecoveryPublicKey::parse(&mistyped(&public, at)).is_none()));
        assert!(RecoveryKey::parse(&mistyped(&private, 40)).is_none());
    }
}
