//! The ten staged failures: links alone lead from the overview to each cause, and the buttons there mend it.

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use bascule_tests::browser::{Browser, Page};
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::failures::{self, Failure, Staged};
use bascule_tests::wait::{self, LONG_PAUSE, WAIT_TIMEOUT};

const AGAIN: &str = "Put the event again";
const REDRIVE: &str = "Redrive this event";
const FORM: [(&str, &str); 2] =
    [("pattern", r#"{"detail-type":["OrderPlaced"]}"#), ("template", r#"{"sold": <item>}"#)];

/// What the event's page says, and the buttons to press.
const fn expected(failure: Failure) -> (&'static str, &'static [&'static str]) {
    match failure {
        Failure::Typo => ("OrderPlacd", &["Edit the pattern", AGAIN]),
        Failure::RuleDisabled => ("disabled", &["Enable the rule", AGAIN]),
        Failure::WrongBus => ("shop-2-new", &["Copy the rule to this bus", AGAIN]),
        Failure::NoPermission => ("may not sqs:SendMessage", &["Grant the permission"]),
        Failure::TargetFails => ("answered 503", &[]),
        Failure::TargetRefuses => ("answered 400", &[REDRIVE]),
        Failure::Paused => ("paused", &["Resume the target"]),
        Failure::MissingQueue => ("NO_RESOURCE", &["Create the queue", REDRIVE]),
        Failure::KeyDisabled => ("key", &["Show the key", "Enable"]),
        Failure::BadTransformer => ("INVALID_JSON", &["Edit the target", REDRIVE]),
    }
}

pub async fn await_text(browser: &Browser, url: &str, text: &str) -> Outcome<Page> {
    let probe = async || Ok(Some(browser.get(url).await?).filter(|page| page.text().contains(text)));
    match wait::until_every(LONG_PAUSE, text, WAIT_TIMEOUT, probe).await {
        Ok(page) => Ok(page),
        Err(error) => Err(error.context(browser.get(url).await?.text())),
    }
}

async fn find_and_mend(browser: &Browser, failure: Failure, staged: &Staged) -> Outcome {
    let prefix = format!("/events?bus={}&", staged.bus);
    let event = wait::until_every(LONG_PAUSE, "the overview leads to the event", WAIT_TIMEOUT, async || {
        let overview = browser.get("/").await?;
        for (_, url) in overview.links().filter(|(_, url)| url.starts_with(&prefix)) {
            if let Ok(event) = browser.get(&url).await?.link(&staged.event_id) {
                return Ok(Some(event));
            }
        }
        Ok(None)
    });
    let ((says, buttons), mut event) = (expected(failure), event.await?);
    let mut page = await_text(browser, &event, says).await?;
    if let Some(receiver) = &staged.receiver {
        // This stands for new code in the receiver.
        receiver.behave(if failure == Failure::TargetFails { "/status/503" } else { "/status/400" }, "/ok")?;
    }
    for button in buttons {
        if page.link(button).is_err() {
            page = await_text(browser, &event, button).await?;
        }
        page = browser.click(&page, button).await?;
        if page.url == "/keys" {
            page.ensure_shows(&format!(":{}", staged.rule))?;
        }
        if page.url.starts_with("/do/") {
            page = browser.confirm(&page, &FORM).await?;
        }
        if *button == AGAIN {
            event.clone_from(&page.url);
        }
    }
    let delivered = await_text(browser, &event, "Outcomedelivered").await?;
    ensure!(delivered.links().all(|(_, url)| !url.starts_with("/do/")), "it still offers a step: {}", delivered.text());
    browser.get(&format!("/event?event={}", staged.event_id)).await?.ensure_shows(&format!("Bus{}", staged.bus))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_explains_and_mends_each_failure() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    let browser = Browser::of(&client).await?;
    for failure in failures::ALL {
        let staged = failures::stage(&client, &daemon, failure).await?;
        find_and_mend(&browser, failure, &staged).await.with_context(|| format!("{failure:?}"))?;
    }
    Ok(())
}
