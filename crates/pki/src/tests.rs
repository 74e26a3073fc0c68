//! Tests handshakes over loopback, with generated certificates and a manual clock.

use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, SupportedProtocolVersion};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

use bascule_model::ambient::Clock;
use bascule_model::time::{BootMillis, Millis};

use crate::authority::{Authority, IssuedCert, Leaf, Validity};
use crate::client::{self, ClientTls, Roots};
use crate::inventory;
use crate::material::{ClockAdapter, provider};
use crate::peer::TlsPeer;
use crate::secret::{PrivateKey, write_private};
use crate::server::ServerTls;
use crate::spiffe::SpiffeId;
use crate::stream::TlsStream;
use crate::{Error, HandshakeRejection, TlsSource};

pub(crate) const NOW: i64 = 1_900_000_000;
pub(crate) const DAY: i64 = 86_400;
pub(crate) const LIMIT: Duration = Duration::from_secs(20);
pub(crate) const LONG: Validity = Validity { not_before_unix_s: NOW - DAY, not_after_unix_s: NOW + 30 * DAY };
pub(crate) const OVER: Validity = Validity { not_before_unix_s: NOW - DAY, not_after_unix_s: NOW - 1 };
pub(crate) const V13: &SupportedProtocolVersion = &rustls::version::TLS13;
pub(crate) const V12: &SupportedProtocolVersion = &rustls::version::TLS12;

pub(crate) struct ManualClock(pub(crate) AtomicU64);

impl Clock for ManualClock {
    fn wall(&self) -> Millis {
        Millis(self.0.load(Ordering::SeqCst))
    }
    fn boot(&self) -> BootMillis {
        BootMillis(0)
    }
}

pub(crate) fn manual_clock() -> Arc<ManualClock> {
    Arc::new(ManualClock(AtomicU64::new(NOW as u64 * 1_000)))
}

pub(crate) fn authority(name: &str) -> Authority {
    Authority::create(name, LONG, [7; 16]).unwrap()
}

pub(crate) fn server_leaf(ca: &Authority, serial: u8) -> IssuedCert {
    let names = vec!["node.test".to_owned(), "127.0.0.1".to_owned()];
    ca.issue(&Leaf::Server(names), LONG, [serial; 16]).unwrap()
}

pub(crate) fn client_leaf(ca: &Authority, validity: Validity, serial: u8) -> IssuedCert {
    ca.issue(&Leaf::Client(SpiffeId::parse("spiffe://td.test/app").unwrap()), validity, [serial; 16]).unwrap()
}

pub(crate) fn source(own: &IssuedCert, trusted: &Authority, crls: &[String]) -> TlsSource {
    TlsSource::Pem {
        chain: own.certificate_pem.clone(),
        key: own.key.clone(),
        authorities: trusted.certificate_pem().to_owned(),
        crls: crls.to_vec(),
    }
}

pub(crate) fn server(ca: &Authority, crls: &[String], clock: &Arc<ManualClock>) -> Arc<ServerTls> {
    Arc::new(ServerTls::load(source(&server_leaf(ca, 1), ca, crls), Arc::clone(clock) as Arc<dyn Clock>).unwrap())
}

/// Builds a typical third-party client that offers one TLS version and caches sessions.
pub(crate) fn foreign_client(
    ca: &Authority,
    own: Option<&IssuedCert>,
    version: &'static SupportedProtocolVersion,
) -> Arc<ClientConfig> {
    let mut store = rustls::RootCertStore::empty();
    crate::material::trust(&mut store, ca.certificate_pem(), NOW).unwrap();
    let builder = ClientConfig::builder_with_details(provider(), Arc::new(ClockAdapter(manual_clock())))
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(store);
    let mut config = match own {
        None => builder.with_no_client_auth(),
        Some(own) => {
            use rustls::pki_types::pem::PemObject;
            let leaf = rustls::pki_types::CertificateDer::from_pem_slice(own.certificate_pem.as_bytes()).unwrap();
            builder.with_client_auth_cert(vec![leaf], own.key.der().unwrap()).unwrap()
        }
    };
    config.alpn_protocols = crate::material::alpn();
    Arc::new(config)
}

