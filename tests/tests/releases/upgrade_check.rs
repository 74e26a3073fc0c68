//! Tests that `cluster upgrade check` lists what release 0.3.0 stored and the next level treats differently.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::ListUpgradeChangesRequest;
use bascule_tests::Outcome;
use bascule_tests::binaries::Program;
use bascule_tests::client::{Client, signing, target};
use bascule_tests::daemon::Daemon;
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::principals::{ACCOUNT, TestPrincipals, allow, document, trust};
use bascule_tests::released::{Release, ReleasedBinaries};
use serde_json::{Value, json};

use crate::operator::shell::{contains, sh};

const SHOP: &str = r#"{"source":["shop"]}"#;

fn all_except(action: &str) -> String {
    document(&[("Allow", "*", "*"), ("Deny", action, "*")])
}

/// Stores one example of each kind of change, beside one that does not change.
async fn store_examples(daemon: &Daemon) -> Outcome {
    let principals = TestPrincipals::of(daemon).await?;
    let client = principals.operator();
    let deny = |action: &str| json!({"Statement": [{"Sid": "no", "Effect": "Deny", "Principal": "*", "Action": action, "Resource": "*"}]});
    let gone = format!("arn:aws:iam::{ACCOUNT}:user/gone");
    let trust = json!({"Statement": {"Effect": "Allow", "Principal": {"AWS": gone}, "Action": "sts:AssumeRole"}});
    let github = "--source shop --preset github --secret-file secret";
    for line in [
        "echo 01234567890123456789 >secret && bascule bus create pay".to_owned(),
        format!("bascule webhook create stopped --bus pay {github}"),
        format!("bascule webhook create unchanged --bus default {github}"),
        format!("echo '{}' | bascule bus policy put pay --document -", deny("events:PutEvents")),
        "bascule bus create logged --log-level info".to_owned(),
        format!("bascule log-policy create streams --policy '{}'", deny("logs:CreateLogStream")),
        format!("echo '{trust}' | bascule role create trusting --trust -"),
    ] {
        sh(daemon, &line, 0)?;
    }
    let hook = client.destination("login", "https://127.0.0.1:1/", signing()).await?;
    client.queued("unchanged", SHOP).await?;
    client.rule("default", "stopped", SHOP).await?;
    client.targets("default", "stopped", vec![target("t", &hook)]).await?;
    sh(daemon, &format!("bascule connection update login --policy '{}'", deny("bascule:UseConnection")), 0)?;
    principals.user("unchanged", &allow("events:PutEvents", "*")).await?;
    principals.user("enabler", &all_except("sqs:SendMessage")).await?;
    let member = principals.account("444455556666", "").await?;
    principals.user_by(&member, "reader", &all_except("iam:GetUserPolicy")).await.map(drop)
}

