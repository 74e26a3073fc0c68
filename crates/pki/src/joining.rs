//! TLS for a joining node, which has no certificate yet and verifies the cluster by the CA fingerprint in its token.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, PeerIncompatible, RootCertStore, SignatureScheme};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use bascule_model::ambient::Clock;
use bascule_model::id::ClusterId;

use crate::client::tls13_only;
use crate::error::{Error, HandshakeRejection, handshake};
use crate::inventory;
use crate::material::provider;
use crate::node;
use crate::peer::sha256;
use crate::peering::{JOIN, join_name, within, without_resumption};
use crate::spiffe::SpiffeId;
use crate::stream::{TlsStream, unbuffered};

/// The TLS client configuration of a joining node.
pub struct JoinTls {
    config: Arc<ClientConfig>,
    name: String,
}

impl JoinTls {
    /// Creates a configuration that trusts any node of `cluster` whose certificate comes from the CA with this
    /// fingerprint.
    ///
    /// # Errors
    /// Fails if the TLS library rejects the configuration.
    pub fn new(cluster: ClusterId, authority_sha256: [u8; 32], clock: &Arc<dyn Clock>) -> Result<Self, Error> {
        let pinned = PinnedCaVerifier { cluster, authority_sha256, provider: provider() };
        // A custom verifier is needed because the CA is known only by its fingerprint, and the responding node is not
        // known in advance.
        let builder = tls13_only(clock)?.dangerous().with_custom_certificate_verifier(Arc::new(pinned));
        let config = Arc::new(without_resumption(builder.with_no_client_auth(), JOIN));
        Ok(Self { config, name: join_name(cluster, &authority_sha256) })
    }

    /// Performs the handshake within `limit`.
    ///
    /// # Errors
    /// Fails with [`HandshakeRejection::UnknownAuthority`] if the server has another CA, [`HandshakeRejection::WrongUse`] if it is not a node
    /// of the cluster, [`Error::HandshakeTimeout`] or [`Error::Handshake`].
    pub async fn connect(&self, tcp: TcpStream, limit: Duration) -> Result<TlsStream, Error> {
        let shake = async {
            let name =
                ServerName::try_from(self.name.clone()).map_err(|_| Error::BadName { name: self.name.clone() })?;
            let shaken = TlsConnector::from(Arc::clone(&self.config)).connect(name, unbuffered(tcp)).await;
            let stream = shaken.map_err(handshake)?;
            if stream.get_ref().1.alpn_protocol() != Some(JOIN) {
                return Err(Error::Refused(HandshakeRejection::Protocol));
            }
            Ok(TlsStream(Box::new(stream.into())))
        };
        within(limit, Box::pin(shake)).await
    }
}

impl fmt::Debug for JoinTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JoinTls")
    }
}

/// Verifies that a server is a node of the cluster, using a pinned CA fingerprint.
#[derive(Debug)]
struct PinnedCaVerifier {
    cluster: ClusterId,
    authority_sha256: [u8; 32],
    provider: Arc<CryptoProvider>,
}

impl PinnedCaVerifier {
    /// Finds the pinned CA in the presented chain, checks its validity period, and builds a verifier that trusts it.
    fn verifier(
        &self,
        above: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<Arc<WebPkiServerVerifier>, rustls::Error> {
        let is_pinned = |der: &&CertificateDer<'_>| sha256(der).is_ok_and(|hash| hash == self.authority_sha256);
        let authority = above.iter().find(is_pinned).ok_or(CertificateError::UnknownIssuer)?;
        let info = inventory::parse_der(authority).map_err(|_| CertificateError::BadEncoding)?;
        // The TLS library does not check a root CA's validity period.
        let holds = info.check_valid_at(i64::try_from(now.as_secs()).unwrap_or(i64::MAX));
        holds.map_err(|_| CertificateError::Expired)?;
        let mut roots = RootCertStore::empty();
        roots.add(authority.clone().into_owned())?;
        let built = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&self.provider)).build();
        built.map_err(|error| rustls::Error::General(error.to_string()))
    }

    /// Derives the expected node DNS name from the leaf's SPIFFE ID.
    fn name(&self, leaf: &CertificateDer<'_>) -> Result<ServerName<'static>, CertificateError> {
        let info = inventory::parse_der(leaf).map_err(|_| CertificateError::BadEncoding)?;
        let [uri] = info.uris.as_slice() else { return Err(CertificateError::NotValidForName) };
        let node = SpiffeId::parse(uri).and_then(|id| node::id_of_spiffe(self.cluster, &id));
        let name = node::dns_name(self.cluster, node.map_err(|_| CertificateError::NotValidForName)?);
        ServerName::try_from(name).map_err(|_| CertificateError::NotValidForName)
    }
}

impl ServerCertVerifier for PinnedCaVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let verifier = self.verifier(intermediates, now)?;
        let name = self.name(end_entity)?;
        verifier.verify_server_cert(end_entity, intermediates, &name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(PeerIncompatible::ServerDoesNotSupportTls12Or13.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