/// Runs one handshake, exchanges one byte each way, and returns the server's result.
pub(crate) async fn run_handshake(
    server: &ServerTls,
    config: &Arc<ClientConfig>,
) -> Result<(TlsStream, TlsPeer), Error> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let calling = async {
        let tcp = TcpStream::connect(address).await.unwrap();
        let name = ServerName::try_from("node.test").unwrap();
        if let Ok(mut stream) = TlsConnector::from(Arc::clone(config)).connect(name, tcp).await {
            // Reading processes any session ticket, which would let a second handshake resume.
            let _ = stream.read_u8().await;
        }
    };
    let serving = async {
        let (tcp, _) = listener.accept().await.unwrap();
        let mut done = server.accept(tcp, LIMIT).await;
        if let Ok((stream, _)) = &mut done {
            stream.write_u8(1).await.unwrap();
            stream.flush().await.unwrap();
        }
        done
    };
    tokio::join!(serving, calling).0
}

pub(crate) async fn refusal(server: &ServerTls, config: &Arc<ClientConfig>) -> Option<HandshakeRejection> {
    match run_handshake(server, config).await {
        Ok(_) => None,
        Err(Error::Refused(reason)) => Some(reason),
        Err(other) => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn client_certificates_are_verified() {
    let (ca, other) = (authority("ours"), authority("theirs"));
    let clock = manual_clock();
    let good = client_leaf(&ca, LONG, 2);
    let revoked = client_leaf(&ca, LONG, 3);
    let serial = inventory::parse_pem(&revoked.certificate_pem).unwrap()[0].serial.clone();
    let list = |until| {
        let span = Validity { not_before_unix_s: NOW - DAY, not_after_unix_s: until };
        ca.revocation_list(std::slice::from_ref(&serial), 1, span).unwrap()
    };
    let foreign_list = other.revocation_list(&[], 1, LONG).unwrap();
    let (plain, listed, stale, uncovered) = (
        server(&ca, &[], &clock),
        server(&ca, &[list(NOW + DAY)], &clock),
        server(&ca, &[list(NOW - 1)], &clock),
        server(&ca, &[foreign_list], &clock),
    );
    let server_as_client = server_leaf(&ca, 9);
    for version in [V12, V13] {
        let rows = [
            ("right", &plain, Some(&good), None),
            ("none", &plain, None, Some(HandshakeRejection::NoCertificate)),
            (
                "other authority",
                &plain,
                Some(&client_leaf(&other, LONG, 4)),
                Some(HandshakeRejection::UnknownAuthority),
            ),
            (
                "same name, other key",
                &plain,
                Some(&client_leaf(&authority("ours"), LONG, 4)),
                Some(HandshakeRejection::UnknownAuthority),
            ),
            ("expired", &plain, Some(&client_leaf(&ca, OVER, 5)), Some(HandshakeRejection::NotValidNow)),
            ("a server's leaf", &plain, Some(&server_as_client), Some(HandshakeRejection::WrongUse)),
            ("revoked, no list", &plain, Some(&revoked), None),
            ("revoked", &listed, Some(&revoked), Some(HandshakeRejection::Revoked)),
            ("not on the list", &listed, Some(&good), None),
            ("stale list", &stale, Some(&good), Some(HandshakeRejection::UnknownStatus)),
            ("no list covers it", &uncovered, Some(&good), Some(HandshakeRejection::UnknownStatus)),
        ];
        for (name, server, own, expected) in rows {
            let got = refusal(server, &foreign_client(&ca, own, version)).await;
            assert_eq!(got, expected, "{name} {version:?}");
        }
    }
}

#[tokio::test]
async fn handshake_negotiates_the_expected_parameters() {
    let ca = authority("ours");
    let server = server(&ca, &[], &manual_clock());
    let leaf = client_leaf(&ca, LONG, 2);
    // TLS 1.2 has no post-quantum key exchange.
    for (version, said, hybrid) in [(V13, "TLSv1_3", true), (V12, "TLSv1_2", false)] {
        let config = foreign_client(&ca, Some(&leaf), version);
        for round in 0..2 {
            let (stream, peer) = run_handshake(&server, &config).await.unwrap();
            assert_eq!(stream.version(), Some(said));
            assert_eq!(stream.key_exchange().unwrap() == "X25519MLKEM768", hybrid, "{:?}", stream.key_exchange());
            assert_eq!(stream.alpn(), Some(&b"h2"[..]));
            assert!(!stream.resumed(), "{said}, round {round}");
            assert_eq!(peer.spiffe().unwrap().as_str(), "spiffe://td.test/app");
            assert_eq!(peer.not_after_unix_s, LONG.not_after_unix_s);
            assert_eq!(peer.serial, inventory::parse_pem(&leaf.certificate_pem).unwrap()[0].serial);
        }
    }
}

#[tokio::test]
async fn reload_swaps_the_configuration_unless_it_is_invalid() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    let (old, new) = (authority("old"), authority("new"));
    let clock = manual_clock();
    let put = |own: &IssuedCert, trusted: &Authority| {
        std::fs::write(at("chain"), &own.certificate_pem).unwrap();
        std::fs::write(at("ca"), trusted.certificate_pem()).unwrap();
        let _ = std::fs::remove_file(at("key"));
        write_private(&at("key"), &own.key, &Default::default()).unwrap();
    };
    put(&server_leaf(&old, 1), &old);
    let files = TlsSource::Files {
        chain: at("chain"),
        key: at("key"),
        seal: Default::default(),
        authorities: at("ca"),
        crls: vec![],
        own_crl: None,
    };
    let server = ServerTls::load(files, clock.clone()).unwrap();
    let caller = foreign_client(&old, Some(&client_leaf(&old, LONG, 2)), V13);
    let (_live, peer) = run_handshake(&server, &caller).await.unwrap();
    assert!(server.recheck(&peer).is_ok());

    std::fs::write(at("chain"), server_leaf(&old, 3).certificate_pem).unwrap();
    assert!(matches!(server.reload(), Err(Error::KeyMismatch)));
    std::fs::write(at("chain"), "no PEM").unwrap();
    assert!(matches!(server.reload(), Err(Error::Empty { .. })));
    assert_eq!(server.generation(), 1);
    assert_eq!(refusal(&server, &caller).await, None);

    // Keep the server certificate from the old CA so that only client trust changes.
    put(&server_leaf(&old, 4), &new);
    server.reload().unwrap();
    assert_eq!(server.generation(), 2);
    assert_eq!(refusal(&server, &caller).await, Some(HandshakeRejection::UnknownAuthority));
    assert!(matches!(server.recheck(&peer), Err(Error::Refused(HandshakeRejection::UnknownAuthority))));
    assert_eq!(refusal(&server, &foreign_client(&old, Some(&client_leaf(&new, LONG, 5)), V13)).await, None);
}

#[tokio::test]
async fn open_connection_is_rejected_when_its_certificate_expires() {
    let ca = authority("ours");
    let clock = manual_clock();
    let server = server(&ca, &[], &clock);
    let short = Validity { not_before_unix_s: NOW - 1, not_after_unix_s: NOW + 60 };
    let (_live, peer) =
        run_handshake(&server, &foreign_client(&ca, Some(&client_leaf(&ca, short, 2)), V13)).await.unwrap();
    assert!(server.recheck(&peer).is_ok());
    clock.0.store((NOW + 61) as u64 * 1_000, Ordering::SeqCst);
    assert!(matches!(server.recheck(&peer), Err(Error::Refused(HandshakeRejection::NotValidNow))));
}

#[tokio::test]
async fn silent_client_times_out() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let _silent = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (tcp, _) = listener.accept().await.unwrap();
    let done = server(&authority("ours"), &[], &manual_clock()).accept(tcp, Duration::from_millis(50)).await;
    assert!(matches!(done, Err(Error::HandshakeTimeout { limit_ms: 50 })));
}

