//! Mutual TLS between cluster nodes, using one node certificate for both incoming and outgoing connections.
//!
//! Joining nodes use the same port without a certificate. ALPN selects the peer or the join protocol, and a connection
//! cannot switch between them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use rustls::ClientConfig;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::pki_types::ServerName;
use rustls::server::{Acceptor, ClientHello};
use tokio::io::AsyncBufReadExt;
use tokio::net::TcpStream;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};

use bascule_model::ambient::Clock;
use bascule_model::id::ClusterId;
use bascule_model::uid::NodeId;

use crate::authority_hints::HintingVerifier;
use crate::client::tls13_only;
use crate::error::{Error, HandshakeRejection, handshake};
use crate::material::{TlsMaterial, TlsSource, now_unix_s};
use crate::node;
use crate::peer::{TlsPeer, sha256};
use crate::revoked::hex;
use crate::server::{Audience, LoadedServerTls, ServerTls, key_pair_error, without_client_auth};
use crate::stream::{TlsStream, buffered, unbuffered};

/// The ALPN protocol for traffic between nodes.
pub(crate) const PEER: &[u8] = b"bascule-peer";
/// The ALPN protocol for joining.
pub(crate) const JOIN: &[u8] = b"bascule-join";

/// A node's TLS for peer connections: TLS 1.3 only, no session resumption, and revocation checks in both directions.
pub struct PeerTls {
    cluster: ClusterId,
    listening: Arc<ServerTls>,
    /// One configuration per CA, by the server name that a joining node derives from its token.
    fallbacks: ArcSwap<BTreeMap<String, Arc<LoadedServerTls>>>,
    reconnects: AtomicU64,
}

/// The extra configurations of a peer listener: one for joining nodes and one for outgoing connections.
pub(crate) struct PeerConfigs {
    join: Arc<rustls::ServerConfig>,
    calling: Arc<ClientConfig>,
}

/// An accepted connection on the peer port.
#[derive(Debug)]
pub enum AcceptedConnection<G> {
    /// A node of the cluster.
    Node {
        /// The peer's node id.
        node: NodeId,
        /// The connection.
        stream: TlsStream,
        /// Its certificate, for [`PeerTls::recheck`].
        peer: TlsPeer,
    },
    /// A node with a certificate from an earlier CA. It is not a peer, and may only be told that it was removed.
    Outdated {
        /// The id in its certificate, which any former node could have issued.
        node: NodeId,
        /// The connection.
        stream: TlsStream,
    },
    /// A client without a certificate, which may only send a join request.
    Joining {
        /// The connection.
        stream: TlsStream,
        /// The guard returned by the callback passed to [`PeerTls::accept`].
        guard: G,
    },
}

impl PeerTls {
    /// Loads the node certificate and key, trusting only the cluster CA. Performs blocking file I/O.
    ///
    /// # Errors
    /// Fails like [`ServerTls::load`].
    pub fn load(cluster: ClusterId, source: TlsSource, clock: Arc<dyn Clock>) -> Result<Self, Error> {
        let listening = Arc::new(ServerTls::load_for(Audience::Peers, source, clock)?);
        Ok(Self { cluster, listening, fallbacks: ArcSwap::default(), reconnects: AtomicU64::new(0) })
    }

    /// Sets a node certificate for each CA that is not retired. They serve only nodes that join with a token from before
    /// a rotation, and nodes that were removed before it.
    ///
    /// # Errors
    /// Fails like [`ServerTls::load`], and keeps the previous certificates.
    pub fn set_fallback_certificates(&self, sources: Vec<TlsSource>, clock: &Arc<dyn Clock>) -> Result<(), Error> {
        let mut configs = BTreeMap::new();
        for source in sources {
            let material = source.load(now_unix_s(clock.as_ref()))?;
            let authority = material.authorities.first().ok_or(Error::Empty { what: "CA bundle" })?;
            let loaded = ServerTls::load_for(Audience::Peers, source, Arc::clone(clock))?.loaded();
            configs.insert(join_name(self.cluster, &sha256(authority)?), loaded);
        }
        self.fallbacks.store(Arc::new(configs));
        Ok(())
    }

