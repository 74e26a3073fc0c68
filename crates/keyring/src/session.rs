//! Encrypts a role session's claims into a token. Only this cluster can read the token, and only the original
//! certificate identity can use it.
//!
//! Layout of format 1, in bytes: format (1), salt (32), commitment (32), ciphertext, tag (16). Each token has its own
//! key, so a zero nonce is safe.

use std::fmt;
use std::sync::{Arc, OnceLock};

use bascule_model::ambient::Entropy;
use bascule_model::id::ClusterId;
use bascule_model::time::Millis;
use parking_lot::RwLock;
use zeroize::Zeroizing;

use crate::cipher::{self, COMMITMENT_BYTES, Subkey, TAG_BYTES};
use crate::error::{DecryptError, Error};
use crate::limits::SESSION_TOKEN_LIMIT_BYTES;
use crate::secret::{KeySet, Secret};

const FORMAT: u8 = 1;
const SALT_BYTES: usize = 32;
const HEAD_BYTES: usize = 1 + SALT_BYTES + COMMITMENT_BYTES;
const LABEL: &str = "bascule session token";

/// The cluster's record of the tokens that it has issued. It tells them from forgeries once a key is exposed.
pub trait SessionRecord: Send + Sync {
    /// Puts the digest of a new token on record.
    fn add(&self, digest: [u8; 32], expires: Millis);
    /// Whether an authentic token is accepted. `is_active_key` says whether its key is the one that encrypts now.
    fn accepts(&self, digest: &dyn Fn() -> [u8; 32], is_active_key: bool) -> bool;
    /// Whether any key is exposed.
    fn is_enforced(&self) -> bool;
}

/// Encrypts and decrypts session tokens.
pub struct SessionKeys {
    cluster: ClusterId,
    secrets: RwLock<KeySet<Secret>>,
    entropy: Arc<dyn Entropy>,
    record: OnceLock<Arc<dyn SessionRecord>>,
}

impl SessionKeys {
    /// Derives the session key from a cluster-wide secret. Deriving a separate key lets the secret be used for other
    /// purposes too.
    #[must_use]
    pub fn new(cluster: ClusterId, shared: &Secret, entropy: Arc<dyn Entropy>) -> Self {
        Self { cluster, secrets: RwLock::new(KeySet::of(derive(cluster, shared))), entropy, record: OnceLock::new() }
    }

    /// From now on, records issued tokens, and refuses those that `record` does not accept. Only the first call has an
    /// effect.
    pub fn require_record(&self, record: Arc<dyn SessionRecord>) {
        self.record.get_or_init(|| record);
    }

    /// Encrypts a token like [`SessionKeys::encrypt`], and puts it on record until it expires.
    ///
    /// # Errors
    /// Fails like [`SessionKeys::encrypt`].
    pub fn issue(&self, bearer: &str, claims: &[u8], expires: Millis) -> Result<Vec<u8>, Error> {
        let token = self.encrypt(bearer, claims)?;
        if let Some(record) = self.record.get() {
            record.add(digest(&token), expires);
        }
        Ok(token)
    }

    /// Whether a token is from an exposed key and not on record. Its record may still be on the way from another node.
    #[must_use]
    pub fn lacks_record(&self, token: &[u8]) -> bool {
        self.record.get().is_some_and(|record| record.is_enforced())
            && self.find_key(token).is_ok_and(|(_, is_active_key)| !self.is_accepted(token, is_active_key))
    }

    fn is_accepted(&self, token: &[u8], is_active_key: bool) -> bool {
        self.record.get().is_none_or(|record| record.accepts(&|| digest(token), is_active_key))
    }

    pub(crate) fn set_keys(&self, keys: KeySet<&Secret>) {
        *self.secrets.write() = keys.map(|shared| derive(self.cluster, shared));
    }

    /// Encrypts `claims` into a token bound to the certificate identity `bearer`.
    ///
    /// # Errors
    /// Fails with [`Error::Entropy`], or with [`Error::CipherRefused`] if the claims are too large.
    pub fn encrypt(&self, bearer: &str, claims: &[u8]) -> Result<Vec<u8>, Error> {
        if claims.len() + HEAD_BYTES + TAG_BYTES > SESSION_TOKEN_LIMIT_BYTES {
            return Err(Error::CipherRefused);
        }
        let mut salt = [0; SALT_BYTES];
        self.entropy.fill(&mut salt)?;
        let subkey = self.subkey(&self.secrets.read().active, &salt)?;
        let mut encrypted = Vec::with_capacity(HEAD_BYTES + claims.len() + TAG_BYTES);
        encrypted.push(FORMAT);
        encrypted.extend_from_slice(&salt);
        encrypted.extend_from_slice(subkey.commitment());
        encrypted.extend_from_slice(claims);
        let tag = subkey.encrypt(0, &associated(bearer), &mut encrypted[HEAD_BYTES..])?;
        encrypted.extend_from_slice(&tag);
        Ok(encrypted)
    }

