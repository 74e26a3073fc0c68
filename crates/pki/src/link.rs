//! Mutual TLS between linked regions, in which each side pins one CA of the other.
//!
//! Both sides present a link certificate, which a node issues to itself in memory from each CA that is not retired. It
//! allows only server authentication, so no other port accepts it from a client. Its name is not that of any node, so
//! no peer accepts it from a server.
//!
//! In: the cluster's CAs; a TCP connection, and the CA that is pinned for the other side.
//! Out: a stream with the other side's cluster and CA, or the reason why there is none.
//! Never: accepts a client, operator or node certificate, or writes a key to disk.
//!
//! Node certificates are not used, because the other region cannot know which of them are revoked. The sender names its
//! own cluster in the handshake, and the receiver asks for that cluster's CA alone. Listing all accepted CAs would tell
//! any client which regions are linked.

mod handshake;
mod stored;

use std::sync::Arc;

use arc_swap::ArcSwap;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::Acceptor;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::io::AsyncBufReadExt;
use tokio::net::TcpStream;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};
use x509_parser::prelude::{FromDer, X509Certificate};

use bascule_model::ambient::Clock;
use bascule_model::id::ClusterId;

use crate::authority::{self, Authority, Leaf, Validity};
use crate::authority_set::AuthoritySet;
use crate::client::tls13_only;
use crate::error::Error;
use crate::limits::{LINK_AUTHORITY_MAX_BYTES, LINK_BACKDATE_SECONDS, LINK_VALID_SECONDS};
use crate::material::{certificates, now_unix_s, provider};
use crate::secret::PrivateKey;
use crate::stream::{TlsStream, buffered, unbuffered};
use crate::{inventory, peering, server};
use handshake::Handshake;

const HTTP2: &[u8] = b"h2";
const NAME_PREFIX: &str = "link.";
const NAME_SUFFIX: &str = ".bascule.internal";
const REGION_SUFFIX: &str = ".region.bascule.internal";

/// A cluster and one of its CAs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PinnedCluster {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The CA's certificate, as DER.
    pub ca: Arc<[u8]>,
}

/// Which receiver a sender accepts.
#[derive(Debug, Clone)]
pub enum Expected {
    /// Only this cluster, with a certificate from this CA.
    Pinned(PinnedCluster),
    /// Any cluster. Send it nothing confidential before it has shown a link token's secret.
    Anyone,
}

/// A connection whose handshake is done.
#[derive(Debug)]
pub struct LinkStream {
    /// The connection.
    pub stream: TlsStream,
    /// The other side, with the CA of its certificate.
    pub peer: PinnedCluster,
    /// The CA of this side's certificate, as DER.
    pub own_ca: Arc<[u8]>,
}

/// Why a handshake failed. What the other side claimed is not verified, so use it only in messages.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LinkRejection {
    /// This node has no link certificate.
    #[error("this node has no link certificate: {0}")]
    NoOwnCertificate(String),
    /// The other side presented another kind of certificate.
    #[error("the certificate is not a link certificate")]
    NotLink,
    /// The other side is not in the expected region.
    #[error("the other side is in another region")]
    OtherRegion(String),
    /// The other side is not the pinned cluster.
    #[error("the other side is cluster {0}")]
    OtherCluster(ClusterId),
    /// The other side has no certificate from the pinned CA.
    #[error("the other side has no certificate from the pinned CA")]
    PeerAuthority,
    /// The other side pins a CA that this cluster does not have.
    #[error("the other side pins a CA that this cluster does not have")]
    OwnAuthority,
    /// The receiver has no acceptance for the sender's cluster.
    #[error("the sender's cluster is not accepted")]
    NotAccepted,
    /// A certificate is not valid by the other side's clock.
    #[error("a certificate has expired or is not valid yet")]
    NotValidNow,
    /// The connection broke, or the other side does not speak TLS 1.3.
    #[error("{0}")]
    Broken(String),
}

/// A link certificate.
#[derive(Debug)]
struct OwnCertificate {
    ca: Arc<[u8]>,
    ca_name: Vec<u8>,
    key: Arc<CertifiedKey>,
}

/// A node's link certificates.
#[derive(Debug, Clone, Default)]
struct OwnCertificates {
    /// One per CA, newest first.
    all: Vec<Arc<OwnCertificate>>,
    active: Option<Arc<OwnCertificate>>,
    /// Why they could not be issued again.
    problem: Option<String>,
}