#[tokio::test]
async fn client_verifies_the_server() {
    let (ca, other) = (authority("ours"), authority("theirs"));
    let clock = manual_clock();
    let server = server(&ca, &[], &clock);
    let node = ca
        .issue(&Leaf::Node(vec!["n2.test".into()], SpiffeId::parse("spiffe://td.test/n2").unwrap()), LONG, [8; 16])
        .unwrap();
    for (trusted, name, expected) in [
        (&ca, "node.test", None),
        (&ca, "127.0.0.1", None),
        (&ca, "else.test", Some(HandshakeRejection::WrongUse)),
        (&other, "node.test", Some(HandshakeRejection::UnknownAuthority)),
    ] {
        let client = ClientTls::load(source(&node, trusted, &[]), clock.clone()).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let tcp = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (accepted, _) = listener.accept().await.unwrap();
        let (served, called) = tokio::join!(server.accept(accepted, LIMIT), client.connect(tcp, name, LIMIT));
        match (called, expected) {
            (Ok(stream), None) => {
                assert_eq!(stream.key_exchange().as_deref(), Some("X25519MLKEM768"));
                assert_eq!(served.unwrap().1.spiffe().unwrap().path(), "/n2");
            }
            (Err(Error::Refused(got)), Some(wanted)) => {
                assert_eq!(got, wanted, "{name}");
                assert!(matches!(served, Err(Error::Refused(HandshakeRejection::ByPeer))), "{name}");
            }
            (called, expected) => panic!("{name}: {called:?} {expected:?}"),
        }
    }
}

