//! What the updates of pages leave in the audit log, and that they end with the session.

use std::time::Instant;

use anyhow::ensure;
use bascule_tests::browser::{Browser, Page};
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{TestPrincipals, allow, document};
use bascule_tests::{Outcome, audit, command};
use serde_json::Value;

use super::samples::{self, TARGET};

const UPDATES: usize = 10;

async fn update(browser: &Browser, url: &str) -> Outcome<Page> {
    browser.send(url, None, &[("bascule-update", "none")]).await
}

/// The digest that the browser sends with its next update.
fn shown(page: &Page) -> String {
    page.html.split("data-shown=\"").nth(1).and_then(|rest| rest.split('"').next()).unwrap_or_default().to_owned()
}

/// The records of single calls that `ada` has made in the console. A summary has a count.
async fn records(operator: &Client) -> Outcome<Vec<Value>> {
    let mut all = audit::lookup(operator.session(), &[("Username", "ada")]).await?;
    all.retain(|it| it["additionalEventData"]["listener"] == "console" && it["additionalEventData"]["count"].is_null());
    Ok(all)
}

async fn count(operator: &Client, operation: &str) -> Outcome<usize> {
    Ok(records(operator).await?.iter().filter(|it| it["eventName"] == operation).count())
}

#[tokio::test(flavor = "multi_thread")]
async fn updates_add_no_record_for_each_call_and_repeat_no_denial() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let operator = principals.operator();
    let event = format!("/event?bus=shop&event={}", samples::create(operator).await?);
    samples::create_managed(operator).await?;
    let target = format!("/target?{TARGET}");
    let pages = [
        "/",
        "/map",
        "/buses",
        "/bus?bus=shop",
        "/rule?bus=shop&rule=orders",
        &target,
        "/events?bus=shop",
        &event,
        "/dead-letters",
        "/queues",
        "/queue?name=jobs",
        "/schedules",
        "/pipes",
        "/quotas",
        "/cluster",
    ];
    let ada = principals.user("ada", "").await?;
    let few = document(&[("Allow", "bascule:CreateConsoleLink", "*"), ("Allow", "events:List*", "*")]);
    for policy in [allow("*", "*"), few] {
        operator.allow("ada", &policy).await?;
        let (browser, mut live) = (Browser::of(&ada).await?, Vec::new());
        let began = Instant::now();
        for url in pages {
            let page = browser.get(url).await?;
            live.extend(page.html.contains("id=\"updates\"").then(|| (url, shown(&page))));
        }
        ensure!(live.len() > pages.len() / 2, "only these update: {live:?}");
        let before = records(operator).await?.len();
        for _ in 0..UPDATES {
            for (url, digest) in &mut live {
                let page = browser.send(url, None, &[("bascule-update", digest.as_str())]).await?;
                ensure!(page.status == 200, "{url}");
                *digest = shown(&page);
            }
        }
        let after = records(operator).await?;
        let added = after[..after.len() - before].iter().map(|it| (&it["eventName"], &it["errorCode"]));
        let (explained, others): (Vec<_>, Vec<_>) = added.partition(|(name, _)| **name == "ExplainEvent");
        // Six reads of the event's page come at once, then two a minute. The target's page can add one a minute.
        let allowed = 8 + began.elapsed().as_secs() as usize / 15;
        ensure!(explained.len() <= allowed, "{} reads of content", explained.len());
        // Data that arrives later, such as the first latency, makes a page call something for the first time.
        ensure!(others.len() < UPDATES && others.iter().all(|(_, error)| error.is_null()), "{others:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_header_alone_keeps_nothing_out_of_the_audit_log() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let ada = principals.user("ada", &allow("*", "*")).await?;
    let (first, second) = (Browser::of(&ada).await?, Browser::of(&ada).await?);
    for (why, browser, url, has_header, operation, added) in [
        ("never loaded", &first, "/webhooks", true, "ListWebhookSources", 1),
        ("an update", &first, "/webhooks", true, "ListWebhookSources", 0),
        ("loaded by the user", &first, "/webhooks", false, "ListWebhookSources", 1),
        ("another query", &first, "/webhooks?prefix=a", true, "ListWebhookSources", 1),
        ("another session", &second, "/webhooks", true, "ListWebhookSources", 1),
        ("an action", &first, "/do/update-quotas", false, "DescribeQuotas", 1),
        ("an action again", &first, "/do/update-quotas", true, "DescribeQuotas", 1),
        ("a page without updates", &first, "/findings", false, "ListFindings", 1),
        ("that page again", &first, "/findings", true, "ListFindings", 1),
    ] {
        let before = count(principals.operator(), operation).await?;
        let page = if has_header { update(browser, url).await? } else { browser.get(url).await? };
        assert_eq!(page.html.contains("id=\"updates\""), url.starts_with("/webhooks"), "{why}");
        assert_eq!(count(principals.operator(), operation).await? - before, added, "{why}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn updates_obey_new_policies_and_end_with_the_login() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let (operator, everything) = (principals.operator(), allow("*", "*"));
    let browser = Browser::of(&principals.user("ada", &everything).await?).await?;
    browser.get("/pipes").await?.ensure_shows("There are no pipes")?;
    operator.allow("ada", &document(&[("Allow", "*", "*"), ("Deny", "pipes:*", "*")])).await?;
    update(&browser, "/pipes").await?.ensure_shows("Not allowed")?;
    operator.allow("ada", &everything).await?;
    update(&browser, "/pipes").await?.ensure_shows("Not allowed")?;
    browser.get("/pipes").await?.ensure_shows("There are no pipes")?;

    // This page now makes no call at all.
    let browser = Browser::of(&principals.user("bob", &allow("bascule:CreateConsoleLink", "*")).await?).await?;
    browser.get("/pipes").await?.ensure_shows("Not allowed")?;
    command::run_json(&daemon, &["user", "delete", "bob"])?;
    update(&browser, "/pipes").await?.ensure_shows("Your session has ended")
}

#[tokio::test(flavor = "multi_thread")]
async fn an_update_leaves_the_result_of_an_action_to_the_next_page() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let browser = Browser::of(&Client::operator(&daemon).await?).await?;
    browser.submit(&browser.get("/do/put-queue").await?, &[("name", "jobs"), ("confirm", "yes")]).await?;
    ensure!(!update(&browser, "/queues").await?.text().contains("was created"), "another tab took the result");
    browser.get("/queue?name=jobs").await?.ensure_shows("was created")
}
