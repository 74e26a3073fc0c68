//! Encrypts and decrypts a node's key files. Every reader and writer of such a file passes its content through a [`Seal`].
//!
//! A sealed file carries the key that encrypts it, wrapped by a provider or a supplied secret, and again by the recovery
//! key. So no file depends on another, and a node can start after a crash between any two of them.
//!
//! The file is one line: `bascule-sealed-1`, then in hexadecimal the fields of [`SealHeader`], a salt, the ciphertext
//! and a checksum, with a colon before each. The checksum only tells damage from a wrong seal.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::{fmt, iter};

use bascule_model::ambient::Entropy;
use bascule_model::id::ClusterId;
use bascule_model::uid::Uid;
use parking_lot::RwLock;
use zeroize::Zeroizing;

use crate::cipher::{self, Subkey};
use crate::error::Error;
use crate::key_store::SecretBytes;
use crate::provider::{KeyContext, KeyPurpose, WrappedKey};
use crate::secret::{KeyId, Secret};

const HEAD: &str = "bascule-sealed-1";
const LABEL: &str = "bascule sealed file";

/// The key of a sealed file in its wrapped forms. Nothing in it is secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SealHeader {
    /// The key's id.
    pub id: KeyId,
    /// The name of the provider that wraps it. Empty for a supplied secret.
    pub provider: String,
    /// The provider's identifier of its key, or the id of the supplied secret.
    pub wrapping_key: String,
    /// The key, wrapped by that.
    pub wrapped: WrappedKey,
    /// The key, encrypted to the recovery key.
    pub for_recovery: Vec<u8>,
}

/// An unwrapped key of sealed files.
#[derive(Debug)]
pub struct SealKey {
    /// Its wrapped forms.
    pub header: SealHeader,
    /// The key itself.
    pub secret: Secret,
}

/// How a process reads and writes key files. Plain files can always be read.
#[derive(Clone, Default)]
pub struct Seal {
    writing: Writing,
    keys: Vec<Arc<SealKey>>,
}

#[derive(Clone, Default)]
enum Writing {
    #[default]
    Plain,
    Refused,
    /// Clones share the key, so that all writers use it in its newest wrapping.
    Sealed(Arc<RwLock<Arc<SealKey>>>, Arc<dyn Entropy>),
}

/// The context in which the key `id` is wrapped. It names no cluster, because a node is sealed before it joins one.
#[must_use]
pub const fn key_context(id: KeyId) -> KeyContext {
    KeyContext { cluster: ClusterId([0; 16]), owner: Uid(0), key: id, purpose: KeyPurpose::Seal }
}

/// Derives a wrapping key from a supplied secret, which must be random: this does not slow down guessing.
#[must_use]
pub fn supplied_key(secret: &[u8]) -> Secret {
    Secret::new(cipher::hmac_sha256(b"bascule supplied seal", &[secret]))
}

impl SealHeader {
    /// Returns a file's header, or `None` if the file is plain.
    ///
    /// # Errors
    /// Fails with [`ErrorKind::InvalidData`] if it is a damaged sealed file.
    pub fn of(file: &[u8]) -> io::Result<Option<Self>> {
        Ok(SealedFile::parse(file)?.map(|file| file.header))
    }

    fn fields(&self) -> [&[u8]; 5] {
        let Self { id, provider, wrapping_key, wrapped, for_recovery } = self;
        [id.as_bytes(), provider.as_bytes(), wrapping_key.as_bytes(), wrapped.as_bytes(), for_recovery]
    }
}

impl fmt::Display for SealHeader {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.provider.as_str() {
            "" => write!(out, "the supplied secret with id `{}`", self.wrapping_key.escape_debug()),
            name => write!(out, "key `{}` of provider `{}`", self.wrapping_key.escape_debug(), name.escape_debug()),
        }
    }
}

impl SealKey {
    /// Each file has a new salt and therefore its own subkey, so the nonce can be zero.
    fn subkey(&self, header: &SealHeader, salt: &[u8]) -> Result<Subkey, Error> {
        Subkey::derive(&self.secret, salt, LABEL, &cipher::digest(LABEL, &header.fields()))
    }