#[test]
fn invalid_tls_material_is_rejected() {
    let ca = authority("ours");
    let clock: Arc<dyn Clock> = manual_clock();
    let (a, b) = (server_leaf(&ca, 1), server_leaf(&ca, 2));
    let over = ca.issue(&Leaf::Server(vec!["node.test".into()]), OVER, [3; 16]).unwrap();
    let mixed = IssuedCert { certificate_pem: a.certificate_pem.clone(), key: b.key.clone() };
    let load = |own: &IssuedCert| ServerTls::load(source(own, &ca, &[]), clock.clone()).map(|_| ());
    assert!(load(&a).is_ok());
    assert!(matches!(load(&mixed), Err(Error::KeyMismatch)));
    assert!(matches!(load(&over), Err(Error::Expired { .. })));
    let old_ca = Authority::create("old", OVER, [4; 16]).unwrap();
    assert!(matches!(ServerTls::load(source(&a, &old_ca, &[]), clock.clone()), Err(Error::Empty { .. })));
    assert!(matches!(client::mutual(&source(&mixed, &ca, &[]), &clock), Err(Error::KeyMismatch)));
    assert!(client::outbound(Roots::Only(ca.certificate_pem()), &clock).is_ok());
    assert!(client::outbound(Roots::SystemAnd("nothing"), &clock).is_err());
}

#[test]
fn ca_loads_only_with_its_own_key() {
    let (ca, other) = (authority("ours"), authority("theirs"));
    let again = Authority::from_pem(ca.certificate_pem(), ca.key().clone(), NOW).unwrap();
    let leaf = client_leaf(&again, LONG, 2);
    assert_eq!(inventory::parse_pem(&leaf.certificate_pem).unwrap()[0].uris, ["spiffe://td.test/app"]);
    let taken = |pem: &str, key: &PrivateKey, now| Authority::from_pem(pem, key.clone(), now).map(|_| ());
    assert!(matches!(taken(ca.certificate_pem(), other.key(), NOW), Err(Error::KeyMismatch)));
    assert!(matches!(taken(ca.certificate_pem(), ca.key(), NOW + 31 * DAY), Err(Error::Expired { .. })));
    assert!(matches!(taken(&leaf.certificate_pem, &leaf.key, NOW), Err(Error::NotAuthority { .. })));
    assert!(matches!(ca.issue(&Leaf::Server(vec!["a b".into()]), LONG, [1; 16]), Err(Error::BadName { .. })));
    let backwards = Validity { not_before_unix_s: NOW, not_after_unix_s: NOW - 1 };
    assert!(matches!(Authority::create("x", backwards, [1; 16]), Err(Error::BadValidity { .. })));
}

