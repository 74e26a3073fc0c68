//! Builds the event for a change of an alarm's state, in CloudWatch's form
//! (<https://docs.aws.amazon.com/AmazonCloudWatch/latest/monitoring/cloudwatch-and-eventbridge.html>).

use serde_json::{Map, Value, json};

use bascule_api::v1::Statistic;
use bascule_model::arn::Scope;
use bascule_model::event::Entry;
use bascule_model::id;
use bascule_model::name::BusName;
use bascule_model::time::Millis;
use bascule_statemachine::codec::control::alarms::{AlarmStatus, KIND};
use bascule_statemachine::codec::shard::{Origin, OriginKind};

use super::decision;
use crate::stored::{ALARM_EVENT, StoredAlarm};

/// Returns the event's origin, its entry, and the name by which the bus recognizes a repeat.
pub(super) fn of(
    scope: &Scope,
    alarm: &StoredAlarm,
    previous: &AlarmStatus,
    state: &AlarmStatus,
) -> (Origin, Entry, [u8; 16]) {
    let settings = &alarm.settings;
    let arn = format!("arn:{}:events:{}:{}:{KIND}/{}", scope.partition(), scope.region(), alarm.account, settings.name);
    let is_default = settings.event_bus_name.is_empty() && !settings.rule.is_empty();
    let bus = if is_default { BusName::DEFAULT } else { settings.event_bus_name.as_str() };
    let named =
        [("EventBusName", bus), ("RuleName", settings.rule.as_str()), ("QueueName", settings.queue_name.as_str())]
            .into_iter()
            .filter(|it| !it.1.is_empty());
    let dimensions: Map<String, Value> = named.map(|(key, name)| (key.to_owned(), Value::from(name))).collect();
    let (name, statistic) = decision::metric(settings);
    let stat = match statistic {
        Statistic::Unspecified | Statistic::Sum => "Sum",
        Statistic::Average => "Average",
        Statistic::Minimum => "Minimum",
        Statistic::Maximum => "Maximum",
        Statistic::SampleCount => "SampleCount",
        Statistic::P50 => "p50",
        Statistic::P99 => "p99",
    };
    let namespace = if settings.queue_name.is_empty() { "AWS/Events" } else { "AWS/SQS" };
    let metric = json!({"namespace": namespace, "name": name, "dimensions": dimensions});
    let metric_stat = json!({"metric": metric, "period": settings.period_seconds, "stat": stat});
    let detail = json!({
        "alarmName": settings.name,
        "state": status(state),
        "previousState": status(previous),
        "configuration": {
            "description": settings.description,
            "metrics": [{"id": "m1", "metricStat": metric_stat, "returnData": true}],
        },
    });
    let entry = Entry {
        source: ALARM_EVENT[0].to_owned(),
        detail_type: ALARM_EVENT[1].to_owned(),
        detail: detail.to_string(),
        resources: vec![arn.clone()],
        time: Some(Millis(state.since_ms)),
        ..Entry::default()
    };
    let name = id::hash("alarm change", &[&alarm.record.owner_uid.to_be_bytes(), &state.since_ms.to_be_bytes()]);
    (Origin::of(OriginKind::Alarm, arn), entry, name)
}

fn status(status: &AlarmStatus) -> Value {
    let seconds = Millis(status.since_ms).rfc3339_seconds();
    let timestamp = format!("{}.{:03}+0000", seconds.trim_end_matches('Z'), status.since_ms % 1_000);
    json!({"value": status.value().name(), "reason": status.reason, "timestamp": timestamp})
}
