//! What a node does differently when a CA's key is at a signer.

use std::sync::Arc;

use bascule_keyring::signer::{ExternalKey, KeyUse};
use bascule_pki::authority::{Authority, Validity};
use bascule_pki::link::LinkTls;
use bascule_pki::secret::PrivateKey;

use crate::config::tls::TlsConfig;
use crate::disk::data_dir;
use crate::process::error::{Error, file};
use crate::trust::certificates::{
    CertIssuer, LINK, NODE_KEY, WriteMode, now_unix_s, read_optional, serial, staging_path,
};

impl Error {
    /// Whether a signer has failed, and not one of the node's files.
    #[must_use]
    pub const fn is_of_signer(&self) -> bool {
        matches!(self, Self::Pki(bascule_pki::Error::Signer(_)))
    }

    /// Returns the error followed by `advice`, which is about the node's files, or by the advice for a signer.
    #[must_use]
    pub fn with_file_advice(&self, advice: &str) -> String {
        format!("{}{}", self.chain(), if self.is_of_signer() { " (docs/security/signer.md)" } else { advice })
    }
}

impl CertIssuer<'_> {
    /// Checks that the active CA can sign now.
    ///
    /// # Errors
    /// Fails if its signer does.
    pub fn check_signer(&self) -> Result<(), Error> {
        Ok(self.authority.check_signer()?)
    }

    /// Returns the provider that holds the active CA's key, or nothing if this node holds it.
    #[must_use]
    pub fn signer(&self) -> &str {
        self.authority.external_key().map_or("", |key| key.provider.as_str())
    }

    /// Returns the certificates of the CAs whose keys are at a signer, with those keys.
    #[must_use]
    pub fn external_keys(&self) -> Vec<(String, ExternalKey)> {
        self.all.external_keys().filter_map(|(certificate, key)| Some((certificate.to_owned(), key?))).collect()
    }

    pub(super) fn create_at(
        &self,
        signer: &str,
        name: &str,
        span: Validity,
        serial: [u8; 16],
    ) -> Result<Authority, Error> {
        let key = self.signers.create_blocking(signer, KeyUse::Authority);
        let key = key.map_err(|error| bascule_pki::Error::Signer(error.to_string()))?;
        Ok(Authority::create_at(&key, Arc::new(self.signers.clone()), name, span, serial)?)
    }

    /// Replaces the server certificate, or keeps it until the retirement if only a signer that the cluster is leaving
    /// could sign it.
    pub(super) fn reissue_server(&self, tls: &TlsConfig) -> Result<(), Error> {
        let oldest = self.all.valid(now_unix_s(self.clock)).pop();
        match self.server(&tls.names, WriteMode::Replace) {
            Err(Error::Pki(error)) if oldest.is_some_and(|it| self.all.can_do_without(&it, &error)) => {
                tracing::warn!(%error, "keeping the server certificate until the old keys are retired");
                Ok(())
            }
            replaced => replaced,
        }
    }

    /// Loads the link certificates from their file, and renews them there. They are for the node's key, so the file
    /// holds no secret.
    pub(super) fn stored_link_certificates(&self, tls: &LinkTls) -> Result<(), Error> {
        let (path, key) = (self.folder.join(LINK), PrivateKey::read(&self.folder.join(NODE_KEY), &self.seal)?);
        // A damaged file is replaced.
        let stored = read_optional(&path).unwrap_or_default();
        let current = tls.issue_or_reuse(&self.all, &key, &stored, serial(self.entropy)?)?;
        if current == stored {
            return Ok(());
        }
        data_dir::replace(&path, &staging_path(&path), current.as_bytes()).map_err(file("written", &path))
    }
}
