//! Hashes and signature checks for formats that others define: AWS Signature Version 4 and JSON Web Tokens.

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};

use crate::cipher;

/// SHA-256, in lowercase hexadecimal.
#[must_use]
pub fn sha256_hex(bytes: &[u8]) -> String {
    hex::encode(digest(&SHA256, bytes))
}

/// SHA-256.
#[must_use]
pub fn sha256(bytes: &[u8]) -> Vec<u8> {
    digest(&SHA256, bytes).as_ref().to_vec()
}

/// HMAC-SHA-256.
#[must_use]
pub fn hmac_sha256(key: &[u8], message: &[u8]) -> [u8; 32] {
    cipher::hmac_sha256(key, &[message])
}

/// Computes an AWS Signature Version 4. `scope` is `DATE/REGION/SERVICE/aws4_request`.
#[must_use]
pub fn sigv4(secret: &str, scope: &str, string_to_sign: &str) -> [u8; 32] {
    let mut steps = scope.split('/').map(str::as_bytes);
    let date_key = hmac_sha256(format!("AWS4{secret}").as_bytes(), steps.next().unwrap_or_default());
    let signing_key = steps.fold(date_key, |key, step| hmac_sha256(&key, step));
    hmac_sha256(&signing_key, string_to_sign.as_bytes())
}

/// Signs with the Ed25519 key of a 32-byte seed. Returns the public key and the signature.
#[must_use]
pub fn ed25519_sign(seed: &[u8], message: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let pair = signature::Ed25519KeyPair::from_seed_unchecked(seed).ok()?;
    Some((signature::KeyPair::public_key(&pair).as_ref().to_vec(), pair.try_sign(message).ok()?.as_ref().to_vec()))
}

/// Checks a signature with a raw Ed25519 public key.
#[must_use]
pub fn ed25519_verify(public_key: &[u8; 32], message: &[u8], signed: &[u8]) -> bool {
    UnparsedPublicKey::new(&signature::ED25519, public_key).verify(message, signed).is_ok()
}

/// Compares in a time that does not depend on the contents.
#[must_use]
pub fn constant_time_eq(left: &[u8], right: &[u8]) -> bool {
    cipher::equal(left, right)
}

/// The public key of a token issuer.
#[derive(Debug, Clone)]
pub enum PublicKey {
    /// An RSA key of 2,048 to 8,192 bits.
    Rsa {
        /// Big-endian, without leading zeros.
        modulus: Vec<u8>,
        /// Big-endian, without leading zeros.
        exponent: Vec<u8>,
    },
    /// An uncompressed point on P-256.
    P256(Vec<u8>),
    /// An uncompressed point on P-384.
    P384(Vec<u8>),
    /// An uncompressed point on P-521.
    P521(Vec<u8>),
}

impl PublicKey {
    /// Checks a signature. `algorithm` is a name from RFC 7518; one that does not fit the key type fails.
    #[must_use]
    pub fn verify(&self, algorithm: &str, message: &[u8], signed: &[u8]) -> bool {
        let rsa = |parameters, n, e| RsaPublicKeyComponents { n, e }.verify(parameters, message, signed).is_ok();
        let ecdsa = |curve, point| UnparsedPublicKey::new(curve, point).verify(message, signed).is_ok();
        match (algorithm, self) {
            ("RS256", Self::Rsa { modulus, exponent }) => {
                rsa(&signature::RSA_PKCS1_2048_8192_SHA256, modulus, exponent)
            }
            ("RS384", Self::Rsa { modulus, exponent }) => {
                rsa(&signature::RSA_PKCS1_2048_8192_SHA384, modulus, exponent)
            }
            ("RS512", Self::Rsa { modulus, exponent }) => {
                rsa(&signature::RSA_PKCS1_2048_8192_SHA512, modulus, exponent)
            }
            ("ES256", Self::P256(point)) => ecdsa(&signature::ECDSA_P256_SHA256_FIXED, point),
            ("ES384", Self::P384(point)) => ecdsa(&signature::ECDSA_P384_SHA384_FIXED, point),
            ("ES512", Self::P521(point)) => ecdsa(&signature::ECDSA_P521_SHA512_FIXED, point),
            _ => false,
        }
    }
}

/// Computes [`sha256_hex`] of bytes that arrive in pieces.
pub struct Sha256(aws_lc_rs::digest::Context);

impl Default for Sha256 {
    fn default() -> Self {
        Self(aws_lc_rs::digest::Context::new(&aws_lc_rs::digest::SHA256))
    }
}

impl Sha256 {
    /// Adds a piece.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Returns the digest in hexadecimal.
    #[must_use]
    pub fn finish(self) -> String {
        hex::encode(self.0.finish())
    }
}
