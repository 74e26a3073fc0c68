//! Measures how long the console's pages take with many rules, as a ratio to one call that lists a page of rules.
//!
//! One daemon on loopback has one bus, on which each rule has a target and has delivered an event. Each page is loaded
//! on a new connection. `BASCULE_BENCH_RULES` sets the number of rules (default 100,000).
//!
//! With the argument `open`, it measures what open consoles cost instead.

mod open_consoles;

use std::io::{self, Write};
use std::time::Instant;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::UpdateQuotasRequest;
use bascule_api::v1::ListRulesRequest;
use bascule_tests::Outcome;
use bascule_tests::browser::Browser;
use bascule_tests::client::{Client, entry, target};
use bascule_tests::daemon::{Daemon, Options};
use futures_util::{StreamExt, TryStreamExt, stream};

const RULES: u32 = 100_000;
const ROUNDS: usize = 21;
const LOADERS: usize = 64;

/// Returns the median and the longest time in milliseconds.
async fn measure(work: impl AsyncFn() -> Outcome) -> Outcome<(f64, f64)> {
    let mut times = Vec::new();
    for _ in 0..ROUNDS {
        let began = Instant::now();
        work().await?;
        times.push(began.elapsed().as_secs_f64() * 1_000.0);
    }
    times.sort_by(f64::total_cmp);
    Ok((times[ROUNDS / 2], times[ROUNDS - 1]))
}

async fn create_rules(client: &Client, rules: u32) -> Outcome {
    let quotas = UpdateQuotasRequest { rules_per_event_bus: Some(1_000_000), ..Default::default() };
    client.session().quotas().update_quotas(quotas).await?;
    let queue = client.queue("orders").await?;
    let create = async |at: u32| {
        let name = format!("rule-{at}");
        client.rule("", &name, &format!(r#"{{"source":["shop"],"detail":{{"customer":[{at}]}}}}"#)).await?;
        client.targets("", &name, vec![target("queue", &queue)]).await.map(drop)
    };
    stream::iter(0..rules).map(create).buffer_unordered(LOADERS).try_collect::<()>().await?;
    let put =
        async |at: u32| client.put_one(entry("shop", "Order", &format!(r#"{{"customer":{at}}}"#))).await.map(drop);
    stream::iter((0..rules).rev()).map(put).buffer_unordered(LOADERS).try_collect().await
}

#[tokio::main]
async fn main() -> Outcome {
    if std::env::args().any(|word| word == "open") {
        return Box::pin(open_consoles::run()).await;
    }
    let rules =
        std::env::var("BASCULE_BENCH_RULES").map_or(Ok(RULES), |text| text.parse()).context("BASCULE_BENCH_RULES")?;
    let daemon = Daemon::start(&Options::default().set("limits.principal_calls_per_second=100000"))?;
    let client = Client::operator(&daemon).await?;
    create_rules(&client, rules).await?;
    let delivered = client.put_one(entry("shop", "Order", r#"{"customer":7}"#)).await?;
    let unmatched = client.put_one(entry("shop", "Order", r#"{"customer":"none"}"#)).await?;
    let list = async || Ok(client.session().rules().list_rules(ListRulesRequest::default()).await.map(drop)?);
    let ((call_ms, _), browser, mut out) = (measure(list).await?, Browser::of(&client).await?, io::stdout());
    writeln!(out, "{rules} rules; ListRules takes {call_ms:.1} ms\n{:<28} median ms   longest ms   ratio", "page")?;
    let events = [("delivered event", delivered), ("unmatched event", unmatched)];
    let pages = [
        ("overview", "/"),
        ("buses", "/buses"),
        ("map of the bus", "/bus"),
        ("map, searched", "/bus?prefix=rule-9999"),
        ("rule", "/rule?rule=rule-7"),
        ("rule editor", "/do/put-rule?rule=rule-7"),
        ("target", "/target?rule=rule-7&target=queue"),
        ("events", "/events"),
        ("dead letters", "/dead-letters"),
        ("archives", "/archives"),
        ("schemas", "/schemas"),
        ("access", "/access?action=events:PutEvents"),
        ("findings", "/findings"),
        ("audit log", "/audit"),
        ("cluster", "/cluster"),
    ];
    let pages = pages.map(|(name, url)| (name, url.to_owned()));
    for (name, url) in pages.into_iter().chain(events.map(|(name, id)| (name, format!("/event?event={id}")))) {
        let load = async || {
            let page = browser.get(&url).await?;
            ensure!(page.status == 200 && !page.html.contains("notice refusal"), "{url}: {}", page.text());
            Ok(())
        };
        let (median, longest) = measure(load).await?;
        writeln!(out, "{name:<28} {median:<11.1} {longest:<12.1} {:.0}", median / call_ms)?;
    }
    Ok(())
}
