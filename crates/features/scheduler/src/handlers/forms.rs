//! Converts schedules between the API's form and the stored one, and validates what needs no other resource.

use bascule_api::status::Refusal;
use bascule_api::time::{millis, timestamp};
use bascule_api::v1::{self, ActionAfterCompletion, FlexibleTimeWindowMode, ScheduleState, ScheduleTarget};
use bascule_handlers::message_attributes;
use bascule_ingress::errors;
use bascule_ingress::services::Services;
use bascule_model::arn::Scope;
use bascule_model::fault::Fault;
use bascule_model::limits::{DESCRIPTION_LIMIT_CHARS, SCHEDULE_INPUT_LIMIT_BYTES};
use bascule_model::schedule::TOPIC_MEMBER_PREFIX;
use bascule_model::schedule::timetable::{Timetable, Timing, WINDOW_LIMIT_MINUTES};
use bascule_model::time::Millis;
use bascule_permissions::universal_targets;
use bascule_statemachine::codec::control::schedules::ScheduleSpec;
use bascule_statemachine::codec::payload::MessageAttribute;
use bascule_statemachine::level::Feature;
use bascule_view::View;

const UTC: &str = "UTC";

/// Returns the stored form of everything but the target's shared settings, and those as a rule's target would have them.
pub(super) fn from_api(
    view: &View,
    given: &v1::CreateScheduleRequest,
    scope: &Scope,
) -> Result<(ScheduleSpec, v1::Target), Refusal> {
    Fault::check_max_chars("Description", &given.description, DESCRIPTION_LIMIT_CHARS).map_err(errors::fault)?;
    let unknown =
        |field, values, number: i32| errors::field(field, format!("it must be {values}"), &number.to_string());
    let (state, action) = (given.state, given.action_after_completion);
    let action = ActionAfterCompletion::try_from(action)
        .map_err(|_| unknown("ActionAfterCompletion", "NONE or DELETE", action))?;
    let date = |field, time: Option<Option<Millis>>| {
        let invalid = || errors::field(field, "it must be in the years 1970 to 9999", "");
        let checked = |time: Option<Millis>| time.filter(|it| *it <= Millis::LAST).map(|it| it.0).ok_or_else(invalid);
        // The empty message means none.
        time.filter(|time| *time != Some(Millis(0))).map(checked).transpose()
    };
    let mut spec = ScheduleSpec {
        expression: given.schedule_expression.clone(),
        time_zone: if given.schedule_expression_timezone == UTC { "" } else { &given.schedule_expression_timezone }
            .to_owned(),
        start_ms: date("StartDate", given.start_date.as_ref().map(millis))?,
        end_ms: date("EndDate", given.end_date.as_ref().map(millis))?,
        window_minutes: window_minutes(given.flexible_time_window.unwrap_or_default())?,
        is_disabled: state_of(state)? == ScheduleState::Disabled,
        deletes_itself: action == ActionAfterCompletion::Delete,
        description: given.description.clone(),
        ..ScheduleSpec::default()
    };
    spec.at_ms = Timetable::parse(&spec.timing()).map_err(errors::fault)?.only_time().map(|time| time.0);
    if let (Some(start), Some(end), None) = (spec.start_ms, spec.end_ms, spec.at_ms)
        && end < start
    {
        return Err(errors::field("EndDate", "it must not be before StartDate", &Millis(end).to_string()));
    }
    let target = given.target.as_ref().ok_or_else(|| errors::field("Target", "a schedule needs a target", ""))?;
    if target.input.len() > SCHEDULE_INPUT_LIMIT_BYTES {
        let reason = format!("it may have at most {SCHEDULE_INPUT_LIMIT_BYTES} bytes");
        return Err(errors::field("Target.Input", reason, &target.input.len().to_string()));
    }
    let mut ordinary = target.clone();
    if let Some(universal) = universal_targets::translate(target, scope).map_err(errors::fault)? {
        if universal.has_deduplication_id {
            Services::require_feature(view, Feature::DeliveryDeduplication)?;
        }
        (spec.universal_arn, spec.universal_input) = (target.arn.clone(), target.input.clone());
        spec.attributes = message_attributes::from_api(universal.attributes)?;
        spec.attributes.extend(universal.topic_members.into_iter().map(|(name, value)| MessageAttribute {
            name: format!("{TOPIC_MEMBER_PREFIX}{name}"),
            data_type: "String".to_owned(),
            value: value.into(),
        }));
        ordinary = universal.target;
    }
    let shared = split_target(ordinary, &mut spec)?;
    Ok((spec, shared))
}

