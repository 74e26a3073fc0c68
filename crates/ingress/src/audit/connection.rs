//! What all records of one connection have in common.

use std::net::IpAddr;
use std::sync::Arc;

use bascule_audit::record::Tls;
use bascule_pki::peer::TlsPeer;
use bascule_pki::stream::TlsStream;

use crate::audit::facts::clean;

/// What a handshake agreed on. It is empty for a connection without TLS.
#[derive(Debug, Clone, Default)]
pub(crate) struct TlsDetails {
    version: String,
    cipher_suite: String,
    host: String,
}

impl TlsDetails {
    pub(crate) fn of(stream: &TlsStream) -> Self {
        Self {
            version: stream.version().unwrap_or_default().replace('_', "."),
            cipher_suite: stream.cipher_suite().unwrap_or_default().replace("TLS13_", "TLS_"),
            host: clean(stream.server_name().unwrap_or_default()).into_owned(),
        }
    }
}

/// A client connection after its handshake.
#[derive(Debug, Default)]
pub(crate) struct Connection {
    pub(super) listener: &'static str,
    pub(super) address: Option<IpAddr>,
    /// The identity in the client certificate, or empty.
    pub(super) identity: String,
    tls: TlsDetails,
    serial: String,
}

impl Connection {
    pub(crate) fn new(listener: &'static str, address: IpAddr, tls: TlsDetails, peer: Option<&TlsPeer>) -> Arc<Self> {
        Self { listener, address: Some(address), tls, ..Self::default() }.with_certificate(peer)
    }

    /// The same connection, for calls that rest on this certificate.
    pub(crate) fn with_certificate(&self, peer: Option<&TlsPeer>) -> Arc<Self> {
        let identity = peer.and_then(|peer| peer.identities().ok());
        self.with_identity(identity.as_ref().map_or("", |it| it.as_str()), peer.map_or(&[], |peer| &peer.serial))
    }

    pub(crate) fn with_identity(&self, identity: &str, serial: &[u8]) -> Arc<Self> {
        let (identity, serial) = (clean(identity).into_owned(), clean(&hex::encode(serial)).into_owned());
        Arc::new(Self { identity, serial, tls: self.tls.clone(), ..*self })
    }

    pub(crate) const fn has_tls(&self) -> bool {
        !self.tls.version.is_empty()
    }

    pub(crate) const fn listener(&self) -> &'static str {
        self.listener
    }

    /// Stands for the connection of a call that the node makes itself, on behalf of `origin`.
    pub(crate) fn internal(listener: &'static str, origin: &str) -> Arc<Self> {
        Arc::new(Self { listener, identity: clean(origin).into_owned(), ..Self::default() })
    }

    pub(super) fn tls(&self) -> Tls<'_> {
        Tls {
            version: &self.tls.version,
            cipher_suite: &self.tls.cipher_suite,
            host: &self.tls.host,
            certificate_serial: &self.serial,
        }
    }
}
