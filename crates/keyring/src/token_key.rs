//! The keys that sign role tokens: ECDSA on P-256, or RSA. With SHA-256, RFC 7518 calls them ES256 and RS256.

use std::fmt;

use aws_lc_rs::agreement::{ECDH_P256, PrivateKey};
use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair, RSA_PKCS1_SHA256, RsaKeyPair};
use bascule_model::ambient::Entropy;
use bascule_model::id::ClusterId;
use bascule_model::uid::Uid;
use zeroize::Zeroizing;

use crate::cipher;
use crate::error::{DecryptError, Error};
use crate::provider::{KeyContext, KeyProvider, KeyPurpose, WrappedKey};
use crate::secret::{KeyId, Secret};

/// The public exponent of every RSA key.
pub const RSA_EXPONENT: [u8; 3] = [1, 0, 1];
/// What surrounds the modulus in the DER form of a public key with 2,048 bits and that exponent.
const AROUND_MODULUS: (&[u8], &[u8]) = (&[0x30, 0x82, 1, 10, 2, 0x82, 1, 1, 0], &[2, 3, 1, 0, 1]);

/// How tokens are signed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Algorithm {
    /// ECDSA on P-256.
    Es256,
    /// RSA with 2,048 bits.
    Rs256,
}

impl Algorithm {
    /// Returns its name in a token's header.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Es256 => "ES256",
            Self::Rs256 => "RS256",
        }
    }
}

/// A key in the form that is stored. Nothing in it is secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrappedTokenKey {
    /// Its id.
    pub id: KeyId,
    /// The public key: an uncompressed point, or the modulus for RSA.
    pub public: Vec<u8>,
    /// The private key, or for RSA the key that encrypts it, wrapped by the root key.
    pub wrapped: WrappedKey,
    /// The private RSA key, as encrypted PKCS #8. Empty for ECDSA.
    pub rsa_private: Vec<u8>,
}

/// A key that can sign.
pub struct TokenKey {
    id: KeyId,
    pair: Pair,
}

enum Pair {
    Ecdsa(EcdsaKeyPair),
    Rsa(RsaKeyPair),
}

const fn context(cluster: ClusterId, key: KeyId) -> KeyContext {
    KeyContext { cluster, owner: Uid(0), key, purpose: KeyPurpose::RoleToken }
}

impl WrappedTokenKey {
    /// Generates a key and wraps it with `root`. For RSA that takes about a tenth of a second.
    ///
    /// # Errors
    /// Fails if no random bytes are available. Once in four billion times they are no valid key: try again.
    pub fn generate(
        algorithm: Algorithm,
        cluster: ClusterId,
        root: &dyn KeyProvider,
        entropy: &dyn Entropy,
    ) -> Result<Self, Error> {
        let (id, secret) = (KeyId::generate(entropy)?, Secret::generate(entropy)?);
        let (public, rsa_private) = match algorithm {
            Algorithm::Es256 => (public_point(&secret).ok_or(Error::CipherRefused)?, Vec::new()),
            Algorithm::Rs256 => generate_rsa(&secret).ok_or(Error::CipherRefused)?,
        };
        Ok(Self { id, public, wrapped: root.wrap(&context(cluster, id), &secret)?, rsa_private })
    }

    /// Unwraps the key.
    ///
    /// # Errors
    /// Fails if `root` does not unwrap it for this cluster, or if the public key is another key's.
    pub fn open(&self, cluster: ClusterId, root: &dyn KeyProvider) -> Result<TokenKey, Error> {
        let secret = root.unwrap(&context(cluster, self.id), &self.wrapped)?;
        let pair = if self.rsa_private.is_empty() {
            let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
            EcdsaKeyPair::from_private_key_and_public_key(algorithm, secret.expose(), &self.public)
                .ok()
                .map(Pair::Ecdsa)
        } else {
            let plain = cipher::decrypt_once(&secret, &self.public, &self.rsa_private, DecryptError::Unauthentic);
            plain.ok().and_then(|plain| RsaKeyPair::from_pkcs8(&plain).ok()).map(Pair::Rsa)
        };
        Ok(TokenKey { id: self.id, pair: pair.ok_or(Error::WrongWrap)? })
    }
}