/// Refuses a recurring schedule that would never run. One that has ended can still be disabled, or changed otherwise.
pub(super) fn check_will_run(spec: &ScheduleSpec, old: Option<&ScheduleSpec>, now: Millis) -> Result<(), Refusal> {
    let times =
        |it: &ScheduleSpec| (it.expression.clone(), it.time_zone.clone(), it.start_ms, it.end_ms, it.is_disabled);
    if spec.is_disabled || spec.at_ms.is_some() || old.map(times) == Some(times(spec)) {
        return Ok(());
    }
    let is_due = |end| {
        let table = Timetable::parse(&Timing { since: now, end, ..spec.timing() });
        table.is_ok_and(|table| table.next_after(Millis(0)).is_some())
    };
    match spec.end_ms.map(Millis) {
        end if is_due(end) => Ok(()),
        Some(end) if is_due(None) => {
            let reason = format!("the schedule would never run: it has no due time between now, {now}, and this date");
            Err(errors::field("EndDate", reason, &end.to_string()))
        }
        _ => {
            let reason = "the schedule would never run: the expression has no due time after now and the start date";
            Err(errors::field("ScheduleExpression", reason, &spec.expression))
        }
    }
}

pub(super) fn state_of(number: i32) -> Result<ScheduleState, Refusal> {
    let invalid = |_| errors::field("State", "it must be ENABLED or DISABLED", &number.to_string());
    ScheduleState::try_from(number).map_err(invalid)
}

fn window_minutes(window: v1::FlexibleTimeWindow) -> Result<u32, Refusal> {
    use FlexibleTimeWindowMode::{Flexible, Off, Unspecified};
    match (FlexibleTimeWindowMode::try_from(window.mode), window.maximum_window_in_minutes) {
        (Ok(Unspecified | Off), None) => Ok(0),
        (Ok(Unspecified | Flexible), Some(minutes @ 1..=WINDOW_LIMIT_MINUTES)) => Ok(minutes),
        (_, minutes) => {
            let reason =
                format!("it must be 1 to {WINDOW_LIMIT_MINUTES} in the mode FLEXIBLE, and absent in the mode OFF");
            let value = minutes.map_or_else(|| "absent".to_owned(), |minutes| minutes.to_string());
            Err(errors::field("FlexibleTimeWindow.MaximumWindowInMinutes", reason, &value))
        }
    }
}

/// Moves what a run sends into `spec`, and returns the rest.
fn split_target(target: ScheduleTarget, spec: &mut ScheduleSpec) -> Result<v1::Target, Refusal> {
    let ScheduleTarget { arn, role_arn, input, retry_policy, dead_letter_config, .. } = target;
    let text = |field: &str, text: String, limit_chars: usize| match text.chars().count() {
        count if (1..=limit_chars).contains(&count) => Ok(text),
        count => Err(errors::field(field, format!("it must have 1 to {limit_chars} characters"), &count.to_string())),
    };
    if let Some(event) = target.event_bridge_parameters {
        spec.source = text("Target.EventBridgeParameters.Source", event.source, 256)?;
        spec.detail_type = text("Target.EventBridgeParameters.DetailType", event.detail_type, 128)?;
    }
    let group = target.sqs_parameters.map(|it| it.message_group_id).filter(|group| !group.is_empty());
    spec.key = match (service(&arn), group, target.kinesis_parameters) {
        (_, None, None) => String::new(),
        ("sqs" | "sns", Some(group), None) => text("Target.SqsParameters.MessageGroupId", group, 128)?,
        ("kinesis", None, Some(it)) => text("Target.KinesisParameters.PartitionKey", it.partition_key, 256)?,
        _ => {
            let reason = "only a queue or a topic takes SqsParameters, and only a stream takes KinesisParameters";
            return Err(errors::field("Target.Arn", reason, &arn));
        }
    };
    spec.input = input;
    Ok(v1::Target { arn, role_arn, retry_policy, dead_letter_config, ..v1::Target::default() })
}

