//! Issues, renews, revokes and stores the certificates of the cluster CA.
//!
//! In: the CA key in the certificate directory, subject names, the current time.
//! Out: certificates with their keys, revocation lists.
//! Never: replaces a file unless asked to, or drops an entry from the revocation list.

mod external;
pub mod issue;
pub mod notes;
pub mod propagation;
pub mod renewal;
pub mod revoke;
pub mod role;
pub mod rotation;

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bascule_keyring::seal::Seal;
use bascule_model::ambient::{Clock, Entropy};
use bascule_model::id::ClusterId;
use bascule_model::uid::NodeId;
use bascule_pki::authority::{self, Authority, IssuedCert, Leaf, Validity};
use bascule_pki::authority_set::AuthoritySet;
use bascule_pki::secret::{PrivateKey, write_private};
use bascule_pki::spiffe::SpiffeId;
use bascule_pki::{inventory, node, server_certificate};

use crate::config::signers::NodeSigners;
use crate::config::tls::TlsConfig;
use crate::disk::data_dir;
use crate::limits::{AUTHORITY_VALID_SECONDS, BACKDATE_SECONDS, LEAF_VALID_SECONDS};
use crate::process::error::{Error, file};

/// File name of the certificates of the CAs that verify peers. It exists only after a rotation of the CA.
pub const PEER_AUTHORITY: &str = "peer-authority.pem";
/// File name of the certificates of all CAs that are not retired.
pub const AUTHORITY: &str = "authority.pem";
/// File name of their keys, or of the references to their keys at a signer.
pub const AUTHORITY_KEY: &str = "authority.key";
/// File name of the operator certificate, which the CLI uses.
pub const OPERATOR: &str = "operator.pem";
/// File name of the operator key.
pub const OPERATOR_KEY: &str = "operator.key";
/// File name of the certificate for local receivers. Only `dev` creates it.
pub const RECEIVER: &str = "receiver.pem";
const RECEIVER_KEY: &str = "receiver.key";
/// File name of the certificate that the node presents to its peers.
pub const NODE: &str = "node.pem";
/// File name of the node key.
pub const NODE_KEY: &str = "node.key";
const SERVER: &str = "server.pem";
/// File name of the server key.
pub const SERVER_KEY: &str = "server.key";
/// File name of the CAs that verify the nodes, if `tls.certificate` is set. `init` writes it for its context file.
pub const SERVER_AUTHORITY: &str = "server-authority.pem";
/// File name of the certificates for links to other regions. It exists only with a signer.
const LINK: &str = "link.pem";
const REVOKED: &str = "revoked.pem";
/// File name of the CLI context that `init` writes.
pub const CONTEXT: &str = "context.toml";

/// Whether existing files may be replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteMode {
    /// Never replace a file.
    Create,
    /// Replace each existing file atomically.
    Replace,
}

/// Issues certificates from the cluster CA into the certificate directory.
pub struct CertIssuer<'a> {
    /// The active CA.
    authority: Authority,
    all: AuthoritySet,
    folder: PathBuf,
    seal: Seal,
    signers: NodeSigners,
    clock: &'a dyn Clock,
    entropy: &'a dyn Entropy,
}

/// Returns the path of the cluster CA's revocation list. The file exists only after the first revocation.
#[must_use]
pub fn own_crl(folder: &Path) -> PathBuf {
    folder.join(REVOKED)
}

/// Returns every file that `init` writes to the certificate directory. The cluster CA and node certificate are included
/// even if the API uses external certificates.
#[must_use]
pub fn files(tls: &TlsConfig) -> Vec<PathBuf> {
    let ours = [AUTHORITY, AUTHORITY_KEY, PEER_AUTHORITY, NODE, NODE_KEY, REVOKED];
    let server = [SERVER, SERVER_KEY].into_iter().filter(|_| !tls.external_server);
    let operator = [OPERATOR, OPERATOR_KEY, CONTEXT, SERVER_AUTHORITY].into_iter().filter(|_| !tls.external);
    let names = ours.into_iter().chain(server).chain(operator);
    names.map(|name| tls.folder.join(name)).collect()
}

/// SPIFFE ids of the first administrator.
///
/// # Errors
/// Fails if [`operator`] fails.
pub fn administrators(tls: &TlsConfig, cluster: ClusterId) -> Result<Vec<String>, Error> {
    if tls.operators.is_empty() {
        return Ok(vec![operator(tls, cluster)?.as_str().to_owned()]);
    }
    Ok(tls.operators.iter().cloned().collect())
}

/// Returns the identity for the operator certificate.
///
/// # Errors
/// Fails with [`Error::Pki`] if the SPIFFE id is invalid. An id derived from the cluster id is always valid.
pub fn operator(tls: &TlsConfig, cluster: ClusterId) -> Result<SpiffeId, Error> {
    match tls.operators.first() {
        Some(id) => Ok(SpiffeId::parse(id)?),
        None => Ok(SpiffeId::parse(&format!("spiffe://{cluster}/operator"))?),
    }
}

