//! Reads and writes `EnrichmentParameters` and `TargetParameters`.

use serde_json::{Value, json};

use bascule_api::status::Refusal;
use bascule_api::v1::{HttpParameters, Pipe, PipeInvocationType, PipeResources, UpdatePipeRequest};

use super::responses::present;
use crate::query::{Params, invalid};

const BUS: &str = "EventBridgeEventBusParameters";
const HTTP: &str = "HttpParameters";
const QUEUE: &str = "SqsQueueParameters";
const STREAM: &str = "KinesisStreamParameters";
const FUNCTION: &str = "LambdaFunctionParameters";
const MACHINE: &str = "StepFunctionStateMachineParameters";

/// Returns the block that has the parameters of this target or enrichment, if it has any.
fn block_of(arn: &str) -> Option<&'static str> {
    let mut parts = arn.splitn(6, ':');
    match (parts.nth(2)?, parts.nth(2)?) {
        ("events", resource) if resource.starts_with("event-bus/") => Some(BUS),
        ("events", resource) if resource.starts_with("api-destination/") => Some(HTTP),
        ("execute-api", _) => Some(HTTP),
        ("sqs", _) => Some(QUEUE),
        ("sns", name) if name.ends_with(".fifo") => Some(QUEUE),
        ("kinesis", _) => Some(STREAM),
        ("lambda", _) => Some(FUNCTION),
        ("states", _) => Some(MACHINE),
        _ => None,
    }
}

/// Takes a block. If the request names an `arn` of another kind, the block counts as given and empty, so that a new
/// target does not inherit the settings of the old one.
fn take_block(params: &mut Params, name: &'static str, arn: Option<&str>) -> Result<Option<Params>, Refusal> {
    let block = params.optional_structure(name)?;
    if arn.is_none_or(|arn| block_of(arn) == Some(name)) {
        return Ok(block);
    }
    match block {
        Some(block) if block.finish().is_err() => Err(invalid(name, "is for another kind of target. Remove it")),
        _ => Ok(Some(Params::default())),
    }
}

pub(super) fn read_enrichment(mut params: Params, settings: &mut UpdatePipeRequest) -> Result<(), Refusal> {
    let arn = settings.enrichment.as_deref();
    // The template goes with its enrichment.
    settings.enrichment_input_template = params.text("InputTemplate")?.or_else(|| (arn == Some("")).then(String::new));
    settings.enrichment_http_parameters = take_block(&mut params, HTTP, arn)?.map(http).transpose()?;
    params.finish()
}

pub(super) fn read_target(mut params: Params, settings: &mut UpdatePipeRequest) -> Result<(), Refusal> {
    let target = settings.target.clone();
    let arn = target.as_deref();
    settings.input_template = params.text("InputTemplate")?;
    settings.http_parameters = take_block(&mut params, HTTP, arn)?.map(http).transpose()?;
    if let Some(mut bus) = take_block(&mut params, BUS, arn)? {
        settings.event_source = Some(bus.text_or_empty("Source")?);
        settings.detail_type = Some(bus.text_or_empty("DetailType")?);
        settings.event_resources = Some(PipeResources { arns: bus.texts("Resources")? });
        settings.event_time = Some(bus.text_or_empty("Time")?);
        bus.finish()?;
    }
    if let Some(mut queue) = take_block(&mut params, QUEUE, arn)? {
        settings.message_group_id = Some(queue.text_or_empty("MessageGroupId")?);
        settings.message_deduplication_id = Some(queue.text_or_empty("MessageDeduplicationId")?);
        queue.finish()?;
    } else if arn.is_some_and(|arn| !arn.ends_with(".fifo")) {
        settings.message_deduplication_id = Some(String::new());
    }
    if let Some(mut stream) = take_block(&mut params, STREAM, arn)? {
        settings.partition_key = Some(stream.text_or_empty("PartitionKey")?);
        stream.finish()?;
    }
    settings.wrap_records = arn.filter(|arn| block_of(arn) != Some(FUNCTION)).map(|_| false);
    settings.invocation_type = invocation_type(&mut params, arn)?.map(i32::from);
    params.finish()
}

/// Functions and state machines share this setting, so the empty block of one must not reset it for the other.
fn invocation_type(params: &mut Params, arn: Option<&str>) -> Result<Option<PipeInvocationType>, Refusal> {
    let (function, machine) = (take_block(params, FUNCTION, arn)?, take_block(params, MACHINE, arn)?);
    let block = match (arn.map(block_of), function, machine) {
        (None, Some(_), Some(_)) => return Err(invalid(MACHINE, &format!("cannot be combined with {FUNCTION}"))),
        (None, function, machine) => function.or(machine),
        (Some(Some(MACHINE)), _, machine) => machine,
        (Some(_), function, _) => function,
    };
    let Some(mut block) = block else { return Ok(None) };
    let chosen = match block.choice("InvocationType", &["REQUEST_RESPONSE", "FIRE_AND_FORGET"])? {
        None => PipeInvocationType::Unspecified,
        Some("REQUEST_RESPONSE") => PipeInvocationType::RequestResponse,
        Some(_) => PipeInvocationType::FireAndForget,
    };
    block.finish().map(|()| Some(chosen))
}

fn http(mut block: Params) -> Result<HttpParameters, Refusal> {
    let http = HttpParameters {
        path_parameter_values: block.texts("PathParameterValues")?,
        header_parameters: block.structure("HeaderParameters")?.into_texts()?,
        query_string_parameters: block.structure("QueryStringParameters")?.into_texts()?,
    };
    block.finish().map(|()| http)
}

fn shown_http(http: &HttpParameters) -> Value {
    present(json!({
        "PathParameterValues": http.path_parameter_values,
        "HeaderParameters": http.header_parameters,
        "QueryStringParameters": http.query_string_parameters,
    }))
}

pub(super) fn shown_enrichment(pipe: &Pipe) -> Value {
    let http = pipe.enrichment_http_parameters.as_ref().map(shown_http);
    present(json!({ "InputTemplate": pipe.enrichment_input_template, HTTP: http }))
}

pub(super) fn shown_target(pipe: &Pipe) -> Value {
    let invoked = if block_of(&pipe.target) == Some(MACHINE) { MACHINE } else { FUNCTION };
    let invocation_type = match pipe.invocation_type() {
        PipeInvocationType::Unspecified => "",
        PipeInvocationType::RequestResponse => "REQUEST_RESPONSE",
        PipeInvocationType::FireAndForget => "FIRE_AND_FORGET",
    };
    present(json!({
        "InputTemplate": pipe.input_template,
        HTTP: pipe.http_parameters.as_ref().map(shown_http),
        BUS: present(json!({
            "Source": pipe.event_source,
            "DetailType": pipe.detail_type,
            "Resources": pipe.event_resources.as_ref().map(|it| &it.arns),
            "Time": pipe.event_time,
        })),
        QUEUE: present(json!({
            "MessageGroupId": pipe.message_group_id,
            "MessageDeduplicationId": pipe.message_deduplication_id,
        })),
        STREAM: present(json!({ "PartitionKey": pipe.partition_key })),
        invoked: present(json!({ "InvocationType": invocation_type })),
    }))
}
