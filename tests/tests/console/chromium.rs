//! Prepares daemons with different amounts of data, and lets `tests/browser/check.py` look at every screen of each.

use std::process::Command;

use anyhow::ensure;
use bascule_api::admin::v1::UpdateQuotasRequest;
use bascule_tests::browser::{Browser, link_for};
use bascule_tests::client::{Client, signing};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{TestPrincipals, document};
use bascule_tests::regions::{FROM, Pair, Region, TO};
use bascule_tests::repository::in_repository;
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, failures, is_long, skip};
use futures_util::{StreamExt, TryStreamExt, stream};

use super::actions::CONSOLE_ON;
use super::samples::{self, TARGET};
use super::shop::Shop;

const PYTHON: &str = "BASCULE_BROWSER_PYTHON";
/// Names the file for the picture of the README.
const PICTURE: &str = "BASCULE_PICTURE";
const ROWS: usize = 10_000;
const SHOP_PAGES: [&str; 3] = ["/bus?bus=shop", "/events?bus=shop", "/dead-letters?bus=shop"];
/// Links do not lead here without the right to list, or without rows.
const MANAGED_PAGES: [&str; 8] = [
    "/queue?name=jobs",
    "/schedule?group=default&name=later",
    "/failed-runs?group=default",
    "/pipe?name=forbidden",
    "/destination?name=hook",
    "/webhook?name=pushes",
    "/validator?name=nothing",
    "/quarantine?bus=strict",
];
/// The most that an account can have.
const WEBHOOK_SOURCES: usize = 500;
const VALIDATORS: usize = 1_000;

fn is_skipped(scene: &str) -> Outcome<bool> {
    let is_missing = std::env::var_os(PYTHON).is_none();
    if is_missing {
        skip(&format!("console::chromium::{scene}"), "run `./x browser`")?;
    }
    Ok(is_missing)
}

