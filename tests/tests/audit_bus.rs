//! Tests that rules on the audit bus receive audit records, and that nobody else does.
//!
//! In: daemons on loopback.
//! Out: test results.
//! Never: reads a node's log files.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt;

use anyhow::ensure;
use bascule_api::v1::{PutEventsRequestEntry, Target};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry, target};
use bascule_tests::command::{run_json, run_with_context};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan};
use bascule_tests::principals::{TestPrincipals, allow};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use serde_json::{Value, json};

const TAG: &str = "--tag bascule:audit-log=management";
const BUS: &str = "arn:aws:events:us-east-1:000000000000:event-bus/audit";
const EVERY_CALL: &str = r#"{"detail-type":["AWS API Call via CloudTrail"]}"#;
const DENIED: &str = r#"{"detail":{"errorCode":["ACCESS_DENIED"]}}"#;
const NEW_BUSES: &str = r#"{"detail":{"eventName":["CreateEventBus"],"requestParameters":{"name":[{"prefix":"b"}]}}}"#;

fn cli(daemon: &Daemon, line: &str) -> Outcome<Value> {
    run_json(daemon, &line.split(' ').collect::<Vec<_>>())
}

fn refused<T: std::fmt::Debug>(result: Outcome<T>, expected: &str) {
    let found = format!("{result:?}");
    assert!(result.is_err() && found.contains(expected), "expected `{expected}`, found {found}");
}

/// Adds a rule to the bus `audit`, with a queue of the same name.
async fn watch(client: &Client, name: &str, pattern: &str) -> Outcome {
    let queue = client.queue(name).await?;
    client.rule("audit", name, pattern).await?;
    client.targets("audit", name, vec![target(name, &queue)]).await.map(drop)
}

fn subject(event: &Value) -> &str {
    event["detail"]["requestParameters"]["name"].as_str().unwrap_or_default()
}

