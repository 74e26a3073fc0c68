//! Tests that peers close a removed node's connections and reject its certificate, even though it has not expired.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::RemoveNodeRequest;
use bascule_api::peer::v1::{AuditLogAction, AuditLogRequest, ReadIndexRequest};
use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_model::id::ClusterId;
use bascule_model::uid::NodeId;
use bascule_pki::TlsSource;
use bascule_pki::peering::PeerTls;
use bascule_pki::stream::TlsStream;
use bascule_pki::token::Token;
use bascule_replication::peers::{PeerError, Peers as _};
use bascule_replication::transport::connections::{self, PeerConnections, PeerDirectory};
use bascule_tests::Outcome;
use bascule_tests::chance::SystemAmbient;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan, Ways};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

/// The node to remove.
const REMOVED_NODE: u64 = 4;
const LIMIT: Duration = Duration::from_secs(10);

/// Loads the TLS identity of the node to remove.
fn files_of(nodes: &Nodes, cluster: ClusterId) -> Outcome<PeerTls> {
    let pki = nodes.node(REMOVED_NODE)?.pki();
    let source = TlsSource::Files {
        chain: pki.join("node.pem"),
        key: pki.join("node.key"),
        seal: Default::default(),
        authorities: pki.join("authority.pem"),
        crls: Vec::new(),
        own_crl: None,
    };
    Ok(PeerTls::load(cluster, source, Arc::new(SystemAmbient))?)
}

/// Returns a node's real peer address, bypassing the relays.
fn address(nodes: &Nodes, number: u64) -> Outcome<String> {
    let config: toml::Value = toml::from_str(&fs::read_to_string(nodes.node(number)?.home().join("node.toml"))?)?;
    let address = config.get("listen").and_then(|listen| listen.get("peer")).and_then(toml::Value::as_str);
    address.map(str::to_owned).context("no `listen.peer`")
}

/// Opens a connection with the removed node's identity.
async fn hold(tls: &PeerTls, nodes: &Nodes, number: u64) -> Outcome<TlsStream> {
    let tcp = TcpStream::connect(address(nodes, number)?).await?;
    Ok(tls.connect(tcp, NodeId(number), LIMIT).await?.0)
}

/// The other nodes' addresses.
struct StaticDirectory(BTreeMap<NodeId, String>);

impl PeerDirectory for StaticDirectory {
    fn addresses(&self, peer: NodeId) -> Vec<String> {
        self.0.get(&peer).cloned().into_iter().collect()
    }
}

/// Spawns tasks on the test's runtime.
struct Tasks;

impl Spawn for Tasks {
    fn spawn(&self, _: TaskKind, work: PortFuture<'static, ()>) {
        tokio::spawn(work);
    }

    fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
        std::thread::spawn(work);
    }
}

/// Whether the peer closes the connection in time.
async fn is_cut(stream: &mut TlsStream) -> bool {
    let mut rest = Vec::new();
    tokio::time::timeout(LIMIT, stream.read_to_end(&mut rest)).await.is_ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn certificate_of_a_removed_node_is_rejected() -> Outcome {
    // Use relays, because the test itself connects as a peer.
    let nodes = Nodes::form(&Plan { ways: Ways::Relayed, ..Plan::zones(4) }).await?;
    let cluster = Token::parse(&nodes.token("").await?)?.cluster();
    let tls = Arc::new(files_of(&nodes, cluster)?);
    let mut others = BTreeMap::new();
    for number in nodes.others(REMOVED_NODE) {
        others.insert(NodeId(number), address(&nodes, number)?);
    }
    let calls = PeerConnections::new(connections::ConnectionPorts {
        tls: Arc::clone(&tls),
        directory: Arc::new(StaticDirectory(others)),
        spawn: Arc::new(Tasks),
        clock: Arc::new(SystemAmbient),
        entropy: Arc::new(SystemAmbient),
    });
    let fetch = async |owner| {
        let (action, log) = (AuditLogAction::Fetch.into(), "management".to_owned());
        calls.read_audit_log(NodeId(owner), AuditLogRequest { action, owner, log, ..AuditLogRequest::default() }).await
    };
    let mut open = Vec::new();
    for number in nodes.others(REMOVED_NODE) {
        calls.read_index(NodeId(number), ReadIndexRequest {}).await?;
        ensure!(fetch(number).await?.part.is_some_and(|part| !part.data.is_empty()), "no audit file of node {number}");
        open.push((number, hold(&tls, &nodes, number).await?));
    }
    let request = RemoveNodeRequest { node_id: REMOVED_NODE, request_id: "remove".to_owned(), ..Default::default() };
    nodes.client(1).await?.session().cluster().remove_node(request).await?;
    for number in nodes.others(REMOVED_NODE) {
        wait::until("the node is gone", FORM_LIMIT, async || {
            let status = nodes.status(number).await?;
            let there =
                status.nodes.iter().any(|sight| sight.node.as_ref().is_some_and(|node| node.id == REMOVED_NODE));
            Ok((!there).then_some(()))
        })
        .await?;
    }
    // The removed daemon keeps running and reconnecting, as a stolen machine would.
    for (number, mut stream) in open {
        ensure!(is_cut(&mut stream).await, "node {number} holds an open connection");
        // The calls use another connection. One that is sent while the node closes it has no known outcome.
        let told = wait::until("a call is refused", WAIT_TIMEOUT, async || {
            Ok(calls.read_index(NodeId(number), ReadIndexRequest {}).await.err().filter(PeerError::had_no_effect))
        });
        let told = told.await?;
        ensure!(matches!(told, PeerError::Removed { .. } | PeerError::Unreachable { .. }), "node {number}: {told}");
        ensure!(fetch(number).await.is_err(), "node {number} sends its audit files");
    }
    Ok(())
}
