//! The key of a CA: a private key, or a reference to a key that stays at a signer.
//!
//! A reference is a PEM block. It takes the private key's place in files and messages, so that joining, sealing and
//! rotating treat both alike.

use std::fmt::Debug;
use std::sync::{Arc, Mutex, PoisonError};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData, SignatureAlgorithm, SigningKey};

use bascule_keyring::signer::{ExternalKey, POINT_BYTES, ecdsa_to_der};

use crate::error::Error;
use crate::pem;
use crate::secret::PrivateKey;

pub(crate) const BEGIN: &str = "-----BEGIN BASCULE KEY REFERENCE-----";
const END: &str = "-----END BASCULE KEY REFERENCE-----";

/// Signs with keys at external providers.
pub trait Signer: Debug + Send + Sync {
    /// Returns a signature in the form of RFC 7518. Blocks for a limited time.
    ///
    /// # Errors
    /// Says which provider failed, and why.
    fn sign_blocking(&self, key: &ExternalKey, message: &[u8]) -> Result<Vec<u8>, String>;
}

/// Encodes a reference: the public key, the provider's name, a line feed, and the identifier.
pub(crate) fn reference(key: &ExternalKey) -> Result<PrivateKey, Error> {
    let content = [&key.public[..], key.provider.as_bytes(), b"\n", key.identifier.as_bytes()].concat();
    let text = pem::normalize(format!("{BEGIN}{}{END}", STANDARD.encode(content)).as_bytes());
    PrivateKey::from_pem(text.map_err(|_| Error::BadPem { what: "key reference" })?)
}

fn parse_reference(block: &str) -> Option<ExternalKey> {
    let encoded: String = block.strip_prefix(BEGIN)?.split_once(END)?.0.split_whitespace().collect();
    let content = STANDARD.decode(encoded).ok()?;
    let (public, names) = content.split_at_checked(POINT_BYTES)?;
    let (provider, identifier) = std::str::from_utf8(names).ok()?.split_once('\n')?;
    Some(ExternalKey { provider: provider.to_owned(), identifier: identifier.to_owned(), public: public.to_vec() })
}

pub(crate) enum AuthorityKey {
    Local(Box<KeyPair>),
    External {
        key: ExternalKey,
        signer: Option<Arc<dyn Signer>>,
        /// Why the last signature failed, because the library's error has no room for that.
        failure: Mutex<String>,
    },
}

impl AuthorityKey {
    /// Parses the first block. Without a signer, a reference cannot sign.
    pub(crate) fn parse(pem: &str, signer: Option<Arc<dyn Signer>>) -> Result<Self, Error> {
        if pem.starts_with(BEGIN) {
            let key = parse_reference(pem).ok_or(Error::BadPem { what: "key reference" })?;
            return Ok(Self::External { key, signer, failure: Mutex::default() });
        }
        Ok(Self::Local(Box::new(KeyPair::from_pem(pem).map_err(|_| Error::BadPem { what: "private key" })?)))
    }

    pub(crate) const fn external(&self) -> Option<&ExternalKey> {
        match self {
            Self::Local(_) => None,
            Self::External { key, .. } => Some(key),
        }
    }

    /// Explains why something could not be signed with this key.
    pub(crate) fn error(&self, error: rcgen::Error) -> Error {
        match (self, error) {
            (Self::External { failure, .. }, rcgen::Error::RemoteKeyError) => {
                Error::Signer(failure.lock().unwrap_or_else(PoisonError::into_inner).clone())
            }
            (_, error) => Error::Issue(error),
        }
    }
}

impl PublicKeyData for AuthorityKey {
    fn der_bytes(&self) -> &[u8] {
        match self {
            Self::Local(pair) => pair.public_key_raw(),
            Self::External { key, .. } => &key.public,
        }
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        match self {
            Self::Local(pair) => KeyPair::algorithm(pair),
            Self::External { .. } => &PKCS_ECDSA_P256_SHA256,
        }
    }
}

