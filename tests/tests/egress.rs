//! Tests outbound connections against servers on loopback, with an injected resolver, and the signer of AWS requests.

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::{env, fs, future};

use anyhow::{Context as _, ensure};
use bascule_egress::aws::credentials::Credentials;
use bascule_egress::aws::sigv4;
use bascule_egress::host_list::HostList;
use bascule_egress::limits::CONNECTION_AGE_LIMIT_MS;
use bascule_egress::{Address, Egress, Failure, Outbound, Proxy, Resolve, Security, TlsSettings};
use bascule_model::ambient::{Clock, PortFuture};
use bascule_model::connection::Secret;
use bascule_model::limits::CONCURRENT_LIMIT_CALLS;
use bascule_model::name::AccountId;
use bascule_model::time::{BootMillis, Millis};
use bascule_pki::TlsSource;
use bascule_pki::authority::{Authority, IssuedCert, Leaf, Validity};
use bascule_pki::client::{Roots, outbound};
use bascule_pki::server::ServerTls;
use bascule_tests::chance::{SystemAmbient, now_s};
use bascule_tests::peers::http_proxy::{HttpProxy, KNOWN_NAME, LOGIN};
use bascule_tests::tasks::Tasks;
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, skip};
use bytes::Bytes;
use futures_util::future::try_join_all;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::Barrier;

const ALLOWED: &str = "127.0.0.1";
const FORBIDDEN: &str = "127.0.0.2";

#[derive(Debug, Clone, Copy)]
enum Protocol {
    Tcp,
    Http1,
    Http2,
}

const PROTOCOLS: [Protocol; 3] = [Protocol::Tcp, Protocol::Http1, Protocol::Http2];

/// Gives each answer once, whatever the name.
struct Answers(Mutex<std::vec::IntoIter<Vec<IpAddr>>>);

impl Resolve for Answers {
    fn resolve<'a>(&'a self, _: &'a str, _: Option<AccountId>) -> PortFuture<'a, io::Result<Vec<IpAddr>>> {
        let answer = self.0.lock().next().ok_or_else(|| io::Error::other("one lookup too many"));
        Box::pin(future::ready(answer))
    }
}

fn clock() -> Arc<dyn Clock> {
    Arc::new(SystemAmbient)
}

fn this_hour() -> Validity {
    Validity { not_before_unix_s: now_s() - 3_600, not_after_unix_s: now_s() + 3_600 }
}

/// A node that trusts `roots`, may call [`ALLOWED`], and gets these answers to its lookups.
fn node(roots: &Authority, answers: &[&[&str]]) -> Outcome<Outbound> {
    let mut parsed = Vec::new();
    for answer in answers {
        parsed.push(answer.iter().map(|text| text.parse()).collect::<Result<Vec<IpAddr>, _>>()?);
    }
    let roots = outbound(Roots::Only(roots.certificate_pem()), &clock())?;
    let outbound = Outbound::new(roots, Egress::new(vec![format!("{ALLOWED}/32")])?, clock(), Arc::new(Tasks));
    Ok(outbound.with_resolver(Arc::new(Answers(Mutex::new(parsed.into_iter())))))
}

async fn answer(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) {
    let service = service_fn(|request: Request<Incoming>| {
        let body = Full::new(Bytes::from(format!("{:?}", request.version())));
        future::ready(Ok::<_, Infallible>(Response::new(body)))
    });
    let _ = auto::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service).await;
}

/// Answers each request with its HTTP version. Returns the port.
async fn server(tls: Option<Arc<ServerTls>>) -> Outcome<u16> {
    let listener = TcpListener::bind((ALLOWED, 0)).await?;
    let port = listener.local_addr()?.port();
    tokio::spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            if let Some(tls) = &tls {
                if let Ok((stream, _)) = tls.accept(tcp, WAIT_TIMEOUT).await {
                    tokio::spawn(answer(stream));
                }
            } else {
                tokio::spawn(answer(tcp));
            }
        }
    });
    Ok(port)
}

