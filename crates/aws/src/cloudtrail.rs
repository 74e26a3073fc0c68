//! CloudTrail's LookupEvents, in its JSON 1.1 protocol. It returns the management log of the caller's account.
//!
//! That log includes refused puts. A request can have up to 10 `LookupAttributes`, including `RequestId` and
//! `ErrorCode`, and all must match. `ErrorCode` takes a reason of the API, or `AccessDenied`.

use serde_json::{Value, json};

use bascule_api::admin::v1::{AuditFilter, AuditRecord, LookupAttribute, LookupEventsRequest};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_model::time::Millis;
use bascule_model::uid::name_nodes;

use crate::errors::AwsError;
use crate::query::{Params, excerpt};
use crate::service::{Context, Request, Response, respond};

const PAGE_LIMIT_EVENTS: u32 = 50;
const INVALID_ATTRIBUTES: &str = "InvalidLookupAttributesException";
const INVALID_TIME_RANGE: &str = "InvalidTimeRangeException";

/// The operation, if the request is for CloudTrail. SDKs differ in the prefix that they send.
pub(crate) fn operation(request: &Request) -> Option<&str> {
    request.target("CloudTrail_20131101").or(request.target("com.amazonaws.cloudtrail.v20131101.CloudTrail_20131101"))
}

pub(crate) async fn handle(context: &Context, request: &Request) -> Result<Response, AwsError> {
    let operation = operation(request).unwrap_or_default();
    if operation != "LookupEvents" {
        let message = format!("Bascule has no CloudTrail operation '{}', only LookupEvents.", excerpt(operation));
        return Err(AwsError::new(400, "UnknownOperationException", message));
    }
    let page = context.call(parse(Params::from_json(&request.body)?)?).await.map_err(translate)?;
    // The response has no member that could mark it as incomplete.
    if !page.gaps.is_empty() {
        let message = format!(
            "The audit records of {} cannot be read. Try again later, or get the others with `bascule audit lookup`.",
            name_nodes(page.gaps.iter().map(|gap| gap.node_id))
        );
        return Err(AwsError::new(503, "ServiceUnavailable", message));
    }
    // A node of the emulator moves between regions, but its records name the one that it was created in.
    let region = context.emulator.as_ref().map(|_| context.scope.region());
    let events: Vec<_> = page.records.into_iter().map(|record| event(record, region)).collect();
    let mut output = json!({ "Events": events });
    if !page.next_page_token.is_empty() {
        output["NextToken"] = page.next_page_token.into();
    }
    Ok(respond("application/x-amz-json-1.1", output.to_string()))
}

fn parse(mut params: Params) -> Result<LookupEventsRequest, AwsError> {
    if params.text("EventCategory")?.is_some() {
        let message = "EventCategory is not supported, because Bascule has no Insights events. Remove it.";
        return Err(AwsError::new(400, "InvalidEventCategoryException", message));
    }
    let lookup_attributes = attributes(&mut params).map_err(with_code(INVALID_ATTRIBUTES))?;
    let start = params.epoch_seconds("StartTime").map_err(with_code(INVALID_TIME_RANGE))?;
    let end = params.epoch_seconds("EndTime").map_err(with_code(INVALID_TIME_RANGE))?;
    if start.zip(end).is_some_and(|(start, end)| start > end) {
        return Err(AwsError::new(400, INVALID_TIME_RANGE, "StartTime must not be after EndTime."));
    }
    let size = params.number_in("MaxResults", 1, PAGE_LIMIT_EVENTS).map_err(with_code("InvalidMaxResultsException"))?;
    let request = LookupEventsRequest {
        filter: Some(AuditFilter { lookup_attributes, ..AuditFilter::default() }),
        start_time: start.map(|seconds| timestamp(Millis(seconds * 1_000))),
        // CloudTrail's times are whole seconds, and its range includes the last one.
        end_time: end.map(|seconds| timestamp(Millis((seconds + 1) * 1_000))),
        page_size: size.unwrap_or(PAGE_LIMIT_EVENTS),
        page_token: params.text_or_empty("NextToken")?,
    };
    params.finish()?;
    Ok(request)
}

fn attributes(params: &mut Params) -> Result<Vec<LookupAttribute>, Refusal> {
    let mut attributes = Vec::new();
    for mut item in params.structures("LookupAttributes")? {
        let (attribute_key, attribute_value) = (item.required("AttributeKey")?, item.required("AttributeValue")?);
        item.finish()?;
        let is_denial = attribute_key == "ErrorCode" && attribute_value == "AccessDenied";
        let attribute_value = if is_denial { Reason::AccessDenied.name().to_owned() } else { attribute_value };
        attributes.push(LookupAttribute { attribute_key, attribute_value });
    }
    Ok(attributes)
}

/// `region` replaces the one in the record.
fn event(record: AuditRecord, region: Option<&str>) -> Value {
    let mut text = bascule_api::cloudtrail::convert(&record.cloud_trail_event);
    let mut fields: Value = serde_json::from_str(&text).unwrap_or_default();
    if let Some((recorded, region)) = fields.get_mut("awsRegion").zip(region) {
        *recorded = region.into();
        text = fields.to_string();
    }
    let resource = |resource: &Value| json!({ "ResourceType": resource["type"], "ResourceName": resource["ARN"] });
    let resources: Vec<_> = fields["resources"].as_array().into_iter().flatten().map(resource).collect();
    let mut event = json!({
        "EventId": record.event_id,
        "EventName": fields["eventName"],
        "ReadOnly": fields["readOnly"].to_string(),
        "AccessKeyId": fields["userIdentity"]["accessKeyId"],
        "EventTime": record.event_time.unwrap_or_default().seconds,
        "EventSource": fields["eventSource"],
        "Username": fields["userIdentity"]["userName"],
        "Resources": resources,
        "CloudTrailEvent": text,
    });
    if let Value::Object(members) = &mut event {
        members.retain(|_, value| !value.is_null());
    }
    event
}

fn with_code(code: &'static str) -> impl Fn(Refusal) -> AwsError {
    move |refusal| AwsError::new(400, code, refusal.message)
}

fn translate(refusal: Refusal) -> AwsError {
    match refusal.reason {
        Reason::PageTokenInvalid => with_code("InvalidNextTokenException")(refusal),
        // `parse` has validated all other parameters.
        Reason::ValidationFailed => with_code(INVALID_ATTRIBUTES)(refusal),
        _ => refusal.into(),
    }
}
