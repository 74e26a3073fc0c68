//! Alarms in the files of `plan`, `apply` and `export`. Files hold settings, never a state.

use bascule_api::fields::Fields;
use bascule_api::json;
use bascule_api::v1::{
    ComparisonOperator, CreateAlarmRequest, DeleteAlarmRequest, DescribeAlarmRequest, ListAlarmsRequest,
    TagResourceRequest, TreatMissingData, UntagResourceRequest, UpdateAlarmRequest, Warning,
};
use bascule_model::limits::{ALARM_BAND_DEFAULT_SPREADS, ALARM_HISTORY_DEFAULT_PERIODS, ALARM_PERIOD_DEFAULT_S};

use super::as_create;
use crate::client::{ApiClient, list_all, send_change};
use crate::error::Error;
use crate::folder::generic::{Definition, Presence, ResourceType};
use crate::folder::plan::StepAction;
use crate::verbs::resource::without_default;
use crate::verbs::{WriteArgs, required_field};

/// The description of alarms for `plan`, `apply` and `export`.
pub static TYPE: ResourceType = ResourceType {
    noun: "alarm",
    plural: "alarms",
    title: "alarm",
    section: "Alarms",
    arn_type: "alarm",
    is_optional: true,
    fields: &[
        ("name", Presence::Required),
        ("description", Presence::Optional),
        ("metric_name", Presence::Required),
        ("event_bus_name", Presence::Optional),
        ("rule", Presence::Optional),
        ("statistic", Presence::Optional),
        ("period_seconds", Presence::Optional),
        ("evaluation_periods", Presence::Optional),
        ("datapoints_to_alarm", Presence::Optional),
        ("comparison_operator", Presence::Optional),
        ("threshold", Presence::Optional),
        ("band_width", Presence::Optional),
        ("history_periods", Presence::Optional),
        ("treat_missing_data", Presence::Optional),
        ("tags", Presence::Optional),
    ],
    key: json::member_name::<CreateAlarmRequest>,
    parse: |node| json::decode(node).map(definition).map_err(|error| error.source),
    list: |client| Box::pin(list(client)),
    write: |client, action, alarm, writing| Box::pin(write(client, action, alarm, writing)),
};

fn definition(it: CreateAlarmRequest) -> Definition {
    let it = CreateAlarmRequest {
        period_seconds: without_default(it.period_seconds, ALARM_PERIOD_DEFAULT_S),
        evaluation_periods: without_default(it.evaluation_periods, 1),
        comparison_operator: without_default(it.comparison_operator, ComparisonOperator::GreaterThanThreshold.into()),
        band_width: without_default(it.band_width, ALARM_BAND_DEFAULT_SPREADS),
        history_periods: without_default(it.history_periods, ALARM_HISTORY_DEFAULT_PERIODS),
        treat_missing_data: without_default(it.treat_missing_data, TreatMissingData::Missing.into()),
        ..it
    };
    TYPE.definition(&it.name, &it)
}

async fn list(client: &ApiClient) -> Result<Vec<Definition>, Error> {
    let all = list_all!(*client, ListAlarmsRequest { name_prefix: String::new(), allow_stale: false }, alarms);
    let requests = all.iter().map(|it| CreateAlarmRequest { tags: it.tags.clone(), ..as_create(&Fields::of(it)) });
    Ok(requests.map(definition).collect())
}

async fn write(
    client: &ApiClient,
    action: StepAction,
    alarm: &Definition,
    writing: &WriteArgs,
) -> Result<Vec<Warning>, Error> {
    let wanted: CreateAlarmRequest = alarm.request()?;
    match action {
        StepAction::Create => {
            let (request_id, validate_only) = (client.request_id(None)?, writing.validate_only);
            client.write(CreateAlarmRequest { request_id, validate_only, ..wanted }).await?;
        }
        StepAction::Update => update(client, wanted, writing).await?,
        StepAction::Delete => {
            send_change!(*client, *writing, DeleteAlarmRequest { name: wanted.name });
        }
    }
    Ok(Vec::new())
}

/// Sends the tags only if they differ, because they need a permission of their own.
async fn update(client: &ApiClient, wanted: CreateAlarmRequest, writing: &WriteArgs) -> Result<(), Error> {
    let described = client.read(DescribeAlarmRequest { name: wanted.name.clone(), allow_stale: false }).await?;
    let old = required_field(described.alarm, "DescribeAlarm", "alarm")?;
    send_change!(
        *client,
        *writing,
        UpdateAlarmRequest {
            name: wanted.name,
            description: Some(wanted.description),
            metric_name: Some(wanted.metric_name),
            event_bus_name: Some(wanted.event_bus_name),
            rule: Some(wanted.rule),
            statistic: Some(wanted.statistic),
            period_seconds: Some(wanted.period_seconds),
            evaluation_periods: Some(wanted.evaluation_periods),
            datapoints_to_alarm: Some(wanted.datapoints_to_alarm),
            comparison_operator: Some(wanted.comparison_operator),
            threshold: Some(wanted.threshold),
            band_width: Some(wanted.band_width),
            history_periods: Some(wanted.history_periods),
            treat_missing_data: Some(wanted.treat_missing_data),
        }
    );
    let tag_keys: Vec<String> = old.tags.keys().filter(|key| !wanted.tags.contains_key(*key)).cloned().collect();
    if !tag_keys.is_empty() {
        send_change!(*client, *writing, UntagResourceRequest { resource_arn: old.arn.clone(), tag_keys });
    }
    if wanted.tags.iter().any(|(key, value)| old.tags.get(key) != Some(value)) {
        send_change!(*client, *writing, TagResourceRequest { resource_arn: old.arn, tags: wanted.tags });
    }
    Ok(())
}
