//! Tests `bascule alarm`, and alarms in folders.

use std::fs;

use anyhow::ensure;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::wait::{self, LONG_PAUSE, WAIT_TIMEOUT};
use bascule_tests::{Outcome, command};
use serde_json::{Value, json};

const ARN: &str = "arn:aws:events:us-east-1:000000000000:alarm/a";

/// Runs a command line, and checks whether it succeeds and that it says `part`.
fn says(daemon: &Daemon, line: &str, succeeds: bool, part: &str) -> Outcome {
    let said = command::run(daemon, &line.split(' ').collect::<Vec<_>>())?;
    let has_part = said.output.contains(part) || said.errors.contains(part);
    ensure!((said.code == Some(0)) == succeeds && has_part, "`{line}` should say `{part}`: {said:?}");
    Ok(())
}

/// Waits until the alarm `a` has a state for a reason that contains `part`.
async fn described(daemon: &Daemon, state: &str, part: &str) -> Outcome<Value> {
    let mut last = Value::Null;
    let found = wait::until_every(LONG_PAUSE, state, WAIT_TIMEOUT, async || {
        last = command::run_json(daemon, &["alarm", "describe", "a"])?;
        Ok((last["State"] == state && last["StateReason"].as_str().is_some_and(|it| it.contains(part))).then_some(()))
    });
    ensure!(found.await.is_ok(), "not {state} because of `{part}`: {last}");
    Ok(last)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_alarm_is_created_changed_and_deleted() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let create = "alarm create a --metric EventsPublished";
    for (line, succeeds, part) in [
        (create.to_owned(), false, "--above"),
        (format!("{create} --above 1 --below 1"), false, "--below"),
        ("alarm create a --metric Published --above 1".to_owned(), false, "bascule metric list"),
        (format!("{create} --above 1 --band-width 3"), false, "has no band"),
        (format!("{create} --deviates both --period 600"), false, "kept for 3 hours"),
        (format!("{create} --deviates down --history-periods 12 --bus orders --tag k=v"), true, "does not exist"),
        (format!("{create} --above 1"), false, "alarm `a` already exists"),
        ("alarm update a".to_owned(), false, "--metric"),
        (format!("tag set {ARN} --tag team=shop"), true, ""),
        (format!("tag list {ARN}"), true, "shop"),
        ("alarm list".to_owned(), true, ARN),
    ] {
        says(&daemon, &line, succeeds, part)?;
    }
    described(&daemon, "INSUFFICIENT_DATA", "needs data in 6 of the 12 periods").await?;
    says(&daemon, "alarm update a --below 0.5 --missing-data breaching", true, ARN)?;
    let shown = described(&daemon, "ALARM", "below 0.5").await?;
    let found = ["Threshold", "PeriodSeconds", "HistoryPeriods", "Tags"].map(|key| shown[key].clone());
    ensure!(json!(found) == json!([0.5, 60, null, {"k": "v", "team": "shop"}]), "{shown}");
    ensure!(shown["StateTime"].is_string() && shown["EvaluationTime"].is_string(), "{shown}");
    // A new alarm of the same name does not inherit the state.
    says(&daemon, "alarm delete a", true, "")?;
    says(&daemon, "alarm describe a", false, "alarm `a` does not exist")?;
    says(&daemon, &format!("{create} --above 1 --bus orders"), true, "INSUFFICIENT_DATA")?;
    described(&daemon, "INSUFFICIENT_DATA", "Too few").await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_examples_are_applied_exported_and_pruned() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let (examples, folder) = (super::deploy("alarms"), daemon.home().join("folder"));
    let (file, examples, folder) = (folder.join("alarms.yaml"), examples.display(), folder.display());
    says(&daemon, &format!("apply {examples}"), true, "unusual-traffic")?;
    says(&daemon, &format!("plan {examples} --detailed-exitcode"), true, "")?;
    says(&daemon, &format!("export {folder}"), true, "alarms.yaml")?;
    says(&daemon, &format!("plan {folder} --detailed-exitcode"), true, "")?;
    let changed =
        "{Name: unusual-traffic, MetricName: eventspublished, PeriodSeconds: 60, Threshold: 2.5, Tags: {a: b}}";
    fs::write(&file, format!("Alarms:\n- {changed}\n"))?;
    says(&daemon, &format!("apply {folder} --prune"), true, "failed-invocations")?;
    says(&daemon, &format!("plan {folder} --prune --detailed-exitcode"), true, "")?;
    let all = command::run_json(&daemon, &["alarm", "list"])?;
    let (first, second) = (&all["Alarms"][0], &all["Alarms"][1]);
    ensure!(first["Threshold"] == 2.5 && first["Tags"]["a"] == "b" && second.is_null(), "{all}");
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_wait_while_the_default_bus_refuses_events() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.queued("alarms", r#"{"source":["aws.cloudwatch"]}"#).await?;
    for line in [
        "encryption-key create k",
        "bus update default --kms-key-identifier k",
        "encryption-key disable k",
        "alarm create a --metric Invocations --rule absent --above 0 --missing-data breaching",
    ] {
        says(&daemon, line, true, "")?;
    }
    described(&daemon, "ALARM", "").await?;
    says(&daemon, "alarm update a --missing-data not-breaching", true, "")?;
    let shown = described(&daemon, "OK", "").await?;
    ensure!(shown["Notes"].to_string().contains("not be on the default bus yet: 2"), "{shown}");
    says(&daemon, "encryption-key enable k", true, "")?;
    let messages = client.drain_at_least("alarms", 2).await?;
    let events = messages.iter().map(|it| serde_json::from_str(&it.body)).collect::<Result<Vec<Value>, _>>()?;
    let mut states: Vec<_> = events.iter().map(|it| it["detail"]["state"]["value"].as_str()).collect();
    states.sort_unstable();
    ensure!(states == [Some("ALARM"), Some("OK")], "{events:?}");
    daemon.end()
}