#[test]
fn key_file_is_never_open_to_all_users() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("key.pem");
    let key = authority("ours").key().clone();
    write_private(&path, &key, &Default::default()).unwrap();
    assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o7777, 0o600);
    assert!(
        matches!(write_private(&path, &key, &Default::default()), Err(Error::File { .. })),
        "nothing is overwritten"
    );
    for (mode, allowed) in [(0o600, true), (0o400, true), (0o644, false), (0o640, true), (0o660, true), (0o601, false)]
    {
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
        match PrivateKey::read(&path, &Default::default()) {
            Ok(read) => assert!(allowed && read.expose_pem() == key.expose_pem(), "{mode:o}"),
            Err(error) => {
                assert!(!allowed && error.to_string().contains(&format!("`{mode:04o}`")), "{error}");
            }
        }
    }
    let secret = key.expose_pem().lines().nth(1).unwrap();
    let shown = format!(
        "{key:?} {:?} {:?}",
        authority("x"),
        source(&IssuedCert { certificate_pem: String::new(), key: key.clone() }, &authority("y"), &[])
    );
    assert!(!shown.contains(secret) && !shown.contains("PRIVATE"), "{shown}");
}

#[test]
fn spiffe_id_requires_exactly_one_uri() {
    use rcgen::{CertificateParams, KeyPair, SanType};
    for (uris, expected) in [
        (&["spiffe://td/a"][..], Ok("/a")),
        (&[], Err(0)),
        (&["spiffe://td/a", "spiffe://td/b"], Err(2)),
        (&["spiffe://td/a", "https://x.test/"], Err(2)),
    ] {
        let mut params = CertificateParams::new(vec!["spiffe.test".to_owned()]).unwrap();
        params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth];
        params.subject_alt_names.extend(uris.iter().map(|uri| SanType::URI((*uri).try_into().unwrap())));
        let made = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let peer = TlsPeer::from_chain(&[made.der().clone()], 1).unwrap();
        assert_ne!(peer.fingerprint_sha256, [0; 32]);
        match (peer.spiffe(), expected) {
            (Ok(id), Ok(path)) => assert_eq!(id.path(), path),
            (Err(Error::NotOneUri { found }), Err(wanted)) => assert_eq!(found, wanted),
            (got, _) => panic!("{got:?}"),
        }
    }
}

/// Issues a leaf with arbitrary alternative names and usages, and a subject that claims to be the operator.
pub(crate) fn leaf_with_names(
    ca: &Authority,
    names: Vec<rcgen::SanType>,
    uses: &[rcgen::ExtendedKeyUsagePurpose],
) -> IssuedCert {
    custom_leaf(ca, |params| {
        params.subject_alt_names = names;
        params.extended_key_usages = uses.to_vec();
    })
}

/// Issues a leaf whose parameters are modified by `change`.
pub(crate) fn custom_leaf(ca: &Authority, change: impl FnOnce(&mut rcgen::CertificateParams)) -> IssuedCert {
    use rcgen::{CertificateParams, DnType, Issuer, KeyPair};
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "spiffe://td.test/operator");
    params.distinguished_name.push(DnType::CustomDnType(vec![1, 2, 840, 113_549, 1, 9, 1]), "operator@td.test");
    params.not_before = time::OffsetDateTime::from_unix_timestamp(NOW - DAY).unwrap();
    params.not_after = time::OffsetDateTime::from_unix_timestamp(NOW + DAY).unwrap();
    change(&mut params);
    let issuer = KeyPair::from_pem(ca.key().expose_pem()).unwrap();
    let issuer = Issuer::from_ca_cert_pem(ca.certificate_pem(), issuer).unwrap();
    let pair = KeyPair::generate().unwrap();
    let made = params.signed_by(&pair, &issuer).unwrap();
    IssuedCert { certificate_pem: made.pem(), key: PrivateKey::from_pem(pair.serialize_pem()).unwrap() }
}

