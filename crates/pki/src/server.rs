//! Server-side TLS. Client certificates are mandatory except for HTTPS. Each handshake uses the latest configuration.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{Acceptor, NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ConfigBuilder, ServerConfig, SupportedProtocolVersion, WantsVerifier};
use tokio::net::TcpStream;
use tokio_rustls::LazyConfigAcceptor;

use bascule_model::ambient::Clock;

use crate::error::{Error, HandshakeRejection, handshake};
use crate::inventory::{self, CertInfo};
use crate::leaf::CallerVerifier;
use crate::material::{ClockAdapter, TlsMaterial, TlsSource, alpn, now_unix_s, provider};
use crate::optional_client::OptionalClient;
use crate::peer::TlsPeer;
use crate::peering::PeerConfigs;
use crate::recorded::RecordCheck;
use crate::revoked::{DenyList, RevocationVerifier, RevokedSerials};
use crate::server_certificate::ListenerCertificates;
use crate::stream::{TlsStream, unbuffered};
use crate::watch::{FileWatch, stamps};

/// A listener's TLS. Cheap to share behind an `Arc`; accepts never wait for a reload.
pub struct ServerTls {
    current: ArcSwap<LoadedServerTls>,
    // Locked for a whole reload so that concurrent reloads cannot finish out of order.
    source: Mutex<(TlsSource, FileWatch)>,
    clock: Arc<dyn Clock>,
    audience: Audience,
    // What the cluster refuses, shared by the current and all future configurations.
    shared: DenyList,
}

/// The kind of client that a listener serves.
#[derive(Debug)]
pub(crate) enum Audience {
    /// Callers of the API.
    Callers(ListenerCertificates),
    /// Nodes of this cluster. Outgoing peer connections use the same certificates.
    Peers,
}

/// One generation of the TLS configuration. No session state is carried over from earlier generations.
pub(crate) struct LoadedServerTls {
    pub(crate) config: Arc<ServerConfig>,
    /// For HTTP/1.1 with an optional client certificate.
    https: Arc<ServerConfig>,
    /// For HTTP/1.1 without a client certificate. A request for one would make browsers show a dialog.
    browsers: Arc<ServerConfig>,
    /// The extra configurations of a peer listener.
    pub(crate) peering: Option<PeerConfigs>,
    verifier: Arc<dyn ClientCertVerifier>,
    denied: DenyList,
    leaf: CertInfo,
    crls_until_unix_s: i64,
    roots_until_unix_s: (i64, i64),
    pub(crate) generation: u64,
}

type SelectConfig = fn(&LoadedServerTls) -> &Arc<ServerConfig>;

impl ServerTls {
    /// Loads the TLS material and checks that the key matches the leaf and the chain is currently valid. Performs
    /// blocking file I/O.
    ///
    /// # Errors
    /// Fails if the material is unreadable, invalid or expired.
    pub fn load(source: TlsSource, clock: Arc<dyn Clock>) -> Result<Self, Error> {
        Self::load_with(source, ListenerCertificates::default(), clock)
    }

    /// Like [`ServerTls::load`], where some listeners present their own certificates.
    ///
    /// # Errors
    /// Fails like [`ServerTls::load`].
    pub fn load_with(source: TlsSource, own: ListenerCertificates, clock: Arc<dyn Clock>) -> Result<Self, Error> {
        Self::load_for(Audience::Callers(own), source, clock)
    }

    /// Like [`ServerTls::load`], for the given audience.
    pub(crate) fn load_for(audience: Audience, source: TlsSource, clock: Arc<dyn Clock>) -> Result<Self, Error> {
        let mut watch = FileWatch::default();
        watch.mark_loaded(stamps(&source));
        let shared = DenyList::default();
        let first = LoadedServerTls::from_source(&source, &clock, &audience, &shared, 1)?;
        let (current, source) = (ArcSwap::from_pointee(first), Mutex::new((source, watch)));
        Ok(Self { current, source, clock, audience, shared })
    }

    /// The configuration in use now.
    pub(crate) fn loaded(&self) -> Arc<LoadedServerTls> {
        self.current.load_full()
    }