impl OwnCertificates {
    fn active(&self) -> Result<&Arc<OwnCertificate>, LinkRejection> {
        self.active.as_ref().ok_or_else(|| {
            LinkRejection::NoOwnCertificate(self.problem.clone().unwrap_or_else(|| "it is starting".to_owned()))
        })
    }

    /// The certificate from one of the CAs that the other side names.
    fn issued_by(&self, names: &[&[u8]]) -> Option<&Arc<OwnCertificate>> {
        self.all.iter().find(|own| names.contains(&own.ca_name.as_slice()))
    }
}

/// A node's TLS for links: TLS 1.3 only, without session resumption. Callers set the time limits.
pub struct LinkTls {
    cluster: ClusterId,
    region: String,
    clock: Arc<dyn Clock>,
    own: ArcSwap<OwnCertificates>,
}

impl LinkTls {
    /// Creates the state of a node that has no certificates yet.
    #[must_use]
    pub fn new(cluster: ClusterId, region: &str, clock: Arc<dyn Clock>) -> Self {
        Self { cluster, region: region.to_owned(), clock, own: ArcSwap::default() }
    }

    /// Replaces the certificates with one from each CA. The serial number must be random.
    ///
    /// # Errors
    /// Fails like [`Authority::issue`], or if the active CA is not valid now.
    pub fn issue(&self, authorities: &AuthoritySet, serial: [u8; 16]) -> Result<(), Error> {
        let now = now_unix_s(self.clock.as_ref());
        let (active, mut own) = (authorities.active(now)?, OwnCertificates::default());
        for authority in authorities.valid(now) {
            let certificate = Arc::new(self.issue_from(&authority, now, serial)?);
            if authority.certificate_pem() == active.certificate_pem() {
                own.active = Some(Arc::clone(&certificate));
            }
            own.all.push(certificate);
        }
        self.own.store(Arc::new(own));
        Ok(())
    }

    fn issue_from(&self, authority: &Authority, now: i64, serial: [u8; 16]) -> Result<OwnCertificate, Error> {
        let (leaf, validity) = self.leaf(now);
        let issued = authority.issue(&leaf, validity, serial)?;
        Self::own_certificate(authority, &issued.certificate_pem, &issued.key)
    }

    fn leaf(&self, now: i64) -> (Leaf, Validity) {
        let region = Some(format!("{}{REGION_SUFFIX}", self.region)).filter(|name| authority::is_server_name(name));
        let leaf = Leaf::Server(std::iter::once(link_name(self.cluster)).chain(region).collect());
        let validity = Validity {
            not_before_unix_s: (now - LINK_BACKDATE_SECONDS).max(0),
            not_after_unix_s: now + LINK_VALID_SECONDS,
        };
        (leaf, validity)
    }

    fn own_certificate(authority: &Authority, certificate: &str, key: &PrivateKey) -> Result<OwnCertificate, Error> {
        // The chain includes the CA, because a sender does not know it before the pairing.
        let chain = certificates(&[certificate, authority.certificate_pem()].concat(), "chain")?;
        let ca = chain.last().map(|ca| Arc::<[u8]>::from(&ca[..])).ok_or(Error::Empty { what: "chain" })?;
        let key = CertifiedKey::from_der(chain, key.der()?, &provider()).map_err(Error::Tls)?;
        Ok(OwnCertificate { ca, ca_name: inventory::subject_der(authority.certificate_pem())?, key: Arc::new(key) })
    }

    /// Notes why no certificates can be issued. Earlier ones stay in use.
    pub fn set_problem(&self, problem: String) {
        let earlier = OwnCertificates::clone(&self.own.load());
        self.own.store(Arc::new(OwnCertificates { problem: Some(problem), ..earlier }));
    }

