//! The pages and actions for queues, schedules, destinations, webhook sources, validators and quotas, and the overview.

use anyhow::ensure;
use bascule_tests::browser::Browser;
use bascule_tests::client::entry;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{ACCOUNT, TestPrincipals, allow, trust};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, command};

use super::actions::{Action, try_all};
use super::samples::{self, MARKUP, SECRET, arn};

async fn start() -> Outcome<(Daemon, TestPrincipals)> {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    Ok((daemon, principals))
}

#[tokio::test(flavor = "multi_thread")]
async fn queues_and_test_events() -> Outcome {
    let (daemon, principals) = start().await?;
    let client = principals.operator();
    let (failed, jobs) = (client.queue("failed").await?, arn("sqs", "jobs"));
    client.queued("inbox", r#"{"source":["console.test"]}"#).await?;
    let new = [("name", "jobs"), ("redrive-arn-picked", &failed), ("max-receive-count", "2")];
    let actions: &[Action<'_>] = &[
        ("put-queue", &new, "sqs:CreateQueue", "failed, after 2 receives"),
        ("send-message?name=failed", &[("body", "@not-a-file")], "sqs:SendMessage", "Visible1"),
        ("send-message?name=failed", &[("body", MARKUP)], "sqs:SendMessage", "Visible2"),
        ("send-message?name=failed", &[("body", "3")], "sqs:SendMessage", "Visible3"),
        ("purge-queue?name=failed", &[], "sqs:PurgeQueue", "Deleted 3 messages"),
        ("put-event", &[("detail-type", MARKUP)], "events:PutEvents", "The event was put on default"),
    ];
    try_all(&daemon, actions).await?;
    client.drain_at_least("inbox", 1).await?;
    samples::send(client, "failed", 100).await?;
    let none = [("redrive-arn-picked", ""), ("max-receive-count", ""), ("visibility-timeout", "7")];
    let actions: &[Action<'_>] = &[
        ("move-messages?name=failed", &[("to-picked", &jobs), ("rate", "1")], "sqs:StartMessageMoveTask", "of 100"),
        ("cancel-move?name=failed", &[], "sqs:CancelMessageMoveTask", "The move was cancelled"),
        ("put-queue?name=jobs", &none, "sqs:SetQueueAttributes", "Hidden when received7 s"),
    ];
    try_all(&daemon, actions).await?;
    ensure!(
        !Browser::of(client).await?.get("/queue?name=jobs").await?.text().contains("after 2 receives"),
        "it has a policy"
    );
    try_all(&daemon, &[("delete-queue?name=jobs", &[], "sqs:DeleteQueue", "The queue jobs was deleted")]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn schedules_destinations_and_quotas() -> Outcome {
    let (daemon, principals) = start().await?;
    let client = principals.operator();
    let queue = client.queue("reports").await?;
    let role = client.role("runs", &trust(r#"{"Service":"scheduler.amazonaws.com"}"#), &allow("sqs:*", "*")).await?;
    let schedule = [
        ("name", "daily"),
        ("expression", "cron(0 8 * * ? *)"),
        ("time-zone", "Europe/Berlin"),
        ("target-arn-picked", &queue),
        ("role-arn", &role),
        ("input", MARKUP),
    ];
    try_all(&daemon, &[("put-schedule", &schedule, "scheduler:CreateSchedule", "It is next due at")]).await?;
    command::run_json(&daemon, &["schedule", "update", "daily", "--window-minutes", "5", "--max-retry-attempts", "3"])?;
    let connection = arn("events", "connection/open");
    let destination = [("name", "hook"), ("endpoint", "https://127.0.0.1:1/a"), ("connection-arn", &connection)];
    let (token, quotas) = ([("name", "login"), ("secret", SECRET)], format!("set-quotas?account={ACCOUNT}"));
    let actions: &[Action<'_>] = &[
        ("disable-schedule?name=daily", &[], "scheduler:UpdateSchedule", "None, because it is disabled"),
        (
            "put-schedule?name=daily",
            &[("input", ""), ("description", MARKUP)],
            "scheduler:UpdateSchedule",
            "Statedisabled",
        ),
        ("enable-schedule?name=daily", &[], "scheduler:UpdateSchedule", "May start late5 minutes"),
        ("create-connection", &[("name", "open"), ("login", "none")], "events:CreateConnection", "openauthorizednone"),
        ("create-connection", &token, "events:CreateConnection", "loginauthorizedtoken"),
        ("put-destination", &destination, "events:CreateApiDestination", "POST https://127.0.0.1:1/a"),
        ("put-destination?name=hook", &[("method", "PUT")], "events:UpdateApiDestination", "PUT https://127.0.0.1:1/a"),
        (&quotas, &[("stored-bytes", "2GiB")], "bascule:UpdateAccountQuotas", "2.0 GiB"),
        ("update-quotas", &[("queues-per-account", "4")], "bascule:UpdateQuotas", "Queues1425 %"),
    ];
    try_all(&daemon, actions).await?;
    let stored = command::run_json(&daemon, &["schedule", "describe", "daily"])?;
    ensure!(stored["Target"]["RetryPolicy"]["MaximumRetryAttempts"] == 3, "an edit lost a setting: {stored}");

    client.rule("", "orders", r#"{"source":["a"]}"#).await?;
    let (browser, hook) = (Browser::of(client).await?, arn("events", "api-destination/hook"));
    let without_token = [("name", "forgotten"), ("confirm", "yes")];
    browser
        .submit(&browser.get("/do/create-connection").await?, &without_token)
        .await?
        .ensure_shows("Enter a token")?;
    let form = browser.get("/do/put-target?rule=orders").await?;
    for offered in [&queue, &hook, &role, &arn("events", "event-bus/default")] {
        ensure!(form.html.contains(&format!("<option value=\"{offered}\"")), "{offered} is not offered");
    }
    browser.confirm(&form, &[("id", "picked"), ("arn-picked", &queue)]).await?.ensure_shows(&queue)?;
    let actions: &[Action<'_>] = &[
        ("delete-schedule?name=daily", &[], "scheduler:DeleteSchedule", "There are no schedules"),
        ("delete-destination?name=hook", &[], "events:DeleteApiDestination", "There are no API destinations"),
    ];
    try_all(&daemon, actions).await
}

#[tokio::test(flavor = "multi_thread")]
async fn webhook_sources_validators_and_held_events() -> Outcome {
    let (daemon, principals) = start().await?;
    let client = principals.operator();
    samples::create(client).await?;
    let released = samples::create_managed(client).await?;
    samples::put_invalid(client, 2).await?;
    let (bus, schema) = (arn("events", "event-bus/shop"), arn("schemas", "schema/shop/order"));
    let source =
        [("name", "code"), ("bus-picked", &bus), ("source", "github"), ("preset", "github"), ("secret", SECRET)];
    let validator = [("name", "orders"), ("bus-picked", &bus), ("schema-arn-picked", &schema)];
    let (quarantine, runs) = ("bus=strict&reason=QUARANTINED", "bus=schedule-group/default");
    let actions: &[Action<'_>] = &[
        ("put-webhook", &source, "bascule:CreateWebhookSource", "/code on the HTTPS listener"),
        ("put-webhook?name=code", &[("source", "git")], "bascule:UpdateWebhookSource", "SenderGitHub"),
        ("pause-webhook?name=code", &[], "bascule:UpdateWebhookSource", "Statepaused"),
        ("resume-webhook?name=code", &[], "bascule:UpdateWebhookSource", "Stateactive"),
        (
            "rotate-webhook?name=code",
            &[("secret", &SECRET.repeat(2))],
            "bascule:UpdateWebhookSource",
            "Old secret works",
        ),
        ("delete-webhook?name=code", &[], "bascule:DeleteWebhookSource", "code was deleted"),
        ("put-validator", &validator, "bascule:CreateValidator", "shop/order, version 1"),
        ("put-validator?name=orders", &[("mode", "reject")], "bascule:UpdateValidator", "Modereject"),
        ("delete-validator?name=orders", &[], "bascule:DeleteValidator", "orders was deleted"),
        (
            &format!("release?{quarantine}&event={released}"),
            &[],
            "bascule:UpdateValidator",
            "Released 1 quarantined event.",
        ),
        (&format!("discard?{quarantine}"), &[], "bascule:PurgeDeadLetters", "Deleted 2 quarantined events."),
    ];
    try_all(&daemon, actions).await?;
    client.queue("missing").await?;
    try_all(&daemon, &[(&format!("redrive?{runs}"), &[], "bascule:RedriveDeadLetters", "No failed run is kept")])
        .await?;
    client.drain_at_least("missing", 1).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_overview_is_green_only_if_it_checked_all_and_found_nothing() -> Outcome {
    let (_daemon, principals) = start().await?;
    let client = principals.operator();
    let (browser, few) =
        (Browser::of(client).await?, principals.user("ada", &allow("bascule:CreateConsoleLink", "*")).await?);
    let is_green = async || Ok(browser.get("/").await?.html.contains("notice good").then_some(()));
    wait::until("the overview is green", WAIT_TIMEOUT, is_green).await?;
    let few = Browser::of(&few).await?;
    let page = few.get("/").await?;
    page.ensure_shows("alarms: you lack the right")?;
    ensure!(!page.text().contains("No problem"), "{}", page.text());
    for list in ["queues", "schedules", "pipes", "destinations", "webhooks", "validators", "quarantine", "quotas"] {
        few.get(&format!("/{list}")).await?.ensure_shows("Not allowed")?;
    }

    samples::create(client).await?;
    samples::create_managed(client).await?;
    let page = samples::await_trouble(&browser).await?;
    let text = page.text();
    ensure!(!page.html.contains("notice good") && text.find("is firing") < text.find("Traffic"), "{text}");
    browser.click(&page, "1 quarantined event").await?.link("Release")?;
    browser.click(&page, "1 failed run").await?.link("Redrive").map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_leads_to_its_runs_and_a_field_to_its_event() -> Outcome {
    let (_daemon, principals) = start().await?;
    let client = principals.operator();
    client.role("runs", &trust(r#"{"Service":"scheduler.amazonaws.com"}"#), &allow("sqs:*", "*")).await?;
    samples::schedule(client, "failed", 2020, ("missing", "runs")).await?;
    let browser = Browser::of(client).await?;
    let run = wait::until("the run has failed", WAIT_TIMEOUT, async || {
        let page = browser.get("/schedule?name=failed").await?;
        let Some((_, url)) = page.links().find(|it| it.1.starts_with("/event?")) else { return Ok(None) };
        Ok(Some(browser.get(&url).await?).filter(|run| run.text().contains("The dead letter went")))
    });
    let run = run.await?;
    browser.click(&run, "failed").await?.ensure_shows("Last runs")?;
    browser.click(&run, "Failed runs of its group").await?.ensure_shows("NO_RESOURCE")?;
    client.queue("missing").await?;
    browser.confirm(&browser.click(&run, "Redrive this run").await?, &[]).await?;
    client.drain_at_least("missing", 1).await?;

    let mut ids = Vec::new();
    for detail in [r#"{"order":1}"#, r#"{"order":2}"#] {
        ids.push(client.put_one(entry("shop", "Order", detail)).await?);
    }
    let found = browser.get("/events?field=detail.order%3D2").await?.text();
    ensure!(!found.contains(&ids[0]) && found.contains(&ids[1]), "{found}");
    browser.get("/events?field=order").await?.ensure_shows("expected a path and a value")
}