/// The library's signing keys cannot be made from a private number alone.
fn public_point(secret: &Secret) -> Option<Vec<u8>> {
    let private = PrivateKey::from_private_key(&ECDH_P256, secret.expose()).ok()?;
    Some(private.compute_public_key().ok()?.as_ref().to_vec())
}

/// Returns the modulus, and the private key encrypted with `secret` and bound to that modulus.
fn generate_rsa(secret: &Secret) -> Option<(Vec<u8>, Vec<u8>)> {
    let pair = RsaKeyPair::generate(KeySize::Rsa2048).ok()?;
    let modulus = pair.public_key().as_ref().strip_prefix(AROUND_MODULUS.0)?.strip_suffix(AROUND_MODULUS.1)?;
    let mut private = Zeroizing::new(pair.as_der().ok()?.as_ref().to_vec());
    let tag = cipher::encrypt_once(secret, modulus, &mut private).ok()?;
    Some((modulus.to_vec(), [&private[..], &tag].concat()))
}

impl TokenKey {
    /// Returns its id.
    #[must_use]
    pub const fn id(&self) -> KeyId {
        self.id
    }

    /// Returns how it signs.
    #[must_use]
    pub const fn algorithm(&self) -> Algorithm {
        match self.pair {
            Pair::Ecdsa(_) => Algorithm::Es256,
            Pair::Rsa(_) => Algorithm::Rs256,
        }
    }

    /// Returns the bytes of a JSON Web Signature.
    ///
    /// # Errors
    /// Fails if the library refuses.
    pub fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, message);
        let signature = match &self.pair {
            Pair::Ecdsa(pair) => pair.sign_digest(&digest).map(|signature| signature.as_ref().to_vec()),
            Pair::Rsa(pair) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign_digest(&RSA_PKCS1_SHA256, &digest, &mut signature).map(|()| signature)
            }
        };
        signature.map_err(|_| Error::CipherRefused)
    }
}

impl fmt::Debug for TokenKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "TokenKey({})", self.id)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::root_keys::RootKeys;
    use crate::signature::PublicKey;
    use crate::testing::CounterEntropy;

    #[test]
    fn token_key_opens_only_in_its_cluster_and_signs_for_its_public_key() {
        let (cluster, entropy) = (ClusterId([1; 16]), CounterEntropy::new(3));
        let root = |byte| RootKeys::new(Secret::new([byte; 32]), Arc::new(CounterEntropy::new(4)));
        for algorithm in [Algorithm::Es256, Algorithm::Rs256] {
            let generate = |()| WrappedTokenKey::generate(algorithm, cluster, &root(1), &entropy).unwrap();
            let [key, other] = [(); 2].map(generate);
            let signature = key.open(cluster, &root(1)).unwrap().sign(b"claims").unwrap();
            let public = |bytes: &[u8]| match algorithm {
                Algorithm::Es256 => PublicKey::P256(bytes.to_vec()),
                Algorithm::Rs256 => PublicKey::Rsa { modulus: bytes.to_vec(), exponent: RSA_EXPONENT.to_vec() },
            };
            assert!(public(&key.public).verify(algorithm.name(), b"claims", &signature));
            assert!(!public(&other.public).verify(algorithm.name(), b"claims", &signature));
            assert!(RsaKeyPair::from_pkcs8(&key.rsa_private).is_err());
            assert!(key.open(ClusterId([2; 16]), &root(1)).is_err());
            assert!(key.open(cluster, &root(2)).is_err());
            assert!(WrappedTokenKey { id: other.id, ..key.clone() }.open(cluster, &root(1)).is_err());
            assert!(WrappedTokenKey { public: other.public, ..key }.open(cluster, &root(1)).is_err());
        }
    }
}