    /// Why the last attempt to issue certificates failed, if it did.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        self.own.load().problem.clone()
    }

    /// Returns the active CA, as DER.
    ///
    /// # Errors
    /// Fails with [`LinkRejection::NoOwnCertificate`].
    pub fn active_ca(&self) -> Result<Arc<[u8]>, LinkRejection> {
        self.own.load().active().map(|own| Arc::clone(&own.ca))
    }

    /// Returns the active CA if it is newer than `used`. During a rotation, the active one may be the older.
    #[must_use]
    pub fn newer_ca(&self, used: &[u8]) -> Option<Arc<[u8]>> {
        let own = self.own.load();
        let active = &own.active.as_ref()?.ca;
        let newer = own.all.iter().map(|own| &own.ca).find(|ca| *ca == active || ca[..] == *used)?;
        (newer[..] != *used).then(|| Arc::clone(newer))
    }

    /// Performs the sender's handshake with a receiver in `region`. Waits for the receiver's first data, because in
    /// TLS 1.3 a rejected client certificate shows only then.
    ///
    /// # Errors
    /// Fails if either side rejects the other, or the connection breaks.
    pub async fn connect(&self, tcp: TcpStream, region: &str, expected: Expected) -> Result<LinkStream, LinkRejection> {
        let own = self.own.load_full();
        own.active()?;
        let handshake = Arc::new(Handshake::new(own, Some(expected), Some(region)));
        let builder = tls13_only(&self.clock).map_err(broken)?.dangerous();
        let config = builder
            .with_custom_certificate_verifier(Arc::clone(&handshake) as _)
            .with_client_cert_resolver(Arc::clone(&handshake) as _);
        let connector = TlsConnector::from(Arc::new(peering::without_resumption(config, HTTP2)));
        // The server name is the sender's own. By it the receiver finds the one CA to ask for, and reveals no other.
        let name = ServerName::try_from(link_name(self.cluster)).map_err(broken)?;
        let mut stream = connector.connect(name, unbuffered(tcp)).await.map_err(|error| handshake.explain(&error))?;
        if stream.fill_buf().await.map_err(|error| handshake.explain(&error))?.is_empty() {
            return Err(handshake.explain(&std::io::ErrorKind::UnexpectedEof.into()));
        }
        handshake.finish(TlsStream(Box::new(stream.into())))
    }

    /// Performs the receiver's handshake. `pinned` returns the CA that is pinned for the cluster that the client claims
    /// to be.
    ///
    /// # Errors
    /// Fails if either side rejects the other, or the connection breaks.
    pub async fn accept(
        &self,
        tcp: TcpStream,
        pinned: &mut (dyn FnMut(ClusterId) -> Option<Arc<[u8]>> + Send),
    ) -> Result<LinkStream, LinkRejection> {
        let start = LazyConfigAcceptor::new(Acceptor::default(), buffered(tcp)).await.map_err(broken)?;
        let (handshake, certificate) = {
            let (hello, own) = (start.client_hello(), self.own.load_full());
            let claimed = hello.server_name().and_then(cluster_of);
            let pin = claimed.and_then(|cluster| Some(PinnedCluster { cluster, ca: pinned(cluster)? }));
            let names = hello.certificate_authorities().unwrap_or_default();
            let names: Vec<&[u8]> = names.iter().map(|name| name.as_ref()).collect();
            let handshake = Arc::new(Handshake::new(own, pin.map(Expected::Pinned), None));
            let certificate = handshake.choose_for_sender(&names)?;
            (handshake, certificate)
        };
        let config = server::versioned(&[&rustls::version::TLS13], &self.clock)
            .map_err(broken)?
            .with_client_cert_verifier(Arc::clone(&handshake) as _)
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(certificate)));
        let stream = start.into_stream(server::without_resumption(config, vec![HTTP2.to_vec()])).await;
        let stream = stream.map_err(|error| handshake.explain(&error))?;
        handshake.finish(TlsStream(Box::new(stream.into())))
    }
}

/// Whether `der` is one certificate of a CA that is named after `cluster`.
#[must_use]
pub fn is_authority_of(cluster: ClusterId, der: &[u8]) -> bool {
    der.len() <= LINK_AUTHORITY_MAX_BYTES
        && X509Certificate::from_der(der).is_ok_and(|(rest, ca)| {
            rest.is_empty() && ca.is_ca() && authority::is_of_cluster(cluster, &ca.subject().to_string())
        })
}

fn link_name(cluster: ClusterId) -> String {
    format!("{NAME_PREFIX}{cluster}{NAME_SUFFIX}")
}

fn cluster_of(name: &str) -> Option<ClusterId> {
    ClusterId::parse(name.strip_prefix(NAME_PREFIX)?.strip_suffix(NAME_SUFFIX)?)
}

/// Returns the cluster and the region that a link certificate names.
fn names(leaf: &CertificateDer<'_>) -> Option<(ClusterId, Option<String>)> {
    let info = inventory::parse_der(leaf).ok().filter(|info| info.uris.is_empty())?;
    let region = info.dns.get(1).and_then(|name| name.strip_suffix(REGION_SUFFIX));
    Some((cluster_of(info.dns.first()?)?, region.map(str::to_owned)))
}

fn broken(error: impl std::fmt::Display) -> LinkRejection {
    LinkRejection::Broken(error.to_string())
}

#[cfg(test)]
mod tests;
