//! The overview leads to a pipe in trouble, its page names the cause, and its buttons work.

use anyhow::ensure;
use bascule_api::v1::UpdatePipeRequest;
use bascule_tests::Outcome;
use bascule_tests::browser::Browser;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{TestPrincipals, allow, document};

use super::actions::{Action, try_all};
use super::failures::await_text;
use super::samples::{self, MARKUP, PAYLOAD, arn};

#[tokio::test(flavor = "multi_thread")]
async fn the_overview_names_blocked_retrying_and_unchecked_pipes() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let client = principals.operator();
    let browser = Browser::of(client).await?;
    client.queue("jobs").await?;
    samples::pipe(client, "work", ("jobs", "done"), &allow("*", "*")).await?;
    let overview = await_text(&browser, "/", "The pipe work is blocked").await?;
    ensure!(!overview.html.contains("notice good") && !overview.text().contains("pipes, "), "{}", overview.text());
    let page = browser.click(&overview, "work").await?;
    page.ensure_shows("does not exist")?;
    ensure!(page.text().contains(MARKUP) && !page.html.contains("<img"), "{}", page.text());

    client.queue("done").await?;
    samples::send(client, "jobs", 1).await?;
    await_text(&browser, "/pipe?name=work", "Delivered1").await?.ensure_shows("Healthok")?;
    await_text(&browser, "/", "pipes, ").await?;
    let no_status = document(&[("Allow", "*", "*"), ("Deny", "pipes:DescribePipe", "*")]);
    let limited = Browser::of(&principals.user("limited", &no_status).await?).await?;
    let overview = limited.get("/").await?;
    overview.ensure_shows("1 of the pipes: you lack the right")?;
    ensure!(!overview.html.contains("notice good") && !overview.text().contains("pipes, "), "{}", overview.text());
    limited.get("/pipes").await?.ensure_shows("unknown")?;

    // No record has a time there, so each fails.
    let (target, event_time) = (Some(arn("events", "event-bus/default")), Some("$.body.card".to_owned()));
    let update = UpdatePipeRequest { name: "work".to_owned(), target, event_time, ..Default::default() };
    client.session().pipes().update_pipe(update).await?;
    samples::send(client, "jobs", 1).await?;
    await_text(&browser, "/", "The pipe work is retrying").await?;
    let page = await_text(&browser, "/pipe?name=work", "1 failing record").await?;
    page.ensure_shows("Last error")?;
    page.ensure_shows("Age of the oldest record")?;
    ensure!(!page.html.contains(PAYLOAD), "{}", page.text());
    browser.get("/pipes").await?.ensure_shows("retrying")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pipe_is_stopped_started_and_deleted() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let client = principals.operator();
    for queue in ["jobs", "done"] {
        client.queue(queue).await?;
    }
    samples::pipe(client, "work", ("jobs", "done"), &allow("*", "*")).await?;
    try_all(&daemon, &[("stop-pipe?name=work", &[], "pipes:StopPipe", "Healthstopped")]).await?;
    Browser::of(client).await?.get("/").await?.ensure_shows("1 stopped pipe")?;
    let actions: &[Action<'_>] = &[
        ("start-pipe?name=work", &[], "pipes:StartPipe", "The pipe was started"),
        ("delete-pipe?name=work", &[], "pipes:DeletePipe", "There are no pipes"),
    ];
    try_all(&daemon, actions).await
}