fn service(arn: &str) -> &str {
    arn.split(':').nth(2).unwrap_or_default()
}

/// Returns what a listing shows of a definition.
pub(super) fn summary(spec: &ScheduleSpec) -> v1::Schedule {
    let stored = spec.target.as_ref().map_or("", |target| target.arn.as_str());
    let arn = if spec.universal_arn.is_empty() { stored } else { &spec.universal_arn };
    v1::Schedule {
        schedule_expression: spec.expression.clone(),
        schedule_expression_timezone: if spec.time_zone.is_empty() { UTC } else { &spec.time_zone }.to_owned(),
        state: if spec.is_disabled { ScheduleState::Disabled } else { ScheduleState::Enabled }.into(),
        target: Some(ScheduleTarget { arn: arn.to_owned(), ..ScheduleTarget::default() }),
        ..v1::Schedule::default()
    }
}

/// Returns the whole definition, with its defaults.
pub(super) fn to_api(spec: ScheduleSpec) -> v1::Schedule {
    let (mut shown, stored) = (summary(&spec), spec.target.unwrap_or_default());
    let target = shown.target.get_or_insert_default();
    target.role_arn = stored.role;
    target.retry_policy = Some(v1::RetryPolicy {
        maximum_retry_attempts: Some(stored.retry_attempts),
        maximum_event_age_seconds: Some(stored.retry_age_s),
    });
    target.dead_letter_config = Some(v1::DeadLetterConfig { arn: stored.dead_letter }).filter(|it| !it.arn.is_empty());
    if spec.universal_arn.is_empty() {
        target.input = spec.input;
        let event = v1::ScheduleEventParameters { detail_type: spec.detail_type, source: spec.source };
        target.event_bridge_parameters = Some(event).filter(|event| !event.source.is_empty());
        match service(&stored.arn) {
            _ if spec.key.is_empty() => {}
            "kinesis" => target.kinesis_parameters = Some(v1::ScheduleKinesisParameters { partition_key: spec.key }),
            _ => target.sqs_parameters = Some(v1::SqsParameters { message_group_id: spec.key }),
        }
    } else {
        target.input = spec.universal_input;
    }
    let minutes = Some(spec.window_minutes).filter(|minutes| *minutes != 0);
    let mode = if minutes.is_some() { FlexibleTimeWindowMode::Flexible } else { FlexibleTimeWindowMode::Off };
    let action = if spec.deletes_itself { ActionAfterCompletion::Delete } else { ActionAfterCompletion::None };
    v1::Schedule {
        description: spec.description,
        start_date: spec.start_ms.map(|time| timestamp(Millis(time))),
        end_date: spec.end_ms.map(|time| timestamp(Millis(time))),
        flexible_time_window: Some(v1::FlexibleTimeWindow { mode: mode.into(), maximum_window_in_minutes: minutes }),
        action_after_completion: action.into(),
        ..shown
    }
}

#[cfg(test)]
mod tests {
    use bascule_model::name::AccountId;

    use super::*;