/// Stores users that may make only one call, which a `Deny` of another action begins to refuse.
async fn store_callers(daemon: &Daemon) -> Outcome {
    let principals = TestPrincipals::of(daemon).await?;
    let services = trust(r#"{"Service":["events.amazonaws.com","scheduler.amazonaws.com"]}"#);
    let role = Client::operator(daemon).await?.role("sending", &services, &allow("sqs:SendMessage", "*")).await?;
    let [jobs, other] = ["jobs", "unchanged"].map(|name| format!("arn:aws:sqs:us-east-1:{ACCOUNT}:{name}"));
    sh(daemon, "bascule encryption-key create k && bascule queue create jobs --kms-key-identifier k", 0)?;
    sh(daemon, "bascule log-group create keyed --kms-key-identifier k", 0)?;
    let when = "--expression 'at(2100-01-01T00:00:00)'";
    sh(daemon, &format!("bascule schedule create s --target-arn {jobs} --role-arn {role} {when}"), 0)?;
    let mut second = target("b", &jobs);
    second.role_arn = role;
    principals.operator().rule("default", "two", SHOP).await?;
    principals.operator().targets("default", "two", vec![target("a", &other), second]).await?;
    for (name, allowed, denied, on) in [
        ("scheduler", "scheduler:CreateSchedule", "sqs:SendMessage", jobs.as_str()),
        ("unchanged-scheduler", "scheduler:CreateSchedule", "sqs:SendMessage", other.as_str()),
        ("putter", "events:PutTargets", "sqs:SendMessage", jobs.as_str()),
        ("writer", "logs:PutLogEvents", "kms:GenerateDataKey", "*"),
        ("sender", "sqs:SendMessage", "kms:GenerateDataKey", "*"),
    ] {
        let policy = document(&[("Allow", allowed, "*"), ("Allow", "iam:PassRole", "*"), ("Deny", denied, on)]);
        principals.user(name, &policy).await?;
    }
    Ok(())
}

/// Lists the changes one per page, and returns the last part of each ARN.
async fn listed(client: &Client) -> Outcome<BTreeSet<String>> {
    let (mut request, mut all) = (ListUpgradeChangesRequest { page_size: 1, ..Default::default() }, BTreeSet::new());
    loop {
        let page = client.session().cluster().list_upgrade_changes(request.clone()).await?.into_inner();
        all.extend(page.changes.iter().filter_map(|it| Some(it.arn.rsplit_once(':')?.1.to_owned())));
        if page.next_page_token.is_empty() {
            return Ok(all);
        }
        request.page_token = page.next_page_token;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_are_listed_before_they_take_effect() -> Outcome {
    let Some(released) = ReleasedBinaries::of(Release::V0_3, "changes_are_listed_before_they_take_effect")? else {
        return Ok(());
    };
    let mut nodes = Nodes::first(&Plan { binary: Some(released.basculed), ways: Ways::Straight, ..Plan::zones(1) })?;
    store_examples(nodes.node(1)?).await?;
    store_callers(nodes.node(1)?).await?;
    nodes.node_mut(1)?.run_program(&Program::Daemon.find()?);
    nodes.node_mut(1)?.restart()?;
    let daemon = nodes.node(1)?;
    let principals = TestPrincipals::of(daemon).await?;
    let router = principals.user("router", &all_except("bascule:TailEvents")).await?;
    let only = json!({"Statement": [
        {"Effect": "Allow", "Action": "events:PutTargets", "Resource": "*"},
        {"Sid": "AllowList", "Effect": "Deny", "NotAction": ["events:*", "sqs:*", "iam:PassRole"], "Resource": "*"},
    ]});
    principals.user("limited", &only.to_string()).await?;

    let found = listed(principals.operator()).await?;
    for name in
        ["webhook-source/stopped", "rule/stopped", "role/trusting", "user/reader", "user/enabler", "user/router"]
    {
        ensure!(found.contains(name), "{name}: {found:?}");
    }
    ensure!(["user/scheduler", "user/putter", "user/sender"].iter().all(|it| found.contains(*it)), "{found:?}");
    ensure!(found.contains("event-bus/logged"), "{found:?}");
    ensure!(found.iter().all(|name| !name.contains("unchanged")), "{found:?}");
    ensure!(found.contains("user/writer"), "{found:?}");
    let table = sh(daemon, "bascule cluster upgrade check -o table", 1)?;
    contains(&table, "to do:")?;
    contains(&table, "denied by statement `AllowList`")?;
    router.queued("before", SHOP).await?;

    sh(daemon, "bascule cluster upgrade finish", 0)?;
    contains(&format!("{:?}", router.queued("after", SHOP).await), "bascule:TailEvents")?;
    contains(&sh(daemon, "bascule cluster upgrade check -o table", 0)?, "no change")
}

/// Returns the last part of the ARN and the text of each change of behavior.
fn notes(daemon: &Daemon) -> Outcome<Vec<String>> {
    // Notes alone must not fail a script that was written for an earlier release.
    let output: Value = serde_json::from_str(&sh(daemon, "bascule cluster upgrade check -o json", 0)?)?;
    let notes = output["BehaviorChanges"].as_array().with_context(|| output.to_string())?;
    let line = |it: &Value| Some(format!("{} {}", it["Arn"].as_str()?.rsplit_once(':')?.1, it["Change"].as_str()?));
    notes.iter().map(|it| line(it).with_context(|| it.to_string())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_of_behavior_are_named_only_for_what_they_touch() -> Outcome {
    let name = "changes_of_behavior_are_named_only_for_what_they_touch";
    let Some(released) = ReleasedBinaries::of(Release::V0_3, name)? else { return Ok(()) };
    let mut nodes = Nodes::first(&Plan { binary: Some(released.basculed), ways: Ways::Straight, ..Plan::zones(1) })?;
    nodes.node_mut(1)?.run_program(&Program::Daemon.find()?);
    nodes.node_mut(1)?.restart()?;
    let daemon = nodes.node(1)?;
    let has = |notes: &[String], arn: &str, text: &str| notes.iter().any(|it| it.starts_with(arn) && it.contains(text));
    let unused = notes(daemon)?;
    for (arn, text) in [("cluster/", "request id"), ("cluster/", "ordering key"), ("event-bus/default", "compressed")] {
        ensure!(has(&unused, arn, text), "{arn}, {text}: {unused:?}");
    }
    for text in ["dead letters", "Targets get", "share of the disk", "leader", "levels 1 and 2"] {
        ensure!(!has(&unused, "", text), "{text}: {unused:?}");
    }

    let principals = TestPrincipals::of(daemon).await?;
    principals.account("444455556666", "").await?;
    principals.operator().queued("orders", SHOP).await?;
    let source = "--bus default --source shop --secret-file secret";
    for line in [
        "echo 01234567890123456789 >secret && bascule bus create without-rules".to_owned(),
        format!("bascule webhook create optional-id --signature-header x-signature --id-from '$.id' {source}"),
        format!("bascule webhook create unsigned-id --preset github {source}"),
        format!("bascule webhook create unchanged --preset stripe {source}"),
    ] {
        sh(daemon, &line, 0)?;
    }
    let used = notes(daemon)?;
    for (arn, text) in [
        ("event-bus/without-rules", "compressed"),
        ("webhook-source/optional-id", "two events"),
        ("webhook-source/unsigned-id", "two events"),
        ("cluster/", "dead letters"),
        ("cluster/", "Targets get"),
        ("cluster/", "share of the disk"),
    ] {
        ensure!(has(&used, arn, text), "{arn}, {text}: {used:?}");
    }
    ensure!(used.iter().all(|it| !it.contains("/unchanged")), "{used:?}");
    contains(&sh(daemon, "bascule cluster upgrade check -o table", 0)?, "note:")?;

    let (mut request, mut paged) = (ListUpgradeChangesRequest { page_size: 2, ..Default::default() }, 0);
    loop {
        let page = principals.operator().session().cluster().list_upgrade_changes(request.clone()).await?.into_inner();
        ensure!(page.behavior_changes.len() <= 2, "{page:?}");
        paged += page.behavior_changes.len();
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            break;
        }
    }
    ensure!(paged == used.len(), "{paged} of {used:?}");

    sh(daemon, "bascule cluster upgrade finish", 0)?;
    assert_eq!(notes(daemon)?, [""; 0]);
    Ok(())
}
