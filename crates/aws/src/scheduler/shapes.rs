//! Reads and writes the Scheduler's shapes of schedules, targets and groups.

use serde_json::{Value, json};

use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_api::v1::{self, ActionAfterCompletion, FlexibleTimeWindowMode, ScheduleState};
use bascule_model::time::Millis;

use crate::query::{Params, invalid};
use crate::rest::{compact, seconds};

/// Takes `State`.
pub(super) fn state(params: &mut Params) -> Result<i32, Refusal> {
    let state = match params.choice("State", &["ENABLED", "DISABLED"])? {
        None => ScheduleState::Unspecified,
        Some("ENABLED") => ScheduleState::Enabled,
        Some(_) => ScheduleState::Disabled,
    };
    Ok(state.into())
}

/// Reads a structure, and refuses the members that `read` leaves.
fn nested<T>(
    params: &mut Params,
    name: &str,
    read: fn(&mut Params) -> Result<T, Refusal>,
) -> Result<Option<T>, Refusal> {
    let mut members = params.structure(name)?;
    if members.finish().is_ok() {
        return Ok(None);
    }
    let value = read(&mut members)?;
    members.finish().map(|()| Some(value))
}

/// Reads all remaining parameters of a create or an update.
pub(super) fn definition(mut params: Params) -> Result<v1::CreateScheduleRequest, Refusal> {
    if !params.text_or_empty("KmsKeyArn")?.is_empty() {
        let problem = "is not supported: the cluster's own key encrypts schedules. Leave it out";
        return Err(invalid("KmsKeyArn", problem));
    }
    let mut date = |name| params.epoch_seconds(name).map(|time| time.map(|seconds| timestamp(Millis(seconds * 1_000))));
    let (start_date, end_date) = (date("StartDate")?, date("EndDate")?);
    let action = match params.choice("ActionAfterCompletion", &["NONE", "DELETE"])? {
        Some("DELETE") => ActionAfterCompletion::Delete,
        _ => ActionAfterCompletion::None,
    };
    let definition = v1::CreateScheduleRequest {
        group_name: params.text_or_empty("GroupName")?,
        description: params.text_or_empty("Description")?,
        schedule_expression: params.required("ScheduleExpression")?,
        schedule_expression_timezone: params.text_or_empty("ScheduleExpressionTimezone")?,
        start_date,
        end_date,
        flexible_time_window: nested(&mut params, "FlexibleTimeWindow", read_window)?,
        state: state(&mut params)?,
        action_after_completion: action.into(),
        target: nested(&mut params, "Target", read_target)?,
        ..Default::default()
    };
    params.finish().map(|()| definition)
}

fn read_window(window: &mut Params) -> Result<v1::FlexibleTimeWindow, Refusal> {
    let mode = match window.choice("Mode", &["OFF", "FLEXIBLE"])? {
        Some("FLEXIBLE") => FlexibleTimeWindowMode::Flexible,
        _ => FlexibleTimeWindowMode::Off,
    };
    Ok(v1::FlexibleTimeWindow {
        mode: mode.into(),
        maximum_window_in_minutes: window.number("MaximumWindowInMinutes")?,
    })
}

fn read_target(target: &mut Params) -> Result<v1::ScheduleTarget, Refusal> {
    Ok(v1::ScheduleTarget {
        arn: target.required("Arn")?,
        role_arn: target.required("RoleArn")?,
        input: target.text_or_empty("Input")?,
        retry_policy: nested(target, "RetryPolicy", |it| {
            Ok(v1::RetryPolicy {
                maximum_retry_attempts: it.number("MaximumRetryAttempts")?,
                maximum_event_age_seconds: it.number("MaximumEventAgeInSeconds")?,
            })
        })?,
        dead_letter_config: nested(target, "DeadLetterConfig", |it| {
            Ok(v1::DeadLetterConfig { arn: it.text_or_empty("Arn")? })
        })?,
        event_bridge_parameters: nested(target, "EventBridgeParameters", |it| {
            Ok(v1::ScheduleEventParameters { detail_type: it.required("DetailType")?, source: it.required("Source")? })
        })?,
        sqs_parameters: nested(target, "SqsParameters", |it| {
            Ok(v1::SqsParameters { message_group_id: it.text_or_empty("MessageGroupId")? })
        })?,
        kinesis_parameters: nested(target, "KinesisParameters", |it| {
            Ok(v1::ScheduleKinesisParameters { partition_key: it.required("PartitionKey")? })
        })?,
    })
}

pub(super) fn group(group: &v1::ScheduleGroup) -> Value {
    json!({
        "Arn": group.arn,
        "Name": group.name,
        "State": if group.state() == v1::ScheduleGroupState::Deleting { "DELETING" } else { "ACTIVE" },
        "CreationDate": seconds(group.creation_time),
        "LastModificationDate": seconds(group.last_modified_time),
    })
}

pub(super) fn summary(schedule: &v1::Schedule) -> Value {
    json!({
        "Arn": schedule.arn,
        "Name": schedule.name,
        "GroupName": schedule.group_name,
        "State": if schedule.state() == ScheduleState::Disabled { "DISABLED" } else { "ENABLED" },
        "CreationDate": seconds(schedule.creation_time),
        "LastModificationDate": seconds(schedule.last_modified_time),
        "Target": schedule.target.as_ref().map(|target| json!({ "Arn": target.arn })),
    })
}

pub(super) fn schedule(schedule: &v1::Schedule) -> Value {
    let deletes = schedule.action_after_completion() == ActionAfterCompletion::Delete;
    let mut shown = summary(schedule);
    shown["Description"] = json!(schedule.description);
    shown["ScheduleExpression"] = json!(schedule.schedule_expression);
    shown["ScheduleExpressionTimezone"] = json!(schedule.schedule_expression_timezone);
    shown["StartDate"] = json!(seconds(schedule.start_date));
    shown["EndDate"] = json!(seconds(schedule.end_date));
    shown["ActionAfterCompletion"] = json!(if deletes { "DELETE" } else { "NONE" });
    shown["FlexibleTimeWindow"] = match schedule.flexible_time_window.and_then(|it| it.maximum_window_in_minutes) {
        Some(minutes) => json!({ "Mode": "FLEXIBLE", "MaximumWindowInMinutes": minutes }),
        None => json!({ "Mode": "OFF" }),
    };
    shown["Target"] = json!(schedule.target.as_ref().map(target));
    compact(shown)
}

fn target(target: &v1::ScheduleTarget) -> Value {
    let retry = target.retry_policy.unwrap_or_default();
    let event = target.event_bridge_parameters.as_ref();
    compact(json!({
        "Arn": target.arn,
        "RoleArn": target.role_arn,
        "Input": target.input,
        "RetryPolicy": {
            "MaximumRetryAttempts": retry.maximum_retry_attempts,
            "MaximumEventAgeInSeconds": retry.maximum_event_age_seconds,
        },
        "DeadLetterConfig": target.dead_letter_config.as_ref().map(|it| json!({ "Arn": it.arn })),
        "EventBridgeParameters": event.map(|it| json!({ "DetailType": it.detail_type, "Source": it.source })),
        "SqsParameters": target.sqs_parameters.as_ref().map(|it| json!({ "MessageGroupId": it.message_group_id })),
        "KinesisParameters": target.kinesis_parameters.as_ref().map(|it| json!({ "PartitionKey": it.partition_key })),
    }))
}