impl<'a> CertIssuer<'a> {
    /// Creates a new CA in the certificate directory.
    ///
    /// # Errors
    /// Fails with [`Error::File`], [`Error::Pki`] or [`Error::Entropy`].
    pub fn create(
        TlsConfig { folder, seal, signers, .. }: &TlsConfig,
        cluster: ClusterId,
        clock: &'a dyn Clock,
        entropy: &'a dyn Entropy,
    ) -> Result<Self, Error> {
        data_dir::create_dir(folder)?;
        let authority =
            Authority::create(&authority::name(cluster), validity(clock, AUTHORITY_VALID_SECONDS), serial(entropy)?)?;
        write_private(&folder.join(AUTHORITY_KEY), authority.key(), seal)?;
        data_dir::write_new(&folder.join(AUTHORITY), 0o644, authority.certificate_pem().as_bytes())?;
        let all = AuthoritySet::parse(authority.certificate_pem(), authority.key())?;
        Ok(Self {
            authority,
            all,
            folder: folder.clone(),
            seal: seal.clone(),
            signers: signers.clone(),
            clock,
            entropy,
        })
    }

    /// Loads the CA from the certificate directory.
    ///
    /// # Errors
    /// Fails with [`Error::File`] or [`Error::Pki`].
    pub fn open(
        TlsConfig { folder, seal, signers, .. }: &TlsConfig,
        clock: &'a dyn Clock,
        entropy: &'a dyn Entropy,
    ) -> Result<Self, Error> {
        let path = folder.join(AUTHORITY);
        let certificate = bascule_pki::pem::read(&path).map_err(file("read", &path))?;
        let key = PrivateKey::read(&folder.join(AUTHORITY_KEY), seal)?;
        let all = AuthoritySet::parse(&certificate, &key)?.with_signer(Arc::new(signers.clone()));
        Ok(Self {
            authority: all.active(now_unix_s(clock))?,
            all,
            folder: folder.clone(),
            seal: seal.clone(),
            signers: signers.clone(),
            clock,
            entropy,
        })
    }

    /// Issues the certificate that a node presents to its peers.
    ///
    /// # Errors
    /// Fails with [`Error::File`], [`Error::Pki`] or [`Error::Entropy`].
    pub fn node(&self, cluster: ClusterId, node: NodeId, mode: WriteMode) -> Result<(), Error> {
        self.issue(&node::leaf(cluster, node, &[])?, (NODE, NODE_KEY), mode)
    }

    /// Signs a joining node's certificate request and returns the certificate as PEM.
    ///
    /// # Errors
    /// Fails with [`Error::Pki`] or [`Error::Entropy`].
    pub fn sign_node(&self, cluster: ClusterId, node: NodeId, request: &str) -> Result<String, Error> {
        Ok(self.authority.sign(
            request,
            &node::leaf(cluster, node, &[])?,
            self.leaf_validity(&self.authority)?,
            serial(self.entropy)?,
        )?)
    }

    /// Returns the CA certificate, key and revocation list as PEM. The list is an empty string if it does not exist.
    ///
    /// # Errors
    /// Fails if the revocation list cannot be read.
    pub fn export_pem(&self) -> Result<(String, String, String), Error> {
        let keys = self.all.keys()?.expose_pem().to_owned();
        Ok((self.all.bundle(), keys, read_optional(&own_crl(&self.folder))?))
    }

    /// Issues the server's certificate for `names`.
    ///
    /// # Errors
    /// Fails with [`Error::File`], [`Error::Pki`] or [`Error::Entropy`].
    pub fn server(&self, names: &[String], mode: WriteMode) -> Result<(), Error> {
        self.issue(&Leaf::Server(names.to_vec()), (SERVER, SERVER_KEY), mode)
    }

    /// Issues the operator's certificate.
    ///
    /// # Errors
    /// Fails like [`CertIssuer::server`].
    pub fn operator(&self, id: SpiffeId, mode: WriteMode) -> Result<(), Error> {
        self.issue(&Leaf::Client(id), (OPERATOR, OPERATOR_KEY), mode)
    }

    /// Issues a certificate for a receiver on this machine.
    ///
    /// # Errors
    /// Fails like [`CertIssuer::server`].
    pub fn receiver(&self, mode: WriteMode) -> Result<(), Error> {
        let names = ["localhost", "127.0.0.1", "::1"].map(str::to_owned).to_vec();
        self.issue(&Leaf::Server(names), (RECEIVER, RECEIVER_KEY), mode)
    }