    /// Reloads the source and swaps the configuration. Open connections stay open; see [`ServerTls::recheck`].
    ///
    /// # Errors
    /// Fails like [`ServerTls::load`], and keeps the previous configuration.
    pub fn reload(&self) -> Result<(), Error> {
        let mut held = self.source.lock().unwrap_or_else(PoisonError::into_inner);
        let (source, watch) = &mut *held;
        self.swap(source, watch)
    }

    /// Reloads if the source's files have changed and are now stable, or if a CA has expired. Call this at least once
    /// per second. A failed reload is retried on the next change or after a delay. Returns whether the configuration
    /// was replaced.
    ///
    /// # Errors
    /// Fails like [`ServerTls::load`] on each failed reload, and keeps the previous configuration.
    pub fn refresh(&self) -> Result<bool, Error> {
        let mut held = self.source.lock().unwrap_or_else(PoisonError::into_inner);
        let (source, watch) = &mut *held;
        let (first, last) = self.current.load().roots_until_unix_s;
        let now = now_unix_s(self.clock.as_ref());
        // Once the last CA has expired, a reload cannot help; `recheck` rejects all clients.
        let ended = now > first && now <= last;
        if !watch.poll(stamps(source)) && !ended {
            return Ok(false);
        }
        self.swap(source, watch).map(|()| true)
    }

    /// Switches to another source.
    ///
    /// # Errors
    /// Fails like [`ServerTls::load`], and keeps the previous source and configuration.
    pub fn replace(&self, source: TlsSource) -> Result<(), Error> {
        let mut held = self.source.lock().unwrap_or_else(PoisonError::into_inner);
        let mut watch = FileWatch::default();
        self.swap(&source, &mut watch)?;
        *held = (source, watch);
        Ok(())
    }

    /// Replaces the cluster's revocation set; the source's revocation lists still apply. New handshakes see it
    /// immediately, and open connections at their next [`ServerTls::recheck`].
    pub fn set_revoked(&self, revoked: RevokedSerials) {
        self.shared.replicated.store(Arc::new(revoked));
    }

    /// From now on, refuses the certificates that `check` does not accept, also on open connections. Only the first
    /// call has an effect.
    pub fn require_record(&self, check: RecordCheck) {
        self.shared.record.set(check);
    }

    /// Returns whether this listener trusts the CA passed to [`ServerTls::set_revoked`]. If not, those revocations have no
    /// effect here.
    #[must_use]
    pub fn trusts_revoking_authority(&self) -> bool {
        let revoked = self.shared.replicated.load();
        self.current.load().verifier.root_hint_subjects().iter().any(|root| revoked.is_by(root.as_ref()))
    }

    /// Performs the handshake within `limit` and returns the verified client. Sessions are never resumed, because that
    /// would skip client verification.
    ///
    /// # Errors
    /// Fails with [`Error::Refused`], [`Error::HandshakeTimeout`], or [`Error::Handshake`] if the connection breaks.
    pub async fn accept(&self, tcp: TcpStream, limit: Duration) -> Result<(TlsStream, TlsPeer), Error> {
        let (stream, peer) = self.accept_with(tcp, limit, |loaded| &loaded.config).await?;
        Ok((stream, peer.ok_or(Error::Refused(HandshakeRejection::NoCertificate))?))
    }

    /// Like [`ServerTls::accept`], but for HTTP/1.1, and the client need not send a certificate.
    ///
    /// # Errors
    /// Fails like [`ServerTls::accept`]. A certificate that is sent must be valid.
    pub async fn accept_https(&self, tcp: TcpStream, limit: Duration) -> Result<(TlsStream, Option<TlsPeer>), Error> {
        self.accept_with(tcp, limit, |loaded| &loaded.https).await
    }

    /// Like [`ServerTls::accept_https`], but does not ask for a client certificate.
    ///
    /// # Errors
    /// Fails like [`ServerTls::accept`].
    pub async fn accept_browser(&self, tcp: TcpStream, limit: Duration) -> Result<TlsStream, Error> {
        Ok(self.accept_with(tcp, limit, |loaded| &loaded.browsers).await?.0)
    }

    async fn accept_with(
        &self,
        tcp: TcpStream,
        limit: Duration,
        config: SelectConfig,
    ) -> Result<(TlsStream, Option<TlsPeer>), Error> {
        match tokio::time::timeout(limit, Box::pin(self.server_handshake(tcp, config))).await {
            Ok(done) => done,
            Err(_) => Err(Error::HandshakeTimeout { limit_ms: limit.as_millis() }),
        }
    }