/// Makes one request on a new connection.
async fn reach(node: &Outbound, protocol: Protocol, security: &Security, host: &str, port: u16) -> Result<(), Failure> {
    let to = Address { host: host.to_owned(), port };
    let (client, version) = match protocol {
        Protocol::Http1 => (node.http(security), "HTTP/1.1"),
        Protocol::Http2 => (node.http2(security), "HTTP/2.0"),
        Protocol::Tcp => {
            let mut stream = node.connect(&to, security).await?;
            stream.write_all(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").await?;
            stream.flush().await?;
            assert_eq!(stream.read_u8().await?, b'H');
            return Ok(());
        }
    };
    let scheme = if matches!(security, Security::Plaintext) { "http" } else { "https" };
    let request = Request::get(format!("{scheme}://{to}/")).body(Full::default()).map_err(io::Error::other)?;
    assert_eq!(client.call_within(request, 8, WAIT_TIMEOUT).await?.body, version);
    Ok(())
}

#[tokio::test]
async fn a_proxy_gets_only_checked_addresses_and_listed_names() -> Outcome {
    let (roots, port) = (Authority::create("node", this_hour(), [1; 16])?, server(None).await?);
    let list = |entry: &str| HostList::parse(&[entry.to_owned()]);
    let (allowed, unlisted): (&[&[&str]], _) = (&[&[ALLOWED]], "service.test");
    // Each row has what the error says, and the host that the proxy is asked for.
    for (host, answers, login, expected, asked) in [
        (unlisted, allowed, LOGIN, None, Some(ALLOWED)),
        ("a.direct.test", allowed, LOGIN, None, None),
        (KNOWN_NAME, &[], LOGIN, None, Some(KNOWN_NAME)),
        (unlisted, &[&[ALLOWED, FORBIDDEN]], LOGIN, Some("Forbidden"), None),
        (FORBIDDEN, allowed, LOGIN, Some("PrivateAddress"), None),
        (unlisted, &[], LOGIN, Some("`proxy.names`"), None),
        (unlisted, allowed, "node:wrong", Some("`proxy.login_file`"), Some(ALLOWED)),
    ] {
        let server = HttpProxy::start(None)?;
        let proxy = Proxy::new(&server.address.to_string(), list("direct.test")?, list(KNOWN_NAME)?);
        let proxy = proxy.and_then(|proxy| proxy.with_login(login)).map_err(anyhow::Error::msg)?;
        let node = node(&roots, answers)?.with_proxy(Some(Arc::new(proxy)));
        let failure =
            node.connect_tcp(&Address { host: host.to_owned(), port }).await.err().map(|it| format!("{it:?}"));
        ensure!(failure.is_some() == expected.is_some(), "{host}: {failure:?}");
        ensure!(failure.as_deref().unwrap_or_default().contains(expected.unwrap_or_default()), "{host}: {failure:?}");
        assert_eq!(server.tunnels()?, Vec::from_iter(asked.map(|host| format!("{host}:{port}"))), "{host}");
        // Plain text needs an address that the node has seen.
        let plain = node.connect(&Address { host: KNOWN_NAME.to_owned(), port }, &Security::Plaintext).await;
        ensure!(plain.is_err() || host == FORBIDDEN, "{host}");
    }
    Ok(())
}

#[tokio::test]
async fn no_protocol_reaches_a_forbidden_address() -> Outcome {
    let (roots, port) = (Authority::create("node", this_hour(), [1; 16])?, server(None).await?);
    let forbidden = std::net::TcpListener::bind((FORBIDDEN, port))?;
    forbidden.set_nonblocking(true)?;
    let tls = Security::Tls(node(&roots, &[])?.tls(&TlsSettings::default())?);
    let rows: [(&str, &[&str], &str); 9] = [
        ("service.test", &[FORBIDDEN], "Forbidden"),
        ("service.test", &[ALLOWED, FORBIDDEN], "Forbidden"),
        ("service.test", &[FORBIDDEN, ALLOWED], "Forbidden"),
        ("service.test", &["::ffff:127.0.0.2"], "Forbidden"),
        ("service.test", &[], "Connection"),
        ("0x7f.2", &[FORBIDDEN], "Forbidden"),
        ("2130706434", &[FORBIDDEN], "Forbidden"),
        (FORBIDDEN, &[ALLOWED], "PrivateAddress"),
        ("::ffff:127.0.0.2", &[ALLOWED], "PrivateAddress"),
    ];
    for protocol in PROTOCOLS {
        for (host, addresses, expected) in rows {
            for security in [&Security::Plaintext, &tls] {
                let failure = reach(&node(&roots, &[addresses])?, protocol, security, host, port).await.err();
                let failure = failure.with_context(|| format!("{protocol:?} reached {host} at {addresses:?}"))?;
                ensure!(format!("{failure:?}").starts_with(expected), "{protocol:?} {host} {addresses:?}: {failure:?}");
                ensure!(host.contains(FORBIDDEN) || !failure.to_string().contains(FORBIDDEN), "it shows: {failure}");
            }
        }
        // The name changes its address. Each connection looks it up once, and dials what it has checked.
        let rebinding = node(&roots, &[&[ALLOWED], &[FORBIDDEN]])?;
        reach(&rebinding, protocol, &Security::Plaintext, "service.test", port).await?;
        let second = reach(&rebinding, protocol, &Security::Plaintext, "service.test", port).await;
        ensure!(matches!(second, Err(Failure::Forbidden(_))), "{protocol:?}: {second:?}");
    }
    let to = Address { host: "service.test".to_owned(), port };
    let greeting = node(&roots, &[&[FORBIDDEN]])?.connect_before_tls(&to).await;
    ensure!(matches!(greeting, Err(Failure::Forbidden(_))), "{greeting:?}");
    let accepted = forbidden.accept();
    ensure!(accepted.as_ref().is_err_and(|error| error.kind() == ErrorKind::WouldBlock), "{accepted:?}");
    Ok(())
}

#[tokio::test]
async fn a_url_cannot_turn_off_tls_and_a_large_body_is_dropped() -> Outcome {
    let (node, port) = (node(&Authority::create("node", this_hour(), [1; 16])?, &[])?, server(None).await?);
    let request = || Request::get(format!("http://{ALLOWED}:{port}/")).body(Full::default());
    assert_eq!(node.https().call(request()?, 8).await.err(), Some(Failure::PlaintextForbidden));
    for client in [node.http(&Security::Plaintext), node.http2(&Security::Plaintext)] {
        let response = client.call_within(request()?, 7, WAIT_TIMEOUT).await?;
        assert_eq!((response.status, response.is_complete, response.body.len()), (200, false, 0));
    }
    Ok(())
}

fn pem(issued: &IssuedCert) -> (&str, &str) {
    (&issued.certificate_pem, issued.key.expose_pem())
}

#[tokio::test]
async fn tls_uses_the_connections_authorities_certificate_and_name() -> Outcome {
    let own = Authority::create("service", this_hour(), [1; 16])?;
    let other = Authority::create("other", this_hour(), [2; 16])?;
    let leaf = own.issue(&Leaf::Server(vec!["service.test".to_owned()]), this_hour(), [3; 16])?;
    let known = own.issue(&Leaf::Named("client.test".to_owned()), this_hour(), [4; 16])?;
    let stranger = other.issue(&Leaf::Named("client.test".to_owned()), this_hour(), [5; 16])?;
    let authorities = own.certificate_pem().to_owned();
    let source = TlsSource::Pem { chain: leaf.certificate_pem, key: leaf.key, authorities, crls: Vec::new() };
    let port = server(Some(Arc::new(ServerTls::load(source, clock())?))).await?;

    let ca_certificates = Some(own.certificate_pem());
    let good = TlsSettings { ca_certificates, client: Some(pem(&known)), server_name: None };
    let (name, failed) = ("service.test", "the connection failed");
    let rows = [
        (&other, name, good, "reached"),
        (&own, name, TlsSettings { ca_certificates: None, ..good }, "reached"),
        (&other, ALLOWED, TlsSettings { server_name: Some(name), ..good }, "reached"),
        (&other, name, TlsSettings { ca_certificates: None, ..good }, "is from an unknown CA"),
        (&own, name, TlsSettings { ca_certificates: Some(other.certificate_pem()), ..good }, "is from an unknown CA"),
        (&own, ALLOWED, good, "but for `service.test`"),
        (&own, name, TlsSettings { server_name: Some("wrong.test"), ..good }, "but for `service.test`"),
        (&own, name, TlsSettings { client: None, ..good }, failed),
        (&own, name, TlsSettings { client: Some(pem(&stranger)), ..good }, failed),
    ];
    for protocol in PROTOCOLS {
        for (row, (roots, host, settings, expected)) in rows.iter().enumerate() {
            let node = node(roots, &[&[ALLOWED]])?;
            let result = reach(&node, protocol, &Security::Tls(node.tls(settings)?), host, port).await;
            let found = result.map_or_else(|failure| failure.to_string(), |()| "reached".to_owned());
            ensure!(found.contains(*expected), "{protocol:?}, row {row}: {found}");
        }
    }
    for (settings, expected) in [
        (TlsSettings { client: Some((pem(&known).0, pem(&stranger).1)), ..good }, "does not belong"),
        (TlsSettings { client: Some((pem(&known).0, "text")), ..good }, "private key"),
        (TlsSettings { ca_certificates: Some("text"), ..good }, "CA bundle"),
        (TlsSettings { server_name: Some("a b"), ..good }, "neither a DNS name"),
    ] {
        let error = node(&own, &[])?.tls(&settings).err().context(expected)?;
        ensure!(error.to_string().contains(expected), "{error}");
    }
    Ok(())
}

/// AWS publishes its signing cases in the crate aws-sigv4.
fn published_cases() -> Option<PathBuf> {
    let cargo = env::var_os("CARGO_HOME").map(PathBuf::from).or_else(|| Some(env::home_dir()?.join(".cargo")))?;
    let registries = fs::read_dir(cargo.join("registry/src")).ok()?.flatten();
    let mut folders = registries.map(|registry| registry.path().join("aws-sigv4-1.7.2/aws-signing-test-suite/v4"));
    folders.find(|folder| folder.is_dir())
}

/// Returns false for a case that does not apply: for S3, or with a request that HTTP forbids.
fn check_published_case(folder: &Path) -> Outcome<bool> {
    let Ok(context) = fs::read(folder.join("context.json")) else { return Ok(false) };
    let context: Value = serde_json::from_slice(&context)?;
    let text = fs::read_to_string(folder.join("header-signed-request.txt"))?;
    let (head, body) = text.split_once("\n\n").context("no end of the headers")?;
    let (first, headers) = head.split_once(" HTTP/1.1\n").context("no request line")?;
    let (method, target) = first.split_once(' ').context("no method")?;
    let mut request = Request::builder().method(method).uri(format!("https://example.amazonaws.com{target}"));
    for (name, value) in headers.lines().map(|line| line.split_once(':').unwrap_or((line, ""))) {
        request = request.header(name, value);
    }
    let applies = context["normalize"] == true && context["omit_session_token"] != true;
    let Some(mut request) = request.body(Bytes::from(body.to_owned())).ok().filter(|_| applies) else {
        return Ok(false);
    };
    let expected = request.headers_mut().remove("authorization");

    let field = |pointer: &str| context.pointer(pointer).and_then(Value::as_str).map(str::to_owned);
    let credentials = Credentials {
        key_id: field("/credentials/access_key_id").context("no key")?,
        secret: Secret::new(field("/credentials/secret_access_key").context("no secret")?),
        session_token: field("/credentials/token").map(Secret::new),
    };
    sigv4::sign(&mut request, &credentials, "us-east-1", "service", Millis::parse("2015-08-30T12:36:00Z")?)?;
    ensure!(request.headers().get("authorization") == expected.as_ref(), "another signature");
    Ok(true)
}

#[test]
fn signatures_equal_those_that_aws_publishes() -> Outcome {
    let Some(cases) = published_cases() else {
        return Ok(skip(
            "egress::signatures_equal_those_that_aws_publishes",
            "run `cargo info aws-sigv4@1.7.2` first",
        )?);
    };
    let mut checked = 0;
    for case in fs::read_dir(cases)? {
        let folder = case?.path();
        checked += usize::from(check_published_case(&folder).with_context(|| folder.display().to_string())?);
    }
    ensure!(checked >= 27, "only {checked} cases apply");
    Ok(())
}

/// Answers once `calls` requests are open. Returns such a request, and the number of connections that were closed.
async fn server_for_bursts(calls: usize) -> Outcome<(Request<Full<Bytes>>, Arc<AtomicUsize>)> {
    let listener = TcpListener::bind((ALLOWED, 0)).await?;
    let request = Request::get(format!("http://{}/", listener.local_addr()?)).body(Full::default())?;
    let (all_open, closed) = (Arc::new(Barrier::new(calls)), Arc::new(AtomicUsize::new(0)));
    let counted = Arc::clone(&closed);
    tokio::spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            let (all_open, closed) = (Arc::clone(&all_open), Arc::clone(&counted));
            tokio::spawn(async move {
                let service = service_fn(|_: Request<Incoming>| async {
                    all_open.wait().await;
                    Ok::<_, Infallible>(Response::new(Full::<Bytes>::default()))
                });
                let _ = http1::Builder::new().serve_connection(TokioIo::new(tcp), service).await;
                closed.fetch_add(1, Ordering::Relaxed);
            });
        }
    });
    Ok((request, closed))
}

