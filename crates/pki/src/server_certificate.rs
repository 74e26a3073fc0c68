//! A certificate that one listener presents in place of the node's server certificate.
//!
//! It is reloaded by itself, so that a problem with it cannot keep a revocation from reaching the listeners.

use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use base64::prelude::{BASE64_STANDARD, Engine};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use x509_parser::prelude::{FromDer, X509Certificate};

use bascule_keyring::seal::Seal;
use bascule_model::ambient::Clock;

use crate::error::{Error, handshake};
use crate::inventory;
use crate::material::{certificates, now_unix_s, provider};
use crate::secret::{PrivateKey, read_public};
use crate::server::{key_pair_error, versioned, without_resumption};
use crate::stream::{TlsStream, unbuffered};
use crate::watch::{FileVersion, FileWatch, stamp};

/// The PEM files of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The chain, leaf first.
    pub chain: PathBuf,
    /// The leaf's private key.
    pub key: PathBuf,
}

/// The certificates of the listeners that have their own.
#[derive(Debug, Clone, Default)]
pub struct ListenerCertificates {
    /// For [`crate::server::ServerTls::accept_https`].
    pub https: Option<Arc<ServerCertificate>>,
    /// For [`crate::server::ServerTls::accept_browser`].
    pub browsers: Option<Arc<ServerCertificate>>,
}

/// A certificate and its key.
pub struct ServerCertificate {
    files: CertificateFiles,
    current: ArcSwap<CertifiedKey>,
    watch: Mutex<FileWatch>,
    clock: Arc<dyn Clock>,
}

impl CertificateFiles {
    fn load(&self, clock: &dyn Clock) -> Result<Arc<CertifiedKey>, Error> {
        let chain = certificates(&read_public(&self.chain)?, "certificate chain")?;
        for certificate in &chain {
            inventory::parse_der(certificate)?.check_valid_at(now_unix_s(clock))?;
        }
        let key = PrivateKey::read(&self.key, &Seal::default())?.der()?;
        CertifiedKey::from_der(chain, key, &provider()).map(Arc::new).map_err(key_pair_error)
    }

    fn stamps(&self) -> Vec<FileVersion> {
        vec![stamp(&self.chain), stamp(&self.key)]
    }
}

impl ServerCertificate {
    /// Reads the files.
    ///
    /// # Errors
    /// Fails if they are unreadable, invalid or expired, or do not match.
    pub fn load(files: CertificateFiles, clock: Arc<dyn Clock>) -> Result<Arc<Self>, Error> {
        let mut watch = FileWatch::default();
        watch.mark_loaded(files.stamps());
        Ok(Arc::new(Self { current: ArcSwap::new(files.load(&*clock)?), files, watch: Mutex::new(watch), clock }))
    }

    /// Reads the files again if they have changed and are now stable. Returns whether it did.
    ///
    /// # Errors
    /// Fails like [`Self::load`], and keeps the previous certificate.
    pub fn refresh(&self) -> Result<bool, Error> {
        let mut watch = self.watch.lock().unwrap_or_else(PoisonError::into_inner);
        if !watch.poll(self.files.stamps()) {
            return Ok(false);
        }
        watch.mark_loaded(self.files.stamps());
        self.current.store(self.files.load(&*self.clock).inspect_err(|_| watch.mark_failed())?);
        Ok(true)
    }

    /// When the first certificate of the chain expires, in seconds since the Unix epoch.
    pub fn until_unix_s(&self) -> i64 {
        let current = self.current.load();
        current.cert.iter().flat_map(inventory::parse_der).map(|it| it.not_after_unix_s).min().unwrap_or(0)
    }

    /// Performs a handshake for HTTP/1.1 without a client certificate.
    ///
    /// # Errors
    /// Fails if the handshake does, or takes longer than `limit`.
    pub async fn accept(self: Arc<Self>, tcp: TcpStream, limit: Duration) -> Result<TlsStream, Error> {
        let config = versioned(rustls::DEFAULT_VERSIONS, &self.clock)?.with_no_client_auth().with_cert_resolver(self);
        let acceptor = TlsAcceptor::from(without_resumption(config, vec![b"http/1.1".to_vec()]));
        let accepted = tokio::time::timeout(limit, Box::pin(acceptor.accept(unbuffered(tcp)))).await;
        let accepted = accepted.map_err(|_| Error::HandshakeTimeout { limit_ms: limit.as_millis() })?;
        Ok(TlsStream(Box::new(accepted.map_err(handshake)?.into())))
    }
}

impl ResolvesServerCert for ServerCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current.load_full())
    }
}

impl fmt::Debug for ServerCertificate {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_tuple("ServerCertificate").field(&self.files).finish()
    }
}

/// Returns as PEM the root CAs that have signed a certificate of `chain`, among the system's and the chain's own.
///
/// # Errors
/// Fails if `chain` has no certificate.
pub fn roots_of(chain: &str) -> Result<String, Error> {
    let chain = certificates(chain, "certificate chain")?;
    let signed: Vec<_> = chain.iter().flat_map(|der| X509Certificate::from_der(der)).map(|(_, it)| it).collect();
    let mut roots = String::new();
    for der in rustls_native_certs::load_native_certs().certs.iter().chain(&chain) {
        let Ok((_, root)) = X509Certificate::from_der(der) else { continue };
        let is_issuer = |it: &X509Certificate<'_>| {
            it.issuer() == root.subject() && it.verify_signature(Some(root.public_key())).is_ok()
        };
        if root.subject() == root.issuer() && signed.iter().any(is_issuer) {
            roots.extend(["-----BEGIN CERTIFICATE-----", &BASE64_STANDARD.encode(der), "-----END CERTIFICATE-----"]);
        }
    }
    crate::pem::normalize(roots.as_bytes()).map_err(|_| Error::BadPem { what: "CA certificate" })
}
