//! Tests that only the operator can cause events in plain text, and the log groups that are created instead.

use std::fs;

use anyhow::ensure;
use bascule_api::admin::v1::{DescribeClusterSettingsRequest, UpdateClusterSettingsRequest};
use bascule_api::v1::{DeleteLogGroupRequest, FilterLogEventsRequest, PutEventsRequestEntry, Target};
use bascule_tests::Outcome;
use bascule_tests::backup::TestBackup;
use bascule_tests::binaries::Program;
use bascule_tests::client::{Client, entry, reason, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::principals::{ACCOUNT, TestPrincipals, allow, document};
use bascule_tests::released::{Release, ReleasedBinaries};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use serde_json::json;

use crate::operator::shell::{contains, sh};

const TRUST: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"sts:AssumeRole",
    "Principal":{"Service":["events.amazonaws.com","scheduler.amazonaws.com"]}}]}"#;

fn group(name: &str) -> Target {
    target(name, &format!("arn:aws:logs:us-east-1:{ACCOUNT}:log-group:{name}"))
}

async fn route(client: &Client, bus: &str, targets: Vec<Target>) -> Outcome {
    client.rule(bus, "r", r#"{"source":["shop"]}"#).await?;
    client.targets(bus, "r", targets).await.map(drop)
}

async fn put(client: &Client, bus: &str, mark: &str) -> Outcome<String> {
    let event = entry("shop", "t", &json!({"card": mark}).to_string());
    client.put_one(PutEventsRequestEntry { event_bus_name: bus.to_owned(), ..event }).await
}

async fn prints(daemon: &Daemon, command: &str, text: &str) -> Outcome {
    let line = format!("bascule {command} || true");
    until(&format!("`{text}` from `{command}`"), WAIT_TIMEOUT, async || {
        Ok(sh(daemon, &line, 0)?.contains(text).then_some(()))
    })
    .await
}

async fn logs(daemon: &Daemon, text: &str) -> Outcome {
    until(text, WAIT_TIMEOUT, async || Ok(fs::read_to_string(daemon.log_path())?.contains(text).then_some(()))).await
}

/// Stops the node, and searches its files and its log for the events marked `hidden-…`.
fn has_nothing_hidden(daemon: &mut Daemon) -> Outcome {
    daemon.terminate()?;
    sh(daemon, &format!("grep -rl hidden- . {}", daemon.log_path().display()), 1).map(drop)
}

/// One node that is not `basculed dev`.
fn production() -> Plan {
    Plan { ways: Ways::Straight, ..Plan::zones(1) }.set("log.level=trace")
}

#[tokio::test(flavor = "multi_thread")]
async fn events_with_a_customer_key_stay_encrypted_and_closed() -> Outcome {
    let mut daemon = Daemon::start(&Options::small().set("log.level=trace"))?;
    let principals = TestPrincipals::of(&daemon).await?;
    let (client, full) = (principals.operator(), "--log-level trace --log-detail full --log-group");
    sh(
        &daemon,
        &format!("bascule encryption-key create k && bascule bus create pay --kms-key-identifier k {full} steps"),
        0,
    )?;
    sh(&daemon, &format!("bascule bus create next {full} lines"), 0)?;
    let role_arn = client.role("forward", TRUST, &allow("*", "*")).await?;
    let next = Target { role_arn, ..target("next", &format!("arn:aws:events:us-east-1:{ACCOUNT}:event-bus/next")) };
    route(client, "pay", vec![group("typo"), next]).await?;
    route(client, "next", vec![group("forwarded")]).await?;
    put(client, "pay", "hidden-1").await?;
    for name in ["typo", "steps", "forwarded"] {
        prints(&daemon, &format!("log-group read {name}"), "hidden-1").await?;
    }
    logs(&daemon, "INVOCATION_SUCCESS").await?;
    put(client, "next", "ordinary").await?;
    logs(&daemon, "ordinary").await?;

    let (all, pay) = (("Allow", "*", "*"), "arn:*:*:*:*:event-bus/pay");
    let reader = principals.user("reader", &document(&[all])).await?;
    let read = async || {
        let request = FilterLogEventsRequest { log_group_name: "typo".to_owned(), ..Default::default() };
        reader
            .session()
            .log_groups()
            .filter_log_events(request)
            .await
            .map_or_else(|it| it.message().to_owned(), |_| "allowed".to_owned())
    };
    // Creating the group once succeeds, and does not open it.
    sh(&daemon, "bascule log-group create typo --retention-days 7", 0)?;
    contains(&sh(&daemon, "bascule log-group create typo", 3)?, "exists")?;
    contains(&sh(&daemon, "bascule log-group describe typo", 0)?, "event-bus/pay")?;
    assert_eq!(read().await, "allowed");
    for (statements, expected) in [
        (&[("Allow", "logs:*", "*")][..], "bascule:TailEvents"),
        (&[all, ("Deny", "*", pay)], "bascule:TailEvents"),
        (&[all, ("Deny", "kms:Decrypt", "*")], "kms:Decrypt"),
    ] {
        client.allow("reader", &document(statements)).await?;
        contains(&read().await, expected)?;
        let delete = DeleteLogGroupRequest { name: "typo".to_owned(), ..Default::default() };
        let refused = reader.session().log_groups().delete_log_group(delete).await.err();
        assert_eq!(refused.as_ref().map(reason).as_deref(), Some("ACCESS_DENIED"));
    }
    sh(&daemon, "bascule log-group delete typo", 0)?;
    put(client, "pay", "hidden-2").await?;
    prints(&daemon, "log-group read typo", "hidden-2").await?;
    sh(&daemon, "bascule encryption-key disable k", 0)?;
    contains(&sh(&daemon, "bascule log-group read typo", 3)?, "disabled")?;
    has_nothing_hidden(&mut daemon)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_writes_plain_text_only_if_its_operator_says_so() -> Outcome {
    let mut nodes = Nodes::first(&production())?;
    let daemon = nodes.node(1)?;
    let principals = TestPrincipals::of(daemon).await?;
    let client = principals.operator();
    let policy =
        document(&[("Allow", "*", "*"), ("Deny", "logs:CreateLogGroup", &group("denied").arn), ("Deny", "kms:*", "*")]);
    let role_arn = client.role("writer", TRUST, &policy).await?;
    let run = format!(
        "--expression 'rate(1 hours)' --target-arn {} --role-arn {role_arn} --input '\"hidden-0\"'",
        group("runs").arn
    );
    sh(daemon, &format!("bascule schedule create s {run}"), 0)?;
    sh(daemon, "bascule bus update default --log-level info --log-detail full", 0)?;
    let far = target("far", &group("far").arn.replace("us-east-1", "eu-west-1"));
    route(client, "default", vec![group("new"), far, Target { role_arn, ..group("denied") }]).await?;
    put(client, "default", "hidden-1").await?;
    for (command, expected) in [
        ("log-group read new", "hidden-1"),
        ("log-group read /aws/vendedlogs/events/event-bus/default", "hidden-1"),
        ("log-group read runs", "hidden-0"),
        ("dead-letter list -o json", "another region or account"),
        ("delivery describe --rule r -o json", "logs:CreateLogGroup is denied"),
    ] {
        prints(daemon, command, expected).await?;
    }
    sh(daemon, "bascule encryption-key create k && bascule log-group create keyed --kms-key-identifier k", 0)?;
    let user = principals.user("user", &policy).await?;
    for (name, expected) in [("denied", "logs:CreateLogGroup"), ("keyed", "kms:GenerateDataKey")] {
        contains(&format!("{:?}", user.targets("default", "r", vec![group(name)]).await), expected)?;
    }
    sh(daemon, "bascule log-group create denied", 0)?;
    prints(daemon, "log-group read denied", "hidden-1").await?;

    sh(daemon, "bascule cluster settings --require-log-groups false", 0)?;
    put(client, "default", "ordinary").await?;
    logs(daemon, "ordinary").await?;
    has_nothing_hidden(nodes.node_mut(1)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_changes_only_where_events_with_a_customer_key_go() -> Outcome {
    let name = "an_upgrade_changes_only_where_events_with_a_customer_key_go";
    let Some(released) = ReleasedBinaries::of(Release::V0_3, name)? else { return Ok(()) };
    let mut nodes = Nodes::first(&Plan { binary: Some(released.basculed), ..production() })?;
    nodes.node_mut(1)?.run_program(&Program::Daemon.find()?);
    nodes.node_mut(1)?.restart()?;
    let daemon = nodes.node(1)?;
    let client = Client::operator(daemon).await?;
    sh(daemon, "bascule encryption-key create k && bascule bus create pay --kms-key-identifier k", 0)?;
    route(&client, "pay", vec![group("keyed")]).await?;
    route(&client, "default", vec![group("unchanged")]).await?;
    contains(&sh(daemon, "bascule cluster settings --require-log-groups true", 3)?, "level")?;
    for line in ["quota usage", "quota set 000000000000 --stored-bytes 1", "archive create a --max-bytes 1"] {
        contains(&sh(daemon, &format!("bascule {line}"), 3)?, "level")?;
    }
    let changes = sh(daemon, "bascule cluster upgrade check -o json || true", 0)?;
    ensure!(changes.contains("log group `keyed`") && !changes.contains("`unchanged`"), "{changes}");
    sh(daemon, "bascule cluster upgrade finish", 0)?;
    assert_eq!(settings(&client).await?, [false; 3]);
    put(&client, "pay", "hidden-1").await?;
    put(&client, "default", "ordinary").await?;
    prints(daemon, "log-group read keyed", "hidden-1").await?;
    logs(daemon, "ordinary").await?;
    has_nothing_hidden(nodes.node_mut(1)?)
}

async fn settings(client: &Client) -> Outcome<[bool; 3]> {
    let response =
        client.session().cluster().describe_cluster_settings(DescribeClusterSettingsRequest::default()).await?;
    let it = response.into_inner().settings.unwrap_or_default();
    Ok([it.require_read_access, it.require_target_roles, it.require_log_groups])
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_belong_to_the_management_account_and_survive_a_restore() -> Outcome {
    let (daemon, outside) = (Daemon::start(&Options::small())?, tempfile::tempdir()?);
    let principals = TestPrincipals::of(&daemon).await?;
    let update = UpdateClusterSettingsRequest { require_log_groups: Some(false), ..Default::default() };
    let member = principals.account("444455556666", "").await?;
    let refused = member.session().cluster().update_cluster_settings(update).await.err();
    assert_eq!(refused.as_ref().map(reason).as_deref(), Some("ACCESS_DENIED"));
    ensure!(settings(&member).await.is_err());
    for (flags, expected) in [
        ("--require-target-roles true --validate-only", [true, false, true]),
        ("--require-target-roles true", [true, true, true]),
        ("--require-read-access false", [false, true, true]),
    ] {
        sh(&daemon, &format!("bascule cluster settings {flags}"), 0)?;
        assert_eq!(settings(principals.operator()).await?, expected, "{flags}");
    }
    let backup = TestBackup::create(&daemon, &outside.path().join("backup"))?;
    let restored = Daemon::start(&backup.restore(&outside.path().join("restored"))?)?;
    let shown: serde_json::Value = serde_json::from_str(&sh(&restored, "bascule cluster settings -o json", 0)?)?;
    assert_eq!(
        shown,
        json!({"RequireReadAccess": false, "RequireTargetRoles": true, "RequireLogGroups": true, "IsolateAccounts": true, "ReserveSources": true})
    );
    Ok(())
}