    /// Decrypts a token presented by the certificate identity `bearer`.
    ///
    /// # Errors
    /// Fails with [`DecryptError::Unauthentic`] if the token is malformed, lacks a record that it needs, or belongs to
    /// another cluster or bearer, or with [`DecryptError::UnknownVersion`].
    pub fn decrypt(&self, bearer: &str, token: &[u8]) -> Result<Zeroizing<Vec<u8>>, DecryptError> {
        let (subkey, is_active_key) = self.find_key(token)?;
        let claims = subkey.decrypt(0, &associated(bearer), &token[HEAD_BYTES..])?;
        if self.is_accepted(token, is_active_key) { Ok(claims) } else { Err(DecryptError::Unauthentic) }
    }

    /// Returns the key that a token commits to, and whether that derives from the active secret.
    fn find_key(&self, token: &[u8]) -> Result<(Subkey, bool), DecryptError> {
        let (&format, rest) = token.split_first().ok_or(DecryptError::Unauthentic)?;
        if format != FORMAT {
            return Err(DecryptError::UnknownVersion { version: format });
        }
        if token.len() > SESSION_TOKEN_LIMIT_BYTES {
            return Err(DecryptError::Unauthentic);
        }
        let (salt, rest) = rest.split_first_chunk::<SALT_BYTES>().ok_or(DecryptError::Unauthentic)?;
        let (commitment, _) = rest.split_first_chunk::<COMMITMENT_BYTES>().ok_or(DecryptError::Unauthentic)?;
        let secrets = self.secrets.read();
        let mut subkeys =
            secrets.iter().enumerate().filter_map(|(at, secret)| Some((self.subkey(secret, salt).ok()?, at == 0)));
        subkeys.find(|(subkey, _)| subkey.commits_to(commitment)).ok_or(DecryptError::Unauthentic)
    }

    fn subkey(&self, secret: &Secret, salt: &[u8; SALT_BYTES]) -> Result<Subkey, Error> {
        Subkey::derive(secret, salt, LABEL, &self.cluster.0)
    }
}

fn derive(cluster: ClusterId, shared: &Secret) -> Secret {
    Secret::new(cipher::hmac_sha256(shared.expose(), &[LABEL.as_bytes(), &cluster.0]))
}

fn digest(token: &[u8]) -> [u8; 32] {
    cipher::digest(LABEL, &[token])
}

fn associated(bearer: &str) -> Vec<u8> {
    [&[FORMAT], bearer.as_bytes()].concat()
}

impl fmt::Debug for SessionKeys {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("SessionKeys(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::CounterEntropy;

    const BEARER: &str = "spiffe://shop.test/orders";

    fn keys(cluster: u8, secret: u8) -> SessionKeys {
        SessionKeys::new(ClusterId([cluster; 16]), &Secret::new([secret; 32]), Arc::new(CounterEntropy::new(3)))
    }

    #[test]
    fn token_decrypts_only_for_its_bearer() {
        let own = keys(1, 1);
        let token = own.encrypt(BEARER, b"claims").unwrap();
        assert_eq!(own.decrypt(BEARER, &token).unwrap().as_slice(), b"claims");
        // The same claims never make the same token.
        assert_ne!(own.encrypt(BEARER, b"claims").unwrap(), token);
        for other in ["", "spiffe://shop.test/order", "spiffe://shop.test/orders/", "dns:shop.test"] {
            assert!(matches!(own.decrypt(other, &token), Err(DecryptError::Unauthentic)), "{other}");
        }
        // A token from another cluster or key is rejected.
        assert!(matches!(keys(2, 1).decrypt(BEARER, &token), Err(DecryptError::Unauthentic)));
        assert!(matches!(keys(1, 2).decrypt(BEARER, &token), Err(DecryptError::Unauthentic)));
    }

    #[test]
    fn any_bit_flip_invalidates_a_token() {
        let own = keys(1, 1);
        let token = own.encrypt(BEARER, b"claims of a role").unwrap();
        for at in 0..token.len() {
            for bit in 0..8 {
                let mut other = token.clone();
                other[at] ^= 1 << bit;
                assert!(own.decrypt(BEARER, &other).is_err(), "{at} {bit}");
            }
            assert!(own.decrypt(BEARER, &token[..at]).is_err(), "{at}");
        }
        assert!(own.decrypt(BEARER, &[&token[..], &[0]].concat()).is_err());
    }

    #[test]
    fn oversized_claims_are_rejected() {
        let own = keys(1, 1);
        let most = SESSION_TOKEN_LIMIT_BYTES - HEAD_BYTES - TAG_BYTES;
        let token = own.encrypt(BEARER, &vec![7; most]).unwrap();
        assert!(own.decrypt(BEARER, &token).is_ok());
        assert!(own.encrypt(BEARER, &vec![7; most + 1]).is_err());
    }
}
