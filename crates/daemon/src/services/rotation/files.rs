//! Changes this node's key files and certificates, and puts their content to use. All calls block.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use bascule_api::admin::v1::ClusterAuthority;
use bascule_api::time::timestamp;
use bascule_ingress::key_status::{KeyStatus, KeySummary};
use bascule_keyring::key_store::SecretBytes;
use bascule_keyring::live_keys::LiveKeys;
use bascule_keyring::node_keys::{self, NodeKeys};
use bascule_keyring::root_keys::RootKeys;
use bascule_keyring::seal::Seal;
use bascule_keyring::secret::Secret;
use bascule_keyring::signer::ExternalKey;
use bascule_model::id::ClusterId;
use bascule_model::time::Millis;
use bascule_model::uid::NodeId;
use bascule_pki::authority::IssuedCert;
use bascule_pki::link::LinkTls;
use bascule_pki::peering::PeerTls;
use bascule_pki::server::ServerTls;
use bascule_pki::{inventory, pem};

use crate::config::Settings;
use crate::config::signers::NodeSigners;
use crate::config::tls::TlsConfig;
use crate::disk::file_copies;
use crate::process::error::{Error, file};
use crate::process::system::Env;
use crate::services::base::BaseServices;
use crate::services::bootstrap::Bootstrap;
use crate::trust::certificates::{self, AUTHORITY, CertIssuer};
use crate::trust::renewal::RenewalService;
use crate::trust::seal::files::{self as key_files, NEW_ROOT_KEY};
use crate::trust::{key_providers, peer_setup};

/// The files that a rotation changes, and the services that use them.
pub struct RotatedFiles {
    pub(super) cluster: ClusterId,
    pub(super) node: NodeId,
    pub(super) peer_tls: Option<Arc<PeerTls>>,
    pub(super) link_tls: Arc<LinkTls>,
    pub(super) status: Arc<KeyStatus>,
    pub(super) env: Env,
    data: PathBuf,
    root_key: PathBuf,
    key_folder: PathBuf,
    seal: Seal,
    pub(super) keys: LiveKeys,
    api_tls: Arc<ServerTls>,
    renewal: Arc<RenewalService>,
    pub(super) signers: NodeSigners,
    providers: Vec<String>,
    /// The keys of the CAs that are at a signer.
    pub(super) external_keys: Mutex<Vec<ExternalKey>>,
}

impl RotatedFiles {
    /// Reads the files and publishes their summary.
    ///
    /// # Errors
    /// Fails if a file is unreadable or invalid.
    pub fn open(settings: &Settings, bootstrap: &Bootstrap, services: &BaseServices, env: &Env) -> Result<Self, Error> {
        let files = Self {
            cluster: bootstrap.identity.cluster,
            node: bootstrap.identity.node,
            peer_tls: services.peer_tls.clone(),
            link_tls: Arc::clone(&services.regions.tls),
            status: Arc::clone(&services.key_status),
            env: env.clone(),
            data: settings.node.data.clone(),
            root_key: settings.root_key.clone(),
            key_folder: settings.key_folder.clone(),
            seal: settings.seal().clone(),
            keys: bootstrap.keys.clone(),
            api_tls: Arc::clone(&bootstrap.tls),
            renewal: Arc::clone(&bootstrap.renewal),
            signers: settings.tls.signers.clone(),
            providers: key_providers::configured(settings)?.iter().map(|it| it.name().to_owned()).collect(),
            external_keys: Mutex::default(),
        };
        files.publish()?;
        Ok(files)
    }

    /// Generates a CA, as the content of a transfer file.
    pub(super) fn generate_authority(&self, signer: &str) -> Result<SecretBytes, Error> {
        let (_lock, tls) = self.renewal.lock_files();
        Ok(self.issuer(&tls)?.generate_successor(self.cluster, signer)?.into_bytes().into())
    }

    /// Generates a root key, as the content of a transfer file, and an at-rest key that it wraps.
    pub(super) fn generate_root_key(&self) -> Result<(SecretBytes, Vec<u8>), Error> {
        let root = RootKeys::new(Secret::generate(&*self.env.entropy)?, Arc::clone(&self.env.entropy));
        Ok((root.text(), NodeKeys::new_generation(self.cluster, &root.active(), &*self.env.entropy)?))
    }

