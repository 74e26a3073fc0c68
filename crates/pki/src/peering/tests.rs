//! Tests the peer port with nodes and other clients, over loopback connections.

use std::sync::atomic::Ordering;

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::SanType;
use rustls::SupportedProtocolVersion;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;

use super::*;
use crate::authority::{Authority, IssuedCert, Leaf, Validity};
use crate::inventory;
use crate::joining::JoinTls;
use crate::spiffe::SpiffeId;
use crate::tests::{
    DAY, LIMIT, LONG, ManualClock, NOW, OVER, V12, V13, authority, foreign_client, leaf_with_names, manual_clock,
    source,
};

const CLUSTER: ClusterId = ClusterId([7; 16]);
const OTHER: ClusterId = ClusterId([8; 16]);

fn node_leaf(ca: &Authority, cluster: ClusterId, node: u64, validity: Validity) -> IssuedCert {
    let leaf = node::leaf(cluster, NodeId(node), &["n.test".to_owned()]).unwrap();
    ca.issue(&leaf, validity, [node as u8; 16]).unwrap()
}

fn tls_of(own: &IssuedCert, trusted: &Authority, crls: &[String], clock: &Arc<ManualClock>) -> PeerTls {
    PeerTls::load(CLUSTER, source(own, trusted, crls), clock.clone()).unwrap()
}

fn node(ca: &Authority, number: u64, crls: &[String], clock: &Arc<ManualClock>) -> PeerTls {
    tls_of(&node_leaf(ca, CLUSTER, number, LONG), ca, crls, clock)
}

/// Builds a revocation list that contains these certificates.
fn list(ca: &Authority, revoked: &[&IssuedCert]) -> String {
    let serial = |one: &&IssuedCert| inventory::parse_pem(&one.certificate_pem).unwrap()[0].serial.clone();
    ca.revocation_list(&revoked.iter().map(serial).collect::<Vec<_>>(), 1, LONG).unwrap()
}

/// Runs one connection and returns the results of both the listener and the client.
async fn meet<T>(
    server: &PeerTls,
    places: bool,
    calling: impl AsyncFnOnce(TcpStream) -> T,
) -> (Result<AcceptedConnection<u8>, Error>, T) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let tcp = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (accepted, _) = listener.accept().await.unwrap();
    let serving = async {
        let mut done = server.accept(accepted, LIMIT, || places.then_some(7_u8)).await;
        if let Ok(AcceptedConnection::Node { stream, .. } | AcceptedConnection::Joining { stream, .. }) = &mut done {
            stream.write_u8(1).await.unwrap();
            stream.flush().await.unwrap();
        }
        done
    };
    tokio::join!(serving, calling(tcp))
}

/// Connects with an arbitrary TLS client configuration and returns the listener's result.
async fn comes(
    server: &PeerTls,
    ca: &Authority,
    own: Option<&IssuedCert>,
    version: &'static SupportedProtocolVersion,
    protocols: &[&[u8]],
) -> Result<AcceptedConnection<u8>, Error> {
    let mut config = ClientConfig::clone(&foreign_client(ca, own, version));
    config.alpn_protocols = protocols.iter().map(|one| one.to_vec()).collect();
    let calling = async |tcp| {
        let name = ServerName::try_from(node::dns_name(CLUSTER, NodeId(1))).unwrap();
        if let Ok(mut stream) = TlsConnector::from(Arc::new(config)).connect(name, tcp).await {
            let _ = stream.fill_buf().await;
        }
    };
    meet(server, true, calling).await.0
}

