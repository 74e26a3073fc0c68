//! Each action is refused without its right, makes its change, and shows a CLI command that works.

use std::process::Command;

use anyhow::{Context as _, ensure};
use bascule_api::v1::PutPermissionRequest;
use bascule_tests::binaries::Program;
use bascule_tests::browser::{Browser, Page};
use bascule_tests::client::target;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::principals::{ACCOUNT, TestPrincipals, document};
use bascule_tests::regions::{FROM, Pair, Region, TO};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, audit, command};
use serde_json::json;

use super::samples::{self, MARKUP, SECRET, TARGET};

pub const CONSOLE_ON: &str = "listen.console=127.0.0.1:0";

/// An action's URL below `/do/`, its form, the right that it needs, and a text on the page after it.
pub type Action<'a> = (&'a str, &'a [(&'a str, &'a str)], &'a str, &'a str);

/// Runs the page's command in a shell, as a dry run.
fn ensure_command_works(daemon: &Daemon, page: &Page) -> Outcome {
    // A second command depends on the effect of the first.
    let line = page.command()?.split(" &&\n").next().context("no command")?.to_owned();
    let script = format!("bascule() {{ \"$PROGRAM\" \"$@\" --validate-only; }}; {line}");
    let mut shell = Command::new("sh");
    shell.args(["-c", &script]).env("PROGRAM", Program::Command.find()?).env("BASCULE_CONTEXT", daemon.context_path());
    let output = shell.env("SECRET", SECRET).output()?;
    ensure!(output.status.success(), "{line}\n{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

pub async fn try_all(daemon: &Daemon, actions: &[Action<'_>]) -> Outcome {
    let principals = TestPrincipals::of(daemon).await?;
    let operator = principals.operator();
    // A test may call this several times.
    let name = &"ada".repeat(1 + command::run_json(daemon, &["user", "list"])?.to_string().matches("user/ada").count());
    let browser = Browser::of(&principals.user(name, &document(&[("Allow", "*", "*")])).await?).await?;
    for (action, fields, right, says) in actions {
        let page = browser.submit(&browser.get(&format!("/do/{action}")).await?, fields).await?;
        page.ensure_shows(" will ")?;
        ensure_command_works(daemon, &page)?;

        operator.allow(name, &document(&[("Allow", "*", "*"), ("Deny", right, "*")])).await?;
        let refused = browser.submit(&page, &[fields, &[("confirm", "yes")][..]].concat()).await?;
        ensure!(refused.text().contains("It failed") && refused.text().contains(right), "{action}: {}", refused.text());

        operator.allow(name, &document(&[("Allow", "*", "*")])).await?;
        let done = browser.confirm(&refused, fields).await?;
        done.ensure_shows(says)?;
        ensure!(done.status == 200 && done.command()? == page.command()?, "{action}: {}", done.text());
        ensure!([page, refused, done].iter().all(|it| !it.html.contains(SECRET)), "{action} shows the secret");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_targets_and_events() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let event = samples::create(principals.operator()).await?;
    let on = |action: &str| format!("{action}?{TARGET}");
    let queue = format!("arn:aws:sqs:us-east-1:{ACCOUNT}:lost");
    let new_rule = [("name", "new"), ("pattern", "{\r\n \"source\": [\"a b\"]}"), ("description", MARKUP)];
    let new_target =
        [("id", "more"), ("arn", &queue), ("variables", "a = $.source\r\n"), ("template", r#"{"it's": <a>}"#)];
    let actions: &[Action<'_>] = &[
        ("put-rule?bus=shop", &new_rule, "events:PutRule", "\"source\": [\"a b\"]"),
        ("disable-rule?bus=shop&rule=new", &[], "events:DisableRule", "Statedisabled"),
        ("put-rule?bus=shop&rule=new", &[("description", "changed")], "events:PutRule", "Statedisabled"),
        ("enable-rule?bus=shop&rule=new", &[], "events:EnableRule", "Stateenabled"),
        (&on("create-queue"), &[], "sqs:CreateQueue", "The queue was created"),
        ("put-target?bus=shop&rule=new", &new_target, "events:PutTargets", "Target more"),
        (&on("put-target"), &[], "events:PutTargets", "injected"),
        ("copy-rule?from=shop&rule=new", &[], "events:PutRule", "Target more"),
        (&on("test-target"), &[("type", MARKUP)], "bascule:TestTarget", "accepted the test event"),
        (&on("pause-target"), &[], "bascule:PauseTarget", "\"Paused\": true"),
        (&on("resume-target"), &[], "bascule:ResumeTarget", "The target was resumed"),
        (&format!("{}&event={event}", on("resend-event")), &[], "bascule:ResendEvent", "was sent to lost again"),
        ("grant?bus=shop&rule=orders&target=denied", &[], "iam:PutRolePolicy", "was added to the role"),
        (&format!("put-again?bus=shop&event={event}"), &[], "events:PutEvents", "A copy of the event was put"),
        ("enable-key?key=old", &[], "kms:EnableKey", "enabledlocal"),
    ];
    try_all(&daemon, actions).await?;
    let changes =
        audit::lookup(principals.operator().session(), &[("Username", "ada"), ("EventName", "PauseTarget")]).await?;
    ensure!(
        !changes.is_empty() && changes.iter().all(|it| it["additionalEventData"]["listener"] == "console"),
        "{changes:#?}"
    );

    let browser = Browser::of(principals.operator()).await?;
    for (action, fields, says) in [
        ("put-rule?bus=shop", &[("name", "orders")][..], "already has a rule"),
        ("put-rule?bus=shop&rule=new", &[("pattern", "{\"a\":1}")], "It failed"),
        ("put-target?bus=shop&rule=new", &new_target, "already has a target"),
        (&on("put-target"), &[("variables", "a")], "is not NAME=PATH"),
        ("copy-rule?from=shop&rule=new", &[], "already has a rule"),
        ("start-replay?archive=kept", &[("rate", "fast")], "not a whole number"),
    ] {
        let page = browser.get(&format!("/do/{action}")).await?;
        browser.submit(&page, &[fields, &[("confirm", "yes")]].concat()).await?.ensure_shows(says)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_arn_is_explained_and_redirects_no_other_change() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let client = principals.operator();
    samples::create(client).await?;
    let (browser, queue) = (Browser::of(client).await?, client.queue("other").await?);
    let mut earlier = Vec::new();
    for action in [
        "grant?bus=shop&rule=orders&target=denied",
        &format!("create-queue?{TARGET}"),
        "copy-rule?from=shop&rule=orders",
    ] {
        earlier.push(browser.get(&format!("/do/{action}")).await?);
    }
    for id in ["denied", "lost"] {
        let edit = browser.get(&format!("/do/put-target?bus=shop&rule=orders&target={id}")).await?;
        browser.submit(&edit, &[("arn", &queue)]).await?.ensure_shows("still wait go to the new ARN")?;
        browser.confirm(&edit, &[("arn", &queue)]).await?;
    }
    for page in earlier {
        browser.submit(&page, &[("confirm", "yes")]).await?.ensure_shows("has changed since you saw this page")?;
    }
    let redrive = browser.get("/do/redrive?bus=shop").await?;
    ensure!(redrive.ensure_shows("Fallback target").is_err(), "the dead letter did not follow its target");
    command::run_json(&daemon, &["target", "remove", "--bus", "shop", "--rule", "orders", "--id", "lost"])?;
    client.targets("shop", "orders", vec![target("lost", &queue)]).await?;
    let redrive = browser.get("/do/redrive?bus=shop").await?;
    redrive.ensure_shows("Fallback target")?;
    browser.confirm(&redrive, &[("fallback", "lost")]).await?.ensure_shows("Redrove 1 dead letter.")?;
    client.drain_at_least("other", 1).await?;

    browser.confirm(&browser.get(&format!("/do/pause-target?{TARGET}")).await?, &[]).await?;
    browser.get("/do/copy-rule?from=shop&rule=orders").await?.ensure_shows("a paused target")?;
    let (other, bus) = ("111111111111", format!("arn:aws:events:us-east-1:{ACCOUNT}:event-bus/shop"));
    let stranger = Browser::of(&principals.account(other, "").await?).await?;
    let statement = json!({
        "Sid": "Read", "Effect": "Allow", "Principal": {"AWS": other},
        "Action": ["events:DescribeRule", "events:ListTargetsByRule"], "Resource": "*",
    });
    let policy = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    let permit = PutPermissionRequest { event_bus_name: "shop".to_owned(), policy, ..Default::default() };
    client.session().event_buses().put_permission(permit).await?;
    stranger
        .get(&format!("/do/grant?bus={bus}&rule=orders&target=denied"))
        .await?
        .ensure_shows("is not in your account")
}

#[tokio::test(flavor = "multi_thread")]
async fn redrives_and_replays() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let client = principals.operator();
    samples::create(client).await?;
    samples::put_orders(client, 249).await?;
    let all_failed = async || Ok((client.counts("shop", "orders", "lost").await?.dead_lettered == 250).then_some(()));
    wait::until("all are dead letters", WAIT_TIMEOUT, all_failed).await?;
    client.queue("lost").await?;
    let browser = Browser::of(client).await?;
    let causes = browser.get("/dead-letters?bus=shop").await?;
    causes.ensure_shows("NO_RESOURCE 250 dead letters")?;
    let redrive = browser.click(&causes, "Redrive this cause").await?;
    redrive.ensure_shows("250 dead letters will be sent again")?;
    let replay = [("name", "slow"), ("rule", "orders"), ("rate", "1"), ("from", "2020-01-01T01:00:00+01:00")];
    let actions: &[Action<'_>] = &[
        (redrive.url.trim_start_matches("/do/"), &[], "bascule:RedriveDeadLetters", "Redrove 250 dead letters."),
        ("start-replay?archive=kept", &replay, "events:StartReplay", "slowkept"),
        ("pause-replay?replay=slow", &[], "bascule:PauseReplay", "The replay was paused"),
        ("resume-replay?replay=slow", &[], "bascule:ResumeReplay", "The replay was resumed"),
        ("cancel-replay?replay=slow", &[], "events:CancelReplay", "The replay was cancelled"),
    ];
    try_all(&daemon, actions).await?;
    client.drain_at_least("lost", 250).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes() -> Outcome {
    let mut nodes = Nodes::form(&Plan { ways: Ways::Straight, ..Plan::zones(3).set(CONSOLE_ON) }).await?;
    let actions: &[Action<'_>] = &[
        ("drain-node?node=2", &[], "bascule:DrainNode", "node 2 is drained"),
        ("resume-node?node=2", &[], "bascule:ResumeNode", "The node was resumed"),
    ];
    try_all(nodes.node(1)?, actions).await?;
    let browser = Browser::of(&nodes.client(1).await?).await?;
    nodes.node_mut(3)?.kill9()?;
    let is_shown =
        async || Ok(browser.get("/").await?.text().contains("node 3 in zone zone-3 has not responded").then_some(()));
    wait::until("the overview names the node that is down", WAIT_TIMEOUT, is_shown).await
}

#[tokio::test(flavor = "multi_thread")]
async fn region_links() -> Outcome {
    let [from, to] = [FROM, TO].map(|name| Region::plan(name, 1).set(CONSOLE_ON));
    let regions = Pair::start_with(&from, &to).await?;
    regions.link().await?;
    for (region, other, direction, noun) in
        [(&regions.from, TO, "outgoing", "Link"), (&regions.to, FROM, "incoming", "Acceptance")]
    {
        let query = format!("region={other}&direction={direction}");
        let actions: &[Action<'_>] = &[
            (&format!("pause-link?{query}"), &[], &format!("bascule:PauseRegion{noun}"), &format!("{other}paused")),
            (&format!("resume-link?{query}"), &[], &format!("bascule:ResumeRegion{noun}"), &format!("{other}paired")),
        ];
        try_all(region.daemon()?, actions).await?;
    }
    Ok(())
}
