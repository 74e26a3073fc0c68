//! Pages offer only buttons that can work, mark those that destroy something, and say where targets lead.

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::browser::{Browser, Page};
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{TestPrincipals, document};
use bascule_tests::wait::{WAIT_TIMEOUT, until};

use super::samples::{self, PAYLOAD, TARGET, arn};

fn actions(page: &Page) -> Vec<String> {
    page.links().filter(|(_, url)| url.starts_with("/do/")).map(|(label, _)| label).collect()
}

async fn showing(browser: &Browser, url: &str, text: &str) -> Outcome<Page> {
    until(text, WAIT_TIMEOUT, async || Ok(Some(browser.get(url).await?).filter(|it| it.text().contains(text)))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn resend_is_offered_only_while_a_copy_is_stored() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    let (browser, url) = (Browser::of(&client).await?, "/target?rule=jobs&target=jobs");
    client.queued("jobs", r#"{"source":["shop"]}"#).await?;
    let id = client.put_one(entry("shop", "Order", "{}")).await?;
    ensure!(showing(&browser, url, &format!("{id} delivered")).await?.link("Resend").is_err(), "it has no copy");

    client.archive("all", "default", "").await?;
    ensure!(actions(&browser.get("/archives").await?).is_empty(), "an empty archive can be replayed");
    let id = client.put_one(entry("shop", "Order", "{}")).await?;
    let page = showing(&browser, url, &format!("{id} delivered")).await?;
    browser.confirm(&browser.click(&page, "Resend").await?, &[]).await?;
    client.drain_at_least("jobs", 3).await?;

    for url in ["/target?rule=jobs&target=missing", "/bus?bus=missing", "/events?bus=missing"] {
        assert_eq!(actions(&browser.get(url).await?), [""; 0], "{url}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn buttons_follow_the_users_policies() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    samples::create(principals.operator()).await?;
    let reads =
        ["bascule:CreateConsoleLink", "events:Describe*", "iam:SimulatePrincipalPolicy"].map(|it| ("Allow", it, "*"));
    let (url, rule) = ("/rule?bus=shop&rule=orders", arn("events", "rule/shop/orders"));
    let all = ["Edit and test", "Disable", "Add a target"];
    for (name, more, expected) in [
        ("viewer", &[][..], &[][..]),
        ("owner", &[("Allow", "events:DisableRule", rule.as_str())], &["Disable"]),
        ("limited", &[("Allow", "*", "*"), ("Deny", "events:PutRule", "*")], &all[1..]),
        ("unknown", &[("Deny", "iam:*", "*")], &all),
    ] {
        let browser = Browser::of(&principals.user(name, &document(&[&reads[..], more].concat())).await?).await?;
        let page = browser.get(url).await?;
        assert_eq!(actions(&page), expected, "{name}");
        if expected.len() < all.len() {
            assert_eq!(actions(&browser.click(&page, "Show them").await?), all, "{name}");
        }
    }
    let tenant = Browser::of(&principals.account("111111111111", "").await?).await?;
    assert_eq!(actions(&tenant.get("/quotas").await?), [""; 0]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_show_previews_addresses_and_danger() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    samples::create(&client).await?;
    client.webhook("hook", r#"{"source":["nothing"]}"#, "https://127.0.0.1:1/orders").await?;
    let browser = Browser::of(&client).await?;
    for url in ["/bus", "/rule?rule=hook", "/target?rule=hook&target=hook"] {
        browser.get(url).await?.ensure_shows("API destination hook POST https://127.0.0.1:1/orders")?;
    }
    for url in ["/events?bus=shop", &format!("/target?{TARGET}")] {
        showing(&browser, url, PAYLOAD).await?;
    }
    let page = browser.get("/destination?name=hook").await?;
    assert_eq!(page.html.matches("button danger").count(), 1);
    for (label, is_destructive) in [("Delete", true), ("Edit", false)] {
        assert_eq!(browser.click(&page, label).await?.html.contains("primary danger"), is_destructive, "{label}");
    }
    Ok(())
}