#[tokio::test]
async fn nodes_authenticate_each_other_by_certificate() {
    let (ca, clock) = (authority("ours"), manual_clock());
    let (one, two) = (node(&ca, 1, &[], &clock), node(&ca, 2, &[], &clock));
    let (came, called) = meet(&one, false, async |tcp| two.connect(tcp, NodeId(1), LIMIT).await).await;
    let (stream, server) = called.unwrap();
    assert_eq!((stream.version(), stream.alpn(), stream.resumed()), (Some("TLSv1_3"), Some(PEER), false));
    assert_eq!(stream.key_exchange().as_deref(), Some("X25519MLKEM768"));
    let Ok(AcceptedConnection::Node { node, peer, .. }) = came else { panic!("{came:?}") };
    assert_eq!(node, NodeId(2));
    // Both sides recheck each other.
    assert!(one.recheck(&peer).is_ok() && two.recheck(&server).is_ok());
    clock.0.store((LONG.not_after_unix_s + 1) as u64 * 1_000, Ordering::SeqCst);
    assert!(one.recheck(&peer).is_err() && two.recheck(&server).is_err());
}

#[tokio::test]
async fn only_cluster_nodes_are_accepted_as_peers() {
    let (ca, other, clock) = (authority("ours"), authority("theirs"), manual_clock());
    let gone = node_leaf(&ca, CLUSTER, 3, LONG);
    let server = node(&ca, 1, &[list(&ca, &[&gone])], &clock);
    let uri = |text: &str| SanType::URI(text.replace("CLUSTER", &CLUSTER.to_string()).try_into().unwrap());
    let dns = || SanType::DnsName(node::dns_name(CLUSTER, NodeId(2)).try_into().unwrap());
    let of = |names| leaf_with_names(&ca, names, &[ClientAuth, ServerAuth]);
    let operator = SpiffeId::parse(&format!("spiffe://{CLUSTER}/operator")).unwrap();
    let rows = [
        (Some(node_leaf(&ca, CLUSTER, 2, LONG)), None),
        (None, Some("no certificate")),
        (Some(node_leaf(&other, CLUSTER, 2, LONG)), Some("unknown authority")),
        (Some(node_leaf(&ca, OTHER, 2, LONG)), Some("to another cluster")),
        (Some(node_leaf(&ca, CLUSTER, 2, OVER)), Some("has expired or is not valid yet")),
        (Some(gone), Some("is revoked")),
        (Some(ca.issue(&Leaf::Client(operator), LONG, [9; 16]).unwrap()), Some("a client identity")),
        (Some(ca.issue(&Leaf::Named("node-2.test".into()), LONG, [9; 16]).unwrap()), Some("`0` URIs")),
        (Some(ca.issue(&Leaf::Server(vec![node::dns_name(CLUSTER, NodeId(2))]), LONG, [9; 16]).unwrap()), Some("use")),
        (Some(of(vec![dns()])), Some("`0` URIs")),
        (Some(of(vec![uri("spiffe://CLUSTER/node/2"), uri("spiffe://CLUSTER/node/3")])), Some("`2` URIs")),
        (Some(of(vec![uri("spiffe://CLUSTER/node/0")])), Some("node id is invalid")),
        (Some(of(vec![uri("spiffe://CLUSTER/node/02")])), Some("node id is invalid")),
        (Some(of(vec![uri("spiffe://CLUSTER/node/2/")])), Some("not a workload's")),
        (
            Some(leaf_with_names(&ca, vec![uri("spiffe://CLUSTER/node/2")], &[ServerAuth])),
            Some("not valid for this name or purpose"),
        ),
    ];
    for (own, expected) in rows {
        let came = comes(&server, &ca, own.as_ref(), V13, &[PEER]).await;
        match (came, expected) {
            (Ok(AcceptedConnection::Node { node, .. }), None) => assert_eq!(node, NodeId(2)),
            (Err(error), Some(part)) => assert!(error.to_string().contains(part), "{error}, not {part}"),
            (came, expected) => panic!("{expected:?}: {came:?}"),
        }
    }
}