    /// Returns the validity period for a new certificate, capped at the CA's expiry.
    fn leaf_validity(&self, authority: &Authority) -> Result<Validity, Error> {
        let whole = validity(self.clock, LEAF_VALID_SECONDS);
        let authority = inventory::parse_pem(authority.certificate_pem())?;
        let until = authority.first().map_or(i64::MAX, |facts| facts.not_after_unix_s);
        Ok(Validity { not_after_unix_s: whole.not_after_unix_s.min(until), ..whole })
    }

    fn issue(&self, leaf: &Leaf, files: (&str, &str), mode: WriteMode) -> Result<(), Error> {
        self.store(self.sign(leaf)?, files, mode)
    }

    fn sign(&self, leaf: &Leaf) -> Result<IssuedCert, Error> {
        // Until a CA is retired, some clients may trust no later one.
        let oldest = matches!(leaf, Leaf::Server(_)).then(|| self.all.valid(now_unix_s(self.clock)).pop()).flatten();
        let authority = oldest.as_ref().unwrap_or(&self.authority);
        Ok(authority.issue(leaf, self.leaf_validity(authority)?, serial(self.entropy)?)?)
    }

    fn store(&self, issued: IssuedCert, (certificate, key): (&str, &str), mode: WriteMode) -> Result<(), Error> {
        let IssuedCert { certificate_pem, key: secret } = issued;
        let (certificate, key) = (self.folder.join(certificate), self.folder.join(key));
        match mode {
            WriteMode::Create => {
                write_private(&key, &secret, &self.seal)?;
                data_dir::write_new(&certificate, 0o644, certificate_pem.as_bytes())
            }
            WriteMode::Replace => {
                let next = staging_path(&key);
                match fs::remove_file(&next) {
                    Err(error) if error.kind() != ErrorKind::NotFound => return Err(file("removed", &next)(error)),
                    _ => {}
                }
                // Write both files before replacing either, so that a full disk cannot leave a key without its
                // certificate.
                write_private(&next, &secret, &self.seal)?;
                let next_certificate = staging_path(&certificate);
                data_dir::stage(&next_certificate, certificate_pem.as_bytes())
                    .map_err(file("written", &next_certificate))?;
                data_dir::rename_staged(&next, &key).map_err(file("replaced", &key))?;
                data_dir::commit_staged(&next_certificate, &certificate).map_err(file("replaced", &certificate))
            }
        }
    }
}

/// Renders the operator's context file. `folder` is the path prefix of the certificates, relative to the context file.
#[must_use]
pub fn context(endpoint: &str, folder: &str) -> String {
    let [ca, certificate, key] = [AUTHORITY, OPERATOR, OPERATOR_KEY].map(|name| format!("{folder}{name}"));
    context_of(endpoint, &ca, &certificate, &key)
}

/// Renders a context file that refers to the given files.
#[must_use]
pub fn context_of(endpoint: &str, ca: &str, certificate: &str, key: &str) -> String {
    format!(
        "# The cluster endpoint and credentials for the `bascule` CLI.\nendpoint = \"{endpoint}\"\nca = \
         \"{ca}\"\ncertificate = \"{certificate}\"\nkey = \"{key}\"\n"
    )
}

/// Returns the CAs with which clients verify the nodes, and a note if the one of `tls.certificate` is not among them.
///
/// # Errors
/// Fails if a certificate file cannot be read.
pub fn server_authorities(tls: &TlsConfig) -> Result<(String, &'static str), Error> {
    let own = read_optional(&tls.folder.join(AUTHORITY))?;
    if !tls.external_server {
        return Ok((own, ""));
    }
    let chain = read_optional(&tls.certificate)?;
    let roots = if chain.is_empty() { chain } else { server_certificate::roots_of(&chain)? };
    let note =
        "This machine does not know the root CA of `tls.certificate`. Append it to the `ca` file of the new context.\n";
    Ok((own + &roots, if roots.is_empty() { note } else { "" }))
}

/// Reads a PEM file, or returns an empty string if it does not exist.
///
/// # Errors
/// Fails if the file exists but cannot be read.
pub fn read_optional(path: &Path) -> Result<String, Error> {
    match bascule_pki::pem::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        other => other.map_err(file("read", path)),
    }
}

/// Returns the temporary file through which `path` is replaced.
#[must_use]
pub fn staging_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".next");
    PathBuf::from(name)
}

fn serial(entropy: &dyn Entropy) -> Result<[u8; 16], Error> {
    let mut bytes = [0; 16];
    entropy.fill(&mut bytes)?;
    Ok(bytes)
}

fn validity(clock: &dyn Clock, seconds: i64) -> Validity {
    let now = now_unix_s(clock);
    Validity { not_before_unix_s: now - BACKDATE_SECONDS, not_after_unix_s: now.saturating_add(seconds) }
}

/// Seconds since the Unix epoch.
pub fn now_unix_s(clock: &dyn Clock) -> i64 {
    i64::try_from(clock.wall().0 / 1_000).unwrap_or(i64::MAX)
}
