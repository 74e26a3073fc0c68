//! Serves the port for linked regions.
//!
//! In: TCP connections from anywhere.
//! Out: transfers from clusters that an acceptance pins, for the receiver; answers to their hellos.
//! Never: reads a request from any other client, or reveals to it which clusters are accepted.

mod connection;
mod hello;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};

use bascule_ingress::listener::accept::{self, AcceptOptions, Established, Handshake};
use bascule_model::ambient::{Clock, PortFuture, Spawn};
use bascule_model::id::ClusterId;
use bascule_model::time::BootMillis;
use bascule_pki::link::{LinkStream, LinkTls};
use bascule_view::View;
use bascule_view::regions::{Acceptance, Side};
use bascule_view::store::ViewStore;

use crate::advice::Ends;
use crate::contacts::Contacts;
use crate::limits::{REQUESTS_LIMIT_BYTES, VIEW_LIMIT_MS};
use crate::pins::{self, Pins};
use crate::receiver::Receiver;
use crate::wire::{Refusal, RefusalCode, refusal};

use connection::Session;

/// A linked cluster, as its TLS handshake proved it.
#[derive(Debug, Clone)]
pub struct LinkPeer {
    /// The region of the acceptance that pinned it.
    pub region: String,
    /// Its cluster id.
    pub cluster: ClusterId,
    /// The CA that issued its certificate, as DER.
    pub ca: Arc<[u8]>,
    /// Where the connection comes from.
    pub address: SocketAddr,
}

impl LinkPeer {
    /// The acceptance that pins this peer now, from a view confirmed within [`VIEW_LIMIT_MS`]. It may be paused.
    ///
    /// # Errors
    /// Refuses if the view is older, or no acceptance pins this peer any more.
    pub fn acceptance(&self, views: &ViewStore, now: BootMillis) -> Result<(Arc<View>, Arc<Acceptance>), Refusal> {
        // In this order the view is at least as new as the confirmation.
        let (is_fresh, view, from) = (views.freshness().is_within(now, VIEW_LIMIT_MS), views.current(), &self.region);
        if !is_fresh {
            let message = "the receiving node has lost contact with the majority of its cluster: check its other nodes";
            return Err(refusal(RefusalCode::Unavailable, message));
        }
        if let Some(acceptance) = self.pinned_in(&view).cloned() {
            return Ok((view, acceptance));
        }
        if view.acceptance(from).is_some_and(|acceptance| acceptance.pairing.peer_cluster[..] == self.cluster.0) {
            let message = format!("the receiver now trusts another CA of {from}; the sender connects again");
            return Err(refusal(RefusalCode::Unavailable, message));
        }
        let message = format!("the receiver has revoked its acceptance of {from}, and has to accept a new link token");
        Err(refusal(RefusalCode::NotAccepted, message))
    }

    fn pinned_in<'a>(&self, view: &'a View) -> Option<&'a Arc<Acceptance>> {
        view.acceptance(&self.region).filter(|acceptance| {
            acceptance.pairing.peer_cluster[..] == self.cluster.0 && acceptance.pairing.peer_ca[..] == self.ca[..]
        })
    }
}

/// What the listener needs to answer requests.
pub struct Server {
    /// This cluster's region.
    pub region: String,
    /// This node's link certificates.
    pub tls: Arc<LinkTls>,
    /// Reads and moves the pins.
    pub pins: Arc<Pins>,
    /// Remembers contacts and errors.
    pub contacts: Arc<Contacts>,
    /// Handles transfers.
    pub receiver: Receiver,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Spawns the tasks of requests.
    pub spawn: Arc<dyn Spawn>,
}

/// The memory for requests, by region, so that no region can take another's.
type Memories = Mutex<BTreeMap<String, Arc<Semaphore>>>;

impl Server {
    /// Serves until `stop` is set, then returns when the last connection has closed.
    pub fn serve(self, options: AcceptOptions, stop: watch::Receiver<bool>) -> PortFuture<'static, ()> {
        Box::pin(async move {
            let (server, memories) = (Arc::new(self), Arc::<Memories>::default());
            let handshake: Handshake = Box::new(move |tcp, address, limit| {
                Box::pin(Arc::clone(&server).handshake(Arc::clone(&memories), tcp, address, limit))
            });
            accept::serve(options, handshake, stop).await;
        })
    }

    async fn handshake(
        self: Arc<Self>,
        memories: Arc<Memories>,
        tcp: TcpStream,
        address: SocketAddr,
        limit: Duration,
    ) -> Result<Established, String> {
        let mut region = String::new();
        let mut pinned = |cluster: ClusterId| {
            let view = self.pins.views.current();
            let acceptance = view.acceptances().find(|acceptance| acceptance.pairing.peer_cluster[..] == cluster.0)?;
            region.clone_from(&acceptance.region);
            pins::pinned(&acceptance.pairing).map(|pin| pin.ca)
        };
        let accepted = tokio::time::timeout(limit, Box::pin(self.tls.accept(tcp, &mut pinned))).await;
        if !matches!(accepted, Ok(Ok(_))) {
            self.pins.audit.handshake_failed(address.ip());
        }
        let LinkStream { stream, peer, own_ca } = accepted.map_err(|_| "it timed out")?.map_err(|why| {
            if let Some(advice) = (Ends { from: &region, to: &self.region }).at_receiver(&why) {
                // Anyone who knows the cluster's id can cause this, so it names the address.
                self.contacts.failed(Side::Acceptance, &region, &format!("{} was refused: {advice}", address.ip()));
            }
            why.to_string()
        })?;
        let memory = memory_of(&memories, &region);
        let peer = LinkPeer { region, cluster: peer.cluster, ca: peer.ca, address };
        let session = Arc::new(Session { server: self, peer, own_ca, memory });
        Ok(Established::new(stream, None, move |stream, client| Box::pin(session.serve(stream, client))))
    }
}

fn memory_of(memories: &Memories, region: &str) -> Arc<Semaphore> {
    let mut memories = memories.lock();
    memories.retain(|_, memory| Arc::strong_count(memory) > 1);
    Arc::clone(memories.entry(region.to_owned()).or_insert_with(|| Arc::new(Semaphore::new(REQUESTS_LIMIT_BYTES))))
}