#[tokio::test]
async fn alpn_selects_the_peer_or_join_protocol() {
    let (ca, clock) = (authority("ours"), manual_clock());
    let server = node(&ca, 1, &[], &clock);
    let own = node_leaf(&ca, CLUSTER, 2, LONG);
    let no =
        |came: Result<AcceptedConnection<u8>, Error>| matches!(came, Err(Error::Refused(HandshakeRejection::Protocol)));
    let offers: [&[&[u8]]; 7] =
        [&[], &[b"h2"], &[PEER, JOIN], &[JOIN, PEER], &[PEER, PEER], &[b"bascule-peer2"], &[b"bascule-"]];
    for protocols in offers {
        assert!(no(comes(&server, &ca, Some(&own), V13, protocols).await), "{protocols:?}");
    }
    for protocol in [PEER, JOIN] {
        assert!(no(comes(&server, &ca, Some(&own), V12, &[protocol]).await));
    }
    // The join protocol never authenticates a node, even if the client has a certificate.
    for own in [None, Some(&own)] {
        let came = comes(&server, &ca, own, V13, &[JOIN]).await.unwrap();
        let AcceptedConnection::Joining { guard: 7, stream } = came else { panic!("{came:?}") };
        assert_eq!(stream.alpn(), Some(JOIN));
    }
}

#[tokio::test]
async fn client_verifies_the_node_that_it_connects_to() {
    let (ca, other, clock) = (authority("ours"), authority("theirs"), manual_clock());
    let (gone, two) = (node_leaf(&ca, CLUSTER, 2, LONG), node_leaf(&ca, CLUSTER, 2, LONG));
    let gone_caller = node_leaf(&ca, CLUSTER, 4, LONG);
    let named = ca.issue(
        &Leaf::Node(vec![node::dns_name(CLUSTER, NodeId(2))], node::spiffe_id(CLUSTER, NodeId(3)).unwrap()),
        LONG,
        [9; 16],
    );
    let revoked = Validity { not_before_unix_s: NOW - DAY, not_after_unix_s: NOW - 1 };
    let listed = list(&ca, &[&IssuedCert { certificate_pem: gone.certificate_pem.clone(), key: gone.key.clone() }]);
    let stale = ca.revocation_list(&[], 1, revoked).unwrap();
    let rows = [
        (&two, &ca, vec![], None),
        (&node_leaf(&ca, CLUSTER, 3, LONG), &ca, vec![], Some(HandshakeRejection::WrongUse)),
        (&node_leaf(&ca, OTHER, 2, LONG), &ca, vec![], Some(HandshakeRejection::WrongUse)),
        (&named.unwrap(), &ca, vec![], Some(HandshakeRejection::WrongUse)),
        (&node_leaf(&other, CLUSTER, 2, LONG), &other, vec![], Some(HandshakeRejection::UnknownAuthority)),
        (&gone, &ca, vec![listed], Some(HandshakeRejection::Revoked)),
        (&two, &ca, vec![stale], Some(HandshakeRejection::UnknownStatus)),
    ];
    for (at, (shown, trusted, crls, expected)) in rows.into_iter().enumerate() {
        let (server, caller) = (tls_of(shown, trusted, &[], &clock), node(&ca, 1, &crls, &clock));
        let (_, called) = meet(&server, true, async |tcp| caller.connect(tcp, NodeId(2), LIMIT).await).await;
        match called {
            Ok(_) => assert_eq!(expected, None, "{at}"),
            Err(Error::Refused(got)) => assert_eq!(Some(got), expected, "{at}"),
            Err(other) => panic!("{at}: {other:?}"),
        }
    }
    // A rejected client gets the error from `connect`, not on its first request.
    let server = node(&ca, 2, &[list(&ca, &[&gone_caller])], &clock);
    let caller = tls_of(&gone_caller, &ca, &[], &clock);
    let (_, called) = meet(&server, true, async |tcp| caller.connect(tcp, NodeId(2), LIMIT).await).await;
    assert!(matches!(called, Err(Error::Refused(HandshakeRejection::ByPeer))), "{called:?}");
}

