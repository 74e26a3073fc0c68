//! Sets up peer communication: address lookup, membership checks, outgoing connections and the peer listener.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock, Weak};

use tokio::net::TcpListener;
use tokio::sync::watch;

use bascule_model::uid::NodeId;
use bascule_pki::TlsSource;
use bascule_pki::peering::PeerTls;
use bascule_replication::groups::Groups;
use bascule_replication::no_peers::NoPeers;
use bascule_replication::peers::{KeyFileHandler, Peers};
use bascule_replication::transport::admission::Admission;
use bascule_replication::transport::connections::{self, PeerConnections, PeerDirectory};
use bascule_replication::transport::service::{Options, Service};
use bascule_view::store::ViewStore;

use crate::config::Settings;
use crate::config::tls::TlsConfig;
use crate::disk::data_dir::NodeIdentity;
use crate::process::error::Error;
use crate::process::runtimes::Runtimes;
use crate::process::system::Env;
use crate::trust::certificates::{self, AUTHORITY, NODE, NODE_KEY, PEER_AUTHORITY};

/// The node's peer networking. It is inactive if the node has no peer listener.
pub struct PeerSetup {
    /// The listener's bound address and the address advertised to peers.
    pub peer_address: Option<(SocketAddr, String)>,
    /// Sends requests to peers.
    pub peers: Arc<dyn Peers>,
    /// The connections behind `peers`.
    pub connections: Option<Arc<PeerConnections>>,
    /// Answers requests about key files.
    pub key_files: Option<Arc<dyn KeyFileHandler>>,
    /// The certificates for peer connections.
    pub tls: Option<Arc<PeerTls>>,
    socket: Option<TcpListener>,
    directory: Arc<PeerAddressBook>,
}

/// Looks up peer addresses in order: `peers.seeds`, the address that the peer advertised, then the control group's
/// record.
struct PeerAddressBook {
    seeds: BTreeMap<NodeId, String>,
    view_store: Arc<ViewStore>,
    groups: OnceLock<Weak<Groups>>,
}

impl PeerAddressBook {
    /// Returns whether to accept a peer. A node that has just joined has no control state yet, so it accepts any node
    /// with a certificate from the cluster CA. After a crash that lost rows, it accepts the members in the control
    /// group's log unless they were removed.
    fn is_member(&self, node: NodeId) -> bool {
        self.view_store.current().members.may_be_member(node)
    }
}

impl PeerDirectory for PeerAddressBook {
    fn addresses(&self, peer: NodeId) -> Vec<String> {
        if !self.is_member(peer) {
            return Vec::new();
        }
        let groups = self.groups.get().and_then(Weak::upgrade);
        let advertised = groups.as_ref().and_then(|groups| groups.address(peer));
        // If a crash lost the rows, the Raft log still has the address.
        let in_log = groups.and_then(|groups| groups.address_in_log(peer));
        let view = self.view_store.current();
        let written = view.members.address(peer).map(str::to_owned);
        let all = [self.seeds.get(&peer).cloned(), advertised, written, in_log].into_iter().flatten();
        let mut addresses: Vec<String> = Vec::new();
        for address in all.filter(|address| !address.is_empty()) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        addresses
    }
}

/// Returns the certificate files for peer connections, which always use the cluster CA.
pub fn source(tls: &TlsConfig) -> TlsSource {
    let at = |name: &str| tls.folder.join(name);
    TlsSource::Files {
        chain: at(NODE),
        key: at(NODE_KEY),
        seal: tls.seal.clone(),
        authorities: at(if at(PEER_AUTHORITY).symlink_metadata().is_ok() { PEER_AUTHORITY } else { AUTHORITY }),
        crls: Vec::new(),
        own_crl: Some(certificates::own_crl(&tls.folder)),
    }
}

impl PeerSetup {
    /// Injects the fault if it affects connections to peers.
    #[cfg(debug_assertions)]
    pub fn inject(&self, fault: crate::process::fault_injection::InjectedFault) {
        if let (crate::process::fault_injection::InjectedFault::Stall, Some(connections)) = (fault, &self.connections) {
            connections.inject_stall();
        }
    }

    /// Binds the peer listener and prepares outgoing connections, without serving or connecting yet.
    ///
    /// # Errors
    /// Fails if the address cannot be bound or the certificates cannot be loaded.
    pub async fn prepare(
        settings: &Settings,
        identity: &NodeIdentity,
        view_store: &Arc<ViewStore>,
        env: &Env,
        runtimes: &Runtimes,
    ) -> Result<Self, Error> {
        let (seeds, view_store) = (settings.peers.seeds.clone(), Arc::clone(view_store));
        let places = Arc::new(PeerAddressBook { seeds, view_store, groups: OnceLock::new() });
        let Some(address) = settings.listen.peer else {
            return Ok(Self {
                peer_address: None,
                peers: Arc::new(NoPeers),
                connections: None,
                key_files: None,
                tls: None,
                socket: None,
                directory: places,
            });
        };
        let clock = Arc::clone(&env.clock);
        let tls = Arc::new(PeerTls::load(identity.cluster, source(&settings.tls), clock)?);
        let failed = |source| Error::Socket { key: "listen.peer", address, source };
        // Bind on the Raft runtime so that load on other services cannot delay heartbeats.
        let bound = runtimes.raft.spawn(async move { TcpListener::bind(address).await });
        let panicked = |_| std::io::Error::other("the runtime has shut down");
        let socket = bound.await.map_err(panicked).and_then(|bound| bound).map_err(failed)?;
        let bound = socket.local_addr().map_err(failed)?;
        let advertised = settings.peers.address.clone().unwrap_or_else(|| bound.to_string());
        let peers = PeerConnections::new(connections::ConnectionPorts {
            tls: Arc::clone(&tls),
            directory: Arc::clone(&places) as _,
            spawn: runtimes.groups(),
            clock: Arc::clone(&env.clock),
            entropy: Arc::clone(&env.entropy),
        });
        Ok(Self {
            peer_address: Some((bound, advertised)),
            connections: Some(Arc::clone(&peers)),
            key_files: None,
            peers,
            tls: Some(tls),
            socket: Some(socket),
            directory: places,
        })
    }

    /// Returns the future that serves peers, or `None` without a peer listener. Call this after the groups have
    /// started.
    pub fn service(
        &mut self,
        groups: &Arc<Groups>,
        admission: Arc<dyn Admission>,
        env: &Env,
        runtimes: &Runtimes,
    ) -> Option<impl Future<Output = ()> + Send + use<>> {
        // A weak reference avoids a cycle: the groups own the connections, which own this directory.
        let _ = self.directory.groups.set(Arc::downgrade(groups));
        let (socket, tls) = (self.socket.take()?, self.tls.clone()?);
        let directory = Arc::clone(&self.directory);
        let options = Options {
            socket,
            tls,
            peers: Arc::clone(groups) as _,
            key_files: self.key_files.take(),
            admission,
            is_member: Arc::new(move |node| directory.is_member(node)),
            spawn: runtimes.groups(),
            clock: Arc::clone(&env.clock),
        };
        Some(async move {
            // The listener must outlive the groups, which stop last, so it runs until the runtime shuts down.
            let (_held, never) = watch::channel(false);
            Service::new(options).run(never).await;
        })
    }
}
