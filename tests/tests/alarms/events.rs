//! Tests that failures reach a queue as the events of alarms, once each.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_api::v1::{Alarm, AlarmState, CreateAlarmRequest, DescribeAlarmRequest, PutEventsRequestEntry};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::failures::{self, Failure};
use bascule_tests::nodes::{Nodes, Plan};
use bascule_tests::wait::{self, LONG_PAUSE};
use serde_json::{Value, json};

use super::prometheus;

const QUEUE: &str = "alarms";
const PATTERN: &str = r#"{"source":["aws.cloudwatch"],"detail-type":["CloudWatch Alarm State Change"]}"#;
const HEALTHY: &str = "healthy";
/// Several periods, on a busy machine.
const LIMIT: Duration = Duration::from_secs(120);

/// A metric, whether it is of a rule, its threshold, and the Prometheus alert for the same symptom.
type Symptom = (&'static str, bool, f64, &'static str);

const UNMATCHED: Symptom = ("UnmatchedEvents", false, 0.0, "BasculeBusUnmatchedEvents");
const FAILED: Symptom = ("FailedInvocations", true, 0.0, "BasculeRuleFailedInvocations");
const BACKLOG: Symptom = ("ApproximateBacklogAge", true, 2.0, "BasculeRuleBacklog");

const fn symptom(failure: Failure) -> Symptom {
    match failure {
        Failure::Typo | Failure::RuleDisabled | Failure::WrongBus => UNMATCHED,
        Failure::TargetRefuses | Failure::MissingQueue | Failure::BadTransformer => FAILED,
        Failure::NoPermission | Failure::TargetFails | Failure::Paused | Failure::KeyDisabled => BACKLOG,
    }
}

/// Creates an alarm for one breach in `evaluation_periods`. The bus and its rule have the same name.
async fn watch(client: &Client, bus: &str, symptom: Symptom, evaluation_periods: u32) -> Outcome<String> {
    let (metric, is_of_rule, threshold, _) = symptom;
    let name = format!("{bus}.{metric}");
    let request = CreateAlarmRequest {
        name: name.clone(),
        metric_name: metric.to_owned(),
        event_bus_name: bus.to_owned(),
        rule: if is_of_rule { bus.to_owned() } else { String::new() },
        period_seconds: 10,
        evaluation_periods,
        datapoints_to_alarm: 1,
        threshold,
        ..Default::default()
    };
    client.session().alarms().create_alarm(request).await?;
    Ok(name)
}

async fn describe(client: &Client, name: &str) -> Outcome<Alarm> {
    let request = DescribeAlarmRequest { name: name.to_owned(), ..Default::default() };
    client.session().alarms().describe_alarm(request).await?.into_inner().alarm.context("no alarm")
}

/// Waits for an alarm's state. A cluster that has just lost a node may refuse calls.
async fn reaches(client: &Client, name: &str, is_reached: impl Fn(&Alarm) -> bool) -> Outcome {
    let mut last = String::new();
    let found = wait::until_every(LONG_PAUSE, name, LIMIT, async || {
        let alarm = describe(client, name).await;
        last = format!("{alarm:?}");
        Ok(alarm.ok().filter(&is_reached))
    });
    ensure!(found.await.is_ok(), "`{name}` stays {last}");
    Ok(())
}

fn event_for(bus: &str) -> PutEventsRequestEntry {
    PutEventsRequestEntry { event_bus_name: bus.to_owned(), ..entry("shop", "OrderPlaced", "{}") }
}

/// Collects events until each of these alarms has one for ALARM. Returns all events by alarm, oldest first.
async fn collect(client: &Client, names: &[String]) -> Outcome<BTreeMap<String, Vec<Value>>> {
    let mut all: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    let found = wait::until_every(Duration::from_millis(500), "the events", LIMIT, async || {
        let has_fired = |name: &String| all.get(name).is_some_and(|events| states(events).contains(&"ALARM"));
        // One more drain fetches earlier events that were stored in other shard groups.
        let is_done = names.iter().all(has_fired);
        for message in client.drain(QUEUE).await? {
            let event: Value = serde_json::from_str(&message.body)?;
            let name = event["detail"]["alarmName"].as_str().context("no alarm name")?.to_owned();
            all.entry(name).or_default().push(event);
        }
        Ok(is_done.then_some(()))
    });
    let found = found.await;
    for events in all.values_mut() {
        events.sort_by_key(|event| event["detail"]["state"]["timestamp"].to_string());
    }
    let seen: BTreeMap<_, _> = all.iter().map(|(name, events)| (name, states(events))).collect();
    found.with_context(|| format!("expected ALARM for {names:?}, got {seen:?}"))?;
    Ok(all)
}