/// Each connection that is closed between two bursts costs a TLS handshake in the second.
#[tokio::test]
async fn the_connections_of_a_burst_of_calls_stay_open() -> Outcome {
    let calls = CONCURRENT_LIMIT_CALLS as usize;
    let (request, closed) = server_for_bursts(calls).await?;
    let client = node(&Authority::create("node", this_hour(), [1; 16])?, &[])?.http(&Security::Plaintext);
    for _ in 0..2 {
        try_join_all((0..calls).map(|_| client.call_within(request.clone(), 8, WAIT_TIMEOUT))).await?;
    }
    assert_eq!(closed.load(Ordering::Relaxed), 0);
    Ok(())
}

#[tokio::test]
async fn all_clients_of_a_node_share_one_limit_on_open_connections() -> Outcome {
    let node = node(&Authority::create("node", this_hour(), [1; 16])?, &[])?.with_kept_connections(2);
    let (request, closed) = server_for_bursts(1).await?;
    let clients = [(); 5].map(|()| node.http(&Security::Plaintext));
    for client in &clients {
        assert_eq!(client.call_within(request.clone(), 8, WAIT_TIMEOUT).await?.status, 200);
    }
    let are_closed = async || Ok((closed.load(Ordering::Relaxed) == 3).then_some(()));
    wait::until("the connections beyond the limit are closed", WAIT_TIMEOUT, are_closed).await
}