    fn encrypt(&self, plain: &[u8], entropy: &dyn Entropy) -> Result<String, Error> {
        let (mut salt, mut body) = ([0; 32], Zeroizing::new(plain.to_vec()));
        entropy.fill(&mut salt)?;
        let tag = self.subkey(&self.header, &salt)?.encrypt(0, &[], &mut body)?;
        body.extend(tag);
        let fields = self.header.fields().into_iter().chain([&salt[..], &body]).map(hex::encode);
        let line = iter::once(HEAD.to_owned()).chain(fields).collect::<Vec<_>>().join(":");
        Ok(format!("{line}:{}\n", checksum(&line)))
    }
}

impl Seal {
    /// A seal that is configured, but not open yet. It writes nothing, so that no key is stored in plain by mistake.
    #[must_use]
    pub const fn closed() -> Self {
        Self { writing: Writing::Refused, keys: Vec::new() }
    }

    /// Writes with `active`, or plain files without it. Also reads the files of `others`.
    #[must_use]
    pub fn new(active: Option<Arc<SealKey>>, mut others: Vec<Arc<SealKey>>, entropy: Arc<dyn Entropy>) -> Self {
        others.extend(active.clone());
        let writing = active.map_or(Writing::Plain, |key| Writing::Sealed(Arc::new(RwLock::new(key)), entropy));
        Self { writing, keys: others }
    }

    /// The header of the files that it writes.
    #[must_use]
    pub fn header(&self) -> Option<SealHeader> {
        self.active().map(|key| key.header.clone())
    }

    /// The key of the files that it writes.
    #[must_use]
    pub fn active(&self) -> Option<Arc<SealKey>> {
        match &self.writing {
            Writing::Sealed(key, _) => Some(Arc::clone(&key.read())),
            Writing::Plain | Writing::Refused => None,
        }
    }

    /// Makes this seal and its clones write `key`, which must be the active key in another wrapping.
    pub fn set_wrapping(&self, key: SealKey) {
        if let Writing::Sealed(active, _) = &self.writing {
            *active.write() = Arc::new(key);
        }
    }

    /// Whether it writes plain files.
    #[must_use]
    pub const fn is_plain(&self) -> bool {
        matches!(self.writing, Writing::Plain)
    }

    /// Returns what to store for this content.
    ///
    /// # Errors
    /// Fails if the seal is not open, or without random bytes.
    pub fn encode(&self, plain: &[u8]) -> io::Result<SecretBytes> {
        Ok(Zeroizing::new(match &self.writing {
            Writing::Plain => plain.to_vec(),
            Writing::Refused => return Err(io::Error::other("it must be sealed, but the seal is not open")),
            Writing::Sealed(key, entropy) => {
                key.read().encrypt(plain, &**entropy).map_err(io::Error::other)?.into_bytes()
            }
        }))
    }

    /// Returns the content of a stored file.
    ///
    /// # Errors
    /// Fails if another seal protects it, or with [`ErrorKind::InvalidData`] if it is damaged.
    pub fn decode(&self, stored: &[u8]) -> io::Result<SecretBytes> {
        let Some(file) = SealedFile::parse(stored)? else { return Ok(Zeroizing::new(stored.to_vec())) };
        // The file may have another wrapping of the key. Its subkey still binds it to its own header.
        let Some(key) = self.keys.iter().find(|key| key.header.id == file.header.id) else {
            return Err(io::Error::other(format!("it is sealed by {}, which is not open here", file.header)));
        };
        key.subkey(&file.header, &file.salt)
            .map_err(io::Error::other)?
            .decrypt(0, &[], &file.body)
            .map_err(|_| damaged())
    }
}

impl PartialEq for Seal {
    fn eq(&self, other: &Self) -> bool {
        (self.is_plain(), self.header()) == (other.is_plain(), other.header())
    }
}

impl Eq for Seal {}

impl fmt::Debug for Seal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_tuple("Seal").field(&self.header().map(|header| header.id)).finish()
    }
}

struct SealedFile {
    header: SealHeader,
    salt: Vec<u8>,
    body: Vec<u8>,
}

impl SealedFile {
    fn parse(file: &[u8]) -> io::Result<Option<Self>> {
        let file = file.strip_prefix(b"\xef\xbb\xbf").unwrap_or(file).trim_ascii();
        file.starts_with(HEAD.as_bytes()).then(|| Self::parse_line(file).ok_or_else(damaged)).transpose()
    }

