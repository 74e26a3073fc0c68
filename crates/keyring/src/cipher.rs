//! The crate's only use of the crypto library: AES-256-GCM, HKDF-SHA-256, HMAC-SHA-256, SHA-256 and constant-time
//! comparison.

use std::fmt;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::{constant_time, digest as sha, hkdf, hmac};
use zeroize::Zeroizing;

use crate::error::{DecryptError, Error};
use crate::secret::Secret;

/// Bytes of an AES-256-GCM tag.
pub(crate) const TAG_BYTES: usize = 16;
/// Bytes of a key commitment.
pub(crate) const COMMITMENT_BYTES: usize = 32;
/// The combined size of a subkey and its commitment, which are derived together.
const DERIVED_BYTES: usize = Secret::LEN_BYTES + COMMITMENT_BYTES;

/// An encryption key with its public key commitment. Without a commitment, a GCM ciphertext can be valid under several
/// keys.
pub(crate) struct Subkey {
    key: LessSafeKey,
    commitment: [u8; COMMITMENT_BYTES],
}

impl Subkey {
    /// Derives 64 bytes with HKDF (RFC 5869): the subkey, then its commitment. The input key is `parent`, the salt is
    /// `salt`, and the info is `label` and `owner`.
    pub(crate) fn derive(parent: &Secret, salt: &[u8], label: &str, owner: &[u8]) -> Result<Self, Error> {
        let mut derived = Zeroizing::new([0; DERIVED_BYTES]);
        let length = u8::try_from(label.len()).map_err(|_| Error::CipherRefused)?;
        let info = [&[length][..], label.as_bytes(), owner];
        let prk = hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(parent.expose());
        prk.expand(&info, Length(DERIVED_BYTES))
            .and_then(|okm| okm.fill(&mut derived[..]))
            .map_err(|_| Error::CipherRefused)?;
        let (key, commitment) = derived.split_at(Secret::LEN_BYTES);
        let commitment = commitment.try_into().map_err(|_| Error::CipherRefused)?;
        Ok(Self { key: gcm(key)?, commitment })
    }

    pub(crate) const fn commitment(&self) -> &[u8; COMMITMENT_BYTES] {
        &self.commitment
    }

    /// Compares the key commitment in constant time.
    pub(crate) fn commits_to(&self, commitment: &[u8]) -> bool {
        equal(&self.commitment, commitment)
    }

    /// Encrypts `plain_then_cipher` in place. `counter` must never be reused with this subkey.
    pub(crate) fn encrypt(
        &self,
        counter: u64,
        associated: &[u8],
        plain_then_cipher: &mut [u8],
    ) -> Result<[u8; TAG_BYTES], Error> {
        encrypt(&self.key, counter, associated, plain_then_cipher)
    }

    /// Decrypts a ciphertext that is followed by its tag.
    pub(crate) fn decrypt(
        &self,
        counter: u64,
        associated: &[u8],
        encrypted: &[u8],
    ) -> Result<Zeroizing<Vec<u8>>, DecryptError> {
        decrypt(&self.key, counter, associated, encrypted)
    }

    /// Like [`Subkey::decrypt`], for a wrapped key.
    pub(crate) fn decrypt_key(&self, counter: u64, associated: &[u8], wrapped: &[u8]) -> Result<Secret, DecryptError> {
        let wrapped: [u8; Secret::LEN_BYTES + TAG_BYTES] = wrapped.try_into().map_err(|_| DecryptError::Unauthentic)?;
        let mut buffer = Zeroizing::new(wrapped);
        let key = self.key.open_in_place(nonce(counter), Aad::from(associated), &mut *buffer);
        key.ok().and_then(|key| Secret::from_slice(key)).ok_or(DecryptError::Unauthentic)
    }
}

impl fmt::Debug for Subkey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Subkey(..)")
    }
}

struct Length(usize);

impl hkdf::KeyType for Length {
    fn len(&self) -> usize {
        self.0
    }
}

