//! Tests handshakes between regions, over loopback connections.

use std::sync::atomic::Ordering;

use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;

use bascule_model::uid::NodeId;

use super::*;
use crate::authority::IssuedCert;
use crate::error::HandshakeRejection;
use crate::node;
use crate::spiffe::SpiffeId;
use crate::tests::{DAY, LIMIT, LONG, ManualClock, NOW, authority, manual_clock};

const US: ClusterId = ClusterId([1; 16]);
const EU: ClusterId = ClusterId([2; 16]);
const THIRD: ClusterId = ClusterId([3; 16]);

/// A node whose cluster has two CAs, of which the older is active.
struct Node {
    tls: LinkTls,
    clock: Arc<ManualClock>,
    set: AuthoritySet,
    old: Authority,
    new: Authority,
}

impl Node {
    fn start(cluster: ClusterId, region: &str) -> Self {
        let name = crate::authority::name(cluster);
        let (old, new, clock) = (authority(&name), authority(&format!("{name} 2")), manual_clock());
        let mut set = AuthoritySet::parse(old.certificate_pem(), old.key()).unwrap();
        set.add(&new);
        let tls = LinkTls::new(cluster, region, Arc::clone(&clock) as _);
        tls.issue(&set, [1; 16]).unwrap();
        Self { tls, clock, set, old, new }
    }

    fn change(&mut self, change: fn(&mut AuthoritySet)) {
        change(&mut self.set);
        self.tls.issue(&self.set, [2; 16]).unwrap();
    }

    fn pin(&self, ca: &Authority) -> PinnedCluster {
        let ca = Arc::from(&certificates(ca.certificate_pem(), "CA").unwrap()[0][..]);
        PinnedCluster { cluster: self.tls.cluster, ca }
    }

    /// Makes the node present another certificate of its older CA.
    fn present(&self, issued: &IssuedCert) {
        let chain = certificates(&[issued.certificate_pem.as_str(), self.old.certificate_pem()].concat(), "chain");
        let key = Arc::new(CertifiedKey::from_der(chain.unwrap(), issued.key.der().unwrap(), &provider()).unwrap());
        let ca_name = inventory::subject_der(self.old.certificate_pem()).unwrap();
        let own = Arc::new(OwnCertificate { ca: self.pin(&self.old).ca, ca_name, key });
        self.tls.own.store(Arc::new(OwnCertificates { all: vec![Arc::clone(&own)], active: Some(own), problem: None }));
    }
}

async fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let tcp = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (tcp, listener.accept().await.unwrap().0)
}

type Seen = Result<PinnedCluster, LinkRejection>;

/// Returns the peer that each side sees. The sender means to reach `eu`.
async fn meet(from: &Node, expected: Expected, to: &Node, accepted: Option<PinnedCluster>) -> (Seen, Seen) {
    let (calling, called) = sockets().await;
    let serving = async {
        let mut pinned = |cluster: ClusterId| accepted.clone().filter(|pin| pin.cluster == cluster).map(|pin| pin.ca);
        let mut link = to.tls.accept(called, &mut pinned).await?;
        link.stream.write_u8(1).await.unwrap();
        link.stream.flush().await.unwrap();
        Ok::<_, LinkRejection>(link)
    };
    let (sender, receiver) = tokio::join!(Box::pin(from.tls.connect(calling, "eu", expected)), Box::pin(serving));
    (sender.map(|link| link.peer), receiver.map(|link| link.peer))
}

#[tokio::test]
async fn each_side_presents_the_ca_that_the_other_pins_until_it_is_retired() {
    let (mut us, mut eu) = (Node::start(US, "us"), Node::start(EU, "eu"));
    let (us_old, us_new, eu_old, eu_new) = (us.pin(&us.old), us.pin(&us.new), eu.pin(&eu.old), eu.pin(&eu.new));
    for (sender, receiver) in [(&us_old, &eu_old), (&us_new, &eu_old), (&us_old, &eu_new)] {
        let seen = meet(&us, Expected::Pinned(receiver.clone()), &eu, Some(sender.clone())).await;
        assert_eq!(seen, (Ok(receiver.clone()), Ok(sender.clone())));
    }
    assert_eq!(meet(&us, Expected::Anyone, &eu, Some(us_old.clone())).await.0, Ok(eu_old.clone()));
    // A CA is named only once it is active, and never an older one.
    assert_eq!((us.tls.newer_ca(&us_old.ca), us.tls.newer_ca(&us_new.ca)), (None, None));
    us.change(AuthoritySet::activate_newest);
    assert_eq!((us.tls.newer_ca(&us_old.ca), us.tls.newer_ca(&us_new.ca)), (Some(us_new.ca.clone()), None));
    us.change(AuthoritySet::retire_earlier);
    let seen = meet(&us, Expected::Pinned(eu_old.clone()), &eu, Some(us_old)).await;
    assert_eq!(seen, (Err(LinkRejection::OwnAuthority), Err(LinkRejection::PeerAuthority)));
    eu.change(AuthoritySet::activate_newest);
    eu.change(AuthoritySet::retire_earlier);
    let seen = meet(&us, Expected::Pinned(eu_old), &eu, Some(us_new)).await;
    assert_eq!(seen, (Err(LinkRejection::PeerAuthority), Err(LinkRejection::OwnAuthority)));
}

