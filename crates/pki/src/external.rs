//! TLS to outside services, optionally with a connection's own CAs, client certificate and server name.
//!
//! In: a connection's TLS settings, and a socket.
//! Out: a stream to a verified server, or the cause of the failure in plain words.
//! Never: a connection whose server was not verified.

mod causes;
pub(crate) mod verifier;

use std::sync::Arc;
use std::{fmt, io};

use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use zeroize::Zeroizing;

use bascule_model::ambient::Clock;

use crate::client::{OutboundConfig, Roots, outbound};
use crate::error::Error;
use crate::material::{certificates, now_unix_s, provider};
use crate::server::key_pair_error;
use crate::stream::{TlsStream, unbuffered};
use crate::{inventory, pem};

pub use causes::{TRUST, cause_of};

/// How a connection differs from the node's TLS configuration. It has no `Debug`, because it may hold a key.
#[derive(Clone, Copy, Default)]
pub struct TlsSettings<'a> {
    /// The CAs to trust instead of the node's, as PEM.
    pub ca_certificates: Option<&'a str>,
    /// The client's certificate chain and private key, as PEM.
    pub client: Option<(&'a str, &'a str)>,
    /// The name that the server's certificate must have, instead of the host's.
    pub server_name: Option<&'a str>,
}

/// A TLS client that verifies the server.
#[derive(Clone)]
pub struct Tls {
    config: OutboundConfig,
    server_name: Option<ServerName<'static>>,
}

impl From<OutboundConfig> for Tls {
    fn from(config: OutboundConfig) -> Self {
        Self { config, server_name: None }
    }
}

impl Tls {
    /// Applies `settings` to the node's configuration.
    ///
    /// # Errors
    /// Fails if a certificate, the key or the name is invalid, or if the key belongs to another certificate.
    pub fn new(node: &OutboundConfig, settings: &TlsSettings<'_>, clock: &Arc<dyn Clock>) -> Result<Self, Error> {
        let mut config = match settings.ca_certificates {
            Some(bundle) => outbound(Roots::Only(&normalized(bundle, "CA bundle")?), clock)?,
            None => Arc::clone(node),
        };
        if let Some((chain, key)) = settings.client {
            let identity = certified_key(chain, key, now_unix_s(clock.as_ref()))?;
            let own = Arc::make_mut(&mut config);
            own.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(identity));
            // The copy shares the node's session cache, and a resumed session keeps its client's identity.
            own.resumption = Resumption::disabled();
        }
        Ok(Self { config, server_name: settings.server_name.map(server_name).transpose()? })
    }

    /// The same client, which asks the server for HTTP/2.
    #[must_use]
    pub fn for_http2(&self) -> Self {
        let mut config = ClientConfig::clone(&self.config);
        config.alpn_protocols = vec![b"h2".to_vec()];
        Self { config: Arc::new(config), server_name: self.server_name.clone() }
    }

    /// Performs the handshake with `host`, a DNS name or IP address. The caller limits the time.
    ///
    /// # Errors
    /// Fails if the connection breaks or either side rejects the other. In TLS 1.3 the server rejects a client
    /// certificate only after this returns, so that error appears on the first read.
    pub async fn connect(&self, tcp: TcpStream, host: &str) -> io::Result<TlsStream> {
        let name = self.server_name.clone().map_or_else(|| server_name(host), Ok).map_err(io::Error::other)?;
        let stream = TlsConnector::from(Arc::clone(&self.config)).connect(name, unbuffered(tcp)).await?;
        Ok(TlsStream(Box::new(stream.into())))
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tls")
    }
}

/// Checks a client's certificate chain and private key, as [`Tls::new`] does.
///
/// # Errors
/// Fails if either is invalid, or if the key belongs to another certificate.
pub fn check_client(chain: &str, key: &str, clock: &dyn Clock) -> Result<(), Error> {
    certified_key(chain, key, now_unix_s(clock)).map(drop)
}

fn server_name(name: &str) -> Result<ServerName<'static>, Error> {
    ServerName::try_from(name.to_owned()).map_err(|_| Error::BadName { name: name.to_owned() })
}

fn normalized(text: &str, what: &'static str) -> Result<Zeroizing<String>, Error> {
    pem::normalize(text.as_bytes()).map(Zeroizing::new).map_err(|_| Error::BadPem { what })
}

fn certified_key(chain: &str, key: &str, now_unix_s: i64) -> Result<CertifiedKey, Error> {
    const CHAIN: &str = "client certificate";
    const KEY: &str = "private key";
    let chain = certificates(&normalized(chain, CHAIN)?, CHAIN)?;
    for certificate in &chain {
        inventory::parse_der(certificate)?.check_valid_at(now_unix_s)?;
    }
    let key =
        PrivateKeyDer::from_pem_slice(normalized(key, KEY)?.as_bytes()).map_err(|_| Error::BadPem { what: KEY })?;
    CertifiedKey::from_der(chain, key, &provider()).map_err(key_pair_error)
}
