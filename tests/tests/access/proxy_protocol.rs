//! Tests that policies, audit records and limits use the address that a trusted load balancer names, and no other.

use std::net::SocketAddr;

use anyhow::ensure;
use bascule_api::client::Context;
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::TestPrincipals;
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use bascule_tests::{Outcome, audit};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;

use super::wire;

/// The last byte of the load balancer's loopback address.
const BALANCER: u8 = 9;
const ONLY_FROM_OFFICE: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"events:PutEvents",
    "Resource":"*","Condition":{"IpAddress":{"aws:SourceIp":"192.0.2.0/24"}}}]}"#;

fn options() -> Options {
    Options::small().set(&format!("listen.proxy_protocol_from=127.0.0.{BALANCER}"))
}

fn header(client: &str) -> Vec<u8> {
    format!("PROXY TCP4 {client} 127.0.0.1 4000 6470\r\n").into_bytes()
}

async fn connect(to: SocketAddr, host: u8, header: &[u8]) -> Outcome<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::from(([127, 0, 0, host], 0)))?;
    let mut tcp = socket.connect(to).await?;
    tcp.write_all(header).await?;
    Ok(tcp)
}

/// Connects through a load balancer that says that the connection is from `client`.
async fn through(daemon: &Daemon, context: &Context, client: &str, tasks: &mut JoinSet<Outcome>) -> Outcome<Client> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let mut context = context.clone();
    context.endpoint = format!("https://localhost:{}", listener.local_addr()?.port());
    let (to, header) = (daemon.grpc()?, header(client));
    tasks.spawn(async move {
        let (mut near, _) = listener.accept().await?;
        tokio::io::copy_bidirectional(&mut near, &mut connect(to, BALANCER, &header).await?).await?;
        Ok(())
    });
    Client::connect(&context).await
}

async fn is_put(client: &Client) -> bool {
    client.try_put(vec![entry("shop", "sold", "{}")]).await.is_ok_and(|answer| answer.failed_entry_count == 0)
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_and_audit_records_see_the_client_behind_a_load_balancer() -> Outcome {
    let (daemon, mut tasks) = (Daemon::start(&options())?, JoinSet::new());
    let principals = TestPrincipals::of(&daemon).await?;
    let user = principals.user_by(principals.operator(), "checkout", ONLY_FROM_OFFICE).await?;
    ensure!(is_put(&through(&daemon, &user, "192.0.2.7", &mut tasks).await?).await);
    ensure!(!is_put(&through(&daemon, &user, "198.51.100.7", &mut tasks).await?).await);
    ensure!(!is_put(&Client::connect(&user).await?).await);

    through(&daemon, &daemon.context()?, "192.0.2.8", &mut tasks).await?.bus("orders").await?;
    let record = until("the call is in the audit log", WAIT_TIMEOUT, async || {
        Ok(audit::lookup(principals.operator().session(), &[("EventName", "CreateEventBus")]).await?.pop())
    })
    .await?;
    ensure!(record["sourceIPAddress"] == "192.0.2.8", "{record}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_header_is_required_from_a_load_balancer_and_refused_from_others() -> Outcome {
    let daemon = Daemon::start(&options().set("listen.aws=127.0.0.1:0").set("limits.address_connections=1"))?;
    let mut tls = wire::tls(&daemon.context()?, rustls::ALL_VERSIONS)?;
    tls.alpn_protocols.push(b"http/1.1".to_vec());
    for port in [daemon.grpc()?, daemon.aws()?] {
        let mut open = Vec::new();
        for (what, host, header, is_accepted) in [
            ("a client", BALANCER, header("192.0.2.7"), true),
            ("the same client, over its limit", BALANCER, header("192.0.2.7"), false),
            ("another client", BALANCER, header("192.0.2.8"), true),
            ("no header", BALANCER, Vec::new(), false),
            ("a malformed header", BALANCER, header("192.0.2"), false),
            ("a health check", BALANCER, b"PROXY UNKNOWN\r\n".to_vec(), true),
            ("a header from elsewhere", 2, header("192.0.2.9"), false),
            ("no header from elsewhere", 3, Vec::new(), true),
        ] {
            let result = wire::handshake(connect(port, host, &header).await?, tls.clone()).await;
            ensure!(result.is_ok() == is_accepted, "{what} at {port}: {:?}", result.err());
            open.push(result);
        }
    }
    until("the refusals are counted", WAIT_TIMEOUT, async || {
        Ok((wire::metric(&daemon, "bascule_connections_refused_total", "proxy_header").await? >= 4.0).then_some(()))
    })
    .await
}