/// A clock whose boot time the test sets.
#[derive(Default)]
struct SetClock(AtomicU64);

impl Clock for SetClock {
    fn wall(&self) -> Millis {
        SystemAmbient.wall()
    }

    fn boot(&self) -> BootMillis {
        BootMillis(self.0.load(Ordering::Relaxed))
    }
}

/// Serves one connection until it closes, and answers with `name`. A request for `/held` waits twice at `gate`.
async fn serve_once(listener: TcpListener, name: &'static str, gate: Arc<Barrier>) -> Outcome {
    let service = service_fn(move |request: Request<Incoming>| {
        let gate = Arc::clone(&gate);
        async move {
            if request.uri().path() == "/held" {
                gate.wait().await;
                gate.wait().await;
            }
            Ok::<_, Infallible>(Response::new(Full::new(Bytes::from(name))))
        }
    });
    let stream = TokioIo::new(listener.accept().await?.0);
    let _ = auto::Builder::new(TokioExecutor::new()).serve_connection(stream, service).await;
    Ok(())
}

#[tokio::test]
async fn a_busy_connection_follows_dns_and_closes_after_its_last_call() -> Outcome {
    let authority = Authority::create("node", this_hour(), [1; 16])?;
    for client in [Outbound::http, Outbound::http2] {
        let old = TcpListener::bind("127.0.0.1:0").await?;
        let port = old.local_addr()?.port();
        let new = TcpListener::bind(("127.0.0.3", port)).await?;
        let answers = vec![vec![old.local_addr()?.ip()], vec![new.local_addr()?.ip()]];
        let (time, gate) = (Arc::<SetClock>::default(), Arc::new(Barrier::new(2)));
        let old = tokio::spawn(serve_once(old, "old", Arc::clone(&gate)));
        tokio::spawn(serve_once(new, "new", Arc::clone(&gate)));
        let roots = outbound(Roots::Only(authority.certificate_pem()), &clock())?;
        let node = Outbound::new(roots, Egress::new(vec!["127.0.0.0/8".to_owned()])?, time.clone(), Arc::new(Tasks));
        let client =
            client(&node.with_resolver(Arc::new(Answers(Mutex::new(answers.into_iter())))), &Security::Plaintext);
        let call = async |path: &str| {
            let request = Request::get(format!("http://moving.test:{port}{path}")).body(Full::default())?;
            anyhow::Ok(client.call_within(request, 8, WAIT_TIMEOUT).await?.body)
        };
        let later = async {
            gate.wait().await;
            time.0.store(CONNECTION_AGE_LIMIT_MS, Ordering::Relaxed);
            let answer = call("/").await;
            gate.wait().await;
            answer
        };
        let (held, later) = tokio::try_join!(call("/held"), later)?;
        assert_eq!([held, later], ["old", "new"]);
        tokio::time::timeout(WAIT_TIMEOUT, old).await???;
    }
    Ok(())
}
