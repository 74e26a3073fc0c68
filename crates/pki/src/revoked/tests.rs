//! Tests replicated revocations and the cluster CA's list with real handshakes.

use std::fs;
use std::sync::Arc;

use bascule_model::id::ClusterId;
use bascule_model::uid::NodeId;
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::authority::{Authority, IssuedCert, Validity};
use crate::peering::PeerTls;
use crate::secret::write_private;
use crate::server::ServerTls;
use crate::tests::{
    DAY, LIMIT, LONG, NOW, V12, V13, authority, client_leaf, foreign_client, manual_clock, refusal, run_handshake,
    server_leaf, source,
};
use crate::{HandshakeRejection, TlsSource, node};

fn serial(one: &IssuedCert) -> Vec<u8> {
    inventory::parse_pem(&one.certificate_pem).unwrap()[0].serial.clone()
}

fn by(ca: &Authority, revoked: &[&IssuedCert]) -> RevokedSerials {
    RevokedSerials::by(ca.certificate_pem(), revoked.iter().map(|one| serial(one))).unwrap()
}

#[test]
fn serial_numbers_are_the_same_with_and_without_zeros() {
    let ca = authority("ours");
    let revoked = RevokedSerials::by(ca.certificate_pem(), [vec![0, 0x9a, 0, 1]]).unwrap();
    let issuer = inventory::subject_der(ca.certificate_pem()).unwrap();
    for (serial, expected) in
        [(&[0x9a, 0, 1][..], true), (&[0, 0x9a, 0, 1], true), (&[0x9a, 1], false), (&[0], false), (&[], false)]
    {
        assert_eq!(revoked.contains(&issuer, serial), expected, "{serial:?}");
    }
    assert!(!revoked.contains(b"another", &[0x9a, 0, 1]));
    assert!(matches!(RevokedSerials::by("no certificate", []), Err(Error::BadPem { .. })));
}

#[test]
fn serial_numbers_parse_in_common_notations() {
    let long = "41".repeat(20);
    for (text, expected) in [
        ("4a01ff", Some(&[0x4a, 0x01, 0xff][..])),
        ("4A:01:FF", Some(&[0x4a, 0x01, 0xff])),
        (" 004a01ff\n", Some(&[0x4a, 0x01, 0xff])),
        ("a01", Some(&[0x0a, 0x01])),
        (&long, Some(&[0x41; 20])),
        (&format!("{long}41"), None),
        (&"0".repeat(65), None),
        ("", None),
        ("0", None),
        (":", None),
        ("xy", None),
        ("+1", None),
        ("-1", None),
        ("4a 01", None),
        ("ää", None),
        ("0x4a", None),
    ] {
        assert_eq!(parse_serial(text).as_deref(), expected, "{text}");
    }
    assert_eq!(hex(&[0x4a, 0xff, 0]), "4aff00");
}

#[tokio::test]
async fn cluster_revocation_applies_immediately_and_survives_reload() {
    let (ca, clock) = (authority("ours"), manual_clock());
    let server = ServerTls::load(source(&server_leaf(&ca, 1), &ca, &[]), clock.clone()).unwrap();
    let (gone, stays) = (client_leaf(&ca, LONG, 2), client_leaf(&ca, LONG, 3));
    let (_live, of_gone) = run_handshake(&server, &foreign_client(&ca, Some(&gone), V13)).await.unwrap();
    let (_live, of_other) = run_handshake(&server, &foreign_client(&ca, Some(&stays), V13)).await.unwrap();
    // The same serial number under another CA identifies a different certificate.
    server.set_revoked(by(&authority("theirs"), &[&gone]));
    assert!(server.recheck(&of_gone).is_ok() && !server.trusts_revoking_authority());
    server.set_revoked(by(&ca, &[&gone]));
    assert!(server.trusts_revoking_authority());
    for _ in 0..2 {
        assert!(matches!(server.recheck(&of_gone), Err(Error::Refused(HandshakeRejection::Revoked))));
        assert!(server.recheck(&of_other).is_ok());
        for version in [V12, V13] {
            let said = refusal(&server, &foreign_client(&ca, Some(&gone), version)).await;
            assert_eq!(said, Some(HandshakeRejection::Revoked), "{version:?}");
            assert_eq!(refusal(&server, &foreign_client(&ca, Some(&stays), version)).await, None, "{version:?}");
        }
        server.reload().unwrap();
    }
}