/// Checks `pages`, and all that links lead to from them or from the overview.
async fn check(scene: &str, client: &Client, pages: &[&str]) -> Outcome {
    let mut command = Command::new(std::env::var(PYTHON)?);
    command.arg(in_repository("tests/browser/check.py"));
    command.args([scene, &link_for(client).await?]).args(pages).env("PYTHONDONTWRITEBYTECODE", "1");
    let output = tokio::task::spawn_blocking(move || command.output()).await??;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn no_rows_then_one_row_then_few_rights() -> Outcome {
    if is_skipped("no_rows_then_one_row_then_few_rights")? {
        return Ok(());
    }
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    check("empty", principals.operator(), &["/quarantine?bus=default"]).await?;
    let event = format!("/event?bus=shop&event={}", samples::create(principals.operator()).await?);
    let target = format!("/target?{TARGET}");
    samples::create_managed(principals.operator()).await?;
    samples::await_trouble(&Browser::of(principals.operator()).await?).await?;
    let pages = [&SHOP_PAGES[..], &MANAGED_PAGES, &[&event, &target, "/access?action=events:PutEvents"]].concat();
    check("one", principals.operator(), &pages).await?;
    let few = document(&[("Allow", "bascule:CreateConsoleLink", "*"), ("Allow", "events:List*", "*")]);
    check("few-rights", &principals.user("ada", &few).await?, &pages).await
}

#[tokio::test(flavor = "multi_thread")]
async fn live_data() -> Outcome {
    if is_skipped("live_data")? {
        return Ok(());
    }
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let (shop, client) = (Shop::open(&daemon, &principals).await?, principals.operator());
    let look = async {
        let browser = Browser::of(client).await?;
        let is_full = async || Ok(browser.get("/events").await?.link("Next page").ok());
        wait::until_every(wait::LONG_PAUSE * 10, "the events fill a page", WAIT_TIMEOUT * 2, is_full).await?;
        check("updates", client, &[]).await?;
        check("live", client, &["/?range=10m", "/queue?name=invoices", "/target?rule=ship-parcels&target=carrier"])
            .await?;
        // By now the rates are steady.
        if std::env::var_os(PICTURE).is_some() { check("picture", client, &["/map"]).await } else { Ok(()) }
    };
    tokio::select! {
        failed = Box::pin(shop.run()) => failed,
        checked = Box::pin(look) => checked,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_thousand_rows() -> Outcome {
    if is_skipped("ten_thousand_rows")? {
        return Ok(());
    }
    let daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    samples::create(&client).await?;
    let quotas = UpdateQuotasRequest {
        event_buses_per_account: Some(20_000),
        rules_per_event_bus: Some(20_000),
        ..Default::default()
    };
    client.session().quotas().update_quotas(quotas).await?;
    let create = async |at: usize| {
        client.bus(&format!("team-{at}")).await?;
        client.rule("shop", &format!("rule-{at}"), &format!(r#"{{"source":["team-{at}"]}}"#)).await?;
        // The other lists get a few pages.
        if at < 90 {
            samples::schema(&client, &format!("schema-{at}")).await?;
            client.archive(&format!("archive-{at}"), &format!("team-{at}"), "").await?;
        }
        Outcome::Ok(())
    };
    stream::iter(0..ROWS).map(create).buffer_unordered(64).try_collect::<()>().await?;
    samples::put_orders(&client, ROWS).await?;
    let all_failed =
        async || Ok((client.counts("shop", "orders", "lost").await?.dead_lettered >= ROWS as u64).then_some(()));
    wait::until("all are dead letters", WAIT_TIMEOUT * 4, all_failed).await?;
    check("many", &client, &SHOP_PAGES).await
}

#[tokio::test(flavor = "multi_thread")]
async fn many_managed_resources() -> Outcome {
    if is_skipped("many_managed_resources")? {
        return Ok(());
    }
    // Creating all of them takes minutes. The small size fills more than a page, and more than a list in a form.
    let rows = if is_long() { ROWS } else { 120 };
    let daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    samples::create(&client).await?;
    samples::create_managed(&client).await?;
    let quotas = UpdateQuotasRequest {
        queues_per_account: Some(20_000),
        connections_per_account: Some(20_000),
        api_destinations_per_account: Some(20_000),
        ..Default::default()
    };
    client.session().quotas().update_quotas(quotas).await?;
    let create = async |at: usize| {
        let name = format!("team-{at}");
        client.queue(&name).await?;
        client.destination(&name, "https://127.0.0.1:1/", signing()).await?;
        samples::broker(&client, &name).await?;
        samples::schedule(&client, &name, 2020, ("missing", "runs")).await?;
        // One of each exists already.
        if at + 1 < WEBHOOK_SOURCES {
            samples::webhook_source(&client, &name).await?;
        }
        if at + 1 < VALIDATORS {
            samples::validator(&client, &name, &name).await?;
        }
        Outcome::Ok(())
    };
    stream::iter(0..rows).map(|at| Box::pin(create(at))).buffer_unordered(64).try_collect::<()>().await?;
    samples::send(&client, "jobs", rows).await?;
    samples::put_invalid(&client, rows).await?;
    check("many-managed", &client, &MANAGED_PAGES).await
}

#[tokio::test(flavor = "multi_thread")]
async fn staged_failures() -> Outcome {
    if is_skipped("staged_failures")? {
        return Ok(());
    }
    let daemon = Daemon::start(&Options::small())?;
    let (client, mut staged) = (Client::operator(&daemon).await?, Vec::new());
    for failure in failures::ALL {
        staged.push(failures::stage(&client, &daemon, failure).await?);
    }
    let events: Vec<_> = staged.iter().map(|it| format!("/event?bus={}&event={}", it.bus, it.event_id)).collect();
    check("failures", &client, &events.iter().map(String::as_str).collect::<Vec<_>>()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_with_a_linked_region() -> Outcome {
    if is_skipped("three_nodes_with_a_linked_region")? {
        return Ok(());
    }
    let mut regions = Pair::start_with(&Region::plan(FROM, 3).set(CONSOLE_ON), &Region::plan(TO, 1)).await?;
    regions.link().await?;
    regions.from.nodes.node_mut(3)?.terminate()?;
    check("cluster", &regions.from.client, &[]).await
}