/// Receives events until there is one about each of the names.
async fn receive(client: &Client, queue: &str, names: &[&str]) -> Outcome<Vec<Value>> {
    let mut events: Vec<Value> = Vec::new();
    let result = until("the records arrive", 2 * WAIT_TIMEOUT, async || {
        for message in client.drain(queue).await? {
            events.push(serde_json::from_str(&message.body)?);
        }
        Ok(names.iter().all(|name| events.iter().any(|event| subject(event) == *name)).then_some(()))
    })
    .await;
    ensure!(result.is_ok(), "{result:?}: {names:?} in {events:?}");
    Ok(events)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_denied_call_raises_an_alarm_and_receiving_it_raises_none() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let (client, user) = (principals.operator(), principals.user("mallory", "").await?);
    cli(&daemon, &format!("bus create audit {TAG}"))?;
    for (name, pattern) in [("alarms", DENIED), ("changes", EVERY_CALL), ("reads", EVERY_CALL)] {
        watch(client, name, pattern).await?;
    }
    let state = "enabled-with-all-cloudtrail-management-events";
    run_json(&daemon, &["rule", "put", "reads", "--bus", "audit", "--pattern", EVERY_CALL, "--state", state])?;

    refused(user.bus("forbidden").await, "may not");
    let alarms = receive(client, "alarms", &["forbidden"]).await?;
    let [alarm] = alarms.as_slice() else { anyhow::bail!("{alarms:?}") };
    ensure!(alarm["source"] == "aws.events" && alarm["id"] == alarm["detail"]["eventID"], "{alarm}");
    ensure!(alarm["detail"]["userIdentity"]["userName"] == "mallory", "{alarm}");

    cli(&daemon, "bus describe default")?;
    client.bus("last").await?;
    let changes = receive(client, "changes", &["last"]).await?;
    ensure!(changes.iter().all(|event| subject(event) != "default"), "{changes:?}");
    let reads = receive(client, "reads", &["default", "last"]).await?;
    ensure!(reads.iter().all(|event| event["detail"]["eventCategory"] == "Management"), "{reads:?}");
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_existing_bus_named_audit_stays_ordinary() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    refused(cli(&daemon, &format!("bus create other {TAG}")), "only the bus `audit`");
    refused(cli(&daemon, "bus create audit --tag bascule:audit-log=data"), "must be `management`");
    client.bus("audit").await?;
    watch(&client, "all", r#"{"source":[{"prefix":""}]}"#).await?;
    refused(cli(&daemon, &format!("tag set {BUS} {TAG}")), "fixed when a bus is created");
    ensure!(client.drain("all").await?.is_empty(), "an ordinary bus got audit records");
    client
        .put_one(PutEventsRequestEntry { event_bus_name: "audit".to_owned(), ..entry("shop", "order", "{}") })
        .await?;
    ensure!(client.drain_at_least("all", 1).await?.len() == 1);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn records_cannot_be_forged() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    cli(&daemon, &format!("bus create audit {TAG}"))?;
    watch(&client, "alarms", DENIED).await?;
    let forged = entry("shop", "AWS API Call via CloudTrail", r#"{"errorCode":"ACCESS_DENIED"}"#);
    let direct = PutEventsRequestEntry { event_bus_name: BUS.to_owned(), ..forged.clone() };
    refused(client.put_one(direct).await, "only audit records");

    client.rule("default", "forward", EVERY_CALL).await?;
    let statement =
        json!({"Effect": "Allow", "Principal": {"Service": "events.amazonaws.com"}, "Action": "sts:AssumeRole"});
    let trust = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    let role_arn = client.role("forward", &trust, &allow("events:PutEvents", BUS)).await?;
    client.targets("default", "forward", vec![Target { role_arn, ..target("audit", BUS) }]).await?;
    client.put_one(forged).await?;
    let letter = until("a dead letter", WAIT_TIMEOUT, async || Ok(client.dead_letters("default").await?.pop())).await?;
    ensure!(letter.error_message.contains("only audit records"), "{letter:?}");
    ensure!(client.drain("alarms").await?.is_empty());
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn using_the_bus_needs_the_right_to_read_the_log() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let statement = json!({"Effect": "Allow", "NotAction": "bascule:ReadOrganizationAudit", "Resource": "*"});
    let policy = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    let context = principals.user_by(principals.operator(), "manager", &policy).await?;
    let mut text = format!("endpoint = '{}'\n", context.endpoint);
    for (name, pem) in [("ca", &context.ca), ("certificate", &context.cert), ("key", &context.key)] {
        let path = daemon.home().join(format!("manager.{name}"));
        File::options().write(true).create_new(true).mode(0o600).open(&path)?.write_all(pem)?;
        writeln!(text, "{name} = '{}'", path.display())?;
    }
    let file = daemon.home().join("manager.toml");
    fs::write(&file, text)?;
    let as_manager = |line: &str| run_with_context(&file, &line.split(' ').collect::<Vec<_>>());
    let queue = principals.operator().queue("q").await?;
    for (line, then_as_operator) in [
        (format!("bus create audit {TAG}"), true),
        (format!("rule put r --bus audit --pattern {DENIED}"), true),
        (format!("target put --id q --rule r --bus {BUS} --arn {queue}"), true),
        ("archive create kept --bus audit".to_owned(), true),
        ("archive read kept".to_owned(), true),
        ("dead-letter list --bus audit".to_owned(), true),
        ("rule disable r --bus audit".to_owned(), true),
        ("event get 00000000-0000-4000-8000-000000000000 --bus audit".to_owned(), false),
        ("event explain 00000000-0000-4000-8000-000000000000 --bus audit".to_owned(), false),
        ("event search --bus audit".to_owned(), true),
        ("event tail --bus audit".to_owned(), false),
        ("bus delete audit".to_owned(), false),
    ] {
        let output = as_manager(&line)?;
        ensure!(output.errors.contains("also needs bascule:ReadOrganizationAudit"), "{line}: {output:?}");
        if then_as_operator {
            let output = run_with_context(&daemon.context_path(), &line.split(' ').collect::<Vec<_>>())?;
            ensure!(output.code == Some(0), "{line}: {output:?}");
        }
    }
    ensure!(as_manager("rule list --bus audit")?.code == Some(0));
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_wait_survive_a_crash() -> Outcome {
    let mut daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let (client, user) = (principals.operator(), principals.user("mallory", "").await?);
    cli(&daemon, "encryption-key create k")?;
    cli(&daemon, &format!("bus create audit {TAG} --kms-key-identifier k"))?;
    watch(client, "alarms", DENIED).await?;
    // The second is published only after the position of the first has been saved.
    for name in ["first", "second"] {
        refused(user.bus(name).await, "may not");
        receive(client, "alarms", &[name]).await?;
    }
    cli(&daemon, "encryption-key disable k")?;
    refused(user.bus("waiting").await, "may not");
    let is_pending = async || {
        Ok(daemon
            .metrics()?
            .iter()
            .any(|(name, count)| name.starts_with("bascule_audit_bus_pending") && *count > 0.0)
            .then_some(()))
    };
    until("the record waits", WAIT_TIMEOUT, is_pending).await?;
    daemon.kill9()?;
    daemon.start_again()?;
    cli(&daemon, "encryption-key enable k")?;
    let alarms = receive(&Client::operator(&daemon).await?, "alarms", &["waiting"]).await?;
    ensure!(alarms.iter().all(|event| subject(event) != "first"), "{alarms:?}");
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn three_replicas_publish_a_change_once() -> Outcome {
    let nodes = Nodes::form(&Plan { groups: 2, ..Plan::zones(3) }).await?;
    let client = nodes.client(1).await?;
    cli(nodes.node(1)?, &format!("bus create audit {TAG}"))?;
    watch(&client, "buses", NEW_BUSES).await?;
    client.bus("b").await?;
    // Only the serving node logs an invalid name. Once that record arrives, the node has published its copy of the change.
    let invalid = ["b 1", "b 2", "b 3"];
    for (number, name) in (1..).zip(invalid) {
        cli(nodes.node(number)?, "bus describe b")?;
        ensure!(nodes.client(number).await?.bus(name).await.is_err());
    }
    let mut events = receive(&client, "buses", &invalid).await?;
    for message in client.drain("buses").await? {
        events.push(serde_json::from_str(&message.body)?);
    }
    ensure!(events.iter().filter(|event| subject(event) == "b").count() == 1, "{events:?}");
    nodes.end()
}
