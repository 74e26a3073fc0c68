//! What all pages have in common: users' text stays text, payloads need their right, and bad queries get an answer.

use std::collections::{BTreeSet, VecDeque};

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::browser::{Browser, Page};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{TestPrincipals, document};
use bascule_tests::wait::{WAIT_TIMEOUT, until};

use super::samples::{self, MARKUP, PAYLOAD, SECRET, TARGET};

/// Loads one page of each kind that links lead to: pages are of one kind if their queries have the same fields.
async fn crawl(browser: &Browser, starts: &[&str]) -> Outcome<Vec<Page>> {
    let mut waiting: VecDeque<String> = starts.iter().map(|url| (*url).to_owned()).collect();
    let (mut seen, mut pages) = (BTreeSet::new(), Vec::new());
    while let Some(url) = waiting.pop_front() {
        let names = url
            .split(['?', '&'])
            .map(|it| if it.starts_with("show=") { it } else { it.split('=').next().unwrap_or(it) });
        let kind: String = names.filter(|name| *name != "range" && *name != "page").collect();
        if url.starts_with('/') && seen.insert(kind) {
            let page = browser.get(&url).await?;
            waiting.extend(page.links().map(|(_, url)| url));
            pages.push(page);
        }
    }
    Ok(pages)
}

#[tokio::test(flavor = "multi_thread")]
async fn markup_stays_text_and_payloads_need_their_right() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let event = format!("/event?bus=shop&event={}", samples::create(principals.operator()).await?);
    samples::create_managed(principals.operator()).await?;
    let again = event.replace("/event", "/do/put-again");
    let starts = [
        "/bus?bus=shop",
        "/dead-letters?bus=shop",
        &format!("/target?{TARGET}"),
        &event,
        &again,
        "/schedule?name=later",
    ];

    let pages = crawl(&Browser::of(principals.operator()).await?, &starts).await?;
    for page in &pages {
        let policy = page.headers["content-security-policy"].to_str()?;
        ensure!(page.status == 200 && policy.starts_with("default-src 'none';"), "{}: {}", page.url, page.text());
        let is_whole = page.url.starts_with("/do/") || !page.html.contains("notice refusal");
        ensure!(
            is_whole && !page.html.contains("<img") && !page.html.contains(SECRET),
            "{}: {}",
            page.url,
            page.text()
        );
    }
    let showing = |text: &str| pages.iter().filter(|page| page.text().contains(text)).count();
    ensure!(pages.len() > 70 && showing(MARKUP) > 8 && showing(PAYLOAD) > 1, "{} {}", pages.len(), showing(MARKUP));

    let no_payloads =
        document(&[("Allow", "*", "*"), ("Deny", "bascule:GetEvent", "*"), ("Deny", "sqs:ReceiveMessage", "*")]);
    for page in crawl(&Browser::of(&principals.user("ada", &no_payloads).await?).await?, &starts).await? {
        ensure!(!page.html.contains(PAYLOAD), "{} shows the payload", page.url);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_count_of_failed_deliveries_leads_to_their_events() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let id = samples::create(principals.operator()).await?;
    let browser = Browser::of(principals.operator()).await?;
    let is_listed = async || {
        let Ok(link) = browser.get("/buses").await?.link("1 failed") else { return Ok(None) };
        Ok(browser.get(&link).await?.link(&id).ok())
    };
    until("the failed event is listed", WAIT_TIMEOUT, is_listed).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_query_gets_a_page_that_names_the_cause() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let browser = Browser::of(TestPrincipals::of(&daemon).await?.operator()).await?;
    for (url, says) in [
        ("/nothing", "no such page"),
        ("/do/nothing", "no such page"),
        ("/rule?rule=missing", "missing"),
        ("/events?to=yesterday", "Before: yesterday is not an RFC 3339 time"),
        ("/events?page=x", "token"),
        ("/event?event=%3Cimg%3E", "EventId"),
        ("/schema?version=x", "not a number"),
        ("/do/drain-node?node=-1", "not a number"),
        ("/queue?name=missing", "missing"),
        ("/queues?page=x", "token"),
        ("/pipe?name=missing", "missing"),
        ("/pipes?page=x", "token"),
        ("/schedule?name=missing", "missing"),
        ("/failed-runs?group=%3Cimg%3E", "img"),
        ("/do/delete-bus?name=default", "no such page"),
        ("/buses?prefix=%ff", "not UTF-8"),
    ] {
        let page = browser.get(url).await?;
        page.ensure_shows(says)?;
        ensure!(page.status < 500 && !page.html.contains("<img"), "{url}: {}", page.status);
    }
    Ok(())
}
