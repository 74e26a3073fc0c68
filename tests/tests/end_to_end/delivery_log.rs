//! Tests that a bus's delivery log reaches a log group, the node's file and a collector, and who may turn it on.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, ensure};
use bascule_api::iam::v1::{AttachControlPolicyRequest, ControlPolicyType, CreateControlPolicyRequest};
use bascule_api::v1::{CreateEventBusRequest, LogConfig, LogDestination, LogDetail, LogLevel, UpdateEventBusRequest};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry};
use bascule_tests::collector::{Collector, Fake, await_item};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{ACCOUNT, TestPrincipals, document};
use bascule_tests::receiver::{Receiver, SECRET};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use serde_json::{Value, json};

use crate::operator::shell::{contains, sh};

const DETAIL: &str = "{\"card\":\n\"4111\"}";

/// Waits until a file has a record of this type about the event, and returns it.
async fn record(path: &Path, event: &str, message_type: &str) -> Outcome<Value> {
    let mut text = String::new();
    let found = until(&format!("{message_type} in {}", path.display()), WAIT_TIMEOUT, async || {
        text = fs::read_to_string(path).unwrap_or_default();
        let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let lines = lines.map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
        // A log group wraps each record.
        let mut records = lines.iter().map(|line| line.get("event").unwrap_or(line));
        Ok(records.find(|it| it["event_id"] == event && it["message_type"] == message_type).cloned())
    })
    .await;
    found.context(text)
}

