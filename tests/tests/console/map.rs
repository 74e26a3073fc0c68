//! The map follows events from their sender to their consumer, folds a large account, and says what it left out.

use anyhow::ensure;
use bascule_tests::browser::{Browser, Page};
use bascule_tests::client::{Client, entry, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{TestPrincipals, allow, document};
use bascule_tests::{Outcome, audit};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::failures::await_text;
use super::queues::{fail, put_job};
use super::samples::{self, arn};

/// The links of the picture's nodes.
fn nodes(page: &Page) -> Vec<String> {
    let picture = page.html.split_once("id=\"picture\"").and_then(|(_, rest)| rest.split_once("id=\"outline\""));
    let html = picture.map(|(picture, _)| picture.to_owned()).unwrap_or_default();
    Page { html, url: String::new(), status: 0, headers: page.headers.clone() }.links().map(|(_, url)| url).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_map_shows_the_whole_flow_and_each_node_leads_to_its_page() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let client = principals.operator();
    samples::create(client).await?;
    samples::webhook_source(client, "pushes").await?;
    put_job(&daemon, client).await?;
    samples::pipe(client, "forbidden", ("denied", "lost"), "").await?;
    let worker = principals.user("worker", &allow("*", "*")).await?;
    fail(&worker, "no such customer", true).await?;
    let browser = Browser::of(client).await?;
    for says in ["Queue failed: dead letters", "Queue lost: does not exist", "Pipe forbidden: blocked", "To worker"] {
        await_text(&browser, "/map?range=15m", says).await?;
    }
    let page = browser.get("/map?range=15m").await?;
    let links = nodes(&page);
    for expected in [
        "/events?bus=default",
        "/webhook?name=pushes",
        "/bus?bus=default",
        "/rule?bus=default&rule=jobs",
        "/target?bus=shop&rule=orders&target=lost",
        "/queue?name=jobs",
        "/queue?name=jobs#consumers",
        "/queue?name=failed",
        "/pipe?name=forbidden",
    ] {
        ensure!(links.iter().any(|it| it == expected), "no node leads to {expected}: {links:#?}");
    }
    for url in &links {
        ensure!(browser.get(url.split('#').next().unwrap_or_default()).await?.status == 200, "{url}");
    }
    let is_plain = !page.html.contains("<img") && !page.html.contains("style=") && !page.text().contains("Left out");
    ensure!(is_plain && page.html.contains("/min</text>"), "{}", page.text());
    let of_shop = nodes(&browser.get("/map?bus=shop").await?);
    ensure!(!of_shop.is_empty() && of_shop.iter().all(|url| !url.contains("jobs")), "{of_shop:#?}");
    browser.get("/map?bus=%3Cimg%3E").await?.ensure_shows("Left out")
}

#[tokio::test(flavor = "multi_thread")]
async fn the_map_shows_only_what_the_viewer_may_see() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let client = principals.operator();
    put_job(&daemon, client).await?;
    fail(&principals.user("worker", &allow("*", "*")).await?, "no such customer", false).await?;
    let browser = Browser::of(&principals.user("ada", &allow("*", "*")).await?).await?;
    for (right, hidden, says) in [
        ("events:ListRules", "/rule?", "The rules of default: you lack the right"),
        ("sqs:ListQueues", "/queue?name=failed", "Queues and their consumers: you lack the right"),
        ("bascule:DescribeQueueStatus", "worker", "Status: not checked"),
        ("bascule:ReadEventHistory", "/events?bus=default", "The senders of default: you lack the right"),
        ("bascule:GetMetricData", "To jobs, ", "Rates, and the trouble"),
        ("events:ListEventBuses", "/bus?", "Buses that the filter does not name: you lack the right"),
    ] {
        client.allow("ada", &allow("*", "*")).await?;
        ensure!(browser.get("/map?range=15m").await?.html.contains(hidden), "{hidden} is never shown");
        client.allow("ada", &document(&[("Allow", "*", "*"), ("Deny", right, "*")])).await?;
        let page = browser.get("/map?range=15m").await?;
        page.ensure_shows(says)?;
        ensure!(!page.html.contains(hidden), "without {right}: {}", page.text());
    }
    Ok(())
}

async fn add_rule(client: &Client, number: usize) -> Outcome<String> {
    client.rule("", &format!("rule-{number:03}"), &format!(r#"{{"source":["s{number}"]}}"#)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn many_rules_are_folded_and_take_few_calls() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let client = principals.operator();
    stream::iter(0..250).map(|number| add_rule(client, number)).buffer_unordered(25).try_collect::<Vec<_>>().await?;
    let index = client.targets("", "rule-240", vec![target("lost", &arn("sqs", "lost"))]).await?;
    client.put_after(index, entry("s240", "Order", "{}")).await?;
    let page = await_text(&Browser::of(client).await?, "/map?range=15m", "Queue lost: does not exist").await?;
    ensure!(
        page.text().contains("235 more rules") && page.text().contains("Rule rule-240: ") && nodes(&page).len() < 25,
        "{}",
        page.text()
    );

    let browser = Browser::of(&principals.user("ada", &allow("*", "*")).await?).await?;
    let filtered = nodes(&browser.get("/map?name=RULE-1").await?);
    let rules: Vec<_> = filtered.iter().filter(|url| url.starts_with("/rule?")).collect();
    ensure!(rules.len() == 15 && rules.iter().all(|url| url.contains("rule-1")), "{filtered:#?}");
    let calls = audit::records(client.session(), &[("Username", "ada")]).await?.len();
    ensure!((15..40).contains(&calls), "one view took {calls} calls");
    Ok(())
}
