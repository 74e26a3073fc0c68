//! Converts buses, their policies, rules and targets.

use std::collections::BTreeSet;

use bascule_api::partner::SOURCE_PREFIX;
use serde_json::{Value, json};

use crate::import::convert::{Converter, policies};
use crate::import::resource::{
    BUS, Converted, Obstacle, Properties, bus_name, check_resolved, invalid, to_list, unsupported,
};

fn note_partner(converter: &mut Converter<'_>, bus: &str) {
    if bus.starts_with(SOURCE_PREFIX) {
        converter
            .note(format!("an offer in AWS does not carry over; ask the partner to offer `{bus}` here before `apply`"));
    }
}

pub(super) fn bus(converter: &mut Converter<'_>, properties: &mut Properties) -> Converted<()> {
    let name = properties.required("Name")?;
    // The name of a partner bus implies its source.
    properties.0.retain(|key, value| key != "EventSourceName" || *value != name);
    note_partner(converter, &name);
    let log = properties.take("LogConfig");
    let is_logged = !(log["Level"].is_null() || log["Level"] == "OFF");
    if is_logged {
        converter.note(format!(
            "its log goes to the log group `/aws/vendedlogs/events/event-bus/{name}`; for other places, add `Destinations`"
        ));
    }
    let bus = json!({
        "Name": name,
        "Description": properties.take("Description"),
        "DeadLetterConfig": dead_letter_config(converter, properties)?,
        "LogConfig": is_logged.then_some(log),
        "Policy": policies::resource_policy(converter, None, properties.take("Policy"))?,
        "Tags": converter.tags(properties)?,
    });
    converter.add(&json!({"EventBus": bus}))
}

/// Takes `EventBusName`. A folder holds rules and policies inside their bus, so a missing bus is added as a reference.
fn enclosing_bus(converter: &mut Converter<'_>, properties: &mut Properties) -> Converted<String> {
    let bus = converter.relocation.arn(properties.optional("EventBusName")?.as_deref().unwrap_or("default"));
    let (name, home) = (bus_name(&bus).to_owned(), &converter.relocation.destination);
    if name != bus && !bus.contains(&format!(":{}:{}:", home.region(), home.account())) {
        return unsupported(format!(
            "its bus `{bus}` is in another account or region; if they are the stack's own, give --source-account and --source-region"
        ));
    }
    if converter.skipped.contains(&(BUS.to_owned(), name.clone())) {
        return unsupported(format!("its bus `{name}` was skipped"));
    }
    if !converter.setup.buses.contains_key(&name) {
        converter.note(format!(
            "its bus `{name}` is not in the input; `apply` leaves that bus's settings alone, and creates it if it is missing"
        ));
        note_partner(converter, &name);
        converter.add(&json!({"EventBus": {"Name": name, "ReferenceOnly": true}}))?;
    }
    Ok(name)
}

pub(super) fn bus_policy(converter: &mut Converter<'_>, properties: &mut Properties) -> Converted<()> {
    let name = enclosing_bus(converter, properties)?;
    let mut statement = match properties.nested("Statement").map_err(Obstacle::fatal)? {
        Some(statement) => Value::Object(statement.0),
        None => {
            let (region, account) = (&converter.relocation.source_region, &converter.relocation.source_account);
            let principal = match properties.required("Principal")?.as_str() {
                "*" => json!("*"),
                other => json!({"AWS": format!("arn:aws:iam::{other}:root")}),
            };
            let bus = format!("arn:aws:events:{region}:{account}:event-bus/{name}");
            json!({"Effect": "Allow", "Principal": principal, "Action": properties.required("Action")?, "Resource": bus})
        }
    };
    if let Some(mut it) = properties.nested("Condition")? {
        let (operator, key) = (it.required("Type")?, it.required("Key")?);
        if statement.get("Condition").is_some() {
            return invalid("it has a `Condition` both inside and outside of `Statement`; keep one of them");
        }
        statement["Condition"] = json!({ operator: { key: it.required("Value")? } });
    }
    statement["Sid"] = json!(properties.required("StatementId")?);
    let before = converter.setup.buses.get(&name).and_then(|bus| bus.policy.clone());
    let policy =
        policies::resource_policy(converter, before, json!({"Version": "2012-10-17", "Statement": [statement]}))?;
    converter.setup.buses.entry(name).and_modify(|bus| bus.policy = policy);
    Ok(())
}

pub(super) fn rule(converter: &mut Converter<'_>, properties: &mut Properties) -> Converted<()> {
    if let Some(service) = properties.optional("ManagedBy")? {
        return unsupported(format!("the rule is managed by {service}"));
    }
    let mut rule = properties.extract(&["Name", "Description", "State", "ScheduleExpression"]);
    rule["EventPattern"] = pattern(converter, properties.take("EventPattern"))?;
    if rule["EventPattern"].is_null() && rule["ScheduleExpression"].is_null() {
        return invalid("a rule needs `EventPattern` or `ScheduleExpression`");
    }
    rule["RoleArn"] = role_arn(converter, properties)?;
    rule["Tags"] = converter.tags(properties)?;
    let bus = enclosing_bus(converter, properties)?;
    let (mut targets, mut ids) = (Vec::new(), BTreeSet::new());
    for value in to_list(properties.take("Targets"))? {
        let mut properties = Properties::new("Targets", value)?;
        let id = properties.required("Id")?;
        if !ids.insert(id.clone()) {
            return invalid(format!("two targets have the ID `{id}`"));
        }
        let converted = target(converter, &id, properties, &rule["RoleArn"]);
        targets.extend(converter.part(&format!("target `{id}`"), converted)?);
    }
    if targets.is_empty() && !ids.is_empty() {
        converter.note("no target is left, so the rule delivers nothing; add one");
    }
    rule["Targets"] = json!(targets);
    converter.add(&json!({"EventBus": {"Name": bus, "Rules": [rule]}}))
}

