//! The overview leads to a queue in trouble, and the pages of the queue and of its event name the cause and the step.

use anyhow::{Context as _, ensure};
use bascule_api::v1::{FailMessageRequest, Target};
use bascule_tests::browser::{Browser, Page};
use bascule_tests::client::{Client, dead_letters_to, entry, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{TestPrincipals, allow, document};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, command};

use super::failures::await_text;
use super::samples::{self, MARKUP, PAYLOAD, arn};

const MOVE: &str = "Move messages";
const REDRIVE: &str = "Redrive dead letters";

/// Creates the rule and the queue `jobs`, whose dead-letter queue is `failed`. Returns the id of an event for them.
pub async fn put_job(daemon: &Daemon, client: &Client) -> Outcome<String> {
    let failed = client.queue("failed").await?;
    command::run_json(daemon, &["queue", "create", "jobs", "--redrive-arn", &failed, "--max-receive-count", "5"])?;
    client.rule("", "jobs", r#"{"source":["shop"]}"#).await?;
    let index = client.targets("", "jobs", vec![target("jobs", &arn("sqs", "jobs"))]).await?;
    client.put_after(index, entry("shop", "Order", &samples::order().detail)).await
}

/// Receives a message of `jobs`, and reports that it failed. It can be received again at once, unless it is given up.
pub async fn fail(worker: &Client, error: &str, give_up: bool) -> Outcome {
    let receive = async || Ok(worker.receive("jobs", None).await?.pop());
    let request = FailMessageRequest {
        queue_name: "jobs".to_owned(),
        receipt_handle: wait::until("a message", WAIT_TIMEOUT, receive).await?.receipt_handle,
        error: error.to_owned(),
        retry_delay_seconds: (!give_up).then_some(0),
        give_up,
        ..Default::default()
    };
    worker.session().queues().fail_message(request).await?;
    Ok(())
}

fn ways_back(page: &Page) -> [bool; 2] {
    [MOVE, REDRIVE].map(|label| page.link(label).is_ok())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_job_is_found_explained_and_moved_back() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let client = principals.operator();
    let (browser, worker) = (Browser::of(client).await?, principals.user("worker", &allow("*", "*")).await?);
    let event = format!("/event?bus=default&event={}", put_job(&daemon, client).await?);

    fail(&worker, MARKUP, false).await?;
    let overview = await_text(&browser, "/", "Queue jobs: handler failing").await?;
    let page = browser.click(&overview, "jobs").await?;
    let text = page.text();
    ensure!(text.find(MARKUP).context("no error")? < text.find("Oldest message").context("no tiles")?, "{text}");
    ensure!(text.contains("User worker") && !page.html.contains("<img") && ways_back(&page) == [false; 2], "{text}");
    browser.get("/queues").await?.ensure_shows("1 activeworker")?;
    let retrying = await_text(&browser, &event, "Retry at").await?;
    ensure!(retrying.link("Show the queue")? == "/queue?name=jobs" && !retrying.html.contains("<img"));

    fail(&worker, "no such customer", true).await?;
    let overview = await_text(&browser, "/", "Queue failed: dead letters").await?;
    ensure!(!overview.html.contains("notice good"), "{}", overview.text());
    browser.get("/queue?name=jobs").await?.ensure_shows("Its dead-letter queue failed has 1 message")?;
    let page = browser.click(&overview, "failed").await?;
    page.ensure_shows("no such customer")?;
    ensure!(ways_back(&page) == [true, false] && page.link("jobs")? == "/queue?name=jobs", "{}", page.text());

    let dead = await_text(&browser, &page.link("Show the event")?, "Dead lettered to the queue failed").await?;
    for says in ["In the queue jobs, 2 receives", "user/worker", MARKUP, "no such customer"] {
        dead.ensure_shows(says)?;
    }
    ensure!(dead.links().all(|(_, url)| !url.starts_with("/do/redrive")), "{}", dead.text());
    browser.confirm(&browser.click(&dead, "Move its messages back").await?, &[]).await?;
    worker.drain_at_least("jobs", 1).await?;
    await_text(&browser, &event, "Deleted").await?.ensure_shows("Moved to the queue jobs")?;
    let emptied = await_text(&browser, "/queue?name=failed", "Visible0").await?;
    ensure!(ways_back(&emptied) == [false; 2] && emptied.link("Purge").is_err(), "{}", emptied.text());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undelivered_event_can_be_redriven_but_not_moved() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    let dead_letter_config = dead_letters_to(&client.queue("undelivered").await?);
    client.rule("", "orders", r#"{"source":["shop"]}"#).await?;
    let lost = Target { dead_letter_config, ..target("lost", &arn("sqs", "lost")) };
    client.put_after(client.targets("", "orders", vec![lost]).await?, entry("shop", "Order", "{}")).await?;
    let browser = Browser::of(&client).await?;
    let page = await_text(&browser, "/queue?name=undelivered", "NO_RESOURCE").await?;
    ensure!(ways_back(&page) == [false, true] && page.link("orders")?.starts_with("/rule?"), "{}", page.text());
    client.queue("lost").await?;
    browser.confirm(&browser.click(&page, REDRIVE).await?, &[]).await?;
    client.drain_at_least("lost", 1).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_need_their_right_and_no_update_reads_them() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let (client, url) = (principals.operator(), "/queue?name=jobs");
    client.queue("jobs").await?;
    samples::send(client, "jobs", 1).await?;
    let browser = Browser::of(&principals.user("ada", &allow("*", "*")).await?).await?;
    let page = browser.get(url).await?;
    ensure!(page.html.contains(PAYLOAD) && !page.html.contains("<img"), "{}", page.text());
    let update = browser.send(url, None, &[("bascule-update", "1")]).await?;
    ensure!(update.text().contains("Visible1") && !update.html.contains(PAYLOAD), "{}", update.text());

    let deny = async |right| client.allow("ada", &document(&[("Allow", "*", "*"), ("Deny", right, "*")])).await;
    deny("sqs:ReceiveMessage").await?;
    let page = browser.get(url).await?;
    ensure!(page.text().contains("sqs:ReceiveMessage") && !page.html.contains(PAYLOAD), "{}", page.text());

    deny("bascule:DescribeQueueStatus").await?;
    for (url, says) in [("/", "1 of the queues"), ("/queues", "not checked"), (url, "was not checked")] {
        let page = browser.get(url).await?;
        page.ensure_shows(says)?;
        let looks_fine = ["notice good", "badge good", "queues and their consumers"].map(|it| page.html.contains(it));
        ensure!(looks_fine == [false; 3], "{}", page.text());
    }
    let counts: Vec<_> = client.receive("jobs", None).await?.iter().map(|it| it.receive_count).collect();
    assert_eq!(counts, [1]);
    Ok(())
}
