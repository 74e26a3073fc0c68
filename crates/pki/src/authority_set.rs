//! The cluster's CAs between a rotation and the retirement of the old ones.
//!
//! They are stored as two PEM texts. The certificates are listed newest first. The first key is that of the active CA,
//! so replacing one file activates another CA.
//!
//! Existing clients trust only an old CA, so it stays until it is retired. Cross-signing would not work with all TLS
//! libraries, because the CA forbids intermediates.

use std::sync::Arc;

use rcgen::PublicKeyData;

use bascule_keyring::signer::ExternalKey;

use crate::authority::Authority;
use crate::authority_key::{AuthorityKey, Signer};
use crate::error::Error;
use crate::secret::PrivateKey;
use crate::{inventory, pem};

/// One or more CAs with their keys.
#[derive(Debug, Clone)]
pub struct AuthoritySet {
    /// Newest first, and never empty.
    own: Vec<(String, PrivateKey)>,
    active: usize,
    /// Certificates without a key, which an operator has added to the bundle.
    foreign: String,
    signer: Option<Arc<dyn Signer>>,
}

impl AuthoritySet {
    /// Pairs certificates with keys. Ignores a later key without a certificate, which an interrupted write leaves.
    ///
    /// # Errors
    /// Fails with [`Error::BadPem`], or with [`Error::KeyMismatch`] if the first key has no certificate.
    pub fn parse(certificates: &str, keys: &PrivateKey) -> Result<Self, Error> {
        inventory::public_key(certificates)?;
        let keys = pem::blocks(keys.expose_pem());
        let pairs = keys.iter().map(|key| AuthorityKey::parse(key, None)).collect::<Result<Vec<_>, _>>()?;
        let (mut own, mut active, mut foreign) = (Vec::new(), None, String::new());
        for certificate in pem::blocks(certificates) {
            let public = inventory::public_key(certificate).unwrap_or_default();
            let Some(position) = pairs.iter().position(|pair| pair.der_bytes() == public) else {
                foreign.push_str(certificate);
                continue;
            };
            active = active.or((position == 0).then_some(own.len()));
            own.push((certificate.to_owned(), PrivateKey::from_pem(keys[position].to_owned())?));
        }
        Ok(Self { own, active: active.ok_or(Error::KeyMismatch)?, foreign, signer: None })
    }

    /// Lets the CAs whose keys are references sign.
    #[must_use]
    pub fn with_signer(self, signer: Arc<dyn Signer>) -> Self {
        Self { signer: Some(signer), ..self }
    }

    /// Returns each CA's certificate with its key at a signer, if it has one, newest first.
    pub fn external_keys(&self) -> impl Iterator<Item = (&str, Option<ExternalKey>)> {
        let external = |key: &PrivateKey| AuthorityKey::parse(key.expose_pem(), None).ok()?.external().cloned();
        self.own.iter().map(move |(certificate, key)| (certificate.as_str(), external(key)))
    }

    /// Whether `error` comes from the signer of a CA that has a successor. That signer, or its key, may be lost for
    /// good, so it must not hold up the move away from it.
    #[must_use]
    pub fn can_do_without(&self, authority: &Authority, error: &Error) -> bool {
        matches!(error, Error::Signer(_)) && self.certificates().next() != Some(authority.certificate_pem())
    }

    /// Returns the bundle that clients trust and are verified with.
    #[must_use]
    pub fn bundle(&self) -> String {
        self.certificates().chain([self.foreign.as_str()]).collect()
    }

    /// Returns the certificates of the cluster's CAs, newest first.
    pub fn certificates(&self) -> impl Iterator<Item = &str> {
        self.own.iter().map(|(certificate, _)| certificate.as_str())
    }

    /// Returns all keys as one PEM text, the active one first.
    ///
    /// # Errors
    /// Fails like [`PrivateKey::from_pem`].
    pub fn keys(&self) -> Result<PrivateKey, Error> {
        let mut keys: Vec<&str> = self.own.iter().map(|(_, key)| key.expose_pem()).collect();
        keys.swap(0, self.active);
        PrivateKey::from_pem(keys.concat())
    }

    /// Returns the CA that issues node and client certificates.
    ///
    /// # Errors
    /// Fails like [`Authority::from_pem`].
    pub fn active(&self, now_unix_s: i64) -> Result<Authority, Error> {
        let (certificate, key) = &self.own[self.active];
        Authority::load(certificate, key.clone(), self.signer.clone(), now_unix_s)
    }

    /// Returns the CAs that are valid now, newest first.
    #[must_use]
    pub fn valid(&self, now_unix_s: i64) -> Vec<Authority> {
        let all = self
            .own
            .iter()
            .map(|(certificate, key)| Authority::load(certificate, key.clone(), self.signer.clone(), now_unix_s));
        all.flatten().collect()
    }

    /// Adds a CA without activating it. Adding it again changes nothing.
    pub fn add(&mut self, authority: &Authority) {
        if self.certificates().all(|known| known != authority.certificate_pem()) {
            self.own.insert(0, (authority.certificate_pem().to_owned(), authority.key().clone()));
            self.active += 1;
        }
    }

    /// Makes the newest CA the active one.
    pub const fn activate_newest(&mut self) {
        self.active = 0;
    }

    /// Drops the CAs that are older than the active one.
    pub fn retire_earlier(&mut self) {
        self.own.truncate(self.active + 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authority::Validity;

    #[test]
    fn files_written_partly_keep_the_active_authority_and_foreign_certificates() {
        let validity = Validity { not_before_unix_s: 0, not_after_unix_s: 100 };
        let [old, new, foreign] =
            ["old", "new", "foreign"].map(|name| Authority::create(name, validity, [1; 16]).unwrap());
        let check = |bundle: &str, keys: &PrivateKey, active: &Authority, count: usize| {
            let set = AuthoritySet::parse(bundle, keys).unwrap();
            assert_eq!(set.active(1).unwrap().certificate_pem(), active.certificate_pem());
            assert_eq!(set.valid(1).len(), count);
            assert!(set.bundle().ends_with(foreign.certificate_pem()));
            set
        };
        let first = [old.certificate_pem(), foreign.certificate_pem()].concat();
        let mut set = check(&first, old.key(), &old, 1);
        set.add(&new);
        set.add(&new);
        check(&first, &set.keys().unwrap(), &old, 1);
        check(&set.bundle(), &set.keys().unwrap(), &old, 2);
        set.activate_newest();
        let both_keys = set.keys().unwrap();
        check(&set.bundle(), &both_keys, &new, 2);
        set.retire_earlier();
        check(&set.bundle(), &both_keys, &new, 1);
        assert!(matches!(AuthoritySet::parse(&set.bundle(), old.key()), Err(Error::KeyMismatch)));
    }
}