#[tokio::test]
async fn other_clusters_are_refused_whatever_they_call_themselves() {
    let (us, eu) = (Node::start(US, "us"), Node::start(EU, "eu"));
    let (other_eu, ap) = (Node::start(THIRD, "eu"), Node::start(THIRD, "ap"));
    // These have the right ids and CA names, but other keys.
    let (false_us, false_eu) = (Node::start(US, "us"), Node::start(EU, "eu"));
    for (from, to, expected) in [
        (&us, &other_eu, Some(LinkRejection::OtherCluster(THIRD))),
        (&us, &ap, Some(LinkRejection::OtherRegion("ap".to_owned()))),
        (&us, &false_eu, Some(LinkRejection::PeerAuthority)),
        (&ap, &eu, Some(LinkRejection::NotAccepted)),
        (&eu, &eu, Some(LinkRejection::NotAccepted)),
        (&false_us, &eu, None),
    ] {
        let (sender, receiver) = meet(from, Expected::Pinned(eu.pin(&eu.old)), to, Some(us.pin(&us.old))).await;
        assert!(sender.is_err() && receiver.is_err(), "{expected:?}: {sender:?} {receiver:?}");
        assert!(expected.is_none() || sender.clone().err() == expected, "{expected:?}: {sender:?}");
    }
}

#[tokio::test]
async fn other_certificates_of_a_pinned_ca_are_refused_on_both_sides() {
    for is_sender in [true, false] {
        let cluster = if is_sender { US } else { EU };
        for leaf in [
            Leaf::Client(SpiffeId::parse(&format!("spiffe://{cluster}/operator")).unwrap()),
            Leaf::Named(link_name(cluster)),
            Leaf::Server(vec!["localhost".to_owned()]),
            node::leaf(cluster, NodeId(1), &[]).unwrap(),
        ] {
            let (us, eu) = (Node::start(US, "us"), Node::start(EU, "eu"));
            let owner = if is_sender { &us } else { &eu };
            owner.present(&owner.old.issue(&leaf, LONG, [3; 16]).unwrap());
            let (sender, receiver) = meet(&us, Expected::Pinned(eu.pin(&eu.old)), &eu, Some(us.pin(&us.old))).await;
            assert_eq!(if is_sender { receiver } else { sender }, Err(LinkRejection::NotLink), "{leaf:?}");
        }
    }
}

#[tokio::test]
async fn the_api_port_of_its_own_cluster_refuses_a_link_certificate() {
    let us = Node::start(US, "us");
    let own = Arc::clone(&us.tls.own.load_full().active().unwrap().key);
    let mut roots = rustls::RootCertStore::empty();
    crate::material::trust(&mut roots, us.old.certificate_pem(), NOW).unwrap();
    let config = tls13_only(&us.tls.clock).unwrap().with_root_certificates(roots);
    let config = Arc::new(config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))));
    let api = crate::tests::server(&us.old, &[], &us.clock);
    assert_eq!(crate::tests::refusal(&api, &config).await, Some(HandshakeRejection::WrongUse));
    // In the other direction, a sender recognizes that it has reached the wrong port.
    let (calling, called) = sockets().await;
    let calling = Box::pin(us.tls.connect(calling, "eu", Expected::Anyone));
    let (sender, receiver) = tokio::join!(calling, Box::pin(api.accept(called, LIMIT)));
    assert_eq!((sender.err(), receiver.is_err()), (Some(LinkRejection::NotLink), true));
}

#[tokio::test]
async fn clocks_may_differ_by_less_than_a_day() {
    for (behind_s, is_sender, expected) in [(3_600, true, true), (3_600, false, true), (DAY + 1, true, false)] {
        let (us, eu) = (Node::start(US, "us"), Node::start(EU, "eu"));
        let late = if is_sender { &us } else { &eu };
        late.clock.0.store((NOW - behind_s) as u64 * 1_000, Ordering::SeqCst);
        let (sender, receiver) = meet(&us, Expected::Pinned(eu.pin(&eu.old)), &eu, Some(us.pin(&us.old))).await;
        let rejection = (!expected).then_some(LinkRejection::NotValidNow);
        assert_eq!((sender.err(), receiver.is_ok()), (rejection, expected), "{behind_s}");
    }
}

#[test]
fn a_node_keeps_its_certificates_when_it_cannot_issue_new_ones() {
    let (us, empty) = (Node::start(US, "us"), LinkTls::new(US, "us", manual_clock()));
    for tls in [&us.tls, &empty] {
        tls.set_problem("no key".to_owned());
    }
    assert_eq!(us.tls.active_ca(), Ok(us.pin(&us.old).ca));
    assert_eq!(empty.active_ca(), Err(LinkRejection::NoOwnCertificate("no key".to_owned())));
    let ca = us.pin(&us.new).ca;
    assert!(is_authority_of(US, &ca) && !is_authority_of(EU, &ca) && !is_authority_of(US, &ca[1..]));
}
