//! Converts the Scheduler's schedules and their groups.

use serde_json::{Value, json};

use bascule_model::schedule::UNIVERSAL_ACTIONS;

use crate::catalog::schedules::GROUP;
use crate::import::convert::Converter;
use crate::import::convert::events::{dead_letter_config, role_arn};
use crate::import::resource::{Converted, Properties, invalid, last_segment, unsupported};

pub(super) fn group(converter: &mut Converter<'_>, properties: &mut Properties) -> Converted<()> {
    let mut group = properties.extract(&["Name"]);
    group["Tags"] = converter.tags(properties)?;
    converter.add(&json!({"ScheduleGroups": [group]}))
}

pub(super) fn schedule(converter: &mut Converter<'_>, properties: &mut Properties) -> Converted<()> {
    let Some(given) = properties.nested("Target")? else { return invalid("`Target` is missing") };
    let mut schedule = properties.extract(&[
        "Name",
        "Description",
        "ScheduleExpression",
        "ScheduleExpressionTimezone",
        "StartDate",
        "EndDate",
        "State",
        "ActionAfterCompletion",
    ]);
    schedule["Target"] = target(converter, given)?;
    if let Some(mut window) = properties.nested("FlexibleTimeWindow")?
        && window.optional("Mode")?.as_deref() == Some("FLEXIBLE")
    {
        schedule["FlexibleTimeWindow"] = window.extract(&["MaximumWindowInMinutes"]);
    }
    let group =
        properties.optional("GroupName")?.map_or_else(|| "default".to_owned(), |it| last_segment(&it).to_owned());
    if group != "default" && converter.setup.generic.named(GROUP.title, &group).is_none() {
        converter
            .note(format!("it needs the schedule group `{group}`, which is not imported; create it before `apply`"));
    }
    if schedule["ScheduleExpression"].as_str().is_some_and(|it| it.starts_with("at("))
        && schedule["State"] != "DISABLED"
    {
        converter.note("if its time has passed, `apply` runs it at once, even if it has run in AWS; remove it then");
    }
    schedule["GroupName"] = json!(group);
    // These report the schedule's status.
    properties.extract(&["CreationDate", "LastModificationDate"]);
    converter.add(&json!({"Schedules": [schedule]}))
}

fn target(converter: &mut Converter<'_>, mut properties: Properties) -> Converted<Value> {
    let given = properties.required("Arn")?;
    let arn = match given.split_once(":scheduler:::aws-sdk:") {
        Some((_, action)) if UNIVERSAL_ACTIONS.contains(&action) => {
            converter.note("the input of its universal target is copied unchanged; check the ARN or URL in it");
            given
        }
        Some((_, action)) => {
            return unsupported(format!("Bascule cannot call `{action}`, only {}", UNIVERSAL_ACTIONS.join(", ")));
        }
        None if converter.relocation.stays_in_aws(&given) => given,
        None => converter.dependency(&given)?,
    };
    let mut target =
        properties.extract(&["Input", "RetryPolicy", "EventBridgeParameters", "SqsParameters", "KinesisParameters"]);
    target["Arn"] = json!(arn);
    target["RoleArn"] = role_arn(converter, &mut properties)?;
    if target["RoleArn"].is_null() {
        return invalid("`RoleArn` is missing in its `Target`");
    }
    target["DeadLetterConfig"] = dead_letter_config(converter, &mut properties)?;
    converter.skip_rest("its target: ", properties);
    Ok(target)
}
