//! Converts pipes. One whose source, filters, enrichment or target cannot be converted is left out as a whole.

use bascule_api::iam::v1::InlinePolicy;
use bascule_policy::analysis::USE_CONNECTION;
use serde_json::{Map, Value, json};

use crate::catalog::pipes::{PIPE, own_name};
use crate::import::convert::Converter;
use crate::import::convert::events::role_arn;
use crate::import::resource::{Converted, Properties, invalid, last_segment, to_list, unsupported};

/// Pairs of a property and the key that it has in a file.
type Renaming = &'static [(&'static str, &'static str)];

pub(super) const BATCHES: Renaming =
    &[("BatchSize", "BatchSize"), ("MaximumBatchingWindowInSeconds", "BatchingWindowSeconds")];
const KAFKA: Renaming = &[
    ("TopicName", "Topic"),
    ("StartingPosition", "StartingPosition"),
    ("ConsumerGroupID", "ConsumerGroup"),
    ("AdditionalBootstrapServers", "AdditionalAddresses"),
];
const INVOCATION: Renaming = &[("InvocationType", "InvocationType")];
const BUS: &str = "EventBridgeEventBusParameters";
const STATE_MACHINE: &str = "StepFunctionStateMachineParameters";
const TARGETS: [(&str, Renaming); 5] = [
    ("LambdaFunctionParameters", INVOCATION),
    (STATE_MACHINE, INVOCATION),
    ("KinesisStreamParameters", &[("PartitionKey", "PartitionKey")]),
    (
        "SqsQueueParameters",
        &[("MessageGroupId", "MessageGroupId"), ("MessageDeduplicationId", "MessageDeduplicationId")],
    ),
    (BUS, &[("Source", "EventSource"), ("DetailType", "DetailType"), ("Time", "EventTime")]),
];

pub(super) fn rename(from: &mut Properties, keys: Renaming, pipe: &mut Value) {
    for (property, key) in keys {
        match from.take(property) {
            Value::Null => {}
            value => pipe[*key] = value,
        }
    }
}

pub(super) fn pipe(converter: &mut Converter<'_>, properties: &mut Properties) -> Converted<()> {
    let source = properties.required("Source")?;
    let is_kafka = source.starts_with("smk://");
    let mut pipe = properties.extract(&["Name", "Description", "DesiredState"]);
    pipe["Source"] = json!(if is_kafka { source } else { queue(converter, &source)? });
    pipe["RoleArn"] = role_arn(converter, properties)?;
    if pipe["RoleArn"].is_null() {
        return unsupported("`RoleArn` is missing; add the output of `aws pipes describe-pipe`");
    }
    target(converter, properties, &mut pipe)?;
    enrichment(converter, properties, &mut pipe)?;
    pipe["Tags"] = converter.tags(properties)?;
    let mut parameters = properties.nested("SourceParameters")?.unwrap_or_default();
    pipe["FilterCriteria"] = filters(converter, &mut parameters)?;
    let key = if is_kafka { "SelfManagedKafkaParameters" } else { "SqsQueueParameters" };
    let mut own = parameters.nested(key)?.unwrap_or_default();
    rename(&mut own, BATCHES, &mut pipe);
    match is_kafka {
        true => from_kafka(converter, &mut own, pipe)?,
        false => add(converter, &pipe)?,
    }
    converter.skip_rest(&format!("`{key}`: "), own);
    converter.skip_rest("`SourceParameters`: ", parameters);
    Ok(())
}

pub(super) fn add(converter: &mut Converter<'_>, pipe: &Value) -> Converted<()> {
    let name = pipe["Name"].as_str().unwrap_or_default();
    if converter.setup.generic.named(PIPE.title, name).is_some() {
        return invalid(format!("another pipe is named `{name}` too; rename one of them"));
    }
    converter.add(&json!({"Pipes": [pipe]}))
}

/// Returns the ARN of a source, which must be a queue.
pub(super) fn queue(converter: &mut Converter<'_>, source: &str) -> Converted<String> {
    let by_hand = "create a pipe with the broker's address and a connection: see `bascule pipe create --help`";
    match source.split(':').nth(2) {
        Some("sqs") if converter.relocation.stays_in_aws(source) => {
            converter.note("its FIFO queue is not imported, so the pipe reads it in AWS");
            Ok(source.to_owned())
        }
        Some("kinesis") => unsupported("Kinesis streams are not supported as a source"),
        Some("dynamodb") => unsupported("DynamoDB streams are not supported as a source"),
        Some("kafka") => unsupported(format!("the ARN of an MSK cluster does not name its brokers; {by_hand}")),
        Some("mq") => unsupported(format!("the ARN of a broker does not name its address. For RabbitMQ, {by_hand}")),
        Some("sqs") => converter.dependency(source),
        _ => unsupported(format!("`{source:.200}` is not supported as a source")),
    }
}