    /// Returns the configuration for a node that trusts only a CA that peers no longer use.
    fn outdated_config(&self, hello: &ClientHello<'_>, current: &LoadedServerTls) -> Option<Arc<rustls::ServerConfig>> {
        let names = hello.certificate_authorities().filter(|names| !current.trusts_any(names))?;
        let fallbacks = self.fallbacks.load();
        fallbacks.values().find(|loaded| loaded.trusts_any(names)).map(|loaded| Arc::clone(&loaded.config))
    }

    /// Asks for all outgoing connections to be replaced, so that both sides present their current certificates.
    pub fn request_reconnect(&self) {
        self.reconnects.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns how often [`PeerTls::request_reconnect`] was called.
    pub fn reconnects(&self) -> u64 {
        self.reconnects.load(Ordering::Relaxed)
    }

    /// Returns the reloadable TLS state. A reload applies to both incoming and outgoing connections.
    #[must_use]
    pub fn material(&self) -> &Arc<ServerTls> {
        &self.listening
    }

    /// Returns the cluster id.
    #[must_use]
    pub const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Performs the server handshake within `limit`. For a join, `joining` must grant a connection slot before any
    /// cryptographic work is done.
    ///
    /// # Errors
    /// Fails with [`Error::Refused`] ([`HandshakeRejection::Protocol`] for an unknown protocol or no free join slot), an identity
    /// error such as [`Error::NotNode`], [`Error::HandshakeTimeout`] or [`Error::Handshake`].
    pub async fn accept<G>(
        &self,
        tcp: TcpStream,
        limit: Duration,
        joining: impl FnOnce() -> Option<G> + Send,
    ) -> Result<AcceptedConnection<G>, Error> {
        within(limit, Box::pin(self.server_handshake(tcp, joining))).await
    }

    async fn server_handshake<G>(
        &self,
        tcp: TcpStream,
        joining: impl FnOnce() -> Option<G>,
    ) -> Result<AcceptedConnection<G>, Error> {
        const NO: Error = Error::Refused(HandshakeRejection::Protocol);
        let hello = LazyConfigAcceptor::new(Acceptor::default(), buffered(tcp)).await.map_err(handshake)?;
        let offered = only_protocol(&hello.client_hello()).ok_or(NO)?;
        // Load the configuration after the ClientHello, so that a slow client cannot pin an old one.
        let loaded = self.listening.loaded();
        match offered.as_slice() {
            PEER => {
                let outdated = self.outdated_config(&hello.client_hello(), &loaded);
                if let Some(config) = outdated {
                    let stream = hello.into_stream(config).await.map_err(handshake)?;
                    let peer = TlsPeer::from_chain(stream.get_ref().1.peer_certificates().unwrap_or_default(), 0)?;
                    let node = node::id_of_peer(self.cluster, &peer)?;
                    return Ok(AcceptedConnection::Outdated { node, stream: TlsStream(Box::new(stream.into())) });
                }
                let stream = hello.into_stream(Arc::clone(&loaded.config)).await.map_err(handshake)?;
                let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
                let peer = TlsPeer::from_chain(chain, loaded.generation)?;
                // Apply any reload that happened during the handshake.
                self.recheck(&peer)?;
                let node = node::id_of_peer(self.cluster, &peer)?;
                Ok(AcceptedConnection::Node { node, stream: TlsStream(Box::new(stream.into())), peer })
            }
            JOIN => {
                let guard = joining().ok_or(NO)?;
                let named =
                    hello.client_hello().server_name().and_then(|name| self.fallbacks.load().get(name).cloned());
                let peering = named.as_ref().unwrap_or(&loaded).peering.as_ref().ok_or(NO)?;
                let stream = hello.into_stream(Arc::clone(&peering.join)).await.map_err(handshake)?;
                Ok(AcceptedConnection::Joining { stream: TlsStream(Box::new(stream.into())), guard })
            }
            _ => Err(NO),
        }
    }

    /// Performs the client handshake within `limit` and verifies that the server is `node`. Waits for the server's
    /// first data, because in TLS 1.3 a rejected client certificate shows only then.
    ///
    /// # Errors
    /// Fails with [`HandshakeRejection::WrongUse`] if the server is another node, [`HandshakeRejection::ByPeer`] if it rejects this node,
    /// [`Error::HandshakeTimeout`] or [`Error::Handshake`].
    pub async fn connect(&self, tcp: TcpStream, node: NodeId, limit: Duration) -> Result<(TlsStream, TlsPeer), Error> {
        within(limit, Box::pin(self.client_handshake(tcp, node))).await
    }

    async fn client_handshake(&self, tcp: TcpStream, node: NodeId) -> Result<(TlsStream, TlsPeer), Error> {
        let loaded = self.listening.loaded();
        let peering = loaded.peering.as_ref().ok_or(Error::Refused(HandshakeRejection::Protocol))?;
        let name = node::dns_name(self.cluster, node);
        let server = ServerName::try_from(name.clone()).map_err(|_| Error::BadName { name })?;
        let shaken = TlsConnector::from(Arc::clone(&peering.calling)).connect(server, unbuffered(tcp)).await;
        let mut stream = shaken.map_err(handshake)?;
        if stream.get_ref().1.alpn_protocol() != Some(PEER) {
            return Err(Error::Refused(HandshakeRejection::Protocol));
        }
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let peer = TlsPeer::from_chain(chain, loaded.generation)?;
        // A certificate could combine a node's DNS name with another identity, so check the SPIFFE ID too.
        if node::id_of_peer(self.cluster, &peer)? != node {
            return Err(Error::Refused(HandshakeRejection::WrongUse));
        }
        // The library's verifier does not know the cluster's revocations.
        self.recheck(&peer)?;
        if stream.fill_buf().await.map_err(handshake)?.is_empty() {
            return Err(Error::Handshake(std::io::ErrorKind::UnexpectedEof.into()));
        }
        Ok((TlsStream(Box::new(stream.into())), peer))
    }

    /// Verifies the peer of an open connection again, in either direction; see [`ServerTls::recheck`].
    ///
    /// # Errors
    /// Fails with [`Error::Refused`] if the connection must be closed.
    pub fn recheck(&self, peer: &TlsPeer) -> Result<(), Error> {
        self.listening.recheck(peer)
    }
}

impl fmt::Debug for PeerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerTls").field("cluster", &self.cluster).field("material", &self.listening).finish()
    }
}