pub(super) fn archive(converter: &mut Converter<'_>, properties: &mut Properties) -> Converted<()> {
    let source = match properties.optional("SourceArn")? {
        Some(source) => source,
        None if properties.optional("ArchiveArn")?.is_some() => properties.required("EventSourceArn")?,
        None => return unsupported("add the output of `aws events describe-archive`, or `SourceArn` in a template"),
    };
    let mut archive = properties.extract(&["ArchiveName", "Description", "RetentionDays"]);
    archive["EventSourceArn"] = json!(converter.dependency(&source)?);
    archive["EventPattern"] = pattern(converter, properties.take("EventPattern"))?;
    // These report the archive's status.
    properties.extract(&["State", "EventCount", "SizeBytes"]);
    converter.note("the archive starts empty; its events in AWS are not copied");
    converter.add(&json!({"Archives": [archive]}))
}

fn pattern(converter: &mut Converter<'_>, original: Value) -> Converted<Value> {
    check_resolved(&original)?;
    let parsed = original.as_str().and_then(|text| serde_json::from_str(text).ok()).unwrap_or_else(|| original.clone());
    for source in
        to_list(parsed["source"].clone())?.iter().filter_map(Value::as_str).filter(|it| it.starts_with("aws."))
    {
        converter.note(format!("it matches events from `{source}`, but AWS services do not send events to Bascule"));
    }
    let mut relocated = parsed.clone();
    converter.relocation.pattern(&mut relocated);
    if relocated != parsed {
        converter.note("`account` or `region` in its pattern was rewritten for the cluster");
    }
    convert_operands(&mut relocated);
    Ok(if relocated == parsed { original } else { relocated })
}

/// `Ref` always gives text, but the operators `numeric` and `exists` take none.
fn convert_operands(pattern: &mut Value) {
    let convert = |value: &mut Value| {
        if let Some(Ok(read @ (Value::Number(_) | Value::Bool(_)))) = value.as_str().map(serde_json::from_str::<Value>)
        {
            *value = read;
        }
    };
    for (key, value) in pattern.as_object_mut().into_iter().flatten() {
        let compares = value[0].as_str().is_some_and(|it| ["<", "<=", "=", ">", ">="].contains(&it));
        match value {
            Value::Array(items) if key == "numeric" && compares => items.iter_mut().for_each(convert),
            Value::Array(items) => items.iter_mut().for_each(convert_operands),
            Value::String(_) if key == "exists" => convert(value),
            _ => convert_operands(value),
        }
    }
}

fn target(converter: &mut Converter<'_>, id: &str, mut properties: Properties, rule_role: &Value) -> Converted<Value> {
    let given = properties.required("Arn")?;
    let stays_in_aws = converter.relocation.stays_in_aws(&given);
    let arn = converter.target_arn(given)?;
    let mut kept = vec!["Input", "InputPath", "InputTransformer", "RetryPolicy", "HttpParameters"];
    if stays_in_aws {
        kept.extend(["SqsParameters", "KinesisParameters"]);
    } else if arn.contains(":sqs:") {
        kept.push("SqsParameters");
    }
    let mut target = properties.extract(&kept);
    check_resolved(&target)?;
    target["RoleArn"] = role_arn(converter, &mut properties)?;
    if arn.contains(":event-bus/") && target["RoleArn"].is_null() {
        if rule_role.is_null() {
            return unsupported("a target that is an event bus needs a `RoleArn`");
        }
        // The cluster wants the role on such a target itself.
        target["RoleArn"] = rule_role.clone();
    }
    target["DeadLetterConfig"] = dead_letter_config(converter, &mut properties)?;
    target["Id"] = json!(id);
    target["Arn"] = json!(arn);
    converter.skip_rest(&format!("target `{id}`: "), properties);
    Ok(target)
}

pub(super) fn role_arn(converter: &mut Converter<'_>, properties: &mut Properties) -> Converted<Value> {
    Ok(json!(properties.optional("RoleArn")?.map(|arn| converter.dependency(&arn)).transpose()?))
}

pub(super) fn dead_letter_config(converter: &mut Converter<'_>, properties: &mut Properties) -> Converted<Value> {
    let Some(mut config) = properties.nested("DeadLetterConfig")? else { return Ok(Value::Null) };
    let arn = config.required("Arn").and_then(|arn| converter.dependency(&arn));
    Ok(converter.part("`DeadLetterConfig`", arn)?.map(|arn| json!({"Arn": arn})).unwrap_or_default())
}

pub(super) fn log_group(converter: &mut Converter<'_>, properties: &mut Properties) -> Converted<()> {
    let mut group =
        properties.extract(&["LogGroupName", "RetentionInDays", "LogGroupClass", "DeletionProtectionEnabled"]);
    group["Tags"] = converter.tags(properties)?;
    converter.add(&json!({"LogGroups": [group]}))
}
