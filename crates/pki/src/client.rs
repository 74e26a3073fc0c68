//! TLS client configuration: HTTPS to external targets, and mutual TLS to Bascule nodes.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ConfigBuilder, RootCertStore, SupportedProtocolVersion, WantsVerifier};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use bascule_model::ambient::Clock;

use crate::error::{Error, handshake};
use crate::external::verifier::Verifier;
use crate::inventory::{self, CertInfo};
use crate::material::{ClockAdapter, TlsMaterial, TlsSource, alpn, certificates, now_unix_s, provider, trust};
use crate::server::key_pair_error;
use crate::stream::{TlsStream, unbuffered};

/// The configuration that [`outbound`] returns. The alias lets other crates use it without depending on rustls.
pub type OutboundConfig = Arc<ClientConfig>;

/// The CAs that an outbound HTTPS call trusts.
#[derive(Debug, Clone)]
pub enum Roots<'a> {
    /// The system CAs.
    System,
    /// The system CAs and a PEM bundle.
    SystemAnd(&'a str),
    /// Only a PEM bundle.
    Only(&'a str),
}

/// Builds the configuration for outbound HTTPS: TLS 1.3 or 1.2, server verification, no client certificate.
///
/// # Errors
/// Fails with [`Error::BadPem`] or [`Error::Empty`] for an unusable bundle, or with [`Error::NoSystemRoots`].
pub fn outbound(roots: Roots<'_>, clock: &Arc<dyn Clock>) -> Result<OutboundConfig, Error> {
    let now = now_unix_s(clock.as_ref());
    let mut store = RootCertStore::empty();
    if !matches!(roots, Roots::Only(_)) {
        let found = rustls_native_certs::load_native_certs();
        for error in &found.errors {
            tracing::warn!(%error, "cannot read a system CA certificate");
        }
        store.add_parsable_certificates(found.certs);
    }
    let mut given = Vec::new();
    if let Roots::SystemAnd(bundle) | Roots::Only(bundle) = roots {
        trust(&mut store, bundle, now)?;
        given = certificates(bundle, "CA bundle")?;
    }
    let verifier = Arc::new(Verifier::new(store, given)?);
    Ok(Arc::new(versions(clock)?.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth()))
}

/// Builds a mutual TLS client configuration from the source's certificate and CAs. Session resumption is off, and ALPN
/// offers `h2` and `http/1.1`.
///
/// # Errors
/// Fails like [`crate::server::ServerTls::load`].
pub fn mutual(source: &TlsSource, clock: &Arc<dyn Clock>) -> Result<Arc<ClientConfig>, Error> {
    Ok(LoadedClientTls::from_source(source, clock)?.config)
}

/// A reloadable mutual TLS client configuration.
pub struct ClientTls {
    current: ArcSwap<LoadedClientTls>,
    source: Mutex<TlsSource>,
    clock: Arc<dyn Clock>,
}

struct LoadedClientTls {
    config: Arc<ClientConfig>,
    leaf: CertInfo,
}

impl ClientTls {
    /// Loads the client's certificate, key and CAs. Performs blocking file I/O.
    ///
    /// # Errors
    /// Fails like [`mutual`].
    pub fn load(source: TlsSource, clock: Arc<dyn Clock>) -> Result<Self, Error> {
        let first = LoadedClientTls::from_source(&source, &clock)?;
        Ok(Self { current: ArcSwap::from_pointee(first), source: Mutex::new(source), clock })
    }

    /// Reloads the source. Only new connections are affected.
    ///
    /// # Errors
    /// Fails like [`mutual`], and keeps the previous configuration.
    pub fn reload(&self) -> Result<(), Error> {
        let source = self.source.lock().unwrap_or_else(PoisonError::into_inner);
        self.current.store(Arc::new(LoadedClientTls::from_source(&source, &self.clock)?));
        Ok(())
    }

    /// The newest configuration, for a connector that does its own handshakes.
    pub fn config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.current.load().config)
    }

    /// Returns details of the current leaf certificate, for expiry metrics.
    pub fn leaf(&self) -> CertInfo {
        self.current.load().leaf.clone()
    }

    /// Performs the handshake within `limit` and verifies the server against `name`, a DNS name or IP address.
    ///
    /// In TLS 1.3 the server verifies the client certificate after this returns, so a rejection appears on the first
    /// read.
    ///
    /// # Errors
    /// Fails with [`Error::BadName`], [`Error::Refused`], [`Error::HandshakeTimeout`] or [`Error::Handshake`].
    pub async fn connect(&self, tcp: TcpStream, name: &str, limit: Duration) -> Result<TlsStream, Error> {
        let server = ServerName::try_from(name.to_owned()).map_err(|_| Error::BadName { name: name.to_owned() })?;
        let shake = TlsConnector::from(self.config()).connect(server, unbuffered(tcp));
        match tokio::time::timeout(limit, shake).await {
            Ok(Ok(stream)) => Ok(TlsStream(Box::new(stream.into()))),
            Ok(Err(error)) => Err(handshake(error)),
            Err(_) => Err(Error::HandshakeTimeout { limit_ms: limit.as_millis() }),
        }
    }
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClientTls")
    }
}

impl LoadedClientTls {
    fn from_source(source: &TlsSource, clock: &Arc<dyn Clock>) -> Result<Self, Error> {
        let TlsMaterial { chain, key, roots, crls, .. } = source.load(now_unix_s(clock.as_ref()))?;
        let leaf = inventory::parse_der(chain.first().ok_or(Error::Empty { what: "certificate chain" })?)?;
        let mut verifier = WebPkiServerVerifier::builder_with_provider(roots, provider());
        if !crls.is_empty() {
            verifier = verifier.with_crls(crls).enforce_revocation_expiration();
        }
        let verifier = verifier.build().map_err(|error| Error::Tls(rustls::Error::General(error.to_string())))?;
        let mut config = versions(clock)?
            .with_webpki_verifier(verifier)
            .with_client_auth_cert(chain, key)
            .map_err(key_pair_error)?;
        config.alpn_protocols = alpn();
        config.resumption = Resumption::disabled();
        config.enable_early_data = false;
        Ok(Self { config: Arc::new(config), leaf })
    }
}

fn versions(clock: &Arc<dyn Clock>) -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, Error> {
    of_versions(&[&rustls::version::TLS13, &rustls::version::TLS12], clock)
}

/// Returns a builder restricted to TLS 1.3, for connections between nodes.
pub(crate) fn tls13_only(clock: &Arc<dyn Clock>) -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, Error> {
    of_versions(&[&rustls::version::TLS13], clock)
}

fn of_versions(
    versions: &[&'static SupportedProtocolVersion],
    clock: &Arc<dyn Clock>,
) -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, Error> {
    ClientConfig::builder_with_details(provider(), Arc::new(ClockAdapter(Arc::clone(clock))))
        .with_protocol_versions(versions)
        .map_err(Error::Tls)
}