    /// Verifies an open connection's peer against the current time, CAs and revocations. This is cheap, except for one
    /// chain verification (about 0.1 ms) after each reload.
    ///
    /// # Errors
    /// Fails with [`Error::Refused`] if the connection must be closed.
    pub fn recheck(&self, peer: &TlsPeer) -> Result<(), Error> {
        let now = now_unix_s(self.clock.as_ref());
        let loaded = self.current.load();
        // The TLS library does not check a root CA's expiry.
        if now > loaded.roots_until_unix_s.1 {
            return Err(Error::Refused(HandshakeRejection::NotValidNow));
        }
        if loaded.denied.contains(peer.issuer(), &peer.serial) {
            return Err(Error::Refused(HandshakeRejection::Revoked));
        }
        if !loaded.denied.record.accepts(peer) {
            return Err(Error::Refused(HandshakeRejection::NotOnRecord));
        }
        if peer.generation() == loaded.generation && now <= peer.chain_until_unix_s() && now < loaded.crls_until_unix_s
        {
            return Ok(());
        }
        let (leaf, above) = peer.chain().split_first().ok_or(Error::Refused(HandshakeRejection::NoCertificate))?;
        let time = UnixTime::since_unix_epoch(Duration::from_secs(now.unsigned_abs()));
        match loaded.verifier.verify_client_cert(leaf, above, time) {
            Ok(_) => {
                peer.accepted_by(loaded.generation);
                Ok(())
            }
            Err(error) => Err(Error::Refused(HandshakeRejection::of(&error))),
        }
    }

    /// Returns details of the current leaf certificate, for expiry metrics.
    pub fn leaf(&self) -> CertInfo {
        self.current.load().leaf.clone()
    }

    /// Whether this node refuses the certificate with this issuer and serial number as revoked.
    pub fn is_revoked(&self, issuer: &[u8], serial: &[u8]) -> bool {
        self.current.load().denied.contains(issuer, serial)
    }

    /// Returns the earliest revocation list expiry in Unix seconds, after which all clients are rejected. Returns
    /// `None` if no lists other than the cluster CA's are configured.
    pub fn crls_until_unix_s(&self) -> Option<i64> {
        let until = self.current.load().crls_until_unix_s;
        (until != i64::MAX).then_some(until)
    }

    /// Returns the configuration generation, which starts at 1 and increases with each successful reload.
    pub fn generation(&self) -> u64 {
        self.current.load().generation
    }

    fn swap(&self, source: &TlsSource, watch: &mut FileWatch) -> Result<(), Error> {
        // Record the files' metadata before reading them, so that a concurrent write is detected next time.
        watch.mark_loaded(stamps(source));
        match LoadedServerTls::from_source(source, &self.clock, &self.audience, &self.shared, self.generation() + 1) {
            Ok(next) => {
                self.current.store(Arc::new(next));
                Ok(())
            }
            Err(error) => {
                watch.mark_failed();
                Err(error)
            }
        }
    }

    async fn server_handshake(
        &self,
        tcp: TcpStream,
        config: SelectConfig,
    ) -> Result<(TlsStream, Option<TlsPeer>), Error> {
        let hello = LazyConfigAcceptor::new(Acceptor::default(), unbuffered(tcp)).await.map_err(handshake)?;
        // Load the configuration after the ClientHello, so that a slow client cannot pin an old one.
        let loaded = self.current.load_full();
        let stream = hello.into_stream(Arc::clone(config(&loaded))).await.map_err(handshake)?;
        let chain = stream.get_ref().1.peer_certificates().filter(|chain| !chain.is_empty());
        let peer = chain.map(|chain| TlsPeer::from_chain(chain, loaded.generation)).transpose()?;
        // Apply any reload that happened during the handshake.
        peer.iter().try_for_each(|peer| self.recheck(peer))?;
        Ok((TlsStream(Box::new(stream.into())), peer))
    }
}

impl fmt::Debug for ServerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerTls").field("generation", &self.generation()).finish_non_exhaustive()
    }
}

impl LoadedServerTls {
    /// Whether one of these CAs is trusted.
    pub(crate) fn trusts_any(&self, names: &[rustls::DistinguishedName]) -> bool {
        self.verifier.root_hint_subjects().iter().any(|own| names.iter().any(|name| name.as_ref() == own.as_ref()))
    }

