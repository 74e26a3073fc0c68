//! Schedules and their groups. Programs create one-time schedules in large numbers, so only those in a folder count.

use bascule_api::fields::Fields;
use bascule_api::v1::{self, ActionAfterCompletion, FlexibleTimeWindowMode, ScheduleState};
use bascule_cli_io::client::operation::Operations;
use bascule_model::arn::Scope;
use bascule_model::limits::{
    ACCOUNT_SCHEDULE_GROUPS_LIMIT_COUNT, EVENT_AGE_LIMIT_SECONDS, RETRY_ATTEMPTS_LIMIT_ATTEMPTS,
};

use crate::resource_type::ResourceType;

/// Groups of schedules.
pub static GROUP: ResourceType = ResourceType {
    limit: Some(("schedule groups per account", ACCOUNT_SCHEDULE_GROUPS_LIMIT_COUNT)),
    automatic: &["default"],
    ..ResourceType::new(
        "schedule group",
        "schedule groups",
        "schedule-group",
        Operations::of::<
            v1::CreateScheduleGroupRequest,
            v1::DescribeScheduleGroupRequest,
            v1::UpdateScheduleGroupRequest,
            v1::DeleteScheduleGroupRequest,
            v1::ListScheduleGroupsRequest,
        >(),
    )
};

/// Schedules.
pub static SCHEDULE: ResourceType = ResourceType {
    parent: Some((&GROUP, "group_name")),
    required: &["schedule_expression", "target"],
    needs_describe: true,
    list_filter: Some(|| Fields::of(&v1::ListSchedulesRequest { recurring_only: true, ..Default::default() })),
    has_ended: |shown| {
        let schedule: v1::Schedule = shown.message();
        schedule.state() == ScheduleState::Enabled && schedule.next_runs.is_empty()
    },
    normalize: without_defaults,
    ..ResourceType::new(
        "schedule",
        "schedules",
        "schedule",
        Operations::of::<
            v1::CreateScheduleRequest,
            v1::DescribeScheduleRequest,
            v1::UpdateScheduleRequest,
            v1::DeleteScheduleRequest,
            v1::ListSchedulesRequest,
        >(),
    )
};

/// An update resets what it leaves out, so it needs no defaults.
fn without_defaults(mut settings: Fields, _: Option<&Scope>) -> Fields {
    settings.clear_equal(&Fields::of(&v1::CreateScheduleRequest {
        schedule_expression_timezone: "UTC".to_owned(),
        state: ScheduleState::Enabled.into(),
        action_after_completion: ActionAfterCompletion::None.into(),
        ..Default::default()
    }));
    let mut schedule: v1::CreateScheduleRequest = settings.message();
    if let Some(window) = &mut schedule.flexible_time_window
        && window.mode() == FlexibleTimeWindowMode::Unspecified
    {
        window.set_mode(FlexibleTimeWindowMode::Flexible);
    }
    let is_off = |it: &mut v1::FlexibleTimeWindow| {
        it.mode() == FlexibleTimeWindowMode::Off && it.maximum_window_in_minutes.is_none()
    };
    schedule.flexible_time_window.take_if(is_off);
    if let Some(target) = &mut schedule.target {
        let retry = target.retry_policy.get_or_insert_default();
        retry.maximum_retry_attempts.take_if(|attempts| *attempts == RETRY_ATTEMPTS_LIMIT_ATTEMPTS);
        retry.maximum_event_age_seconds.take_if(|age| *age == EVENT_AGE_LIMIT_SECONDS);
        target.retry_policy.take_if(|retry| *retry == v1::RetryPolicy::default());
        target.dead_letter_config.take_if(|queue| queue.arn.is_empty());
        target.sqs_parameters.take_if(|queue| queue.message_group_id.is_empty());
    }
    Fields::of(&schedule)
}