#[tokio::test]
async fn expired_cluster_ca_list_does_not_lock_out_clients() {
    let (ca, clock) = (authority("ours"), manual_clock());
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    let (own, gone, stays) = (server_leaf(&ca, 1), client_leaf(&ca, LONG, 2), client_leaf(&ca, LONG, 3));
    let over = Validity { not_before_unix_s: NOW - DAY, not_after_unix_s: NOW - 1 };
    let list = |span| ca.revocation_list(&[serial(&gone)], 1, span).unwrap();
    fs::write(at("chain"), &own.certificate_pem).unwrap();
    fs::write(at("ca"), ca.certificate_pem()).unwrap();
    write_private(&at("key"), &own.key, &Default::default()).unwrap();
    fs::write(at("own.crl"), list(over)).unwrap();
    fs::write(at("others.crl"), authority("theirs").revocation_list(&[], 1, LONG).unwrap()).unwrap();
    let files = |crls| TlsSource::Files {
        chain: at("chain"),
        key: at("key"),
        seal: Default::default(),
        authorities: at("ca"),
        crls,
        own_crl: Some(at("own.crl")),
    };
    let alone = ServerTls::load(files(vec![]), clock.clone()).unwrap();
    assert_eq!(alone.crls_until_unix_s(), None);
    let among_others = ServerTls::load(files(vec![at("others.crl")]), clock.clone()).unwrap();
    assert_eq!(among_others.crls_until_unix_s(), Some(NOW - 1));
    for version in [V12, V13] {
        let says = async |server, own| refusal(server, &foreign_client(&ca, Some(own), version)).await;
        assert_eq!(says(&alone, &gone).await, Some(HandshakeRejection::Revoked), "{version:?}");
        assert_eq!(says(&alone, &stays).await, None, "{version:?}");
        // If the operator has configured lists, none may be expired.
        assert_eq!(says(&among_others, &stays).await, Some(HandshakeRejection::UnknownStatus), "{version:?}");
    }
    fs::write(at("own.crl"), list(LONG)).unwrap();
    among_others.reload().unwrap();
    assert_eq!(refusal(&among_others, &foreign_client(&ca, Some(&stays), V13)).await, None);
    assert_eq!(refusal(&among_others, &foreign_client(&ca, Some(&gone), V13)).await, Some(HandshakeRejection::Revoked));
}

#[tokio::test]
async fn revoked_node_is_rejected_in_both_directions() {
    const CLUSTER: ClusterId = ClusterId([7; 16]);
    let (ca, clock) = (authority("ours"), manual_clock());
    let leaf = |number: u64| {
        let leaf = node::leaf(CLUSTER, NodeId(number), &[]).unwrap();
        ca.issue(&leaf, LONG, [number as u8; 16]).unwrap()
    };
    let (of_one, of_two) = (leaf(1), leaf(2));
    let tls = |own: &IssuedCert| Arc::new(PeerTls::load(CLUSTER, source(own, &ca, &[]), clock.clone()).unwrap());
    let (one, two) = (tls(&of_one), tls(&of_two));
    let meet = async |server: &PeerTls, caller: &PeerTls, number| {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let tcp = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (accepted, _) = listener.accept().await.unwrap();
        let serving = server.accept(accepted, LIMIT, || None::<()>);
        // The server sends no data in this test, so a timeout releases the client after the server has decided.
        let calling = tokio::time::timeout(LIMIT / 20, caller.connect(tcp, NodeId(number), LIMIT));
        let (came, called) = tokio::join!(serving, calling);
        (came.err().map(|error| error.to_string()), called.ok().and_then(Result::err).map(|error| error.to_string()))
    };
    const REVOKED: &str = "the handshake was refused: the certificate is revoked";
    assert_eq!(meet(&one, &two, 1).await, (None, None));
    one.material().set_revoked(by(&ca, &[&of_two]));
    assert_eq!(meet(&one, &two, 1).await.0.as_deref(), Some(REVOKED));
    assert_eq!(meet(&two, &one, 2).await.1.as_deref(), Some(REVOKED));
}