#[tokio::test]
async fn joining_node_trusts_the_ca_pinned_in_the_token() {
    let (ca, other, clock) = (authority("ours"), authority("theirs"), manual_clock());
    let time: Arc<dyn Clock> = clock.clone();
    let pin = ca.fingerprint_sha256().unwrap();
    let server_leaf = ca.issue(&Leaf::Server(vec![node::dns_name(CLUSTER, NodeId(1))]), LONG, [9; 16]).unwrap();
    let rows = [
        (CLUSTER, pin, node(&ca, 1, &[], &clock), None),
        (
            CLUSTER,
            other.fingerprint_sha256().unwrap(),
            node(&ca, 1, &[], &clock),
            Some(HandshakeRejection::UnknownAuthority),
        ),
        (CLUSTER, [0; 32], node(&ca, 1, &[], &clock), Some(HandshakeRejection::UnknownAuthority)),
        (OTHER, pin, node(&ca, 1, &[], &clock), Some(HandshakeRejection::WrongUse)),
        // Presenting the pinned CA is not enough: it must have signed the leaf.
        (
            CLUSTER,
            pin,
            tls_of(&node_leaf(&other, CLUSTER, 1, LONG), &ca, &[], &clock),
            Some(HandshakeRejection::UnknownAuthority),
        ),
        (CLUSTER, pin, tls_of(&server_leaf, &ca, &[], &clock), Some(HandshakeRejection::WrongUse)),
    ];
    for (at, (cluster, pin, server, expected)) in rows.into_iter().enumerate() {
        let joiner = JoinTls::new(cluster, pin, &time).unwrap();
        let (came, called) = meet(&server, true, async |tcp| joiner.connect(tcp, LIMIT).await).await;
        match called {
            Ok(stream) => {
                assert_eq!((expected, stream.version(), stream.alpn()), (None, Some("TLSv1_3"), Some(JOIN)), "{at}");
                assert!(matches!(came, Ok(AcceptedConnection::Joining { guard: 7, .. })), "{at}: {came:?}");
            }
            Err(Error::Refused(got)) => assert_eq!(Some(got), expected, "{at}"),
            Err(other) => panic!("{at}: {other:?}"),
        }
    }
    let leaf = node_leaf(&ca, CLUSTER, 1, LONG);
    let joiner = JoinTls::new(CLUSTER, inventory::fingerprint_sha256(&leaf.certificate_pem).unwrap(), &time).unwrap();
    let server = tls_of(&leaf, &ca, &[], &clock);
    let (_, called) = meet(&server, true, async |tcp| joiner.connect(tcp, LIMIT).await).await;
    assert!(matches!(called, Err(Error::Refused(HandshakeRejection::UnknownAuthority))), "{called:?}");
    // A join is rejected if no connection slot is free.
    let joiner = JoinTls::new(CLUSTER, pin, &time).unwrap();
    let (came, called) = meet(&server, false, async |tcp| joiner.connect(tcp, LIMIT).await).await;
    assert!(matches!(came, Err(Error::Refused(HandshakeRejection::Protocol))) && called.is_err());
}

#[tokio::test]
async fn signed_request_gets_the_names_chosen_by_the_ca() {
    let (ca, clock) = (authority("ours"), manual_clock());
    let (request, key) = crate::request::certificate_request().unwrap();
    let leaf = node::leaf(CLUSTER, NodeId(2), &[]).unwrap();
    let certificate_pem = ca.sign(&request, &leaf, LONG, [5; 16]).unwrap();
    let info = &inventory::parse_pem(&certificate_pem).unwrap()[0];
    assert_eq!((info.dns.len(), info.uris.len(), info.not_after_unix_s), (1, 1, LONG.not_after_unix_s));
    let two = tls_of(&IssuedCert { certificate_pem, key }, &ca, &[], &clock);
    let one = node(&ca, 1, &[], &clock);
    let (came, called) = meet(&one, false, async |tcp| two.connect(tcp, NodeId(1), LIMIT).await).await;
    assert!(called.is_ok() && matches!(came, Ok(AcceptedConnection::Node { node: NodeId(2), .. })), "{came:?}");
    assert!(matches!(ca.sign("no request", &leaf, LONG, [6; 16]), Err(Error::BadRequest { .. })));
}