impl SigningKey for AuthorityKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        let (key, signer, failure) = match self {
            Self::Local(pair) => return pair.sign(message),
            Self::External { key, signer, failure } => (key, signer, failure),
        };
        let signature = match signer {
            Some(signer) => signer.sign_blocking(key, message),
            None => Err(format!("the CA's key is at the signer `{}`, which is not open", key.provider)),
        };
        let der = signature.and_then(|it| ecdsa_to_der(&it).ok_or_else(|| "the signature is malformed".to_owned()));
        der.map_err(|why| {
            *failure.lock().unwrap_or_else(PoisonError::into_inner) = why;
            rcgen::Error::RemoteKeyError
        })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use bascule_keyring::signer::ecdsa_from_der;

    use super::*;
    use crate::authority::{Authority, Leaf};
    use crate::authority_set::AuthoritySet;
    use crate::tests::{LONG, NOW, authority};

    #[derive(Debug)]
    pub(crate) struct TestSigner {
        pair: KeyPair,
        pub(crate) is_down: AtomicBool,
    }

    impl Signer for TestSigner {
        fn sign_blocking(&self, _: &ExternalKey, message: &[u8]) -> Result<Vec<u8>, String> {
            if self.is_down.load(Ordering::SeqCst) {
                return Err("it is down".to_owned());
            }
            Ok(ecdsa_from_der(&self.pair.sign(message).unwrap()).unwrap())
        }
    }

    /// A CA at a signer, as a node reads it from its files.
    pub(crate) fn external_set(name: &str) -> (AuthoritySet, Arc<TestSigner>) {
        let signer = Arc::new(TestSigner {
            pair: KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap(),
            is_down: AtomicBool::new(false),
        });
        let public = signer.pair.public_key_raw().to_vec();
        let key = ExternalKey { provider: "hsm".to_owned(), identifier: "arn:a/b".to_owned(), public };
        let created = Authority::create_at(&key, Arc::clone(&signer) as _, name, LONG, [1; 16]).unwrap();
        assert_eq!(created.external_key(), Some(&key));
        let set = AuthoritySet::parse(created.certificate_pem(), created.key()).unwrap();
        (set.with_signer(Arc::clone(&signer) as _), signer)
    }

    #[test]
    fn a_reference_signs_only_through_its_signer() {
        let ((set, signer), leaf) = (external_set("ca"), Leaf::Server(vec!["a.test".to_owned()]));
        let (keys, ca) = (set.keys().unwrap(), set.active(NOW).unwrap());
        assert!(!keys.expose_pem().contains("PRIVATE") && keys.der().is_err());
        assert!(ca.issue(&leaf, LONG, [2; 16]).is_ok() && ca.revocation_list(&[], 1, LONG).is_ok());
        let alone = AuthoritySet::parse(&set.bundle(), &keys).unwrap().active(NOW).unwrap();
        assert!(matches!(alone.issue(&leaf, LONG, [2; 16]), Err(Error::Signer(_))));
        assert!(matches!(AuthoritySet::parse(authority("other").certificate_pem(), &keys), Err(Error::KeyMismatch)));
        let damaged = PrivateKey::from_pem(format!("{BEGIN}\nQUJD\n{END}\n")).unwrap();
        assert!(matches!(AuthoritySet::parse(&set.bundle(), &damaged), Err(Error::BadPem { .. })));
        signer.is_down.store(true, Ordering::SeqCst);
        let failures =
            [ca.issue(&leaf, LONG, [2; 16]).err(), ca.revocation_list(&[], 1, LONG).err(), ca.check_signer().err()];
        assert!(
            failures.iter().all(|it| matches!(it, Some(Error::Signer(why)) if why == "it is down")),
            "{failures:?}"
        );
    }

    #[test]
    fn only_the_signer_of_a_ca_with_a_successor_may_fail() {
        let ((mut set, _), down) = (external_set("ca"), Error::Signer(String::new()));
        let old = set.active(NOW).unwrap();
        assert!(!set.can_do_without(&old, &down));
        set.add(&external_set("second").0.active(NOW).unwrap());
        assert!(set.can_do_without(&old, &down) && !set.can_do_without(&old, &Error::KeyMismatch));
    }
}