impl PeerConfigs {
    pub(crate) fn of(material: &TlsMaterial, clock: &Arc<dyn Clock>) -> Result<Self, Error> {
        let TlsMaterial { chain, key, roots, authorities, crls, .. } = material;
        // Send the CA certificate with the chain, because a joining node has only its fingerprint.
        let whole = chain.iter().chain(authorities).cloned().collect();
        let join = without_client_auth(whole, key.clone_key(), JOIN, clock)?;
        let mut verifier = WebPkiServerVerifier::builder_with_provider(Arc::clone(roots), crate::material::provider());
        if !crls.is_empty() {
            verifier = verifier.with_crls(crls.iter().cloned()).enforce_revocation_expiration();
        }
        let verifier = verifier.build().map_err(|error| Error::Tls(rustls::Error::General(error.to_string())))?;
        let verifier = Arc::new(HintingVerifier { verifier, authorities: roots.subjects() });
        let builder = tls13_only(clock)?.dangerous().with_custom_certificate_verifier(verifier);
        let calling = builder.with_client_auth_cert(chain.clone(), key.clone_key()).map_err(key_pair_error)?;
        Ok(Self { join, calling: Arc::new(without_resumption(calling, PEER)) })
    }
}

/// Returns the server name that a joining node asks for.
pub(crate) fn join_name(cluster: ClusterId, authority_sha256: &[u8; 32]) -> String {
    format!("{}.join.{cluster}.bascule.internal", hex(&authority_sha256[..16]))
}

/// Restricts a client configuration to one ALPN protocol and disables resumption.
pub(crate) fn without_resumption(mut config: ClientConfig, protocol: &[u8]) -> ClientConfig {
    config.alpn_protocols = vec![protocol.to_vec()];
    config.resumption = Resumption::disabled();
    config.enable_early_data = false;
    config
}

/// Returns the ClientHello's ALPN protocol if it offers exactly one.
fn only_protocol(hello: &ClientHello<'_>) -> Option<Vec<u8>> {
    let mut offered = hello.alpn()?;
    match (offered.next(), offered.next()) {
        (Some(only), None) => Some(only.to_vec()),
        _ => None,
    }
}

pub(crate) async fn within<T>(limit: Duration, work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    match tokio::time::timeout(limit, work).await {
        Ok(done) => done,
        Err(_) => Err(Error::HandshakeTimeout { limit_ms: limit.as_millis() }),
    }
}

#[cfg(test)]
mod tests;
