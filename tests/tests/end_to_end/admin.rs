//! Tests the admin endpoints: health, readiness, metrics and the announcement of a shutdown.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::receiver::Receiver;
use bascule_tests::wait::WAIT_TIMEOUT;

/// Status and body of a GET.
fn get(daemon: &Daemon, path: &str) -> Outcome<(u16, String)> {
    let mut tcp = TcpStream::connect(daemon.admin()?)?;
    tcp.set_read_timeout(Some(Duration::from_secs(10)))?;
    write!(tcp, "GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n")?;
    let mut answer = String::new();
    tcp.read_to_string(&mut answer)?;
    let (head, body) = answer.split_once("\r\n\r\n").context("no answer of HTTP")?;
    let status = head.split(' ').nth(1).context("no status")?;
    Ok((status.parse()?, body.to_owned()))
}

/// Sums a metric over all its labels.
fn metric(text: &str, name: &str) -> f64 {
    let lines = text.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
    lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn serves_health_readiness_and_metrics() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let receiver = Receiver::start(&daemon)?;
    assert_eq!(get(&daemon, "/healthz")?, (200, "ok\n".to_owned()));
    assert_eq!(get(&daemon, "/readyz")?, (200, "ready\n".to_owned()));
    assert_eq!(get(&daemon, "/absent")?.0, 404);
    let client = Client::operator(&daemon).await?;
    client.webhook("hook", r#"{"source":["test.admin"]}"#, &receiver.url("/ok")).await?;
    client.put((0..10).map(|_| entry("test.admin", "secret-word", "{}")).collect()).await?;
    client.settled("", "hook", WAIT_TIMEOUT).await?;
    let (status, text) = get(&daemon, "/metrics")?;
    assert_eq!(status, 200);
    ensure!(metric(&text, "bascule_calls_total") >= 5.0, "calls are not counted:\n{text}");
    ensure!(metric(&text, "bascule_raft_groups_led") >= 2.0, "groups are not counted:\n{text}");
    // Metrics are unauthenticated, so they must not contain event data.
    ensure!(!text.contains("secret-word") && !text.contains("test.admin"), "figures tell of events");
    Ok(())
}
