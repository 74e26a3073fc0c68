//! The port for signing keys that stay at an external provider, and the two encodings of an ECDSA signature.

use crate::key_store::StoreFuture;
use crate::signature::PublicKey;
use crate::token_key::{Algorithm, RSA_EXPONENT};

/// The length of an uncompressed point on P-256.
pub const POINT_BYTES: usize = 65;
/// The length of the modulus of an RSA key.
pub const MODULUS_BYTES: usize = 256;
/// The length of each of the two numbers of an ECDSA signature.
const NUMBER_BYTES: usize = 32;
const DER_INTEGER: u8 = 0x02;
const DER_SEQUENCE: u8 = 0x30;

/// A signing key at a provider. Nothing in it is secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExternalKey {
    /// The provider's name in `keys.providers`.
    pub provider: String,
    /// The provider's identifier for the key.
    pub identifier: String,
    /// An uncompressed point on P-256, or the modulus of an RSA key.
    pub public: Vec<u8>,
}

/// What a key signs. It is part of the key's label, so that the provider's log tells the two apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyUse {
    /// Certificates and revocation lists.
    Authority,
    /// Role tokens.
    RoleTokens(Algorithm),
}

/// The external providers of a node, as signers.
pub trait Signers: Send + Sync {
    /// Creates a key that cannot be exported, and proves that it signs.
    fn create<'a>(&'a self, provider: &'a str, purpose: KeyUse) -> StoreFuture<'a, ExternalKey>;

    /// Returns a signature in the form of RFC 7518, after checking it with the public key.
    fn sign<'a>(&'a self, key: &'a ExternalKey, message: &'a [u8]) -> StoreFuture<'a, Vec<u8>>;
}

/// What a node signs to find out whether it can. It is neither a certificate, a revocation list nor a token.
pub const PROBE: &[u8] = b"bascule checks its signer";

impl ExternalKey {
    /// Returns how it signs.
    #[must_use]
    pub fn algorithm(&self) -> Algorithm {
        if self.public.len() == MODULUS_BYTES { Algorithm::Rs256 } else { Algorithm::Es256 }
    }

    /// Checks a signature in the form of RFC 7518.
    #[must_use]
    pub fn verifies(&self, message: &[u8], signature: &[u8]) -> bool {
        let public = match self.algorithm() {
            Algorithm::Es256 => PublicKey::P256(self.public.clone()),
            Algorithm::Rs256 => PublicKey::Rsa { modulus: self.public.clone(), exponent: RSA_EXPONENT.to_vec() },
        };
        public.verify(self.algorithm().name(), message, signature)
    }
}

/// Converts an ECDSA signature from the form of RFC 7518 to the DER of X.509.
#[must_use]
pub fn ecdsa_to_der(signature: &[u8]) -> Option<Vec<u8>> {
    if signature.len() != 2 * NUMBER_BYTES {
        return None;
    }
    let mut numbers = Vec::<u8>::new();
    for number in signature.chunks(NUMBER_BYTES) {
        let digits = &number[number.iter().position(|byte| *byte != 0)?..];
        // Without a leading zero, the top bit would make the number negative.
        let sign: &[u8] = if digits[0] >= 0x80 { &[0] } else { &[] };
        numbers.extend([DER_INTEGER, u8::try_from(sign.len() + digits.len()).ok()?]);
        numbers.extend(sign.iter().chain(digits));
    }
    Some([&[DER_SEQUENCE, u8::try_from(numbers.len()).ok()?][..], &numbers].concat())
}

/// The reverse of [`ecdsa_to_der`].
#[must_use]
pub fn ecdsa_from_der(der: &[u8]) -> Option<Vec<u8>> {
    let (numbers, _) = der_value(DER_SEQUENCE, der)?;
    let (r, rest) = der_value(DER_INTEGER, numbers)?;
    let mut signature = Vec::<u8>::new();
    for number in [r, der_value(DER_INTEGER, rest)?.0] {
        let digits = number.strip_prefix(&[0]).unwrap_or(number);
        signature.extend(std::iter::repeat_n(0, NUMBER_BYTES.checked_sub(digits.len())?));
        signature.extend(digits);
    }
    Some(signature)
}

/// Splits a short value with this tag from what follows it.
fn der_value(tag: u8, der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = der.strip_prefix(&[tag])?.split_first()?;
    rest.split_at_checked(usize::from(*length))
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::signature::{
        ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair, UnparsedPublicKey,
    };

    use super::*;

    /// About one signature in 128 has a number with a leading zero.
    #[test]
    fn signatures_verify_in_both_encodings() {
        let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_ASN1_SIGNING).unwrap();
        let public = pair.public_key().as_ref().to_vec();
        let key = ExternalKey { provider: String::new(), identifier: String::new(), public };
        let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, PROBE);
        for _ in 0..2_000 {
            let signature = ecdsa_from_der(pair.sign_digest(&digest).unwrap().as_ref()).unwrap();
            assert!(key.verifies(PROBE, &signature) && !key.verifies(b"other", &signature));
            let der = ecdsa_to_der(&signature).unwrap();
            UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, &key.public).verify(PROBE, &der).unwrap();
        }
    }

    #[test]
    fn malformed_signatures_are_refused() {
        let too_long = [&[0x30, 38, 2, 33][..], &[1; 33], &[2, 1, 1]].concat();
        for der in [&[][..], &[0x30], &[0x30, 9, 2, 1, 1], &[0x30, 3, 2, 1, 1], &[0x31, 6, 2, 1, 1, 2, 1, 1], &too_long]
        {
            assert_eq!(ecdsa_from_der(der), None, "{der:?}");
        }
        assert_eq!([ecdsa_to_der(&[1; 63]), ecdsa_to_der(&[0; 64])], [None, None]);
    }
}
