//! Benchmarks inbound webhooks on three nodes, beside single puts over gRPC, and measures what their ids cost.
//!
//! Each event is an order of 1 KiB, and a rule forwards it to a bus without rules, so that only its id stays. One webhook in a
//! hundred is sent again to another node, and must be recognized.

use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::ensure;
use bascule_api::v1::Target;
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry, target};
use bascule_tests::https::{Caller, SignedBody};
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan, Ways};
use bascule_tests::orders::order;
use bascule_tests::principals::{ACCOUNT, allow, trust};
use bascule_tests::table_size::table_bytes;
use tokio::task::JoinSet;

const ROUNDS: u64 = 5;
const WEBHOOKS_TIME: Duration = Duration::from_secs(30);
const PUTS_TIME: Duration = Duration::from_secs(5);
const SENDERS: u64 = 300;
const SECRET: &str = "the secret of the benchmark";
const PATH: &str = "/webhooks/000000000000/code";
const BUSES: &str = "arn:aws:events:us-east-1:000000000000:event-bus";

fn body() -> String {
    order(1, 1_024)
}

async fn send_webhooks(name: String, [own, other]: [SocketAddr; 2]) -> Outcome<u64> {
    let caller = Caller::new(None, "http/1.1");
    // The senders share the processors with the nodes, so each signs only once.
    let signed = SignedBody::new(SECRET, &body());
    let (mut connection, began, mut count) = (caller.keep_alive(own).await?, Instant::now(), 0);
    let is_repeat = |reply: &[u8]| String::from_utf8_lossy(reply).contains(r#""repeat":true"#);
    while began.elapsed() < WEBHOOKS_TIME {
        count += 1;
        ensure!(!is_repeat(&connection.send_signed_webhook(PATH, &signed, &format!("{name}-{count}")).await?));
        if count % 100 == 0 {
            let earlier = format!("{name}-{}", count / 2);
            ensure!(is_repeat(&caller.keep_alive(other).await?.send_signed_webhook(PATH, &signed, &earlier).await?));
        }
    }
    Ok(count)
}

async fn send_puts(client: Client) -> Outcome<u64> {
    let (event, began, mut count) = (entry("github", "push", &body()), Instant::now(), 0);
    while began.elapsed() < PUTS_TIME {
        count += u64::from(client.put_one(event.clone()).await.is_ok());
    }
    Ok(count)
}

/// Returns the number of events, and their rate.
async fn gather(senders: JoinSet<Outcome<u64>>) -> Outcome<(u64, f64)> {
    let began = Instant::now();
    let count = senders.join_all().await.into_iter().sum::<Outcome<u64>>()?;
    Ok((count, count as f64 / began.elapsed().as_secs_f64()))
}

async fn create_source(client: &Client) -> Outcome {
    client.bus("sink").await?;
    client.rule("", "all", r#"{"source":["github"]}"#).await?;
    let role_arn = client.role("all", &trust(r#"{"Service":"events.amazonaws.com"}"#), &allow("*", "*")).await?;
    client.targets("", "all", vec![Target { role_arn, ..target("sink", &format!("{BUSES}/sink")) }]).await?;
    client.github_source(ACCOUNT, SECRET).await
}

#[tokio::main]
async fn main() -> Outcome {
    let plan = Plan { groups: 12, ways: Ways::Straight, ..Plan::zones(3) }.set("listen.aws=127.0.0.1:0");
    let mut nodes = Nodes::form(&plan).await?;
    let clients = [nodes.client(1).await?, nodes.client(2).await?, nodes.client(3).await?];
    create_source(&clients[0]).await?;
    let (mut out, mut ids) = (io::stdout(), 0);
    writeln!(out, "| webhooks/s | puts/s | ratio | ids so far | memory of node 1, MiB |\n|---|---|---|---|---|")?;
    for round in 0..ROUNDS {
        let (_, puts) = gather(clients.iter().cycle().take(SENDERS as usize).cloned().map(send_puts).collect()).await?;
        let mut senders = JoinSet::new();
        for sender in 0..SENDERS {
            let addresses = [nodes.node(1 + sender % 3)?.aws()?, nodes.node(1 + (sender + 1) % 3)?.aws()?];
            senders.spawn(send_webhooks(format!("{round}-{sender}"), addresses));
        }
        let (count, webhooks) = gather(senders).await?;
        ids += count;
        let mib = nodes.node(1)?.rss_bytes()? >> 20;
        writeln!(out, "| {webhooks:.0} | {puts:.0} | {:.2} | {ids} | {mib} |", webhooks / puts)?;
    }
    clients[0].settled("", "all", FORM_LIMIT).await?;
    nodes.stop_all()?;
    Ok(writeln!(out, "\nTables of node 1: {} bytes for each id.", table_bytes(&nodes.node(1)?.data())? / ids.max(1))?)
}