#[tokio::test]
async fn certificate_identity_requires_exactly_one_name() {
    use rcgen::ExtendedKeyUsagePurpose::{Any, ClientAuth, CodeSigning, ServerAuth};
    use rcgen::SanType::{DnsName, Rfc822Name, URI};
    let ca = authority("ours");
    let server = server(&ca, &[], &manual_clock());
    let uri = |text: &str| URI(text.try_into().unwrap());
    let dns = |text: &str| DnsName(text.try_into().unwrap());
    let mail = Rfc822Name("operator@td.test".try_into().unwrap());
    let rows = [
        (vec![uri("spiffe://td.test/a")], Ok("spiffe://td.test/a")),
        (vec![dns("x.test"), uri("spiffe://td.test/a"), dns("y.test")], Ok("spiffe://td.test/a")),
        (vec![uri("https://ci.test/7"), dns("x.test")], Ok("https://ci.test/7")),
        (vec![dns("app.test"), mail.clone()], Ok("app.test")),
        (vec![], Err("`0` DNS names")),
        (vec![mail], Err("`0` DNS names")),
        (vec![dns("a.test"), dns("b.test")], Err("`2` DNS names")),
        (vec![uri("spiffe://td.test/a"), uri("spiffe://td.test/b")], Err("`2` URIs")),
        (vec![uri("SPIFFE://td.test/a")], Err("not a workload's")),
        (vec![uri("spiffe://td.test/a\0b")], Err("not a workload's")),
        (vec![uri("spiffe://td.test/%61")], Err("not a workload's")),
        (vec![dns("a.test\0.evil.test")], Err("not allowed")),
        (vec![dns("*.test")], Err("wildcard")),
    ];
    for (names, expected) in rows {
        let leaf = leaf_with_names(&ca, names.clone(), &[ClientAuth]);
        let (_, peer) = run_handshake(&server, &foreign_client(&ca, Some(&leaf), V13)).await.unwrap();
        let told = peer.identities().map(|id| id.as_str().to_owned()).map_err(|error| error.to_string());
        match (told, expected) {
            (Ok(name), Ok(wanted)) => assert_eq!(name, wanted),
            (Err(told), Err(part)) => assert!(told.contains(part), "{names:?}: {told}"),
            (told, _) => panic!("{names:?}: {told:?}"),
        }
    }
    for (uses, expected) in [
        (&[ClientAuth][..], None),
        (&[ClientAuth, ServerAuth], None),
        (&[ServerAuth], Some(HandshakeRejection::WrongUse)),
        (&[CodeSigning], Some(HandshakeRejection::WrongUse)),
        (&[Any], Some(HandshakeRejection::WrongUse)),
    ] {
        for version in [V12, V13] {
            let leaf = leaf_with_names(&ca, vec![uri("spiffe://td.test/a")], uses);
            let got = refusal(&server, &foreign_client(&ca, Some(&leaf), version)).await;
            assert_eq!(got, expected, "{uses:?} {version:?}");
        }
    }
}

#[test]
fn malformed_names_are_not_ignored() {
    use rcgen::{CertificateParams, CustomExtension, ExtendedKeyUsagePurpose, KeyPair};
    let peer = |names: &[u8]| {
        let mut params = CertificateParams::default();
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let content = [&[0x30, names.len() as u8], names].concat();
        params.custom_extensions = vec![CustomExtension::from_oid_content(&[2, 5, 29, 17], content)];
        TlsPeer::from_chain(&[params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone()], 1)
    };
    let one = b"\x86\x0dspiffe://td/a";
    assert_eq!(peer(one).unwrap().identities().unwrap().as_str(), "spiffe://td/a");
    // A second name that is not valid UTF-8.
    for second in [&b"\x86\x02\xff\xfe"[..], b"\x82\x02\xc3\x28"] {
        let both = [&one[..], second].concat();
        assert!(matches!(peer(&both), Err(Error::BadPem { .. })), "{second:?}");
    }
}