    fn parse_line(file: &[u8]) -> Option<Self> {
        let (line, _) = str::from_utf8(file).ok()?.rsplit_once(':').filter(|(line, sum)| checksum(line) == *sum)?;
        let fields: Vec<_> = line.splitn(8, ':').skip(1).map(|it| hex::decode(it).ok()).collect::<Option<_>>()?;
        let [id, provider, wrapping_key, wrapped, for_recovery, salt, body] = <[Vec<u8>; 7]>::try_from(fields).ok()?;
        let (provider, wrapping_key) = (String::from_utf8(provider).ok()?, String::from_utf8(wrapping_key).ok()?);
        let (id, wrapped) = (KeyId::from_slice(&id)?, WrappedKey::new(wrapped)?);
        Some(Self { header: SealHeader { id, provider, wrapping_key, wrapped, for_recovery }, salt, body })
    }
}

fn checksum(line: &str) -> String {
    hex::encode(&cipher::digest("bascule sealed file checksum", &[line.as_bytes()])[..8])
}

fn damaged() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "it is a damaged sealed file")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::CounterEntropy;

    fn seal(id: u8, secret: u8) -> Seal {
        let header = SealHeader {
            id: KeyId::from_random([id; 12]),
            provider: String::new(),
            wrapping_key: "a:b".to_owned(),
            wrapped: WrappedKey::new(vec![1]).unwrap(),
            for_recovery: vec![2],
        };
        let key = SealKey { header, secret: Secret::new([secret; 32]) };
        Seal::new(Some(Arc::new(key)), Vec::new(), Arc::new(CounterEntropy::new(1)))
    }

    #[test]
    fn a_file_opens_only_with_its_key() {
        let stored = seal(1, 1).encode(b"content").unwrap();
        assert!(!str::from_utf8(&stored).unwrap().contains(&hex::encode("content")));
        let edited = [b"\xef\xbb\xbf", stored.trim_ascii(), b"\r\n"].concat();
        assert_eq!(*seal(1, 1).decode(&edited).unwrap(), b"content");
        for (other, kind) in [
            (Seal::default(), ErrorKind::Other),
            (Seal::closed(), ErrorKind::Other),
            (seal(2, 1), ErrorKind::Other),
            (seal(1, 2), ErrorKind::InvalidData),
        ] {
            assert_eq!(other.decode(&stored).unwrap_err().kind(), kind, "{other:?}");
            assert_eq!(*other.decode(b"plain").unwrap(), b"plain");
        }
    }

    #[test]
    fn clones_write_a_new_wrapping_and_read_both() {
        let (first, other_process) = (seal(1, 1), seal(1, 1));
        let (clone, old) = (first.clone(), first.encode(b"old").unwrap());
        let header = SealHeader { wrapped: WrappedKey::new(vec![9]).unwrap(), ..first.header().unwrap() };
        first.set_wrapping(SealKey { header: header.clone(), secret: Secret::new([1; 32]) });
        let new = clone.encode(b"new").unwrap();
        assert_eq!(SealHeader::of(&new).unwrap(), Some(header));
        for reader in [clone, other_process] {
            assert_eq!(*reader.decode(&old).unwrap(), b"old");
            assert_eq!(*reader.decode(&new).unwrap(), b"new");
        }
    }

    #[test]
    fn a_closed_seal_writes_nothing_and_an_open_one_never_repeats_a_ciphertext() {
        assert!(Seal::closed().encode(b"content").is_err());
        let seal = seal(1, 1);
        assert_ne!(seal.encode(b"content").unwrap(), seal.encode(b"content").unwrap());
    }

    #[test]
    fn damage_is_not_taken_for_another_seal() {
        let stored = seal(1, 1).encode(b"content").unwrap();
        for at in HEAD.len()..stored.len() - 1 {
            let mut changed = stored.clone();
            changed[at] ^= 1;
            for file in [&changed[..], &stored[..at]] {
                assert_eq!(SealHeader::of(file).unwrap_err().kind(), ErrorKind::InvalidData, "byte {at}");
            }
        }
    }

    proptest! {
        #[test]
        fn arbitrary_fields_with_a_right_checksum_are_refused(fields in "(:([0-9a-f]{2}){0,17}){0,9}") {
            let line = format!("{HEAD}{fields}");
            let file = format!("{line}:{}", checksum(&line));
            prop_assert!(seal(1, 1).decode(file.as_bytes()).is_err());
        }
    }
}