    fn from_source(
        source: &TlsSource,
        clock: &Arc<dyn Clock>,
        audience: &Audience,
        shared: &DenyList,
        generation: u64,
    ) -> Result<Self, Error> {
        let material = source.load(now_unix_s(clock.as_ref()))?;
        let (peering, own) = match audience {
            Audience::Callers(own) => (None, own.clone()),
            Audience::Peers => (Some(PeerConfigs::of(&material, clock)?), ListenerCertificates::default()),
        };
        let TlsMaterial { chain, key, roots, crls, revoked, crls_until_unix_s, roots_until_unix_s, .. } = material;
        let leaf = inventory::parse_der(chain.first().ok_or(Error::Empty { what: "certificate chain" })?)?;
        let mut verifier = WebPkiClientVerifier::builder_with_provider(roots, provider());
        if !crls.is_empty() {
            // Expiry is not enforced by default, which would let an attacker keep an old list in place.
            verifier = verifier.with_crls(crls).enforce_revocation_expiration();
        }
        let verifier = verifier.build().map_err(|error| Error::Tls(rustls::Error::General(error.to_string())))?;
        let chain_alone: Arc<dyn ClientCertVerifier> = Arc::new(CallerVerifier(verifier));
        let denied = DenyList { listed: revoked.into(), ..shared.clone() };
        let verifier: Arc<dyn ClientCertVerifier> =
            Arc::new(RevocationVerifier { chain: Arc::clone(&chain_alone), denied: denied.clone() });
        let (versions, protocols) = match audience {
            Audience::Callers(_) => (&[&rustls::version::TLS13, &rustls::version::TLS12][..], alpn()),
            Audience::Peers => (&[&rustls::version::TLS13][..], vec![crate::peering::PEER.to_vec()]),
        };
        let builder = versioned(versions, clock)?.with_client_cert_verifier(Arc::clone(&verifier));
        let config = without_resumption(builder.with_single_cert(chain, key).map_err(key_pair_error)?, protocols);
        let optional =
            versioned(versions, clock)?.with_client_cert_verifier(Arc::new(OptionalClient(Arc::clone(&verifier))));
        let builders = [(optional, own.https), (versioned(versions, clock)?.with_no_client_auth(), own.browsers)];
        let [https, browsers] = builders.map(|(builder, own)| {
            let certificate = own.map_or_else(|| Arc::clone(&config.cert_resolver), |own| own as _);
            without_resumption(builder.with_cert_resolver(certificate), vec![b"http/1.1".to_vec()])
        });
        Ok(Self {
            config,
            https,
            browsers,
            peering,
            verifier,
            denied,
            leaf,
            crls_until_unix_s,
            roots_until_unix_s,
            generation,
        })
    }
}

/// Builds a server configuration without client authentication, used only for join requests.
pub(crate) fn without_client_auth(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    protocol: &[u8],
    clock: &Arc<dyn Clock>,
) -> Result<Arc<ServerConfig>, Error> {
    let builder = versioned(&[&rustls::version::TLS13], clock)?.with_no_client_auth();
    Ok(without_resumption(builder.with_single_cert(chain, key).map_err(key_pair_error)?, vec![protocol.to_vec()]))
}

pub(crate) fn versioned(
    versions: &[&'static SupportedProtocolVersion],
    clock: &Arc<dyn Clock>,
) -> Result<ConfigBuilder<ServerConfig, WantsVerifier>, Error> {
    ServerConfig::builder_with_details(provider(), Arc::new(ClockAdapter(Arc::clone(clock))))
        .with_protocol_versions(versions)
        .map_err(Error::Tls)
}

pub(crate) fn without_resumption(mut config: ServerConfig, protocols: Vec<Vec<u8>>) -> Arc<ServerConfig> {
    config.alpn_protocols = protocols;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.max_early_data_size = 0;
    Arc::new(config)
}

/// Maps an error from loading a chain and key, recognizing a key mismatch.
pub(crate) fn key_pair_error(error: rustls::Error) -> Error {
    match error {
        rustls::Error::InconsistentKeys(_) => Error::KeyMismatch,
        other => Error::Tls(other),
    }
}