    #[test]
    fn a_schedule_that_would_never_run_is_refused() {
        let now = Millis::parse("2027-01-01T00:30:00Z").unwrap();
        let spec =
            |expression: &str, end_ms| ScheduleSpec { expression: expression.to_owned(), end_ms, ..Default::default() };
        let (ended, soon) = (spec("rate(1 hour)", Some(1)), Some(now.0 + 60_000));
        let disabled = ScheduleSpec { is_disabled: true, ..ended.clone() };
        for (new, old, expected) in [
            (&spec("rate(1 hour)", soon), None, ""),
            (&spec("cron(0 * * * ? *)", soon), None, "EndDate"),
            (&spec("cron(0 0 1 1 ? 2020)", soon), None, "ScheduleExpression"),
            (&spec("cron(0 0 30 2 ? *)", None), None, "ScheduleExpression"),
            (&ended, None, "EndDate"),
            (&ended, Some(&ended), ""),
            (&disabled, Some(&ended), ""),
            (&ended, Some(&disabled), "EndDate"),
        ] {
            let field = check_will_run(new, old, now).err().map(|refusal| refusal.fields[0].subject.clone());
            assert_eq!(field.unwrap_or_default(), expected, "{}", new.expression);
        }
    }

    #[test]
    fn an_invalid_definition_is_refused_with_its_field() {
        type Change = fn(&mut v1::CreateScheduleRequest, &mut ScheduleTarget);
        fn window(mode: FlexibleTimeWindowMode, minutes: Option<u32>) -> v1::FlexibleTimeWindow {
            v1::FlexibleTimeWindow { mode: mode.into(), maximum_window_in_minutes: minutes }
        }
        let length = "FlexibleTimeWindow.MaximumWindowInMinutes";
        let rows: [(Change, &str); 13] = [
            (|_, _| {}, ""),
            (|it, _| it.schedule_expression.clear(), "ScheduleExpression"),
            (|it, _| it.schedule_expression_timezone = "CEST+2".to_owned(), "ScheduleExpressionTimezone"),
            (|it, _| it.state = 9, "State"),
            (|it, _| it.end_date = Some(timestamp(Millis::LAST)), ""),
            (|it, _| it.end_date = Some(timestamp(Millis::LAST.plus(1))), "EndDate"),
            (|it, _| it.flexible_time_window = Some(window(FlexibleTimeWindowMode::Off, Some(5))), length),
            (|it, _| it.flexible_time_window = Some(window(FlexibleTimeWindowMode::Flexible, None)), length),
            (|it, _| it.flexible_time_window = Some(window(FlexibleTimeWindowMode::Flexible, Some(1_441))), length),
            (
                |it, _| (it.start_date, it.end_date) = (Some(timestamp(Millis(2))), Some(timestamp(Millis(1)))),
                "EndDate",
            ),
            (|_, it| it.input = "x".repeat(SCHEDULE_INPUT_LIMIT_BYTES + 1), "Target.Input"),
            (|_, it| it.kinesis_parameters = Some(v1::ScheduleKinesisParameters::default()), "Target.Arn"),
            (
                |_, it| it.event_bridge_parameters = Some(v1::ScheduleEventParameters::default()),
                "Target.EventBridgeParameters.Source",
            ),
        ];
        let scope = Scope::new("aws", "eu-west-1", AccountId::from_number(1).unwrap()).unwrap();
        for (change, expected) in rows {
            let mut given = v1::CreateScheduleRequest::default();
            "rate(1 day)".clone_into(&mut given.schedule_expression);
            let arn = "arn:aws:sqs:eu-west-1:000000000001:q".to_owned();
            let mut target = ScheduleTarget { arn, ..ScheduleTarget::default() };
            change(&mut given, &mut target);
            given.target = Some(target);
            let field =
                from_api(&View::default(), &given, &scope).err().map(|refusal| refusal.fields[0].subject.clone());
            assert_eq!(field.unwrap_or_default(), expected);
        }
    }
}
