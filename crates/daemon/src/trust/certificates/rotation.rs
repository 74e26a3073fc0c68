//! Changes the certificate directory during a rotation. Each change can be repeated, and a node can start after any of
//! its writes.

use std::fs;
use std::sync::Arc;

use bascule_model::id::ClusterId;
use bascule_model::uid::NodeId;
use bascule_pki::authority::{self, Authority, IssuedCert, Leaf};
use bascule_pki::link::LinkTls;
use bascule_pki::revoked::{hex, normalize_serial};
use bascule_pki::secret::PrivateKey;
use bascule_pki::spiffe::SpiffeId;
use bascule_pki::{TlsSource, inventory, node, pem};

use crate::config::tls::TlsConfig;
use crate::disk::data_dir;
use crate::limits::{AUTHORITY_VALID_SECONDS, BACKDATE_SECONDS};
use crate::process::error::{Error, file};
use crate::trust::certificates::{
    AUTHORITY, AUTHORITY_KEY, CertIssuer, OPERATOR, OPERATOR_KEY, PEER_AUTHORITY, WriteMode, now_unix_s, read_optional,
    revoke, serial, staging_path, validity,
};

impl CertIssuer<'_> {
    /// Generates a CA without storing it, and returns its certificate followed by its key. With a `signer`, the key
    /// is created there, and a reference takes its place.
    ///
    /// # Errors
    /// Fails with [`Error::Pki`] or [`Error::Entropy`].
    pub fn generate_successor(&self, cluster: ClusterId, signer: &str) -> Result<String, Error> {
        let serial = serial(self.entropy)?;
        // TLS libraries find issuers and revocation lists by name, so each CA needs its own.
        let name = format!("{} {}", authority::name(cluster), hex(&serial[12..]));
        let mut span = validity(self.clock, AUTHORITY_VALID_SECONDS);
        // A node whose clock is behind must be able to sign a backdated revocation list at once.
        span.not_before_unix_s -= BACKDATE_SECONDS;
        let authority = if signer.is_empty() {
            Authority::create(&name, span, serial)?
        } else {
            self.create_at(signer, &name, span, serial)?
        };
        Ok([authority.certificate_pem(), authority.key().expose_pem()].concat())
    }

    /// Stores and trusts the output of [`CertIssuer::generate_successor`], without issuing from it yet.
    ///
    /// # Errors
    /// Fails with [`Error::File`] or [`Error::Pki`].
    pub fn add_successor(mut self, successor: &[u8]) -> Result<(), Error> {
        let blocks = pem::blocks(std::str::from_utf8(successor).unwrap_or_default());
        let &[certificate, key] = blocks.as_slice() else {
            return Err(bascule_pki::Error::BadPem { what: "CA certificate" }.into());
        };
        let key = PrivateKey::from_pem(key.to_owned())?;
        let successor =
            Authority::load(certificate, key, Some(Arc::new(self.signers.clone())), now_unix_s(self.clock))?;
        // No node may activate a CA before every node can sign with it.
        successor.check_signer()?;
        self.all.add(&successor);
        self.write_keys()?;
        self.renew_list()?;
        self.write(AUTHORITY, self.all.bundle(), 0o644)?;
        let peers = read_optional(&self.folder.join(PEER_AUTHORITY))?;
        if peers.is_empty() || peers.contains(certificate) {
            return Ok(());
        }
        self.write(PEER_AUTHORITY, [certificate, peers.as_str()].concat(), 0o644)
    }

    /// Activates the newest CA and replaces the node and server certificates. Every member must trust that CA first.
    ///
    /// # Errors
    /// Fails with [`Error::File`], [`Error::Pki`] or [`Error::Entropy`].
    pub fn reissue(mut self, tls: &TlsConfig, cluster: ClusterId, node: NodeId) -> Result<(), Error> {
        self.all.activate_newest();
        self.authority = self.all.active(now_unix_s(self.clock))?;
        self.write_keys()?;
        self.renew_list()?;
        self.node(cluster, node, WriteMode::Replace)?;
        if tls.external_server { Ok(()) } else { self.reissue_server(tls) }
    }

    /// Signs a replacement for an operator certificate from an earlier CA, unless that is revoked or its key was moved
    /// away. It changes no file.
    ///
    /// # Errors
    /// Fails like [`CertIssuer::reissue`].
    pub fn next_operator(&self, tls: &TlsConfig, cluster: ClusterId) -> Result<Option<IssuedCert>, Error> {
        if !tls.keeps_operator_key() {
            return Ok(None);
        }
        let text = read_optional(&self.folder.join(OPERATOR))?;
        if text.is_empty() || !self.folder.join(OPERATOR_KEY).exists() {
            return Ok(None);
        }
        let issued = inventory::issuance(&text)?;
        let active = inventory::issuance(self.authority.certificate_pem())?.issuer;
        let revoked = revoke::read(&self.folder)?.map(|list| list.revoked).unwrap_or_default();
        let is_revoked = revoked.iter().any(|serial| normalize_serial(serial) == issued.serial);
        if is_revoked || issued.issuer == active || !authority::is_of_cluster(cluster, &issued.issuer) {
            return Ok(None);
        }
        self.sign(&Leaf::Client(SpiffeId::parse(&issued.identity)?)).map(Some)
    }

    /// Writes the result of [`CertIssuer::next_operator`].
    ///
    /// # Errors
    /// Fails with [`Error::File`].
    pub fn replace_operator(&self, next: IssuedCert) -> Result<(), Error> {
        self.store(next, (OPERATOR, OPERATOR_KEY), WriteMode::Replace)
    }

    /// Trusts only the active CA for peers. Every member must have a certificate from it first.
    ///
    /// # Errors
    /// Fails with [`Error::File`].
    pub fn restrict_peers(&self) -> Result<(), Error> {
        self.write(PEER_AUTHORITY, self.authority.certificate_pem(), 0o644)
    }

    /// Deletes the earlier CAs, and issues the server certificate from the active one.
    ///
    /// # Errors
    /// Fails with [`Error::File`], [`Error::Pki`] or [`Error::Entropy`].
    pub fn retire_earlier(mut self, tls: &TlsConfig) -> Result<(), Error> {
        self.all.retire_earlier();
        if !tls.external_server {
            self.server(&tls.names, WriteMode::Replace)?;
        }
        // Certificates go first, because one without its key would be kept as an operator's addition.
        self.write(AUTHORITY, self.all.bundle(), 0o644)?;
        self.write_keys()?;
        self.renew_list().map(drop)
    }

    /// Issues a node certificate in memory from each CA, for joining and removed nodes. A single CA needs none.
    /// Leaves out the CAs whose signer fails, because a node must start without it.
    ///
    /// # Errors
    /// Fails with [`Error::Pki`] or [`Error::Entropy`].
    pub fn fallback_certificates(&self, cluster: ClusterId, node: NodeId) -> Result<Vec<TlsSource>, Error> {
        let (all, leaf) = (self.all.valid(now_unix_s(self.clock)), node::leaf(cluster, node, &[])?);
        let issue = |authority: &Authority| -> Result<TlsSource, Error> {
            let IssuedCert { certificate_pem: chain, key } =
                authority.issue(&leaf, self.leaf_validity(authority)?, serial(self.entropy)?)?;
            Ok(TlsSource::Pem { chain, key, authorities: authority.certificate_pem().to_owned(), crls: Vec::new() })
        };
        let issued = all.iter().map(issue).filter(|issued| !issued.as_ref().is_err_and(Error::is_of_signer));
        if all.len() > 1 { issued.collect() } else { Ok(Vec::new()) }
    }

    /// Issues the certificates for links to other regions. Without a signer, they stay in memory.
    ///
    /// # Errors
    /// Fails with [`Error::Pki`] or [`Error::Entropy`].
    pub fn link_certificates(&self, tls: &LinkTls) -> Result<(), Error> {
        if !self.external_keys().is_empty() {
            return self.stored_link_certificates(tls);
        }
        Ok(tls.issue(&self.all, serial(self.entropy)?)?)
    }

    /// Returns the certificate of the active CA.
    #[must_use]
    pub fn active_certificate(&self) -> &str {
        self.authority.certificate_pem()
    }

    fn write_keys(&self) -> Result<(), Error> {
        let stored = self.seal.encode(self.all.keys()?.expose_pem().as_bytes());
        self.write(AUTHORITY_KEY, stored.map_err(file("written", &self.folder.join(AUTHORITY_KEY)))?, 0o600)
    }

    fn write(&self, name: &str, text: impl AsRef<[u8]>, mode: u32) -> Result<(), Error> {
        let path = self.folder.join(name);
        let next = staging_path(&path);
        // A file gets its mode only when it is created. If a leftover cannot be removed, the next step reports it.
        let _ = fs::remove_file(&next);
        data_dir::write_new(&next, mode, text.as_ref())?;
        data_dir::commit_staged(&next, &path).map_err(file("written", &path))
    }
}