#[tokio::test]
async fn changed_files_are_reloaded_once_stable() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    let ca = authority("ours");
    let clock = manual_clock();
    let leaf = client_leaf(&ca, LONG, 2);
    let own = server_leaf(&ca, 1);
    std::fs::write(at("chain"), &own.certificate_pem).unwrap();
    std::fs::write(at("ca"), ca.certificate_pem()).unwrap();
    write_private(&at("key"), &own.key, &Default::default()).unwrap();
    let files = TlsSource::Files {
        chain: at("chain"),
        key: at("key"),
        seal: Default::default(),
        authorities: at("ca"),
        crls: vec![],
        own_crl: Some(at("crl")),
    };
    let server = ServerTls::load(files, clock.clone()).unwrap();
    let caller = foreign_client(&ca, Some(&leaf), V13);
    let (_live, peer) = run_handshake(&server, &caller).await.unwrap();
    assert!(!server.refresh().unwrap());
    let serial = inventory::parse_pem(&leaf.certificate_pem).unwrap()[0].serial.clone();
    let list = ca.revocation_list(std::slice::from_ref(&serial), 7, LONG).unwrap();
    let info = inventory::parse_crl(&list).unwrap();
    assert_eq!((info.number, info.until_unix_s, info.revoked), (7, LONG.not_after_unix_s, vec![serial]));

    // A truncated list is reported once and not retried immediately.
    std::fs::write(at("crl"), &list[..list.len() / 2]).unwrap();
    assert!(!server.refresh().unwrap(), "it moves");
    let Err(Error::File { path, source }) = server.refresh() else { panic!("expected a file error") };
    assert!(path == at("crl") && source.to_string().starts_with("line 1: this PEM block has no matching END line"));
    assert!(!server.refresh().unwrap() && server.generation() == 1);
    assert!(server.recheck(&peer).is_ok());
    std::fs::write(at("crl"), &list).unwrap();
    assert!(!server.refresh().unwrap());
    assert!(server.refresh().unwrap() && server.generation() == 2);
    assert!(matches!(server.recheck(&peer), Err(Error::Refused(HandshakeRejection::Revoked))));
    assert_eq!(refusal(&server, &caller).await, Some(HandshakeRejection::Revoked));
    assert!(!server.refresh().unwrap());
    // Removing the list file removes its revocations.
    std::fs::remove_file(at("crl")).unwrap();
    assert!(!server.refresh().unwrap() && server.refresh().unwrap());
    assert!(server.recheck(&peer).is_ok() && peer.generation() == 3);
}

#[tokio::test]
async fn expired_ca_is_no_longer_trusted() {
    let short = Validity { not_before_unix_s: NOW - DAY, not_after_unix_s: NOW + 60 };
    let (brief, long) = (Authority::create("brief", short, [7; 16]).unwrap(), authority("long"));
    let clock = manual_clock();
    let own = server_leaf(&long, 1);
    let both = format!("{}{}", brief.certificate_pem(), long.certificate_pem());
    let texts = |authorities: &str| TlsSource::Pem {
        chain: own.certificate_pem.clone(),
        key: own.key.clone(),
        authorities: authorities.to_owned(),
        crls: vec![],
    };
    let two = ServerTls::load(texts(&both), clock.clone()).unwrap();
    let one = ServerTls::load(texts(brief.certificate_pem()), clock.clone()).unwrap();
    let leaf = client_leaf(&brief, LONG, 2);
    let config = |version| {
        let mut store = rustls::RootCertStore::empty();
        crate::material::trust(&mut store, long.certificate_pem(), NOW).unwrap();
        let mut config = ClientConfig::clone(&foreign_client(&brief, Some(&leaf), version));
        config.dangerous().set_certificate_verifier(
            rustls::client::WebPkiServerVerifier::builder_with_provider(Arc::new(store), provider()).build().unwrap(),
        );
        Arc::new(config)
    };
    let (_live, of_two) = run_handshake(&two, &config(V13)).await.unwrap();
    let (_live, of_one) = run_handshake(&one, &config(V13)).await.unwrap();
    assert!(two.recheck(&of_two).is_ok() && one.recheck(&of_one).is_ok() && !two.refresh().unwrap());
    clock.0.store((NOW + 61) as u64 * 1_000, Ordering::SeqCst);
    // With two CAs, the next refresh drops the expired one. With only one, nothing can be reloaded.
    assert!(two.refresh().unwrap());
    assert!(matches!(two.recheck(&of_two), Err(Error::Refused(HandshakeRejection::UnknownAuthority))));
    assert!(!one.refresh().unwrap());
    for server in [&one, &two] {
        for version in [V12, V13] {
            assert!(refusal(server, &config(version)).await.is_some(), "{version:?}");
        }
    }
    assert!(matches!(one.recheck(&of_one), Err(Error::Refused(HandshakeRejection::NotValidNow))));
}
