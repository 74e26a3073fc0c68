//! Measures the processor time that twenty open consoles cost a cluster of three nodes.
//!
//! For each page, all twenty show it and update it at the shortest interval, while events arrive at a steady rate.
//! The same traffic without consoles is subtracted. Each update opens a new connection, which a browser does not.

use std::io::{self, Write};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use bascule_tests::browser::Browser;
use bascule_tests::client::{Client, entry, target};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use tokio::time::interval;

const CONSOLES: u32 = 20;
const INTERVAL: Duration = Duration::from_secs(5);
const ROUNDS: u32 = 4;
const BUSES: u32 = 5;
const RULES: u32 = 100;
const QUEUES: u32 = 20;
const LIMIT_PERCENT: f64 = 5.0;

/// Returns the id of an event that was delivered.
async fn prepare(client: &Client) -> Outcome<String> {
    let mut queues = Vec::new();
    for at in 0..QUEUES {
        queues.push(client.queue(&format!("queue-{at}")).await?);
    }
    for at in 0..BUSES {
        client.bus(&format!("bus-{at}")).await?;
    }
    for (at, queue) in (0..RULES).zip(queues.iter().cycle()) {
        let (bus, rule) = (format!("bus-{}", at % BUSES), format!("rule-{at}"));
        client.rule(&bus, &rule, &format!(r#"{{"source":["team-{at}"]}}"#)).await?;
        client.targets(&bus, &rule, vec![target("queue", queue)]).await?;
    }
    for at in 1..RULES * 10 {
        put(client, at).await?;
    }
    put(client, 0).await
}

async fn put(client: &Client, at: u32) -> Outcome<String> {
    let mut event = entry(&format!("team-{}", at % RULES), "Order", r#"{"order":1042,"country":"DE"}"#);
    event.event_bus_name = format!("bus-{}", at % BUSES);
    client.put_one(event).await
}

fn processor_time(nodes: &Nodes) -> Outcome<Duration> {
    nodes.numbers().into_iter().map(|number| nodes.node(number)?.processor_time()).sum()
}

/// Returns the percentage of one core that the nodes use together while the browsers update `url`.
async fn measure(nodes: &Nodes, client: &Client, browsers: &[Browser], url: &str) -> Outcome<f64> {
    for browser in browsers {
        ensure!(browser.get(url).await?.html.contains("id=\"updates\""), "{url} does not update");
    }
    let mut beat = interval(INTERVAL / CONSOLES);
    beat.tick().await;
    let (began, before) = (Instant::now(), processor_time(nodes)?);
    for at in 0..CONSOLES * ROUNDS {
        put(client, at).await?;
        if let Some(browser) = browsers.get((at % CONSOLES) as usize) {
            let page = browser.send(url, None, &[("bascule-update", "1")]).await?;
            ensure!(page.status == 200 && !page.html.contains("notice refusal"), "{url}: {}", page.text());
        }
        beat.tick().await;
    }
    Ok(100.0 * (processor_time(nodes)? - before).as_secs_f64() / began.elapsed().as_secs_f64())
}

pub async fn run() -> Outcome {
    let nodes = Nodes::form(&Plan { ways: Ways::Straight, ..Plan::zones(3).set("listen.console=127.0.0.1:0") }).await?;
    let client = nodes.client(1).await?;
    let event = format!("/event?bus=bus-0&event={}", prepare(&client).await?);
    let mut browsers = Vec::new();
    for number in nodes.numbers().into_iter().cycle().take(CONSOLES as usize) {
        browsers.push(Browser::of(&nodes.client(number).await?).await?);
    }
    let (without, mut out) = (measure(&nodes, &client, &[], "").await?, io::stdout());
    writeln!(out, "without consoles: {without:.1} % of a core\n{:<10} added by {CONSOLES} consoles", "page")?;
    let mut all = Vec::new();
    for (name, url) in [
        ("overview", "/"),
        ("map", "/map"),
        ("buses", "/buses"),
        ("bus", "/bus?bus=bus-0"),
        ("rule", "/rule?bus=bus-0&rule=rule-0"),
        ("target", "/target?bus=bus-0&rule=rule-0&target=queue"),
        ("events", "/events?bus=bus-0"),
        ("event", event.as_str()),
        ("queues", "/queues"),
        ("queue", "/queue?name=queue-0"),
        ("cluster", "/cluster"),
    ] {
        let added = measure(&nodes, &client, &browsers, url).await? - without;
        writeln!(out, "{name:<10} {added:.1} %")?;
        all.push(added);
    }
    let most = all.into_iter().reduce(f64::max).context("no page")?;
    ensure!(most < LIMIT_PERCENT, "{CONSOLES} consoles can cost {most:.1} % of a core; the limit is {LIMIT_PERCENT} %");
    nodes.end()
}
