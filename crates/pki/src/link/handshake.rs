//! Makes the decisions of one handshake between regions, and remembers them so that a failure can be explained.

use std::io;
use std::sync::{Arc, OnceLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::CertifiedKey;
use rustls::{
    AlertDescription, CertificateError, DigitallySignedStruct, DistinguishedName, PeerIncompatible, RootCertStore,
    SignatureScheme,
};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::delegation::delegate_signature_checks;
use crate::error::HandshakeRejection;
use crate::inventory;
use crate::link::{
    Expected, LinkRejection, LinkStream, OwnCertificate, OwnCertificates, PinnedCluster, broken, is_authority_of, names,
};
use crate::material::provider;
use crate::stream::TlsStream;

/// One handshake, on either side.
#[derive(Debug)]
pub(super) struct Handshake {
    own: Arc<OwnCertificates>,
    /// Unset at a receiver that has no acceptance for the client.
    expected: Option<Expected>,
    /// The receiver's region. Set only at the sender.
    region: Option<String>,
    /// The name of the pinned CA, by which the other side chooses its certificate.
    hints: Vec<DistinguishedName>,
    signatures: Signatures,
    presented: OnceLock<Arc<OwnCertificate>>,
    /// Set if this side has no certificate that the other side asked for.
    unwanted: OnceLock<LinkRejection>,
    verdict: OnceLock<Result<PinnedCluster, LinkRejection>>,
}

impl Handshake {
    pub(super) fn new(own: Arc<OwnCertificates>, expected: Option<Expected>, region: Option<&str>) -> Self {
        let mut hints = Vec::new();
        if let Some(Expected::Pinned(pin)) = &expected
            && let Ok((_, ca)) = X509Certificate::from_der(&pin.ca)
        {
            hints.push(DistinguishedName::from(ca.subject().as_raw().to_vec()));
        }
        Self {
            own,
            expected,
            region: region.map(str::to_owned),
            hints,
            signatures: Signatures(provider().signature_verification_algorithms),
            presented: OnceLock::new(),
            unwanted: OnceLock::new(),
            verdict: OnceLock::new(),
        }
    }

    /// Chooses the receiver's certificate. Without one from the CA that the sender names, it takes the active one, so
    /// that the sender can say what is wrong.
    pub(super) fn choose_for_sender(&self, names: &[&[u8]]) -> Result<Arc<CertifiedKey>, LinkRejection> {
        let wanted = self.own.issued_by(names);
        if wanted.is_none() && !names.is_empty() {
            let _ = self.unwanted.set(LinkRejection::OwnAuthority);
        }
        Ok(self.present(wanted.map_or_else(|| self.own.active(), Ok)?))
    }

    fn present(&self, own: &Arc<OwnCertificate>) -> Arc<CertifiedKey> {
        let _ = self.presented.set(Arc::clone(own));
        Arc::clone(&own.key)
    }

    /// Returns the most useful reason for a failed handshake.
    pub(super) fn explain(&self, error: &io::Error) -> LinkRejection {
        if self.expected.is_none() {
            return LinkRejection::NotAccepted;
        }
        if let Some(why) = self.verdict.get().and_then(|verdict| verdict.as_ref().err()).or(self.unwanted.get()) {
            return why.clone();
        }
        match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
            Some(rustls::Error::AlertReceived(AlertDescription::CertificateExpired)) => LinkRejection::NotValidNow,
            Some(rustls::Error::NoCertificatesPresented) => LinkRejection::PeerAuthority,
            _ => broken(error),
        }
    }

    /// Pairs a connection with the certificates of its handshake.
    pub(super) fn finish(&self, stream: TlsStream) -> Result<LinkStream, LinkRejection> {
        let peer = self.verdict.get().cloned().ok_or(LinkRejection::NotLink)??;
        let own = self.presented.get().ok_or(LinkRejection::NotAccepted)?;
        Ok(LinkStream { stream, peer, own_ca: Arc::clone(&own.ca) })
    }

    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        above: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        match self.verdict.get_or_init(|| self.identify(leaf, above, now)) {
            Ok(_) => Ok(()),
            Err(LinkRejection::NotValidNow) => Err(CertificateError::Expired.into()),
            Err(_) => Err(CertificateError::UnknownIssuer.into()),
        }
    }

    /// Verifies a link certificate. Both sides verify it as a server's, because it allows nothing else.
    fn identify(
        &self,
        leaf: &CertificateDer<'_>,
        above: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<PinnedCluster, LinkRejection> {
        let (cluster, region) = names(leaf).ok_or(LinkRejection::NotLink)?;
        if let Some(other) = region.filter(|region| self.region.as_ref().is_some_and(|wanted| wanted != region)) {
            return Err(LinkRejection::OtherRegion(other));
        }
        let ca: Arc<[u8]> = match self.expected.as_ref().ok_or(LinkRejection::NotAccepted)? {
            Expected::Pinned(pin) if pin.cluster != cluster => return Err(LinkRejection::OtherCluster(cluster)),
            Expected::Pinned(pin) => Arc::clone(&pin.ca),
            Expected::Anyone => Arc::from(&above.first().ok_or(LinkRejection::NotLink)?[..]),
        };
        if !is_authority_of(cluster, &ca) {
            return Err(LinkRejection::PeerAuthority);
        }
        let root = CertificateDer::from(ca.to_vec());
        // The TLS library does not check a root CA's expiry.
        let until = inventory::parse_der(&root).map_err(broken)?.not_after_unix_s;
        if u64::try_from(until).unwrap_or(0) < now.as_secs() {
            return Err(LinkRejection::NotValidNow);
        }
        let mut roots = RootCertStore::empty();
        roots.add(root).map_err(broken)?;
        let parsed = ParsedCertificate::try_from(leaf).map_err(|_| LinkRejection::NotLink)?;
        let verified = verify_server_cert_signed_by_trust_anchor(&parsed, &roots, &[], now, self.signatures.0.all);
        match verified.map_err(|error| HandshakeRejection::of(&error)) {
            Ok(()) => Ok(PinnedCluster { cluster, ca }),
            Err(HandshakeRejection::UnknownAuthority) => Err(LinkRejection::PeerAuthority),
            Err(HandshakeRejection::NotValidNow) => Err(LinkRejection::NotValidNow),
            Err(_) => Err(LinkRejection::NotLink),
        }
    }
}

impl ResolvesClientCert for Handshake {
    fn resolve(&self, names: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let wanted = self.own.issued_by(names);
        if wanted.is_none() {
            let why = if names.is_empty() { LinkRejection::NotAccepted } else { LinkRejection::OwnAuthority };
            let _ = self.unwanted.set(why);
        }
        wanted.map(|own| self.present(own))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl ServerCertVerifier for Handshake {
    fn root_hint_subjects(&self) -> Option<&[DistinguishedName]> {
        (!self.hints.is_empty()).then_some(self.hints.as_slice())
    }

    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        above: &[CertificateDer<'_>],
        _: &rustls::pki_types::ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.verify(leaf, above, now).map(|()| ServerCertVerified::assertion())
    }

    delegate_signature_checks!(signatures);
}

impl ClientCertVerifier for Handshake {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        above: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.verify(leaf, above, now).map(|()| ClientCertVerified::assertion())
    }

    delegate_signature_checks!(signatures);
}

/// Verifies that the other side has the key of its certificate.
#[derive(Debug)]
struct Signatures(WebPkiSupportedAlgorithms);

impl Signatures {
    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, leaf, signed, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