/// Takes `FilterCriteria`. A filter is never left out, because the pipe would then pass or remove other records.
pub(super) fn filters(converter: &mut Converter<'_>, from: &mut Properties) -> Converted<Value> {
    let Some(mut criteria) = from.nested("FilterCriteria")? else { return Ok(Value::Null) };
    let mut filters = to_list(criteria.take("Filters"))?;
    for pattern in filters.iter_mut().filter_map(|filter| filter.get_mut("Pattern")) {
        let parsed =
            pattern.as_str().and_then(|text| serde_json::from_str(text).ok()).unwrap_or_else(|| pattern.clone());
        let mut widened = parsed.clone();
        converter.relocation.filter(&mut widened);
        if widened != parsed {
            converter.note("its filter names the account or region in AWS; the cluster's was added");
            *pattern = json!(widened.to_string());
        }
    }
    Ok(json!({"Filters": filters}))
}

fn target(converter: &mut Converter<'_>, properties: &mut Properties, pipe: &mut Value) -> Converted<()> {
    pipe["Target"] = json!(converter.target_arn(properties.required("Target")?)?);
    let mut parameters = properties.nested("TargetParameters")?.unwrap_or_default();
    rename(&mut parameters, &[("InputTemplate", "InputTemplate"), ("HttpParameters", "HttpParameters")], pipe);
    for (key, renaming) in TARGETS {
        let Some(mut own) = parameters.nested(key)? else { continue };
        if key == BUS {
            pipe["EventResources"] = json!({"Arns": to_list(own.take("Resources"))?});
        }
        rename(&mut own, renaming, pipe);
        converter.skip_rest(&format!("`{key}`: "), own);
    }
    converter.skip_rest("`TargetParameters`: ", parameters);
    // In AWS, `REQUEST_RESPONSE` is the default.
    let is_machine = pipe["Target"].as_str().is_some_and(|arn| arn.split(':').nth(2) == Some("states"));
    if is_machine && pipe["InvocationType"] != "FIRE_AND_FORGET" {
        pipe["InvocationType"] = json!("FIRE_AND_FORGET");
        converter.skip("`REQUEST_RESPONSE` is not supported for a state machine; the pipe only starts it");
    }
    Ok(())
}

fn enrichment(converter: &mut Converter<'_>, properties: &mut Properties, pipe: &mut Value) -> Converted<()> {
    let Some(arn) = properties.optional("Enrichment")? else { return Ok(()) };
    if arn.split(':').nth(2) != Some("lambda") && !arn.contains(":api-destination/") {
        return unsupported(format!("its enrichment `{arn}` is neither a function nor an API destination"));
    }
    pipe["Enrichment"] = json!(converter.target_arn(arn)?);
    let mut own = properties.nested("EnrichmentParameters")?.unwrap_or_default();
    let keys = &[("InputTemplate", "EnrichmentInputTemplate"), ("HttpParameters", "EnrichmentHttpParameters")];
    rename(&mut own, keys, pipe);
    converter.skip_rest("`EnrichmentParameters`: ", own);
    Ok(())
}

/// Adds the pipe and a connection. AWS keeps the login in Secrets Manager, so not even the user's name is known.
fn from_kafka(converter: &mut Converter<'_>, own: &mut Properties, mut pipe: Value) -> Converted<()> {
    rename(own, KAFKA, &mut pipe);
    let login: Map<String, Value> = own.nested("Credentials")?.unwrap_or_default().0;
    for (key, mechanism) in [("BasicAuth", "PLAIN"), ("SaslScram256Auth", "SCRAM_SHA_256")] {
        if login.contains_key(key) {
            pipe["SaslMechanism"] = json!(mechanism);
        }
    }
    let (name, home) = (own_name(pipe["Name"].as_str().unwrap_or_default()), &converter.relocation.destination);
    let arn = format!("arn:{}:events:{}:{}:connection/{name}", home.partition(), home.region(), home.account());
    if converter.setup.connections.contains_key(&name) {
        return invalid(format!("it needs a connection `{name}`, but the input has one of this name; rename that"));
    }
    pipe["ConnectionArn"] = json!(arn);
    add(converter, &pipe)?;
    if login.is_empty() {
        converter.add(&json!({"Connections": [{"Name": name, "AuthParameters": {"NoLogin": true}}]}))?;
    } else {
        converter.add(&json!({"Connections": [{"Name": name, "State": "DEAUTHORIZED"}]}))?;
        converter.skip(format!("its login is in Secrets Manager; write it into the connection `{name}`"));
    }
    let statement = json!({"Effect": "Allow", "Action": USE_CONNECTION, "Resource": arn});
    let policy_document = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    let role = last_segment(pipe["RoleArn"].as_str().unwrap_or_default());
    match converter.setup.roles.as_mut().and_then(|roles| roles.get_mut(role)) {
        Some(role) => role.inline_policies.push(InlinePolicy { policy_name: name.clone(), policy_document }),
        None => converter.note(format!("allow its role `{USE_CONNECTION}` on the connection `{name}`")),
    }
    converter.note("stop the pipe in AWS first, since no other consumer may use the consumer group");
    Ok(())
}
