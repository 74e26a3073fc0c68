//! Probes the peer port, the node certificate, and the peers at known addresses.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncWriteExt;

use bascule_model::uid::NodeId;
use bascule_pki::peering::{AcceptedConnection, PeerTls};
use bascule_replication::peers::Peers as _;
use bascule_replication::transport::connections::PeerConnections;

use crate::config::Settings;
use crate::disk::data_dir::{self, NodeIdentity};
use crate::disk::peer_addresses;
use crate::doctor::read::trust::pair;
use crate::doctor::read::{error_chain, ports};
use crate::doctor::readings::{Observation, PeerProbe, PeerReadings, ProbeResponse};
use crate::limits::{HANDSHAKE_LIMIT_MS, SEED_LIMIT_MS};
use crate::process::error::Error;
use crate::process::system::{self, Env};
use crate::trust::{peer_probe, peer_setup};

/// Collects all readings about peers.
pub fn read(settings: &Settings, env: &Env) -> PeerReadings {
    let Some(address) = settings.listen.peer else {
        let alone = || "no peer listener: `listen.peer` is not set".to_owned();
        return PeerReadings { port: None, certificate: Err(alone()), seeds: Err(alone()) };
    };
    let port = Some(ports::probe("listen.peer", address));
    let unmade = |_| "the node is not initialized".to_owned();
    let identity =
        match super::seal::require_open(settings).and(data_dir::identity(&settings.node.data).map_err(unmade)) {
            Ok(identity) => identity,
            Err(why) => return PeerReadings { port, certificate: Err(why.clone()), seeds: Err(why) },
        };
    let clock = Arc::clone(&env.clock);
    let tls = match PeerTls::load(identity.cluster, peer_setup::source(&settings.tls), clock) {
        Ok(tls) => Arc::new(tls),
        Err(error) => {
            let why = "cannot load the node certificate".to_owned();
            return PeerReadings { port, certificate: Ok(Err(error_chain(error))), seeds: Err(why) };
        }
    };
    let runtime = match system::runtime("bascule-doctor", Some(1)) {
        Ok(runtime) => runtime,
        Err(error) => return PeerReadings { port, certificate: Err(error.to_string()), seeds: Err(error.to_string()) },
    };
    let certificate = runtime.block_on(self_handshake(&tls, identity.node));
    let seeds = match &certificate {
        Ok(_) => {
            let addresses = peer_addresses::of_others(settings, identity.node);
            let peers = peer_probe::connections(tls, addresses.clone(), runtime.handle(), env);
            Ok(addresses
                .iter()
                .map(|(node, address)| runtime.block_on(probe_peer(&peers, &identity, (*node, address), env)))
                .collect())
        }
        Err(_) => Err("peers would reject this node's certificate".to_owned()),
    };
    // Shutting down the runtime closes the connections.
    runtime.shutdown_background();
    PeerReadings { port, certificate: Ok(certificate.map(|()| identity.node.0)), seeds }
}

/// Performs a peer handshake between the node and itself. This verifies the chain, names, key usage, dates and
/// revocation lists in both directions.
pub async fn self_handshake(tls: &PeerTls, node: NodeId) -> Result<(), String> {
    let (near, far) = pair().await.map_err(|error| format!("cannot open a loopback connection: {error}"))?;
    let limit = Duration::from_millis(HANDSHAKE_LIMIT_MS);
    // The client considers itself accepted only after it receives data.
    let answered = async {
        let arrival = tls.accept(far, limit, || None::<()>).await.map_err(error_chain)?;
        let AcceptedConnection::Node { node: shown, mut stream, .. } = arrival else {
            return Err("the certificate is not a node certificate".to_owned());
        };
        let said = stream.write_all(b"\n").await;
        said.map(|()| (shown, stream)).map_err(|error| error.to_string())
    };
    let (called, answered) = tokio::join!(tls.connect(near, node, limit), answered);
    called.map_err(|error| error_chain(Error::from(error)))?;
    match answered? {
        (shown, _) if shown == node => Ok(()),
        (shown, _) => Err(format!("the certificate belongs to node {}, but this is node {}", shown.0, node.0)),
    }
}

/// Asks one peer for its time, without changing the peer's state for this node.
async fn probe_peer(
    peers: &PeerConnections,
    identity: &NodeIdentity,
    (node, address): (NodeId, &str),
    air: &Env,
) -> PeerProbe {
    let request = peer_probe::request(identity);
    let began = air.clock.boot();
    let answer = tokio::time::timeout(Duration::from_millis(SEED_LIMIT_MS), peers.heartbeat(node, request)).await;
    let answer: Observation<ProbeResponse> = match answer {
        Ok(Ok(answer)) => {
            // Assume that the peer read its clock halfway through the round trip.
            let theirs = answer.clock_ms.saturating_add(air.clock.boot().since(began) / 2);
            let signed = |ms: u64| i64::try_from(ms).unwrap_or(i64::MAX);
            Ok(ProbeResponse {
                clock_ahead_ms: signed(theirs).saturating_sub(signed(air.clock.wall().0)),
                build: answer.build,
            })
        }
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("no response within {SEED_LIMIT_MS} ms")),
    };
    PeerProbe { node: node.0, address: address.to_owned(), answer }
}