    /// See [`CertIssuer::next_operator`].
    pub(super) fn next_operator(&self) -> Result<Option<IssuedCert>, Error> {
        let (_lock, tls) = self.renewal.lock_files();
        self.issuer(&tls)?.next_operator(&tls, self.cluster)
    }

    /// Changes the certificate directory and reloads both listeners.
    pub(super) fn change_certificates(
        &self,
        change: impl FnOnce(CertIssuer<'_>, &TlsConfig) -> Result<(), Error>,
    ) -> Result<(), String> {
        let work = || -> Result<(), Error> {
            let (_lock, tls) = self.renewal.lock_files();
            change(self.issuer(&tls)?, &tls)?;
            if let Some(peers) = &self.peer_tls {
                peers.material().replace(peer_setup::source(&tls))?;
            }
            Ok(self.api_tls.reload()?)
        };
        work().and_then(|()| self.publish()).map_err(|error| {
            error.with_file_advice("; the daemon must be able to read authority.key and to write to `tls.folder`")
        })?;
        // Refresh the expiry times in the metrics and the cluster status.
        self.renewal.renew_due();
        Ok(())
    }

    /// Adds a root key to `keys.root`, and then its at-rest key to the data folder. If `keys.root` cannot be written,
    /// leaves the key in a file for the operator, unless the node is sealed.
    pub(super) fn add_root_key(&self, text: &[u8], wrapped: &[u8]) -> Result<(), String> {
        let line = RootKeys::parse(text, Arc::clone(&self.env.entropy)).ok_or("the new root key is damaged")?;
        let (new, copy) = (line.active(), self.key_folder.join(format!("{NEW_ROOT_KEY}{}", line.id())));
        let appended = {
            // A rewrap of the seal replaces the same file.
            let _lock = self.renewal.lock_files();
            self.load_root().map_err(|error| error.chain())?.append(Arc::clone(&new), &self.root_key, &self.seal)
        };
        if let Err(error) = appended {
            if !self.seal.is_plain() {
                return Err(format!("{}; make the folder of `keys.root` writable", Error::Keys(error).chain()));
            }
            if !copy.exists() {
                line.store(&copy, &self.seal).map_err(|error| Error::Keys(error).chain())?;
            }
            return Err(format!(
                "{}; make the folder of `keys.root` writable, or append `{}` to the root key file yourself",
                Error::Keys(error).chain(),
                copy.display()
            ));
        }
        if copy.exists() {
            erase(&copy)?;
        }
        self.try_change_keys(|keys| Ok(keys.add_generation(self.cluster, &new, wrapped)?))
            .map_err(|error| error.chain())
    }

    /// Removes the root keys before the active one from `keys.root` and from memory. The `keys` file stops requiring
    /// them first, so that the node can start after a crash in between.
    pub(super) fn destroy_earlier_root_keys(&self) -> Result<(), String> {
        self.change_keys(NodeKeys::release_earlier_roots)?;
        let shrink = || -> Result<(), Error> {
            let _lock = self.renewal.lock_files();
            let root = self.load_root()?;
            let keys = NodeKeys::load(&self.data, self.cluster, &root)?;
            key_files::warn_unless_overwritten(&self.root_key, root.keep_required(&keys, &self.root_key, &self.seal)?);
            Ok(())
        };
        shrink().map_err(|error| {
            let by_hand = format!(", or delete all its lines but the one that ends with `{}`", self.keys.root.id());
            let by_hand = if self.seal.is_plain() { by_hand.as_str() } else { "" };
            format!("{}; make the folder of `keys.root` writable{by_hand}", error.chain())
        })?;
        // An abandoned rotation may have left its key for the operator.
        for copy in key_files::in_folder(&self.key_folder, |name| name.starts_with(NEW_ROOT_KEY)).unwrap_or_default() {
            erase(&copy)?;
        }
        self.change_keys(|_| ())
    }

    /// Changes the `keys` file in the data folder, and then the keys in use.
    pub(super) fn change_keys(&self, change: fn(&mut NodeKeys)) -> Result<(), String> {
        let changed = self.try_change_keys(|keys| {
            change(keys);
            Ok(())
        });
        changed.map_err(|error| error.chain())
    }

    fn try_change_keys(&self, change: impl FnOnce(&mut NodeKeys) -> Result<(), Error>) -> Result<(), Error> {
        let lock = self.renewal.lock_files();
        // Read the root keys from disk, so that the next start can read what is written here.
        let root = self.load_root()?;
        let mut keys = NodeKeys::load(&self.data, self.cluster, &root)?;
        change(&mut keys)?;
        file_copies::forget(&self.data, node_keys::FILE_NAME).map_err(file("written", &self.data))?;
        keys.rewrap(&self.data, self.cluster, &*keys.check_root_keys(&root)?, &*self.env.entropy)?;
        self.keys.install(&root, &keys)?;
        drop(lock);
        self.publish()
    }

    /// Updates the summary and the certificates for joining and removed nodes and for linked regions.
    pub(super) fn publish(&self) -> Result<(), Error> {
        let (_lock, tls) = self.renewal.lock_files();
        // A node can run without the CA's key, and with external certificates even without the CA.
        let bundle = certificates::read_optional(&tls.folder.join(AUTHORITY))?;
        let issuer = self.issuer(&tls);
        let advise =
            |error: &Error| error.with_file_advice("; it needs the cluster CA's `authority.key` in `tls.folder`");
        let issued = match &issuer {
            Ok(issuer) => issuer.link_certificates(&self.link_tls).map_err(|error| advise(&error)),
            Err(error) => Err(advise(error)),
        };
        if let Err(why) = issued {
            self.link_tls.set_problem(why);
        }
        let issuer = issuer.ok();
        let blocks = pem::blocks(&bundle);
        let active = issuer.as_ref().map(CertIssuer::active_certificate).or(blocks.first().copied());
        let mut summary = KeySummary {
            root_key_id: self.keys.root.id(),
            accepts_old_sessions: NodeKeys::load(&self.data, self.cluster, &*self.keys.root)?.accepts_earlier(),
            providers: self.providers.clone(),
            ..KeySummary::default()
        };
        for certificate in blocks {
            self.describe_authority(&mut summary, certificate, Some(certificate) == active)?;
        }
        let external = issuer.as_ref().map(CertIssuer::external_keys).unwrap_or_default();
        for authority in &mut summary.authorities {
            let key = external.iter().find(|(certificate, _)| *certificate == authority.certificate);
            (authority.signer, authority.signer_key) =
                key.map(|(_, key)| (key.provider.clone(), key.identifier.clone())).unzip();
        }
        *self.external_keys.lock().unwrap_or_else(PoisonError::into_inner) =
            external.into_iter().map(|(_, key)| key).collect();
        if let Some(peers) = &self.peer_tls {
            let sources =
                issuer.as_ref().map(|issuer| issuer.fallback_certificates(self.cluster, self.node)).transpose()?;
            peers.set_fallback_certificates(sources.unwrap_or_default(), &self.env.clock)?;
            summary.join_authority = active.map(inventory::fingerprint_sha256).transpose()?;
        }
        self.status.set_summary(summary);
        Ok(())
    }

    fn describe_authority(&self, summary: &mut KeySummary, certificate: &str, active: bool) -> Result<(), Error> {
        let Some(facts) = inventory::parse_pem(certificate)?.pop() else { return Ok(()) };
        if !active && !bascule_pki::authority::is_of_cluster(self.cluster, &facts.subject) {
            return Ok(());
        }
        if summary.authorities.iter().any(|newer| newer.active) {
            summary.old_issuers.push(inventory::subject_der(certificate)?);
        }
        summary.issuers.push(inventory::subject_der(certificate)?);
        summary.authorities.push(ClusterAuthority {
            expiration_time: Some(timestamp(Millis(facts.not_after_unix_s.unsigned_abs().saturating_mul(1_000)))),
            subject: facts.subject,
            active,
            certificate: certificate.to_owned(),
            ..ClusterAuthority::default()
        });
        Ok(())
    }

    fn issuer(&self, tls: &TlsConfig) -> Result<CertIssuer<'_>, Error> {
        CertIssuer::open(tls, &*self.env.clock, &*self.env.entropy)
    }

    fn load_root(&self) -> Result<RootKeys, Error> {
        Ok(RootKeys::load(&self.root_key, &self.data, &self.seal, Arc::clone(&self.env.entropy))?)
    }
}

fn erase(copy: &Path) -> Result<(), String> {
    key_files::erase(copy).map_err(|error| format!("cannot remove `{}`: {error}", copy.display()))
}