/// Encrypts with a single-use key, which makes a zero nonce safe.
pub(crate) fn encrypt_once(key: &Secret, associated: &[u8], body: &mut [u8]) -> Result<[u8; TAG_BYTES], Error> {
    encrypt(&gcm(key.expose())?, 0, associated, body)
}

/// Decrypts the output of [`encrypt_once`]. Returns `unready` if the library rejects the key, because that must not be
/// reported as corrupt data.
pub(crate) fn decrypt_once(
    key: &Secret,
    associated: &[u8],
    encrypted: &[u8],
    unready: DecryptError,
) -> Result<Zeroizing<Vec<u8>>, DecryptError> {
    let key = gcm(key.expose()).map_err(|_| unready)?;
    decrypt(&key, 0, associated, encrypted)
}

/// Computes SHA-256 over `label` and `parts`, each length-prefixed.
pub(crate) fn digest(label: &str, parts: &[&[u8]]) -> [u8; 32] {
    let mut context = sha::Context::new(&sha::SHA256);
    for part in std::iter::once(label.as_bytes()).chain(parts.iter().copied()) {
        context.update(&(part.len() as u64).to_be_bytes());
        context.update(part);
    }
    let mut whole = [0; 32];
    whole.copy_from_slice(context.finish().as_ref());
    whole
}

/// A key for MACs.
pub(crate) struct MacKey(hmac::Key);

impl MacKey {
    pub(crate) fn new(secret: &Secret) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, secret.expose()))
    }

    /// Returns the first 16 bytes of HMAC-SHA-256 over `label` and `parts`, each length-prefixed.
    pub(crate) fn mac(&self, label: &str, parts: &[&[u8]]) -> [u8; 16] {
        let mut context = hmac::Context::with_key(&self.0);
        for part in std::iter::once(label.as_bytes()).chain(parts.iter().copied()) {
            context.update(&(part.len() as u64).to_be_bytes());
            context.update(part);
        }
        let mut first = [0; 16];
        first.copy_from_slice(&context.sign().as_ref()[..16]);
        first
    }
}

impl fmt::Debug for MacKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("MacKey(..)")
    }
}

/// Computes standard HMAC-SHA-256 over the concatenated `parts`, which external receivers can reproduce.
pub(crate) fn hmac_sha256(key: &[u8], parts: &[&[u8]]) -> [u8; 32] {
    let mut context = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, key));
    for part in parts {
        context.update(part);
    }
    let mut whole = [0; 32];
    whole.copy_from_slice(context.sign().as_ref());
    whole
}

/// Compares two slices in time that depends only on their lengths.
pub(crate) fn equal(left: &[u8], right: &[u8]) -> bool {
    constant_time::verify_slices_are_equal(left, right).is_ok()
}

fn gcm(key: &[u8]) -> Result<LessSafeKey, Error> {
    UnboundKey::new(&AES_256_GCM, key).map(LessSafeKey::new).map_err(|_| Error::CipherRefused)
}

fn encrypt(key: &LessSafeKey, counter: u64, associated: &[u8], body: &mut [u8]) -> Result<[u8; TAG_BYTES], Error> {
    let tag = key
        .seal_in_place_separate_tag(nonce(counter), Aad::from(associated), body)
        .map_err(|_| Error::CipherRefused)?;
    tag.as_ref().try_into().map_err(|_| Error::CipherRefused)
}

fn decrypt(
    key: &LessSafeKey,
    counter: u64,
    associated: &[u8],
    encrypted: &[u8],
) -> Result<Zeroizing<Vec<u8>>, DecryptError> {
    let mut body = Zeroizing::new(encrypted.to_vec());
    let length = key
        .open_in_place(nonce(counter), Aad::from(associated), &mut body)
        .map_err(|_| DecryptError::Unauthentic)?
        .len();
    body.truncate(length);
    Ok(body)
}

fn nonce(counter: u64) -> Nonce {
    let mut bytes = [0; NONCE_LEN];
    bytes[NONCE_LEN - 8..].copy_from_slice(&counter.to_be_bytes());
    Nonce::assume_unique_for_key(bytes)
}
