//! Measures the processor time that twenty open consoles cost a cluster of three nodes.
//!
//! They show different pages, and then all the same, and update as often as the nodes ask, while events arrive steadily.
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
const PUT_INTERVAL: Duration = Duration::from_millis(250);
/// In this time, the updates spread out.
const WARM_UP: Duration = Duration::from_secs(20);
const MEASURED: Duration = Duration::from_secs(60);
/// The page of a busy target reads its events again only once in this time.
const MEASURED_FOR_TARGET: Duration = Duration::from_secs(150);
const BUSES: u32 = 5;
const RULES: u32 = 100;
const QUEUES: u32 = 20;
const LIMIT_PERCENT: f64 = 5.0;

async fn prepare(client: &Client) -> Outcome {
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
    for at in 0..RULES * 10 {
        put(client, at).await?;
    }
    Ok(())
}

async fn put(client: &Client, at: u32) -> Outcome<String> {
    let mut event = entry(&format!("team-{}", at % RULES), "Order", r#"{"order":1042,"country":"DE"}"#);
    event.event_bus_name = format!("bus-{}", at % BUSES);
    client.put_one(event).await
}

fn processor_time(nodes: &Nodes) -> Outcome<Duration> {
    nodes.numbers().into_iter().map(|number| nodes.node(number)?.processor_time()).sum()
}

/// Loads a page, and returns when it asks to be updated.
async fn load(browser: &Browser, url: &str, headers: &[(&str, &str)]) -> Outcome<Instant> {
    let page = browser.send(url, None, headers).await?;
    ensure!(page.status == 200 && !page.html.contains("notice refusal"), "{url}: {}", page.text());
    let seconds = page.html.split_once("data-seconds=\"").and_then(|(_, rest)| rest.split('"').next());
    Ok(Instant::now() + Duration::from_secs(seconds.with_context(|| format!("{url} does not update"))?.parse()?))
}

/// Returns the percentage of one core that the nodes use together, and the number of updates in the measured time.
async fn measure(
    nodes: &Nodes,
    client: &Client,
    browsers: &[Browser],
    urls: &[&str],
    measured: Duration,
) -> Outcome<(f64, u32)> {
    let mut pages = Vec::new();
    for (browser, url) in browsers.iter().zip(urls.iter().cycle()) {
        pages.push((browser, *url, load(browser, url, &[]).await?));
    }
    let (mut beat, mut puts, mut result) = (interval(PUT_INTERVAL), 0, (0.0, 0));
    for length in [WARM_UP, measured] {
        let (began, before, mut updates) = (Instant::now(), processor_time(nodes)?, 0);
        while began.elapsed() < length {
            beat.tick().await;
            puts += 1;
            put(client, puts).await?;
            if let Some((browser, url, due)) = pages.iter_mut().find(|(.., due)| *due <= Instant::now()) {
                *due = load(browser, url, &[("bascule-update", "1")]).await?;
                updates += 1;
            }
        }
        result = (100.0 * (processor_time(nodes)? - before).as_secs_f64() / began.elapsed().as_secs_f64(), updates);
    }
    Ok(result)
}

pub async fn run() -> Outcome {
    let nodes = Nodes::form(&Plan { ways: Ways::Straight, ..Plan::zones(3).set("listen.console=127.0.0.1:0") }).await?;
    let client = nodes.client(1).await?;
    prepare(&client).await?;
    let mut browsers = Vec::new();
    for number in nodes.numbers().into_iter().cycle().take(CONSOLES as usize) {
        browsers.push(Browser::of(&nodes.client(number).await?).await?);
    }
    let ((without, _), mut out) = (measure(&nodes, &client, &[], &[], MEASURED).await?, io::stdout());
    writeln!(out, "without consoles: {without:.1} % of a core")?;
    let target = "/target?bus=bus-0&rule=rule-0&target=queue";
    let mixed = [
        "/",
        "/map",
        "/buses",
        "/bus?bus=bus-0",
        "/rule?bus=bus-0&rule=rule-0",
        target,
        "/events?bus=bus-0",
        "/queues",
        "/queue?name=queue-0",
        "/cluster",
    ];
    let mut all = Vec::new();
    for (name, urls, measured) in [
        ("ten different pages", &mixed[..], MEASURED),
        ("the map", &["/map"], MEASURED),
        ("a target", &[target], MEASURED_FOR_TARGET),
    ] {
        let (with, updates) = measure(&nodes, &client, &browsers, urls, measured).await?;
        let every_s = measured.as_secs_f64() * f64::from(CONSOLES) / f64::from(updates);
        writeln!(
            out,
            "{CONSOLES} consoles on {name} add {:.1} %, and each updates every {every_s:.0} s",
            with - without
        )?;
        all.push(with - without);
    }
    let most = all.into_iter().reduce(f64::max).context("no page")?;
    ensure!(most < LIMIT_PERCENT, "{CONSOLES} consoles can cost {most:.1} % of a core; the limit is {LIMIT_PERCENT} %");
    nodes.end()
}