fn states(events: &[Value]) -> Vec<&str> {
    events.iter().filter_map(|event| event["detail"]["state"]["value"].as_str()).collect()
}

/// Checks that each event starts from the state that the one before it reached, so that none is lost or repeated.
fn check_chain(events: &[Value]) -> Outcome {
    let previous: Vec<_> = events.iter().filter_map(|it| it["detail"]["previousState"]["value"].as_str()).collect();
    let expected: Vec<_> = std::iter::once("INSUFFICIENT_DATA").chain(states(events)).take(events.len()).collect();
    let alarms = states(events).into_iter().filter(|state| *state == "ALARM").count();
    ensure!(previous == expected && alarms == 1, "{}", json!(events));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_staged_failure_fires_its_alarm_and_its_alert() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.queued(QUEUE, PATTERN).await?;
    client.bus(HEALTHY).await?;
    client.rule(HEALTHY, HEALTHY, r#"{"source":["shop"]}"#).await?;
    let index = client.targets(HEALTHY, HEALTHY, vec![target("q", &client.queue(HEALTHY).await?)]).await?;
    client.put_after(index, event_for(HEALTHY)).await?;
    let mut quiet = Vec::new();
    for symptom in [UNMATCHED, FAILED, BACKLOG] {
        quiet.push(watch(&client, HEALTHY, symptom, 30).await?);
    }
    let before = daemon.metrics()?;

    let (mut staged, mut names, mut alerts) = (Vec::new(), Vec::new(), Vec::new());
    for failure in failures::ALL {
        names.push(watch(&client, &failure.name(), symptom(failure), 30).await?);
        alerts.push((symptom(failure).3, failure.name()));
        staged.push(failures::stage(&client, &daemon, failure).await?);
        client.put_one(event_for(HEALTHY)).await?;
    }
    let events = collect(&client, &names).await?;
    for name in &names {
        check_chain(&events[name])?;
    }
    for name in &quiet {
        reaches(&client, name, |alarm| alarm.state() == AlarmState::Ok).await?;
        ensure!(events.get(name).is_none_or(|it| !states(it).contains(&"ALARM")), "{name}: {:?}", events[name]);
    }
    let event = events["shop-5.FailedInvocations"].last().context("no event")?;
    let metric = &event["detail"]["configuration"]["metrics"][0]["metricStat"]["metric"];
    ensure!(metric["dimensions"] == json!({"EventBusName": "shop-5", "RuleName": "shop-5"}), "{event}");
    ensure!(event["resources"] == json!([describe(&client, "shop-5.FailedInvocations").await?.arn]), "{event}");

    prometheus::check_scrapes(&before, &daemon.metrics()?, &alerts)?;
    drop(staged);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_leader_loses_and_repeats_no_event() -> Outcome {
    let plan = Plan { groups: 2, ..Plan::zones(3) };
    let mut nodes = Nodes::form(&plan).await?;
    let leader = nodes.leader(0, &nodes.numbers()).await?;
    let others = nodes.others(leader);
    // The counts are on the node that gets the events, which must survive.
    let client = nodes.client(others[0]).await?;
    client.queued(QUEUE, PATTERN).await?;
    client.bus("early").await?;
    client.bus("late").await?;
    let names = [watch(&client, "early", UNMATCHED, 30).await?, watch(&client, "late", UNMATCHED, 1).await?];
    reaches(&client, &names[1], |alarm| alarm.evaluation_time.is_some()).await?;

    // One change is stored just before the leader fails. The other is in a single period, which it has not evaluated.
    client.put_one(event_for("early")).await?;
    reaches(&client, &names[0], |alarm| alarm.state() == AlarmState::Alarm).await?;
    client.put_one(event_for("late")).await?;
    nodes.node_mut(leader)?.kill9()?;

    let note = format!("The data is incomplete, so ALARM cannot end: node {leader} did not answer.");
    for name in &names {
        reaches(&client, name, |alarm| alarm.state() != AlarmState::Unknown && alarm.notes == [note.clone()]).await?;
    }
    for group in 1..=plan.groups {
        nodes.leader(group, &others).await?;
    }
    let events = collect(&client, &names).await?;
    names.iter().try_for_each(|name| check_chain(&events[name]))
}