async fn await_drop(daemon: &Daemon, reason: &str) -> Outcome {
    let is_drop = |name: &str| name.starts_with("bascule_delivery_log_dropped_total") && name.contains(reason);
    until(reason, WAIT_TIMEOUT, async || {
        Ok(daemon.metrics()?.iter().any(|(name, count)| is_drop(name) && *count > 0.0).then_some(()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn records_reach_a_log_group_a_file_and_a_collector() -> Outcome {
    let (outside, collector) = (tempfile::tempdir()?, Fake::start()?);
    let (folder, file) = (outside.path().join("groups"), outside.path().join("new/delivery.log"));
    let options = Options::small()
        .set(&format!("delivery.log_folder={}", folder.display()))
        .set(&format!("delivery.log_file={}", file.display()))
        .set(&format!("otlp.endpoint={}", collector.endpoint("http/protobuf")));
    let daemon = Daemon::start(&options)?;
    let (receiver, client) = (Receiver::start(&daemon)?, Client::operator(&daemon).await?);
    client.webhook("hook", r#"{"source":["shop"]}"#, &receiver.url("/status/400")).await?;
    client.queued("inbox", r#"{"source":["shop"]}"#).await?;
    sh(&daemon, "bascule bus update default --log-level trace --log-detail full --log-to log-group,file,otlp", 0)?;

    let id = client.put_one(entry("shop", "t", DETAIL)).await?;
    let group = folder.join("%2faws%2fvendedlogs%2fevents%2fevent-bus%2fdefault.jsonl");
    for path in [&group, &file] {
        assert_eq!(record(path, &id, "EVENT_RECEIPT").await?["details"]["event_detail"], DETAIL);
        assert_eq!(record(path, &id, "INVOCATION_SUCCESS").await?["details"]["target_id"], "inbox");
        let failure = record(path, &id, "INVOCATION_FAILURE").await?;
        assert_eq!(failure["error"]["http_status_code"], 400, "{failure}");
        contains(failure["details"]["target_input"].as_str().context(failure.to_string())?, DETAIL)?;
        ensure!(!fs::read_to_string(path)?.contains(SECRET));
    }
    let item = await_item(&collector, "the failure", |item| item.name == "INVOCATION_FAILURE").await?;
    assert_eq!(serde_json::from_str::<Value>(&item.body)?, record(&file, &id, "INVOCATION_FAILURE").await?);

    // A new level keeps the destinations, and ends the event content.
    sh(&daemon, "bascule bus update default --log-level info", 0)?;
    for path in [&group, &file] {
        fs::rename(path, path.with_extension("1"))?;
    }
    daemon.reload()?;
    until("the files are reopened", WAIT_TIMEOUT, async || {
        client.put_one(entry("other", "t", DETAIL)).await?;
        Ok((group.exists() && file.exists()).then_some(()))
    })
    .await?;
    let id = client.put_one(entry("other", "t", DETAIL)).await?;
    for path in [&group, &file] {
        record(path, &id, "NO_STANDARD_RULES_MATCHED").await?;
        let details = record(path, &id, "EVENT_INGEST_SUCCESS").await?["details"].take();
        ensure!(details["source"] == "other" && details["event_detail"].is_null(), "{details}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blocked_file_delays_no_event_and_its_log_names_the_gap() -> Outcome {
    let outside = tempfile::tempdir()?;
    let pipe = outside.path().join("delivery.log");
    ensure!(std::process::Command::new("mkfifo").arg(&pipe).status()?.success());
    let daemon = Daemon::start(&Options::small().set(&format!("delivery.log_file={}", pipe.display())))?;
    let client = Client::operator(&daemon).await?;
    client.queued("inbox", r#"{"source":["shop"]}"#).await?;
    sh(&daemon, "bascule bus update default --log-level info --log-to file", 0)?;
    // One bus may queue 16 MiB.
    let large = json!({"text": "x".repeat(900_000)}).to_string();
    for _ in 0..24 {
        client.put_one(entry("other", "t", &large)).await?;
    }
    client.put_one(entry("shop", "t", "{}")).await?;
    assert_eq!(client.drain_at_least("inbox", 1).await?.len(), 1);
    await_drop(&daemon, "queue_full").await?;
    contains(&sh(&daemon, &format!("timeout 60 grep -m 1 LOG_RECORDS_DROPPED {}", pipe.display()), 0)?, "QUEUE_FULL")
}

fn config(detail: LogDetail, destination: LogDestination, group: &str) -> Option<LogConfig> {
    Some(LogConfig {
        level: LogLevel::Error.into(),
        include_detail: detail.into(),
        destinations: vec![destination.into()],
        log_group_name: group.to_owned(),
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_needs_the_rights_for_its_group_and_its_content() -> Outcome {
    use LogDestination::{File, LogGroup, Unspecified};
    let daemon = Daemon::start(&Options::small())?;
    sh(&daemon, "bascule encryption-key create k", 0)?;
    let principals = TestPrincipals::of(&daemon).await?;
    let (own_group, open_bus) =
        (format!("arn:aws:logs:us-east-1:{ACCOUNT}:log-group:own"), "arn:*:*:*:*:event-bus/open*");
    let policy = document(&[
        ("Allow", "events:*", "*"),
        ("Allow", "kms:GenerateDataKey", "*"),
        ("Allow", "logs:PutLogEvents", &own_group),
        ("Allow", "bascule:TailEvents", open_bus),
    ]);
    let mut buses = principals.user("manager", &policy).await?.session().event_buses();
    let (none, full) = (LogDetail::None, LogDetail::Full);
    let rows = [
        ("closed", config(none, LogGroup, ""), "", "logs:PutLogEvents"),
        ("closed", config(none, LogGroup, "own:*"), "", "logs:PutLogEvents"),
        ("closed", config(none, LogGroup, "own"), "", ""),
        ("closed", config(none, File, ""), "k", ""),
        ("closed", config(none, File, "own"), "", "without the destination LOG_GROUP"),
        ("closed", config(none, Unspecified, ""), "", "LOG_GROUP, FILE or OTLP"),
        ("closed", config(full, File, ""), "", "bascule:TailEvents"),
        ("open", config(full, File, ""), "", ""),
        ("open", config(full, File, ""), "k", "kms:Decrypt"),
    ];
    for (at, (bus, log_config, key, expected)) in rows.into_iter().enumerate() {
        let (name, key) = (format!("{bus}-{at}"), key.to_owned());
        let plain = CreateEventBusRequest { name: name.clone(), ..Default::default() };
        let (log, kms_key_identifier) = (log_config.clone(), key.clone());
        let create =
            CreateEventBusRequest { log_config: log, kms_key_identifier, validate_only: true, ..plain.clone() };
        let update = UpdateEventBusRequest { name, log_config, kms_key_identifier: Some(key), ..Default::default() };
        let created = buses.create_event_bus(create).await.err();
        buses.create_event_bus(plain).await?;
        for refused in [created, buses.update_event_bus(update).await.err()] {
            let message = refused.as_ref().map_or("", |status| status.message());
            ensure!(message.contains(expected) && refused.is_some() != expected.is_empty(), "row {at}: `{message}`");
        }
    }

    sh(&daemon, "bascule bus create audit --tag bascule:audit-log=management", 0)?;
    let audit =
        UpdateEventBusRequest { name: "audit".to_owned(), log_config: config(none, File, ""), ..Default::default() };
    contains(
        buses.update_event_bus(audit).await.err().context("the log was set")?.message(),
        "the audit bus also needs",
    )?;

    // What the stored log needs is needed for other changes too, but not to turn it off.
    sh(&daemon, "bascule bus create open --log-level info --log-detail full --log-to file", 0)?;
    let named = UpdateEventBusRequest { name: "open".to_owned(), ..Default::default() };
    let add_key = UpdateEventBusRequest { kms_key_identifier: Some("k".to_owned()), ..named.clone() };
    contains(buses.update_event_bus(add_key).await.err().context("the key was set")?.message(), "kms:Decrypt")?;
    let warnings = sh(&daemon, "bascule bus update open --kms-key-identifier k", 0)?;
    contains(&warnings, "plain text")?;
    contains(&warnings, "delivery.log_file")?;
    let same_places = LogConfig { destinations: Vec::new(), ..config(full, File, "").context("no config")? };
    let raise = UpdateEventBusRequest { log_config: Some(same_places), ..named.clone() };
    contains(buses.update_event_bus(raise).await.err().context("the level was set")?.message(), "kms:Decrypt")?;
    buses.update_event_bus(UpdateEventBusRequest { log_config: Some(LogConfig::default()), ..named }).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disabled_key_and_a_later_denial_apply_to_a_running_log() -> Outcome {
    const SHOP: &str = "444455556666";
    let folder = tempfile::tempdir()?;
    let daemon = Daemon::start(&Options::small().set(&format!("delivery.log_folder={}", folder.path().display())))?;
    let principals = TestPrincipals::of(&daemon).await?;
    sh(&daemon, "bascule encryption-key create k", 0)?;
    sh(
        &daemon,
        "bascule bus update default --kms-key-identifier k --log-level info --log-detail full --log-group g",
        0,
    )?;
    for has_content in [true, false] {
        let id = principals.operator().put_one(entry("shop", "t", DETAIL)).await?;
        let ingest = record(&folder.path().join("g.jsonl"), &id, "EVENT_INGEST_SUCCESS").await?;
        assert_eq!(ingest["details"]["event_detail"].is_string(), has_content, "{ingest}");
        if has_content {
            sh(&daemon, "bascule encryption-key disable k", 0)?;
        }
    }

    let shop = principals.account(SHOP, "").await?;
    let log_config = config(LogDetail::None, LogDestination::LogGroup, "shop");
    shop.session().event_buses().update_event_bus(UpdateEventBusRequest { log_config, ..Default::default() }).await?;
    let deny = json!({"Effect": "Deny", "Principal": "*", "Action": "logs:PutLogEvents", "Resource": "*"});
    let policy = CreateControlPolicyRequest {
        r#type: ControlPolicyType::ResourceControlPolicy.into(),
        name: "no-logs".to_owned(),
        content: json!({"Version": "2012-10-17", "Statement": [deny]}).to_string(),
        ..Default::default()
    };
    let mut organizations = principals.operator().session().organizations();
    let policy_arn = organizations.create_control_policy(policy).await?.into_inner().policy.context("no policy")?.arn;
    let attach = AttachControlPolicyRequest { policy_arn, target_id: SHOP.to_owned(), ..Default::default() };
    organizations.attach_control_policy(attach).await?;
    ensure!(shop.put_one(entry("shop", "t", "not JSON")).await.is_err());
    await_drop(&daemon, "write_failed").await?;
    ensure!(!folder.path().join("shop.jsonl").exists());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn files_and_imports_hold_the_setting() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let log_of = |bus: &str| -> Outcome<Value> {
        Ok(bascule_tests::command::run_json(&daemon, &["bus", "describe", bus])?["LogConfig"].take())
    };
    sh(&daemon, "bascule bus create shop --log-level error --log-to otlp --log-group orders", 0)?;
    let expected = json!({"Level": "ERROR", "IncludeDetail": "NONE", "Destinations": ["LOG_GROUP", "OTLP"], "LogGroupName": "orders"});
    assert_eq!(log_of("shop")?, expected);
    let exported =
        sh(&daemon, "bascule export out && bascule plan out --detailed-exitcode && cat out/buses/shop.yaml", 0)?;
    contains(&exported, "LogGroupName: orders")?;

    let full = json!({"Level": "INFO", "IncludeDetail": "FULL", "Destinations": ["LOG_GROUP"]});
    for (log, expected) in [
        (json!({"Level": "INFO", "IncludeDetail": "FULL"}), full.clone()),
        (json!({"Level": "OFF", "IncludeDetail": "NONE"}), Value::Null),
        (full.clone(), full.clone()),
        (Value::Null, Value::Null),
    ] {
        let document = json!({"EventBus": {"Name": "shop", "LogConfig": log}});
        fs::write(daemon.home().join("out/buses/shop.yaml"), document.to_string())?;
        sh(&daemon, "bascule apply out && bascule plan out --detailed-exitcode", 0)?;
        assert_eq!(log_of("shop")?, expected, "{document}");
    }

    let properties = json!({"Name": "imported", "LogConfig": {"Level": "INFO", "IncludeDetail": "FULL"}});
    let template = json!({"Resources": {"Bus": {"Type": "AWS::Events::EventBus", "Properties": properties}}});
    fs::write(daemon.home().join("stack.json"), template.to_string())?;
    sh(&daemon, "bascule import aws stack.json --out imported && bascule apply imported", 0)?;
    assert_eq!(log_of("imported")?, full);
    Ok(())
}
