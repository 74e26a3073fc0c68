//! Converts the event source mapping of a queue to a pipe with the function as its target, and a role for that pipe.

use serde_json::{Value, json};

use crate::catalog::pipes::{QUEUE_ACTIONS, own_name};
use crate::import::convert::{Converter, pipes};
use crate::import::resource::{Converted, Properties, ROLE, invalid, unsupported};

/// The limits of a pipe.
const CONCURRENCY_LIMIT_CALLS: u32 = 128;
const TIMEOUT_LIMIT_SECONDS: u32 = 60;

pub(super) fn mapping(converter: &mut Converter<'_>, properties: &mut Properties) -> Converted<()> {
    let Some(source) = properties.optional("EventSourceArn")? else {
        return unsupported("only the mapping of a queue is converted; for Kafka, see `bascule pipe create --help`");
    };
    let source = pipes::queue(converter, &source)?;
    let (name, function) = (properties.required("UUID")?, function(converter, properties)?);
    let state = properties.optional("State")?.unwrap_or_default();
    let is_stopped = properties.flag("Enabled")? == Some(false) || matches!(state.as_str(), "Disabled" | "Disabling");
    let mut pipe = json!({
        "Name": name,
        "Source": source,
        "Target": function,
        "DesiredState": is_stopped.then_some("STOPPED"),
        "FilterCriteria": pipes::filters(converter, properties)?,
        "MaxConcurrency": concurrency(converter, properties)?,
        "WrapRecords": true,
        "TimeoutSeconds": TIMEOUT_LIMIT_SECONDS,
        "Tags": converter.tags(properties)?,
    });
    pipes::rename(properties, pipes::BATCHES, &mut pipe);
    // A pipe always reads `batchItemFailures`. The others report the mapping's status.
    properties.extract(&["FunctionResponseTypes", "LastModified", "LastProcessingResult", "StateTransitionReason"]);
    properties.take("EventSourceMappingArn");
    let (role, home) = (own_name(&name), converter.relocation.destination.clone());
    if converter.defined.contains_key(&(ROLE.to_owned(), role.clone())) {
        return invalid(format!("it needs a role `{role}`, but the input has one of this name; rename that"));
    }
    pipe["RoleArn"] = json!(format!("arn:{}:iam::{}:role/{role}", home.partition(), home.account()));
    pipes::add(converter, &pipe)?;
    let arn = format!("arn:{}:pipes:{}:{}:pipe/{name}", home.partition(), home.region(), home.account());
    converter.add(&json!({"Roles": [least_role(&role, &arn, &pipe)]}))?;
    converter
        .note(format!("it becomes the pipe `{name}`. The function must answer within {TIMEOUT_LIMIT_SECONDS} seconds"));
    Ok(())
}

/// Returns the ARN of the function, which may be given by its name or by the end of its ARN.
fn function(converter: &Converter<'_>, properties: &mut Properties) -> Converted<String> {
    let given = match properties.optional("FunctionArn")? {
        Some(arn) => arn,
        None => properties.required("FunctionName")?,
    };
    let relocation = converter.relocation;
    let start = format!("arn:{}:lambda:{}", relocation.destination.partition(), relocation.source_region);
    if given.contains(['*', '?']) {
        return invalid(format!("`{given}` is not the name of a function"));
    }
    Ok(match given {
        _ if given.starts_with("arn:") => given,
        _ if given.contains(":function:") => format!("{start}:{given}"),
        _ => format!("{start}:{}:function:{given}", relocation.source_account),
    })
}

fn concurrency(converter: &mut Converter<'_>, properties: &mut Properties) -> Converted<Option<u32>> {
    let mut scaling = properties.nested("ScalingConfig")?.unwrap_or_default();
    let Some(given) = scaling.optional("MaximumConcurrency")? else { return Ok(None) };
    let Ok(count) = given.parse::<u32>() else { return invalid("`MaximumConcurrency` must be a whole number") };
    if count > CONCURRENCY_LIMIT_CALLS {
        converter.note(format!("its concurrency is lowered from {count} to {CONCURRENCY_LIMIT_CALLS}, a pipe's limit"));
    }
    Ok(Some(count.min(CONCURRENCY_LIMIT_CALLS)))
}

fn least_role(name: &str, pipe_arn: &str, pipe: &Value) -> Value {
    let document = |statements: Value| json!({"Version": "2012-10-17", "Statement": statements}).to_string();
    let trust = json!([{
        "Effect": "Allow",
        "Principal": {"Service": "pipes.amazonaws.com"},
        "Action": "sts:AssumeRole",
        "Condition": {"ArnEquals": {"aws:SourceArn": pipe_arn}},
    }]);
    let rights = json!([
        {"Effect": "Allow", "Action": QUEUE_ACTIONS, "Resource": pipe["Source"]},
        {"Effect": "Allow", "Action": "lambda:InvokeFunction", "Resource": pipe["Target"]},
    ]);
    json!({
        "RoleName": name,
        "AssumeRolePolicyDocument": document(trust),
        "InlinePolicies": [{"PolicyName": "invoke", "PolicyDocument": document(rights)}],
    })
}
